//! The A2A table of `docs/src/performance.md`: a message to an agent, beside the same POST through a plain Service.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::sleep,
};

use crate::{
    Options,
    client::{Target, content_length, post},
    gateways::{DOMAIN, Node},
    llm::contender::configure,
    load::{Expected, Load, Pattern},
    mcp::{AFTERMATH, CONNECTIONS, compare},
    table::report::machine,
    upstream,
};

pub const STATE: &str = "TASK_STATE_INPUT_REQUIRED";
const UUID: &str = "6cb6341a-80c2-4f96-8e8f-c39baf6e36d9";
/// How the agent's own UUIDs begin.
pub const RAW: &str = "7ed6a908-3421-4b19-8371";

/// Prints the table to standard output.
pub async fn run(options: &Options) -> Result<()> {
    let agent = upstream::listen(0, serve)?;
    let directory = tempfile::tempdir()?;
    let node = Node::start(directory.path(), agent, true).await?;
    node.ctl(&["apply", &configure("a2a.yaml", directory.path(), "a2a.yaml", agent)?])?;

    let target = Target { address: node.address, tls: None };
    let first =
        target.connect().await?.exchange(&request("agent", &node.token, json!({}))).await?.expect(200, STATE)?;
    ensure!(!first.body.contains(RAW), "an ID isn't sealed in {first}");
    let first: Value = serde_json::from_str(&first.body)?;
    let task = &first["result"]["task"];

    println!("| Measured | A2A | Beside | Ratio |\n|---|---|---|---|");
    for (title, ids) in [
        ("CPU: a new task", json!({})),
        ("CPU: a new task in an invented context", json!({ "contextId": UUID })),
        ("CPU: a continued task", json!({ "taskId": task["id"], "contextId": task["contextId"] })),
    ] {
        let services = [("A2A", "agent"), ("plain HTTP", "plain")];
        compare(title, &services, options, &directory.path().join("access.log"), async |service, window| {
            let load = Load {
                target: target.clone(),
                requests: vec![request(service, &node.token, ids.clone())],
                connections: CONNECTIONS,
                pattern: Pattern::KeepAlive,
                expected: Expected::Text(STATE),
            };
            let before = node.cpu()?;
            let count = load.run(window).await?.len();
            sleep(AFTERMATH).await;
            Ok((node.cpu()? - before) / u32::try_from(count)?)
        })
        .await?;
    }
    println!("\nHardware: {}.\nRounds: {}, with windows of {} ms.", machine()?, options.rounds, options.window_ms);
    Ok(())
}

/// A `SendMessage` of 1 KiB. `message` has its IDs.
pub fn request(service: &str, key: &str, mut message: Value) -> String {
    message["messageId"] = UUID.into();
    message["role"] = "ROLE_USER".into();
    message["parts"] = json!([{ "text": "Book a trip to Rome. ".repeat(38) }]);

    let params = json!({ "message": message, "configuration": {} });
    let body = json!({ "jsonrpc": "2.0", "id": UUID, "method": "SendMessage", "params": params });
    let headers = format!(
        "User-Agent: bench\r\nAuthorization: Bearer {key}\r\nA2A-Version: 1.0\r\nContent-Type: application/json"
    );
    post(&format!("{service}.{DOMAIN}"), "/", &headers, &body.to_string())
}

pub async fn serve(mut stream: TcpStream) -> Result<()> {
    let mut received = Vec::new();
    while stream.read_buf(&mut received).await? > 0 {
        let mut headers = [httparse::EMPTY_HEADER; 64];
        let mut head = httparse::Request::new(&mut headers);
        let httparse::Status::Complete(start) = head.parse(&received)? else { continue };
        if received.len() < start + content_length(head.headers).unwrap_or(0) {
            continue;
        }

        let body = respond(serde_json::from_slice(&received[start..])?).to_string();
        let head = format!("HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nContent-Length: {}", body.len());
        stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).await?;
        received.clear();
    }
    Ok(())
}

/// A task as the Python SDK writes it, with IDs in six places.
fn respond(mut request: Value) -> Value {
    static IDS: AtomicU64 = AtomicU64::new(0);

    let mut message = request["params"]["message"].take();
    for name in ["taskId", "contextId"] {
        if message[name].is_null() {
            message[name] = format!("{RAW}-{:012x}", IDS.fetch_add(1, Relaxed)).into();
        }
    }
    let mut question = message.clone();
    question["role"] = "ROLE_AGENT".into();
    question["parts"] = json!([{ "text": "When?" }]);

    let status = json!({ "state": STATE, "message": question, "timestamp": "2027-01-02T15:17:42.862483Z" });
    let task =
        json!({ "id": message["taskId"], "contextId": message["contextId"], "status": status, "history": [message] });
    json!({ "jsonrpc": "2.0", "id": request["id"], "result": { "task": task } })
}
