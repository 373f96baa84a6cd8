//! The settings of a node that belongs to a release on Kubernetes.

use std::path::PathBuf;

use anyhow::{Result, anyhow, bail, ensure};
use ipnet::IpNet;

use super::Settings;

/// See the module.
#[derive(Debug, Clone)]
pub struct Kubernetes {
    pub release: String,
    pub kubeconfig: Option<PathBuf>,
    pub runs_containers: bool,
    pub applies_resources: bool,
    pub class: Option<String>,
    pub serves_gateway_api: bool,
    pub serves_ingress: bool,
    pub route_service_type: String,
    pub private_secrets: Vec<String>,
    pub container_egress: Vec<String>,
    pub upstream_namespaces: Vec<String>,
}

impl Kubernetes {
    /// Whether Gateways or Ingresses are served.
    pub fn serves_routes(&self) -> bool {
        self.serves_gateway_api || self.serves_ingress
    }
}

/// `None` without `kubernetesRelease`.
pub(super) fn check(settings: &Settings) -> Result<Option<Kubernetes>> {
    let Some(release) = &settings.kubernetes_release else {
        for (name, is_set) in [
            ("kubeconfig", settings.kubeconfig.is_some()),
            ("kubernetesContainers", settings.kubernetes_containers.is_some()),
            ("kubernetesResources", settings.kubernetes_resources.is_some()),
            ("kubernetesClass", settings.kubernetes_class.is_some()),
            ("kubernetesGatewayAPI", settings.kubernetes_gateway_api.is_some()),
            ("kubernetesIngress", settings.kubernetes_ingress.is_some()),
            ("kubernetesRouteServiceType", settings.kubernetes_route_service_type.is_some()),
            ("kubernetesPrivateSecrets", settings.kubernetes_private_secrets.is_some()),
            ("kubernetesContainerEgress", settings.kubernetes_container_egress.is_some()),
            ("kubernetesUpstreamNamespaces", settings.kubernetes_upstream_namespaces.is_some()),
        ] {
            ensure!(!is_set, "{name} has no effect without kubernetesRelease");
        }
        return Ok(None);
    };
    if cfg!(not(feature = "kubernetes")) {
        bail!("kubernetesRelease: this program was built without the feature `kubernetes`");
    }
    let class = settings.kubernetes_class.as_deref().filter(|class| !class.is_empty());
    let route_service_type = settings.kubernetes_route_service_type.as_deref().unwrap_or("LoadBalancer");
    ensure!(
        matches!(route_service_type, "LoadBalancer" | "NodePort" | "ClusterIP"),
        "kubernetesRouteServiceType: `{route_service_type}` is not LoadBalancer, NodePort or ClusterIP"
    );
    Ok(Some(Kubernetes {
        release: label("kubernetesRelease", release)?,
        kubeconfig: settings.kubeconfig.clone(),
        runs_containers: settings.kubernetes_containers.unwrap_or(true),
        applies_resources: settings.kubernetes_resources.unwrap_or(true),
        class: class.map(|class| label("kubernetesClass", class)).transpose()?,
        serves_gateway_api: settings.kubernetes_gateway_api.unwrap_or(false),
        serves_ingress: settings.kubernetes_ingress.unwrap_or(false),
        route_service_type: route_service_type.to_owned(),
        private_secrets: items(&settings.kubernetes_private_secrets).map(str::to_owned).collect(),
        container_egress: items(&settings.kubernetes_container_egress).map(prefix).collect::<Result<_>>()?,
        upstream_namespaces: items(&settings.kubernetes_upstream_namespaces)
            .map(|namespace| label("kubernetesUpstreamNamespaces", namespace))
            .collect::<Result<_>>()?,
    }))
}

/// An empty variable is a list of one empty item.
fn items(list: &Option<Vec<String>>) -> impl Iterator<Item = &str> {
    list.iter().flatten().map(|item| item.trim()).filter(|item| !item.is_empty())
}

fn label(setting: &str, text: &str) -> Result<String> {
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    let is_label = (1..=63).contains(&text.len()) && text.chars().all(is_allowed) && text.trim_matches('-') == text;
    ensure!(is_label, "{setting}: `{text}` must have 1 to 63 lower-case letters, digits and inner hyphens");
    Ok(text.to_owned())
}

fn prefix(text: &str) -> Result<String> {
    let prefix: IpNet =
        text.parse().map_err(|_| anyhow!("kubernetesContainerEgress: `{text}` is not a prefix like 10.0.0.0/8"))?;
    Ok(prefix.trunc().to_string())
}
