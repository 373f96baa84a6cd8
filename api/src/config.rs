//! A Service's configurations, and how a named one inherits from its parent.

use prost::Message;

use crate::core::service::{
    Spec,
    spec::{
        Config,
        config::{
            Type,
            http::{Body, Path, Response, response},
            upstream,
        },
    },
};

/// The name of `spec.config`.
pub const DEFAULT: &str = "default";

/// Whether a `body` block sets how bodies are read. That happens before a configuration is chosen, unlike their validation.
pub fn says_how_to_read(body: &Body) -> bool {
    body.mode != 0 || body.max_request_size != 0
}

/// Merges `child` into `parent` as Protocol Buffers do: scalars that are set win, messages are merged, lists are joined with the
/// parent's items first. The list of upstreams is replaced, so that no request for the child reaches an upstream of the parent.
/// `upstream.user` belongs to `upstream.url`, and isn't inherited by another kind of upstream.
pub fn merge(parent: &Config, child: &Config) -> Config {
    let mut merged = parent.clone();
    // A health check belongs to the upstream for which it was written.
    if let Some(inherited) = &mut merged.upstream
        && child.upstream.as_ref().is_some_and(|own| own.r#type.is_some())
    {
        inherited.health_check = None;
    }
    if let (Some(inherited), Some(own)) = (&mut merged.upstream, &child.upstream)
        && let Some(kind) = own.r#type.as_ref().filter(|kind| !matches!(kind, upstream::Type::Url(_)))
    {
        inherited.user.clear();
        if matches!(kind, upstream::Type::Loadbalance(_)) {
            inherited.r#type = None;
        }
    }
    // Joined, the list would accept the parent's servers in place of the child's.
    if let (Some(inherited), Some(own)) = (&mut merged.tls, &child.tls)
        && !own.subject_alt_names.is_empty()
    {
        inherited.subject_alt_names.clear();
    }
    forget_replaced(&mut merged, child);
    merged
        .merge(child.encode_to_vec().as_slice())
        .expect("a message no deeper than one that was decoded is decoded again");
    merged.name.clone_from(&child.name);
    merged.parent.clone_from(&child.parent);
    merged
}

/// Takes from a parent what can't be mixed with its child's: a path with `replace` or `isMount`, a redirect, `fromCaller`, and what
/// is passed to its own upstream.
fn forget_replaced(parent: &mut Config, child: &Config) {
    let (inherited, own) = match (&mut parent.r#type, &child.r#type) {
        (Some(Type::Http(inherited)), Some(Type::Http(own))) => {
            let is_redirect = |response: &mut Response| matches!(response.r#type, Some(response::Type::Redirect(_)));
            inherited.response.take_if(|response| own.response.is_some() && is_redirect(response));
            // A caller's credential is for the upstream beside which that was written.
            let has_own_upstream = child.upstream.as_ref().is_some_and(|own| own.r#type.is_some());
            if let Some(block) = inherited.llm.as_mut().filter(|_| has_own_upstream || own.auth.is_some()) {
                block.from_caller = false;
            }
            if let Some(block) = inherited.llm.as_mut().filter(|_| has_own_upstream) {
                block.pass_routes.clear();
                block.pass_betas.clear();
            }
            (&mut inherited.path, &own.path)
        }
        (Some(Type::Llm(inherited)), Some(Type::Llm(own))) => (&mut inherited.path, &own.path),
        (Some(Type::Mcp(inherited)), Some(Type::Mcp(own))) => (&mut inherited.path, &own.path),
        _ => return,
    };
    let replaces = |path: &Path| !path.replace.is_empty();
    inherited.take_if(|inherited| own.as_ref().is_some_and(|own| own.is_mount || replaces(own) || replaces(inherited)));
}

/// The effective configuration of this name: merged into its parent, if that exists.
///
/// An empty name and `default` are `spec.config`. One level is merged; [`crate::validate::check`] refuses more.
pub fn effective(spec: &Spec, name: &str) -> Option<Config> {
    let config = find(spec, name)?;
    match config.parent.as_str() {
        "" => Some(config.clone()),
        parent => Some(find(spec, parent).map_or_else(|| config.clone(), |parent| merge(parent, config))),
    }
}

/// One upstream of a configuration.
#[derive(Debug)]
pub struct UpstreamUrl<'c> {
    /// The path of the member that holds the URL.
    pub path: String,
    /// The URL.
    pub url: &'c str,
    /// The User whose connected Sessions reach it; empty if the gateway does.
    pub user: &'c str,
    /// Its share of the requests, relative to the others.
    pub weight: u32,
    /// Whether it gets requests only while no other can serve them.
    pub is_standby: bool,
}

/// The upstreams of a configuration. `path` is that of the configuration.
pub fn upstream_urls<'c>(config: &'c Config, path: &str) -> Vec<UpstreamUrl<'c>> {
    let Some(upstream) = &config.upstream else { return Vec::new() };
    match &upstream.r#type {
        Some(upstream::Type::Url(url)) => {
            let path = format!("{path}.upstream.url");
            vec![UpstreamUrl { path, url, user: &upstream.user, weight: 1, is_standby: false }]
        }
        Some(upstream::Type::Loadbalance(balance)) => {
            let endpoints = balance.endpoints.iter().enumerate();
            let path = |index| format!("{path}.upstream.loadbalance.endpoints[{index}].url");
            let urls = endpoints.map(|(index, one)| UpstreamUrl {
                path: path(index),
                url: &one.url,
                user: &one.user,
                weight: one.weight.unwrap_or(1),
                is_standby: one.is_standby,
            });
            urls.collect()
        }
        Some(upstream::Type::Container(_) | upstream::Type::KubernetesService(_)) | None => Vec::new(),
    }
}

