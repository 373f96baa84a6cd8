//! Runs managed containers as Deployments, and reports their ready pods, to which all nodes then route.
//!
//! Each round compares what the Services ask for with the watched objects. Writes are tasks of their own, so that a slow
//! API server doesn't delay the news that a pod is leaving.

mod observed;
mod pod;
mod render;
mod resources;
mod status;
mod write;

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
    time::Duration,
};

use octelium_api::{
    backoff::Backoff,
    container::env::{self, KubernetesSecretRef},
};
use octelium_control::{
    Control, Rejection,
    containers::{SecretValues, Workload, Workloads},
};
use tokio::{
    task::JoinSet,
    time::{Instant, sleep_until, timeout_at},
};
use tracing::{Instrument, info_span};

use self::{
    observed::{Object, Observed, Pod},
    render::Wanted,
    write::Fingerprints,
};
use crate::{Error, Release, secrets::Secrets};

/// Containers whose objects are written at the same time.
const WRITES_MAX: usize = 16;
/// The shortest pause between two rounds. Events that arrive meanwhile share a round, and a Raft command.
const ROUND_PAUSE: Duration = Duration::from_millis(50);
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// Goes on until it is dropped. `egress`: private networks that the containers may reach.
pub async fn run(release: Release, control: Control, egress: Vec<String>) {
    let workloads = match Workloads::new(&control).await {
        Ok(workloads) => workloads,
        Err(error) => return tracing::warn!(%error, "managed containers can't be read now"),
    };
    let mut controller = Controller {
        observed: Observed::new(&release),
        secrets: Secrets::new(&release),
        release,
        control,
        egress: egress.into(),
        workloads,
        entries: BTreeMap::new(),
        writes: JoinSet::new(),
    };
    loop {
        let began = Instant::now();
        let retry = controller.round().instrument(info_span!("reconcile containers")).await.unwrap_or_else(|error| {
            tracing::debug!(%error, "managed containers wait for a majority");
            Some(Instant::now() + RETRY_AFTER)
        });
        // A round visits every container. With thousands, the pause leaves half of the thread to others.
        let pause_ends = Instant::now() + began.elapsed().clamp(ROUND_PAUSE, RETRY_AFTER);
        tokio::select! {
            () = controller.event() => {}
            () = sleep_until(retry.unwrap_or(began)), if retry.is_some() => {}
        }
        while Instant::now() < pause_ends && timeout_at(pause_ends, controller.event()).await.is_ok() {}
    }
}

struct Controller {
    release: Release,
    control: Control,
    egress: Arc<[String]>,
    workloads: Workloads,
    observed: Observed,
    secrets: Secrets,
    /// By the name that all objects of a container have.
    entries: BTreeMap<String, Entry>,
    writes: JoinSet<(String, Result<Fingerprints, Error>)>,
}

/// What is known of one container.
#[derive(Default)]
struct Entry {
    /// `None`: no Service asks for it any more.
    workload: Option<Arc<Workload>>,
    /// `None` until its Kubernetes Secrets, the chart's defaults and the LimitRanges are read.
    wanted: Option<Arc<Wanted>>,
    /// Its objects as the last write left them.
    written: Fingerprints,
    /// The objects that a watch has reported since. Only these are compared: the others may lag behind the write.
    touched: [bool; 3],
    is_due: bool,
    is_writing: bool,
    failure: Option<Error>,
    not_before: Option<Instant>,
    backoff: Backoff,
}

impl Entry {
    fn start_over(&mut self) {
        (self.wanted, self.failure, self.not_before, self.is_due) = (None, None, None, true);
    }

    /// Makes a write due if somebody else has changed one of its objects.
    fn check_drift(&mut self, objects: [Option<&Object>; 3]) {
        for ((is_touched, object), written) in self.touched.iter_mut().zip(objects).zip(self.written) {
            self.is_due |= std::mem::take(is_touched) && object.map(|object| object.fingerprint) != written;
        }
    }

