//! Usage as bars over time, and as rankings.

use std::{cmp::Reverse, collections::BTreeMap};

use askama::Template;
use chrono::NaiveDate;
use octelium_api::control::Usage;

use crate::chart::{self, Html, Plot, Series, Shape, Unit};

/// Stands for the names that usage doesn't keep, or that a chart leaves out.
pub const OTHER: &str = "(other)";
/// One for each name that is shown.
const COLORS: [&str; 6] = ["0", "1", "2", "3", "4", "5"];
pub const NAMES_MAX: u32 = COLORS.len() as u32;
const TICKS_MAX: usize = 5;

/// What a chart measures.
#[derive(Clone, Copy)]
pub struct Measure {
    pub name: &'static str,
    pub pick: fn(&Usage) -> u64,
    unit: Unit,
}

impl Measure {
    /// Dollars, unless nothing has a price.
    pub fn of(total: &Usage) -> Self {
        let tokens = |of: &Usage| of.input_tokens.saturating_add(of.output_tokens);
        match total.micro_dollars {
            0 if tokens(total) == 0 => {
                Self { name: "Requests", pick: |of| of.requests, unit: Unit::Plain(chart::count) }
            }
            0 => Self { name: "Tokens", pick: tokens, unit: Unit::Plain(chart::count) },
            _ => Self { name: "Spending", pick: |of| of.micro_dollars, unit: Unit::Dollars },
        }
    }
}

/// The bars of a chart: each one's name in the API, and for people.
pub struct Steps {
    pub noun: &'static str,
    pub all: Vec<(String, String)>,
}

impl Steps {
    pub fn days(days: &[NaiveDate]) -> Self {
        Self { noun: "day", all: days.iter().map(|day| (day.to_string(), day.format("%b %-d").to_string())).collect() }
    }
}

/// Rows of a report by a day or month, and then by a column if there is one.
pub struct Breakdown<'a> {
    pub rows: &'a [Usage],
    /// Writes a name of that column for people. It gets an empty one if there is no column.
    pub label: &'a dyn Fn(&str) -> String,
    pub steps: &'a Steps,
    pub measure: Measure,
}

/// The costliest names of a column.
#[derive(Template)]
#[template(
    ext = "html",
    source = r#"<ul class="amounts">{% for (one, bar) in shares %}<li><span>{{ one.name }}</span><b>{{ one.total }}</b>{{ bar }}</li>{% endfor %}</ul>"#
)]
struct Ranking {
    shares: Vec<(Series, Html)>,
}

impl Breakdown<'_> {
    pub fn title(&self) -> String {
        format!("{} per {}", self.measure.name, self.steps.noun)
    }

    pub fn plot(&self) -> Html {
        let steps: Vec<_> = self.steps.all.iter().map(|(_, name)| name.clone()).collect();
        // The first and the last label would stick out.
        let every = steps.len().div_ceil(TICKS_MAX).max(1);
        let ticks = steps.iter().enumerate().skip(every / 2).step_by(every);
        let ticks = ticks.map(|(index, name)| (index as f64 + 0.5, name.clone())).collect();
        let series = self.series().into_iter().map(|(series, _)| series).collect();
        Plot { title: &self.title(), shape: Shape::Bars, series, unit: self.measure.unit, steps, ticks }.draw()
    }

    pub fn ranking(&self) -> Html {
        let series = self.series();
        let whole = series.iter().map(|(_, sum)| *sum).fold(0, u64::saturating_add);
        let share = |(series, sum): (Series, u64)| {
            let bar = chart::bar(sum, whole, series.color, "Share of the total");
            (series, bar)
        };
        Html::of(&Ranking { shares: series.into_iter().map(share).collect() })
    }

    /// The costliest names with their sums, and then all others as one.
    fn series(&self) -> Vec<(Series, u64)> {
        let pick = self.measure.pick;
        let mut sums = BTreeMap::<&str, u64>::new();
        for row in self.rows {
            let sum = sums.entry(name_of(row)).or_default();
            *sum = sum.saturating_add(pick(row));
        }
        let mut names: Vec<_> = sums.keys().copied().filter(|name| *name != OTHER).collect();
        names.sort_by_key(|name| Reverse(sums[name]));
        names.truncate(COLORS.len());
        let mut all = vec![(0_u64, vec![0_u64; self.steps.all.len()]); names.len() + 1];
        for row in self.rows {
            let (sum, values) = &mut all[names.iter().position(|name| *name == name_of(row)).unwrap_or(names.len())];
            *sum = sum.saturating_add(pick(row));
            // A month that has lost its days has no bar.
            if let Some(step) = self.steps.all.iter().position(|(value, _)| row.names.first() == Some(value)) {
                values[step] = values[step].saturating_add(pick(row));
            }
        }
        all.truncate(sums.len());
        let text = self.measure.unit.fitting(all.iter().map(|(sum, _)| *sum).collect());
        let named = |(rank, (sum, values)): (usize, (u64, Vec<u64>))| {
            let (name, color) = names.get(rank).map_or((OTHER, "other"), |name| (*name, COLORS[rank]));
            (Series { name: (self.label)(name), color, total: text(sum), values }, sum)
        };
        all.into_iter().enumerate().map(named).collect()
    }
}

fn name_of(row: &Usage) -> &str {
    row.names.get(1).map_or("", String::as_str)
}
