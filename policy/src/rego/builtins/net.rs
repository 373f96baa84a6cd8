//! Builtins about networks that the library lacks.

use std::{collections::BTreeSet, net::IpAddr};

use ipnet::IpNet;
use regorus::Value as Rego;

use super::{Builtin, REFUSED, string};
use crate::{
    EvalError,
    rego::{evaluation::Evaluation, values::weigh},
};

pub(super) const ALL: &[Builtin] = &[
    Builtin::weighed("net.cidr_intersects", 2, |args, _| {
        let (first, second) = (network(&args[0])?, network(&args[1])?);
        Ok((first.contains(&second) || second.contains(&first)).into())
    }),
    Builtin::weighed("net.cidr_contains_matches", 2, contains_matches),
];

fn network(value: &Rego) -> Result<IpNet, EvalError> {
    string(value)?.parse().map_err(|_| REFUSED)
}

fn network_or_address(value: &Rego) -> Result<IpNet, EvalError> {
    string(value)?.parse::<IpAddr>().map(IpNet::from).or_else(|_| network(value))
}

/// The pairs of keys whose first network contains the second.
fn contains_matches(args: &[Rego], evaluation: &mut Evaluation) -> Result<Rego, EvalError> {
    let (outer, inner) = (networks(&args[0], network)?, networks(&args[1], network_or_address)?);
    evaluation.budget.spend(outer.len() as u64 * inner.len() as u64)?;
    let mut pairs = BTreeSet::new();
    for (outer_key, outer) in &outer {
        for (inner_key, _) in inner.iter().filter(|(_, inner)| outer.contains(inner)) {
            let pair = Rego::from(vec![outer_key.clone(), inner_key.clone()]);
            weigh(&pair, &mut evaluation.budget)?;
            pairs.insert(pair);
        }
    }
    Ok(pairs.into())
}

/// The networks of a string or collection, by key. A member may be an array that begins with its network.
fn networks(of: &Rego, parse: fn(&Rego) -> Result<IpNet, EvalError>) -> Result<Vec<(Rego, IpNet)>, EvalError> {
    let entry = |key: Rego, value: &Rego| Ok((key, parse(if let Rego::Array(_) = value { &value[0] } else { value })?));
    match of {
        Rego::Array(items) => items.iter().enumerate().map(|(index, item)| entry(index.into(), item)).collect(),
        Rego::Set(items) => items.iter().map(|item| entry(item.clone(), item)).collect(),
        Rego::Object(entries) => entries.iter().map(|(key, value)| entry(key.clone(), value)).collect(),
        _ => Ok(vec![entry(of.clone(), of)?]),
    }
}
