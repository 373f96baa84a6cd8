//! How old this node's knowledge is: since when nobody has confirmed that a quorum stands behind what it follows.
//!
//! The time goes on while the machine sleeps, and counts from before the question was asked, as an answer says nothing about what came after that.

pub(crate) mod rounds;
pub(crate) mod stored;

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use tokio::time::{Instant, sleep};

use self::stored::Confirmation;
use crate::{boot_time_ns, error::Error, replica::Replica};

/// How often the replica is asked.
pub const ASK_EVERY: Duration = Duration::from_millis(500);
/// Another leader is found within this time.
const LOST_AFTER: Duration = Duration::from_secs(5);
const POLL_EVERY: Duration = Duration::from_millis(25);

/// Clones share one reading. Reading it takes one atomic load and one look at the clock.
#[derive(Clone, Default)]
pub struct Freshness(Arc<Inner>);

#[derive(Default)]
struct Inner {
    /// By [`boot_time_ns`]; 0 if nothing was ever confirmed.
    confirmed: AtomicU64,
    has_caught_up: AtomicBool,
    is_frozen: AtomicBool,
}

impl Freshness {
    /// Goes on from the last confirmation that an earlier process stored, if the replica's state includes what it confirmed.
    pub fn restore(replica: &Replica) -> Self {
        let stored = Confirmation::load(replica.inner.directory.lock().path());
        let asked = stored.filter(|stored| stored.index <= replica.state().index()).map_or(0, |stored| stored.asked);
        Self(Arc::new(Inner { confirmed: AtomicU64::new(asked), ..Inner::default() }))
    }

    /// Since when nothing was confirmed; [`Duration::MAX`] if nothing ever was.
    pub fn age(&self) -> Duration {
        match self.0.confirmed.load(Ordering::Acquire) {
            0 => Duration::MAX,
            confirmed => Duration::from_nanos(boot_time_ns().saturating_sub(confirmed)),
        }
    }

    /// Whether a quorum has answered this process. Until then, the state is the stored one, and [`Self::age`] that of the last process.
    pub fn has_caught_up(&self) -> bool {
        self.0.has_caught_up.load(Ordering::Acquire)
    }

    /// Waits for [`Self::has_caught_up`].
    pub async fn caught_up(&self) {
        while !self.has_caught_up() {
            sleep(POLL_EVERY).await;
        }
    }

    /// Whether the quorum has been silent for longer than an election takes, or since the start.
    pub fn is_quorum_lost(&self) -> bool {
        !self.has_caught_up() || self.age() > LOST_AFTER
    }

    /// Waits for [`Self::is_quorum_lost`].
    pub async fn quorum_lost(&self) {
        while !self.is_quorum_lost() {
            sleep(ASK_EVERY).await;
        }
    }

    /// A question asked at `asked`, by [`boot_time_ns`], was answered by a quorum, or by a leader that had one since. An older answer changes
    /// nothing.
    pub fn confirmed(&self, asked: u64) {
        if !self.0.is_frozen.load(Ordering::Acquire) {
            self.0.confirmed.fetch_max(asked.max(1), Ordering::AcqRel);
            self.0.has_caught_up.store(true, Ordering::Release);
        }
    }

    /// Asks once.
    ///
    /// # Errors
    /// If there is no answer; what was known before grows older.
    pub async fn ask(&self, replica: &Replica) -> Result<(), Error> {
        let asked = boot_time_ns();
        let index = replica.confirm_now().await?;
        self.accept(replica, Confirmation { asked, index }).await
    }

    /// Asks once, and takes the answer that other nodes have just got. Returns the moment for which that holds.
    async fn renew(&self, replica: &Replica) -> Result<u64, Error> {
        // To have caught up, a node must know all that came before its question.
        if self.is_quorum_lost() {
            let asked = boot_time_ns();
            return self.ask(replica).await.map(|()| asked);
        }

        let confirmation = replica.confirm_recently().await?;
        self.accept(replica, confirmation).await.map(|()| confirmation.asked)
    }

    async fn accept(&self, replica: &Replica, Confirmation { asked, index }: Confirmation) -> Result<(), Error> {
        // After an outage, the views may take a while to show what was revoked meanwhile.
        if let Some(decided) = replica.inner.decided.get().filter(|_| self.is_quorum_lost()) {
            let deadline = Instant::now() + LOST_AFTER;
            while decided() < index {
                if Instant::now() > deadline {
                    return Err(Error::Behind { at: decided(), wanted: index });
                }
                sleep(POLL_EVERY).await;
            }
        }
        self.confirmed(asked);
        if replica.inner.peers.is_some() {
            replica.vouch();
            replica.inner.storage.save_confirmation(Confirmation { asked, index });
        }
        Ok(())
    }

    /// Asks again and again until the replica is closed. A replica that doesn't answer isn't waited for by anybody who reads.
    pub async fn keep(self, replica: Replica) {
        loop {
            let began = boot_time_ns();
            let since = match Box::pin(self.renew(&replica)).await {
                Ok(confirmed) => confirmed,
                Err(Error::Closed) => return,
                Err(_) => began,
            };
            sleep(ASK_EVERY.saturating_sub(Duration::from_nanos(boot_time_ns().saturating_sub(since)))).await;
        }
    }

    /// Lets nothing be confirmed, as if every answer were lost: for tests of what depends on it.
    #[doc(hidden)]
    pub fn freeze(&self, is_frozen: bool) {
        self.0.is_frozen.store(is_frozen, Ordering::Release);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replica::Options;

    #[test]
    fn what_was_never_confirmed_is_older_than_anything_and_what_was_ages() {
        let freshness = Freshness::default();
        assert_eq!(freshness.age(), Duration::MAX);
        let now = boot_time_ns();
        freshness.confirmed(now);
        assert!(freshness.age() <= Duration::from_nanos(boot_time_ns() - now));
        let before = freshness.age();
        while freshness.age() == before {}
        assert!(freshness.age() > before, "it ages by itself");
    }

    #[test]
    fn late_answers_do_not_make_it_older_and_count_from_their_question() {
        let freshness = Freshness::default();
        let asked = boot_time_ns();
        let later = asked + 5_000_000;
        while boot_time_ns() < later {}
        freshness.confirmed(asked);
        assert!(freshness.age() >= Duration::from_millis(5), "the answer took that long");
        freshness.confirmed(later);
        let age = freshness.age();
        freshness.confirmed(asked);
        assert!(freshness.age() < age + Duration::from_millis(5), "an older answer came last");
    }

    #[test]
    fn nothing_is_confirmed_while_it_is_frozen() {
        let freshness = Freshness::default();
        freshness.freeze(true);
        freshness.confirmed(boot_time_ns());
        assert_eq!(freshness.age(), Duration::MAX);
        freshness.freeze(false);
        freshness.confirmed(boot_time_ns());
        assert!(freshness.age() < Duration::MAX);
    }

    #[tokio::test]
    async fn a_group_of_one_is_fresh_until_it_is_closed() {
        let directory = tempfile::tempdir().unwrap();
        let replica = Replica::open(Options::new(directory.path())).await.unwrap();
        let freshness = Freshness::default();
        freshness.ask(&replica).await.unwrap();
        assert!(freshness.age() < Duration::from_secs(60));
        replica.clone().close().await.unwrap();
        assert!(freshness.ask(&replica).await.is_err());
        let age = freshness.age();
        freshness.clone().keep(replica).await;
        assert!(freshness.age() >= age, "a closed replica confirms nothing");
    }
}
