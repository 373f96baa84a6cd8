//! Bounds the calls and pages that every person and key may ask for without a right (`docs/src/overload.md`).
//!
//! Such a call needs a place in its User's share, and is refused at once without one. While it runs, [`Turns`] gives it threads
//! that are set apart, so an administrator never waits behind it.

use std::{
    cell::RefCell,
    collections::HashMap,
    sync::{Arc, Weak},
    time::Duration,
};

use futures_util::future::BoxFuture;
use octelium_actors::sessions::SessionEntry;
use octelium_api::status::{self, TOO_MANY_CALLS};
use octelium_http::occupancy::{Occupancy, WhenFull};
use parking_lot::Mutex;
use tokio::sync::{AcquireError, OwnedSemaphorePermit, Semaphore};
use tonic::Status;

use super::clock::Clock;

/// The calls under way of all Users. The second half is only for Users who have none.
const CALLS_MAX: usize = 256;
/// The threads that work for them. A User has one at a time.
const THREADS_MAX: usize = 2;
/// After its burst, a User gets 20 calls a second.
const CALL_EVERY: Duration = Duration::from_millis(50);
const RETRY_AFTER_MIN: Duration = Duration::from_secs(1);
/// Idle Users are forgotten whenever the table has doubled, from this size on.
const USERS_MIN: usize = 64;

/// How much of its User's share a call may find in use.
#[derive(Clone, Copy)]
struct Limits {
    calls_max: usize,
    burst: u32,
}

const OF_LOGIN: Limits = Limits { calls_max: 32, burst: 600 };
/// Keys and tasks leave a quarter, so that a person can still find and revoke one that has run wild.
const OF_PROGRAM: Limits = Limits { calls_max: 24, burst: 450 };

tokio::task_local! {
    /// Set while an [`OwnView`] runs. It spares each report an argument that one of them would forget.
    static RUNNING: Running;
}

/// Why there is no place for a call.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum TooManyCalls {
    #[error("you and your keys have too many calls under way")]
    OfUser,
    #[error("you and your keys ask too often")]
    TooOften(Duration),
    #[error("this node answers too many people at once")]
    OfAll,
}

impl From<TooManyCalls> for Status {
    fn from(cause: TooManyCalls) -> Self {
        let after = match cause {
            TooManyCalls::TooOften(wait) => wait.max(RETRY_AFTER_MIN),
            TooManyCalls::OfUser | TooManyCalls::OfAll => RETRY_AFTER_MIN,
        };
        let seconds = after.as_secs() + u64::from(after.subsec_nanos() > 0);
        status::exhausted(format!("{cause}; try again in {seconds} s"), TOO_MANY_CALLS, seconds)
    }
}

/// The own views that are under way at this node.
pub struct OwnViews {
    shares: Arc<Mutex<Shares>>,
    threads: Arc<Semaphore>,
}

#[derive(Default)]
struct Shares {
    /// By the uid. It holds only those who have called lately.
    users: HashMap<String, Share>,
    users_max: usize,
    calls: usize,
}

struct Share {
    calls: usize,
    /// When its whole burst is back, as in the generic cell rate algorithm.
    whole_at: Duration,
    thread: Arc<Semaphore>,
}

impl Shares {
    /// Returns the User's permit for a thread. A refused call costs nothing.
    fn take(&mut self, user: &str, limits: Limits, now: Duration) -> Result<Arc<Semaphore>, TooManyCalls> {
        if self.users.len() >= self.users_max {
            self.users.retain(|_, share| share.calls > 0 || share.whole_at > now);
            self.users_max = USERS_MIN.max(2 * self.users.len());
            self.users.shrink_to(self.users_max);
        }
        let new = || Share { calls: 0, whole_at: now, thread: Arc::new(Semaphore::new(1)) };
        let share = self.users.entry(user.to_owned()).or_insert_with(new);

        let whole_at = share.whole_at.max(now) + CALL_EVERY;
        let wait = whole_at.saturating_sub(now + CALL_EVERY * limits.burst);
        if !wait.is_zero() {
            return Err(TooManyCalls::TooOften(wait));
        }
        if share.calls >= limits.calls_max {
            return Err(TooManyCalls::OfUser);
        }
        if self.calls >= if share.calls == 0 { CALLS_MAX } else { CALLS_MAX / 2 } {
            return Err(TooManyCalls::OfAll);
        }

        share.whole_at = whole_at;
        share.calls += 1;
        self.calls += 1;
        Ok(share.thread.clone())
    }

