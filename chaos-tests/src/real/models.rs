//! Calls of a model: how they are sent, what the provider answers, and what the cluster has recorded of them.

use std::{collections::BTreeSet, io, net::SocketAddr, time::Duration};

use anyhow::{Context, Result, ensure};
use octelium_api::control::{ListRateLimitsRequest, RateLimitSelector, SummarizeUsageRequest, SummarizeUsageResponse};
use serde_json::{Value, json};
use tokio::{
    io::AsyncWriteExt,
    net::TcpStream,
    time::{error::Elapsed, sleep},
};

use super::{
    client::{Answer, Message, request, send_once},
    features::{PATIENCE, batches},
    history::History,
    load::{ANSWER_WITHIN, World},
    nodes::{DOMAIN, HTTP},
    patiently, slots,
};
use crate::{
    invariants::answered_budget::{self, Books, End, ModelCall},
    sim::Random,
};

/// How many calls an agent makes at once.
pub const AT_ONCE: usize = 6;
/// Usage keeps at least so many models of one User and day apart.
pub const MODEL_NAMES: usize = 30;
const PROMPT_BYTES: usize = 200_000;
const PROMPT_TOKENS: u64 = 50_000;
const OUTPUT_TOKENS_MAX: u64 = 64_000;
/// Dollars for a million tokens. Cached input costs a tenth.
const INPUT_PRICE: u64 = 5;
const OUTPUT_PRICE: u64 = 25;
const AGENT_WAITS: Duration = Duration::from_secs(60);
const END_MARK: &str = "data: [DONE]\n\n";

/// The callers of one Service. Calls take turns with Users and names of the model, so that few share a row of usage.
pub struct Callers {
    pub world: World,
    pub service: &'static str,
    /// The number and the token of each visitor.
    pub users: Vec<(u64, String)>,
    pub model_names: usize,
}

/// A coding agent's call, which costs about 26 cents if nothing is cached.
pub fn agent_call(random: &mut Random, cached_tokens: u64) -> ModelCall {
    let output_tokens = 100 + random.below(400);
    ModelCall {
        is_agent: true,
        cached_tokens,
        output_tokens,
        cost: (PROMPT_TOKENS - cached_tokens + cached_tokens / 10) * INPUT_PRICE + output_tokens * OUTPUT_PRICE,
        // Two tokens a byte are more than `BOUND` reserves.
        cost_max: 2 * PROMPT_BYTES as u64 * INPUT_PRICE + OUTPUT_TOKENS_MAX * OUTPUT_PRICE,
        ..ModelCall::default()
    }
}

/// The manifest of a Service for agents. Each budget has a name, a condition, dollars and further fields.
pub fn agent_service(name: &str, provider: SocketAddr, budgets: &[(&str, &str, u64, Value)]) -> String {
    let plugins = budgets.iter().cloned().map(|(name, condition, dollars, mut limit)| {
        (limit["budget"], limit["window"]) = (json!(dollars.to_string()), json!({ "days": 2 }));
        json!({ "name": name, "condition": { "match": condition }, "tokenRateLimit": limit })
    });
    let cached = (INPUT_PRICE as f64 / 10.0).to_string();
    let price = json!({ "input": INPUT_PRICE.to_string(), "cacheRead": cached, "output": OUTPUT_PRICE.to_string() });
    let models = json!([{ "name": "model-*", "targets": [{ "config": "own", "model": "mock", "price": price }] }]);
    let spec = json!({
        "mode": "LLM",
        "isPublic": true,
        "authorization": { "policies": ["allow-all"] },
        "config": { "llm": { "models": models, "plugins": plugins.collect::<Value>() } },
        "dynamicConfig": { "configs": [{ "name": "own", "upstream": { "url": format!("http://{provider}") } }] },
    });
    json!({ "kind": "Service", "metadata": { "name": name }, "spec": spec }).to_string()
}

