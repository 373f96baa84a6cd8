//! The named configurations that get requests of the gateway's own: mirrors and authorization servers.

use crate::core::service::spec::{
    Config,
    config::{
        Type,
        http::plugin::{self, ExternalAuthorization},
        llm, mcp,
        upstream::Mirror,
    },
};

/// The mirrors of a configuration.
pub fn mirrors(config: &Config) -> &[Mirror] {
    config.upstream.as_ref().map_or(&[], |upstream| &upstream.mirrors)
}

/// The plugins `externalAuthorization` of a configuration in the [long form](crate::long_form): each with its place, and whether it is
/// disabled.
pub fn authorizations(config: &Config) -> impl Iterator<Item = (usize, bool, &ExternalAuthorization)> {
    let plugins = match &config.r#type {
        Some(Type::Http(http)) => http.plugins.as_slice(),
        _ => &[],
    };
    plugins.iter().enumerate().filter_map(|(index, one)| match &one.r#type {
        Some(plugin::Type::ExternalAuthorization(block)) => Some((index, one.is_disabled, block)),
        _ => None,
    })
}

/// A configuration in either form, without what names a mirror or an authorization server.
pub fn without(mut config: Config) -> Config {
    if let Some(upstream) = &mut config.upstream {
        upstream.mirrors.clear();
    }
    match &mut config.r#type {
        Some(Type::Http(block)) => {
            block.plugins.retain(|one| !matches!(one.r#type, Some(plugin::Type::ExternalAuthorization(_))));
        }
        Some(Type::Llm(block)) => {
            block.plugins.retain(|one| !matches!(one.r#type, Some(llm::plugin::Type::ExternalAuthorization(_))));
        }
        Some(Type::Mcp(block)) => {
            block.plugins.retain(|one| !matches!(one.r#type, Some(mcp::plugin::Type::ExternalAuthorization(_))));
        }
        _ => {}
    }
    config
}
