//! A script that runs away costs its own request only.

use serde_json::json;

use crate::{
    fixtures::lua::{Stage, on_request, on_response, plugin},
    support::{
        http::{get, post},
        manifest::service,
        until,
        upstream::{Reply, Upstream},
    },
};

/// Each statement fails its request for a cause that has one of `words`, and the VM serves the next one.
async fn each_fails(statements: &[&str], words: &[&str]) {
    let stage = Stage::new().await;
    for statement in statements {
        stage.script(&on_request(&format!("if ctx.request.http.path == '/bad' then {statement} end"))).await;
        let answer = stage.get("/bad").await;
        assert_eq!(answer.status, 500, "{statement}");
        let cause = stage.cause(&answer, "SCRIPT_FAILED").await;
        assert!(words.iter().any(|word| cause.contains(word)), "{statement}: {cause}");
        stage.passes(get("svc", "/good")).await;
        assert_eq!(stage.upstream.only().target, "/good");
    }
}

#[tokio::test]
async fn p_l09_endless_loops_are_stopped() {
    let loops = [
        "while true do end",
        "while true do pcall(function() while true do end end) end",
        "while true do req.getRequestBody() end",
    ];
    each_fails(&loops, &["endless loop", "took more than"]).await;
}

#[tokio::test]
async fn what_cannot_be_suspended_is_stopped_early() {
    let statements = [
        "pcall(string.find, string.rep('a', 200), string.rep('a-', 20) .. 'b')",
        "pcall(tostring, setmetatable({}, { __tostring = function() while true do end end }))",
        "error(setmetatable({}, { __tostring = function() while true do end end }))",
        "table.sort({ 1, 2 }, function() while true do pcall(error) end end)",
        "string.rep('a', 2^20):find(string.rep('a', 2^19) .. 'b', 1, true)",
        "regexp.match('[ab]{900}c', string.rep('a', 2^20))",
    ];
    each_fails(&statements, &["ran for more than", "for a string of this length"]).await;
}

#[tokio::test]
async fn memory_bombs_are_stopped() {
    let in_the_vm =
        ["pcall(string.rep, 'x', 2^29)", "pcall(function() local s = string.rep('x', 2^18) return s:rep(300) end)"];
    each_fails(&in_the_vm, &["more memory"]).await;
    // On a slow machine these run out of time first.
    let growing = [
        "local t = {} while true do t = { t, string.rep('x', 1e5 + math.random(1e5)) } end",
        "local s = string.rep('x', 2^16) strings.replaceAll(s, 'x', s)",
        "local s = string.rep('x', 2^16) regexp.compile('x'):replaceAll(s, s)",
        "local t = { 1 } for _ = 1, 99 do t = { t, t } end assert(json.encode(t))",
        "json.decode('[' .. string.rep('[],', 1e6) .. '1]')",
    ];
    each_fails(&growing, &["more memory", "longer than", "for more than"]).await;
}

#[tokio::test]
async fn endless_recursion_is_stopped() {
    let statements = [
        "local function f() return f() + 1 end f()",
        "local function f() string.gsub('a', 'a', f) end f()",
        "local function f() error(select(2, pcall(f)), 0) end f()",
        "local _ = setmetatable({}, { __index = function(t, key) return t[key] end }).x",
    ];
    each_fails(&statements, &["stack overflow", "for more than"]).await;
}

/// Each request loops until the other has run, so on one worker they end only if they take turns.
#[tokio::test]
async fn a_looping_script_lets_other_requests_run() {
    let stage = Stage::new().await;
    let script = "own = octelium.req.getQueryParam('own') cache.set(own, true)
                  pcall(function() repeat until cache.get('a') and cache.get('b') end)";
    stage.script(&format!("{script} {}", on_response("req.setResponseBody(own)"))).await;
    let (a, b) = tokio::join!(stage.passes(get("svc", "/?own=a")), stage.passes(get("svc", "/?own=b")));
    assert_eq!([a.text(), b.text()], ["a", "b"]);
}

#[tokio::test]
async fn memory_that_other_calls_hold_is_not_charged() {
    let stage = Stage::before(Upstream::start(|_| Reply::Hang).await).await;
    let script = on_request("held = req.getRequestBody():rep(40 * 2^20) if held:byte() == 98 then req.exit(200) end");
    let mut waiting = stage.script(&(script + &on_response(""))).await.cluster.connect().await;
    waiting.send(post("svc", "/", "a").token(&stage.token).bytes()).await;
    until("the first request", async || stage.upstream.seen().pop()).await;
    assert_eq!(stage.call(post("svc", "/", "cc")).await.short(), (500, "SCRIPT_FAILED"));
    assert_eq!(stage.passes(post("svc", "/", "b")).await.status, 200);
}

#[tokio::test]
async fn a_hook_that_keeps_waiting_is_stopped() {
    let stage = Stage::before(Upstream::start(|_| Reply::Hang).await).await;
    let script = format!("while true do http.client():request():get('{}') end", stage.upstream.url());
    let allowed = json!({ "lua": { "allowedDestinations": [stage.upstream.address.to_string()] } });
    let answer = stage.plugins(&[plugin("main", &script, allowed)]).await.get("/").await;
    assert!(stage.cause(&answer, "SCRIPT_FAILED").await.contains("took more than 10s"));
    assert_eq!(stage.upstream.seen().len(), 2, "the first request timed out by itself");
}

#[tokio::test]
async fn the_stuck_http_requests_of_one_service_do_not_hold_up_another() {
    const SHARE: usize = 256;
    let (stage, stuck) = (Stage::new().await, Upstream::start(|_| Reply::Hang).await);
    let calling = |name: &str, server: &Upstream| {
        let script = on_request(&format!("assert(http.client():request():get('{}'))", server.url()));
        let plugin = plugin("main", &script, json!({ "lua": { "allowedDestinations": [server.address.to_string()] } }));
        service(name, &stage.upstream.url(), json!({ "config": { "http": { "plugins": [plugin] } } }))
    };
    stage.cluster.api.apply(&[calling("greedy", &stuck), calling("svc", &stage.upstream)]).await;
    let mut waiting = Vec::new();
    for _ in 0..SHARE + 10 {
        waiting.push(stage.cluster.connect().await);
    }
    for connection in &mut waiting {
        connection.send(get("greedy", "/").token(&stage.token).bytes()).await;
    }
    until("the stuck requests", async || (stuck.connections() >= SHARE).then_some(())).await;
    stage.passes(get("svc", "/")).await;
    assert_eq!(stuck.connections(), SHARE, "the other Service had to wait for a timeout");
}