    fn finish_write(&mut self, name: &str, result: Result<Fingerprints, Error>) {
        self.is_writing = false;
        match result {
            Ok(written) => {
                (self.written, self.failure, self.backoff) = (written, None, Backoff::default());
                // The pause lets the watches see a deletion, and slows a fight with another controller.
                self.not_before = (!self.is_due).then(|| Instant::now() + RETRY_AFTER);
            }
            Err(error) => {
                if self.failure.as_ref() != Some(&error) {
                    tracing::warn!(name, %error, "the objects of a managed container can't be written");
                }
                self.not_before = Some(Instant::now() + self.backoff.pause());
                (self.failure, self.is_due) = (Some(error), true);
            }
        }
    }
}

impl Controller {
    /// Waits for news and notes it. Nothing is lost if it is cancelled.
    async fn event(&mut self) {
        let [policies, services, deployments] = &mut self.observed.objects;
        let (kind, names) = tokio::select! {
            names = policies.changed() => (observed::POLICY, names),
            names = services.changed() => (observed::SERVICE, names),
            names = deployments.changed() => (observed::DEPLOYMENT, names),
            names = self.observed.pods.changed() => {
                // The Secrets of containers aren't watched. That one was deleted shows when a pod needs it.
                let pods = names.iter().filter_map(|name| self.observed.pods.objects().get(name));
                for pod in pods.filter(|pod| pod.may_lack_secret()) {
                    self.entries.entry(pod.container.clone()).or_default().is_due = true;
                }
                return;
            }
            () = self.workloads.changed() => return,
            names = self.observed.owner.changed() => {
                for entry in self.entries.values_mut().filter(|_| !names.is_empty()) {
                    entry.written = Fingerprints::default();
                    entry.start_over();
                }
                return;
            }
            names = self.observed.limit_ranges.changed() => {
                return self.entries.values_mut().filter(|_| !names.is_empty()).for_each(Entry::start_over);
            }
            names = self.secrets.changed() => {
                let uses = |workload: &Workload| secret_names(workload).any(|name| names.contains(name));
                let users = self.entries.values_mut().filter(|entry| entry.workload.as_deref().is_some_and(uses));
                return users.for_each(Entry::start_over);
            }
            Some(done) = self.writes.join_next() => {
                let (name, result) = done.expect("writes are never cancelled, and a panic restarts the controller");
                return self.entries.entry(name.clone()).or_default().finish_write(&name, result);
            }
        };
        for name in names {
            self.entries.entry(name).or_default().touched[kind] = true;
        }
    }

    /// Returns when the next round is due without any news.
    async fn round(&mut self) -> Result<Option<Instant>, Rejection> {
        self.workloads.confirm().await?;
        self.follow_workloads();
        let pods = self.observed.pods_by_container();
        let occupied = pods.keys().map(|name| (*name).to_owned()).collect();
        let statuses = self.statuses(&pods);
        let retry = match self.observed.owner_if_complete() {
            Some(Ok(owner)) => self.start_writes(&owner, &occupied),
            _ => {
                // A new list doesn't report what was made and deleted while there was no watch.
                self.entries.values_mut().for_each(|entry| entry.touched = [true; 3]);
                None
            }
        };
        self.control.report_containers(statuses).await?;
        Ok(retry)
    }

    fn follow_workloads(&mut self) {
        let mut new: HashMap<_, _> = self.workloads.iter().map(|workload| (Arc::as_ptr(workload), workload)).collect();
        let mut has_changed = false;
        for entry in self.entries.values_mut() {
            if entry.workload.take_if(|known| new.remove(&Arc::as_ptr(known)).is_none()).is_some() {
                entry.start_over();
                has_changed = true;
            }
        }
        for workload in new.into_values() {
            let entry = self.entries.entry(workload.object_name(&self.release.name)).or_default();
            entry.workload = Some(workload.clone());
            entry.start_over();
            has_changed = true;
        }
        if has_changed {
            let all = self.workloads.iter().flat_map(|workload| secret_names(workload));
            self.secrets.want(all.cloned().collect());
        }
        let Some((rules, ranges)) = self.observed.rules() else { return };
        for (name, entry) in self.entries.iter_mut().filter(|(_, entry)| entry.wanted.is_none()) {
            let Some(workload) = &entry.workload else { continue };
            let values: Option<Result<BTreeMap<_, _>, _>> = references(workload)
                .map(|(variable, entry)| {
                    Some(self.secrets.get(&entry.name, &entry.key)?.map(|value| (variable, value)))
                })
                .collect();
            let Some(values) = values else { continue };
            let invalid = |text| Error::new(400, "InvalidSecret", text);
            let own = &workload.container;
            let checked = match rules {
                Ok(rules) => {
                    rules.check(own, &self.secrets).map(|allowed| allowed.map(|()| rules.settings(own, &ranges)))
                }
                Err(error) => Some(Err(error.clone())),
            };
            let Some(pod) = checked else { continue };
            let made = pod.and_then(|pod| {
                let secrets = workload.secret_values(&values?).map_err(invalid)?;
                Ok((SecretValues { revision: pod.revision(own, &secrets.revision), ..secrets }, pod))
            });
            let error = made.as_ref().err().cloned();
            let (secrets, pod) = made.unwrap_or_default();
            entry.wanted = Some(Arc::new(Wanted {
                name: name.clone(),
                release: self.release.name.clone(),
                workload: workload.clone(),
                secrets,
                pod,
                error,
                egress: self.egress.clone(),
            }));
        }
    }

