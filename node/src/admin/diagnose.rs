//! Makes the archive for a bug report, for `octeliumctl diagnose` and `octelium-node diagnose`. It needs no quorum, and a node that is
//! still starting gives what it has.
//!
//! Every source has a list of the texts that may be shown, so a new field is left out until somebody adds it. [`part`] is what each
//! node tells of itself, and [`shape`] the configuration.

mod part;
mod shape;
mod tar;

use std::{sync::Arc, time::Duration};

use anyhow::{Context, Result};
use futures_util::future::join_all;
use octelium_api::{
    control::{Cluster, Diagnosis},
    core::{Event, event::Type},
    manifest,
};
use octelium_consensus::{
    Member, Replica,
    question::{Outcome, Question, Unanswered},
    spawn::spawn_blocking,
};
use serde_json::{Value, json};

pub(crate) use self::part::answer;
use self::{part::Part, tar::Archive};
use crate::{served::Served, telemetry::redact};

/// How long a diagnosis waits for those before it.
const TURN_WITHIN: Duration = Duration::from_secs(20);
const EVENTS_MAX: usize = 1000;
/// Of the other nodes' compressed answers together, so that the archive fits through the admin socket.
const PARTS_BYTES_MAX: usize = 6 << 20;

/// What had to be waited for.
struct Gathered {
    status: Value,
    cluster: Option<Value>,
    events: Option<Value>,
    /// By node.
    answers: Vec<(u64, Outcome)>,
}

/// `client` names the program that asks, with its version.
pub(crate) async fn collect(served: Arc<Served>, client: String) -> Result<Diagnosis> {
    let turn = tokio::time::timeout(TURN_WITHIN, served.diagnosing.clone().lock_owned()).await;
    let turn = turn.ok().context("another diagnosis is under way; try again")?;
    let control = served.control.get();
    let (status, cluster, events, answers) = tokio::join!(
        Box::pin(served.status()),
        Box::pin(async { Some(cluster(control?.nodes().await)) }),
        Box::pin(async {
            let reading = control?.events().await;
            Some(reading.events().take(EVENTS_MAX).map(event).collect::<Value>())
        }),
        Box::pin(ask_others(served.replica.get())),
    );
    let gathered = Gathered { status: serde_json::to_value(status)?, cluster, events, answers };
    let packing = spawn_blocking(move || {
        let _turn = turn;
        pack(&served, &client, gathered)
    });
    packing.await?
}

async fn ask_others(replica: Option<&Replica>) -> Vec<(u64, Outcome)> {
    let Some(replica) = replica else { return Vec::new() };
    let others = replica.known_members().into_iter().filter(|member| member.id != replica.node_id());
    let asking: Vec<_> = others.map(|member| ask(replica, member)).collect();
    join_all(asking).await
}

/// Asks twice, since a node in trouble is often slow.
async fn ask(replica: &Replica, member: Member) -> (u64, Outcome) {
    let request = Question::Diagnosis.with(&[]);
    let outcome = match replica.ask(&member, &request).await {
        Err(Unanswered::Silent(_)) => replica.ask(&member, &request).await,
        outcome => outcome,
    };
    (member.id, outcome)
}

fn cluster(mut cluster: Cluster) -> Value {
    // A bucket's errors can quote the signed request.
    if let Some(archive) = &mut cluster.archive {
        let of_backups = archive.backups.iter_mut().flat_map(|backups| [&mut backups.last_url, &mut backups.error]);
        let texts = of_backups.chain(archive.records.iter_mut().map(|records| &mut records.error));
        texts.filter(|text| !text.is_empty()).for_each(|text| redact::OMITTED.clone_into(text));
        archive.url = redact::urls(&archive.url);
    }
    manifest::message_to_json(&cluster)
}

fn event(event: &Event) -> Value {
    let (kind, severity) = (event.r#type().as_str_name(), event.severity().as_str_name());
    let mut shown = json!({ "type": kind, "severity": severity, "subject": redact::urls(&event.subject) });
    // The words of other events can quote requests and upstreams.
    if matches!(event.r#type(), Type::NodeLost | Type::NodeUnhealthy) {
        shown["title"] = event.title.as_str().into();
        shown["detail"] = redact::urls(&event.detail).into();
    }
    shown
}

fn pack(served: &Served, client: &str, gathered: Gathered) -> Result<Diagnosis> {
    let Gathered { status, cluster, events, answers } = gathered;
    let (now, replica) = (octelium_proxy::Now::read(), served.replica.get());
    let mut archive = Archive::new(now.unix);
    let own = replica.map_or_else(|| "local".to_owned(), |replica| format!("{:016x}", replica.node_id()));
    Part::of(served).write(&own, &mut archive)?;
    let (mut nodes, mut warnings, mut bytes) = (vec![own], Vec::new(), 0);
    for (node, answer) in answers {
        let node = format!("{node:016x}");
        bytes += answer.as_ref().map_or(0, bytes::Bytes::len);
        let problem = match answer.and_then(|answer| Part::read(&answer).ok_or(Unanswered::Failed)) {
            Err(why @ Unanswered::TooOld) => format!("{why}, and sent nothing"),
            Err(why) => format!("{why}; run `octelium-node diagnose` on its machine"),
            Ok(_) if bytes > PARTS_BYTES_MAX => {
                "doesn't fit into the archive; run `octelium-node diagnose` on its machine".to_owned()
            }
            Ok(part) => {
                part.write(&node, &mut archive)?;
                nodes.push(node);
                continue;
            }
        };
        warnings.push(format!("node {node} {problem}"));
    }
    if events.is_none() {
        warnings.push("this node is still starting, so events and metrics are missing".to_owned());
    }
    let resources = replica.map(|replica| shape::write(&replica.state(), &mut archive, &mut warnings)).transpose()?;
    let summary = json!({
        "createdAt": prost_types::Timestamp::from(now.time).to_string(),
        "client": client,
        "nodes": nodes,
        "warnings": warnings,
        "resources": resources,
    });
    for (name, value) in
        [("summary", Some(summary)), ("status", Some(status)), ("cluster", cluster), ("events", events)]
    {
        if let Some(value) = value {
            archive.add(&format!("{name}.json"), &format!("{value:#}\n"))?;
        }
    }
    Ok(Diagnosis { archive: archive.finish()?, nodes, warnings })
}
