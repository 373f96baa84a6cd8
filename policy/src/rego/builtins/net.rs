//! Builtins about networks. As in Go, an IPv4-mapped IPv6 address is the IPv4 address.

use std::{collections::BTreeSet, net::IpAddr};

use ipnet::{IpAddrRange, IpNet, Ipv4AddrRange, Ipv6AddrRange};
use regorus::Value as Rego;

use super::{Builtin, REFUSED, string};
use crate::{
    EvalError,
    rego::{evaluation::Evaluation, values::weigh},
};

/// The bits of a mapped address before those of IPv4.
const MAPPED_PREFIX: u8 = 96;

pub(super) const ALL: &[Builtin] = &[
    Builtin::weighed("net.cidr_is_valid", 1, |args, _| Ok(network(&args[0]).is_ok().into())),
    Builtin::weighed("net.cidr_contains", 2, |args, _| {
        Ok(network(&args[0])?.contains(&network_or_address(&args[1])?).into())
    }),
    Builtin::weighed("net.cidr_intersects", 2, |args, _| {
        let (first, second) = (network(&args[0])?, network(&args[1])?);
        Ok((first.contains(&second) || second.contains(&first)).into())
    }),
    Builtin::weighed("net.cidr_contains_matches", 2, contains_matches),
    Builtin::weighed("net.cidr_expand", 1, expand),
];

fn network(value: &Rego) -> Result<IpNet, EvalError> {
    let (address, length) = string(value)?.split_once('/').filter(|(_, rest)| !rest.starts_with('+')).ok_or(REFUSED)?;
    let (address, length): (IpAddr, u8) = address.parse().ok().zip(length.parse().ok()).ok_or(REFUSED)?;
    let network = match (address, address.to_canonical()) {
        (IpAddr::V6(_), mapped @ IpAddr::V4(_)) if length >= MAPPED_PREFIX => {
            IpNet::new(mapped, length - MAPPED_PREFIX)
        }
        _ => IpNet::new(address, length),
    };
    network.map_err(|_| REFUSED)
}

fn network_or_address(value: &Rego) -> Result<IpNet, EvalError> {
    string(value)?.parse::<IpAddr>().map(|address| address.to_canonical().into()).or_else(|_| network(value))
}

fn expand(args: &[Rego], evaluation: &mut Evaluation) -> Result<Rego, EvalError> {
    let network = network(&args[0])?;
    evaluation.budget.spend(2u64.saturating_pow(u32::from(network.max_prefix_len() - network.prefix_len()) + 3))?;
    let addresses: IpAddrRange = match network {
        IpNet::V4(network) => Ipv4AddrRange::new(network.network(), network.broadcast()).into(),
        IpNet::V6(network) => Ipv6AddrRange::new(network.network(), network.broadcast()).into(),
    };
    Ok(addresses.map(|address| address.to_string().into()).collect::<BTreeSet<Rego>>().into())
}

/// The pairs of keys whose first network contains the second.
fn contains_matches(args: &[Rego], evaluation: &mut Evaluation) -> Result<Rego, EvalError> {
    let (outer, inner) = (networks(&args[0], network), networks(&args[1], network_or_address));
    // OPA parses a network only when it has another to compare it with.
    let inner = if outer.as_ref().is_ok_and(Vec::is_empty) { Vec::new() } else { inner? };
    let outer = outer?;
    evaluation.budget.spend(outer.len() as u64 * inner.len() as u64)?;
    let mut pairs = BTreeSet::new();
    for (outer_key, outer) in &outer {
        for (inner_key, inner) in &inner {
            if (*outer)?.contains(&(*inner)?) {
                let pair = Rego::from(vec![outer_key.clone(), inner_key.clone()]);
                weigh(&pair, &mut evaluation.budget)?;
                pairs.insert(pair);
            }
        }
    }
    Ok(pairs.into())
}

type Parsed = Result<IpNet, EvalError>;

/// The networks of a string or collection, by key. A member may be an array that begins with its network.
fn networks(of: &Rego, parse: fn(&Rego) -> Parsed) -> Result<Vec<(Rego, Parsed)>, EvalError> {
    let entry = |key: Rego, value: &Rego| match value {
        Rego::String(_) => Ok((key, parse(value))),
        Rego::Array(items) if !items.is_empty() => Ok((key, parse(&value[0]))),
        _ => Err(REFUSED),
    };
    match of {
        Rego::Array(items) => items.iter().enumerate().map(|(index, item)| entry(index.into(), item)).collect(),
        Rego::Set(items) => items.iter().map(|item| entry(item.clone(), item)).collect(),
        Rego::Object(entries) => entries.iter().map(|(key, value)| entry(key.clone(), value)).collect(),
        Rego::String(_) => Ok(vec![entry(of.clone(), of)?]),
        _ => Ok(Vec::new()),
    }
}
