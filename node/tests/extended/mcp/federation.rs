//! The part of `it/mcp/federation.rs` that needs a program that only `.ci/run full` installs.

use serde_json::json;

use crate::{
    fixtures::mcp::{Federation, one_and_two},
    support::{collector::Collector, mcp::MODERN},
};

#[tokio::test]
async fn a_call_has_a_span() {
    let Some(collector) = Collector::start().await else { return };
    let all = Federation::start().await;
    all.gateway.apply(&collector.manifests(json!({ "traces": {} }))).await;
    assert_eq!(all.ann(MODERN).await.text("m1_add", one_and_two()).await, "3");
    let span = collector.find("Spans", |span| span["name"] == "tools/call add").await.to_string();
    assert!(["mcp.method.name", "gen_ai.tool.name", "\"m1\""].iter().all(|text| span.contains(text)), "{span}");
}
