//! A Namespace's `defaults` become fields of its Services before those are expanded. So a Service that takes over a rate limit
//! keeps its counters.

use std::collections::HashSet;

use super::{headers, upstream};
use crate::{
    Object, config,
    core::{
        namespace::spec::Defaults,
        service::{
            Spec,
            spec::{
                Config,
                config::{
                    Type,
                    http::{Cors, Header},
                },
            },
        },
    },
    llm, route,
};

/// The name of the plugin that a Service's `rateLimit` stands for.
pub const RATE_LIMIT_PLUGIN: &str = "rate-limit";

/// `None` unless this is a Namespace with `spec.defaults`.
pub fn defaults(namespace: &Object) -> Option<&Defaults> {
    if let Object::Namespace(namespace) = namespace { namespace.spec.as_ref()?.defaults.as_ref() } else { None }
}

/// What a Service gets of its Namespace's defaults, if anything. Kubernetes' routes do only what their objects say.
pub fn inherited(written: &Spec, namespace: &Object) -> Option<Defaults> {
    let all = defaults(namespace).filter(|_| !route::is_routed(written))?;
    let taken = Defaults {
        rate_limit: if has_rate_limit(written) { String::new() } else { all.rate_limit.clone() },
        cors: all.cors.clone().filter(|_| own_cors(written).is_none() && written.egress.is_empty()),
        header: all.header.clone().filter(|_| !super::reaches_third_parties(written)),
    };
    (taken != Defaults::default()).then_some(taken)
}

/// Whether it has its `rateLimit` in either form. Other limits apply beside that one.
fn has_rate_limit(written: &Spec) -> bool {
    let has_plugin = |config: &Config| match &config.r#type {
        Some(Type::Http(block)) => block.plugins.iter().any(|plugin| plugin.name == RATE_LIMIT_PLUGIN),
        Some(Type::Llm(block)) => block.plugins.iter().any(|plugin| plugin.name == RATE_LIMIT_PLUGIN),
        Some(Type::Mcp(block)) => block.plugins.iter().any(|plugin| plugin.name == RATE_LIMIT_PLUGIN),
        _ => false,
    };
    !written.rate_limit.is_empty() || config::all(written).any(|(_, config)| has_plugin(config))
}

/// The `cors` that a Service has itself.
pub fn own_cors(written: &Spec) -> Option<&Cors> {
    match super::block(written)? {
        Type::Http(block) => block.cors.as_ref(),
        Type::Llm(block) => block.cors.as_ref(),
        Type::Mcp(block) => block.cors.as_ref(),
        _ => None,
    }
}

/// Writes what a Service has [`inherited`] into it.
pub fn apply(written: &mut Spec, Defaults { rate_limit, cors, header }: Defaults) {
    if !rate_limit.is_empty() {
        written.rate_limit = rate_limit;
    }
    if cors.is_some() {
        match super::block_mut(written) {
            Type::Http(block) => block.cors = cors,
            Type::Llm(block) => block.cors = cors,
            Type::Mcp(block) => block.cors = cors,
            _ => {}
        }
    }
    if let Some(header) = header {
        add_header(written, header);
    }
}

/// Gives the rules to the configurations that serve callers, or to their parents. Mirrors and authorization servers get none.
fn add_header(written: &mut Spec, mut shared: Header) {
    let mut serving = HashSet::new();
    for (_, config) in config::all(written).filter(|(_, config)| llm::is_chosen(written, &config.name)) {
        let root = if config.parent.is_empty() { &config.name } else { &config.parent };
        serving.insert(root.clone());
        if let Some(own) = super::header_of(config) {
            headers::make_way(&mut shared, own);
        }
    }

    prepend_header(written.config.get_or_insert_default(), &shared);
    let named = written.dynamic_config.iter_mut().flat_map(|dynamic| &mut dynamic.configs);
    for config in named.filter(|config| serving.contains(&config.name)) {
        prepend_header(config, &shared);
    }
}

/// Puts a Namespace's rules before those of a configuration.
pub fn prepend_header(config: &mut Config, shared: &Header) {
    let Some(http) = upstream::http_of(config) else { return };
    let mut joined = shared.clone();
    if let Some(own) = &http.header {
        headers::append(&mut joined, own);
    }
    http.header = Some(joined);
}
