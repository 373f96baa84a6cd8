//! Lua plugins: the hooks, and what they do to requests and responses.

mod client;
mod library;
mod mistakes;
mod unchanged;

use serde_json::json;

use crate::{
    fixtures::lua::{Stage, on_request, on_response, plugin},
    support::{
        api::violations,
        http::{get, post},
        upstream::{Reply, Upstream, answer},
    },
};

/// `{"a":1}` in gzip.
const GZIPPED: &[u8] = b"\x1f\x8b\x08\0\0\0\0\0\x02\x03\xab\x56\x4a\x54\xb2\x32\xac\x05\0\xaf\xac\x1b\x56\x07\0\0\0";

#[tokio::test]
async fn p_l01_either_hook_may_be_missing() {
    let stage = Stage::new().await;
    let request = on_request("req.setRequestHeader('A', 1)");
    let response = on_response("req.setResponseHeader('B', 2)");
    for (script, expected) in [
        ("-- nothing", (None, None)),
        (&request, (Some("1"), None)),
        (&response, (None, Some("2"))),
        (&format!("{request}{response}"), (Some("1"), Some("2"))),
    ] {
        let answer = stage.script(script).await.passes(get("svc", "/")).await;
        assert_eq!((stage.upstream.only().header("a"), answer.header("b")), expected);
    }
}

#[tokio::test]
async fn p_l02_p_l03_p_l15_both_hooks_see_the_user() {
    let stage = Stage::new().await;
    let script = on_request("req.setRequestHeader('X-Uid', ctx.user.metadata.uid)")
        + &on_response(
            "req.setResponseBody(json.encode(ctx.user))
             req.setResponseHeader('X-Was', req.getStatusCode() .. ctx.request.http.headers['x-uid'])
             req.setStatusCode(218)",
        );
    let answer = stage.script(&script).await.passes(get("svc", "/").header("X-Uid", "forged")).await;
    assert_eq!((answer.status, answer.header("x-was")), (218, Some("200forged")));
    let user = answer.json();
    assert_eq!((&user["metadata"]["name"], &user["spec"]["groups"]), (&json!("alice"), &json!([])));
    assert_eq!(stage.upstream.only().header("x-uid"), user["metadata"]["uid"].as_str());
    let lengths: Vec<_> = answer.headers.iter().filter(|(name, _)| name == "content-length").collect();
    assert_eq!((lengths.len(), &lengths[0].1), (1, &answer.body.len().to_string()));
}

#[tokio::test]
async fn p_l04_p_l05_exit_skips_the_upstream_and_all_other_hooks() {
    let stage = Stage::new().await;
    let marks = on_response("req.setResponseHeader('X-Late', 1)");
    let exits = on_request(
        "if strings.hasSuffix(ctx.request.http.path, '.php') then
           req.exit(req.getQueryParam('status'))
           req.setResponseHeader('X-Why', 'php')
           req.setResponseBody(json.encode({ error = 'no' }))
         end",
    );
    stage.scripts(&marks, &(exits + &marks)).await;
    for (status, expected) in [(207, 207), (400, 400), (101, 500)] {
        let answer = stage.get(&format!("/a.php?status={status}")).await;
        assert_eq!((answer.status, answer.json()), (expected, json!({ "error": "no" })));
        assert_eq!((answer.header("x-why"), answer.header("x-late")), (Some("php"), None));
    }
    assert!(stage.upstream.seen().is_empty());
    let other = stage.get("/a").await;
    assert_eq!((other.status, other.header("x-late")), (200, Some("1")));
}

#[tokio::test]
async fn p_l06_p_l16_the_last_script_wins_and_each_has_its_own_ctx() {
    let stage = Stage::new().await;
    let script = |status: u16| {
        on_request("assert(ctx.user.metadata.name == 'alice') ctx.user.metadata.name = 'eve'")
            + &on_response(&format!("req.setStatusCode({status}) req.setResponseHeader('X-By', {status})"))
    };
    let answer = stage.scripts(&script(201), &script(202)).await.passes(get("svc", "/")).await;
    assert_eq!((answer.status, answer.header("x-by")), (202, Some("202")));
}

