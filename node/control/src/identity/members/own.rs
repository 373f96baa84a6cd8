//! A person's own teams, and their answers to invitations. Joining moves their bill, so nothing but their own log-in may agree.

use std::sync::Arc;

use octelium_actors::{login::with_groups, sessions::SessionEntry};
use octelium_api::{
    Kind, Object,
    control::{ListOwnTeamsResponse, list_own_teams_response::Offer, revision::Source},
    core::{User, namespace::status::Invitation},
    name,
    team::{self, Team},
};
use octelium_consensus::{State, Stored, state::Term};
use tonic::Code;

use super::{change::Roster, membership};
use crate::{
    change::{
        plan::{Actor, Author, Plan},
        rejection::Rejection,
        rights::roles::groups_of,
    },
    identity::{approvals::check_person, login::Logins},
};

/// The most people who can join one team.
const JOINED_MAX: usize = 1_000;

impl Logins {
    /// The teams and the open invitations of a Session's User.
    ///
    /// # Errors
    /// If it isn't a person's own log-in.
    pub fn own_teams(&self, session: &SessionEntry) -> Result<ListOwnTeamsResponse, Rejection> {
        let state = self.0.store.state();
        let user = with_groups(&state, &person(&state, session)?);

        let namespaces = state.memberships(user.object.name(), &groups_of(&state, &user));
        let teams =
            namespaces.iter().filter_map(|it| membership(&state, Team::of(&it.object)?, &user.object)).collect();

        let inviting = state.with_term(Kind::Namespace, Term::TeamInvitation(address(&user)));
        let offer = |namespace: &Arc<Stored>| {
            let invitation = invitation(&namespace.object, &user, self.now_unix())?.clone();
            let team = Team::of(&namespace.object)?;
            Some(Offer { team: team.name.to_owned(), invitation: Some(invitation), terms: terms(team) })
        };
        let mut offers: Vec<_> = inviting.filter_map(offer).collect();
        offers.sort_unstable_by(|one, other| one.team.cmp(&other.team));
        Ok(ListOwnTeamsResponse { teams, offers })
    }

    /// Accepts an invitation.
    ///
    /// # Errors
    /// If it isn't a person's own log-in, there is no open invitation, or the team is suspended or full.
    pub async fn join_team(&self, session: &SessionEntry, name: &str) -> Result<(), Rejection> {
        self.0.store.change(&author(session, "JoinTeam"), |plan| join(plan, session, name)).await.map(drop)
    }

    /// Leaves a team, or declines its invitation. Returns a sentence about that.
    ///
    /// # Errors
    /// If it isn't a person's own log-in, or the person has neither joined nor been invited.
    pub async fn leave_team(&self, session: &SessionEntry, name: &str) -> Result<String, Rejection> {
        let author = author(session, "LeaveTeam");
        Ok(self.0.store.change(&author, |plan| leave(plan, session, name)).await?.value)
    }
}

/// It has no Session, whose name the team would read in its Namespace, also that of somebody who only declines.
fn author(session: &SessionEntry, method: &str) -> Actor {
    let author = Author::new(Source::SelfService, &session.user.reference.name);
    Actor { operation: format!("{}/{method}", crate::change::rights::CONTROL), author, ..Actor::default() }
}

fn person(state: &State, session: &SessionEntry) -> Result<Arc<Stored>, Rejection> {
    let user = state.get(Kind::User, &session.user.reference.uid).filter(|_| check_person(session).is_ok());
    let message = "only a person joins or leaves a team, and not with a key, a task or scopes; run `octeliumctl login`";
    user.cloned().ok_or_else(|| Rejection::new(Code::PermissionDenied, message))
}

/// Only an administrator, a verified log-in or a directory with a trusted domain sets this address. Aliases and identifiers don't count.
fn address(user: &Stored) -> &str {
    match &user.object {
        Object::User(User { spec: Some(spec), .. }) => &spec.email,
        _ => "",
    }
}

