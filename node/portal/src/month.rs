//! Calendar months in UTC.

use chrono::{DateTime, Datelike, Months, NaiveDate};

/// How many of them usage is kept for.
pub const KEPT: u32 = 13;

/// Holds its first day.
#[derive(Clone, Copy, PartialEq)]
pub struct Month(NaiveDate);

impl Month {
    pub fn at(unix: i64) -> Self {
        let day = DateTime::from_timestamp(unix, 0).unwrap_or_default().date_naive();
        Self(day.with_day(1).unwrap_or(day))
    }

    /// Reads a [`Self::value`].
    pub fn parse(text: &str) -> Option<Self> {
        let month = Self(format!("{text}-01").parse().ok()?);
        (month.value() == text && (1971..=9999).contains(&month.0.year())).then_some(month)
    }

    pub fn before(self, count: u32) -> Self {
        Self(self.0.checked_sub_months(Months::new(count)).unwrap_or(self.0))
    }

    /// Like `2026-12`.
    pub fn value(self) -> String {
        self.0.format("%Y-%m").to_string()
    }

    /// Like `December 2026`.
    pub fn name(self) -> String {
        self.0.format("%B %Y").to_string()
    }

    /// Like `Dec 2026`.
    pub fn short_name(self) -> String {
        self.0.format("%b %Y").to_string()
    }

    pub fn days(self) -> Vec<NaiveDate> {
        self.0.iter_days().take_while(|day| day.month() == self.0.month()).collect()
    }
}
