//! Reserves a batch's cost in the log before the batch is created, and records how its creation ends.

use std::{mem, rc::Rc, sync::Arc, time::Duration};

use octelium_actors::{
    budgets::{self, Hold, Refused},
    router::{Route, models::OUTPUT_DEFAULT},
    stored::{self, Claim, Pending, Provenance, Record, RecordKind},
    usage::Names,
};
use octelium_api::core::service::spec::config::llm::plugin::token_rate_limit::Scope;
use octelium_consensus::{
    State, Write,
    spawn::spawn_local,
    state::{
        budgets::{Booking, Posting, Step},
        keyspace::PENDING_BATCHES,
    },
};
use octelium_llm::json::Json;
use tokio::{
    task::JoinHandle,
    time::{Instant, sleep, timeout},
};

use super::{
    Batch, CREATION_TIMEOUT, DAY_SECONDS, SECOND_NANOS,
    estimate::{Demand, Estimate},
};
use crate::{
    Proxy,
    budgets::{amount, may_fit_later, name, with_advice, without_amounts},
    decision::shadow::{Kind, Shadows},
    exchange::Exchange,
    llm::{meter::Account, shadow, stored::provenance},
    plugins,
    respond::{Code, Rejection},
};

/// The pause before spare is recalled again, or a write is repeated.
const AGAIN_AFTER: Duration = Duration::from_secs(1);
/// How long a caller waits for the record of its batch, which is long enough for an election.
const RECORD_WAIT: Duration = Duration::from_secs(15);

/// How the creation of a batch has ended.
enum Ending {
    NotCreated,
    Unknown,
    Created(Batch),
    /// The ID of a background response.
    Running(String),
}

/// A reservation whose batch is being created. If it is dropped, the leader finds out whether the batch exists.
pub(in crate::llm) struct Reservation {
    proxy: Rc<Proxy>,
    key: String,
    pub provenance: Provenance,
    /// What dropping it means; `None` once it has ended.
    ending: Option<Ending>,
    /// Those of `LOCAL` budgets. The leader can't settle them, so they are charged in full.
    holds: Vec<Hold>,
}

/// Reserves from all budgets or from none. `input_file_id` is empty at Anthropic.
pub(in crate::llm) async fn reserve(
    proxy: &Rc<Proxy>,
    exchange: &mut Exchange,
    route: &Arc<Route>,
    mut estimate: Estimate,
    input_file_id: &str,
    notes: Vec<u8>,
) -> Result<Reservation, Rejection> {
    let demands = mem::take(&mut estimate.demands);
    let mut pending =
        Pending { input_file_id: input_file_id.to_owned(), notes, ..describe(proxy, exchange, route, estimate)? };
    pending.provenance = provenance::of(proxy, exchange.session()).await?;
    let (records, unix_nanos) = (&proxy.records, pending.created_unix_nanos);
    records.check_room(&pending.origin.owner).await?;
    stored::check_bounds(&records.replica.state(), PENDING_BATCHES, &pending.origin.owner)?;
    if pending.labels.has_uids() {
        // Without a leader, the booking below fails too.
        Box::pin(records.replica.allow_ledger_uids()).await.ok();
    }
    let mut reservation = Reservation {
        proxy: proxy.clone(),
        key: pending.key(),
        provenance: pending.provenance.clone(),
        ending: Some(Ending::NotCreated),
        holds: Vec::new(),
    };
    let mut held = Vec::new();
    for demand in &demands {
        let (limit, claim) = (&demand.limit, demand.claim(route, unix_nanos));
        if limit.budget.is_local {
            let owner = plugins::owner(route, exchange.session(), &exchange.request);
            let hold = proxy.views.budgets.reserve(&limit.budget, &claim, proxy.budget_wait, owner).await;
            reservation.holds.push(hold.map_err(|refused| demand.refusal(&pending, refused))?);
            continue;
        }
        let mut posting = limit.budget.posting(&claim);
        match demand.check(proxy, &posting, &pending) {
            Err(refusal) if limit.is_shadow => {
                Shadows::of(proxy, exchange, route).note(Kind::Budget, shadow::name(limit), refusal.into());
                continue;
            }
            _ if limit.is_shadow => posting.amount = 0,
            _ => held.push((demand, posting.clone())),
        }
        let (counts_input, counts_output) = (limit.scope != Scope::Output, limit.scope != Scope::Input);
        pending.claims.push(Claim { posting, counts_input, counts_output, parts: demand.parts.clone() });
    }
    Box::pin(book(proxy, &pending, &held)).await?;
    reservation.ending = Some(Ending::Unknown);
    Ok(reservation)
}

