//! Builtins about time, with the time zones that CEL has. The library has an older database of its own.

mod layout;

use chrono::{DateTime, Datelike, FixedOffset, NaiveDate, TimeDelta, TimeZone, Timelike};
use regorus::Value as Rego;

use super::{Builtin, REFUSED, UNSUPPORTED, string};
use crate::{
    EvalError,
    rego::{evaluation::Evaluation, values::weigh},
    zones,
};

type Time = DateTime<FixedOffset>;

pub(super) const ALL: &[Builtin] = &[
    Builtin::own("time.now_ns", 0, |_, evaluation| Ok(evaluation.now_unix_nanos.into())),
    Builtin::weighed("time.clock", 1, |args, _| {
        time(&args[0]).map(|(time, _)| list([time.hour(), time.minute(), time.second()].map(i64::from)))
    }),
    Builtin::weighed("time.date", 1, |args, _| {
        time(&args[0]).map(|(time, _)| list([time.year().into(), time.month().into(), time.day().into()]))
    }),
    Builtin::weighed("time.weekday", 1, |args, _| Ok(time(&args[0])?.0.format("%A").to_string().into())),
    Builtin::weighed("time.add_date", 4, |args, _| add_date(args)),
    Builtin::weighed("time.diff", 2, |args, _| diff(args)),
    Builtin::weighed("time.format", 1, |args, Evaluation { budget, .. }| {
        let cost = 64 * weigh(&args[0], budget)?;
        budget.spend(cost)?;
        let (time, zone) = time(&args[0])?;
        let layout = string(&args[0][2]).ok().filter(|layout| !layout.is_empty()).unwrap_or("RFC3339Nano");
        layout::format(layout, time, zone).map(Rego::from)
    }),
    Builtin::weighed("time.parse_ns", 2, |args, evaluation| {
        let layout = string(&args[0])?;
        evaluation.budget.spend(4 * layout.len() as u64)?;
        nanos(layout::parse(layout, string(&args[1])?)?)
    }),
    Builtin::weighed("time.parse_rfc3339_ns", 1, |args, _| nanos(layout::parse("RFC3339", string(&args[0])?)?)),
    Builtin::weighed("time.parse_duration_ns", 1, |args, evaluation| {
        let text = string(&args[0])?;
        evaluation.budget.spend(text.len() as u64)?;
        duration(text).map(Rego::from).ok_or(REFUSED)
    }),
];

fn list<const N: usize>(numbers: [i64; N]) -> Rego {
    numbers.map(Rego::from).to_vec().into()
}

fn nanos(time: chrono::NaiveDateTime) -> Result<Rego, EvalError> {
    time.and_utc().timestamp_nanos_opt().map(Rego::from).ok_or(REFUSED)
}

/// The offset of a zone at a time in UTC.
fn offset(zone: &str, utc: chrono::NaiveDateTime) -> Result<FixedOffset, EvalError> {
    if zone == "Local" {
        return Ok(chrono::Local.offset_from_utc_datetime(&utc));
    }
    zones::offset(zones::named(zone).ok_or(REFUSED)?, utc.and_utc().timestamp()).ok_or(UNSUPPORTED)
}

/// The time and the zone of `nanoseconds` or `[nanoseconds, zone, layout]`.
fn time(value: &Rego) -> Result<(Time, &str), EvalError> {
    let parts = value.as_array().map_or(std::slice::from_ref(value), |parts| parts.as_slice());
    let text = |index: usize| parts.get(index).map_or(Ok(""), string);
    let zone = Some(text(1)?).filter(|zone| !zone.is_empty()).unwrap_or("UTC");
    text(2)?;
    let utc = DateTime::from_timestamp_nanos(parts.first().and_then(|nanos| nanos.as_i64().ok()).ok_or(REFUSED)?);
    Ok((utc.with_timezone(&offset(zone, utc.naive_utc())?), zone))
}

