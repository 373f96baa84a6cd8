//! Checks what a change does to the rate limits of routes, Groups and keys.

use octelium_api::{Kind, Object, core::Service, level::Level, long_form::rate_limit::route_names};
use tonic::Code;

use super::{Plan, Put, Warnings, key};
use crate::change::{rejection::Violation, rights::FORBIDDEN, rules};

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
            let mut found = self.routes_moved_for_older_nodes(before, service);
            found.extend(self.unknown_groups(put));
            if !found.is_empty() {
                warnings.entry(put.id()).or_default().extend(found);
            }
        }
    }

    /// A Group that the author can't see gets the same sentence as one that is missing.
    fn unknown_groups(&self, put: &Put) -> Vec<String> {
        let known = put.old().map(limited_groups).unwrap_or_default();
        let is_shown =
            |name: &str| self.by_name(Kind::Group, name).is_some_and(|it| self.shows_to_author(&put.object, it));

        let mut groups = limited_groups(&put.object);
        groups.retain(|name| !known.contains(name) && !is_shown(name));
        let warning =
            |name: &str| format!("spec.groupRateLimits: you can see no Group `{name}`, so check its spelling");
        groups.into_iter().map(warning).collect()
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

fn limited_groups(service: &Object) -> Vec<&str> {
    let limits = rules::service_spec(service).into_iter().flat_map(|spec| &spec.group_rate_limits);
    limits.map(|limit| limit.group.as_str()).collect()
}
