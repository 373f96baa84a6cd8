//! `logs`: searches and follows the access records of all nodes.

use std::{
    collections::{BTreeMap, HashSet},
    time::{Duration, SystemTime},
};

use clap::{ValueEnum, builder::NonEmptyStringValueParser};
use octelium_api::{
    control::{AccessLogFilter, ReadAccessLogRequest, ReadAccessLogResponse, Whose, access_log_filter::View},
    source::Source,
};
use prost_types::Timestamp;
use serde_json::Value;

use super::{usage, why};
use crate::{
    UsageError,
    keys::given_names,
    output,
    period::{self, Moment},
    rpc,
    session::Cluster,
    targets::{self, Namespace},
    time,
};

/// A worker holds a record for up to 100 ms, and people ask right after their request.
pub(super) const RECORDED_WITHIN: Duration = Duration::from_millis(150);
const POLL_EVERY: Duration = Duration::from_secs(1);
/// One's own new records are found by a search, which costs more than reading on from a position.
const SEARCH_EVERY: Duration = Duration::from_secs(2);
/// Each of those searches overlaps the one before, because nodes record late and their clocks differ.
const OVERLAP_SECONDS: i64 = 30;
/// The rings whose positions are kept. Each start of a node makes one.
const RINGS_MAX: usize = 900;
/// How many records are printed without `--tail`, without and with `--since`. They come newest first, so all are held in memory.
const TAIL: usize = 10_000;
pub(super) const PERIOD_TAIL: usize = 100_000;
pub(super) const PAGE_RECORDS: usize = 1000;
/// For a filter that an older node lacks.
pub const TOO_OLD: &str = "this node runs an older version, which can't select records by address, key, team, model, task, date, content, --until, \
                           --mine or --all: upgrade it, or ask another";

/// Which records, and in which form.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// Keep printing new records until you press Ctrl-C
    #[arg(short, long, conflicts_with_all = ["until", "content", "cursor"])]
    pub follow: bool,
    #[command(flatten)]
    filter: Filter,
    /// Only the record with this ID, the gateway's or the provider's
    #[arg(long, value_name = "ID", value_parser = why::decision_id)]
    decision: Option<String>,
    /// Only calls whose recorded prompt or answer contains this text
    #[arg(long, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
    content: Option<String>,
    /// Go on with the older records of a search that has printed this cursor
    #[arg(long)]
    cursor: Option<String>,
    /// Print the last N records [default: 10000, or 100000 with --since]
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
    /// Only your own requests, without rules and upstreams. This needs no permission
    #[arg(long, conflicts_with_all = ["user", "shadow"])]
    mine: bool,
    /// Only requests from this User, by name or email address. The User may have been deleted
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    user: Option<String>,
    /// Only requests that were made for this team, such as the calls that it pays for, and those to its Services
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    team: Option<String>,
    /// Only requests with this key or other Credential, and those of its tasks. It may have been deleted
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    key: Option<String>,
    /// Only calls to this model. `*` stands for any text
    #[arg(long, value_name = "PATTERN", value_parser = NonEmptyStringValueParser::new())]
    model: Option<String>,
    /// Only requests of the tasks with this name or ID, and of the tasks that those have started
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    task: Option<String>,
    /// Include allowed calls of the control API, and the pages and assets of the portal and console
    #[arg(long)]
    all: bool,
    /// Only requests that were not authenticated or not allowed
    #[arg(long, conflicts_with = "failed")]
    denied: bool,
    /// Only requests that a limit or plugin rejected, or that failed, each with its ID. Includes a provider's 4xx and retried calls
    #[arg(long)]
    failed: bool,
    /// Only requests that a shadow rule, limit, budget, guard or OpenAPI document would have changed
    #[arg(long)]
    shadow: bool,
    /// Only requests that finished since then: a duration such as `5m` or `14d`, a date in UTC, or an RFC 3339 time
    #[arg(long, value_name = "TIME", value_parser = period::since)]
    since: Option<Moment>,
    /// Only requests that finished before then. A date includes that day
    #[arg(long, value_name = "TIME", value_parser = period::until)]
    pub until: Option<Moment>,
}

impl Filter {
    /// Whether a node of 0.4.0 lacks it.
    pub fn is_new(&self) -> bool {
        let has_new_period = self.until.is_some() || matches!(self.since, Some(Moment::At(_)));
        has_new_period
            || self.all
            || self.mine
            || self.key.is_some()
            || self.team.is_some()
            || self.model.is_some()
            || self.task.is_some()
            || self.user.as_ref().is_some_and(|user| user.contains('@'))
    }

