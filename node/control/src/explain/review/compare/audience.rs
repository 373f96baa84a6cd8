//! Finds the Users whose access can differ at the touched Services, so that all others need no review. In doubt, that is everybody.
//!
//! If only a Service's lists of callers or its forwarding change, they are those who enter or leave a list, and those with a rule that
//! reads the Service. Otherwise they are all whom anything may admit there, before or after.

use std::{
    collections::{BTreeMap, HashSet},
    sync::Arc,
    time::Instant,
};

use octelium_actors::{
    policies::PolicyCache,
    reach::{self, Late},
    router::Route,
};
use octelium_api::{
    Kind, Object, allow,
    core::service::{
        Spec,
        spec::{
            Allow,
            config::{Llm, Type},
        },
    },
    grants::{self, Grantee},
    name::API_SERVICE,
    openapi,
    team::Team,
};
use octelium_consensus::{
    State,
    state::{Order, Row, Term},
};
use octelium_policy::Policy;

use super::{likeness::sift, touched::Touched};
use crate::{
    change::rules::service_spec,
    explain::review::{Compiled, ways::Relevance},
};

/// With more, searching would cost as much as reviewing everybody.
const SERVICES_MAX: usize = 64;

pub enum Audience {
    /// Not even those whom a provider might bring.
    Nobody,
    Users(Vec<Row>),
    Everybody,
}

/// One touched Service.
struct Edit<'c> {
    /// Before and after, where it exists.
    routes: Vec<&'c Route>,
    /// Whether its own rules differ only in whom they list, and its gates and models not at all.
    is_minor: bool,
}

/// Callers are looked up before the change, since those that change are touched anyway.
pub fn of(both: &[Compiled; 2], touched: &Touched, cache: &PolicyCache, deadline: Instant) -> Result<Audience, Late> {
    match touched.services.len() {
        0 => return Ok(Audience::Nobody),
        1..=SERVICES_MAX => {}
        _ => return Ok(Audience::Everybody),
    }
    let edits: Vec<_> = touched.services.iter().map(|name| Edit::of(both, touched, name)).collect();
    if edits.iter().any(Edit::concerns_everybody) {
        return Ok(Audience::Everybody);
    }

    let state = &*both[0].state;
    let mut found = Found { state, groups: HashSet::new(), users: BTreeMap::new() };
    let listed: HashSet<_> = edits.iter().flat_map(Edit::listed).collect();
    listed.iter().for_each(|grantee| found.add_listed(grantee));

    for route in edits.iter().filter(|edit| !edit.is_minor).filter_map(|edit| edit.routes.first()) {
        let term = Term::Names(Kind::Service, &route.reference.name);
        for row in [Kind::Namespace, Kind::Credential].into_iter().flat_map(|kind| state.rows_with_term(kind, term)) {
            reach::check(deadline)?;
            found.add(&row.read().object);
        }
    }
    let callers = Relevance::Holder.kinds().chain(Relevance::Way.kinds());
    for stored in callers.flat_map(|kind| state.rows_with_term(kind, Term::Policies)).map(|row| row.read()) {
        reach::check(deadline)?;
        if policies_on(state, cache, &stored.object).iter().any(|policy| edits.iter().any(|edit| edit.bears_on(policy)))
        {
            found.add(&stored.object);
        }
    }

    let is_idle = edits.iter().all(|edit| edit.is_minor) && listed.is_empty();
    Ok(if is_idle && found.groups.is_empty() && found.users.is_empty() {
        Audience::Nobody
    } else {
        Audience::Users(found.into_users())
    })
}

fn policies_on(state: &State, cache: &PolicyCache, object: &Object) -> Vec<Arc<Policy>> {
    let team = state.team_of(object).map(|team| team.name);
    cache.collect(state, object.attached_policies(), object.inline_policies(), &object.reference(), team).policies
}

impl<'c> Edit<'c> {
    fn of(both: &'c [Compiled; 2], touched: &Touched, name: &str) -> Self {
        let routes: Vec<&Route> = both.iter().filter_map(|side| side.service(name)).map(AsRef::as_ref).collect();
        let is_minor = !touched.inheriting.contains(name) && matches!(routes[..], [old, new] if is_alike(old, new));
        Self { routes, is_minor }
    }

    /// Whether this policy can give a caller other access.
    fn bears_on(&self, policy: &Policy) -> bool {
        self.routes.iter().any(|route| match self.is_minor {
            true => policy.reads().service && !sift(policy, route).is_empty(),
            false => sift(policy, route).may_allow(),
        })
    }

