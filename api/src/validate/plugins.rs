//! Plugins of a configuration: steps of a request's way, in their order.

use std::collections::{HashMap, HashSet};

use super::{
    Report, access,
    direct::{self, Body},
    ext_proc, headers, supported, url, values,
};
use crate::{
    config::DEFAULT,
    core::service::{
        Spec,
        spec::{
            Config,
            config::{
                Type as Protocol,
                http::{
                    Plugin,
                    body::{Validation, validation},
                    plugin::{self, Direct, JsonSchema, Phase, RateLimit, Type, json_schema, rate_limit},
                },
            },
        },
    },
    duration,
};

const PLUGINS_MAX: usize = 256;
const CACHE_SIZE_MAX: u64 = 256_000_000;
const BURST_MAX: u32 = 1_000_000;
const HEADERS_MAX: usize = 100;
const REGEX_BYTES_MAX: usize = 1024;
const SCHEMA_BYTES_MAX: usize = 30_000;
const SCRIPT_BYTES_MAX: usize = 20_000;
const REALM_BYTES_MAX: usize = 256;
const DESTINATIONS_MAX: usize = 64;
const DESTINATION_BYTES_MAX: usize = 260;

pub(super) const NO_SHADOW: &str = "only a `rateLimit`, `tokenRateLimit` or `guardrail` can be a shadow";

/// The plugins of one configuration, with those of its parent.
pub(super) fn check(path: &str, plugins: &[Plugin], report: &mut Report) {
    if !report.count(path, plugins.len(), PLUGINS_MAX) {
        return;
    }
    let mut seen = HashSet::new();
    for (index, plugin) in plugins.iter().enumerate() {
        let path = format!("{path}[{index}]");
        report.plain_name(&format!("{path}.name"), &plugin.name);
        if !plugin.name.is_empty() && !seen.insert(plugin.name.as_str()) {
            let message = format!("`{}` is given twice; a parent's plugins count, too", plugin.name);
            report.add(&format!("{path}.name"), message);
        }
        access::condition(&format!("{path}.condition"), plugin.condition.as_ref(), report);
        if plugin.is_shadow && !matches!(plugin.r#type, None | Some(Type::RateLimit(_))) {
            report.add(&format!("{path}.isShadow"), NO_SHADOW);
        }
        match &plugin.r#type {
            Some(Type::Path(rule)) if rule.add_prefix.is_empty() && rule.remove_prefix.is_empty() => {
                report.add(&format!("{path}.path"), "needs `addPrefix` or `removePrefix`");
            }
            Some(Type::Path(rule)) => prefixes(&format!("{path}.path"), &rule.add_prefix, &rule.remove_prefix, report),
            Some(Type::RateLimit(limit)) if plugin.is_shadow && limit.mode() == rate_limit::Mode::Concurrent => {
                report.add(&format!("{path}.isShadow"), "a limit of mode CONCURRENT can't be a shadow");
            }
            Some(Type::RateLimit(limit)) => rate_limit(&format!("{path}.rateLimit"), limit, report),
            Some(Type::Cache(block)) => cache(&format!("{path}.cache"), block, report),
            Some(Type::ExtProc(block)) => ext_proc::check(&format!("{path}.extProc"), block, report),
            Some(Type::ExternalAuthorization(block)) => {
                super::subrequests::authorization(&format!("{path}.externalAuthorization"), block, report);
            }
            Some(Type::BasicAuth(block)) => basic_auth(&format!("{path}.basicAuth"), block, report),
            Some(Type::Lua(script)) => lua(&format!("{path}.lua"), script, report),
            Some(Type::JsonSchema(schema)) => json_schema(&format!("{path}.jsonSchema"), schema, report),
            Some(Type::Direct(direct)) => fixed(&format!("{path}.direct"), direct, report),
            None => report.add(&path, format!("needs one of {}", supported::alternatives::<Plugin>("type"))),
        }
    }
}

