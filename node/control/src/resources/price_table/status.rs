//! Where the cluster's prices are from, how old they are, and what about them needs attention.

use std::sync::Arc;

use jiff::civil::Date;
use octelium_actors::router::models::tables::Record;
use octelium_api::{
    control::{PriceTable, price_table::Dating},
    prices::LITELLM_URL,
};
use octelium_llm::{
    catalog,
    model::{Source, built_in},
};
use parking_lot::Mutex;
use prost_types::Timestamp;

use super::{
    refresh, review,
    stored::{self, Attempt, Present},
};
use crate::Inner;

const OLD_AFTER_DAYS: u32 = 90;
const HELD_NAMED_MAX: usize = 3;

/// What was found out about the loaded table, by the head of its record.
#[derive(Default)]
pub(crate) struct Memory(Mutex<Option<(Vec<u8>, Arc<Loaded>)>>);

struct Loaded {
    /// It lacks the files.
    record: Record,
    is_complete: bool,
    /// How many built-in prices it replaces although it is older than they are.
    hidden: usize,
}

/// What about the table needs attention.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Concern {
    Old,
    /// A whole public table that is older than the built-in one.
    Superseded,
    /// An operator's own prices, which were loaded before the built-in ones were made.
    Overriding,
    RefreshFailing,
    Held,
}

pub(crate) struct Warning {
    pub concern: Concern,
    pub title: String,
    /// It has the command that helps.
    pub detail: String,
}

/// Describes the cluster's table. It blocks when it first meets a loaded one.
pub(crate) fn read(inner: &Inner) -> (PriceTable, Vec<Warning>) {
    let store = &inner.store;
    let loaded = loaded(inner);
    let complete = loaded.as_deref().filter(|loaded| loaded.is_complete);
    let (date, dating) = complete.map_or((catalog::DATE, Dating::BuiltIn), |loaded| stored::date(&loaded.record));
    let today = stored::day(store.now().unix());
    let age = |date: &str| date.parse::<Date>().map_or(0, |date| (today - date).get_days().max(0).cast_unsigned());

    let dated = |date: &str, dating| {
        let meaning = match dating {
            Dating::Stated => "dated",
            Dating::LastModified => "last modified on",
            Dating::Loaded => "without a date, loaded on",
            Dating::BuiltIn | Dating::Unset => "of",
        };
        match age(date) {
            0 => format!("{meaning} {date} (today)"),
            1 => format!("{meaning} {date} (yesterday)"),
            days => format!("{meaning} {date} ({days} days ago)"),
        }
    };
    let package = Source::LiteLlm.package().unwrap_or_default();
    let own = format!("built-in table from {package}, {}", dated(catalog::DATE, Dating::BuiltIn));
    let summary = loaded.as_deref().map_or(format!("The {own}."), |Loaded { record, is_complete, .. }| {
        let (date, dating) = stored::date(record);
        let origin = if record.host.is_empty() { "a file" } else { &record.host };
        match is_complete {
            true => format!("A table from {origin}, {}.", dated(date, dating)),
            false => format!("Some prices from {origin}, {}, over the {own}.", dated(date, dating)),
        }
    });

    let url = refresh::url(&store.state());
    let attempt = url.as_ref().and_then(|url| Attempt::at(store, url));
    let mut table = PriceTable {
        summary,
        date: date.to_owned(),
        dating: dating.into(),
        age_days: age(date),
        refresh_host: url.as_ref().map(|url| url.authority().to_owned()).unwrap_or_default(),
        refreshed_at: attempt.as_ref().map(|attempt| Timestamp { seconds: attempt.unix, nanos: 0 }),
        refresh_error: attempt.map(|attempt| attempt.error).unwrap_or_default(),
        held: loaded.as_ref().map(|loaded| loaded.record.held.clone()).unwrap_or_default(),
        held_count: loaded.as_ref().map_or(0, |loaded| loaded.record.held_count),
        warnings: Vec::new(),
    };
    let warnings = warnings(&table, loaded.as_deref());
    table.warnings = warnings.iter().map(|Warning { title, detail, .. }| format!("{title}. {detail}")).collect();
    (table, warnings)
}

fn loaded(inner: &Inner) -> Option<Arc<Loaded>> {
    let mut known = inner.prices.0.lock();
    let head = stored::head_in(&inner.store.state())?;
    if let Some((_, loaded)) = known.as_ref().filter(|(of, _)| *of == head) {
        return Some(loaded.clone());
    }

    let Present { head, record } = Present::read(&inner.store);
    let record = record?;
    let table = record.table();
    let is_complete = table.is_complete();
    let is_older = stored::date(&record).0 < catalog::DATE || is_complete && table.is_behind(built_in()).is_some();
    let hidden = if is_older { review::changes(built_in(), &table).changed.len() } else { 0 };

    let record = Record { gzip: Vec::new(), proposed: Vec::new(), ..record };
    let loaded = Arc::new(Loaded { record, is_complete, hidden });
    *known = Some((head?, loaded.clone()));
    Some(loaded)
}

fn warnings(table: &PriceTable, loaded: Option<&Loaded>) -> Vec<Warning> {
    let mut warnings = Vec::new();
    let mut add = |concern, title, detail| warnings.push(Warning { concern, title, detail });
    let renewal = match table.refresh_host.as_str() {
        "" => {
            format!("To load a current table daily, run `octeliumctl set clusterconfig spec.prices.url={LITELLM_URL}`.")
        }
        host => {
            format!("The daily load from {host} has brought no newer one. `octeliumctl update prices` tries it now.")
        }
    };

    if !table.refresh_error.is_empty() {
        let title = format!("The daily load of prices from {} fails", table.refresh_host);
        let detail = format!(
            "The last attempt changed nothing: {}. `octeliumctl update prices` tries again.",
            table.refresh_error
        );
        add(Concern::RefreshFailing, title, detail);
    }

    if let Some(loaded) = loaded.filter(|loaded| loaded.hidden > 0) {
        let title =
            format!("The loaded table is older than the built-in one, and replaces {} of its prices", loaded.hidden);
        let reset = "`octeliumctl reset prices` returns to the built-in table.";
        match loaded.is_complete {
            true => add(Concern::Superseded, title, format!("{reset} {renewal}")),
            false => add(Concern::Overriding, title, reset.to_owned()),
        }
    }

    if table.age_days >= OLD_AFTER_DAYS {
        let title = format!("The table of prices is {} days old", table.age_days);
        add(Concern::Old, title, format!("It lacks the models and prices since {}. {renewal}", table.date));
    }

    if table.held_count > 0 {
        let title = match table.held_count {
            1 => "The new price of 1 model waits for an administrator".to_owned(),
            count => format!("The new prices of {count} models wait for an administrator"),
        };
        // A key is a stranger's text, which must not pass for a command or push the real one out.
        let named = table.held.iter().take(HELD_NAMED_MAX).map(|held| {
            let model: String =
                held.model.chars().filter(|sign| sign.is_ascii_graphic() && *sign != '`').take(100).collect();
            format!("{model} ({})", held.change)
        });
        let more = if table.held_count as usize > HELD_NAMED_MAX {
            ", and more, which `octeliumctl get prices --held` lists"
        } else {
            ""
        };
        let named = named.collect::<Vec<_>>().join(", ");
        add(
            Concern::Held,
            title,
            format!("The old prices apply until you run `octeliumctl update prices --accept`: {named}{more}."),
        );
    }
    warnings
}
