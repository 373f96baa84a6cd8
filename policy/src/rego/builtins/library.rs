//! The builtins that the library implements. None can be interrupted, so each is paid for before it runs.

use regorus::{
    Source, Value as Rego,
    unstable::{BUILTINS, Expr, Ref, Span},
};

use super::{Builtin, REFUSED, string};
use crate::{
    Budget, EvalError,
    rego::{
        evaluation::Evaluation,
        syntax::is_huge_number,
        values::{NUMBER_BITS_MAX, bits, items, length, weigh},
    },
};

/// These read only a part of their arguments, and make no new collection.
const SHALLOW: &str = "endswith is_array is_boolean is_null is_number is_object is_set is_string object.get \
    startswith type_name";

/// Time and memory of these are in proportion to their arguments, or [`extra_cost`] knows better.
const WEIGHED: &str = "abs array.concat array.reverse array.slice base64.decode base64.encode base64.is_valid \
    base64url.decode base64url.encode base64url.encode_no_pad bits.and bits.lsh bits.negate bits.or bits.rsh bits.xor \
    ceil concat contains floor format_int graph.reachable hex.decode hex.encode indexof indexof_n intersection \
    json.filter json.marshal json.remove lower max min net.cidr_contains net.cidr_expand net.cidr_is_valid \
    numbers.range numbers.range_step object.filter object.keys object.remove object.subset object.union object.union_n \
    product replace round semver.compare sort split sprintf strings.any_prefix_match \
    strings.any_suffix_match strings.count strings.reverse substring sum time.add_date time.clock time.date time.diff \
    time.format time.parse_duration_ns time.parse_ns time.parse_rfc3339_ns time.weekday trim trim_left trim_prefix \
    trim_right trim_space trim_suffix union units.parse units.parse_bytes upper urlquery.decode urlquery.decode_object \
    urlquery.encode urlquery.encode_object uuid.parse";

/// These need more than a call of the library.
const WRAPPED: &[Builtin] = &[
    Builtin::weighed("semver.is_valid", 1, |args, evaluation| match args[0] {
        Rego::String(_) => call("semver.is_valid", args, evaluation),
        _ => Ok(false.into()),
    }),
    Builtin::weighed("array.flatten", 1, |args, _| {
        let lists = args[0].as_array().map_err(|_| REFUSED)?.iter().map(|item| match item {
            Rego::Array(items) => items.as_slice(),
            _ => std::slice::from_ref(item),
        });
        Ok(lists.flatten().cloned().collect::<Vec<_>>().into())
    }),
    Builtin::weighed("json.patch", 2, patch),
    Builtin::weighed("rand.intn", 2, |args, evaluation| random("rand.intn", args, evaluation)),
    Builtin::weighed("uuid.rfc4122", 1, |args, evaluation| random("uuid.rfc4122", args, evaluation)),
    Builtin::own("time.now_ns", 0, |_, evaluation| Ok(evaluation.now_unix_nanos.into())),
];

