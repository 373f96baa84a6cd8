//! The values of `format` that are checked. Each also accepts what common clients send and common servers take.

use std::net::{Ipv4Addr, Ipv6Addr};

use crate::tape::{Item, whole};

#[derive(Clone, Copy)]
pub(crate) struct Format(&'static Known);

/// The name, what a value must be, a sample, and the test.
type Known = (&'static str, &'static str, &'static str, Test);

enum Test {
    Text(fn(&str) -> bool),
    Range(i128, i128),
}

static KNOWN: [Known; 13] = [
    ("date", "a date, such as 2026-01-31", "2026-01-31", Test::Text(|text| after_date(text) == Some(""))),
    ("date-time", "a date and time, such as 2026-01-31T12:00:00Z", "2026-01-31T12:00:00Z", Test::Text(is_date_time)),
    ("time", "a time, such as 12:00:00Z", "12:00:00Z", Test::Text(is_time)),
    ("duration", "a duration, such as P1DT2H", "P1D", Test::Text(is_duration)),
    ("uuid", "a UUID", "3fa85f64-5717-4562-b3fc-2c963f66afa6", Test::Text(is_uuid)),
    ("email", "an email address", "ann@example.com", Test::Text(is_email)),
    ("hostname", "a host name", "example.com", Test::Text(|text| text.is_ascii() && is_host(text))),
    ("ipv4", "an IPv4 address", "192.0.2.1", Test::Text(|text| text.parse::<Ipv4Addr>().is_ok())),
    ("ipv6", "an IPv6 address", "2001:db8::1", Test::Text(|text| text.parse::<Ipv6Addr>().is_ok())),
    ("uri", "a URI with a scheme", "https://example.com/", Test::Text(is_uri)),
    ("byte", "Base64", "ZXhhbXBsZQ==", Test::Text(is_base64)),
    ("int32", "an integer of 32 bits", "", Test::Range(i32::MIN as i128, i32::MAX as i128)),
    ("int64", "an integer of 64 bits", "", Test::Range(i64::MIN as i128, i64::MAX as i128)),
];

impl Format {
    pub fn named(name: &str) -> Option<Self> {
        KNOWN.iter().find(|known| known.0 == name).map(Self)
    }

    /// A date of HTTP (RFC 9110 §5.6.7) in this format, if that is one of dates.
    pub fn convert_http_date(self, text: &str) -> Option<String> {
        const DAYS: [&str; 7] = ["Mon,", "Tue,", "Wed,", "Thu,", "Fri,", "Sat,", "Sun,"];
        const MONTHS: [&str; 12] = ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];
        let [weekday, day, month, year, time, "GMT"] = text.splitn(6, ' ').collect::<Vec<_>>()[..] else { return None };
        let month = MONTHS.iter().position(|name| *name == month).filter(|_| DAYS.contains(&weekday))? + 1;

        let date = format!("{year}-{month:02}-{day:0>2}");
        let whole = Some(format!("{date}T{time}Z")).filter(|whole| is_date_time(whole))?;
        match self.0.0 {
            "date" => Some(date),
            "date-time" => Some(whole),
            _ => None,
        }
    }

    pub fn in_words(self) -> &'static str {
        self.0.1
    }

    /// A text that fits, if it is a format of texts.
    pub fn sample(self) -> Option<&'static str> {
        Some(self.0.2).filter(|sample| !sample.is_empty())
    }

    pub fn allows(self, item: &Item<'_>) -> bool {
        match (&self.0.3, item) {
            (Test::Text(test), Item::Text(text)) => test(text),
            (Test::Range(min, max), Item::Number(number)) => match whole(number) {
                Some(whole) => (*min..=*max).contains(&whole),
                None => number.as_f64().is_some_and(|float| (*min as f64..=*max as f64).contains(&float)),
            },
            _ => true,
        }
    }
}

/// The number in the first `len` characters, and the rest.
fn digits(text: &str, len: usize, max: u32) -> Option<(u32, &str)> {
    let (digits, rest) = text.split_at_checked(len)?;
    let number = digits.bytes().try_fold(0, |number, digit| Some(number * 10 + char::from(digit).to_digit(10)?))?;
    (number <= max).then_some((number, rest))
}

