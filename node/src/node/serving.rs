//! The last stage of a start: tunnels, telemetry and the workers, which open the ports.

use std::{mem, sync::Arc, thread::JoinHandle};

use anyhow::{Context, Result};
use octelium_actors::stored::Records;
use octelium_api::{Kind, name::DEFAULT_REGION};
use octelium_control::access_log::Ring;
use octelium_http1::PoolLimits;
use octelium_proxy::{
    inbound::admission::Connections,
    shutdown::{Phase, Shutdown},
    upstream::tokens::UpstreamTokenCache,
};
use tokio::{
    runtime::Handle,
    sync::{mpsc, watch},
};

use super::{claim::Claimed, control_plane::ControlPlane, replicate::Replicated};
use crate::{
    certificates::listeners::ListenerCertificates,
    config::{Config, Listen},
    listener::{
        accept::probe,
        bind::BoundSocket,
        ports::{Binder, PORTS_MAX},
        tls::Tls,
        worker::{self, Parts},
    },
    system::descriptors,
    tasks::Tasks,
    telemetry::{
        audit,
        export::Exporter,
        metrics::{self, readiness::Leaving, workers::WorkerGauges},
        recent::Recent,
        records,
    },
    tunnel::{self, Tunnels, Work},
};

pub struct Serving {
    pub sources: metrics::Sources,
    pub workers: Vec<JoinHandle<std::io::Result<()>>>,
    /// Tells load balancers and other nodes that this one stops.
    pub leaving: watch::Sender<Leaving>,
    pub shutdown: CloseOnDrop,
    pub exporter: Exporter,
    pub record_threads: Option<records::Threads>,
}

/// Ends the workers, also those of a node that is dropped without a stop.
pub struct CloseOnDrop(pub Arc<Shutdown>);

impl Drop for CloseOnDrop {
    fn drop(&mut self) {
        self.0.enter(Phase::Closed);
    }
}

pub(crate) async fn start(
    config: &Config,
    claimed: &mut Claimed,
    replicated: &Replicated,
    plane: &ControlPlane,
    tasks: &mut Tasks,
) -> Result<Serving> {
    let (mut sockets, udp_sockets) = (mem::take(&mut claimed.sockets), mem::take(&mut claimed.udp_sockets));
    let Claimed { certificates, open_max, served, sealing, addresses, writer, .. } = &*claimed;
    let Replicated { replica, raft_times, views, view_age, supervisor, .. } = replicated;
    let ControlPlane { control, membership, .. } = plane;
    // The state may have caught up since the actors started.
    views.reached(replica.state().index()).await;
    let shutdown = CloseOnDrop(Arc::default());
    let (leaving, left) = watch::channel(Leaving::No);
    // Each port of a Gateway takes a descriptor for each worker.
    let ports_max = if config.opens_route_ports { PORTS_MAX.min(*open_max / 8 / config.workers) } else { 0 };
    let (admission, pool) = descriptors::fit(config, *open_max - ports_max * config.workers);
    let connections = Connections::new(admission);
    let parts = tunnel::Parts {
        control,
        views,
        view_age: view_age.clone(),
        relay: membership.as_ref().map(|membership| membership.relay(replica.clone())),
        node: replica.node_id(),
        sockets: udp_sockets,
        shutdown: shutdown.0.clone(),
    };
    let (tunnels, of_workers) = Tunnels::start(config, parts, tasks)?;
    let inlet = tunnels.inlet.clone();
    served.handlers.relayed.set(Box::new(move |relayed| inlet.send(Work::Relayed(Box::new(relayed))))).ok();
    let record_threads =
        claimed.records.clone().map(|store| records::Threads::start(store, &config.data_dir, control, tasks));
    let record_threads = record_threads.transpose().context("starting the store of records")?;
    let ring = (config.recent_records_bytes_max > 0).then(|| Arc::new(Ring::new(config.recent_records_bytes_max)));
    let sources = metrics::Sources {
        tunnels,
        replica: replica.clone(),
        views: views.clone(),
        view_age: view_age.clone(),
        task_restarts: tasks.monitor.restarts.clone(),
        actor_restarts: supervisor.restarts.clone(),
        connections,
        totals: writer.totals(),
        telemetry: Arc::default(),
        workers: (0..config.workers).map(|_| WorkerGauges::default()).collect(),
        pool_owners: metrics::pools::Owners {
            control: control.clone(),
            certificates: plane.resolver.clone(),
            local_limits: Arc::default(),
            mcp: plane.mcp.clone(),
            conversations: plane.conversations.clone(),
            content: plane.content.clone(),
            recent_records: ring.clone(),
            access_log_bytes: writer.queued_bytes(),
        },
        raft_times: raft_times.clone(),
        lost_records: writer.lost(),
        records: claimed.records.clone(),
        notifications: control.notification_counts(),
        certificates: certificates.clone(),
        objects_not_ready: claimed.operator.objects_not_ready.clone(),
        leaving: left,
        majority: plane.majority.clone(),
    };
    let exporter = Exporter::start(config, sources.clone(), sealing.clone(), tasks.monitor.clone());
    let exporter = Box::pin(exporter).await.context("starting the exporter of telemetry")?;
    control.set_telemetry_index(exporter.index.clone());
    let local_limits = sources.pool_owners.local_limits.clone();
    control.add_capacity(move || vec![metrics::pools::capacity_of(&local_limits)]);
    audit::add_alarm(control, &sources);
    tasks.restarting("audit", (control.clone(), sources.clone()), |(control, sources)| audit::send(control, sources));
    let parts = worker_parts(config, claimed, plane, &sources, ring.clone(), pool, shutdown.0.clone());
    control.set_recent_records(Recent {
        node: replica.node_id(),
        ring,
        flush: parts.flush.clone(),
        records: claimed.records.clone(),
        telemetry: sources.telemetry.clone(),
    });
    #[cfg(feature = "kubernetes")]
    let parts = Parts { kubernetes: claimed.operator.follow_endpoints(tasks), ..parts };
    parts.kubernetes.wait_for_all().await;
    // Another node may have taken the same addresses before this one listens, and have opened them since.
    for Listen { address, .. } in addresses.iter().filter(|listen| !crate::system::handover::is_adopted(listen.address))
    {
        probe(*address).with_context(|| format!("listening on {address}"))?;
    }
    let (mut workers, mut inboxes) = (Vec::new(), Vec::new());
    for (index, tunnels) in of_workers.into_iter().enumerate() {
        let sockets = sockets.remove(0).into_iter().map(BoundSocket::open);
        let sockets = sockets.collect::<std::io::Result<Vec<_>>>().context("listening")?;
        let (inbox, opened) = mpsc::channel(PORTS_MAX);
        inboxes.push(inbox);
        workers.push(worker::start(index, parts.clone(), sockets, opened, tunnels, tasks.monitor.clone())?);
    }
    // After the node's own sockets listen, so that no Gateway shares one of their ports.
    if let Some(first) = addresses.first().filter(|_| config.opens_route_ports) {
        let binder = Binder {
            routes: views.routes.clone(),
            certificates: Arc::new(ListenerCertificates::new(plane.resolver.clone())),
            ip: first.address.ip(),
            ports_max,
            workers: inboxes,
            status: claimed.operator.ports.clone(),
            shutdown: shutdown.0.clone(),
        };
        tasks.restarting("route_ports", binder, Binder::follow);
    }
    Ok(Serving { sources, workers, leaving, shutdown, exporter, record_threads })
}

