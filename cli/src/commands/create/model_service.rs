//! The Service that a command about models or providers means.

use anyhow::{Context, bail};
use clap::builder::NonEmptyStringValueParser;
use octelium_api::{
    Kind, Object, amount, compose,
    control::Change,
    core::{
        Service,
        service::{
            Spec,
            spec::{
                Allow, Mode,
                config::{
                    Llm,
                    llm::{Price, Provider},
                },
            },
        },
    },
    llm, long_form, name,
    team::Team,
};

use super::{change, named, service};
use crate::{
    UsageError,
    exit::{self, Exit},
    session::Cluster,
};

/// The Service that is made for a cluster's first provider.
const FIRST: &str = "ai";

/// `--service`
#[derive(Debug, clap::Args)]
pub struct Choice {
    /// The Service of the models. Default: the only one outside teams, or else `ai`. `create` makes it if it is missing
    #[arg(long, value_parser = NonEmptyStringValueParser::new())]
    service: Option<String>,
}

impl Choice {
    /// The Service's full name.
    pub async fn name(&self, cluster: &mut Cluster) -> anyhow::Result<String> {
        if let Some(name) = &self.service {
            return Ok(name::canonical_service(name));
        }
        match outside_teams(cluster).await?.as_slice() {
            [] => Ok(name::canonical_service(FIRST)),
            [only] => Ok(only.name().to_owned()),
            all => Err(several("models", all.iter().map(Object::name)).into()),
        }
    }
}

/// The Services with models. Those of teams are never chosen unasked, since their owners would see the keys and prompts.
pub(crate) async fn outside_teams(cluster: &mut Cluster) -> anyhow::Result<Vec<Object>> {
    outside_teams_that(cluster, serves_models).await
}

/// The same for Services of any sort.
pub(crate) async fn outside_teams_that(
    cluster: &mut Cluster,
    serves: fn(&Object) -> bool,
) -> anyhow::Result<Vec<Object>> {
    let namespaces = change::readable(cluster, Kind::Namespace).await?;
    let is_outside = |service: &Object| {
        let own = name::split_service(service.name()).1;
        own == name::DEFAULT_NAMESPACE || namespaces.iter().any(|it| it.name() == own && Team::of(it).is_none())
    };
    let mut all = change::readable(cluster, Kind::Service).await?;
    all.retain(|service| serves(service) && is_outside(service));
    Ok(all)
}

/// Whether it is a Service with models.
pub fn serves_models(object: &Object) -> bool {
    let Object::Service(Service { spec: Some(spec), .. }) = object else { return false };
    long_form::mode(spec) == Mode::Llm || llm::is_served(spec)
}

/// The error for a command line that doesn't say which of these Services it means.
pub fn several<'a>(what: &str, names: impl Iterator<Item = &'a str>) -> UsageError {
    let names: Vec<_> = names.take(10).collect();
    UsageError(format!("several Services may serve {what}; choose one with --service: {}", names.join(", ")))
}

/// A Service whose models are being changed.
pub struct Draft {
    stored: Option<Box<Object>>,
    service: Box<Service>,
    /// Its block, as it will be written.
    pub llm: Box<Llm>,
}

impl Draft {
    /// Reads the Service, or begins a new one that admits nobody.
    pub async fn open(cluster: &mut Cluster, name: &str) -> anyhow::Result<Self> {
        let advice = "cannot read the Service; a team's owner names one with --service NAME.TEAM";
        let stored = match change::editable(cluster, Kind::Service, name).await {
            Err(error) if exit::of(&error) == Exit::Denied => return Err(error.context(advice)),
            stored => stored?,
        };
        let mut service = match &stored {
            Some(object @ Object::Service(service)) if serves_models(object) => service.clone(),
            Some(_) => bail!("Service `{name}` serves no models; name another or a new one with --service"),
            None => {
                let spec = Spec { allow: Some(Allow::default()), ..Spec::default() };
                Service { metadata: Some(named(name)), spec: Some(spec), ..Service::default() }
            }
        };
        let llm = Box::new(compose::llm_mut(&mut service).context("the Service has no `llm`")?.clone());
        Ok(Self { stored: stored.map(Box::new), service: Box::new(service), llm })
    }

    /// The names that a target can have in `config`.
    pub fn configs(&self) -> Vec<String> {
        let written = self.service.spec.iter().flat_map(|spec| &spec.dynamic_config).flat_map(|it| &it.configs);
        self.llm.providers.iter().map(provider_name).chain(written.map(|config| config.name.clone())).collect()
    }

    /// The change that writes it, unless the Service was changed since it was read.
    pub fn change(mut self) -> anyhow::Result<Change> {
        let is_empty = |llm: &Llm| llm.models.is_empty() && llm.providers.is_empty();
        let has_upstream = self.service.spec.as_ref().is_some_and(|spec| {
            !spec.upstream.is_empty() || spec.config.as_ref().is_some_and(|config| config.upstream.is_some())
        });
        let block = compose::llm_mut(&mut self.service).context("the Service has no `llm`")?;
        if let Some(name) = self.stored.as_deref().map(Object::name) {
            if is_empty(&self.llm) {
                bail!("Service `{name}` would have no models left; run `octeliumctl delete service {name}` instead");
            }
            if is_empty(block) && has_upstream {
                bail!(
                    "Service `{name}` sends all models to its upstream, which this would end; name a new one with --service"
                );
            }
        }
        *block = *self.llm;
        Ok(change::put(self.stored.as_deref(), &(*self.service).into()))
    }
}

/// The name that a provider has or gets.
pub fn provider_name(provider: &Provider) -> String {
    match llm::providers::entry(provider.r#type()) {
        Some(known) if provider.name.is_empty() => known.name.clone(),
        _ => provider.name.clone(),
    }
}

/// Parses the prices of input and output, like `0.25/2`.
pub fn price(text: &str) -> Result<Price, String> {
    let price = text.split_once('/').and_then(|(input, output)| {
        Some(Price { input: amount::dollars(input)?, output: amount::dollars(output)?, ..Price::default() })
    });
    price.ok_or_else(|| "expected US dollars for a million tokens of input and of output, such as 0.25/2".to_owned())
}

/// The line with the URL for OpenAI's SDKs.
pub(crate) async fn base_url(cluster: &Cluster, name: &str) -> String {
    format!("Base URL: {}/v1", service::url(cluster, name).await)
}
