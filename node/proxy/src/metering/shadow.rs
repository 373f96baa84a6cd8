//! Holds a metered request to its [shadow](crate::decision::shadow) Budgets.

use std::{cell::Cell, rc::Rc, sync::Arc};

use octelium_actors::router::models::TokenLimit;
use octelium_plugins::shadow::SUFFIX;

use super::{claim, refuse};
use crate::{
    RouteContext,
    budgets::Demand,
    decision::shadow::{Kind, Shadows},
    exchange::Exchange,
    plugins,
};

/// What a request asks of one shadow.
pub(super) struct Trial {
    pub limit: Arc<TokenLimit>,
    /// The key of its account.
    pub key: Rc<str>,
    pub needed: u64,
    /// See [`TokenLimit::is_hidden`].
    pub is_hidden: bool,
}

/// Returns where the request notes whether it counts.
pub(super) fn start(
    RouteContext { proxy, route, .. }: RouteContext<'_>,
    exchange: &mut Exchange,
    trials: Vec<Trial>,
    unix_nanos: i64,
) -> Rc<Cell<bool>> {
    let owner = plugins::owner(route, exchange.session(), &exchange.request).of_shadow(true);
    let shadows = Shadows::of(proxy, exchange, route);
    let counts = Rc::new(Cell::new(false));

    for Trial { limit, key, needed, is_hidden } in trials {
        let name = limit.budget.plugin.trim_end_matches(SUFFIX).into();
        let proxy = proxy.clone();
        let route = route.clone();
        let own = shadows.clone();
        let counts = counts.clone();
        shadows.spawn(Kind::Budget, name, async move {
            let claim = claim(&route, &limit, &key, needed, unix_nanos);
            match proxy.views.budgets.reserve(&limit.budget, &claim, proxy.budget_wait, owner).await {
                Ok(hold) => {
                    own.ended().await;
                    hold.settle(if counts.get() { needed } else { 0 });
                    None
                }
                Err(refused) => {
                    let demand = Demand { limit: &limit, needed, is_hidden, unix_nanos };
                    Some(refuse(&proxy, &demand, refused).0.into())
                }
            }
        });
    }
    counts
}