    fn release(&mut self, user: &str) {
        self.calls -= 1;
        if let Some(share) = self.users.get_mut(user) {
            share.calls -= 1;
        }
    }
}

impl Default for OwnViews {
    fn default() -> Self {
        Self { shares: Arc::default(), threads: Arc::new(Semaphore::new(THREADS_MAX)) }
    }
}

impl OwnViews {
    /// Finds a place for a call or a page of this Session.
    pub fn admit(&self, session: &SessionEntry, clock: &Clock) -> Result<OwnView, TooManyCalls> {
        let limits = if session.key.is_some() || session.task.is_some() { OF_PROGRAM } else { OF_LOGIN };
        self.admit_user(&session.user.reference.uid, limits, (clock.monotonic)())
    }

    fn admit_user(&self, user: &str, limits: Limits, now: Duration) -> Result<OwnView, TooManyCalls> {
        let thread = self.shares.lock().take(user, limits, now)?;
        Ok(OwnView { shares: self.shares.clone(), user: user.to_owned(), queues: [thread, self.threads.clone()] })
    }

    pub fn occupancy(&self) -> [Occupancy; 2] {
        [
            Occupancy::new("own_views", WhenFull::Refuse, self.shares.lock().calls, CALLS_MAX),
            Occupancy::from_free("own_view_threads", WhenFull::Wait, self.threads.available_permits(), THREADS_MAX),
        ]
    }
}

/// One call's place in its User's share, until it is dropped.
pub struct OwnView {
    shares: Arc<Mutex<Shares>>,
    user: String,
    /// Where it waits for a thread: first behind its User's other calls, and then behind one call of each other User.
    queues: [Arc<Semaphore>; 2],
}

impl OwnView {
    /// Makes the call. A task that it spawns doesn't count as a part of it.
    pub async fn run<T>(self, call: BoxFuture<'_, T>) -> T {
        RUNNING.scope(Running { view: self, held: RefCell::default() }, call).await
    }

    /// Whether the present task makes such a call.
    pub(crate) fn is_running() -> bool {
        RUNNING.try_with(|_| ()).is_ok()
    }
}

impl Drop for OwnView {
    fn drop(&mut self) {
        self.shares.lock().release(&self.user);
    }
}

struct Running {
    view: OwnView,
    /// A step that asks for a turn within another's gets the same, or the call would wait for itself.
    held: RefCell<Weak<Vec<OwnedSemaphorePermit>>>,
}

/// Lets a few lists or reports work at a time. Own views get theirs from [`OwnViews`] instead.
pub struct Turns(Arc<Semaphore>);

/// Work on a blocking thread takes it along, since that goes on when its caller has left.
pub type Permit = Arc<Vec<OwnedSemaphorePermit>>;

impl Turns {
    pub fn new(count: usize) -> Self {
        Self(Arc::new(Semaphore::new(count)))
    }

    pub fn available_permits(&self) -> usize {
        self.0.available_permits()
    }

