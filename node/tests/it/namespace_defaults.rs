//! The limits, CORS and headers that a Namespace gives its Services.

use serde_json::{Value, json};

use crate::{
    fixtures::teams::{invalid, open_service},
    support::{cluster::Cluster, http::get, llm::with, manifest::resource, upstream::Upstream},
};

const PAGE: &str = "https://app.example.com";

fn prod(defaults: Value) -> Value {
    resource("Namespace", "prod", json!({ "defaults": defaults }))
}

#[tokio::test]
async fn services_in_both_forms_get_what_they_lack() {
    let cluster = Cluster::start().await;
    let upstream = Upstream::ok().await;
    let url = upstream.url();
    let token = cluster.api.caller("ann").await;

    let short = |name: &str, more: Value| {
        resource("Service", name, with(json!({ "upstream": url, "allow": { "users": ["ann"] } }), more))
    };
    let own_rules = json!([{ "key": "X-Stage", "value": "own" }, { "key": "X-Debug", "value": "own" }]);
    let own = json!({ "header": { "addRequestHeaders": own_rules }, "cors": { "allowOriginStringMatch": ["null"] } });
    let rule = json!({ "condition": { "matchAny": true }, "configName": "other" });
    let orphan = json!({ "configs": [{ "name": "other", "upstream": { "url": url } }], "rules": [rule] });
    let services = [
        prod(json!({})),
        short("short.prod", json!({})),
        open_service("long.prod", &url, json!({})),
        open_service("chosen.prod", &url, json!({ "dynamicConfig": orphan })),
        short("own.prod", json!({ "config": own })),
        short("open.prod", json!({ "isAnonymous": true, "allow": null })),
    ];
    cluster.api.apply(&services).await;

    let rules = json!([{ "key": "X-Stage", "value": "prod" }, { "key": "X-User", "eval": "ctx.user.metadata.name" }]);
    let header = json!({ "addRequestHeaders": rules, "removeRequestHeaders": ["X-Debug"] });
    cluster.api.apply(&[prod(json!({ "header": header, "cors": { "allowOriginStringMatch": [PAGE] } }))]).await;

    let inherited = [Some("prod"), Some("ann"), None];
    for (host, sent, origin) in [
        ("short.prod", inherited, Some(PAGE)),
        ("long.prod", inherited, Some(PAGE)),
        ("chosen.prod", inherited, Some(PAGE)),
        ("own.prod", [Some("own"), Some("ann"), Some("own")], None),
        ("open.prod", [Some("prod"), None, None], Some(PAGE)),
    ] {
        let call = get(host, "/").token(&token).header("Origin", PAGE).header("X-User", "root").header("X-Debug", "1");
        assert_eq!(cluster.call(&call).await.header("access-control-allow-origin"), origin, "{host}");
        let seen = upstream.only();
        assert_eq!(["x-stage", "x-user", "x-debug"].map(|name| seen.header(name)), sent, "{host}");
    }

    let refusal = invalid(&cluster.api, &prod(json!({ "rateLimit": "1/hour" })), "spec.defaults").await;
    assert!(refusal.contains("Service `chosen.prod`"), "{refusal}");
    let passing = prod(json!({ "header": { "authorizationMode": "PASS" } }));
    invalid(&cluster.api, &passing, "spec.defaults.header").await;
    let faulty = prod(json!({ "header": { "addRequestHeaders": [{ "key": "X-A", "eval": "ctx." }] } }));
    assert!(cluster.api.try_apply(&faulty.to_string()).await.is_err());
}

#[tokio::test]
async fn a_service_that_takes_over_the_limit_keeps_its_count() {
    let cluster = Cluster::start().await;
    let upstream = Upstream::ok().await;
    let token = cluster.api.caller("ann").await;
    let service = |name: &str, more: Value| open_service(name, &upstream.url(), more);
    let status = async |host: &str| cluster.call(&get(host, "/").token(&token)).await.status;

    let larger = service("larger.prod", json!({ "rateLimit": "100/hour" }));
    cluster.api.apply(&[prod(json!({ "rateLimit": "1/hour" })), service("shop.prod", json!({})), larger]).await;
    assert_eq!([status("shop.prod").await, status("shop.prod").await], [200, 429]);
    assert_eq!([status("larger.prod").await, status("larger.prod").await], [200, 200]);

    cluster.api.apply(&[prod(json!({})), service("shop.prod", json!({ "rateLimit": "1/hour" }))]).await;
    assert_eq!(status("shop.prod").await, 429);

    cluster.api.apply(&[prod(json!({ "rateLimit": "1/hour" }))]).await;
    let rules = json!([{ "condition": { "matchAny": true }, "eval": r#"{"parent": "default"}"# }]);
    invalid(&cluster.api, &service("made.prod", json!({ "dynamicConfig": { "rules": rules } })), "spec").await;
}
