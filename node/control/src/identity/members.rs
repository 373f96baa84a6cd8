//! `ListTeamMembers`: who is in a team. It tells nothing of their other Groups or teams.

use std::sync::Arc;

use octelium_actors::{login::with_groups, sessions::Standing};
use octelium_api::{
    Kind, Object,
    control::{ListTeamMembersRequest, ListTeamMembersResponse, Membership},
    team::{self, Team},
};
use octelium_consensus::State;
use tonic::Code;

use crate::{
    Inner,
    change::{plan::Actor, rejection::Rejection},
    resources::history::reading,
};

const LIMIT_MAX: usize = 1_000;

pub async fn list(
    inner: &Arc<Inner>,
    actor: &Actor,
    request: ListTeamMembersRequest,
) -> Result<ListTeamMembersResponse, Rejection> {
    let limit = match request.limit as usize {
        0 => LIMIT_MAX,
        limit @ ..=LIMIT_MAX => limit,
        _ => return Err(Rejection::at("limit", format!("at most {LIMIT_MAX}"))),
    };
    if let Some(violation) = octelium_api::name::violation(Kind::Namespace, &request.team) {
        return Err(Rejection::at("team", violation));
    }
    reading(inner, actor, move |store, rights| {
        let (state, name) = (store.state(), &request.team);
        let reads_all = rights.may_read(Kind::User) && rights.may_read(Kind::Namespace);
        if !reads_all && rights.teams().all(|own| own != name) {
            let message = format!("you need a role in team `{name}`, or the right to list Users and Namespaces");
            return Err(Rejection::new(Code::PermissionDenied, message));
        }
        let team =
            state.team(name).ok_or_else(|| Rejection::new(Code::NotFound, format!("there is no team `{name}`")))?;
        let users = state.list(Kind::User).map(|user| with_groups(&state, user));
        let mut members: Vec<_> = users.filter_map(|user| membership(&state, team, &user.object)).collect();
        let total = members.len() as u32;
        members.retain(|member| member.user > request.after);
        members.sort_unstable_by(|one, other| one.user.cmp(&other.user));
        members.truncate(limit);
        Ok(ListTeamMembersResponse { members, total })
    })
    .await
}

/// `None` if none of the team's lists has the User, who must come [`with_groups`].
pub(super) fn membership(state: &State, team: Team<'_>, user: &Object) -> Option<Membership> {
    let Object::User(resource) = user else { return None };
    let own = &resource.spec.as_ref()?.groups;
    let (mut roles, mut groups) = (Vec::new(), Vec::new());
    for (field, list) in team::lists(team.spec) {
        let common: Vec<_> = list.groups.iter().filter(|group| own.contains(group)).cloned().collect();
        if !common.is_empty() || list.users.iter().any(|name| name == user.name()) {
            roles.push(field.trim_end_matches('s').to_owned());
            groups.extend(common);
        }
    }
    groups.sort_unstable();
    groups.dedup();
    (!roles.is_empty()).then(|| Membership {
        team: team.name.to_owned(),
        user: user.name().to_owned(),
        roles,
        groups,
        standing: Standing::of_user(state, resource).word().to_owned(),
    })
}