    fn start_writes(&mut self, owner: &str, occupied: &BTreeSet<String>) -> Option<Instant> {
        let exists = |name: &str| self.observed.of(name).iter().any(Option::is_some);
        self.entries.retain(|name, entry| entry.workload.is_some() || entry.is_writing || exists(name));
        let (now, mut retry) = (Instant::now(), None::<Instant>);
        for (name, entry) in self.entries.iter_mut().filter(|(_, entry)| !entry.is_writing) {
            let mut objects = self.observed.of(name);
            entry.check_drift(objects);
            if entry.workload.is_none() {
                objects = write::deletable(objects, occupied.contains(name));
            }
            let wanted = match &entry.wanted {
                Some(wanted) if entry.is_due => Some(wanted.clone()),
                None if entry.workload.is_none() && objects.iter().any(Option::is_some) => None,
                _ => continue,
            };
            if let Some(later) = entry.not_before.filter(|later| *later > now) {
                retry = Some(retry.map_or(later, |retry| retry.min(later)));
            } else if self.writes.len() < WRITES_MAX {
                (entry.is_due, entry.is_writing) = (false, true);
                let (release, name, owner) = (self.release.clone(), name.clone(), owner.to_owned());
                let (objects, written) = (objects.map(Option::<&Object>::cloned), entry.written);
                self.writes.spawn(async move {
                    let result = match wanted {
                        Some(wanted) => write::apply(&release, &wanted, &owner, objects, written).await,
                        None => write::delete(&release, &name, objects).await,
                    };
                    (name, result)
                });
            }
        }
        retry
    }

    fn statuses(&self, pods: &HashMap<&str, Vec<&Pod>>) -> Vec<(Arc<Workload>, status::Status)> {
        let blocked = self.observed.owner_if_complete();
        let mut statuses = Vec::new();
        for (name, entry) in &self.entries {
            let Some(workload) = &entry.workload else { continue };
            let mut status = self.control.container_status(workload);
            let pods = pods.get(name.as_str()).map_or(&[][..], Vec::as_slice);
            if self.observed.pods.is_complete() {
                status::set_addresses(&mut status, pods);
            }
            match (&blocked, &entry.wanted) {
                (Some(Err(error)), _) => status::set_error(&mut status, error),
                (Some(Ok(_)), Some(wanted)) => {
                    status::set_rollout(&mut status, wanted, self.observed.of(name)[observed::DEPLOYMENT], pods);
                    entry.failure.iter().chain(&wanted.error).for_each(|error| status::set_error(&mut status, error));
                }
                (None, _) | (_, None) => {}
            }
            statuses.push((workload.clone(), status));
        }
        statuses
    }
}

/// The Kubernetes Secrets that a container names.
fn secret_names(workload: &Workload) -> impl Iterator<Item = &String> {
    let for_pulling = workload.container.image_pull_secrets.iter().map(|secret| &secret.name);
    references(workload).map(|(_, entry)| &entry.name).chain(for_pulling)
}

/// The variables that come from Kubernetes Secrets.
fn references(workload: &Workload) -> impl Iterator<Item = (&str, &KubernetesSecretRef)> {
    workload.variables().into_iter().filter_map(|(name, source)| match source {
        env::Type::KubernetesSecretRef(entry) => Some((name, entry)),
        _ => None,
    })
}
