//! What a Service offers, by the names that selectors and rules use. It serves only for refusals, warnings and events.

use std::{collections::BTreeSet, sync::Arc};

use octelium_api::{
    Object, a2a,
    core::{
        Service,
        service::{
            Spec,
            spec::{Mode, dynamic_config::rule},
        },
    },
    llm,
    long_form::{self, mounts::Mounts, routes::is_under_in_any_case, upstream},
    mcp, openapi,
    selector::List,
    team::covers,
};

use super::{
    EffectiveConfig, Route,
    mcp::Server,
    models::{Models, Resolved},
};

/// Whether a name stands for something. The order goes from worst to best.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Presence {
    /// No request can be for it.
    Missing,
    /// Only a provider or an MCP server could tell.
    Unconfirmed,
    /// The Service has it.
    Present,
}

/// That of one Service.
pub struct Inventory<'s> {
    spec: &'s Spec,
    configs: Vec<Arc<EffectiveConfig>>,
    /// Those of its OpenAPI document, if that was read.
    pub operations: Option<Vec<String>>,
}

impl<'s> Inventory<'s> {
    /// For a Service that isn't served yet.
    pub fn of_service(service: &'s Service) -> Option<Self> {
        let spec = service.spec.as_ref()?;
        let has_parts = llm::is_served(spec) || mcp::is_served(spec);
        let configs = if has_parts { super::compile::chosen_configs(service) } else { Vec::new() };
        Some(Self { spec, configs, operations: None })
    }

    /// With what this node has seen of its servers' tools.
    pub fn of_route(route: &'s Route) -> Option<Self> {
        let Object::Service(Service { spec: Some(spec), .. }) = &route.service.stored().object else { return None };
        let operations = route.openapi.as_ref().map(|api| api.document.operations().iter().map(|it| it.id.to_string()));
        Some(Self { spec, configs: route.configs().cloned().collect(), operations: operations.map(Iterator::collect) })
    }

    /// Whether its requests can have this member of `ctx.request`.
    pub fn serves(&self, protocol: &str) -> bool {
        match protocol {
            "llm" => llm::is_served(self.spec),
            "mcp" => mcp::is_served(self.spec),
            "a2a" => a2a::is_served(self.spec),
            "openapi" => openapi::block(self.spec).is_some(),
            "grpc" => long_form::mode(self.spec) == Mode::Grpc,
            _ => true,
        }
    }

    /// Whether it has what a selector means by this name.
    pub fn presence(&self, list: List, name: &str) -> Presence {
        let known = |is_there| if is_there { Presence::Present } else { Presence::Missing };
        let listed = [name.to_owned()];
        match list {
            List::Models if self.serves("llm") => self.best(self.models().map(|models| model_presence(models, name))),
            List::Tools if self.serves("mcp") => self.best(self.servers().map(|server| tool_presence(server, name))),
            List::Operations if self.serves("openapi") => {
                let all = self.operations.as_ref();
                all.map_or(Presence::Unconfirmed, |all| known(all.iter().any(|id| covers(&listed, id))))
            }
            List::Models | List::Tools | List::Operations => Presence::Missing,
            List::Hosts => known(self.spec.egress.contains(&listed[0])),
            List::Paths => known(self.has_path(name)),
            List::Methods => Presence::Present,
        }
    }

