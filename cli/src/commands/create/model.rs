//! `create model` and `delete model`: the entries of a Service's `llm.models`.

use octelium_api::{
    core::service::spec::config::llm::{
        ModelRoute, Price, Provider,
        model_route::{Choose, Target},
    },
    llm::catalog,
    suggest::did_you_mean,
};

use super::{
    change::{self, Options},
    flags::{self, Audience, Deletion},
    model_service::{self, Choice, Draft},
    provider,
};
use crate::{
    UsageError,
    exit::{self, Exit},
    output,
    session::Cluster,
};

const HELP: &str = "\
Add the providers first, with `octeliumctl create provider`. With --allow-group, --allow-user or --allow-team, only they may
use the model. Otherwise the Service's callers may, and the keys of `octeliumctl create key --model`.";

/// The model to add.
#[derive(Debug, clap::Args)]
#[command(after_help = HELP)]
pub struct Arguments {
    /// The name that callers ask for
    name: String,
    /// What serves it, such as openai/gpt-5-mini. Repeat it to spread the requests evenly
    #[arg(long, required = true, value_name = "PROVIDER/MODEL", value_parser = target)]
    target: Vec<Target>,
    /// What serves it if the targets fail. Repeatable, and tried in this order
    #[arg(long, value_name = "PROVIDER/MODEL", value_parser = target)]
    fallback: Vec<Target>,
    /// Add a missing provider just for such targets, with its API key from this existing Secret. Repeatable
    #[arg(long, value_name = "PROVIDER=SECRET", value_parser = flags::pair)]
    secret: Vec<(String, String)>,
    /// What it costs, in US dollars for a million tokens, such as 0.25/2. Default: the prices of its providers
    #[arg(long, value_name = "INPUT/OUTPUT", value_parser = model_service::price)]
    price: Option<Price>,
    #[command(flatten)]
    audience: Audience,
    #[command(flatten)]
    choice: Choice,
    #[command(flatten)]
    options: Options,
}

fn target(text: &str) -> Result<Target, String> {
    match text.split_once('/') {
        Some((provider, model)) if !provider.is_empty() && !model.is_empty() => {
            Ok(Target { config: provider.to_owned(), model: model.to_owned(), ..Target::default() })
        }
        _ => Err("expected a provider and its name for the model, such as openai/gpt-5-mini".to_owned()),
    }
}

