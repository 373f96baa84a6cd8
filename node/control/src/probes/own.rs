//! The probes that each node runs for itself, one round at a time. A round may outlast a question between nodes, so the asker gets
//! its number, and asks again until it has ended.

use std::{sync::Arc, time::Duration};

use futures_util::future::{OptionFuture, join_all};
use octelium_api::control::{DependencyCheck, DependencyFault};
use octelium_consensus::{
    Member,
    question::{Question, Reply, Unanswered},
    tick,
};
use octelium_http::memory::Pressure;
use parking_lot::Mutex;
use prost::Message;
use tokio::{
    sync::Notify,
    time::{Instant, sleep, timeout},
};

use super::{
    DEFAULT_INTERVAL, Kind, Mode,
    dependency::Dependency,
    failure,
    regular::{Schedule, TICK},
    warning,
};
use crate::{
    Control, Inner,
    cluster::{archive::Destination, nodes},
};

/// The start has just unwrapped the key, but its credential may have been good only once.
const FIRST_AFTER: Duration = Duration::from_secs(30);
/// Enough for a command that hangs, behind a round in which it does too.
const CHECK_WITHIN: Duration = Duration::from_secs(70);
/// A status then shows the last result. A watchdog that waited in vain would restart the node just when it can't start.
const STATUS_WITHIN: Duration = Duration::from_secs(2);
/// A cloud's CLI takes a few seconds even when all is well.
const SLOW_AFTER: Duration = Duration::from_secs(10);
/// Whoever watches the cluster's status causes a round this often at most.
const STATUS_AGE_SECONDS_MAX: u64 = 15;
const NODE: &str = "node";
const POLL_FIRST: Duration = Duration::from_millis(10);

/// Nodes exchange these: never change or reuse a tag. An empty one only reads.
#[derive(Clone, PartialEq, Message)]
struct Request {
    /// Begins a round, unless the last one began within so many seconds.
    #[prost(uint64, optional, tag = "1")]
    age_seconds_max: Option<u64>,
    #[prost(bool, tag = "2")]
    is_check: bool,
}

#[derive(Clone, PartialEq, Message)]
struct Response {
    /// The number of the round that will meet the request.
    #[prost(uint64, required, tag = "1")]
    awaited: u64,
    #[prost(uint64, tag = "2")]
    ended: u64,
    #[prost(message, optional, tag = "3")]
    sealing_key: Option<DependencyCheck>,
    /// The results of the last round that a check has asked for.
    #[prost(message, repeated, tag = "4")]
    checked: Vec<DependencyCheck>,
}

impl Response {
    fn key_failure(self) -> Option<DependencyFault> {
        self.sealing_key?.fault.filter(|fault| !fault.is_warning)
    }
}

#[derive(Default)]
pub(super) struct Memory {
    rounds: Mutex<Rounds>,
    requested: Notify,
}

#[derive(Default)]
struct Rounds {
    begun: u64,
    last_begun_at: Option<Instant>,
    /// All requests that wait share the next round.
    next: Option<Mode>,
    results: Response,
}

impl Rounds {
    fn is_slow(&self) -> bool {
        self.results.ended < self.begun && self.last_begun_at.is_some_and(|at| at.elapsed() >= SLOW_AFTER)
    }

    fn begin(&mut self, is_due: bool) -> Option<Mode> {
        let mode = self.next.take().or(is_due.then_some(Mode::Regular))?;
        self.begun += 1;
        self.last_begun_at = Some(Instant::now());
        Some(mode)
    }

    fn end(&mut self, mode: Mode, checks: Vec<DependencyCheck>) {
        self.results.ended = self.begun;
        self.results.sealing_key = checks.first().cloned();
        if mode == Mode::Asked {
            self.results.checked = checks;
        }
    }
}

pub(super) async fn run(control: &Control, archive: &Arc<dyn Destination>) {
    let inner = &control.inner;
    let Memory { rounds, requested } = &inner.probes.own;
    let mut schedule = Schedule::new(inner, FIRST_AFTER, inner.probes.interval().unwrap_or(DEFAULT_INTERVAL));

    loop {
        timeout(tick::aligned(TICK), requested.notified()).await.ok();

        let is_retry_due = inner.probes.failures.lock().due(Instant::now()).any(|id| id.kind == Kind::SealingKey);
        // A KMS's program counts against the node's memory.
        let is_due = !Pressure::RefuseLarge.is_reached() && (schedule.take_round(inner) || is_retry_due);
        let Some(mode) = rounds.lock().begin(is_due) else { continue };

        let mut probes = vec![Dependency::sealing_key(inner).probe(control, mode)];
        if mode == Mode::Asked {
            probes.extend(Dependency::archive(inner, archive).map(|archive| archive.probe(control, mode)));
        }
        let self_check = OptionFuture::from((mode == Mode::Asked).then(|| inner.store.replica.check_now()));
        let (checks, _) = tokio::join!(join_all(probes), self_check);
        rounds.lock().end(mode, checks);
    }
}

