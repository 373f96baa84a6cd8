//! The builtins that the library implements. None can be interrupted, so each is paid for before it runs.

use regorus::{
    Source, Value as Rego,
    unstable::{BUILTINS, Expr, Ref, Span},
};

use super::{Builtin, REFUSED, UNSUPPORTED, string};
use crate::{
    Budget, EvalError,
    rego::{
        evaluation::Evaluation,
        values::{NUMBER_BITS_MAX, bits, computed, items, length, weigh},
    },
};

/// These read only a part of their arguments, and make no new collection.
const SHALLOW: &str = "endswith is_array is_boolean is_null is_number is_object is_set is_string object.get \
    startswith type_name";

/// Time and memory of these are in proportion to their arguments, or [`extra_cost`] knows better.
const WEIGHED: &str = "abs array.concat array.reverse base64.encode base64url.encode base64url.encode_no_pad \
    bits.and bits.lsh bits.negate bits.or bits.rsh bits.xor ceil concat contains floor graph.reachable hex.encode \
    indexof indexof_n intersection numbers.range numbers.range_step object.filter object.keys object.remove \
    object.union object.union_n replace round split strings.any_prefix_match strings.any_suffix_match strings.count \
    strings.reverse substring trim trim_left trim_prefix trim_right trim_space trim_suffix union";

/// These need more than a call of the library.
const WRAPPED: &[Builtin] = &[
    Builtin::weighed("semver.is_valid", 1, |args, evaluation| match args[0] {
        Rego::String(_) => call("semver.is_valid", &[version(&args[0])?], evaluation),
        _ => Ok(false.into()),
    }),
    Builtin::weighed("semver.compare", 2, |args, evaluation| {
        call("semver.compare", &[version(&args[0])?, version(&args[1])?], evaluation)
    }),
    Builtin::weighed("format_int", 2, |args, evaluation| {
        // The library would print `-0`.
        let is_zero = args[0].as_f64().is_ok_and(|number| number.abs() < 1.0);
        call("format_int", &[if is_zero { 0.into() } else { args[0].clone() }, args[1].clone()], evaluation)
    }),
    Builtin::weighed("array.slice", 3, |args, evaluation| match (args[0].as_array(), args[1].as_i64()) {
        // OPA doesn't look at the end then.
        (Ok(items), Ok(start)) if start >= items.len() as i64 => Ok(Rego::new_array()),
        _ => call("array.slice", args, evaluation),
    }),
    Builtin::weighed("uuid.parse", 1, parse_uuid),
    Builtin::weighed("array.flatten", 1, |args, _| {
        let lists = args[0].as_array().map_err(|_| REFUSED)?.iter().map(|item| match item {
            Rego::Array(items) => items.as_slice(),
            _ => std::slice::from_ref(item),
        });
        Ok(lists.flatten().cloned().collect::<Vec<_>>().into())
    }),
    Builtin::weighed("json.patch", 2, patch),
    Builtin::weighed("rand.intn", 2, |args, evaluation| {
        let end = args[1].as_i64().map_err(|_| REFUSED)?.unsigned_abs();
        random("rand.intn", args, &[args[0].clone(), end.into()], evaluation)
    }),
    Builtin::weighed("uuid.rfc4122", 1, |args, evaluation| random("uuid.rfc4122", args, &["".into()], evaluation)),
];

thread_local! {
    /// The library's builtins take the expressions of their arguments, to place errors.
    static NOWHERE: [Ref<Expr>; 4] = {
        let source = Source::from_contents(String::new(), " ".to_owned()).expect("one blank is a valid source");
        let span = Span { source, line: 1, col: 1, start: 0, end: 0 };
        std::array::from_fn(|_| Ref::new(Expr::Null { span: span.clone(), value: Rego::Null, eidx: 0 }))
    };
}

