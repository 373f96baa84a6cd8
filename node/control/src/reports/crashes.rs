//! Warns that this node's counts of requests may be too low because it has crashed, and says where exact ones are.

use std::ops::Range;

use octelium_api::name::canonical_service;
use octelium_records::gaps::Crash;

use super::{access_log::timestamp, scope::Scope};
use crate::Inner;

/// The periods that are named. The first includes all older ones.
const PERIODS_MAX: usize = 3;

/// The end of a sentence that begins with the node. `period` is in nanoseconds of Unix time, and `service` is empty unless the
/// report is about just one.
pub(super) fn warning(inner: &Inner, scope: &Scope, service: &str, period: &Range<i64>) -> Option<String> {
    let mut crashes = inner.last_uses.gaps().crashes(period);
    let since = crashes.first()?.since;
    crashes.drain(..crashes.len().saturating_sub(PERIODS_MAX));
    crashes[0].since = since;

    let words = |crash: &Crash| format!("from {} to {}", timestamp(crash.since), timestamp(crash.until));
    let periods: Vec<_> = crashes.iter().map(words).collect();
    Some(format!("has crashed, and may lack requests {}; {}", periods.join(" and "), remedy(inner, scope, service)))
}

fn remedy(inner: &Inner, scope: &Scope, service: &str) -> String {
    let routes = inner.store.views.routes.load_full();
    let full = canonical_service(service);
    let name = full.strip_suffix(".default").unwrap_or(&full);
    match routes.service(&full).filter(|_| !service.is_empty() && scope.has(&full)) {
        Some(route) if routes.meters(route) => format!("`octeliumctl get usage --service {name}` has exact counts"),
        Some(_) => format!("for exact counts from now on, run `octeliumctl set service {name} --metered`"),
        None => "`octeliumctl get usage --service NAME` has exact counts of a metered Service, and \
                 `octeliumctl set service NAME --metered` meters one"
            .to_owned(),
    }
}