fn after_date(text: &str) -> Option<&str> {
    let (year, rest) = digits(text, 4, 9999)?;
    let (month, rest) = digits(rest.strip_prefix('-')?, 2, 12)?;
    let days = match month {
        0 => 0,
        2 => 28 + u32::from(year % 4 == 0 && (year % 100 != 0 || year % 400 == 0)),
        4 | 6 | 9 | 11 => 30,
        _ => 31,
    };
    digits(rest.strip_prefix('-')?, 2, days).filter(|(day, _)| *day > 0).map(|(_, rest)| rest)
}

fn is_date_time(text: &str) -> bool {
    after_date(text).and_then(|rest| rest.strip_prefix(['T', 't', ' '])).is_some_and(is_time)
}

/// RFC 3339, but the seconds, the zone and the zone's colon and minutes may be missing.
fn is_time(text: &str) -> bool {
    let rest = || {
        let (_, rest) = digits(text, 2, 23)?;
        let (_, mut rest) = digits(rest.strip_prefix(':')?, 2, 59)?;
        if let Some(seconds) = rest.strip_prefix(':') {
            rest = digits(seconds, 2, 60)?.1;
            if let Some(fraction) = rest.strip_prefix('.') {
                rest = digits(fraction, 1, 9)?.1.trim_start_matches(|c: char| c.is_ascii_digit());
            }
        }
        let Some(offset) = rest.strip_prefix(['+', '-']) else {
            return rest.strip_prefix(['Z', 'z']).or(Some(rest));
        };
        match digits(offset, 2, 23)?.1 {
            "" => Some(""),
            minutes => Some(digits(minutes.strip_prefix(':').unwrap_or(minutes), 2, 59)?.1),
        }
    };
    rest() == Some("")
}

/// ISO 8601, with a sign and fractions.
fn is_duration(text: &str) -> bool {
    let has_units = |mut text: &str, units: &str| {
        for unit in units.chars() {
            let rest = text.trim_start_matches(|c: char| c.is_ascii_digit() || c == '.');
            if text.starts_with(|c: char| c.is_ascii_digit()) {
                text = rest.strip_prefix(unit).unwrap_or(text);
            }
        }
        text.is_empty()
    };
    let Some(rest) = text.strip_prefix('-').unwrap_or(text).strip_prefix('P') else {
        return false;
    };
    let (date, time) = rest.split_once('T').unwrap_or((rest, ""));
    !rest.is_empty() && !rest.ends_with('T') && has_units(date, "YMWD") && has_units(time, "HMS")
}

/// With all of its hyphens, or with none.
fn is_uuid(text: &str) -> bool {
    let is_hyphen = |index| text.len() == 36 && matches!(index, 8 | 13 | 18 | 23);
    let fits = |(index, byte): (usize, u8)| {
        if is_hyphen(index) { byte == b'-' } else { byte.is_ascii_hexdigit() }
    };
    matches!(text.len(), 32 | 36) && text.bytes().enumerate().all(fits)
}

fn is_email(text: &str) -> bool {
    let Some((local, domain)) = text.rsplit_once('@') else {
        return false;
    };
    let is_atom = |c: char| c.is_alphanumeric() || "!#$%&'*+-/=?^_`{|}~".contains(c);
    let is_quoted =
        local.len() > 1 && local.starts_with('"') && local.ends_with('"') && !local.contains(char::is_control);
    let is_address = |inner: &str| inner.trim_start_matches("IPv6:").parse::<std::net::IpAddr>().is_ok();
    (is_quoted || local.split('.').all(|atom| !atom.is_empty() && atom.chars().all(is_atom)))
        && (is_host(domain) || domain.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).is_some_and(is_address))
}

fn is_host(text: &str) -> bool {
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && !label.starts_with('-')
            && !label.ends_with('-')
            && label.chars().all(|c| c.is_alphanumeric() || c == '-')
    };
    text.len() <= 254 && text.strip_suffix('.').unwrap_or(text).split('.').all(is_label)
}

fn is_uri(text: &str) -> bool {
    text.split_once(':').is_some_and(|(scheme, rest)| {
        scheme.starts_with(|c: char| c.is_ascii_alphabetic())
            && scheme.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+-.".contains(&byte))
            && !rest.contains(|c: char| c.is_control() || c == ' ')
    })
}

/// Either alphabet, with or without padding and line breaks.
fn is_base64(text: &str) -> bool {
    let data = text.trim_end().trim_end_matches('=');
    let mut signs = data.bytes().filter(|byte| !matches!(byte, b'\r' | b'\n'));
    signs.clone().count() % 4 != 1 && signs.all(|byte| byte.is_ascii_alphanumeric() || b"+/-_".contains(&byte))
}
