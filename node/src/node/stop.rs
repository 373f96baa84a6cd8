//! The order in which a node stops, for good or to restart.

use std::{thread::JoinHandle, time::Duration};

use anyhow::{Context, Result, anyhow};
use futures_util::future::{OptionFuture, join};
use octelium_consensus::{Replica, spawn::spawn_blocking};
use octelium_proxy::shutdown::{LAST_REQUESTS_WITHIN, Phase, Shutdown};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::{Node, serving::Serving};
use crate::{
    cluster,
    telemetry::{metrics::readiness::Leaving, running},
};

/// How long a restart keeps callers waiting for the sake of telemetry.
const TELEMETRY_WITHIN: Duration = Duration::from_millis(400);
/// How long the disk may take for the content of the last calls.
const CONTENT_WITHIN: Duration = Duration::from_secs(2);
/// How long a stop waits for the check of its log and snapshot.
const LAST_CHECK_WITHIN: Duration = Duration::from_secs(5);
/// How long the disk and the quorum may take for the digests of the last records.
const DIGESTS_WITHIN: Duration = Duration::from_secs(2);
/// Callers wait during a restart, and the next process follows at once.
const DIGESTS_WITHIN_AT_RESTART: Duration = Duration::from_millis(200);
/// How long a member of a cluster responds with `Connection: close` before it closes its ports.
const CLOSING_FOR: Duration = Duration::from_secs(2);

/// When the last requests end at a node that has waited for its work with open ports.
#[derive(Clone, Copy)]
struct Deadlines {
    requests: Instant,
    writes: Instant,
}