    /// A configuration that an expression makes may have anything.
    fn best(&self, all: impl Iterator<Item = Presence>) -> Presence {
        let mut rules = self.spec.dynamic_config.iter().flat_map(|dynamic| &dynamic.rules);
        let generates = rules.any(|it| !matches!(it.r#type, Some(rule::Type::ConfigName(_))));
        all.chain(generates.then_some(Presence::Unconfirmed)).max().unwrap_or(Presence::Missing)
    }

    fn has_path(&self, path: &str) -> bool {
        let Spec { routes, config, dynamic_config, egress, .. } = self.spec;
        let has_default = !upstream::of(self.spec).is_empty() || config.is_some() || dynamic_config.is_some();
        let overlaps = |other: &str| is_under_in_any_case(path, other) || is_under_in_any_case(other, path);
        has_default || !egress.is_empty() || routes.is_empty() || routes.iter().any(|route| overlaps(&route.path))
    }

    /// The names that it is known to have, for suggestions.
    pub fn names(&self, list: List) -> Vec<String> {
        match list {
            List::Models => self.models().flat_map(names_of_models).collect(),
            List::Tools => {
                let listed = self.servers().filter_map(|server| server.listed_tools.names()).flatten();
                listed.map(|name| name.to_string()).chain(self.servers().map(|it| format!("{}*", it.prefix))).collect()
            }
            List::Operations => self.operations.clone().unwrap_or_default(),
            List::Hosts => self.spec.egress.clone(),
            List::Paths => self.spec.routes.iter().map(|route| route.path.clone()).collect(),
            List::Methods => Vec::new(),
        }
    }

    /// Whether callers can ask for a model by this very name.
    pub fn takes_model(&self, name: &str) -> bool {
        let found = self.models().map(|models| models.find(name).map_or(Presence::Missing, |_| Presence::Present));
        self.best(found) != Presence::Missing
    }

    /// The names besides this one whose calls may be served by the same model.
    pub fn aliases_of_model(&self, name: &str) -> BTreeSet<String> {
        let mut found = BTreeSet::new();
        for models in self.models() {
            let own: Vec<_> = models.resolve(name).collect();
            for entry in &models.routes {
                let candidates = match entry.prefix() {
                    None => vec![entry.name.to_string()],
                    Some(_) => {
                        let pairs = own.iter().flat_map(|model| entry.targets.iter().map(move |it| (model, it)));
                        let at_provider =
                            pairs.filter(|(model, it)| it.provider == model.target.provider && !it.has_one_model);
                        at_provider.filter_map(|(model, it)| it.asked_for(entry, &model.sent)).collect()
                    }
                };
                let leads_there = |other: &String| models.resolve(other).any(|model| model.is_behind(name));
                found.extend(candidates.into_iter().filter(|other| other != name).filter(leads_there));
            }
        }
        found
    }

    /// The other paths that lead to what is under this one.
    pub fn aliases_of_path(&self, path: &str) -> BTreeSet<String> {
        let mounts = Mounts::of(self.spec);
        let aliases = mounts.aliases(path).into_iter().map(|alias| alias.path);
        aliases
            .filter(|alias| !is_under_in_any_case(alias, path))
            .map(|it| if it.is_empty() { "/".to_owned() } else { it })
            .collect()
    }

    /// The MCP servers of all its configurations.
    pub fn servers(&self) -> impl Iterator<Item = &Server> {
        self.configs.iter().flat_map(|config| &config.servers).flat_map(|servers| &servers.all).map(AsRef::as_ref)
    }

    fn models(&self) -> impl Iterator<Item = &Models> {
        self.configs.iter().filter_map(|config| config.models.as_deref())
    }
}

/// The models that are written out, whether callers ask for them or providers are asked.
fn written(models: &Models) -> impl Iterator<Item = Resolved<'_>> {
    let exact = models.routes.iter().filter(|entry| entry.prefix().is_none());
    exact.flat_map(|entry| models.resolve(&entry.name))
}

fn names_of_models(models: &Models) -> impl Iterator<Item = String> {
    let of_providers = written(models).map(|model| format!("{}/{}", model.target.provider, model.sent));
    models.routes.iter().map(|entry| entry.name.to_string()).chain(of_providers)
}

fn model_presence(models: &Models, name: &str) -> Presence {
    let listed = [name.to_owned()];
    let found = models.find(name);
    let is_named = found.is_some_and(|entry| *entry.name == *name)
        || name.ends_with('*') && models.routes.iter().any(|entry| covers(&listed, &entry.name));
    if is_named || written(models).any(|model| model.is_behind(name)) {
        return Presence::Present;
    }

    let is_in_catalog = |model: Resolved<'_>| model.target.describe(&model.sent, None).1.input_max.is_some();
    // Callers may leave the prefix out of a name that the catalog has at only one provider.
    let wildcards = models.routes.iter().filter_map(|entry| entry.prefix()).filter(|prefix| prefix.ends_with('/'));
    let mut spellings = [name.to_owned()].into_iter().chain(wildcards.map(|prefix| [prefix, name].concat()));
    match spellings.any(|spelling| models.resolve(&spelling).any(is_in_catalog)) {
        true => Presence::Present,
        false if found.is_some() => Presence::Unconfirmed,
        // It also stands for the models that begin so at a provider.
        false if name.ends_with('*') && !name.contains('/') && models.routes.iter().any(|it| it.prefix().is_some()) => {
            Presence::Unconfirmed
        }
        false => Presence::Missing,
    }
}

fn tool_presence(server: &Server, name: &str) -> Presence {
    let start = name.strip_suffix('*');
    if start.is_some_and(|start| server.prefix.starts_with(start)) {
        return Presence::Present;
    }
    let Some(own_name) = name.strip_prefix(&*server.prefix) else { return Presence::Missing };
    if start.is_none() && !server.serves(own_name) {
        return Presence::Missing;
    }

    let listed = [name.to_owned()];
    match server.listed_tools.names() {
        Some(all) if all.iter().any(|tool| covers(&listed, tool)) => Presence::Present,
        Some(_) => Presence::Missing,
        None => Presence::Unconfirmed,
    }
}
