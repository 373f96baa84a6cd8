//! Tells which Users some Services treat alike, so that only one of them is reviewed. In doubt, a User is like nobody.

use std::{
    collections::{HashMap, HashSet},
    hash::{BuildHasher, Hash, Hasher, RandomState},
    sync::{Arc, Weak},
};

use octelium_actors::{
    context_of,
    router::Route,
    sessions::{UserEntry, gate},
    subject::{Resource, ResourceList},
};
use octelium_api::{Object, allow, core::Service};
use octelium_policy::{Context, Origin, Outlook, Policy, Sifted, Unknown, Value};

use crate::explain::review::ways::Way;

/// All that is neither the User nor the Service.
const OF_REQUEST: [&str; 12] =
    ["request", "http", "grpc", "llm", "mcp", "a2a", "openapi", "session", "device", "claims", "time", "upstream"];

#[derive(Default)]
pub struct Likeness {
    routes: Vec<Arc<Route>>,
    /// The Groups, Users, addresses and teams that their `allow`s list.
    listed: HashSet<String>,
    /// The written policies that read the caller and are asked about everybody, with their rules that may match here.
    written: HashMap<usize, (Arc<Policy>, u128)>,
    /// Those rules of Users' policies, by the policy's address. The entry keeps that from being reused.
    of_users: HashMap<usize, (Weak<Policy>, u128)>,
    /// Whether the Users' Groups change, of which the view has only one version.
    has_groups: bool,
    hashers: RandomState,
}

impl Likeness {
    /// `routes` and `policies` are those before and after a change.
    pub fn new(routes: Vec<Arc<Route>>, policies: &[Arc<Policy>], has_groups: bool) -> Self {
        let mut likeness = Self { has_groups, ..Self::default() };
        for route in &routes {
            if let Object::Service(Service { spec: Some(spec), .. }) = &route.service.stored().object {
                let lists = allow::fields(spec).into_iter().flat_map(|(_, allow)| allow::lists(allow));
                likeness.listed.extend(lists.flat_map(|(_, _, names)| names).map(|name| name.to_ascii_lowercase()));
            }
            for policy in route.policies.iter().chain(policies).filter(|policy| reads_caller(policy)) {
                let (_, rules) = likeness.written.entry(address(policy)).or_insert_with(|| (policy.clone(), 0));
                *rules |= sift(policy, route).open_rules();
            }
        }
        Self { routes, ..likeness }
    }

    /// Equal for Users who fare alike, and whose `ways` do one by one.
    pub fn digest(&mut self, user: &UserEntry, ways: &[Way]) -> Option<u64> {
        let hasher = &mut self.hashers.build_hasher();
        let is_listed = |name: &&str| self.listed.contains(*name);
        let email = user.resource().and_then(|user| user.spec.as_ref()).map_or("", |spec| &spec.email);
        (user.standing.is_good(), user.team()).hash(hasher);
        [&*user.reference.name, email].map(|name| Some(name).filter(is_listed)).hash(hasher);
        Vec::from_iter(user.group_names().filter(is_listed)).hash(hasher);
        let Value::List(teams) = &user.team_names else { return None };
        let teams = teams.iter().filter_map(|team| if let Value::String(name) = team { Some(&**name) } else { None });
        Vec::from_iter(teams.filter(is_listed)).hash(hasher);

        let mut asked: Vec<_> = self.written.values().map(|(policy, rules)| (policy, *rules)).collect();
        for policy in &user.policies {
            let open = || self.routes.iter().fold(0, |rules, route| rules | sift(policy, route).open_rules());
            let rules = self.of_users.entry(address(policy)).or_insert_with(|| (Arc::downgrade(policy), open())).1;
            if rules != 0 {
                address(policy).hash(hasher);
                asked.push((policy, rules));
            }
        }
        for way in ways {
            add_way(way, hasher);
            asked.extend(way.policies.iter().map(|policy| (policy, u128::MAX)));
        }

        asked.retain(|(policy, _)| reads_caller(policy));
        if self.has_groups && asked.iter().any(|(policy, _)| policy.reads().groups) {
            return None;
        }
        if !asked.is_empty() {
            matching_rules(user, &asked)?.hash(hasher);
        }
        Some(hasher.finish())
    }
}

pub fn address(policy: &Arc<Policy>) -> usize {
    Arc::as_ptr(policy).addr()
}

fn reads_caller(policy: &Policy) -> bool {
    !policy.is_grant() && (policy.reads().user || policy.reads().groups)
}

/// The rules that may match at a Service, whoever calls.
pub fn sift(policy: &Policy, route: &Route) -> Sifted {
    let unknown = Unknown::new([&OF_REQUEST[..], &["user"]].concat());
    policy.sift(&Context { unknown: Some(&unknown), ..context_of(route, None, None, 0) })
}

/// `None` unless the User alone decides them.
fn matching_rules(entry: &UserEntry, asked: &[(&Arc<Policy>, u128)]) -> Option<Vec<u128>> {
    let user = Resource::new(entry.user.stored().clone());
    let groups = ResourceList::new(entry.groups.stored().to_vec());
    let unknown = Unknown::new([&OF_REQUEST[..], &["service"]].concat());
    let context = Context {
        user: Some(&user),
        groups: Some(&groups),
        teams: Some(&entry.team_names),
        unknown: Some(&unknown),
        ..Context::default()
    };

    let each = asked.iter().map(|(policy, rules)| {
        let sifted = policy.sift_among(*rules, &context);
        let is_decided = || Outlook::of(&[policy], &[sifted], &context).all_steps().all(|step| step.result.is_ok());
        (sifted.is_empty() || is_decided()).then(|| sifted.open_rules())
    });
    each.collect()
}

fn add_way(way: &Way, hasher: &mut impl Hasher) {
    let scope = way.scope();
    (scope.services, scope.models, scope.tools, &way.credential.team).hash(hasher);
    (way.is_hidden.then_some(&way.through), way.is_whole, way.session.is_some(), way.policies.len()).hash(hasher);
    if let Some(session) = &way.session {
        (session.kind, &session.scopes, gate::closed_beside_factors(session).map(|gate| gate.name())).hash(hasher);
    }
    for policy in &way.policies {
        let name =
            if let Origin::Named(named) = &**policy.origin() { &named.name } else { policy.origin().inline_name() };
        (policy.digest(), name).hash(hasher);
    }
}
