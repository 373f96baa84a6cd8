//! What a person may see of a Service's OpenAPI document.
//!
//! A large document takes a noticeable time, and anybody with a Session can ask. So one thread does all of that work, in the order of
//! arrival, and each User has only a few places in its queue. Readers of public documentation who aren't logged in count as one
//! team, in which each address is a User.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use moka::{policy::EvictionPolicy, sync::Cache};
use octelium_actors::{
    access::Operations,
    router::{Access, Route, Routes},
    sessions::{SessionEntry, gate},
};
use octelium_api::{Object, long_form::routes::is_under};
use octelium_consensus::spawn::spawn_blocking;
use octelium_openapi::{Document, Operation};
use parking_lot::Mutex;
use tokio::time::timeout;

use super::{Logins, Reason, Refusal};
use crate::{
    ClientInfo,
    identity::{
        auth::throttle,
        caller_view::{self, CallerView},
    },
};

const PLACES_MAX: usize = 32;
const PLACES_OF_TEAM_MAX: usize = 16;
const PLACES_OF_USER_MAX: usize = 4;
const TURN_WITHIN: Duration = Duration::from_secs(20);
/// Stands for the team of readers without a Session.
const ANONYMOUS: &str = "(anonymous)";
/// The most that the cached downloads of public documents take together.
const DOWNLOADS_BYTES_MAX: u64 = 32 << 20;
/// What a cached download takes beside its text.
const DOWNLOAD_BYTES: usize = 256;

/// An API as one person sees it.
pub struct Documentation<'a> {
    pub document: &'a Document,
    /// What callers put before the document's paths: the Service's public origin, and its base path.
    pub url: String,
    /// Whether callers need no token.
    pub is_anonymous: bool,
    route: &'a Route,
    /// `None` if the documentation is public, and so the same for everybody.
    operations: Option<Operations<'a>>,
    downloads: &'a Downloads,
}

impl Documentation<'_> {
    /// Whether the documentation is public, or Policies could allow the person some request to it.
    pub fn allows(&self, operation: &Operation) -> bool {
        self.operations.as_ref().is_none_or(|operations| operations.could_allow(operation))
    }

    /// Whether the document says so, or a route of the Service that the operation is under.
    pub fn is_deprecated(&self, operation: &Operation) -> bool {
        let Object::Service(service) = &self.route.service.stored().object else { return operation.is_deprecated };
        let path = [self.document.root(), &operation.prefix, &operation.path].concat();
        let mut routes = service.spec.iter().flat_map(|spec| &spec.routes);
        operation.is_deprecated || routes.any(|route| route.deprecation.is_some() && is_under(&path, &route.path))
    }

    /// The document that `write` makes, or refuses to. A public one is made once for each version of its Service.
    pub fn download(&self, write: impl FnOnce() -> Option<Bytes>) -> Option<Bytes> {
        match self.operations {
            Some(_) => write(),
            None => self.downloads.0.get_with((self.route.uid_number, self.route.revision), write),
        }
    }
}

/// Public documents, by their Service's uid and revision.
struct Downloads(Cache<(u128, u64), Option<Bytes>>);

impl Default for Downloads {
    fn default() -> Self {
        let weigh = |_: &(u128, u64), text: &Option<Bytes>| {
            u32::try_from(DOWNLOAD_BYTES + text.as_ref().map_or(0, Bytes::len)).unwrap_or(u32::MAX)
        };
        let cache = Cache::builder().max_capacity(DOWNLOADS_BYTES_MAX).eviction_policy(EvictionPolicy::lru());
        Self(cache.weigher(weigh).build())
    }
}

/// Whether everybody may read the documentation of the Service with this full name.
pub fn has_public_documentation(routes: &Routes, service: &str) -> bool {
    public_route(routes, service).is_some()
}

fn public_route<'a>(routes: &'a Routes, service: &str) -> Option<&'a Arc<Route>> {
    let route = caller_view::route(routes, service)?;
    (route.openapi.as_ref()?.is_public && route.is_public && route.check_served().is_ok()).then_some(route)
}

#[derive(Default)]
pub(super) struct Queue {
    places: Arc<Mutex<Vec<Reader>>>,
    turn: Arc<tokio::sync::Mutex<()>>,
    /// Anonymous readers wait here first, so that only one of them at a time waits ahead of a person.
    anonymous_turn: tokio::sync::Mutex<()>,
    downloads: Downloads,
}

/// Counts against its User until it is dropped. Kept with a response, it also bounds what slow readers hold in memory.
pub struct Place {
    places: Arc<Mutex<Vec<Reader>>>,
    reader: Reader,
}

/// The uids of who has a place.
#[derive(Clone, PartialEq)]
struct Reader {
    user: String,
    team: Option<String>,
}

