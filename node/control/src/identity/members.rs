//! `ListTeamMembers`: who is in a team or Group. It tells nothing of their other Groups or teams.

pub mod change;
pub mod own;

use std::sync::Arc;

use octelium_actors::{
    login::{add_groups, with_groups},
    sessions::Standing,
};
use octelium_api::{
    Kind, Object,
    control::{ListTeamMembersRequest, ListTeamMembersResponse, Membership},
    login,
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
    let (field, kind, name) = match (request.team.is_empty(), request.group.is_empty()) {
        (_, true) => ("team", Kind::Namespace, request.team.clone()),
        (true, false) => ("group", Kind::Group, request.group.clone()),
        (false, false) => return Err(Rejection::at("group", "can't be combined with `team`")),
    };
    if let Some(violation) = octelium_api::name::violation(kind, &name) {
        return Err(Rejection::at(field, violation));
    }
    reading(inner, actor, move |store, rights| {
        let (state, name) = (store.state(), &name);
        let reads_all = rights.may_read(Kind::User) && rights.may_read(kind);
        let missing = |what: &str| Rejection::new(Code::NotFound, format!("there is no {what} `{name}`"));
        let mut invitations = Vec::new();
        let mut members: Vec<_> = if kind == Kind::Group {
            if !reads_all {
                return Err(Rejection::new(Code::PermissionDenied, "you need the right to list Users and Groups"));
            }
            state.by_name(kind, name).ok_or_else(|| missing("Group"))?;
            state
                .possible_members(&[name])
                .iter()
                .filter_map(|row| in_group(&state, name, &row.read().object))
                .collect()
        } else {
            if !reads_all && rights.teams().all(|own| own != name) {
                let message = format!("you need a role in team `{name}`, or the right to list Users and Namespaces");
                return Err(Rejection::new(Code::PermissionDenied, message));
            }
            let team = state.team(name).ok_or_else(|| missing("team"))?;
            if let Some(namespace) = state.by_name(kind, name).filter(|_| request.after.is_empty()) {
                let now_unix = store.now().unix();
                let all = team::invitations(&namespace.object).iter();
                invitations.extend(all.filter(|it| team::is_open(it, now_unix)).cloned());
            }

            let users = state.possible_team_members(team).into_iter().map(|row| with_groups(&state, &row.read()));
            users.filter_map(|user| membership(&state, team, &user.object)).collect()
        };
        let total = members.len() as u32;
        members.retain(|member| member.user > request.after);
        members.sort_unstable_by(|one, other| one.user.cmp(&other.user));
        members.truncate(limit);
        Ok(ListTeamMembersResponse { members, total, invitations })
    })
    .await
}

fn in_group(state: &State, group: &String, object: &Object) -> Option<Membership> {
    let Object::User(user) = object else { return None };
    let is_direct = user.spec.as_ref()?.groups.contains(group);
    let has_provider = !login::links(user).is_empty() || !login::provisions(user).is_empty();
    let is_from_provider = has_provider && {
        let mut user = user.clone();
        user.spec.as_mut()?.groups.clear();
        add_groups(state, &mut user);
        user.spec?.groups.contains(group)
    };
    (is_direct || is_from_provider).then(|| Membership {
        user: object.name().to_owned(),
        standing: Standing::of_user(state, user).word().to_owned(),
        is_from_provider,
        is_direct,
        ..Membership::default()
    })
}

/// `None` if the User has no role in the team. It must come [`with_groups`].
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
    let is_joined = team.has_joined(user.name());
    if is_joined && !roles.iter().any(|role| role == "member") {
        roles.push("member".to_owned());
    }
    groups.sort_unstable();
    groups.dedup();
    (!roles.is_empty()).then(|| Membership {
        team: team.name.to_owned(),
        user: user.name().to_owned(),
        roles,
        groups,
        is_joined,
        standing: Standing::of_user(state, resource).word().to_owned(),
        ..Membership::default()
    })
}
