//! The part of `cluster/examples.rs` that needs a program that only `.ci/run full` installs.

use serde_json::json;

use crate::{
    fixtures::examples::Stage,
    support::{
        collector::{Collector, assert_has},
        http::post,
        manifest::{resource, secret},
    },
};

macro_rules! example {
    ($name:literal) => {
        include_str!(concat!("../../../api/tests/examples/", $name, ".yaml"))
    };
}

#[tokio::test]
#[cfg_attr(not(feature = "lua"), ignore = "needs the feature lua")]
async fn a_request_to_each_served_example_reaches_the_collector() {
    let Some(collector) = Collector::start().await else { return };
    let stage = Stage::new().await;
    stage.api.apply(&collector.manifests(json!({}))).await;
    stage.api.apply(&["gemini-api-key", "access-token-1", "access-token-2"].map(|name| secret(name, "hidden"))).await;
    let token = stage.api.login("alice", json!({ "sessionType": "CLIENT" }), &[]).await.access;
    let groups = ["dev", "ops"];
    stage.api.apply(&groups.map(|group| resource("Group", group, json!({})))).await;
    let alice = json!({ "type": "WORKLOAD", "groups": groups, "authorization": { "policies": ["allow-all"] } });
    stage.api.apply(&[resource("User", "alice", alice)]).await;
    let body = r#"{"age": 30, "name": "ann", "user": {"name": "ann"}, "action": "read", "email": "ann@example.com"}"#;
    for (example, name, path, url, has_plugins) in [
        (example!("01-simple"), "my-api", "/1", "http://my-api.default.svc:8080/1", false),
        (example!("03-secretless-saas"), "my-gemini", "/3", "https://generativelanguage.googleapis.com/3", false),
        (
            example!("03b-secretless-saas-short"),
            "my-gemini",
            "/b",
            "https://generativelanguage.googleapis.com/b",
            false,
        ),
        (example!("05-dynamic-path"), "my-api", "/v1/5", "https://apiv1.example.com/5", false),
        (example!("06-dynamic-identity"), "my-api", "/v2/6", "https://apiv2.example.com/6", false),
        (example!("07-dynamic-secretless"), "my-api", "/v2/7", "https://apiv2.example.com/v2/7", false),
        (example!("09-abac"), "my-api", "/users/9", "https://api.example.com/users/9", false),
        (example!("10-lua"), "safe-api", "/10", "https://api.example.com/10", true),
        (example!("10b-lua-short"), "safe-api", "/10b", "https://api.example.com/10b", true),
        (example!("11-plugins"), "my-api", "/users", "https://api.example.com/users", true),
    ] {
        stage.api.apply_text(example).await;
        assert_eq!(stage.status(post(&format!("{name}.local"), path, body).token(&token)).await, 200, "{path}");
        let (spans, service) = (collector.trace(path).await, format!("{name}.default"));
        let server = &spans[0]["attributes"];
        assert_has(
            server,
            json!({ "octelium.service": service, "user.name": "alice", "octelium.decision": "ALLOWED" }),
        );
        assert!(spans.iter().any(|span| span["attributes"]["url.full"] == url), "{spans:?}");
        assert_eq!(spans.iter().any(|span| span["attributes"]["octelium.plugin"].is_string()), has_plugins, "{path}");
        let record = collector.record(server["octelium.record.id"].as_str().unwrap()).await;
        assert_has(
            &record["body"]["entry"],
            json!({
                "common": { "status": "ALLOWED", "serviceRef": { "name": service }, "userRef": { "name": "alice" } },
                "info": { "http": { "request": { "path": path, "bodyBytes": body.len() }, "response": { "code": 200 } } },
            }),
        );
        collector
            .find("Metrics", |metric| {
                metric["name"] == "octelium.service.requests" && metric.to_string().contains(&service)
            })
            .await;
    }
    assert!(!collector.read("out.json").contains("hidden"));
}
