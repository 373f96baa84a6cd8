//! No key gets more than its maker has. A team's User reaches only what the team was given, but it is in none of its maker's Groups,
//! and so could escape a DENY rule or an approval that holds for the maker.

use std::sync::Arc;

use octelium_actors::{
    context_of,
    plans::policies_of,
    policies::PolicyCache,
    router::Route,
    sessions::{SessionEntry, table::assumed},
};
use octelium_api::{Kind, Object, name};
use octelium_consensus::{State, state::Term};
use octelium_policy::{Context, Policy, Restrictions, RuleId, Subject, Unknown, Value};
use tonic::Code;

use super::{FORBIDDEN, Rights, UNKNOWN_CALL};
use crate::change::{lockout::of_rule, rejection::Violation, store::Store};

impl Rights {
    /// # Errors
    /// If the caller acts as an owner, and a rule that isn't the team's restricts it at a Service where it wouldn't restrict `user`.
    pub(crate) fn check_maker(&self, store: &Store, state: &State, user: &Object, path: &str) -> Result<(), Violation> {
        let caller = self.caller.as_ref().filter(|_| self.is_by_role());
        let (Some(caller), Some(team)) = (caller, state.team_of(user)) else { return Ok(()) };
        let sessions = caller.access.session.clone().zip(assumed(state, Arc::default(), user, true, Vec::new()));
        let Some((maker, key)) = sessions else { return Ok(()) };
        if maker.scope_of_key().is_some() || maker.credential.rate_limit.is_some() {
            let limit = if maker.scope_of_key().is_some() { "a scope" } else { "a rate limit" };
            let message = format!("the key could do more than you, since your own key has {limit}; log in instead");
            return Err(Violation { reason: FORBIDDEN, ..Violation::coded(Code::PermissionDenied, path, message) });
        }
        let shared = team.spec.shared_services.iter().map(|shared| shared.name.as_str());
        let own = state.in_namespace(Kind::Service, team.name).map(|stored| stored.object.name());
        let routes = store.views.routes.load();
        let has_role = state.teams_with(Term::TeamUser(user.name())).next().is_some();
        let served = shared.chain(own).filter_map(|it| routes.route(&name::hosts(it, &store.domain).private_fqdn));
        let (sessions, now) = ([&*maker, &*key], caller.now.unix_nanos());
        let at_route = served.chain(routes.api.iter().filter(|_| has_role)).find_map(|route| {
            Some((escaped(route, team.name, sessions, now)?, format!("Service `{}`", route.reference.name)))
        });
        let later = || Some((escaped_later(state, team.name, sessions, now)?, "the team's Services".to_owned()));
        let Some((rule, place)) = at_route.or_else(later) else { return Ok(()) };
        let message = format!(
            "the key could do more than you: {} restricts you at {place}, but not User `{}`; ask an owner for whom it doesn't hold",
            of_rule(&rule),
            user.name(),
        );
        Err(Violation { reason: FORBIDDEN, ..Violation::coded(Code::PermissionDenied, path, message) })
    }
}

/// A rule that restricts the first Session more than the second. The team's own don't count, since its owners can change them.
fn escaped(route: &Route, team: &str, sessions: [&SessionEntry; 2], now_unix_nanos: i64) -> Option<Arc<RuleId>> {
    let unknown = (route.reference.name == name::API_SERVICE).then(|| Unknown::new(UNKNOWN_CALL.to_vec()));
    let restrictions = |author: Option<&str>| {
        sessions.map(|session| {
            let all = policies_of(route, Some(session)).into_iter().map(AsRef::as_ref);
            // A Service's own `allow` only withholds a grant, and the team's share is one.
            let all = all.filter(|policy: &&Policy| !policy.origin().source().is_service_allow());
            let policies: Vec<_> = all.filter(|policy: &&Policy| policy.team().map(AsRef::as_ref) == author).collect();
            let context = context_of(route, Some(session), None, now_unix_nanos);
            Restrictions::of(&policies, Context { unknown: unknown.as_ref(), ..context })
        })
    };
    let authors = [None].into_iter().chain(route.team().filter(|other| *other != team).map(Some));
    let all: Vec<_> = authors.map(restrictions).collect();
    let is_shut_out = all.iter().any(|[_, key]| key.is_shut_out());
    all.iter().find_map(|[maker, key]| maker.escaped_by(key)).filter(|_| !is_shut_out)
}

/// The same at a Service that the team may create after the key.
fn escaped_later(state: &State, team: &str, sessions: [&SessionEntry; 2], now_unix_nanos: i64) -> Option<Arc<RuleId>> {
    let (namespace, cache) = (state.by_name(Kind::Namespace, team)?, PolicyCache::default());
    let above = state.list(Kind::ClusterConfig).chain([namespace]).map(|stored| &stored.object).flat_map(|it| {
        cache.collect(state, it.attached_policies(), it.inline_policies(), &it.reference(), None).policies
    });
    let (above, namespace) = (Vec::from_iter(above), Value::from_object(&namespace.object));
    let service = Value::map([("metadata", Value::map([("name", Value::String(format!("*.{team}").into()))]))]);
    let [maker, key] = sessions.map(|session| {
        let all = above.iter().chain(&session.user.policies).chain(&session.policies);
        let policies: Vec<&Policy> = all.filter(|policy| policy.team().is_none()).map(AsRef::as_ref).collect();
        let context = Context {
            session: Some(&session.session),
            user: Some(&session.user.user),
            groups: Some(&session.user.groups),
            teams: Some(&session.user.team_names),
            device: session.device.as_ref().map(|it| &it.device as &dyn Subject),
            service: Some(&service),
            namespace: Some(&namespace),
            ..Context::new(now_unix_nanos)
        };
        Restrictions::of(&policies, context)
    });
    maker.escaped_by(&key).filter(|_| !key.is_shut_out())
}
