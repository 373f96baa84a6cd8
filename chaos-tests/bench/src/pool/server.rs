//! A mock of vLLM. It has a bounded prefix cache, and counts the calls that it works on.

use std::{
    collections::{BTreeMap, HashMap},
    hash::{DefaultHasher, Hasher},
    net::SocketAddr,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Context, Result};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    time::sleep,
};

use super::mix;
use crate::client::content_length;

pub const PATH: &str = "/v1/chat/completions";
const TOKEN_BYTES: usize = 4;
const BLOCK_TOKENS: usize = 16;
const CACHE_BLOCKS: usize = 10_000;
/// For each token of the prompt that isn't cached. A token of output takes a millisecond.
const PREFILL: Duration = Duration::from_micros(25);

/// It serves until the program ends.
#[derive(Clone)]
pub struct Server {
    pub address: SocketAddr,
    pub state: Arc<Mutex<State>>,
}

#[derive(Default)]
pub struct State {
    /// It answers everything with 503.
    pub is_broken: bool,
    /// Calls that have begun, and that have ended.
    pub begun: u64,
    pub ended: u64,
    /// The most calls at once.
    pub peak: u64,
    /// The times of all calls together, until `counted`.
    worked: Duration,
    counted: Option<Instant>,
    cache: Cache,
}

impl State {
    /// The times of all calls together, including those that still run.
    pub fn worked(&mut self) -> Duration {
        let now = Instant::now();
        self.worked += (now - self.counted.replace(now).unwrap_or(now)) * (self.begun - self.ended) as u32;
        self.worked
    }
}

/// Blocks of tokens, each named by a hash of the prompt up to its end.
#[derive(Default)]
struct Cache {
    last_use: HashMap<u64, u64>,
    by_last_use: BTreeMap<u64, u64>,
    uses: u64,
}

impl Cache {
    /// Returns how many of the prompt's tokens it had before.
    fn insert(&mut self, prompt: &str) -> usize {
        let mut hasher = DefaultHasher::new();
        let blocks = prompt.as_bytes().chunks(BLOCK_TOKENS * TOKEN_BYTES).map(|block| {
            hasher.write(block);
            hasher.finish()
        });
        let blocks: Vec<_> = blocks.take(prompt.len() / (BLOCK_TOKENS * TOKEN_BYTES)).collect();
        let cached = blocks.iter().take_while(|block| self.last_use.contains_key(block)).count();
        // A prompt's end is evicted before its start, which is of use without it.
        for block in blocks.into_iter().rev() {
            self.uses += 1;
            if let Some(earlier) = self.last_use.insert(block, self.uses) {
                self.by_last_use.remove(&earlier);
            }
            self.by_last_use.insert(self.uses, block);
        }
        while self.last_use.len() > CACHE_BLOCKS
            && let Some((_, block)) = self.by_last_use.pop_first()
        {
            self.last_use.remove(&block);
        }
        cached * BLOCK_TOKENS
    }
}

impl Server {
    pub async fn start() -> Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let this = Self { address: listener.local_addr()?, state: Arc::default() };
        let server = this.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(server.clone().serve(stream));
            }
        });
        Ok(this)
    }

    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Empties its cache and its counts. No call may be running.
    pub fn reset(&self) {
        *self.state.lock() = State::default();
    }

    async fn serve(self, mut stream: TcpStream) -> Result<()> {
        stream.set_nodelay(true)?;
        let mut received = Vec::with_capacity(16 << 10);
        while stream.read_buf(&mut received).await? > 0 {
            let Some((path, body)) = request(&received)? else { continue };
            let is_broken = self.state.lock().is_broken;
            let (status, body) = match path {
                _ if is_broken => (503, json!({ "error": { "message": "broken" } }).to_string()),
                "/health" => (200, "{}".to_owned()),
                PATH => (200, self.complete(serde_json::from_slice(body)?).await?.to_string()),
                "/v1/chat/completions/render" => (200, render(&serde_json::from_slice(body)?)?),
                _ => (404, "{}".to_owned()),
            };
            let head =
                format!("HTTP/1.1 {status} \r\nContent-Type: application/json\r\nContent-Length: {}", body.len());
            stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).await?;
            received.clear();
        }
        Ok(())
    }

    /// The response's `before` says how many calls had begun and ended when this one arrived.
    async fn complete(&self, request: Value) -> Result<Value> {
        let (prompt, output) = (prompt(&request)?, request["max_tokens"].as_u64().context("no max_tokens")?);
        let (cached, before) = {
            let mut state = self.state.lock();
            let before = json!({ "begun": state.begun, "ended": state.ended });
            state.worked();
            state.begun += 1;
            state.peak = state.peak.max(state.begun - state.ended);
            (state.cache.insert(&prompt), before)
        };
        let input = prompt.len().div_ceil(TOKEN_BYTES);
        sleep(PREFILL * (input - cached) as u32 + Duration::from_millis(output)).await;
        let mut state = self.state.lock();
        state.worked();
        state.ended += 1;
        let details = json!({ "cached_tokens": cached });
        let usage = json!({ "prompt_tokens": input, "completion_tokens": output, "prompt_tokens_details": details });
        let choice =
            json!({ "index": 0, "message": { "role": "assistant", "content": "ok" }, "finish_reason": "stop" });
        Ok(json!({ "object": "chat.completion", "choices": [choice], "usage": usage, "before": before }))
    }
}

/// The path and the body, once they are complete.
fn request(received: &[u8]) -> Result<Option<(&str, &[u8])>> {
    let mut headers = [httparse::EMPTY_HEADER; 64];
    let mut request = httparse::Request::new(&mut headers);
    let httparse::Status::Complete(head) = request.parse(received)? else { return Ok(None) };
    Ok(request.path.zip(received.get(head..head + content_length(request.headers).unwrap_or(0))))
}

fn prompt(request: &Value) -> Result<String> {
    let messages = request["messages"].as_array().context("no messages")?;
    messages.iter().map(|message| message["content"].as_str().context("no content")).collect()
}

/// The tokens of a request. `vllm-router` asks for them, and doesn't route by prefix without them.
fn render(request: &Value) -> Result<String> {
    let id = |token: &[u8]| mix(token.iter().fold(0, |sum, byte| (sum << 8) | u64::from(*byte))) % 100_000;
    let ids: Vec<_> = prompt(request)?.as_bytes().chunks(TOKEN_BYTES).map(id).collect();
    Ok(format!(r#"{{"token_ids":{}}}"#, serde_json::to_string(&ids)?))
}
