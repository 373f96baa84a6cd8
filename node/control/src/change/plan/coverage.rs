//! Warns of a Budget that limits nothing at a Service, and of callers whom a Service's plans leave out.
//!
//! Both are found before and after the change, and only what is new is named. A [`View`] has only what the author may read.

mod callers;

use std::{
    cell::{OnceCell, RefCell},
    collections::HashMap,
    rc::Rc,
};

use octelium_api::{
    Kind, Object,
    budget::{Subject, counts_requests, has_price, is_only_for_models},
    control::revision::Source,
    core::{budget::Spec, service},
    llm, name, scope,
};
use octelium_consensus::state::{Term, terms_of};

use super::{Id, Plan, Step, Warnings, budgets::spec_of, key, search::Version, traps::Moment};
use crate::change::rules::service_spec;

/// A search reads so many stored resources, the oldest first. A Service may be named by a Budget for each key.
const READ_MAX: usize = 64;

/// A resource that is written or deleted.
struct Change<'p> {
    id: &'p Id,
    name: &'p str,
    before: Option<&'p Object>,
    after: Option<&'p Object>,
}

/// Why a Budget counts nothing at a Service that has no models.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Gap {
    NoPrice,
    OnlyModels,
}

impl Gap {
    fn of(budget: &Spec, service: &service::Spec) -> Option<Self> {
        if llm::is_served(service) {
            return None;
        }
        if is_only_for_models(budget) {
            return Some(Self::OnlyModels);
        }
        (!counts_requests(budget) && !has_price(service)).then_some(Self::NoPrice)
    }

    fn warning(self, budget: &Object, service: &str) -> String {
        let name = budget.name();
        let service = short(service);
        let flag = if spec_of(budget).is_some_and(|spec| spec.total.is_empty()) { "per-user" } else { "total" };
        let reason = match self {
            Self::NoPrice => format!(
                "which has no models and no price; count requests with `octeliumctl set budget {name} --{flag} \
                 1000requests/month`, or set a price with `octeliumctl set service {service} --price 0.001`"
            ),
            Self::OnlyModels => "because with `models` or `perEndUser` it counts only calls to models".to_owned(),
        };
        format!("Budget `{name}` limits nothing at Service `{service}`, {reason}")
    }
}

/// A kind, and the text of a term or the uid of an owner.
type Search = (Kind, String);

/// The resources at one moment.
struct View<'p> {
    plan: &'p Plan,
    moment: Moment,
    /// The Budgets and Credentials that the plan puts, which no index has yet.
    planned: OnceCell<HashMap<Search, Vec<&'p Object>>>,
    found: RefCell<HashMap<Search, Rc<[Version<'p>]>>>,
}

impl<'p> View<'p> {
    fn new(plan: &'p Plan, moment: Moment) -> Self {
        Self { plan, moment, planned: OnceCell::new(), found: RefCell::default() }
    }

    fn find(&self, kind: Kind, name: &str) -> Option<Version<'p>> {
        let found = match self.moment {
            Moment::Before => Version::Stored(self.plan.state.row_by_name(kind, name)?.read()),
            Moment::After => self.plan.read(kind, name)?,
        };
        self.plan.may_show(&found).then_some(found)
    }

    /// Some of the Budgets with this term.
    fn budgets(&self, term: Term<'_>) -> Rc<[Version<'p>]> {
        self.search(Kind::Budget, term.text())
    }

    /// Some of the resources with the term that has this text, or with the owner that has this uid.
    fn search(&self, kind: Kind, text: String) -> Rc<[Version<'p>]> {
        let search = (kind, text);
        if let Some(found) = self.found.borrow().get(&search) {
            return found.clone();
        }

        let rows = self.plan.state.rows_owned_by(kind, &search.1).take(READ_MAX);
        let mut all: Vec<Version<'p>> = rows.map(|row| Version::Stored(row.read())).collect();
        if matches!(self.moment, Moment::After) {
            all.retain(|stored| !self.plan.steps.contains_key(&(kind, stored.uid().to_owned())));
            let planned = self.planned.get_or_init(|| index(self.plan)).get(&search);
            all.extend(planned.into_iter().flatten().copied().take(READ_MAX).map(Version::Planned));
        }
        all.retain(|object| self.plan.may_show(object));

        let all: Rc<[Version<'p>]> = all.into();
        self.found.borrow_mut().insert(search, all.clone());
        all
    }

    /// That of a Budget at the Service with this full name, if it lists that.
    fn gap(&self, budget: &str, service_name: &str) -> Option<Gap> {
        let service = self.find(Kind::Service, service_name)?;
        let service = service_spec(&service).filter(|spec| !llm::is_served(spec))?;
        let budget = self.find(Kind::Budget, budget)?;
        Gap::of(spec_of(&budget).filter(|spec| lists(spec, service_name))?, service)
    }

    /// The warning for a Budget that lists no Services, if its key reaches only those at which it counts nothing.
    fn gap_of_key(&self, budget: &Object) -> Option<String> {
        let spec = spec_of(budget).filter(|spec| spec.services.is_empty())?;
        let Subject::Key(key_name) = Subject::of(spec) else { return None };
        let credential = self.find(Kind::Credential, key_name)?;
        let credential = scope::as_data(key::spec(&credential)?);

        let mut warning = None;
        for listed in &credential.scope.as_ref()?.services {
            let service = self.find(Kind::Service, &name::canonical_service(listed))?;
            let gap = Gap::of(spec, service_spec(&service)?)?;
            warning.get_or_insert_with(|| gap.warning(budget, service.name()));
        }
        warning
    }
}

