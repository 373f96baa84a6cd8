//! Runs the operator while this node leads. Nothing of it is stored: the next leader starts from what it finds.

mod docker;
#[cfg(feature = "kubernetes")]
mod endpoints;
#[cfg(feature = "kubernetes")]
mod routes;

use std::{
    path::PathBuf,
    sync::{Arc, atomic::AtomicUsize},
    time::Duration,
};

use anyhow::Result;
use octelium_consensus::Replica;
use octelium_control::{Control, containers::Runtime};

use crate::{
    certificates::{acme, configured::ConfiguredCertificates},
    config::Config,
    tasks::{Monitor, Tasks},
};

/// Keeps the loop from spinning while leadership can't be confirmed, or once the replica has stopped.
const RETRY_AFTER: Duration = Duration::from_millis(200);

/// What the settings ask the leader to do.
pub struct Operator {
    /// The release that this node belongs to.
    #[cfg(feature = "kubernetes")]
    pub kubernetes: Option<(octelium_k8s::Release, crate::config::Kubernetes)>,
    /// The Kubernetes objects that aren't ready, if the release follows any.
    pub objects_not_ready: Option<Arc<AtomicUsize>>,
    /// Whether each port of a Gateway is open on this node, or why not, by its `localPort`. One without an entry wasn't tried yet.
    pub ports: tokio::sync::watch::Sender<std::collections::BTreeMap<u16, Result<(), String>>>,
    #[cfg(feature = "kubernetes")]
    routes: Option<octelium_k8s::routes::Settings>,
    #[cfg(feature = "kubernetes")]
    data_dir: PathBuf,
    container_socket: Option<PathBuf>,
    has_runtime: bool,
    acme: acme::Controller,
}

/// What runs managed containers, by the settings.
pub fn container_runtime(config: &Config) -> Option<Runtime> {
    match &config.kubernetes {
        Some(settings) => settings.runs_containers.then_some(Runtime::Kubernetes),
        None => config.container_socket.as_ref().map(|_| Runtime::Docker),
    }
}

impl Operator {
    /// Calls nobody yet, so that a node also starts while the Kubernetes API is away.
    ///
    /// # Errors
    /// If the credentials for Kubernetes, or `acmeCaFile`, can't be read.
    pub async fn new(config: &Config, certificates: Arc<ConfiguredCertificates>) -> Result<Self> {
        Ok(Self {
            #[cfg(feature = "kubernetes")]
            kubernetes: match &config.kubernetes {
                Some(settings) => {
                    let kubeconfig = settings.kubeconfig.as_deref();
                    let release = octelium_k8s::Release::new(&settings.release, kubeconfig, &settings.private_secrets);
                    Some((release.await.map_err(anyhow::Error::msg)?, settings.clone()))
                }
                None => None,
            },
            objects_not_ready: config.kubernetes.as_ref().filter(|it| it.applies_resources).map(|_| Arc::default()),
            ports: tokio::sync::watch::Sender::default(),
            #[cfg(feature = "kubernetes")]
            routes: routes::settings(config),
            #[cfg(feature = "kubernetes")]
            data_dir: config.data_dir.clone(),
            container_socket: config.container_socket.clone(),
            has_runtime: container_runtime(config).is_some(),
            acme: acme::Controller::new(config, certificates)?,
        })
    }

    /// Lets providers of type `kubernetes` read the keys of service accounts.
    #[cfg(feature = "kubernetes")]
    pub fn api_server(&self) -> Option<octelium_control::login::KubernetesApi> {
        let (release, _) = self.kubernetes.clone()?;
        Some(Arc::new(move |path| {
            let release = release.clone();
            Box::pin(async move { release.document(path).await.map_err(|error| format!("{path}: {error}")) })
        }))
    }

    /// Goes on until it is dropped.
    pub async fn run(self: Arc<Self>, replica: Replica, control: Control, monitor: Monitor) {
        #[cfg(feature = "kubernetes")]
        let _standby = self.stand_by(&monitor);
        // First, so that no order follows the settings of an earlier start.
        self.acme.announce(&control).await;
        loop {
            replica.wait_for_leadership(true).await;
            // A new leader may not have applied its whole log yet, and would delete what it doesn't know of.
            if replica.is_leader() && replica.confirm().await.is_ok() {
                let _controllers = self.start(&replica, &control, &monitor);
                replica.wait_for_leadership(false).await;
            }
            tokio::time::sleep(RETRY_AFTER).await;
        }
    }

    /// What must go on without a leader.
    #[cfg(feature = "kubernetes")]
    fn stand_by(&self, monitor: &Monitor) -> Tasks {
        let mut tasks = Tasks::new(monitor);
        if let Some((release, _)) = self.kubernetes.as_ref().filter(|_| self.routes.is_some()) {
            tasks.restarting("kubernetes_route_pods", release.clone(), octelium_k8s::routes::follow_pods);
        }
        tasks
    }

    fn start(&self, replica: &Replica, control: &Control, monitor: &Monitor) -> Tasks {
        let mut controllers = Tasks::new(monitor);
        let args = (self.acme.clone(), replica.clone(), control.clone());
        controllers.restarting("acme", args, |(acme, replica, control)| acme.run(replica, control));
        if !self.has_runtime && control.has_containers() {
            controllers.restarting("containers", control.clone(), Control::withdraw_containers);
        }
        if let Some(socket) = &self.container_socket {
            let args = (socket.clone(), replica.node_id(), control.clone());
            controllers.restarting("containers", args, |(socket, node, control)| docker::run(socket, node, control));
        }
        #[cfg(feature = "kubernetes")]
        if let Some((release, settings)) = &self.kubernetes {
            if settings.runs_containers {
                let args = (release.clone(), control.clone(), settings.container_egress.clone());
                controllers.restarting("containers", args, |(release, control, egress)| {
                    octelium_k8s::containers::run(release, control, egress)
                });
            }
            if let Some(routes) = &self.routes {
                let args = (release.clone(), control.clone(), routes.clone(), self.ports.subscribe());
                controllers.restarting("kubernetes_routes", args, |(release, control, routes, ports)| {
                    octelium_k8s::routes::run(release, control, routes, ports)
                });
            } else {
                controllers.finishing("kubernetes_routes", control.clone(), octelium_k8s::routes::withdraw);
            }
            if let Some(not_ready) = &self.objects_not_ready {
                let args = (release.clone(), control.clone(), settings.class.clone(), not_ready.clone());
                controllers.restarting("kubernetes_resources", args.clone(), |(release, control, class, not_ready)| {
                    octelium_k8s::resources::run(release, control, class, not_ready)
                });
                controllers.restarting("kubernetes_teams", args, |(release, control, class, not_ready)| {
                    octelium_k8s::resources::teams::run(release, control, class, not_ready)
                });
            }
        }
        controllers
    }
}
