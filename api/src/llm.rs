//! The `llm` blocks of a Service. Mode LLM is a [short form](crate::long_form) of mode HTTP with `http.llm`.

pub mod passed;
pub mod providers;
pub mod variables;

pub use octelium_catalog as catalog;
use serde_json::{Map, Value};

use crate::core::service::{
    Spec,
    spec::{
        Config, Mode,
        config::{Http, Llm, Type, http, llm},
        dynamic_config::rule,
    },
};

/// The `http.llm` block of a configuration.
pub fn block(config: &Config) -> Option<&Llm> {
    match &config.r#type {
        Some(Type::Http(http)) => http.llm.as_deref(),
        _ => None,
    }
}

/// The `llm` blocks of a Service in either form, each with its path.
pub fn written_blocks(spec: &Spec) -> impl Iterator<Item = (String, &Llm)> {
    crate::config::all(spec).filter_map(|(path, config)| match &config.r#type {
        Some(Type::Llm(block)) => Some((path + ".llm", &**block)),
        _ => Some((path + ".http.llm", block(config)?)),
    })
}

/// Whether a Service in either form serves models.
pub fn is_served(spec: &Spec) -> bool {
    crate::long_form::mode(spec) == Mode::Llm || spec.config.as_ref().and_then(block).is_some()
}

/// Whether a rule of `dynamicConfig` chooses the configuration of this name.
pub fn is_chosen(spec: &Spec, name: &str) -> bool {
    let mut rules = spec.dynamic_config.iter().flat_map(|dynamic| &dynamic.rules);
    rules.any(|rule| matches!(&rule.r#type, Some(rule::Type::ConfigName(chosen)) if chosen == name))
}

/// Whether an expression may make this block: it sets nothing that is read early, counts across requests or is costly to compile.
pub fn may_be_generated(block: &Llm) -> bool {
    use llm::plugin::Type::{Guardrail, TokenRateLimit};
    let has_lasting_plugin =
        block.plugins.iter().any(|plugin| matches!(plugin.r#type, Some(TokenRateLimit(_) | Guardrail(_))));
    let is_early = block.protocol != 0
        || block.limits.is_some()
        || block.prices.is_some()
        || !block.pass_through.is_empty()
        || !block.pass_routes.is_empty()
        || !block.pass_betas.is_empty()
        || block.owned_i_ds_only
        || block.record_content
        || block.keep_content.is_some()
        || block.export_content
        || block.dialect != 0
        || !block.end_user_header.is_empty();
    block.models.is_empty() && !is_early && !has_lasting_plugin
}

/// The largest `retries`.
pub const RETRIES_MAX: u32 = 8;

/// The first invalid field of a target's `guardrailConfig`, and what it must be.
pub fn guardrail_violation(config: &llm::model_route::GuardrailConfig) -> Option<(&'static str, &'static str)> {
    let (id, version) = (&config.guardrail_identifier, &config.guardrail_version);
    let is_number = (1..=8).contains(&version.len()) && version.bytes().all(|byte| byte.is_ascii_digit());
    if !(1..=2048).contains(&id.len()) || !id.bytes().all(|byte| byte.is_ascii_graphic()) {
        Some(("guardrailIdentifier", "a guardrail's ID or ARN"))
    } else if !is_number && version != "DRAFT" {
        Some(("guardrailVersion", "a number or `DRAFT`"))
    } else if !matches!(&*config.trace, "" | "enabled" | "enabled_full" | "disabled") {
        Some(("trace", "`enabled`, `enabled_full` or `disabled`"))
    } else {
        None
    }
}

/// A target's `defaults` as JSON.
pub fn defaults(target: &llm::model_route::Target) -> Map<String, Value> {
    target.defaults.as_ref().map(members).unwrap_or_default()
}

fn members(object: &prost_types::Struct) -> Map<String, Value> {
    object.fields.iter().map(|(name, value)| (name.clone(), json(value))).collect()
}

fn json(value: &prost_types::Value) -> Value {
    use prost_types::value::Kind;
    match &value.kind {
        None | Some(Kind::NullValue(_)) => Value::Null,
        // Servers refuse `40.0` where they expect an integer.
        Some(Kind::NumberValue(number)) if *number as i64 as f64 == *number => (*number as i64).into(),
        Some(Kind::NumberValue(number)) => (*number).into(),
        Some(Kind::StringValue(text)) => text.as_str().into(),
        Some(Kind::BoolValue(is)) => (*is).into(),
        Some(Kind::StructValue(object)) => members(object).into(),
        Some(Kind::ListValue(list)) => list.values.iter().map(json).collect(),
    }
}

/// Whether a block has a cache of responses.
pub fn has_cache(block: &Llm) -> bool {
    block.plugins.iter().any(|plugin| matches!(plugin.r#type, Some(llm::plugin::Type::SemanticCache(_))))
}

/// Whether it is one of Azure's dated versions.
pub fn is_api_version(text: &str) -> bool {
    let date = text.strip_suffix("-preview").unwrap_or(text);
    date.bytes().map(|byte| if byte.is_ascii_digit() { b'0' } else { byte }).eq(*b"0000-00-00")
}

/// A configuration in either form, without its `models` and `providers`.
pub fn without_models(mut config: Config) -> Config {
    if let Some(Type::Llm(block) | Type::Http(Http { llm: Some(block), .. })) = &mut config.r#type {
        block.models.clear();
        block.providers.clear();
    }
    config
}

/// The `http` block that `llm` stands for.
pub(crate) fn expand(llm: &mut Box<Llm>) -> Http {
    Http {
        auth: llm.auth.take(),
        header: llm.header.take(),
        path: llm.path.take(),
        cors: llm.cors.take(),
        timeouts: llm.timeouts.take(),
        is_upstream_http2: std::mem::take(&mut llm.is_upstream_http2),
        listen_http2: std::mem::take(&mut llm.listen_http2),
        visibility: llm.visibility.take().map(visibility),
        plugins: llm.plugins.iter().map(plugin).collect(),
        llm: Some(std::mem::take(llm)),
        ..Http::default()
    }
}

/// The two messages have the same numbers and types.
fn visibility(block: llm::Visibility) -> http::Visibility {
    prost::Message::decode(&*prost::Message::encode_to_vec(&block)).unwrap_or_default()
}

/// A plugin that only models have leaves a disabled one in its place, so that positions in errors stay right.
fn plugin(block: &llm::Plugin) -> http::Plugin {
    use {http::plugin::Type as To, llm::plugin::Type as From};
    let common = match block.r#type.clone() {
        Some(From::BasicAuth(block)) => Some(To::BasicAuth(block)),
        Some(From::ExtProc(block)) => Some(To::ExtProc(block)),
        Some(From::ExternalAuthorization(block)) => Some(To::ExternalAuthorization(block)),
        Some(From::Lua(block)) => Some(To::Lua(block)),
        Some(From::Direct(block)) => Some(To::Direct(block)),
        Some(From::RateLimit(block)) => Some(To::RateLimit(block)),
        Some(From::JsonSchema(block)) => Some(To::JsonSchema(block)),
        Some(From::Path(block)) => Some(To::Path(block)),
        _ => None,
    };
    http::Plugin {
        name: block.name.clone(),
        is_disabled: block.is_disabled || common.is_none(),
        is_shadow: block.is_shadow && common.is_some(),
        phase: block.phase,
        condition: block.condition.clone(),
        r#type: common.or_else(|| Some(To::Direct(http::plugin::Direct::default()))),
        ..http::Plugin::default()
    }
}
