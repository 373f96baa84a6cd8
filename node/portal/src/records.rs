//! What the console's Traffic and a person's own calls share: the search that a query asks for, and the rows of its answer.

use askama::Template;
use chrono::{DateTime, NaiveDate, NaiveTime, Utc};
use octelium_actors::traffic::Outcome;
use octelium_api::{
    control::{AccessLogFilter, ReadAccessLogRequest, ReadAccessLogResponse, access_log_filter::View},
    why,
};
use prost_types::Timestamp;
use serde_json::Value;
use tonic::Code;

use crate::{
    console::{api::Failure, text::cut},
    words,
};

const ROWS: u32 = 50;
const DAY_SECONDS: i64 = 86_400;
/// Values, labels and seconds.
const PERIODS: [(&str, &str, Option<i64>); 5] = [
    ("", "Any time", None),
    ("1h", "1 hour", Some(3600)),
    ("24h", "24 hours", Some(DAY_SECONDS)),
    ("7d", "7 days", Some(7 * DAY_SECONDS)),
    ("30d", "30 days", Some(30 * DAY_SECONDS)),
];
pub const OUTCOMES: [(&str, &str); 3] = [("", "All outcomes"), ("denied", "Denied"), ("failed", "Limited or failed")];

/// The parameters that both lists have.
#[derive(Default, PartialEq)]
pub struct Filters {
    pub model: String,
    pub outcome: String,
    period: String,
    /// The period's last day.
    pub until: String,
    /// The API's cursor.
    pub before: String,
}

/// The options of a `select`.
#[derive(Template)]
#[template(
    ext = "html",
    source = r#"{% for (value, label, is_chosen) in all %}<option value="{{ value }}"{% if is_chosen %} selected{% endif %}>{{ label }}</option>{% endfor %}"#
)]
pub struct Options {
    all: Vec<(&'static str, &'static str, bool)>,
}

impl askama::filters::HtmlSafe for Options {}

pub struct Row {
    pub id: String,
    pub time: String,
    /// The same in RFC 3339.
    pub ended: String,
    pub tone: &'static str,
    pub status: String,
    pub method: String,
    pub path: String,
    /// The error code, a provider's message, whether it was approved, the operation, model or tool, a model's tokens and cost,
    /// and the task.
    pub detail: String,
    pub shadow: &'static str,
    pub service: String,
    pub user: String,
    /// The name of its API key, or empty.
    pub key: String,
    pub client: String,
    pub duration: String,
}

impl Options {
    pub fn new(all: impl IntoIterator<Item = (&'static str, &'static str)>, chosen: &str) -> Self {
        Self { all: all.into_iter().map(|(value, label)| (value, label, value == chosen)).collect() }
    }
}

impl Filters {
    const NAMES: [&str; 5] = ["model", "outcome", "period", "until", "before"];

    pub fn read(parameter: impl Fn(&str) -> String) -> Self {
        let [model, outcome, period, until, before] = Self::NAMES.map(parameter);
        Self { model, outcome, period, until, before }
    }

    /// The same search from another cursor. `key` may be empty.
    pub fn link(&self, path: &str, key: &str, before: &str) -> String {
        let values = [self.model.as_str(), &self.outcome, &self.period, &self.until, before];
        crate::page::url(path, &Self::NAMES.into_iter().zip(values).chain([("key", key)]).collect::<Vec<_>>())
    }

    pub fn is_any_set(&self) -> bool {
        *self != Self::default()
    }

    pub fn periods(&self) -> Options {
        Options::new(PERIODS.map(|(value, label, _)| (value, label)), &self.period)
    }

    pub fn request(&self, now_unix: i64) -> Result<ReadAccessLogRequest, Failure> {
        let invalid = |message: &str| Failure::new(Code::InvalidArgument, message);
        let period = PERIODS.into_iter().find(|(value, ..)| *value == self.period);
        let (.., length) = period.ok_or_else(|| invalid("choose one of the periods in the menu"))?;
        let day = (!self.until.is_empty()).then(|| self.until.parse::<NaiveDate>()).transpose();
        let day = day.map_err(|_| invalid("write the last day as `YYYY-MM-DD`"))?;
        let end = day.map(|day| day.and_time(NaiveTime::MIN).and_utc().timestamp() + DAY_SECONDS);
        let end = end.filter(|end| *end < now_unix);
        let time = |seconds| Timestamp { seconds, nanos: 0 };
        let filter = AccessLogFilter {
            model: self.model.clone(),
            denied: self.outcome == "denied",
            failed: self.outcome == "failed",
            since: length.map(|length| time(end.unwrap_or(now_unix) - length)),
            until: end.map(time),
            view: View::Traffic.into(),
            ..Default::default()
        };
        Ok(ReadAccessLogRequest {
            filter: Some(filter),
            limit: ROWS,
            cursor: self.before.clone(),
            ..Default::default()
        })
    }
}

