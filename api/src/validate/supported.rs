//! Features of the model that this version doesn't support. They are refused by a name that users know, and never ignored.

use std::{collections::HashMap, sync::OnceLock};

use prost::Name;
use prost_reflect::{DynamicMessage, EnumDescriptor, FieldDescriptor, ReflectMessage, Value};

use super::{Violation, url};
use crate::{Object, config, core::service::spec::Mode, descriptor};

const PACKAGE: &str = "octelium.api.main.core.v1.";

/// The supported fields of each message.
static SUPPORTED: &str = include_str!("../supported.txt");

const BY_SIMILARITY: &str =
    "caching and routing by similarity (similar prompts can need different answers; see prompts.md in the manual) are";

/// The names of features, by message and field. A field without an entry is called by its own name.
const FEATURES: &[(&str, &str)] = &[
    ("Service.Spec.isTLS", "TLS on a Service's own listener is"),
    ("Service.Spec.region", "regions are"),
    ("Service.Spec.deployment", "replicas of a Service are"),
    ("Service.Spec.Config.ssh", "SSH upstreams are"),
    ("Service.Spec.Config.postgres", "PostgreSQL upstreams are"),
    ("Service.Spec.Config.mysql", "MySQL upstreams are"),
    ("Service.Spec.Config.kubernetes", "Kubernetes upstreams are"),
    ("Service.Spec.Config.socks5", "SOCKS5 is"),
    ("Service.Spec.Config.rdp", "RDP is"),
    ("Service.Spec.Config.LLM.embedding", BY_SIMILARITY),
    ("Service.Spec.Config.LLM.Plugin.SemanticCache.embedding", BY_SIMILARITY),
    ("Service.Spec.Config.LLM.Plugin.SemanticCache.minSimilarity", BY_SIMILARITY),
    ("Service.Spec.Config.LLM.Plugin.semanticRouter", BY_SIMILARITY),
    (
        "IdentityProvider.Spec.saml",
        "log-ins with SAML (use the provider's OpenID Connect, or Keycloak as a broker) are",
    ),
    ("ClusterConfig.Spec.ingress", "settings of the ingress are"),
    ("ClusterConfig.Spec.gateway", "cluster-wide settings of tunnels (each node has `tunnelListen`) are"),
    ("ClusterConfig.Spec.dns", "cluster-wide settings of DNS (each node has `tunnelResolvers`) are"),
    ("ClusterConfig.Spec.Authenticator.fido", "attestation of FIDO keys is"),
    ("ClusterConfig.Spec.Authentication.geolocation", "geolocation is"),
];

/// The members that are set in `spec` and `data` and aren't supported.
pub fn unsupported(object: &Object) -> Vec<Violation> {
    let mut list = Vec::new();
    for (field, value) in object.dynamic().fields() {
        if let ("spec" | "data", Value::Message(message)) = (field.name(), value) {
            walk(field.name(), message, &mut list);
        }
    }
    if let Object::Service(service) = object
        && let Some(spec) = &service.spec
    {
        if let Some(message) = unsupported_mode(Mode::try_from(spec.mode).unwrap_or_default()) {
            push(&mut list, "spec.mode", message);
        }
        let default = spec.config.iter().map(|config| ("spec.config".to_owned(), config));
        let named = spec.dynamic_config.iter().flat_map(|dynamic| dynamic.configs.iter().enumerate());
        let named = named.map(|(index, config)| (format!("spec.dynamicConfig.configs[{index}]"), config));
        for (path, config) in default.chain(named) {
            for config::UpstreamUrl { path, url: text, .. } in config::upstream_urls(config, &path) {
                if let Ok(url) = url::provider(text)
                    && !matches!(url.scheme(), "http" | "https" | "ws" | "wss" | "h2c" | "grpc" | "grpcs")
                {
                    let message = format!(
                        "upstreams of scheme `{}` are not supported yet; http, https, ws, wss, h2c, grpc and grpcs are",
                        url.scheme()
                    );
                    push(&mut list, &path, message);
                }
            }
        }
    }
    list
}

/// Why a field of `spec` or `data` is refused; `None` if it is supported.
pub fn not_served(field: &FieldDescriptor) -> Option<String> {
    let message = field.parent_message().full_name().strip_prefix(PACKAGE)?;
    let full_name = format!("{message}.{}", field.name());
    (!is_listed(message, field.name())).then(|| unsupported_field(&full_name, field.name()))
}

/// Why a value of an enum is refused; `None` if it is supported.
pub fn value_not_served(choices: &EnumDescriptor, number: i32) -> Option<String> {
    let is_mode = choices.full_name().strip_prefix(PACKAGE) == Some("Service.Spec.Mode");
    is_mode.then(|| unsupported_mode(Mode::try_from(number).ok()?)).flatten()
}

fn unsupported_mode(mode: Mode) -> Option<String> {
    let served = matches!(mode, Mode::Unset | Mode::Http | Mode::Web | Mode::Grpc | Mode::Llm | Mode::Mcp);
    (!served).then(|| format!("mode {} is not supported yet; HTTP, WEB, GRPC, LLM and MCP are", mode.as_str_name()))
}

fn push(list: &mut Vec<Violation>, path: &str, message: String) {
    if list.len() < super::VIOLATIONS_MAX {
        list.push(Violation { path: path.to_owned(), message });
    }
}

fn walk(path: &str, message: &DynamicMessage, list: &mut Vec<Violation>) {
    let descriptor = message.descriptor();
    // Other packages hold durations, times and free-form objects.
    let Some(name) = descriptor.full_name().strip_prefix(PACKAGE) else { return };
    for (field, value) in message.fields() {
        let path = format!("{path}.{}", field.name());
        if !is_listed(name, field.name()) {
            push(list, &path, unsupported_field(&format!("{name}.{}", field.name()), field.name()));
            continue;
        }
        match value {
            Value::Message(message) => walk(&path, message, list),
            Value::List(items) => {
                for (index, item) in items.iter().enumerate() {
                    if let Value::Message(message) = item {
                        walk(&format!("{path}[{index}]"), message, list);
                    }
                }
            }
            _ => {}
        }
    }
}

/// The served members of a message's `oneof`, for a sentence.
pub(super) fn alternatives<M: Name>(oneof: &str) -> String {
    let message = descriptor::message::<M>();
    let is_one = |field: &&&str| {
        let oneof_of = message.get_field_by_name(field).and_then(|field| field.containing_oneof());
        oneof_of.is_some_and(|found| found.name() == oneof)
    };
    let listed = message.full_name().strip_prefix(PACKAGE).and_then(|name| table().get(name));
    listed.into_iter().flatten().filter(is_one).copied().collect::<Vec<_>>().join(", ")
}

fn is_listed(message: &str, field: &str) -> bool {
    table().get(message).is_some_and(|fields| fields.contains(&field))
}

fn table() -> &'static HashMap<&'static str, Vec<&'static str>> {
    static TABLE: OnceLock<HashMap<&str, Vec<&str>>> = OnceLock::new();
    TABLE.get_or_init(|| {
        SUPPORTED
            .lines()
            .filter(|line| !line.starts_with('#'))
            .filter_map(|line| line.split_once(':'))
            .map(|(message, fields)| (message, fields.split_whitespace().collect()))
            .collect()
    })
}

fn unsupported_field(full_name: &str, field: &str) -> String {
    match FEATURES.iter().find(|(name, _)| *name == full_name) {
        Some((_, feature)) => format!("{feature} not supported yet"),
        None => format!("`{field}` is not supported yet"),
    }
}

#[cfg(test)]
mod tests;
