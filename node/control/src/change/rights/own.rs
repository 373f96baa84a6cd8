//! What is a caller's own: the third source of rights, after Policies and roles. It needs no rule, but one can deny it.

use std::sync::Arc;

use octelium_actors::{
    access::Reason,
    context_of,
    login::has_own_views,
    plans::policies_of,
    sessions::{Gate, SessionEntry, gate},
};
use octelium_api::meta::ObjectReference;
use octelium_consensus::State;
use octelium_policy::{Effect, OwnedRequest, Request};
use tonic::Code;

use super::{CONTROL, Caller, FORBIDDEN, Rights, methods, methods::Need};
use crate::change::rejection::{Rejection, Violation};

/// Whose usage, calls and limits a caller sees as its own.
#[derive(Clone)]
pub struct Own {
    /// The caller.
    pub session: Arc<SessionEntry>,
    /// Set if only the work of this Credential is the caller's own, and not all of its User's.
    pub key: Option<ObjectReference>,
}

/// Why nothing is a caller's own in a call.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum NoOwnView {
    /// By the ClusterConfig.
    #[error(
        "this cluster doesn't show people and keys their own usage, calls and limits; ask an administrator to run \
         `octeliumctl set clusterconfig --own-views on`"
    )]
    Disabled,
    /// By a rule, a gate or the Session's scopes.
    #[error("a Policy, or the state of your Session, denies this; ask an administrator")]
    Denied,
    /// The caller is a task.
    #[error("a task's token can't do this; ask the person who started the task")]
    Task,
    /// The caller is narrower than its User, and the method is about all that is the User's.
    #[error("a key sees only its own balance, usage and calls, and changes nothing; use `octeliumctl login` for this")]
    Key,
}

impl From<NoOwnView> for Rejection {
    fn from(cause: NoOwnView) -> Self {
        Violation { reason: FORBIDDEN, ..Violation::coded(Code::PermissionDenied, "", cause.to_string()) }.into()
    }
}

impl Own {
    /// That of a person whom the portal has admitted. It asks no rule, and takes no key or task.
    pub(crate) fn in_portal(state: &State, session: &Arc<SessionEntry>) -> Result<Self, NoOwnView> {
        require_views(state).map(|()| Self { session: session.clone(), key: None })
    }

    fn at_api(session: &Arc<SessionEntry>) -> Result<Self, NoOwnView> {
        if session.task.is_some() {
            return Err(NoOwnView::Task);
        }
        if gate::closed_for_session(session).is_some() {
            return Err(NoOwnView::Denied);
        }

        let is_key = session.credential.is_key || is_narrowed(session);
        let credential = || session.status().and_then(|status| status.credential_ref.clone()).ok_or(NoOwnView::Denied);
        Ok(Self { session: session.clone(), key: is_key.then(credential).transpose()? })
    }

    /// The name and uid of the caller's User.
    pub fn user(&self) -> &ObjectReference {
        &self.session.user.reference
    }

    /// The view in which one request is explained by its ID. A key that may do all that its User may can ask about any of that User's.
    pub(crate) fn for_known_id(self) -> Self {
        if is_narrowed(&self.session) { self } else { Self { key: None, ..self } }
    }
}

fn require_views(state: &State) -> Result<(), NoOwnView> {
    if has_own_views(state) { Ok(()) } else { Err(NoOwnView::Disabled) }
}

/// Whether it has less than its User: by its Credential, or because its maker has left and may have kept the token.
fn is_narrowed(session: &SessionEntry) -> bool {
    let is_for_one_of_several_teams = !session.credential.team.is_empty() && session.user.team().is_none();
    !session.principal.has_roles() || session.credential.scope.is_some() || is_for_one_of_several_teams
}

impl Rights {
    /// Whose own the present call may show, if anybody's.
    pub fn own(&self) -> Option<Own> {
        self.own_in_present_call().ok()
    }

    /// # Errors
    /// PERMISSION_DENIED with the reason, if [`Self::own`] is `None`.
    pub fn require_own(&self) -> Result<Own, Rejection> {
        Ok(self.own_in_present_call()?)
    }

