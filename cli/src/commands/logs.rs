//! `logs`: the recent access records of all nodes.

use std::{
    collections::BTreeMap,
    time::{Duration, SystemTime},
};

use clap::{ValueEnum, builder::NonEmptyStringValueParser};
use octelium_api::control::{AccessLogFilter, ReadAccessLogRequest};
use prost_types::Timestamp;
use serde_json::Value;

use super::{usage, why};
use crate::{
    UsageError, output, rpc,
    session::Cluster,
    targets::{self, Namespace},
    time,
};

/// A worker holds a record for up to 100 ms, and people ask right after their request.
const RECORDED_WITHIN: Duration = Duration::from_millis(150);
const POLL_EVERY: Duration = Duration::from_secs(1);
/// The rings whose positions are kept. Each start of a node makes one.
const RINGS_MAX: usize = 900;

/// Which records, and in which form.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// Keep printing new records until you press Ctrl-C
    #[arg(short, long)]
    pub follow: bool,
    #[command(flatten)]
    filter: Filter,
    /// Only the record with this decision ID
    #[arg(long, value_name = "ID", value_parser = why::decision_id)]
    decision: Option<String>,
    /// Start with the last N records instead of all that the nodes keep
    #[arg(long, value_name = "N")]
    tail: Option<usize>,
    /// Print the records in this format
    #[arg(short, long, visible_alias = "output", value_enum, value_name = "FORMAT")]
    out: Option<Form>,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Form {
    /// Complete records, one per line
    Json,
}

/// The flags that select records, for `top` too.
#[derive(Debug, clap::Args)]
pub struct Filter {
    /// Same as --service
    #[arg(value_name = "SERVICE", conflicts_with = "service", value_parser = targets::service_name)]
    target: Option<String>,
    /// Only requests to this Service. Use `default.octelium-api` for calls to the control API
    #[arg(long, value_name = "NAME", value_parser = targets::service_name)]
    service: Option<String>,
    #[command(flatten)]
    namespace: Namespace,
    /// Only requests from this User
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    user: Option<String>,
    /// Only requests that were not authenticated or not allowed
    #[arg(long, conflicts_with = "failed")]
    denied: bool,
    /// Only allowed requests that a limit or plugin rejected, or whose upstream failed. Includes a provider's 4xx and retried calls
    #[arg(long)]
    failed: bool,
    /// Only requests that a shadow rule, limit, budget, guard or OpenAPI document would have changed
    #[arg(long)]
    shadow: bool,
    /// Only requests that finished within this time, such as `30s` or `5m`
    #[arg(long, value_name = "DURATION", value_parser = time::parse_span)]
    since: Option<Duration>,
}

impl Filter {
    /// The filter as the API takes it.
    ///
    /// # Errors
    /// If `--namespace` is given without a Service, or the Service is in another Namespace.
    pub fn message(&self) -> Result<AccessLogFilter, UsageError> {
        let service = match (self.service.as_ref().or(self.target.as_ref()), &self.namespace.name) {
            (Some(service), Some(_)) => self.namespace.service(service)?,
            (None, Some(_)) => return Err(UsageError("--namespace needs the name of a Service".into())),
            (service, None) => service.cloned().unwrap_or_default(),
        };
        let (service, user) = (service.to_lowercase(), self.user.as_deref().unwrap_or_default().to_lowercase());
        let since_milliseconds = self.since.map_or(0, |since| since.as_millis().try_into().unwrap_or(u64::MAX));
        Ok(AccessLogFilter {
            service,
            user,
            denied: self.denied,
            failed: self.failed,
            shadow: self.shadow,
            since_milliseconds,
            decision: String::new(),
        })
    }
}

