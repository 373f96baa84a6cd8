//! `propose exceptions`: prints a Service with exceptions for the mismatches that shadow mode has recorded.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Context;
use clap::{Subcommand, builder::NonEmptyStringValueParser};
use octelium_api::{
    Kind, Object,
    control::{AccessLogFilter, ReadAccessLogRequest},
    core::service::spec::config::{
        Type,
        http::{OpenApi, open_api::Exception},
    },
    openapi::{EXCEPTION_FIELDS_MAX, EXCEPTIONS_MAX, is_field},
};
use octelium_files::count;
use serde_json::Value;

use super::logs::{PAGE_RECORDS, PERIOD_TAIL, RECORDED_WITHIN};
use crate::{
    kinds, names, output,
    period::{self, Moment},
    portable,
    session::Cluster,
    targets,
};

/// Requests without an operation that are named.
const UNKNOWN_SHOWN: usize = 5;

/// The subcommand.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Print a Service with exceptions for the requests that its document would refuse and its upstream has accepted
    Exceptions {
        /// The name of the Service
        #[arg(value_parser = targets::service_name)]
        service: String,
        /// Read the records since then: a duration such as `5m` or `14d`, a date in UTC, or an RFC 3339 time
        #[arg(long, value_name = "TIME", default_value = "7d", value_parser = period::since)]
        since: Moment,
        /// Only requests from this User
        #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
        user: Option<String>,
        /// Also end shadow mode in the printed Service
        #[arg(long)]
        enforce: bool,
    },
}

/// What the records say.
#[derive(Default)]
struct Findings {
    /// By operation and field.
    fields: BTreeMap<(String, String), Evidence>,
    /// The methods and paths of requests without an operation.
    unknown: BTreeSet<String>,
    /// Requests that the upstream hasn't accepted either.
    refused: usize,
    /// Requests for which no exception can be named.
    unexplained: usize,
}

#[derive(Default)]
struct Evidence {
    problem: String,
    requests: usize,
    users: BTreeSet<String>,
}

