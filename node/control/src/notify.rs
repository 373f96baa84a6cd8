//! Turns [events](crate::events) into messages for Notifiers, and delivers them. Only the leader does, and only while a Notifier exists.
//!
//! - `records` is what the state holds of each Notifier: the events that it was told of, and its outbox.
//! - `plan` decides on the messages, without I/O. `rounds` asks it every few seconds, and commits the result.
//! - `message` words them, and `receiver` signs and sends one.
//! - `delivery` empties each outbox in order.
//! - `outages` is the exception: it runs on every node, and tells without an outbox that the cluster can't commit.

mod delivery;
mod message;
pub(crate) mod outages;
mod plan;
mod receiver;
mod records;
mod rounds;

use std::{
    collections::HashMap,
    sync::{Arc, atomic::AtomicU64},
    time::Duration,
};

use octelium_api::{Kind, Object, control::CheckNotifierResponse, core::notifier::Status, name, notifier};
use octelium_consensus::{State, state::keyspace::NOTIFIERS};
use octelium_http::occupancy::{Occupancy, WhenFull};
use parking_lot::Mutex;
use prost_types::Timestamp;
use tokio::{sync::Semaphore, task::JoinError, time::sleep};
use tonic::Code;

use self::{message::Message, receiver::Receiver, records::Records};
use crate::{
    Control, Inner,
    change::{plan::Actor, rejection::Rejection},
    reports::scope::{self, Scope},
};

/// The requests of all teams together. The client has room for more, which the cluster's own Notifiers take.
const TEAM_REQUESTS_MAX: usize = 48;
/// The tests of one team, or of the cluster's own Notifiers, at one node.
const CHECKS_MAX: usize = 10;
const CHECKS_WITHIN: Duration = Duration::from_secs(60);
/// How often a node looks whether it leads, and whether messages wait.
const TICK: Duration = Duration::from_millis(500);

/// This node's attempts to deliver messages. Tests don't count.
#[derive(Debug, Default)]
pub struct Counts {
    pub sent: AtomicU64,
    pub failed: AtomicU64,
}

pub(crate) struct Memory {
    counts: Arc<Counts>,
    pub outages: outages::Shared,
    team_requests: Semaphore,
    /// When each team has sent its recent tests, by the monotonic clock.
    checks: Mutex<HashMap<String, Vec<Duration>>>,
}

impl Default for Memory {
    fn default() -> Self {
        Self {
            counts: Arc::default(),
            outages: Default::default(),
            team_requests: Semaphore::new(TEAM_REQUESTS_MAX),
            checks: Mutex::default(),
        }
    }
}

impl Control {
    /// Runs for as long as the node does.
    pub async fn notify(self) {
        let (inner, mut feed) = (&self.inner, self.watch());
        let has_work = |state: &State| state.count(Kind::Notifier) > 0 || state.key_names(NOTIFIERS).next().is_some();
        let is_due = || inner.store.replica.is_leader() && has_work(&inner.store.state());
        loop {
            if is_due() {
                let ended = async {
                    while is_due() {
                        sleep(TICK).await;
                    }
                };
                tokio::select! {
                    () = ended => {}
                    () = Box::pin(rounds::run(inner)) => {}
                    () = delivery::run(inner) => {}
                }
            }
            sleep(TICK).await;
            if !has_work(&inner.store.state()) && feed.changed().await.is_err() {
                return;
            }
        }
    }

    pub fn notification_counts(&self) -> Arc<Counts> {
        self.inner.notify.counts.clone()
    }
}

/// The node's supervisor doesn't see it, since it must not end the work for other Notifiers.
fn count_panic(inner: &Inner) {
    tracing::error!(task = "notifiers", "a background task panicked");
    inner.hooks.task_restarts.count("notifiers");
}

fn count_if_panic<T>(inner: &Inner, ended: &Result<T, JoinError>) {
    if ended.as_ref().is_err_and(JoinError::is_panic) {
        count_panic(inner);
    }
}

fn actor() -> Actor {
    Actor { operation: "notify".to_owned(), ..Actor::default() }
}

