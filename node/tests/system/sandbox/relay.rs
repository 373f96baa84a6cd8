//! What passes the relay, and as whom.

use std::{fs, net::SocketAddr, sync::Arc};

use serde_json::json;
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader, copy_bidirectional},
    net::{TcpListener, TcpStream},
    sync::Notify,
    task::JoinSet,
};

use crate::support::{
    cluster::Cluster,
    manifest::{resource, secret, service},
    sandbox::Person,
    soon,
    upstream::{Reply, Seen, Upstream, answer},
};

const SERVICES: [&str; 2] = ["--service=app", "--service=code"];
const SWITCHED: &[u8] = b"HTTP/1.1 101 OK\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\
    Sec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=\r\n\r\n\x81\x06hello\n";
/// Python with one strictly verified connection, which it doesn't open again.
const CLIENT: &str = "
import http.client, ssl
context = ssl.create_default_context()
context.verify_flags |= ssl.VERIFY_X509_STRICT
client = http.client.HTTPSConnection('127.0.0.1', 18700, context=context)
client.set_tunnel('code.test')
client.connect()
client.auto_open = False
def call(*request):
    client.request(*request)
    response = client.getresponse()
    print(response.status, len(response.read()), flush=True)
";

fn reply(seen: &Seen) -> Reply {
    match seen.target.as_str() {
        "/away" => answer("302 Found", &[("Location", "https://open.test/there")], ""),
        "/moved" => answer("302 Found", &[("Location", &format!("https://{}/new", seen.header("host").unwrap()))], ""),
        "/upgrade" => Reply::Bytes(SWITCHED.into()),
        // A message that this upstream reads as a request.
        "/message" => Reply::Bytes(b"\x81\x05back\n".into()),
        "/events" => Reply::Bytes("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n6\r\nfirst\n\r\n".into()),
        _ => answer("200 OK", &[], &seen.body),
    }
}

async fn start() -> (Cluster, Upstream, String) {
    let cluster = Cluster::start().await;
    let upstream = Upstream::start(reply).await;
    let code = json!({
        "egress": ["code.test", "open.test"],
        "egressOverrides": [{ "host": "open.test", "withoutUpstreamAuth": true }],
        "upstream": upstream.url(),
        "upstreamAuth": { "fromSecret": "code" },
        "authorization": { "policies": ["allow-all"] },
    });
    let app = json!({
        "authentication": { "keyHeader": "apikey", "keyParameters": ["key"] },
        "config": { "http": { "header": { "host": { "preserve": true }, "authorizationMode": "PASS" } } },
    });
    let documents = [
        secret("code", "of-code"),
        resource("Service", "code", code.clone()),
        resource("Service", "rival", code),
        service("app", &upstream.url(), app),
    ];
    cluster.api.apply(&documents).await;
    let token = cluster.api.caller("ann").await;
    (cluster, upstream, token)
}