/// An ID without the name of its header, which people paste too.
pub fn pasted_id(text: &str) -> String {
    let text = text.split_whitespace().next_back().unwrap_or_default();
    let is_header = |name: &str| name.get(..2).is_some_and(|start| start.eq_ignore_ascii_case("x-"));
    text.split_once(':').filter(|(name, _)| is_header(name)).map_or(text, |(_, id)| id).to_owned()
}

/// A sentence about the period that a page covers.
pub fn coverage(page: &ReadAccessLogResponse) -> String {
    let minute = |at: Option<Timestamp>| Some(DateTime::from_timestamp(at?.seconds, 0)?.format("%Y-%m-%d %H:%M"));
    match minute(page.since).zip(minute(page.until)) {
        Some((since, until)) => format!("This page covers {since} UTC to {until} UTC."),
        None => String::new(),
    }
}

impl Row {
    /// Those of a page, the newest first.
    pub fn all(page: &ReadAccessLogResponse, now_unix: i64) -> Vec<Self> {
        page.records
            .iter()
            .filter_map(|record| Self::of(&serde_json::from_str::<Value>(record).ok()?, now_unix))
            .collect()
    }

    fn of(record: &Value, now_unix: i64) -> Option<Self> {
        let (common, info) = (&record["entry"]["common"], &record["entry"]["info"]);
        let http = ["llm", "mcp", "grpc"].iter().find_map(|mode| info[*mode].get("http")).unwrap_or(&info["http"]);
        let time = |name: &str| text(&common[name]).parse::<DateTime<Utc>>().ok();
        let (started, ended, id) = (time("startedAt")?, time("endedAt")?, text(&record["metadata"]["id"]));
        let (status, code) = (http["response"]["code"].as_u64(), text(&record["error"]["code"]));
        let has_error = !record["grpcStatus"].is_null() || !http["a2a"]["errorCode"].is_null();
        let tone = match Outcome::of_record(record) {
            Outcome::Failed => "bad",
            Outcome::Denied | Outcome::Limited => "warn",
            Outcome::Served if matches!(status, Some(1..400)) && !has_error => "good",
            Outcome::Served => "",
        };
        let approved = if common["reason"]["type"] == "APPROVED" { "approved" } else { "" };
        let tokens =
            info["llm"]["usage"]["totalTokens"].as_u64().map(|count| format!("{} tokens", words::number(count)));
        let cost = info["llm"]["cost"].as_u64().map(words::dollars);
        // A call that a later attempt has answered shows no error.
        let attempts = info["llm"]["attempts"].as_array().filter(|_| tone != "good").into_iter().flatten();
        let task = record["task"]["name"].as_str().map(|name| format!("task {name}"));
        let asked = [
            code,
            attempts.rev().find_map(|attempt| attempt["error"]["message"].as_str()).unwrap_or_default(),
            approved,
            text(&http["operation"]),
            text(&http["a2a"]["method"]),
            text(&info["llm"]["model"]["requested"]),
            text(&info["mcp"]["method"]),
            text(&info["mcp"]["name"]),
            tokens.as_deref().unwrap_or_default(),
            cost.as_deref().unwrap_or_default(),
            task.as_deref().unwrap_or_default(),
        ];
        let key = (record["key"]["isAPIKey"] == true).then(|| text(&record["key"]["name"]));
        let agent = text(&http["request"]["userAgent"]);
        let program = if agent.is_empty() { String::new() } else { words::program(agent) };
        let service = Some(text(&common["serviceRef"]["name"])).filter(|name| !name.is_empty());
        let is_today = ended.timestamp() / DAY_SECONDS == now_unix / DAY_SECONDS;
        Some(Self {
            id: id.to_owned(),
            time: ended.format(if is_today { "%H:%M:%S" } else { "%b %-d %H:%M:%S" }).to_string(),
            ended: ended.format("%FT%TZ").to_string(),
            tone,
            status: status.map_or_else(|| "none".to_owned(), |status| status.to_string()),
            method: cut(text(&http["request"]["method"]), 20),
            path: cut(text(&http["request"]["path"]), 160),
            detail: joined(&asked),
            shadow: match text(&record["shadow"][0]["result"]) {
                "" => "",
                _ if record["shadow"][0]["reason"]["type"] == "APPROVAL_REQUIRED" => "would need approval",
                "DENIED" => "would be denied",
                "ALLOWED" => "would be allowed",
                "MODIFIED" => "would be changed",
                _ => "shadow undecided",
            },
            service: cut(service.map_or(text(&record["host"]), words::service), 100),
            user: text(&common["userRef"]["name"]).to_owned(),
            key: key.unwrap_or_default().to_owned(),
            client: joined(&[
                &key.map(|name| format!("key {name}")).unwrap_or_default(),
                text(&record["clientAddress"]),
                &program,
            ]),
            duration: why::call::duration((ended - started).num_microseconds().unwrap_or_default().unsigned_abs()),
        })
    }
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn joined(texts: &[&str]) -> String {
    texts.iter().filter(|text| !text.is_empty()).map(|text| cut(text, 60)).collect::<Vec<_>>().join(" · ")
}
