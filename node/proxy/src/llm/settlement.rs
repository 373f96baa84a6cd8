//! Charges each batch and background response once, whichever nodes live to see its end (`docs/src/accounting.md`).
//!
//! [`estimate`] adds up what its lines may cost, and [`reservation`] holds that in the log, together with a [`Pending`] record.
//! [`tasks`] runs a [`poller`] for each such record. On the leader, it asks the [`provider`], looks for a batch whose creation was
//! [`lost`], and adds up the [`results`]. The command that charges them takes the record, which only one command can.
//! [`sweep`] removes what has expired or lost its owner.

mod estimate;
mod lost;
mod poller;
mod provider;
mod reservation;
mod results;
mod sweep;
mod tasks;

use std::time::Duration;

use octelium_actors::{
    router::{Route, models::Target},
    stored::{Error, Origin, Pending, Record, RecordKind},
};
use octelium_consensus::{State, Write, state::keyspace::PENDING_BATCHES};
use octelium_llm::{Protocol, json::Json};
use tokio::time::timeout;

use self::provider::Batch;
pub(crate) use self::tasks::run;
pub(super) use self::{
    estimate::Estimate,
    poller::background::charge_response,
    reservation::{Reservation, reserve},
};
use crate::{
    Now, Proxy,
    exchange::Exchange,
    respond::{Code, Rejection},
};

/// The provider must create a batch within this time of its reservation.
pub(super) const CREATION_TIMEOUT: Duration = Duration::from_secs(600);
/// How long a caller waits for a batch to be charged, when it sees its end and when it deletes its results.
const OBSERVE_WAIT: Duration = Duration::from_secs(3);
const DELETE_WAIT: Duration = Duration::from_secs(10);
const DAY_SECONDS: i64 = 86_400;
/// How long a batch is listed, and how often its provider is asked whether it still has the results.
const KEPT_SECONDS: i64 = 30 * DAY_SECONDS;
const SECOND_NANOS: i64 = 1_000_000_000;

/// The origin of what this caller stores at a target.
pub(super) fn origin(exchange: &Exchange, route: &Route, target: &Target) -> Origin {
    Origin {
        owner: exchange.session().map(|session| session.user.reference.uid.clone()).unwrap_or_default(),
        service: route.reference.name.clone(),
        config: target.config.name.to_string(),
        is_anthropic: target.api.protocol == Protocol::Anthropic,
        namespace: Origin::namespace_of(route),
    }
}

/// The record for a provider's description of a new file.
pub(super) fn file_record(origin: Origin, json: &[u8]) -> Option<Record> {
    let [id, purpose, created, expires] = Json::new(json).pick(["id", "purpose", "created_at", "expires_at"]);
    let now = Now::read();
    Some(Record {
        origin,
        id: provider::name(id)?,
        purpose: provider::name(purpose).unwrap_or_default(),
        created_unix_nanos: now.unix_nanos,
        expires_unix: provider::seconds_between(created, expires).map_or(0, |life| now.unix.saturating_add(life)),
        ..Record::default()
    })
}

/// Called with each batch that its owner is shown. If it has ended, this records its files, and waits briefly for its charge.
pub(super) async fn observe(proxy: &Proxy, owner: &str, json: &[u8]) {
    let has_results = |batch: &Batch| batch.has_ended || !batch.output_file_id.is_empty();
    let Some(batch) = Batch::read(Json::new(json)).filter(has_results) else { return };
    let (records, mut awaited) = (&proxy.records, None);
    let plan = |state: &State| {
        let record: Option<Record> = records.open(state, &RecordKind::Batch.key(owner, &batch.id));
        let Some(record) = record.filter(|record| record.pending != 0) else { return Vec::new() };
        let Some(old) = records.open::<Pending>(state, &Pending::key_of(owner, record.pending)) else {
            return record_charged(proxy, state, record, &batch);
        };
        // A batch that can't be charged now must not slow every list down.
        awaited = (batch.has_ended && !batch.lacks_output && old.problem.is_empty()).then(|| old.key());
        let waits = old.waits + u64::from(awaited.is_some());
        let new = Pending { output_file_id: batch.output_file_id.clone(), waits, ..old.clone() };
        let mut writes = record_results(proxy, state, &record, &batch);
        writes.extend((new != old).then(|| new.write(state, &records.sealing)));
        writes
    };
    // After a failure, the leader's next poll does the same.
    if let (Ok(_), Some(key)) = (records.change(plan).await, awaited) {
        is_settled_within(proxy, &key, OBSERVE_WAIT).await;
    }
}

