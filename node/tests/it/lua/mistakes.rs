//! Scripts that compile, but don't do what they seem to.

use serde_json::json;

use crate::fixtures::lua::{Stage, on_request, plugin};

#[tokio::test]
async fn apply_warns_of_missing_hooks_and_unknown_names() {
    let stage = Stage::new().await;
    let no_hook =
        "the script has no hook, so only its top level runs; define the global function `onRequest` or `onResponse`";
    for (script, expected) in [
        ("-- function onRequest() end".into(), no_hook),
        ("local M = {} function M.onRequest() end return M".into(), no_hook),
        (
            "\nfunction on_request() end".into(),
            "line 2: `on_request` is not a hook, so it never runs; did you mean `onRequest`?",
        ),
        (
            on_request("") + "onRepsonse = function() end",
            "line 1: `onRepsonse` is not a hook, so it never runs; did you mean `onResponse`?",
        ),
        (
            "function envoy_on_request() end".into(),
            "line 1: `envoy_on_request` is not a hook, so it never runs; did you mean `onRequest`?",
        ),
        (
            on_request("\nrequire('a')\nrequire('b')\nos.time()"),
            "line 2: unknown global `require`\nline 4: unknown global `os`",
        ),
        (
            on_request(&format!("{}jsno.decode('')", "f = 1\n".repeat(600))),
            "line 601: unknown global `jsno`; did you mean `json`?",
        ),
        (on_request("octelium.req.exti(403)"), "line 1: `octelium.req` has no `exti`; did you mean `exit`?"),
        (on_request("\nreq.exti(403)"), "line 2: `octelium.req` has no `exti`; did you mean `exit`?"),
        (
            on_request("local s = strings s.hasprefix()"),
            "line 1: `strings` has no `hasprefix`; did you mean `hasPrefix`?",
        ),
        (
            on_request("req:exit(403)"),
            "line 1: `octelium.req:exit` passes the module as an argument; write `octelium.req.exit`",
        ),
        (on_request("local req = http.client():request() req:get(`{ctx.x} os`) --[[ os ]]"), ""),
        (on_request("check({ a = 1, b = math.pi }) cache.x()") + "function check(t: { a: number }) end cache = {}", ""),
        (on_request("") + "local response = {} response.a = 1 function unused() end", ""),
    ] {
        assert_eq!(stage.warnings_of(&script).await, expected, "{script}");
    }
    let example = crate::documents::example("docs/src/plugins.md", "order.owner");
    let others = [
        include_str!("../../../../api/tests/examples/10-lua.yaml"),
        include_str!("../../../../api/tests/examples/10b-lua-short.yaml"),
    ];
    for example in others.into_iter().chain([example.as_str()]) {
        assert_eq!(stage.warnings(example).await, [""; 0]);
    }

    let mut service = stage.service(&[]);
    let named =
        json!({ "name": "other", "parent": "default", "http": { "plugins": [plugin("main", "x = 1", json!({}))] } });
    service["spec"]["dynamicConfig"] = json!({ "configs": [named] });
    let expected = format!("spec.dynamicConfig.configs[0].http.plugins[0].lua.inline: {no_hook}");
    assert_eq!(stage.warnings(&service.to_string()).await, [expected]);
}

#[tokio::test]
async fn a_guard_that_is_declared_local_lets_nothing_through() {
    let stage = Stage::new().await;
    for (script, status, effect) in [
        ("local function onRequest() DENY end", 403, "it runs as a hook"),
        ("local onRequest = function()\n DENY\n end", 403, "it runs as a hook"),
        ("local onRequest\n function onRequest() DENY end", 403, "it runs as a hook"),
        ("do local function onResponse() DENY end end", 403, "it runs as a hook"),
        (
            "local function onResponse() end local function onRequest() DENY end return { onRequest = onRequest }",
            403,
            "it runs",
        ),
        ("local a, onRequest = 1, function() DENY end", 500, "every request fails"),
        // A helper that merely has the name of a hook is called by the script alone.
        (
            "local function onResponse(ctx) if ctx then DENY end end function onRequest() onResponse() end",
            200,
            "doesn't run",
        ),
    ] {
        let script = format!("-- local function onRequest\n{}", script.replace("DENY", "octelium.req.exit(403)"));
        let warning = stage.warnings_of(&script).await;
        assert!(
            warning.starts_with("line 2: ") && warning.contains("`local`") && warning.contains(effect),
            "{warning}"
        );
        assert_eq!(stage.script(&script).await.get("/").await.status, status, "{script}");
    }
}
