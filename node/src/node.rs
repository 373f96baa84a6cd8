//! Start and stop order of a node, in one place.

mod authorities;
mod background;
mod catch_up;
mod claim;
mod control_plane;
mod quorum;
mod replicate;
mod serving;

use std::{path::PathBuf, sync::Arc, thread::JoinHandle, time::Duration};

use anyhow::{Context, Result, anyhow};
use octelium_actors::supervisor::Supervisor;
use octelium_consensus::{Freshness, Replica};
use octelium_control::Control;
use octelium_proxy::{
    llm::conversations::Conversations,
    shutdown::{Phase, Shutdown, Timeouts},
};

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
    telemetry::{access_log::Writer, metrics},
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
        // Boxed: the stages are large.
        let mut claimed = Box::pin(claim::start(config)).await?;
        let mut tasks = Tasks::new(&claimed.served.monitor);
        let prepared = tokio::task::spawn_blocking(octelium_control::prepare);
        let mut replicated = Box::pin(replicate::start(config, &mut claimed, &mut tasks)).await?;
        let plane = Box::pin(control_plane::start(config, &mut claimed, &mut replicated, &mut tasks)).await?;
        prepared.await?;
        crate::data_dir::start_room::keep(&config.data_dir);
        let serving = Box::pin(serving::start(config, &mut claimed, &replicated, &plane, &mut tasks)).await?;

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
        tasks.restarting("key_uses", control.clone(), Control::record_key_uses);
        tasks.restarting("issuer_keys", control.logins(), |logins| logins.watch_issuer_keys());
        tasks.restarting("login_rechecks", control.logins(), |logins| logins.run_rechecks());
        tasks.restarting(
            "slots",
            (sources.views.slots.clone(), replica.clone(), freshness.clone()),
            |(slots, replica, freshness)| slots.run(replica, freshness),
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
            drain_timeouts: Timeouts { requests: config.drain_timeout, model_calls: config.model_drain_timeout },
            writer,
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

    /// Finishes what is under way, takes nothing new, and closes the log.
    ///
    /// # Errors
    /// If a worker failed or the log can't be closed.
    pub async fn stop(self) -> Result<()> {
        let shutdown = self.shutdown();
        let has_successor = match &self.pod {
            Some(pod) => {
                shutdown.unless_forced(Box::pin(pod.wait_for_turn(&self.replica, &self.control))).await == Some(true)
            }
            None => self.membership.is_some(),
        };
        tracing::info!("draining");
        self.serving.leaving.send_replace(true);
        let step_down = async {
            if has_successor {
                cluster::step_down(&self.replica).await;
            }
        };
        // Load balancers need time to learn that callers should go elsewhere.
        let delay = tokio::time::sleep(self.drain_delay);
        shutdown.unless_forced(futures_util::future::join(Box::pin(step_down), delay)).await;
        self.close().await
    }

    /// The same for all nodes of this process, none of which takes over from another.
    ///
    /// # Errors
    /// Those of the first that fails.
    pub async fn stop_all(mut nodes: Vec<Self>) -> Result<()> {
        match (nodes.pop(), nodes.is_empty()) {
            (None, _) => Ok(()),
            (Some(node), true) => node.stop().await,
            (Some(node), false) => {
                nodes.push(node);
                let closing = futures_util::future::join_all(nodes.into_iter().map(|node| Box::pin(node.close())));
                closing.await.into_iter().collect()
            }
        }
    }

    async fn close(self) -> Result<()> {
        self.monitor().stop();
        let Serving { sources, workers, shutdown, exporter, .. } = self.serving;
        sources.tunnels.stop().await;
        shutdown.0.enter(Phase::Draining);
        let mut ended =
            tokio::task::spawn_blocking(move || workers.into_iter().map(JoinHandle::join).collect::<Vec<_>>());
        let drained = tokio::select! {
            ended = &mut ended => Some(ended),
            () = shutdown.0.run(self.drain_timeouts) => None,
        };
        shutdown.0.enter(Phase::Closed);
        sources.tunnels.table.close();
        // A worker that has ended has settled all its calls, so the accounts can close afterwards.
        let ended = match drained {
            Some(ended) => ended,
            None => ended.await,
        };
        for worker in ended.context("waiting for the workers")? {
            worker.map_err(|_| anyhow!("a worker panicked"))??;
        }
        tokio::join!(
            sources.tunnels.table.stopped(),
            self.writer.finish(),
            exporter.finish(),
            Box::pin(self.conversations.hand_over()),
            self.control.logins().finish_rechecks(),
            self.supervisor.release_leases(),
            self.supervisor.close_accounts()
        );
        drop(self.metrics);
        drop(self.tasks);
        drop(self.admin_socket);
        drop(self.served);
        self.supervisor.stop().await;
        drop(self.control);
        drop(self.conversations);
        drop(sources);
        drop(self.membership);
        self.replica.close().await?;
        tracing::info!("stopped");
        Ok(())
    }
}
