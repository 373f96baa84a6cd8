//! Names, times and numbers as people read them.

use octelium_actors::sessions::SessionEntry;
use octelium_api::{
    compose::key::{scope_in_words, services_in_words},
    user::KeyAccess,
};

/// A key's scope and grants, in one line.
pub fn key_access(key: &KeyAccess) -> String {
    match key.grants.as_slice() {
        [] => scope_in_words(key),
        grants => format!("{} · granted {}", scope_in_words(key), services_in_words(grants)),
    }
}

/// The User's address, or else their name. A display name would be the provider's word, and could imitate anyone.
pub fn person(session: &SessionEntry) -> String {
    let email = session.user.resource().and_then(|user| user.spec.as_ref()).map(|spec| &spec.email);
    email.filter(|email| !email.is_empty()).unwrap_or(&session.user.reference.name).clone()
}

/// Like `3 hours`, rounded.
pub fn span(seconds: u64) -> String {
    let units = [(2 * 86_400, 86_400, "day"), (90 * 60, 3600, "hour"), (60, 60, "minute")];
    let (_, length, unit) = units.into_iter().find(|(from, ..)| seconds >= *from).unwrap_or((0, 1, "second"));
    let count = (seconds + length / 2) / length;
    format!("{count} {unit}{}", if count == 1 { "" } else { "s" })
}

/// Like `3 hours ago` or `in 5 days`.
pub fn when(at_unix: Option<i64>, now_unix: i64) -> String {
    match at_unix.map(|at| at.saturating_sub(now_unix)) {
        None => "never".to_owned(),
        Some(-59..=5) => "just now".to_owned(),
        Some(ahead @ 0..) => format!("in {}", span(ahead.unsigned_abs())),
        Some(ago) => format!("{} ago", span(ago.unsigned_abs())),
    }
}

/// Like `last used 3 hours ago`.
pub fn used(at_unix: Option<i64>, now_unix: i64) -> String {
    at_unix.map_or_else(|| "not used yet".to_owned(), |_| format!("last used {}", when(at_unix, now_unix)))
}

/// Like `12,345`.
pub fn number(number: u64) -> String {
    match number / 1000 {
        0 => number.to_string(),
        thousands => format!("{},{:03}", self::number(thousands), number % 1000),
    }
}

/// Writes amounts that stand together, all with the same number of decimals. Amounts are millionths of a dollar.
#[derive(Clone, Copy)]
pub struct Dollars {
    decimals: u32,
}

impl Dollars {
    /// Two decimals, or else four or six if the largest amount would lose its second digit.
    pub fn fitting(amounts: impl IntoIterator<Item = u64>) -> Self {
        let amounts: Vec<_> = amounts.into_iter().collect();
        let is_enough = |format: &Self| {
            amounts.iter().any(|amount| *amount >= 10 * format.unit())
                || amounts.iter().all(|amount| amount.is_multiple_of(format.unit()))
        };
        [2, 4].map(|decimals| Self { decimals }).into_iter().find(is_enough).unwrap_or(Self { decimals: 6 })
    }

    /// Like `$1,234.50`, or `<$0.01` for what would be rounded to nothing.
    pub fn text(self, micro: u64) -> String {
        let (sign, units) = match micro.saturating_add(self.unit() / 2) / self.unit() {
            0 if micro > 0 => ("<", 1),
            units => ("", units),
        };
        let (one, width) = (10_u64.pow(self.decimals), self.decimals as usize);
        format!("{sign}${}.{:0width$}", number(units / one), units % one)
    }

    /// What the last decimal is worth.
    fn unit(self) -> u64 {
        10_u64.pow(6 - self.decimals)
    }
}

/// An amount that stands alone.
pub fn dollars(micro: u64) -> String {
    Dollars::fitting([micro]).text(micro)
}

/// A Service's name without the default Namespace.
pub fn service(name: &str) -> &str {
    name.strip_suffix(".default").unwrap_or(name)
}

/// Like `Firefox on Linux`.
pub fn program(user_agent: &str) -> String {
    let first = |table: &[(&str, &'static str)]| {
        table.iter().find(|(mark, _)| user_agent.contains(mark)).map(|(_, name)| *name)
    };
    let program = first(&[
        ("octelium-cli", "Command line"),
        ("Edg/", "Edge"),
        ("Firefox/", "Firefox"),
        ("Chrome/", "Chrome"),
        ("Safari/", "Safari"),
    ]);
    let system = first(&[
        ("Android", "Android"),
        ("iPhone", "iPhone"),
        ("iPad", "iPad"),
        ("Windows", "Windows"),
        ("Mac OS", "macOS"),
        ("Linux", "Linux"),
    ]);
    match (program, system) {
        (Some(program), Some(system)) => format!("{program} on {system}"),
        (program, _) => {
            program.or(user_agent.split(['/', ' ']).find(|word| !word.is_empty())).unwrap_or("Program").to_owned()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_has_one_number_of_decimals_and_no_false_zero() {
        let list = |amounts: [u64; 3]| amounts.map(|amount| Dollars::fitting(amounts).text(amount));
        assert_eq!(list([1_234_500_000, 15, 0]), ["$1,234.50", "<$0.01", "$0.00"]);
        assert_eq!(list([52_000, 600, 15]), ["$0.0520", "$0.0006", "<$0.0001"]);
        assert_eq!(list([600, 15, 0]), ["$0.000600", "$0.000015", "$0.000000"]);
        assert_eq!([0, 600, 50_000, 999_999].map(dollars), ["$0.00", "$0.0006", "$0.05", "$1.00"]);
    }
}
