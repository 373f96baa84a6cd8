//! Nothing but a deliberate change turns an agent into a plain Service.

use octelium_api::{
    core::service::spec::config::Type,
    level::{Level, SCHEMA},
};
use serde_json::json;

use super::{HOST, Setup};
use crate::support::{api::by_name, fixtures::a2a::message};

#[tokio::test]
async fn no_older_node_other_client_or_expression_drops_the_block() {
    let setup = Setup::start().await;
    let mut core = setup.cluster.api.core();
    let mut service = core.get_service(by_name(HOST)).await.unwrap().into_inner();
    // The field is older than its level.
    assert_eq!(SCHEMA.newest(&service.clone().into()).unwrap().level, Level::AGENTS);

    service.spec.as_mut().unwrap().config.as_mut().unwrap().r#type = Some(Type::Http(Default::default()));
    let refusal = core.update_service(service).await.unwrap_err();
    assert!(refusal.message().contains("a2a: would be removed"), "{refusal:?}");

    let generating = |http| {
        let config = json!({ "upstream": { "url": setup.agent.url() }, "http": http });
        json!({ "dynamicConfig": { "rules": [{ "condition": { "matchAny": true }, "eval": config.to_string() }] } })
    };
    setup.serve(generating(json!({}))).await;
    assert!(setup.send(&setup.ann, json!({})).await["id"].is_string());

    for http in [json!({ "a2a": { "endpoint": "/rest" } }), json!({ "path": { "addPrefix": "/rest" } })] {
        setup.serve(generating(http)).await;
        let answer = setup.call(&setup.ann, "SendMessage", message("hello", json!({}))).await;
        let record = setup.cluster.record_of(&answer).await;
        assert!(record["error"]["cause"].as_str().is_some_and(|cause| cause.contains("a2a")), "{record}");
    }
}
