//! GitHub's description, a small part of it, and a mock of the one operation that the benchmark calls.

use std::{
    io::Write,
    net::SocketAddr,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

use crate::{
    client::content_length,
    upstream::{self, BODY_BYTES},
};

/// Of `issues/create`.
pub const PATH: &str = "/repos/example-org/shop/issues";
/// Of the [`issue`].
pub const TITLE: &str = "Checkout fails after a coupon is removed";
/// How many issues the mock has received.
pub static CALLS: AtomicU64 = AtomicU64::new(0);

/// A valid body of 1 KiB, which uses most of the operation's schema.
pub fn issue() -> Value {
    let mut issue = json!({
        "title": TITLE,
        "body": "## Steps\n1. Add two items.\n2. Enter the coupon \"SPRING\", and remove it.\n3. Pay.\n\n## Result\n",
        "assignees": ["octocat", "hubot"],
        "milestone": 12,
        "labels": ["bug", "checkout", { "id": 208_045_946, "name": "urgent", "description": null, "color": "f29513" }],
        "issue_field_values": [{ "field_id": 7, "value": "High" }, { "field_id": 9, "value": ["web", "mobile"] }],
        "type": "Bug",
        "parent_issue_id": 4711,
    });
    let rest = "The total is still reduced, and the payment is declined. ".chars().cycle();
    let rest: String = rest.take(BODY_BYTES - issue.to_string().len()).collect();
    issue["body"] = format!("{}{rest}", issue["body"].as_str().unwrap_or_default()).into();
    issue
}

/// Ten operations on issues, with the components that they refer to.
pub fn ten_operations(whole: &Value) -> Result<Value> {
    let mut part = json!({ "openapi": whole["openapi"], "info": whole["info"] });
    for rest in ["", "/{issue_number}", "/{issue_number}/assignees", "/{issue_number}/comments", "/{issue_number}/lock"]
    {
        let path = format!("/repos/{{owner}}/{{repo}}/issues{rest}");
        part["paths"][&path] = whole["paths"][&path].clone();
    }
    ensure!(operations(&part) == 10, "these paths have {} operations", operations(&part));
    let (paths, mut components) = (&part["paths"], json!({}));
    let mut open = vec![paths];
    while let Some(value) = open.pop() {
        if let Some(name) = value["$ref"].as_str().and_then(|target| target.strip_prefix("#/components/")) {
            let (kind, name) = name.split_once('/').context("a reference has no name")?;
            if components[kind][name].is_null() {
                components[kind][name] = whole["components"][kind][name].clone();
                open.push(&whole["components"][kind][name]);
            }
        }
        open.extend(value.as_array().into_iter().flatten());
        open.extend(members(value));
    }
    part["components"] = components;
    Ok(part)
}

pub fn operations(document: &Value) -> usize {
    members(&document["paths"]).flat_map(members).filter(|one| one["operationId"].is_string()).count()
}

fn members(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_object().into_iter().flat_map(|object| object.values())
}

/// Starts the mock on a free port.
pub fn start() -> Result<SocketAddr> {
    upstream::listen(0, serve)
}

/// Sends each body back. It closes the connection of a request for another path, which fails the benchmark.
async fn serve(mut stream: TcpStream) -> Result<()> {
    let (mut received, mut response) = (Vec::with_capacity(4096), Vec::new());
    while stream.read_buf(&mut received).await? > 0 {
        let mut headers = [httparse::EMPTY_HEADER; 32];
        let mut request = httparse::Request::new(&mut headers);
        let httparse::Status::Complete(head) = request.parse(&received)? else { continue };
        let length = content_length(request.headers).context("no length")?;
        let Some(body) = received.get(head..head + length) else { continue };
        ensure!((request.method, request.path) == (Some("POST"), Some(PATH)), "another operation");
        CALLS.fetch_add(1, Relaxed);
        response.clear();
        write!(response, "HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nContent-Length: {length}\r\n\r\n")?;
        response.extend_from_slice(body);
        stream.write_all(&response).await?;
        received.clear();
    }
    Ok(())
}