    /// The filter as the API takes it.
    ///
    /// # Errors
    /// If `--namespace` is given without a Service, the Service is in another Namespace, or the period is empty.
    pub fn message(&self, is_for_person: bool) -> Result<AccessLogFilter, UsageError> {
        let service = match (self.service.as_ref().or(self.target.as_ref()), &self.namespace.name) {
            (Some(service), Some(_)) => self.namespace.service(service)?,
            (None, Some(_)) => return Err(UsageError("--namespace needs the name of a Service".into())),
            (service, None) => service.cloned().unwrap_or_default(),
        };
        let (service, user) = (service.to_lowercase(), self.user.as_deref().unwrap_or_default().to_lowercase());
        period::check(self.since, self.until, SystemTime::now())?;
        let (since_milliseconds, since) = period::fields(self.since);
        let (until_milliseconds, until) = period::fields(self.until);
        Ok(AccessLogFilter {
            service,
            user,
            denied: self.denied,
            failed: self.failed,
            shadow: self.shadow,
            since_milliseconds,
            since,
            until_milliseconds,
            until,
            key: self.key.as_deref().unwrap_or_default().to_lowercase(),
            team: self.team.as_deref().unwrap_or_default().to_lowercase(),
            model: self.model.clone().unwrap_or_default(),
            task: self.task.clone().unwrap_or_default(),
            whose: whose(self.mine, is_for_person).into(),
            view: if self.all { View::All } else { View::Traffic }.into(),
            ..AccessLogFilter::default()
        })
    }

    /// The same, with the stored name of a key that the caller calls otherwise.
    pub(super) async fn resolved(&self, cluster: &mut Cluster, is_for_person: bool) -> anyhow::Result<AccessLogFilter> {
        let filter = self.message(is_for_person)?;
        let key = Box::pin(given_names::stored(cluster, self.key.as_deref().unwrap_or_default())).await?;
        Ok(AccessLogFilter { key: key.to_lowercase(), ..filter })
    }
}

/// A lead reads her own requests beside her teams'. A script that bills a team must get only the team's.
pub(super) fn whose(mine: bool, is_for_person: bool) -> Whose {
    match (mine, is_for_person) {
        (true, _) => Whose::Own,
        (false, true) => Whose::Visible,
        (false, false) => Whose::Unset,
    }
}

