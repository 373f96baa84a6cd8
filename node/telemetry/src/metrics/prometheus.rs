//! The two text formats that Prometheus reads. Names are translated as its OTLP receiver does it, so that a query works
//! whichever way the metrics came.

use std::fmt::{self, Write};

use super::{Descriptor, Family, Point, Value};

/// A text format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// OpenMetrics 1.0.
    OpenMetrics,
    /// The classic format, version 0.0.4.
    Text,
}

impl Format {
    /// The format that an `Accept` header prefers. OpenMetrics wins a tie, and where neither is named.
    pub fn negotiate(accept: &str) -> Self {
        let accept = accept.to_ascii_lowercase();
        let quality = |wanted: &str| {
            let qualities = accept.split(',').filter_map(|range| {
                let mut parts = range.split(';').map(str::trim);
                (parts.next()? == wanted).then(|| parts.find_map(|part| part.strip_prefix("q=")?.parse().ok()))
            });
            qualities.map(|quality| quality.unwrap_or(1.0)).fold(0.0, f32::max)
        };
        if quality("text/plain") > quality("application/openmetrics-text") { Self::Text } else { Self::OpenMetrics }
    }

    pub fn content_type(self) -> &'static str {
        match self {
            Self::OpenMetrics => "application/openmetrics-text; version=1.0.0; charset=utf-8",
            Self::Text => "text/plain; version=0.0.4; charset=utf-8",
        }
    }
}

/// The page.
pub fn text(families: &[Family], format: Format) -> String {
    let mut out = String::new();
    families.iter().try_for_each(|one| family(&mut out, one, format)).expect("a string takes any text");
    if format == Format::OpenMetrics {
        out.push_str("# EOF\n");
    }
    out
}

fn family(out: &mut String, Family { descriptor, points }: &Family, format: Format) -> fmt::Result {
    let (kind, suffix) = match points.first().map(|point| &point.value) {
        None => return Ok(()),
        Some(Value::Gauge(_)) => ("gauge", ""),
        Some(Value::Histogram(_)) => ("histogram", ""),
        Some(Value::Count(_) | Value::Sum(_)) => ("counter", if format == Format::Text { "_total" } else { "" }),
    };
    let name = name(descriptor);
    writeln!(out, "# HELP {name}{suffix} {}.\n# TYPE {name}{suffix} {kind}", descriptor.help)?;
    points.iter().try_for_each(|one| point(out, &name, one))
}

fn name(descriptor: &Descriptor) -> String {
    let unit = match descriptor.unit {
        "s" => "_seconds",
        "By" => "_bytes",
        _ => "",
    };
    descriptor.name.replace('.', "_") + unit
}

fn point(out: &mut String, name: &str, point: &Point) -> fmt::Result {
    // Each label ends with a comma.
    let mut list = String::new();
    for (key, value) in &point.labels {
        let value = value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
        write!(list, "{}=\"{value}\",", key.replace('.', "_"))?;
    }
    let labels = list.strip_suffix(',').map(|list| format!("{{{list}}}")).unwrap_or_default();
    match &point.value {
        Value::Gauge(f64::INFINITY) => writeln!(out, "{name}{labels} +Inf"),
        Value::Gauge(value) => writeln!(out, "{name}{labels} {value:?}"),
        Value::Count(count) => writeln!(out, "{name}_total{labels} {count}"),
        Value::Sum(sum) => writeln!(out, "{name}_total{labels} {sum:?}"),
        Value::Histogram(histogram) => {
            writeln!(out, "{name}_sum{labels} {:?}\n{name}_count{labels} {}", histogram.sum, histogram.count)?;
            let mut cumulative = 0;
            for (bound, count) in histogram.bounds.iter().zip(&histogram.fixed) {
                cumulative += count;
                writeln!(out, "{name}_bucket{{{list}le=\"{bound:?}\"}} {cumulative}")?;
            }
            writeln!(out, "{name}_bucket{{{list}le=\"+Inf\"}} {}", histogram.count)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_classic_format_is_for_those_who_prefer_it() {
        for accept in ["text/plain", "Text/Plain; version=0.0.4, */*", "application/openmetrics-text;q=0.2,text/plain"]
        {
            assert_eq!(Format::negotiate(accept), Format::Text, "{accept}");
        }
        for accept in ["", "*/*", "text/plain;q=0", "application/openmetrics-text;version=1.0.0,text/plain;q=0.5"] {
            assert_eq!(Format::negotiate(accept), Format::OpenMetrics, "{accept}");
        }
    }
}
