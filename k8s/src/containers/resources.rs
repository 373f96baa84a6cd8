//! The requests and limits of a container. What its Service sets is kept; the defaults are fitted to that, and to the
//! namespace's LimitRanges.

use kube::api::DynamicObject;
use octelium_api::container::Container;
use octelium_control::containers::{DEFAULT_MEGABYTES, DEFAULT_MILLICORES};
use serde_json::{Value, json};

const MIB: u64 = 1 << 20;

/// The resources that every container has, in the order of all arrays here. Amounts are millicores or bytes.
const NAMES: [&str; 3] = ["cpu", "memory", "ephemeral-storage"];
const UNITS_PER_ONE: [f64; 3] = [1000.0, 1.0, 1.0];
const REQUESTS: [u64; 3] = [10, 5 * MIB, 50 * MIB];
const LIMITS: [u64; 3] = [DEFAULT_MILLICORES as u64, DEFAULT_MEGABYTES as u64 * MIB, 5000 * MIB];

/// What one entry of a LimitRange allows of one resource.
#[derive(Clone, Copy, PartialEq)]
pub struct Range {
    min: u64,
    max: u64,
    /// Of the limit to the request.
    ratio_max: f64,
}

/// Entries of LimitRanges.
pub type Ranges = Vec<[Range; 3]>;

/// The entries of a LimitRange that apply to a pod with one container.
pub fn ranges(object: &DynamicObject) -> Ranges {
    let entries = object.data["spec"]["limits"].as_array().into_iter().flatten();
    let entries = entries.filter(|entry| entry["type"] == "Container" || entry["type"] == "Pod");
    let range = |entry: &Value, at: usize| {
        let read = |member: &str| entry[member][NAMES[at]].as_str();
        Range {
            min: read("min").and_then(|text| amount(text, at)).unwrap_or(0),
            max: read("max").and_then(|text| amount(text, at)).unwrap_or(u64::MAX),
            ratio_max: read("maxLimitRequestRatio").and_then(quantity).unwrap_or(f64::INFINITY).max(1.0),
        }
    };
    entries.map(|entry| [0, 1, 2].map(|at| range(entry, at))).collect()
}

/// The container's `resources`.
pub fn render(own: &Container, defaults: &Container, ranges: &[[Range; 3]]) -> Value {
    let mut resources = json!({});
    for (name, quantity) in defaults.resource_limit.iter().chain(&own.resource_limit).flat_map(|limit| &limit.ext) {
        resources["limits"][name] = quantity.as_str().into();
    }
    for (at, name) in NAMES.into_iter().enumerate() {
        let ranges = || ranges.iter().map(|range| range[at]);
        let min = ranges().map(|range| range.min).max().unwrap_or(0);
        let max = ranges().map(|range| range.max).min().unwrap_or(u64::MAX);
        let ratio = ranges().map(|range| range.ratio_max).fold(f64::INFINITY, f64::min);
        let own_request = request(own, at);
        let wanted = own_request.or(request(defaults, at)).unwrap_or(REQUESTS[at]);
        let limit = limit(own, at).unwrap_or_else(|| {
            let by_ratio = own_request.map_or(u64::MAX, |request| whole((request as f64 * ratio).floor()));
            let fitted = limit(defaults, at).unwrap_or(LIMITS[at]).max(wanted).max(min).min(max).min(by_ratio);
            // If the Service asks for too much, Kubernetes should name the LimitRange, not this limit.
            fitted.max(own_request.unwrap_or(0))
        });
        let by_ratio = whole((limit as f64 / ratio).ceil());
        let request = own_request.unwrap_or(wanted.max(min).max(by_ratio).min(limit));
        for (member, amount) in [("requests", request), ("limits", limit)] {
            resources[member][name] = match name {
                "cpu" => format!("{amount}m"),
                _ if amount % MIB == 0 => format!("{}Mi", amount / MIB),
                _ => amount.to_string(),
            }
            .into();
        }
    }
    resources
}

fn request(container: &Container, at: usize) -> Option<u64> {
    let request = container.resource_request.as_ref()?;
    let amounts = [
        request.cpu.map(|cpu| cpu.millicores.into()),
        request.memory.map(|memory| u64::from(memory.megabytes) * MIB),
        request.ephemeral_storage.map(|storage| u64::from(storage.megabytes) * MIB),
    ];
    amounts[at].filter(|amount| *amount > 0)
}

fn limit(container: &Container, at: usize) -> Option<u64> {
    let limit = container.resource_limit.as_ref()?;
    let amounts = [
        limit.cpu.map(|cpu| cpu.millicores.into()),
        limit.memory.map(|memory| u64::from(memory.megabytes) * MIB),
        None,
    ];
    limit.ext.get(NAMES[at]).and_then(|text| amount(text, at)).or(amounts[at].filter(|amount| *amount > 0))
}

fn amount(text: &str, at: usize) -> Option<u64> {
    quantity(text).map(|number| whole((number * UNITS_PER_ONE[at]).round()))
}

/// Source: <https://kubernetes.io/docs/reference/kubernetes-api/common-definitions/quantity/>.
fn quantity(text: &str) -> Option<f64> {
    let number = text.trim_end_matches(char::is_alphabetic);
    let suffix = &text[number.len()..];
    let power =
        |suffixes: &[&str], first: i32| suffixes.iter().zip(first..).find(|(it, _)| **it == suffix).map(|it| it.1);
    let decimal = power(&["n", "u", "m", "", "k", "M", "G", "T", "P", "E"], -3).map(|power| 1000f64.powi(power));
    let binary = power(&["Ki", "Mi", "Gi", "Ti", "Pi", "Ei"], 1).map(|power| 1024f64.powi(power));
    Some(number.parse::<f64>().ok()? * decimal.or(binary)?)
}

#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the cast saturates")]
fn whole(number: f64) -> u64 {
    number as u64
}
