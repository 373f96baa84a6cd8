//! `ChangeTeamMembers`: invitations and removals. Nothing that it says depends on a User outside the team.

use std::{sync::Arc, time::Duration};

use octelium_api::{
    Kind, Object,
    control::{
        ChangeTeamMembersRequest, ChangeTeamMembersResponse,
        change_team_members_response::{Item, item::Outcome},
    },
    core::{
        Namespace,
        namespace::{Status, spec, status::Invitation},
    },
    kubernetes, name,
    team::{self, Team},
    validate::is_email,
};
use octelium_consensus::{Stored, state::Term};
use tonic::Code;

use crate::{
    Inner,
    change::{
        plan::{Actor, Plan},
        rejection::Rejection,
        rights::{Authority, Rights, roles::groups_of},
    },
};

/// Of each list of a request, and of a team's open invitations.
const ENTRIES_MAX: usize = 100;
const INVITATION_DAYS: u64 = 14;

pub async fn change(
    inner: &Inner,
    actor: &Actor,
    mut request: ChangeTeamMembersRequest,
) -> Result<ChangeTeamMembersResponse, Rejection> {
    normalize(&mut request)?;
    let rights = actor.rights();
    // The planner would ask for the right to change the whole Namespace.
    let author = Actor { rights: None, ..actor.clone() };

    let items = if request.dry_run {
        inner.store.catch_up().await?;
        plan_change(&mut inner.store.plan(&author), &rights, &request)?
    } else {
        inner.store.change(&author, |plan| plan_change(plan, &rights, &request)).await?.value
    };
    Ok(ChangeTeamMembersResponse { items })
}

/// Refuses what is no name or address, so that all of them can stand in sentences and commands.
fn normalize(request: &mut ChangeTeamMembersRequest) -> Result<(), Rejection> {
    if let Some(violation) = name::violation(Kind::Namespace, &request.team) {
        return Err(Rejection::at("team", violation));
    }
    if request.invite.is_empty() && request.remove.is_empty() {
        return Err(Rejection::at("invite", "name somebody to invite or to remove"));
    }

    let lists =
        [("invite", &mut request.invite, "an email address"), ("remove", &mut request.remove, "a name or an address")];
    for (field, list, expected) in lists {
        if list.len() > ENTRIES_MAX {
            return Err(Rejection::at(field, format!("at most {ENTRIES_MAX} people at a time")));
        }
        for given in list {
            given.make_ascii_lowercase();
            let is_name = field == "remove" && name::violation(Kind::User, given).is_none();
            if !is_name && !is_email(given) {
                let given = octelium_api::text::prefix(given, 160).escape_default();
                return Err(Rejection::at(field, format!("expected {expected}, and not `{given}`")));
            }
        }
    }
    Ok(())
}

fn plan_change(plan: &mut Plan, rights: &Rights, request: &ChangeTeamMembersRequest) -> Result<Vec<Item>, Rejection> {
    let stored = authorize(plan, rights, request)?;
    let mut roster = Roster::of(plan, &stored.object);

    let mut items: Vec<_> = request.remove.iter().map(|given| roster.remove(plan, given)).collect();
    items.extend(request.invite.iter().map(|address| roster.invite(plan, address)));
    if roster.status.invitations.len() > ENTRIES_MAX {
        let message = format!(
            "a team has at most {ENTRIES_MAX} open invitations; withdraw some with `octeliumctl delete member ADDRESS --team {}`",
            request.team
        );
        return Err(Rejection::new(Code::ResourceExhausted, message));
    }

    roster.write(plan, &stored);
    Ok(items)
}

/// Returns the team's Namespace.
fn authorize(plan: &Plan, rights: &Rights, request: &ChangeTeamMembersRequest) -> Result<Arc<Stored>, Rejection> {
    let name = &request.team;
    let stored = plan.state().by_name(Kind::Namespace, name);
    let people = [&request.invite[..], &request.remove].concat();
    let Some(authority) = rights.authority_over_members(name, stored.map(|stored| &stored.object), people) else {
        let message = format!("you may not change the members of team `{name}`; ask its owners or an administrator");
        return Err(Rejection::new(Code::PermissionDenied, message));
    };
    let Some((stored, team)) = stored.and_then(|stored| Some((stored, Team::of(&stored.object)?))) else {
        return Err(Rejection::new(Code::NotFound, format!("there is no team `{name}`")));
    };

    let only_takes_away = authority == Authority::Administrator && request.invite.is_empty();
    if !team.spec.owners_manage_members && !only_takes_away {
        let message = format!(
            "only administrators manage the members of team `{name}`; ask one to run `octeliumctl set team {name} --owners-manage-members`"
        );
        return Err(Rejection::new(Code::PermissionDenied, message));
    }
    Ok(stored.clone())
}

/// The people of a team while they are changed.
pub(super) struct Roster {
    name: String,
    spec: spec::Team,
    pub status: Status,
    /// Whether Kubernetes would undo a change of `spec`.
    is_spec_fixed: bool,
    /// What the history will say.
    notes: Vec<String>,
}