impl Queue {
    fn enter(&self, user: &str, team: Option<&str>) -> Result<Place, Refusal> {
        let mut places = self.places.lock();
        if places.iter().filter(|taken| taken.user == user).count() >= PLACES_OF_USER_MAX {
            let cause = format!("the User or address has {PLACES_OF_USER_MAX} requests for documentation under way");
            return Err(Reason::TooManyAttempts.because(cause));
        }
        if team.is_some() && places.iter().filter(|taken| taken.team.as_deref() == team).count() >= PLACES_OF_TEAM_MAX {
            let cause = format!(
                "{PLACES_OF_TEAM_MAX} requests for documentation of the team, or anonymous ones, are under way"
            );
            return Err(Reason::TooManyAttempts.because(cause));
        }
        if places.len() >= PLACES_MAX {
            return Err(Reason::Unavailable.because(format!("{PLACES_MAX} requests for documentation are under way")));
        }
        let reader = Reader { user: user.to_owned(), team: team.map(str::to_owned) };
        places.push(reader.clone());
        Ok(Place { places: self.places.clone(), reader })
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut places = self.places.lock();
        if let Some(at) = places.iter().position(|reader| *reader == self.reader) {
            places.swap_remove(at);
        }
    }
}

impl Logins {
    /// Runs `work` on a thread that may block. Unless its documentation is public, a Service that isn't in the person's list isn't
    /// found, like one without a document.
    pub async fn documentation<T: Send + 'static>(
        &self,
        session: Option<&Arc<SessionEntry>>,
        client: &ClientInfo,
        service: String,
        work: impl FnOnce(&Documentation<'_>) -> Result<T, Refusal> + Send + 'static,
    ) -> Result<(T, Place), Refusal> {
        let queue = &self.0.login.documentation;
        let place = match session {
            Some(session) => {
                queue.enter(&session.user.reference.uid, session.principal.only_team().map(|team| team.uid))?
            }
            None => {
                let address = throttle::network(&client.ip).map(|network| network.to_string());
                queue.enter(&address.unwrap_or_default(), Some(ANONYMOUS))?
            }
        };
        let waiting = async {
            let _first = if session.is_none() { Some(queue.anonymous_turn.lock().await) } else { None };
            queue.turn.clone().lock_owned().await
        };
        let turn = timeout(TURN_WITHIN, waiting).await;
        let turn = turn.map_err(|_| Reason::Unavailable.because("other requests for documentation take too long"))?;

        let logins = self.clone();
        let routes = self.routes();
        let view = session.map(|session| CallerView::of(&self.0, session.clone()));
        // The thread has the turn and the place, because it goes on when the caller leaves.
        let working = spawn_blocking(move || {
            let _turn = turn;
            let found = match public_route(&routes, &service) {
                Some(route) => logins.documentation_of(route, None),
                None => view.as_ref().and_then(|view| logins.documented(view, &service)),
            };
            let found =
                found.ok_or_else(|| Reason::NotFound.because("the person has no such Service with a document"))?;
            Ok((work(&found)?, place))
        });
        working.await.map_err(|error| Reason::Unavailable.because(error))?
    }

    fn documented<'a>(&'a self, view: &'a CallerView, service: &str) -> Option<Documentation<'a>> {
        let route = caller_view::route(&view.routes, view.find("", service).ok()?.object.name())?;
        let is_open = route.access != Access::Session
            || gate::closed_for_request(&view.session, true, &route.reference.name, None).is_none();
        if !route.is_public || !is_open {
            return None;
        }
        self.documentation_of(route, Some(Operations::new(route, Some(&*view.session), "", view.now_unix_nanos)))
    }

    fn documentation_of<'a>(
        &'a self,
        route: &'a Route,
        operations: Option<Operations<'a>>,
    ) -> Option<Documentation<'a>> {
        let api = route.openapi.as_deref()?;
        Some(Documentation {
            document: &api.document,
            url: self.origin_of(route.hostnames.first().unwrap_or(&route.fqdn)) + &api.base_path,
            is_anonymous: route.access != Access::Session,
            route,
            operations,
            downloads: &self.0.login.documentation.downloads,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_takes_only_a_few_places() {
        let queue = Queue::default();
        let refusal = |user: &str| queue.enter(user, None).err().map(|refusal| refusal.reason);
        let mut taken: Vec<_> = (0..PLACES_OF_USER_MAX).map(|_| queue.enter("ann", None).unwrap()).collect();
        assert_eq!((refusal("ann"), refusal("bob")), (Some(Reason::TooManyAttempts), None));
        taken.pop();
        assert_eq!(refusal("ann"), None);
        taken.extend((taken.len()..PLACES_MAX).map(|number| queue.enter(&number.to_string(), None).unwrap()));
        assert_eq!(refusal("bob"), Some(Reason::Unavailable));
    }

    #[test]
    fn anonymous_readers_leave_places_for_people() {
        let queue = Queue::default();
        let enter = |number| queue.enter(&format!("192.0.2.{number}"), Some(ANONYMOUS)).ok();
        let taken: Vec<_> = (0..PLACES_MAX).filter_map(enter).collect();
        assert_eq!(taken.len(), PLACES_OF_TEAM_MAX);
        assert!(queue.enter("ann", None).is_ok());
    }
}
