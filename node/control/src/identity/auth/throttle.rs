//! Counts failed log-ins by address, and delays the answers to further failures. A valid token or secret is never
//! delayed, however often others at the same address have failed.

use std::{net::IpAddr, sync::Arc, time::Duration};

use moka::{policy::EvictionPolicy, sync::Cache};
use octelium_http::occupancy::{Occupancy, WhenFull};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::ClientInfo;

/// This many failures at once are answered without delay.
const FAILURES_FREE: i64 = 30;
/// One more is free after this time.
const FORGIVEN_EVERY_SECONDS: i64 = 4;
/// A clock that goes back further than this begins the count anew.
const STEP_BACK_SECONDS: i64 = 120;
/// The most sources in each table.
const SOURCES_MAX: u64 = 16_384;
/// How long an answer is held back where the protocol can't say "later".
const PAUSE: Duration = Duration::from_secs(1);
/// Answers that are held back at the same time; further ones aren't.
const PAUSED_MAX: usize = 64;
/// How long a source counts as having failed too often.
const EXCEEDED_SECONDS: i64 = 60;
/// The most attempts of such an address that are delayed at once.
const SLOWED_MAX: usize = 8;
/// How long a further one waits for its turn.
const TURN_WITHIN: Duration = Duration::from_secs(10);

pub struct Throttle {
    failing: Cache<Source, Arc<Mutex<Failures>>>,
    /// Those that have failed too often. They have their own table, so that many sources with few failures can't evict them.
    exceeded: Cache<Source, Arc<Mutex<Failures>>>,
    paused: Semaphore,
}

/// The failures of one source, counted by the generic cell rate algorithm.
#[derive(Default)]
struct Failures {
    latest_unix: i64,
    all_forgiven_unix: i64,
    /// Until when they count as too many, and the permits for the source's attempts.
    exceeded: Option<(i64, Arc<Semaphore>)>,
}

impl Failures {
    /// Returns whether this one is too many.
    fn count(&mut self, now_unix: i64) -> bool {
        // Threads read the time before they get the lock, so a small step back is none of the clock.
        if now_unix + STEP_BACK_SECONDS < self.latest_unix {
            *self = Self::default();
        }
        self.latest_unix = self.latest_unix.max(now_unix);
        let all_forgiven_unix = self.all_forgiven_unix.max(self.latest_unix) + FORGIVEN_EVERY_SECONDS;
        let is_exceeded = all_forgiven_unix - self.latest_unix > FAILURES_FREE * FORGIVEN_EVERY_SECONDS;
        if is_exceeded {
            let (until, _) = self.exceeded.get_or_insert_with(|| (0, Arc::new(Semaphore::new(SLOWED_MAX))));
            *until = now_unix + EXCEEDED_SECONDS;
        } else {
            self.all_forgiven_unix = all_forgiven_unix;
        }
        is_exceeded
    }
}

/// Whose failures are counted.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum Source {
    /// An IPv4 address, or the /64 of an IPv6 address, which one subscriber has.
    Address(Option<IpAddr>),
    /// A User's uid.
    User(u128),
}

impl From<&ClientInfo> for Source {
    fn from(client: &ClientInfo) -> Self {
        Self::Address(network(&client.ip))
    }
}

impl Default for Throttle {
    fn default() -> Self {
        // The default policy may refuse a new source, whose failures would then go uncounted.
        let table = || Cache::builder().max_capacity(SOURCES_MAX).eviction_policy(EvictionPolicy::lru()).build();
        Self { failing: table(), exceeded: table(), paused: Semaphore::new(PAUSED_MAX) }
    }
}

impl Throttle {
    /// Counts a failure. Returns whether this source has too many.
    pub fn failed(&self, source: impl Into<Source>, now_unix: i64) -> bool {
        let source = source.into();
        let failures = self.exceeded.get(&source).unwrap_or_else(|| self.failing.get_with(source, Arc::default));
        let is_exceeded = failures.lock().count(now_unix);
        if is_exceeded {
            self.exceeded.insert(source, failures);
        }
        is_exceeded
    }

