//! The audit trail. The leader sends the revisions that no receiver has taken yet, and then notes in the log that one has. So a
//! node that dies just after a change, or a receiver that is away, loses none that the history still has.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use octelium_api::{
    control::{Revision, RevisionChange},
    core::event::Type,
    revision::verb,
};
use octelium_consensus::tick;
use octelium_control::{Control, events::Alarm, history};
use octelium_proxy::{Now, observe::telemetry::unix_nanos};
use octelium_telemetry::{
    Signal,
    otlp::{Attributes, LogRecord},
    queue::{Chunk, Queue},
};
use opentelemetry_semantic_conventions::attribute as semconv;
use tokio::time::{sleep, timeout};

use super::metrics::Sources;

const EVENT: &str = "octelium.change";
const GAP_EVENT: &str = "octelium.change.gap";
const CHUNK_RECORDS_MAX: usize = 256;
/// How often the queues are looked at while records wait in them.
const POLL: Duration = Duration::from_millis(20);
/// A new receiver gets its queue a moment after the state has changed.
const AGAIN_AFTER: Duration = Duration::from_secs(1);

/// Runs until the node stops.
pub(crate) async fn send(control: Control, sources: Sources) {
    let mut states = control.watch();
    loop {
        let is_due = is_sender(&sources) && control.has_unsent_revisions() && !queues(&sources).is_empty();
        if !is_due {
            if let Ok(Err(_)) = timeout(tick::aligned(AGAIN_AFTER), states.changed()).await {
                return;
            }
            continue;
        }
        let Ok(unsent) = control.unsent_revisions().await else {
            sleep(AGAIN_AFTER).await;
            continue;
        };
        let chars_max = sources.telemetry.options().value_limits.logs;
        let changes = unsent.revisions.iter().flat_map(|revision| encode(revision, chars_max));
        let chunks: Vec<_> = unsent.has_gap().then(gap).into_iter().chain(changes).collect();
        if deliver(&sources, &chunks).await {
            while let Err(refusal) = control.mark_sent(&unsent).await {
                tracing::debug!(%refusal, "the audit trail's position can't be saved now");
                sleep(AGAIN_AFTER).await;
            }
        }
    }
}

/// Without a receiver, nobody expects the history to outlast its limits.
pub(crate) fn add_alarm(control: &Control, sources: &Sources) {
    let replica = sources.replica.clone();
    let telemetry = sources.telemetry.clone();
    let alarm = || Alarm {
        kind: Type::DataLost.into(),
        key: "lost/audit".to_owned(),
        is_critical: false,
        subject: "history".to_owned(),
        title: "Changes are missing from the audit trail".to_owned(),
        detail: "The history was full before a collector took its oldest revisions. Check the receivers of telemetry. \
                 `octeliumctl history --since DATE` says what was dropped."
            .to_owned(),
    };

    control.add_alarms(move || {
        let has_receiver = telemetry.queues().iter().any(|queue| queue.signal == Signal::Audit);
        Vec::from_iter((has_receiver && history::has_unsent_gap(&replica.state())).then(alarm))
    });
}

/// A node that stops would export its queues, but couldn't note that any more.
fn is_sender(sources: &Sources) -> bool {
    sources.replica.is_leader() && !sources.is_leaving()
}

fn queues(sources: &Sources) -> Vec<Arc<Queue>> {
    sources.telemetry.queues().into_iter().filter(|queue| queue.signal == Signal::Audit).collect()
}

/// Waits until one receiver has taken the chunks, or all have refused them for good: one that is away must not hold up the
/// others. `false` if they are left to a later attempt, perhaps another node's.
async fn deliver(sources: &Sources, chunks: &[Chunk]) -> bool {
    let mut waiting: Vec<_> = queues(sources).into_iter().map(|queue| (queue.stats().rejected, queue)).collect();
    chunks.iter().for_each(|chunk| sources.telemetry.publish(Signal::Audit, chunk));
    while !waiting.is_empty() {
        let is_taken = waiting.iter().any(|(rejected, queue)| queue.is_idle() && queue.stats().rejected == *rejected);
        if is_taken || waiting.iter().all(|(_, queue)| queue.is_idle()) {
            return true;
        }
        let (present, is_sender) = (queues(sources), is_sender(sources));
        waiting.retain(|(_, queue)| {
            present.iter().any(|other| Arc::ptr_eq(other, queue)) && (is_sender || !queue.retract(chunks.len()))
        });
        sleep(POLL).await;
    }
    false
}

fn gap() -> Chunk {
    let record = LogRecord { time: unix_nanos(Now::read().time), event: GAP_EVENT, span: None, value_chars_max: None };
    let mut bytes = Vec::new();
    record.write(
        &mut bytes,
        |_| {},
        |out| out.text("message", "revisions left the history before a receiver took them"),
    );
    Chunk { bytes: bytes.into(), items: 1, is_excess: false }
}

/// A record for each change, and one for each count of changes whose names weren't kept.
fn encode(revision: &Revision, value_chars_max: Option<u16>) -> Vec<Chunk> {
    let mut unnamed: BTreeMap<_, _> =
        revision.counts.iter().map(|count| ((count.kind.as_str(), count.operation), count.count)).collect();
    for change in &revision.changes {
        unnamed.entry((change.kind.as_str(), change.operation)).and_modify(|count| *count = count.saturating_sub(1));
    }
    let rest = unnamed.into_iter().filter(|(_, count)| *count > 0).map(|((kind, operation), count)| {
        (RevisionChange { kind: kind.to_owned(), operation, ..RevisionChange::default() }, count)
    });
    let all: Vec<_> = revision.changes.iter().map(|change| (change.clone(), 1)).chain(rest).collect();
    let at = revision.created_at.unwrap_or_default();
    let time = (at.seconds as u64).saturating_mul(1_000_000_000).saturating_add(at.nanos as u64);
    let record = LogRecord { time, event: EVENT, span: None, value_chars_max };
    let chunk = |changes: &[(RevisionChange, u32)]| {
        let mut bytes = Vec::new();
        for (change, count) in changes {
            record.write(&mut bytes, |out| attributes(out, revision), |out| body(out, revision, change, *count));
        }
        Chunk { bytes: bytes.into(), items: changes.len() as u64, is_excess: false }
    };
    all.chunks(CHUNK_RECORDS_MAX).map(chunk).collect()
}

fn attributes(out: &mut Attributes<'_>, revision: &Revision) {
    out.text("octelium.revision", &revision.id);
    out.text(semconv::USER_NAME, &revision.who());
}

fn body(out: &mut Attributes<'_>, revision: &Revision, change: &RevisionChange, count: u32) {
    let members = [
        ("revision", revision.id.as_str()),
        ("source", revision.source().as_str_name()),
        ("author", revision.author.as_str()),
        ("session", revision.session.as_str()),
        ("method", revision.method.as_str()),
        ("rollbackOf", revision.rollback_of.as_str()),
        ("kind", change.kind.as_str()),
        ("name", change.name.as_str()),
        ("operation", verb(change.operation())),
        ("note", change.note.as_str()),
    ];
    members.into_iter().filter(|(_, value)| !value.is_empty()).for_each(|(key, value)| out.text(key, value));
    if change.name.is_empty() {
        out.number("count", count.into());
    }
}