    pub async fn acquire(&self) -> Result<Permit, AcquireError> {
        let own = RUNNING.try_with(|running| (running.held.borrow().upgrade(), running.view.queues.clone()));
        let [of_user, of_all] = match own {
            Ok((Some(held), _)) => return Ok(held),
            Ok((None, queues)) => queues,
            Err(_) => return Ok(Arc::new(vec![self.0.clone().acquire_owned().await?])),
        };
        let of_user = of_user.acquire_owned().await?;
        let permit = Arc::new(vec![of_user, of_all.acquire_owned().await?]);
        RUNNING.with(|running| running.held.replace(Arc::downgrade(&permit)));
        Ok(permit)
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    const NOW: Duration = Duration::from_secs(1_000);

    fn hold(views: &OwnViews, user: &str, limits: Limits) -> Vec<OwnView> {
        std::iter::from_fn(|| views.admit_user(user, limits, NOW).ok()).collect()
    }

    /// How many calls pass, one after the other, while the clock stands still.
    fn spend(views: &OwnViews, user: &str, limits: Limits, now: Duration) -> usize {
        std::iter::from_fn(|| views.admit_user(user, limits, now).ok()).count()
    }

    #[test]
    fn keys_leave_a_part_of_the_burst_and_of_the_rate_to_the_log_in() {
        let views = OwnViews::default();
        assert_eq!(spend(&views, "ann", OF_PROGRAM, NOW), 450);
        assert_eq!(spend(&views, "ann", OF_PROGRAM, NOW + Duration::from_secs(1)), 20);
        assert_eq!(spend(&views, "ann", OF_LOGIN, NOW + Duration::from_secs(1)), 150);
        assert_eq!(spend(&views, "bob", OF_LOGIN, NOW + Duration::from_secs(1)), 600);

        let refusal = views.admit_user("ann", OF_PROGRAM, NOW + Duration::from_secs(1)).err().unwrap();
        assert_eq!(Status::from(refusal).message(), "you and your keys ask too often; try again in 8 s");
        assert_eq!(spend(&views, "ann", OF_PROGRAM, NOW + Duration::from_secs(9)), 10);
        assert_eq!(spend(&views, "ann", OF_LOGIN, NOW + Duration::from_secs(3_600)), 600);
    }

    #[test]
    fn busy_users_leave_places_for_the_first_call_of_others() {
        let views = OwnViews::default();
        let mut held = vec![hold(&views, "ann", OF_PROGRAM), hold(&views, "ann", OF_LOGIN)];
        assert_eq!(views.admit_user("ann", OF_LOGIN, NOW).err(), Some(TooManyCalls::OfUser));
        held.extend((0..200).map(|user| hold(&views, &user.to_string(), OF_LOGIN)));
        assert_eq!(Vec::from_iter(held.iter().take(7).map(Vec::len)), [24, 8, 32, 32, 32, 1, 1]);
        assert_eq!(held.iter().map(Vec::len).sum::<usize>(), CALLS_MAX);
        assert_eq!(views.admit_user("bob", OF_LOGIN, NOW).err(), Some(TooManyCalls::OfAll));

        drop(held);
        assert_eq!(hold(&views, "ann", OF_LOGIN).len(), 32);
    }

    #[test]
    fn idle_users_are_forgotten_and_busy_ones_are_not() {
        let views = OwnViews::default();
        let held = views.admit_user("ann", OF_LOGIN, NOW).unwrap();
        for user in 0..10_000 {
            views.admit_user(&user.to_string(), OF_LOGIN, NOW + CALL_EVERY * user).unwrap();
        }
        assert!(views.shares.lock().users.len() <= USERS_MIN);
        assert_eq!(views.shares.lock().users["ann"].calls, 1);
        drop(held);
    }

    #[tokio::test]
    async fn a_user_has_one_thread_and_administrators_keep_theirs() {
        let views = OwnViews::default();
        let turns = Turns::new(1);
        let turn_of = |user: &str| {
            let twice = async { [turns.acquire().await.unwrap(), turns.acquire().await.unwrap()] };
            views.admit_user(user, OF_LOGIN, NOW).unwrap().run(twice.boxed()).now_or_never()
        };

        let of_ann = turn_of("ann").unwrap();
        assert!(turn_of("ann").is_none());
        let _of_bob = turn_of("bob").unwrap();
        assert!(turn_of("eve").is_none());
        let _of_administrator = turns.acquire().now_or_never().unwrap().unwrap();
        drop(of_ann);
        assert!(turn_of("eve").is_some());
    }
}