pub(crate) fn answer(inner: &Inner, body: &[u8]) -> Reply {
    let Request { age_seconds_max, is_check } = Request::decode(body).map_err(|_| Unanswered::Failed)?;
    let memory = &inner.probes;
    memory.settings.get().ok_or(Unanswered::Starting)?;
    if is_check {
        memory.failures.lock().retry_now(Instant::now());
    }

    let mut rounds = memory.own.rounds.lock();
    let is_stale = |seconds| rounds.last_begun_at.is_none_or(|at| at.elapsed().as_secs() >= seconds);
    let begins = age_seconds_max.is_some_and(is_stale) && (is_check || !Pressure::RefuseLarge.is_reached());
    if begins {
        rounds.next = rounds.next.max(Some(if is_check { Mode::Asked } else { Mode::Regular }));
        memory.own.requested.notify_one();
    }
    Ok(Response { awaited: rounds.begun + u64::from(begins), ..rounds.results.clone() }.encode_to_vec())
}

async fn send(inner: &Inner, member: &Member, request: &Request) -> Result<Response, Unanswered> {
    let body = request.encode_to_vec();
    let reply = inner.store.replica.ask(member, &Question::Probes.with(&body)).await?;
    Response::decode(reply).map_err(|_| Unanswered::Failed)
}

/// Returns the member's results once the round has ended, or after `within`.
async fn ask(inner: &Inner, member: &Member, request: &Request, within: Duration) -> Result<Response, Unanswered> {
    let deadline = Instant::now() + within;
    let mut response = send(inner, member, request).await?;
    let mut pause = POLL_FIRST;
    while response.ended < response.awaited && Instant::now() < deadline {
        sleep(pause).await;
        pause = (2 * pause).min(TICK / 4);
        if let Ok(newer) = send(inner, member, &Request::default()).await {
            response = Response { awaited: response.awaited, ..newer };
        }
    }
    Ok(response)
}

/// Has every node run its probes and its self-check. Each has a row for the latter, which also says why it ran neither.
pub(super) async fn check_nodes(inner: &Inner) -> Vec<DependencyCheck> {
    let replica = &inner.store.replica;
    replica.sample_whole_state().await;

    let request = &Request { age_seconds_max: Some(0), is_check: true };
    let checking = replica.known_members().into_iter().map(|member| async move {
        let fault = match ask(inner, &member, request, CHECK_WITHIN).await {
            Ok(response) if response.ended >= response.awaited => return response.checked,
            Ok(_) => failure(format!("its probes didn't end within {CHECK_WITHIN:?}"), "Check its KMS and its disk."),
            Err(Unanswered::TooOld) => warning(
                "it runs an older version, which has no probes",
                "Upgrade it. Before you stop it, run `octelium-node check` there as the node's user.",
            ),
            Err(why) => failure(format!("it {why}"), "See `octeliumctl cluster status`, and try again."),
        };
        vec![DependencyCheck { kind: NODE.to_owned(), name: format!("{:016x}", member.id), fault: Some(fault) }]
    });
    let mut checks = join_all(checking).await.concat();

    for node in nodes::self_check::cluster_once_checked(inner).await.nodes {
        if !checks.iter().any(|check| check.kind == NODE && check.name == node.id) {
            checks.push(DependencyCheck {
                kind: NODE.to_owned(),
                fault: nodes::self_check::fault(&node),
                name: node.id,
            });
        }
    }
    checks
}

/// The IDs of the nodes that wouldn't start again.
pub(crate) async fn nodes_without_key(inner: &Inner) -> Vec<String> {
    let request = &Request { age_seconds_max: Some(STATUS_AGE_SECONDS_MAX), is_check: false };
    let asking = inner.store.replica.known_members().into_iter().map(|member| async move {
        ask(inner, &member, request, STATUS_WITHIN).await.ok()?.key_failure()?;
        Some(format!("{:016x}", member.id))
    });
    join_all(asking).await.into_iter().flatten().collect()
}

impl Control {
    /// Probes this node's sealing key now. If that is slow, it returns the last failure.
    pub async fn sealing_key_fault(&self) -> Option<DependencyFault> {
        let replica = &self.inner.store.replica;
        let member = replica.known_members().into_iter().find(|member| member.id == replica.node_id())?;
        let request = Request { age_seconds_max: Some(0), is_check: false };
        let response = ask(&self.inner, &member, &request, STATUS_WITHIN).await.ok()?;

        let is_slow = self.inner.probes.own.rounds.lock().is_slow() && self.inner.store.sealing.is_wrapped();
        let slow = is_slow.then(|| warning("the KMS is slow to answer", "`octeliumctl check` waits for it."));
        response.key_failure().or(slow)
    }
}