pub(super) fn all() -> impl Iterator<Item = Builtin> {
    let named = |names: &'static str, is_weighed| {
        names.split(' ').map(move |name| Builtin { name, arity: BUILTINS[name].1, function: None, is_weighed })
    };
    named(SHALLOW, false).chain(named(WEIGHED, true)).chain(WRAPPED.iter().copied())
}

pub(super) fn call(name: &str, args: &[Rego], evaluation: &mut Evaluation) -> Result<Rego, EvalError> {
    // Only `object.get` passes a number on as it is.
    let computes = name != "object.get" && args.iter().any(|argument| matches!(argument, Rego::Number(_)));
    let numbers: Option<Vec<_>> = computes.then(|| args.iter().map(computed).collect());
    let args = numbers.as_deref().unwrap_or(args);
    let cost = extra_cost(name, args, &mut evaluation.budget)?;
    evaluation.budget.spend(cost)?;
    match NOWHERE.with(|nowhere| BUILTINS[name].0(nowhere[0].span(), &nowhere[..args.len()], args, true)) {
        // Some report bad arguments as undefined, and a DENY rule would not match.
        Ok(Rego::Undefined) if name != "uuid.parse" => Err(failure(name, args)),
        Ok(value) => Ok(value),
        Err(error) if format!("{error:#}").contains("exceeds supported nesting") => Err(UNSUPPORTED),
        Err(_) => Err(failure(name, args)),
    }
}

/// The error of a call that the library refused. OPA computes with integers of any size.
fn failure(name: &str, args: &[Rego]) -> EvalError {
    let are_integers = args.iter().all(|argument| argument.as_number().is_ok_and(|number| number.is_integer()));
    match name {
        "bits.lsh" | "bits.rsh" if args[1] < 0.into() => REFUSED,
        "numbers.range_step" if args[2] <= 0.into() => REFUSED,
        _ if are_integers && (name.starts_with("bits.") || name.starts_with("numbers.")) => UNSUPPORTED,
        _ => REFUSED,
    }
}

/// What a call may cost beyond reading its arguments once. Refuses the arguments that the library would get wrong.
///
/// Products don't overflow: each factor fitted a budget.
fn extra_cost(name: &str, args: &[Rego], budget: &mut Budget) -> Result<u64, EvalError> {
    let bytes = |index: usize| string(&args[index]).map_or(0, |text| text.len() as u64);
    let members = |index: usize| length(&args[index]).unwrap_or(1);
    let occurrences = || Ok(string(&args[0])?.matches(string(&args[1])?).count() as u64);
    Ok(match name {
        "startswith" | "endswith" | "object.get" => weigh(&args[1], budget).map(|_| 0)?,
        "concat" => bytes(0) * members(1) / 16,
        // OPA inserts between the bytes of a character.
        "replace" if string(&args[1]) == Ok("") && !string(&args[0])?.is_ascii() => return Err(UNSUPPORTED),
        "replace" => occurrences()? * (1 + bytes(2) / 16),
        "split" => occurrences()? * 2,
        "indexof" | "indexof_n" if bytes(1) == 0 => return Err(REFUSED),
        "substring" if args[1..].iter().any(|number| number.as_i64().is_err()) => return Err(REFUSED),
        "indexof" | "trim" | "trim_left" | "trim_right" => bytes(0) * (1 + bytes(1) / 64) / 4,
        "indexof_n" => bytes(0) * (1 + bytes(1) / 64),
        "strings.any_prefix_match" | "strings.any_suffix_match" => members(0) * weigh(&args[1], budget)?,
        "numbers.range" | "numbers.range_step" => {
            range_length(args).ok_or_else(|| failure(name, args))?.saturating_mul(1 + bits(&args[0]) / 64)
        }
        "bits.lsh" if args[1].as_number().is_ok() && args[1] > NUMBER_BITS_MAX.into() => {
            return Err(EvalError::Overflow);
        }
        // OPA adds a half, which overflows its 64 bits.
        "round" if bits(&args[0]) > 63 => return Err(UNSUPPORTED),
        "format_int" if args[0].as_number().is_ok_and(|number| number.floor().as_big().is_none()) => {
            return Err(UNSUPPORTED);
        }
        // The result is copied for each member.
        "object.union_n" | "union" | "intersection" => members(0) * weigh(&args[0], budget)?,
        "semver.is_valid" => bytes(0),
        "walk" => path_lengths(&args[0], 8),
        _ => 0,
    })
}

