//! A real model behind a Service of mode LLM: llama.cpp with SmolLM2, as `examples/local-model/serve` starts it.

use std::{process::Stdio, time::Duration};

use serde_json::{Value, json};
use tokio::{
    io::{self, AsyncBufReadExt, BufReader},
    process::{Child, Command},
    time::timeout,
};

use crate::support::{
    cluster::Cluster,
    http::post,
    manifest::{merge, resource, secret},
    tool,
};

/// The model loads slowly on a busy machine.
const PATIENCE: Duration = Duration::from_secs(120);
const SERVER_KEY: &str = "key-of-the-server";
/// What the gateway reserves and enforces for a request that names no maximum.
const DEFAULT_OUTPUT_TOKENS: u64 = 3;
/// Nearly all tokens of the first are the chat template's. The second has about one for each byte.
const PROMPTS: [&str; 2] = ["hi", "Repeat: 31415926535897932384626433832795 龘靐齉爨 🦀🧮🪐"];

#[derive(Debug, PartialEq)]
struct Tokens {
    input: u64,
    cached: u64,
    output: u64,
}

/// The server and its URL.
async fn serve() -> Option<(Child, String)> {
    tool("model/smol.gguf")?;
    let mut command = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../examples/local-model/serve"));
    // With `--ignore-eos`, only the request's maximum ends a response.
    command.args(["--port", "0", "--threads", "1", "--ignore-eos", "--api-key", SERVER_KEY]);
    // If the first token is half a character, the server leaves out `message_start`, and with it the input tokens.
    command.args(["--grammar", "root ::= [a-z ]+"]);
    let mut server = command.stdin(Stdio::null()).stderr(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
    let (mut log, mut text) = (BufReader::new(server.stderr.take().unwrap()), String::new());
    let url = loop {
        assert!(timeout(PATIENCE, log.read_line(&mut text)).await.unwrap().unwrap() > 0, "the server ended:\n{text}");
        if let Some((_, url)) = text.split_once("server is listening on ") {
            break url.trim().to_owned();
        }
    };
    tokio::spawn(async move { io::copy(&mut log, &mut io::sink()).await });
    Some((server, url))
}

fn service(url: &str) -> Value {
    let config = |name: &str, translation: Value| {
        let auth = json!({ "bearer": { "fromSecret": "server-key" } });
        json!({ "name": name, "upstream": { "url": url }, "llm": { "auth": auth, "translation": translation } })
    };
    let limit = |name: &str, scope: &str| {
        let limit = json!({
            "scope": scope,
            "limit": 10_000_000,
            "calendar": { "every": "DAY" },
            "estimate": "BOUND",
            "outputCap": "CAP",
            "defaultOutputTokens": DEFAULT_OUTPUT_TOKENS,
        });
        json!({ "name": name, "condition": { "matchAny": true }, "tokenRateLimit": limit })
    };
    let model = |name: &str, config: &str| json!({ "name": name, "targets": [{ "config": config, "model": "smol" }] });
    let configs = [
        config("openai", json!({})),
        config("anthropic", json!({ "upstreamProtocol": "ANTHROPIC" })),
        config("chat", json!({ "chatOnly": true })),
    ];
    let llm = json!({
        "models": [model("openai-*", "openai"), model("anthropic-*", "anthropic"), model("chat-*", "chat")],
        "plugins": [limit("input", "INPUT"), limit("output", "OUTPUT")],
    });
    let spec = json!({
        "mode": "LLM",
        "isPublic": true,
        "authorization": { "policies": ["allow-all"] },
        "config": { "llm": llm },
        "dynamicConfig": { "configs": configs },
    });
    resource("Service", "ai", spec)
}

/// The path, the body without `model` and `stream`, and the output tokens that it allows.
fn requests(prompt: &str) -> [(&'static str, Value, u64); 5] {
    let messages = json!([{ "role": "user", "content": prompt }]);
    let usage = json!({ "include_usage": true });
    [
        ("/v1/chat/completions", json!({ "messages": messages, "max_tokens": 2, "stream_options": usage }), 2),
        // This caller doesn't ask for usage, so the server is told to put its `timings` into every event.
        ("/v1/chat/completions", json!({ "messages": messages, "timings_per_token": true }), DEFAULT_OUTPUT_TOKENS),
        ("/v1/responses", json!({ "input": prompt, "max_output_tokens": 2 }), 2),
        ("/v1/responses", json!({ "input": prompt }), DEFAULT_OUTPUT_TOKENS),
        ("/v1/messages", json!({ "messages": messages, "max_tokens": 2 }), 2),
    ]
}

/// What the server says that it used, in a body or in the events of a stream.
fn reported(path: &str, text: &str) -> Tokens {
    let mut all = json!({});
    for part in text.lines().filter_map(|line| serde_json::from_str::<Value>(line.trim_start_matches("data: ")).ok()) {
        for counts in [&part["timings"], &part["usage"], &part["response"]["usage"], &part["message"]["usage"]] {
            if counts.is_object() {
                merge(&mut all, counts.clone());
            }
        }
    }
    let count = |at: &str| all.pointer(at).and_then(Value::as_u64).unwrap_or_else(|| panic!("no {at} in {text}"));
    let (cached, input, output) = match path {
        "/v1/chat/completions" => (count("/cache_n"), count("/cache_n") + count("/prompt_n"), count("/predicted_n")),
        "/v1/responses" => {
            (count("/input_tokens_details/cached_tokens"), count("/input_tokens"), count("/output_tokens"))
        }
        _ => {
            let cached = count("/cache_read_input_tokens");
            (cached, cached + count("/input_tokens"), count("/output_tokens"))
        }
    };
    Tokens { input, cached, output }
}

/// A record has 64-bit numbers as text, and leaves out zeros.
fn number(value: &Value) -> u64 {
    if value.is_null() { 0 } else { value.to_string().trim_matches('"').parse().unwrap() }
}

#[tokio::test]
async fn token_counts_equal_those_of_a_real_server_and_stay_within_the_reservation() {
    let Some((_server, url)) = serve().await else { return };
    let cluster = Cluster::start().await;
    cluster.api.apply(&[secret("server-key", SERVER_KEY), service(&url)]).await;
    let token = cluster.api.caller("alice").await;
    let cases = PROMPTS.into_iter().flat_map(requests).flat_map(|request| [(request.clone(), false), (request, true)]);
    for (index, ((path, mut body, output_max), is_streamed)) in cases.enumerate() {
        // The name identifies the request's record.
        let model = format!("{}-{index}", if path == "/v1/messages" { "anthropic" } else { "openai" });
        merge(&mut body, json!({ "model": model, "stream": is_streamed }));
        let call = post("ai", path, body.to_string()).token(&token).header("content-type", "application/json");
        let answer = cluster.call(&call).await;
        assert_eq!(answer.status, 200, "{path} {body}: {}", answer.text());
        assert_eq!(answer.header("content-type").unwrap().starts_with("text/event-stream"), is_streamed);
        let used = reported(path, &answer.text());
        assert_eq!(used.output, output_max, "{path} {body}");

        let record =
            cluster.record(&model, |record| record["entry"]["info"]["llm"]["model"]["requested"] == model).await;
        let llm = &record["entry"]["info"]["llm"];
        let [input, cached, output] =
            ["inputTokens", "cacheReadInputTokens", "outputTokens"].map(|name| number(&llm["usage"][name]));
        assert_eq!(Tokens { input, cached, output }, used, "{path} {body}: {llm}");
        assert_eq!(llm["usage"]["state"], "COMPLETE", "{path} {body}: {llm}");
        for (plugin, used) in [("input", used.input), ("output", used.output)] {
            let budget = llm["budgets"].as_array().unwrap().iter().find(|budget| budget["plugin"] == plugin).unwrap();
            assert_eq!(number(&budget["charged"]), used, "{path} {body}: {llm}");
            assert!(number(&budget["reserved"]) >= used, "{path} {body}: {llm}");
        }
    }
    translated_requests_get_the_same_text(&cluster, &token).await;
}

/// At temperature 0, the server says the same whichever of its APIs is asked, in whichever format.
async fn translated_requests_get_the_same_text(cluster: &Cluster, token: &str) {
    let [chat, _, responses, _, messages] = requests(PROMPTS[0]);
    let pairings =
        [(&chat, "openai"), (&chat, "anthropic"), (&responses, "anthropic"), (&responses, "chat"), (&messages, "chat")];
    let mut first = None;
    for (((path, body, _), config), is_streamed) in pairings.into_iter().flat_map(|one| [(one, false), (one, true)]) {
        let mut body = body.clone();
        merge(&mut body, json!({ "model": format!("{config}-same"), "stream": is_streamed, "temperature": 0 }));
        let call = post("ai", path, body.to_string()).token(token).header("content-type", "application/json");
        let text = cluster.call(&call).await.text();
        let places = [
            "/choices/0/message/content",
            "/choices/0/delta/content",
            "/output/0/content/0/text",
            "/delta",
            "/content/0/text",
            "/delta/text",
        ];
        let parts =
            text.lines().filter_map(|line| serde_json::from_str::<Value>(line.trim_start_matches("data: ")).ok());
        let piece = |part: Value| places.iter().find_map(|place| part.pointer(place)?.as_str().map(str::to_owned));
        let said: String = parts.filter_map(piece).collect();
        let is_cut =
            ["\"length\"", "\"max_output_tokens\"", "\"max_tokens\""].iter().any(|reason| text.contains(reason));
        assert!(!said.is_empty() && is_cut, "{path} to {config}: {text}");
        assert_eq!(*first.get_or_insert_with(|| said.clone()), said, "{path} to {config}: {text}");
    }
}
