//! The cache between plugins that edit requests and responses.

use serde_json::{Value, json};

use crate::{
    fixtures::cache::{STORED, asking, plugin, scripted, shared, told, with_http},
    support::{cluster::Cluster, http::get},
};

/// Tells the upstream who calls, signs the response with that name, and fails where the path says so.
fn script() -> Value {
    let inline = r#"
        function onRequest(ctx)
          assert(ctx.request.http.path ~= "/request-fails")
          octelium.req.setRequestHeader("X-User", ctx.user.metadata.name)
        end
        function onResponse(ctx)
          assert(ctx.request.http.path ~= "/response-fails")
          octelium.req.setResponseBody(octelium.req.getResponseBody() .. " for " .. ctx.user.metadata.name)
        end"#;
    plugin("script", json!({ "onError": "ALLOW", "lua": { "inline": inline } }))
}

#[tokio::test]
async fn a_script_before_the_cache_sees_each_hit_whole_and_selects_variants() {
    let (cluster, upstream) = (Cluster::start().await, scripted().await);
    let http =
        json!({ "pluginOrder": "AS_WRITTEN", "plugins": [script(), plugin("cache", json!({ "cache": shared() }))] });
    cluster.api.apply(&[with_http(&upstream.url(), http)]).await;
    for (user, own) in [("alice", 2), ("bob", 3)] {
        let token = cluster.api.caller(user).await;
        let common = get("svc", "/").header("Range", "bytes=0-0").token(&token);
        let varying = asking("/varying", &[("vary", "X-User")]).token(&token);
        for _ in 0..2 {
            assert_eq!(cluster.call(&common).await.text(), format!("response 1 for {user}"));
            assert_eq!(cluster.call(&varying).await.text(), format!("response {own} for {user}"));
        }
    }
    assert!(upstream.seen().iter().all(|seen| seen.header("range").is_none()));
}

#[tokio::test]
async fn the_work_of_a_script_behind_the_cache_is_stored_unless_it_failed_or_chose_the_variant() {
    let (cluster, upstream) = (Cluster::start().await, scripted().await);
    let http = json!({ "plugins": [script(), plugin("cache", json!({ "cache": {} }))] });
    cluster.api.apply(&[with_http(&upstream.url(), http)]).await;
    let token = cluster.api.caller("alice").await;
    for wanted in [STORED, "hit"] {
        let answer = cluster.call(&get("svc", "/").token(&token)).await;
        assert_eq!((told(&answer), &*answer.text()), (wanted, "response 1 for alice"));
        for call in
            [asking("/varying", &[("vary", "X-User")]), get("svc", "/request-fails"), get("svc", "/response-fails")]
        {
            assert_eq!(told(&cluster.call(&call.token(&token)).await), "fwd=uri-miss");
        }
    }
}

#[tokio::test]
async fn a_304_that_a_script_calls_200_is_not_stored() {
    let (cluster, upstream) = (Cluster::start().await, scripted().await);
    let script =
        plugin("script", json!({ "lua": { "inline": "function onResponse() octelium.req.setStatusCode(200) end" } }));
    let http = json!({ "plugins": [script, plugin("cache", json!({ "cache": {} }))] });
    cluster.api.apply(&[crate::fixtures::cache::anonymous(with_http(&upstream.url(), http))]).await;
    assert_eq!(told(&cluster.call(&asking("/", &[("status", "304")])).await), "fwd=uri-miss");
    assert_eq!(cluster.call(&get("svc", "/")).await.text(), "response 2");
}

