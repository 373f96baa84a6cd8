//! What a script doesn't change reaches the upstream as the caller sent it.

use crate::{
    fixtures::lua::{Stage, on_request},
    support::http::{get, post},
};

fn editing(edit: &str) -> String {
    on_request(&format!(
        "local d = json.decode(req.getRequestBody()) {edit} req.setRequestBody(assert(json.encode(d)))"
    ))
}

#[tokio::test]
async fn a_json_body_keeps_its_numbers_its_strings_and_the_order_of_its_keys() {
    let stage = Stage::new().await;
    // One double stands for all three.
    let [a, b, c] = ["1234567890123456787", "1234567890123456788", "1234567890123456789"];
    let spelled = r#""z":10.0,"y":[1e2,-0,1.50,0.1,1E-7,0.10000000000000000001],"x":null,"\udc00":"\n\ud83d","v":{"b":1,"a":2.0}"#;
    for (edit, sent, expected) in [
        ("d.n = #d.y + d.v.b d.m = 10", format!("{{{spelled}}}"), format!(r#"{{{spelled},"m":10,"n":7}}"#)),
        ("d.b = 2 d.c = nil", r#"{"c":1,"b":1.0,"a":["\ud83d"]}"#.into(), r#"{"b":2,"a":["\ud83d"]}"#.into()),
        ("table.remove(d.ids, 1)", format!(r#"{{"ids":[1,{c}]}}"#), format!(r#"{{"ids":[{c}]}}"#)),
        ("table.remove(d, 1) table.remove(d)", format!("[{a},{b},2.0,{c},3]"), format!("[{b},2.0,{c}]")),
        ("table.insert(d, 2, 5) table.insert(d, 6)", format!("[{a},{b},5.0]"), format!("[{a},5,{b},5.0,6]")),
        ("table.sort(d)", format!("[{a},2.0,{b},1]"), format!("[1,2.0,{a},{b}]")),
        ("d = { user = { id = d.id } }", format!(r#"{{"id":-{a}}}"#), format!(r#"{{"user":{{"id":-{a}}}}}"#)),
        // The same VM serves both requests, and the digits of the first don't reach the second.
        ("d = { d[1] }", format!("[{b}]"), format!("[{b}]")),
        ("d = { d[1] }", format!("[{c}]"), format!("[{c}]")),
    ] {
        stage.script(&editing(edit)).await.passes(post("svc", "/", &sent)).await;
        assert_eq!(String::from_utf8(stage.upstream.only().body).unwrap(), expected, "{edit}");
    }
    let ambiguous = stage.call(post("svc", "/", format!("[{a},{b}]"))).await;
    assert!(stage.cause(&ambiguous, "SCRIPT_FAILED").await.contains("above 2^53"));
}

#[tokio::test]
async fn a_target_keeps_its_escapes_and_the_order_of_its_query() {
    let stage = Stage::new().await;
    for (edit, sent, expected) in [
        ("req.setPath('/v2' .. http.path)", "/a%2Fb/%7e%3B;%E9/?q", "/v2/a%2Fb/%7e%3B;%E9/?q"),
        ("req.setPath(http.path .. '/x')", "/a%2fb/c", "/a%2fb/c/x"),
        ("req.setPath('/t/own' .. http.path .. '/x')", "/t%2Fown%2Ft", "/t/own/t/own/t/x"),
        ("req.setPath('/v4' .. http.path:sub(4) .. '/raw')", "/v1/p/a%2Fb/c", "/v4/p/a%2Fb/c/raw"),
        ("req.setPath('/t/own' .. http.path)", "/t%2Fown", "/t/own/t%2Fown"),
        ("req.setPath('/t/own')", "/t%2Fown", "/t/own"),
        ("req.setPath(http.path)", "/a%252Fb", "/a%252Fb"),
        ("req.setRawPath(req.getRawPath() .. '%2Fc')", "/a%2Fb?q", "/a%2Fb%2Fc?q"),
        ("req.deleteQueryParam('k')", "/?z=%7e&k=1&&flag&a=1;b=2+3&%6b", "/?z=%7e&&flag&a=1;b=2+3"),
        ("req.deleteQueryParam('k')", "/?k=1", "/"),
        ("req.deleteQueryParam('k')", "/?k;a", "/?k%3Ba"),
        ("req.setQueryParam('k', 'x')", "/?z&k=1&a&k=2", "/?z&k=x&a"),
        ("req.setQueryParam('k', 'x y')", "/?z&k=x%20y", "/?z&k=x%20y"),
        ("req.setQueryParam('k', 'x')", "/?z&a", "/?z&a&k=x"),
    ] {
        let script = on_request(&format!("local http = ctx.request.http {edit}"));
        stage.script(&script).await.passes(get("svc", sent)).await;
        assert_eq!(stage.upstream.only().target, expected, "{edit}");
    }
}
