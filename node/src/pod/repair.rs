//! `octelium-node found` and `recover` in a pod. Both end as a first founding does: with a new cluster in the record.

use std::fs::File;

use anyhow::{Context, Result, anyhow, bail, ensure};
use octelium_consensus::Freshness;
use octelium_control::Control;
use octelium_k8s::members::{record::Record, roster::Roster};
use tokio::{sync::oneshot, time::sleep};
use zeroize::Zeroizing;

use super::{Pod, RETRY_DELAY, Replaced, majority::HEARTBEAT_TIMEOUT, peers::Cluster, volume::Marker};
use crate::{
    data_dir::{self, BACKUP},
    served::Served,
    system::restart::Restart,
};

/// An administrator's order to found the cluster anew.
pub struct FoundOrder {
    /// Opens [`BACKUP`]. Without one the cluster begins empty.
    passphrase: Option<Zeroizing<String>>,
    /// Gets the warnings of the restore.
    answer: oneshot::Sender<Result<Vec<String>>>,
}

impl Pod {
    /// Has a pod that waits with an empty volume found the cluster anew. Returns the warnings of the restore.
    ///
    /// # Errors
    /// If a member is left, or the backup can't be restored. The pod then goes on waiting.
    pub(crate) async fn found(&self, passphrase: Option<Zeroizing<String>>) -> Result<Vec<String>> {
        let (answer, answered) = oneshot::channel();
        {
            let mut order = self.order.lock();
            let has_data = self.replaces.get().is_some() || data_dir::belongs_to_cluster(&self.volume.data_dir)?;
            ensure!(!has_data, "this pod has a cluster's data; if most other pods have lost theirs, use `recover`");
            ensure!(order.is_none(), "another `found` is under way");
            *order = Some(FoundOrder { passphrase, answer });
        }
        answered.await.context("the node has stopped")?
    }

    pub(super) fn has_order(&self) -> bool {
        self.order.lock().is_some()
    }

    pub(super) fn answer_order(&self, outcome: Result<Vec<String>>) {
        if let Some(order) = self.order.lock().take() {
            order.answer.send(outcome).ok(); // the command may have been interrupted
        }
    }

    /// Restores the backup, if there is one, and records the cluster that this start has made.
    pub(super) async fn complete_founding(&self, record: &Record, control: &Control) -> Result<()> {
        let outcome = self.restore_and_record(record, control).await;
        if let Err(error) = &outcome {
            let reason = format!("{error:#}");
            self.answer_order(outcome);
            return Err(self.start_over(&reason).await);
        }
        self.volume.unmark(Marker::Founding)?;
        self.volume.unmark(Marker::Recovering)?;
        tracing::info!(cluster = record.cluster, "the new cluster is recorded in Kubernetes");
        self.answer_order(outcome);
        Ok(())
    }

    async fn restore_and_record(&self, record: &Record, control: &Control) -> Result<Vec<String>> {
        let passphrase = self.order.lock().as_mut().and_then(|order| order.passphrase.take());
        let mut warnings = Vec::new();
        if let Some(passphrase) = passphrase {
            self.startup.set("it restores a backup");
            let file = File::open(self.volume.data_dir.join(BACKUP)).context("opening the backup")?;
            let restored = Box::pin(control.restore_file(passphrase.as_bytes(), file)).await;
            warnings = restored.map_err(|status| anyhow!("the backup can't be restored: {}", status.message()))?;
        }
        loop {
            match self.establish(record).await {
                Ok(true) => return Ok(warnings),
                Ok(false) => bail!("the release has another cluster, which this pod joins"),
                Err(error) => self.wait_for(format!("the new cluster can't be recorded: {error}")),
            }
            sleep(RETRY_DELAY).await;
        }
    }

    /// Much time may have passed since the order, and the old cluster may be back.
    async fn establish(&self, record: &Record) -> Result<bool> {
        if let Some(old) = Record::get(&self.release).await?.filter(|old| record.replaces.contains(&old.cluster))
            && self.is_at_work(&old).await?
        {
            return Ok(false);
        }
        Ok(record.establish(&self.release).await?)
    }

    /// Has the node start again as a cluster of its own, which all other pods then join.
    ///
    /// # Errors
    /// If the cluster still has a majority, or another pod has more of its log.
    pub(crate) async fn recover(&self, served: &Served) -> Result<()> {
        let empty = "this pod has no log to recover from, or hasn't opened it: see `octelium-node status`";
        let replica = served.replica.get().filter(|replica| replica.state().index() > 0).context(empty)?;
        let cluster = Cluster::of(&self.volume, replica.node_id())?.context(empty)?;
        let healthy = "the cluster has a majority, so there is nothing to recover";
        ensure!(Freshness::default().ask(replica).await.is_err(), healthy);
        // The others would give up their data for this pod's. If it is only cut off from them, their leader shows in the record.
        let before = Record::get(&self.release).await?;
        sleep(HEARTBEAT_TIMEOUT).await;
        ensure!(Freshness::default().ask(replica).await.is_err(), healthy);
        ensure!(Record::get(&self.release).await? == before, "{healthy}: this pod is cut off from it");
        let best = replica.most_up_to_date().await;
        if let Some(pod) = Roster::of(replica).pod(best).filter(|_| best != replica.node_id()) {
            bail!("the pod {pod} has more of the log: recover there");
        }
        let old = Replaced { clusters: vec![cluster.id.to_string()], heartbeat: before.unwrap_or_default().heartbeat };
        self.volume.mark(Marker::Recovering, &serde_json::to_string(&old)?)?;
        self.restart.get_or_init(|| Restart("to recover the cluster from this node's data".to_owned()));
        Ok(())
    }
}