/// Holds back the deletion of a file, batch or response until the results in it are charged.
pub(super) async fn before_delete(proxy: &Proxy, owner: &str, id: &str) -> Result<(), Rejection> {
    let Some(key) = pending_on(proxy, owner, id).await? else { return Ok(()) };
    proxy.records.edit(&key, |it| (it.waits, it.is_unwanted) = (it.waits + 1, it.is_background)).await?;
    let cause = "the batch or response hasn't ended, or isn't charged yet; cancel it if it still runs, and try again";
    is_settled_within(proxy, &key, DELETE_WAIT).await.then_some(()).ok_or(Rejection::new(Code::BatchUnsettled, cause))
}

async fn pending_on(proxy: &Proxy, owner: &str, id: &str) -> Result<Option<String>, Error> {
    let (state, prefix) = (proxy.records.newest().await?, pending_prefix(owner));
    let mut own = state.key_names(&prefix).filter_map(|key| proxy.records.open::<Pending>(&state, key));
    Ok(own.find(|pending| pending.id == id || pending.output_file_id == id).map(|pending| pending.key()))
}

fn pending_prefix(owner: &str) -> String {
    [PENDING_BATCHES, owner, "/"].concat()
}

async fn is_settled_within(proxy: &Proxy, key: &str, wait: Duration) -> bool {
    let mut feed = proxy.records.replica.watch();
    matches!(timeout(wait, feed.wait_for(|state| state.key(key).is_none())).await, Ok(Ok(_)))
}

/// The seconds since a batch was reserved, however the wall clock was set meanwhile.
fn age(proxy: &Proxy, pending: &Pending) -> i64 {
    let by_wall = (proxy.views.clock.unix_nanos(Now::read().unix_nanos) - pending.created_unix_nanos) / SECOND_NANOS;
    by_wall.min((proxy.records.counted_unix)() - pending.counted_unix).max(0)
}

/// The record of a batch.
fn record(pending: &Pending, id: &str) -> Record {
    let now = Now::read();
    Record {
        origin: pending.origin.clone(),
        id: id.to_owned(),
        created_unix_nanos: now.unix_nanos,
        expires_unix: now.unix.max(pending.counted_unix) + KEPT_SECONDS,
        notes: pending.notes.clone(),
        pending: pending.number,
        provenance: pending.provenance.clone(),
        ..Record::default()
    }
}

/// Writes that tie a reservation to the provider's batch.
fn attach(proxy: &Proxy, state: &State, pending: Pending, batch: &Batch, is_presumed: bool) -> Vec<Write> {
    let window_seconds = batch.window_seconds.unwrap_or(pending.window_seconds);
    let pending = Pending { id: batch.id.clone(), window_seconds, is_presumed, ..pending };
    let record = Record { is_presumed, ..record(&pending, &batch.id) };
    vec![proxy.records.write(state, RecordKind::Batch, &record), pending.write(state, &proxy.records.sealing)]
}

/// Writes for the records that a batch's files still lack.
fn record_results(proxy: &Proxy, state: &State, of_batch: &Record, batch: &Batch) -> Vec<Write> {
    let is_new =
        |id: &&String| !id.is_empty() && state.key(&RecordKind::File.key(&of_batch.origin.owner, id)).is_none();
    let files = [&batch.output_file_id, &batch.error_file_id].into_iter().filter(is_new);
    let now = Now::read();
    let records = files.map(|id| Record {
        id: id.clone(),
        purpose: Record::OUTPUT_PURPOSE.to_owned(),
        created_unix_nanos: now.unix_nanos,
        expires_unix: now.unix + KEPT_SECONDS,
        ..of_batch.clone()
    });
    records.map(|record| proxy.records.write(state, RecordKind::File, &record)).collect()
}

/// The same for a batch that is charged. Its files may appear later, but those that its owner deletes must not come back.
fn record_charged(proxy: &Proxy, state: &State, record: Record, batch: &Batch) -> Vec<Write> {
    let mut writes = record_results(proxy, state, &record, batch);
    let has_all_files = batch.has_ended && !batch.lacks_output && !batch.lacks_errors;
    if has_all_files && !record.origin.is_anthropic {
        writes.push(proxy.records.write(state, RecordKind::Batch, &Record { pending: 0, ..record }));
    }
    writes
}

/// Writes that free a reservation for which no batch was created.
fn abandon(proxy: &Proxy, state: &State, key: &str) -> Vec<Write> {
    let unconfirmed = proxy.records.open::<Pending>(state, key).filter(|pending| pending.id.is_empty());
    // The first write conflicts if the batch is confirmed meanwhile.
    unconfirmed.map_or_else(Vec::new, |pending| {
        let take = Write::TakeKey { name: key.to_owned() };
        vec![pending.write(state, &proxy.records.sealing), take, pending.settlement(&[])]
    })
}