#[tokio::test]
async fn p_l07_edits_of_the_request_reach_the_upstream_and_the_next_script() {
    let stage = Stage::new().await;
    let edits = on_request(
        "req.setRequestBody('pre-' .. req.getRequestBody())
         req.deleteRequestHeader('X-Drop')
         req.setRequestHeader('X-New', req.getRequestHeader('X-Email'))
         assert(type(req.setRequestHeader('X-Email', nil)) == 'string')
         req.setQueryParam('b', req.getQueryParam('z') .. '&' .. req.getQueryParam('none'))
         req.deleteQueryParam('drop')
         req.setPath('/new path/ä?')",
    );
    let sees = "assert(req.getRequestBody() == 'pre-body' and req.getQueryParam('b') == 'x y&')
                assert(req.getRequestHeader('x-new') == 'e' and not req.getRequestHeader('Authorization'))";
    let call =
        post("svc", "/old?z=x%20y&drop=1&dr%6fp=2&b=0&c=;drop=3", "body").header("X-Drop", "1").header("X-Email", "e");
    stage.scripts(&edits, &(on_request(sees) + &on_response(sees))).await.passes(call).await;
    let seen = stage.upstream.only();
    assert_eq!(seen.target, "/new%20path/%C3%A4%3F?z=x%20y&b=x+y%26&c=%3Bdrop=3");
    assert_eq!((&seen.body[..], seen.header("content-length")), (&b"pre-body"[..], Some("8")));
    assert_eq!((seen.header("x-drop"), seen.header("x-email")), (None, None));
}

