//! `import litellm`: the `config.yaml` of a LiteLLM proxy, as version 1.115 reads it.
//!
//! [`mod@file`] reads the YAML. Each other module takes the [`settings`] that it carries, and what is left in the end is
//! named with its [`remedies`]. A [`deployment`] becomes a target with [`parameters`], at an [`account`] with a
//! [`credential`]. [`routing`] makes models of the targets. The [`budget`], the [`cache`] and [`guardrails`] become plugins.
//! An [`installation`] adds what LiteLLM keeps in its database.

mod account;
mod api;
mod budget;
mod cache;
mod changes;
mod credential;
mod deployment;
mod end_user;
mod file;
mod guardrails;
pub mod installation;
mod parameters;
mod price;
mod reasoning;
mod remedies;
mod retry_policy;
mod routing;
mod settings;

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    path::Path,
};

use serde_json::{Value, json};

use self::{
    account::Account,
    deployment::Deployment,
    guardrails::Guards,
    routing::Routing,
    settings::{Millis, Reader},
};
use super::{Imported, names::Names, secrets::Secrets};

/// LiteLLM serves these for any model that has them.
const MEDIA: [&str; 3] = ["AUDIO", "IMAGES", "RERANK"];
/// And these with the keys of its providers.
const STORED: [&str; 3] = ["BATCHES", "CONTAINERS", "FILES"];

/// What becomes of the Service.
#[derive(Clone, Copy, PartialEq)]
enum Purpose {
    Print {
        has_dialect: bool,
    },
    /// It takes LiteLLM's place, with its keys.
    Apply {
        has_budgets: bool,
    },
}

/// Converts the file for the Service of this name.
///
/// # Errors
/// If it, or one that it includes, can't be read.
pub(super) fn import(path: &Path, service: &str, has_dialect: bool) -> anyhow::Result<Imported> {
    let mut warnings = Vec::new();
    let mut imported =
        convert(file::read(path, &mut warnings)?, environment(), service, Purpose::Print { has_dialect })?;
    imported.warnings.extend(warnings);
    imported
        .notes
        .push("to move LiteLLM's keys, teams and stored models too, add --url and --master-key-file".to_owned());
    Ok(imported)
}

fn environment() -> HashMap<String, String> {
    std::env::vars_os().filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok())).collect()
}

fn convert(
    config: Value,
    environment: HashMap<String, String>,
    service: &str,
    purpose: Purpose,
) -> anyhow::Result<Imported> {
    let is_applied = matches!(purpose, Purpose::Apply { .. });
    let has_dialect = purpose != Purpose::Print { has_dialect: false };
    let secrets = if is_applied { Secrets::applied(service) } else { Secrets::new(service) };
    let (mut reader, mut root) = Reader::new(config, environment, secrets, has_dialect);
    let mut sections =
        ["router_settings", "litellm_settings", "general_settings"].map(|name| reader.mapping(root.take(name)));
    let [router, library, general] = &mut sections;
    let drops = reader.flag(library.take("drop_params"));
    let timeout = reader.first([router.take("timeout"), library.take("request_timeout")]);
    let timeout = reader.duration(timeout);
    let mut defaults = reader.mapping(router.take("default_litellm_params"));
    defaults.put("stream_timeout", router.take("stream_timeout"));
    let mut deployments =
        deployment::read_all(&mut reader, &mut root, &defaults, library.take("vertex_ai_safety_settings"))?;
    api::keep_chat(&mut reader, library, &mut deployments);
    retry_policy::read(&mut reader, router, &mut deployments);
    let drops = share_drops(&mut reader, &deployments, drops);
    let timeout = share_timeout(&mut deployments, timeout);
    let accounts = name_accounts(&mut deployments);
    deployments.iter().for_each(|deployment| changes::warn(&mut reader, deployment));
    let budget = budget::read(&mut reader, library);
    let cache = cache::read(&mut reader, router, library);
    let end_user_header = end_user::read(&mut reader, general);
    let routing = Routing::read(&mut reader, router, library, &deployments);
    let mut models = routing.models(&mut reader);
    let Guards { mut plugins, mut configs } =
        guardrails::read(&mut reader, root.take("guardrails"), &routing, &deployments);
    if budget.is_some() || purpose == (Purpose::Apply { has_budgets: true }) {
        models.iter_mut().for_each(|model| budget::complete_prices(&mut reader, model, &accounts));
    }
    if !is_applied && reader.flag(general.0.get("store_model_in_db").cloned()) {
        general.take("store_model_in_db");
        reader.warn(
            "general_settings.store_model_in_db",
            "models in the database are missing; add --url and --master-key-file",
        );
    }
    let cors = is_applied.then(|| cors(&mut reader));
    sections.into_iter().chain([root]).for_each(|rest| reader.leave(rest));

    plugins.extend(cache.into_iter().chain(budget));
    let mut providers = Vec::new();
    for (name, account) in &accounts {
        if account.needs_configuration() {
            configs.push(account.as_configuration(name));
        } else {
            let wildcard = json!({"name": format!("{name}/*"), "targets": [{"config": name, "model": "*"}]});
            let served = models.iter().position(|model| *model == wildcard).map(|index| models.remove(index));
            providers.push(account.as_provider(name, served.is_none()));
        }
    }
    let mut routes: BTreeSet<_> = deployments.iter().filter_map(|deployment| deployment.pass_through).collect();
    // A cluster that is too old for the dialect lacks some of these too.
    routes.extend(MEDIA.into_iter().chain(STORED).filter(|_| has_dialect));
    let llm = json!({
        "dialect": has_dialect.then_some("LITELLM"),
        "cors": cors,
        "providers": (!providers.is_empty()).then_some(providers),
        "models": (!models.is_empty()).then_some(models),
        "passThrough": (!routes.is_empty()).then_some(routes),
        "plugins": (!plugins.is_empty()).then_some(plugins),
        "retries": Some(routing.shared_retries).filter(|retries| *retries > 0),
        "endUserHeader": end_user_header,
        "timeouts": timeout.map(account::timeouts),
        "unsupported": drops.then_some("DROP_PARAMETERS"),
    });
    let dynamic = (!configs.is_empty()).then(|| json!({"configs": configs}));
    let spec = json!({"mode": "LLM", "config": {"llm": llm}, "dynamicConfig": dynamic});
    Ok(reader.finish((!deployments.is_empty()).then_some(spec)))
}