    /// The permits of a source that has recently failed too often.
    pub fn exceeded(&self, source: impl Into<Source>, now_unix: i64) -> Option<Arc<Semaphore>> {
        let (until, permits) = self.exceeded.get(&source.into())?.lock().exceeded.clone()?;
        (now_unix..=now_unix + EXCEEDED_SECONDS + 1).contains(&until).then_some(permits)
    }

    /// Delays an attempt that costs work before it can fail, if its address has failed too often. Returns `false` if its
    /// turn doesn't come in time.
    pub async fn slow_down(&self, client: &ClientInfo, now_unix: i64) -> bool {
        let Some(permits) = self.exceeded(client, now_unix) else { return true };
        // In order of arrival, so that a few who keep failing don't shut out the others behind their address.
        let Ok(Ok(_permit)) = tokio::time::timeout(TURN_WITHIN, permits.acquire()).await else { return false };
        tokio::time::sleep(PAUSE).await;
        true
    }

    /// Holds an answer back for a moment.
    pub async fn pause(&self) {
        if let Ok(_permit) = self.paused.try_acquire() {
            tokio::time::sleep(PAUSE).await;
        }
    }

    pub(crate) fn occupancy(&self) -> Occupancy {
        Occupancy::new(
            "failed_login_sources",
            WhenFull::Evict,
            self.failing.entry_count() as usize,
            SOURCES_MAX as usize,
        )
    }
}

/// An IPv4 address, or the /64 of an IPv6 address.
pub fn network(ip: &str) -> Option<IpAddr> {
    match ip.parse().ok()? {
        IpAddr::V6(v6) if v6.to_ipv4_mapped().is_none() => {
            let network = u128::from(v6) & !u128::from(u64::MAX);
            Some(IpAddr::V6(network.into()))
        }
        other => Some(other.to_canonical()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn from(ip: &str) -> ClientInfo {
        ClientInfo { ip: ip.to_owned(), ..ClientInfo::default() }
    }

    #[test]
    fn only_many_failures_of_one_address_are_too_many() {
        let throttle = Throttle::default();
        let many =
            |ip: &str, now| (0..FAILURES_FREE).map(|_| throttle.failed(&from(ip), now)).filter(|many| *many).count();
        assert_eq!(many("192.0.2.1", 1_000), 0);
        assert!(throttle.failed(&from("192.0.2.1"), 1_001));
        assert!(!throttle.failed(&from("192.0.2.2"), 1_001), "another address");
        assert_eq!([(); 2].map(|()| throttle.failed(&from("192.0.2.1"), 1_005)), [false, true], "one is forgiven");
        assert!(!throttle.failed(&from("192.0.2.1"), 1_200), "it is over");
        assert_eq!(many("2001:db8::1", 2_000), 0);
        assert!(throttle.failed(&from("2001:db8::2"), 2_000), "the same network");
        assert!(!throttle.failed(&from("2001:db8:0:1::1"), 2_000), "another one");
    }

    #[test]
    fn a_full_table_keeps_who_is_throttled_and_counts_who_is_new() {
        let throttle = Throttle::default();
        let is_throttled_at_last = |ip: &str| {
            (0..=FAILURES_FREE).any(|_| {
                throttle.failing.run_pending_tasks();
                throttle.failed(&from(ip), 1_000)
            })
        };
        assert!(is_throttled_at_last("192.0.2.1"));
        for uid in 0..SOURCES_MAX + 100 {
            throttle.failed(Source::User(uid.into()), 1_000);
        }
        assert!(is_throttled_at_last("192.0.2.2"));
        assert_eq!(throttle.failing.entry_count(), SOURCES_MAX);
        assert!(throttle.exceeded(&from("192.0.2.1"), 1_000).is_some());
        assert!(throttle.failed(&from("192.0.2.1"), 1_000));
    }

    #[test]
    fn a_clock_that_goes_back_begins_anew() {
        let throttle = Throttle::default();
        (0..FAILURES_FREE).for_each(|_| _ = throttle.failed(&from("192.0.2.1"), 1_000));
        assert!(throttle.failed(&from("192.0.2.1"), 999), "a thread that was overtaken");
        assert!(!throttle.failed(&from("192.0.2.1"), 10));
    }
}
