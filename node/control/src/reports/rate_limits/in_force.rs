//! The budgets that can refuse a request now, with the limits that hold now. The log keeps an account long after its period has
//! ended or its budget was replaced, and with the limit of its last request.

use std::collections::HashMap;

use octelium_actors::{rate_limiter::CounterName, router::models::TokenLimit};
use octelium_api::{
    control::{ListRateLimitsRequest, RateLimit},
    name,
};
use octelium_consensus::{State, state::budgets::Name};

use super::{Named, Selector, fullness, shown_budget};
use crate::{
    Inner,
    change::rejection::Rejection,
    reports::{budgets, limited::Limited, scope::Scope},
};

/// All that the request selects, the fullest first, whatever its `limit` and `offset` are.
///
/// # Errors
/// If there is no such Service, or `appliesTo` can't be read.
pub(crate) fn in_force(
    inner: &Inner,
    scope: &Scope,
    request: &ListRateLimitsRequest,
) -> Result<Vec<RateLimit>, Rejection> {
    let state = inner.store.replica.state();
    let selector = Selector::of(&state, scope.clone(), request.selector.as_ref())?;
    let limited = Limited::parse(&state, &request.applies_to)?;
    // What limits a User outside the scope would tell that User's Groups and keys.
    let is_in_scope = match request.applies_to.split_once('/') {
        Some(("user", _)) if limited.as_ref().is_some_and(|user| user.works_for(scope)) => true,
        Some(("user" | "key", name)) => scope.has(name),
        _ => true,
    };
    if !is_in_scope {
        return Ok(Vec::new());
    }
    let mut all = budgets::in_force(inner, limited.as_ref(), request.with_unused);
    if *scope != Scope::All || !selector.is_empty() {
        all.retain(|budget| {
            let named = Named { plugin: budget.plugin.clone(), key: budget.key.clone(), ..Named::default() };
            selector.matches(&state, Some(&named))
        });
    }
    all.extend(of_plugins(inner, &state, &selector, limited.as_ref()));
    if !request.search.is_empty() {
        let search = request.search.to_lowercase();
        all.retain(|RateLimit { plugin, key, subject, service, .. }| {
            let name = octelium_api::budget::name_of(plugin).unwrap_or(plugin);
            [name, key, subject, service].iter().any(|text| text.to_lowercase().contains(&search))
        });
    }
    // Pages need one order, also among those that nobody has used.
    all.sort_unstable_by(|a, b| {
        let by_use = fullness(b).total_cmp(&fullness(a)).then(b.used.cmp(&a.used));
        by_use.then_with(|| (&a.plugin, &a.key, &a.id).cmp(&(&b.plugin, &b.key, &b.id)))
    });
    Ok(all)
}

/// The accounts of `tokenRateLimit` plugins of which something is used.
fn of_plugins(inner: &Inner, state: &State, selector: &Selector, limited: Option<&Limited<'_>>) -> Vec<RateLimit> {
    let (store, mut limits) = (&inner.store, HashMap::<_, Vec<_>>::new());
    let (routes, log_time) = (store.views.routes.load_full(), store.replica.about_log_time());
    let unix_nanos = store.views.clock.unix_nanos(store.now().unix_nanos());
    for route in routes.hosts.values().chain(routes.routed.values()) {
        for limit in route.models().flat_map(|models| &models.limits) {
            let (owner, team) = match limit.budget.shared_as.as_deref() {
                Some(shared_as) => {
                    (("", shared_as), route.team().filter(|team| name::suffix(shared_as) == Some(*team)))
                }
                None => ((route.reference.uid.as_str(), &*limit.budget.plugin), route.team()),
            };
            limits.entry(owner).or_default().push((limit, team));
        }
    }
    if limits.is_empty() {
        return Vec::new();
    }
    let found = state.budgets().current().filter_map(|(id, account)| {
        let wanted = limits.get(&account.name.owner())?.iter().filter(|(limit, team)| {
            limited.is_none_or(|limited| limited.is_counted(&account.name.key, *team))
                && counts_in(limit, &account.name, unix_nanos)
        });
        // Each plugin holds a shared account to its own limit. The one of the last request is shown, while it exists.
        let (limit, team) =
            wanted.max_by_key(|(limit, _)| (limit.budget.limit == account.limit, limit.budget.limit))?;
        let shown = RateLimit {
            limit: limit.budget.limit,
            warn_at: limit.budget.warn_at.iter().copied().map(u32::from).collect(),
            team: team.unwrap_or_default().to_owned(),
            ..shown_budget(id, account, log_time)
        };
        let named = Named::of(account);
        ((shown.used > 0 || shown.held > 0) && selector.matches(state, Some(&named)))
            .then(|| selector.name(state, named, shown))
    });
    found.collect()
}

/// Whether a request could count in this account now.
fn counts_in(TokenLimit { budget, key, .. }: &TokenLimit, name: &Name, unix_nanos: i64) -> bool {
    key.can_make(&name.key)
        && if name.key.len() + size_of::<char>() <= CounterName::KEY_BYTES_MAX {
            name.id == budget.account_id(&name.service_uid, &name.key, unix_nanos)
        } else {
            // The key may have been cut off.
            name.unit() == budget.unit && name.period == budget.period.name_at(unix_nanos)
        }
}
