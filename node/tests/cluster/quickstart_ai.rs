//! `octelium-node quickstart --ai`, the real binary. Ollama is always a mock or a closed port, and no provider is called.

use std::{fs, path::Path};

use serde_json::{Value, json};

use crate::{
    fixtures::{
        process::Quickstart,
        quickstart_ai::{Gateway, chat},
    },
    migration::keys::{LITELLM, credential, import},
    ports::{free, reserve},
    support::{
        api::{by_name, deletion},
        http::{Connection, get},
        mcp::{Client, LEGACY, MODERN, result},
        process::command,
        soon,
        upstream::{Upstream, answer},
    },
};

/// The texts at `pointer` in the events of a stream.
fn joined(stream: &str, pointer: &str) -> String {
    let events = stream.lines().filter_map(|line| serde_json::from_str::<Value>(line.strip_prefix("data: ")?).ok());
    events.filter_map(|event| Some(event.pointer(pointer)?.as_str()?.to_owned())).collect()
}

fn manifest(data: &Path) -> String {
    fs::read_to_string(data.join("client/ai.yaml")).unwrap()
}

async fn local_server() -> Upstream {
    Upstream::start(|seen| {
        let body = match seen.target.as_str() {
            "/v1/models" => {
                json!({ "data": [{ "id": "gpt-oss:20b" }, { "id": "odd\"\n\u{1b}name" }, { "id": "demo" }] })
            }
            "/v1/messages" => json!({ "content": [], "usage": { "input_tokens": 9, "output_tokens": 9 } }),
            _ => json!({ "choices": [], "usage": { "prompt_tokens": 9, "completion_tokens": 9 } }),
        };
        answer("200 OK", &[("Content-Type", "application/json")], body.to_string())
    })
    .await
}

#[tokio::test]
async fn the_demo_model_speaks_three_apis_streamed_or_not() {
    let directory = tempfile::tempdir().unwrap();
    let gateway = Gateway::start(&directory.path().join("data"), &[], &[]).await;
    let input = json!({ "model": "demo", "input": [{ "role": "user", "content": [{ "type": "input_text", "text": "two words" }] }] });
    for (path, mut body, whole, delta) in [
        ("/v1/chat/completions", chat("demo"), "/choices/0/message/content", "/choices/0/delta/content"),
        ("/v1/responses", input, "/output/0/content/0/text", "/delta"),
        ("/v1/messages", chat("demo"), "/content/0/text", "/delta/text"),
    ] {
        let answer = gateway.call(path, &body).await;
        assert_eq!(answer.json().pointer(whole), Some(&json!("You said: two words")), "{}", answer.text());
        assert_eq!(answer.header("x-octelium-cost"), Some("0.000021"), "{path}");
        body["stream"] = json!(true);
        let text = gateway.call(path, &body).await.text();
        assert_eq!(joined(&text, delta), "You said: two words", "{text}");
    }
    let models =
        Connection::plain(gateway.address).await.call(&get("localhost", "/v1/models").token(&gateway.key())).await;
    assert_eq!(models.json()["data"][0]["id"], "demo");
    assert_eq!(gateway.call("/v1/chat/completions", &chat("gpt-5-mini")).await.status, 404);
}

