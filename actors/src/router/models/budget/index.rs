//! Finds the Budgets of a request without looking at those of other callers.

use std::sync::Arc;

use imbl::OrdMap;
use octelium_api::{Kind, budget::Subject};
use octelium_consensus::State;
use octelium_policy::compile_each;
use smallvec::SmallVec;

use super::{CompiledBudget, Spender};
use crate::{
    router::{Route, metering::Filter},
    sessions::SessionEntry,
};

/// Each list is ordered by name, so that all nodes name the same Budget in a refusal.
type Lists = OrdMap<Arc<str>, SmallVec<Arc<CompiledBudget>, 1>>;

/// Which limits of a Budget are meant. A Group's Budget is always selected in two portions, because a team replaces only one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Portion {
    /// All of them.
    Whole,
    /// `perUser` with its exceptions, and `perEndUser`.
    Caps,
    /// `total`.
    Total,
}

/// Limits of a Budget that count a request.
#[derive(Clone, Copy)]
pub struct Selected<'a> {
    /// The Budget that has them.
    pub budget: &'a Arc<CompiledBudget>,
    /// Which of its limits they are.
    pub portion: Portion,
}

impl PartialEq for Selected<'_> {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(self.budget, other.budget) && self.portion == other.portion
    }
}

/// What a metered request can be charged for.
#[derive(Clone, Copy)]
pub struct Charges<'a> {
    /// Whether it costs money. Otherwise only Budgets in requests count it.
    pub is_priced: bool,
    /// The name that it asks for, if it is a call to a model.
    pub model: Option<&'a str>,
}

/// A request, as the Budgets of one unit see it.
#[derive(Clone, Copy)]
struct Query<'a> {
    counts_requests: bool,
    covers_model: &'a dyn Fn(&CompiledBudget) -> bool,
    may_be_lent: bool,
    /// Whether it comes from outside the team whose API it calls.
    is_teams_customer: bool,
}

/// All Budgets. A clone shares its memory.
#[derive(Clone, Default)]
pub struct Index {
    by_name: OrdMap<Arc<str>, Arc<CompiledBudget>>,
    by_key: Lists,
    by_user: Lists,
    by_group: Lists,
    by_team: Lists,
    /// Those for everyone. The empty name has the ones for all Services.
    by_service: Lists,
    /// How often each name of a model is listed.
    models: OrdMap<String, usize>,
    /// How often each Service is listed.
    services: OrdMap<String, usize>,
    /// How many Budgets count requests, and how many of those count them at every Service.
    of_requests: usize,
    of_all_requests: usize,
    /// The log index at which an administrator last changed or deleted the total of a Group or team. Another's total may count in its place.
    total_replaced_at: u64,
    /// The Services whose requests they may have metered.
    pub(crate) metered: Filter,
}

impl Index {
    /// Those of a state, compiled on all cores.
    pub(crate) fn of(state: &State) -> Self {
        let rows: Vec<_> = state.rows(Kind::Budget).collect();
        let budgets = compile_each(&rows, |row| {
            CompiledBudget::of(row.clone(), &row.read().object, state.index(), None).map(Arc::new)
        });

        let mut index = Self { total_replaced_at: state.index(), ..Self::default() };
        budgets.into_iter().flatten().for_each(|budget| index.add(budget));
        index
    }

    /// Whether one is a clone of the other.
    pub fn is_same(&self, other: &Self) -> bool {
        self.by_name.ptr_eq(&other.by_name) || self.by_name.is_empty() && other.by_name.is_empty()
    }

    /// Whether routes at this log index may lack a limit that these have for the caller's requests to a Service.
    pub fn has_newer(&self, index: u64, session: &SessionEntry, route: &Route) -> bool {
        let service = route.reference.name.as_str();
        let is_newer = |lists: &Lists, name: &str| {
            lists.get(name).into_iter().flatten().any(|it| it.revision > index && it.covers_service(service))
        };
        let key = session.status().and_then(|status| status.credential_ref.as_ref());
        let mut teams = session.principal.teams().map(|team| team.name).chain(route.team());

        self.total_replaced_at > index
            || key.is_some_and(|key| is_newer(&self.by_key, &key.name))
            || is_newer(&self.by_user, &session.principal.user().name)
            || session.user.group_names().any(|group| is_newer(&self.by_group, group))
            || teams.any(|team| is_newer(&self.by_team, team))
            || [service, ""].iter().any(|name| is_newer(&self.by_service, name))
    }

