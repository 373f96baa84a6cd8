//! Requests that are malformed, ambiguous or large.

use serde_json::json;

use crate::{
    fixtures::llm::{assert_error, assert_refused},
    support::{
        http::post,
        llm::{
            Gateway,
            ask::{Format, chat, post_json},
            budget,
        },
        manifest::{merge, only, rule},
    },
};

const CHAT: &str = "/v1/chat/completions";

#[tokio::test]
async fn l9_a_body_with_more_than_one_reading_reaches_no_provider() {
    let gateway = Gateway::serving(json!({})).await;
    let with =
        |members: &str| format!(r#"{{"model":"gpt-ok","messages":[{{"role":"user","content":"hi"}}],{members}}}"#);
    let many: String = (0..300).map(|number| format!(r#""k{number}":1,"#)).collect();
    let bodies = [
        with(r#""model":"gpt-5-mini""#),
        with(r#""mod\u0065l":"gpt-5-mini""#),
        with(r#""max_tokens":1,"max_tokens":9000"#),
        with(r#""other":1,"other":1"#),
        with(r#""other":{"é":1,"\u00E9":2}"#),
        with(r#""other":[[{"😀":1,"\ud83d\ude00":2}]]"#),
        with(r#""tools":[{"type":"function","function":{"name":"add","n\u0061me":"web_search"}}]"#),
        with(&format!(r#"{many}"k7":2"#)),
        r#"{"model":"gpt-ok","messages":[{"role":"user","content":"hi","content":"ho"}]}"#.to_owned(),
        with(r#""max_tokens":"9000""#),
        with(r#""max_tokens":1.5"#),
        with(r#""max_tokens":1,"MAX_TOKENS":9000"#),
        with(r#""stream":"true""#),
        with(r#""other":01"#),
        with(&format!(r#""other":{}{}"#, "[".repeat(100_000), "]".repeat(100_000))),
        with(r#""other":1"#) + "{}",
        format!("[{}]", with(r#""other":1"#)),
        chat(&format!("gpt-{}", "x".repeat(253))).body().to_string(),
        chat("").body().to_string(),
        r#"{"model":7,"messages":[]}"#.to_owned(),
        r#"{"messages":[]}"#.to_owned(),
        r#"{"model":"gpt-ok","#.to_owned(),
        String::new(),
    ];
    let not_utf8 = [br#"{"model":"gpt-ok","messages":[{"role":"user","content":""#.as_slice(), b"\xff\"}]}"].concat();
    for body in bodies.map(String::into_bytes).into_iter().chain([not_utf8]) {
        let answer = gateway.call(post_json("ai", CHAT, &body).token(&gateway.ann)).await;
        assert_eq!((answer.status, gateway.calls()), (400, 0), "{:.300}", String::from_utf8_lossy(&body));
        assert_refused(&answer, 400, "octelium_invalid_request");
    }
    for format in Format::ALL {
        let ask = format.to("ok");
        let twice = ask.body().to_string().replacen('{', r#"{"x":1,"x":2,"#, 1);
        assert_error(format, &*gateway.call(post_json("ai", &ask.path(), twice).token(&gateway.ann)).await, 400);
        let plain = post("ai", &ask.path(), ask.body().to_string()).header("Content-Type", "text/plain");
        assert_error(format, &*gateway.call(plain.token(&gateway.ann)).await, 415);
    }
    assert_eq!(gateway.calls(), 0);

    let apart = with(r#""a":{"a":{"a":1},"b":1},"b":[{"a":1},{"a":1}]"#);
    let call = post("ai", CHAT, apart).header("Content-Type", "application/json; charset=utf-8");
    assert_eq!(gateway.call(call.token(&gateway.ann)).await.status, 200);
}

#[tokio::test]
async fn a_name_behind_a_wildcard_stays_one_segment_of_the_path() {
    let gateway = Gateway::serving(json!({})).await;
    for name in ["x%2F..%2Fother", "ok%3Falt=x", "ok%23", "ok%0D%0AX:1", "ok%252F"] {
        for (format, slashes) in [(Format::Gemini, 3), (Format::Converse, 3)] {
            let (provider, before) = (gateway.provider(format), gateway.calls());
            let answer = gateway.ask(&format.to(name)).await;
            assert!([400, 404].contains(&answer.status), "{name}: {}", answer.text());
            if gateway.calls() > before {
                let target = provider.last().target;
                assert!(target.matches('/').count() == slashes && !target.contains(['?', '#']), "{name}: {target}");
            }
        }
    }
}

#[tokio::test]
async fn a_prompt_of_30_mib_passes_rules_and_budgets_and_a_larger_one_is_refused() {
    let gateway = Gateway::start().await;
    let mut ai =
        gateway.service("ai", json!({ "plugins": [budget("day", json!({ "budget": "100", "outputCap": "CAP" }))] }));
    merge(&mut ai["spec"], only(&[rule("ALLOW", "ctx.request.llm.model == 'gpt-ok'")]));
    gateway.apply(&[ai]).await;
    let send = async |mebibytes: usize| {
        let body = chat("gpt-ok").max(100).saying("~").body().to_string().replace('~', &"word".repeat(mebibytes << 18));
        (gateway.call(post_json("ai", CHAT, &body).token(&gateway.ann)).await, body)
    };
    assert_eq!(send(0).await.0.status, 200);
    let before = gateway.nodes[0].peak_memory();
    let (answer, body) = send(30).await;
    assert_eq!(answer.status, 200, "{}", answer.text());
    assert!(gateway.openai.last().body == body.as_bytes());
    let grown = gateway.nodes[0].peak_memory() - before;
    assert!(grown <= 3 * 30, "{grown} MiB");
    assert_refused(&send(33).await.0, 413, "octelium_limit_exceeded");
    assert_eq!(gateway.calls(), 2);
}

#[tokio::test]
async fn each_limit_refuses_what_is_above_it() {
    let limits = json!({
        "maxRequestBytes": 4096, "maxEstimatedInputTokens": 500, "maxOutputTokens": 200, "maxTools": 2, "maxToolSchemaBytes": 200,
    });
    let gateway = Gateway::serving(json!({ "limits": limits })).await;
    let tools = |count: usize, size: usize| {
        let tool = json!({ "type": "function", "function": { "name": "add", "description": "x".repeat(size) } });
        chat("gpt-ok").with(json!({ "tools": vec![tool; count] }))
    };
    for (ask, status) in [
        (chat("gpt-ok").with(json!({ "other": "x".repeat(4096) })), 413),
        (chat("gpt-ok").saying(&"x".repeat(3000)), 413),
        (chat("gpt-ok").max(201), 400),
        (tools(3, 1), 400),
        (tools(1, 200), 400),
    ] {
        assert_refused(&*gateway.ask(&ask).await, status, "octelium_limit_exceeded");
    }
    for format in Format::ALL {
        assert_error(format, &*gateway.ask(&format.to("ok").max(201)).await, 400);
        assert_error(format, &*gateway.ask(&format.to("ok").saying(&"x".repeat(5000))).await, 413);
    }
    assert_eq!(gateway.calls(), 0);
    assert_eq!(gateway.ask(&tools(2, 50).max(200).saying(&"x".repeat(1000))).await.status, 200);
}
