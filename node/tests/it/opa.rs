//! Rego modules wherever a resource can have one.

use serde_json::{Value, json};

use crate::support::{
    api::violations,
    cluster::Cluster,
    http::{get, post},
    manifest::{only, resource, service},
    upstream::{Upstream, answer},
};

fn condition(body: &str) -> Value {
    json!({ "opa": { "inline": format!("package octelium.condition\nimport input.ctx.request.http\nmatch if {body}") } })
}

fn rule(effect: &str, body: &str) -> Value {
    json!({ "effect": effect, "condition": condition(body) })
}

fn value(result: &str) -> String {
    format!("package octelium.eval\nresult := {result}")
}

#[tokio::test]
async fn p_r03_modules_decide_requests() {
    let (cluster, upstream) = (Cluster::start().await, Upstream::ok().await);
    let rules = [
        rule("ALLOW", r#"input.ctx.user.metadata.name == "alice""#),
        rule("DENY", r#"startswith(http.path, "/admin")"#),
        rule("DENY", "count(numbers.range(1, to_number(http.queryParams.n))) > 5"),
    ];
    cluster.api.apply(&[service("svc", &upstream.url(), only(&rules))]).await;
    let (alice, bob) = (cluster.api.caller("alice").await, cluster.api.caller("bob").await);
    assert_eq!(cluster.call(&get("svc", "/").token(&bob)).await.status, 403);
    for (target, recorded) in [
        ("/admin", "POLICY_MATCH"),
        ("//admin", "POLICY_MATCH"),
        ("/?n=x", "`to_number` refused its arguments"),
        ("/?n=9999999999", "POLICY_BUDGET"),
    ] {
        let answer = cluster.call(&get("svc", target).token(&alice)).await;
        let record = cluster.record_of(&answer).await.to_string();
        assert!(answer.status == 403 && record.contains(recorded), "{target}: {record}");
    }
    assert_eq!(cluster.call(&get("svc", "/?n=5").token(&alice)).await.status, 200);
    assert_eq!(upstream.only().target, "/?n=5");
}

#[tokio::test]
async fn body_is_read_only_for_a_module_that_reads_it() {
    let (cluster, upstream) = (Cluster::start().await, Upstream::ok().await);
    let services = [("body", "http.bodyMap.age >= 18"), ("head", r#"http.method == "POST""#)];
    cluster.api.apply(&services.map(|(name, body)| service(name, &upstream.url(), only(&[rule("ALLOW", body)])))).await;
    let token = cluster.api.caller("alice").await;
    for (name, body, status) in
        [("body", r#"{"age": 18}"#, 200), ("body", r#"{"age": 17}"#, 403), ("body", "{", 400), ("head", "{", 200)]
    {
        let call = post(name, "/", body).header("Content-Type", "application/json").token(&token);
        assert_eq!(cluster.call(&call).await.status, status, "{name}: {body}");
    }
}

#[tokio::test]
async fn malformed_token_leaves_other_definitions_of_an_allow_rule_in_force() {
    let (cluster, upstream) = (Cluster::start().await, Upstream::ok().await);
    let body = r#"http.path == "/public"
        match if io.jwt.decode(http.headers["x-token"])[1].admin"#;
    let denying = [rule("DENY", body), rule("ALLOW", "true")];
    let services = [("allow", &[rule("ALLOW", body)][..]), ("deny", &denying)];
    cluster.api.apply(&services.map(|(name, rules)| service(name, &upstream.url(), only(rules)))).await;
    let token = cluster.api.caller("alice").await;
    for (name, path, status) in [("allow", "/public", 200), ("allow", "/private", 403), ("deny", "/private", 403)] {
        let answer = cluster.call(&get(name, path).header("X-Token", "null").token(&token)).await;
        assert_eq!(answer.status, status, "{name}{path}");
        assert!(status == 200 || cluster.record_of(&answer).await.to_string().contains("io.jwt.decode"));
    }
}

#[tokio::test]
async fn object_get_with_a_literal_path_reads_no_body_and_any_other_has_a_warning() {
    let (cluster, upstream) = (Cluster::start().await, Upstream::ok().await);
    let literal = r#"object.get(input, ["ctx", "request", "http", "headers", "x-tenant"], "") == "blue""#;
    let whole = r#"object.get(http, lower("PATH"), "")"#;
    let header = json!({ "addRequestHeaders": [{ "key": "X-Path", "opa": value("json.marshal(input.ctx.request)") }] });
    let services = [
        service("literal", &upstream.url(), only(&[rule("ALLOW", literal)])),
        service("policy", &upstream.url(), only(&[rule("ALLOW", whole)])),
        service("header", &upstream.url(), json!({ "config": { "http": { "header": header } } })),
    ];
    for result in cluster.api.apply(&services).await.results {
        let is_warned = result.warnings.iter().any(|warning| warning.contains("reads request bodies"));
        assert_eq!(is_warned, !result.name.starts_with("literal"), "{result:?}");
    }
    let token = cluster.api.caller("alice").await;
    for (tenant, status) in [("blue", 200), ("red", 403)] {
        let form = post("literal", "/", "a=1").header("Content-Type", "application/x-www-form-urlencoded");
        assert_eq!(cluster.call(&form.header("X-Tenant", tenant).token(&token)).await.status, status);
    }
}

#[tokio::test]
async fn p_r04_modules_choose_and_make_configurations() {
    let (cluster, usual, made) = (Cluster::start().await, Upstream::ok().await, Upstream::ok().await);
    let header = r#"{"addRequestHeaders": [{"key": "X-User", "value": input.ctx.user.metadata.name}]}"#;
    let config = format!(r#"{{"upstream": {{"url": "{}"}}, "http": {{"header": {header}}}}}"#, made.url());
    let rules = [
        ("/made", config.as_str()),
        ("/text", r#""text""#),
        ("/null", "null"),
        ("/undefined", "input.ctx.device"),
    ]
    .map(|(path, result)| json!({ "condition": condition(&format!("http.path == {path:?}")), "opa": value(result) }));
    cluster.api.apply(&[service("svc", &usual.url(), json!({ "dynamicConfig": { "rules": rules } }))]).await;
    let token = cluster.api.caller("alice").await;
    for path in ["/", "/made"] {
        assert_eq!(cluster.call(&get("svc", path).token(&token)).await.status, 200);
    }
    for path in ["/text", "/null", "/undefined"] {
        assert_eq!(cluster.call(&get("svc", path).token(&token)).await.short(), (502, "CONFIG_INVALID"), "{path}");
    }
    assert_eq!((usual.only().target.as_str(), made.only().header("x-user")), ("/", Some("alice")));
}

#[tokio::test]
async fn modules_make_headers_and_the_host() {
    let (cluster, upstream) = (Cluster::start().await, Upstream::ok().await);
    let header = json!({
        "addRequestHeaders": [{ "key": "X-Tenant", "opa": value("input.ctx.request.http.bodyMap.tenant") }],
        "addResponseHeaders": [{ "key": "X-User", "opa": value("upper(input.ctx.user.metadata.name)") }],
        "host": { "opa": value(r#"sprintf("%s.example.com", [input.ctx.user.metadata.name])"#) },
    });
    cluster.api.apply(&[service("svc", &upstream.url(), json!({ "config": { "http": { "header": header } } }))]).await;
    let token = cluster.api.caller("alice").await;
    let call = |body| post("svc", "/", body).header("Content-Type", "application/json").token(&token);
    assert_eq!(cluster.call(&call(r#"{"tenant": "blue"}"#)).await.header("x-user"), Some("ALICE"));
    for body in ["{}", r#"{"tenant": 7}"#, r#"{"tenant": "a\r\nb: c"}"#] {
        assert_eq!(cluster.call(&call(body)).await.short(), (502, "HEADER_INVALID"), "{body}");
    }
    let seen = upstream.only();
    assert_eq!((seen.header("x-tenant"), seen.header("host")), (Some("blue"), Some("alice.example.com")));
}

#[tokio::test]
async fn modules_choose_a_plugin_and_make_its_key() {
    let (cluster, upstream) = (Cluster::start().await, Upstream::ok().await);
    let key = json!({ "opa": value("input.ctx.request.http.path") });
    let limit = json!({ "limit": 1, "window": { "hours": 1 }, "mode": "LOCAL", "key": key });
    let plugins = json!([{ "name": "one", "condition": condition(r#"http.path != "/free""#), "rateLimit": limit }]);
    cluster
        .api
        .apply(&[service("svc", &upstream.url(), json!({ "config": { "http": { "plugins": plugins } } }))])
        .await;
    let token = cluster.api.caller("alice").await;
    for (path, status) in [("/a", 200), ("/a", 429), ("//a", 429), ("/b", 200), ("/free", 200), ("/free", 200)] {
        assert_eq!(cluster.call(&get("svc", path).token(&token)).await.status, status, "{path}");
    }
}

#[tokio::test]
async fn module_makes_the_key_of_a_cache() {
    let cluster = Cluster::start().await;
    let upstream = Upstream::start(|seen| answer("200 OK", &[("Cache-Control", "max-age=900")], &seen.target)).await;
    let cache = json!({ "key": { "opa": value("input.ctx.request.http.queryParams.k") } });
    let http = json!({ "plugins": [{ "name": "cache", "condition": { "matchAny": true }, "cache": cache }] });
    cluster.api.apply(&[service("svc", &upstream.url(), json!({ "config": { "http": http } }))]).await;
    let token = cluster.api.caller("alice").await;
    for (target, made_for) in
        [("/?k=1", "/?k=1"), ("/?k=1&x", "/?k=1"), ("/?k=2", "/?k=2"), ("/?a", "/?a"), ("/?b", "/?b")]
    {
        assert_eq!(cluster.call(&get("svc", target).token(&token)).await.text(), made_for);
    }
}

#[tokio::test]
async fn p_r05_bad_modules_are_refused_with_their_place() {
    let cluster = Cluster::start().await;
    for (module, reason) in [
        (String::new(), ""),
        (" \n".to_owned(), ""),
        (value(&" ".repeat(20_000)), "20000"),
        (value("[1, )"), "2:15: "),
        ("\npackage other".to_owned(), "2:1: the package must be"),
    ] {
        let rules = json!([{ "effect": "ALLOW", "condition": { "opa": { "inline": module } } }]);
        let dynamic = json!({ "dynamicConfig": { "rules": [{ "condition": { "matchAny": true }, "opa": module }] } });
        for (resource, field) in [
            (resource("Policy", "bad", json!({ "rules": rules })), "rules[0].condition.opa.inline"),
            (service("svc", "http://upstream.invalid", dynamic), "dynamicConfig.rules[0].opa"),
        ] {
            let found = violations(&cluster.api.try_apply(&resource.to_string()).await.unwrap_err());
            assert_eq!(found[0].0, format!("changes[0].spec.{field}"));
            // A Policy says `line 2, column 15`, a Service `2:15`.
            assert!(found[0].1.replace(", column ", ":").contains(reason), "{found:?}");
        }
    }
}

#[tokio::test]
async fn module_that_denies_its_author_is_refused() {
    let cluster = Cluster::start().await;
    let denying = |body| {
        let policies = json!([{ "spec": { "rules": [rule("DENY", body)] } }]);
        resource("ClusterConfig", "default", json!({ "authorization": { "inlinePolicies": policies } }))
    };
    for body in [r#"input.ctx.request.grpc.method == "Apply""#, "lower(1)"] {
        let refused = cluster.api.try_apply(&denying(body).to_string()).await.unwrap_err();
        assert!(refused.message().contains("shut you out"), "{refused:?}");
    }
    cluster.api.apply(&[denying(r#"http.method == "DELETE""#)]).await;
}
