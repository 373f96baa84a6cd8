//! A conversation from Chromium, whose side is in `node/tests/browser/voice.mjs`.

use serde_json::json;

use crate::support::{
    browser::run_script,
    llm::Gateway,
    tool,
    voice::{Provider, events},
};

#[tokio::test]
async fn a_page_of_another_origin_converses_with_a_client_secret() {
    let Some(_) = tool("browser/node/bin/node") else { return };
    let gateway = Gateway::start().await;
    let provider = Provider::start().await;
    gateway.apply(&[provider.service(&gateway, "ai", json!({}))]).await;

    let serve = async {
        let (head, mut server) = provider.accept().await;
        for name in ["sec-websocket-protocol", "sec-websocket-extensions", "x-octelium-auth"] {
            assert_eq!(head.header(name), "", "{name}");
        }
        assert_eq!(server.next().await["session"]["instructions"], "Be brief.");
        assert_eq!(server.next().await["audio"].as_str().unwrap().len(), 128_000);
        for event in [events::created("one"), events::delta("one"), events::done("one", 10, 20)] {
            server.send(&event).await;
        }
        server.closed().await;
    };
    tokio::join!(run_script("voice.mjs", gateway.nodes[0].process(), &gateway.ann), serve);
}