/// OPA allows a `v` before a version, and compares numbers of at most 63 bits.
fn version(value: &Rego) -> Result<Rego, EvalError> {
    let text = string(value)?;
    if text.split(['v', '.', '-', '+']).any(|part| part.len() > 18 && part.bytes().all(|byte| byte.is_ascii_digit())) {
        return Err(UNSUPPORTED);
    }
    Ok(text.strip_prefix('v').unwrap_or(text).into())
}

fn parse_uuid(args: &[Rego], evaluation: &mut Evaluation) -> Result<Rego, EvalError> {
    let text = string(&args[0])?;
    // OPA ignores the two characters around a UUID, whether they are braces or not.
    let text = if text.len() == 38 { text.get(1..37).unwrap_or_default() } else { text };
    let mut parsed = call("uuid.parse", &[text.to_ascii_lowercase().into()], evaluation)?;
    if parsed["variant"] == "NCS".into() {
        parsed.as_object_mut().map_err(|_| UNSUPPORTED)?.insert("variant".into(), "Reserved".into());
    }
    match (&parsed["nodeid"], &parsed["time"]) {
        (_, Rego::Undefined) => {}
        // OPA has a time only for versions 1 and 2.
        (Rego::Undefined, _) => _ = parsed.as_object_mut().map_err(|_| UNSUPPORTED)?.remove(&"time".into()),
        // It wraps around differently outside of the years 1970 to 2262.
        (_, time) if time.as_i64().is_err() => return Err(UNSUPPORTED),
        _ => {}
    }
    Ok(parsed)
}

fn range_length(args: &[Rego]) -> Option<u64> {
    let distance = args[1].as_number().ok()?.sub(args[0].as_number().ok()?).ok()?.abs();
    let steps = match args.get(2) {
        Some(step) => distance.divide(step.as_number().ok()?).ok()?.abs(),
        None => distance,
    };
    // Beyond 2^53, adding 1 to a float doesn't change it, and the library would count for ever.
    let is_exact = args.iter().all(|bound| bound.as_number().is_ok_and(|number| number.as_big().is_some()));
    is_exact.then(|| steps.ceil().as_u64().unwrap_or(u64::MAX))
}

/// The sum of the lengths of all paths within a value, if each begins with `length` steps.
fn path_lengths(value: &Rego, length: u64) -> u64 {
    let within = |member| path_lengths(member, length + 1);
    length
        + match value {
            Rego::Object(entries) => entries.values().map(within).sum::<u64>(),
            _ => items(value).map(within).sum(),
        }
}

/// Applies one operation at a time, since each `copy` may double the document.
fn patch(args: &[Rego], evaluation: &mut Evaluation) -> Result<Rego, EvalError> {
    args[1].as_array().map_err(|_| REFUSED)?.iter().try_fold(args[0].clone(), |document, operation| {
        let weight = weigh(&document, &mut evaluation.budget)? + 8 * weigh(operation, &mut evaluation.budget)?;
        evaluation.budget.spend(4 * weight)?;
        call("json.patch", &[document, vec![operation.clone()].into()], evaluation)
    })
}

/// Calls the library with `args`, unless a call with the arguments `key` has a result already.
fn random(name: &str, key: &[Rego], args: &[Rego], evaluation: &mut Evaluation) -> Result<Rego, EvalError> {
    let value = call(name, args, evaluation)?;
    Ok(evaluation.random.entry(key.to_vec()).or_insert(value).clone())
}
