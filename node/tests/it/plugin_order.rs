//! The plugin `path`, the order of plugins, and `onError`.

use serde_json::{Value, json};

use crate::support::{
    cluster::Cluster,
    http::{get, post},
    manifest::{merge, only, rule, service},
    upstream::{Upstream, answer},
};

fn plugin(name: &str, condition: &str, mut block: Value) -> Value {
    merge(&mut block, json!({ "name": name, "condition": { "match": condition } }));
    block
}

fn below(prefix: &str) -> String {
    format!("ctx.request.http.path.startsWith('{prefix}')")
}

fn anonymous(name: &str, upstream: &Upstream, http: Value) -> Value {
    service(name, &upstream.url(), json!({ "isAnonymous": true, "authorization": null, "config": { "http": http } }))
}

/// The Services `by-type` and `as-written`, with the same plugins.
async fn in_both_orders(plugins: &[Value]) -> (Cluster, Upstream) {
    let (cluster, upstream) = (Cluster::start().await, Upstream::ok().await);
    let by_type = anonymous("by-type", &upstream, json!({ "plugins": plugins }));
    let as_written = anonymous("as-written", &upstream, json!({ "plugins": plugins, "pluginOrder": "AS_WRITTEN" }));
    cluster.api.apply(&[by_type, as_written]).await;
    (cluster, upstream)
}

#[tokio::test]
async fn p_g01_without_plugins_nothing_changes() {
    let (cluster, upstream) = in_both_orders(&[]).await;
    for host in ["by-type", "as-written"] {
        assert_eq!(cluster.call(&post(host, "/a?b=c", "body").header("X-One", "1")).await.json()["upstream"], "ok");
        let seen = upstream.only();
        assert_eq!((seen.target.as_str(), seen.header("x-one"), &seen.body[..]), ("/a?b=c", Some("1"), &b"body"[..]));
    }
}

#[tokio::test]
async fn p_g10_a_prefix_is_replaced_where_the_condition_holds() {
    let replace = json!({ "path": { "removePrefix": "/api", "addPrefix": "/v2" } });
    let (cluster, upstream) = in_both_orders(&[plugin("replace", &below("/api"), replace)]).await;
    for (sent, seen) in [
        ("/api/things", "/v2/things"),
        ("/api/a%2Fb?q=/api", "/v2/a%2Fb?q=/api"),
        ("/%61pi", "/v2"),
        ("/apix", "/v2/apix"),
        ("/other", "/other"),
    ] {
        assert_eq!(cluster.call(&get("by-type", sent)).await.status, 200);
        assert_eq!(upstream.only().target, seen);
    }
}

#[tokio::test]
async fn policies_and_redirects_have_the_path_of_the_caller() {
    let cluster = Cluster::start().await;
    let upstream = Upstream::start(|seen| {
        answer("302 Found", &[("Location", &format!("http://{}/app/v2/login", seen.header("host").unwrap()))], "")
    })
    .await;
    let replace = json!({ "phase": "PRE_AUTH", "path": { "removePrefix": "/api", "addPrefix": "/v2" } });
    let mut spec = only(&[rule("ALLOW", &below("/api/"))]);
    let http = json!({ "plugins": [plugin("replace", "true", replace)], "path": { "addPrefix": "/app" } });
    merge(&mut spec, json!({ "config": { "http": http } }));
    cluster.api.apply(&[service("svc", &upstream.url(), spec)]).await;
    let token = cluster.api.caller("alice").await;
    let moved = cluster.call(&get("svc", "/api/x").token(&token)).await;
    assert_eq!(upstream.only().target, "/app/v2/x");
    assert_eq!(moved.header("location"), Some("http://svc.octelium.test/api/login"));
    assert_eq!(cluster.call(&get("svc", "/v2/x").token(&token)).await.status, 403);
}

