//! Builtins that read or rewrite text, where the library has none, or one that differs from OPA's or has no bound.

use regorus::Value as Rego;

use super::{Builtin, REFUSED, string};
use crate::{
    Budget, EvalError, Value,
    rego::{evaluation::Evaluation, values},
};

pub(super) const ALL: &[Builtin] = &[
    Builtin::own("count", 1, |args, evaluation| match &args[0] {
        Rego::String(text) => evaluation.budget.spend_bytes(text.len()).map(|()| text.chars().count().into()),
        other => values::length(other).map(Rego::from).ok_or(REFUSED),
    }),
    Builtin::weighed("to_number", 1, |args, _| to_number(&args[0])),
    Builtin::own("json.unmarshal", 1, |args, evaluation| json(string(&args[0])?.as_bytes(), &mut evaluation.budget)),
    Builtin::own("json.is_valid", 1, |args, evaluation| {
        is_accepted(string(&args[0]).and_then(|text| json(text.as_bytes(), &mut evaluation.budget)))
    }),
    Builtin::weighed("strings.replace_n", 2, replace_n),
];

/// Whether a builtin took its arguments. A spent budget stays an error.
pub(super) fn is_accepted<T>(result: Result<T, EvalError>) -> Result<Rego, EvalError> {
    match result {
        Err(error) if error != REFUSED => Err(error),
        result => Ok(result.is_ok().into()),
    }
}

pub(super) fn json(text: &[u8], budget: &mut Budget) -> Result<Rego, EvalError> {
    budget.spend(2 * text.len() as u64)?;
    values::to_rego(&Value::from_json(&serde_json::from_slice(text).map_err(|_| REFUSED)?), budget)
}

fn to_number(value: &Rego) -> Result<Rego, EvalError> {
    match value {
        Rego::Null => Ok(0.into()),
        Rego::Bool(value) => Ok(i64::from(*value).into()),
        Rego::Number(_) => Ok(value.clone()),
        _ => match string(value)?.parse::<i128>() {
            Ok(whole) => Ok(whole.into()),
            Err(_) => values::number(string(value)?.parse().map_err(|_| REFUSED)?).map_err(|_| REFUSED),
        },
    }
}

/// Replaces in one pass, so that a replacement is never replaced. At one place, the first key in order wins.
fn replace_n(args: &[Rego], evaluation: &mut Evaluation) -> Result<Rego, EvalError> {
    let pairs = args[0].as_object().map_err(|_| REFUSED)?.iter_sorted();
    let pairs: Vec<_> = pairs.map(|(old, new)| Ok((string(old)?, string(new)?))).collect::<Result<_, EvalError>>()?;
    let mut rest = string(&args[1])?;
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
