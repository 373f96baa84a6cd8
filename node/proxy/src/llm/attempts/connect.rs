//! The attempts of a voice conversation. They end with a provider's 101, and cost nothing.

use std::{
    sync::Arc,
    task::{Context, Waker},
    time::Duration,
};

use octelium_actors::sessions::SessionEntry;
use octelium_http1::Switched;
use octelium_llm::{Recognized, voice::Address};

use super::{Answer, Attempts, events::Events};
use crate::{
    llm::{failed::Failed, meter::Ending, outgoing::Outgoing, plan::Candidate, time_limit::TimeLimit},
    respond::Rejection,
};

/// The `firstTokenTimeout` of a handshake, unless the model has one.
pub(super) const TIMEOUT: Duration = Duration::from_secs(10);

/// A target that has accepted the handshake.
pub(in crate::llm) struct Connected {
    pub socket: Switched,
    pub candidate: Candidate,
    pub occupied: Occupied,
    pub upstream_session: Option<Arc<SessionEntry>>,
}

/// Holds the conversation's slot, and counts it towards its endpoint's load.
pub(in crate::llm) struct Occupied(Events);

impl Occupied {
    /// Fails if the slot is lost.
    pub fn check(&mut self) -> Result<(), Rejection> {
        let checked = self.0.check_slot(&mut Context::from_waker(Waker::noop()));
        checked.map_err(|error| Rejection::new(error.code_in_response(), error.to_string()))
    }
}

impl Attempts {
    /// Budgets are asked too, so that a spent one refuses with a status. They get their reservations back.
    pub async fn connect(self) -> Result<Connected, Failed> {
        let call = self.call.clone();
        let deadline = TimeLimit::new(call.started, self.plan.model.timeout).deadline;
        let Answer { socket, rest, upstream_session, .. } = Box::pin(self.run(deadline, None)).await?;
        let (socket, (_, events)) = socket.zip(rest).expect("a handshake succeeds only with a 101");

        call.report.borrow_mut().is_relayed = true;
        let mut meter = call.meter.0.borrow_mut();
        meter.close(Ending::Complete);
        let candidate = meter.attempts.last().expect("one has succeeded").candidate.clone();
        Ok(Connected { socket: *socket, candidate, occupied: Occupied(events), upstream_session })
    }
}

impl Candidate {
    /// Where it serves voice.
    pub(in crate::llm) fn address(&self) -> Address<'_> {
        Address {
            base: &self.target.api_for(&self.model).base,
            model: &self.model,
            api_version: self.target.api_version.as_deref(),
            is_vertex: self.provider.is_vertex,
        }
    }
}

/// The handshake for a target. It has nothing of the caller's path and query.
pub(super) fn outgoing(candidate: &Candidate, recognized: &Recognized) -> Result<Outgoing, Rejection> {
    let mut outgoing = Outgoing::default();
    outgoing.edits.set_target(candidate.address().target(recognized))?;
    Ok(outgoing)
}
