//! Keeps a call from escaping a Budget that was made together with its key.
//!
//! Budgets are in the view of routes, which a request loads first. Its Session can be from a later state: the views are published
//! separately, and a lagging node catches up for a token that it doesn't know. A policy is checked again when a view arrives, but
//! a call that wasn't charged stays so.

use std::{sync::Arc, time::Duration};

use octelium_actors::router::{Route, Routes};
use tokio::time::timeout;

use crate::{
    Proxy,
    exchange::Exchange,
    respond::{Code, Rejection},
};

const CATCH_UP_WITHIN: Duration = Duration::from_secs(5);

/// The log index of the Budgets that the caller must be charged to, if `routes` are older.
#[inline]
pub(crate) fn missing_index(exchange: &Exchange, route: &Route, routes: &Routes) -> Option<u64> {
    let index = exchange.session()?.budgets_index;
    (index > routes.index && route.llm.is_some()).then_some(index)
}

/// `routes` with the Budgets of `index` or later. The rest stays, so that an old upstream gets no new Secret.
pub(crate) async fn catch_up(proxy: &Proxy, routes: &Routes, index: u64) -> Result<Arc<Routes>, Rejection> {
    let reached = timeout(CATCH_UP_WITHIN, proxy.views.routes.reached(index)).await;
    reached.map_err(|_| Rejection::new(Code::ViewTooOld, "this node is slow to load the latest Budgets"))?;

    let mut routes = routes.clone();
    routes.budgets = proxy.routes().budgets.clone();
    Ok(Arc::new(routes))
}
