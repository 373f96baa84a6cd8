//! Finds the names in a resource's selectors that select nothing, and the [`literals`] in its expressions that don't bind what they
//! seem to. A change, `check` and events all ask here.

mod literals;

use std::{cell::RefCell, collections::HashMap, rc::Rc};

use octelium_actors::router::{
    Route, Routes,
    inventory::{Inventory, Presence},
};
use octelium_api::{
    Kind, Object,
    conditions::{self, Part, Test},
    llm, mcp, name, openapi,
    selector::{List, Selects},
    suggest,
    team::Team,
};

/// The most that is reported of one resource.
const FINDINGS_MAX: usize = 100;
/// From how many Services a name is suggested.
const SUGGESTING_MAX: usize = 20;

/// A name that needs a second look.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    pub fault: Fault,
    /// The field that has the name.
    pub path: String,
    /// What is wrong, and what to write.
    pub message: String,
}

/// What is wrong with a name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fault {
    /// A selector lists it, and nothing has it.
    Missing(List, String),
    /// A selector lists it, and only a provider or a server could tell whether it exists.
    Unconfirmed,
    /// An expression has it, and no request does.
    NeverMatches,
    /// An expression has it, and not the other names of the same thing.
    MissesAliases,
}

/// The Services against which names are checked.
pub trait Services<'s> {
    /// The full names of those that [have names](has_names) of their own.
    fn names(&self) -> Vec<String>;

    fn inventory(&mut self, name: &str) -> Option<Inventory<'s>>;
}

/// Where a name is looked for.
#[derive(Clone, PartialEq, Eq, Hash)]
enum Place {
    /// The Service in which it is written.
    Own(String),
    /// Another Service.
    Service(String),
    /// The Services of this team.
    Team(String),
    Cluster,
}

/// Reads the Services of each place only once.
pub struct Search<'s, S> {
    services: S,
    inventories: HashMap<String, Option<Rc<Inventory<'s>>>>,
    places: HashMap<Place, Rc<Among<'s>>>,
}

impl<'s, S: Services<'s>> Search<'s, S> {
    pub fn new(services: S) -> Self {
        Self { services, inventories: HashMap::new(), places: HashMap::new() }
    }

    /// All of a resource, which belongs to `team` if there is one. Unless `with_literals`, only those of its selectors.
    pub fn findings(&mut self, object: &Object, team: Option<Team<'_>>, with_literals: bool) -> Vec<Finding> {
        let is_wanted = |part: &Part<'_>| match part.test {
            Test::Selector(_) => true,
            Test::Expression(text) => with_literals && literals::may_have_any(text),
        };
        let mut found = Vec::new();
        for part in conditions::of(object).into_iter().filter(is_wanted) {
            let place = match (object.kind(), part.shared_service, team) {
                (Kind::Service, ..) => Place::Own(object.name().to_owned()),
                (_, Some(shared), _) => Place::Service(name::canonical_service(shared)),
                (Kind::Namespace, ..) | (.., None) => Place::Cluster,
                // Its rules may be about a shared Service, of which it must learn nothing here.
                (.., Some(team)) if !team.spec.shared_services.is_empty() => continue,
                (.., Some(team)) => Place::Team(team.name.to_owned()),
            };
            found.extend(self.among(place).into_iter().flat_map(|among| among.check(&part)));
            if found.len() >= FINDINGS_MAX {
                break;
            }
        }
        found
    }

    /// The expressions of a Policy that miss another name at this Service.
    pub fn missed_at(&mut self, policy: &Object, service: &str) -> Vec<Finding> {
        let mut parts = conditions::of(policy);
        parts.retain(|part| matches!(part.test, Test::Expression(text) if literals::may_have_any(text)));
        let Some(among) = parts.first().and_then(|_| self.among(Place::Own(service.to_owned()))) else {
            return Vec::new();
        };
        parts.iter().flat_map(|part| among.check(part)).filter(|it| it.fault == Fault::MissesAliases).collect()
    }

    /// `None` for a Service that is missing, which has a warning of its own.
    fn among(&mut self, place: Place) -> Option<Rc<Among<'s>>> {
        if let Some(known) = self.places.get(&place) {
            return Some(known.clone());
        }
        let (inventories, lacks) = match &place {
            Place::Own(name) => (vec![self.inventory(name)?], "the Service has no".to_owned()),
            Place::Service(name) => (vec![self.inventory(name)?], format!("Service `{name}` has no")),
            Place::Team(_) | Place::Cluster => {
                let mut names = self.services.names();
                names.retain(|name| !matches!(&place, Place::Team(team) if name::suffix(name) != Some(team)));
                (names.iter().filter_map(|name| self.inventory(name)).collect(), "no Service has the".to_owned())
            }
        };
        let among =
            Rc::new(Among { inventories, lacks, is_own: matches!(place, Place::Own(_)), known: RefCell::default() });
        self.places.insert(place, among.clone());
        Some(among)
    }

    fn inventory(&mut self, name: &str) -> Option<Rc<Inventory<'s>>> {
        let Self { services, inventories, .. } = self;
        inventories.entry(name.to_owned()).or_insert_with(|| services.inventory(name).map(Rc::new)).clone()
    }
}