    /// The Budget with this name.
    pub fn get(&self, name: &str) -> Option<&Arc<CompiledBudget>> {
        self.by_name.get(name)
    }

    /// All Budgets, by name.
    pub fn all(&self) -> impl Iterator<Item = &Arc<CompiledBudget>> {
        self.by_name.values()
    }

    /// Those for one subject. One for everyone comes once for each of its Services.
    pub fn of_subject(&self, subject: Subject<'_>) -> Vec<&Arc<CompiledBudget>> {
        let list = match subject {
            Subject::Key(name) => self.by_key.get(name),
            Subject::User(name) => self.by_user.get(name),
            Subject::Group(name) => self.by_group.get(name),
            Subject::Team(name) => self.by_team.get(name),
            Subject::Everyone => return self.by_service.values().flatten().collect(),
        };
        list.into_iter().flatten().collect()
    }

    /// The names in all Budgets' `models`.
    pub fn listed_models(&self) -> impl Iterator<Item = &str> {
        self.models.keys().map(String::as_str)
    }

    /// Whether a Budget has the Service with this full name in its `services`.
    pub fn lists_service(&self, service: &str) -> bool {
        self.services.contains_key(service)
    }

    /// Whether a Budget may count requests to the Service with this full name that have no price and call no model.
    pub fn may_count_requests_at(&self, service: &str) -> bool {
        self.of_all_requests > 0 || self.lists_service(service)
    }

