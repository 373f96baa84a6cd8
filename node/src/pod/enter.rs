//! Decides, before the log is opened, whether a pod goes on with its data, joins, founds a cluster, or waits.

use std::{collections::BTreeMap, time::Duration};

use anyhow::{Context, Result, anyhow, bail};
use futures_util::future::join_all;
use octelium_api::backoff::Backoff;
use octelium_k8s::members::{
    claims, objects,
    record::{self, Record},
};
use tokio::{
    net::TcpStream,
    time::{sleep, timeout},
};

use super::{
    Pod, RETRY_DELAY, Replaced,
    peers::{ANSWER_TIMEOUT, Cluster, Standing},
    volume::Marker,
};
use crate::{cluster, data_dir};

/// How long a member waits for the record. It starts without it, and compares once the API server is back.
pub const RECORD_TIMEOUT: Duration = Duration::from_secs(2);
/// The longest pause between two attempts of a pod without data.
const RETRY_DELAY_MAX: Duration = Duration::from_secs(4);

impl Pod {
    /// Returns once the data directory is that of a member, or is empty and marked for founding.
    ///
    /// # Errors
    /// If the volume can't be used; or [`crate::system::restart::Restart`].
    pub(crate) async fn enter(&self) -> Result<()> {
        let (node, _) = octelium_consensus::peek(&self.volume.data_dir.join("raft"))?;
        if let Some(old) = self.volume.read(Marker::Recovering)? {
            self.resume_recovery(node, serde_json::from_str(&old).context("reading the file `recovering`")?).await?;
        } else if self.volume.has(Marker::Founding) {
            self.resume_founding(node).await?;
        } else if !data_dir::belongs_to_cluster(&self.volume.data_dir)? {
            let mut backoff = Backoff::new(RETRY_DELAY / 4, RETRY_DELAY_MAX);
            while let Err(reason) = Box::pin(self.join_or_found(node)).await {
                let reason = format!("{reason:#}");
                self.answer_order(Err(anyhow!("nothing is founded: {reason}")));
                self.wait_for(reason);
                sleep(backoff.pause()).await;
            }
        } else if let Some(own) = Cluster::of(&self.volume, node)? {
            self.compare_with_record(&own.id.to_string()).await?;
        }
        Ok(())
    }

    async fn resume_recovery(&self, node: u64, old: Replaced) -> Result<()> {
        // Once there is a new certificate, its cluster may be recorded already.
        if !matches!(Cluster::of(&self.volume, node), Ok(Some(own)) if !old.clusters.contains(&own.id.to_string())) {
            let found = Box::pin(cluster::recover(&self.volume.data_dir)).await?;
            tracing::warn!(entries = found.index, undecided = found.undecided, "this node is a cluster of its own now");
        }
        self.replaces.get_or_init(|| old);
        Ok(())
    }

    /// An interrupted founding counts if it got as far as the record.
    async fn resume_founding(&self, node: u64) -> Result<()> {
        let own = Cluster::of(&self.volume, node)?.map(|own| own.id.to_string());
        loop {
            match Record::get(&self.release).await {
                Ok(Some(record)) if own.as_ref() == Some(&record.cluster) => {
                    return self.volume.unmark(Marker::Founding);
                }
                Ok(_) => return Err(self.start_over("the founding of a cluster was interrupted").await),
                Err(error) => self.wait_for(error.message),
            }
            sleep(RETRY_DELAY).await;
        }
    }

    /// Keeps the data of another cluster from being served behind the release's Service.
    async fn compare_with_record(&self, own: &String) -> Result<()> {
        let mut record = timeout(RECORD_TIMEOUT, Record::get(&self.release)).await.ok().and_then(Result::ok).flatten();
        while let Some(other) = record.as_ref().filter(|record| record.names_other_than(own)) {
            // The record alone is not enough to give up data for.
            if other.replaces.contains(own) && self.is_at_work(other).await.unwrap_or(false) {
                return Err(self.start_over("the cluster was recovered or created again without this node").await);
            }
            let (pod, name) = (&self.settings.name, record::name(&self.release));
            self.wait_for(format!(
                "its volume holds cluster {own}, but the ConfigMap {name} names cluster `{}`. To give up this volume: `{}`. To keep \
                 it, scale to 0, delete the other cluster's claims and the ConfigMap, and scale up",
                other.cluster,
                self.kubectl(&format!("delete pvc/data-{pod} pod/{pod}")),
            ));
            sleep(RETRY_DELAY_MAX).await;
            record = Record::get(&self.release).await.unwrap_or(record);
        }
        Ok(())
    }

