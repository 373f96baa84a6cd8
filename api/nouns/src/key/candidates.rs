//! The Services that a key could be for, and which of them have its models.

use octelium_api::{
    Object,
    core::{Service, service::Spec},
    llm::{self, catalog},
    long_form, mcp, name,
    suggest::did_you_mean,
    team::{self, Team},
};

use crate::serves_models;

/// A Service that a key could be for.
#[derive(Debug)]
pub struct Candidate {
    /// Its full name.
    pub name: String,
    /// As it is written. A team's owners can't read the Services that are shared with them.
    pub spec: Option<Box<Spec>>,
    /// Whether it has MCP tools, or may have them.
    pub has_tools: bool,
    /// The names that it serves, which may end with `*`.
    served: Vec<String>,
    /// The models of the team's share; empty for all.
    shared: Vec<String>,
}

/// Several Services serve these models equally well.
#[derive(Debug)]
pub struct Ambiguity {
    /// The models, as they were asked for.
    pub models: Vec<String>,
    /// The full names of the Services.
    pub services: Vec<String>,
}

impl Candidate {
    /// A Service that the author may read.
    pub fn of(object: &Object) -> Self {
        let spec = Service::try_from(object.clone()).ok().and_then(|service| service.spec).unwrap_or_default();
        let long = long_form::expanded(&spec);
        let models = llm::written_blocks(&long).flat_map(|(_, block)| &block.models);
        let mut served: Vec<_> = models.map(|model| model.name.clone()).collect();
        // Without `models`, its upstream gets every name.
        if served.is_empty() && serves_models(object) {
            served.push("*".to_owned());
        }
        let has_tools = mcp::is_served(&spec);
        Self { name: object.name().to_owned(), spec: Some(Box::new(spec)), served, shared: Vec::new(), has_tools }
    }

    /// A team's own Services among those that the author may read, and all that are shared with it.
    pub fn of_team(namespace: &Object, readable: &[Object]) -> Vec<Self> {
        let own = readable.iter().filter(|service| name::suffix(service.name()) == Some(namespace.name()));
        let mut all: Vec<_> = own.map(Self::of).collect();
        for share in Team::of(namespace).into_iter().flat_map(|team| &team.spec.shared_services) {
            let name = name::canonical_service(&share.name);
            let shared = share.models.clone();
            all.push(match readable.iter().find(|service| service.name() == name) {
                Some(service) => Self { shared, ..Self::of(service) },
                None if shared.is_empty() && share.tools.is_empty() && share.operations.is_empty() => {
                    Self { name, spec: None, served: vec!["*".to_owned()], shared, has_tools: true }
                }
                None => Self { name, spec: None, served: shared.clone(), shared, has_tools: !share.tools.is_empty() },
            });
        }
        all
    }

    /// The names that a key can ask it for, which may end with `*`.
    pub fn models(&self) -> &[String] {
        if self.shared.is_empty() { &self.served } else { &self.shared }
    }

    /// The name under which it serves a model: the same, else the longest wildcard, else one that a wildcard `model` covers.
    pub fn entry(&self, model: &str) -> Option<&str> {
        let served = || self.served.iter().map(String::as_str);
        let covering = served().filter(|name| catalog::matches(name, model));
        let best = covering.max_by_key(|name| (*name == model, name.len()));
        best.or_else(|| served().find(|name| catalog::matches(model, name)))
            .filter(|_| team::covers(&self.shared, model))
    }

    /// The end of a message that names a similar model, or an empty text.
    pub fn hint(all: &[Self], model: &str) -> String {
        let names = all.iter().flat_map(|it| it.served.iter().filter(move |name| team::covers(&it.shared, name)));
        did_you_mean(model, names.map(String::as_str).filter(|name| !name.ends_with('*')))
    }

    /// The one that has all of the models, or else the one of each. A model that none has is left out.
    ///
    /// # Errors
    /// If the author has to choose.
    pub fn for_models<'c>(all: &'c [Self], models: &[String]) -> Result<Vec<&'c Self>, Ambiguity> {
        if let Some(only) = Self::only_with(all, models)? {
            return Ok(vec![only]);
        }
        models.chunks(1).filter_map(|model| Self::only_with(all, model).transpose()).collect()
    }

    /// An exact name counts for more than a wildcard.
    fn only_with<'c>(all: &'c [Self], models: &[String]) -> Result<Option<&'c Self>, Ambiguity> {
        let mut fitting: Vec<_> =
            all.iter().filter(|it| models.iter().all(|model| it.entry(model).is_some())).collect();
        let is_exact = |it: &&Self| models.iter().all(|model| it.served.contains(model));
        if fitting.iter().any(is_exact) {
            fitting.retain(is_exact);
        }

        match fitting[..] {
            _ if models.is_empty() => Ok(None),
            [] => Ok(None),
            [only] => Ok(Some(only)),
            _ => {
                Err(Ambiguity { models: models.to_vec(), services: fitting.iter().map(|it| it.name.clone()).collect() })
            }
        }
    }
}
