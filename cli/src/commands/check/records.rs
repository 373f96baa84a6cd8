//! `check records`: each node compares its files of access records with their digests.

use anyhow::{bail, ensure};
use octelium_api::control::{
    CheckRecordsRequest, RecordsCheck,
    records_check::{Files, Finding, State, finding::Type},
};
use prost_types::Timestamp;
use serde_json::{Value, json};
use tonic::Code;

use crate::{
    output::{self, Format, plain},
    rpc,
    session::Cluster,
    table,
};

#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// Print the result in this format
    #[arg(short, long, visible_alias = "output", value_enum, value_name = "FORMAT")]
    out: Option<Format>,
}

pub(crate) async fn run(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<()> {
    let nodes = match all_nodes(cluster).await {
        Err(error) if error.downcast_ref::<rpc::Error>().is_some_and(|error| error.code() == Code::Unimplemented) => {
            bail!("this node is too old to check records: upgrade all nodes")
        }
        nodes => nodes?,
    };

    output::result(&match arguments.out {
        Some(format) => output::document(&json!({ "nodes": nodes.iter().map(document).collect::<Value>() }), format)?,
        None => report(&nodes),
    })?;

    let count = |state| nodes.iter().filter(|node| node.state() == state).count();
    let keeping = nodes.len() - count(State::NotKept);
    let failed = count(State::Failed);
    let unproven = keeping - count(State::Passed);
    ensure!(keeping > 0, "no node keeps records on its disk: set `recordsBytesMax`");
    ensure!(failed == 0, "the records of {failed} of {keeping} nodes aren't as they were written");
    ensure!(unproven == 0, "the records of {unproven} of {keeping} nodes can't be checked");
    Ok(())
}

async fn all_nodes(cluster: &mut Cluster) -> anyhow::Result<Vec<RecordsCheck>> {
    let mut request = CheckRecordsRequest::default();
    loop {
        let response = cluster.control_patiently(async |control| control.check_records(request.clone()).await).await?;
        if response.next.is_empty() {
            return Ok(response.nodes);
        }
        if request.cursor.is_empty() {
            output::note("the nodes read all their files, which takes a while");
        }
        request.cursor = response.next;
    }
}

fn result(node: &RecordsCheck) -> &'static str {
    match node.state() {
        State::Passed => "ok",
        State::Failed => "failed",
        State::NotChained => "not chained yet",
        State::NotKept => "keeps none",
        State::Unchecked | State::Running => "unchecked",
    }
}

fn kind(finding: &Finding) -> &'static str {
    match finding.r#type() {
        Type::Changed => "changed",
        Type::Damaged => "damaged",
        Type::Missing => "missing",
        Type::Added => "added",
        Type::BrokenChain => "broken chain",
    }
}

fn time(at: Option<Timestamp>) -> String {
    at.map(|at| Timestamp { nanos: 0, ..at }.to_string()).unwrap_or_default()
}

fn report(nodes: &[RecordsCheck]) -> String {
    let row = |node: &RecordsCheck| {
        let Files { count, since, until } = node.intact.unwrap_or_default();
        let count = if node.problem.is_empty() { count.to_string() } else { String::new() };
        vec![node.node.clone(), result(node).to_owned(), count, time(since), time(until)]
    };
    let mut text = table::text(&["Node", "Result", "Intact files", "From", "To"], nodes.iter().map(row).collect());

    // Failures come last, where they stay on the screen.
    let mut nodes = Vec::from_iter(nodes);
    nodes.sort_by_key(|node| node.state() == State::Failed);
    for node in nodes {
        let lines = details(node);
        if !lines.is_empty() {
            text += &plain(&format!("\nNode {}:\n  {}\n", node.node, lines.join("\n  ")));
        }
    }
    text
}

fn details(node: &RecordsCheck) -> Vec<String> {
    let mut lines = Vec::new();
    for (files, fate) in [
        (node.expired, "deleted after recordsKeep"),
        (node.evicted, "deleted early for lack of space"),
        (node.handed_over, "handed over to other nodes"),
        (node.late, "chained late, so that an earlier change wouldn't show"),
    ] {
        let Some(Files { count, since, until }) = files else { continue };
        let noun = if count == 1 { "file" } else { "files" };
        lines.push(format!("{fate}: {count} {noun}, from {} to {}", time(since), time(until)));
    }

    for finding in &node.findings {
        let until = time(finding.until);
        lines.push(match finding.r#type() {
            Type::BrokenChain => {
                format!("broken chain: it was removed, damaged or put back, so nothing up to {until} is proven")
            }
            _ => format!("{}: {}, from {} to {until}", kind(finding), finding.file, time(finding.since)),
        });
    }
    let unlisted = node.finding_count.saturating_sub(node.findings.len() as u64);
    lines.extend((unlisted > 0).then(|| format!("and {unlisted} older files")));
    lines.extend((!node.problem.is_empty()).then(|| node.problem.clone()));
    lines
}

fn document(node: &RecordsCheck) -> Value {
    let at = |at: Option<Timestamp>| at.map(|at| at.to_string());
    let files = |files: Option<Files>| {
        let Files { count, since, until } = files.unwrap_or_default();
        json!({ "count": count, "since": at(since), "until": at(until) })
    };
    let finding = |finding: &Finding| json!({ "type": kind(finding), "file": finding.file, "since": at(finding.since), "until": at(finding.until) });
    json!({
        "node": node.node,
        "result": result(node),
        "problem": node.problem,
        "intact": files(node.intact),
        "late": files(node.late),
        "expired": files(node.expired),
        "evicted": files(node.evicted),
        "handedOver": files(node.handed_over),
        "findings": node.findings.iter().map(finding).collect::<Value>(),
        "findingCount": node.finding_count,
    })
}
