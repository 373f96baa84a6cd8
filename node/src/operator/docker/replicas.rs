//! Keeps the replicas of one managed container running. Those of an earlier revision serve until all new ones are ready.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures_util::future::join_all;
use octelium_api::{backoff::Backoff, container::Status};
use octelium_consensus::spawn::boxed;
use octelium_control::{
    Control,
    containers::{SecretValues, Workload},
};
use tokio::{
    sync::watch,
    task::JoinSet,
    time::{Instant, timeout},
};
use tracing::{Instrument, info_span};
use uuid::Uuid;

use super::{
    engine::{CONTAINER_LABEL, Engine, Listed, REVISION_LABEL},
    probe::Prober,
    spec,
};

const ROUND_EVERY: Duration = Duration::from_secs(1);
/// A replica that gets no more requests has this long for those under way, before it is told to stop.
const DRAIN: Duration = Duration::from_secs(10);
/// The longest pause between two attempts to start replicas.
const BACKOFF_MAX: Duration = Duration::from_secs(60);

/// A reason in one word, and a message.
type Failure = (&'static str, String);

pub struct Replicas {
    name: String,
    engine: Engine,
    control: Control,
    /// By id.
    replicas: BTreeMap<String, Replica>,
    /// The addresses that got requests before this node's start.
    inherited: Vec<String>,
    /// At most one task, which may pull an image for minutes.
    starting: JoinSet<Result<(), Failure>>,
    removing: JoinSet<()>,
    failure: Option<Failure>,
    backoff: Backoff,
    not_before: Instant,
}

struct Replica {
    listed: Listed,
    /// What it was made from; `None` if that is older than this process.
    workload: Option<Arc<Workload>>,
    readiness: Prober,
    liveness: Prober,
    has_served: bool,
    /// Since when it gets no requests, and waits for its removal.
    retired: Option<Instant>,
}

impl Replica {
    fn is_of(&self, revision: &str) -> bool {
        self.retired.is_none() && self.listed.label(REVISION_LABEL) == revision
    }

    fn is_ready(&self) -> bool {
        self.retired.is_none() && self.listed.is_running() && self.readiness.is_healthy && self.liveness.is_healthy
    }

    async fn probe(&mut self, engine: &Engine) {
        let Some(workload) = self.workload.as_ref().filter(|_| self.retired.is_none()) else { return };
        self.readiness.poll(&workload.readiness_probe(), &self.listed).await;
        self.has_served |= self.readiness.is_healthy;
        if !self.liveness.is_healthy {
            engine.act(&self.listed.id, "kill").await.ok(); // repeated in the next round
        } else if let Some(probe) = &workload.container.liveness_probe {
            self.liveness.poll(probe, &self.listed).await;
        }
    }
}

impl Replicas {
    pub fn new(name: String, engine: Engine, control: Control) -> Self {
        Self {
            name,
            engine,
            control,
            replicas: BTreeMap::new(),
            inherited: Vec::new(),
            starting: JoinSet::new(),
            removing: JoinSet::new(),
            failure: None,
            backoff: Backoff::new(ROUND_EVERY, BACKOFF_MAX),
            not_before: Instant::now(),
        }
    }

    /// Ends when there is no workload, and no container is left.
    pub async fn run(mut self, mut wanted: watch::Receiver<Option<Arc<Workload>>>) {
        if let Some(workload) = &*wanted.borrow() {
            self.inherited = self.control.container_status(workload).addresses;
        }
        loop {
            let workload = wanted.borrow_and_update().clone();
            // Before the list, which then has all that the task has made.
            if let Some(done) = self.starting.try_join_next() {
                self.failure = done.ok().and_then(Result::err).or(self.failure.take());
                self.not_before = Instant::now() + self.backoff.pause();
            }
            let listed = self.list().await;
            match workload {
                Some(workload) => {
                    let status = self.round(&workload, listed.err()).await;
                    // A replica is removed only once requests avoid it.
                    if self.control.report_containers(vec![(workload, status)]).await.is_ok() {
                        self.remove_retired();
                    }
                }
                None if listed.is_ok() && self.replicas.is_empty() => return,
                None => {
                    self.retire("", 0);
                    self.remove_retired();
                }
            }
            match timeout(ROUND_EVERY, wanted.changed()).await {
                Ok(Ok(())) => {
                    (self.starting, self.failure) = (JoinSet::new(), None);
                    self.backoff.reset();
                    self.not_before = Instant::now();
                }
                Ok(Err(_)) => return,
                Err(_) => {}
            }
        }
    }

    async fn list(&mut self) -> Result<(), Failure> {
        let all = self.engine.list(&format!("{CONTAINER_LABEL}={}", self.name)).await.map_err(failed("Unreachable"))?;
        let serving = std::mem::take(&mut self.inherited);
        let mut known = std::mem::take(&mut self.replicas);
        for listed in all {
            let (readiness, liveness) = (Prober::new(false), Prober::new(true));
            let replica = match known.remove(&listed.id) {
                Some(known) if known.listed.address() == listed.address() => Replica { listed, ..known },
                Some(known) => Replica { listed, readiness, liveness, ..known },
                None => {
                    let serves = listed.address().is_some_and(|address| serving.contains(&address.to_string()));
                    Replica {
                        listed,
                        workload: None,
                        readiness: Prober::new(serves),
                        liveness,
                        has_served: serves,
                        retired: None,
                    }
                }
            };
            self.replicas.insert(replica.listed.id.clone(), replica);
        }
        Ok(())
    }

    async fn round(&mut self, workload: &Arc<Workload>, unlisted: Option<Failure>) -> Status {
        let secrets = workload.secret_values(&BTreeMap::new());
        let revision = secrets.as_ref().map(|secrets| secrets.revision.clone()).unwrap_or_default();
        for replica in self.replicas.values_mut().filter(|replica| replica.is_of(&revision)) {
            replica.workload = Some(workload.clone());
        }
        let probes: Vec<_> = self.replicas.values_mut().map(|replica| replica.probe(&self.engine)).collect();
        join_all(probes).await;
        let replicas = workload.container.replicas.max(1);
        let (is_ready, failure) = match (unlisted, secrets) {
            (Some(failure), _) => (false, Some(failure)),
            (None, Err(message)) => (false, Some(("InvalidSecret", message))),
            (None, Ok(secrets)) => {
                let is_ready = self.retire(&revision, replicas as usize);
                if is_ready {
                    self.failure = None;
                    self.backoff.reset();
                } else if self.starting.is_empty() {
                    self.start(workload, secrets, replicas as usize);
                }
                (is_ready, self.failure.clone())
            }
        };
        let ready = self.replicas.values().filter(|replica| replica.is_ready());
        let addresses: Vec<_> = ready.filter_map(|replica| Some(replica.listed.address()?.to_string())).collect();
        let (reason, message) = failure.unwrap_or_default();
        let ready_replicas = addresses.len().try_into().unwrap_or(u32::MAX);
        let Status { name, ready_revision, .. } = self.control.container_status(workload);
        let ready_revision = if is_ready { revision } else { ready_revision };
        Status { name, ready_revision, replicas, ready_replicas, is_ready, reason: reason.into(), message, addresses }
    }

    /// Retires the replicas that aren't needed for `count` of `revision`. Returns whether so many are ready.
    fn retire(&mut self, revision: &str, count: usize) -> bool {
        let (mut new, old): (Vec<_>, Vec<_>) = self.replicas.values_mut().partition(|replica| replica.is_of(revision));
        new.sort_by_key(|replica| !replica.is_ready());
        let is_ready = new.iter().filter(|replica| replica.is_ready()).count() >= count;
        let replaced =
            old.into_iter().filter(|replica| is_ready || !replica.has_served || !replica.listed.is_running());
        for replica in new.into_iter().skip(count).chain(replaced) {
            replica.retired.get_or_insert_with(Instant::now);
        }
        is_ready
    }

    /// Starts stopped replicas again, which keeps their logs, and makes the missing ones.
    fn start(&mut self, workload: &Arc<Workload>, secrets: SecretValues, count: usize) {
        let new = || self.replicas.values().filter(|one| one.is_of(&secrets.revision)).map(|one| &one.listed);
        if let Some(exited) = new().find(|listed| listed.state == "exited") {
            // Without the time that follows the code, or the status would change every second.
            let message = exited.status.split_inclusive(')').next().unwrap_or_default();
            self.failure = Some(("CrashLoopBackOff", message.to_owned()));
        }
        let stopped: Vec<_> = new().filter(|listed| !listed.is_running()).map(|listed| listed.id.clone()).collect();
        let missing = count.saturating_sub(new().count());
        if missing + stopped.len() > 0 && self.not_before <= Instant::now() {
            let launching = launch(self.engine.clone(), workload.clone(), secrets, stopped, missing);
            self.starting.spawn(launching.instrument(info_span!("reconcile containers")));
        }
    }

    fn remove_retired(&mut self) {
        if !self.removing.is_empty() {
            // The next round's list says what is left.
            while self.removing.try_join_next().is_some() {}
            return;
        }
        for (id, replica) in &self.replicas {
            if replica.retired.is_some_and(|since| since.elapsed() >= DRAIN || !replica.listed.is_running()) {
                let (engine, id) = (self.engine.clone(), id.clone());
                self.removing.spawn(boxed(async move {
                    if let Err(error) = engine.remove(&id).await {
                        tracing::warn!(id, error = format!("{error:#}"), "a container can't be removed now");
                        tokio::time::sleep(DRAIN).await;
                    }
                }));
            }
        }
    }
}

async fn launch(
    engine: Engine,
    workload: Arc<Workload>,
    secrets: SecretValues,
    mut stopped: Vec<String>,
    missing: usize,
) -> Result<(), Failure> {
    let spec = spec::container(&engine.node, &workload, &secrets);
    for _ in 0..missing {
        let name = format!("{}-{:08x}", workload.object_name(&engine.node), Uuid::new_v4().as_fields().0);
        let mut created = engine.create(&name, &spec).await;
        if matches!(created, Ok(None)) {
            engine.pull(&workload.container.image, secrets.login.as_ref()).await.map_err(failed("ImagePullBackOff"))?;
            created = engine.create(&name, &spec).await;
        }
        let id = created.map_err(failed("CreateContainerError"))?;
        stopped.push(id.ok_or(("CreateContainerError", "the image is missing after its pull".to_owned()))?);
    }
    for id in stopped {
        engine.act(&id, "start").await.map_err(failed("RunContainerError"))?;
    }
    Ok(())
}

fn failed(reason: &'static str) -> impl Fn(anyhow::Error) -> Failure {
    move |error| (reason, format!("{error:#}"))
}
