//! Tells the workers which pods are behind Kubernetes Services. Every node does this, whether it leads or not.

mod stored;

use std::{net::SocketAddr, path::PathBuf, sync::Arc};

use octelium_http::client::Destinations;
use octelium_k8s::{
    Release,
    endpoints::{self, Change},
};
use octelium_proxy::upstream::forward::kubernetes::{KubernetesServices, Port, Services};
use tokio::sync::watch;

use super::Operator;
use crate::tasks::Tasks;

impl Operator {
    /// Follows the namespaces of the settings, and for routes all namespaces, for as long as `tasks` run.
    pub fn follow_endpoints(&self, tasks: &mut Tasks) -> Arc<KubernetesServices> {
        let Some((release, settings)) = &self.kubernetes else { return Arc::default() };
        let known = Arc::new(KubernetesServices::new(&settings.upstream_namespaces, settings.serves_routes()));
        let listed = settings.upstream_namespaces.iter().cloned().map(Some);
        for namespace in listed.chain(settings.serves_routes().then_some(None)) {
            let file = stored::path(&self.data_dir, namespace.as_deref());
            let args = (release.clone(), namespace, file, known.clone());
            tasks.restarting("kubernetes_endpoints", args, |(release, namespace, file, known)| {
                follow(release, namespace, file, known)
            });
        }
        known
    }
}

/// `only`: a namespace that an administrator has listed, or `None` for all.
async fn follow(release: Release, only: Option<String>, file: PathBuf, known: Arc<KubernetesServices>) {
    let mut services = Services::default();
    let (in_use, to_store) = watch::channel(None);
    let last = stored::load(file.clone()).await;
    let following = endpoints::follow(release, only.clone(), last, |changes| match changes {
        Ok(changes) => {
            for Change { namespace, name, ports } in changes {
                let ports = ports.map(|all| all.into_iter().map(|one| port(one, only.is_some())).collect());
                services.set(&namespace, &name, ports);
            }
            known.publish(only.as_deref(), Ok(services.clone()));
            in_use.send_replace(Some(services.clone()));
        }
        Err(error) => {
            services = Services::default();
            known.publish(only.as_deref(), Err(error.to_string()));
            in_use.send_replace(None);
        }
    });
    tokio::join!(Box::pin(following), stored::keep(file, to_store));
}

fn port(endpoints::Port { number, name, addresses }: endpoints::Port, is_listed: bool) -> Port {
    Port::new(number, name, addresses.into_iter().filter(|address| is_listed || may_be_pod(*address)))
}

/// Whoever can write a route can write an EndpointSlice too. The API server refuses loopback and link-local addresses there, but
/// not every cloud's metadata service, nor IPv4 inside IPv6.
fn may_be_pod(address: SocketAddr) -> bool {
    Destinations::parse(&[]).is_ok_and(|services| services.allows("any.svc", address, || false))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_route_reaches_no_address_of_the_machine_or_its_cloud() {
        let is_pod = |ip: &str| may_be_pod(SocketAddr::new(ip.parse().unwrap(), 80));
        for ip in ["10.244.1.7", "192.168.0.9", "100.64.0.3", "fd00:10:244::7", "203.0.113.5"] {
            assert!(is_pod(ip), "{ip}");
        }
        for ip in ["127.0.0.1", "0.0.0.0", "::1", "::ffff:127.0.0.1", "169.254.0.1", "fe80::1", "fd00:ec2::1"] {
            assert!(!is_pod(ip), "{ip}");
        }
    }
}
