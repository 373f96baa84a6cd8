//! Tells the workers which pods are behind Kubernetes Services. Every node does this, whether it leads or not.

use std::sync::Arc;

use octelium_k8s::endpoints::{self, Services};
use octelium_proxy::forward::kubernetes::{KubernetesServices, Port};

use super::Operator;
use crate::tasks::Tasks;

impl Operator {
    /// Follows the namespaces of the settings for as long as `tasks` run.
    pub fn follow_endpoints(&self, tasks: &mut Tasks) -> Arc<KubernetesServices> {
        let Some((release, settings)) = &self.kubernetes else { return Arc::default() };
        let known = Arc::new(KubernetesServices::new(&settings.upstream_namespaces));
        for namespace in &settings.upstream_namespaces {
            let args = (release.clone(), namespace.clone(), known.clone());
            tasks.restarting("kubernetes_endpoints", args, |(release, name, known)| {
                endpoints::follow(release, name.clone(), move |services| {
                    let convert =
                        |services: Services| services.into_iter().map(|(name, all)| (name, ports(all))).collect();
                    known.publish(&name, services.map(convert).map_err(|error| error.to_string()));
                })
            });
        }
        known
    }
}

fn ports(all: Vec<endpoints::Port>) -> Vec<Port> {
    all.into_iter().map(|port| Port::new(port.number, port.name, port.addresses)).collect()
}