fn invitation<'n>(namespace: &'n Object, user: &Stored, now_unix: i64) -> Option<&'n Invitation> {
    team::invitations(namespace).iter().find(|it| it.email == address(user) && team::is_open(it, now_unix))
}

fn terms(team: Team<'_>) -> Vec<String> {
    let shares = team.spec.shared_services.iter();
    let shares: Vec<_> = shares.map(|share| share.name.strip_suffix(".default").unwrap_or(&share.name)).collect();
    let such_as = if shares.is_empty() { String::new() } else { format!(", such as {}", shares.join(", ")) };
    vec![
        format!(
            "The team pays for your calls to the Services and models that it may use{such_as}. That includes calls with keys that you already have, and its budgets limit them."
        ),
        "Its owners and viewers see your name, and the time, model, result and cost of those calls. At the team's own Services, they can see all that you send.".to_owned(),
        "They get no power over your log-in, and see none of your other work. You can leave at any time.".to_owned(),
    ]
}

fn namespace(plan: &Plan, name: &str) -> Result<Option<Arc<Stored>>, Rejection> {
    if let Some(violation) = name::violation(Kind::Namespace, name) {
        return Err(Rejection::at("team", violation));
    }
    Ok(plan.state().by_name(Kind::Namespace, name).filter(|stored| Team::of(&stored.object).is_some()).cloned())
}

fn join(plan: &mut Plan, session: &SessionEntry, name: &str) -> Result<(), Rejection> {
    let user = person(plan.state(), session)?;
    let is_invited = |stored: &Arc<Stored>| invitation(&stored.object, &user, plan.now().unix()).is_some();
    let Some(stored) = namespace(plan, name)?.filter(is_invited) else {
        let message = match address(&user) {
            "" => format!(
                "invitations go to an email address, and your User has none; ask an administrator to run `octeliumctl set user {} --email ADDRESS`",
                user.object.name()
            ),
            address => format!(
                "you have no open invitation to a team `{name}`; ask its owners to invite {address} with `octeliumctl create member ADDRESS --team {name}`"
            ),
        };
        return Err(Rejection::new(Code::NotFound, message));
    };

    let mut roster = Roster::of(plan, &stored.object);
    if roster.status.is_locked {
        let message = format!("team `{name}` is suspended; ask its owners when you can join");
        return Err(Rejection::new(Code::FailedPrecondition, message));
    }
    roster.take_invitation(address(&user));
    roster.take_joined(user.object.name());
    if roster.status.joined_users.len() >= JOINED_MAX {
        let message = format!("{JOINED_MAX} people have joined team `{name}`; its owners must remove one first");
        return Err(Rejection::new(Code::ResourceExhausted, message));
    }

    roster.status.joined_users.push(user.object.name().to_owned());
    roster.note(format!("joined by {}", user.object.name()));
    roster.write(plan, &stored);
    Ok(())
}

fn leave(plan: &mut Plan, session: &SessionEntry, name: &str) -> Result<String, Rejection> {
    let user = person(plan.state(), session)?;
    let own = user.object.name();
    let missing = || Rejection::new(Code::NotFound, format!("you are neither in a team `{name}` nor invited to it"));
    let stored = namespace(plan, name)?.ok_or_else(missing)?;

    let mut roster = Roster::of(plan, &stored.object);
    let other_way = roster.other_way(plan, own);
    let is_declined = roster.take_invitation(address(&user));
    let sentence = if roster.take_joined(own) {
        roster.note(format!("left by {own}"));
        match other_way {
            Some(way) => format!("you have left, but are still in team {name} {way}"),
            None => format!("you have left team {name}, and your keys for it no longer work"),
        }
    } else if is_declined {
        // The team knows this person only by the address.
        address(&user).clone_into(&mut plan.revision.author);
        roster.note(format!("declined by {}", address(&user)));
        format!("you have declined the invitation to team {name}")
    } else {
        let way = other_way.ok_or_else(missing)?;
        let message = format!("you can leave only a team that you have joined, and are in team {name} {way}");
        return Err(Rejection::new(Code::FailedPrecondition, message));
    };
    roster.write(plan, &stored);
    Ok(sentence)
}
