//! The policies that decide about every caller of a Service.

use std::sync::Arc;

use octelium_api::{
    Kind, Object, allow,
    core::{Service, service::Spec},
    long_form,
    team::Team,
};
use octelium_consensus::{State, Stored};
use octelium_mcp::Method;

use super::Access;
use crate::{
    login,
    policies::{Collected, PolicyCache},
    teams::users,
};

/// The numbers that tell the policies apart which are derived from one Service. Those of its short forms follow the bound.
pub(super) const ANONYMOUS: usize = 0;
const BOUND: usize = 1;

/// Those of the Service, its Namespace and the ClusterConfig, and how callers get in. `long` is the Service's long form.
pub(super) fn collect(
    state: &State,
    cache: &PolicyCache,
    service: &Object,
    long: &Spec,
    namespace: Option<&Arc<Stored>>,
) -> (Access, Collected) {
    let team = namespace.and_then(|namespace| Team::of(&namespace.object)).map(|team| team.name);
    let written = if let Object::Service(Service { spec, .. }) = service { spec.as_ref() } else { None };
    let names = service.attached_policies();
    let inline = service.inline_policies();
    let mut collected = cache.collect(state, names, inline, &service.reference(), team);
    let generated = written.into_iter().flat_map(long_form::policies).zip(BOUND + 1..);
    collected.policies.extend(generated.map(|(policy, number)| cache.derived_in(team, service, number, || policy)));

    let own = long.authorization.as_ref();
    let admits_anybody = long.is_anonymous && !own.is_some_and(|own| own.enable_anonymous);
    let has_requirements = admits_anybody && own.is_some_and(|own| !own.inline_policies.is_empty());
    // A `require` doesn't subject the cluster's anonymous Service to other policies.
    if !has_requirements || team.is_some() {
        for above in namespace.into_iter().chain(state.list(Kind::ClusterConfig)).map(|stored| &stored.object) {
            collected.extend(cache.collect(
                state,
                above.attached_policies(),
                above.inline_policies(),
                &above.reference(),
                None,
            ));
        }
    }

    if let Some(written @ Spec { allow: Some(_), .. }) = written
        && login::edition(state).allow_bounds_policies()
    {
        // A message without a method is a response, or opens or ends a session.
        let bound = || allow::bound(written, &Vec::from_iter(Method::handshake_names().chain([""])));
        collected.policies.push(cache.derived_in(team, service, BOUND, bound));
    }

    if !long.is_anonymous {
        return (Access::Session, collected);
    }
    if admits_anybody && !has_requirements && team.is_none() {
        return (Access::Anonymous, collected);
    }
    collected.policies.extend(admits_anybody.then(|| cache.derived(service, ANONYMOUS, users::anonymous_policy)));
    (Access::AnonymousWithPolicy, collected)
}
