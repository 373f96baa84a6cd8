//! Whom a Session's requests belong to. It is worked out with the Session's entry, and everything that records, counts or limits asks it.

use std::sync::Arc;

use octelium_api::{
    Kind, Object, Reference,
    core::{User, user},
    login,
    team::{self, Team},
};
use octelium_consensus::{State, Stored};
use octelium_policy::{Asked, Targets};

use super::{Maker, SessionEntry, UserEntry, entry::CredentialState};
use crate::router::Route;

/// Whether a User may still act. This is the one definition of having left.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Standing {
    /// It may.
    Good,
    /// By `isDisabled`, or by its directory.
    Disabled,
    /// By `octeliumctl lock`.
    Locked,
    /// It belongs to a team whose Namespace is locked.
    TeamLocked,
    /// A User of the same name is someone else.
    Deleted,
}

impl Standing {
    /// That of the User with this uid.
    pub fn of(state: &State, uid: &str) -> Self {
        match state.get(Kind::User, uid).map(|stored| &stored.object) {
            Some(Object::User(user)) => Self::of_user(state, user),
            _ => Self::Deleted,
        }
    }

    /// That of a User which needn't be stored yet.
    pub fn of_user(state: &State, user: &User) -> Self {
        let team = user.metadata.as_ref().and_then(|metadata| state.team(octelium_api::name::suffix(&metadata.name)?));
        if user.status.as_ref().is_some_and(|status| status.is_locked) {
            Self::Locked
        } else if user.spec.as_ref().is_some_and(|spec| spec.is_disabled) || login::is_deactivated(user) {
            Self::Disabled
        } else if team.is_some_and(|team| team.is_locked) {
            Self::TeamLocked
        } else {
            Self::Good
        }
    }

    /// The word that people read.
    pub fn word(self) -> &'static str {
        match self {
            Self::Good => "active",
            Self::Disabled => "disabled",
            Self::Locked => "locked",
            Self::TeamLocked => "suspended",
            Self::Deleted => "deleted",
        }
    }

    /// Whether it may still act.
    pub fn is_good(self) -> bool {
        self == Self::Good
    }
}

/// See the module.
#[derive(Clone)]
pub struct Principal {
    user: Arc<UserEntry>,
    /// The Namespaces of the User's teams, or only the one that its key has chosen.
    teams: Arc<[Arc<Stored>]>,
    /// Whether all that it does is one team's work, as for a team's User or a key with `spec.team`.
    is_confined: bool,
    is_without_roles: bool,
    is_key: bool,
    is_imported: bool,
    is_task: bool,
    standing: Standing,
    /// The Group that its key names to pay, or empty.
    pub(super) payer: Box<str>,
    /// Who has made its token, if that is known.
    pub makers: Box<[Maker]>,
}

impl Principal {
    pub(crate) fn new(user: Arc<UserEntry>, credential: &CredentialState, makers: Box<[Maker]>) -> Self {
        let teams = match &*credential.team {
            "" => user.teams.clone(),
            chosen => user.teams.iter().filter(|team| team.object.name() == chosen).cloned().collect(),
        };
        let is_confined = user.belongs_to_team || !credential.team.is_empty();
        let is_suspended = is_confined && teams.iter().filter_map(|it| Team::of(&it.object)).any(|team| team.is_locked);
        Self {
            standing: if is_suspended && user.standing.is_good() { Standing::TeamLocked } else { user.standing },
            teams,
            is_confined,
            is_key: credential.is_key,
            is_imported: credential.is_imported,
            is_task: false,
            is_without_roles: credential.is_without_roles,
            payer: credential.payer.clone(),
            makers,
            user,
        }
    }

    /// That of its tasks.
    pub(super) fn of_task(&self) -> Self {
        Self { is_task: true, is_without_roles: true, ..self.clone() }
    }

    /// The name and uid of its User.
    pub fn user(&self) -> &Reference {
        &self.user.reference
    }

    /// The [`octelium_api::budget::ledger_uid`] of its User.
    pub fn ledger_uid(&self) -> &str {
        self.user.ledger_uid.get_or_init(|| octelium_api::budget::ledger_uid(&self.user.user.stored().object).into())
    }

    /// Whether its User has left, or the one team that it works for is suspended.
    #[inline]
    pub fn standing(&self) -> Standing {
        self.standing
    }

    /// Whether it may administer as its User. A key goes on serving when a maker leaves, but no longer administers.
    pub fn has_roles(&self) -> bool {
        !self.is_without_roles && !self.sponsors().iter().any(Maker::has_left)
    }

