//! The pods behind Kubernetes Services, as this node last heard of them.

use std::{collections::HashMap, io, net::SocketAddr, sync::Arc, time::Duration};

use octelium_actors::{router::Share, view::View};
use octelium_api::core::service::spec::config::upstream::KubernetesService;
use tokio::time::timeout;

/// How long a request waits for the first list of a node that has just started.
const FIRST_LIST_TIMEOUT: Duration = Duration::from_secs(5);

/// The Services of one namespace by name, or why they aren't known.
pub type Services = Result<HashMap<String, Vec<Port>>, String>;

/// A port of a Service.
pub struct Port {
    number: u16,
    name: String,
    pods: Arc<[Pod]>,
}

impl Port {
    /// `addresses` are those that requests may go to.
    pub fn new(number: u16, name: String, addresses: impl IntoIterator<Item = SocketAddr>) -> Self {
        let pod = |address: SocketAddr| {
            let key: Arc<str> = address.to_string().into();
            Pod { address, share: Share::new(&key, 1), key }
        };
        Self { number, name, pods: addresses.into_iter().map(pod).collect() }
    }
}

#[derive(Clone)]
pub(super) struct Pod {
    pub address: SocketAddr,
    /// What its connections and its load are kept under.
    pub key: Arc<str>,
    pub share: Share,
}

/// The namespaces that this node follows. The index of each view is 0 until something is known.
#[derive(Default)]
pub struct KubernetesServices(HashMap<String, View<Services>>);

impl KubernetesServices {
    /// Nothing is known of these namespaces yet.
    pub fn new(namespaces: &[String]) -> Self {
        let unknown = || View::new(Err("the Kubernetes API hasn't answered yet".to_owned()));
        Self(namespaces.iter().map(|namespace| (namespace.clone(), unknown())).collect())
    }

    /// Replaces what is known of a namespace.
    pub fn publish(&self, namespace: &str, services: Services) {
        if let Some(view) = self.0.get(namespace) {
            view.publish(Arc::new(services), 1);
        }
    }

    /// The pods that a request may go to. There is at least one.
    pub(super) async fn pods(&self, service: &KubernetesService) -> io::Result<Arc<[Pod]>> {
        let KubernetesService { name, namespace, port, .. } = service;
        let not_ready = |why: &str| io::Error::other(NotReady(format!("Kubernetes Service {namespace}/{name}: {why}")));
        let view = self.0.get(namespace);
        let view = view.ok_or_else(|| not_ready("its namespace isn't in this node's kubernetesUpstreamNamespaces"))?;
        if view.load().is_err() {
            timeout(FIRST_LIST_TIMEOUT, view.reached(1)).await.ok();
        }
        let known = view.load();
        let services = Result::as_ref(&known).map_err(|why| not_ready(why))?;
        let ports = services.get(name).ok_or_else(|| not_ready("it doesn't exist"))?;
        let number = port.parse::<u16>().ok();
        let found = ports.iter().find(|one| number.map_or_else(|| one.name == *port, |number| one.number == number));
        match found {
            None => Err(not_ready(&format!("it has no TCP port `{port}`"))),
            Some(found) if found.pods.is_empty() => Err(not_ready("it has no ready endpoint")),
            Some(found) => Ok(found.pods.clone()),
        }
    }
}

/// There is no pod to dial.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct NotReady(String);

pub(super) fn is_not_ready(error: &io::Error) -> bool {
    error.get_ref().is_some_and(|error| error.is::<NotReady>())
}
