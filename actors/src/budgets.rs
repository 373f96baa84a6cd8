//! Budgets: limits on tokens or money, reserved before a request is sent and settled after it.
//!
//! Requests reserve from this node's share of a budget, without a lock, and refunds go back into it. The [`holder`] reports
//! to the log and asks it for more. The promise and its proof are in `docs/src/accounting.md`.

mod allowance;
pub mod backlog;
mod desk;
mod durability;
pub mod holder;
mod ids;
mod outage;
mod period;
mod position;
mod purse;
pub mod recovery;
mod tally;
mod warnings;

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use octelium_api::budget::readable_key;
use octelium_consensus::{
    boot_time_ns,
    state::budgets::{Name, Need, Posting, account_id},
};
use octelium_http::occupancy::Occupancy;
use tokio::time::Instant;

pub use desk::Ticket;
pub(crate) use desk::{Desk, Key};
pub use octelium_consensus::state::budgets::Unit;
pub use outage::Outage;
pub use period::{Every, Period};
pub use purse::Hold;
pub use warnings::Warning;

use crate::{
    rate_limiter::{CounterName, Owner},
    usage::Ledger,
};
use desk::{Mail, Offer, Terms};
use period::Span;
use purse::Purse;

/// A higher limit counts as this one, so that sums fit into 63 bits.
const LIMIT_MAX: u64 = 1 << 60;

/// One `tokenRateLimit` plugin, one amount of a Budget, or a task's budget, compiled.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Budget {
    /// The name of the plugin.
    pub plugin: Arc<str>,
    /// Budgets with this name, unit and period count together, in all Services. Each is held to its own limit.
    pub shared_as: Option<Arc<str>>,
    /// What it counts.
    pub unit: Unit,
    /// The most that the requests of one period may use.
    pub limit: u64,
    /// The time that the limit is for.
    pub period: Period,
    /// Each node counts alone, in its memory.
    pub is_local: bool,
    /// Requests reserve their worst case, so a silent node's share must stay held.
    pub is_ceiling: bool,
    /// Never [`OnUnavailable::Local`] for a ceiling.
    pub on_unavailable: OnUnavailable,
    /// Percentages of the limit whose crossing is logged and counted.
    pub warn_at: Box<[u8]>,
}

/// What becomes of requests while nobody can say what is left. Those that go on are charged later.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OnUnavailable {
    /// They are refused.
    Deny,
    /// They go on within this node's part, during an [`Outage`].
    Local,
    /// They go on.
    Allow,
}

/// What a request asks for: as much as can be had from `least` to `most`.
#[derive(Debug, Clone, Copy)]
pub struct Claim<'a> {
    /// The uid of the Service.
    pub service_uid: &'a Arc<str>,
    /// Its name.
    pub service_name: &'a str,
    /// The version of the budget, such as the log index of the Service.
    pub revision: u64,
    /// Whose budget it is, like `user:UID`.
    pub key: &'a str,
    /// The time of the request, which decides its calendar period.
    pub unix_nanos: i64,
    /// Less is of no use. With 0, the request is refused only if the budget is in debt.
    pub least: u64,
    /// It gets less only if less is unspent.
    pub most: u64,
}

/// Why a request was not admitted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Refused {
    /// Too much of the budget is spent.
    Exceeded {
        /// A new try may succeed after this time.
        retry_after: Duration,
        /// What is unspent.
        left: u64,
    },
    /// Enough is unspent, but other requests or a silent node hold it.
    Held {
        /// What is unspent.
        left: u64,
        /// It wouldn't fit even if all requests ended, because a node that crashed or is cut off holds too much.
        is_stranded: bool,
    },
    /// This node has no quorum, and too little of its part is unspent.
    PartSpent,
    /// It isn't known what the budget has: the log gave no answer in time, or too many requests wait.
    Unavailable,
}

/// This node's shares of all budgets. Clones are handles to the same ones.
#[derive(Clone, Default)]
pub struct Budgets {
    pub(crate) cluster: Arc<Desk>,
    pub(crate) local: Arc<Desk>,
}

impl Budgets {
    /// Takes `most` from what this node holds: no lock, no wait. `None`: call [`Self::reserve`].
    pub fn try_reserve(&self, budget: &Budget, claim: &Claim<'_>) -> Option<Hold> {
        let key = key(budget, claim, budget.period.span(claim.unix_nanos));
        let mut hold = self.desk(budget).take(&key, claim.revision, claim.most.max(claim.least))?;
        hold.date(claim.unix_nanos);
        Some(hold)
    }

    /// As [`Self::try_reserve`], but asks the cluster if need be, and waits out an election. If only reservations are in the way,
    /// it waits for their refunds for `wait`.
    ///
    /// # Errors
    /// Why the request is refused.
    pub async fn reserve(
        &self,
        budget: &Budget,
        claim: &Claim<'_>,
        wait: Duration,
        owner: Owner,
    ) -> Result<Hold, Refused> {
        if let Some(hold) = self.try_reserve(budget, claim) {
            return Ok(hold);
        }
        self.answer(budget, claim, self.enqueue(budget, claim, wait, owner)).await
    }