impl Callers {
    /// Makes a call once, and notes it in the history.
    pub async fn call(&self, mut call: ModelCall) -> (End, Option<Answer>) {
        let history = &self.world.history;
        let (number, token) = {
            let calls = &mut history.inner.lock().model_calls;
            let (user, token) = &self.users[calls.len() / self.model_names % self.users.len()];
            (call.row, call.sent, call.ended) = ((*user, calls.len() % self.model_names), history.now(), u64::MAX);
            calls.push(call);
            (calls.len() - 1, token)
        };
        let (padding, max_tokens, within) = match call.is_agent {
            true => ("word ".repeat(PROMPT_BYTES / 5), OUTPUT_TOKENS_MAX, AGENT_WAITS),
            false => (String::new(), call.cost_max, ANSWER_WITHIN),
        };
        let options = format!(r#""model":"model-{}","max_tokens":{max_tokens},"stream":{}"#, call.row.1, call.is_agent);
        let body = format!(r#"{{{options},"messages":[{{"role":"user","content":"{padding}|{number}|"}}]}}"#);
        let headers =
            format!("Authorization: Bearer {token}\r\nX-Budget: {}\r\nContent-Type: application/json\r\n", call.budget);
        let text = request("POST /v1/chat/completions", &format!("{}.{DOMAIN}", self.service), &headers, &body);
        let answer = send_once((self.world.addresses[call.node], HTTP).into(), text, within).await;
        let end = end_of(&call, &answer);
        let noted = &mut history.inner.lock().model_calls[number];
        (noted.end, noted.ended) = (end, history.now());
        (end, answer.ok())
    }

    /// Puts the books into the history, once faults and callers have ended.
    pub async fn finish(&self) {
        let reading = patiently(PATIENCE, async || {
            let books = self.read_books().await?;
            let mut inner = self.world.history.inner.lock();
            let held = answered_budget::still_held(&inner.model_calls, &inner.upgrades, &books);
            inner.books = Some(books);
            ensure!(held.is_empty(), "these budgets still hold money: {held:?}");
            Ok(())
        });
        if let Err(error) = reading.await {
            self.world.history.inner.lock().broken.push(format!("budget: at the end: {error:#}"));
        }
    }

    async fn read_books(&self) -> Result<Books> {
        let mut books = Books::default();
        let others = [slots::MODEL, batches::MODEL];
        for row in usage(&self.world).await?.rows.into_iter().filter(|row| !others.contains(&&*row.names[1])) {
            let user = row.names[0].trim_start_matches("visitor-").parse().ok();
            let names = user.zip(row.names[1].trim_start_matches("model-").parse().ok());
            let names = names.with_context(|| format!("usage has a row for {:?}", row.names))?;
            books.usage.insert(names, (row.requests, row.micro_dollars));
        }
        let mut control = self.world.api(0).await?.control();
        let all: BTreeSet<_> = self.world.history.inner.lock().model_calls.iter().map(|call| call.budget).collect();
        // A long run has more budgets than one list.
        for budget in [None].into_iter().chain(all.into_iter().map(Some)) {
            if budget.is_some_and(|budget| books.budgets.contains_key(&budget)) {
                continue;
            }
            let key = budget.map(|budget| format!("eval:{budget}")).unwrap_or_default();
            let selector = RateLimitSelector { service: self.service.to_owned(), key, ..RateLimitSelector::default() };
            let request = ListRateLimitsRequest { selector: Some(selector), limit: 1_000, ..Default::default() };
            for found in control.list_rate_limits(request).await?.into_inner().rate_limits {
                if let Ok(budget) = found.key.trim_start_matches("eval:").parse() {
                    books.budgets.insert(budget, (found.used, found.held));
                }
            }
        }
        Ok(books)
    }
}

fn end_of(call: &ModelCall, answer: &Result<Answer>) -> End {
    let is_absent = |error: &io::Error| error.kind() == io::ErrorKind::ConnectionRefused;
    match answer {
        Ok(Answer { status: 200, message, .. }) if !call.is_agent || message.body.ends_with(END_MARK) => End::Answered,
        Ok(Answer { status: 429, message, .. }) if message.header("x-should-retry") == Some("false") => End::Refused,
        Ok(_) => End::Failed,
        Err(error) if error.is::<Elapsed>() => End::Left,
        Err(error) if error.downcast_ref().is_some_and(is_absent) => End::Failed,
        Err(_) => End::Broke,
    }
}

/// Usage by User and model, after all nodes have reported theirs.
///
/// # Errors
/// If a node doesn't report.
pub async fn usage(world: &World) -> Result<SummarizeUsageResponse> {
    let request = SummarizeUsageRequest { by: vec!["user".to_owned(), "model".to_owned()], ..Default::default() };
    let usage = world.api(0).await?.control().summarize_usage(request).await?.into_inner();
    let missing = usage.warnings.iter().find(|warning| warning.contains("missing"));
    ensure!(missing.is_none(), "{missing:?}");
    Ok(usage)
}

/// Bills a call, whose prompt ends with its number, and answers it. An agent gets its text at once, and the usage at the end.
///
/// # Errors
/// If nobody has made that call, or the connection breaks.
pub async fn provide(stream: &mut TcpStream, request: &Message, history: &History) -> Result<()> {
    let number: usize = request.body.rsplit('|').nth(1).context("no number")?.parse()?;
    let call = history.inner.lock().model_calls.get_mut(number).map(|call| {
        (call.arrivals, call.arrived) = (call.arrivals + 1, history.now());
        *call
    });
    let call = call.context("no such call")?;
    let head = |kind, length| format!("HTTP/1.1 200 OK\r\nContent-Type: {kind}\r\nContent-Length: {length}\r\n\r\n");
    let mut usage = json!({ "prompt_tokens": 10, "completion_tokens": call.output_tokens });
    let rest = if call.is_agent {
        usage["prompt_tokens"] = json!(PROMPT_TOKENS);
        usage["prompt_tokens_details"] = json!({ "cached_tokens": call.cached_tokens });
        let ten_tokens = json!({ "choices": [{ "index": 0, "delta": { "content": "abc ".repeat(10) } }] });
        let text = format!("data: {ten_tokens}\n\n").repeat(call.output_tokens as usize / 10);
        let stop = json!({ "choices": [{ "index": 0, "delta": {}, "finish_reason": "stop" }] });
        let rest = format!("data: {stop}\n\ndata: {}\n\n{END_MARK}", json!({ "choices": [], "usage": usage }));
        stream.write_all((head("text/event-stream", text.len() + rest.len()) + &text).as_bytes()).await?;
        rest
    } else {
        let body = json!({ "choices": [], "usage": usage }).to_string();
        head("application/json", body.len()) + &body
    };
    sleep(call.takes).await;
    Ok(stream.write_all(rest.as_bytes()).await?)
}
