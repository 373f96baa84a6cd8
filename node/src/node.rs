//! The order in which a node starts. [`stop`] has the order in which it ends.

mod authorities;
mod background;
mod catch_up;
mod claim;
mod content;
mod control_plane;
mod quorum;
mod replicate;
mod serving;
mod stop;

use std::{path::PathBuf, sync::Arc, time::Duration};

use anyhow::{Result, anyhow};
use octelium_actors::supervisor::Supervisor;
use octelium_consensus::{Freshness, Replica, spawn::spawn_blocking};
use octelium_control::Control;
use octelium_proxy::{
    llm::conversations::Conversations,
    shutdown::{Shutdown, Timeouts},
};
use octelium_records::gaps::RunningFile;

use self::{
    claim::Claimed,
    control_plane::ControlPlane,
    replicate::{Replicated, watch_pod},
    serving::Serving,
};
use crate::{
    admin::socket::AdminSocket,
    cluster::{self, Membership},
    config::{Config, Listen},
    pod::Pod,
    served::Served,
    tasks::{Monitor, Tasks},
    telemetry::{access_log::Writer, metrics, running},
};

/// A running node.
pub struct Node {
    /// Where it listens, ports filled in.
    pub addresses: Vec<Listen>,
    /// The control plane.
    pub control: Control,
    /// The root User's first token: given once, when the cluster is made.
    pub root_token: Option<String>,
    /// Whether this start made the cluster.
    pub is_new_cluster: bool,
    /// When this node last heard a leader.
    pub freshness: Freshness,
    /// The certificate that clients trust.
    pub ca_file: PathBuf,
    /// Where other nodes reach this one, if it is to have others.
    pub cluster_address: Option<String>,
    replica: Replica,
    supervisor: Supervisor,
    serving: Serving,
    conversations: Arc<Conversations>,
    drain_delay: Duration,
    drain_timeouts: Timeouts,
    writer: Writer,
    running_file: Arc<RunningFile>,
    tasks: Tasks,
    admin_socket: AdminSocket,
    served: Arc<Served>,
    pod: Option<Arc<Pod>>,
    membership: Option<Arc<Membership>>,
    /// The server of metrics and health, if there is one.
    pub metrics: Option<metrics::server::Server>,
}

