//! A command in a sandbox converses, and gets no token that it could pass on.

use std::fs;

use serde_json::json;

use crate::support::{
    llm::Gateway,
    manifest::resource,
    sandbox::Person,
    voice::{Provider, events},
};

/// Offers the key in its argument as JavaScript's SDK does, asks for a response, and prints its first event.
const CLIENT: &str = r#"
import http.client, os, sys
client = http.client.HTTPConnection(os.environ['GW_URL'].split('/')[2])
client.request('GET', '/v1/realtime?model=voice', headers={
    'Connection': 'Upgrade', 'Upgrade': 'websocket', 'Sec-WebSocket-Version': '13', 'Sec-WebSocket-Key': 'A' * 22 + '==',
    'Sec-WebSocket-Protocol': 'realtime, openai-insecure-api-key.' + sys.argv[1]})
response = client.getresponse()
event = b'{"type":"response.create"}'
client.sock.sendall(bytes([0x81, 0x80 + len(event), 0, 0, 0, 0]) + event)
print(response.status, response.headers['Sec-WebSocket-Protocol'], response.fp.read(response.fp.read(2)[1]).decode())
"#;

#[tokio::test]
async fn a_sandbox_has_voice_but_no_client_secrets() {
    let gateway = Gateway::start().await;
    let node = gateway.nodes[0].process();
    let Some(person) = Person::new(node.https, &node.ca_file(), &gateway.ann) else { return };
    let provider = Provider::start().await;
    let egress = json!({ "egress": ["provider.test"], "upstream": provider.url(), "authorization": { "policies": ["allow-all"] } });
    gateway.apply(&[provider.service(&gateway, "ai", json!({})), resource("Service", "direct", egress)]).await;
    fs::write(person.project.join("client.py"), CLIENT).unwrap();

    let urls = [
        "$GW_URL/v1/realtime/client_secrets",
        "$GW_URL/openai/v1/realtime/client_secrets?api-version=1",
        "$GW_URL/realtime/./client%5Fsecrets",
        "https://provider.test/v1/realtime/client_secrets",
    ];
    let curl = r#"curl -sS --path-as-is --json '{"session": {"type": "realtime", "model": "voice"}}'"#;
    let script = format!("{curl} {}; python3 client.py $OPENAI_API_KEY", urls.join(" "));
    let serve = async {
        let (_, mut server) = provider.accept().await;
        assert_eq!(server.next().await, events::create());
        server.send(&events::created("one")).await;
        server
    };

    let (run, _server) = tokio::join!(person.run(&["--service=ai", "--service=direct"], &script), serve);
    assert_eq!(run.out.matches("the sandbox gets no client secret").count(), urls.len(), "{}{}", run.out, run.errors);
    assert!(run.out.ends_with(&format!("101 realtime {}\n", events::created("one"))), "{}{}", run.out, run.errors);
}
