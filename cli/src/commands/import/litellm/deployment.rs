//! The entries of `model_list`.

use std::collections::HashMap;

use anyhow::{Result, ensure};
use octelium_api::llm::{catalog, is_api_version};
use serde_json::{Value, json};

use super::{
    account::{Account, prefix_of, provider_of},
    api,
    installation::is_among,
    parameters, price, routing,
    settings::{Millis, Reader, Setting, Settings, shown},
};

/// The member that names an entry from the proxy's API in messages, where its index would mean nothing.
pub const LABEL: &str = "(label)";
const AZURE_VERSION_DEFAULT: &str = "2025-02-01-preview";
const DEPLOYMENTS_MAX: usize = 5_000;
/// Of one deployment, with those that it inherits.
const PARAMETERS_MAX: usize = 256;
/// The providers that LiteLLM assumes for names without a prefix.
const UNPREFIXED: [(&str, &str); 5] = [
    ("openai", "gpt-* chatgpt-* o1* o3* o4* ft:* text-embedding-* *-moderation-* whisper-* tts-* dall-e-*"),
    ("anthropic", "claude-*"),
    ("vertex_ai", "gemini-*"),
    ("bedrock", "*anthropic.* *amazon.* *meta.llama* mistral.* cohere.*"),
    ("cohere", "command* embed-*"),
];

pub struct Deployment {
    pub path: String,
    /// What callers ask for.
    pub name: String,
    pub account: Account,
    /// The target, without what depends on the other targets.
    pub target: Value,
    /// `weight`, `rpm` and `tpm`, or 0.
    pub weights: [f64; 3],
    /// Lower ones are tried first.
    pub order: i64,
    pub stream_timeout: Option<Millis>,
    /// Its own `num_retries`.
    pub retries: Option<u32>,
    /// Its own `drop_params`.
    pub drops: Option<Setting>,
    /// The names of its guardrails.
    pub guardrails: Vec<Setting>,
    /// The entry of `llm.passThrough` that it needs.
    pub pass_through: Option<&'static str>,
}

/// `safety`: the `safety_settings` of Gemini at Vertex AI.
pub fn read_all(
    reader: &mut Reader,
    root: &mut Settings,
    defaults: &Settings,
    safety: Option<Setting>,
) -> Result<Vec<Deployment>> {
    let credentials = credentials(reader, root.take("credential_list"));
    let entries = reader.list(root.take("model_list"));
    ensure!(entries.len() <= DEPLOYMENTS_MAX, "model_list has more than {DEPLOYMENTS_MAX} entries; split the file");
    let mut deployments = Vec::new();
    for entry in entries {
        let path = entry.path.clone();
        let (mut entry, mut params) = (reader.mapping(Some(entry)), defaults.clone());
        for limit in ["rpm", "tpm"] {
            params.put(limit, entry.take(limit));
        }
        params.0.extend(reader.mapping(entry.take("litellm_params")).0);
        if let Some(name) = params.take("litellm_credential_name") {
            let values = reader.resolve(&name).and_then(|name| credentials.get(&name).cloned());
            params.0.extend(reader.expect(&name, "a name in `credential_list`", values).unwrap_or_default().0);
        }
        ensure!(params.0.len() <= PARAMETERS_MAX, "{path} has more than {PARAMETERS_MAX} parameters");
        let info = reader.mapping(entry.take("model_info"));
        let names = reader.name(entry.take("model_name")).zip(reader.name(params.take("model")));
        reader.leave(entry);
        let names = match names {
            Some((name, model)) if name == "*" && model == "*" && !params.0.contains_key("custom_llm_provider") => {
                all_providers(reader, &path, &params)
            }
            Some(names) => vec![names],
            None => {
                reader.warn(&path, "not carried; it needs `model_name` and `litellm_params.model`");
                continue;
            }
        };
        for (name, model) in names {
            let mut params = params.clone();
            let inherited =
                safety.clone().filter(|_| is_among("vertex_ai*/*gemini* gemini-*", &model) || model == "vertex_ai/*");
            let own = params.take("safety_settings");
            params.put("safety_settings", own.or(inherited));
            match read(reader, &path, &name, &model, params, info.clone()) {
                Ok(deployment) => deployments.push(deployment),
                Err(error) => reader.warn(&path, &format!("`{name}` is not carried; {error}")),
            }
        }
    }
    Ok(deployments)
}

