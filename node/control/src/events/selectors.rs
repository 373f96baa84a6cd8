//! The selectors that name what is gone, as far as this node knows.

use std::sync::Arc;

use octelium_api::{Kind, core::event::Type, team};
use octelium_consensus::State;

use super::{
    Outcome,
    found::{Found, Problem},
    words,
};
use crate::{
    Inner,
    change::{
        plan::search::rows_with_rules,
        unmatched::{Fault, Finding, Search, Served},
    },
};

/// Those that can have a selector. Sessions change all the time, and seldom have policies of their own.
const KINDS: [Kind; 7] =
    [Kind::Service, Kind::Policy, Kind::Namespace, Kind::ClusterConfig, Kind::Group, Kind::User, Kind::Credential];

pub(super) fn version(_: &Inner, state: &State) -> u64 {
    KINDS.into_iter().chain([Kind::Config]).map(|kind| state.changed_index(kind)).max().unwrap_or_default()
}

pub(super) fn read(inner: &Arc<Inner>, state: &State, found: &mut Found) {
    let routes = inner.store.views.routes.load_full();
    // The routes of an older state would lack a name that has just been added with its selector.
    if KINDS[..3].iter().any(|kind| state.changed_index(*kind) > routes.index) {
        found.incomplete.push(Type::SelectorUnmatched);
        return;
    }

    let mut search = Search::new(Served::new(&routes, &|_| true));
    for row in KINDS.into_iter().flat_map(|kind| rows_with_rules(state, kind)) {
        found.decoded += 1;
        let object = &row.read().object;
        let team =
            team::namespace_of(object).and_then(|name| state.team(name)).filter(|_| object.kind() != Kind::Namespace);
        let mut findings = search.findings(object, team, false);
        // A share that names too much admits nobody by that.
        findings.retain(|finding| !finding.path.starts_with("spec.team."));

        let key = format!("selector/{}", object.uid());
        let Some(Finding { path, message, .. }) = findings.iter().find(|it| matches!(it.fault, Fault::Missing(..)))
        else {
            found.absent.extend((!findings.is_empty()).then_some((key, Outcome::Unknown)));
            continue;
        };
        let kind = object.kind();
        let name = if kind == Kind::Service { words::service(object.name()) } else { object.name() };
        found.add(Problem {
            kind: Type::SelectorUnmatched,
            key,
            is_critical: false,
            team: team.map_or("", |team| team.name),
            subject: object.name(),
            title: format!("A selector of {kind} {name} names something that doesn't exist"),
            detail: format!("`{path}`: {message}. If that has a new name, nothing binds it now. `octeliumctl check` lists all such names."),
            path: &format!("/console/resources?kind={kind}&q={name}"),
        });
    }
}
