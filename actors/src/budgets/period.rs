//! The time that a budget is for: a sliding window, a day, week or month in a time zone, all time, or a task's life.

use std::time::Duration;

use jiff::{Timestamp, ToSpan, civil::Date, tz::TimeZone};
use octelium_consensus::state::budgets::tasks;

const DAY_NS: u64 = 86_400_000_000_000;

/// A calendar period.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Every {
    /// From midnight to midnight.
    Day,
    /// From Monday to Sunday.
    Week,
    /// From the first of a month to its last.
    Month,
}

/// The time that a limit is for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Period {
    /// Any span of this length.
    Window(Duration),
    /// Each period of a calendar.
    Calendar {
        /// Its length.
        every: Every,
        /// Where its midnights are.
        zone: TimeZone,
    },
    /// All time. It never renews.
    Lifetime,
    /// The life of a task. It never renews.
    Task,
}

/// The window, or the one period that a request falls into.
#[derive(Clone, Copy)]
pub(super) enum Span<'a> {
    Window(Duration),
    Calendar { every: Every, zone: &'a TimeZone, first: Date },
    Lifetime,
    Task,
}

impl Period {
    /// The name of the calendar period that a time is in; empty for a window.
    pub fn name_at(&self, unix_nanos: i64) -> String {
        self.span(unix_nanos).name()
    }

    /// The time until the calendar period ends, or the length of the window.
    pub fn reset_after(&self, unix_nanos: i64) -> Duration {
        let span = self.span(unix_nanos);
        Duration::from_nanos(span.ends_unix_nanos().map_or(span.window_ns(), |end| end.abs_diff(unix_nanos)))
    }

    /// When the next calendar period begins, as in RFC 3339; `None` if none does.
    pub fn renewal_after(&self, unix_nanos: i64) -> Option<String> {
        Some(Timestamp::from_nanosecond(self.span(unix_nanos).ends_unix_nanos()?.into()).ok()?.to_string())
    }

    /// The window in nanoseconds and the zone, as the ids of its accounts have them.
    pub(crate) fn identity(&self) -> (u64, &str) {
        let span = self.span(0);
        (span.window_ns(), span.identity().0)
    }

    pub(super) fn span(&self, unix_nanos: i64) -> Span<'_> {
        match self {
            Self::Window(window) => Span::Window(*window),
            Self::Lifetime => Span::Lifetime,
            Self::Task => Span::Task,
            Self::Calendar { every, zone } => {
                let now = Timestamp::from_second(unix_nanos.div_euclid(1_000_000_000)).unwrap_or_default();
                let today = zone.to_datetime(now).date();
                let first = match every {
                    Every::Day => today,
                    Every::Week => today.saturating_sub(i64::from(today.weekday().to_monday_zero_offset()).days()),
                    Every::Month => today.first_of_month(),
                };
                Span::Calendar { every: *every, zone, first }
            }
        }
    }
}

impl<'a> Span<'a> {
    /// How long the log counts what was used: for a calendar period, a day longer than the longest of its kind.
    pub(super) fn window_ns(self) -> u64 {
        match self {
            Self::Window(window) => u64::try_from(window.as_nanos()).unwrap_or(u64::MAX),
            Self::Calendar { every: Every::Day, .. } => 2 * DAY_NS,
            Self::Calendar { every: Every::Week, .. } => 8 * DAY_NS,
            Self::Calendar { every: Every::Month, .. } => 32 * DAY_NS,
            Self::Lifetime | Self::Task => tasks::WINDOW_NS,
        }
    }

    /// The zone and the first day, which tell it from other spans of its length.
    pub(super) fn identity(self) -> (&'a str, Option<Date>) {
        let Self::Calendar { zone, first, .. } = self else { return ("", None) };
        (zone.iana_name().unwrap_or_default(), Some(first))
    }

    /// As in ISO 8601: `2026-12-26`, `2026-W52` or `2026-12`. Empty for a window.
    pub(super) fn name(self) -> String {
        match self {
            Self::Window(_) => String::new(),
            Self::Lifetime => "lifetime".to_owned(),
            Self::Task => tasks::PERIOD.to_owned(),
            Self::Calendar { every: Every::Day, first, .. } => first.to_string(),
            Self::Calendar { every: Every::Week, first, .. } => {
                let week = first.iso_week_date();
                format!("{}-W{:02}", week.year(), week.week())
            }
            Self::Calendar { every: Every::Month, first, .. } => format!("{}-{:02}", first.year(), first.month()),
        }
    }

    /// When the next period begins; `None` for a window, or if none does.
    pub(super) fn ends_unix_nanos(self) -> Option<i64> {
        let Self::Calendar { every, zone, first } = self else { return None };
        let next = first.saturating_add(match every {
            Every::Day => 1.day(),
            Every::Week => 1.week(),
            Every::Month => 1.month(),
        });
        Some(zone.to_timestamp(next.at(0, 0, 0, 0)).ok()?.as_second().saturating_mul(1_000_000_000))
    }
}
