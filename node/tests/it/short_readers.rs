//! What reads or rewrites a Service that is stored in the short form.

use octelium_api::{
    control::ApplyRequest,
    core::{ListServiceOptions, service::spec::Mode},
    level, user,
};
use serde_json::{Value, json};

use crate::{
    fixtures::{
        people::support::{Office, PORTAL},
        teams::{Teams, denied, invalid},
    },
    support::{
        api::{by_name, soon_over},
        cluster::Cluster,
        http::get,
        json::{JsonApi, core},
        llm::with,
        manifest::{inline, read, resource, rule},
    },
};

const URL: &str = "http://127.0.0.1:9";

fn service(name: &str, spec: Value) -> Value {
    resource("Service", name, spec)
}

#[tokio::test]
async fn lists_rules_and_teams_see_the_long_form() {
    let teams = Teams::start().await;
    let (cluster, api, url) = (&teams.cluster, &teams.cluster.api, teams.payments.url());
    let generated = json!({ "rules": [{ "condition": { "matchAny": true }, "eval": r#"{"parent": "default"}"# }] });
    let spec = json!({ "upstream": url, "allow": { "groups": ["payments"] }, "dynamicConfig": generated });
    let applied = teams.ann.apply(&[service("orders.payments", spec.clone())]).await;
    assert!(applied.results[0].warnings.iter().all(|it| !it.contains("not public") && !it.contains("get in")));
    invalid(&teams.ann, &service("other.payments", json!({ "upstream": URL })), "spec.upstream").await;
    let routes = json!({ "upstream": url, "routes": [{ "path": "/a", "upstream": URL }] });
    invalid(&teams.ann, &service("other.payments", routes), "spec.routes[0].upstream").await;
    invalid(&teams.ann, &service("other.payments", json!({ "upstream": url, "standby": [URL] })), "spec.standby[0]")
        .await;
    let routes =
        json!({ "upstream": url, "routes": [{ "path": "/a", "upstreamAuth": { "fromSecret": "of-cluster" } }] });
    invalid(&teams.ann, &service("other.payments", routes), "spec.routes[0].upstreamAuth.fromSecret").await;

    let of_mode = ListServiceOptions { mode: Mode::Http.into(), search: "orders".into(), ..Default::default() };
    let stored = api.core().list_service(of_mode).await.unwrap().into_inner().items.remove(0);
    assert_eq!(octelium_api::manifest::to_json(&stored.into())["spec"], spec);
    let mut listed = teams.vic.user().list_service(user::ListServiceOptions::default()).await.unwrap().into_inner();
    listed.items.retain(|it| it.metadata.as_ref().unwrap().name == "orders.payments");
    let seen = listed.items[0].spec.unwrap();
    assert_eq!((seen.r#type().as_str_name(), seen.is_public), ("HTTP", true));
    assert_eq!(seen.port, u32::from(teams.payments.address.port()));

    let rules = [
        rule(
            "ALLOW",
            r#"ctx.service.spec.mode == "HTTP" && ctx.service.spec.config.upstream.url == ctx.service.spec.upstream"#,
        ),
        rule("ALLOW", r#"ctx.api.kind == "Service" && ctx.api.verb == "get""#),
        rule(
            "ALLOW",
            r#"ctx.api.kind == "Service" && ctx.api.verb == "create" && !ctx.api.resource.spec.isPublic
                && !has(ctx.api.resource.spec.authorization)"#,
        ),
    ];
    let token = api.caller_of("deployer", json!({ "authorization": inline(&rules) })).await;
    assert_eq!(cluster.call(&get("orders.payments", "/").token(&token)).await.status, 200);
    let (deployer, private) = (api.with(&token), json!({ "mode": "HTTP", "config": { "upstream": { "url": URL } } }));
    for spec in [json!({ "upstream": URL }), with(private.clone(), json!({ "allow": { "users": ["deployer"] } }))] {
        denied(deployer.try_apply(&service("new", spec).to_string()).await, "");
    }
    deployer.try_apply(&service("new", private).to_string()).await.unwrap();
}

#[tokio::test]
async fn an_update_neither_drops_a_short_field_nor_publishes() {
    let cluster = Cluster::start().await;
    let may = json!({ "authorization": { "policies": ["octelium-api-full-access"] } });
    let (token, mut api) = (cluster.api.caller_of("admin", may).await, JsonApi::connect(&cluster).await);
    let (allow, long) =
        (json!({ "users": ["admin"] }), json!({ "mode": "HTTP", "config": { "upstream": { "url": URL } } }));
    let routed = with(long.clone(), json!({ "isPublic": true, "routes": [{ "path": "/admin", "allow": {} }] }));
    let provider = json!({ "type": "OLLAMA", "url": URL });
    let providers = |entry: Value| json!({ "config": { "llm": { "providers": [entry] } } });
    let private =
        with(providers(with(provider.clone(), json!({ "allow": {} }))), json!({ "mode": "LLM", "allow": allow }));
    let short = json!({ "upstream": URL, "allow": allow });
    for (stored, patch, field) in [
        (&short, with(json!({ "upstream": null }), long.clone()), Some("spec.upstream")),
        (&short, json!({ "allow": null }), Some("spec.allow")),
        (&routed, json!({ "routes": null }), Some("spec.routes")),
        (&routed, json!({ "isPublic": null }), Some("spec.isPublic")),
        (&private, providers(provider), Some("spec.config.llm.providers[].allow")),
        (&private, json!({ "mode": null }), Some("spec.isPublic")),
        (&private, json!({ "isDisabled": true }), None),
        (&short, json!({ "upstream": "http://127.0.0.1:10", "allow": { "users": null } }), None),
        (&long, json!({ "config": null, "upstream": URL }), None),
    ] {
        cluster.api.apply(&[service("svc", stored.clone())]).await;
        let read = async || cluster.api.core().get_service(by_name("svc")).await.unwrap().into_inner().spec;
        let (before, update) = (read().await, service("svc", with(stored.clone(), patch)));
        let (status, response) = api.call(&core("UpdateService"), &update, &token).await;
        let refused = response["message"].as_str().and_then(|message| message.split(':').next());
        assert_eq!((refused, read().await == before), (field, field.is_some()), "{update}: {response}");
        assert!(status == 200 || response["code"] == "failed_precondition", "{response}");
    }
}

#[tokio::test]
async fn neither_an_update_nor_an_older_cli_drops_a_price_a_limit_or_a_unit() {
    let cluster = Cluster::start().await;
    let may = json!({ "authorization": { "policies": ["octelium-api-full-access"] } });
    let token = cluster.api.caller_of("admin", may).await;
    let mut api = JsonApi::connect(&cluster).await;

    let short = json!({ "upstream": URL, "routes": [{ "path": "/a", "allow": {} }] });
    let priced_route = json!({ "routes": [{ "path": "/a", "allow": {}, "price": "1" }] });
    let tomorrow = prost_types::Timestamp { seconds: soon_over().seconds + 86_400, nanos: 0 };
    let key = json!({ "type": "API_KEY", "user": "admin", "expiresAt": tomorrow.to_string() });
    for (kind, known, new, field) in [
        ("Service", short.clone(), json!({ "metering": {} }), "spec.metering"),
        ("Service", short, priced_route, "spec.routes.price"),
        ("Namespace", json!({}), json!({ "defaults": { "rateLimit": "1/s" } }), "spec.defaults"),
        ("Credential", key, json!({ "rateLimit": "1/s" }), "spec.rateLimit"),
        ("Budget", json!({ "every": "DAY", "total": "5" }), json!({ "unit": "REQUESTS" }), "spec.unit"),
    ] {
        let name = kind.to_lowercase();
        cluster.api.apply(&[resource(kind, &name, with(known.clone(), new))]).await;
        let reduced = resource(kind, &name, known);
        let expected = format!("{field}: would be removed");

        let (_, response) = api.call(&core(&format!("Update{kind}")), &reduced, &token).await;
        assert!(response.to_string().contains(&expected), "{response}");

        let changes = read(&reduced.to_string()).unwrap();
        let mut request = tonic::Request::new(ApplyRequest { changes, ..Default::default() });
        request.metadata_mut().insert(level::OF_CLIENT, 27.into());
        let refusal = cluster.api.control().apply(request).await.unwrap_err();
        assert!(refusal.message().contains(&expected), "{refusal:?}");

        cluster.api.apply(&[reduced]).await;
    }
}

#[tokio::test]
async fn a_cli_of_the_level_before_drops_no_estimates_but_removes_what_it_knows() {
    let cluster = Cluster::start().await;
    let ai = |llm: Value| {
        let config = json!({ "upstream": { "url": URL }, "llm": llm });
        resource("Service", "ai", json!({ "mode": "LLM", "config": config }))
    };
    let apply = async |document: Value| {
        let changes = read(&document.to_string()).unwrap();
        let mut request = tonic::Request::new(ApplyRequest { changes, ..Default::default() });
        request.metadata_mut().insert(level::OF_CLIENT, 28.into());
        cluster.api.control().apply(request).await
    };
    cluster.api.apply(&[ai(json!({ "estimatePrices": true }))]).await;
    let refusal = apply(ai(json!({}))).await.unwrap_err();
    assert!(refusal.message().contains("estimatePrices: would be removed"), "{refusal:?}");

    cluster.api.apply(&[service("web", json!({ "upstream": URL, "metering": {} }))]).await;
    apply(service("web", json!({ "upstream": URL }))).await.unwrap();
}

#[tokio::test]
async fn the_portal_pages_and_searches_many_services() {
    let office = Office::start().await;
    let spec = json!({ "upstream": URL, "allow": { "users": ["alice"] } });
    let mut all: Vec<_> = (0..300).map(|number| service(&format!("api-{number:03}"), spec.clone())).collect();
    all.push(json!({ "kind": "ClusterConfig", "spec": { "authentication": { "personalKeyDuration": "1d" } } }));
    office.cluster.api.apply(&all).await;
    let alice = office.logged_in("alice").await;
    for (target, shown, absent) in [
        ("/", ["wiki.octelium.test", "api-098", "1 to 100 of 301"], "api-099"),
        ("/?page=9", ["api-299", "301 to 301", "page=3"], "api-298"),
        ("/?q=API-12", ["api-120", "api-129", "Search"], "api-130"),
        ("/keys?service=wiki.default", ["api-000", "api-299", "wiki.default\" checked"], "no such"),
        ("/keys?q=wiki+api-007", ["wiki.default", "api-007.default", "Search"], "api-008"),
    ] {
        let text = alice.open(&format!("{PORTAL}{target}")).await.text();
        assert!(shown.iter().all(|part| text.contains(part)) && !text.contains(absent), "{target}: {text}");
    }
}
