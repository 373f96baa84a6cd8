//! The members of an access record by which it is selected and counted.

use std::{
    borrow::Cow,
    time::{Duration, SystemTime},
};

use chrono::DateTime;
use octelium_api::{
    control::AccessLogFilter,
    name::{API_SERVICE, canonical_service},
};
use serde::Deserialize;

use super::abridge::{abridged, without_foreign_budgets};
use crate::reports::scope::Scope;

/// `metadata.id` ends within so many bytes of a record.
const ID_END_BYTES: usize = 128;

/// Absent names and codes are empty.
pub struct Record<'a> {
    pub service: &'a str,
    pub user: &'a str,
    /// The uids of the Service's Namespace, and of the team for which the request was made.
    namespace: &'a str,
    team: &'a str,
    pub code: &'a str,
    pub is_denied: bool,
    pub has_failed: bool,
    /// Whether a provider has failed an attempt, even if another has answered.
    pub has_failed_attempt: bool,
    pub has_shadow: bool,
    pub ended: SystemTime,
    /// `None` for a WebSocket or an event stream.
    pub duration: Option<Duration>,
    /// Of a request to a model: tokens of input and output, and millionths of a dollar.
    pub usage: [u64; 3],
    pub first_token: Option<Duration>,
}

/// A filter, the scope of whoever asks, and the time at which it is applied.
pub struct Selection {
    filter: AccessLogFilter,
    scope: Scope,
    pub now: SystemTime,
}

impl Selection {
    pub fn new(mut filter: AccessLogFilter, scope: &Scope, now: SystemTime) -> Self {
        if !filter.service.is_empty() {
            filter.service = canonical_service(&filter.service);
        }
        Self { filter, scope: scope.clone(), now }
    }

    pub fn is_limited(&self) -> bool {
        self.scope != Scope::All
    }

    /// The line of a record that matches, as far as it may be seen.
    pub fn shown<'l>(&self, record: &Record<'_>, line: &'l [u8]) -> Cow<'l, [u8]> {
        match self.scope.has_team(record.namespace) {
            true => without_foreign_budgets(line, &self.scope),
            false => abridged(line, &self.scope).into(),
        }
    }

    /// How old a record may be.
    pub fn window(&self) -> Duration {
        Some(self.filter.since_milliseconds).filter(|since| *since > 0).map_or(Duration::MAX, Duration::from_millis)
    }

    /// Whether it asks for one decision.
    pub fn is_of_decision(&self) -> bool {
        !self.filter.decision.is_empty()
    }

    /// Whether a line has the decision ID that it asks for, if any. Nothing that a caller chooses stands that early in a record.
    pub fn has_id(&self, line: &[u8]) -> bool {
        memchr::memmem::find(&line[..line.len().min(ID_END_BYTES)], self.filter.decision.as_bytes()).is_some()
    }

    pub fn matches(&self, record: &Record<'_>) -> bool {
        let AccessLogFilter { service, user, denied, failed, shadow, .. } = &self.filter;
        let is_of_service = match service.as_str() {
            // Whoever follows the log would mostly see their own calls.
            "" => record.service != API_SERVICE || record.is_denied || *shadow || self.is_of_decision(),
            service => record.service == service,
        };
        let is_whole = self.scope.has_team(record.namespace);
        is_of_service
            && (is_whole || self.scope.has_team(record.team))
            && (user.is_empty() || record.user == user)
            && (!denied || record.is_denied)
            && (!failed || record.has_failed || record.has_failed_attempt && is_whole)
            && (!shadow || record.has_shadow && is_whole)
            && self.now.duration_since(record.ended).unwrap_or_default() <= self.window()
    }
}

