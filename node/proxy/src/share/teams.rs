//! The teams that a request is charged to, by their uids. A team can make any number of Users and Services, so a share for each of
//! these wouldn't bound it.

use std::borrow::Cow;

use octelium_actors::{router::Route, sessions::SessionEntry};
use octelium_plugins::rate_limit::sharer;

/// The team that a Service belongs to.
#[inline]
pub(crate) fn service_team(route: &Route) -> Option<&str> {
    Some(route.confinement.as_ref()?.team().uid)
}

/// The team for which a caller works there. Places are taken before a request is read, so what a share lists doesn't matter.
#[inline]
pub fn caller_team<'s>(route: Option<&Route>, session: Option<&'s SessionEntry>) -> Option<&'s str> {
    let principal = &session?.principal;
    Some(route.map_or_else(|| principal.only_team(), |route| principal.team_at(route, None))?.uid)
}

/// The same, unless the Service is that team's.
pub(crate) fn guest_team<'s>(route: &Route, session: Option<&'s SessionEntry>) -> Option<&'s str> {
    caller_team(Some(route), session).filter(|team| service_team(route) != Some(team))
}

/// Who uses a part of a Service's share: another team as a whole, or else a User or an address.
pub(crate) fn caller_at<'s>(route: &Route, session: Option<&'s SessionEntry>, address: &str) -> Cow<'s, str> {
    let known = guest_team(route, session).or_else(|| Some(&session?.principal.user().uid));
    known.map_or_else(|| sharer(None, address), Cow::from)
}