    fn concerns_everybody(&self) -> bool {
        self.routes.iter().any(|route| {
            let mut written = route.policies.iter().filter(|policy| !policy.origin().source().is_allow());
            // Roles count at the control API, and tools open other Services.
            let reaches_further = route.reference.name == API_SERVICE || route.services_as_tools().next().is_some();
            let mut allows = service_spec(&route.service.stored().object).into_iter().flat_map(allow::fields);
            let lists_everybody = allows.any(|(_, allow)| allow.logged_in);
            (reaches_further || lists_everybody) && !self.is_minor || written.any(|policy| self.bears_on(policy))
        })
    }

    /// The entries of its `allow`s that count.
    fn listed(&self) -> Vec<Grantee> {
        let entries = |route: &&Route| -> HashSet<_> {
            grants::of(&route.service.stored().object).into_iter().map(|grant| (grant.list, grant.grantee)).collect()
        };
        let sides: Vec<_> = self.routes.iter().map(entries).collect();
        let counting =
            sides.iter().flatten().filter(|entry| !(self.is_minor && sides.iter().all(|side| side.contains(entry))));
        counting.map(|(_, grantee)| grantee.clone()).collect()
    }
}

fn is_alike(old: &Route, new: &Route) -> bool {
    let traits = |route: &Route| {
        let protocols = [route.llm.is_some(), route.mcp.is_some(), route.a2a.is_some(), route.openapi.is_some()];
        (route.mode, route.is_public, route.check_served().is_ok(), route.served_upstreams.is_empty(), protocols)
    };
    old.access == new.access && traits(old) == traits(new) && essence(old) == essence(new)
}

/// Its `spec` without the names in its lists, and without how it forwards requests.
fn essence(route: &Route) -> Option<Spec> {
    let mut spec = service_spec(&route.service.stored().object)?.clone();
    for lists in allow::fields_mut(&mut spec).into_iter().flatten() {
        *lists = Allow { logged_in: lists.logged_in, ..Allow::default() };
    }
    spec.rate_limit.clear();
    spec.group_rate_limits.clear();

    if route.llm.is_none() && route.mcp.is_none() && openapi::block(&spec).is_none() {
        spec.upstream.clear();
        spec.upstreams.clear();
        spec.weights.clear();
        spec.standby.clear();
        spec.timeout = None;
        spec.upstream_auth = None;
        spec.egress_overrides.clear();
        for route in &mut spec.routes {
            route.upstream.clear();
            route.upstreams.clear();
            route.weights.clear();
            route.standby.clear();
            route.header = None;
            route.timeout = None;
            route.upstream_auth = None;
            route.rate_limit.clear();
        }
        spec.config = None;
        spec.dynamic_config = None;
    }
    if let Some(Type::Llm(block)) = spec.config.as_mut().and_then(|config| config.r#type.as_mut()) {
        clear_tuning(block);
    }
    Some(spec)
}

/// Removes the prices, limits and the like, which change neither who may ask for a model nor where its name leads.
fn clear_tuning(block: &mut Llm) {
    (block.prices, block.limits, block.plugins, block.queue, block.timeouts, block.retries) = Default::default();
    for model in &mut block.models {
        (model.first_token_timeout, model.timeout, model.max_attempts, model.retries) = Default::default();
        for target in &mut model.targets {
            (target.price, target.weight, target.max_concurrent, target.max_output_tokens) = Default::default();
        }
    }
}

struct Found<'s> {
    state: &'s State,
    groups: HashSet<String>,
    users: BTreeMap<Order, Row>,
}

impl Found<'_> {
    fn add_listed(&mut self, (kind, name): &Grantee) {
        let state = self.state;
        match kind {
            Kind::Group => _ = self.groups.insert(name.clone()),
            Kind::User => {
                self.add_users(state.rows_with_term(*kind, Term::Address(name)).chain(state.row_by_name(*kind, name)))
            }
            _ => state.team(name).into_iter().for_each(|team| self.add_team(team)),
        }
    }

    /// Adds those for whom a resource's policies, grants or shares hold.
    fn add(&mut self, object: &Object) {
        let state = self.state;
        match Team::of(object) {
            Some(team) => self.add_team(team),
            None if object.kind() == Kind::Group => _ = self.groups.insert(object.name().to_owned()),
            None => self.add_users(object.owners().chain([object.uid()]).filter_map(|uid| state.row(Kind::User, uid))),
        }
    }

    fn add_team(&mut self, team: Team<'_>) {
        let state = self.state;
        self.add_users(state.rows_with_term(Kind::User, Term::Namespace(team.name)));
        self.groups.extend(team.groups().cloned());
        self.add_users(team.users().filter_map(|name| state.row_by_name(Kind::User, name)));
    }

    fn add_users(&mut self, users: impl IntoIterator<Item = Row>) {
        self.users.extend(users.into_iter().map(|user| (user.order(), user)));
    }

    fn into_users(mut self) -> Vec<Row> {
        let members = self.state.possible_members(&Vec::from_iter(self.groups.iter().map(String::as_str)));
        self.add_users(members);
        self.users.into_values().collect()
    }
}