impl Roster {
    /// It lacks the invitations that have expired.
    pub fn of(plan: &Plan, object: &Object) -> Self {
        let namespace = Namespace::try_from(object.clone()).unwrap_or_default();
        let mut status = namespace.status.unwrap_or_default();
        status.invitations.retain(|invitation| team::is_open(invitation, plan.now().confirmed().unix()));
        Self {
            name: object.name().to_owned(),
            spec: namespace.spec.and_then(|spec| spec.team).unwrap_or_default(),
            status,
            is_spec_fixed: kubernetes::owner(object).is_some(),
            notes: Vec::new(),
        }
    }

    /// Has the history say this, and [`Self::write`] store the change.
    pub fn note(&mut self, note: String) {
        self.notes.push(note);
    }

    pub fn write(self, plan: &mut Plan, stored: &Arc<Stored>) {
        if self.notes.is_empty() {
            return;
        }
        let mut namespace = Namespace::try_from(stored.object.clone()).unwrap_or_default();
        namespace.spec.get_or_insert_default().team = Some(self.spec);
        namespace.status = Some(self.status);
        plan.edit(stored, namespace);
        self.notes.into_iter().for_each(|note| plan.record_for_team(&self.name, note));
    }

    /// Returns whether there was one for this address.
    pub fn take_invitation(&mut self, address: &str) -> bool {
        self.status.invitations.extract_if(.., |invitation| invitation.email == address).count() > 0
    }

    /// Returns whether this User had joined.
    pub fn take_joined(&mut self, user: &str) -> bool {
        self.status.joined_users.extract_if(.., |name| name == user).count() > 0
    }

    /// The name of the member who had this address before the change.
    fn member_with(&self, plan: &Plan, address: &str) -> Option<String> {
        let state = plan.state();
        let team = state.team(&self.name)?;
        let mut users = state.users_with(Term::Address(address), 0);
        let member = users.find(|user| team.has_member(user.object.name(), &groups_of(state, user)))?;
        Some(member.object.name().to_owned())
    }

    fn invite(&mut self, plan: &Plan, address: &str) -> Item {
        let team = self.name.clone();
        let is_removed = |user: &String| self.notes.contains(&removal_note(user));
        if self.member_with(plan, address).is_some_and(|user| !is_removed(&user)) {
            return item(Outcome::Done, format!("{address} is already in team {team}"));
        }

        self.take_invitation(address);
        self.status.invitations.push(Invitation {
            email: address.to_owned(),
            invited_by: plan.actor().author.name.clone(),
            expires_at: Some(plan.now().later(Duration::from_secs(INVITATION_DAYS * 86_400))),
        });
        self.note(format!("invited {address}"));
        let message = format!(
            "{address} invited to team {team}; tell them to accept within {INVITATION_DAYS} days, in the portal or with `octeliumctl join {team}`"
        );
        item(Outcome::Done, message)
    }

    fn remove(&mut self, plan: &Plan, given: &str) -> Item {
        let team = self.name.clone();
        let is_withdrawn = self.take_invitation(given);
        if is_withdrawn {
            self.note(format!("withdrew the invitation of {given}"));
        }

        let user = self.member_with(plan, given).unwrap_or_else(|| given.to_owned());
        let listed = self.spec.members.as_mut().filter(|_| !self.is_spec_fixed);
        let was_listed = listed.is_some_and(|list| list.users.extract_if(.., |name| *name == user).count() > 0);
        let is_removed = self.take_joined(&user) || was_listed;
        if is_removed {
            self.note(removal_note(&user));
        }

        match self.other_way(plan, &user) {
            Some(way) => item(Outcome::Stays, format!("{user} is still in team {team} {way}")),
            None if was_listed => item(
                Outcome::Done,
                format!(
                    "{user} removed from team {team}; if the team's manifest lists them, an administrator must take them out there too"
                ),
            ),
            None if is_removed => item(Outcome::Done, format!("{user} removed from team {team}")),
            None if is_withdrawn => item(Outcome::Done, format!("{given} is no longer invited to team {team}")),
            None => item(Outcome::Missing, format!("{given} is neither a member of team {team} nor invited")),
        }
    }

    /// How `spec` makes this User a member, and who can end that. It continues a sentence.
    pub fn other_way(&self, plan: &Plan, user: &str) -> Option<String> {
        let state = plan.state();
        let team = &self.name;
        let groups = state.by_name(Kind::User, user).map(|stored| groups_of(state, stored)).unwrap_or_default();

        for (role, list) in [("an owner", &self.spec.owners), ("a member", &self.spec.members)] {
            let Some(list) = list.as_ref().filter(|list| team::has(list, user, &groups)) else { continue };
            let remedy = match list.groups.iter().find(|group| groups.contains(group)) {
                Some(group) => format!(
                    " through Group {group}; ask an administrator to run `octeliumctl delete member {user} --group {group}`, or to end that at the identity provider"
                ),
                None if self.is_spec_fixed => {
                    "; ask an administrator to change the team's object in Kubernetes".to_owned()
                }
                None => format!("; ask an administrator to run `octeliumctl delete member {user} --team {team}`"),
            };
            return Some(format!("as {role}{remedy}"));
        }
        None
    }
}

fn removal_note(user: &str) -> String {
    format!("removed {user}")
}

fn item(outcome: Outcome, message: String) -> Item {
    Item { outcome: outcome.into(), message }
}
