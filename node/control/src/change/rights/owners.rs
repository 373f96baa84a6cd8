//! Kubernetes doesn't tell who has written a team's object. So the object is bound by the rules on `ctx.api` of each Group and User in
//! `owners`, as if they had applied it.

use std::sync::Arc;

use octelium_actors::router::{Route, table};
use octelium_api::{
    Kind,
    core::{User, user},
    meta::Metadata,
    team::Team,
};
use octelium_consensus::{State, Stored};
use octelium_policy::{Context, OwnedRequest, Policy};

use super::{Api, CONTROL, grantee::Grantee, methods};
use crate::change::{clock::Now, lockout::of_rule, store::Store};

pub(super) struct Owners {
    api: Route,
    /// Those who have rules on `ctx.api`. Their policies include those of `api`.
    bound: Vec<Grantee>,
    call: OwnedRequest,
    now: Now,
}

impl Owners {
    /// `None` before the cluster has its API.
    pub fn of(store: &Store, state: &State, team: Team<'_>) -> Option<Self> {
        let cache = &store.views.policies;
        // Not the view's, which may still lack a rule that `state` has.
        let api = table::api(state, cache, &store.domain)?;
        let owners = team.spec.owners.clone().unwrap_or_default();
        let mut users: Vec<_> =
            owners.users.iter().filter_map(|name| state.by_name(Kind::User, name)).cloned().collect();
        users.extend(owners.groups.into_iter().map(|group| member_of(vec![group])));
        if users.is_empty() {
            users.push(member_of(Vec::new()));
        }
        let mut bound: Vec<_> = users.iter().map(|user| Grantee::of(state, cache, user)).collect();
        bound.iter_mut().for_each(|owner| owner.policies.extend_from_slice(&api.policies));
        bound.retain(|owner| owner.policies.iter().any(|policy| policy.reads().api));
        let call = OwnedRequest::default().calling(methods::named(CONTROL, "Apply"));
        Some(Self { api, bound, call, now: store.now() })
    }

    /// The rule that denies this to one of them, in words.
    pub fn denial(&self, action: &Api<'_>) -> Option<String> {
        self.bound.iter().find_map(|owner| {
            let context =
                Context { request: Some(&self.call), api: Some(action), ..owner.context(&self.api, self.now) };
            Policy::denial_of_resource(&owner.policies, &context).map(of_rule)
        })
    }
}

/// A program without a name.
pub(super) fn member_of(groups: Vec<String>) -> Arc<Stored> {
    let spec = user::Spec { r#type: user::spec::Type::Workload.into(), groups, ..user::Spec::default() };
    let user = User { metadata: Some(Metadata::default()), spec: Some(spec), ..User::default() };
    Arc::new(Stored { object: user.into(), sealed: None, created_index: 0 })
}
