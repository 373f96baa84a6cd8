//! A provider that takes a prompt at every entrance, which none of the shared mocks does, and the servers that controls ask.

use std::sync::Arc;

use parking_lot::Mutex;
use serde_json::{Value, json};

use super::{MARK, callers::WORD};
use crate::{
    fixtures::ext_proc::mock::Server,
    support::{
        upstream::{Reply, Seen, Upstream, answer},
        voice,
    },
};

pub struct Mocks {
    pub provider: Upstream,
    pub voice: voice::Provider,
    /// An authorization server and a guard's webhook, which both refuse the marked prompt.
    pub judge: Upstream,
    /// Writes the mark after the marked prompt's word.
    pub processor: Server,
    account: Arc<Mutex<Account>>,
}

#[derive(Default)]
struct Account {
    /// The body of each POST, or a file's line. An ID ends with an index into these.
    bodies: Vec<String>,
    received: Option<String>,
}

impl Mocks {
    pub async fn start() -> Self {
        let account = Arc::<Mutex<Account>>::default();
        let shared = account.clone();
        let processor = Server::answering(|message| {
            let body =
                message.body().map(|body| String::from_utf8_lossy(&body).replace(WORD, &format!("{WORD} {MARK}")));
            message.answer(&[], body.as_deref().map(str::as_bytes))
        });
        Self {
            provider: Upstream::start(move |seen| shared.lock().respond(seen)).await,
            voice: voice::Provider::start().await,
            judge: Upstream::start(judge).await,
            processor: processor.await,
            account,
        }
    }

    pub fn set_received(&self, prompt: String) {
        self.account.lock().received = Some(prompt);
    }

    /// The last prompt that the provider got since the last call of this. Creating a batch hands it the file's.
    pub fn take_received(&self) -> Option<String> {
        self.account.lock().received.take()
    }
}

fn ok(body: &Value) -> Reply {
    answer("200 OK", &[("Content-Type", "application/json")], body.to_string())
}

fn judge(seen: &Seen) -> Reply {
    match (&*seen.method, seen.text().contains(WORD)) {
        ("GET", true) => answer("403 Forbidden", &[], ""),
        (_, true) => ok(&json!({ "action": "DENY" })),
        (_, false) => ok(&json!({ "action": "ALLOW" })),
    }
}

impl Account {
    fn file(&self, id: &str) -> String {
        self.bodies[id.strip_prefix("file-").unwrap().parse::<usize>().unwrap()].clone()
    }

    fn respond(&mut self, seen: &Seen) -> Reply {
        let path: Vec<_> = seen.target.trim_start_matches("/v1").split('/').skip(1).collect();
        if seen.method == "GET" {
            // All work ends without results, so that the leader asks about it only once.
            return match path[..] {
                ["files", id, "content"] => answer("200 OK", &[], self.file(id)),
                [.., "results"] => answer("200 OK", &[], ""),
                _ => ok(&json!({ "id": path.last(), "status": "failed", "processing_status": "ended" })),
            };
        }
        let text = String::from_utf8_lossy(&seen.body);
        let request: Value = serde_json::from_str(&text).unwrap_or_default();
        let body = match path[..] {
            ["files"] => text.lines().find(|line| line.starts_with('{')).unwrap().to_owned(),
            ["batches"] => self.file(request["input_file_id"].as_str().unwrap()),
            _ => text.into_owned(),
        };
        self.received = Some(body.clone());
        self.bodies.push(body);
        let id = |prefix: &str| format!("{prefix}{:024}", self.bodies.len() - 1);
        match path[..] {
            ["chat", "completions"] | ["alpha", "search"] => completion(request["stream"] == true),
            ["files"] => ok(&json!({ "id": id("file-"), "object": "file", "purpose": "batch" })),
            ["batches"] => ok(&json!({ "id": id("batch_"), "object": "batch", "status": "in_progress" })),
            ["messages", "batches"] => ok(&json!({ "id": id("msgbatch_"), "processing_status": "in_progress" })),
            ["responses"] => ok(&json!({ "id": id("resp_"), "object": "response", "status": "queued", "output": [] })),
            ["responses", "input_tokens"] => ok(&json!({ "object": "response.input_tokens", "input_tokens": 1 })),
            ["a2a"] => ok(&json!({ "jsonrpc": "2.0", "id": 1, "result": { "task": { "id": id("task-") } } })),
            ["conversations"] => ok(&json!({ "id": id("conv_"), "object": "conversation" })),
            ["conversations", _, "items"] | ["notes"] => ok(&json!({ "object": "list", "data": [] })),
            _ => answer("404 Not Found", &[], ""),
        }
    }
}

fn completion(is_stream: bool) -> Reply {
    let member = if is_stream { "delta" } else { "message" };
    let choice = json!({ "index": 0, member: { "role": "assistant", "content": "Yes" }, "finish_reason": "stop" });
    let body = json!({ "choices": [choice], "usage": { "prompt_tokens": 1, "completion_tokens": 1 } });
    match is_stream {
        true => answer("200 OK", &[("Content-Type", "text/event-stream")], format!("data: {body}\n\ndata: [DONE]\n\n")),
        false => ok(&body),
    }
}