fn worker_parts(
    config: &Config,
    claimed: &Claimed,
    plane: &ControlPlane,
    sources: &metrics::Sources,
    ring: Option<Arc<Ring>>,
    pool: PoolLimits,
    shutdown: Arc<Shutdown>,
) -> Parts {
    let control = plane.control.clone();
    Parts {
        views: sources.views.clone(),
        local_limits: sources.pool_owners.local_limits.clone(),
        rate_limit_wait: config.rate_limit_wait,
        budget_wait: config.budget_wait,
        records: Records {
            freshness: sources.views.freshness.clone(),
            replica: sources.replica.clone(),
            sealing: claimed.sealing.clone(),
            runtime: Handle::current(),
            counted_unix: {
                let control = control.clone();
                Arc::new(move || control.wall_and_counted_nanos().1 / 1_000_000_000)
            },
            confirmed_unix: Arc::new(move || control.time_span_unix().0),
        },
        upstream_tokens: Arc::new(UpstreamTokenCache::new(config.workload.clone())),
        mcp: plane.mcp.clone(),
        conversations: plane.conversations.clone(),
        content: plane.content.clone(),
        kubernetes: Arc::default(),
        view_age: sources.view_age.clone(),
        sealing: claimed.sealing.clone(),
        control: plane.control.clone(),
        control_runtime: Handle::current(),
        flush: Default::default(),
        log: claimed.writer.handle(ring, claimed.records.clone()),
        region: sources
            .replica
            .state()
            .by_name(Kind::Region, DEFAULT_REGION)
            .map(|region| region.object.reference().into()),
        telemetry: sources.telemetry.clone(),
        gauges: sources.workers.clone(),
        tls: Tls::new(plane.resolver.clone(), sources.views.clone(), &config.domain, config.handshake_timeout),
        limits: config.limits.clone(),
        http2: config.http2.clone(),
        pool,
        egress: config.egress.clone(),
        connections: sources.connections.clone(),
        handshake_timeout: config.handshake_timeout,
        balancers: Arc::new(config.proxy_protocol_from.clone()),
        are_ports_proxied: config.listen.first().is_some_and(|listen| listen.is_proxied),
        drain_timeout: config.drain_timeout,
        trusted_proxies: Arc::new(config.trusted_hops.clone()),
        tunnels: sources.tunnels.clone(),
        shutdown,
        request_timeout: config.request_timeout,
        manual: config.manual.as_deref().map(Into::into),
    }
}
