//! Reads the pools of the control plane for the metrics.

use octelium_http::occupancy::{Occupancy, WhenFull};

use crate::{
    Control,
    explain::why,
    identity::{approvals, login, scim, tasks},
    notify,
    reports::last_uses,
};

pub const LISTINGS_MAX: usize = 2;
pub const USAGE_REPORTS_MAX: usize = 2;

impl Control {
    /// How full its pools are.
    pub fn occupancy(&self) -> Vec<Occupancy> {
        let inner = &self.inner;
        let turns = |name, free, limit| Occupancy::from_free(name, WhenFull::Wait, free, limit);
        let mut all = vec![
            turns("listings", inner.listings.available_permits(), LISTINGS_MAX),
            turns("usage_reports", inner.usage_reports.available_permits(), USAGE_REPORTS_MAX),
            turns("explanations", inner.explanations.available_permits(), why::TURNS),
            inner.searches.occupancy(),
            inner.pages.occupancy(),
            inner.throttle.occupancy(),
            inner.user_tokens.exchanged.occupancy(),
            approvals::occupancy(&inner.store.state()),
            login::occupancy(inner),
            scim::occupancy(&inner.store.state()),
            tasks::occupancy(&inner.store.state()),
        ];
        all.extend(inner.hooks.statistics.as_ref().map(|statistics| statistics.occupancy()));
        all.extend(inner.own_views.occupancy());
        all.extend(notify::occupancy(inner));
        all.extend(last_uses::upkeep::occupancy(inner));
        all
    }
}
