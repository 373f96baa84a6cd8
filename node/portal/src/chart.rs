//! Charts as SVG, and numbers that are short enough for them. Colors come from classes in `plot.css`: the CSP forbids inline styles.

mod plot;
mod scale;
mod time_axis;
pub mod usage;

use std::fmt::{self, Write};

use askama::Template;
use octelium_api::control::{Figures, GetTrafficResponse};

pub use self::plot::{Plot, Series, Shape, Unit};
use self::time_axis::TimeAxis;
use crate::words;

/// Markup in which all text is escaped.
#[derive(Default)]
pub struct Html(String);

impl Html {
    pub fn of(template: &impl Template) -> Self {
        // Only a value's `Display` could fail.
        Self(template.render().unwrap_or_default())
    }

    pub fn is_empty(&self) -> bool {
        self.0.trim().is_empty()
    }
}

impl fmt::Display for Html {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl askama::filters::HtmlSafe for Html {}

/// The requests of each step, by how they ended.
pub fn requests(traffic: &GetTrafficResponse) -> Html {
    let served = |of: &Figures| of.requests.saturating_sub(of.refused + of.errors);
    let series = [
        of_steps(traffic, ("Served", "served"), served, count),
        of_steps(traffic, ("Refused", "refused"), |of| of.refused, count),
        of_steps(traffic, ("Errors", "errors"), |of| of.errors, count),
    ];
    over_time(traffic, &format!("Requests {}", per_step(traffic)), Shape::Bars, series.into(), count)
}

/// Percentiles of the time until responses began.
pub fn latency(traffic: &GetTrafficResponse) -> Html {
    let series = [
        of_steps(traffic, ("Median", "p50"), |of| of.p50_microseconds, micros),
        of_steps(traffic, ("p95", "p95"), |of| of.p95_microseconds, micros),
        of_steps(traffic, ("p99", "p99"), |of| of.p99_microseconds, micros),
    ];
    over_time(traffic, "Latency", Shape::Lines, series.into(), micros)
}

/// Like `per minute`.
pub fn per_step(traffic: &GetTrafficResponse) -> String {
    match traffic.step_seconds {
        3600 => "per hour".to_owned(),
        86_400 => "per day".to_owned(),
        604_800 => "per week".to_owned(),
        seconds => format!("per {}", words::span(seconds.into()).trim_start_matches("1 ")),
    }
}

fn of_steps(
    traffic: &GetTrafficResponse,
    (name, color): (&str, &'static str),
    pick: fn(&Figures) -> u64,
    unit: fn(u64) -> String,
) -> Series {
    let total = unit(traffic.total.as_ref().map_or(0, pick));
    Series { name: name.to_owned(), color, total, values: traffic.steps.iter().map(pick).collect() }
}

fn over_time(
    traffic: &GetTrafficResponse,
    title: &str,
    shape: Shape,
    series: Vec<Series>,
    unit: fn(u64) -> String,
) -> Html {
    let (start, step) = (traffic.started_at.map_or(0, |at| at.seconds.unsigned_abs()), u64::from(traffic.step_seconds));
    let axis = TimeAxis { start, step, steps: traffic.steps.len() as u64 };
    Plot { title, shape, series, unit: Unit::Plain(unit), steps: axis.names(), ticks: axis.ticks() }.draw()
}

#[derive(Template)]
#[template(
    ext = "html",
    source = r#"<svg class="spark" role="img" aria-label="{{ label }}" viewBox="0 0 {{ width }} 24" preserveAspectRatio="none"><path d="{{ path }}"/></svg>"#
)]
struct Sparkline<'a> {
    label: &'a str,
    width: usize,
    path: String,
}

/// A small curve of counts without axes. The last step is still running and would always dip, so it shows only if it has all there is.
pub fn sparkline(values: &[u64], label: &str) -> Html {
    let values = match values.split_last() {
        Some((_, ended)) if ended.iter().any(|value| *value > 0) => ended,
        _ => values,
    };
    let peak = values.iter().copied().max().unwrap_or_default().max(1);
    let y = |value: Option<&u64>| 23 - (value.unwrap_or(&0) * 21).div_ceil(peak);
    // It begins and ends out of sight, so one path is both the line and the area below it.
    let mut path = format!("M-9 40V{}", y(values.first()));
    for (x, value) in values.iter().enumerate() {
        write!(path, "L{x} {}", y(Some(value))).ok();
    }
    path.push_str("h9V40");
    Html::of(&Sparkline { label, width: values.len().max(2) - 1, path })
}