    /// The Budgets in dollars of [`Self::select_metered`] for a call to a model.
    pub fn select<'a>(
        &'a self,
        session: Option<&'a SessionEntry>,
        route: &'a Route,
        model: &str,
    ) -> (&'a str, Vec<Selected<'a>>) {
        let (payer, mut found) = self.select_metered(session, route, Charges { is_priced: true, model: Some(model) });
        found.retain(|it| !it.budget.counts_requests);
        (payer, found)
    }

    /// As [`Self::select_for`], where no request has chosen a configuration.
    pub fn select_metered<'a>(
        &'a self,
        session: Option<&'a SessionEntry>,
        route: &'a Route,
        Charges { is_priced, model }: Charges<'_>,
    ) -> (&'a str, Vec<Selected<'a>>) {
        let spender = Spender::of(session, route, model.unwrap_or_default());
        let Some(model) = model else { return self.select_for_api(spender, route, is_priced) };

        let may_be_lent = route.models().filter_map(|models| models.find(model)).any(|it| it.has_lent_target());
        let covers =
            |budget: &CompiledBudget| budget.covers_name(model) || route.resolve(model).any(|it| budget.lists(&it));
        let (payer, mut found) = self.select_for(spender, route, &covers, may_be_lent);
        found.retain(|it| is_priced || it.budget.counts_requests);
        (payer, found)
    }

    /// As [`Self::select_for`], for a request that is no call to a model.
    pub fn select_for_api<'a>(
        &'a self,
        spender: Spender<'a>,
        route: &Route,
        is_priced: bool,
    ) -> (&'a str, Vec<Selected<'a>>) {
        let covers_model = &|budget: &CompiledBudget| !budget.is_only_for_models;
        let own_team = || spender.session?.principal.team_at(route, None).map(|team| team.name);
        let is_teams_customer =
            spender.team.is_some_and(|payer| route.team() == Some(payer.name) && own_team() != route.team());
        let query = Query { counts_requests: true, covers_model, may_be_lent: false, is_teams_customer };
        if is_priced { self.select_units(spender, route, query) } else { self.select_unit(spender, route, query) }
    }

    /// The Group that pays for a request unless a team does, and the Budgets that count it. Those in dollars come first, and
    /// within a unit the narrowest.
    pub fn select_for<'a>(
        &'a self,
        spender: Spender<'a>,
        route: &Route,
        covers_model: &dyn Fn(&CompiledBudget) -> bool,
        may_be_lent: bool,
    ) -> (&'a str, Vec<Selected<'a>>) {
        self.select_units(
            spender,
            route,
            Query { counts_requests: false, covers_model, may_be_lent, is_teams_customer: false },
        )
    }

    fn select_units<'a>(
        &'a self,
        spender: Spender<'a>,
        route: &Route,
        query: Query<'_>,
    ) -> (&'a str, Vec<Selected<'a>>) {
        let (payer, mut found) = self.select_unit(spender, route, Query { counts_requests: false, ..query });
        // Each unit chooses by itself, or a total in requests would be a way out of one in dollars.
        if self.of_requests > 0 {
            found.extend(self.select_unit(spender, route, Query { counts_requests: true, ..query }).1);
        }
        (payer, found)
    }

    fn select_unit<'a>(
        &'a self,
        Spender { session, team }: Spender<'a>,
        route: &Route,
        Query { counts_requests, covers_model, may_be_lent, is_teams_customer }: Query<'_>,
    ) -> (&'a str, Vec<Selected<'a>>) {
        if self.by_name.is_empty() {
            return (session.map_or("", |session| session.payer(|_| false).group), Vec::new());
        }
        let (service, team) = (route.reference.name.as_str(), team.map(|team| team.name));
        let is_at_team = route.team().is_some();
        let counts = move |budget: &&Arc<CompiledBudget>| {
            let is_paid_by_owner = budget.owner().is_none_or(|owner| Some(owner) == team);
            let trusts_prices = !is_at_team || may_be_lent || !budget.needs_cluster_prices;
            budget.counts_requests == counts_requests
                && is_paid_by_owner
                && trusts_prices
                && budget.covers_service(service)
                && covers_model(budget)
        };
        let covering = |lists: &'a Lists, name: &str| lists.get(name).into_iter().flatten().filter(counts);
        let of_team = || team.into_iter().flat_map(|team| covering(&self.by_team, team));
        let whole = |budget| Selected { budget, portion: Portion::Whole };
        // A team's total is for its own work, which its customers could otherwise stop.
        let has_teams_total = |budget: &CompiledBudget| !is_teams_customer || !budget.services().is_empty();

        let (mut paying_group, mut found) = ("", Vec::new());
        if let Some(session) = session {
            if let Some(key) = session.status().and_then(|status| status.credential_ref.as_ref()) {
                found.extend(covering(&self.by_key, &key.name).map(whole));
            }
            found.extend(covering(&self.by_user, &session.principal.user().name).map(whole));
            let payer = session.payer(|group| covering(&self.by_group, group).any(|it| it.has_enforced_total()));
            // Joining a team that no administrator has limited is no way out of a Group's total.
            let is_team_limited =
                of_team().any(|it| it.has_enforced_total() && it.owner().is_none() && has_teams_total(it));
            let is_replaced = |it: &CompiledBudget| is_team_limited && (!is_at_team || it.services().is_empty());
            for group in session.user.group_names() {
                for budget in covering(&self.by_group, group).filter(|it| !it.has_total || payer.counts_for(group)) {
                    if budget.has_caps {
                        found.push(Selected { budget, portion: Portion::Caps });
                    }
                    if budget.has_total && !is_replaced(budget) {
                        found.push(Selected { budget, portion: Portion::Total });
                    }
                }
            }
            paying_group = payer.group;
        }
        for budget in of_team() {
            let portion = if has_teams_total(budget) { Portion::Whole } else { Portion::Caps };
            found.extend((portion == Portion::Whole || budget.has_caps).then_some(Selected { budget, portion }));
        }
        found.extend(covering(&self.by_service, service).chain(covering(&self.by_service, "")).map(whole));
        (paying_group, found)
    }

    /// Takes in the Budgets that differ between the two states. Of two with one name, the deleted one is older, so it comes first.
    pub fn follow(&mut self, old: &State, new: &State) {
        for [before, after] in old.changed_rows(new, Kind::Budget) {
            let Some(stored) = after.as_ref().or(before.as_ref()).map(|row| row.read()) else { continue };
            let earlier = before.and_then(|_| self.by_name.remove(stored.object.name()));
            if let Some(earlier) = &earlier {
                self.set_listed(earlier, false);
                let is_shared = matches!(earlier.subject(), Subject::Group(_) | Subject::Team(_));
                if is_shared && earlier.has_enforced_total() && earlier.owner().is_none() {
                    self.total_replaced_at = new.index();
                }
            }

            let budget = after.and_then(|row| CompiledBudget::of(row, &stored.object, new.index(), earlier.as_deref()));
            if let Some(budget) = budget {
                self.add(Arc::new(budget));
            }
        }
    }

    fn add(&mut self, budget: Arc<CompiledBudget>) {
        self.set_listed(&budget, true);
        self.by_name.insert(budget.name.clone(), budget);
    }

    /// Adds a Budget to the lists that it belongs in, or takes it out.
    fn set_listed(&mut self, budget: &Arc<CompiledBudget>, is_listed: bool) {
        let change = if is_listed { 1 } else { -1 };
        count(&mut self.models, budget.models(), change);

        let before = (self.services.len(), self.of_all_requests > 0);
        count(&mut self.services, budget.services(), change);
        if budget.counts_requests {
            self.of_requests = self.of_requests.saturating_add_signed(change);
            if budget.services().is_empty() && !budget.is_only_for_models {
                self.of_all_requests = self.of_all_requests.saturating_add_signed(change);
            }
        }
        if self.of_all_requests > 0 {
            self.metered = Filter::ALL;
        } else if is_listed {
            self.metered = self.metered.with(budget.services());
        } else if before != (self.services.len(), false) {
            self.metered = Filter::default().with(self.services.keys());
        }

        let own = vec![budget.subject_name.clone()];
        let (lists, names) = match budget.subject() {
            Subject::Key(_) => (&mut self.by_key, own),
            Subject::User(_) => (&mut self.by_user, own),
            Subject::Group(_) => (&mut self.by_group, own),
            Subject::Team(_) => (&mut self.by_team, own),
            Subject::Everyone if budget.services().is_empty() => (&mut self.by_service, own),
            Subject::Everyone => {
                (&mut self.by_service, budget.services().iter().map(|it| it.as_str().into()).collect())
            }
        };
        for name in names {
            let list = lists.entry(name.clone()).or_default();
            match list.binary_search_by(|other| other.name.cmp(&budget.name)) {
                Err(at) if is_listed => list.insert(at, budget.clone()),
                Ok(at) if !is_listed => drop(list.remove(at)),
                _ => {}
            }
            if list.is_empty() {
                lists.remove(&name);
            }
        }
    }
}