    /// The same for all of a request's budgets, with one log entry. The holds are in the order of the claims.
    ///
    /// # Errors
    /// The place of the claim that is refused, and why. Nothing is held then.
    pub async fn reserve_all(
        &self,
        claims: &[(&Budget, Claim<'_>)],
        wait: Duration,
        owner: Owner,
    ) -> Result<Vec<Hold>, (usize, Refused)> {
        let (began, mut has_waited) = (Instant::now(), false);
        let rank = |(budget, claim): &(&Budget, Claim<'_>)| {
            (budget.limit, budget.account_id(claim.service_uid, claim.key, claim.unix_nanos))
        };
        let mut offers: Vec<Offer> = claims.iter().map(|_| Offer(None)).collect();
        loop {
            let refusal = self.reserve_missing(claims, &mut offers, owner).await;
            let wait = wait.saturating_sub(began.elapsed());
            match refusal {
                None => return Ok(offers.iter_mut().filter_map(|offer| offer.0.take()).collect()),
                Some((place, Refused::Held { .. })) if !wait.is_zero() => {
                    // Requests that wait for a personal budget mustn't hold their team's money. From the second wait on, they
                    // keep their smaller budgets, or two of them could swap their holds until both give up.
                    for (other, offer) in claims.iter().zip(&mut offers) {
                        if !has_waited || rank(other) >= rank(&claims[place]) {
                            *offer = Offer(None);
                        }
                    }
                    has_waited = true;
                    let (budget, claim) = &claims[place];
                    offers[place].0 = Some(self.reserve(budget, claim, wait, owner).await.map_err(|why| (place, why))?);
                }
                Some(refusal) => return Err(refusal),
            }
        }
    }

    /// Waits for no refunds. A refusal that waiting can't change comes first.
    async fn reserve_missing(
        &self,
        claims: &[(&Budget, Claim<'_>)],
        offers: &mut [Offer],
        owner: Owner,
    ) -> Option<(usize, Refused)> {
        let (mut tickets, mut cluster, mut local) = (Vec::new(), Vec::new(), Vec::new());
        for (place, ((budget, claim), offer)) in claims.iter().zip(offers.iter_mut()).enumerate() {
            offer.0 = offer.0.take().or_else(|| self.try_reserve(budget, claim));
            if offer.0.is_none() {
                let ticket = self.seat(budget, claim, Duration::ZERO, owner).map(|(ticket, mail)| {
                    if budget.is_local { &mut local } else { &mut cluster }.push(mail);
                    ticket
                });
                tickets.push((place, ticket));
            }
        }
        for (desk, mail) in [(&self.cluster, cluster), (&self.local, local)] {
            if !mail.is_empty() {
                desk.inbox.send_all(mail);
            }
        }
        let mut held = None;
        for (place, ticket) in tickets {
            match self.answer(claims[place].0, &claims[place].1, ticket).await {
                Ok(hold) => offers[place].0 = Some(hold),
                Err(why @ Refused::Held { .. }) => held = held.or(Some((place, why))),
                Err(why) => return Some((place, why)),
            }
        }
        held
    }

    async fn answer(
        &self,
        budget: &Budget,
        claim: &Claim<'_>,
        ticket: Result<Ticket, Refused>,
    ) -> Result<Hold, Refused> {
        match async { ticket?.answer().await }.await {
            // The holder has no room for it, so it can be charged only if this node has a share.
            Err(Refused::Unavailable) if budget.allows_unavailable() => {
                let (desk, (key, terms)) = (self.desk(budget), terms(budget, claim, Owner::default()));
                let purse = desk.purses.pin().get(&key).cloned().unwrap_or_else(|| {
                    let purse = Purse::new(key, Arc::clone(&desk.inbox), &terms);
                    purse.is_detached.store(true, Relaxed);
                    Arc::new(purse)
                });
                Ok(purse.hold(0, boot_time_ns()))
            }
            answer => answer,
        }
    }

    /// Joins the requests that wait. A simulation, which has no time to wait in, goes on with [`Ticket::try_answer`].
    ///
    /// # Errors
    /// If too many requests wait.
    pub fn enqueue(&self, budget: &Budget, claim: &Claim<'_>, wait: Duration, owner: Owner) -> Result<Ticket, Refused> {
        let (ticket, mail) = self.seat(budget, claim, wait, owner)?;
        self.desk(budget).inbox.send(mail);
        Ok(ticket)
    }

    fn seat(
        &self,
        budget: &Budget,
        claim: &Claim<'_>,
        wait: Duration,
        owner: Owner,
    ) -> Result<(Ticket, Mail), Refused> {
        let (key, terms) = terms(budget, claim, owner);
        let need = Need { least: claim.least, most: claim.most.max(claim.least) };
        self.desk(budget).seat(key, terms, need, claim.unix_nanos, wait, budget.on_unavailable)
    }

    /// Where calls note their usage, together with their charges to these budgets.
    pub fn usage(&self) -> Arc<Ledger> {
        Arc::clone(&self.cluster.inbox.ledger)
    }

    /// Whether budgets are unavailable because a member runs an older version, or has never said which it runs.
    pub fn awaits_upgrade(&self) -> bool {
        self.cluster.awaits_upgrade()
    }

    /// Reports what was settled so far, with its usage. Returns whether the log has it; the caller bounds the wait.
    pub async fn flush(&self) -> bool {
        let is_done = self.cluster.flush.ask().await;
        if is_done {
            drop(self.cluster.recovery.lock().await);
        }
        is_done
    }

    /// Gives all shares back, and takes no spare from now on. The caller bounds the wait.
    pub async fn close(&self) -> bool {
        self.cluster.close();
        self.flush().await
    }

    /// How many calls to models have begun and aren't settled.
    pub async fn calls_in_flight(&self) -> usize {
        // That makes the holder collect them.
        self.usage().journaled().await;
        self.cluster.calls_in_flight.load(Relaxed)
    }

    /// How full the pools of budgets and usage are.
    pub fn occupancy(&self) -> Vec<Occupancy> {
        let desks = [&self.cluster, &self.local].into_iter().flat_map(|desk| desk.occupancy());
        desks.chain([self.usage().occupancy()]).collect()
    }

    /// Logs and counts that an account has crossed a percentage of its limit.
    pub fn warn(&self, name: &Name, percent: u8) {
        holder::warn(&self.cluster, name, percent);
    }

    /// The latest warnings that this node has given, and how often.
    pub fn warnings(&self) -> Vec<(Warning, u64)> {
        let mut all: BTreeMap<Warning, u64> = self.cluster.warnings.lock().counts().cloned().collect();
        for (warning, count) in self.local.warnings.lock().counts() {
            *all.entry(warning.clone()).or_default() += count;
        }
        all.into_iter().collect()
    }

    fn desk(&self, budget: &Budget) -> &Arc<Desk> {
        if budget.is_local { &self.local } else { &self.cluster }
    }
}

fn terms(budget: &Budget, claim: &Claim<'_>, owner: Owner) -> (Key, Terms) {
    let span = budget.period.span(claim.unix_nanos);
    let key = key(budget, claim, span);
    let holders_bytes = claim.key.len() - readable_key(claim.key).len();
    let name = Name {
        id: key.id.to_vec(),
        service_uid: claim.service_uid.to_string(),
        plugin: budget.plugin.to_string(),
        shared_as: budget.shared_as.as_deref().unwrap_or_default().to_owned(),
        key: claim.key[..claim.key.floor_char_boundary(holders_bytes + CounterName::KEY_BYTES_MAX)].to_owned(),
        unit: budget.unit.into(),
        period: span.name(),
        window: span.window_ns(),
        service_name: claim.service_name.to_owned(),
    };
    let is_strict = budget.is_ceiling || budget.on_unavailable == OnUnavailable::Deny;
    let terms = Terms {
        allows_advances: !is_strict && !name.is_of_plugin(),
        name,
        is_ceiling: budget.is_ceiling,
        revision: claim.revision,
        warn_at: budget.warn_at.to_vec(),
        ends_unix_nanos: span.ends_unix_nanos(),
        owner,
    };
    (key, terms)
}

impl Budget {
    /// Whether requests go on unchecked while nobody can say what is left.
    pub fn allows_unavailable(&self) -> bool {
        self.on_unavailable == OnUnavailable::Allow
    }

    /// The claim's `most`, for a reservation in the log.
    pub fn posting(&self, claim: &Claim<'_>) -> Posting {
        let (Key { limit, .. }, Terms { name, revision, warn_at, .. }) = terms(self, claim, Owner::default());
        Posting { name, limit, revision, amount: claim.most, warn_at }
    }

    /// The account in which a request with this key counts at this time.
    pub fn account_id(&self, service_uid: &str, key: &str, unix_nanos: i64) -> [u8; 16] {
        let span = self.period.span(unix_nanos);
        let (zone, first_day) = span.identity();
        account_id(self.unit, span.window_ns(), first_day, self.id_parts(service_uid, zone, key))
    }

    /// The limit is no part of the account's id, so that changing it keeps what was used.
    fn id_parts<'a>(&'a self, service_uid: &'a str, zone: &'a str, key: &'a str) -> [&'a str; 4] {
        match &self.shared_as {
            Some(name) => ["", name, zone, key],
            None => [service_uid, &self.plugin, zone, key],
        }
    }
}

fn key(budget: &Budget, claim: &Claim<'_>, span: Span<'_>) -> Key {
    let (zone, first_day) = span.identity();
    let parts = budget.id_parts(claim.service_uid, zone, claim.key);
    Key { id: ids::cached(budget.unit, span.window_ns(), first_day, parts), limit: budget.limit.min(LIMIT_MAX) }
}

#[cfg(test)]
mod tests;
