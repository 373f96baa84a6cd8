//! `create provider` and `delete provider`: the entries of a Service's `llm.providers`.

use anyhow::bail;
use octelium_api::{
    Kind, compose,
    core::service::spec::config::llm::{ModelRoute, Price, Provider, model_route::Target, provider::Type},
    llm::catalog,
    name::{self, Derived},
    suggest::did_you_mean,
    team::{self, Team},
};

use super::{
    change::{self, Options},
    flags::{Audience, SecretSource},
    model::DeleteArguments,
    model_service::{self, Choice, Draft, provider_name},
};
use crate::{
    UsageError,
    exit::{self, Exit},
    output,
    session::Cluster,
};

/// The type of any server that the catalog doesn't know.
const OTHER: &str = "openai-compatible";

const HELP: &str = "\
The secret value is the provider's API key. Callers ask for NAME/MODEL, or for a name such as gpt-5 that no other provider
has. With --allow-group, --allow-user or --allow-team, only they may use the provider; otherwise, the Service's callers may.";

/// The provider to add.
#[derive(Debug, clap::Args)]
#[command(after_help = HELP)]
pub struct Arguments {
    /// The name of the provider, such as openai, anthropic, gemini or ollama
    name: String,
    /// Which provider it is. Default: NAME, or openai-compatible for another name with --url
    #[arg(long)]
    r#type: Option<String>,
    /// The URL of a cloud account or of your own server
    #[arg(long)]
    url: Option<String>,
    #[command(flatten)]
    key: SecretSource,
    /// What its models cost, in US dollars for a million tokens, such as 0.25/2. Default: the catalog's prices
    #[arg(long, value_name = "INPUT/OUTPUT", value_parser = model_service::price)]
    price: Option<Price>,
    /// Serve only the models of `create model` that have it as a target
    #[arg(long, conflicts_with_all = ["price", "allow_group", "allow_user", "allow_team"])]
    targets_only: bool,
    #[command(flatten)]
    audience: Audience,
    #[command(flatten)]
    choice: Choice,
    #[command(flatten)]
    options: Options,
}

