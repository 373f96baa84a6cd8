//! The AI gateway, as real processes between callers and mock providers (`support/provider.rs`).

mod access;
mod across;
mod aliases;
mod bad_providers;
mod bad_requests;
mod batches;
mod budget_resources;
mod budgets;
mod buffers;
mod cache;
mod check;
mod choosing;
mod content;
mod costs;
mod counts;
mod expressions;
mod fallback;
mod full_disk;
mod further;
mod guards;
mod jobs;
mod manifests;
mod nodes;
mod owned;
mod passing;
mod prefixes;
mod prices;
mod prompts;
mod providers;
mod queues;
mod restarts;
mod settlement;
mod stopping;
mod streams;
mod targets;
mod translated;
mod translated_conversations;
mod usage;

use std::{fs, path::PathBuf, process::Stdio};

use octelium_api::control::{ListRateLimitsRequest, RateLimit};
use serde_json::{Value, json};

use crate::support::{
    api::Api,
    cluster::DOMAIN,
    collector::assert_has,
    http::Answer,
    llm::{Gateway, ask::Format},
    process::client_program,
    soon,
};

/// Asserts that the gateway refused with this status, and with this code in OpenAI's format.
#[track_caller]
fn assert_refused(answer: &Answer, status: u16, code: &str) {
    assert_eq!((answer.status, answer.json()["error"]["code"].as_str()), (status, Some(code)), "{}", answer.text());
    assert_error(Format::Chat, answer, status);
    assert!(!answer.code().is_empty() && !answer.decision().is_empty(), "{answer:?}");
}

/// Asserts that a response is an error of this status, in the caller's format.
#[track_caller]
fn assert_error(format: Format, answer: &Answer, status: u16) {
    assert_eq!(answer.status, status, "{format:?}: {}", answer.text());
    let [openai, anthropic, gemini, bedrock] = match status {
        400 | 415 => ["invalid_request_error", "invalid_request_error", "INVALID_ARGUMENT", "ValidationException"],
        413 => ["invalid_request_error", "request_too_large", "INVALID_ARGUMENT", "ValidationException"],
        401 => ["authentication_error", "authentication_error", "UNAUTHENTICATED", ""],
        403 => ["permission_error", "permission_error", "PERMISSION_DENIED", "AccessDeniedException"],
        404 => ["not_found_error", "not_found_error", "NOT_FOUND", "ResourceNotFoundException"],
        429 => ["rate_limit_error", "rate_limit_error", "RESOURCE_EXHAUSTED", "ThrottlingException"],
        503 | 529 => ["server_error", "overloaded_error", "UNAVAILABLE", "ServiceUnavailableException"],
        504 => ["server_error", "timeout_error", "DEADLINE_EXCEEDED", ""],
        _ => ["server_error", "api_error", "INTERNAL", ""],
    };
    let body = answer.json();
    let message = if format == Format::Converse { &body["message"] } else { &body["error"]["message"] };
    assert!(message.as_str().is_some_and(|text| !text.is_empty()), "{format:?}: {body}");
    match format {
        Format::Responses if answer.code() == "BUDGET_EXCEEDED" => {
            assert_has(&body, json!({ "error": { "type": "insufficient_quota" } }))
        }
        Format::Chat | Format::Responses => assert_has(&body, json!({ "error": { "type": openai } })),
        Format::Messages => assert_has(&body, json!({ "type": "error", "error": { "type": anthropic } })),
        Format::Converse => assert!(answer.header("x-amzn-errortype").unwrap().starts_with(bedrock), "{answer:?}"),
        _ => assert_has(&body, json!({ "error": { "code": status, "status": gemini } })),
    }
}

/// Asserts that a stream has one error event in the caller's format, and no end mark.
#[track_caller]
fn assert_error_event(format: Format, answer: &Answer) {
    let text = answer.text();
    let (count, end_mark) = match format {
        Format::Chat => (text.matches("data: {\"error\":").count(), "[DONE]"),
        Format::Responses => (
            text.matches("event: error").count() + text.matches("event: response.failed").count(),
            "response.completed",
        ),
        Format::Messages => (text.matches("event: error").count(), "message_stop"),
        Format::Gemini | Format::GeminiArray => (text.matches("{\"error\":").count(), "finishReason"),
        Format::Converse => (text.matches(":exception-type").count(), "messageStop"),
    };
    assert_eq!((answer.status, count, text.contains(end_mark)), (200, 1, false), "{format:?}: {text}");
    if format == Format::GeminiArray {
        assert!(answer.json().is_array());
    }
}

/// A response's text as the mock has sent it. Only Responses has owned IDs, and the mock's IDs all end in `_1`.
fn as_sent(format: Format, answer: &Answer) -> String {
    let raw = |part: &str| match ["answer_-", "msg_-", "fc_-"].into_iter().find(|start| part.starts_with(start)) {
        Some(start) if format == Format::Responses => start.replace('-', "1"),
        _ => part.to_owned(),
    };
    answer.text().split('"').map(raw).collect::<Vec<_>>().join("\"")
}

/// A count of a record, which leaves zeros out.
fn count(value: &Value) -> u64 {
    assert!(value.is_null() || value.is_u64(), "{value}");
    value.as_u64().unwrap_or(0)
}

async fn counters(api: &Api) -> Vec<RateLimit> {
    let request = ListRateLimitsRequest { limit: 1000, ..Default::default() };
    api.control().list_rate_limits(request).await.map(|found| found.into_inner().rate_limits).unwrap_or_default()
}

/// `octeliumctl`, logged in to the first node as root.
pub struct Ctl<'a> {
    gateway: &'a Gateway,
    program: PathBuf,
}

impl<'a> Ctl<'a> {
    /// `None` where the program isn't built.
    pub async fn new(gateway: &'a Gateway) -> Option<Self> {
        let this = Self { gateway, program: client_program("octeliumctl")? };
        this.run_with("login --auth-token -", &gateway.nodes[0].read("data/root.token")).await;
        Some(this)
    }

    /// The output of a command that must succeed.
    pub async fn run(&self, line: &str) -> String {
        self.run_with(line, "").await
    }

    pub async fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.run(line).await).unwrap()
    }

    async fn run_with(&self, line: &str, input: &str) -> String {
        let node = &self.gateway.nodes[0];
        fs::write(node.path("input"), input).unwrap();
        let mut command = tokio::process::Command::new(&self.program);
        command.args(line.split(' ')).env_clear().env("NO_COLOR", "1").env("OCTELIUM_DOMAIN", DOMAIN);
        command.env("OCTELIUM_HOME", node.path("home")).env("OCTELIUM_CA_FILE", node.process().ca_file());
        command.env("OCTELIUM_ADDRESS", node.process().https.to_string()).kill_on_drop(true);
        command.stdin(Stdio::from(fs::File::open(node.path("input")).unwrap()));
        let output = soon("the end of octeliumctl", command.output()).await.unwrap();
        assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    }
}

impl Gateway {
    fn provider(&self, format: Format) -> &crate::support::provider::Provider {
        match format {
            Format::Chat | Format::Responses => &self.openai,
            Format::Messages => &self.anthropic,
            Format::Gemini | Format::GeminiArray => &self.gemini,
            Format::Converse => &self.bedrock,
        }
    }

    /// Requests to all providers so far.
    fn calls(&self) -> usize {
        self.openai.calls() + self.anthropic.calls() + self.gemini.calls() + self.bedrock.calls()
    }
}