impl Node {
    /// Starts everything, in this order; returns once requests are served.
    ///
    /// # Errors
    /// What can't be opened, bound or recovered, and what to do.
    pub async fn start(config: &Config) -> Result<Self> {
        let data_dir = config.data_dir.clone();
        let last_uses = spawn_blocking(move || octelium_control::LastUsesFile::read(&data_dir)).await?;
        let prepared = spawn_blocking(octelium_control::prepare);
        // Boxed: the stages are large.
        let mut claimed = Box::pin(claim::start(config)).await?;
        let mut tasks = Tasks::new(&claimed.served.monitor);
        // Otherwise each stored kind would get descriptors of its own, and keep them.
        prepared.await?;
        let mut replicated = Box::pin(replicate::start(config, &mut claimed, &mut tasks)).await?;
        let plane = Box::pin(control_plane::start(config, &mut claimed, &mut replicated, &mut tasks)).await?;
        let reserve = octelium_records::reserve::Reserve { free_bytes_min: config.access_log_free_bytes_min };
        plane.control.load_last_uses(last_uses, plane.is_new_cluster, reserve);
        crate::data_dir::start_room::keep(&config.data_dir);
        let running_file = running::start(config, claimed.gaps.clone(), &plane.control, &mut tasks).await?;
        let serving = Box::pin(serving::start(config, &mut claimed, &replicated, &plane, &mut tasks)).await?;
        crate::archive::start(config, &plane.control, claimed.records.clone(), &mut tasks);
        crate::probes::start(config, &plane.control, &mut tasks);

        let Claimed { certificates, operator, served, pod, admin_socket, metrics, addresses, writer, .. } = claimed;
        let Replicated { replica, supervisor, .. } = replicated;
        let ControlPlane { control, membership, root_token, is_new_cluster, ca_file, conversations, .. } = plane;
        let (sources, freshness) = (&serving.sources, serving.sources.view_age.freshness.clone());
        if let Some(membership) = membership.clone() {
            tasks.finishing(
                "gossip_start",
                (membership, control.clone(), sources.clone(), supervisor.clone()),
                |(membership, control, sources, supervisor)| {
                    background::start_gossip(membership, control, sources, supervisor)
                },
            );
            tasks.restarting("quorum", (served.clone(), sources.view_age.clone()), |(served, age)| {
                quorum::watch(served, age)
            });
        }
        tasks.restarting(
            "operator",
            (Arc::new(operator), replica.clone(), control.clone(), served.monitor.clone()),
            |(operator, replica, control, monitor)| operator.run(replica, control, monitor),
        );
        served.control.set(control.clone()).ok();
        served.sources.set(sources.clone()).ok();
        // Last: whoever is told that this node is ready finds its sockets open.
        if let Some(metrics) = &metrics {
            metrics.set_sources(sources.clone());
        }
        tasks.restarting(
            "sweep",
            (control.clone(), membership.clone(), replica.clone()),
            |(control, membership, replica)| background::sweep(control, membership, replica),
        );
        tasks.restarting("last_uses", control.clone(), Control::keep_last_uses);
        tasks.restarting("handovers", control.clone(), Control::serve_handovers);
        tasks.restarting("record_chain", control.clone(), Control::chain_records);
        tasks.restarting("key_uses", control.clone(), Control::record_key_uses);
        tasks.restarting("statistics", control.clone(), Control::keep_statistics);
        tasks.restarting("issuer_keys", control.logins(), |logins| logins.watch_issuer_keys());
        tasks.restarting("login_rechecks", control.logins(), |logins| logins.run_rechecks());
        tasks.restarting(
            "slots",
            (sources.views.clone(), replica.clone(), config.data_dir.clone()),
            |(views, replica, data_dir)| views.slots.clone().serve(replica, views, data_dir),
        );
        tasks
            .restarting("loads", (sources.views.loads.clone(), replica.clone()), |(loads, replica)| loads.run(replica));
        tasks.restarting("certificate_files", certificates, |certificates| certificates.watch());
        let listen = addresses.iter().map(Listen::to_string).collect::<Vec<_>>().join(",");
        tracing::info!(domain = config.domain, workers = config.workers, listen, "ready");
        Ok(Self {
            addresses,
            control,
            root_token,
            is_new_cluster,
            freshness,
            ca_file,
            cluster_address: membership.as_ref().map(|membership| membership.address.clone()),
            replica,
            supervisor,
            serving,
            conversations,
            drain_delay: config.drain_delay,
            drain_timeouts: Timeouts {
                requests: config.drain_timeout,
                long_work: config.model_drain_timeout.max(config.drain_timeout),
            },
            writer,
            running_file,
            tasks,
            admin_socket,
            served,
            pod,
            membership,
            metrics,
        })
    }

    /// Opens the access log's file anew, after somebody has moved it away, and loads certificates that were renewed.
    pub fn reopen_files(&self) {
        self.writer.reopen();
        self.serving.sources.certificates.reload();
    }

    /// Resolves with the reason when the node can't go on.
    pub async fn failed(&self) -> anyhow::Error {
        let reason = tokio::select! {
            reason = self.replica.failed() => reason,
            reason = self.supervisor.gave_up() => reason,
            reason = self.monitor().failed() => reason,
            () = self.duplicate_node() => cluster::DUPLICATE_NODE.to_owned(),
            restart = watch_pod(self.pod.as_deref(), &self.replica, &self.served) => return restart,
        };
        if let Some(membership) = self.membership.as_ref().filter(|_| self.replica.is_reverted()) {
            membership.refuse();
        }
        anyhow!("the node can't go on: {reason}")
    }

    /// Lets another task force the stop.
    pub fn shutdown(&self) -> Arc<Shutdown> {
        self.serving.shutdown.0.clone()
    }

    pub fn monitor(&self) -> &Monitor {
        &self.tasks.monitor
    }

    /// Makes the cache actor panic, for tests.
    #[cfg(debug_assertions)]
    pub fn inject_cache_panic(&self) {
        self.supervisor.inject_cache_panic();
    }

    async fn duplicate_node(&self) {
        match &self.membership {
            Some(membership) => membership.duplicate_node().await,
            None => std::future::pending().await,
        }
    }

    /// Resolves when `octelium-node restart` was called, and the new program has passed its check.
    pub async fn restart_requested(&self) {
        self.served.is_ending.subscribe().wait_for(|is_ending| *is_ending).await.ok(); // this holds the sender
    }
}