/// The members of `http.path` and of the plugin `path`.
pub(super) fn prefixes(path: &str, add: &str, remove: &str, report: &mut Report) {
    for (name, value) in [("addPrefix", add), ("removePrefix", remove)] {
        if !value.is_empty()
            && let Err(message) = url::rewrite_path(value)
        {
            report.add(&format!("{path}.{name}"), message);
        }
    }
}

/// Before a caller is known, nothing has been chosen: only the default configuration has steps there.
pub(super) fn of_named(path: &str, plugins: &[Plugin], report: &mut Report) {
    for (index, plugin) in plugins.iter().enumerate().take(PLUGINS_MAX) {
        if plugin.phase() == Phase::PreAuth {
            let message = "only plugins of `spec.config` can be PRE_AUTH: the others are chosen later";
            report.add(&format!("{path}[{index}].phase"), message);
        }
    }
}

/// Plugins of one name count together, whichever configuration they stand in: two limits for one count would contradict
/// each other.
pub(super) fn agree(spec: &Spec, report: &mut Report) {
    let default = spec.config.iter().map(|config| ("spec.config".to_owned(), config));
    let named = spec.dynamic_config.iter().flat_map(|dynamic| dynamic.configs.iter().enumerate());
    let named = named.map(|(index, config)| (format!("spec.dynamicConfig.configs[{index}]"), config));
    let mut limits = HashMap::new();
    for (path, config) in default.chain(named) {
        for (index, name, limit) in rate_limits(config) {
            let window = limit.window.as_ref().and_then(duration::to_std);
            let (expected, place) = *limits.entry((name, window)).or_insert((limit.limit, config.name.as_str()));
            if expected != limit.limit {
                let place = if place.is_empty() { DEFAULT } else { place };
                let message = format!(
                    "`{name}` is counted together with the plugin of this name in `{place}`, which has the limit \
                     {expected}; give both the same limit, or this one another name"
                );
                report.add(&format!("{path}.http.plugins[{index}].rateLimit.limit"), message);
            }
        }
    }
}

fn rate_limits(config: &Config) -> impl Iterator<Item = (usize, &str, &RateLimit)> {
    let plugins = match &config.r#type {
        Some(Protocol::Http(http)) => http.plugins.as_slice(),
        _ => &[],
    };
    plugins.iter().enumerate().filter_map(|(index, plugin)| match &plugin.r#type {
        Some(Type::RateLimit(limit)) => Some((index, plugin.name.as_str(), limit)),
        _ => None,
    })
}

fn rate_limit(path: &str, limit: &RateLimit, report: &mut Report) {
    match limit.limit {
        0 => report.add(&format!("{path}.limit"), "missing: how many requests a window may have, 1 or more"),
        1.. => {}
        below => report.add(&format!("{path}.limit"), format!("found {below}: a window has 1 request or more")),
    }
    let window = format!("{path}.window");
    let is_concurrent = limit.mode() == rate_limit::Mode::Concurrent;
    match &limit.window {
        None if is_concurrent => {}
        Some(_) if is_concurrent => report.add(&window, "leave it out: CONCURRENT counts the requests under way"),
        None => report.add(&window, "missing: how far back requests are counted, like `minutes: 1`"),
        set => values::check_duration(&window, set.as_ref(), report),
    }
    if limit.burst > 0 && limit.mode() != rate_limit::Mode::Smooth {
        report.add(&format!("{path}.burst"), "needs `mode: SMOOTH`; other modes admit all of `limit` at once");
    } else if limit.burst > BURST_MAX {
        report.add(&format!("{path}.burst"), format!("is {}; at most {BURST_MAX}", limit.burst));
    }
    let is_per_node = is_concurrent || matches!(limit.mode(), rate_limit::Mode::Local | rate_limit::Mode::Smooth);
    if is_per_node && limit.on_unavailable() == rate_limit::OnUnavailable::Local {
        report.add(&format!("{path}.onUnavailable"), "leave out LOCAL: in this mode, each node always counts alone");
    }
    key(path, limit.key.as_ref(), report);
    let body = limit.body.as_ref().map(|body| match &body.r#type {
        Some(rate_limit::body::Type::Inline(text)) => Some(Body::Inline(text)),
        Some(rate_limit::body::Type::InlineBytes(bytes)) => Some(Body::InlineBytes(bytes)),
        None => None,
    });
    let headers = limit.headers.iter().map(|header| (header.key.as_str(), header.value.as_str()));
    answer(path, limit.status_code, body, headers, report);
}