#[tokio::test]
async fn the_cache_is_bypassed_if_later_edits_decide_whether_a_script_runs() {
    let (cluster, upstream) = (Cluster::start().await, scripted().await);
    let mut script = script();
    script["condition"] = json!({ "match": "ctx.request.http.path == '/users' && ctx.user.metadata.name == 'bob'" });
    let path = plugin("path", json!({ "path": { "removePrefix": "/api" } }));
    let plugins = [plugin("cache", json!({ "cache": shared() })), path, script];
    cluster.api.apply(&[with_http(&upstream.url(), json!({ "pluginOrder": "AS_WRITTEN", "plugins": plugins }))]).await;
    for (user, text) in [("alice", "response 1"), ("bob", "response 2 for bob")] {
        let answer = cluster.call(&get("svc", "/api/users").token(&cluster.api.caller(user).await)).await;
        assert_eq!((told(&answer), &*answer.text()), ("fwd=bypass; detail=order", text));
    }
}

#[tokio::test]
async fn apply_warns_where_a_cache_would_give_one_callers_response_to_the_next() {
    let cluster = Cluster::start().await;
    let upstream = scripted().await;
    let warnings = async |service: Value| {
        let mut all = cluster.api.apply(&[service]).await.results.remove(0).warnings;
        all.retain(|warning| warning.contains("pluginOrder"));
        all
    };
    let by_type = |plugins: &[Value]| with_http(&upstream.url(), json!({ "plugins": plugins }));
    let as_written =
        |plugins: &[Value]| with_http(&upstream.url(), json!({ "plugins": plugins, "pluginOrder": "AS_WRITTEN" }));
    let keyed = |key: &str| plugin("cache", json!({ "cache": { "key": { "eval": key } } }));
    let by_uri = || keyed("ctx.request.http.uri");
    let by_default = || plugin("cache", json!({ "cache": {} }));
    let lua =
        |body: &str| plugin("script", json!({ "lua": { "inline": format!("function onResponse(c) {body} end") } }));
    let address = || lua("octelium.req.setResponseHeader('X-Address', c.request['ip'])");
    let limit = || plugin("limit", json!({ "rateLimit": { "limit": 5, "window": "1m" } }));

    let found = warnings(by_type(&[script(), by_uri()])).await;
    let start = "spec.config.http.plugins: the cache `cache` can store what `script` makes for one caller";
    assert!(found.len() == 1 && found[0].starts_with(start), "{found:?}");

    let mut inheriting = by_type(&[by_uri()]);
    inheriting["spec"]["dynamicConfig"] = json!({
        "configs": [{ "name": "child", "parent": "default", "http": { "plugins": [script()] } }],
        "rules": [{ "condition": { "matchAny": true }, "configName": "child" }],
    });
    let mut cases = vec![
        (as_written(&[script(), by_uri()]), 0),
        (as_written(&[by_uri(), script()]), 1),
        (by_type(&[script(), by_default()]), 0),
        (by_type(&[script(), keyed("ctx.request.http.uri + ctx.user.metadata.uid")]), 0),
        (by_type(&[lua("octelium.req.setResponseHeader('X-Frame-Options', 'DENY')"), by_uri()]), 0),
        (by_type(&[lua("log.info(c.user.metadata.name)"), by_uri()]), 0),
        (by_type(&[address(), keyed("ctx.request.http.uri + ctx.request.ip")]), 0),
        (crate::fixtures::cache::anonymous(by_type(&[address(), by_default()])), 1),
        (by_type(&[by_uri(), limit()]), 0),
        (as_written(&[by_uri(), limit()]), 1),
        (inheriting, 1),
    ];
    if cfg!(feature = "ext-proc") {
        let processor = |headers: &str| {
            let block = json!({ "address": upstream.address, "processingMode": { "responseHeaderMode": headers } });
            plugin("processor", json!({ "extProc": block }))
        };
        cases.extend([(by_type(&[processor("SEND"), by_uri()]), 1), (by_type(&[processor("SKIP"), by_uri()]), 0)]);
    }
    for (index, (mut service, expected)) in cases.into_iter().enumerate() {
        service["metadata"]["name"] = json!(format!("svc-{index}"));
        assert_eq!(warnings(service.clone()).await.len(), expected, "{service}");
    }
}
