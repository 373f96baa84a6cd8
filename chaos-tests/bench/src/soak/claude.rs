//! Calls to a mock of Claude with a prompt cache: turns that get cache marks, and a model whose price must be estimated.

use anyhow::{Result, ensure};
use serde_json::json;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

use super::{
    bill::{CACHED_TOKENS, CACHING, UNPRICED},
    caller::{Caller, Callers},
    request,
};
use crate::{
    client::content_length,
    llm::{
        chat::{self, Chat, Pace},
        provider::{INPUT_TOKENS, OUTPUT_TOKENS, whole},
    },
};

pub fn start(callers: &mut Callers) {
    // This fills each node's digests of prompts within 40 minutes.
    callers.add_filling("models: a turn that the provider has cached", 400, later_turn);
    callers.add("models: charged at an estimate", 1000, unpriced);
}

async fn later_turn(caller: &mut Caller) -> Result<()> {
    let messages = json!([
        { "role": "system", "content": "Answer the customer, and be brief. ".repeat(200) },
        { "role": "user", "content": format!("Where is order {}?", caller.round) },
        { "role": "assistant", "content": "On its way." },
        { "role": "user", "content": "When will it arrive?" },
    ]);
    let body = json!({ "model": "claude", "max_tokens": 256, "messages": messages });
    let request = request(CACHING, chat::PATH, &caller.soak.key, &body.to_string());
    caller.expect(&request, 200, &format!(r#""cached_tokens":{CACHED_TOKENS}"#)).await?;
    caller.soak.bill.count(CACHING);
    Ok(())
}

async fn unpriced(caller: &mut Caller) -> Result<()> {
    let request = request(UNPRICED, chat::PATH, &caller.soak.key, &Chat::small(Pace::Whole).body("claude"));
    let response = caller.expect(&request, 200, "Tomorrow").await?;
    caller.soak.bill.count(UNPRICED);
    ensure!(response.headers("x-octelium-estimated").eq(["true"]), "no estimate: {response}");
    Ok(())
}

/// Only a request with a cache mark reads from the cache.
pub async fn serve(mut stream: TcpStream) -> Result<()> {
    let mut received = Vec::new();
    while stream.read_buf(&mut received).await? > 0 {
        let mut headers = [httparse::EMPTY_HEADER; 64];
        let mut request = httparse::Request::new(&mut headers);
        let httparse::Status::Complete(head) = request.parse(&received)? else { continue };
        let Some(body) = received.get(head..head + content_length(request.headers).unwrap_or(0)) else { continue };

        let cached = if str::from_utf8(body)?.contains("cache_control") { CACHED_TOKENS } else { 0 };
        let message = json!({
            "id": "msg_0123456789abcdefghijklmn", "type": "message", "role": "assistant", "model": "small",
            "content": [{ "type": "text", "text": "Tomorrow." }], "stop_reason": "end_turn",
            "usage": { "input_tokens": INPUT_TOKENS, "output_tokens": OUTPUT_TOKENS, "cache_read_input_tokens": cached },
        });
        stream.write_all(whole(&message.to_string()).as_bytes()).await?;
        received.clear();
    }
    Ok(())
}