#[derive(Template)]
#[template(
    ext = "html",
    source = r#"<svg class="meter k-{{ color }}" role="img" aria-label="{{ label }}: {{ share }}"><rect width="100%" height="100%" rx="3"/><rect width="{{ width }}%" height="100%" rx="3"/></svg>"#
)]
struct Bar<'a> {
    color: &'a str,
    label: &'a str,
    share: String,
    width: String,
}

/// From this many percent on, a limit is nearly spent.
pub const NEARLY_SPENT: u64 = 80;

/// How much of a limit is used.
pub fn meter(used: u64, limit: u64, label: &str) -> Html {
    let color = match share(used, limit) {
        100.0.. => "errors",
        percent if percent >= NEARLY_SPENT as f64 => "refused",
        _ => "served",
    };
    bar(used, limit, color, label)
}

/// A part of a whole, in one of the colors of `plot.css`.
pub fn bar(part: u64, whole: u64, color: &str, label: &str) -> Html {
    let width = if part == 0 { 0.0 } else { share(part, whole).clamp(1.0, 100.0) };
    Html::of(&Bar { color, label, share: percent(part, whole), width: format!("{width:.1}") })
}

/// In percent.
pub fn share(part: u64, whole: u64) -> f64 {
    part as f64 * 100.0 / whole.max(1) as f64
}

/// Like `4.2%`. Only nothing is `0%`, and only all is `100%`.
pub fn percent(part: u64, whole: u64) -> String {
    match share(part, whole) {
        share if part > 0 && share < 0.1 => "<0.1%".to_owned(),
        share @ ..10.0 => format!("{}%", (share * 10.0).round() / 10.0),
        share => format!("{}%", share.floor()),
    }
}

/// Like `12.3k`.
pub fn count(count: u64) -> String {
    match count {
        ..10_000 => words::number(count),
        _ => short(count, &["", "k", "M", "B", "T"]),
    }
}

/// Like `4.2 ms`. 0 stands for no measurement.
pub fn micros(micros: u64) -> String {
    // Percentiles are estimates, so two digits are all that they have.
    let unit = 10_u64.pow(micros.checked_ilog10().unwrap_or_default().saturating_sub(1));
    match micros {
        0 => "–".to_owned(),
        _ => short(micros.saturating_add(unit / 2) / unit * unit, &[" µs", " ms", " s"]),
    }
}

/// Three digits at most, and the unit. Each of the `units` is a thousand times the one before.
fn short(value: u64, units: &[&str]) -> String {
    let (mut value, mut unit) = (value as f64, 0);
    while value >= 999.5 && unit + 1 < units.len() {
        (value, unit) = (value / 1000.0, unit + 1);
    }
    let precision = if value < 100.0 { 10.0 } else { 1.0 };
    format!("{}{}", (value * precision).round() / precision, units[unit])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_short() {
        assert_eq!([0, 9_999, 12_345, 999_999, 2_000_000].map(count), ["0", "9,999", "12.3k", "1M", "2M"]);
        assert_eq!(
            [0, 72, 999, 4_249, 123_000, 60_000_000].map(micros),
            ["–", "72 µs", "1 ms", "4.2 ms", "120 ms", "60 s"]
        );
        assert_eq!(
            [0, 1, 421, 9_999, 10_000].map(|part| percent(part, 10_000)),
            ["0%", "<0.1%", "4.2%", "99%", "100%"]
        );
    }

    #[test]
    fn names_stay_text_and_extreme_values_stay_numbers() {
        let name = "\"><script>";
        for (shape, values) in [Shape::Bars, Shape::Lines]
            .into_iter()
            .flat_map(|shape| [vec![], vec![0], vec![1], vec![1, 0, u64::MAX]].map(|values| (shape, values)))
        {
            let steps = vec![name.to_owned(); values.len()];
            let series = vec![Series { name: name.to_owned(), color: "0", total: name.to_owned(), values }];
            let html =
                Plot { title: name, shape, series, unit: Unit::Dollars, steps, ticks: vec![(0.0, name.to_owned())] }
                    .draw();
            let html = format!("{html}{}{}", sparkline(&[], name), meter(1, 0, name));
            assert!(!["<script", "NaN", "inf", "style"].iter().any(|text| html.contains(text)), "{html}");
        }
    }
}
