//! What a person may see of a Service's OpenAPI document.
//!
//! A large document takes a noticeable time, and anybody with a Session can ask. So one thread does all of that work, in the order of
//! arrival, and each User has only a few places in its queue.

use std::{sync::Arc, time::Duration};

use octelium_actors::{
    access::Operations,
    router::Access,
    sessions::{SessionEntry, gate},
};
use octelium_consensus::spawn::spawn_blocking;
use octelium_openapi::{Document, Operation};
use parking_lot::Mutex;
use tokio::time::timeout;

use super::{Logins, Reason, Refusal};
use crate::identity::caller_view::{self, CallerView};

const PLACES_MAX: usize = 32;
const PLACES_OF_TEAM_MAX: usize = 16;
const PLACES_OF_USER_MAX: usize = 4;
const TURN_WITHIN: Duration = Duration::from_secs(20);

/// An API as one person sees it.
pub struct Documentation<'a> {
    pub document: &'a Document,
    /// What callers put before the document's paths: the Service's public origin, and its base path.
    pub url: String,
    /// Whether callers need no token.
    pub is_anonymous: bool,
    operations: Operations<'a>,
}

impl Documentation<'_> {
    /// Whether Policies could allow the person some request to it.
    pub fn allows(&self, operation: &Operation) -> bool {
        self.operations.could_allow(operation)
    }
}

#[derive(Default)]
pub(super) struct Queue {
    places: Arc<Mutex<Vec<Reader>>>,
    turn: Arc<tokio::sync::Mutex<()>>,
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
            let cause = format!("the User has {PLACES_OF_USER_MAX} requests for documentation under way");
            return Err(Reason::TooManyAttempts.because(cause));
        }
        if team.is_some() && places.iter().filter(|taken| taken.team.as_deref() == team).count() >= PLACES_OF_TEAM_MAX {
            let cause = format!("the team has {PLACES_OF_TEAM_MAX} requests for documentation under way");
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
    /// Runs `work` on a thread that may block. A Service that isn't in the person's list, or has no document, isn't found.
    pub async fn documentation<T: Send + 'static>(
        &self,
        session: &Arc<SessionEntry>,
        service: String,
        work: impl FnOnce(&Documentation<'_>) -> Result<T, Refusal> + Send + 'static,
    ) -> Result<(T, Place), Refusal> {
        let queue = &self.0.login.documentation;
        let place = queue.enter(&session.user.reference.uid, session.principal.only_team().map(|team| team.uid))?;
        let turn = timeout(TURN_WITHIN, queue.turn.clone().lock_owned()).await;
        let turn = turn.map_err(|_| Reason::Unavailable.because("other requests for documentation take too long"))?;
        let (logins, view) = (self.clone(), CallerView::of(&self.0, session.clone()));
        // The thread has the turn and the place, because it goes on when the caller leaves.
        let working = spawn_blocking(move || {
            let _turn = turn;
            let found = logins.documented(&view, &service);
            let found =
                found.ok_or_else(|| Reason::NotFound.because("the person has no such Service with a document"))?;
            Ok((work(&found)?, place))
        });
        working.await.map_err(|error| Reason::Unavailable.because(error))?
    }

    fn documented<'a>(&self, view: &'a CallerView, service: &str) -> Option<Documentation<'a>> {
        let route = caller_view::route(&view.routes, view.find("", service).ok()?.object.name())?;
        let api = route.openapi.as_deref().filter(|_| route.is_public)?;
        let is_anonymous = route.access != Access::Session;
        let is_open =
            is_anonymous || gate::closed_for_request(&view.session, true, &route.reference.name, None).is_none();
        is_open.then(|| Documentation {
            document: &api.document,
            url: self.origin_of(route.hostnames.first().unwrap_or(&route.fqdn)) + &api.base_path,
            is_anonymous,
            operations: Operations::new(route, Some(&*view.session), "", view.now_unix_nanos),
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
}
