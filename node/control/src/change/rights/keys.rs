//! No key gets more than its maker has. A team's User reaches only what the team was given, but it is in none of its maker's Groups,
//! and so could escape a DENY rule that holds for the maker.

use std::sync::Arc;

use octelium_actors::{
    context_of,
    plans::policies_of,
    router::Route,
    sessions::{SessionEntry, table::assumed},
};
use octelium_api::{Kind, Object, name};
use octelium_consensus::{State, state::Term};
use octelium_policy::{Context, RuleId, Unknown};
use tonic::Code;

use super::{FORBIDDEN, Rights, UNKNOWN_CALL};
use crate::change::{lockout::of_rule, rejection::Violation, store::Store};

impl Rights {
    /// # Errors
    /// If the caller acts as an owner, and a rule of the cluster restricts it at a Service where it wouldn't restrict `user`.
    pub(crate) fn check_maker(&self, store: &Store, state: &State, user: &Object, path: &str) -> Result<(), Violation> {
        let caller = self.caller.as_ref().filter(|_| self.is_by_role());
        let (Some(caller), Some(team)) = (caller, state.team_of(user)) else { return Ok(()) };
        let sessions = caller.access.session.clone().zip(assumed(state, Arc::default(), user, true, Vec::new()));
        let Some((maker, key)) = sessions else { return Ok(()) };
        let shared = team.spec.shared_services.iter().map(|shared| shared.name.as_str());
        let own = state.in_namespace(Kind::Service, team.name).map(|stored| stored.object.name());
        let routes = store.views.routes.load();
        let has_role = state.teams_with(Term::TeamUser(user.name())).next().is_some();
        let served = shared.chain(own).filter_map(|it| routes.route(&name::hosts(it, &store.domain).private_fqdn));
        for route in served.chain(routes.api.iter().filter(|_| has_role)) {
            let [(of_maker, _), (of_key, is_shut_out)] =
                [&maker, &key].map(|it| denials(route, it, caller.now.unix_nanos()));
            // The policies of `key` itself were compiled anew, and their rules are known by name.
            let holds_for_key =
                |rule: &Arc<RuleId>| of_key.iter().any(|it| Arc::ptr_eq(it, rule) || it == rule && !it.name.is_empty());
            if let Some(rule) = of_maker.iter().find(|rule| !is_shut_out && !holds_for_key(rule)) {
                let message = format!(
                    "the key could do more than you: {} restricts you at Service `{}`, but not User `{}`; ask an owner for whom it doesn't hold",
                    of_rule(rule),
                    route.reference.name,
                    user.name(),
                );
                return Err(Violation { reason: FORBIDDEN, ..Violation::coded(Code::PermissionDenied, path, message) });
            }
        }
        Ok(())
    }
}

/// The cluster's DENY rules that may match some request of this Session, and whether one matches all.
fn denials(route: &Route, session: &SessionEntry, now_unix_nanos: i64) -> (Vec<Arc<RuleId>>, bool) {
    let policies = policies_of(route, Some(session)).into_iter().filter(|policy| policy.team().is_none());
    let policies: Vec<_> = policies.map(AsRef::as_ref).collect();
    let unknown = (route.reference.name == name::API_SERVICE).then(|| Unknown::new(UNKNOWN_CALL.to_vec()));
    let context = Context { unknown: unknown.as_ref(), ..context_of(route, Some(session), None, now_unix_nanos) };
    let mut steps = octelium_policy::trace(&policies, &context).steps;
    steps.retain(|step| step.effect == "DENY" && step.result != Ok(false));
    (steps.iter().filter_map(|step| step.rule.cloned()).collect(), steps.iter().any(|step| step.is_deciding))
}