/// The `key` of the limit at `path`.
pub(super) fn key(path: &str, key: Option<&rate_limit::Key>, report: &mut Report) {
    if let Some(key) = key {
        let path = format!("{path}.key");
        match &key.r#type {
            Some(rate_limit::key::Type::Eval(text)) => {
                access::expression(&format!("{path}.eval"), text, access::EXPRESSION_BYTES_MAX, report);
            }
            Some(rate_limit::key::Type::Opa(text)) => {
                access::expression(&format!("{path}.opa"), text, access::OPA_BYTES_MAX, report);
            }
            Some(rate_limit::key::Type::PerSession(true) | rate_limit::key::Type::PerUser(true)) => {}
            Some(rate_limit::key::Type::PerSession(false)) => {
                report.add(&format!("{path}.perSession"), "write `true`, or leave `key` out");
            }
            Some(rate_limit::key::Type::PerUser(false)) => {
                report.add(&format!("{path}.perUser"), "write `true`, or leave `key` out");
            }
            None => report.add(&path, "needs one of eval, opa, perSession, perUser"),
        }
    }
}

pub(super) fn basic_auth(path: &str, block: &plugin::BasicAuth, report: &mut Report) {
    report.owned_name(&format!("{path}.fromSecret"), &block.from_secret);
    report.length(&format!("{path}.realm"), &block.realm, REALM_BYTES_MAX);
    if block.realm.contains(char::is_control) {
        report.add(&format!("{path}.realm"), "can't have control characters");
    }
}

fn cache(path: &str, cache: &plugin::Cache, report: &mut Report) {
    values::check_duration(&format!("{path}.ttl"), cache.ttl.as_ref(), report);
    if cache.max_size > CACHE_SIZE_MAX {
        report.add(&format!("{path}.maxSize"), format!("found {}: at most {CACHE_SIZE_MAX}", cache.max_size));
    }
    match cache.key.as_ref().map(|key| &key.r#type) {
        Some(Some(plugin::cache::key::Type::Eval(text))) => {
            access::expression(&format!("{path}.key.eval"), text, access::EXPRESSION_BYTES_MAX, report);
        }
        Some(Some(plugin::cache::key::Type::Opa(text))) => {
            access::expression(&format!("{path}.key.opa"), text, access::OPA_BYTES_MAX, report);
        }
        Some(None) => report.add(&format!("{path}.key"), "needs `eval` or `opa`, or leave `key` out"),
        None => {}
    }
}

/// The schema that all bodies must fit.
pub(super) fn of_bodies(path: &str, validation: &Validation, report: &mut Report) {
    match &validation.r#type {
        Some(validation::Type::JsonSchema(schema)) => {
            let text = schema.r#type.as_ref().map(|validation::json_schema::Type::Inline(text)| text.as_str());
            schema_text(&format!("{path}.jsonSchema"), text, report);
        }
        None => report.add(path, "needs `jsonSchema`"),
    }
}

/// The schema itself is compiled where it is used.
fn schema_text(path: &str, text: Option<&str>, report: &mut Report) {
    match text {
        Some("") => report.add(&format!("{path}.inline"), "missing: the JSON Schema, as text"),
        Some(text) => report.length(&format!("{path}.inline"), text, SCHEMA_BYTES_MAX),
        None => report.add(path, "needs `inline`: the JSON Schema, as text"),
    }
}

