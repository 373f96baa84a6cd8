//! A receiver that gets only the traces of calls to models.

use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use prost::Message;
use serde_json::json;

use crate::support::{
    http::get,
    llm::{Gateway, ask::chat},
    manifest::resource,
    until,
    upstream::{Upstream, answer},
};

/// The names of the spans that were sent below this path.
fn spans(receivers: &Upstream, path: &str) -> Vec<String> {
    let exports = receivers.seen().into_iter().filter(|seen| seen.target == format!("/{path}/v1/traces"));
    let resources = exports.flat_map(|seen| ExportTraceServiceRequest::decode(&*seen.body).unwrap().resource_spans);
    resources.flat_map(|it| it.scope_spans).flat_map(|it| it.spans).map(|span| span.name).collect()
}

#[tokio::test]
async fn a_receiver_of_models_traces_gets_each_call_whole_and_nothing_else() {
    let receivers = Upstream::start(|_| answer("200 OK", &[], "")).await;
    let receiver = |name: &str, signals: &[&str]| json!({ "name": name, "endpoint": format!("{}/{name}", receivers.url()), "signals": signals });
    let export = |all| resource("ClusterConfig", "default", json!({ "telemetry": { "receivers": all } }));
    let calls = |path| spans(&receivers, path).iter().filter(|name| *name == "chat gpt-ok").count();
    let gateway = Gateway::serving(json!({})).await;

    let models = receiver("models", &["MODEL_TRACES"]);
    let both = receiver("both", &["MODEL_TRACES", "TRACES"]);
    for (round, all) in [json!([models]), json!([models, both])].into_iter().enumerate() {
        gateway.apply(&[export(all)]).await;
        gateway.apply(&[resource("Group", &format!("group-{round}"), json!({}))]).await;
        assert_eq!(gateway.call(get("nowhere", "/")).await.status, 404);
        assert_eq!(gateway.call(get("ai", "/v1/models").token(&gateway.ann)).await.status, 200);
        assert_eq!(gateway.ask(&chat("gpt-ok")).await.status, 200);
        until("the call's spans", async || (calls("models") > round).then_some(())).await;
    }

    let has_all = || {
        ["raft commit", "GET ai.default", "chat gpt-ok"]
            .iter()
            .all(|name| spans(&receivers, "both").contains(&(*name).to_owned()))
    };
    until("all spans at the other receiver", async || has_all().then_some(())).await;
    assert_eq!(calls("both"), 1);
    let mut of_models = spans(&receivers, "models");
    of_models.sort();
    assert_eq!(of_models, ["POST ai.default", "POST ai.default", "chat gpt-ok", "chat gpt-ok"]);
}
