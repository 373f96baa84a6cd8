//! Stacked bars or lines over time, with axes, a legend, and a tip for each step.
//!
//! Only the shapes stretch with the page. Text is placed by percentages and keeps its size, so that it can be read on a phone.

use std::fmt::Write;

use askama::Template;

use super::{Html, scale::Scale};
use crate::words::Dollars;

/// The pixels between the lowest and the highest grid line, as in `plot.html`.
const HEIGHT: f64 = 160.0;
/// A step is so many units of the shapes wide.
const STEP: usize = 10;
/// One error among thousands of requests must still show.
const BAR_HEIGHT_MIN: f64 = 1.5;
const NAME_CHARS_MAX: usize = 24;
/// Longer labels of the vertical axis need a wider margin.
const LABEL_BYTES_MAX: usize = 7;
/// The pixels of a character and of a line in a tip.
const CHAR_WIDTH: usize = 7;
const LINE_HEIGHT: usize = 17;
const TIP_GAP: isize = 6;

#[derive(Clone, Copy, PartialEq)]
pub enum Shape {
    Bars,
    /// A value of 0 is a gap.
    Lines,
}

/// How values are written.
#[derive(Clone, Copy)]
pub enum Unit {
    Plain(fn(u64) -> String),
    /// They are millionths of a dollar.
    Dollars,
}

impl Unit {
    /// Writes values that stand together.
    pub fn fitting(self, values: Vec<u64>) -> impl Fn(u64) -> String {
        let money = Dollars::fitting(values);
        move |value| match self {
            Self::Plain(text) => text(value),
            Self::Dollars => money.text(value),
        }
    }
}

pub struct Series {
    pub name: String,
    /// A class of `plot.css`, without `k-`.
    pub color: &'static str,
    /// For the legend.
    pub total: String,
    /// One for each step.
    pub values: Vec<u64>,
}

pub struct Plot<'a> {
    /// For those who can't see it.
    pub title: &'a str,
    pub shape: Shape,
    pub series: Vec<Series>,
    pub unit: Unit,
    /// The name of each step.
    pub steps: Vec<String>,
    /// Labels of the horizontal axis, each at so many steps from the left.
    pub ticks: Vec<(f64, String)>,
}