/// Prints them.
///
/// # Errors
/// If the server refuses, or can't be reached at first.
pub async fn run(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<()> {
    tokio::select! {
        printed = Box::pin(print(cluster, arguments)) => printed,
        interrupted = tokio::signal::ctrl_c(), if arguments.follow => Ok(interrupted?),
    }
}

async fn print(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<()> {
    let filter =
        AccessLogFilter { decision: arguments.decision.clone().unwrap_or_default(), ..arguments.filter.message()? };
    let request = ReadAccessLogRequest { filter: Some(filter), ..Default::default() };
    let mut reader = Reader { request, form: arguments.out, lines: Vec::new(), warnings: Vec::new() };
    tokio::time::sleep(RECORDED_WITHIN).await;
    reader.catch_up(cluster).await?;
    if reader.lines.is_empty() && !arguments.follow {
        output::note(match arguments.decision {
            Some(_) => "no recent record matches: it may have left its node's ring, or its request hasn't ended",
            None => "no recent record matches",
        });
    }
    let mut tail = arguments.tail;
    while output::part(&output::any(&reader.take(tail.take())))? && arguments.follow {
        // Polling has each read authorized anew, and any node can answer the next one.
        tokio::time::sleep(POLL_EVERY).await;
        // Positions say what is new from here on, however long a node was away.
        reader.request.filter.get_or_insert_default().since_milliseconds = 0;
        match reader.catch_up(cluster).await {
            Err(error) if is_transient(&error) => reader.warn(vec![format!("{error:#}; trying again")]),
            done => done?,
        }
    }
    Ok(())
}

/// Whether the same call may succeed later, as after a node's restart.
pub fn is_transient(error: &anyhow::Error) -> bool {
    error.downcast_ref::<rpc::Error>().is_some_and(|error| !error.is_settled())
}

struct Reader {
    request: ReadAccessLogRequest,
    form: Option<Form>,
    /// What isn't printed yet, each line with the end of its request.
    lines: Vec<(Option<SystemTime>, String)>,
    warnings: Vec<String>,
}

impl Reader {
    /// Reads up to what each node has now. A busy node never runs out of newer records.
    async fn catch_up(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        let (mut ends, mut has_gap) = (BTreeMap::new(), false);
        loop {
            let mut read = cluster.control(async |control| control.read_access_log(self.request.clone()).await).await?;
            if self.request.positions.len() > RINGS_MAX {
                self.request.positions.clear();
            }
            let mut has_more = false;
            for page in read.pages {
                self.request.positions.insert(page.ring, page.next);
                has_more |= page.next < *ends.entry(page.ring).or_insert(page.end);
                has_gap |= page.has_gap;
                for text in page.records {
                    let record: Value = serde_json::from_str(&text)?;
                    let shown =
                        if self.form.is_some() { format!("{}\n", output::plain_json(&text)) } else { line(&record) };
                    self.lines.push((moment(&record, "endedAt"), shown));
                }
            }
            if !has_more {
                read.warnings.extend(has_gap.then(|| "records are missing: a node overwrote them too soon".to_owned()));
                self.warn(read.warnings);
                return Ok(());
            }
        }
    }

    /// Prints the warnings that are new.
    fn warn(&mut self, warnings: Vec<String>) {
        warnings.iter().filter(|warning| !self.warnings.contains(warning)).for_each(|warning| output::warning(warning));
        self.warnings = warnings;
    }

    /// The lines in the order of their times: all, or the last `tail`.
    fn take(&mut self, tail: Option<usize>) -> String {
        self.lines.sort_by_key(|(ended, _)| *ended);
        let skipped = tail.map_or(0, |tail| self.lines.len().saturating_sub(tail));
        self.lines.drain(..).skip(skipped).map(|(_, line)| line).collect()
    }
}

fn moment(record: &Value, member: &str) -> Option<SystemTime> {
    record["entry"]["common"][member].as_str()?.parse::<Timestamp>().ok()?.try_into().ok()
}

/// Time, decision, status, duration, Service, User, request, and what went wrong.
fn line(record: &Value) -> String {
    let (common, info) = (&record["entry"]["common"], &record["entry"]["info"]);
    let http =
        info.get("http").or(info["llm"].get("http")).or(info["mcp"].get("http")).unwrap_or(&info["grpc"]["http"]);
    let text = |value: &Value| value.as_str().unwrap_or("-").to_owned();
    let times = moment(record, "endedAt").zip(moment(record, "startedAt"));
    let took = times.and_then(|(ended, started)| ended.duration_since(started).ok()).unwrap_or_default();
    let mut cells = vec![
        text(&common["endedAt"]),
        format!("{:7}", text(&common["status"])),
        http["response"]["code"].as_u64().map_or_else(|| "---".to_owned(), |code| code.to_string()),
        format!("{:>7}", time::latency(took)),
        text(common["serviceRef"].get("name").unwrap_or(&record["host"])),
        text(&common["userRef"]["name"]),
        format!("{} {}", text(&http["request"]["method"]), text(&http["request"]["uri"])),
    ];
    cells.extend(http.get("operation").map(text));
    cells.extend(http.get("mcpService").map(|service| format!("by a tool of {}", text(service))));
    cells.extend(["method", "name"].into_iter().filter_map(|member| info["mcp"].get(member)).map(text));
    let (llm, usage) = (&info["llm"], &info["llm"]["usage"]);
    cells.extend(llm["model"].get("requested").map(text));
    cells.extend(usage.is_object().then(|| format!("{}+{} tokens", usage["inputTokens"], usage["outputTokens"])));
    cells.extend(llm["cost"].as_u64().map(|cost| format!("${}", usage::dollars(cost))));
    cells.extend(record.get("grpcStatus").map(|status| format!("grpc-status {status}")));
    cells.extend(record.get("error").map(|error| format!("{}: {}", text(&error["code"]), text(&error["cause"]))));
    cells.extend(llm["attempts"].as_array().into_iter().flatten().filter_map(failed_attempt));
    if common["reason"]["type"] == "APPROVED" {
        cells.push(format!("approved by {}", text(&record["approval"]["approvers"])));
    }
    if let Some(rule) = common["reason"]["details"].get("policyMatch").filter(|_| common["status"] == "DENIED") {
        let names = [&rule["policy"]["policyRef"]["name"], &rule["inlinePolicy"]["name"], &rule["ruleName"]];
        cells.push(
            names.into_iter().filter_map(Value::as_str).filter(|name| !name.is_empty()).collect::<Vec<_>>().join("/"),
        );
    }
    cells.extend(record["shadow"].as_array().into_iter().flatten().map(shadow));
    output::line(&cells)
}

/// How a provider has failed, as in `[openai 400: Unknown parameter: 'quality'.]`.
fn failed_attempt(attempt: &Value) -> Option<String> {
    let error = &attempt["error"];
    let words = [&error["message"], &error["code"], &error["type"], &attempt["detail"], &attempt["cause"]];
    let words = words.into_iter().find_map(Value::as_str)?;
    let status = attempt["status"].as_u64().filter(|status| *status > 0).map(|status| format!(" {status}"));
    Some(format!("[{}{}: {words}]", attempt["config"].as_str().unwrap_or("-"), status.unwrap_or_default()))
}

/// What a shadow would have done, as in `[shadow RULE no-deletes: DENIED]`.
fn shadow(finding: &Value) -> String {
    let [kind, name, result] = ["type", "name", "result"].map(|member| finding[member].as_str().unwrap_or("-"));
    let result = finding["reason"]["type"].as_str().filter(|reason| *reason == "APPROVAL_REQUIRED").unwrap_or(result);
    format!("[shadow {kind} {name}: {result}]")
}