/// Adds the provider, and stores its key.
///
/// # Errors
/// If the Service has one of this name, or the server refuses.
pub(crate) async fn create(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<()> {
    let Arguments { name, options, .. } = arguments;
    let known = arguments.known()?;
    let service = arguments.choice.name(cluster).await?;
    let is_free = |draft: &Draft| match draft.configs().contains(name) {
        true => Err(exit::Error::new(Exit::Conflict, format!("Service `{service}` already has a provider `{name}`"))),
        false => Ok(()),
    };
    // Before anyone is asked for a key.
    is_free(&Draft::open(cluster, &service).await?)?;
    let (from_secret, secret) = if arguments.key.is_given() || !(known.is_self_hosted || known.name == OTHER) {
        let secret = secret_name(cluster, name, &service).await;
        arguments.key.read(cluster, secret, "API key").await?
    } else {
        (String::new(), None)
    };
    let allow = arguments.audience.allow(cluster).await?;
    let provider = Provider {
        name: if *name == known.name { String::new() } else { name.clone() },
        url: arguments.url.clone().unwrap_or_default(),
        from_secret,
        targets_only: arguments.targets_only,
        allow,
        ..of_catalog(known)
    };
    let results = change::edit(cluster, &options.dry_run, async |cluster: &mut Cluster| {
        let mut draft = Draft::open(cluster, &service).await?;
        is_free(&draft)?;
        let models = arguments.models(known, &draft.llm.models);
        draft.llm.models.extend(models);
        draft.llm.providers.push(provider.clone());
        Ok(secret.iter().cloned().chain([draft.change()?]).collect())
    })
    .await?;
    options.report(&results, Some(format!("Provider `{name}` added to Service `{service}`")))?;
    options.line(&model_service::base_url(cluster, &service).await)?;
    options.line(&format!("Test it with `octeliumctl check models {service}`"))
}

impl Arguments {
    fn known(&self) -> Result<&'static catalog::Provider, UsageError> {
        if !name::is_plain(&self.name) {
            return Err(UsageError("a provider's name has 2 to 40 lower-case letters, digits and hyphens".into()));
        }
        let wanted = self.r#type.as_ref().unwrap_or(&self.name);
        let other = catalog::Provider::named(OTHER).filter(|_| self.r#type.is_none() && self.url.is_some());
        catalog::Provider::named(wanted).or(other).ok_or_else(|| {
            let all: Vec<_> = catalog::providers().iter().map(|provider| provider.name.as_str()).collect();
            let hint = match did_you_mean(wanted, all.iter().copied()) {
                hint if hint.is_empty() => {
                    format!("; pass --url for your own server, or --type with one of {}", all.join(", "))
                }
                hint => hint,
            };
            UsageError(format!("`{wanted}` is no known provider{hint}"))
        })
    }

    /// The entries of `models` that go with the provider. They take no name away from those that are `present`.
    fn models(&self, known: &catalog::Provider, present: &[ModelRoute]) -> Vec<ModelRoute> {
        let model = |name: &str, model: &str| {
            let (config, price) = (self.name.clone(), self.price.clone());
            let target = Target { config, model: model.to_owned(), price, ..Target::default() };
            ModelRoute { name: name.to_owned(), targets: vec![target], ..ModelRoute::default() }
        };
        let taken: Vec<_> = present.iter().map(|model| model.name.clone()).collect();
        let is_wanted = |name: &&&str| !self.targets_only && (taken.is_empty() || !team::covers(&taken, name));
        let own = compose::own_model_names(&known.name).iter().filter(is_wanted).map(|name| model(name, ""));
        own.chain(self.price.is_some().then(|| model(&format!("{}/*", self.name), "*"))).collect()
    }
}

/// A provider of this type, with its defaults.
pub fn of_catalog(known: &catalog::Provider) -> Provider {
    Provider { r#type: Type::from_str_name(&known.type_name()).unwrap_or_default().into(), ..Provider::default() }
}

/// Only a team's Secrets have a Namespace.
async fn secret_name(cluster: &mut Cluster, provider: &str, service: &str) -> String {
    let (own, namespace) = name::split_service(service);
    let stored = change::stored(cluster, Kind::Namespace, namespace).await.ok().flatten();
    let derived = match stored.as_ref().and_then(Team::of) {
        None if namespace != name::DEFAULT_NAMESPACE => Derived::new(&format!("{provider}-{service}")),
        _ => Derived::new(&format!("{provider}-{own}")).beside(service),
    };
    derived.with("key")
}

/// Removes providers, and the wildcards that they alone serve. Their Secrets stay.
///
/// # Errors
/// If another model has one as a target, or the server refuses.
pub(crate) async fn delete(cluster: &mut Cluster, arguments: &DeleteArguments) -> anyhow::Result<()> {
    let mut secrets = std::collections::BTreeSet::new();
    let mut remove = |draft: &mut Draft, name: &str| {
        let Some(index) = draft.llm.providers.iter().position(|it| provider_name(it) == name) else { return Ok(false) };
        secrets.insert(draft.llm.providers.remove(index).from_secret);
        let is_its = |target: &Target| target.config == name;
        draft.llm.models.retain(|model| !(model.name.ends_with('*') && model.targets.iter().all(is_its)));
        if let Some(ModelRoute { name: model, .. }) = draft.llm.models.iter().find(|it| it.targets.iter().any(is_its)) {
            bail!(
                "the model `{model}` still uses `{name}`; delete that model, or change its targets with `octeliumctl edit service`"
            );
        }
        Ok(true)
    };
    arguments.remove(cluster, "provider", &mut remove).await?;
    for secret in secrets.iter().filter(|secret| !secret.is_empty()) {
        output::note(&format!("its key stays until you run `octeliumctl delete secret {secret}`"));
    }
    Ok(())
}