/// The console's list of events.
fn page(inner: &Inner) -> String {
    octelium_tokens::browser::origin_of(&inner.store.domain, &inner.public_url) + "/console/notifications"
}

/// How many messages wait in all outboxes.
pub fn waiting(state: &State) -> usize {
    state.list(Kind::Notifier).map(|stored| records::waiting(state, stored.object.uid())).sum()
}

/// Gives the Notifiers among `objects` their status.
pub(crate) fn add_statuses(inner: &Inner, objects: &mut [Object]) {
    let time = |seconds: Option<i64>| seconds.map(|seconds| Timestamp { seconds, nanos: 0 });
    for object in objects {
        let Object::Notifier(resource) = object else { continue };
        let (state, uid) = (inner.store.state(), resource.metadata.as_ref().map_or("", |metadata| &metadata.uid));
        let head = Records { state: &state, sealing: &inner.store.sealing, uid }.head();
        resource.status = Some(Status {
            waiting: u32::try_from(records::waiting(&state, uid)).unwrap_or(u32::MAX),
            last_delivery_at: time(head.delivered_unix),
            last_error: head.error,
            failing_since: time(head.failing_since_unix),
            host: notifier::written_url(resource).map(|url| url.authority().to_owned()).unwrap_or_default(),
        });
    }
}

/// Answers `CheckNotifier`. The message passes the outbox by, and enables a disabled Notifier if it is accepted.
pub(crate) async fn check(inner: &Inner, scope: &Scope, name: &str) -> Result<CheckNotifierResponse, Rejection> {
    // It may just have been created at another node. Without a leader, this node's state must do.
    inner.store.catch_up().await.ok();
    let state = inner.store.state();
    let object = scope::find(&state, scope, Kind::Notifier, name, "name")?;
    admit_check(inner, name::suffix(name).unwrap_or_default())?;
    let message = Message::test(name, &page(inner), inner.store.now().unix());
    let (sent, warning) = match Receiver::of(inner, &state, object) {
        Ok(receiver) => (receiver.send(inner, &message).await, receiver.warning.unwrap_or_default()),
        Err(failure) => (Err(failure), String::new()),
    };
    if sent.is_ok() && delivery::is_disabled(inner, &state, object.uid()) {
        delivery::enable(inner, object.uid()).await?;
    }
    let (status, problem) = match sent {
        Ok(status) => (Some(status), String::new()),
        Err(failure) => (failure.status, failure.text),
    };
    let status_code = status.map_or(0, |status| status.as_u16().into());
    Ok(CheckNotifierResponse { problem, status_code, message_id: message.id, warning })
}

fn admit_check(inner: &Inner, team: &str) -> Result<(), Rejection> {
    let (now, mut checks) = ((inner.hooks.clock.monotonic)(), inner.notify.checks.lock());
    checks.retain(|_, times| {
        times.retain(|at| now.saturating_sub(*at) < CHECKS_WITHIN);
        !times.is_empty()
    });
    let times = checks.entry(team.to_owned()).or_default();
    if times.len() >= CHECKS_MAX {
        let message = format!("{CHECKS_MAX} test messages were sent within a minute; try again later");
        return Err(Rejection::new(Code::ResourceExhausted, message));
    }
    times.push(now);
    Ok(())
}

/// Only the leader reports outboxes, so that each has one series.
pub(crate) fn occupancy(inner: &Inner) -> Vec<Occupancy> {
    let mut all = vec![Occupancy::from_free(
        "team_notifier_requests",
        WhenFull::Wait,
        inner.notify.team_requests.available_permits(),
        TEAM_REQUESTS_MAX,
    )];
    if inner.store.replica.is_leader() {
        let state = inner.store.state();
        all.extend(state.list(Kind::Notifier).map(|stored| {
            let waiting = records::waiting(&state, stored.object.uid());
            Occupancy::new("notifier_outbox", WhenFull::Wait, waiting, plan::WAITING_MAX)
                .with_label("octelium.notifier", stored.object.name())
        }));
    }
    all
}
