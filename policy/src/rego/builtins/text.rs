//! Builtins that read or rewrite text, where the library has none, or one that differs from OPA's or has no bound.

use regorus::Value as Rego;

use super::{Builtin, REFUSED, UNSUPPORTED, string};
use crate::{
    Budget, EvalError, Value,
    rego::{evaluation::Evaluation, values},
};

pub(super) const ALL: &[Builtin] = &[
    Builtin::own("count", 1, |args, evaluation| match &args[0] {
        Rego::String(text) => evaluation.budget.spend_bytes(text.len()).map(|()| text.chars().count().into()),
        other => values::length(other).map(Rego::from).ok_or(REFUSED),
    }),
    // Go maps each character to one other, whatever surrounds it.
    Builtin::weighed("lower", 1, |args, _| {
        Ok(string(&args[0])?.chars().filter_map(|next| next.to_lowercase().next()).collect::<String>().into())
    }),
    Builtin::weighed("upper", 1, |args, _| Ok(string(&args[0])?.chars().map(upper).collect::<String>().into())),
    Builtin::own("json.unmarshal", 1, |args, evaluation| json(string(&args[0])?.as_bytes(), &mut evaluation.budget)),
    Builtin::own("json.is_valid", 1, |args, evaluation| {
        is_accepted(string(&args[0]).and_then(|text| json(text.as_bytes(), &mut evaluation.budget)))
    }),
    Builtin::weighed("strings.replace_n", 2, replace_n),
];

/// Whether a builtin took its arguments. Any other error stays one.
pub(super) fn is_accepted<T>(result: Result<T, EvalError>) -> Result<Rego, EvalError> {
    match result {
        Err(error) if error != REFUSED => Err(error),
        result => Ok(result.is_ok().into()),
    }
}

pub(super) fn json(text: &[u8], budget: &mut Budget) -> Result<Rego, EvalError> {
    budget.spend(2 * text.len() as u64)?;
    let text = &*octelium_api::json::well_formed(text);
    let parsed = serde_json::from_slice(text).map_err(|_| {
        // OPA also reads bytes that aren't UTF-8, deeper nesting, larger numbers, and `null` after the value.
        let mut values = serde_json::Deserializer::from_slice(text).into_iter::<serde::de::IgnoredAny>();
        let has_value = matches!(values.next(), Some(Ok(_)));
        let rest = text[values.byte_offset()..].trim_ascii();
        if has_value && (rest.is_empty() || rest.starts_with(b"null")) { UNSUPPORTED } else { REFUSED }
    })?;
    values::parsed_to_rego(&Value::from_json(&parsed), budget)
}

fn upper(letter: char) -> char {
    let mut full = letter.to_uppercase();
    let simple = match (full.len(), u32::from(letter)) {
        (1, _) => full.next(),
        // Greek letters with an iota below are the only ones that have both a long and a short capital.
        (_, code @ (0x1f80..=0x1f87 | 0x1f90..=0x1f97 | 0x1fa0..=0x1fa7)) => char::from_u32(code + 8),
        (_, code @ (0x1fb3 | 0x1fc3 | 0x1ff3)) => char::from_u32(code + 9),
        _ => None,
    };
    simple.unwrap_or(letter)
}

/// Replaces in one pass, so that a replacement is never replaced. At one place, the first key in order wins.
fn replace_n(args: &[Rego], evaluation: &mut Evaluation) -> Result<Rego, EvalError> {
    let pairs = args[0].as_object().map_err(|_| REFUSED)?.iter_sorted();
    let pairs: Vec<_> = pairs.map(|(old, new)| Ok((string(old)?, string(new)?))).collect::<Result<_, EvalError>>()?;
    let mut rest = string(&args[1])?;
    // OPA inserts between the bytes of a character.
    if pairs.first().is_some_and(|(old, _)| old.is_empty()) && !rest.is_ascii() {
        return Err(UNSUPPORTED);
    }
    let weight = values::weigh(&args[0], &mut evaluation.budget)?;
    evaluation.budget.spend(weight * rest.len() as u64 / 8)?;
    let (mut text, mut was_empty) = (String::new(), false);
    loop {
        if let Some((old, new)) = pairs.iter().find(|(old, _)| rest.starts_with(old) && !(was_empty && old.is_empty()))
        {
            evaluation.budget.spend_bytes(new.len())?;
            text.push_str(new);
            (rest, was_empty) = (&rest[old.len()..], old.is_empty());
        } else if let Some(next) = rest.chars().next() {
            text.push(next);
            (rest, was_empty) = (&rest[next.len_utf8()..], false);
        } else {
            return Ok(text.into());
        }
    }
}
