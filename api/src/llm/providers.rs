//! `llm.providers` is a short form of named configurations, and of a wildcard for each.

use super::catalog;
use crate::core::service::{
    Spec,
    spec::{
        Config,
        config::{
            Http, Llm, Type, Upstream,
            http::{Auth, auth},
            llm::{ModelRoute, Provider, Translation, model_route::Target, provider},
            upstream,
        },
    },
};

/// The most that a Service can have.
pub(crate) const PROVIDERS_MAX: usize = 256;

/// What the catalog says of a `type`.
pub fn entry(kind: provider::Type) -> Option<&'static catalog::Provider> {
    catalog::Provider::named(kind.as_str_name())
}

/// The providers of a Service as it is written.
pub(crate) fn of(spec: &Spec) -> &[Provider] {
    spec.config.as_ref().map_or(&[], in_config)
}

/// Those of a configuration in either form.
pub fn in_config(config: &Config) -> &[Provider] {
    match &config.r#type {
        Some(Type::Llm(block) | Type::Http(Http { llm: Some(block), .. })) => &block.providers,
        _ => &[],
    }
}

/// What targets call a provider.
pub fn name(provider: &Provider) -> &str {
    match entry(provider.r#type()) {
        Some(known) if provider.name.is_empty() => &known.name,
        _ => &provider.name,
    }
}

/// The models `<name>/*` that the providers of a block add to those that it has.
fn wildcards(block: &Llm) -> Vec<ModelRoute> {
    let mut added = Vec::<ModelRoute>::new();
    for provider in block.providers.iter().take(PROVIDERS_MAX).filter(|it| entry(it.r#type()).is_some()) {
        let wildcard = format!("{}/*", name(provider));
        // A wrong name is reported once, for the configuration.
        let is_served = !provider.targets_only && crate::name::is_plain(name(provider));
        if is_served && block.models.iter().chain(&added).all(|model| model.name != wildcard) {
            let target = Target { config: name(provider).to_owned(), model: "*".to_owned(), ..Target::default() };
            added.push(ModelRoute { name: wildcard, targets: vec![target], ..ModelRoute::default() });
        }
    }

    // An agent with a subscription asks for models by its provider's own names.
    let mut of_callers = block.providers.iter().filter(|it| it.from_caller && !it.targets_only);
    if let (Some(only), None) = (of_callers.next(), of_callers.next())
        && entry(only.r#type()).is_some()
        && crate::name::is_plain(name(only))
        && block.models.iter().all(|model| model.name != "*")
    {
        let target = Target { config: name(only).to_owned(), model: "*".to_owned(), ..Target::default() };
        added.push(ModelRoute { name: "*".to_owned(), targets: vec![target], ..ModelRoute::default() });
    }
    added
}

/// Moves the providers of a configuration in the long form into its `models`, and returns their configurations.
pub(crate) fn expand(config: &mut Config) -> Vec<Config> {
    let Some(Type::Http(Http { llm: Some(block), .. })) = &mut config.r#type else { return Vec::new() };
    let (wildcards, mut configs) = (wildcards(block), Vec::new());
    block.models.extend(wildcards);
    for provider in std::mem::take(&mut block.providers).into_iter().take(PROVIDERS_MAX) {
        let Some(known) = entry(provider.r#type()) else { continue };
        let name = name(&provider).to_owned();
        let url = if provider.url.is_empty() { known.origin.clone().unwrap_or_default() } else { provider.url };
        let secret = Some(provider.from_secret).filter(|name| !name.is_empty());
        let translation = Translation { provider: provider.r#type, ..Translation::default() };
        let forward_headers =
            Some(provider.forward_headers.or_else(|| block.forward_headers.clone()).unwrap_or_default());
        configs.push(Config {
            name,
            not_after: provider.not_after,
            upstream: Some(Upstream { r#type: Some(upstream::Type::Url(url)), ..Upstream::default() }),
            r#type: Some(Type::Http(Http {
                auth: provider.auth.or_else(|| secret.map(|secret| credential(known, secret))),
                llm: Some(Box::new(Llm {
                    translation: Some(translation),
                    forward_headers,
                    from_caller: provider.from_caller,
                    estimate_prices: provider.estimate_prices || block.estimate_prices,
                    pass_routes: provider.pass_routes,
                    pass_betas: provider.pass_betas,
                    ..Llm::default()
                })),
                ..Http::default()
            })),
            ..Config::default()
        });
    }
    configs
}

fn credential(known: &catalog::Provider, from_secret: String) -> Auth {
    let kind = match &known.key_header {
        _ if known.name == "vertex" => {
            auth::Type::GoogleServiceAccount(auth::GoogleServiceAccount { from_secret, ..Default::default() })
        }
        Some(header) => auth::Type::Custom(auth::Custom {
            header: header.clone(),
            value: Some(auth::custom::Value { r#type: Some(auth::custom::value::Type::FromSecret(from_secret)) }),
        }),
        None => auth::Type::Bearer(auth::Bearer { r#type: Some(auth::bearer::Type::FromSecret(from_secret)) }),
    };
    Auth { r#type: Some(kind) }
}

/// The path within `providers` from which a path of the long form stems, if it does.
pub(crate) fn written_path(spec: &Spec, path: &str) -> Option<String> {
    let (index, rest) = path.strip_prefix("spec.dynamicConfig.configs[")?.split_once(']')?;
    let written = spec.dynamic_config.as_ref().map_or(0, |dynamic| dynamic.configs.len());
    let index = index.parse::<usize>().ok()?.checked_sub(written)?;
    let rest = [".upstream", ".http.llm", ".http"].iter().find_map(|start| rest.strip_prefix(start)).unwrap_or(rest);
    Some(format!("spec.config.http.llm.providers[{index}]{rest}"))
}
