//! The `mcp` blocks of a Service. Mode MCP is a [short form](crate::long_form) of mode HTTP with `http.mcp`.

use crate::core::service::{
    Spec,
    spec::{
        Config, Mode,
        config::{Http, Mcp, Type, http, mcp},
    },
};

/// The versions of the protocol that are served.
pub const VERSIONS: [&str; 4] = ["2026-07-28", "2025-11-25", "2025-06-18", "2025-03-26"];

/// The `http.mcp` block of a configuration.
pub fn block(config: &Config) -> Option<&Mcp> {
    match &config.r#type {
        Some(Type::Http(http)) => http.mcp.as_deref(),
        _ => None,
    }
}

/// Whether a Service in either form serves the protocol.
pub fn is_served(spec: &Spec) -> bool {
    crate::long_form::mode(spec) == Mode::Mcp || spec.config.as_ref().and_then(block).is_some()
}

/// Whether the URL of an upstream has a query. Only those of MCP servers can, since level 8.
pub fn has_query(spec: &Spec) -> bool {
    let mut urls = crate::config::all(spec).flat_map(|(_, config)| crate::config::upstream_urls(config, ""));
    urls.any(|upstream| upstream.url.contains('?'))
}

/// The members that only `spec.config` can set, each with whether this block does.
pub fn of_service(block: &Mcp) -> [(&'static str, bool); 7] {
    [
        ("endpoint", !block.endpoint.is_empty()),
        ("protocol", block.protocol.is_some()),
        ("limits", block.limits.is_some()),
        ("disableOriginCheck", block.disable_origin_check),
        ("deniedAs", block.denied_as != 0),
        ("enableToolSearch", block.enable_tool_search),
        ("pins", block.pins.is_some()),
    ]
}

/// What rules and records call a server: its configuration, or its Service as that is written.
pub fn server_name(server: &mcp::Server) -> &str {
    if server.service.is_empty() { &server.config } else { &server.service }
}

/// The Config with the pins of a Service, in either form.
pub fn pins_config(spec: &Spec) -> Option<&str> {
    match &spec.config.as_ref()?.r#type {
        Some(Type::Mcp(block) | Type::Http(Http { mcp: Some(block), .. })) => Some(&block.pins.as_ref()?.from_config),
        _ => None,
    }
}

/// Whether an expression may make this block.
pub fn may_be_generated(block: &Mcp) -> bool {
    block.servers.is_empty()
        && !block.plugins.iter().any(is_guard)
        && of_service(block).iter().all(|(_, is_set)| !is_set)
}

/// Whether a plugin is a `guardrail`, the only kind that `http.plugins` can't hold.
pub(crate) fn is_guard(plugin: &mcp::Plugin) -> bool {
    matches!(plugin.r#type, Some(mcp::plugin::Type::Guardrail(_)))
}

/// A configuration in either form, without its `servers`.
pub fn without_servers(mut config: Config) -> Config {
    if let Some(Type::Mcp(block) | Type::Http(Http { mcp: Some(block), .. })) = &mut config.r#type {
        block.servers.clear();
    }
    config
}

/// The `http` block that `mcp` stands for.
pub(crate) fn expand(mcp: &mut Box<Mcp>) -> Http {
    Http {
        auth: mcp.auth.take(),
        header: mcp.header.take(),
        path: mcp.path.take(),
        cors: mcp.cors.take(),
        timeouts: mcp.timeouts.take(),
        is_upstream_http2: std::mem::take(&mut mcp.is_upstream_http2),
        listen_http2: std::mem::take(&mut mcp.listen_http2),
        visibility: mcp.visibility.take().map(visibility),
        plugins: mcp.plugins.iter().cloned().map(plugin).collect(),
        mcp: Some(std::mem::take(mcp)),
        ..Http::default()
    }
}

fn visibility(block: mcp::Visibility) -> http::Visibility {
    http::Visibility {
        enable_request_body: !block.disable_request_body,
        enable_request_body_map: !block.disable_request_body,
        enable_response_body: !block.disable_response_body,
        enable_response_body_map: !block.disable_response_body,
        include_request_headers: block.include_request_headers,
        include_response_headers: block.include_response_headers,
        include_all_request_headers: block.include_all_request_headers,
        include_all_response_headers: block.include_all_response_headers,
        exclude_request_headers: block.exclude_request_headers,
        exclude_response_headers: block.exclude_response_headers,
    }
}

/// A guard leaves a disabled plugin in its place, so that positions in errors stay right.
fn plugin(block: mcp::Plugin) -> http::Plugin {
    use {http::plugin::Type as To, mcp::plugin::Type as From};
    let is_disabled = block.is_disabled || is_guard(&block);
    let is_shadow = block.is_shadow && !is_guard(&block);
    let kind = block.r#type.map(|kind| match kind {
        From::BasicAuth(block) => To::BasicAuth(block),
        From::ExtProc(block) => To::ExtProc(block),
        From::ExternalAuthorization(block) => To::ExternalAuthorization(block),
        From::Lua(block) => To::Lua(block),
        From::Direct(block) => To::Direct(block),
        From::RateLimit(block) => To::RateLimit(block),
        From::JsonSchema(block) => To::JsonSchema(block),
        From::Path(block) => To::Path(block),
        From::Guardrail(_) => To::Direct(http::plugin::Direct::default()),
    });
    let mcp::Plugin { name, phase, condition, .. } = block;
    http::Plugin { name, is_disabled, is_shadow, phase, condition, r#type: kind, ..http::Plugin::default() }
}