    /// One attempt. The error says what the pod waits for.
    async fn join_or_found(&self, node: u64) -> Result<()> {
        let record = Record::get(&self.release).await?;
        let pods = objects::Pod::list(&self.release).await?;
        let Some(record) = record else { return self.found_if_allowed(None, &pods).await };
        let name = record::name(&self.release);
        let cluster = Cluster::recorded(&record).with_context(|| {
            format!("the ConfigMap {name} names no cluster: delete it, and the leader writes it again")
        })?;
        let answers = cluster.survey(self.addresses(&pods), node).await;
        if answers.is_empty() {
            return self.found_if_allowed(Some(record), &pods).await;
        }
        self.answer_order(Err(anyhow!("another pod has data: use `recover` there, or delete its claim and the pod")));
        let mut refusal = anyhow!(
            "the members that answer have no majority. If most volumes are lost for good, recover in a pod that has its data: `{}`",
            self.kubectl("exec POD -- octelium-node recover --others-are-gone")
        );
        for (address, _) in answers.into_iter().filter(|(_, standing)| *standing != Standing::Unknown) {
            match self.join(cluster, &address, node).await {
                Ok(()) => return Ok(()),
                Err(error) => refusal = error,
            }
        }
        Err(refusal)
    }

    /// A member may be too slow to answer, still read its log, or be out of this pod's reach. Pods without data are never
    /// ready, and don't listen for nodes.
    async fn ensure_no_node_runs(&self, pods: &BTreeMap<String, objects::Pod>) -> Result<()> {
        if let Some((name, _)) = pods.iter().find(|(name, pod)| pod.is_ready && **name != self.settings.name) {
            bail!("the pod {name} is ready, but can't be joined yet");
        }
        let connecting = self.addresses(pods).into_iter().map(|at| timeout(ANSWER_TIMEOUT, TcpStream::connect(at)));
        match join_all(connecting).await.into_iter().flatten().flatten().next() {
            Some(stream) => bail!("a node runs at {}, but can't be joined yet", stream.peer_addr()?),
            None => Ok(()),
        }
    }

    /// Founds a cluster if nothing shows that there was one, or else on an administrator's order.
    async fn found_if_allowed(&self, record: Option<Record>, pods: &BTreeMap<String, objects::Pod>) -> Result<()> {
        self.ensure_no_node_runs(pods).await?;
        let pod = &self.settings.name;
        let mut claims = claims::with_data(&self.release).await?;
        let own = claims.remove(&format!("data-{pod}"));
        let found = self.kubectl(&format!("exec -i {pod} -- octelium-node found --from-backup"));
        let found =
            format!("create the cluster again: `cat PASSPHRASE BACKUP | {found}`, or without a backup `found --empty`");
        if !claims.is_empty() {
            let names = claims.into_keys().collect::<Vec<_>>().join(", ");
            bail!(
                "its volume is empty, and other claims have the cluster's data ({names}): scale up until their pods run. If that data \
                 is lost or outdated, delete these claims with their pods, and {found}"
            );
        }
        let replaces = match record {
            Some(record) => Replaced { clusters: vec![record.cluster], heartbeat: record.heartbeat },
            None => Replaced { clusters: own.into_iter().collect(), heartbeat: 0 },
        };
        if !replaces.clusters.is_empty() && !self.has_order() {
            bail!("its volume is empty, the release had a cluster, and no member answers. If none is left, {found}");
        }
        self.volume.mark(Marker::Founding, "")?;
        self.replaces.get_or_init(|| replaces);
        Ok(())
    }
}