#[derive(Template)]
#[template(path = "plot.html", whitespace = "suppress")]
struct Drawing<'a> {
    class: &'static str,
    description: String,
    series: &'a [Series],
    /// The class of the shapes.
    shape: &'static str,
    width: usize,
    /// A color and a path.
    paths: Vec<(&'static str, String)>,
    /// A position and a label.
    grid: Vec<(String, String)>,
    ticks: Vec<(String, &'a str)>,
    step_width: String,
    tips: Vec<Tip<'a>>,
}

struct Tip<'a> {
    title: &'a str,
    step_x: String,
    /// It lies beside its step, on the side with more room: `offset` pixels from `x`.
    x: String,
    offset: isize,
    width: usize,
    height: usize,
    /// A height, a color and a text.
    lines: Vec<(usize, &'static str, String)>,
}

impl Plot<'_> {
    pub fn draw(&self) -> Html {
        let (scale, peak) = self.scale();
        let (shape, paths) = match self.shape {
            Shape::Bars => ("bars", self.bars(&scale)),
            Shape::Lines => {
                let paths = |one: &Series| line(&one.values, &scale).map(|path| (one.color, path));
                ("lines", self.series.iter().rev().flat_map(paths).collect())
            }
        };
        let [first, last] = [self.steps.first(), self.steps.last()].map(|name| name.map_or("", String::as_str));
        let values = self.series.iter().flat_map(|one| &one.values).copied().collect();
        let (text, of_tick) = (self.unit.fitting(values), self.unit.fitting(scale.ticks.clone()));
        // The axis has little room, so it leaves out cents that no tick has.
        let cents = if scale.ticks.iter().skip(1).all(|tick| of_tick(*tick).ends_with(".00")) { ".00" } else { "" };
        let label = |tick: u64| match tick {
            0 => "0".to_owned(),
            _ => of_tick(tick).trim_end_matches(cents).to_owned(),
        };
        let highest = if peak == 0 { "0".to_owned() } else { text(peak) };
        let is_long = scale.ticks.iter().any(|tick| label(*tick).len() > LABEL_BYTES_MAX);
        Html::of(&Drawing {
            class: if is_long { "chart long-labels" } else { "chart" },
            description: format!("{} from {first} to {last}. The highest is {highest}.", self.title),
            series: &self.series,
            shape,
            width: STEP * self.steps.len().max(1),
            paths,
            grid: scale.ticks.iter().map(|tick| (format!("{:.0}.5", y(&scale, *tick)), label(*tick))).collect(),
            ticks: self.ticks.iter().map(|(steps, label)| (self.percent(*steps), label.as_str())).collect(),
            step_width: self.percent(1.0),
            tips: self.steps.iter().enumerate().filter_map(|(index, title)| self.tip(index, title, &text)).collect(),
        })
    }

    fn percent(&self, steps: f64) -> String {
        format!("{:.2}%", 100.0 * steps / self.steps.len().max(1) as f64)
    }

    /// The value of each series at a step.
    fn at(&self, step: usize) -> impl Iterator<Item = (&Series, u64)> {
        self.series.iter().map(move |one| (one, one.values.get(step).copied().unwrap_or_default()))
    }

    /// With the highest value.
    fn scale(&self) -> (Scale, u64) {
        if self.shape == Shape::Bars {
            let stack = |step| self.at(step).fold(0_u64, |sum, (_, value)| sum.saturating_add(value));
            let peak = (0..self.steps.len()).map(stack).max().unwrap_or_default();
            return (Scale::linear(peak), peak);
        }
        let values = || self.series.iter().flat_map(|one| &one.values).copied().filter(|value| *value > 0);
        let peak = values().max().unwrap_or_default();
        (Scale::spanning(values().min().unwrap_or_default(), peak), peak)
    }

    fn bars(&self, scale: &Scale) -> Vec<(&'static str, String)> {
        let mut paths: Vec<_> = self.series.iter().map(|one| (one.color, String::new())).collect();
        for step in 0..self.steps.len() {
            let mut top = HEIGHT;
            for ((_, value), (_, path)) in self.at(step).zip(&mut paths).filter(|((_, value), _)| *value > 0) {
                let height = (HEIGHT * scale.place(value)).max(BAR_HEIGHT_MIN);
                top -= height;
                write!(path, "M{} {top:.1}h8v{height:.1}h-8z", step * STEP + 1).ok();
            }
        }
        paths
    }

    /// `None` for a step without values.
    fn tip<'a>(&self, step: usize, title: &'a str, text: &dyn Fn(u64) -> String) -> Option<Tip<'a>> {
        let line = |(index, (series, value)): (usize, (&Series, u64))| {
            let name: String = series.name.chars().take(NAME_CHARS_MAX).collect();
            ((index + 2) * LINE_HEIGHT + 2, series.color, format!("{name}: {}", text(value)))
        };
        let lines: Vec<_> = self.at(step).filter(|(_, value)| *value > 0).enumerate().map(line).collect();
        let chars = lines.iter().map(|(.., text)| text.chars().count() + 2).max()?.max(title.len());
        let (width, is_right) = (chars * CHAR_WIDTH + 16, step * 5 < self.steps.len() * 2);
        Some(Tip {
            title,
            step_x: self.percent(step as f64),
            x: self.percent((step + usize::from(is_right)) as f64),
            offset: if is_right { TIP_GAP } else { -TIP_GAP - width as isize },
            width,
            height: (lines.len() + 1) * LINE_HEIGHT + 12,
            lines,
        })
    }
}

fn y(scale: &Scale, value: u64) -> f64 {
    HEIGHT * (1.0 - scale.place(value))
}

/// The paths of a line, and of the single values between its gaps.
fn line(values: &[u64], scale: &Scale) -> [String; 2] {
    let (mut line, mut dots, mut is_drawing) = (String::new(), String::new(), false);
    for (step, &value) in values.iter().enumerate() {
        let (x, y) = (step * STEP + STEP / 2, y(scale, value));
        match (value > 0, std::mem::replace(&mut is_drawing, value > 0)) {
            (true, true) => write!(line, "L{x} {y:.1}").ok(),
            (true, false) if values.get(step + 1).is_none_or(|next| *next == 0) => write!(dots, "M{x} {y:.1}h.01").ok(),
            (true, false) => write!(line, "M{x} {y:.1}").ok(),
            (false, _) => None,
        };
    }
    [line, dots]
}
