//! The named configurations that get requests of the gateway's own: mirrors and authorization servers.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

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

/// What is escaped in the value of a query parameter: all but the unreserved characters (RFC 3986 §2.3).
const IN_QUERY: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// What a `signInURL` becomes for a request. `None` if it has an unknown variable, or the target before its query.
///
/// The variables are those of ingress-nginx. The target is always escaped, so that a caller can't add parameters.
pub fn sign_in_url(template: &str, scheme: &str, (host, port): (&str, Option<u16>), target: &str) -> Option<String> {
    let authority = port.map_or_else(|| host.to_owned(), |port| format!("{host}:{port}"));
    let mut pieces = template.split('$');
    let mut url = pieces.next()?.to_owned();
    for piece in pieces {
        let text = piece.trim_start_matches(|char: char| char.is_ascii_lowercase() || char == '_');
        match &piece[..piece.len() - text.len()] {
            "scheme" => url.push_str(scheme),
            "host" => url.push_str(host),
            "http_host" => url.push_str(&authority),
            "request_uri" | "escaped_request_uri" if url.contains('?') => {
                url.extend(utf8_percent_encode(target, IN_QUERY));
            }
            _ => return None,
        }
        url.push_str(text);
    }
    let query = template.split_once('?').map(|(_, query)| query);
    if !query.is_some_and(|query| query.split('&').any(|parameter| parameter.starts_with("rd="))) {
        url.push_str(if query.is_some() { "&rd=" } else { "?rd=" });
        url.extend(utf8_percent_encode(&format!("{scheme}://{authority}{target}"), IN_QUERY));
    }
    Some(url)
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