fn count(counts: &mut OrdMap<String, usize>, names: &[String], change: isize) {
    for name in names {
        let count = counts.remove(name).unwrap_or(0).saturating_add_signed(change);
        counts.extend((count > 0).then(|| (name.clone(), count)));
    }
}

#[cfg(test)]
mod tests {
    use octelium_api::core::{
        Budget,
        budget::{
            Spec,
            spec::{For, r#for::Type},
        },
    };
    use octelium_consensus::{Command, Expected, Write, state::apply};

    use super::*;

    fn create(uid: &str, key: &str) -> Write {
        let subject = Some(For { r#type: Some(Type::Key(key.into())) });
        let spec = Spec { r#for: subject, total: "2".into(), models: vec![key.into()], ..Spec::default() };
        let mut budget = Budget { spec: Some(spec), ..Budget::default() };
        let metadata = budget.metadata.get_or_insert_default();
        metadata.name = "cap".into();
        metadata.uid = uid.into();
        Write::Put { object: Arc::new(budget.into()), expected: Expected::Absent, sealed: None }
    }

    #[test]
    fn a_budget_replaces_its_namesake_and_is_the_same_after_an_eviction() {
        let delete = Write::Delete { kind: Kind::Budget, uid: "1".into(), expected: Expected::Version(String::new()) };
        let mut index = Index::default();
        let mut state = State::default();
        for writes in [vec![create("1", "old")], vec![delete, create("2", "new")]] {
            let old = state.clone();
            apply(&mut state, old.index() + 1, &Command::new(0, writes));
            index.follow(&old, &state);
        }
        assert_eq!(["old", "new"].map(|key| index.of_subject(Subject::Key(key)).len()), [0, 1]);
        assert!(index.listed_models().eq(["new"]));

        let budget = index.get("cap").unwrap();
        let evicted = budget.cache(0).unwrap().total.clone().unwrap();
        let present = budget.amounts().as_deref().unwrap().total.clone().unwrap();
        assert!(present.is_same(&evicted) && !Arc::ptr_eq(&present, &evicted));
        assert_eq!(budget.outline("total:new", 0).unwrap().limit, present.budget.limit);
    }
}
