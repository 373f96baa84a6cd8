//! The people's side: lists and shows approvals, and records decisions with their audit trail.

use std::{cmp::Reverse, sync::Arc};

use octelium_actors::sessions::SessionEntry;
use octelium_api::{
    control::revision::Source,
    user::{
        Approval, ApprovalList,
        approval::{Call, State as Stage},
    },
};
use octelium_consensus::State;
use prost_types::Timestamp;
use tonic::Status;

use super::{
    Obstacle, approver, catch_up,
    record::{self, Kept, Record},
    with_url,
};
use crate::{
    change::{
        clock::Now,
        operation,
        plan::{Actor, Plan},
        rejection::Rejection,
        revision::{CANCELLED, Subject},
    },
    identity::login::{Challenge, Holder, Logins, Refusal},
};

/// Of what a rejection tells the caller.
pub const REASON_BYTES_MAX: usize = 500;
const LISTED_MAX: usize = 200;
/// How much of a request's digest the history has.
const AUDITED_DIGEST_BYTES: usize = 8;

/// A browser's response to the challenge of a [`Review`].
#[derive(Clone, Copy)]
pub struct Passkey<'a> {
    pub state: &'a str,
    pub response: &'a str,
}

#[derive(Clone, Copy)]
pub enum Decision<'a> {
    Approve(Option<Passkey<'a>>),
    /// With what the caller is told.
    Reject(&'a str),
}

#[derive(Debug, thiserror::Error)]
pub enum DecisionError {
    #[error("there is no such approval for you; it may have expired, or its Session may have ended")]
    NotFound,
    #[error("the request has been let through already")]
    Used,
    #[error("reason: must be one line of at most {REASON_BYTES_MAX} bytes")]
    Reason,
    #[error(transparent)]
    Obstacle(#[from] Obstacle),
    #[error(transparent)]
    Refused(#[from] Refusal),
}

impl From<Rejection> for DecisionError {
    fn from(rejection: Rejection) -> Self {
        Self::Refused(rejection.into())
    }
}

impl From<DecisionError> for Status {
    fn from(error: DecisionError) -> Self {
        match error {
            DecisionError::NotFound => Self::not_found(error.to_string()),
            DecisionError::Reason => Self::invalid_argument(error.to_string()),
            DecisionError::Used | DecisionError::Obstacle(Obstacle::Decided) => {
                Self::failed_precondition(error.to_string())
            }
            DecisionError::Obstacle(_) => Self::permission_denied(error.to_string()),
            DecisionError::Refused(refusal) => refusal.into(),
        }
    }
}

/// An approval as one Session sees it.
pub struct Review {
    /// With the whole call, until it is used or rejected.
    pub approval: Approval,
    pub obstacle: Option<Obstacle>,
    /// Set if the person is to approve with a passkey.
    pub challenge: Option<Challenge>,
}

/// What the history calls a call. It has nothing that the caller could fill with arguments.
pub(super) fn audited(call: &Call) -> &str {
    let tool = if call.mcp_method == "tools/call" { &call.mcp_name } else { &call.mcp_method };
    [&call.operation, tool].into_iter().find(|name| !name.is_empty()).unwrap_or(&call.method)
}

fn audit(plan: &mut Plan, record: &Record, session: &SessionEntry, done: &str) {
    let Approval { id, user, call, .. } = &record.approval;
    let call = call.clone().unwrap_or_default();
    let digest: Vec<_> = record.digest.iter().take(AUDITED_DIGEST_BYTES).map(|byte| format!("{byte:02x}")).collect();
    plan.record(Subject::Approval.act(&[id, user, &call.service, audited(&call), &digest.concat()], done));
    plan.revision.set_source(Source::Api);
    plan.revision.author.clone_from(&session.user.reference.name);
    plan.revision.session.clone_from(&session.reference.name);
    "DecideApproval".clone_into(&mut plan.revision.method);
}

impl Logins {
    fn find_approval(&self, state: &State, now: Now, session: &SessionEntry, id: &str) -> Result<Kept, DecisionError> {
        let kept = Kept::by_id(state, &self.0.store.sealing, id);
        kept.filter(|kept| approver::may_see(&kept.record, session) && !kept.record.is_over(state, now))
            .ok_or(DecisionError::NotFound)
    }

    fn approvals_for<'a>(&'a self, state: &'a State, session: &'a SessionEntry) -> impl Iterator<Item = Record> + 'a {
        let (sealing, now) = (&self.0.store.sealing, self.0.store.now());
        let all = record::names(state, record::PREFIX).filter_map(move |name| Kept::open(state, sealing, name));
        all.map(|kept| kept.record).filter(move |it| approver::may_see(it, session) && !it.is_over(state, now))
    }

    /// The record as it counts now, and the steps that the Session could agree to.
    fn judge(
        &self,
        state: &State,
        record: &Record,
        session: &SessionEntry,
        has_passkey: bool,
    ) -> (Approval, Result<Vec<usize>, Obstacle>) {
        let mut approval = with_url(&self.0, record.present(state));
        let steps = approver::open_steps(state, (record, &approval), session, has_passkey);
        approval.obstacle = steps.as_ref().err().map(Obstacle::to_string).unwrap_or_default();
        (approval, steps)
    }

    /// Whether the Session's list may have any. It doesn't search among many.
    pub fn has_approvals(&self, session: &SessionEntry) -> bool {
        let state = self.0.store.state();
        record::names(&state, record::PREFIX).nth(LISTED_MAX).is_some()
            || self.approvals_for(&state, session).next().is_some()
    }

    /// The approvals that the Session may see. `all`: also those that are decided.
    pub async fn approvals(&self, session: &Arc<SessionEntry>, all: bool) -> Result<ApprovalList, Status> {
        catch_up(&self.0).await?;
        let (logins, session) = (self.clone(), session.clone());
        let listing = self.0.one_listing(move || {
            let (state, is_browser) =
                (logins.0.store.state(), session.status().is_some_and(|status| status.is_browser));
            let judged =
                logins.approvals_for(&state, &session).map(|it| logins.judge(&state, &it, &session, is_browser).0);
            let mut items: Vec<_> = judged.filter(|approval| all || approval.state() == Stage::Pending).collect();
            items.sort_by_key(|approval| Reverse(approval.created_at.map(|at| (at.seconds, at.nanos))));
            let has_more = items.len() > LISTED_MAX;
            items.truncate(LISTED_MAX);
            ApprovalList { items, has_more }
        });
        listing.await
    }

    pub async fn review(&self, session: &SessionEntry, id: &str) -> Result<Review, DecisionError> {
        catch_up(&self.0).await?;
        let state = self.0.store.state();
        let kept = self.find_approval(&state, self.0.store.now(), session, id)?;
        let is_browser = session.status().is_some_and(|status| status.is_browser);
        let challenge = is_browser.then(|| self.begin_approving(session, id)).flatten();
        let (mut approval, steps) = self.judge(&state, &kept.record, session, challenge.is_some());
        match kept.call(&state, &self.0.store.sealing) {
            Some((call, _)) => approval.call = Some(call),
            // Nobody may take the abridged call for all that they approve.
            None if approval.state() == Stage::Pending => return Err(DecisionError::NotFound),
            None => {}
        }
        let needs_passkey = steps.iter().flatten().any(|position| approval.steps[*position].require_passkey);
        Ok(Review { approval, obstacle: steps.err(), challenge: challenge.filter(|_| needs_passkey) })
    }

    /// Making the same decision again changes nothing.
    pub async fn decide(
        &self,
        session: &SessionEntry,
        id: &str,
        decision: Decision<'_>,
    ) -> Result<Approval, DecisionError> {
        let actor = Actor { operation: operation::LOGIN.to_owned(), ..Actor::default() };
        let done = self.0.store.change(&actor, |plan| {
            let mut kept = self.find_approval(plan.state(), plan.now(), session, id)?;
            match decision {
                Decision::Approve(passkey) => self.agree(plan, &mut kept, session, passkey)?,
                Decision::Reject(reason) => self.reject(plan, &mut kept, session, reason)?,
            }
            Ok::<_, DecisionError>(self.judge(plan.state(), &kept.record, session, false).0)
        });
        Ok(done.await?.value)
    }

    fn agree(
        &self,
        plan: &mut Plan,
        kept: &mut Kept,
        session: &SessionEntry,
        passkey: Option<Passkey<'_>>,
    ) -> Result<(), DecisionError> {
        let (record, person, now) = (&mut kept.record, &session.user.reference, plan.now());
        let (present, steps) = self.judge(plan.state(), record, session, passkey.is_some());
        let has_agreed = approver::is_person(record, session)
            && present.state() != Stage::Rejected
            && present.steps.iter().any(|step| step.approved_by == person.name);
        let steps = match steps {
            Err(obstacle) if has_agreed && obstacle != Obstacle::PasskeyNeeded => return Ok(()),
            steps => steps?,
        };
        let holder = Holder::complete(plan, session)?;
        if let Some(Passkey { state, response }) = passkey {
            self.verify_approving(plan, (&holder, session), &present.id, state, response)?;
        }
        for position in steps {
            let step = &mut record.approval.steps[position];
            (step.approved_by, step.approved_at) = (person.name.clone(), Some(now.timestamp()));
            record.approvers[position].clone_from(&person.uid);
        }
        if record.present(plan.state()).state() == Stage::Approved {
            // Agreements that lapse and are given again don't prolong it for ever.
            let answered = now.unix().min(present.created_at.unwrap_or_default().seconds + record.life_seconds);
            record.approval.expires_at = Some(Timestamp { seconds: answered + record.life_seconds, nanos: 0 });
        }
        audit(plan, record, session, "approved");
        plan.key(kept.put(&self.0.store.sealing));
        Ok(())
    }

    fn reject(
        &self,
        plan: &mut Plan,
        kept: &mut Kept,
        session: &SessionEntry,
        reason: &str,
    ) -> Result<(), DecisionError> {
        if reason.len() > REASON_BYTES_MAX || reason.contains(char::is_control) {
            return Err(DecisionError::Reason);
        }
        let approval = &mut kept.record.approval;
        match approval.state() {
            Stage::Rejected => return Ok(()),
            Stage::Used => return Err(DecisionError::Used),
            _ => approval.set_state(Stage::Rejected),
        }
        (approval.rejected_by, approval.reason) = (session.user.reference.name.clone(), reason.to_owned());
        audit(
            plan,
            &kept.record,
            session,
            if approver::is_person(&kept.record, session) { "rejected" } else { CANCELLED },
        );
        plan.key(kept.put(&self.0.store.sealing));
        plan.key(kept.put_call(&self.0.store.sealing, None));
        Ok(())
    }
}
