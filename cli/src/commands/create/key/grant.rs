//! What a key of `--service`, `--model` or `--tool` reaches, and what would keep it from working there.

use anyhow::bail;
use octelium_api::{
    Kind, compose,
    control::ListPricesRequest,
    core::service::{
        Spec,
        spec::config::{
            llm::{ModelRoute, model_route::Target},
            upstream,
        },
    },
    llm::{self, catalog},
    long_form, name,
    origin::Origin,
};
use octelium_nouns::{Ambiguity, Candidate};

use super::{Arguments, trial::serves_tools};
use crate::{
    UsageError,
    commands::create::{self, change, model_service},
    exit::{self, Exit},
    names, output,
    session::Cluster,
};

/// Returns the names of the key's Services.
///
/// # Errors
/// If it is unclear which serve its models or tools, or it could never call one of them.
pub(crate) async fn services(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<Vec<String>> {
    let all = Box::pin(candidates(cluster, arguments)).await?;
    let models = &Vec::from_iter(arguments.list("model").iter().map(|model| model.trim().to_owned()));
    let hint = |model: &str| Candidate::hint(&all, model);
    if let Some(model) = models.iter().find(|model| all.iter().all(|it| it.entry(model).is_none())) {
        let place = match (arguments.list("service"), arguments.team()) {
            ([], Some(team)) => format!(" among the Services that team `{team}` may use"),
            ([], None) => String::new(),
            (services, _) => format!(" for this key at Service `{}`", services.join("` or `")),
        };
        let hint = match hint(model) {
            hint if hint.is_empty() => {
                "; `octeliumctl get models` lists them, and `octeliumctl create model` adds one".to_owned()
            }
            hint => hint,
        };
        return Err(exit::Error::new(Exit::NotFound, format!("there is no model `{model}`{place}{hint}")).into());
    }
    if arguments.has("tool") && !all.iter().any(|it| it.has_tools) {
        return Err(exit::Error::new(
            Exit::NotFound,
            "--tool needs an MCP Service; name one with --service".to_owned(),
        )
        .into());
    }

    let chosen: Vec<_> = match arguments.list("service").is_empty() {
        true => for_models(&all, models)?.into_iter().chain(for_tools(&all, arguments.list("tool"))?).collect(),
        false => all.iter().collect(),
    };
    for Candidate { name, spec, .. } in &chosen {
        if name::suffix(name) == Some(name::API_NAMESPACE) {
            bail!("a key with --service administers nothing; for the control API, pass --user and --administer");
        }
        if spec.as_deref().is_some_and(|spec| !long_form::is_public(spec)) {
            bail!("keys work only at public Services; run `octeliumctl set service {name} spec.isPublic=true`");
        }
    }

    for model in models {
        let serving: Vec<_> = chosen.iter().filter_map(|it| Some((*it, it.entry(model)?))).collect();
        // One of several is enough, which only the server can tell.
        let [(service, entry)] = serving[..] else { continue };
        let hint = hint(model);
        if entry != model.as_str() && !hint.is_empty() {
            output::warning(&format!("only the wildcard `{entry}` serves `{model}`{hint}"));
        }
        if !model.ends_with('*') {
            let has_dollars = arguments.list("budget").iter().any(|amount| !amount.contains("request"));
            Box::pin(check_prices(cluster, service, model, has_dollars)).await?;
        }
    }

    let mut names = Vec::new();
    compose::key::add(&mut names, chosen.iter().map(|it| it.name.clone()));
    Ok(names)
}

/// The Services that have these models.
fn for_models<'a>(all: &'a [Candidate], models: &[String]) -> Result<Vec<&'a Candidate>, UsageError> {
    Candidate::for_models(all, models).map_err(|Ambiguity { models, services }| {
        model_service::several(&format!("`{}`", models.join("`, `")), services.iter().map(String::as_str))
    })
}

/// The only one with tools, if any are wanted.
fn for_tools<'a>(all: &'a [Candidate], tools: &[String]) -> anyhow::Result<Option<&'a Candidate>> {
    match Vec::from_iter(all.iter().filter(|it| it.has_tools)).as_slice() {
        _ if tools.is_empty() => Ok(None),
        [only] => Ok(Some(only)),
        several => Err(model_service::several("these tools", several.iter().map(|it| it.name.as_str())).into()),
    }
}