#[tokio::test]
async fn the_demo_model_embeds_and_fills_schemas() {
    let directory = tempfile::tempdir().unwrap();
    let gateway = Gateway::start(&directory.path().join("data"), &[], &[]).await;
    for (format, vector) in [("float", json!([1.0])), ("base64", json!("AACAPw=="))] {
        let body = json!({ "model": "demo", "input": ["a", "b"], "dimensions": 1, "encoding_format": format });
        assert_eq!(gateway.call("/v1/embeddings", &body).await.json()["data"][1]["embedding"], vector);
    }
    let schema = json!({ "type": "object", "properties": { "age": { "type": "integer", "minimum": 18 } } });
    let format = json!({ "type": "json_schema", "name": "person", "schema": schema });
    let function = json!({ "type": "function", "name": "person", "parameters": schema });
    for (path, mut body, whole, delta) in [
        (
            "/v1/chat/completions",
            json!({ "response_format": { "type": "json_schema", "json_schema": format } }),
            "/choices/0/message/content",
            "/choices/0/delta/content",
        ),
        (
            "/v1/chat/completions",
            json!({ "tools": [{ "type": "function", "function": function }], "tool_choice": "required" }),
            "/choices/0/message/tool_calls/0/function/arguments",
            "/choices/0/delta/tool_calls/0/function/arguments",
        ),
        ("/v1/responses", json!({ "text": { "format": format } }), "/output/0/content/0/text", "/delta"),
        (
            "/v1/responses",
            json!({ "tools": [function], "tool_choice": { "type": "function", "name": "person" } }),
            "/output/0/arguments",
            "/delta",
        ),
        ("/v1/messages", json!({ "output_config": { "format": format } }), "/content/0/text", "/delta/text"),
        (
            "/v1/messages",
            json!({ "tools": [{ "name": "person", "input_schema": schema }], "tool_choice": { "type": "any" } }),
            "/content/0/input",
            "/delta/partial_json",
        ),
    ] {
        let base = if path == "/v1/responses" { json!({ "model": "demo", "input": "Hi" }) } else { chat("demo") };
        body.as_object_mut().unwrap().extend(base.as_object().unwrap().clone());
        let answer = gateway.call(path, &body).await.json();
        let value = answer.pointer(whole).unwrap_or(&answer);
        assert_eq!(value.as_str().unwrap_or(&value.to_string()), r#"{"age":18}"#, "{body}");
        body["stream"] = json!(true);
        assert_eq!(joined(&gateway.call(path, &body).await.text(), delta), r#"{"age":18}"#, "{body}");
    }
    let mut body = chat("demo");
    body["response_format"] = json!({ "type": "json_object" });
    let answer = gateway.call("/v1/chat/completions", &body).await.json();
    assert_eq!(answer["choices"][0]["message"]["content"], r#"{"text":"You said: two words"}"#);
}

#[tokio::test]
async fn providers_are_found_with_their_urls_and_kept() {
    let directory = tempfile::tempdir().unwrap();
    let (data, key_file) = (directory.path().join("data"), directory.path().join("google.json"));
    fs::write(&key_file, r#"{"type": "service_account"}"#).unwrap();
    let environment = [
        ("GROQ_API_KEY", "dummy"),
        ("AZURE_OPENAI_API_KEY", "dummy"),
        ("AZURE_OPENAI_ENDPOINT", "https://acme.openai.azure.com/"),
        ("AWS_BEARER_TOKEN_BEDROCK", "dummy"),
        ("AWS_DEFAULT_REGION", "eu-west-1"),
        ("GOOGLE_APPLICATION_CREDENTIALS", key_file.to_str().unwrap()),
        ("GOOGLE_CLOUD_PROJECT", "acme"),
        ("DATABRICKS_TOKEN", "dummy"),
        ("OPENAI_API_KEY", "dummy"),
        ("OPENAI_API_BASE", "http://127.0.0.1:9/v1"),
    ];
    let first = Gateway::start(&data, &environment, &[]).await;
    first.says("Didn't take DATABRICKS_TOKEN: it also needs a valid DATABRICKS_HOST");
    first.says("Didn't take OPENAI_API_KEY: OPENAI_API_BASE");
    first.quickstart.stop().await;

    let second = Gateway::start(&data, &[], &[]).await;
    second.says("groq/*");
    for entry in [
        "{type: GROQ, fromSecret: groq-key, estimatePrices: true}",
        r#"AZURE, url: "https://acme.openai.azure.com""#,
        r#"BEDROCK, url: "https://bedrock-runtime.eu-west-1.amazonaws.com""#,
        r#"VERTEX, url: "https://aiplatform.googleapis.com/v1/projects/acme/locations/global""#,
    ] {
        assert!(manifest(&data).contains(entry), "{entry}:\n{}", manifest(&data));
    }
    let exports = &second.exports;
    for name in ["OPENAI_API_BASE", "ANTHROPIC_API_URL", "ANTHROPIC_API_BASE", "GEMINI_API_BASE"] {
        assert!(exports.contains(&format!(" {name}=http://{}", second.address)), "{name}");
    }
    assert!(exports.contains("OPENAI_AGENTS_DISABLE_TRACING=1"));
}

#[tokio::test]
async fn the_printed_url_and_header_reach_the_demo_tools_until_the_user_deletes_them() {
    let directory = tempfile::tempdir().unwrap();
    let data = directory.path().join("data");
    let gateway = Gateway::start(&data, &[], &[]).await;
    let (_, line) = gateway.quickstart.text.split_once("claude mcp add --transport http tools http://").unwrap();
    let (address, rest) = line.split_once("/mcp --header \"Authorization: Bearer ").unwrap();
    for version in [MODERN, LEGACY] {
        let mut client =
            Client::connect_to("localhost:1", address.parse().unwrap(), version, rest.split('"').next()).await;
        let shop = ["shop_getOrder", "shop_listOrders", "shop_refundOrder"];
        let mut names = client.names("tools").await;
        names.sort();
        assert_eq!(names, [["demo_add", "demo_delete_file", "demo_echo"], shop].concat());
        assert!(client.text("shop_getOrder", json!({ "id": 2 })).await.contains("Teapot"));
        assert_eq!(client.text("demo_add", json!({ "a": 1, "b": 2.5 })).await, "3.5");
        assert_eq!(result(&client.call("demo_echo", json!({})).await)["isError"], true);
        client.token = None;
        assert_eq!(client.send(&client.request("tools/list", json!({}))).await.status, 401);
    }
    gateway.quickstart.api(&data).await.core().delete_service(deletion("tools.default")).await.unwrap();
    gateway.quickstart.stop().await;
    assert!(!Gateway::start(&data, &[], &[]).await.quickstart.text.contains("MCP"));
}

#[tokio::test]
async fn data_without_the_demo_shop_gets_the_other_tools() {
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let directory = tempfile::tempdir().unwrap();
    let data = directory.path().join("data");
    let plain = Quickstart::start_in(&[], &data, Some(reserve(1)), &[]).await;
    plain.api(&data).await.core().delete_service(deletion("demo-shop")).await.unwrap();
    plain.stop().await;

    Gateway::start(&data, &[], &[]).await.says("The MCP gateway listens");
    let tools = fs::read_to_string(data.join("client/mcp.yaml")).unwrap();
    assert!(tools.contains("{config: demo}") && !tools.contains("shop"), "{tools}");
}

#[tokio::test]
async fn keys_are_taken_from_the_environment_and_never_shown() {
    let directory = tempfile::tempdir().unwrap();
    let data = directory.path().join("data");
    let environment = [
        ("OPENAI_API_KEY", "dummy-of-openai"),
        ("ANTHROPIC_API_KEY", "dummy-of-another-server"),
        ("ANTHROPIC_BASE_URL", "http://127.0.0.1:9"),
    ];
    let first = Gateway::start(&data, &environment, &[]).await;
    first.says("Took OPENAI_API_KEY from the environment");
    first.says("Didn't take ANTHROPIC_API_KEY: ANTHROPIC_BASE_URL");
    assert!(!first.quickstart.text.contains("dummy-of") && !manifest(&data).contains("claude"));
    let version = async |gateway: &Gateway| {
        let secret = gateway.quickstart.api(&data).await.core().get_secret(by_name("openai-key")).await.unwrap();
        secret.into_inner().metadata.unwrap().resource_version
    };
    let (key, before) = (first.key(), version(&first).await);
    let api = first.quickstart.api(&data).await;
    api.apply(&[credential("imported")]).await;
    import(&api, &[("imported", LITELLM)], false).await.unwrap();
    drop(api);
    first.quickstart.stop().await;

    // The shell in which the printed lines were pasted, and that has more keys by now.
    let environment = [
        ("OPENAI_API_KEY", key.as_str()),
        ("ANTHROPIC_API_KEY", "dummy-of-anthropic"),
        ("GEMINI_API_KEY", "dummy-of-google"),
        ("MISTRAL_API_KEY", LITELLM),
    ];
    let second = Gateway::start(&data, &environment, &[]).await;
    second.says("Didn't take OPENAI_API_KEY: it holds a key of a gateway");
    second.says("Didn't take MISTRAL_API_KEY: it holds a key of a gateway");
    assert!(second.exports.contains("export GOOGLE_GEMINI_BASE_URL="));
    second.says("You said");
    assert_eq!((second.key(), version(&second).await), (key, before));
    assert!(["gpt-*", "claude-*", "gemini-*"].iter().all(|name| manifest(&data).contains(name)));
    second.quickstart.stop().await;
    let files = fs::read_dir(data.join("client")).unwrap().map(|entry| entry.unwrap().path());
    for file in files.chain([data.with_extension("out"), data.with_extension("errors"), data.join("access.log")]) {
        assert!(!fs::read_to_string(&file).unwrap().contains("dummy-of"), "{}", file.display());
    }
}

#[tokio::test]
async fn a_local_model_is_found_or_named_and_costs_nothing() {
    for is_named in [false, true] {
        let (directory, server) = (tempfile::tempdir().unwrap(), local_server().await);
        let (data, host, url) = (directory.path().join("data"), server.address.to_string(), server.url() + "/v1/");
        let gateway = match is_named {
            false => Gateway::start(&data, &[("OLLAMA_HOST", &host)], &[]).await,
            true => Gateway::start(&data, &[], &["--ai-url", &url]).await,
        };
        gateway.says("gpt-oss:20b, any other name");
        gateway.quickstart.stop().await;

        let gateway = Gateway::start(&data, &[], &[]).await;
        for (path, model) in [("/v1/chat/completions", "gpt-oss:20b"), ("/v1/messages", "pulled-later")] {
            let answer = gateway.call(path, &chat(model)).await;
            assert_eq!(answer.status, 200, "{}", answer.text());
            assert!(answer.header("x-octelium-cost").unwrap().trim_matches(['0', '.']).is_empty());
            let seen = server.seen().pop().unwrap();
            assert_eq!(
                (seen.target.as_str(), seen.header("authorization"), seen.header("x-api-key")),
                (path, None, None)
            );
        }
    }
}

#[tokio::test]
async fn a_second_start_keeps_the_users_changes_and_calls_none_of_their_models() {
    let (directory, server) = (tempfile::tempdir().unwrap(), local_server().await);
    let data = directory.path().join("data");
    let first = Gateway::start(&data, &[], &[]).await;
    let changed = manifest(&data).replace("http://demo-model.internal", &server.url());
    first.quickstart.api(&data).await.apply_text(&changed).await;
    first.quickstart.stop().await;

    let second = Gateway::start(&data, &[("OPENAI_API_KEY", "dummy")], &[]).await;
    second.says("has your changes, and stays as it is. To add the new models");
    assert!(server.seen().is_empty(), "{:?}", server.seen());
    let answer = second.call("/v1/chat/completions", &chat("demo")).await;
    assert_eq!(answer.status, 200, "{}", answer.text());
    assert_eq!(server.seen().len(), 1, "{:?}", server.seen());
    second.quickstart.api(&data).await.core().delete_credential(deletion("ai-agent")).await.unwrap();
    second.quickstart.stop().await;

    Gateway::start(&data, &[], &[]).await.says("KEY=$(octeliumctl create key");
}

#[tokio::test]
async fn a_second_start_keeps_a_changed_budget() {
    let directory = tempfile::tempdir().unwrap();
    let data = directory.path().join("data");
    let first = Gateway::start(&data, &[], &[]).await;
    first.quickstart.api(&data).await.apply_text(&manifest(&data).replace("total: 5", "total: 0")).await;
    first.quickstart.stop().await;

    let second = Gateway::start(&data, &[], &[]).await;
    assert!(!second.quickstart.text.contains("$5 a day"));
    let answer = second.call("/v1/chat/completions", &chat("demo")).await;
    assert_eq!(answer.code(), "BUDGET_EXCEEDED", "{}", answer.text());
}

#[tokio::test]
async fn a_taken_port_names_its_flag() {
    let (directory, taken) = (tempfile::tempdir().unwrap(), Upstream::ok().await);
    let (data, port) = (directory.path().join("data"), taken.address.port().to_string());
    let mut quickstart =
        command(&["quickstart", "--ai", "--port", "0", "--ai-port", &port, "--data-dir", data.to_str().unwrap()]);
    let output = soon("its end", quickstart.args(["--mcp-port", "0"]).env("OLLAMA_HOST", free().to_string()).output())
        .await
        .unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && errors.contains("choose another port with --ai-port"), "{errors}");
}
