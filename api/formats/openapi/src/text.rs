//! Parses a document's text.

use std::thread;

use serde_json::Value;
use serde_saphyr::{Error as YamlError, NonFiniteFloatPolicy};

use crate::{Error, visible::shown};

const TEXT_BYTES_MAX: usize = 64 << 20;
/// What aliases may add to a text.
const ALIASED_NODES_MAX: usize = 250_000;
const ALIASED_BYTES_MAX: usize = 16 << 20;
/// As `serde_json` has it.
const DEPTH_MAX: usize = 127;
const STACK_BYTES: usize = 32 << 20;

/// Reads JSON or YAML 1.2, in which `no`, `on`, `007` and dates are strings.
///
/// # Errors
/// If it is neither, or is too large once its aliases are expanded.
pub fn parse(text: &str) -> Result<Value, Error> {
    let text = text.trim_start_matches('\u{feff}');
    if text.len() > TEXT_BYTES_MAX {
        return Err(Error::TooLarge(format!("it has more than {TEXT_BYTES_MAX} bytes")));
    }
    if !text.trim_start().starts_with('{') {
        return yaml(text);
    }
    // YAML's flow style begins alike.
    serde_json::from_str(text).or_else(|error| yaml(text).map_err(|_| Error::Syntax(error.to_string())))
}

fn yaml(text: &str) -> Result<Value, Error> {
    let read = || {
        let nodes_max = text.len() + ALIASED_NODES_MAX;
        let options = serde_saphyr::options! {
            budget: serde_saphyr::budget! {
                enforce_alias_anchor_ratio: false,
                max_depth: DEPTH_MAX,
                max_nodes: nodes_max,
                max_events: 2 * nodes_max,
                max_total_scalar_bytes: text.len() + ALIASED_BYTES_MAX,
            },
            // Otherwise a long run of comments exceeds a budget.
            emit_comments: false,
            strict_booleans: true,
            leading_zero_numbers_as_strings: true,
            allow_numeric_underscores: false,
            non_finite_float_policy: NonFiniteFloatPolicy::AsString,
            with_snippet: false,
        };
        serde_saphyr::from_str_with_options(text, options).map_err(|error| match error {
            YamlError::Budget { .. } | YamlError::AliasReplayLimitExceeded { .. } | YamlError::AliasError { .. } => {
                let line = error.location().map(|at| format!(" at line {}", at.line())).unwrap_or_default();
                Error::TooLarge(format!("it nests too deeply or its aliases expand too far{line}"))
            }
            error => Error::Syntax(shown(&error.to_string(), 300)),
        })
    };
    on_a_stack(STACK_BYTES, read).map_err(Error::TooLarge)?
}

/// Runs what recurses deeply. Only what is touched of a stack takes memory.
pub(crate) fn on_a_stack<T: Send>(bytes: usize, work: impl FnOnce() -> T + Send) -> Result<T, String> {
    let failed = |error: &dyn std::fmt::Display| format!("no thread for a schema: {error}");
    thread::scope(|scope| {
        let builder = thread::Builder::new().name("schema".to_owned()).stack_size(bytes);
        let thread = builder.spawn_scoped(scope, work).map_err(|error| failed(&error))?;
        thread.join().map_err(|_| failed(&"it panicked"))
    })
}

/// About the length of a value as JSON.
pub(crate) fn weight(value: &Value) -> usize {
    match value {
        Value::String(text) => text.len() + 3,
        Value::Array(items) => 2 + items.iter().map(weight).sum::<usize>(),
        Value::Object(members) => 2 + members.iter().map(|(key, value)| key.len() + 3 + weight(value)).sum::<usize>(),
        _ => 5,
    }
}

/// A string as it is, and a number as YAML's author wrote it without quotes. Anything else is empty.
pub(crate) fn text_of(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Number(number) => number.to_string(),
        _ => String::new(),
    }
}

pub(crate) fn members(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}

pub(crate) fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}