/// The Kubernetes Service that is this configuration's upstream.
pub fn kubernetes_service(config: &Config) -> Option<&upstream::KubernetesService> {
    match config.upstream.as_ref()?.r#type.as_ref()? {
        upstream::Type::KubernetesService(service) => Some(service),
        _ => None,
    }
}

/// The expression that keeps a caller on one endpoint, with its path within the configuration.
pub fn sticky_to(config: &Config) -> Option<(&'static str, &str)> {
    let (path, text) = match config.upstream.as_ref()?.r#type.as_ref()? {
        upstream::Type::Loadbalance(balance) => ("upstream.loadbalance.stickyTo", &balance.sticky_to),
        upstream::Type::KubernetesService(service) => ("upstream.kubernetesService.stickyTo", &service.sticky_to),
        upstream::Type::Url(_) | upstream::Type::Container(_) => return None,
    };
    (!text.is_empty()).then_some((path, text.as_str()))
}

/// Whether a Service has timeouts, weights, a sticky key or a Kubernetes Service. Release 0.2.0 would drop them.
pub fn steers_traffic(spec: &Spec) -> bool {
    all(spec).any(|(_, config)| {
        let has_timeouts = match &config.r#type {
            Some(Type::Http(block)) => block.timeouts.is_some(),
            Some(Type::Llm(block)) => block.timeouts.is_some(),
            Some(Type::Mcp(block)) => block.timeouts.is_some(),
            _ => false,
        };
        has_timeouts
            || sticky_to(config).is_some()
            || kubernetes_service(config).is_some()
            || upstream_urls(config, "").iter().any(|upstream| upstream.weight != 1)
    })
}

/// All configurations as they are written, each with its path.
pub fn all(spec: &Spec) -> impl Iterator<Item = (String, &Config)> {
    let named = spec.dynamic_config.iter().flat_map(|dynamic| dynamic.configs.iter().enumerate());
    let named = named.map(|(index, config)| (format!("spec.dynamicConfig.configs[{index}]"), config));
    spec.config.iter().map(|config| ("spec.config".to_owned(), config)).chain(named)
}

/// The configuration of this name as written, without its parent.
pub fn find<'s>(spec: &'s Spec, name: &str) -> Option<&'s Config> {
    match name {
        "" | DEFAULT => spec.config.as_ref(),
        name => spec.dynamic_config.as_ref()?.configs.iter().find(|config| config.name == name),
    }
}