/// The record of a batch, without its budgets.
fn describe(proxy: &Rc<Proxy>, exchange: &Exchange, route: &Arc<Route>, all: Estimate) -> Result<Pending, Rejection> {
    let Estimate { number, first, mut parts, .. } = all;
    let (plan, recognized, path) = first.ok_or_else(|| Rejection::new(Code::PromptInvalid, "the batch is empty"))?;
    let checksum = parts.iter().flat_map(|part| &part.hashes).copied().fold(0, u64::wrapping_add);
    if let Some(largest) = parts.iter_mut().max_by_key(|part| part.hashes.len()) {
        largest.hashes = Vec::new();
    }
    let created_unix_nanos = proxy.views.clock.unix_nanos(crate::Now::read().unix_nanos);
    let candidate = &plan.candidates[0];
    let output_max = candidate.output_max.or(candidate.provider.facts.output_max.map(u64::from));
    let account = Account {
        proxy: proxy.clone(),
        route: route.clone(),
        session: exchange.session().cloned(),
        payer: plan.payer,
        end_user: Box::default(),
        unix: created_unix_nanos / SECOND_NANOS,
        protocol: recognized.protocol,
        endpoint: recognized.endpoint,
        prompt: plan.prompt.clone(),
        model: plan.model,
    };
    Ok(Pending {
        number,
        origin: super::origin(exchange, route, &candidate.target),
        tasks: exchange.session().into_iter().flat_map(|it| it.tasks()).map(|task| task.id.to_string()).collect(),
        // A batch is cancelled and charged after its task has ended.
        session_uid: exchange.session().map(|session| session.root().reference.uid.clone()).unwrap_or_default(),
        created_unix_nanos,
        counted_unix: (proxy.records.counted_unix)(),
        labels: Names { model: "", ..account.names(candidate) }.to_labels(),
        parts,
        checksum,
        path,
        window_seconds: DAY_SECONDS,
        is_background: plan.prompt.is_background,
        output_max: output_max.unwrap_or(OUTPUT_DEFAULT),
        ..Pending::default()
    })
}

/// Commits the record with its reservation. If nodes hold too much, it recalls their spare, and waits for their requests.
async fn book(proxy: &Proxy, pending: &Pending, held: &[(&Demand, Posting)]) -> Result<(), Rejection> {
    let (records, mut feed) = (&proxy.records, proxy.records.replica.watch());
    let deadline = Instant::now() + proxy.budget_wait.max(AGAIN_AFTER);
    let write = |step: Step| {
        let postings = held.iter().map(|(_, posting)| posting.clone()).collect();
        Write::Book(Booking { id: pending.number, step: step.into(), postings, rows: Vec::new() })
    };
    let short =
        |state: &State| held.iter().find(|(_, posting)| !state.budgets().has_free(posting, state.grants().log_time()));
    loop {
        held.iter().try_for_each(|(demand, posting)| demand.check(proxy, posting, pending))?;
        let record = pending.write(&records.replica.state(), &records.sealing);
        if records.commit(vec![record, write(Step::Reserve)]).await? {
            return Ok(());
        }
        let blocked = short(&*records.newest().await?);
        if Instant::now() >= deadline {
            let refusal = blocked
                .or(held.first())
                .map(|(demand, _)| demand.refusal(pending, Refused::Held { left: 0, is_stranded: false }));
            return Err(refusal.unwrap_or_else(|| stored::Error::Contended.into()));
        }
        // After a failure, old charges only count for longer.
        records.stamp().await.ok();
        records.commit(vec![write(Step::Recall)]).await?;
        timeout(AGAIN_AFTER, feed.wait_for(|state| blocked.is_some() && short(state).is_none())).await.ok();
    }
}

impl Demand {
    fn claim<'a>(&'a self, route: &'a Route, unix_nanos: i64) -> budgets::Claim<'a> {
        budgets::Claim {
            service_uid: &route.uid,
            service_name: &route.reference.name,
            revision: route.revision.max(self.limit.revision),
            key: &self.key,
            unix_nanos,
            least: self.amount,
            most: self.amount,
        }
    }

    /// Refuses what no wait of seconds can admit.
    fn check(&self, proxy: &Proxy, posting: &Posting, pending: &Pending) -> Result<(), Rejection> {
        let (state, now) = (proxy.records.replica.state(), proxy.records.replica.about_log_time());
        let account = state.budgets().named(&posting.name);
        let (used, held) = account.map_or((0, 0), |account| (account.used(now), account.held_by_batches()));
        let (left, retry_after) =
            (posting.limit.saturating_sub(used), self.limit.budget.period.reset_after(pending.created_unix_nanos));
        match () {
            () if self.amount > left => Err(self.refusal(pending, Refused::Exceeded { retry_after, left })),
            () if self.amount > left.saturating_sub(held) => {
                Err(self.refusal(pending, Refused::Held { left, is_stranded: false }))
            }
            () => Ok(()),
        }
    }

