//! What a key of `--service`, `--model` or `--tool` reaches, and what would keep it from working there.

use anyhow::bail;
use octelium_api::{
    Kind, Object, compose,
    control::ListPricesRequest,
    core::{
        Service,
        service::{
            Spec,
            spec::config::{
                llm::{ModelRoute, model_route::Target},
                upstream,
            },
        },
    },
    llm::{self, catalog},
    long_form, mcp, name,
    origin::Origin,
    suggest::did_you_mean,
    team::{self, Team},
};

use super::{Arguments, trial::serves_tools};
use crate::{
    commands::create::{self, change, model_service},
    exit::{self, Exit},
    names, output,
    session::Cluster,
};

/// A Service that the key could be for.
struct Candidate {
    name: String,
    /// As it is written. A team's owners can't read the Services that are shared with them.
    spec: Option<Box<Spec>>,
    /// The names that it serves, which may end with `*`.
    served: Vec<String>,
    /// The models of the team's share; empty for all.
    shared: Vec<String>,
    /// Whether it has MCP tools, or may have them.
    has_tools: bool,
}

/// Returns the names of the key's Services.
///
/// # Errors
/// If it is unclear which serve its models or tools, or it could never call one of them.
pub(crate) async fn services(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<Vec<String>> {
    let all = Box::pin(candidates(cluster, arguments)).await?;
    let models = &Vec::from_iter(arguments.list("model").iter().map(|model| model.trim().to_owned()));
    let hint = |model: &str| {
        let names = all.iter().flat_map(|it| it.served.iter().filter(move |name| team::covers(&it.shared, name)));
        did_you_mean(model, names.map(String::as_str).filter(|name| !name.ends_with('*')))
    };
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
            Box::pin(check_prices(cluster, service, model, arguments.has("budget"))).await?;
        }
    }

    let mut names = Vec::new();
    compose::key::add(&mut names, chosen.iter().map(|it| it.name.clone()));
    Ok(names)
}

/// The one that has all of the models, if there are any.
fn for_models<'a>(all: &'a [Candidate], models: &[String]) -> anyhow::Result<Option<&'a Candidate>> {
    let mut fitting: Vec<_> = all.iter().filter(|it| models.iter().all(|model| it.entry(model).is_some())).collect();
    let is_exact = |it: &&Candidate| models.iter().all(|model| it.served.contains(model));
    if fitting.iter().any(is_exact) {
        fitting.retain(is_exact);
    }

    match fitting.as_slice() {
        _ if models.is_empty() => Ok(None),
        [only] => Ok(Some(only)),
        [] => bail!("no Service has all of these models; name each one's Service with --service"),
        several => {
            let names = several.iter().map(|it| it.name.as_str());
            Err(model_service::several(&format!("`{}`", models.join("`, `")), names).into())
        }
    }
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
    let own = services.iter().filter(|service| name::suffix(service.name()) == Some(team_name));
    let mut all: Vec<_> = own.map(Candidate::of).collect();
    for share in Team::of(&namespace).into_iter().flat_map(|team| &team.spec.shared_services) {
        let (name, shared) = (name::canonical_service(&share.name), share.models.clone());
        all.push(match services.iter().find(|service| service.name() == name) {
            Some(service) => Candidate { shared, ..Candidate::of(service) },
            None if shared.is_empty() && share.tools.is_empty() && share.operations.is_empty() => {
                Candidate { name, spec: None, served: vec!["*".to_owned()], shared, has_tools: true }
            }
            None => Candidate { name, spec: None, served: shared.clone(), shared, has_tools: !share.tools.is_empty() },
        });
    }
    if let Some(missing) = wanted.iter().find(|name| all.iter().all(|candidate| candidate.name != **name)) {
        let text = format!("Service `{missing}` is neither of team `{team_name}` nor shared with it");
        return Err(exit::Error::new(Exit::NotFound, text).into());
    }
    all.retain(|candidate| wanted.is_empty() || wanted.contains(&candidate.name));
    Ok(all)
}

impl Candidate {
    fn of(object: &Object) -> Self {
        let spec = Service::try_from(object.clone()).ok().and_then(|service| service.spec).unwrap_or_default();
        let mut served: Vec<_> = models(&long_form::expanded(&spec)).map(|model| model.name.clone()).collect();
        // Without `models`, its upstream gets every name.
        if served.is_empty() && model_service::serves_models(object) {
            served.push("*".to_owned());
        }
        let has_tools = mcp::is_served(&spec);
        Self { name: object.name().to_owned(), spec: Some(Box::new(spec)), served, shared: Vec::new(), has_tools }
    }

    /// The name under which it serves a model: the same, else the longest wildcard, else one that a wildcard `model` covers.
    fn entry(&self, model: &str) -> Option<&str> {
        let served = || self.served.iter().map(String::as_str);
        let covering = served().filter(|name| catalog::matches(name, model));
        let best = covering.max_by_key(|name| (*name == model, name.len()));
        best.or_else(|| served().find(|name| catalog::matches(model, name)))
            .filter(|_| team::covers(&self.shared, model))
    }
}

fn models(spec: &Spec) -> impl Iterator<Item = &ModelRoute> {
    llm::written_blocks(spec).flat_map(|(_, block)| &block.models)
}

/// Under a Budget, the gateway skips the targets that have no price.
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
        let request = ListPricesRequest { service: service.to_owned(), model: own.clone() };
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
