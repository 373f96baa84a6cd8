//! The functions that only lowered modules call.

use std::collections::BTreeMap;

use regorus::Value as Rego;

use super::{
    builtins::{Builtin, WALK, operate},
    evaluation::Evaluation,
    values::{length, weigh},
};
use crate::EvalError;

macro_rules! operator {
    ($name:literal, $sign:literal) => {
        Builtin::weighed($name, 2, |args, evaluation| operate($sign, &args[0], &args[1], evaluation))
    };
}

pub(super) const ALL: &[Builtin] = &[
    Builtin::own("__input", 1, |args, evaluation| evaluation.input(whole(&args[0]) as usize)),
    Builtin::own("__wrapped", 2, wrapped),
    Builtin::own("__charge", 1, |args, evaluation| evaluation.budget.spend(whole(&args[0])).map(|()| true.into())),
    Builtin::own("__weigh", 1, |args, evaluation| weigh(&args[0], &mut evaluation.budget).map(|_| args[0].clone())),
    Builtin::own("__each", 2, each),
    Builtin::own("__walk", 1, |args, evaluation| WALK.call(args, evaluation)),
    Builtin::own("__get", 2, |args, evaluation| get(&args[0], &args[1], evaluation)),
    Builtin::own("__array", 2, |args, _| Ok(shaped(args, matches!(args[0], Rego::Array(_))))),
    Builtin::own("__object", 2, |args, _| Ok(shaped(args, matches!(args[0], Rego::Object(_))))),
    Builtin::own("__has_value", 2, has_value),
    Builtin::own("__has_entry", 3, |args, evaluation| {
        weigh(&args[1], &mut evaluation.budget)?;
        Ok((get(&args[2], &args[0], evaluation)? == args[1]).into())
    }),
    operator!("__plus", "+"),
    operator!("__minus", "-"),
    operator!("__mul", "*"),
    operator!("__div", "/"),
    operator!("__rem", "%"),
    operator!("__and", "&"),
    operator!("__or", "|"),
];

/// A number that `lower` wrote.
fn whole(value: &Rego) -> u64 {
    value.as_u64().unwrap_or(u64::MAX)
}

/// `{"": part}` for a part of `input`, or `{}` if it is missing. The second argument only has to be defined.
fn wrapped(args: &[Rego], evaluation: &mut Evaluation) -> Result<Rego, EvalError> {
    let part = Some(evaluation.input(whole(&args[0]) as usize)?).filter(|part| *part != Rego::Undefined);
    Ok(part.map(|part| ("".into(), part)).into_iter().collect::<BTreeMap<Rego, _>>().into())
}

/// Pays for all rounds of a loop before it begins. What is no collection has no members.
fn each(args: &[Rego], evaluation: &mut Evaluation) -> Result<Rego, EvalError> {
    let Some(rounds) = length(&args[0]) else { return Ok(Rego::Undefined) };
    evaluation.budget.spend(rounds.saturating_mul(whole(&args[1])))?;
    Ok(args[0].clone())
}

fn get(collection: &Rego, key: &Rego, evaluation: &mut Evaluation) -> Result<Rego, EvalError> {
    weigh(key, &mut evaluation.budget)?;
    Ok(collection[key].clone())
}

/// The first argument, if it has the wanted type and the length in the second.
fn shaped(args: &[Rego], has_type: bool) -> Rego {
    if has_type && length(&args[0]) == Some(whole(&args[1])) { args[0].clone() } else { Rego::Undefined }
}

/// `value in collection`
fn has_value(args: &[Rego], evaluation: &mut Evaluation) -> Result<Rego, EvalError> {
    let (value, collection) = (&args[0], &args[1]);
    let weight = weigh(value, &mut evaluation.budget)?;
    if let Rego::Set(items) = collection {
        return Ok(items.contains(value).into());
    }
    evaluation.budget.spend(weight.saturating_mul(length(collection).unwrap_or_default()))?;
    Ok(Rego::Bool(match collection {
        Rego::Array(items) => items.contains(value),
        Rego::Object(entries) => entries.values().any(|item| item == value),
        _ => false,
    }))
}
