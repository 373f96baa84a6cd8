//! A cache stores a response as the plugins behind it have left it. If callers share its entries, one gets what was made for another.
//!
//! Scripts and keys are judged by the names in their text, so one that reaches the caller in a roundabout way is missed.

use std::collections::HashSet;

use octelium_api::{
    config,
    core::service::{
        Spec,
        spec::{
            Config,
            config::{
                Http, Type,
                http::{
                    Plugin, PluginOrder,
                    plugin::{
                        self, Phase,
                        ext_proc::processing_mode::{BodySendMode, HeaderSendMode},
                    },
                },
            },
        },
    },
    long_form::routes,
};

const WARNINGS_MAX: usize = 20;
/// The functions with which a script changes or refuses a response.
const RESPONSE_EDITS: [&str; 6] =
    ["setResponseBody", "setResponseHeader", "addResponseHeader", "deleteResponseHeader", "setStatusCode", "exit"];
/// A key with one of these has an entry for each caller.
const CALLER_NAMES: [&str; 6] = [
    "user.metadata.uid",
    "user.metadata.name",
    "user.spec.email",
    "session.metadata.uid",
    "session.metadata.name",
    "claims.sub",
];

/// The parts of a request by which callers differ.
#[derive(Clone, Copy, Default)]
struct Parts {
    identity: bool,
    address: bool,
    headers: bool,
}

impl Parts {
    const ALL: Self = Self { identity: true, address: true, headers: true };
    const IDENTITY: Self = Self { identity: true, address: false, headers: false };

    fn named_in(members: &HashSet<&str>) -> Self {
        let has = |names: &[&str]| names.iter().any(|name| members.contains(*name));
        Self {
            identity: has(&["user", "session", "groups", "teams", "claims", "device"]),
            address: has(&["ip"]),
            headers: has(&["headers", "getRequestHeader", "getRequestHeaderValues"]),
        }
    }

    fn exceed(self, other: Self) -> bool {
        self.identity && !other.identity || self.address && !other.address || self.headers && !other.headers
    }
}

/// A warning for each plugin whose work for one caller a cache would give to others.
pub(super) fn leaks(spec: &Spec) -> Vec<String> {
    let named = spec.dynamic_config.iter().flat_map(|dynamic| &dynamic.configs).enumerate();
    let named = named.map(|(index, config)| (format!("spec.dynamicConfig.configs[{index}]"), config));
    let all = spec.config.iter().map(|config| ("spec.config".to_owned(), config)).chain(named);
    let says_more = |http: &Http| !http.plugins.is_empty() || http.plugin_order() != PluginOrder::Unset;

    let mut told = HashSet::new();
    let mut found = Vec::new();
    for (path, own) in all.filter(|(_, own)| http_of(own).is_some_and(says_more)) {
        let parent = config::find(spec, &own.parent).filter(|_| !own.parent.is_empty());
        let merged = parent.map(|parent| config::merge(parent, own));
        let Some(http) = http_of(merged.as_ref().unwrap_or(own)) else { continue };

        for (cache, behind) in leaking_pairs(http, routes::admits_anonymous(spec)) {
            if found.len() < WARNINGS_MAX && told.insert((cache.to_owned(), behind.to_owned())) {
                found.push(format!(
                    "{path}.http.plugins: the cache `{cache}` can store what `{behind}` makes for one caller, and give it to \
                     others; list `{behind}` before it in the same phase and set `pluginOrder: AS_WRITTEN`, or add the \
                     caller to the cache's `key`"
                ));
            }
        }
    }
    found
}

fn http_of(config: &Config) -> Option<&Http> {
    if let Some(Type::Http(http)) = &config.r#type { Some(http) } else { None }
}

/// The names of a cache, and of a plugin behind it that shows more of a caller than the cache's key has.
fn leaking_pairs(http: &Http, admits_anonymous: bool) -> Vec<(&str, &str)> {
    let mut caches = Vec::new();
    let mut pairs = Vec::new();
    for block in in_order(http) {
        if let Some(plugin::Type::Cache(cache)) = &block.r#type {
            // Before a log-in, a cache is bypassed.
            if admits_anonymous || block.phase() != Phase::PreAuth {
                caches.push((block.name.as_str(), in_key(cache, admits_anonymous)));
            }
        } else if !caches.is_empty() {
            let shown = in_response(block);
            let sharing = caches.iter().find(|(_, separated)| shown.exceed(*separated));
            pairs.extend(sharing.map(|(cache, _)| (*cache, block.name.as_str())));
        }
    }
    pairs
}

/// The plugins as a request passes them, as far as their place before or behind a cache goes.
fn in_order(http: &Http) -> Vec<&Plugin> {
    let rank = |block: &Plugin| match &block.r#type {
        _ if http.plugin_order() == PluginOrder::AsWritten => 0,
        Some(plugin::Type::Cache(_)) => 1,
        Some(plugin::Type::Lua(_) | plugin::Type::ExtProc(_)) => 2,
        _ => 0,
    };
    let mut all: Vec<_> = http.plugins.iter().filter(|block| !block.is_disabled && !block.is_shadow).collect();
    all.sort_by_key(|block| (block.phase() != Phase::PreAuth, rank(block)));
    all
}

/// What a cache keeps callers apart by.
fn in_key(cache: &plugin::Cache, admits_anonymous: bool) -> Parts {
    use plugin::cache::key::Type::{Eval, Opa};

    match cache.key.as_ref().and_then(|key| key.r#type.as_ref()) {
        // The default key has the Session, which anonymous callers lack.
        None if admits_anonymous => Parts::IDENTITY,
        None => Parts::ALL,
        Some(Eval(text) | Opa(text)) if CALLER_NAMES.iter().any(|name| text.contains(*name)) => Parts::ALL,
        // A Group has several Users.
        Some(Eval(text) | Opa(text)) => Parts { identity: false, ..Parts::named_in(&members(text)) },
    }
}

/// What of a caller a plugin may put into a response that is stored.
fn in_response(block: &Plugin) -> Parts {
    match &block.r#type {
        Some(plugin::Type::Lua(plugin::Lua { r#type: Some(plugin::lua::Type::Inline(text)), .. })) => {
            let members = members(text);
            let edits_response = RESPONSE_EDITS.iter().any(|name| members.contains(*name));
            if edits_response { Parts::named_in(&members) } else { Parts::default() }
        }
        Some(plugin::Type::ExtProc(processor)) if gets_response(processor) => Parts::ALL,
        // Its headers tell how many requests the caller has left.
        Some(plugin::Type::RateLimit(limit)) if limit.mode() != plugin::rate_limit::Mode::Concurrent => Parts::IDENTITY,
        _ => Parts::default(),
    }
}

fn gets_response(processor: &plugin::ExtProc) -> bool {
    let Some(mode) = &processor.processing_mode else { return true };
    processor.allow_mode_override
        || mode.response_header_mode() != HeaderSendMode::Skip
        || !matches!(mode.response_body_mode(), BodySendMode::Unset | BodySendMode::None)
}

/// The names that Lua, CEL or Rego reads as `.name` or `["name"]`.
fn members(text: &str) -> HashSet<&str> {
    let is_in_name = |sign: char| sign.is_ascii_alphanumeric() || sign == '_';
    let rests = text.split(['.', '[']).skip(1).map(|rest| rest.trim_start_matches(['"', '\'']));
    rests.filter_map(|rest| rest.split(|sign| !is_in_name(sign)).next()).collect()
}
