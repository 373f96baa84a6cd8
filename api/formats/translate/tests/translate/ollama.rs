//! Ollama's requests and responses. The inputs are the seeds of its fuzz target.

#[path = "../../../../../chaos-tests/fuzz/fuzz_targets/shared/ollama.rs"]
mod properties;

use std::{fs, time::Duration};

use octelium_translate::{
    Unsupported,
    ollama::{Request, Route, upstream},
};
use proptest::{
    collection::vec,
    prelude::*,
    sample::{Index, select},
};
use serde_json::{Value, json};

fn seed(name: &str) -> Vec<u8> {
    fs::read(format!("{}/../../../chaos-tests/fuzz/seeds/ollama/{name}", env!("CARGO_MANIFEST_DIR"))).unwrap()
}

fn standard(route: Route, body: &[u8]) -> Result<Value, String> {
    let request = Request::read(route, body, 2000, &|name| name).map_err(|error| error.to_string())?;
    Ok(serde_json::from_slice(&request.body).unwrap())
}

#[test]
fn a_chat_gets_ids_and_valid_schemas_and_loses_unknown_members() {
    let call = |id: &str, name: &str, arguments: &str| json!({ "id": id, "type": "function", "function": { "name": name, "arguments": arguments } });
    let result = |id: &str, content: &str| json!({ "role": "tool", "tool_call_id": id, "content": content });
    let image = json!({ "type": "image_url", "image_url": { "url": "data:image/jpeg;base64,/9j/AA==" } });
    let calls = [call("call00001", "a", r#"{"x":"\""}"#), call("call00002", "b", "{}")];
    let schema =
        json!({ "type": "object", "$defs": {}, "properties": { "x": { "type": ["integer", "string"] }, "y": {} } });
    let expected = json!({
        "model": "m",
        "messages": [
            { "role": "user", "content": [{ "type": "text", "text": "hi" }, image] },
            { "role": "assistant", "content": "", "reasoning_content": "hm", "tool_calls": calls },
            result("call00002", "2"),
            result("call00001", "1"),
            { "role": "assistant", "content": "", "tool_calls": [call("call00003", "tool", "{}")] },
            result("call00003", "3"),
        ],
        "tools": [{ "type": "function", "function": { "name": "a", "parameters": schema } }],
        "stream": true, "stream_options": { "include_usage": true }, "temperature": 0.5, "stop": ["x"],
        "response_format": { "type": "json_object" }, "reasoning_effort": "medium",
    });
    assert_eq!(standard(Route::Chat, &seed("chat")), Ok(expected));
}

#[test]
fn a_prompt_becomes_a_chat() {
    let expected = json!({
        "model": "m", "max_tokens": 9, "reasoning_effort": "none",
        "messages": [{ "role": "system", "content": "Be brief." }, { "role": "user", "content": "hi" }],
        "response_format": { "type": "json_schema", "json_schema": { "name": "response", "schema": { "type": "object" } } },
    });
    assert_eq!(standard(Route::Generate, &seed("generate")), Ok(expected));
}

#[test]
fn what_cannot_be_carried_is_refused_by_its_name() {
    for (route, name, value, why) in [
        (Route::Chat, "model", json!(""), "`model`"),
        (Route::Chat, "messages", json!({}), "`messages`"),
        (Route::Chat, "messages", json!([7]), "`role`"),
        (Route::Chat, "messages", json!([{ "role": "user", "content": [] }]), "`content`"),
        (Route::Chat, "messages", json!(vec![json!({ "role": "tool" }); 20]), "too large"),
        (Route::Chat, "tools", json!([{ "type": "web_search" }]), "`tools`"),
        (Route::Generate, "images", json!(["http://127.0.0.1:9/a.png"]), "`images`"),
        (Route::Generate, "context", json!([1]), "`context`"),
        (Route::Generate, "template", json!("{{ .System }}"), "`template`"),
        (Route::Generate, "format", json!("yaml"), "`format`"),
        (Route::Generate, "think", json!(1), "`think`"),
        (Route::Generate, "stream", json!("no"), "`stream`"),
        (Route::Generate, "options", json!({ "num_predict": "9" }), "`num_predict`"),
        (Route::Embed, "input", json!([1, 2]), "`input`"),
    ] {
        let mut body = json!({ "model": "m", "prompt": "hi" });
        body[name] = value;
        let error = standard(route, body.to_string().as_bytes()).unwrap_err();
        assert!(error.contains(why), "{why}: {error}");
    }
}

#[test]
fn a_stream_has_whole_calls_and_no_line_that_clients_split() {
    let text = String::from_utf8(properties::streamed(Route::Chat, &seed("stream"), 7)).unwrap();
    let lines: Vec<Value> = text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let [alive, thinking, content, calls, last] = &lines[..] else { panic!("{text}") };
    assert!(text.is_ascii() && alive["done"] == false);
    assert_eq!([&thinking["message"]["thinking"], &content["message"]["content"]], ["hm", "a\u{2028}b"]);
    let expected = json!([
        { "id": "x", "function": { "index": 0, "name": "a", "arguments": { "x": 1 } } },
        { "id": "y", "function": { "index": 1, "name": "b", "arguments": {} } },
    ]);
    assert_eq!(calls["message"]["tool_calls"], expected);
    assert!(last["done_reason"] == "stop" && last["prompt_eval_count"] == 3 && last["eval_count"] == 4, "{last}");
}

#[test]
fn vectors_are_ordered_and_a_cut_call_is_left_out() {
    let whole = |route| -> Value {
        serde_json::from_slice(&properties::reply(route).whole(&seed("response"), Duration::ZERO).unwrap()).unwrap()
    };
    assert_eq!(whole(Route::Embed)["embeddings"], json!([[1], [2]]));
    let cut = whole(Route::Chat);
    assert!(
        cut["done_reason"] == "length" && cut["message"] == json!({ "role": "assistant", "content": "hi" }),
        "{cut}"
    );
}

proptest! {
    #[test]
    fn damaged_input_gives_only_json(
        name in select(vec!["chat", "generate", "response", "stream"]),
        edits in vec(any::<(Index, Index)>(), 0..4),
    ) {
        let mut bytes = seed(name);
        let length = bytes.len();
        for (at, from) in edits {
            bytes[at.index(length)] = bytes[from.index(length)];
        }
        properties::all(&bytes);
    }
}

#[test]
fn an_effort_becomes_a_level_unless_the_model_is_older_than_levels() {
    for (model, effort, think) in [
        ("deepseek-v4-flash:cloud", "max", json!("max")),
        ("qwen3.8:27b", "low", json!("low")),
        ("qwen3.8:27b", "xhigh", json!("max")),
        ("hf.co/unsloth/gpt-oss-20b-GGUF", "high", json!("high")),
        ("qwen3.8:27b", "none", json!(false)),
        ("qwen3.8:27b", "other", json!(true)),
        ("qwen3:8b", "high", json!(true)),
        ("hf.co/unsloth/DeepSeek-R1-GGUF", "high", json!(true)),
    ] {
        let body = json!({ "model": model, "messages": [], "reasoning_effort": effort }).to_string();
        let converted = upstream::convert(Route::Chat, body.as_bytes(), b"{}", Unsupported::Auto).unwrap();
        assert_eq!(serde_json::from_slice::<Value>(&converted.body).unwrap()["think"], think, "{body}");
    }
}