/// As in Go, 31 October plus a month is 1 December.
fn add_date(args: &[Rego]) -> Result<Rego, EvalError> {
    let (time, zone) = time(&args[0])?;
    let [years, months, days] = [1, 2, 3].map(|index| args[index].as_i64().map_err(|_| REFUSED));
    let months = (i128::from(time.year()) + i128::from(years?)) * 12 + i128::from(time.month0()) + i128::from(months?);
    let days = TimeDelta::try_days(days?.saturating_add(time.day0().into()));
    let year = i32::try_from(months.div_euclid(12)).ok();
    let first = year.and_then(|year| NaiveDate::from_ymd_opt(year, months.rem_euclid(12) as u32 + 1, 1));
    let date = first.zip(days).and_then(|(first, days)| first.checked_add_signed(days)).ok_or(UNSUPPORTED)?;
    // Go's choice where the clocks skip or repeat a time.
    let local = date.and_time(time.time());
    let guess = local.checked_sub_offset(offset(zone, local)?).ok_or(REFUSED)?;
    nanos(local.checked_sub_offset(offset(zone, guess)?).ok_or(REFUSED)?)
}

/// Years, months, days, hours, minutes and seconds, in the zone of the first time.
fn diff(args: &[Rego]) -> Result<Rego, EvalError> {
    let ((first, zone), (second, _)) = (time(&args[0])?, time(&args[1])?);
    let second = second.with_timezone(&offset(zone, second.naive_utc())?);
    let (early, late) = if first > second { (second, first) } else { (first, second) };
    let fields = |time: Time| [time.year() as u32, time.month(), time.day(), time.hour(), time.minute(), time.second()];
    let mut parts: [i64; 6] = std::array::from_fn(|at| i64::from(fields(late)[at]) - i64::from(fields(early)[at]));
    for (at, size) in [(5, 60), (4, 60), (3, 24), (2, early.num_days_in_month().into()), (1, 12)] {
        if parts[at] < 0 {
            parts[at] += size;
            parts[at - 1] -= 1;
        }
    }
    Ok(list(parts))
}

/// Go's durations, such as `-1h30.5m`, and OPA's units `d`, `w` and `y`.
fn duration(text: &str) -> Option<i64> {
    const HOUR: u64 = 3_600_000_000_000;
    let is_digit = |next: char| next.is_ascii_digit() || next == '.';
    let mut rest = text.strip_prefix(['-', '+']).unwrap_or(text);
    if rest.is_empty() || rest == "0" {
        return rest.parse().ok();
    }
    let mut total = 0;
    while !rest.is_empty() {
        let (number, after) = rest.split_at(rest.find(|next| !is_digit(next))?);
        let unit;
        (unit, rest) = after.split_at(after.find(is_digit).unwrap_or(after.len()));
        let amount: f64 = number.parse().ok()?;
        let (number, unit) = match unit {
            "ns" => (number.to_owned(), 1),
            "us" | "µs" => (number.to_owned(), 1000),
            "μs" if !text.contains(['d', 'w', 'y']) => (number.to_owned(), 1000),
            "ms" => (number.to_owned(), 1_000_000),
            "s" => (number.to_owned(), HOUR / 3600),
            "m" => (number.to_owned(), HOUR / 60),
            "h" => (number.to_owned(), HOUR),
            "d" => ((amount * 24.0).to_string(), HOUR),
            "w" => ((amount * 168.0).to_string(), HOUR),
            "y" => ((amount * 8760.0).to_string(), HOUR),
            _ => return None,
        };
        let (whole, fraction) = number.split_once('.').unwrap_or((&number, ""));
        let fraction = &fraction[..fraction.len().min(18)];
        let [whole, part] = [whole, fraction].map(|digits| format!("0{digits}").parse::<u64>().ok());
        let part = part? as f64 * (unit as f64 / 10u64.pow(fraction.len() as u32) as f64);
        total += i128::from(whole?.checked_mul(unit)?) + part as i128;
    }
    (if text.starts_with('-') { -total } else { total }).try_into().ok()
}