/// Runs the subcommand. It changes nothing.
///
/// # Errors
/// If there is no such Service, it has no document, or the cluster refuses.
pub(crate) async fn run(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<()> {
    let Command::Exceptions { service, since, user, enforce } = &arguments.command;
    let mut service = names::get(cluster, Kind::Service, &kinds::full_name(Kind::Service, service)).await?;
    let name = service.name().to_owned();
    let block = block_of(&mut service).with_context(|| format!("Service {name} has no `http.openapi`"))?;
    let (since_milliseconds, since) = period::fields(Some(*since));
    let user = user.as_deref().unwrap_or_default().to_lowercase();
    let filter = AccessLogFilter { service: name, user, shadow: true, since_milliseconds, since, ..Default::default() };
    let findings = read(cluster, filter).await?;
    let added = findings.propose(&mut block.exceptions);
    findings.report(block.allow_unknown);
    output::note(&match added {
        0 if block.is_shadow => "no new exception is proposed".to_owned(),
        0 => "no new exception is proposed; mismatches are recorded only with `http.openapi.isShadow`".to_owned(),
        _ => format!(
            "{} would no longer be checked; remove what a caller shouldn't have sent, and apply the Service",
            count(added, "field")
        ),
    });
    block.is_shadow &= !enforce;
    Ok(output::result(&portable::yaml(&service))?)
}

fn block_of(service: &mut Object) -> Option<&mut OpenApi> {
    let Object::Service(service) = service else { return None };
    let Some(Type::Http(http)) = &mut service.spec.as_mut()?.config.as_mut()?.r#type else { return None };
    http.openapi.as_mut()
}

async fn read(cluster: &mut Cluster, filter: AccessLogFilter) -> anyhow::Result<Findings> {
    // The last request may not be recorded yet.
    tokio::time::sleep(RECORDED_WITHIN).await;
    let mut request = ReadAccessLogRequest { filter: Some(filter), limit: PAGE_RECORDS as u32, ..Default::default() };
    let (mut findings, mut records, mut warnings, mut end) = (Findings::default(), 0, BTreeSet::new(), None);
    let covered = loop {
        let page = cluster.control(async |control| control.read_access_log(request.clone()).await).await?;
        let (since, until) = page.since.zip(page.until).context("this node runs an older version: upgrade it")?;
        let until = *end.get_or_insert(until);
        for record in &page.records {
            findings.add(&serde_json::from_str(record)?);
        }
        records += page.records.len();
        warnings.extend(page.warnings);
        request.cursor = page.cursor;
        if request.cursor.is_empty() || records >= PERIOD_TAIL {
            break period::text(since, until);
        }
    };
    warnings.iter().for_each(|warning| output::warning(warning));
    output::note(&format!("read {} of shadow mode {covered}", count(records, "record")));
    if !request.cursor.is_empty() {
        output::warning("older records weren't read; apply these exceptions, stay in shadow mode, and ask again later");
    }
    Ok(findings)
}

fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

impl Findings {
    fn add(&mut self, record: &Value) {
        let Some(finding) = items(&record["shadow"]).find(|finding| finding["type"] == "OPENAPI") else { return };
        let http = &record["entry"]["info"]["http"];
        // Other redirects may lead to a log-in.
        if !matches!(http["response"]["code"].as_u64(), Some(101 | 200..300 | 304)) {
            self.refused += 1;
            return;
        }
        let operation = text(&finding["name"]);
        if operation.is_empty() {
            let uri = text(&http["request"]["uri"]);
            self.unknown.insert(format!(
                "{} {}",
                text(&http["request"]["method"]),
                uri.split('?').next().unwrap_or_default()
            ));
            return;
        }
        // As the ID of an operation, `*` would stand for all.
        let is_usable = |mismatch: &&Value| operation != "*" && mismatch["field"].as_str().is_some_and(is_field);
        let mismatches: Vec<_> = items(&finding["mismatches"]).filter(is_usable).collect();
        self.unexplained += usize::from(mismatches.is_empty());
        for mismatch in mismatches {
            let evidence = self.fields.entry((operation.clone(), text(&mismatch["field"]))).or_default();
            evidence.problem = text(&mismatch["problem"]);
            evidence.requests += 1;
            evidence.users.insert(text(&record["entry"]["common"]["userRef"]["name"]));
        }
    }

    /// Adds the fields that are new, the most frequent first, and prints the evidence. Returns how many they are.
    fn propose(&self, exceptions: &mut Vec<Exception>) -> usize {
        let mut all: Vec<_> = self.fields.iter().collect();
        all.sort_by_key(|(_, evidence)| std::cmp::Reverse(evidence.requests));
        let (mut added, mut left_out) = (0, 0);
        for ((operation, field), Evidence { problem, requests, users }) in all {
            let has_it = |known: &Exception| {
                (known.operation == *operation || known.operation == "*") && known.fields.contains(field)
            };
            if exceptions.iter().any(has_it) {
                continue;
            }
            match exceptions.iter().position(|known| known.operation == *operation) {
                Some(at) if exceptions[at].fields.len() < EXCEPTION_FIELDS_MAX => {
                    exceptions[at].fields.push(field.clone())
                }
                None if exceptions.len() < EXCEPTIONS_MAX => {
                    exceptions.push(Exception { operation: operation.clone(), fields: vec![field.clone()] });
                }
                _ => {
                    left_out += 1;
                    continue;
                }
            }
            added += 1;
            let (requests, users) = (count(*requests, "request"), count(users.len(), "User"));
            output::note(&format!("{operation}: `{field}` {problem} ({requests}, {users})"));
            if field == "body" {
                output::warning(&format!("{operation}: with the exception `body`, nothing in its bodies is checked"));
            }
        }
        if left_out > 0 {
            output::warning(&format!("there is no room for {}; use `*` for many names", count(left_out, "more field")));
        }
        added
    }

    /// Prints what the exceptions don't cover.
    fn report(&self, allows_unknown: bool) {
        if self.refused > 0 {
            output::note(&format!(
                "left out {} that the upstream didn't accept either",
                count(self.refused, "request")
            ));
        }
        if self.unexplained > 0 {
            let requests = count(self.unexplained, "request");
            output::warning(&format!(
                "no exception can be named for {requests}; `logs --shadow -o json` has the causes"
            ));
        }
        if !self.unknown.is_empty() && !allows_unknown {
            let shown: Vec<_> = self.unknown.iter().take(UNKNOWN_SHOWN).map(String::as_str).collect();
            output::warning(&format!(
                "the document has no operation for {}, such as {}; add that to it, or set `allowUnknown`",
                count(self.unknown.len(), "accepted path"),
                shown.join(", ")
            ));
        }
    }
}
