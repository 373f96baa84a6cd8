//! The second stage of a start: the replicated state, and the actors that follow it.

mod earlier_release;

use std::sync::Arc;

use anyhow::{Result, anyhow, bail};
use octelium_actors::{Views, cache, supervisor::Supervisor};
use octelium_api::{Kind, Object};
use octelium_consensus::{Freshness, Options, Replica, State, boot_time_ns};
use octelium_proxy::identity::view_age::ViewAge;

use super::{catch_up, claim::Claimed};
use crate::{
    cluster::{self, server::Server},
    config::Config,
    pod::Pod,
    served::Served,
    startup::StartupStage,
    system::memory,
    tasks::Tasks,
    telemetry::metrics::RaftTimes,
};

pub struct Replicated {
    pub replica: Replica,
    pub raft_times: RaftTimes,
    /// The server for other nodes, if this node had a certificate already, until it is a full member.
    pub server: Option<Server>,
    pub views: Views,
    pub view_age: ViewAge,
    pub supervisor: Supervisor,
    /// Otherwise the start goes on from the stored state, and must not wait for the log.
    pub has_caught_up: bool,
}

pub(crate) async fn start(config: &Config, claimed: &mut Claimed, tasks: &mut Tasks) -> Result<Replicated> {
    let Claimed { served, pod, entering, sealing, .. } = claimed;
    let mut options = Options::new(config.data_dir.join("raft"));
    if let Some(entering) = &entering {
        entering.prepare(&mut options);
    }
    let replica = Replica::create(options).await?;
    let raft_times = RaftTimes::of(&replica);
    served.replica.set(replica.clone()).ok();
    served.startup.set(StartupStage::WAITS_FOR_MAJORITY);
    let server = entering.as_mut().map(|entering| entering.open(&replica, sealing)).transpose()?.flatten();
    if entering.is_some() {
        tasks.restarting("contacts", (replica.clone(), served.contacts.clone()), |(replica, contacts)| {
            cluster::contacts::keep(replica, contacts)
        });
        tasks.restarting("voter_search", replica.clone(), Replica::search_voters);
    }
    tasks.restarting("self_check", replica.clone(), Replica::keep_checking);
    let duplicate_node = async {
        match &entering {
            Some(entering) => entering.duplicate_node().await,
            None => std::future::pending().await,
        }
    };
    let (freshness, began) = (Freshness::restore(&replica), boot_time_ns());
    let ready = tokio::select! {
        ready = replica.ready() => ready.map(|()| freshness.confirmed(began)).map_err(anyhow::Error::from),
        () = Box::pin(catch_up::give_up(entering.as_ref(), &replica, &freshness)) => Ok(()),
        () = duplicate_node => Err(anyhow!(cluster::DUPLICATE_NODE)),
        restart = watch_pod(pod.as_deref(), &replica, served) => Err(restart),
    };
    if let Err(error) = ready {
        if let (Some(entering), Some(octelium_consensus::Error::Reverted)) = (&entering, error.downcast_ref()) {
            entering.refuse();
        }
        replica.close().await?;
        return Err(error);
    }
    if let Err(error) = check_domain(&replica.state(), &config.domain) {
        replica.close().await?;
        return Err(error);
    }
    earlier_release::recognize(&config.data_dir, &replica, tasks);
    let has_caught_up = freshness.has_caught_up();
    if has_caught_up {
        // The wait may have been long.
        Box::pin(freshness.ask(&replica)).await.ok();
    } else {
        let sessions_seconds = config.view_age_max.saturating_sub(freshness.age()).as_secs();
        tracing::warn!(
            sessions_seconds,
            "there is no quorum, so this node serves what it stored: anonymous Services, and Sessions for the rest of viewAgeMax"
        );
    }
    tasks.restarting("view_age", (freshness.clone(), replica.clone()), |(freshness, replica)| freshness.keep(replica));
    served.startup.set("it is opening its ports");
    let cache = Arc::new(cache::Store::new(config.cache_bytes_max.unwrap_or(octelium_http::memory::CACHE.bytes())));
    tasks.restarting("memory", (config.memory_bytes_max, cache.clone()), |(bytes_max, cache)| {
        memory::watch(bytes_max, cache)
    });
    let journal_directory = Some(config.data_dir.join("journal"));
    let views = Views {
        cache,
        journal_directory,
        sealing: Some(sealing.clone()),
        freshness,
        age_max: config.view_age_max,
        ..Views::new(&config.domain)
    };
    let view_age = ViewAge { freshness: views.freshness.clone(), max: views.age_max };
    let age = view_age.clone();
    let supervisor = Supervisor::start(views.clone(), &replica, move || age.is_too_old()).await?;
    Ok(Replicated { replica, raft_times, server, views, view_age, supervisor, has_caught_up })
}

/// Resolves when a pod has to start again.
pub(crate) async fn watch_pod(pod: Option<&Pod>, replica: &Replica, served: &Served) -> anyhow::Error {
    match pod {
        Some(pod) => Box::pin(pod.watch(replica, served)).await,
        None => std::future::pending().await,
    }
}

/// Refuses data that was made for another domain: certificates, host names and the audience of tokens depend on it.
fn check_domain(state: &State, domain: &str) -> Result<()> {
    let of_data = state.list(Kind::ClusterConfig).next().and_then(|stored| match &stored.object {
        Object::ClusterConfig(config) => config.status.as_ref().map(|status| status.domain.clone()),
        _ => None,
    });
    match of_data {
        Some(of_data) if of_data != domain => {
            bail!(
                "domain: this data directory belongs to the cluster of `{of_data}`, not `{domain}`: set that domain or another dataDir"
            )
        }
        _ => Ok(()),
    }
}
