//! This node as a member of a cluster: its certificate, the server for other nodes, connections to them, and how new
//! ones join.
//!
//! Whatever passes between nodes is TLS 1.3 with certificates of the cluster's own authority on both sides. A certificate names
//! one node of one cluster, so that a connection is to the node that was meant, and a request is from the node that says so.

pub mod authority;
pub mod bootstrap;
pub mod contacts;
pub mod files;
pub mod gossip;
pub mod incarnation;
pub mod join;
pub mod link;
pub mod relay;
pub mod server;
mod shared_connection;
pub mod tls;
pub(crate) mod wiped;

use std::{
    net::{TcpListener, UdpSocket},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use anyhow::{Context, Result, anyhow, bail};
use octelium_actors::membership;
use octelium_consensus::{
    Options, Peers, Recovered, Replica, SealingKey, boot_time_ns,
    seal::KeyId,
    state::keyspace::{self, Scope},
};
use octelium_control::{Control, nodes};
use parking_lot::Mutex;
use rustls::pki_types::CertificateDer;
use uuid::Uuid;

use self::{
    authority::Identity,
    incarnation::Incarnation,
    join::JoinHandler,
    link::{Locate, TlsLink},
    server::{AnswerPod, Handlers, JoinTokenIssuer, Server},
};
use crate::{
    config::{Clustered, Config},
    data_dir::make_directory,
    system::handover,
    tasks::Monitor,
};

/// How often this node's certificate is renewed, beside each start. It is valid for a month.
const RENEW_EVERY: Duration = Duration::from_secs(5 * 24 * 60 * 60);
/// How long a node that stops tries to hand over leadership.
const STEP_DOWN_WITHIN: Duration = Duration::from_secs(8);

/// Why a node stops if another process runs with its id.
pub const DUPLICATE_NODE: &str = "other nodes hear another process with this node's id, or know a later start of it: a data directory belongs to one machine, \
     and neither a copy of it nor one from a backup can be used: give this node an empty one and let it join again";

/// What a pod adds to the links between nodes.
pub struct PodLinks {
    /// Finds other pods.
    pub locate: Locate,
    /// Answers them.
    pub answer: AnswerPod,
}

/// A starting node's part in the cluster, until its replica is ready.
pub struct ClusterStart {
    settings: Clustered,
    data_dir: PathBuf,
    listener: TcpListener,
    datagrams: UdpSocket,
    address: String,
    link: TlsLink,
    identity: Option<Identity>,
    /// Whether a new data directory founds a cluster or joins one.
    start: octelium_consensus::Start,
    handlers: Arc<Handlers>,
    answer_pod: Option<AnswerPod>,
    monitor: Monitor,
    incarnation: Incarnation,
    /// Whether the stored state has the CA that this node's files have.
    has_current_ca: bool,
}

/// This node's part in the cluster; dropping it stops the server for other nodes.
pub struct Membership {
    /// Where other nodes reach this one.
    pub address: String,
    link: TlsLink,
    server: Server,
    data_dir: PathBuf,
    has_joined: bool,
    /// When the certificate was made, by [`boot_time_ns`], and the authorities and the sealing key that it goes with.
    renewed: Mutex<(u64, Vec<CertificateDer<'static>>, KeyId)>,
    sealing: Arc<SealingKey>,
    incarnation: Incarnation,
    gossip: Gossip,
}

/// What gossip is started with.
struct Gossip {
    cluster: Uuid,
    datagrams: UdpSocket,
    seeds: Vec<String>,
}

impl ClusterStart {
    /// Binds the cluster address, and joins a cluster if the settings say so. `None` if this node is to stay alone.
    ///
    /// # Errors
    /// If the address is taken, the data directory belongs to another cluster, or the cluster doesn't take this node in.
    pub async fn begin(
        config: &Config,
        sealing: Option<&SealingKey>,
        handlers: Arc<Handlers>,
        pod: Option<PodLinks>,
        monitor: Monitor,
    ) -> Result<Option<Self>> {
        let Some(settings) = config.cluster.clone() else { return Ok(None) };
        let bind = || -> Result<_> {
            let listener = handover::listen("clusterListen", settings.listen)
                .with_context(|| format!("clusterListen: listening on {}", settings.listen))?;
            Ok((gossip::bind(listener.local_addr()?)?, listener))
        };
        // A port that the system has chosen for TCP may be taken for UDP.
        let retries = if settings.listen.port() == 0 { 3 } else { 0 };
        let (datagrams, listener) = (0..retries).find_map(|_| bind().ok()).map_or_else(bind, Ok)?;
        let address = settings.address.clone().map_or_else(|| listener.local_addr().map(|at| at.to_string()), Ok)?;
        let data_dir = config.data_dir.clone();
        if let Some(mark) = Incarnation::refused(&data_dir) {
            bail!(
                "{DUPLICATE_NODE}. If it is certain that no other process has or had this node's data, remove {} and start again",
                mark.display()
            );
        }
        let raft = data_dir.join("raft");
        make_directory(&raft)?;
        let (node, has_log) = octelium_consensus::peek(&raft)?;
        let known = sealing.map_or(Ok(None), |sealing| files::load(&data_dir, node, sealing))?;
        let identity = match (known, &settings.join) {
            (Some(identity), Some(invitation)) if identity.cluster == invitation.token.cluster => {
                tracing::info!("this node is a member already; the join token is not used");
                Some(identity)
            }
            (Some(identity), None) => Some(identity),
            (None, None) => None,
            (Some(_), Some(_)) => return Err(of_another(&data_dir)),
            (None, Some(_)) if has_log => return Err(of_another(&data_dir)),
            (None, Some(invitation)) => {
                let joined = join::ask(invitation, node, &address, &config.domain).await?;
                joined.save(&data_dir, &config.key_file())?;
                Some(joined.identity)
            }
        };
        let start = match (&identity, has_log) {
            (Some(_), false) => octelium_consensus::Start::Join,
            _ => octelium_consensus::Start::Bootstrap,
        };
        let incarnation = Incarnation::next(&data_dir)?;
        let (locate, answer_pod) = pod.map(|pod| (pod.locate, pod.answer)).unzip();
        let link = TlsLink::new(incarnation, locate);
        if let Some(identity) = &identity {
            link.open(identity)?;
        }
        Ok(Some(Self {
            settings,
            data_dir,
            listener,
            datagrams,
            address,
            link,
            identity,
            start,
            handlers,
            answer_pod,
            monitor,
            incarnation,
            has_current_ca: false,
        }))
    }

    /// Whether this node joined an existing cluster.
    pub fn has_joined(&self) -> bool {
        self.identity.as_ref().is_some_and(|identity| identity.has_joined)
    }

    /// Whether this node could serve from what it stored, and no other node takes it for a copy.
    pub fn may_serve_stored(&self) -> bool {
        self.start != octelium_consensus::Start::Join && self.has_current_ca && !self.link.is_refused()
    }

    /// Tells the replica how to reach others.
    pub fn prepare(&self, options: &mut Options) {
        options.start = self.start;
        options.peers = Some(Peers {
            link: Arc::new(self.link.clone()),
            address: self.address.clone(),
            seeds: self.settings.gossip_seeds.clone(),
            seats: self.settings.voters_max,
            voter_grace: self.settings.voter_grace,
        });
    }

    /// Resolves if others hear another process with this node's id.
    pub async fn duplicate_node(&self) {
        self.link.duplicate_node().await;
        self.incarnation.mark_refused(&self.data_dir);
    }

    /// Keeps later starts from using this data directory: it lacks entries that this node had acknowledged, and only
    /// the leader that knows of them can notice that.
    pub fn refuse(&self) {
        self.incarnation.mark_refused(&self.data_dir);
    }

    /// Starts the server for other nodes, if this node has a certificate already: without the others there is no
    /// quorum.
    ///
    /// # Errors
    /// If the listener can't be used.
    pub fn open(&mut self, replica: &Replica, sealing: &SealingKey) -> Result<Option<Server>> {
        // A pod without the setting learns its zone later.
        if self.settings.zone.is_some() || self.answer_pod.is_none() {
            replica.set_zone(self.settings.zone.as_deref().unwrap_or_default());
        }

        // The certificate on disk may be lost, or have expired while the whole cluster was off.
        let state = replica.state();
        let recorded = octelium_control::recorded_unix(|name| nodes::open_key(&state, sealing, name));
        let skew_seconds = recorded.map_or(0, |at| crate::certificates::now_unix().saturating_sub(at));
        // Such a start may never get as far as comparing clocks with the others.
        if skew_seconds > RENEW_EVERY.as_secs().cast_signed() {
            tracing::warn!(
                skew_seconds,
                "clock skew: this clock is far ahead of the time that the cluster last recorded. Correct it, unless this node \
                 was stopped for that long: it may take the certificates of the other nodes for expired"
            );
        }
        match join::renew(|name| nodes::open_key(&state, sealing, name), replica.node_id()) {
            // The state may not have reached the rotation that the files are from.
            Ok(Some(fresh)) if self.identity.as_ref().is_some_and(|known| !known.trusted().contains(&fresh.ca)) => {}
            Ok(Some(mut fresh)) => {
                if let Some(known) = &self.identity {
                    fresh.other_ca = known.trusted().into_iter().find(|ca| *ca != fresh.ca);
                }
                let is_one_of_several = || replica.known_members().len() > 1;
                let has_joined = self.identity.as_ref().map_or_else(is_one_of_several, |known| known.has_joined);
                let identity = Identity { has_joined, ..fresh };
                self.link.open(&identity)?;
                self.identity = Some(identity);
                self.has_current_ca = true;
            }
            Ok(None) => {} // The cluster's keys aren't here yet.
            Err(error) => tracing::warn!(error = %format!("{error:#}"), "the old certificate is used for now"),
        }
        let Some(identity) = &self.identity else { return Ok(None) };
        Server::start(
            self.listener.try_clone()?,
            identity,
            replica.clone(),
            self.handlers.clone(),
            self.answer_pod.clone(),
            &self.monitor,
        )
        .map(Some)
    }

    /// Makes this node a full member: with a new certificate, and able to admit other nodes.
    ///
    /// # Errors
    /// If the cluster's keys can't be made or opened.
    pub async fn complete(
        self,
        server: Option<Server>,
        replica: &Replica,
        control: &Control,
        sealing: Arc<SealingKey>,
    ) -> Result<Membership> {
        let node = replica.node_id();
        if join::renew(|name| control.open_key(name), node)?.is_none() {
            control.keep_keys(&authority::generate()?).await?;
        }
        let has_joined = self.has_joined();
        let identity = fresh(control, node, has_joined)?;
        files::save(&self.data_dir, &identity, &sealing)?;
        self.link.open(&identity)?;
        let server = match server {
            Some(server) => {
                server.renew(&identity)?;
                server
            }
            None => Server::start(
                self.listener,
                &identity,
                replica.clone(),
                self.handlers.clone(),
                self.answer_pod,
                &self.monitor,
            )?,
        };
        let cluster = identity.cluster;
        let join_token_issuer = JoinTokenIssuer {
            join_handler: JoinHandler { control: control.clone(), cluster },
            address: self.address.clone(),
        };
        self.handlers.join_token_issuer.set(join_token_issuer).ok(); // there is one start
        Ok(Membership {
            address: self.address,
            link: self.link,
            server,
            data_dir: self.data_dir,
            has_joined,
            renewed: Mutex::new((boot_time_ns(), identity.trusted(), sealing.id())),
            sealing,
            incarnation: self.incarnation,
            gossip: Gossip { cluster, datagrams: self.datagrams, seeds: self.settings.gossip_seeds },
        })
    }
}

impl Membership {
    /// Tells the cluster where this node is, which may have changed since its last start.
    ///
    /// # Errors
    /// If no leader takes that.
    pub async fn announce(&self, replica: &Replica, control: &Control) -> Result<()> {
        replica.add_member(replica.node_id(), &self.address).await.context("telling the cluster where this node is")?;
        // The leader renews these keys later. Without the first ones there is no gossip yet, but the node can serve.
        if control.gossip_keys().is_empty()
            && let Err(error) = control.renew_gossip_keys().await
        {
            tracing::warn!(%error, "the gossip keys can't be created now");
        }
        Ok(())
    }

    /// As [`ClusterStart::refuse`].
    pub fn refuse(&self) {
        self.incarnation.mark_refused(&self.data_dir);
    }

    /// Resolves if others hear another process with this node's id.
    pub async fn duplicate_node(&self) {
        self.link.duplicate_node().await;
        self.incarnation.mark_refused(&self.data_dir);
    }

    /// The way to tunnels that end at other nodes.
    pub fn relay(&self, replica: Replica) -> relay::Relay {
        relay::Relay { link: self.link.clone(), replica }
    }

    /// What the node's gossip needs.
    ///
    /// # Errors
    /// If the number of this start can't be kept, or the own address isn't known.
    pub async fn gossip(
        &self,
        control: &Control,
        node: u64,
        peers: Arc<membership::Peers>,
        facts: impl Fn() -> membership::Facts + Send + Sync + 'static,
    ) -> Result<membership::Args> {
        gossip::arguments(self, control, node, peers, facts).await
    }

    /// Makes the certificate anew if it is time, or if the authorities or a wrapped sealing key have changed.
    ///
    /// # Errors
    /// If it can't be made; the old one goes on.
    pub fn renew(&self, control: &Control, node: u64) -> Result<()> {
        let mut renewed = self.renewed.lock();
        let identity = fresh(control, node, self.has_joined)?;
        let is_young = Duration::from_nanos(boot_time_ns().saturating_sub(renewed.0)) < RENEW_EVERY;
        let sealed_by = self.sealing.id();
        if is_young && identity.trusted() == renewed.1 && (sealed_by == renewed.2 || !self.sealing.is_wrapped()) {
            return Ok(());
        }
        files::save(&self.data_dir, &identity, &self.sealing)?;
        self.link.open(&identity)?;
        self.server.renew(&identity)?;
        *renewed = (boot_time_ns(), identity.trusted(), sealed_by);
        Ok(())
    }
}

fn of_another(data_dir: &Path) -> anyhow::Error {
    let data_dir = data_dir.display();
    anyhow!(
        "join: {data_dir} holds a cluster of its own, or another one: give this node an empty dataDir, or start it without join"
    )
}

fn fresh(control: &Control, node: u64, has_joined: bool) -> Result<Identity> {
    // From one state: a rotation changes the key and its certificate together.
    let state = control.watch().borrow().clone();
    let identity = join::renew(|name| control.open_key_in(&state, name), node)?;
    let identity = identity.context("the keys of the cluster's nodes can't be opened")?;
    Ok(Identity { has_joined, ..identity })
}

/// Turns one data directory into a cluster of its own, for when a majority of the old cluster is lost for good. Nodes
/// of the old cluster that come back don't belong to it.
///
/// # Errors
/// If the directory is in use or damaged.
pub async fn recover(data_dir: &Path) -> Result<Recovered> {
    let options = Options::new(data_dir.join("raft"));
    let recovered = octelium_consensus::recover(&options, |name| keyspace::has_scope(name, Scope::Members)).await?;
    match std::fs::remove_dir_all(data_dir.join("cluster")) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            Err(error).context("removing the old certificate")
        }
        _ => Ok(recovered),
    }
}

/// Hands over leadership before this node stops, if another node can take it.
pub(crate) async fn step_down(replica: &Replica) {
    if replica.known_members().iter().filter(|member| member.is_voter).count() < 2 {
        return;
    }
    match tokio::time::timeout(STEP_DOWN_WITHIN, replica.step_down()).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => tracing::warn!(%error, "no other node took over before this one stopped"),
        Err(_) => tracing::warn!("no other node took over in time"),
    }
}