fn credentials(reader: &mut Reader, list: Option<Setting>) -> HashMap<String, Settings> {
    let mut credentials = HashMap::new();
    for entry in reader.list(list) {
        let mut entry = reader.mapping(Some(entry));
        if let Some(name) = entry.take("credential_name").and_then(|name| reader.resolve(&name)) {
            credentials.insert(name, reader.mapping(entry.take("credential_values")));
        }
        reader.leave(entry);
    }
    credentials
}

/// The names and models that `model: "*"` stands for.
fn all_providers(reader: &mut Reader, path: &str, params: &Settings) -> Vec<(String, String)> {
    // One key must not go to several providers.
    if params.0.contains_key("api_key") || params.0.contains_key("api_base") {
        return vec![("*".to_owned(), "*".to_owned())];
    }
    reader.warn(path, "`*` is carried for OpenAI and the providers whose keys are set; add others to `llm.providers`");
    let mut names = Vec::new();
    for provider in catalog::providers() {
        if provider.name == "openai" || reader.variable(&provider.key_variables).is_some() {
            let prefix = prefix_of(provider);
            names.push((format!("{prefix}/*"), format!("{prefix}/*")));
            let bare = UNPREFIXED.iter().filter(|(name, _)| *name == prefix).flat_map(|(_, names)| names.split(' '));
            names.extend(
                bare.filter(|name| !name.starts_with('*')).map(|name| (name.into(), format!("{prefix}/{name}"))),
            );
        }
    }
    names
}

/// Why a deployment is left out.
#[derive(Debug, thiserror::Error)]
enum Error {
    #[error("a name can have one `*`, at its end, and only then can its model have one")]
    Wildcard,
    #[error("write its provider before its model, as in `openai/gpt-5`")]
    NoProvider,
    #[error("the catalog lacks `{0}`. If that has OpenAI's API, write `openai/` instead, with an `api_base`")]
    UnknownProvider(String),
    #[error("its URL is invalid")]
    Url,
}

fn read(
    reader: &mut Reader,
    path: &str,
    name: &str,
    model: &str,
    mut params: Settings,
    mut info: Settings,
) -> Result<Deployment, Error> {
    if !is_valid_name(name) || model.matches('*').count() > name.matches('*').count() {
        return Err(Error::Wildcard);
    }
    let chosen = reader.name(params.take("custom_llm_provider"));
    let (prefix, model) = split(chosen.as_deref(), model).ok_or(Error::NoProvider)?;
    let provider = provider_of(prefix).ok_or_else(|| Error::UnknownProvider(shown(prefix).to_owned()))?;
    let mut model = upstream_name(&provider.name, model);
    let base = reader.first([info.take("base_model"), params.take("base_model")]);
    let base = reader.name(base);
    let mut base = base.map(|base| base.strip_prefix(&format!("{prefix}/")).unwrap_or(&base).to_owned());
    if provider.name == "bedrock"
        && let Some(id) = reader.name(params.take("model_id"))
    {
        base = base.or(Some(std::mem::replace(&mut model, id)));
    }
    let account = Account::read(reader, &mut params, prefix, &mut model).ok_or(Error::Url)?;
    let has_own_effort = ["reasoning_effort", "thinking"].iter().any(|name| params.0.contains_key(*name));
    let is_ollama = reader.has_dialect && matches!(prefix, "ollama" | "ollama_chat");
    let mut target = parameters::read(reader, &mut params, &account, &model, base.as_deref(), is_ollama);
    let pass_through = pass_through(reader, info.take("mode"), &model);
    target.extend(price::read(reader, &mut params, &mut info, pass_through).map(|price| ("price".to_owned(), price)));
    if reader.has_dialect
        && prefix == "azure"
        && account.provider.name == "azure"
        && account.protocol(base.as_ref().unwrap_or(&model)) == "OPENAI"
    {
        target.extend(api_version(reader, &mut params).map(|version| ("apiVersion".to_owned(), json!(version))));
    }
    if reader.has_dialect && pass_through.is_none() {
        let by_prefix = api::takes_effort(prefix, &account, base.as_ref().unwrap_or(&model));
        let takes_effort = api::allows_effort(&params, &info).then_some(true).or(by_prefix);
        let takes_effort = takes_effort.filter(|takes| *takes || !has_own_effort);
        target.extend(takes_effort.map(|takes| ("takesEffort".to_owned(), json!(takes))));
        target.extend(api::of(prefix, &account, &model).map(|api| ("api".to_owned(), json!(api))));
    }
    if reader.has_dialect && account.is_bare() {
        // Without an `api`, its requests would go below `/v1`.
        target.entry("api").or_insert(json!("RESPONSES"));
    }
    target.extend(base.map(|base| ("baseModel".to_owned(), json!(base))));
    target.insert("model".to_owned(), json!(model));
    // The limits stay behind, since they are weights here and nothing more.
    let weights = [params.take("weight"), params.0.get("rpm").cloned(), params.0.get("tpm").cloned()];
    let order = params.take("order").or_else(|| info.take("order"));
    let deployment = Deployment {
        path: path.to_owned(),
        name: name.to_owned(),
        account,
        target: Value::Object(target),
        weights: weights.map(|weight| reader.number(weight, 0.0, 1e12).unwrap_or_default()),
        order: reader.number(order, -1e9, 1e9).map_or(i64::MAX, |order| order as i64),
        stream_timeout: reader.duration(params.take("stream_timeout")),
        retries: routing::retries(reader, params.take("num_retries")),
        drops: params.take("drop_params"),
        guardrails: reader.one_or_more(params.take("guardrails")),
        pass_through,
    };
    reader.leave(params);
    reader.leave(info);
    Ok(deployment)
}

