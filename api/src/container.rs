//! The managed containers of a Service: which there are, where they answer, and whether they are ready.

pub use crate::core::service::{
    spec::config::upstream::{Container, container::*},
    status::Container as Status,
};
use crate::{
    config::{self, DEFAULT},
    core::{
        Service,
        service::{
            Spec,
            spec::{
                Config,
                config::{
                    Type as Protocol,
                    http::plugin::{self, ext_proc},
                    upstream::{self, Loadbalance, loadbalance::Endpoint},
                },
            },
        },
    },
    long_form,
};

/// The limit of a container that sets none, in thousandths of a core.
pub const DEFAULT_MILLICORES: u32 = 1000;
/// The same for memory, in MiB.
pub const DEFAULT_MEGABYTES: u32 = 512;

/// A container that a Service asks for.
#[derive(Debug, Clone, PartialEq)]
pub struct Managed {
    /// Unique in the Service: the configuration's name, or `configuration/plugin` for an external processor.
    pub name: String,
    /// Where it is written, e.g. `spec.config.upstream.container`.
    pub path: String,
    /// With the container of its parent configuration merged in.
    pub container: Container,
}

/// All containers of a Service. A configuration that only inherits a container shares it with its parent.
pub fn all(spec: &Spec) -> Vec<Managed> {
    let spec = &*long_form::expanded(spec);
    let default = spec.config.iter().map(|config| (DEFAULT, "spec.config".to_owned(), config));
    let named = spec.dynamic_config.iter().flat_map(|dynamic| &dynamic.configs).enumerate();
    let named = named.map(|(at, config)| (config.name.as_str(), format!("spec.dynamicConfig.configs[{at}]"), config));
    let mut all = Vec::new();
    for (name, path, written) in default.chain(named) {
        if of_upstream(written).is_some()
            && let Some(container) = config::effective(spec, name).as_ref().and_then(of_upstream)
        {
            let path = format!("{path}.upstream.container");
            let mut container = container.clone();
            // Inherited credentials are for the parent's registry, whichever image this configuration names.
            if of_upstream(written).is_some_and(|own| own.credentials.is_none())
                && let Some(parent) = config::find(spec, &written.parent).and_then(of_upstream)
                && let Some(Credentials { r#type: Some(credentials::Type::UsernamePassword(login)) }) =
                    &mut container.credentials
                && login.server.is_empty()
            {
                registry(&parent.image).clone_into(&mut login.server);
            }
            all.push(Managed { name: name.to_owned(), path, container });
        }
        for (at, plugin, ext_proc::Container { image, port }) in processors(written) {
            all.push(Managed {
                name: format!("{name}/{plugin}"),
                path: long_form::written_path(spec.mode(), &format!("{path}.http.plugins[{at}].extProc.container")),
                container: Container { image: image.clone(), port: port.unsigned_abs(), ..Container::default() },
            });
        }
    }
    all
}

/// The registry that an image is pulled from.
pub fn registry(image: &str) -> &str {
    match image.split_once('/') {
        Some((host, _)) if host.contains(['.', ':']) || host == "localhost" => host,
        _ => "docker.io",
    }
}

/// Whether this configuration itself asks for a container.
pub fn is_in(config: &Config) -> bool {
    of_upstream(config).is_some() || processors(config).next().is_some()
}

/// The container that is this configuration's upstream.
pub fn of_upstream(config: &Config) -> Option<&Container> {
    match config.upstream.as_ref()?.r#type.as_ref()? {
        upstream::Type::Container(container) => Some(container),
        _ => None,
    }
}

/// The containers of enabled plugins, each with the plugin's position and name.
fn processors(config: &Config) -> impl Iterator<Item = (usize, &str, &ext_proc::Container)> {
    let plugins = match &config.r#type {
        Some(Protocol::Http(http)) => http.plugins.as_slice(),
        _ => &[],
    };
    plugins.iter().enumerate().filter(|(_, plugin)| !plugin.is_disabled).filter_map(|(at, plugin)| {
        let Some(plugin::Type::ExtProc(block)) = &plugin.r#type else { return None };
        let Some(ext_proc::Type::Container(container)) = &block.r#type else { return None };
        Some((at, plugin.name.as_str(), container))
    })
}