/// Adds the model.
///
/// # Errors
/// If the Service has it already or lacks a provider, or the server refuses.
pub(crate) async fn create(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<()> {
    let Arguments { name, options, .. } = arguments;
    let service = arguments.choice.name(cluster).await?;
    let allow = arguments.audience.allow(cluster).await?;
    let results = change::edit(cluster, &options.dry_run, async |cluster: &mut Cluster| {
        let mut draft = Draft::open(cluster, &service).await?;
        if draft.llm.models.iter().any(|model| model.name == *name) {
            let text = format!(
                "Service `{service}` already has a model `{name}`; `octeliumctl edit service {service}` changes it"
            );
            return Err(exit::Error::new(Exit::Conflict, text).into());
        }
        arguments.add_providers(&mut draft)?;
        let model = ModelRoute { allow: allow.clone(), ..arguments.model(&draft)? };
        draft.llm.models.push(model);
        Ok(vec![draft.change()?])
    })
    .await?;
    options.report(&results, Some(format!("Model `{name}` added to Service `{service}`")))?;
    options.line(&model_service::base_url(cluster, &service).await)
}

impl Arguments {
    fn add_providers(&self, draft: &mut Draft) -> Result<(), UsageError> {
        for (name, secret) in &self.secret {
            let Some(known) = catalog::Provider::named(name) else {
                return Err(UsageError(format!(
                    "--secret: `{name}` is no known provider; run `octeliumctl create provider`"
                )));
            };
            if draft.configs().contains(&known.name) {
                return Err(UsageError(format!("--secret: the provider `{name}` exists already; leave the flag out")));
            }
            let provider = Provider { from_secret: secret.clone(), targets_only: true, ..provider::of_catalog(known) };
            draft.llm.providers.push(provider);
        }
        Ok(())
    }

    fn model(&self, draft: &Draft) -> Result<ModelRoute, exit::Error> {
        let (configs, is_balanced) = (draft.configs(), self.target.len() > 1);
        let fallbacks = self.fallback.iter().map(|target| Target { is_standby: is_balanced, ..target.clone() });
        let mut targets: Vec<_> = self.target.iter().cloned().chain(fallbacks).collect();
        for Target { config, price, .. } in &mut targets {
            if !configs.contains(config) {
                let hint = match did_you_mean(config, configs.iter().map(String::as_str)) {
                    hint if hint.is_empty() => format!("; `octeliumctl create provider {config}` adds it"),
                    hint => hint,
                };
                return Err(exit::Error::new(Exit::NotFound, format!("there is no provider `{config}`{hint}")));
            }
            // That is where `create provider --price` has put it.
            let wildcard = draft.llm.models.iter().find(|model| model.name.strip_suffix("/*") == Some(config.as_str()));
            let of_provider = wildcard.and_then(|model| model.targets.iter().find(|target| target.config == *config));
            *price = self.price.clone().or_else(|| of_provider?.price.clone());
        }
        let choose = if is_balanced { Choose::Weight } else { Choose::Unset };
        Ok(ModelRoute { name: self.name.clone(), targets, choose: choose.into(), ..ModelRoute::default() })
    }
}

/// The models or providers to remove.
#[derive(Debug, clap::Args)]
pub struct DeleteArguments {
    /// Its name
    #[arg(required = true, value_name = "NAME")]
    names: Vec<String>,
    #[command(flatten)]
    choice: Choice,
    #[command(flatten)]
    deletion: Deletion,
}

/// Takes the entry of this name out of a Service, and returns whether it was there.
pub type Remove<'a> = &'a mut dyn FnMut(&mut Draft, &str) -> anyhow::Result<bool>;

impl DeleteArguments {
    /// Removes all of the entries, or none.
    pub async fn remove(&self, cluster: &mut Cluster, noun: &str, remove: Remove<'_>) -> anyhow::Result<()> {
        let (service, mut sentences) = (self.choice.name(cluster).await?, Vec::new());
        change::edit(cluster, &self.deletion.dry_run, async |cluster: &mut Cluster| {
            let mut draft = Draft::open(cluster, &service).await?;
            sentences.clear();
            for name in &self.names {
                match remove(&mut draft, name)? {
                    true => sentences.push(format!("{noun} {name} deleted from Service {service}")),
                    false => self.deletion.missing(format!("Service `{service}` has no {noun} `{name}`"))?,
                }
            }
            Ok(if sentences.is_empty() { Vec::new() } else { vec![draft.change()?] })
        })
        .await?;
        change::say(&self.deletion.dry_run, &sentences)
    }
}

/// Removes models.
///
/// # Errors
/// If one is missing, or the server refuses.
pub(crate) async fn delete(cluster: &mut Cluster, arguments: &DeleteArguments) -> anyhow::Result<()> {
    let mut remove = |draft: &mut Draft, name: &str| {
        let Some(index) = draft.llm.models.iter().position(|model| model.name == name) else { return Ok(false) };
        let removed = draft.llm.models.remove(index);
        let providers = draft.llm.providers.iter().filter(|provider| !provider.targets_only);
        let prefixes = providers.map(|provider| format!("{}/*", model_service::provider_name(provider)));
        let mut rest = draft.llm.models.iter().map(|model| model.name.clone()).chain(prefixes);
        if let Some(wildcard) = rest.find(|pattern| catalog::matches(pattern, name)) {
            let callers = if removed.allow.is_some() { ", without the `allow` of this model" } else { "" };
            output::warning(&format!("`{wildcard}` will serve requests for `{name}`{callers}"));
        }
        anyhow::Ok(true)
    };
    arguments.remove(cluster, "model", &mut remove).await
}
