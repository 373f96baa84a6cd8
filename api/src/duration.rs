//! `meta.Duration` as time, and the range that the model accepts.

use std::time::Duration as Time;

use crate::meta::{Duration, duration::Type};

/// The shortest duration that the model accepts where it validates one.
pub const MIN: Time = Time::from_secs(1);
/// The longest: 100 years of 360 days.
pub const MAX: Time = Time::from_secs(100 * 360 * DAY_SECONDS);

const DAY_SECONDS: u64 = 24 * 60 * 60;

/// Why a duration is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// `{}`.
    #[error("needs one of milliseconds, seconds, minutes, hours, days, weeks, months")]
    Empty,
    /// Less than [`MIN`].
    #[error("is shorter than one second")]
    Short,
    /// More than [`MAX`].
    #[error("is longer than 36000 days")]
    Long,
}

/// The length of `duration`; a month is 30 days. `None` if no member is set.
pub fn to_std(duration: &Duration) -> Option<Time> {
    let days = |count: u32, days: u64| Time::from_secs(u64::from(count) * days * DAY_SECONDS);
    Some(match duration.r#type? {
        Type::Milliseconds(count) => Time::from_millis(u64::from(count)),
        Type::Seconds(count) => Time::from_secs(u64::from(count)),
        Type::Minutes(count) => Time::from_secs(u64::from(count) * 60),
        Type::Hours(count) => Time::from_secs(u64::from(count) * 3600),
        Type::Days(count) => days(count, 1),
        Type::Weeks(count) => days(count, 7),
        Type::Months(count) => days(count, 30),
    })
}

/// The length of `duration` if it lies within [`MIN`] and [`MAX`].
///
/// # Errors
/// If no member is set or the length is out of range.
pub fn checked(duration: &Duration) -> Result<Time, Error> {
    match to_std(duration) {
        None => Err(Error::Empty),
        Some(time) if time < MIN => Err(Error::Short),
        // Fractions of a second don't count, so that the limit itself is accepted in every unit.
        Some(time) if time.as_secs() > MAX.as_secs() => Err(Error::Long),
        Some(time) => Ok(time),
    }
}

/// Reads a duration that is written as text: `500ms`, `10s`, `1m30s`, `2h`, `30d`, `1week`, `3 months`, `1y`. A month is 30 days,
/// and a year 365.
///
/// Manifests, node settings and flags all use this spelling. `None` if the text is something else or too long for `u64`
/// milliseconds.
pub fn parse(text: &str) -> Option<Time> {
    let mut total: u64 = 0;
    let mut rest = text;
    loop {
        let (number, after) = rest.split_at(rest.find(|character: char| !character.is_ascii_digit())?);
        let (unit, after) =
            after.split_at(after.find(|character: char| character.is_ascii_digit()).unwrap_or(after.len()));
        total = total.checked_add(number.parse::<u64>().ok()?.checked_mul(unit_milliseconds(unit.trim())?)?)?;
        if after.is_empty() {
            return Some(Time::from_millis(total));
        }
        rest = after;
    }
}

/// Units are in lower case only: `M` means minutes in some programs and months in others.
fn unit_milliseconds(unit: &str) -> Option<u64> {
    let seconds = match unit {
        "ms" | "millisecond" | "milliseconds" => return Some(1),
        "s" | "sec" | "second" | "seconds" => 1,
        "m" | "min" | "minute" | "minutes" => 60,
        "h" | "hour" | "hours" => 3600,
        "d" | "day" | "days" => DAY_SECONDS,
        "w" | "week" | "weeks" => 7 * DAY_SECONDS,
        "mo" | "month" | "months" => 30 * DAY_SECONDS,
        "y" | "year" | "years" => 365 * DAY_SECONDS,
        _ => return None,
    };
    Some(seconds * 1000)
}

/// Whether a duration that [`parse`] reads is written with years, which nodes of 0.6.0 can't read.
pub fn has_years(text: &str) -> bool {
    text.replace("day", "").contains('y')
}

/// `time` in the largest unit up to days that keeps its length, such as `90d`.
pub fn text(time: Time) -> String {
    let milliseconds = time.as_millis();
    let units = [(u128::from(DAY_SECONDS) * 1000, "d"), (3_600_000, "h"), (60_000, "m"), (1000, "s")];
    let (length, unit) =
        units.into_iter().find(|(length, _)| milliseconds.is_multiple_of(*length)).unwrap_or((1, "ms"));
    format!("{}{unit}", milliseconds / length)
}

