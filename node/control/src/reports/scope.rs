//! Keeps reports to the caller's [`Scope`]. Nodes apply it before they cut an answer to size, so it travels with the question.

use octelium_api::{Kind, Object, control::Whose, name, team::Role};
use octelium_consensus::{
    State,
    question::{self, Question, Request},
};
use tonic::Code;

pub(crate) use crate::change::rights::Scope;
use crate::change::{
    list,
    plan::Actor,
    rejection::{Rejection, Violation},
    rights::{FORBIDDEN, Own, Teams},
};

/// A team isn't told which nodes there are.
pub(crate) const NODE_MISSING: &str = "a node doesn't answer, so its part is missing";

/// What the present call may report on, or with `Role::Owner` act on.
pub(crate) fn of(actor: &Actor, role: Role) -> Scope {
    let method = actor.operation.rsplit('/').next().unwrap_or_default();
    actor.rights.as_ref().map_or(Scope::All, |rights| rights.scope(method, role))
}

/// What a report of requests covers: those in `scope`, and beside them those that are `own`.
pub(crate) struct Coverage {
    pub scope: Scope,
    /// Never set with [`Scope::All`].
    pub own: Option<Own>,
}

impl Coverage {
    /// That of the present call, whose request has this value of [`Whose`] at `path`.
    ///
    /// # Errors
    /// If the value is unknown, or it would cover only the caller's own and nothing is.
    pub fn of(actor: &Actor, whose: i32, path: &str) -> Result<Self, Rejection> {
        let whose = Whose::try_from(whose).map_err(|_| Rejection::at(path, "must be OWN or VISIBLE"))?;
        let scope = of(actor, Role::Viewer);
        if whose == Whose::Own || scope.is_empty() {
            return Ok(Self::own(actor.rights().require_own()?));
        }
        let own = (whose == Whose::Visible && scope != Scope::All).then(|| actor.rights().own()).flatten();
        Ok(Self { scope, own })
    }

    pub fn own(own: Own) -> Self {
        Self { scope: Scope::of_teams([]), own: Some(own) }
    }
}

/// A question to the nodes, which they answer within `scope`.
pub(crate) fn limit<'a>(scope: &Scope, question: Question, body: &'a [u8]) -> Request<'a> {
    let Scope::Teams(teams) = scope else { return question.with(body) };
    let (names, uids) = teams.0.clone().into_iter().unzip();
    Request { question, body, teams: Some(question::Teams { names, uids }) }
}

/// The inverse of [`limit`].
pub(crate) fn of_request(state: &State, teams: Option<question::Teams>) -> Scope {
    let Some(question::Teams { names, uids }) = teams else { return Scope::All };
    if uids.is_empty() {
        return Scope::of_teams(names.iter().filter_map(|team| state.team(team)));
    }
    Scope::Teams(Teams(names.into_iter().zip(uids).collect()))
}

/// A refusal that the call's record shows as a denial.
pub(crate) fn refusal(path: &str, message: impl Into<String>) -> Rejection {
    Violation { reason: FORBIDDEN, ..Violation::coded(Code::PermissionDenied, path, message) }.into()
}

/// # Errors
/// PERMISSION_DENIED at `path`, unless the scope has this full name.
pub(crate) fn require(scope: &Scope, kind: Kind, name: &str, path: &str) -> Result<(), Rejection> {
    if scope.has(name) { Ok(()) } else { Err(refusal(path, format!("{kind} `{name}` is outside your teams"))) }
}

/// As [`list::find`] by the name of a Service or User. Outside the scope, the error doesn't tell whether it exists.
pub(crate) fn find<'s>(
    state: &'s State,
    scope: &Scope,
    kind: Kind,
    given: &str,
    path: &str,
) -> Result<&'s Object, Rejection> {
    if name::violation(kind, given).is_none() {
        let full = if kind == Kind::Service { name::canonical_service(given) } else { given.to_owned() };
        require(scope, kind, &full, path)?;
    }
    Ok(&list::find(state, kind, "", given, path)?.object)
}