impl Node {
    /// Finishes what is under way, and closes the log. A node that restarts or has no peers serves while it waits.
    ///
    /// # Errors
    /// If a worker failed or the log can't be closed.
    pub async fn stop(self) -> Result<()> {
        let told_at = Instant::now();
        let shutdown = self.shutdown();
        self.served.is_ending.send_replace(true);
        let (is_restart, has_peers) = (shutdown.is_restart(), self.replica.known_members().len() > 1);
        let has_successor = match self.pod.as_ref().filter(|_| !is_restart) {
            Some(pod) => {
                shutdown.unless_forced(Box::pin(pod.linger(&shutdown, &self.serving.sources.connections))).await;
                shutdown.unless_forced(Box::pin(pod.wait_for_turn(&self.replica, &self.control))).await == Some(true)
            }
            None => has_peers,
        };
        if let Some(departure) =
            self.pod.as_ref().filter(|_| !is_restart).and_then(|pod| pod.departure(&self.replica, told_at))
        {
            self.control.begin_handover(departure);
        }
        tracing::info!("draining");
        let step_down = || {
            // Without a quorum, nobody could take over.
            let is_useful = has_successor && !self.freshness.is_quorum_lost();
            OptionFuture::from(is_useful.then(|| Box::pin(cluster::step_down(&self.replica))))
        };
        if has_peers || !is_restart {
            shutdown.unless_forced(Box::pin(self.replica.announce_stop())).await;
            // With a `drainDelay`, the operator has said that a load balancer has somewhere else to send callers.
            let is_replaced = has_peers || !self.drain_delay.is_zero();
            self.serving.leaving.send_replace(if is_replaced { Leaving::Now } else { Leaving::AfterItsWork });
            let closing = match self.pod {
                _ if is_restart || !has_peers || !has_successor => Duration::ZERO,
                // It has had its delay in `preStop`.
                Some(_) => CLOSING_FOR,
                None => self.drain_delay.min(CLOSING_FOR),
            };
            shutdown.unless_forced(join(step_down(), wait_for_callers(&shutdown, self.drain_delay, closing))).await;
        }
        if has_peers {
            if !is_restart {
                return self.close(None, told_at).await;
            }
            // What other nodes relay through a tunnel ends only once its client has moved.
            self.serving.sources.tunnels.stop().await;
        }
        let has_stepped_down = !self.replica.is_leader();
        let (began, timeouts) = (Instant::now(), self.drain_timeouts);
        let failure = tokio::select! {
            _ = shutdown.unless_forced(Box::pin(shutdown.wind_down(timeouts))) => None,
            reason = self.replica.failed() => Some(reason),
            reason = self.supervisor.gave_up() => Some(reason),
            reason = self.tasks.monitor.failed() => Some(reason),
        };
        if let Some(reason) = failure {
            tracing::error!(reason, "the node can't go on serving while it waits");
        }
        // It may have been elected meanwhile. Calls are refused by now, so a search that has failed isn't repeated.
        if has_stepped_down {
            shutdown.unless_forced(step_down()).await;
        }
        // A pod is killed 10 s after `modelDrainTimeout`.
        let last = if began.elapsed() < timeouts.long_work { LAST_REQUESTS_WITHIN } else { LAST_REQUESTS_WITHIN / 2 };
        let now = Instant::now();
        let deadlines = match shutdown.is_restart() {
            true => Deadlines { requests: now + LAST_REQUESTS_WITHIN, writes: now + timeouts.of_writes() },
            false => Deadlines {
                requests: (began + timeouts.requests).max(now + timeouts.requests.min(last)),
                writes: (began + timeouts.long_work).min(now + timeouts.of_writes()),
            },
        };
        self.close(Some(deadlines), told_at).await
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
                let closing = futures_util::future::join_all(
                    nodes.into_iter().map(|node| Box::pin(node.close(None, Instant::now()))),
                );
                closing.await.into_iter().collect()
            }
        }
    }

    async fn close(self, deadlines: Option<Deadlines>, told_at: Instant) -> Result<()> {
        self.monitor().stop();
        if !self.shutdown().is_restart() {
            self.serving.leaving.send_replace(Leaving::Now);
        }
        let Serving { sources, workers, shutdown, exporter, record_threads, .. } = self.serving;
        sources.tunnels.stop().await;
        shutdown.0.enter(Phase::Draining);
        let mut ended = spawn_blocking(move || workers.into_iter().map(JoinHandle::join).collect::<Vec<_>>());
        let waiting = async {
            match deadlines {
                Some(Deadlines { requests, writes }) => {
                    shutdown.0.unless_forced(sleep_until(requests)).await;
                    shutdown.0.unless_forced(Box::pin(shutdown.0.finish_writes(writes))).await
                }
                None => shutdown.0.unless_forced(Box::pin(shutdown.0.drain(self.drain_timeouts))).await,
            };
            shutdown.0.interrupt().await;
        };
        let drained = tokio::select! {
            ended = &mut ended => Some(ended),
            () = waiting => None,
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
        let telemetry = async {
            if !shutdown.0.is_restart() {
                return exporter.finish().await;
            }
            let scrapes = OptionFuture::from(self.metrics.as_ref().map(|metrics| metrics.finish()));
            if timeout(TELEMETRY_WITHIN, join(exporter.finish(), scrapes)).await.is_err() {
                tracing::warn!("the last telemetry may be lost: a restart doesn't wait for slow receivers");
            }
        };
        let content = sources.pool_owners.content.clone();
        let last_content = spawn_blocking(move || content.disk.flush());
        let records = async {
            self.writer.finish().await;
            if !shutdown.0.is_restart() {
                self.control.archive_last_records().await;
            }
        };
        let record_files = async {
            let Some(threads) = record_threads else { return };
            threads.finish().await;
            let within = if shutdown.0.is_restart() { DIGESTS_WITHIN_AT_RESTART } else { DIGESTS_WITHIN };
            Box::pin(self.control.chain_last_records(within)).await;
        };
        // A restart keeps its part of the slots.
        let slots =
            (!shutdown.0.is_restart()).then(|| Box::pin(sources.views.slots.release(&self.replica, &self.freshness)));
        tokio::join!(
            OptionFuture::from(slots),
            sources.tunnels.table.stopped(),
            records,
            record_files,
            telemetry,
            async { drop(timeout(CONTENT_WITHIN, last_content).await) },
            self.control.finish_statistics(),
            Box::pin(self.conversations.hand_over()),
            self.control.logins().finish_rechecks(),
            self.control.store_last_uses(),
            self.supervisor.release_leases(),
            self.supervisor.close_accounts()
        );
        running::finish(self.running_file).await;
        let pod = self.pod.as_ref().filter(|_| !shutdown.0.is_restart());
        if let Some(departure) = pod.and_then(|pod| pod.departure(&self.replica, told_at)) {
            shutdown.0.unless_forced(Box::pin(self.control.finish_handover(departure))).await;
        }
        drop(self.metrics);
        drop(self.tasks);
        drop(self.admin_socket);
        drop(self.served);
        self.supervisor.stop().await;
        drop(self.control);
        drop(self.conversations);
        drop(sources);
        drop(self.membership);
        if !shutdown.0.is_restart() {
            check_last_copy(&self.replica).await;
        }
        self.replica.close().await?;
        tracing::info!("stopped");
        Ok(())
    }
}

/// A node that couldn't fetch its files from others repairs them while it still has its state in memory. A restart has done so.
async fn check_last_copy(replica: &Replica) {
    if replica.can_be_outvoted() {
        return;
    }
    match timeout(LAST_CHECK_WITHIN, replica.check_files()).await {
        Ok(Ok(())) => {}
        Ok(Err(problem)) => tracing::error!(problem, "this node may not start again"),
        Err(_) => tracing::warn!("this node stops before it has checked all its files"),
    }
}

/// Load balancers need `delay` to learn that callers should go elsewhere. During `closing`, its last part, each response ends its
/// connection, because closing an idle one would fail a request that is on its way.
async fn wait_for_callers(shutdown: &Shutdown, delay: Duration, closing: Duration) {
    sleep(delay.saturating_sub(closing)).await;
    if !closing.is_zero() {
        shutdown.enter(Phase::Announced);
        sleep(closing).await;
    }
}
