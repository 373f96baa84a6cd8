//! The callers of budgets, log-ins, MCP sessions, ACME and rotation, and of the tokens and Secrets that must outlast them.
//! With `--all`, there are also those of teams, approvals and batches.

mod acme;
pub mod approvals;
pub mod batches;
mod budgets;
mod claims;
pub mod compromised;
mod logins;
pub mod rotation;
mod secrets;
mod teams;
mod tools;

use std::{
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize},
    },
    time::Duration,
};

use anyhow::Result;
use octelium_consensus::spawn::boxed;
use parking_lot::Mutex;
use tokio::task::JoinSet;

pub use self::budgets::PROMISE;
use self::claims::Proof;
use super::{load::World, patiently, pebble::Pebble, servers::Servers};
use crate::sim::Random;

/// Visitors below this number are locked out after a while.
const FIRST_MEMBER: u64 = 1_000_000;
/// A cluster that nothing is wrong with answers within this time, however loaded the machine is.
pub const PATIENCE: Duration = Duration::from_secs(30);

/// What these callers share.
pub struct Features {
    pub world: World,
    pub servers: Servers,
    pebble: Option<Pebble>,
    /// The nodes' data directories.
    data: Vec<PathBuf>,
    /// The pause between two new Services. A long run has longer ones, so that its state stays small.
    pace: Duration,
    /// The token of most calls, and that of another User.
    member: String,
    stranger: String,
    /// For each claim of the history.
    proofs: Mutex<Vec<Arc<Proof>>>,
    /// Those of the public Services that were acknowledged.
    hosts: Mutex<Vec<String>>,
    /// How often the callers' CA may have been replaced.
    callers_cas: AtomicUsize,
    /// The number of the budget that most calls of the model spend.
    pub newest_budget: Arc<AtomicU64>,
    /// The request of each refund in the history.
    refunds: Mutex<Vec<String>>,
}

impl Features {
    /// For a run of this `length`.
    ///
    /// # Errors
    /// If a node refuses.
    pub async fn new(
        world: World,
        servers: Servers,
        pebble: Option<Pebble>,
        data: Vec<PathBuf>,
        length: Duration,
    ) -> Result<Arc<Self>> {
        let random = &mut Random::new(0);
        let member = world.visitor(random, FIRST_MEMBER).await?;
        let stranger = world.visitor(random, FIRST_MEMBER + 1).await?;
        let pace = (length / 200).max(Duration::from_secs(4));
        let (proofs, hosts, callers_cas, newest_budget, refunds) = Default::default();
        Ok(Arc::new(Self {
            world,
            servers,
            pebble,
            data,
            pace,
            member,
            stranger,
            proofs,
            hosts,
            callers_cas,
            newest_budget,
            refunds,
        }))
    }

    /// What version 0.2.0 doesn't have and these callers need, with its name.
    pub fn manifests(&self) -> Vec<(&'static str, String)> {
        let provider = &self.servers.provider;
        let filled = |text: &str| {
            let text = text.replace("%UPSTREAM%", &self.servers.upstream.to_string());
            let certificate = serde_json::json!(provider.certificate).to_string();
            text.replace("%ISSUER%", &provider.issuer).replace("%CERTIFICATE%", &certificate)
        };
        let mut all = vec![
            ("models", filled(include_str!("features/budgets.yaml"))),
            ("MCP", filled(include_str!("features/tools.yaml"))),
            ("log-in", filled(include_str!("features/logins.yaml"))),
        ];
        all.extend(self.pebble.as_ref().map(|pebble| ("ACME", pebble.settings(0))));
        all
    }

    /// Starts the callers that every version can serve.
    pub fn begin_common(self: &Arc<Self>, tasks: &mut JoinSet<()>, seed: u64) {
        self.world.history.expect(&secrets::DEEDS);
        tasks.spawn(boxed(secrets::run(self.clone(), Random::new(seed ^ 0x5ec))));
        for node in self.world.nodes() {
            tasks.spawn(boxed(claims::run(self.clone(), node, Random::new(seed ^ (0xc1a0 + node as u64)))));
        }
    }

    /// Applies the manifests, and starts the callers that need 0.3.0.
    ///
    /// # Errors
    /// If a node refuses.
    pub async fn begin_new(self: &Arc<Self>, tasks: &mut JoinSet<()>, seed: u64) -> Result<()> {
        let (world, history) = (&self.world, &self.world.history);
        let text = self.manifests().into_iter().map(|(_, text)| text).collect::<Vec<_>>().join("---\n");
        world.apply_everywhere(&text).await?;
        history.expect(&[&budgets::DEEDS[..], &logins::DEEDS, &tools::DEEDS, &rotation::DEEDS].concat());
        budgets::begin(self, tasks, seed);
        tasks.spawn(boxed(logins::run(self.clone(), Random::new(seed ^ 0x106))));
        tasks.spawn(boxed(tools::run(self.clone(), Random::new(seed ^ 0x700))));
        tasks.spawn(boxed(rotation::run(self.clone(), Random::new(seed ^ 0x407))));
        Ok(())
    }

    /// Starts the callers of teams, approvals and batches.
    ///
    /// # Errors
    /// If a node refuses.
    pub async fn begin_all(self: &Arc<Self>, tasks: &mut JoinSet<()>, seed: u64) -> Result<()> {
        let world = &self.world;
        let approver = patiently(PATIENCE, async || world.api(0).await?.add_person("fay", "finance").await).await?;
        let manifests =
            [teams::MANIFEST, include_str!("features/approvals.yaml"), include_str!("features/batches.yaml")];
        world
            .apply_everywhere(&manifests.join("---\n").replace("%UPSTREAM%", &self.servers.upstream.to_string()))
            .await?;
        world.history.expect(&[teams::DEEDS, approvals::DEEDS, batches::DEEDS].concat());
        tasks.spawn(boxed(teams::run(self.clone(), Random::new(seed ^ 0x7ea))));
        tasks.spawn(boxed(approvals::run(self.clone(), approver, Random::new(seed ^ 0xa99))));
        batches::begin(self, tasks, seed);
        Ok(())
    }

    /// Finds out what has come of their calls, once faults and callers have ended.
    pub async fn finish_all(&self) {
        let (teams, approvals) = tokio::join!(teams::finish(self), approvals::finish(self));
        for (name, result) in [("teams", teams), ("approvals", approvals), ("batches", batches::finish(self).await)] {
            let sentence = result.err().map(|error| format!("{name}: at the end: {error:#}"));
            self.world.history.inner.lock().broken.extend(sentence);
        }
    }

    /// Lets what was under way end, once faults and callers have.
    pub async fn finish_new(&self) {
        tokio::join!(rotation::finish(self), acme::finish(self));
        budgets::callers(self).finish().await;
    }

    /// Asks each node about each claim. They must all have the same state.
    pub async fn finish_common(&self) {
        futures_util::future::join_all(self.world.nodes().map(|node| claims::finish(self, node))).await;
    }
}
