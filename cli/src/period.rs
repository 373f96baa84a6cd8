//! The times in all flags: a duration, a date in UTC, a word such as `today`, or an RFC 3339 time.

use std::time::{Duration, SystemTime};

use prost_types::Timestamp;

use crate::{UsageError, time};

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// One end of a period.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Moment {
    /// So long before now.
    Ago(Duration),
    /// At a fixed time.
    At(SystemTime),
}

impl Moment {
    /// Its time, but none before 1970.
    pub fn at(self, now: SystemTime) -> SystemTime {
        let time = match self {
            Self::Ago(span) => now.checked_sub(span).unwrap_or(SystemTime::UNIX_EPOCH),
            Self::At(time) => time,
        };
        time.max(SystemTime::UNIX_EPOCH)
    }
}

/// The two fields in which the API takes it: milliseconds before the node's present or 0, and a fixed time.
pub fn fields(moment: Option<Moment>) -> (u64, Option<Timestamp>) {
    match moment {
        None => (0, None),
        Some(Moment::Ago(span)) => (span.as_millis().max(1).try_into().unwrap_or(u64::MAX), None),
        Some(Moment::At(time)) => (0, Some(time.into())),
    }
}

/// A time as it was written. The flag decides in which direction a span counts, and which end of a day is meant.
enum Written {
    Span(Duration),
    /// Its start, in UTC.
    Day(SystemTime),
    Instant(SystemTime),
}

fn read(text: &str, now: SystemTime) -> Result<Written, String> {
    if octelium_api::duration::parse(text).is_some() {
        return time::parse_span(text).map(Written::Span);
    }
    let seconds = now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs();
    let today = SystemTime::UNIX_EPOCH + Duration::from_secs(seconds - seconds % DAY.as_secs());
    let time: Option<SystemTime> = text.is_ascii().then(|| text.parse::<Timestamp>().ok()?.try_into().ok()).flatten();
    match (text.to_ascii_lowercase().as_str(), time) {
        ("now", _) => Ok(Written::Instant(now)),
        ("yesterday", _) => Ok(Written::Day(today - DAY)),
        ("today", _) => Ok(Written::Day(today)),
        ("tomorrow", _) => Ok(Written::Day(today + DAY)),
        (_, Some(time)) if text.contains(':') => Ok(Written::Instant(time)),
        (_, Some(day)) => Ok(Written::Day(day)),
        (_, None) => Err(format!(
            "`{text}` is not a duration such as 14d, a date such as 2030-01-31 or today, or a time such as 2030-01-31T22:00:00Z"
        )),
    }
}

/// Reads the start of a period.
///
/// # Errors
/// A sentence with the forms that it takes.
pub fn since(text: &str) -> Result<Moment, String> {
    Ok(match read(text, SystemTime::now())? {
        Written::Span(span) => Moment::Ago(span),
        Written::Day(time) | Written::Instant(time) => Moment::At(time),
    })
}

/// Reads the end of a period. A date includes that day.
///
/// # Errors
/// As [`since`].
pub fn until(text: &str) -> Result<Moment, String> {
    Ok(match read(text, SystemTime::now())? {
        Written::Span(span) => Moment::Ago(span),
        Written::Day(day) => Moment::At(day.checked_add(DAY).unwrap_or(day)),
        Written::Instant(time) => Moment::At(time),
    })
}

/// Reads the start of a period of whole days, as a date.
///
/// # Errors
/// As [`since`].
pub fn first_day(text: &str) -> Result<String, String> {
    Ok(date(since(text)?.at(SystemTime::now())))
}

/// Reads the end of a period of whole days, as the last date in it.
///
/// # Errors
/// As [`since`].
pub fn last_day(text: &str) -> Result<String, String> {
    Ok(date(until(text)?.at(SystemTime::now()) - Duration::from_micros(1)))
}

fn date(time: SystemTime) -> String {
    Timestamp::from(time).to_string().split('T').take(1).collect()
}

/// Reads a time for which a duration counts from now on.
///
/// # Errors
/// As [`since`].
pub fn future(text: &str) -> Result<Timestamp, String> {
    let now = SystemTime::now();
    Ok(Timestamp::from(match read(text, now)? {
        Written::Span(span) => now + span,
        Written::Day(time) | Written::Instant(time) => time,
    }))
}

/// The same, as the time that is left.
///
/// # Errors
/// As [`since`], and if it has passed.
pub fn expiry(text: &str) -> Result<Duration, String> {
    let now = SystemTime::now();
    match read(text, now)? {
        Written::Span(span) => Ok(span),
        Written::Day(time) | Written::Instant(time) => {
            let left = time.duration_since(now).ok().filter(|left| (1..=u64::from(u32::MAX)).contains(&left.as_secs()));
            left.ok_or_else(|| format!("`{text}` is not in the future, or too far in it"))
        }
    }
}

/// Checks that a period begins before it ends.
///
/// # Errors
/// If it doesn't.
pub fn check(since: Option<Moment>, until: Option<Moment>, now: SystemTime) -> Result<(), UsageError> {
    match since.zip(until) {
        Some((since, until)) if since.at(now) >= until.at(now) => {
            Err(UsageError("--since must be before --until, as in --since 14d --until 7d".into()))
        }
        _ => Ok(()),
    }
}

/// Such as `from 2030-01-17T09:00:00Z to 2030-01-31T09:00:00Z (14d)`.
pub fn text(since: Timestamp, until: Timestamp) -> String {
    let span = time::span(Duration::from_secs(until.seconds.abs_diff(since.seconds)));
    format!("from {} to {} ({span})", Timestamp { nanos: 0, ..since }, Timestamp { nanos: 0, ..until })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_date_stands_for_its_whole_day() {
        let day = |number| Ok(Moment::At(SystemTime::UNIX_EPOCH + DAY * number));
        assert_eq!([since("1970-01-03"), until("1970-01-03")], [day(2), day(3)]);
        assert_eq!(until("1970-01-03T02:00:00+02:00"), day(2));
        assert_eq!(until("14d"), Ok(Moment::Ago(DAY * 14)));
        let now = SystemTime::UNIX_EPOCH + DAY * 5 / 2;
        for (text, number) in [("yesterday", 1), ("Today", 2), ("tomorrow", 3)] {
            assert!(matches!(read(text, now), Ok(Written::Day(day)) if day == SystemTime::UNIX_EPOCH + DAY * number));
        }
        assert_eq!(first_day("2030-01-02T01:00:00+02:00").unwrap(), "2030-01-01");
        assert_eq!(["2030-01-01", "2030-01-02T00:00:00Z"].map(|text| last_day(text).unwrap()), ["2030-01-01"; 2]);
        for text in ["", "0d", "14", "tuesday", "2030-02-30", "2030-01-3é"] {
            assert!(since(text).is_err(), "{text}");
        }
    }
}
