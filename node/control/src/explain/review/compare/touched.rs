//! The Services, Users and keys whose access a change can bear on. In doubt, one is touched.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
    time::Instant,
};

use octelium_actors::{
    access::ROOT,
    login,
    reach::{self, Late},
    sessions::{Maker, Standing, credential::state_of},
};
use octelium_api::{
    Kind, Object,
    core::{ClusterConfig, Credential, cluster_config::spec::Authorization},
    name,
    team::Team,
};
use octelium_consensus::{
    Change, State,
    state::{Row, Term},
};
use octelium_policy::{Origin, Policy};

use crate::explain::review::{
    Compiled,
    ways::{self, Relevance},
};

pub fn bears_on_access(kind: Kind) -> bool {
    Relevance::of(kind) != Relevance::None
}

/// All by name, but for `owners`.
#[derive(Default)]
pub struct Touched {
    pub services: HashSet<String>,
    /// Those of them whose Policies, Namespace or cluster change.
    pub inheriting: HashSet<String>,
    pub users: HashSet<String>,
    /// The uids of those Users who have changed themselves, or whose ways in have.
    pub owners: HashSet<String>,
    /// With the models of their scopes before and after.
    pub keys: HashMap<String, Vec<String>>,
    pub groups: HashSet<String>,
    pub has_teams: bool,
    /// Whether Users can get other Groups or teams, or other meanings of their policies.
    pub has_memberships: bool,
    /// Whether what IdentityProviders can hand out may differ at any Service.
    pub has_newcomers: bool,
}

/// The changed resources that others depend on.
#[derive(Default)]
struct Causes<'s> {
    policies: HashSet<&'s str>,
    /// Also those that a changed team lists.
    groups: HashSet<&'s str>,
    namespaces: HashSet<&'s str>,
    /// The uids of Users with another standing.
    makers: HashSet<&'s str>,
    has_providers: bool,
    has_edition: bool,
    has_authorization: bool,
}

impl Touched {
    /// `present` has what is the same in both states.
    pub fn between(states: [&State; 2], present: &Compiled, deadline: Instant) -> Result<Self, Late> {
        let [before, after] = states;
        let mut touched = Self::default();
        let mut causes = Causes {
            has_edition: login::edition(before) != login::edition(after),
            has_authorization: authorization(before) != authorization(after),
            ..Causes::default()
        };
        for change in before.changes(after) {
            let versions = match change {
                Change::Created(one) | Change::Deleted(one) => vec![one],
                Change::Updated { old, new } => vec![old, new],
                _ => continue,
            };
            versions.into_iter().for_each(|stored| touched.add(states, &stored.object, &mut causes));
        }

        let has_all = causes.has_edition || causes.has_authorization;
        if has_all || !causes.namespaces.is_empty() || !causes.policies.is_empty() {
            let routes = present.services().filter(|route| {
                has_all || causes.namespaces.contains(&*route.namespace.name) || causes.are_among(&route.policies)
            });
            touched.inheriting = routes.map(|route| route.reference.name.clone()).collect();
            touched.services.extend(touched.inheriting.iter().cloned());
        }

        touched.groups = causes.groups.iter().map(|group| (*group).to_owned()).collect();
        touched.has_memberships = causes.has_edition || causes.has_providers || touched.has_teams;
        touched.has_newcomers |= touched.has_memberships || !(causes.policies.is_empty() && causes.groups.is_empty());

        for user in causes.users(after).iter().map(Row::read) {
            reach::check(deadline)?;
            touched.users.insert(user.object.name().to_owned());
            touched.owners.extend(causes.has_edition.then(|| user.object.uid().to_owned()));
        }
        for way in Relevance::Way.kinds().flat_map(|kind| causes.ways(states, kind)).map(|row| row.read()) {
            reach::check(deadline)?;
            let after = &after.clone();
            if causes.touch_way(after, &way.object) {
                touched.add_way([before, after], &way.object);
            }
        }
        Ok(touched)
    }

