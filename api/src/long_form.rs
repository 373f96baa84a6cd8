//! Expands the short forms of a Service. What was written is stored, and validation and routing work on the long form.
//!
//! First the short fields are [written out](written_out). Then modes LLM and MCP become `http.llm` and `http.mcp`, and providers
//! become named configurations.

pub mod closed;
pub(crate) mod credential;
mod defaults;
pub mod egress;
mod headers;
pub mod mounts;
pub mod namespace;
mod plugins;
pub mod rate_limit;
pub mod responses;
pub mod routes;
pub(crate) mod timeout;
pub mod upstream;

use std::borrow::Cow;

use self::upstream::Endpoints;
use crate::{
    a2a, allow,
    core::service::{
        Spec,
        spec::{
            Config, Mode,
            config::{Type, http::Header},
        },
    },
    llm, mcp, require,
    source::Generated,
    validate::Violation,
};

/// Whether a Service is written in the short form, which is public and has defaults of its own.
pub fn is_short(spec: &Spec) -> bool {
    !upstream::of(spec).is_empty()
        || !spec.routes.is_empty()
        || !spec.egress.is_empty()
        || (spec.mode == 0 && has_block_with_allow(spec))
}

fn has_block_with_allow(spec: &Spec) -> bool {
    match block(spec) {
        Some(Type::Llm(llm)) => {
            spec.allow.is_some()
                || llm.providers.iter().any(|provider| provider.allow.is_some())
                || llm.models.iter().any(|model| model.allow.is_some())
        }
        Some(Type::Mcp(mcp)) => spec.allow.is_some() || mcp.servers.iter().any(|server| server.allow.is_some()),
        _ => false,
    }
}

fn block(spec: &Spec) -> Option<&Type> {
    spec.config.as_ref()?.r#type.as_ref()
}

/// The block of `spec.config`. If there is none, that of the Service's mode is added.
fn block_mut(spec: &mut Spec) -> &mut Type {
    let mode = mode(spec);
    spec.config.get_or_insert_default().r#type.get_or_insert_with(|| match mode {
        Mode::Llm => Type::Llm(Box::default()),
        Mode::Mcp => Type::Mcp(Box::default()),
        _ => Type::Http(Default::default()),
    })
}

/// The mode of a Service in either form.
pub fn mode(spec: &Spec) -> Mode {
    match block(spec) {
        _ if spec.mode != 0 || !is_short(spec) => spec.mode(),
        Some(Type::Llm(_)) => Mode::Llm,
        Some(Type::Mcp(_)) => Mode::Mcp,
        _ => Mode::Http,
    }
}

/// Whether a Service in either form is reachable without a tunnel.
pub fn is_public(spec: &Spec) -> bool {
    spec.is_public || is_short(spec)
}

/// Whether a Service in either form leads to providers, MCP servers, an agent or a sandbox's hosts. Those get no header unasked.
pub fn reaches_third_parties(spec: &Spec) -> bool {
    llm::is_served(spec) || mcp::is_served(spec) || a2a::is_served(spec) || !spec.egress.is_empty()
}

/// The `header` of a configuration's `http` block.
pub fn header_of(config: &Config) -> Option<&Header> {
    if let Type::Http(http) = config.r#type.as_ref()? { http.header.as_ref() } else { None }
}

/// A Service without its short fields. Its `llm` and `mcp` blocks stay as they are.
pub fn written_out(spec: &Spec) -> Cow<'_, Spec> {
    let mut long = Cow::Borrowed(spec);
    plugins::add_conditions(&mut long);
    rate_limit::expand(spec, &mut long);
    // Before the defaults, which depend on these.
    credential::expand(spec, &mut long);
    timeout::expand(spec, &mut long);
    if is_short(spec) {
        long = Cow::Owned(with_upstreams(&long));
    }

    if responses::written(spec).next().is_some() {
        responses::write_out(long.to_mut());
    }
    let policies = policies(spec);
    if !policies.is_empty() {
        let long = long.to_mut();
        long.authorization.get_or_insert_default().inline_policies.extend(policies.into_iter().map(|it| it.policy));
        long.allow = None;
        long.require.clear();
    }
    long
}

/// The inline policies that stand for a Service's `allow`s and `require`s.
pub fn policies(written: &Spec) -> Vec<Generated> {
    allow::policies(written).into_iter().chain(require::policies(written)).collect()
}

