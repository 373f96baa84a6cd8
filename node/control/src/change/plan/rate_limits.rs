//! Checks what a change does to the rate limits of routes, Groups and keys.

use octelium_api::{Kind, Object, core::Service, level::Level, long_form::rate_limit::route_names};
use tonic::Code;

use super::{Plan, Put, Warnings, key};
use crate::change::{rejection::Violation, rights::FORBIDDEN};

impl Plan {
    /// A key that administers can't change the rate limit that it has.
    pub(super) fn check_rate_limits_of_keys(&mut self) {
        let changes_own = |put: &&Put| {
            let Some(old) = put.old().and_then(key::spec).filter(|old| !old.rate_limit.is_empty()) else {
                return false;
            };
            let mut sessions = self.state.owned_by(Kind::Session, put.object.uid());
            key::spec(&put.object).is_none_or(|new| new.rate_limit != old.rate_limit)
                && sessions.any(|session| Some(session.object.uid()) == self.actor.session_uid())
        };
        let Some(path) = self.puts().find(changes_own).map(|put| format!("{}spec.rateLimit", put.path)) else { return };

        let message = "a key can't change its own rate limit; log in instead";
        self.violations
            .push(Violation { reason: FORBIDDEN, ..Violation::coded(Code::PermissionDenied, path, message) });
    }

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
