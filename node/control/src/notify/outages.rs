//! Announces that the cluster can't commit, and the end of that. No outbox can be written then, so a node sends these directly.
//!
//! Each node judges its own health here. The nodes that reach each other exchange a `report`, by which they agree on one sender and
//! learn what was sent. `file` keeps that through a restart.

mod file;
mod report;

use std::{
    collections::HashMap,
    path::PathBuf,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use octelium_api::{
    Kind, Object,
    core::{Event, event::Type},
    name,
};
use octelium_consensus::{
    State,
    question::{Question, Reply, Unanswered},
    spawn::boxed,
};
use prost::Message as _;
use tokio::{
    sync::watch,
    task::{AbortHandle, JoinSet},
    time::{Instant, sleep},
};

use self::report::{NOTIFIERS_MAX, Outage, Report, Role, Stage};
use super::{count_if_panic, delivery, message::Message, receiver::Receiver};
use crate::{Control, Inner, events};

/// It also begins the answer and the file.
const PREFIX: &[u8] = Question::Outages.tag();
const ROUND: Duration = Duration::from_secs(1);
/// With the time that it takes to notice, it is the 30 s of other events about nodes.
const BEGINS_AFTER: Duration = Duration::from_secs(25);
/// Machines that are started together aren't ready together.
const BEGINS_AFTER_START: Duration = Duration::from_secs(90);
const ENDS_AFTER: Duration = Duration::from_secs(5);

/// This node's report. Watchers learn only of changes to its outages.
pub(crate) type Shared = watch::Sender<Report>;

/// Answers another node's report with this one's.
pub(crate) fn answer(inner: &Inner, report: &[u8]) -> Reply {
    let shared = &inner.notify.outages;
    let other = Report::decode(report).map_err(|_| Unanswered::Failed)?;
    shared.send_if_modified(|own| own.merge(&other.outages));

    let has_quorum = !inner.store.views.freshness.is_quorum_lost();
    let own = Report { node: inner.store.replica.node_id(), has_quorum, ..shared.borrow().clone() };
    Ok(encode(&own))
}

fn encode(report: &Report) -> Vec<u8> {
    [PREFIX, &report.encode_to_vec()].concat()
}

fn decode(bytes: &[u8]) -> Option<Report> {
    Report::decode(bytes.strip_prefix(PREFIX)?).ok()
}

impl Control {
    /// Runs for as long as the node does. `path` is a file that only this uses.
    pub async fn announce_outages(self, path: PathBuf) {
        let shared = &self.inner.notify.outages;
        let stored = file::load(&path);
        shared.send_modify(|own| {
            own.node = self.inner.store.replica.node_id();
            own.merge(&stored);
        });
        tokio::select! {
            () = file::keep(path, stored, shared.subscribe()) => {}
            () = Box::pin(run(&self.inner)) => {}
        }
    }
}

async fn run(inner: &Arc<Inner>) {
    let (store, shared) = (&inner.store, &inner.notify.outages);
    let (mut feed, mut health) = (store.replica.watch(), Health { fault: None, since: Instant::now() });
    let (mut tasks, mut running) = (JoinSet::new(), HashMap::<String, AbortHandle>::new());
    loop {
        tokio::select! {
            () = sleep(ROUND) => {}
            // The others should learn at once what was sent.
            Some(ended) = tasks.join_next() => count_if_panic(inner, &ended),
        }
        let due = round(inner, &mut health).await;
        running.retain(|uid, task| {
            if !due.contains(uid) {
                task.abort();
            }
            !task.is_finished()
        });
        for uid in due {
            running.entry(uid.clone()).or_insert_with(|| tasks.spawn(boxed(deliver(inner.clone(), uid))));
        }
        let is_idle = shared.borrow().role() == Role::Idle && store.state().count(Kind::Notifier) == 0;
        if is_idle && feed.changed().await.is_err() {
            return;
        }
    }
}

/// Returns the uids of the Notifiers to which this node is to send something.
async fn round(inner: &Inner, health: &mut Health) -> Vec<String> {
    let (store, shared) = (&inner.store, &inner.notify.outages);
    let (audience, unix) = (audience(inner, &store.state()), store.now().unix());
    health.note(if audience.is_empty() { None } else { fault(inner).await });
    let (fault, before) = (health.lasting_fault(inner), shared.borrow().clone());
    let due = |own: &Report| audience.iter().filter(|uid| own.next(uid, unix).is_some()).cloned().collect::<Vec<_>>();
    let has_work = fault.is_some() || before.has_open() || !due(&before).is_empty();
    let others = if has_work || before.role() != Role::Idle { exchange(inner, &before).await } else { Vec::new() };
    let problem = match fault {
        // The leader reports this node.
        Some(Fault::NoQuorum) if others.iter().any(|other| other.has_quorum) => None,
        Some(_) if before.problem.is_some() => before.problem.clone(),
        Some(Fault::NoQuorum) => Box::pin(events::no_quorum(inner)).await,
        Some(Fault::Disk) => events::no_disk(inner),
        Some(Fault::NoCommit) => events::no_commit(inner),
        None => None,
    };
    shared.send_if_modified(|own| {
        others.iter().for_each(|other| _ = own.merge(&other.outages));
        own.problem = problem;
        own.elect(has_work, &others);
        if own.role() == Role::Sender {
            match own.problem.clone().or_else(|| others.iter().find_map(|other| other.problem.clone())) {
                Some(event) => own.open(event, &audience, unix),
                None if health.has_recovered() => own.end(unix),
                None => {}
            }
        }
        own.outages != before.outages
    });
    // A message waits until the others have heard of it, so that a successor would repeat it with the same ID.
    if shared.borrow().role() == Role::Sender { due(&before) } else { Vec::new() }
}

/// The reports of the other nodes that answer.
async fn exchange(inner: &Inner, own: &Report) -> Vec<Report> {
    let outcomes = inner.store.replica.ask_all(&Question::Outages.with(&own.encode_to_vec())).await;
    let reports = outcomes.into_iter().filter_map(|(_, outcome)| decode(&outcome.ok()?));
    reports.filter(|other| other.node != own.node).collect()
}

#[derive(Clone, Copy, PartialEq)]
enum Fault {
    NoQuorum,
    /// This node leads, and its disk holds up the log.
    Disk,
    /// This node leads and has a quorum, but its entries don't get to most voters.
    NoCommit,
}

async fn fault(inner: &Inner) -> Option<Fault> {
    let (replica, group) = (&inner.store.replica, inner.store.replica.group_status());
    // Other voters may commit without the leader's disk.
    let is_stalled = !replica.disk_stall().is_zero() && (group.voters == 1 || group.last_log > group.applied);
    if group.is_leader && (is_stalled || replica.check_disk_space(0).is_err()) {
        return Some(Fault::Disk);
    }
    // The others refuse a node that was removed, and have no outage.
    let is_lost = inner.store.views.freshness.is_quorum_lost() && Box::pin(replica.reaches_majority()).await.is_ok();
    if is_lost { Some(Fault::NoQuorum) } else { replica.commit_stall_cause().map(|_| Fault::NoCommit) }
}

/// Since when this node has had a fault, or none.
struct Health {
    fault: Option<Fault>,
    since: Instant,
}

impl Health {
    fn note(&mut self, fault: Option<Fault>) {
        if fault.is_some() != self.fault.is_some() {
            self.since = Instant::now();
        }
        self.fault = fault;
    }

    /// A node that stops may just be the last of all to do so.
    fn lasting_fault(&self, inner: &Inner) -> Option<Fault> {
        let (replica, freshness) = (&inner.store.replica, &inner.store.views.freshness);
        let patience = if freshness.has_caught_up() { BEGINS_AFTER } else { BEGINS_AFTER_START };
        self.fault.filter(|_| self.since.elapsed() >= patience && !replica.has_announced_stop(replica.node_id()))
    }

    fn has_recovered(&self) -> bool {
        self.fault.is_none() && self.since.elapsed() >= ENDS_AFTER
    }
}

/// The uids of the Notifiers that hear of outages.
fn audience(inner: &Inner, state: &State) -> Vec<String> {
    let wanting = state.list(Kind::Notifier).filter(|stored| type_for(&stored.object).is_some());
    let enabled = wanting.map(|stored| stored.object.uid()).filter(|uid| !delivery::is_disabled(inner, state, uid));
    enabled.take(NOTIFIERS_MAX).map(str::to_owned).collect()
}

/// Lost nodes can't be reported during an outage, so a Notifier that wants only those hears of it in their place.
fn type_for(object: &Object) -> Option<Type> {
    let Object::Notifier(resource) = object else { return None };
    let types = &resource.spec.as_ref().filter(|_| name::suffix(object.name()).is_none())?.events;
    [Type::NodeUnhealthy, Type::NodeLost].into_iter().find(|kind| types.is_empty() || types.contains(&i32::from(*kind)))
}

/// Sends a Notifier its next message, until the receiver accepts it. `None` if there is none any more.
async fn deliver(inner: Arc<Inner>, uid: String) -> Option<()> {
    let (store, shared, counts) = (&inner.store, &inner.notify.outages, &inner.notify.counts);
    let mut backoff = delivery::backoff();
    loop {
        let (outage, stage) = shared.borrow().next(&uid, store.now().unix())?;
        let notifier = store.state().get(Kind::Notifier, &uid)?.clone();
        let message = message(&outage, stage, &notifier.object)?;
        let (receiver, settings) =
            (Receiver::of(&inner, &store.state(), &notifier.object), delivery::versions(&store.state(), &uid));
        let reached = match async { receiver?.send(&inner, &message).await }.await {
            Ok(_) => {
                counts.sent.fetch_add(1, Ordering::Relaxed);
                stage
            }
            Err(failure) => {
                counts.failed.fetch_add(1, Ordering::Relaxed);
                tracing::warn!(
                    notifier = notifier.object.name(),
                    error = failure.text,
                    "a message about an outage can't be delivered"
                );
                if !failure.is_gone() {
                    delivery::pause(&inner, &uid, &settings, &mut backoff, failure.retry_after).await;
                    continue;
                }
                Stage::Resolved
            }
        };
        let told = Outage { stages: [(uid, reached.into())].into(), ..outage };
        shared.send_if_modified(|own| own.merge(&[told]));
        return Some(());
    }
}

/// It is the same at every node.
fn message(outage: &Outage, stage: Stage, notifier: &Object) -> Option<Message> {
    let ended_unix = outage.ended_unix.filter(|_| stage == Stage::Resolved);
    let detail = if ended_unix.is_some() { String::new() } else { outage.event.detail.clone() };
    let event = Event { r#type: type_for(notifier)?.into(), detail, ..outage.event.clone() };
    let id = format!("msg_{:016x}{}{}", outage.id, notifier.uid().replace('-', ""), i32::from(stage));
    let unix = ended_unix.unwrap_or(outage.began_unix);
    Some(Message { id, ..Message::about(&[&event], ended_unix.is_some(), "", unix) })
}