    fn add<'s>(&mut self, states: [&State; 2], object: &'s Object, causes: &mut Causes<'s>) {
        match object.kind() {
            Kind::Service => _ = self.services.insert(object.name().to_owned()),
            Kind::Policy => _ = causes.policies.insert(object.name()),
            Kind::Group => _ = causes.groups.insert(object.name()),
            Kind::IdentityProvider => causes.has_providers = true,
            Kind::Namespace => {
                causes.namespaces.insert(object.name());
                let Some(team) = Team::of(object) else { return };
                self.has_teams = true;
                causes.groups.extend(team.groups().map(String::as_str));
                self.users.extend(team.users().cloned());
                let own = states[1].rows_with_term(Kind::User, Term::Namespace(team.name));
                own.for_each(|user| self.add_owner(&user.read().object));
            }
            Kind::User => {
                self.add_owner(object);
                self.has_newcomers |= ways::has_policies(object);
                let [old, new] = states.map(|state| Standing::of(state, object.uid()));
                causes.makers.extend((old != new && old != Standing::Deleted).then(|| object.uid()));
            }
            kind if Relevance::of(kind) == Relevance::Way => self.add_way(states, object),
            // `between` compares its settings.
            Kind::ClusterConfig => {}
            kind => debug_assert!(!bears_on_access(kind), "say here whom a changed {kind} touches"),
        }
    }

    fn add_owner(&mut self, user: &Object) {
        self.users.insert(user.name().to_owned());
        self.owners.insert(user.uid().to_owned());
    }

    fn add_way(&mut self, states: [&State; 2], way: &Object) {
        // A deleted User is touched anyway.
        if let Some(user) = way.owners().find_map(|uid| states[1].get(Kind::User, uid)) {
            self.add_owner(&user.object);
        }

        let credential = state_of(states[1], way);
        if credential.is_key {
            let models = credential.scope.iter().flat_map(|scope| &scope.models);
            self.keys.entry(way.name().to_owned()).or_default().extend(models.cloned());
        }
    }
}

impl Causes<'_> {
    fn are_among(&self, policies: &[Arc<Policy>]) -> bool {
        let is_changed = |policy: &Arc<Policy>| match &**policy.origin() {
            Origin::Named(named) => self.policies.contains(&*named.name),
            // It may stand in for a missing one.
            Origin::BuiltIn(_) => true,
            Origin::Inline { .. } => false,
        };
        !self.policies.is_empty() && policies.iter().any(is_changed)
    }

    /// The Users whose Groups or policies may differ.
    fn users(&self, state: &State) -> Vec<Row> {
        if self.has_edition || self.has_providers {
            return state.rows(Kind::User).collect();
        }
        let terms = self.terms_of_policies();
        let attaching = terms.iter().flat_map(|term| state.with_term(Kind::Group, *term)).map(|it| it.object.name());
        let groups: Vec<_> = attaching.chain(self.groups.iter().copied()).collect();
        [state.possible_members(&groups), state.rows_with_any(Kind::User, &terms)].concat()
    }

    /// Those of a kind that [`Self::touch_way`] needs to be asked about.
    fn ways(&self, [before, after]: [&State; 2], kind: Kind) -> Vec<Row> {
        let has_root = !self.makers.is_empty()
            && before.by_name(Kind::User, ROOT).is_some_and(|root| self.makers.contains(root.object.uid()));
        if has_root || self.has_edition && kind == Kind::Credential {
            return after.rows(kind).collect();
        }

        let mut terms = self.terms_of_policies();
        terms.extend(self.namespaces.iter().map(|team| Term::Names(Kind::Namespace, team)));
        terms.extend(self.makers.iter().map(|uid| Term::Maker(uid)));
        let mut rows = after.rows_with_any(kind, &terms);
        rows.extend(self.makers.iter().flat_map(|uid| after.rows_owned_by(kind, uid)));
        rows
    }

    fn terms_of_policies(&self) -> Vec<Term<'_>> {
        self.policies.iter().map(|policy| Term::Names(Kind::Policy, policy)).collect()
    }

    fn touch_way(&self, state: &State, way: &Object) -> bool {
        let attached = way.attached_policies().iter();
        let mut named =
            attached.flat_map(|name| std::iter::successors(Some(&**name), |name| name::parent_policy(name)));
        let has_maker = || Maker::all_of(state, way).iter().flatten().any(|maker| self.makers.contains(&*maker.uid));
        let is_for_team = matches!(way, Object::Credential(Credential { spec: Some(spec), .. }) if self.namespaces.contains(&*spec.team));
        self.has_edition
            || is_for_team
            || named.any(|name| self.policies.contains(name))
            || !self.makers.is_empty() && has_maker()
    }
}

fn authorization(state: &State) -> Option<&Authorization> {
    match &state.list(Kind::ClusterConfig).next()?.object {
        Object::ClusterConfig(ClusterConfig { spec: Some(spec), .. }) => spec.authorization.as_ref(),
        _ => None,
    }
}