/// The shortest form of `time` in whole units, rounded down to milliseconds. Saturates at `u32::MAX` days.
pub fn from_std(time: Time) -> Duration {
    let fits = |count: u128| u32::try_from(count).ok();
    let millis = time.as_millis();
    let exact = |unit: u128| millis.is_multiple_of(unit).then(|| fits(millis / unit)).flatten();
    let day = u128::from(DAY_SECONDS) * 1000;
    let r#type = exact(day)
        .filter(|count| *count > 0)
        .map(Type::Days)
        .or_else(|| exact(3_600_000).filter(|count| *count > 0).map(Type::Hours))
        .or_else(|| exact(60_000).filter(|count| *count > 0).map(Type::Minutes))
        .or_else(|| exact(1000).filter(|count| *count > 0).map(Type::Seconds))
        .or_else(|| fits(millis).map(Type::Milliseconds))
        .or_else(|| fits(millis / 1000).map(Type::Seconds))
        .unwrap_or_else(|| Type::Days(fits(millis / day).unwrap_or(u32::MAX)));
    Duration { r#type: Some(r#type) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(r#type: Type) -> Duration {
        Duration { r#type: Some(r#type) }
    }

    #[test]
    fn units_have_their_length() {
        for (unit, seconds) in [
            (Type::Seconds(90), 90),
            (Type::Minutes(2), 120),
            (Type::Hours(4), 14_400),
            (Type::Days(1), 86_400),
            (Type::Weeks(1), 604_800),
            (Type::Months(1), 2_592_000),
            (Type::Months(u32::MAX), 2_592_000 * u64::from(u32::MAX)),
        ] {
            assert_eq!(to_std(&of(unit)), Some(Time::from_secs(seconds)), "{unit:?}");
        }
        assert_eq!(to_std(&of(Type::Milliseconds(1500))), Some(Time::from_millis(1500)));
        assert_eq!(to_std(&Duration::default()), None);
    }

    #[test]
    fn text_has_units_and_may_have_several() {
        for (text, milliseconds) in [
            ("500ms", 500),
            ("0s", 0),
            ("1m30s", 90_000),
            ("1h0m1s", 3_601_000),
            ("1h 30m", 5_400_000),
            ("1 day", 86_400_000),
            ("2weeks", 1_209_600_000),
            ("1mo", 2_592_000_000),
            ("1y", 31_536_000_000),
            ("2 years 1day", 63_158_400_000),
        ] {
            let time = Time::from_millis(milliseconds);
            assert_eq!(parse(text), Some(time), "{text}");
            assert_eq!(parse(&super::text(time)), Some(time), "{text}");
            assert_eq!(has_years(text), milliseconds >= 31_536_000_000, "{text}");
        }
        for text in
            ["", "10", "1m30", "m", "1.5s", "1,5s", "1M", "-1s", "1 000s", "99999999999999999999s", "9999999999999w"]
        {
            assert_eq!(parse(text), None, "{text}");
        }
    }

    #[test]
    fn range_is_one_second_to_36000_days() {
        for (duration, expected) in [
            (Duration::default(), Err(Error::Empty)),
            (of(Type::Milliseconds(500)), Err(Error::Short)),
            (of(Type::Milliseconds(999)), Err(Error::Short)),
            (of(Type::Seconds(0)), Err(Error::Short)),
            (of(Type::Milliseconds(1000)), Ok(MIN)),
            (of(Type::Days(36_000)), Ok(MAX)),
            (of(Type::Seconds(3_110_400_000)), Ok(MAX)),
            (of(Type::Seconds(3_110_400_001)), Err(Error::Long)),
            (of(Type::Months(1201)), Err(Error::Long)),
        ] {
            assert_eq!(checked(&duration), expected, "{duration:?}");
        }
    }

    #[test]
    fn shortest_form_keeps_the_length() {
        for (time, expected) in [
            (Time::from_secs(86_400 * 90), Type::Days(90)),
            (Time::from_secs(75_600), Type::Hours(21)),
            (Time::from_secs(90), Type::Seconds(90)),
            (Time::from_millis(1500), Type::Milliseconds(1500)),
            (Time::ZERO, Type::Milliseconds(0)),
        ] {
            assert_eq!(from_std(time), of(expected));
        }
    }
}
