//! Checks what a change does to the rate limits of routes, Groups and keys.

use octelium_api::{Object, core::Service, level::Level, long_form::rate_limit::route_names};

use super::{Plan, Warnings};

impl Plan {
    pub(super) fn warn_of_rate_limits(&self, warnings: &mut Warnings) {
        for put in self.written_documents() {
            let Object::Service(service) = &put.object else { continue };
            let before = if let Some(Object::Service(before)) = put.old() { Some(before) } else { None };
            let found = self.routes_moved_for_older_nodes(before, service);
            if !found.is_empty() {
                warnings.entry(put.id()).or_default().extend(found);
            }
        }
    }

    /// Earlier releases name a route's counters by its position alone.
    fn routes_moved_for_older_nodes(&self, before: Option<&Service>, after: &Service) -> Vec<String> {
        let known = before.map(route_names::moved).unwrap_or_default();
        let mut moved = route_names::moved(after);
        moved.retain(|route| !known.contains(route) && self.state.way_back_ended_by(Level::METERING).is_some());

        let warning = |(position, _): (usize, usize)| {
            format!("spec.routes[{position}].rateLimit: nodes that aren't upgraded yet lose this route's count")
        };
        moved.into_iter().map(warning).collect()
    }
}
