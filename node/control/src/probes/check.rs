//! Answers `CheckDependencies`.

use std::{sync::Arc, time::Duration};

use octelium_api::{
    Kind as Resource,
    control::{CheckDependenciesResponse, DependencyCheck, DependencyFault},
    validate,
};
use octelium_consensus::spawn::spawn_blocking;
use tokio::{sync::SemaphorePermit, time::timeout};
use tonic::Code;

use super::{
    Mode,
    dependency::{self, Dependencies, Target},
    own,
};
use crate::{
    Control, Inner,
    change::{
        plan::{Actor, selectors::StoredFault},
        rejection::Rejection,
    },
    reports::scope::Scope,
};

const TURN_WITHIN: Duration = Duration::from_secs(40);

/// It needs no leader, since people want it most before they restart a troubled cluster.
pub(crate) async fn check(
    inner: &Arc<Inner>,
    actor: Actor,
    scope: &Scope,
    cursor: &str,
) -> Result<CheckDependenciesResponse, Rejection> {
    let is_whole = *scope == Scope::All;
    let _turn = take_turn(inner, scope).await?;

    let control = Control { inner: inner.clone() };
    let mut all = dependency::shared(&control);
    if !is_whole {
        confine(inner, scope, &mut all);
    }

    let of_nodes = async { if is_whole && cursor.is_empty() { own::check_nodes(inner).await } else { Vec::new() } };
    let (mut checks, (shared, next)) =
        tokio::join!(of_nodes, dependency::probe_page(&control, all, cursor, Mode::Asked));
    checks.extend(shared);
    // After the probes, which tell what tools there are.
    if next.is_empty() {
        checks.extend(check_rules(inner.clone(), actor).await?);
    }
    Ok(CheckDependenciesResponse { checks, next })
}

/// Lists the stored rules and selectors that don't bind what they seem to.
async fn check_rules(inner: Arc<Inner>, actor: Actor) -> Result<Vec<DependencyCheck>, Rejection> {
    let search = move || {
        let plan = inner.store.plan_over(Arc::new(inner.store.state().without_counts()), &actor);
        plan.stored_faults(&inner.store.views.routes.load_full())
    };
    let found =
        spawn_blocking(search).await.map_err(|_| Rejection::new(Code::Internal, "the check of rules has failed"))?;

    let check = |StoredFault { subject, text, is_unmatched }| {
        let (problem, remedy) = text.rsplit_once("; ").unwrap_or((&text, "correct it, or remove it"));
        let fault =
            DependencyFault { problem: problem.to_owned(), remedy: remedy.to_owned(), is_warning: !is_unmatched };
        DependencyCheck { kind: "rule".to_owned(), name: subject, fault: Some(fault) }
    };
    Ok(found.into_iter().map(check).collect())
}

pub(crate) async fn take_turn<'i>(inner: &'i Inner, scope: &Scope) -> Result<SemaphorePermit<'i>, Rejection> {
    let turns = if *scope == Scope::All { &inner.probes.checks } else { &inner.probes.team_checks };
    let turn = timeout(TURN_WITHIN, turns.acquire()).await.ok().and_then(Result::ok);
    turn.ok_or_else(|| Rejection::new(Code::ResourceExhausted, "other checks are running; try again"))
}

/// Leaves the teams' own Services. No Budget limits a check, so it makes no billed call with a Secret that they were only lent.
fn confine(inner: &Inner, scope: &Scope, all: &mut Dependencies) {
    all.retain(|_, dependency| dependency.service().is_some_and(|service| scope.has(service)));

    let state = inner.store.state();
    let is_lent = |reference: &validate::Reference| reference.kind == Resource::Secret && !scope.has(&reference.name);
    for dependency in all.values_mut().filter(|dependency| !dependency.is_free) {
        let service = dependency.service().and_then(|service| state.by_name(Resource::Service, service));
        if service.is_none_or(|service| validate::references(&service.object).iter().any(is_lent)) {
            dependency.target = Target::Skipped("only an administrator can check a Service with a lent Secret");
        }
    }
}