    /// Whose own a call of this method of the `ControlService` could show.
    pub(crate) fn own_in(&self, method: &str) -> Result<Own, NoOwnView> {
        let caller = self.caller.as_ref().ok_or(NoOwnView::Denied)?;
        self.own_in_call(caller, &caller.call.calling(methods::named(CONTROL, method)))
    }

    /// The caller, for a change of what is its User's. Turning the views off doesn't forbid those.
    ///
    /// # Errors
    /// PERMISSION_DENIED for a key or a task, and if a rule denies the present call.
    pub fn require_person(&self) -> Result<Arc<SessionEntry>, Rejection> {
        Ok(self.person()?)
    }

    /// Whether the present call may begin for the sake of what is the caller's own. `None` if its method shows no such thing.
    pub(super) fn admits_own(&self) -> Option<Result<(), NoOwnView>> {
        let method = self.caller.as_ref()?.call.grpc()?;
        Some(match (methods::need(method)?, method.method) {
            (Need::Person, _) => self.person().map(drop),
            // It shows a record.
            (Need::ReportOrOwn, "ExplainDecision") => {
                self.own_in_present_call().and_then(|_| self.own_in("ReadAccessLog")).map(drop)
            }
            // Of all Sessions, only a personal key's needs an own view to ask what it may do.
            (Need::Own | Need::ReportOrOwn, _) | (Need::Session, "ListPermissions") => {
                self.own_in_present_call().map(drop)
            }
            (Need::Resources(_) | Need::Report(_) | Need::Session, _) => return None,
        })
    }

    /// Whether the present call has begun without a Policy or a role, and so counts in its User's share of own views.
    pub(crate) fn is_own_view(&self) -> bool {
        let Some(method) = self.caller.as_ref().and_then(|caller| caller.call.grpc()) else { return false };
        let lacks_role = match (methods::need(method), method.method) {
            // These have limits of their own, and work depends on them.
            (Some(Need::Session), "CreateTask" | "EndTask" | "ClearMarks") => false,
            (Some(Need::Session | Need::ReportOrOwn), _) => self.roles.is_empty(),
            (Some(Need::Own | Need::Person), _) => true,
            (Some(Need::Resources(_) | Need::Report(_)) | None, _) => false,
        };
        lacks_role && self.is_by_role()
    }

    fn person(&self) -> Result<Arc<SessionEntry>, NoOwnView> {
        let caller = self.caller.as_ref().ok_or(NoOwnView::Denied)?;
        let own = Own::at_api(caller.undenied(&caller.call)?)?;
        if own.key.is_some() { Err(NoOwnView::Key) } else { Ok(own.session) }
    }

    fn own_in_present_call(&self) -> Result<Own, NoOwnView> {
        let caller = self.caller.as_ref().ok_or(NoOwnView::Denied)?;
        self.own_in_call(caller, &caller.call)
    }

    fn own_in_call(&self, caller: &Caller, call: &OwnedRequest) -> Result<Own, NoOwnView> {
        let session = caller.undenied(call)?;
        require_views(&self.state)?;
        Own::at_api(session)
    }
}

impl Caller {
    /// Its Session, unless a gate or a rule refuses this call.
    fn undenied(&self, call: &OwnedRequest) -> Result<&Arc<SessionEntry>, NoOwnView> {
        let (route, session) = self.access.route.as_ref().zip(self.access.session.as_ref()).ok_or(NoOwnView::Denied)?;
        let decision = self.access.decision(call, None, None, self.now);
        let is_open = match decision.reason {
            Reason::NoPolicyMatch { .. } => true,
            // The scopes of a personal key list its Services. They close the gate before any rule is asked.
            Reason::Gate(Gate::ScopeUnauthorized) if session.credential.is_key => {
                let context = context_of(route, Some(session), Some(call), self.now.unix_nanos());
                let policies = policies_of(route, Some(session)).into_iter().map(AsRef::as_ref);
                let by_rules = octelium_policy::decide(policies, &context);
                by_rules.effect == Effect::Allow || matches!(by_rules.reason, octelium_policy::Reason::NoPolicyMatch)
            }
            _ => decision.is_allowed,
        };
        if is_open { Ok(session) } else { Err(NoOwnView::Denied) }
    }
}