#[tokio::test]
async fn only_listed_hosts_are_reached_and_only_as_the_task() {
    let (cluster, upstream, token) = start().await;
    let Some(person) = Person::at(&cluster, &token) else { return };
    let found = cluster.api.caller("bob").await;
    let own = upstream.address;
    let cases = [
        ("https://code.test/", "200 200"),
        ("https://CODE.test./a/.octelium/b", "200 200"),
        ("http://code.test/", "000 200"),
        ("-p http://code.test/", "200 200"),
        ("-L https://code.test/away", "200 200"),
        ("-H 'X-Octelium-Egress: code.test' -H 'Connection: x-octelium-egress' https://open.test/there", "200 200"),
        ("https://app.octelium.test/", "200 200"),
        ("-L $APP/moved", "000 200"),
        ("-H \"X-Octelium-Auth: $KEY\" $APP", "000 200"),
        ("-H 'Connection: x-octelium-auth' -H \"Authorization: Bearer $KEY\" $APP", "000 200"),
        ("-H \"apikey: $KEY\" -b octelium_auth=$KEY -H \"Sec-WebSocket-Protocol: $KEY\" $APP/?key=$KEY", "000 200"),
        ("-H \"Authorization: Bearer $GW_KEY\" $APP", "000 200"),
        ("https://unlisted.test/", "403 000"),
        ("https://code.test:22/", "403 000"),
        ("https://octelium-api.octelium.test/", "403 000"),
        ("https://octelium.test/", "403 000"),
        (&format!("--noproxy '' -p http://{own}/"), "403 000"),
        (&format!("--noproxy '' http://{own}/"), "000 403"),
        ("-H 'Host: open.test' https://code.test/", "200 403"),
        ("--request-target https://octelium.test/ https://code.test/", "200 403"),
        ("-H 'Host: octelium-api.octelium.test' $APP", "000 403"),
        ("-X CONNECT --request-target code.test:443 https://code.test/", "200 400"),
        ("-H 'Host: a b' $APP", "000 400"),
        ("$APP/.octelium/login", "000 403"),
        ("--path-as-is $APP/a/../%2eoctelium/login", "000 403"),
    ];
    let mut script = format!("KEY={found}; APP=http://127.0.0.1:18701\n");
    for (arguments, _) in cases {
        script += &format!("curl -s -o /dev/null -w '%{{http_connect}} %{{http_code}}\\n' {arguments}\n");
    }
    script += "curl -s 'http://many[10-40].test/'";

    let run = person.run(&SERVICES, &script).await;
    let mut lines = run.out.lines();
    for (arguments, expected) in cases {
        assert_eq!(lines.next(), Some(expected), "{arguments}: {}", run.errors);
    }
    assert!(lines.next().unwrap().starts_with("the sandbox can't reach many10.test"));
    assert!(run.errors.contains("unlisted.test") && !run.errors.contains("many40.test"), "{}", run.errors);

    let seen = upstream.seen();
    assert_eq!(seen.len(), 14);
    assert_eq!(seen[0].header("authorization"), Some("Bearer of-code"));
    for request in &seen[5..] {
        assert_eq!([request.header("authorization"), request.header("x-octelium-auth")], [None; 2]);
        assert!(!request.text().contains(&found), "{request:?}");
    }

    let run = person.run(&["--service=code", "--service=rival"], "echo ran").await;
    assert!(run.out.is_empty() && run.errors.contains("both serve code.test"), "{run:?}");

    let records = cluster.stop().await;
    assert_eq!(records.len(), seen.len());
    for record in records {
        assert_eq!(record["entry"]["common"]["userRef"]["name"], "ann", "{record}");
    }
}

#[tokio::test]
async fn bodies_streams_and_upgrades_pass_also_after_a_restart() {
    let (cluster, _upstream, token) = start().await;
    let restart = Arc::new(Notify::new());
    let address = balancer(cluster.https, restart.clone()).await;
    let Some(person) = Person::new(address, &cluster.node.ca_file, &token) else { return };
    let script = r"
call('POST', '/', bytes(3_000_000), {'Expect': '100-continue'})
input()
call('POST', '/', iter([b'in', b'chunks']))
client.send(b'GET /upgrade HTTP/1.1\r\nHost: code.test\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n')
client.send(b'Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n')
lines = client.sock.makefile('rb')
assert b'\x81\x06hello\n' in lines
client.send(b'\x81\x8d\0\0\0\0 /message\r\n\r\n')
assert b'\x81\x05back\n' in lines

client = http.client.HTTPConnection('127.0.0.1', 18701)
client.request('GET', '/events')
assert client.getresponse().readline() == b'first\n'
client.close()
client.request('POST', '/.octelium/', bytes(20_000_000))
assert client.getresponse().status == 403
";
    fs::write(person.project.join("client.py"), [CLIENT, script].concat()).unwrap();

    let mut child = person.sandbox(&SERVICES, "python3 client.py").spawn().unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let before = soon("the first response", lines.next_line()).await.unwrap();
    restart.notify_one();
    // The balancer has closed its connections when it closes this one.
    TcpStream::connect(address).await.unwrap().readable().await.unwrap();
    child.stdin.take().unwrap().write_all(b"\n").await.ok();

    let output = soon("the end of the sandbox", child.wait_with_output()).await.unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    assert_eq!(before.unwrap(), "200 3000000");
    assert_eq!(lines.next_line().await.unwrap().unwrap(), "200 8");
}

/// A load balancer. At `restart`, it closes all connections and the next two, as if its node were gone.
async fn balancer(node: SocketAddr, restart: Arc<Notify>) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        let mut connections = JoinSet::new();
        loop {
            tokio::select! {
                biased;
                () = restart.notified() => {
                    connections.shutdown().await;
                    for _ in 0..2 {
                        listener.accept().await.unwrap();
                    }
                }
                Ok((mut stream, _)) = listener.accept() => {
                    connections.spawn(async move {
                        copy_bidirectional(&mut stream, &mut TcpStream::connect(node).await?).await
                    });
                }
            }
        }
    });
    address
}