#[tokio::test]
async fn plugins_run_by_type_or_as_written() {
    let (cluster, _upstream) = in_both_orders(&[
        plugin("answer", "true", json!({ "direct": { "statusCode": 204 } })),
        plugin("check", "true", json!({ "jsonSchema": { "inline": r#"{"type": "array"}"# } })),
    ])
    .await;
    assert_eq!(cluster.call(&post("by-type", "/", "{}")).await.short(), (400, "BODY_MISMATCH"));
    assert_eq!(cluster.call(&post("by-type", "/", "[]")).await.status, 204);
    assert_eq!(cluster.call(&post("as-written", "/", "{}")).await.status, 204);
}

#[tokio::test]
async fn only_as_written_a_condition_sees_earlier_edits() {
    let (cluster, upstream) = in_both_orders(&[
        plugin("first", "true", json!({ "path": { "addPrefix": "/one" } })),
        plugin("second", &below("/one/"), json!({ "path": { "addPrefix": "/two" } })),
    ])
    .await;
    for (host, target) in [("by-type", "/one/x"), ("as-written", "/two/one/x")] {
        cluster.call(&get(host, "/x")).await;
        assert_eq!(upstream.only().target, target);
    }
}

#[tokio::test]
async fn answers_pass_one_type_as_written_or_all_in_reverse() {
    let limit = |name| plugin(name, "true", json!({ "rateLimit": { "limit": 9, "window": { "seconds": 60 } } }));
    let (cluster, _upstream) = in_both_orders(&[limit("aa"), limit("bb")]).await;
    for (host, order) in [("by-type", ["aa", "bb"]), ("as-written", ["bb", "aa"])] {
        let headers = cluster.call(&get(host, "/")).await.headers;
        let policies = headers.iter().filter(|(name, _)| name == "ratelimit-policy");
        assert_eq!(policies.map(|(_, value)| &value[1..3]).collect::<Vec<_>>(), order);
    }
}

#[tokio::test]
async fn allowing_errors_skips_a_plugin_that_fails_but_not_its_refusals() {
    let number = "int(ctx.request.http.queryParams.n)";
    let limit = json!({ "limit": 1, "window": { "hours": 1 }, "key": { "eval": format!("string({number})") } });
    for (on_error, of_condition, of_key) in [("DENY", 418, 503), ("ALLOW", 200, 200)] {
        let condition = format!("{} && {number} > 0", below("/direct"));
        let (cluster, _upstream) = in_both_orders(&[
            plugin("answer", &condition, json!({ "onError": on_error, "direct": { "statusCode": 418 } })),
            plugin("limit", &below("/limit"), json!({ "onError": on_error, "rateLimit": limit })),
        ])
        .await;
        for host in ["by-type", "as-written"] {
            for (target, status) in
                [("/direct?n=x", of_condition), ("/limit?n=x", of_key), ("/limit?n=1", 200), ("/limit?n=1", 429)]
            {
                assert_eq!(cluster.call(&get(host, target)).await.status, status, "{on_error} {host} {target}");
            }
        }
    }
}

#[tokio::test]
async fn a_condition_that_fails_neither_edits_nor_caches() {
    let number = "int(ctx.request.http.queryParams.n) > 0";
    let (cluster, _upstream) = in_both_orders(&[
        plugin("move", &format!("{} && {number}", below("/move")), json!({ "path": { "addPrefix": "/admin" } })),
        plugin("keep", number, json!({ "cache": {} })),
    ])
    .await;
    assert_eq!(cluster.call(&get("by-type", "/move?n=x")).await.short(), (500, "CONDITION_FAILED"));
    for (target, is_cached) in [("/?n=1", true), ("/?n=x", false)] {
        let got = cluster.call(&get("by-type", target)).await;
        assert_eq!((got.status, got.header("cache-status").is_some()), (200, is_cached));
    }
}

#[cfg(feature = "lua")]
mod with_scripts {
    use super::*;

    fn script(name: &str, condition: &str, on_request: &str) -> Value {
        let text = format!("local req = octelium.req function onRequest(ctx) {on_request} end");
        plugin(name, condition, json!({ "lua": { "inline": text } }))
    }

    #[tokio::test]
    async fn as_written_schemas_and_conditions_see_the_body_of_a_script() {
        let (cluster, upstream) = in_both_orders(&[
            script("fill", "true", r#"req.setRequestBody('{"name": "x"}')"#),
            plugin("check", "true", json!({ "jsonSchema": { "inline": r#"{"required": ["name"]}"# } })),
            plugin("move", "ctx.request.http.bodyMap.name == 'x'", json!({ "path": { "addPrefix": "/named" } })),
        ])
        .await;
        assert_eq!(cluster.call(&post("by-type", "/a", "{}")).await.short(), (400, "BODY_MISMATCH"));
        assert_eq!(cluster.call(&post("as-written", "/a", "{}")).await.status, 200);
        assert_eq!(upstream.only().target, "/named/a");
    }

    #[tokio::test]
    async fn a_caller_cannot_remove_or_forge_the_header_of_a_plugin() {
        let (cluster, upstream) =
            in_both_orders(&[script("team", "true", "req.setRequestHeader('X-Team', 'blue')")]).await;
        cluster.call(&get("by-type", "/").header("Connection", "x-team").header("X_Team", "red")).await;
        let seen = upstream.only();
        assert_eq!((seen.header("x-team"), seen.header("x_team")), (Some("blue"), None));
    }

    #[tokio::test]
    async fn a_failure_that_is_allowed_undoes_the_edits_of_that_plugin_alone() {
        let edits = "req.setRequestHeader('X-By', 'second') req.setRequestBody('new') req.setPath('/a/../b')";
        let mut failing = script("second", "true", edits);
        failing["onError"] = json!("ALLOW");
        let first = script("first", "true", "req.setRequestHeader('X-By', 'first')");
        let (cluster, upstream) = in_both_orders(&[first, failing]).await;
        assert_eq!(cluster.call(&post("by-type", "/x", "old")).await.status, 200);
        let seen = upstream.only();
        assert_eq!((seen.target.as_str(), seen.header("x-by"), &seen.body[..]), ("/x", Some("first"), &b"old"[..]));
    }
}