/// The largest width or precision in a format of `sprintf`.
const WIDTH_MAX: u64 = 1024;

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
    let cost = extra_cost(name, args, &mut evaluation.budget)?;
    evaluation.budget.spend(cost)?;
    match NOWHERE.with(|nowhere| BUILTINS[name].0(nowhere[0].span(), &nowhere[..args.len()], args, true)) {
        // Some report bad arguments as undefined, and a DENY rule would not match.
        Ok(Rego::Undefined) if !matches!(name, "max" | "min" | "uuid.parse") => Err(REFUSED),
        result => result.map_err(|_| REFUSED),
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
        "replace" => occurrences()? * (1 + bytes(2) / 16),
        "split" => occurrences()? * 2,
        "indexof" | "indexof_n" if bytes(1) == 0 => return Err(REFUSED),
        "substring" if args[1..].iter().any(|number| number.as_i64().is_err()) => return Err(REFUSED),
        "indexof" | "trim" | "trim_left" | "trim_right" => bytes(0) * (1 + bytes(1) / 64) / 4,
        "indexof_n" => bytes(0) * (1 + bytes(1) / 64),
        "strings.any_prefix_match" | "strings.any_suffix_match" => members(0) * weigh(&args[1], budget)?,
        "sprintf" => format_cost(string(&args[0])?, &args[1], budget)?,
        "numbers.range" | "numbers.range_step" => {
            range_length(args).ok_or(REFUSED)?.saturating_mul(1 + bits(&args[0]) / 64)
        }
        "bits.lsh" if args[1].as_u64().map_err(|_| REFUSED)? > NUMBER_BITS_MAX => return Err(EvalError::Overflow),
        "product" if items(&args[0]).map(|item| bits(item).saturating_sub(1)).sum::<u64>() > NUMBER_BITS_MAX => {
            return Err(EvalError::Overflow);
        }
        "units.parse" | "units.parse_bytes" if is_huge_number(string(&args[0])?) => return Err(EvalError::Overflow),
        "net.cidr_expand" => {
            let network: ipnet::IpNet = string(&args[0])?.parse().map_err(|_| REFUSED)?;
            2u64.saturating_pow(u32::from(network.max_prefix_len() - network.prefix_len()) + 3)
        }
        "sort" => weigh(&args[0], budget)? * u64::from(members(0).max(1).ilog2()),
        "object.subset" => weigh(&args[0], budget)? * weigh(&args[1], budget)? / 4,
        // The result is copied for each member.
        "object.union_n" | "union" | "intersection" => members(0) * weigh(&args[0], budget)?,
        // The library parses an index as JSON, in which a special object stands for a number of any size.
        "json.filter" if items(&args[1]).any(has_brace) => return Err(REFUSED),
        // Each byte of a path may become an object.
        "json.filter" | "json.remove" => 128 * weigh(&args[1], budget)?,
        // Escapes are up to six times as long.
        "json.marshal" | "urlquery.encode" => 4 * weigh(&args[0], budget)?,
        "urlquery.decode_object" | "time.parse_duration_ns" | "time.parse_ns" | "semver.is_valid" => bytes(0),
        "time.format" => 16 * weigh(&args[0], budget)?,
        // A key is repeated for each of its values.
        "urlquery.encode_object" => weigh(&args[0], budget)?.pow(2) / 4,
        "walk" => path_lengths(&args[0], 8),
        _ => 0,
    })
}

fn has_brace(path: &Rego) -> bool {
    string(path).is_ok_and(|text| text.contains('{')) || items(path).any(has_brace)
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

/// Each verb may pad, and with an index such as `%[1]s` it may repeat any argument.
fn format_cost(format: &str, values: &Rego, budget: &mut Budget) -> Result<u64, EvalError> {
    let (arguments, mut values) = (weigh(values, budget)?, items(values));
    let (mut cost, mut rest) = (4 * arguments, format);
    while let Some((_, verb)) = rest.split_once('%') {
        let end = verb.find(|next: char| next.is_alphabetic() || next == '%').unwrap_or(verb.len());
        let flags = &verb[..end];
        let mut widths = flags.split(|next: char| !next.is_ascii_digit()).filter(|digits| !digits.is_empty());
        if flags.contains('*') || widths.any(|width| !width.parse().is_ok_and(|width: u64| width <= WIDTH_MAX)) {
            return Err(REFUSED);
        }
        // The library prints nothing for `%d` of a string, so different callers would get the same key.
        if let Some(letter) = verb[end..].chars().next().filter(|letter| *letter != '%')
            && !matches!(
                (letter, values.next()),
                ('s' | 'v' | 'q', _) | ('t', Some(Rego::Bool(_))) | (_, Some(Rego::Number(_)))
            )
        {
            return Err(REFUSED);
        }
        cost += if flags.is_empty() { 1 } else { WIDTH_MAX / 16 + 4 * arguments };
        // After flags, `%` may as well begin the next verb.
        rest = verb.strip_prefix('%').unwrap_or(&verb[end..]);
    }
    Ok(cost)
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

fn random(name: &str, args: &[Rego], evaluation: &mut Evaluation) -> Result<Rego, EvalError> {
    let value = call(name, args, evaluation)?;
    Ok(evaluation.random.entry(args.to_vec()).or_insert(value).clone())
}
