//! The functions that scripts have, and what one request can leave for the next.

use serde_json::json;

use crate::{
    fixtures::lua::{Stage, on_request, on_response, plugin},
    support::http::{get, post},
};

/// A failed assertion is reported with its line in the script.
#[tokio::test]
async fn p_l08_p_l17_the_library_behaves_as_documented() {
    let stage = Stage::new().await;
    stage.script(include_str!("library.luau")).await;
    for part in ["json", "exact", "format", "ctx", "strings", "regexp", "crypto", "standard", "sandbox"] {
        let call = post("svc", &format!("/{part}?q=1&q=2"), r#"{"a":[1]}"#).header("X-A", "1").header("X-A", "2");
        assert_eq!(stage.passes(call).await.status, 299);
    }
}

#[tokio::test]
async fn nothing_of_a_request_is_left_for_the_next() {
    let stage = Stage::new().await;
    let script = "local count, list = 0, {} ".to_owned()
        + &on_request(
            "count += 1 table.insert(list, 1) global = (global or 0) + 1
             ctx.service.seen = (ctx.service.seen or 0) + 1
             assert(json) json = false",
        )
        + &on_response("req.setResponseBody(count .. #list .. global .. ctx.service.seen)");
    stage.script(&script).await;
    for _ in 0..3 {
        assert_eq!(stage.passes(get("svc", "/")).await.text(), "1111");
    }
}

#[tokio::test]
async fn each_plugin_has_a_bounded_cache_of_its_own() {
    let stage = Stage::new().await;
    let counts = on_response("cache.set('n', (cache.get('n') or 0) + 1, 3600) req.setResponseBody(cache.get('n'))");
    stage.scripts(&counts, &counts).await;
    for expected in ["1", "2"] {
        assert_eq!(stage.passes(get("svc", "/")).await.text(), expected);
    }
    let bounds = on_request(
        "cache.set('a', 'x') cache.delete('a') assert(cache.get('a') == nil)
         cache.set('a', 'x', 0) assert(cache.get('a') == nil)
         assert(cache.set('a', {}) and cache.set('a', 1, 0/0) and cache.set('a', string.rep('x', 2^16)))
         local large = string.rep('x', 60000)
         for key = 1, 300 do assert(not cache.set(key, large)) end
         assert(not cache.get(1) and cache.get(300) == large)",
    );
    stage.script(&bounds).await.passes(get("svc", "/")).await;
}

#[tokio::test]
async fn a_service_that_fills_its_cache_evicts_nothing_of_another() {
    let stage = Stage::new().await;
    let script = on_request(
        "if ctx.request.http.path == '/fill' then for key = 1, 100 do cache.set(key, string.rep('x', 60000)) end end
         req.setResponseBody(tostring(cache.get('seen'))) cache.set('seen', true) req.exit(200)",
    );
    let mut other = stage.service(&[plugin("main", &script, json!({}))]);
    other["metadata"]["name"] = json!("other");
    stage.script(&script).await.cluster.api.apply(&[other]).await;
    for (service, path, expected) in [("svc", "/", "nil"), ("other", "/fill", "nil"), ("svc", "/", "true")] {
        assert_eq!(stage.passes(get(service, path)).await.text(), expected);
    }
}
