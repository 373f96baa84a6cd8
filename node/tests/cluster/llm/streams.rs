//! The part of `it/llm/streams.rs` that needs several nodes, a kill, a wrong clock or much time.

use serde_json::json;

use crate::support::{
    collector::assert_has,
    llm::{Gateway, ask::Format},
};

#[tokio::test]
async fn s1_single_bytes_and_crlf_make_the_same_events() {
    let gateway = Gateway::serving(json!({})).await;
    for format in Format::ALL {
        let answer = gateway.ask(&format.to("bytes").stream()).await;
        assert_eq!(
            crate::fixtures::llm::as_sent(format, &answer),
            String::from_utf8_lossy(&gateway.provider(format).sent()),
            "{format:?}"
        );
        let usage = json!({ "state": "COMPLETE", "inputTokens": 100, "outputTokens": 50 });
        assert_has(&gateway.info(&answer).await, json!({ "usage": usage, "finishReason": "STOP", "stream": true }));
    }
}