async fn candidates(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<Vec<Candidate>> {
    let wanted: Vec<_> = arguments.list("service").iter().map(|given| name::canonical_service(given)).collect();
    let Some(team_name) = arguments.team() else {
        let mut found = Vec::new();
        if wanted.is_empty() {
            found =
                model_service::outside_teams_that(cluster, |it| model_service::serves_models(it) || serves_tools(it))
                    .await?;
        }
        for name in &wanted {
            found.push(names::find(cluster, Kind::Service, name).await?);
        }
        return Ok(found.iter().map(Candidate::of).collect());
    };
    let namespace = create::team::find(cluster, team_name).await?;
    let services = change::readable(cluster, Kind::Service).await?;
    let mut all = Candidate::of_team(&namespace, &services);
    if let Some(missing) = wanted.iter().find(|name| all.iter().all(|candidate| candidate.name != **name)) {
        let text = format!("Service `{missing}` is neither of team `{team_name}` nor shared with it");
        return Err(exit::Error::new(Exit::NotFound, text).into());
    }
    all.retain(|candidate| wanted.is_empty() || wanted.contains(&candidate.name));
    Ok(all)
}

fn models(spec: &Spec) -> impl Iterator<Item = &ModelRoute> {
    llm::written_blocks(spec).flat_map(|(_, block)| &block.models)
}

/// Under a Budget in dollars, the gateway skips the targets that have no price.
async fn check_prices(cluster: &mut Cluster, chosen: &Candidate, model: &str, has_budget: bool) -> anyhow::Result<()> {
    let (service, Some(spec), Some(entry)) = (chosen.name.as_str(), &chosen.spec, chosen.entry(model)) else {
        return Ok(());
    };
    let spec = long_form::expanded(spec);
    let Some(route) = models(&spec).find(|route| route.name == entry) else { return Ok(()) };
    let matched = entry.strip_suffix('*').and_then(|start| model.strip_prefix(start)).unwrap_or_default();
    let mut unpriced = Vec::new();
    for target in route.targets.iter().filter(|target| target.price.is_none() && !reports_costs(&spec, target)) {
        let own = if target.model.is_empty() { model.to_owned() } else { target.model.replace('*', matched) };
        let request = ListPricesRequest { service: service.to_owned(), model: own.clone(), only_table: false };
        // The right to create a key is enough to create one.
        let Ok(listed) = cluster.control(async |control| control.list_prices(request.clone()).await).await else {
            return Ok(());
        };
        let mut rows = listed.prices.iter().filter(|row| row.provider == target.config && row.model == own);
        if !listed.is_truncated && rows.all(|row| row.source.is_empty()) {
            unpriced.push(format!("{}/{own}", target.config));
        }
    }
    let cause = format!("there is no price for {}", unpriced.join(", "));
    let advice = format!(
        "check the name, or pass --price to `octeliumctl set model` or `set provider` with `--service {service}`"
    );
    if has_budget && unpriced.len() == route.targets.len() {
        bail!("{cause}, so the budget would refuse every call to `{model}`; {advice}");
    }
    if !unpriced.is_empty() {
        output::warning(&format!("{cause}, so no call that a Budget covers can go there; {advice}"));
    }
    Ok(())
}

fn reports_costs(spec: &Spec, target: &Target) -> bool {
    let mut configs = spec.dynamic_config.iter().flat_map(|dynamic| &dynamic.configs);
    let Some(config) = configs.find(|config| config.name == target.config) else { return false };
    let by_type = llm::block(config).and_then(|block| llm::providers::entry(block.translation.as_ref()?.provider()));
    let by_host = || {
        let upstream::Type::Url(url) = config.upstream.as_ref()?.r#type.as_ref()? else { return None };
        catalog::Provider::at(&Origin::parse(&url.split('/').take(3).collect::<Vec<_>>().join("/"))?.host)
    };
    by_type.into_iter().chain(by_host()).any(|provider| provider.billing.states_cost)
}