/// Writes out `upstream`, `routes`, `egress` and the defaults of a short Service.
fn with_upstreams(written: &Spec) -> Spec {
    let mode = mode(written);
    let mut long = Spec { mode: mode.into(), is_public: true, routes: Vec::new(), ..written.clone() };
    long.upstream.clear();
    long.upstreams.clear();
    long.weights.clear();
    long.standby.clear();
    if !written.egress.is_empty() {
        egress::expand(written, &mut long);
        return long;
    }

    let config = long.config.get_or_insert_default();
    let is_http = !matches!(mode, Mode::Llm | Mode::Mcp);
    match upstream::of(written) {
        [] => {}
        _ if is_http => upstream::mount(config, "", Endpoints::of(written)),
        // The URL of a provider or an MCP server keeps its path.
        _ => upstream::set(config, Endpoints::of(written)),
    }
    if is_http && let Some(http) = upstream::http_of(config) {
        defaults::set(written, http);
    }
    routes::expand(written, &mut long);
    long
}

/// The long form of a Service. Modes LLM and MCP stay its mode.
pub fn expanded(written: &Spec) -> Cow<'_, Spec> {
    let mut long = with_blocks_expanded(written_out(written));
    closed::spread(&mut long);
    long
}

fn with_blocks_expanded(spec: Cow<'_, Spec>) -> Cow<'_, Spec> {
    if !matches!(spec.mode(), Mode::Llm | Mode::Mcp) && llm::providers::of(&spec).is_empty() {
        return spec;
    }
    let (mode, mut spec) = (spec.mode(), spec.into_owned());
    let named = spec.dynamic_config.iter_mut().flat_map(|dynamic| &mut dynamic.configs);
    spec.config.iter_mut().chain(named).for_each(|config| expand_block(mode, config));
    for provider in spec.config.iter_mut().flat_map(llm::providers::expand) {
        spec.dynamic_config.get_or_insert_default().configs.push(provider);
    }
    Cow::Owned(spec)
}

/// Brings one configuration of a Service of this mode into the long form. The configurations of the providers that it has
/// inherited are those of the [`expanded`] Service.
pub fn expand(mode: Mode, config: &mut Config) {
    plugins::add_conditions_in(config);
    expand_block(mode, config);
    llm::providers::expand(config);
}

fn expand_block(mode: Mode, config: &mut Config) {
    let http = match (mode, &mut config.r#type) {
        (Mode::Llm, Some(Type::Llm(block))) => llm::expand(block),
        (Mode::Mcp, Some(Type::Mcp(block))) => mcp::expand(block),
        _ => return,
    };
    config.r#type = Some(Type::Http(http));
}

/// Whether short fields add children to `spec.config`, each of which repeats its faults.
pub fn adds_children(written: &Spec) -> bool {
    !written.routes.is_empty() || !written.egress.is_empty()
}

/// For a path in a configuration that follows the written ones: its position among those added, and the rest of the path.
fn added_config<'p>(written: &Spec, path: &'p str) -> Option<(usize, &'p str)> {
    let (index, rest) = path.strip_prefix("spec.dynamicConfig.configs[")?.split_once(']')?;
    let named = written.dynamic_config.as_ref().map_or(0, |dynamic| dynamic.configs.len());
    Some((index.parse::<usize>().ok()?.checked_sub(named)?, rest))
}

/// Such as `spec.upstream[1]`, for a member of a configuration that stems from the Service's own short `upstream`.
fn own_upstream_path(written: &Spec, member: &str) -> Option<String> {
    let endpoints = Some(Endpoints::of(written)).filter(|endpoints| !endpoints.urls.is_empty())?;
    Some(format!("spec{}", upstream::written_member(member, endpoints)?))
}

/// Gives a path of the long form as it was written.
pub fn written_path(mode: Mode, path: &str) -> String {
    match mode {
        Mode::Llm => path.replacen(".http.llm", ".http", 1).replacen(".http", ".llm", 1),
        Mode::Mcp => path.replacen(".http.mcp", ".http", 1).replacen(".http", ".mcp", 1),
        _ => path.to_owned(),
    }
}

/// The same for the violations of a Service, which is given as it was written.
pub fn as_written(spec: &Spec, violations: &mut [Violation]) {
    for Violation { path, .. } in violations {
        let own = path.strip_prefix("spec.config").and_then(|member| own_upstream_path(spec, member));
        let short = own
            .or_else(|| routes::written_path(spec, path))
            .or_else(|| egress::written_path(spec, path))
            .or_else(|| llm::providers::written_path(spec, path));
        let long = short.as_ref().unwrap_or(path);
        let of_field = credential::written_path(spec, long).or_else(|| rate_limit::written_path(spec, long));
        let of_field =
            of_field.or_else(|| responses::written_path(spec, long)).or_else(|| timeout::written_path(spec, long));
        *path = of_field.unwrap_or_else(|| written_path(mode(spec), long));
    }
}
