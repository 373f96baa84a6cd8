//! Which reservation pays for which response. A provider begins responses by itself, so one is reserved ahead.

use std::{collections::VecDeque, time::Duration};

use octelium_llm::{
    Prompt, Reading,
    voice::{Key, Tracker, Work},
};

use super::{
    decide::{Allowed, Decider},
    maximum::SessionMaximum,
};
use crate::{
    exchange::Exchange,
    llm::attempts::charge::{OpenCharge, Patience, Reservation},
    respond::{Code, Rejection},
};

/// An unused reservation is made anew after this time, so that it follows periods, prices and new Budgets.
const RENEW_AFTER: Duration = Duration::from_secs(60);
/// How many responses may be asked for or under way.
const RESPONSES_MAX: usize = 16;

pub(super) struct Charges {
    /// For the next response that the caller hasn't asked for.
    ahead: Reservation,
    /// For those that it has asked for.
    asked: VecDeque<Reservation>,
    /// It holds no amount, as nobody knows how long the caller will speak.
    transcription: Option<Reservation>,
    open: Vec<(Key, Work, OpenCharge)>,
    /// Whether a response has begun that nothing was reserved for.
    is_overdrawn: bool,
    /// Whether a transcription was charged since its budgets were last asked.
    has_transcribed: bool,
}

impl Charges {
    pub async fn new(outer: &mut Exchange, allowed: Allowed) -> Result<Self, Rejection> {
        Ok(Self {
            ahead: Reservation::new(outer, allowed, Patience::Wait).await?,
            asked: VecDeque::new(),
            transcription: None,
            open: Vec::new(),
            is_overdrawn: false,
            has_transcribed: false,
        })
    }

    fn responses(&self) -> usize {
        self.asked.len() + self.open.iter().filter(|(_, work, _)| *work == Work::Response).count()
    }

    /// During a response, the next reservation might have to wait for that one's refund.
    fn lacks_ahead(&self) -> bool {
        self.is_overdrawn || !self.ahead.is_held() && self.responses() == 0
    }

    pub fn needs_renewal(&self) -> bool {
        self.has_transcribed || self.lacks_ahead()
    }

    /// Decides and reserves again for what has been used. `session` is the prompt of the next response.
    pub async fn renew(
        &mut self,
        decider: &Decider,
        outer: &mut Exchange,
        session: &Prompt,
        maximum: &mut SessionMaximum,
    ) -> Result<(), Rejection> {
        let model = self.transcription().map(|allowed| allowed.plan.prompt.model.clone());
        self.has_transcribed = false;
        if let Some(model) = model {
            let allowed = decider.transcription(outer, &model).await?;
            match self.transcribe(outer, allowed, Patience::GoOn).await {
                // Something is left, and our own response may be what holds it.
                Err(rejection) if rejection.code == Code::BudgetHeld => {}
                reserved => reserved?,
            }
        }

        if self.lacks_ahead() {
            let allowed = decider.response(outer, session.clone(), None).await?;
            maximum.lower(allowed.imposed_max())?;
            self.reserve_ahead(outer, allowed).await?;
        }
        Ok(())
    }

    async fn reserve_ahead(&mut self, outer: &mut Exchange, allowed: Allowed) -> Result<(), Rejection> {
        self.ahead.release();
        self.ahead = Reservation::new(outer, allowed, Patience::Wait).await?;
        self.is_overdrawn = false;
        Ok(())
    }

    /// Holds the next response to a message's decision, if that has other budgets or tools.
    pub async fn follow(&mut self, outer: &mut Exchange, allowed: Allowed) -> Result<(), Rejection> {
        if self.lacks_ahead() || self.responses() == 0 && !self.ahead.covers(&allowed.plan) {
            self.reserve_ahead(outer, allowed).await?;
        }
        Ok(())
    }

    /// Reserves for a response that the caller asks for. Returns its maximum of output, which a budget may have lowered.
    pub async fn ask(&mut self, outer: &mut Exchange, allowed: Allowed) -> Result<Option<u64>, Rejection> {
        if self.responses() >= RESPONSES_MAX {
            let cause = format!("{RESPONSES_MAX} responses are under way; wait for one to end before asking for more");
            return Err(Rejection::new(Code::LimitExceeded, cause));
        }

        self.ahead.release();
        let reservation = Reservation::new(outer, allowed, Patience::Wait).await?;
        let output_max = reservation.allowed.candidate().output_max;
        self.asked.push_back(reservation);
        Ok(output_max)
    }

    /// Frees what was reserved for responses that the provider has refused.
    pub fn forget_asked(&mut self) {
        self.asked.clear();
    }

    /// Charges later transcriptions by this decision. The next response must be reserved again afterwards.
    pub async fn transcribe(
        &mut self,
        outer: &mut Exchange,
        allowed: Allowed,
        patience: Patience,
    ) -> Result<(), Rejection> {
        self.ahead.release();
        self.transcription.insert(Reservation::new(outer, allowed, patience).await?).release();
        Ok(())
    }

    pub fn transcription(&self) -> Option<&Allowed> {
        self.transcription.as_ref().map(|reservation| &*reservation.allowed)
    }

    /// Never fails: what the provider has begun is charged, if need be as debt.
    pub fn begin(&mut self, key: Key, work: Work, estimate: Reading, has_shadows: bool) {
        let mut asked = if work == Work::Response { self.asked.pop_front() } else { None };
        let own = if work == Work::Response { &mut asked } else { &mut self.transcription };
        self.is_overdrawn |= own.is_none() && !self.ahead.is_held();

        let charge = own.as_mut().unwrap_or(&mut self.ahead).begin(has_shadows);
        charge.update(estimate);
        self.open.push((key, work, charge));
    }

    /// `why` is the reason for which the conversation is closing.
    pub fn end(&mut self, key: Key, reading: Reading, why: Option<&Rejection>) {
        let Some(index) = self.open.iter().position(|(open, ..)| *open == key) else { return };
        let (_, work, charge) = self.open.swap_remove(index);
        self.has_transcribed |= work == Work::Transcription;
        charge.end(reading, why);
    }

    pub fn tick(&mut self, tracker: &Tracker) {
        self.open.iter().for_each(|(key, _, charge)| charge.update(tracker.estimate(*key)));
        if self.ahead.made.elapsed() >= RENEW_AFTER {
            self.ahead.release();
        }
    }
}
