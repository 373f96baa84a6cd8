//! Finds the callers that a Service with plans admits, and that none of them covers.
//!
//! It goes by `allow`, anonymous routes and keys' grants. A Group is covered only by a Budget for that very Group, since nothing
//! keeps its members in others. Of the Users, it reads only those that the change bears on, and only so many.

use std::collections::BTreeSet;

use octelium_api::{
    Kind, Object, allow,
    budget::{Subject, counts_requests, has_price},
    core::{
        Credential, User,
        budget::Spec,
        service::{self, spec::Allow},
        user::spec::Type,
    },
    long_form, name, scope,
};
use octelium_consensus::state::Term;

use super::{Change, Gap, View, lists, short};
use crate::change::{
    plan::{Id, Plan, budgets::spec_of, carryover::groups_of},
    rules::service_spec,
};

/// How many Services with plans one change is checked at, and how many Users.
const SERVICES_MAX: usize = 100;
const USERS_MAX: usize = 500;
/// How many callers a warning names.
const NAMED_MAX: usize = 10;

/// Warns once for each Service at which the changes leave further callers without a plan.
pub(super) fn warn(changes: &[Change<'_>], before: &View<'_>, after: &View<'_>, add: &mut dyn FnMut(&Id, String)) {
    let services = metered_services(after.plan, changes);
    let services: Vec<_> = services.iter().filter(|service| has_plans(after, service)).take(SERVICES_MAX).collect();
    if services.is_empty() {
        return;
    }

    let changed = changed_users(changes, after);
    let old_users = people(before, &changed);
    let new_users = people(after, &changed);
    let changes_many = budgets_of(changes).any(|budget| !is_for_one(budget));
    for service in services {
        let own_change = changes.iter().find(|change| change.id.0 == Kind::Service && change.name == service.as_str());
        let is_broad = changes_many || own_change.is_some() || !has_plans(before, service);
        let listed = if is_broad { listed_users(after, service) } else { BTreeSet::new() };

        let old = uncovered(before, service, &old_users, &listed);
        let mut new = uncovered(after, service, &new_users, &listed);
        new.retain(|caller| !old.contains(caller));
        if new.is_empty() {
            continue;
        }

        let is_named =
            |change: &&Change<'_>| change.id.0 == Kind::User && new.contains(&Caller::User(change.name.into()));
        let cause = own_change
            .or_else(|| changes.iter().find(is_named))
            .or_else(|| changes.iter().find(|change| change.id.0 == Kind::Budget))
            .or(changes.first());
        if let Some(cause) = cause {
            add(cause.id, warning(after.plan, service, &new));
        }
    }
}

/// The widest come first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Caller {
    Anonymous,
    LoggedIn,
    ByPolicy,
    Group(String),
    Team(String),
    User(String),
}

fn warning(plan: &Plan, service: &str, callers: &BTreeSet<Caller>) -> String {
    let text = |caller: &Caller| match caller {
        Caller::Anonymous => "anonymous callers".to_owned(),
        Caller::LoggedIn => "everybody who is logged in".to_owned(),
        Caller::ByPolicy => "whoever its Policies allow".to_owned(),
        Caller::Group(name) => format!("Group `{name}`"),
        Caller::Team(name) => format!("team `{name}`"),
        Caller::User(name) => format!("User `{name}`"),
    };
    let mut named = Vec::from_iter(callers.iter().take(NAMED_MAX).map(text)).join(", ");
    if callers.len() > NAMED_MAX {
        named += " and more";
    }

    let sees_all = plan.limited_rights().is_none_or(|rights| rights.may_read(Kind::Budget));
    let plans = if sees_all { "no plan covers" } else { "no plan that you can read covers" };
    format!(
        "Service `{}` admits callers whom {plans}: {named}; create a Budget for them, or put them into a Group that has one",
        short(service)
    )
}