    fn refusal(&self, pending: &Pending, refused: Refused) -> Rejection {
        let limit = &self.limit;
        let (what, advice) = if pending.is_background { ("request", "send less input") } else { ("batch", "split it") };
        let start = format!("this {what} may need {} of {}", amount(limit, self.amount), name(limit));
        let (code, cause, pause) = match refused {
            Refused::Exceeded { retry_after, .. } if !limit.deny_message.is_empty() => {
                (Code::BudgetExceeded, limit.deny_message.to_string(), Some(retry_after))
            }
            Refused::Exceeded { retry_after, left } => {
                let cause = format!("{start}, which has {} left; {advice} or allow less output", amount(limit, left));
                (Code::BudgetExceeded, cause, Some(retry_after))
            }
            Refused::Held { .. } => {
                (Code::BudgetHeld, format!("{start}, of which other batches or requests hold too much; wait"), None)
            }
            Refused::Unavailable | Refused::PartSpent => {
                return Rejection::new(Code::RateLimitUnavailable, format!("{start}, which can't be checked now"));
            }
        };
        let cause = if self.is_hidden { without_amounts(limit, code) } else { cause };
        let rejection = Rejection::new(code, cause)
            .with_response(limit.refusal.clone(), pause.filter(|_| may_fit_later(limit, self.amount)));
        with_advice(rejection, limit, self.session.as_deref())
    }
}

impl Reservation {
    /// Records the batch that the provider's response describes.
    pub async fn started(self, json: &[u8]) {
        self.wait(Batch::read(Json::new(json)).map_or(Ending::Unknown, Ending::Created)).await;
    }

    /// Records the ID of a background response. Returns the key of its record, if the log has taken that in time.
    pub async fn running(self, id: String) -> Option<String> {
        let key = self.key.clone();
        self.wait(Ending::Running(id)).await.then_some(key)
    }

    /// Frees it, since the provider has certainly created no batch.
    pub async fn refused(self) {
        self.wait(Ending::NotCreated).await;
    }

    async fn wait(mut self, ending: Ending) -> bool {
        self.ending = None;
        timeout(RECORD_WAIT, self.end(ending)).await.is_ok_and(|ended| ended.is_ok())
    }

    /// Records the ending in a task that outlasts the caller.
    fn end(&mut self, ending: Ending) -> JoinHandle<()> {
        if matches!(ending, Ending::NotCreated) {
            self.holds.drain(..).for_each(|hold| hold.settle(0));
        }
        let (proxy, key, began) = (self.proxy.clone(), mem::take(&mut self.key), Instant::now());
        spawn_local(async move {
            let plan = |state: &State| ending.writes(&proxy, state, &key);
            while proxy.records.change(plan).await.is_err() && began.elapsed() < CREATION_TIMEOUT {
                sleep(AGAIN_AFTER).await;
            }
        })
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        if let Some(ending) = self.ending.take() {
            drop(self.end(ending));
        }
    }
}

impl Ending {
    fn writes(&self, proxy: &Proxy, state: &State, key: &str) -> Vec<Write> {
        let records = &proxy.records;
        let Some(pending) = records.open::<Pending>(state, key) else {
            // The leader has found the batch and charged it before the response came.
            let Self::Created(batch) = self else { return Vec::new() };
            let record = records.open::<Record>(state, &RecordKind::Batch.key(Pending::owner_in(key), &batch.id));
            let confirmed = record.map(|record| Record { is_presumed: false, ..record });
            return Vec::from_iter(confirmed.map(|record| records.write(state, RecordKind::Batch, &record)));
        };
        // A provider that recognizes a repeated request returns the batch of the first, which has its own reservation.
        let is_taken = |batch: &Batch| {
            let record = records.open::<Record>(state, &RecordKind::Batch.key(&pending.origin.owner, &batch.id));
            let other = record.filter(|record| record.pending != pending.number && record.origin == pending.origin);
            other.is_some_and(|record| state.key(&Pending::key_of(&record.origin.owner, record.pending)).is_some())
        };
        match self {
            Self::Running(id) => vec![Pending { id: id.clone(), ..pending }.write(state, &records.sealing)],
            Self::NotCreated => super::abandon(proxy, state, key),
            Self::Created(batch) if !is_taken(batch) => super::attach(proxy, state, pending, batch, false),
            _ => {
                let lost_at_seconds = Some(super::age(proxy, &pending));
                vec![Pending { lost_at_seconds, ..pending }.write(state, &records.sealing)]
            }
        }
    }
}