/// By default, LiteLLM lets any page call it with a key.
fn cors(reader: &mut Reader) -> Value {
    let Some(setting) = reader.variable(&["LITELLM_CORS_ORIGINS"]) else {
        return json!({"allowOriginStringMatch": ["*"]});
    };
    let list = reader.name(Some(setting)).unwrap_or_default();
    let origins: BTreeSet<_> = list.split(',').map(str::trim).filter(|origin| !origin.is_empty()).collect();
    json!((!origins.is_empty()).then(|| json!({"allowOriginStringMatch": origins})))
}

/// Whether the Service drops parameters: if any deployment does, since calls that rely on that would fail otherwise.
fn share_drops(reader: &mut Reader, deployments: &[Deployment], global: bool) -> bool {
    let own: Vec<_> = deployments.iter().map(|it| reader.boolean(it.drops.clone()).unwrap_or(global)).collect();
    if own.contains(&true) && own.contains(&false) {
        for setting in deployments.iter().flat_map(|deployment| &deployment.drops) {
            reader.note(&setting.path, "`llm.unsupported` drops parameters for all models of the Service");
        }
    }
    // With the dialect, every request is fitted anyway.
    if own.contains(&true) || reader.has_dialect {
        return own.contains(&true);
    }
    let Some(unfitted) = deployments.iter().find(|deployment| changes::needs_fitting(deployment)) else { return false };
    let message = "reasoning models refuse `max_tokens`, so the Service fits requests as with `drop_params`";
    reader.note(&format!("{}.model_name", unfitted.path), message);
    true
}

/// The Service's timeout: the most common one, so that few accounts need a configuration for their own.
fn share_timeout(deployments: &mut [Deployment], global: Option<Millis>) -> Option<Millis> {
    let mut counts = BTreeMap::new();
    for deployment in deployments.iter() {
        *counts.entry(deployment.account.timeout.or(global)?).or_insert(0) += 1;
    }
    let (shared, _) = counts.into_iter().max_by_key(|(_, count)| *count)?;
    for Deployment { account, .. } in deployments {
        account.timeout = account.timeout.or(global).filter(|own| *own != shared);
    }
    Some(shared)
}

/// The distinct accounts with their names, which the targets get as their `config`.
fn name_accounts(deployments: &mut [Deployment]) -> Vec<(String, Account)> {
    let (mut names, mut known, mut accounts) = (Names::default(), HashMap::new(), Vec::new());
    for Deployment { account, target, .. } in deployments {
        let name = known.entry(account.as_configuration("").to_string()).or_insert_with(|| {
            let name = names.add(&account.provider.name);
            accounts.push((name.clone(), account.clone()));
            name
        });
        target["config"] = json!(name);
    }
    accounts
}
