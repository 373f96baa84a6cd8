//! Follows the namespaces of teams, as they come and go in the replicated state.
//!
//! Each has a controller of its own, so one that can't be listed, or has too much, holds back no other. All run in one
//! task, and so leave the runtime's other thread to Raft.

use std::{
    collections::{HashMap, HashSet},
    sync::{Arc, atomic::AtomicUsize},
    time::Duration,
};

use futures_util::{
    StreamExt,
    future::{AbortHandle, abortable},
    stream::FuturesUnordered,
};
use octelium_api::{Kind, backoff::Backoff, team::Team};
use octelium_consensus::State;
use octelium_control::{Control, owned::TeamNamespace};
use tokio::{sync::Semaphore, time::sleep};

use crate::{Release, crd};

/// Each takes a connection for every kind, and those of its Secrets.
const NAMESPACES_MAX: usize = 100;
/// Namespaces that are asked at the same time whether they can be listed.
const PROBES_AT_ONCE: usize = 4;
/// The shortest and the longest pause before a namespace is tried again.
const PAUSES: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(60));

/// What the namespaces share.
struct Teams {
    release: Release,
    control: Control,
    class: Option<String>,
    not_ready: Arc<AtomicUsize>,
    followed: Semaphore,
    probes: Semaphore,
}

/// As [`super::run`], for the namespaces of teams.
pub async fn run(release: Release, control: Control, class: Option<String>, not_ready: Arc<AtomicUsize>) {
    let mut states = control.watch();
    let (followed, probes) = (Semaphore::new(NAMESPACES_MAX), Semaphore::new(PROBES_AT_ONCE));
    let teams = Teams { release, control, class, not_ready, followed, probes };
    let mut handles = HashMap::<TeamNamespace, AbortHandle>::new();
    let (mut controllers, mut seen) = (FuturesUnordered::new(), None);
    loop {
        let state = states.borrow_and_update().clone();
        let index = Some(state.changed_index(Kind::Namespace));
        if seen != index {
            seen = index;
            let wanted = namespaces(&state);
            handles.extract_if(|known, _| !wanted.contains(known)).for_each(|(_, handle)| handle.abort());
            for namespace in wanted {
                handles.entry(namespace).or_insert_with_key(|namespace| {
                    let (controller, handle) = abortable(Box::pin(teams.follow(namespace.clone())));
                    controllers.push(controller);
                    handle
                });
            }
        }
        drop(state);
        tokio::select! {
            Ok(()) = states.changed() => {}
            Some(_) = controllers.next() => {}
            else => return std::future::pending().await,
        }
    }
}

fn namespaces(state: &State) -> HashSet<TeamNamespace> {
    let mut all = HashSet::new();
    for team in state.list(Kind::Namespace).filter_map(|stored| Team::of(&stored.object)) {
        let namespaces = team.spec.kubernetes_namespaces.iter().cloned();
        all.extend(namespaces.map(|namespace| TeamNamespace { team: team.name.to_owned(), namespace }));
    }
    all
}

impl Teams {
    async fn follow(&self, of_team: TeamNamespace) {
        let (team, namespace) = (of_team.team.as_str(), of_team.namespace.as_str());
        if namespace == self.release.namespace {
            tracing::warn!(team, namespace, "a team has the gateway's own namespace, whose objects keep all rights");
            return;
        }
        let release = self.release.within(namespace);
        self.wait_for_access(&release, team).await;
        if self.followed.available_permits() == 0 {
            tracing::warn!(team, namespace, limit = NAMESPACES_MAX, "a team's namespace waits: too many are followed");
        }
        let _followed = self.followed.acquire().await;
        tracing::info!(team, namespace, "the objects in a team's namespace are followed");
        loop {
            let class = self.class.as_deref().unwrap_or_default();
            super::follow(&release, &self.control, class, Some(&of_team), &self.not_ready).await;
            tracing::error!(team, namespace, "the controller of a team's namespace has failed, and starts again");
            sleep(PAUSES.1).await;
        }
    }

    /// A team may have a namespace only for its upstreams. That costs a call now and then, and no watch.
    async fn wait_for_access(&self, release: &Release, team: &str) {
        let (_, resource) = crd::resources().next().expect("some kinds have definitions");
        // No object has this name, so the answer is small.
        let path = format!("{}?fieldSelector=metadata.name%3D-", release.path(resource, ""));
        let (mut backoff, mut is_reported) = (Backoff::jittered(PAUSES.0, PAUSES.1), false);
        loop {
            let probing = self.probes.acquire().await;
            let Some(error) = release.document(&path).await.err() else { return };
            drop(probing);
            // The gateway's own controller reports an outage or a missing CRD.
            if error.code == 403 && !is_reported {
                is_reported = true;
                let namespace = release.namespace.as_str();
                tracing::warn!(team, namespace, %error, "a team's namespace can't be listed; add it to the chart's `gitops.teams`");
            }
            sleep(backoff.pause()).await;
        }
    }
}
