//! Lets all nodes share the leader's rounds of heartbeats. With a round for each node, messages would grow with the square of their number.
//!
//! A shared answer comes with its age, and each node asks again when that reaches [`super::ASK_EVERY`]. So all soon ask at the same moment.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};

use super::stored::Confirmation;
use crate::{
    boot_time_ns,
    error::Error,
    forward::LEADER_WITHIN,
    replica::Replica,
    transport::wire::{Confirmed, Greeting},
};

/// A round answers the questions that arrive this long after its start.
const SHARED_FOR_NS: u64 = 400_000_000;
/// A question to the leader stands in for a greeting this long.
const GREETS_FOR: Duration = Duration::from_millis(600);

#[derive(Default)]
pub struct Rounds {
    /// The last round that this node led. It is locked while the next is under way.
    last: tokio::sync::Mutex<Option<Confirmation>>,
    /// The leader that last read this node's greeting in a question, and when that was sent.
    asked: Mutex<Option<(u64, Instant)>>,
}

impl Rounds {
    pub fn has_just_asked(&self, node: u64) -> bool {
        self.asked.lock().is_some_and(|(leader, at)| leader == node && at.elapsed() < GREETS_FOR)
    }
}

impl Replica {
    /// Like [`Self::confirm_now`], for a moment that may be shortly before the call.
    pub(super) async fn confirm_recently(&self) -> Result<Confirmation, Error> {
        let Some((leader, node)) = self.other_leader() else { return self.shared_round().await };
        let asked = boot_time_ns();
        let sent = Instant::now();

        let greeting = Greeting { accepts_age: true, ..self.greeting() };
        let age_ns = self.confirm_through(Some((leader, node)), greeting, sent + LEADER_WITHIN).await?;
        *self.inner.rounds.asked.lock() = age_ns.map(|_| (leader, sent));
        Ok(Confirmation { asked: asked.saturating_sub(age_ns.unwrap_or(0)), index: self.state().index() })
    }

    /// The leader's answer to another node.
    pub(crate) async fn confirm_for(&self, greeting: &Greeting) -> Result<Confirmed, Error> {
        if !greeting.accepts_age {
            let confirmed = self.confirmed(self.confirm_here().await?, 0);
            let contradicts = greeting.last_request.as_ref().is_some_and(|request| self.state().contradicts(request));
            return Ok(Confirmed { contradicts, ..confirmed });
        }

        let arrived = boot_time_ns();
        let Confirmation { asked, index } = self.shared_round().await?;
        let age_ns = arrived.saturating_sub(asked);
        // The other node's clock may run a little faster.
        Ok(self.confirmed(index, age_ns + age_ns / 500))
    }

    fn confirmed(&self, index: u64, age_ns: u64) -> Confirmed {
        let log_id = self.inner.storage.log_id(index).map(Into::into);
        Confirmed { index: Some(index), age_ns: Some(age_ns), log_id, contradicts: false }
    }

    /// It goes by the boot clock. Openraft's lease wouldn't count the time for which a leader was suspended.
    async fn shared_round(&self) -> Result<Confirmation, Error> {
        let arrived = boot_time_ns();
        let locking = timeout_at(Instant::now() + LEADER_WITHIN, self.inner.rounds.last.lock());
        let mut last = locking.await.map_err(|_| Error::NotLeader)?;
        if let Some(recent) = last.filter(|last| last.asked + SHARED_FOR_NS > arrived) {
            return Ok(recent);
        }

        let asked = boot_time_ns();
        Ok(*last.insert(Confirmation { asked, index: self.confirm_here().await? }))
    }
}