#[tokio::test]
async fn a_script_adds_a_value_to_a_header_and_reads_all_values() {
    let cookies = Upstream::start(|_| answer("200 OK", &[("Set-Cookie", "a=1"), ("Set-Cookie", "b=2")], "")).await;
    let stage = Stage::before(cookies).await;
    let values = |headers: &[(String, String)], name: &str| {
        let named = headers.iter().filter(|(found, _)| found.eq_ignore_ascii_case(name));
        named.map(|(_, value)| value.as_str()).collect::<Vec<_>>().join(" ")
    };
    let script =
        on_request(&format!(
            "req.addRequestHeader('X-Tag', 2) req.addResponseHeader('Set-Cookie', 'c=3')
         assert(table.concat(req.getRequestHeaderValues('X-Tag')) == '12' and #req.getRequestHeaderValues('No') == 0)
         local response = http.client():request():get('{}')
         assert(response:header('Set-Cookie') == 'a=1' and response:headerValues('Set-Cookie')[2] == 'b=2')",
            stage.upstream.url()
        )) + &on_response("req.addResponseHeader('Set-Cookie', 'd=' .. #req.getResponseHeaderValues('Set-Cookie'))");
    let allowed = json!({ "lua": { "allowedDestinations": [stage.upstream.address.to_string()] } });
    stage.plugins(&[plugin("main", &script, allowed)]).await;
    let answer = stage.passes(get("svc", "/").header("X-Tag", "1")).await;
    assert_eq!(values(&answer.headers, "set-cookie"), "a=1 b=2 c=3 d=3");
    assert_eq!(values(&stage.upstream.seen()[1].headers, "x-tag"), "1 2");

    let adds = |more: &str| on_request(&format!("req.addResponseHeader('Set-Cookie', {more}"));
    let answer = stage.scripts(&adds("'a=1')"), &adds("'b=2') req.exit(403)")).await.get("/").await;
    assert_eq!(values(&answer.headers, "set-cookie"), "a=1 b=2");
}

#[tokio::test]
async fn a_script_sees_the_request_id_that_the_upstream_gets() {
    let stage = Stage::new().await;
    let script = on_request("req.setRequestHeader('X-Request-Id', 'mine') id = req.getRequestHeader('X-Request-Id')")
        + &on_response(
            "local http = ctx.request.http
             assert(http.headers['x-request-id'] == id and table.concat(http.headersAll['x-request-id']) == id)
             req.setResponseBody(id)",
        );
    for phase in ["PRE_AUTH", "POST_AUTH"] {
        stage.plugins(&[plugin("main", &script, json!({ "phase": phase }))]).await;
        let call = get("svc", "/").header("X-Request-Id", "forged").header("X_Request_Id", "forged");
        let id = stage.passes(call).await.text();
        assert_eq!(stage.upstream.only().header("x-request-id"), Some(&*id));
        stage.cluster.record(&id, |record| record["requestId"] == id).await;
    }
}

#[tokio::test]
async fn p_l10_an_error_fails_closed_unless_errors_are_allowed() {
    let stage = Stage::new().await;
    for (statement, cause) in [
        ("error('boom')", "boom"),
        ("local _ = ctx.none.x", "attempt to index nil with 'x'"),
        ("strings.len({})", "bad argument #1: expected a string, got table"),
        ("http.client():setBaseURL()", "expected a string, got nil"),
    ] {
        let script = on_request(&format!("req.setRequestHeader('A', 1)\n{statement}\n"));
        let answer = stage.script(&script).await.get("/").await;
        assert_eq!(stage.cause(&answer, "SCRIPT_FAILED").await, format!("plugin `main`: line 2: {cause}"));
        assert!(!answer.text().contains(cause));
        stage.plugins(&[plugin("main", &script, json!({ "onError": "ALLOW" }))]).await.passes(get("svc", "/")).await;
        assert_eq!(stage.upstream.only().header("a"), None);
    }
    let exits = plugin("main", &on_request("req.exit(403) error('late')"), json!({ "onError": "ALLOW" }));
    assert_eq!(stage.plugins(&[exits]).await.get("/").await.status, 403);
}

#[tokio::test]
async fn p_l11_p_l12_responses_stream() {
    let unfinished = Upstream::start(|seen| {
        let head = format!("HTTP/1.1 200 OK\r\nContent-Type: text{}\r\nTransfer-Encoding: chunked", seen.target);
        Reply::Bytes(format!("{head}\r\n\r\n5\r\nfirst\r\n").into_bytes())
    });
    let stage = Stage::before(unfinished.await).await;
    let marks = "req.setResponseHeader('X-Mark', 1)";
    for (script, target) in [
        (on_request(marks), "/plain"),
        (on_response(marks), "/plain"),
        (
            on_response(&format!("assert(req.getResponseBody() == '' and req.setResponseBody('x')) {marks}")),
            "/event-stream",
        ),
    ] {
        let mut connection = stage.script(&script).await.cluster.connect().await;
        connection.send(get("svc", target).token(&stage.token).bytes()).await;
        while !connection.received().contains("first") {
            assert_ne!(connection.more().await, 0);
        }
        assert!(connection.received().contains("x-mark: 1"));
    }
}

#[tokio::test]
async fn p_l13_a_script_reads_no_body_above_4_mib() {
    const LENGTH: usize = (4 << 20) + 1;
    let stage = Stage::before(Upstream::start(|_| answer("200 OK", &[], vec![b'x'; LENGTH])).await).await;
    let script =
        on_request("pcall(req.getRequestBody)") + &on_response("req.setResponseHeader('A', 1) req.getResponseBody()");
    let refused = stage.script(&script).await.get("/").await;
    assert_eq!((refused.short(), refused.header("a")), ((500, "SCRIPT_FAILED"), None));
    let whole = stage.plugins(&[plugin("main", &script, json!({ "onError": "ALLOW" }))]).await.get("/").await;
    assert_eq!((whole.body.len(), whole.header("a")), (LENGTH, None));
    let announced = get("svc", "/").header("Content-Length", &LENGTH.to_string());
    assert_eq!(stage.call(announced).await.short(), (413, "BODY_TOO_LARGE"));
}

#[tokio::test]
async fn p_l14_a_response_without_a_body_gets_none() {
    let empty = Upstream::start(|seen| match &*seen.target {
        "/" => Reply::Bytes(b"HTTP/1.1 204 No Content\r\n\r\n".to_vec()),
        _ => answer("200 OK", &[], "body"),
    });
    let stage = Stage::before(empty.await).await;
    for (script, target) in
        [("req.setResponseBody(req.getResponseBody() .. 'x')", "/"), ("req.setStatusCode(204)", "/body")]
    {
        let mut connection = stage.script(&on_response(script)).await.cluster.connect().await;
        for _ in 0..2 {
            let answer = connection.call(&get("svc", target).token(&stage.token)).await;
            assert_eq!((answer.status, answer.header("content-length"), &*connection.received()), (204, None, ""));
        }
    }
}

#[tokio::test]
async fn scripts_read_decoded_bodies_and_write_plain_ones() {
    let encoded = Upstream::start(|seen| match &*seen.target {
        "/range" => answer("206 Partial Content", &[("Content-Range", "bytes 0-0/9")], "1"),
        "/damaged" => answer("200 OK", &[("Content-Encoding", "gzip")], "1"),
        _ => answer("200 OK", &[("Content-Encoding", "gzip"), ("ETag", "\"1\"")], GZIPPED),
    });
    let stage = Stage::before(encoded.await).await;
    let call = || post("svc", "/", GZIPPED).header("Content-Encoding", "gzip");
    for body in ["json.decode(req.getRequestBody()).a", "1"] {
        let script = on_request(&format!("req.setRequestBody({body})"))
            + &on_response("req.setResponseBody(req.getResponseBody() .. '!')");
        let answer = stage.script(&script).await.passes(call()).await;
        assert_eq!(
            (&*answer.text(), answer.header("content-encoding"), answer.header("etag")),
            (r#"{"a":1}!"#, None, None)
        );
        let seen = stage.upstream.only();
        assert_eq!((&seen.body[..], seen.header("content-encoding")), (&b"1"[..], None));
    }
    for target in ["/range", "/damaged"] {
        assert_eq!(stage.get(target).await.short(), (500, "SCRIPT_FAILED"));
    }
    let only_read = stage.script(&on_response("assert(json.decode(req.getResponseBody()))")).await.get("/").await;
    assert_eq!((&only_read.body[..], only_read.header("content-encoding")), (GZIPPED, Some("gzip")));
}

#[tokio::test]
async fn an_edit_of_framing_or_identity_fails_the_request() {
    let stage = Stage::new().await;
    for edit in [
        "setRequestHeader, 'Content-Length', 1",
        "setRequestHeader, 'Transfer_Encoding', 'chunked'",
        "setRequestHeader, 'X-Octelium-Auth', 'x'",
        r"setRequestHeader, 'A', 'b\r\nC: d'",
        "setRequestHeader, 'A: b', 'c'",
        "deleteRequestHeader, 'Host'",
        "addRequestHeader, 'X-Octelium-Auth', 'x'",
        "addResponseHeader, 'Content-Length', 1",
        "setResponseHeader, 'Connection', 'close'",
        "setResponseHeader, 'A', string.rep('x', 2^18)",
        "setRequestBody, json.encode(print)",
        "setPath, '/a/../admin'",
        "setPath, 'relative'",
        "setRawPath, '/a/%2e%2e/admin'",
        "setRawPath, '/a?admin=1'",
        "setRawPath, '/a%2'",
    ] {
        let answer = stage.script(&on_request(&format!("pcall(req.{edit})"))).await.get("/").await;
        assert_eq!(answer.short(), (500, "EDIT_REFUSED"), "{edit}");
    }
    assert!(stage.upstream.seen().is_empty());
}

#[tokio::test]
async fn before_authentication_a_script_has_no_user_and_no_body() {
    let stage = Stage::new().await;
    let script = on_request(
        "assert(ctx.service and not ctx.user and not ctx.request.http.headers.authorization)
         if ctx.request.http.method == 'POST' then req['getRequest' .. 'Body']() end",
    ) + &on_response("req.setResponseHeader('X-Was', req.getStatusCode())");
    stage.plugins(&[plugin("main", &script, json!({ "phase": "PRE_AUTH" }))]).await.passes(get("svc", "/")).await;
    assert_eq!(stage.cluster.call(&get("svc", "/")).await.header("x-was"), Some("401"));
    assert!(stage.cause(&stage.call(post("svc", "/", "x")).await, "SCRIPT_FAILED").await.contains("PRE_AUTH"));
}

#[tokio::test]
async fn what_is_wrong_with_a_script_is_refused_at_apply() {
    let stage = Stage::new().await;
    let destinations = json!({ "lua": { "allowedDestinations": ["a.example", "http://b"] } });
    for (script, more, member, expected) in [
        ("x = 1\n\nif x = 2 then end", json!({}), "inline", "line 3: Expected 'then'"),
        ("function f()\n  x = 1\n", json!({}), "inline", "line 2: Expected 'end'"),
        ("while x do\ngoto next\n::next::\nend", json!({}), "inline", "line 2: `goto`"),
        ("x = 1\n\0 y", json!({}), "inline", "line 2: a NUL"),
        (&format!("x = {}", "(".repeat(19_000)), json!({}), "inline", "line 1: Exceeded"),
        ("octelium.req.getRequestBody()", json!({ "phase": "PRE_AUTH" }), "inline", "reads the body"),
        ("x = 1", destinations, "allowedDestinations[1]", "must be a name"),
    ] {
        let refused = stage.cluster.api.try_apply(&stage.service(&[plugin("main", script, more)]).to_string()).await;
        let (field, message) = violations(&refused.unwrap_err()).remove(0);
        assert_eq!(field, format!("changes[0].spec.config.http.plugins[0].lua.{member}"));
        assert!(message.starts_with(expected), "{message}");
    }
}

#[tokio::test]
async fn the_example_of_the_manual_works() {
    let stage = Stage::new().await;
    let example = crate::documents::example("docs/src/plugins.md", "order.owner");
    stage.cluster.api.apply_text(&example.replace("https://orders.example.com", &stage.upstream.url())).await;
    let token = stage.cluster.api.caller_of("bob", json!({ "authorization": { "policies": ["allow-all"] } })).await;
    for (body, status) in [("no", 400), (r#"{"items": [], "owner": null}"#, 200)] {
        assert_eq!(stage.cluster.call(&post("orders", "/", body).token(&token)).await.status, status);
    }
    assert_eq!(stage.upstream.only().body, br#"{"items":[],"owner":"bob"}"#);
}

#[tokio::test]
async fn the_next_request_sees_nothing_that_a_script_wrote_into_ctx() {
    let stage = Stage::new().await;
    for write in [
        "t.mark = 1",
        "table.insert(t, 1)",
        "setmetatable(t, { __index = { mark = 1 } })",
        "setmetatable({}, { __newindex = t }).mark = 1",
        "ctx.request = { http = http, mark = 1 } t.mark = 1",
    ] {
        let script = format!(
            "local http = ctx.request.http
             local t = ({{ ctx, ctx.request, http, http.headers }})[tonumber(req.getQueryParam('level'))]
             assert(t.mark == nil and http.uri == req.getRequestHeader('x-uri'))
             assert(not (getmetatable or t.link or t.__index or t.__metatable))
             if http.path == '/write' then {write} assert(t.mark or t[1]) assert(ctx.request.http == http) end
             if http.path == '/index' then assert(t[1] == nil) end"
        );
        stage.script(&on_request(&script)).await;
        // One connection stays with one worker.
        let mut connection = stage.cluster.connect().await;
        for level in 1..=4 {
            for path in ["/read", "/read/again", "/write", "/index"] {
                let uri = format!("{path}?level={level}");
                let call = get("svc", &uri).header("X-Uri", &uri).token(&stage.token);
                assert_eq!(connection.call(&call).await.status, 200, "{write} {uri}");
            }
        }
    }
}
