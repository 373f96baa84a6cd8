//! The times at which a model has another price. Only UTC is understood; a period in another zone is left out.

use crate::json::Json;

const DAY_MINUTES: i64 = 24 * 60;
const WINDOWS_MAX: usize = 32;

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Period {
    /// From this second since 1970.
    From(i64),
    Weekly(Vec<Window>),
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Window {
    /// Bit 1 is Monday, and bit 7 Sunday.
    weekdays: u8,
    /// Minutes of the day. An end that isn't after the start wraps around midnight.
    start: i64,
    end: i64,
}

/// The first numbers in a text like `14:00-00:00`.
fn numbers<const N: usize>(text: &str) -> Option<[i64; N]> {
    let parts = text.split(['-', ':', 'T']).take(N).map(|part| part.parse::<u16>().ok().map(i64::from));
    parts.collect::<Option<Vec<_>>>()?.try_into().ok()
}

impl Period {
    /// That of an item of `scheduled_pricing`.
    pub fn scheduled(item: Json<'_>) -> Option<Self> {
        let text = item.get("effective_at").text()?;
        let [year, month, day, hour, minute] = numbers(text.strip_suffix('Z').or(text.strip_suffix("+00:00"))?)?;
        // In a year that begins with March, the leap day comes last.
        let (year, month) = if month > 2 { (year, month - 3) } else { (year - 1, month + 9) };
        let days = 365 * year + year / 4 - year / 100 + year / 400 + (153 * month + 2) / 5 + day - 719_469;
        Some(Self::From(60 * (days * DAY_MINUTES + 60 * hour + minute)))
    }

    /// That of `off_peak_pricing`.
    pub fn off_peak(block: Json<'_>) -> Option<Self> {
        let windows = [block].into_iter().chain(block.get("windows").items()).flat_map(|rule| {
            let [hours, days] = rule.pick(["hours_utc", "weekdays"]);
            let listed = days.items().filter_map(Json::count).filter(|day| *day <= 7);
            let weekdays = if days.is_set() { listed.fold(0, |bits, day| bits | 1 << day) } else { u8::MAX };
            hours.items().chain([hours]).filter_map(move |hours| {
                let [hour, minute, end_hour, end_minute] = numbers(&hours.text()?)?;
                Some(Window { weekdays, start: 60 * hour + minute, end: 60 * end_hour + end_minute })
            })
        });
        let is_utc = block.get("weekday_timezone").text().is_none_or(|zone| zone == "UTC");
        (block.is_object() && is_utc).then(|| Self::Weekly(windows.take(WINDOWS_MAX).collect()))
    }

    pub fn start(&self) -> Option<i64> {
        if let Self::From(start) = self { Some(*start) } else { None }
    }

    pub fn contains(&self, unix: i64) -> bool {
        // 1970 began on a Thursday.
        let (weekday, minute) = ((unix / 60 / DAY_MINUTES + 3).rem_euclid(7) + 1, unix / 60 % DAY_MINUTES);
        match self {
            Self::From(start) => unix >= *start,
            Self::Weekly(windows) => windows.iter().any(|&Window { weekdays, start, end }| {
                let is_open =
                    if start < end { (start..end).contains(&minute) } else { !(end..start).contains(&minute) };
                is_open && weekdays & 1 << weekday != 0
            }),
        }
    }
}