/// `None` for Azure's v1 API.
fn api_version(reader: &mut Reader, params: &mut Settings) -> Option<String> {
    let setting = params.take("api_version").or_else(|| reader.variable(&["AZURE_API_VERSION"]));
    Some(reader.name(setting).unwrap_or_else(|| AZURE_VERSION_DEFAULT.to_owned()))
        .filter(|version| is_api_version(version))
}

pub fn is_valid_name(name: &str) -> bool {
    !name.strip_suffix('*').unwrap_or(name).contains('*')
}

/// LiteLLM's name of the provider, and the rest of `model`.
pub fn split<'a>(chosen: Option<&'a str>, model: &'a str) -> Option<(&'a str, &'a str)> {
    match (chosen, model.split_once('/')) {
        (_, Some((prefix, rest))) if chosen.is_none_or(|chosen| chosen == prefix) => Some((prefix, rest)),
        (Some(chosen), _) => Some((chosen, model)),
        (None, _) => {
            let fits = |patterns: &str| patterns.split(' ').any(|pattern| catalog::matches(pattern, model));
            UNPREFIXED.iter().find(|(_, patterns)| fits(patterns)).map(|(prefix, _)| (*prefix, model))
        }
    }
}

/// The name that LiteLLM sends: without its own choice of a route, and in full where it allows a short form.
fn upstream_name(provider: &str, model: &str) -> String {
    match (provider, model.split_once('/')) {
        ("openai" | "azure", Some(("responses" | "o_series" | "gpt5_series", rest)))
        | ("bedrock", Some(("converse" | "converse_like" | "invoke", rest))) => rest.to_owned(),
        ("fireworks", Some(("models" | "routers", _))) => format!("accounts/fireworks/{model}"),
        ("fireworks", None) if model.ends_with("-fast") => format!("accounts/fireworks/routers/{model}"),
        ("fireworks", None) if model != "*" => format!("accounts/fireworks/models/{model}"),
        _ => model.to_owned(),
    }
}

fn pass_through(reader: &mut Reader, mode: Option<Setting>, model: &str) -> Option<&'static str> {
    let has = |parts: &[&str]| parts.iter().any(|part| model.contains(part));
    match reader.name(mode.clone()).as_deref() {
        Some("audio_speech" | "audio_transcription") => Some("AUDIO"),
        Some("image_generation" | "image_edit") => Some("IMAGES"),
        Some("rerank") => Some("RERANK"),
        Some("realtime") => Some("REALTIME"),
        None if has(&["realtime", "native-audio", "-live-", "grok-voice"]) => Some("REALTIME"),
        None if has(&["whisper", "tts", "transcribe"]) => Some("AUDIO"),
        None if has(&["dall-e", "image", "nova-canvas"]) => Some("IMAGES"),
        None if has(&["rerank"]) => Some("RERANK"),
        None | Some("chat" | "completion" | "embedding" | "moderation" | "responses") => None,
        Some(_) => reader.expect(&mode?, "a mode whose routes the gateway serves", None),
    }
}