/// The script and its destinations are parsed where they are used.
fn lua(path: &str, lua: &plugin::Lua, report: &mut Report) {
    match lua.r#type.as_ref().map(|plugin::lua::Type::Inline(text)| text.as_str()) {
        Some("") => report.add(&format!("{path}.inline"), "missing: the script"),
        Some(text) => report.length(&format!("{path}.inline"), text, SCRIPT_BYTES_MAX),
        None => report.add(path, "needs `inline`: the script"),
    }
    let path = format!("{path}.allowedDestinations");
    if report.count(&path, lua.allowed_destinations.len(), DESTINATIONS_MAX) {
        for (index, destination) in lua.allowed_destinations.iter().enumerate() {
            report.length(&format!("{path}[{index}]"), destination, DESTINATION_BYTES_MAX);
        }
    }
}

fn json_schema(path: &str, schema: &JsonSchema, report: &mut Report) {
    schema_text(path, schema.r#type.as_ref().map(|json_schema::Type::Inline(text)| text.as_str()), report);
    let body = schema.body.as_ref().map(|body| match &body.r#type {
        Some(json_schema::body::Type::Inline(text)) => Some(Body::Inline(text)),
        Some(json_schema::body::Type::InlineBytes(bytes)) => Some(Body::InlineBytes(bytes)),
        None => None,
    });
    let headers = schema.headers.iter().map(|header| (header.key.as_str(), header.value.as_str()));
    answer(path, schema.status_code, body, headers, report);
}

fn fixed(path: &str, direct: &Direct, report: &mut Report) {
    let body = direct.body.as_ref().map(|body| match &body.r#type {
        Some(plugin::direct::body::Type::Inline(text)) => Some(Body::Inline(text)),
        Some(plugin::direct::body::Type::InlineBytes(bytes)) => Some(Body::InlineBytes(bytes)),
        None => None,
    });
    report.length(&format!("{path}.regex"), &direct.regex, REGEX_BYTES_MAX);
    if !direct.regex_input.is_empty() {
        access::expression(&format!("{path}.regexInput"), &direct.regex_input, access::EXPRESSION_BYTES_MAX, report);
        if direct.regex.is_empty() {
            report.add(&format!("{path}.regex"), "missing: what to search in `regexInput`");
        }
    }
    let numbered = direct.headers.iter().take(HEADERS_MAX).enumerate();
    for (index, header) in numbered.filter(|(_, header)| !header.eval.is_empty()) {
        let path = format!("{path}.headers[{index}].eval");
        access::expression(&path, &header.eval, access::EXPRESSION_BYTES_MAX, report);
        if !header.value.is_empty() {
            report.add(&path, "can't be combined with `value`");
        }
    }
    // What an expression makes is checked for each request.
    let headers = direct.headers.iter();
    let headers =
        headers.map(|header| (header.key.as_str(), if header.eval.is_empty() { header.value.as_str() } else { "-" }));
    answer(path, direct.status_code, body, headers, report);
}

/// What a plugin answers. `body`: the block, with what it has.
pub(super) fn answer<'h>(
    path: &str,
    status: i32,
    body: Option<Option<Body<'_>>>,
    headers: impl ExactSizeIterator<Item = (&'h str, &'h str)>,
    report: &mut Report,
) {
    direct::check_status(path, status, report);
    match body {
        None => {}
        Some(Some(body)) => direct::check_body(&format!("{path}.body"), status, &body, report),
        Some(None) => report.add(&format!("{path}.body"), "needs `inline` or `inlineBytes`"),
    }
    let path = format!("{path}.headers");
    if report.count(&path, headers.len(), HEADERS_MAX) {
        for (index, (name, value)) in headers.enumerate() {
            headers::of_answer(&format!("{path}[{index}]"), name, value, report);
        }
    }
}
