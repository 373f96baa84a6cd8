//! A Service's configurations, and how a named one inherits from its parent.

use prost::Message;

use crate::core::service::{
    Spec,
    spec::{
        Config,
        config::{http::Body, upstream},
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
    if let (Some(inherited), Some(own)) = (&mut merged.upstream, &child.upstream)
        && let Some(kind @ (upstream::Type::Loadbalance(_) | upstream::Type::Container(_))) = &own.r#type
    {
        inherited.user.clear();
        if matches!(kind, upstream::Type::Loadbalance(_)) {
            inherited.r#type = None;
        }
    }
    merged
        .merge(child.encode_to_vec().as_slice())
        .expect("a message no deeper than one that was decoded is decoded again");
    merged.name.clone_from(&child.name);
    merged.parent.clone_from(&child.parent);
    merged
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
}

/// The upstreams of a configuration. `path` is that of the configuration.
pub fn upstream_urls<'c>(config: &'c Config, path: &str) -> Vec<UpstreamUrl<'c>> {
    let Some(upstream) = &config.upstream else { return Vec::new() };
    match &upstream.r#type {
        Some(upstream::Type::Url(url)) => {
            vec![UpstreamUrl { path: format!("{path}.upstream.url"), url, user: &upstream.user }]
        }
        Some(upstream::Type::Loadbalance(balance)) => {
            let endpoints = balance.endpoints.iter().enumerate();
            let path = |index| format!("{path}.upstream.loadbalance.endpoints[{index}].url");
            endpoints.map(|(index, one)| UpstreamUrl { path: path(index), url: &one.url, user: &one.user }).collect()
        }
        Some(upstream::Type::Container(_)) | None => Vec::new(),
    }
}

/// The configuration of this name as written, without its parent.
pub fn find<'s>(spec: &'s Spec, name: &str) -> Option<&'s Config> {
    match name {
        "" | DEFAULT => spec.config.as_ref(),
        name => spec.dynamic_config.as_ref()?.configs.iter().find(|config| config.name == name),
    }
}
