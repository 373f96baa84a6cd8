//! What a change of a Service means for its containers: whether they can run here, and their status until they do.

use std::collections::HashSet;

use octelium_api::{
    Object,
    container::{
        self, Container, Managed, Status,
        credentials::{self, UsernamePassword, username_password::password},
        env,
    },
    core::Service,
};

use crate::change::{draft::Draft, rejection::Violation};

/// What runs managed containers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Runtime {
    /// Deployments.
    Kubernetes,
    /// Docker or Podman on the node's machine.
    Docker,
}

pub const NO_RUNTIME: &str = "nothing runs managed containers here: install the gateway on Kubernetes with \
    `containers.enabled`, or give a single node the socket of Docker or Podman (`containerSocket`)";

/// The members of a document that `runtime` can't serve.
pub fn violations(runtime: Option<Runtime>, draft: &Draft) -> Vec<Violation> {
    let Object::Service(service) = &draft.object else { return Vec::new() };
    if runtime == Some(Runtime::Kubernetes) || !draft.violations(true).is_empty() {
        return Vec::new();
    }
    let mut found = Vec::new();
    for Managed { path, container, .. } in all(service) {
        if runtime.is_none() {
            found.push(Violation::at(draft.path_of(&path), NO_RUNTIME));
            continue;
        }
        let secret = container.env.iter().position(|env| matches!(env.r#type, Some(env::Type::KubernetesSecretRef(_))));
        let mount = container.volume_mounts.iter().position(|mount| !mount.sub_path.is_empty());
        let members = [
            secret.map(|at| format!("env[{at}].kubernetesSecretRef")),
            mount.map(|at| format!("volumeMounts[{at}].subPath")),
            container.resource_limit.filter(|limit| !limit.ext.is_empty()).map(|_| "resourceLimit.ext".to_owned()),
        ];
        let of_pods = [
            ("resourceRequest", container.resource_request.is_some()),
            ("nodeSelector", !container.node_selector.is_empty()),
            ("tolerations", !container.tolerations.is_empty()),
            ("serviceAccountName", !container.service_account_name.is_empty()),
            ("imagePullSecrets", !container.image_pull_secrets.is_empty()),
        ];
        let of_pods = of_pods.map(|(member, is_set)| is_set.then(|| member.to_owned()));
        for member in members.into_iter().chain(of_pods).flatten() {
            let message = "needs Kubernetes; this node runs containers with Docker or Podman";
            found.push(Violation::at(draft.path_of(&format!("{path}.{member}")), message));
        }
    }
    found
}

/// Gives each container a status. One that was changed isn't ready, but its replicas serve until they are replaced.
pub fn derive_statuses(service: &mut Service, before: Option<&Object>) {
    // A Service of a backup has no `before`: its addresses may be somebody else's by now.
    let (known, statuses) = match before {
        Some(Object::Service(before)) => (all(before), container::statuses(before)),
        _ => (Vec::new(), &[][..]),
    };
    let derived = all(service).into_iter().map(|Managed { name, container, .. }| {
        let status = statuses.iter().find(|status| status.name == name).cloned().unwrap_or_default();
        if known.iter().any(|known| known.name == name && known.container == container) {
            return Status { name, ..status };
        }
        let replicas = if container.replicas == 0 { status.replicas.max(1) } else { container.replicas };
        Status { name, replicas, is_ready: false, reason: String::new(), message: String::new(), ..status }
    });
    service.status.get_or_insert_default().containers = derived.collect();
}

fn all(service: &Service) -> Vec<Managed> {
    service.spec.as_ref().map(container::all).unwrap_or_default()
}

/// Marks the containers that use a changed Secret as not ready, so that `apply --wait` waits for their new replicas.
pub fn expect_rollout(service: &mut Service, changed_secrets: &HashSet<String>) {
    for (managed, status) in all(service).iter().zip(&mut service.status.get_or_insert_default().containers) {
        status.is_ready &= !secret_names(&managed.container).any(|name| changed_secrets.contains(name));
    }
}

/// The log-in at the registry, and the name of the Secret with its password.
pub fn login(container: &Container) -> Option<(&UsernamePassword, &str)> {
    let credentials::Type::UsernamePassword(login) = container.credentials.as_ref()?.r#type.as_ref()?;
    let password::Type::FromSecret(secret) = login.password.as_ref()?.r#type.as_ref()?;
    Some((login, secret))
}

/// The cluster's Secrets that a container names.
pub fn secret_names(container: &Container) -> impl Iterator<Item = &str> {
    let of_variables = container.env.iter().filter_map(|variable| match &variable.r#type {
        Some(env::Type::FromSecret(name)) => Some(name.as_str()),
        _ => None,
    });
    of_variables.chain(login(container).map(|(_, secret)| secret))
}
