//! The members of an access record by which it is selected and counted.

use std::time::{Duration, SystemTime};

use chrono::DateTime;
use octelium_actors::traffic::{Facts, Outcome};
use serde::{Deserialize, de::IgnoredAny};

/// Absent names and codes are empty.
pub struct Record<'a> {
    pub id: &'a str,
    /// What a trusted proxy and the upstream have called the request.
    pub request_ids: [String; 2],
    /// What providers have called its failed attempts.
    pub attempt_ids: Vec<String>,
    pub service: &'a str,
    pub service_uid: &'a str,
    pub user: &'a str,
    pub user_uid: &'a str,
    /// The name of its Credential.
    pub key: &'a str,
    pub key_uid: &'a str,
    pub path: String,
    pub is_portal_page: bool,
    pub is_of_model: bool,
    pub model: Model,
    /// The uids of the Service's Namespace, and of the team for which the request was made.
    pub namespace: &'a str,
    pub team: &'a str,
    pub task: Option<Task<'a>>,
    pub code: &'a str,
    pub is_denied: bool,
    pub outcome: Outcome,
    /// Whether it was limited or has failed, or is an allowed call with any gRPC error.
    pub has_failed: bool,
    /// Whether a provider has failed an attempt, even if another has answered.
    pub has_failed_attempt: bool,
    pub has_shadow: bool,
    pub started: SystemTime,
    pub ended: SystemTime,
    /// `None` for a WebSocket or an event stream.
    pub duration: Option<Duration>,
    /// Of a request to a model: tokens of input and output, and millionths of a dollar.
    pub usage: [u64; 3],
    pub first_token: Option<Duration>,
}

/// Reads a line; `None` if it isn't a whole record.
pub fn parse(line: &[u8]) -> Option<Record<'_>> {
    let Line {
        metadata,
        entry,
        team,
        key,
        task,
        error,
        grpc_status,
        shadow,
        plugin,
        login,
        request_id,
        upstream_request_id,
    } = serde_json::from_slice(line).ok()?;
    let Entry { common, info } = entry;
    let time = |text| DateTime::parse_from_rfc3339(text).ok().map(SystemTime::from);
    let (started, ended) = (time(common.started_at)?, time(common.ended_at)?);
    let Llm { http, usage, cost, time_to_first_token, attempts, model } = info.llm;
    let is_of_model = http.is_some();
    let http = info.http.or(http).or(info.mcp.http);
    let is_open_ended = common.sequence.is_some() && http.is_some();
    let Http { request, response } = http.or(info.grpc.http).unwrap_or_default();
    let is_denied = common.status == "DENIED";
    let outcome = Outcome::of(Facts {
        is_allowed: !is_denied,
        code: error.as_ref().and_then(|error| Facts::code(error.code)),
        status: response.map_or(0, |response| response.code),
        grpc_status: grpc_status.unwrap_or(0),
        is_model: is_of_model,
        is_ended_by_plugin: plugin.is_some(),
    });
    Some(Record {
        id: metadata.id,
        request_ids: [request_id, upstream_request_id],
        path: request.and_then(|request| request.path).unwrap_or_default(),
        is_portal_page: login.is_some_and(|login| login.step == "portal"),
        is_of_model,
        model,
        user_uid: common.user_ref.as_ref().map_or("", |user| user.uid),
        service_uid: common.service_ref.as_ref().map_or("", |service| service.uid),
        service: common.service_ref.map_or("", |service| service.name),
        user: common.user_ref.map_or("", |user| user.name),
        namespace: common.namespace_ref.map_or("", |namespace| namespace.uid),
        team: team.map_or("", |team| team.uid),
        key_uid: key.as_ref().map_or("", |key| key.uid),
        key: key.map_or("", |key| key.name),
        task,
        outcome,
        has_failed: matches!(outcome, Outcome::Limited | Outcome::Failed) || !is_denied && grpc_status.is_some(),
        has_failed_attempt: attempts.iter().any(|attempt| attempt.cause == Some(Cause::Other)),
        attempt_ids: attempts.into_iter().filter_map(|attempt| attempt.error?.request_id).collect(),
        has_shadow: shadow.is_some(),
        code: error.map_or("", |error| error.code),
        is_denied,
        started,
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
    key: Option<Named<'a>>,
    task: Option<Task<'a>>,
    error: Option<Coded<&'a str>>,
    grpc_status: Option<u32>,
    shadow: Option<IgnoredAny>,
    plugin: Option<IgnoredAny>,
    metadata: Metadata<'a>,
    login: Option<Login<'a>>,
    #[serde(default)]
    request_id: String,
    #[serde(default)]
    upstream_request_id: String,
}

#[derive(Deserialize)]
pub struct Task<'a> {
    pub id: &'a str,
    pub name: String,
    #[serde(default)]
    pub parents: Vec<Task<'a>>,
    pub start: Option<IgnoredAny>,
}

#[derive(Deserialize)]
struct Metadata<'a> {
    id: &'a str,
}

#[derive(Deserialize)]
struct Login<'a> {
    #[serde(default)]
    step: &'a str,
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
    mcp: OverHttp,
    #[serde(default)]
    grpc: OverHttp,
}

#[derive(Deserialize, Default)]
struct OverHttp {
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
    model: Model,
}

#[derive(Deserialize, Default)]
#[serde(default)]
pub struct Model {
    pub requested: String,
    pub effective: String,
}

#[derive(Deserialize)]
struct Attempt {
    cause: Option<Cause>,
    error: Option<ProviderError>,
}

#[derive(Deserialize)]
struct ProviderError {
    #[serde(rename = "requestID")]
    request_id: Option<String>,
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
struct Request {
    path: Option<String>,
}

#[derive(Deserialize, Default)]
struct Http {
    request: Option<Request>,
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
