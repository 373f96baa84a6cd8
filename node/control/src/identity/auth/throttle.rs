//! Counts failed log-ins by address, and delays the answers to further failures. A valid token or secret is never
//! delayed, however often others at the same address have failed.

use std::{
    collections::HashMap,
    net::IpAddr,
    num::NonZeroU32,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use governor::{
    Quota, RateLimiter, clock::Clock, middleware::NoOpMiddleware, nanos::Nanos, state::keyed::HashMapStateStore,
};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use crate::ClientInfo;

/// This many failures at once are answered without delay.
const FAILURES_FREE: NonZeroU32 = NonZeroU32::new(30).expect("it isn't 0");
/// One more is free after this time.
const FORGIVEN_EVERY: Duration = Duration::from_secs(4);
/// A clock that goes back further than this begins the count anew.
const STEP_BACK_SECONDS: u64 = 120;
/// The most addresses that are counted.
const ADDRESSES_MAX: usize = 16_384;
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
    failures: Mutex<Failures>,
    paused: Semaphore,
    /// Who has failed too often: until when, and the permits for their attempts.
    exceeded: Mutex<HashMap<Source, (i64, Arc<Semaphore>)>>,
}

type Failures = RateLimiter<Source, HashMapStateStore<Source>, Seconds, NoOpMiddleware<Nanos>>;

/// The control plane's time, as last told.
#[derive(Default)]
struct Seconds(AtomicU64);

impl Clock for Seconds {
    type Instant = Nanos;

    fn now(&self) -> Nanos {
        self.0.load(Relaxed).saturating_mul(1_000_000_000).into()
    }
}

fn no_failures() -> Failures {
    let quota = Quota::with_period(FORGIVEN_EVERY).expect("it isn't 0").allow_burst(FAILURES_FREE);
    RateLimiter::hashmap_with_clock(quota, Seconds::default())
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
        Self { failures: Mutex::new(no_failures()), paused: Semaphore::new(PAUSED_MAX), exceeded: Mutex::default() }
    }
}

impl Throttle {
    /// Counts a failure. Returns whether this source has too many.
    pub fn failed(&self, source: impl Into<Source>, now_unix: i64) -> bool {
        let source = source.into();
        let is_exceeded = self.count(source, now_unix);
        if is_exceeded {
            let mut exceeded = self.exceeded.lock();
            if exceeded.len() >= ADDRESSES_MAX {
                exceeded.clear();
            }
            let new = || (0, Arc::new(Semaphore::new(SLOWED_MAX)));
            exceeded.entry(source).or_insert_with(new).0 = now_unix + EXCEEDED_SECONDS;
        }
        is_exceeded
    }

    /// The permits of a source that has recently failed too often.
    pub fn exceeded(&self, source: impl Into<Source>, now_unix: i64) -> Option<Arc<Semaphore>> {
        let exceeded = self.exceeded.lock();
        let (until, permits) = exceeded.get(&source.into())?;
        (now_unix..=now_unix + EXCEEDED_SECONDS + 1).contains(until).then(|| permits.clone())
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

    fn count(&self, source: Source, now_unix: i64) -> bool {
        // The bound keeps the limiter's sums within 64 bits, whatever the clock says.
        let now = now_unix.clamp(0, u32::MAX.into()).cast_unsigned();
        let mut failures = self.failures.lock();
        let is_full = failures.len() >= ADDRESSES_MAX;
        if is_full {
            failures.retain_recent();
        }
        // Threads read the time before they get the lock, so a small step back is none of the clock.
        let is_set_back = now + STEP_BACK_SECONDS < failures.clock().0.load(Relaxed);
        // If too little was freed, the next sweep would follow at once.
        if is_set_back || is_full && failures.len() > ADDRESSES_MAX / 2 {
            *failures = no_failures();
        }
        failures.clock().0.fetch_max(now, Relaxed);
        failures.check_key(&source).is_err()
    }

    /// Holds an answer back for a moment.
    pub async fn pause(&self) {
        if let Ok(_permit) = self.paused.try_acquire() {
            tokio::time::sleep(PAUSE).await;
        }
    }
}

fn network(ip: &str) -> Option<IpAddr> {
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
        let many = |ip: &str, now| {
            (0..FAILURES_FREE.get()).map(|_| throttle.failed(&from(ip), now)).filter(|many| *many).count()
        };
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
    fn addresses_are_bounded() {
        let throttle = Throttle::default();
        for n in 0..3 * ADDRESSES_MAX {
            throttle.failed(&from(&std::net::Ipv4Addr::from(u32::try_from(n).unwrap()).to_string()), 1_000);
        }
        assert!(throttle.failures.lock().len() <= ADDRESSES_MAX);
    }

    #[test]
    fn a_clock_that_goes_back_begins_anew() {
        let throttle = Throttle::default();
        (0..FAILURES_FREE.get()).for_each(|_| _ = throttle.failed(&from("192.0.2.1"), 1_000));
        assert!(throttle.failed(&from("192.0.2.1"), 999), "a thread that was overtaken");
        assert!(!throttle.failed(&from("192.0.2.1"), 10));
    }
}