/// The Services of which one must have a name.
struct Among<'s> {
    inventories: Vec<Rc<Inventory<'s>>>,
    /// Begins the sentence that none has, such as `the Service has no`.
    lacks: String,
    /// Whether it is one Service, whose own rule has the name.
    is_own: bool,
    /// Thousands of keys may have the same rule.
    known: RefCell<HashMap<(List, String), Presence>>,
}

/// Whether a Service has models, tools, operations or hosts.
pub fn has_names(service: &Object) -> bool {
    super::rules::service_spec(service).is_some_and(|spec| {
        llm::is_served(spec) || mcp::is_served(spec) || openapi::block(spec).is_some() || !spec.egress.is_empty()
    })
}

impl Among<'_> {
    fn check(&self, part: &Part<'_>) -> Vec<Finding> {
        match &part.test {
            Test::Expression(text) => literals::check(self, part, text),
            Test::Selector(selector) => {
                let lists =
                    selector.lists().filter(|(list, _)| self.is_own || !matches!(list, List::Paths | List::Methods));
                let names = lists.flat_map(|(list, names)| names.iter().map(move |name| (list, name)));
                names.filter_map(|(list, name)| self.check_name(part, list, name)).collect()
            }
        }
    }

    fn check_name(&self, part: &Part<'_>, list: List, name: &str) -> Option<Finding> {
        let (fault, message) = match (self.presence(list, name), list) {
            (Presence::Missing, _) => (Fault::Missing(list, name.to_owned()), self.lack(list, name)),
            // A share that names too little admits too little, which its team notices.
            (Presence::Unconfirmed, _) if part.shared_service.is_some() => return None,
            (Presence::Unconfirmed, List::Models) => {
                let hint = self.did_you_mean(list, name);
                (Fault::Unconfirmed, format!("only its provider knows whether there is a model `{name}`{hint}"))
            }
            (Presence::Unconfirmed, List::Tools) => {
                let message =
                    format!("only its server knows whether there is a tool `{name}`; `octeliumctl check` asks it");
                (Fault::Unconfirmed, message)
            }
            (Presence::Unconfirmed | Presence::Present, _) => return None,
        };
        Some(Finding { fault, path: format!("{}.{}", part.path, list.field()), message })
    }

    fn presence(&self, list: List, name: &str) -> Presence {
        let best = || self.inventories.iter().map(|it| it.presence(list, name)).max().unwrap_or(Presence::Missing);
        *self.known.borrow_mut().entry((list, name.to_owned())).or_insert_with(best)
    }

    /// Says that nothing has this name, and what may have been meant.
    fn lack(&self, list: List, name: &str) -> String {
        let prefixes = self.inventories.iter().flat_map(|it| it.servers()).map(|server| &*server.prefix);
        let prefixes: Vec<_> = prefixes.filter(|_| self.is_own).collect();
        let hint = match (self.did_you_mean(list, name), list) {
            (hint, _) if !hint.is_empty() => hint,
            (_, List::Tools) if !prefixes.is_empty() && !prefixes.iter().any(|prefix| name.starts_with(prefix)) => {
                format!("; the names of its tools begin with `{}`", prefixes.join("` or `"))
            }
            (_, List::Models) if !name.contains('/') => "; write a provider's own model as PROVIDER/MODEL".to_owned(),
            (_, List::Hosts) => "; `hosts` are those of `egress`".to_owned(),
            (none, _) => none,
        };
        format!("{} {} `{name}`{hint}", self.lacks, list.noun())
    }

    fn did_you_mean(&self, list: List, name: &str) -> String {
        let known: Vec<_> = self.inventories.iter().take(SUGGESTING_MAX).flat_map(|it| it.names(list)).collect();
        suggest::did_you_mean(name, known.iter().map(String::as_str))
    }
}

/// The Services that this node serves, with what it has seen of their tools.
pub struct Served<'s>(HashMap<&'s str, &'s Route>);

impl<'s> Served<'s> {
    pub fn new(routes: &'s Routes, is_shown: &dyn Fn(&Object) -> bool) -> Self {
        let shown = routes.all().filter(|route| is_shown(&route.service.stored().object));
        Self(shown.map(|route| (route.reference.name.as_str(), &**route)).collect())
    }
}

impl<'s> Services<'s> for Served<'s> {
    fn names(&self) -> Vec<String> {
        let with_names = self.0.iter().filter(|(_, route)| has_names(&route.service.stored().object));
        with_names.map(|(name, _)| (*name).to_owned()).collect()
    }

    fn inventory(&mut self, name: &str) -> Option<Inventory<'s>> {
        Inventory::of_route(self.0.get(name)?)
    }
}