/// Reads a line; `None` if it isn't a whole record.
pub fn parse(line: &[u8]) -> Option<Record<'_>> {
    let Line { entry: Entry { common, info }, team, error, grpc_status, shadow } = serde_json::from_slice(line).ok()?;
    let time = |text| DateTime::parse_from_rfc3339(text).ok().map(SystemTime::from);
    let (started, ended) = (time(common.started_at)?, time(common.ended_at)?);
    let Llm { http, usage, cost, time_to_first_token, attempts } = info.llm;
    // An API's 4xx is one of its answers, but a model's means that the call has failed.
    let failures_from = if http.is_some() { 400 } else { 500 };
    let http = info.http.or(http).or(info.mcp.http);
    let is_open_ended = common.sequence.is_some() && http.is_some();
    let status = http.and_then(|http| http.response).map_or(0, |response| response.code);
    let is_denied = common.status == "DENIED";
    Some(Record {
        service: common.service_ref.map_or("", |service| service.name),
        user: common.user_ref.map_or("", |user| user.name),
        namespace: common.namespace_ref.map_or("", |namespace| namespace.uid),
        team: team.map_or("", |team| team.uid),
        has_failed: !is_denied && (error.is_some() || grpc_status.is_some() || status >= failures_from),
        has_failed_attempt: attempts.iter().any(|attempt| attempt.cause == Some(Cause::Other)),
        has_shadow: shadow.is_some(),
        code: error.map_or("", |error| error.code),
        is_denied,
        ended,
        duration: ended.duration_since(started).ok().filter(|_| !is_open_ended),
        usage: [usage.input_tokens, usage.output_tokens, cost],
        first_token: time_to_first_token.map(|time| Duration::from_millis(time.milliseconds)),
    })
}

/// Of the record of a tool from an API: the Service that has refused the tool's request, and that request's decision ID.
pub(crate) fn refused_request(record: &serde_json::Value) -> Option<(&str, &str)> {
    let cause = record["entry"]["info"].get("mcp").and(record["error"]["cause"].as_str())?;
    if let Some(request) = record.get("refusedRequest") {
        return request["service"].as_str().zip(request["id"].as_str());
    }
    // Nodes up to 0.4.0 say it only in words.
    let (service, rest) = cause.strip_prefix("Service `")?.split_once('`')?;
    let id = rest.strip_prefix(" has refused its request ")?.get(..32)?;
    id.bytes().all(|byte| byte.is_ascii_hexdigit()).then_some((service, id))
}

// The borrowed texts are names, codes and times, which have no escapes.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Line<'a> {
    #[serde(borrow)]
    entry: Entry<'a>,
    team: Option<Named<'a>>,
    error: Option<Coded<&'a str>>,
    grpc_status: Option<u32>,
    shadow: Option<serde::de::IgnoredAny>,
}

#[derive(Deserialize)]
struct Entry<'a> {
    #[serde(borrow)]
    common: Common<'a>,
    info: Info,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Common<'a> {
    started_at: &'a str,
    ended_at: &'a str,
    status: &'a str,
    service_ref: Option<Named<'a>>,
    user_ref: Option<Named<'a>>,
    namespace_ref: Option<Named<'a>>,
    sequence: Option<u8>,
}

#[derive(Deserialize)]
struct Info {
    http: Option<Http>,
    #[serde(default)]
    llm: Llm,
    #[serde(default)]
    mcp: Mcp,
}

#[derive(Deserialize, Default)]
struct Mcp {
    http: Option<Http>,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "camelCase", default)]
struct Llm {
    http: Option<Http>,
    usage: Usage,
    cost: u64,
    time_to_first_token: Option<Time>,
    attempts: Vec<Attempt>,
}

#[derive(Deserialize)]
struct Attempt {
    cause: Option<Cause>,
}

#[derive(Deserialize, PartialEq)]
enum Cause {
    /// It wasn't sent.
    #[serde(rename = "QUEUE_FULL")]
    QueueFull,
    #[serde(other)]
    Other,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "camelCase")]
struct Usage {
    input_tokens: u64,
    output_tokens: u64,
}

#[derive(Deserialize)]
struct Time {
    milliseconds: u64,
}

#[derive(Deserialize)]
struct Http {
    response: Option<Coded<u16>>,
}

#[derive(Deserialize)]
struct Named<'a> {
    #[serde(default)]
    name: &'a str,
    #[serde(default)]
    uid: &'a str,
}

#[derive(Deserialize)]
struct Coded<T> {
    code: T,
}
