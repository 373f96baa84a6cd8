//! The headers that the upstreams of a short Service get, unless `config.http.header` says otherwise.

use std::collections::BTreeSet;

use crate::{
    core::service::{
        Spec,
        spec::{
            Mode,
            config::{
                Http,
                http::{
                    header::{AuthorizationMode, ForwardedMode, Host, IdentityToken, host},
                    plugin,
                },
            },
        },
    },
    name,
    validate::IDENTITY_GROUPS_MAX,
};

/// Fills in what `http`, the block of `spec.config`, leaves open.
pub(super) fn set(written: &Spec, http: &mut Http) {
    // Providers, MCP servers and agents are third parties, and their configurations may inherit from this one.
    if http.llm.is_some() || http.mcp.is_some() || http.a2a.is_some() {
        return;
    }
    let passes_authorization = is_authorization_the_upstreams(written, http);
    let header = http.header.get_or_insert_default();
    if header.forwarded_mode == 0 {
        header.set_forwarded_mode(ForwardedMode::Set);
    }
    if header.authorization_mode == 0 && passes_authorization {
        header.set_authorization_mode(AuthorizationMode::Pass);
    }
    if written.mode() == Mode::Web {
        header.host.get_or_insert(Host { r#type: Some(host::Type::Preserve(true)) });
        if !written.is_anonymous {
            header.identity_token.get_or_insert_with(|| identity_token(written));
        }
    }
}

/// PASS withholds the gateway's own tokens, but no JWT or password that the gateway checks. Beside `auth`, a caller's header
/// could choose another account at the upstream.
fn is_authorization_the_upstreams(written: &Spec, http: &Http) -> bool {
    let takes_jwts = written.authentication.as_ref().is_some_and(|block| !block.bearer_providers.is_empty());
    let mut plugins = http.plugins.iter().filter_map(|plugin| plugin.r#type.as_ref());
    let is_checked =
        plugins.any(|it| matches!(it, plugin::Type::BasicAuth(_) | plugin::Type::ExternalAuthorization(_)));
    // Configurations that inherit from this one may have any of these.
    !takes_jwts && !is_checked && http.auth.is_none() && written.dynamic_config.is_none()
}

/// It names the Groups that the Service admits. A wrong name is reported where it is written.
fn identity_token(written: &Spec) -> IdentityToken {
    let lists = written.allow.iter().chain(written.routes.iter().filter_map(|route| route.allow.as_ref()));
    let groups: BTreeSet<_> = lists.flat_map(|allow| &allow.groups).filter(|group| name::is_plain(group)).collect();
    IdentityToken {
        groups: groups.into_iter().take(IDENTITY_GROUPS_MAX).cloned().collect(),
        ..IdentityToken::default()
    }
}
