//! Somebody who might call the control API, as far as that is known without a Session.

use std::sync::Arc;

use octelium_actors::{
    context_of, login,
    policies::PolicyCache,
    router::Route,
    subject::{Resource, ResourceList, team_names},
};
use octelium_api::{Kind, Object, core::User};
use octelium_consensus::{State, Stored, state::Term};
use octelium_policy::{Context, Policy, Value};

use super::roles::groups_of;
use crate::change::clock::Now;

pub(super) struct Grantee {
    user: Resource,
    groups: ResourceList,
    teams: Value,
    /// Those of the User and its Groups.
    pub policies: Vec<Arc<Policy>>,
}

/// The policies that a resource of the cluster lists or contains. A team's have no say at the control API.
pub(super) fn policies_on(state: &State, cache: &PolicyCache, object: &Object) -> Vec<Arc<Policy>> {
    if !has_policies(object) || state.team_of(object).is_some() {
        return Vec::new();
    }
    cache.collect(state, object.attached_policies(), object.inline_policies(), &object.reference(), None).policies
}

pub(super) fn has_policies(object: &Object) -> bool {
    !(object.attached_policies().is_empty() && object.inline_policies().is_empty())
}

impl Grantee {
    pub fn of(state: &State, cache: &PolicyCache, user: &Arc<Stored>) -> Self {
        let user = login::with_groups(state, user);
        let spec = if let Object::User(user) = &user.object { user.spec.as_ref() } else { None };
        let names = spec.into_iter().flat_map(|spec| &spec.groups);
        let groups: Vec<_> = names.filter_map(|name| state.by_name(Kind::Group, name)).cloned().collect();
        let policies = groups.iter().chain([&user]).flat_map(|it| policies_on(state, cache, &it.object)).collect();
        let teams = team_names(state.memberships(user.object.name(), spec.map_or(&[][..], |spec| &spec.groups)));
        Self { user: Resource::new(user), groups: ResourceList::new(groups), teams, policies }
    }

    /// The same once it has accepted its invitations to teams. `None` if it has none.
    pub fn of_invited(state: &State, cache: &PolicyCache, user: &Arc<Stored>) -> Option<Self> {
        let Object::User(User { spec: Some(spec), .. }) = &user.object else { return None };
        let mut teams: Vec<_> = state.with_term(Kind::Namespace, Term::TeamInvitation(&spec.email)).collect();
        if teams.is_empty() {
            return None;
        }

        teams.extend(state.memberships(user.object.name(), &groups_of(state, user)));
        Some(Self { teams: team_names(teams), ..Self::of(state, cache, user) })
    }

    pub fn context<'a>(&'a self, api: &'a Route, now: Now) -> Context<'a> {
        Context {
            user: Some(&self.user),
            groups: Some(&self.groups),
            teams: Some(&self.teams),
            ..context_of(api, None, None, now.unix_nanos())
        }
    }
}
