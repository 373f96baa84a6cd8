//! Gateway API and Ingress: the leader makes Services and Secrets of Kubernetes' own routes.
//!
//! Three loops share one task, and so leave the runtime's other thread to Raft. None waits for another:
//!
//! - This file's passes what `sources` has seen and what the state says (`cluster`) to `translator`, and commits the result.
//! - `reports` writes the statuses and Events.
//! - `fronts` keeps the Kubernetes Services at which callers arrive.
//!
//! There are no finalizers: a resource carries the mark of its object, so a complete list tells what was deleted meanwhile.

mod cluster;
mod fronts;
mod manifests;
mod reports;
mod sources;
mod translator;

use std::{
    collections::BTreeMap,
    sync::{Arc, LazyLock},
    time::Duration,
};

use futures_util::FutureExt;
use octelium_api::backoff::Backoff;
use octelium_consensus::{State, spawn::spawn_blocking};
use octelium_control::{
    Control,
    owned::routes::{self, Set},
};
use octelium_routes::Kind;
use tokio::{
    sync::watch,
    task::JoinError,
    time::{Instant, sleep, sleep_until},
};
use tracing::{Instrument, info_span};

pub use self::fronts::standby::follow_pods;
use self::{
    fronts::{Exposures, Wishes},
    reports::Outbox,
    sources::Sources,
    translator::{News, Translator},
};
use crate::{Release, Resource, resources::Retry};

/// What the gateway has refused is tried again no more often, however often the state changes.
const REFUSED_EVERY: Duration = Duration::from_secs(5);
/// The Events of refused objects are written again this often. Kubernetes keeps one for an hour.
const EVENTS_EVERY: Duration = Duration::from_secs(30 * 60);
/// A round begins after so many pieces of news, also if there are more.
const NEWS_MAX: usize = 32;

/// Whether this node listens on each local port, or why not.
pub type Ports = BTreeMap<u16, Result<(), String>>;

/// What the controller needs of the node.
#[derive(Clone)]
pub struct Settings {
    /// The cluster's domain.
    pub domain: String,
    /// It ends the controller's name, so that several releases can share a Kubernetes cluster.
    pub class: Option<String>,
    /// Whether Gateways and their routes are served.
    pub serves_gateway_api: bool,
    /// Whether Ingresses are served.
    pub serves_ingress: bool,
    /// The type of the Kubernetes Services at which callers arrive.
    pub service_type: String,
    /// Whether their ports expect the PROXY protocol.
    pub is_proxied: bool,
    /// The networks whose `X-Forwarded-For` the node believes.
    pub trusted_hops: Vec<String>,
    /// The ports that a node has for other things.
    pub reserved_ports: Vec<u16>,
    /// Says why a chain and its key, both in PEM, can't be used.
    pub check_key_pair: fn(&str, &str) -> Result<(), String>,
    /// The same for the certificates of authorities.
    pub check_authorities: fn(&str) -> Result<(), String>,
}

/// Goes on until it is dropped.
pub async fn run(release: Release, control: Control, settings: Settings, ports: watch::Receiver<Ports>) {
    let (outbox, wishes, exposures) = (watch::Sender::default(), watch::Sender::default(), watch::Sender::default());
    let states = control.watch();
    let seen = states.borrow().clone();
    let controller = Controller {
        sources: Sources::new(&release, &settings),
        control,
        states,
        seen,
        outbox: outbox.clone(),
        wishes: wishes.clone(),
        exposures: exposures.subscribe(),
        unavailable: Retry::default(),
        refused_at: None,
        refused_not_before: Instant::now(),
        is_retry_due: false,
        events_at: Instant::now() + EVENTS_EVERY,
    };
    tokio::select! {
        // It ends only by a panic, after which all is restarted.
        _ = Box::pin(controller.run(&release, settings)) => {}
        () = Box::pin(reports::write(&release, &outbox)) => {}
        () = Box::pin(fronts::keep(&release, wishes.subscribe(), ports, &exposures)) => {}
    }
}

/// Deletes what was made of routes while the settings served them. Nothing would keep it up to date.
pub async fn withdraw(control: Control) {
    let mut backoff = Backoff::default();
    loop {
        let state = control.watch().borrow().clone();
        let empty = |owner| Set { owner, team: None, resources: Vec::new() };
        let sets: Vec<Set> = routes::owners(&state).into_iter().map(empty).collect();
        if sets.is_empty() {
            return;
        }
        tracing::warn!(objects = sets.len(), "Gateway API and Ingress are turned off, so their Services are deleted");
        control.change_routes(sets).await;
        sleep(backoff.pause()).await;
    }
}

