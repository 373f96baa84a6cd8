//! Decides what a file may change, and says what it does change. Everything here blocks.

use std::io::Write;

use flate2::{Compression, write::GzEncoder};
use jiff::{civil::Date, fmt::rfc2822::DateTimeParser};
use octelium_actors::router::models::tables::Record;
use octelium_api::control::{HeldPrice, PriceChanges, price_table::Dating};
use octelium_llm::{
    catalog,
    model::{Holding, Jump, Source, Table, built_in, stated_date},
};
use tonic::Code;

use super::stored::{self, Present};
use crate::{Inner, change::rejection::Rejection};

/// Every node keeps the compressed file in memory. With held prices, both of its forms count.
const GZIP_BYTES_MAX: usize = 4 << 20;
const HELD_NAMED_MAX: usize = 1_000;
const LACKING_NAMED_MAX: usize = 3;

/// A file that somebody wants loaded.
pub struct Offer {
    pub gzip: Vec<u8>,
    /// Empty unless it was fetched.
    pub host: String,
    pub last_modified: String,
}

#[derive(Clone, Copy)]
pub struct Checks {
    pub refuses_older: bool,
    pub holds_jumps: bool,
}

/// A change of the table that is ready to be stored.
pub struct Reviewed {
    pub present: Present,
    /// `None` stands for the built-in table.
    pub record: Option<Record>,
    pub changes: PriceChanges,
    /// Whether anything has to be written.
    pub is_change: bool,
}

fn invalid(error: impl ToString) -> Rejection {
    Rejection::at("table", error.to_string())
}

fn check_size(record: &Record) -> Result<(), Rejection> {
    match record.gzip.len() + record.proposed.len() {
        ..=GZIP_BYTES_MAX => Ok(()),
        _ => Err(invalid(format!("it has more than {} MiB when compressed", GZIP_BYTES_MAX >> 20))),
    }
}

pub fn compress(file: &[u8]) -> Result<Vec<u8>, Rejection> {
    let mut gzip = GzEncoder::new(Vec::new(), Compression::default());
    gzip.write_all(file).and_then(|()| gzip.finish()).map_err(invalid)
}

pub fn offer(inner: &Inner, present: Present, offer: Offer, checks: Checks) -> Result<Reviewed, Rejection> {
    let today = stored::day(inner.store.now().unix());
    let mut record = Record { gzip: offer.gzip, day: today.to_string(), host: offer.host, ..Record::default() };
    check_size(&record)?;
    let file = record.decompress().map_err(invalid)?;
    let (mut table, entries) = Table::load(&file).map_err(invalid)?;
    let loaded = loaded_entries(&table);
    record.digest = stored::sha256(&file);
    if let Some((date, dating)) = date_of(&file, &offer.last_modified, today) {
        record.date = date.to_string();
        record.set_dating(dating);
    }

    let old = stored::table(present.record.as_ref());
    let same_file = present.record.as_ref().filter(|old| old.digest == record.digest || old.gzip == record.gzip);
    let has_own_prices = record.host.is_empty() && !table.is_complete();
    if checks.refuses_older && same_file.is_none() && !has_own_prices {
        // Held entries may be of models that the source has dropped, which every later file would lack.
        let as_it_came = present.record.as_ref().and_then(with_held_prices).map(|record| record.table());
        check_age(&record, &table, present.record.as_ref(), as_it_came.as_ref().unwrap_or(&old))?;
    }

    let holding = if checks.holds_jumps { table.hold_jumps(&old, &file).map_err(invalid)? } else { None };
    if let Some(Holding { file, table: held_back, jumps }) = holding {
        table = held_back;
        record.proposed = std::mem::replace(&mut record.gzip, compress(&file)?);
        record.held_count = jumps.len() as u32;
        let named = jumps.into_iter().take(HELD_NAMED_MAX);
        record.held = named.map(|Jump { model, change }| HeldPrice { model, change }).collect();
        check_size(&record)?;
    }

    let changes = PriceChanges {
        loaded: loaded as u32,
        skipped: entries.saturating_sub(loaded) as u32,
        held: record.held.clone(),
        held_count: record.held_count,
        ..changes(&old, &table)
    };
    let is_change = same_file.is_none_or(|old| old.held_count != record.held_count);
    Ok(Reviewed { present, record: Some(record), changes, is_change })
}

/// Puts a table that the cluster has kept, or the built-in one, in place of the present one.
pub fn replacement(present: Present, record: Option<Record>) -> Reviewed {
    let [old, new] = [&present.record, &record].map(|record| stored::table(record.as_ref()));
    let changes = PriceChanges { loaded: loaded_entries(&new) as u32, ..changes(&old, &new) };
    let is_change = present.head.is_some() || record.is_some();
    Reviewed { present, record, changes, is_change }
}

/// The record of the file as it came, if prices of that are held.
pub fn with_held_prices(record: &Record) -> Option<Record> {
    let mut whole = Some(record).filter(|record| record.held_count > 0)?.clone();
    whole.gzip = std::mem::take(&mut whole.proposed);
    Some(Record { held: Vec::new(), held_count: 0, ..whole })
}

fn loaded_entries(table: &Table) -> usize {
    table.iter().filter(|entry| entry.source == Source::Loaded).count()
}

/// A day in the future is ignored, since it would make all later tables look older.
fn date_of(file: &[u8], last_modified: &str, today: Date) -> Option<(Date, Dating)> {
    let stated = stated_date(file).and_then(|text| text.get(.."2026-12-28".len())?.parse().ok());
    let modified = DateTimeParser::new().parse_timestamp(last_modified).ok().map(|at| stored::day(at.as_second()));
    let latest = today.tomorrow().unwrap_or(today);
    let dates = [(stated, Dating::Stated), (modified, Dating::LastModified)];
    dates.into_iter().find_map(|(date, dating)| Some((date.filter(|date| *date <= latest)?, dating)))
}

/// A server may give an old file a new date, so the content counts too.
fn check_age(record: &Record, table: &Table, present: Option<&Record>, old: &Table) -> Result<(), Rejection> {
    let (other, date, name) = match present {
        _ if table.is_complete() && !old.is_complete() => (built_in(), catalog::DATE, "built-in"),
        Some(present) => (old, present.date.as_str(), "loaded"),
        None => return Ok(()),
    };

    let reason = if !record.date.is_empty() && record.date.as_str() < date {
        format!("it is from {}, and the {name} table from {date}", record.date)
    } else if let Some(lacking) = table.is_behind(other) {
        let named = lacking[..lacking.len().min(LACKING_NAMED_MAX)].join(", ");
        format!("it lacks {} living models of the {name} table, such as {named}", lacking.len())
    } else {
        return Ok(());
    };
    let message = format!("the table is older or incomplete: {reason}; `update prices` loads it anyway with `--force`");
    Err(Rejection::new(Code::FailedPrecondition, message))
}

/// How the prices in `new` differ from those in `old`.
pub fn changes(old: &Table, new: &Table) -> PriceChanges {
    let loaded = old.iter().chain(new.iter()).filter(|entry| entry.source == Source::Loaded);
    let mut keys: Vec<_> = loaded.map(|entry| entry.key()).collect();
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
