//! Which days the files have in full. The rows of all of a cloud's services show that, not only those of its models.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::RangeInclusive,
};

use jiff::{
    SignedDuration,
    civil::{DateTime, Time},
};

use super::{
    Error,
    rows::{Column, Record},
};
use crate::{Date, Usage, each_day};

/// A charge period, in UTC. It doesn't include its end.
#[derive(Clone, Copy)]
pub(super) struct Period {
    start: DateTime,
    end: DateTime,
}

impl Period {
    pub fn of(record: &Record) -> Result<Self, Error> {
        let period = Self { start: record.time(Column::Start)?, end: record.time(Column::End)? };
        if period.end < period.start { Err(record.invalid(Column::End, "after its start")) } else { Ok(period) }
    }

    /// Whether its use can't be given to one day in UTC, as that of a month or of a day in another time zone can't.
    pub fn spans_days(&self) -> bool {
        self.last_day() > self.start.date() && self.end.duration_since(self.start) > SignedDuration::from_hours(1)
    }

    fn last_day(&self) -> Date {
        self.end.saturating_sub(SignedDuration::from_secs(1)).max(self.start).date()
    }

    /// An hour across midnight counts for the day on which it starts.
    pub fn days_within(&self, days: &RangeInclusive<Date>) -> Option<RangeInclusive<Date>> {
        let last = if self.spans_days() { self.last_day() } else { self.start.date() };
        Some(self.start.date().max(*days.start())..=last.min(*days.end())).filter(|days| !days.is_empty())
    }

    fn with(self, other: Self) -> Self {
        Self { start: self.start.min(other.start), end: self.end.max(other.end) }
    }
}

#[derive(Default)]
pub(super) struct Coverage {
    /// From the first row to the last.
    all: Option<Period>,
    /// The same for the rows within a day. A monthly fee is there from the month's first day, so it says nothing.
    short: Option<Period>,
    with_rows: BTreeSet<Date>,
    left_out: BTreeMap<Date, String>,
}

impl Coverage {
    /// Adds a row of usage.
    pub fn add(&mut self, period: &Period, days: &RangeInclusive<Date>) {
        self.all = Some(self.all.map_or(*period, |all| all.with(*period)));
        if !period.spans_days() {
            self.short = Some(self.short.map_or(*period, |short| short.with(*period)));
            self.with_rows.extend(Some(period.start.date()).filter(|day| days.contains(day)));
        }
    }

    pub fn leave_out(&mut self, days: impl Iterator<Item = Date>, reason: &str) {
        days.for_each(|day| _ = self.left_out.entry(day).or_insert_with(|| reason.to_owned()));
    }

    /// Fails unless the files have some of these days.
    pub fn check(&self, days: &RangeInclusive<Date>) -> Result<(), Error> {
        let all = self.all.ok_or(Error::Empty)?;
        let is_apart = all.start.date() > *days.end() || all.last_day() < *days.start();
        if is_apart { Err(Error::OtherDays(all.start.date(), all.last_day())) } else { Ok(()) }
    }

    /// The day in the middle of which the rows end, if they do.
    pub fn running_day(&self) -> Option<Date> {
        self.all.filter(|all| all.end.time() != Time::midnight()).map(|all| all.end.date())
    }

    /// The days that can't be compared. A gateway's own export has whole days, and no rows for a day without calls.
    pub fn gaps(mut self, days: &RangeInclusive<Date>, usage: &Usage, is_from_gateway: bool) -> BTreeMap<Date, String> {
        let short = self.short.filter(|_| !is_from_gateway);
        if let Some(short) = short {
            let late_start = (short.start.time() != Time::midnight()).then_some(short.start.date());
            self.leave_out(late_start.into_iter(), "the files begin in the middle of that day");

            // A row of a whole day is written before the day is over.
            let has_whole_month = short.end.day() == 1 && short.end.time() == Time::midnight();
            let early_end = (!has_whole_month).then_some(short.last_day());
            self.leave_out(early_end.into_iter(), "the files end with that day, so they may lack a part of it");
        }

        let recorded: BTreeSet<_> =
            usage.rows.iter().filter(|row| !row.is_of_other_account).map(|row| row.day).collect();
        let is_inside = |day| short.is_some_and(|short| (short.start.date()..=short.last_day()).contains(&day));
        let is_quiet = |day| !recorded.contains(&day) && (is_from_gateway || is_inside(day));
        let missing: Vec<_> = each_day(days).filter(|day| !self.with_rows.contains(day) && !is_quiet(*day)).collect();
        self.leave_out(missing.into_iter(), "the files have no usage at all then");

        self.left_out.retain(|day, _| days.contains(day));
        self.left_out
    }
}