/// The status of each container of the Service.
pub fn statuses(service: &Service) -> &[Status] {
    service.status.as_ref().map_or(&[], |status| &status.containers)
}

/// Replaces the containers of an effective configuration by the addresses of their ready replicas. A container without
/// one stays. `owners` are the configurations that it was merged from, the child first.
pub fn resolve(service: &Service, owners: &[&str], config: &mut Config) {
    let addresses = |suffix: &str| {
        let of = |owner: &&str| statuses(service).iter().find(|status| status.name.strip_prefix(owner) == Some(suffix));
        owners.iter().find_map(of).map_or(&[][..], |status| &status.addresses)
    };
    let mut scheme = "http";
    if let Some(Protocol::Http(http)) = &mut config.r#type {
        if http.is_upstream_http2 {
            scheme = "h2c";
        }
        for plugin in &mut http.plugins {
            if let Some(plugin::Type::ExtProc(block)) = &mut plugin.r#type
                && matches!(block.r#type, Some(ext_proc::Type::Container(_)))
                && let Some(address) = addresses(&format!("/{}", plugin.name)).first()
            {
                block.r#type = Some(ext_proc::Type::Address(address.clone()));
            }
        }
    }
    if of_upstream(config).is_some() && !addresses("").is_empty() {
        let endpoint = |address| Endpoint { url: format!("{scheme}://{address}"), ..Endpoint::default() };
        let balance = Loadbalance { endpoints: addresses("").iter().map(endpoint).collect(), ..Loadbalance::default() };
        config.upstream.get_or_insert_default().r#type = Some(upstream::Type::Loadbalance(balance));
    }
}

/// All containers of a Service in one line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Summary {
    /// Whether all replicas run the present `spec` and are ready.
    pub is_ready: bool,
    /// The first failure in one word, like `ImagePullBackOff`; empty if nothing has failed.
    pub reason: String,
    /// `2/2 ready`, or `ImagePullBackOff: manifest unknown`.
    pub text: String,
}

/// `None` if the Service has no container.
pub fn summary(service: &Service) -> Option<Summary> {
    let all = statuses(service);
    if let Some(Status { name, reason, message, .. }) = all.iter().find(|status| !status.reason.is_empty()) {
        let which = if all.len() > 1 { format!("{name}: ") } else { String::new() };
        return Some(Summary { is_ready: false, reason: reason.clone(), text: format!("{which}{reason}: {message}") });
    }
    let ready: u64 = all.iter().map(|status| u64::from(status.ready_replicas)).sum();
    let wanted: u64 = all.iter().map(|status| u64::from(status.replicas)).sum();
    let is_ready = all.iter().all(|status| status.is_ready);
    let rollout = if ready >= wanted && !is_ready { ", updating" } else { "" };
    let text = format!("{ready}/{wanted} ready{rollout}");
    (!all.is_empty()).then_some(Summary { is_ready, reason: String::new(), text })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{Kind, Object, manifest};

    #[test]
    fn inherited_credentials_stay_with_the_registry_of_the_parent() {
        let login = json!({ "usernamePassword": { "username": "org" } });
        let parent = json!({ "upstream": { "container": { "image": "ghcr.io/a", "credentials": login } } });
        let child =
            json!({ "name": "v2", "parent": "default", "upstream": { "container": { "image": "other.io/a" } } });
        let document =
            json!({ "kind": "Service", "spec": { "config": parent, "dynamicConfig": { "configs": [child] } } });
        let Ok(Object::Service(service)) = manifest::from_json(Kind::Service, &document) else { panic!("no Service") };
        let child = all(service.spec.as_ref().unwrap()).remove(1).container;
        let credentials::Type::UsernamePassword(login) = child.credentials.unwrap().r#type.unwrap();
        assert_eq!((child.image.as_str(), login.server.as_str()), ("other.io/a", "ghcr.io"));
    }

    #[test]
    fn the_registry_is_the_first_part_of_an_image_if_that_is_a_host() {
        let images = ["nginx:1.2", "org/api", "ghcr.io/org/api", "registry:5000/api", "localhost/api"];
        assert_eq!(images.map(registry), ["docker.io", "docker.io", "ghcr.io", "registry:5000", "localhost"]);
    }
}
