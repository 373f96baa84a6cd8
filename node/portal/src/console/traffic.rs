//! The newest access records of all nodes.

use std::cmp::Reverse;

use askama::Template;
use chrono::{DateTime, SecondsFormat, Utc};
use octelium_api::control::{AccessLogFilter, ReadAccessLogRequest};
use serde_json::Value;

use super::{
    Console, Outcome, api, call, chart,
    lists::{Pager, ROWS},
    text::cut,
};
use crate::words;

const UPDATE_SECONDS: u32 = 3;
const OUTCOMES: [(&str, &str); 4] =
    [("", "All outcomes"), ("denied", "Denied"), ("failed", "Limited or failed"), ("shadow", "Caught by a shadow")];

#[derive(Template)]
#[template(path = "console/traffic.html")]
struct Traffic {
    search: String,
    service: String,
    user: String,
    /// Values, labels, and whether one is chosen.
    outcomes: [(&'static str, &'static str, bool); 4],
    is_filtered: bool,
    rows: Vec<Row>,
    pager: Pager,
}

struct Row {
    id: String,
    /// Empty if the visitor may not ask why.
    link: String,
    ended: DateTime<Utc>,
    time: String,
    tone: &'static str,
    status: String,
    method: String,
    path: String,
    /// The error code, a provider's message, whether it was approved, the operation, model or tool, and a model's tokens and cost.
    detail: String,
    shadow: &'static str,
    service: String,
    user: String,
    client: String,
    duration: String,
}

pub async fn show(console: &Console) -> Outcome {
    let [search, service, user, outcome, before] =
        ["q", "service", "user", "outcome", "before"].map(|name| console.parameter(name));
    let filter = AccessLogFilter {
        service: service.clone(),
        user: user.clone(),
        denied: outcome == "denied",
        failed: outcome == "failed",
        shadow: outcome == "shadow",
        ..Default::default()
    };
    let request = ReadAccessLogRequest {
        filter: Some(filter),
        newest: ROWS + 1,
        text: search.clone(),
        before: before.parse().ok(),
        ..Default::default()
    };
    let answer = console.call(api::READ_ACCESS_LOG, request).await?;
    answer.warnings.into_iter().for_each(|warning| console.warn(warning));
    let may_ask = console.surroundings.has("/console/why");
    let records = answer.pages.iter().flat_map(|page| &page.records);
    let mut rows: Vec<_> =
        records.filter_map(|record| Row::of(&serde_json::from_str::<Value>(record).ok()?, may_ask)).collect();
    rows.sort_by_key(|row| Reverse(row.ended));
    let has_more = rows.len() > ROWS as usize || answer.pages.iter().any(|page| page.has_gap);
    rows.truncate(ROWS as usize);
    let older = rows.last().filter(|_| has_more).map(|row| row.ended.to_rfc3339_opts(SecondsFormat::Micros, true));
    let page = Traffic {
        is_filtered: [&search, &service, &user, &outcome, &before].iter().any(|value| !value.is_empty()),
        outcomes: OUTCOMES.map(|(value, label)| (value, label, value == outcome)),
        pager: Pager::backwards(console, "Times are UTC.", &older.unwrap_or_default()),
        service: words::service(&service).to_owned(),
        search,
        user,
        rows,
    };
    Ok(console.page_every(if before.is_empty() { UPDATE_SECONDS } else { 0 }, "Traffic", &page))
}

impl Row {
    fn of(record: &Value, may_ask: bool) -> Option<Self> {
        let (common, info) = (&record["entry"]["common"], &record["entry"]["info"]);
        let http = ["llm", "mcp", "grpc"].iter().find_map(|mode| info[*mode].get("http")).unwrap_or(&info["http"]);
        let time = |name: &str| text(&common[name]).parse::<DateTime<Utc>>().ok();
        let (started, ended, id) = (time("startedAt")?, time("endedAt")?, text(&record["metadata"]["id"]));
        let (status, code) = (http["response"]["code"].as_u64(), text(&record["error"]["code"]));
        let tone = match status.unwrap_or_default() {
            500.. => "bad",
            _ if common["status"] == "DENIED" || !code.is_empty() => "warn",
            400.. if info["llm"].is_object() => "warn",
            1..400 if record["grpcStatus"].is_null() => "good",
            _ => "",
        };
        let approved = if common["reason"]["type"] == "APPROVED" { "approved" } else { "" };
        let tokens =
            info["llm"]["usage"]["totalTokens"].as_u64().map(|count| format!("{} tokens", words::number(count)));
        let cost = info["llm"]["cost"].as_u64().map(words::dollars);
        // A call that a later attempt has answered shows no error.
        let attempts = info["llm"]["attempts"].as_array().filter(|_| tone != "good").into_iter().flatten();
        let asked = [
            code,
            attempts.rev().find_map(|attempt| attempt["error"]["message"].as_str()).unwrap_or_default(),
            approved,
            text(&http["operation"]),
            text(&info["llm"]["model"]["requested"]),
            text(&info["mcp"]["method"]),
            text(&info["mcp"]["name"]),
            tokens.as_deref().unwrap_or_default(),
            cost.as_deref().unwrap_or_default(),
        ];
        let agent = text(&http["request"]["userAgent"]);
        let program = if agent.is_empty() { String::new() } else { words::program(agent) };
        let service = Some(text(&common["serviceRef"]["name"])).filter(|name| !name.is_empty());
        Some(Self {
            link: if may_ask { call::link(id) } else { String::new() },
            id: id.to_owned(),
            time: ended.format("%H:%M:%S").to_string(),
            ended,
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
            client: joined(&[text(&record["clientAddress"]), &program]),
            duration: chart::micros((ended - started).num_microseconds().unwrap_or_default().unsigned_abs()),
        })
    }
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn joined(texts: &[&str]) -> String {
    texts.iter().filter(|text| !text.is_empty()).map(|text| cut(text, 60)).collect::<Vec<_>>().join(" · ")
}