/// The full names of the Services that the changes bear on, and that may have plans.
fn metered_services(plan: &Plan, changes: &[Change<'_>]) -> BTreeSet<String> {
    let count = |kind, term: Term<'_>| plan.state.count_with_term(kind, term);
    let written = changes.iter().filter(|change| change.id.0 == Kind::Service);
    let listed = budgets_of(changes).flat_map(|budget| &budget.services).map(|it| name::canonical_service(it));
    let mut all: BTreeSet<_> = written.map(|change| change.name.to_owned()).chain(listed).collect();

    let bears_on_any = changes.iter().any(|change| matches!(change.id.0, Kind::User | Kind::Credential))
        || budgets_of(changes).any(|budget| budget.services.is_empty());
    if bears_on_any && count(Kind::Budget, Term::InRequests) + count(Kind::Service, Term::Prices) > 0 {
        let is_metered = |service: &&Object| {
            service_spec(service).is_some_and(has_price) || count(Kind::Budget, Term::RequestsAt(service.name())) > 0
        };
        all.extend(plan.list(Kind::Service).filter(is_metered).map(|service| service.name().to_owned()));
    }
    all
}

/// The changed Budgets, both as they were and as they will be.
fn budgets_of<'c>(changes: &'c [Change<'c>]) -> impl Iterator<Item = &'c Spec> {
    changes.iter().flat_map(|change| [change.before, change.after]).flatten().filter_map(spec_of)
}

fn is_for_one(budget: &Spec) -> bool {
    matches!(Subject::of(budget), Subject::User(_) | Subject::Key(_))
}

/// Whether a Budget that lists the Service limits each User, a key, or what its prices add up to.
fn has_plans(view: &View<'_>, name: &str) -> bool {
    let Some(service) = view.find(Kind::Service, name) else { return false };
    let Some(spec) = service_spec(&service) else { return false };
    let has_any = |term: Term<'_>, is_plan: fn(&Spec) -> bool| {
        let budgets = view.budgets(term);
        budgets.iter().filter_map(|it| spec_of(it)).any(|budget| is_plan(budget) && counts_at(budget, name, spec))
    };
    has_any(Term::RequestsAt(name), |budget| !budget.per_user.is_empty() || is_for_one(budget))
        || (has_price(spec) && has_any(Term::Names(Kind::Service, name), |budget| !counts_requests(budget)))
}

fn counts_at(budget: &Spec, name: &str, service: &service::Spec) -> bool {
    !budget.is_shadow && (budget.services.is_empty() || lists(budget, name)) && Gap::of(budget, service).is_none()
}

/// The names of the Users that are changed, or whose keys or Budgets are.
fn changed_users(changes: &[Change<'_>], after: &View<'_>) -> BTreeSet<String> {
    let mut all = BTreeSet::<String>::new();
    for object in changes.iter().flat_map(|change| [change.before, change.after]).flatten() {
        match spec_of(object).map(Subject::of) {
            _ if all.len() >= USERS_MAX => break,
            None if object.kind() == Kind::User => all.extend([object.name().to_owned()]),
            None => all.extend(user_of(object)),
            Some(Subject::User(user)) => all.extend([user.to_owned()]),
            Some(Subject::Key(key)) => all.extend(after.find(Kind::Credential, key).and_then(|key| user_of(&key))),
            Some(Subject::Group(group)) => {
                let members = after.search(Kind::User, Term::Names(Kind::Group, group).text());
                all.extend(members.iter().map(|user| user.name().to_owned()));
            }
            Some(Subject::Team(_) | Subject::Everyone) => {}
        }
    }
    all
}

/// The names of the Users that a Service lists, and of some whose keys have a grant for it.
fn listed_users(view: &View<'_>, name: &str) -> BTreeSet<String> {
    let keys = view.search(Kind::Credential, Term::Names(Kind::Service, name).text());
    let mut all: BTreeSet<_> = keys.iter().filter_map(|key| user_of(key)).collect();

    let service = view.find(Kind::Service, name);
    let fields = service.as_deref().and_then(service_spec).map(allow::fields).unwrap_or_default();
    for user in fields.iter().flat_map(|(_, field)| &field.users).take(USERS_MAX) {
        if name::is_address(user) {
            let found = view.search(Kind::User, Term::Address(user).text());
            all.extend(found.iter().map(|user| user.name().to_owned()));
        } else {
            all.insert(user.clone());
        }
    }
    all
}

fn user_of(credential: &Object) -> Option<String> {
    let Object::Credential(Credential { spec: Some(spec), .. }) = credential else { return None };
    Some(spec.user.clone())
}

/// What admits a User to Services, and whose Budgets limit it.
struct Person {
    name: String,
    email: String,
    groups: Vec<String>,
    /// The names of its Credentials, if it is a program. A person could also log in.
    keys: Vec<String>,
    /// The full names of the Services for which its keys have grants.
    grants: Vec<String>,
}

impl Person {
    fn find(view: &View<'_>, name: &str) -> Option<Self> {
        let object = view.find(Kind::User, name)?;
        let Object::User(User { spec: Some(spec), .. }) = &*object else { return None };
        let mut person = Self {
            name: name.to_owned(),
            email: spec.email.clone(),
            groups: groups_of(&view.plan.state, &object),
            keys: Vec::new(),
            grants: Vec::new(),
        };

        for key in view.search(Kind::Credential, object.uid().to_owned()).iter() {
            let Object::Credential(Credential { spec: Some(credential), .. }) = &**key else { continue };
            person.keys.extend((spec.r#type() == Type::Workload).then(|| key.name().to_owned()));
            person.grants.extend(scope::as_data(credential).grants.iter().map(|it| name::canonical_service(it)));
        }
        Some(person)
    }

    fn is_in(&self, field: &Allow) -> bool {
        let is_listed = |user: &String| *user == self.name || user.eq_ignore_ascii_case(&self.email);
        field.logged_in || field.users.iter().any(is_listed) || field.groups.iter().any(|it| self.groups.contains(it))
    }

    fn is_covered(&self, covers: &dyn Fn(Subject<'_>) -> bool) -> bool {
        self.groups.iter().any(|group| covers(Subject::Group(group)))
            || covers(Subject::User(&self.name))
            || name::suffix(&self.name).is_some_and(|team| covers(Subject::Team(team)))
            || (!self.keys.is_empty() && self.keys.iter().all(|key| covers(Subject::Key(key))))
    }
}

fn people(view: &View<'_>, names: &BTreeSet<String>) -> Vec<Person> {
    names.iter().filter_map(|name| Person::find(view, name)).collect()
}

/// Nobody, if the Service has no plans. Of the Users, it considers only `changed` and `listed`.
fn uncovered(view: &View<'_>, name: &str, changed: &[Person], listed: &BTreeSet<String>) -> BTreeSet<Caller> {
    let mut all = BTreeSet::<Caller>::new();
    let service = view.find(Kind::Service, name).filter(|_| has_plans(view, name));
    let Some(spec) = service.as_deref().and_then(service_spec) else { return all };

    let covers = |subject: Subject<'_>| {
        // A total that all callers share is no plan, unless it was set for this Service's prices.
        let is_plan = |budget: &Spec| {
            subject != Subject::Everyone
                || !budget.per_user.is_empty()
                || (!counts_requests(budget) && lists(budget, name))
        };
        let budgets = view.budgets(Term::BudgetOf(subject));
        budgets.iter().filter_map(|it| spec_of(it)).any(|budget| is_plan(budget) && counts_at(budget, name, spec))
    };
    if covers(Subject::Everyone) {
        return all;
    }

    let fields = allow::fields(spec);
    all.extend(long_form::routes::admits_anonymous(spec).then_some(Caller::Anonymous));
    all.extend((spec.allow.is_none() && !spec.is_anonymous).then_some(Caller::ByPolicy));
    for (_, field) in &fields {
        all.extend(field.logged_in.then_some(Caller::LoggedIn));
        all.extend(field.groups.iter().filter(|it| !covers(Subject::Group(it))).cloned().map(Caller::Group));
        all.extend(field.teams.iter().filter(|it| !covers(Subject::Team(it))).cloned().map(Caller::Team));
    }

    for person in changed.iter().chain(&people(view, listed)) {
        let is_admitted = person.grants.iter().any(|it| it == name) || fields.iter().any(|(_, it)| person.is_in(it));
        let team = name::suffix(&person.name).and_then(|team| view.plan.team(team));
        let may_reach = team.is_none_or(|team| team.owns(name) || team.share(name).is_some());
        if is_admitted && may_reach && !person.is_covered(&covers) {
            all.insert(Caller::User(person.name.clone()));
        }
    }
    all
}