fn index(plan: &Plan) -> HashMap<Search, Vec<&Object>> {
    let mut all = HashMap::<Search, Vec<&Object>>::new();
    for id in plan.order.iter().filter(|(kind, _)| matches!(kind, Kind::Budget | Kind::Credential)) {
        let Some(Step::Put(put)) = plan.steps.get(id) else { continue };
        for text in terms_of(&put.object).into_iter().chain(put.object.owners().map(str::to_owned)) {
            all.entry((id.0, text)).or_default().push(&put.object);
        }
    }
    all
}

impl Plan {
    pub(super) fn warn_of_coverage(&self, warnings: &mut Warnings) {
        // Nobody reads the warnings of a directory, a log-in or the controller of routes.
        let is_unread =
            self.actor.writes_routes || matches!(self.revision.source(), Source::Scim | Source::SelfService);
        if is_unread || self.is_restore {
            return;
        }

        let changes: Vec<_> = self.order.iter().filter_map(|id| self.change_of_coverage(id)).collect();
        let before = View::new(self, Moment::Before);
        let after = View::new(self, Moment::After);
        let mut warn = |id: &Id, warning: String| warnings.entry(id.clone()).or_default().push(warning);
        for change in &changes {
            new_gaps(change, &before, &after).into_iter().for_each(|warning| warn(change.id, warning));
        }
        callers::warn(&changes, &before, &after, &mut warn);
    }

    fn change_of_coverage<'p>(&'p self, id: &'p Id) -> Option<Change<'p>> {
        if !matches!(id.0, Kind::Service | Kind::Budget | Kind::User | Kind::Credential) {
            return None;
        }
        match self.steps.get(id)? {
            Step::Put(put) if put.by_hand && put.is_change() => {
                Some(Change { id, name: put.object.name(), before: put.old(), after: Some(&put.object) })
            }
            Step::Put(_) => None,
            Step::Delete(delete) => {
                let object = &delete.before.object;
                Some(Change { id, name: object.name(), before: Some(object), after: None })
            }
        }
    }
}

/// If both a Budget and its Service change, the Budget gets the warning.
fn new_gaps(change: &Change<'_>, before: &View<'_>, after: &View<'_>) -> Vec<String> {
    let warning = |budget: &Object, service: &str| {
        let gap = after.gap(budget.name(), service)?;
        (before.gap(budget.name(), service) != Some(gap)).then(|| gap.warning(budget, service))
    };
    let is_changed = |budget: &Object| {
        let step = after.plan.steps.get(&(Kind::Budget, budget.uid().to_owned()));
        matches!(step, Some(Step::Put(put)) if put.is_change())
    };
    let Some(object) = change.after else { return Vec::new() };

    if let Some(spec) = spec_of(object) {
        let listed = spec.services.iter().filter_map(|service| warning(object, &name::canonical_service(service)));
        let of_key = if change.before.is_none() { after.gap_of_key(object) } else { None };
        return listed.chain(of_key).collect();
    }
    if service_spec(object).is_none_or(llm::is_served) {
        return Vec::new();
    }
    let budgets = after.budgets(Term::Names(Kind::Service, change.name));
    budgets.iter().filter(|budget| !is_changed(budget)).filter_map(|budget| warning(budget, change.name)).collect()
}

/// Whether `services` has the one with this full name.
fn lists(budget: &Spec, service: &str) -> bool {
    budget.services.iter().any(|listed| name::split_service(listed) == name::split_service(service))
}

/// A Service's name as people type it.
fn short(service: &str) -> &str {
    service.strip_suffix(".default").unwrap_or(service)
}
