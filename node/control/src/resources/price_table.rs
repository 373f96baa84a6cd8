//! Loads and removes the table of models that lies over the built-in one.

use std::sync::Arc;

use jiff::Timestamp;
use octelium_actors::router::models::tables::{Error, Prices, Record};
use octelium_api::control::{LoadPricesRequest, PriceChanges};
use octelium_consensus::{Write, spawn::spawn_blocking, state::keyspace::PRICES};
use octelium_llm::model::{Source, Table, built_in};
use octelium_tokens::seal;
use prost::Message;
use tonic::Code;

use crate::{
    Inner,
    change::{keys::open_key, plan::Actor, rejection::Rejection, revision::Subject},
};

/// Every node keeps the compressed file in memory.
const GZIP_BYTES_MAX: usize = 4 << 20;

/// Validates a table, and stores it.
///
/// # Errors
/// If it is invalid, or the change can't be committed.
pub async fn load(inner: &Arc<Inner>, actor: &Actor, request: LoadPricesRequest) -> Result<PriceChanges, Rejection> {
    if request.table.len() > GZIP_BYTES_MAX {
        return Err(Rejection::at("table", format!("it has more than {} MiB when compressed", GZIP_BYTES_MAX >> 20)));
    }
    let (store, own) = (&inner.store, inner.clone());
    store.catch_up().await?;
    let day = Timestamp::from_second(store.now().unix()).unwrap_or_default().strftime("%F").to_string();
    let record = Record { gzip: request.table, day };
    let checking = spawn_blocking(move || {
        let (table, entries) = Table::load(&record.decompress()?)?;
        let loaded = table.iter().filter(|entry| entry.source == Source::Loaded).count();
        let [loaded, skipped] = [loaded, entries - loaded].map(|count| count as u32);
        Ok::<_, Error>((record, PriceChanges { loaded, skipped, ..changes_to(&table, &own) }))
    });
    let (record, changes) =
        checking.await.map_err(|_| stopping())?.map_err(|error| Rejection::at("table", error.to_string()))?;
    if request.dry_run {
        return Ok(changes);
    }
    let done = store.change(actor, |plan| {
        let present = open_key(plan.state(), &store.sealing, PRICES).and_then(|bytes| Record::decode(&**bytes).ok());
        if present.is_none_or(|present| present.gzip != record.gzip) {
            let sealed = seal::seal_key(&store.sealing, PRICES, &record.encode_to_vec());
            plan.key(Write::PutKey { name: PRICES.to_owned(), sealed });
            plan.record(Subject::Price.act(&[""], "loaded"));
        }
        Ok::<_, Rejection>(())
    });
    Ok(PriceChanges { index: done.await?.index, ..changes })
}

/// Returns to the built-in table.
///
/// # Errors
/// If the change can't be committed.
pub async fn reset(inner: &Arc<Inner>, actor: &Actor) -> Result<PriceChanges, Rejection> {
    let own = inner.clone();
    inner.store.catch_up().await?;
    let changes = spawn_blocking(move || changes_to(built_in(), &own)).await.map_err(|_| stopping())?;
    let done = inner.store.change(actor, |plan| {
        if plan.state().key(PRICES).is_some() {
            plan.key(Write::DeleteKey { name: PRICES.to_owned() });
            plan.record(Subject::Price.act(&[""], "reset"));
        }
        Ok::<_, Rejection>(())
    });
    Ok(PriceChanges { index: done.await?.index, ..changes })
}

fn stopping() -> Rejection {
    Rejection::new(Code::Unavailable, "the node stops")
}

/// How the prices in `new` differ from the cluster's.
fn changes_to(new: &Table, inner: &Inner) -> PriceChanges {
    let present = Prices::of_cluster(&inner.store.state(), &inner.store.sealing);
    let old = present.tables().unwrap_or_default().cluster;
    let is_loaded = |table: &Table, key: &str| table.get(key).is_some_and(|entry| entry.source == Source::Loaded);
    let mut keys: Vec<_> = old.iter().chain(new.iter()).map(|entry| entry.key()).collect();
    keys.retain(|key| is_loaded(old, key) || is_loaded(new, key));
    keys.sort_unstable();
    keys.dedup();
    let mut changes = PriceChanges::default();
    for key in keys {
        let [before, after] = [old, new].map(|table| table.get(key).map(|entry| table.resolve(entry).json()));
        if before == after {
            continue;
        }
        match [old, new].map(|table| table.price(table.get(key)?)) {
            [before, after] if before == after => {}
            [None, _] => changes.added.push(key.to_owned()),
            [_, None] => changes.removed.push(key.to_owned()),
            _ => changes.changed.push(key.to_owned()),
        }
    }
    changes
}