fn resource(kind: Kind) -> Resource {
    static VERSIONS: LazyLock<BTreeMap<Kind, String>> =
        LazyLock::new(|| Kind::ALL.into_iter().map(|kind| (kind, kind.api_version())).collect());
    Resource { api_version: VERSIONS[&kind].as_str(), plural: kind.plural(), is_namespaced: kind.is_namespaced() }
}

struct Controller {
    control: Control,
    sources: Sources,
    states: watch::Receiver<Arc<State>>,
    /// The translator knows all that matters of this state.
    seen: Arc<State>,
    outbox: watch::Sender<Outbox>,
    wishes: watch::Sender<Wishes>,
    /// `None` until the fronts are listed.
    exposures: watch::Receiver<Option<Arc<Exposures>>>,
    /// For what couldn't be committed.
    unavailable: Retry,
    is_retry_due: bool,
    /// When what was refused is tried again.
    refused_at: Option<Instant>,
    refused_not_before: Instant,
    /// When the Events of refused objects are repeated.
    events_at: Instant,
}

impl Controller {
    async fn run(mut self, release: &Release, settings: Settings) -> Result<(), JoinError> {
        let (own, state) = (release.clone(), self.seen.clone());
        let mut translator = spawn_blocking(move || Box::new(Translator::new(&own, &settings, &state))).await?;
        // Without them, a new leader would tell every Gateway and Ingress that it has no address.
        while self.exposures.borrow().is_none() {
            tokio::select! {
                () = self.sources.changed() => {}
                _ = self.exposures.changed() => {}
            }
        }
        loop {
            translator = self.round(translator).instrument(info_span!("reconcile routes")).await?;
            // Nothing is gathered on purpose: what arrives during one commit shares the next.
            if !translator.has_more() {
                self.changed().await;
            }
            for _ in 0..NEWS_MAX {
                if self.changed().now_or_never().is_none() {
                    break;
                }
            }
        }
    }

    /// Waits for a reason to make a round. Nothing is lost if it is cancelled.
    async fn changed(&mut self) {
        tokio::select! {
            () = self.sources.changed() => {}
            () = cluster::changed(&mut self.states, &mut self.seen) => {}
            Ok(()) = self.exposures.changed() => {}
            () = sleep_until(self.events_at) => {} // nothing tells that an Event has expired
            () = self.unavailable.due() => self.is_retry_due = true,
            () = sleep_until(self.refused_at.unwrap_or(self.refused_not_before)), if self.refused_at.is_some() => {}
        }
    }

    async fn round(&mut self, mut translator: Box<Translator>) -> Result<Box<Translator>, JoinError> {
        let (now, state) = (Instant::now(), self.states.borrow_and_update().clone());
        let retries_refused = self.refused_at.take_if(|at| *at <= now).is_some();
        if retries_refused {
            self.refused_not_before = now + REFUSED_EVERY;
        }
        let repeats_refusals = self.events_at <= now;
        if repeats_refusals {
            self.events_at = now + EVENTS_EVERY;
        }
        let news = News {
            updates: self.sources.take(),
            before: std::mem::replace(&mut self.seen, state.clone()),
            state,
            exposures: self.exposures.borrow_and_update().clone().unwrap_or_default(),
            retries_refused,
            repeats_refusals,
            retries_unavailable: std::mem::take(&mut self.is_retry_due),
        };
        // This runtime runs Raft.
        let (mut translator, batch) = spawn_blocking(move || {
            let batch = translator.translate(news);
            (translator, batch)
        })
        .await?;
        if batch.may_lift_refusals {
            self.refused_at = Some(self.refused_not_before);
        }
        let outcomes = if batch.sets.is_empty() { Vec::new() } else { self.control.change_routes(batch.sets).await };
        if let Some(wanted) = &batch.wanted {
            self.sources.want(wanted);
        }
        translator.settle(batch.translated, outcomes, &self.outbox, &self.wishes);
        self.unavailable.record(translator.has_unavailable());
        Ok(translator)
    }
}
