//! Builtins about collections where the library's differ from OPA's.

use std::collections::{BTreeMap, BTreeSet};

use regorus::Value as Rego;

use super::{Builtin, REFUSED, string};
use crate::{
    EvalError,
    rego::{
        evaluation::Evaluation,
        values::{items, length, weigh},
    },
};

pub(super) const ALL: &[Builtin] = &[
    Builtin::weighed("max", 1, |args, _| Ok(members(&args[0])?.max_by_key(order).cloned().unwrap_or(Rego::Undefined))),
    Builtin::weighed("min", 1, |args, _| Ok(members(&args[0])?.min_by_key(order).cloned().unwrap_or(Rego::Undefined))),
    Builtin::weighed("sort", 1, |args, Evaluation { budget, .. }| {
        let weight = weigh(&args[0], budget)?;
        budget.spend(weight * u64::from(length(&args[0]).unwrap_or(1).max(1).ilog2()))?;
        Ok(sorted(members(&args[0])?).into_iter().cloned().collect::<Vec<_>>().into())
    }),
    Builtin::weighed("json.filter", 2, |args, evaluation| select(args, true, evaluation)),
    Builtin::weighed("json.remove", 2, |args, evaluation| select(args, false, evaluation)),
    Builtin::weighed("object.subset", 2, |args, Evaluation { budget, .. }| {
        let cost = weigh(&args[0], budget)? * weigh(&args[1], budget)? / 4;
        budget.spend(cost)?;
        match (&args[0], &args[1]) {
            (Rego::Array(whole), Rego::Set(part)) => Ok(part.iter().all(|item| whole.contains(item)).into()),
            (whole, part) => is_subset(whole, part).map(Rego::Bool).ok_or(REFUSED),
        }
    }),
];

/// The members of an array or set.
pub(super) fn members(value: &Rego) -> Result<impl Iterator<Item = &Rego>, EvalError> {
    matches!(value, Rego::Array(_) | Rego::Set(_)).then(|| items(value)).ok_or(REFUSED)
}

/// In OPA's order.
pub(super) fn sorted<'v>(values: impl Iterator<Item = &'v Rego>) -> Vec<&'v Rego> {
    let mut values: Vec<_> = values.collect();
    values.sort_by_cached_key(order);
    values
}

/// A key that sorts as the value does in OPA, where objects come before sets. The library has them the other way round.
fn order(value: &&Rego) -> Rego {
    let (rank, mut keys): (u32, Vec<Rego>) = match value {
        Rego::Array(items) => (0, items.iter().map(|item| order(&item)).collect()),
        Rego::Object(entries) => {
            (1, entries.iter().map(|(key, value)| vec![order(&key), order(&value)].into()).collect())
        }
        Rego::Set(items) => (2, items.iter().map(|item| order(&item)).collect()),
        scalar => return (*scalar).clone(),
    };
    if rank > 0 {
        keys.sort();
    }
    vec![rank.into(), keys.into()].into()
}

/// `None` unless both are collections of one type.
fn is_subset(whole: &Rego, part: &Rego) -> Option<bool> {
    Some(match (whole, part) {
        (Rego::Object(_), Rego::Object(part)) => {
            part.iter().all(|(key, value)| is_subset(&whole[key], value).unwrap_or_else(|| whole[key] == *value))
        }
        (Rego::Set(whole), Rego::Set(part)) => part.iter().all(|item| whole.contains(item)),
        (Rego::Array(whole), Rego::Array(part)) => {
            part.is_empty() || whole.as_slice().windows(part.len()).any(|window| window == part.as_slice())
        }
        _ => return None,
    })
}

/// Keeps only what the paths lead to, or everything else.
fn select(args: &[Rego], keeps: bool, evaluation: &mut Evaluation) -> Result<Rego, EvalError> {
    args[0].as_object().map_err(|_| REFUSED)?;
    let cost = 32 * weigh(&args[1], &mut evaluation.budget)?;
    evaluation.budget.spend(cost)?;
    let paths = members(&args[1])?.map(path).collect::<Result<Vec<_>, _>>()?;
    Ok(prune(&args[0], paths.iter().map(Vec::as_slice).collect(), keeps))
}

/// The steps of an array, or of a JSON pointer whose first slash is optional.
fn path(path: &Rego) -> Result<Vec<Rego>, EvalError> {
    if let Rego::Array(steps) = path {
        return Ok(steps.as_slice().to_vec());
    }
    let pointer = string(path)?;
    let steps = pointer.trim_start_matches('/').split('/').filter(|_| !pointer.is_empty());
    Ok(steps.map(|step| step.replace("~1", "/").replace("~0", "~").into()).collect())
}

fn prune(value: &Rego, paths: Vec<&[Rego]>, keeps: bool) -> Rego {
    let mut by_step = BTreeMap::<&Rego, Vec<&[Rego]>>::new();
    for (step, rest) in paths.into_iter().filter_map(<[Rego]>::split_first) {
        by_step.entry(step).or_default().push(rest);
    }
    let mut member = |key: &Rego, value: &Rego| match by_step.remove(key) {
        None => (!keeps).then(|| value.clone()),
        Some(rests) if rests.iter().any(|rest| rest.is_empty()) => keeps.then(|| value.clone()),
        Some(rests) => Some(prune(value, rests, keeps)),
    };
    match value {
        Rego::Array(items) => {
            let kept = items.iter().enumerate().filter_map(|(index, item)| member(&index.to_string().into(), item));
            kept.collect::<Vec<_>>().into()
        }
        Rego::Set(items) => items.iter().filter_map(|item| member(item, item)).collect::<BTreeSet<_>>().into(),
        Rego::Object(entries) => {
            let kept = entries.iter().filter_map(|(key, value)| Some((key.clone(), member(key, value)?)));
            kept.collect::<BTreeMap<_, _>>().into()
        }
        scalar => scalar.clone(),
    }
}
