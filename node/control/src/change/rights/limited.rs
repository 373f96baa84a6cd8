//! Tells the acts that only the role `people` allows from those that the caller could do without it.

use std::sync::Arc;

use octelium_actors::{
    access::{self, Reason},
    context_of,
    plans::policies_of,
    policies::roles::{self, KINDS_OF_PEOPLE},
};
use octelium_api::role::Role;
use octelium_policy::{Context, Policy, Request, Subject};

use super::{Action, Api, CORE, Rights, methods};
use crate::change::lockout::{APPLY, ApiAccess};

fn is_of_people(policy: &Policy) -> bool {
    roles::of_origin(policy.origin()) == Some(Role::People)
}

impl Rights {
    /// Whether the caller has the role `people`, and couldn't make this change without it.
    pub(crate) fn needs_people_role(&self, action: Action<'_>) -> bool {
        let Some(caller) = self.caller.as_ref().filter(|_| KINDS_OF_PEOPLE.contains(&action.kind)) else {
            return false;
        };
        let ApiAccess { route: Some(route), session: Some(session) } = &caller.access else { return false };
        let policies: Vec<&Policy> = policies_of(route, Some(session)).into_iter().map(Arc::as_ref).collect();
        if !policies.iter().copied().any(is_of_people) {
            return false;
        }

        // The right to call these methods changes nothing by itself: they go by the right to call another.
        let call = match caller.call.grpc().map(|name| name.method) {
            Some("Rollback" | "ListPermissions") => Arc::new(caller.call.calling(APPLY)),
            Some("ImportKeys") => Arc::new(caller.call.calling(methods::named(CORE, "GenerateCredentialToken"))),
            _ => caller.call.clone(),
        };
        let api = Api::new(action, &self.state);
        let context = Context {
            api: Some(&api as &dyn Subject),
            ..context_of(route, Some(session), Some(&*call), caller.now.unix_nanos())
        };
        let others = policies.iter().copied().filter(|policy| !is_of_people(policy));
        let decision = access::gates_then(route, Some(session), &context, || octelium_policy::decide(others, &context));

        let is_as_owner = matches!(decision.reason, Reason::NoPolicyMatch { .. }) && self.role_for(action).is_some();
        !decision.is_allowed && !is_as_owner
    }
}