/// Prints them.
///
/// # Errors
/// If the server refuses, or can't be reached at first.
pub(crate) async fn run(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<()> {
    tokio::select! {
        printed = Box::pin(print(cluster, arguments)) => printed,
        interrupted = tokio::signal::ctrl_c(), if arguments.follow => Ok(interrupted?),
    }
}

async fn print(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<()> {
    let filter = AccessLogFilter {
        decision: arguments.decision.clone().unwrap_or_default(),
        content: arguments.content.clone().unwrap_or_default(),
        ..arguments.filter.resolved(cluster, arguments.out.is_none()).await?
    };
    let mut reader = Reader {
        shows_ids: filter.failed || arguments.content.is_some(),
        request: ReadAccessLogRequest { filter: Some(filter), ..Default::default() },
        form: arguments.out,
        found: HashSet::new(),
        searched: None,
        lines: Vec::new(),
        warnings: Vec::new(),
    };
    tokio::time::sleep(RECORDED_WITHIN).await;
    let searched = reader.search(cluster, arguments).await;
    let is_too_old =
        searched.as_ref().is_err_and(is_unknown_field) && reader.lines.is_empty() && arguments.cursor.is_none();
    let searched = if is_too_old { None } else { searched? };
    let notes = match searched {
        Some(notes) => notes,
        None => {
            anyhow::ensure!(!arguments.filter.is_new() && arguments.content.is_none(), TOO_OLD);
            let filter = reader.request.filter.get_or_insert_default();
            filter.view = 0;
            filter.whose = 0;
            reader.catch_up(cluster).await?;
            vec!["this node runs an older version, which reads only the recent records in memory".to_owned()]
        }
    };
    let mut tail = arguments.tail;
    while output::part(&output::any(&reader.take(tail.take())))? {
        if !arguments.follow {
            notes.iter().for_each(|note| output::note(note));
            break;
        }
        // Polling has each read authorized anew, and any node can answer the next one.
        tokio::time::sleep(if reader.searched.is_some() { SEARCH_EVERY } else { POLL_EVERY }).await;
        // Positions say what is new from here on, however long a node was away.
        reader.request.filter.get_or_insert_default().since_milliseconds = 0;
        let caught_up = match reader.searched {
            Some(searched) => reader.search_again(cluster, searched).await,
            None => reader.catch_up(cluster).await,
        };
        match caught_up {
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

/// Whether an older node has refused a field of the request. Only its text says so.
pub fn is_unknown_field(error: &anyhow::Error) -> bool {
    format!("{error:#}").contains("this server does not know")
}

/// One page. A node of 0.6.0 doesn't know [`Whose::Visible`], and is asked for what it shows by Policies and roles.
pub(super) async fn read(
    cluster: &mut Cluster,
    request: &ReadAccessLogRequest,
) -> anyhow::Result<ReadAccessLogResponse> {
    let page = cluster.control(async |control| control.read_access_log(request.clone()).await).await;
    let is_for_all_visible = request.filter.as_ref().is_some_and(|filter| filter.whose() == Whose::Visible);
    if !is_for_all_visible || !page.as_ref().is_err_and(is_unknown_field) {
        return page;
    }
    let mut request = request.clone();
    request.filter.get_or_insert_default().whose = 0;
    cluster.control(async |control| control.read_access_log(request.clone()).await).await
}

/// The period in which one's own records were searched, and need not be again.
#[derive(Clone, Copy)]
struct Searched {
    since: Timestamp,
    until: Timestamp,
}

struct Reader {
    request: ReadAccessLogRequest,
    form: Option<Form>,
    shows_ids: bool,
    /// The IDs that the search has found. A ring may have got one of them after its position was taken.
    found: HashSet<String>,
    /// Set if only the caller's own records are read. Those have no positions.
    searched: Option<Searched>,
    /// What isn't printed yet, each line with the end of its request.
    lines: Vec<(Option<SystemTime>, String)>,
    warnings: Vec<String>,
}

impl Reader {
    /// Reads the past from new to old, and notes where new records begin. Returns sentences about what it has covered, or `None`
    /// if the node is too old to search.
    async fn search(&mut self, cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<Option<Vec<String>>> {
        let wanted = arguments.tail.unwrap_or(if arguments.filter.since.is_some() { PERIOD_TAIL } else { TAIL });
        let mut request =
            ReadAccessLogRequest { cursor: arguments.cursor.clone().unwrap_or_default(), ..self.request.clone() };
        let mut end = None;
        let (since, until, is_own) = loop {
            request.limit = wanted.saturating_sub(self.lines.len()).clamp(1, PAGE_RECORDS) as u32;
            let page = read(cluster, &request).await?;
            let Some((since, until)) = page.since.zip(page.until) else {
                anyhow::ensure!(request.cursor.is_empty(), TOO_OLD);
                return Ok(None);
            };
            if end.is_none() {
                self.request.positions = page.pages.iter().map(|page| (page.ring, page.next)).collect();
            }
            let until = *end.get_or_insert(until);
            for text in &page.records {
                let id = self.add(text)?;
                self.found.insert(id);
            }
            self.warn(page.warnings);
            request.cursor = page.cursor;
            if request.cursor.is_empty() || self.lines.len() >= wanted {
                break (since, until, page.is_own);
            }
        };
        self.searched = is_own.then_some(Searched { since, until });
        // The cursor would skip the one record that was read.
        if wanted == 0 {
            return Ok(Some(Vec::new()));
        }
        self.lines.reverse();
        let covered = period::text(since, until);
        let mut notes = vec![match self.lines.len() {
            0 if since == until => "the nodes keep no records of that period".to_owned(),
            0 => format!("no record matches {covered}"),
            count => format!("{} {covered}", octelium_files::count(count, "record")),
        }];
        if is_own && !arguments.filter.mine {
            notes.push("you see only your own calls".to_owned());
        }
        if !request.cursor.is_empty() {
            notes.push(format!("for older records, add --cursor {}", request.cursor));
        }
        let filter = request.filter.unwrap_or_default();
        let is_of_caller = !filter.user.is_empty() || !filter.key.is_empty();
        if is_of_caller && filter.service.is_empty() && filter.model.is_empty() && !arguments.filter.all {
            notes.push("this includes changes through the control API; --all adds its reads".to_owned());
        }
        Ok(Some(notes))
    }

    /// Adds a record's line, unless the search has found it before. Returns its ID.
    fn add(&mut self, text: &str) -> anyhow::Result<String> {
        let record: Value = serde_json::from_str(text)?;
        let id = record["metadata"]["id"].as_str().unwrap_or_default();
        if !self.found.contains(id) {
            let shown = match self.form {
                Some(Form::Json) => format!("{}\n", output::plain_json(text)),
                None => line(&record, self.shows_ids),
            };
            self.lines.push((moment(&record, "endedAt"), shown));
        }
        Ok(id.to_owned())
    }

    /// Reads up to what each node has now. A busy node never runs out of newer records.
    async fn catch_up(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        let (mut ends, mut has_gap) = (BTreeMap::new(), false);
        loop {
            let mut read = read(cluster, &self.request).await?;
            if self.request.positions.len() > RINGS_MAX {
                self.request.positions.clear();
            }
            let mut has_more = false;
            for page in read.pages {
                self.request.positions.insert(page.ring, page.next);
                has_more |= page.next < *ends.entry(page.ring).or_insert(page.end);
                has_gap |= page.has_gap;
                for text in page.records {
                    self.add(&text)?;
                }
            }
            if !has_more {
                read.warnings.extend(has_gap.then(|| "records are missing: a node overwrote them too soon".to_owned()));
                self.warn(read.warnings);
                return Ok(());
            }
        }
    }

    /// Adds the caller's own records that have ended since the last search.
    async fn search_again(&mut self, cluster: &mut Cluster, last: Searched) -> anyhow::Result<()> {
        let overlap = Timestamp { seconds: last.until.seconds - OVERLAP_SECONDS, nanos: 0 };
        let since = if overlap.seconds > last.since.seconds { overlap } else { last.since };
        let mut request = ReadAccessLogRequest { limit: PAGE_RECORDS as u32, ..self.request.clone() };
        request.filter.get_or_insert_default().since = Some(since);

        let mut until = None;
        let mut found = HashSet::new();
        loop {
            let page = read(cluster, &request).await?;
            until = until.or(page.until);
            for text in &page.records {
                let id = self.add(text)?;
                // If a later page fails, the next search must not add it again.
                self.found.insert(id.clone());
                found.insert(id);
            }
            let is_whole = page.warnings.is_empty();
            self.warn(page.warnings);
            request.cursor = page.cursor;
            if request.cursor.is_empty() {
                // A node that is missing now may show its records of this period again.
                if is_whole || self.found.len() > PERIOD_TAIL {
                    self.found = found;
                }
                self.searched = Some(Searched { since, until: until.unwrap_or(last.until) });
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
fn line(record: &Value, shows_id: bool) -> String {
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
        format!(
            "{} {}{}",
            text(&http["request"]["method"]),
            record["egress"].as_str().unwrap_or_default(),
            text(&http["request"]["uri"])
        ),
    ];
    let relation = if record["task"]["start"].is_object() { "starts" } else { "in" };
    cells.extend(record["task"].get("name").map(|name| format!("{relation} task {}", text(name))));
    cells.extend(http.get("operation").map(text));
    cells.extend(["method", "state"].into_iter().filter_map(|member| http["a2a"].get(member)).map(text));
    cells.extend(http["a2a"].get("errorCode").map(|code| format!("error {code}")));
    cells.extend(http.get("mcpService").map(|service| format!("by a tool of {}", text(service))));
    cells.extend(["method", "name"].into_iter().filter_map(|member| info["mcp"].get(member)).map(text));
    let (llm, usage) = (&info["llm"], &info["llm"]["usage"]);
    cells.extend(llm["model"].get("requested").map(text));
    cells.extend(usage.is_object().then(|| format!("{}+{} tokens", usage["inputTokens"], usage["outputTokens"])));
    cells.extend(llm["cost"].as_u64().map(|cost| format!("${}", usage::dollars(cost))));
    cells.extend(record.get("grpcStatus").map(|status| format!("grpc-status {status}")));
    cells.extend(record.get("error").map(|error| match error.get("cause") {
        Some(cause) => format!("{}: {}", text(&error["code"]), text(cause)),
        None => text(&error["code"]),
    }));
    cells.extend(llm["attempts"].as_array().into_iter().flatten().filter_map(failed_attempt));
    if common["reason"]["type"] == "APPROVED" {
        cells.push(format!("approved by {}", text(&record["approval"]["approvers"])));
    }
    if let Some(rule) = common["reason"]["details"].get("policyMatch").filter(|_| common["status"] == "DENIED") {
        let inline = &rule["inlinePolicy"]["name"];
        let source = Source::of_recorded("Service", inline.as_str().unwrap_or_default());
        // The rule of a field has that field's path in its name.
        let inline =
            if matches!(source, Source::Allow { .. } | Source::Requirement(_)) { &Value::Null } else { inline };
        let names = [&rule["policy"]["policyRef"]["name"], inline, &rule["ruleName"]];
        let names: Vec<_> = names.into_iter().filter_map(Value::as_str).filter(|name| !name.is_empty()).collect();
        cells.push(names.join("/"));
    }
    cells.extend(record["shadow"].as_array().into_iter().flatten().map(shadow));
    cells.extend((record["key"]["isAPIKey"] == true).then(|| format!("key {}", text(&record["key"]["name"]))));
    cells.extend(shows_id.then(|| text(&record["metadata"]["id"])));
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
