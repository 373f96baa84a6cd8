//! The labels of an axis of time, from five minutes to 13 months, in UTC. `times.js` shows times of day in the browser's zone.

use chrono::{DateTime, Datelike, Utc};

const HOUR: u64 = 3600;
const DAY: u64 = 24 * HOUR;
const WEEK: u64 = 7 * DAY;
/// More would overlap on a phone.
const TICKS_MAX: u64 = 6;

/// Equal steps. Times are Unix seconds.
pub struct TimeAxis {
    pub start: u64,
    pub step: u64,
    pub steps: u64,
}

fn date(time: u64) -> DateTime<Utc> {
    DateTime::from_timestamp(time as i64, 0).unwrap_or_default()
}

impl TimeAxis {
    /// The name of each step.
    pub fn names(&self) -> Vec<String> {
        let format = match self.step {
            ..60 => "%Y-%m-%d %H:%M:%S UTC",
            60..DAY => "%Y-%m-%d %H:%M UTC",
            DAY..WEEK => "%a %-d %b %Y",
            WEEK.. => "Week of %-d %b %Y",
        };
        (0..self.steps).map(|index| date(self.start + index * self.step).format(format).to_string()).collect()
    }

    /// Round times, each at so many steps from the left.
    pub fn ticks(&self) -> Vec<(f64, String)> {
        let span = self.step * self.steps;
        let multiples = |every: u64| (self.start.next_multiple_of(every)..self.start + span).step_by(every as usize);
        // A date stands below the middle of its day's bar.
        let shift = if self.step == DAY { 0.5 } else { 0.0 };
        let tick = |time: u64, format: &str| {
            ((time - self.start) as f64 / self.step as f64 + shift, date(time).format(format).to_string())
        };
        match [60, 600, HOUR, 4 * HOUR, 2 * DAY, WEEK].into_iter().find(|every| span <= TICKS_MAX * every) {
            Some(every @ ..DAY) => multiples(every).map(|time| tick(time, "%H:%M")).collect(),
            // Counted from a Monday.
            Some(every) => multiples(DAY)
                .filter(|time| (time + 3 * DAY).is_multiple_of(every))
                .map(|time| tick(time, "%-d %b"))
                .collect(),
            None => {
                let months = span.div_ceil(TICKS_MAX * 30 * DAY) as u32;
                let is_round = |time: &u64| date(*time).day() == 1 && date(*time).month0().is_multiple_of(months);
                multiples(DAY)
                    .filter(is_round)
                    .map(|time| tick(time, if date(time).month() == 1 { "%Y" } else { "%b" }))
                    .collect()
            }
        }
    }
}
