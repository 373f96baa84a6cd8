//! Reports what calls to models and metered requests have used, after all nodes have put their latest sums into the log.

mod excerpt;
mod own;
mod query;
pub(crate) mod removal;
mod rounds;
pub(super) mod sight;
mod summary;
mod targets;
#[cfg(test)]
mod tests;

use std::time::Duration;

use octelium_actors::{Views, router::Routes};
use octelium_api::control::{SummarizeUsageRequest, SummarizeUsageResponse};
use octelium_consensus::{question::Question, spawn::spawn_blocking, state::usage::OTHER};
use tokio::{runtime::Handle, time::timeout};
use tonic::Code;

pub(crate) use self::rounds::Rounds;
use self::{own::OwnRows, query::Query};
use super::scope::{self, Coverage, Scope};
use crate::{
    Inner,
    change::{own_views::OwnView, rejection::Rejection, rights::Own},
};

/// A node answers within this time, before the asking node gives up on it.
const FLUSH_WITHIN: Duration = Duration::from_millis(1_500);

/// Flushes budgets and usage, on a blocking thread. The answer is one byte if the log doesn't have them.
pub(crate) fn answer(views: &Views) -> Vec<u8> {
    let flushing = async { timeout(FLUSH_WITHIN, views.budgets.flush()).await };
    match Handle::current().block_on(flushing) {
        Ok(true) => Vec::new(),
        _ => vec![0],
    }
}

/// Brings this node's state up to what all nodes have settled. Returns warnings about what is missing.
pub(crate) async fn flush(inner: &Inner) -> Vec<String> {
    let round = Box::pin(flush_all(inner));
    if OwnView::is_running() { inner.own_flushes.join(round).await } else { round.await }
}

async fn flush_all(inner: &Inner) -> Vec<String> {
    let replica = &inner.store.replica;
    let mut warnings = Vec::new();
    if let Err(doubt) = inner.store.views.clock.known_soon().await {
        warnings.push(format!("{doubt}, so budgets may be shown for an earlier period"));
    }

    let mut late = 0;
    for (id, outcome) in replica.ask_all(&Question::FlushAccounting.with(&[])).await {
        match outcome {
            Ok(answer) => late += usize::from(!answer.is_empty()),
            Err(why) => warnings.push(format!("node {id:016x} {why}, so its latest usage may be missing")),
        }
    }

    if late > 0 {
        warnings.push(format!(
            "the latest usage of {late} of the nodes is missing: recording it needs a quorum, and all nodes upgraded"
        ));
    }
    if !matches!(timeout(FLUSH_WITHIN, replica.confirm()).await, Ok(Ok(_))) {
        warnings.push("this node doesn't reach the leader, so recent usage may be missing".to_owned());
    }
    warnings
}

/// The usage that was asked for.
///
/// # Errors
/// If a column or a day is unknown, or there are too many rows.
pub(crate) async fn get(
    inner: &Inner,
    coverage: &Coverage,
    request: SummarizeUsageRequest,
) -> Result<SummarizeUsageResponse, Rejection> {
    let mut query = Query::new(&request)?;
    query.own = coverage.own.as_ref().map(|own| OwnRows::of(own, &inner.store.state()));
    let found = summarize(inner, &coverage.scope, query, request.skip_latest).await?;
    Ok(SummarizeUsageResponse { is_own: coverage.scope.is_empty(), ..found })
}

/// The same for the portal, which shows only what is the visitor's own.
pub(crate) async fn of_own(
    inner: &Inner,
    own: &Own,
    request: SummarizeUsageRequest,
) -> Result<SummarizeUsageResponse, Rejection> {
    get(inner, &Coverage::own(own.clone()), request).await
}

/// Whether there is usage of a User with this name, at any time.
pub(crate) async fn knows_user(inner: &Inner, coverage: &Coverage, user: &str) -> Result<bool, Rejection> {
    let request = SummarizeUsageRequest { user: user.to_owned(), skip_latest: true, ..Default::default() };
    Ok(user == OTHER || get(inner, coverage, request).await?.total.is_some_and(|total| total != Default::default()))
}

async fn summarize(
    inner: &Inner,
    scope: &Scope,
    mut query: Query,
    skips_latest: bool,
) -> Result<SummarizeUsageResponse, Rejection> {
    let mut warnings = if skips_latest { Vec::new() } else { flush(inner).await };
    let is_incomplete = *scope != Scope::All || !warnings.is_empty();
    if *scope != Scope::All && !warnings.is_empty() {
        warnings = vec![scope::NODE_MISSING.to_owned()];
    }
    let stops = || Rejection::new(Code::Unavailable, "the node stops");
    let permit = inner.usage_reports.acquire().await.map_err(|_| stops())?;
    let (state, routes) = (inner.store.state(), inner.store.views.routes.load_full());
    (query.scope, query.state) = (scope.clone(), state.clone());
    if *query.days.start() < state.usage().detailed_since() {
        let first = query::date(state.usage().detailed_since());
        warnings.push(format!("to make room, usage before {first} has `{OTHER}` in place of some names"));
    }
    warnings.extend(unmetered(&query, &routes));
    let summing = spawn_blocking(move || {
        let _permit = permit;
        let endings = query.endings();
        let scan: summary::Scan<'_> = &|selection, visit| match query.only_user() {
            Some(user) => state.usage().scan_user(selection, user, visit),
            None => state.usage().scan_for(selection, &endings, visit),
        };
        let response = summary::respond(&query, scan, &routes, warnings)?;
        let targets = targets::of(&query, &response.rows, &routes);
        Ok(SummarizeUsageResponse { targets, is_incomplete, ..response })
    });
    summing.await.map_err(|_| stops())?
}

/// A warning if the report is for one Service, and lacks some of its requests.
fn unmetered(query: &Query, routes: &Routes) -> Option<String> {
    let name = query.service().filter(|name| query.scope.has(name))?;
    let route = routes.service(name).or_else(|| routes.all().find(|route| route.reference.name == name))?;
    let short = name.strip_suffix(".default").unwrap_or(name);
    (!routes.meters(route)).then(|| {
        format!(
            "Service `{short}` isn't metered, so this may lack requests to it; `octeliumctl set service {short} --metered` counts \
             all from now on"
        )
    })
}