    /// The makers that its roles depend on, and that pass on to the tokens that it makes. The log-in of one of the cluster's
    /// people has none: otherwise, an administrator who leaves would take all along whom she has let in.
    pub fn sponsors(&self) -> &[Maker] {
        let is_own_login = self.user.kind == user::spec::Type::Human && !self.is_key && !self.user.belongs_to_team;
        if is_own_login { &[] } else { &self.makers }
    }

    /// Why it may lack a role that manifests give its User, and what to do.
    pub fn why_no_roles(&self) -> Option<String> {
        if self.is_task {
            return Some(
                "the token is a task's, so it administers nothing; ask the person who started the task".to_owned(),
            );
        }
        if self.is_imported {
            return Some("the key was imported, so it administers nothing; log in instead".to_owned());
        }
        if self.is_without_roles {
            return Some("the key wasn't made to administer: it lacks `scope.mayAdminister`, or has `withoutRoles`; for more than its own balance, usage and calls, log in instead".to_owned());
        }
        if let Some(Maker { name, standing, .. }) = self.sponsors().iter().find(|maker| maker.has_left()) {
            let standing = standing.word();
            return Some(format!(
                "the token's creator `{name}` is {standing}, so it administers nothing; have someone else rotate it"
            ));
        }
        let team = self.teams().find(|team| team.is_locked)?.name;
        Some(format!(
            "team `{team}` is suspended with its roles, until an administrator runs `octeliumctl unlock namespace {team}`"
        ))
    }

    /// The teams that it can work for, by name.
    pub fn teams(&self) -> impl Iterator<Item = Team<'_>> {
        self.teams.iter().filter_map(|namespace| Team::of(&namespace.object))
    }

    /// The team for which it does all that it does.
    #[inline]
    pub fn only_team(&self) -> Option<Team<'_>> {
        if self.is_confined { self.teams().next() } else { None }
    }

    /// The team for which it works in a request. A member does so only at the team's Services, within its shares, and
    /// with the models whose `allow` lists it.
    /// `item` is the model, tool or operation.
    #[inline]
    pub fn team_at(&self, route: &Route, item: Option<&str>) -> Option<Team<'_>> {
        if self.teams.is_empty() { None } else { self.only_team().or_else(|| self.choose_team(route, item)) }
    }

    fn choose_team(&self, route: &Route, item: Option<&str>) -> Option<Team<'_>> {
        let is_shared = |team: &Team<'_>| {
            let share = team.share(&route.reference.name);
            share.is_some_and(|share| {
                item.is_none_or(|item| {
                    [&share.models, &share.tools, &share.operations].iter().all(|list| team::covers(list, item))
                })
            })
        };
        // Or a member whom another rule admits would escape the team's Budget under another name of a shared model.
        let shares_alias = |team: &Team<'_>| {
            let models = team.share(&route.reference.name).map_or(&[][..], |share| &share.models);
            item.is_some_and(|item| !models.is_empty() && route.lists(models, Asked::Model(item, Targets::First)))
        };
        let rank = |team: &Team<'_>| {
            let is_owner = route.team() == Some(team.name);
            let is_shared = is_shared(team);
            let by_model =
                item.and_then(|model| route.rank_of_team(model, &self.user, team.name)).filter(|_| !team.is_locked);
            let by_service =
                route.llm.as_ref().is_some_and(|llm| llm.allows.teams_of_service.iter().any(|it| it == team.name));
            // A team sets its own prices, so it can't make another one pay by listing it.
            let is_listed = (by_model.is_some() || by_service) && route.team().is_none();
            // A locked team still pays, or its members would escape its Budget where another rule lets them in.
            let is_named = is_owner || is_shared || is_listed;
            (is_named || shares_alias(team)).then_some((
                !is_named,
                by_model.is_none(),
                by_model,
                !is_owner,
                team.is_locked,
                !by_service,
            ))
        };
        self.teams().filter_map(|team| Some((rank(&team)?, team))).min_by_key(|(rank, _)| *rank).map(|(_, team)| team)
    }
}

/// The one team that pays for a call to a model: the caller's, or else the Service's.
pub fn paying_team<'a>(session: Option<&'a SessionEntry>, route: &'a Route, model: &str) -> Option<Team<'a>> {
    let of_caller = session.and_then(|session| session.principal.team_at(route, Some(model)));
    of_caller.or_else(|| Some(route.confinement.as_ref()?.team()))
}
