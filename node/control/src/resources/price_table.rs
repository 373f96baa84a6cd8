//! Loads, undoes and removes the table of models that lies over the built-in one.
//!
//! `review` decides what a file may change, `stored` has the records, `refresh` loads the ClusterConfig's URL daily with
//! `download`, and `status` says how old the table is. Tables are only ever parsed on blocking threads.

mod download;
mod refresh;
mod review;
pub(crate) mod status;
mod stored;

use std::sync::Arc;

use octelium_api::{
    control::{LoadPricesRequest, PriceChanges, load_prices_request::Source},
    level::Level,
};
use octelium_consensus::{
    Write,
    spawn::{at_low_priority, spawn_blocking},
    state::keyspace::PRICES,
};
use tonic::Code;

use self::{
    review::{Checks, Offer, Reviewed},
    stored::{PREVIOUS, Present, Previous},
};
use crate::{
    Inner,
    change::{plan::Actor, rejection::Rejection, revision::Subject},
};

const HOST_BYTES_MAX: usize = 300;

/// What makes a change of the table.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Act {
    Load,
    Accept,
    Undo,
    Reset,
}

/// Validates a table, and stores it.
///
/// # Errors
/// If it is invalid or older, or the change can't be committed.
pub async fn load(inner: &Arc<Inner>, actor: &Actor, request: LoadPricesRequest) -> Result<PriceChanges, Rejection> {
    let source =
        Source::try_from(request.source).map_err(|_| Rejection::at("source", "this version doesn't know it"))?;
    if source != Source::Table && !request.table.is_empty() {
        return Err(Rejection::at("table", "must be empty with this `source`"));
    }
    if request.host.len() > HOST_BYTES_MAX || !request.host.bytes().all(is_of_host) {
        return Err(Rejection::at("host", "must be a host, with or without a port"));
    }
    let checks = Checks { refuses_older: request.refuses_older, holds_jumps: request.holds_jumps };
    let is_dry_run = request.dry_run;
    inner.store.catch_up().await?;

    let (act, reviewed) = match source {
        Source::ClusterUrl => return Box::pin(refresh::on_request(inner, actor, checks, is_dry_run)).await,
        Source::Table => {
            let offer = Offer { gzip: request.table, host: request.host, last_modified: request.last_modified };
            (Act::Load, with_present(inner, move |inner, present| review::offer(inner, present, offer, checks)).await?)
        }
        Source::Held => (Act::Accept, with_present(inner, |_, present| accepted(present)).await?),
        Source::Previous => (Act::Undo, with_present(inner, undone).await?),
    };
    finish(inner, actor, act, reviewed, is_dry_run).await
}

/// Returns to the built-in table.
///
/// # Errors
/// If the change can't be committed.
pub async fn reset(inner: &Arc<Inner>, actor: &Actor) -> Result<PriceChanges, Rejection> {
    inner.store.catch_up().await?;
    let reviewed = with_present(inner, |_, present| Ok(review::replacement(present, None))).await?;
    finish(inner, actor, Act::Reset, reviewed, false).await
}

fn is_of_host(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b".-_:[]".contains(&byte)
}

fn accepted(present: Present) -> Result<Reviewed, Rejection> {
    let whole = present.record.as_ref().and_then(review::with_held_prices);
    let whole = whole.ok_or_else(|| Rejection::new(Code::FailedPrecondition, "no price is held"))?;
    Ok(review::replacement(present, Some(whole)))
}

fn undone(inner: &Inner, present: Present) -> Result<Reviewed, Rejection> {
    let message = "no earlier table is kept: only the last load can be undone, and only once the upgrade of all nodes \
                   is finished; `octeliumctl reset prices` returns to the built-in table";
    let previous = Previous::before(&inner.store, &present).filter(|previous| previous.undone.is_none());
    let previous = previous.ok_or_else(|| Rejection::new(Code::FailedPrecondition, message))?;
    Ok(review::replacement(present, previous.record))
}

/// Runs `work` so that it delays neither requests nor Raft.
async fn with_present<T: Send + 'static>(
    inner: &Arc<Inner>,
    work: impl FnOnce(&Inner, Present) -> Result<T, Rejection> + Send + 'static,
) -> Result<T, Rejection> {
    let inner = inner.clone();
    let working = spawn_blocking(move || at_low_priority("prices", || work(&inner, Present::read(&inner.store))));
    let done = working.await.ok().and_then(Result::ok);
    done.ok_or_else(|| Rejection::new(Code::Unavailable, "the check of the table was interrupted"))?
}

/// Stores what a caller has asked for, and tells them if the daily load bears on it.
async fn finish(
    inner: &Inner,
    actor: &Actor,
    act: Act,
    mut reviewed: Reviewed,
    is_dry_run: bool,
) -> Result<PriceChanges, Rejection> {
    if let Some(url) = refresh::url(&inner.store.state()).filter(|_| reviewed.is_change) {
        let host = url.authority();
        let is_from_there = reviewed.record.as_ref().is_some_and(|record| record.host == host);
        reviewed.changes.warnings.extend(match act {
            Act::Undo => Some(format!("the daily load from {host} goes on once the table there has changed")),
            _ if is_from_there => None,
            _ => Some(format!(
                "the next daily load from {host} replaces this; to stop it, remove `spec.prices` from the ClusterConfig"
            )),
        });
    }
    if is_dry_run { Ok(reviewed.changes) } else { commit(inner, actor, act, reviewed).await }
}

async fn commit(inner: &Inner, actor: &Actor, act: Act, reviewed: Reviewed) -> Result<PriceChanges, Rejection> {
    let Reviewed { present, record, changes, is_change } = reviewed;
    if !is_change {
        return Ok(changes);
    }

    let store = &inner.store;
    // A load also works beside older nodes, where it can't be undone.
    let keeps_previous = Box::pin(store.replica.try_require(Level::ESTIMATES)).await.unwrap_or(false);
    let successor = stored::identity(record.as_ref());
    let previous = match act {
        Act::Undo => Previous { record: None, successor, undone: Some(present.record.unwrap_or_default().digest) },
        Act::Load | Act::Accept | Act::Reset => Previous { record: present.record, successor, undone: None },
    };

    let done = store.change(actor, |plan| {
        if stored::head_in(plan.state()) != present.head {
            return Err(Rejection::new(Code::OutOfRange, "another table was loaded meanwhile; try again"));
        }
        let name = PRICES.to_owned();
        plan.key(match &record {
            Some(record) => {
                Write::PutKeyIf { was: present.head.clone(), sealed: stored::seal(store, &name, record), name }
            }
            None => Write::DeleteKey { name },
        });
        if keeps_previous {
            plan.key(Write::PutKey { name: PREVIOUS.to_owned(), sealed: stored::seal(store, PREVIOUS, &previous) });
        }
        let participle = match act {
            Act::Load => "loaded",
            Act::Accept => "accepted",
            Act::Undo => "undone",
            Act::Reset => "reset",
        };
        plan.record(Subject::Price.act(&[""], participle));
        Ok(())
    });
    Ok(PriceChanges { index: done.await?.index, ..changes })
}
