//! Names, times and lists in the texts of events.

/// The text on one line and within `bytes_max`, without what turns the direction of writing.
pub fn plain(text: &str, bytes_max: usize) -> String {
    let mut kept = String::new();
    for sign in text.chars() {
        let sign = match sign {
            '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => '\u{fffd}',
            '\u{2028}' | '\u{2029}' => ' ',
            _ if sign.is_control() => ' ',
            _ => sign,
        };
        if kept.len() + sign.len_utf8() + '…'.len_utf8() > bytes_max {
            kept.push('…');
            break;
        }
        kept.push(sign);
    }
    kept
}

/// A name that a caller or a server has chosen. It must not push the rest of a title out, or end a span of code.
pub fn foreign(name: &str) -> String {
    plain(name, 100).replace('`', "'")
}

/// A Service's name without the default Namespace.
pub fn service(name: &str) -> &str {
    name.strip_suffix(".default").unwrap_or(name)
}

pub fn service_page(name: &str) -> String {
    format!("/console/services?name={name}")
}

/// Like `3 hours`, rounded.
pub fn span(seconds: u64) -> String {
    let units = [(2 * 86_400, 86_400, "day"), (90 * 60, 3600, "hour"), (60, 60, "minute")];
    let (_, length, unit) = units.into_iter().find(|(from, ..)| seconds >= *from).unwrap_or((0, 1, "second"));
    let count = (seconds + length / 2) / length;
    format!("{count} {unit}{}", if count == 1 { "" } else { "s" })
}

/// Like `2027-01-31 14:05 UTC`.
pub fn moment(unix: i64) -> String {
    chrono::DateTime::from_timestamp(unix, 0).map(|at| at.format("%Y-%m-%d %H:%M UTC").to_string()).unwrap_or_default()
}

/// Like `12,345`.
pub fn number(number: u64) -> String {
    match number / 1000 {
        0 => number.to_string(),
        thousands => format!("{},{:03}", self::number(thousands), number % 1000),
    }
}

/// Like `a, b, c and 2 more`.
pub fn some<T: AsRef<str>>(names: impl IntoIterator<Item = T>) -> String {
    let mut names = names.into_iter();
    let first: Vec<_> = names.by_ref().take(3).map(|name| foreign(name.as_ref())).collect();
    match (names.count(), first.split_last()) {
        (0, Some((last, others))) if !others.is_empty() => format!("{} and {last}", others.join(", ")),
        (0, _) => first.concat(),
        (more, _) => format!("{} and {more} more", first.join(", ")),
    }
}
