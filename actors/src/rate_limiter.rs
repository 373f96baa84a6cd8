//! Strict rate limits: in every span of one window, over all nodes, at most `limit` requests are admitted.
//!
//! Requests spend tokens of leases that this node holds, without a lock and without a wait; the log grants the leases. The
//! request path uses a [`Limiter`]; the actor beside it ([`actor`]) requests leases from the log. The promise and its proof are
//! in `docs/src/developing.md`.

pub mod actor;
pub mod counter;
pub mod counters;
pub mod leases;
pub mod local;
mod outage;
pub mod parts;
mod shares;
mod smooth;

use std::{
    cell::RefCell,
    hash::{BuildHasher, Hash, Hasher, RandomState},
    sync::{Arc, LazyLock, atomic::Ordering::Relaxed},
    time::Duration,
};

use aws_lc_rs::digest;
use counter::LocalCounter;
use counters::{Bounds, LocalCounters, WaitOutcome};
use hashbrown::DefaultHashBuilder;
use octelium_consensus::{boot_time_ns, state::grants::CounterDigest};
use octelium_http::buffer_pool;

pub use octelium_plugins::{
    rate_limit::{KeyLimit, Token},
    shadow::{SUFFIX as SHADOW_SUFFIX, counter_name},
};
pub use shares::Owner;
pub(crate) use shares::Shares;

/// The longest wait of a request whose limit isn't known to be reached, while the cluster answers. Most of these are the first of their key.
const ANSWER_WITHIN: Duration = Duration::from_secs(5);
/// How often such a request checks whether the cluster still answers.
const LOOK_EVERY: Duration = Duration::from_millis(250);
/// How long a request waits for the log before it uses this node's part.
const PART_AFTER: Duration = Duration::from_millis(500);
/// How many ids of counters a thread remembers.
const RECENT_IDS: usize = 4096;
/// Those of longer texts aren't remembered.
const RECENT_TEXT_BYTES_MAX: usize = 256;

/// An id, with the text that it is the digest of.
#[derive(Clone, Default)]
struct RecentId {
    text: Box<[u8]>,
    id: CounterId,
}

thread_local! {
    /// Each is at a place that the hash of its text selects.
    static RECENT: RefCell<Box<[RecentId]>> = RefCell::new(vec![RecentId::default(); RECENT_IDS].into());
}

/// The id of a counter: a digest, so that keys of any length take the same memory.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CounterId(CounterDigest);

impl CounterId {
    /// The counter of one key of one plugin of one Service. Another window is another counter.
    pub fn new(service_uid: &str, plugin: &str, key: &str, window: Duration) -> Self {
        static HASHER: LazyLock<DefaultHashBuilder> = LazyLock::new(DefaultHashBuilder::default);
        let text = Self::text(service_uid, plugin, key, window);

        let id = RECENT.with_borrow_mut(|recent| {
            if text.len() > RECENT_TEXT_BYTES_MAX {
                return Self::by_sha256(&text);
            }
            let known = &mut recent[HASHER.hash_one(&text) as usize % RECENT_IDS];
            if *known.text != *text {
                *known = RecentId { text: text[..].into(), id: Self::by_sha256(&text) };
            }
            known.id
        });
        buffer_pool::give(text);
        id
    }

    fn text(service_uid: &str, plugin: &str, key: &str, window: Duration) -> Vec<u8> {
        let mut text = buffer_pool::take();
        // Each part with its length, so that different parts never make the same text.
        for part in [service_uid.as_bytes(), plugin.as_bytes(), key.as_bytes(), &window.as_nanos().to_be_bytes()] {
            text.extend_from_slice(&(part.len() as u64).to_be_bytes());
            text.extend_from_slice(part);
        }
        text
    }

    fn by_sha256(text: &[u8]) -> Self {
        let mut id = [0; 16];
        id.copy_from_slice(&digest::digest(&digest::SHA256, text).as_ref()[..16]);
        Self(id)
    }

    /// The same for a counter that never leaves this process. A hash with a secret key is cheaper than SHA-256.
    pub fn local(service_uid: &str, plugin: &str, key: &str, window: Duration) -> Self {
        static KEYS: LazyLock<RandomState> = LazyLock::new(RandomState::new);
        let mut hasher = KEYS.build_hasher();
        (service_uid, plugin, key, window).hash(&mut hasher);
        let high = hasher.finish();
        hasher.write_u8(1);
        Self((u128::from(high) << 64 | u128::from(hasher.finish())).to_be_bytes())
    }

    /// The counter with this name in the log.
    pub fn from_digest(digest: CounterDigest) -> Self {
        Self(digest)
    }

    /// Its name in the log.
    pub fn digest(&self) -> CounterDigest {
        self.0
    }
}

/// What a counter counts, for display: its id doesn't tell.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CounterName {
    /// The uid of the Service. It is empty for a key's own limit.
    pub service_uid: Arc<str>,
    /// The plugin.
    pub plugin: Arc<str>,
    /// The key, cut off if it is long.
    pub key: Box<str>,
    /// Whose share of the counters it takes.
    pub owner: Owner,
}

impl CounterName {
    /// Bytes of a key that are kept.
    pub const KEY_BYTES_MAX: usize = 120;

    /// The name of a counter.
    pub fn new(service_uid: &Arc<str>, plugin: &Arc<str>, key: &str) -> Self {
        let end = key.floor_char_boundary(Self::KEY_BYTES_MAX);
        Self {
            service_uid: service_uid.clone(),
            plugin: plugin.clone(),
            key: key[..end].into(),
            owner: Owner::default(),
        }
    }
}

/// The limit that a counter is held to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rule {
    /// Admissions in each window.
    pub limit: u64,
    /// The length of a window.
    pub window: Duration,
    /// The version of the limit; the highest counts. (The log index of the Service will do.)
    pub revision: u64,
}

/// A request was admitted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Admission {
    /// How many more would be admitted now, as far as this node knows.
    pub remaining: u64,
    /// When more will be admitted: if nothing remains, when the next capacity comes back; otherwise after a window.
    pub reset: Duration,
    /// What a refund gives back.
    pub token: Token,
}

fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

/// Why a request was not admitted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SpendError {
    /// The limit is reached.
    Exceeded {
        /// A new try may succeed after this time.
        retry_after: Duration,
    },
    /// It isn't known whether the limit is reached: the log gave no answer in time, or too many requests wait.
    Unavailable,
}

/// Spends the node's tokens, for the request path. Clones share the tokens.
#[derive(Clone)]
pub struct Limiter {
    counters: Arc<LocalCounters>,
}

impl Default for Limiter {
    fn default() -> Self {
        Self::new(Bounds::default())
    }
}

impl Limiter {
    /// A limiter without tokens; they come once an actor requests leases for it.
    pub fn new(bounds: Bounds) -> Self {
        Self { counters: Arc::new(LocalCounters::new(bounds)) }
    }

    /// The counters, for the actor.
    pub fn counters(&self) -> &Arc<LocalCounters> {
        &self.counters
    }

    /// Takes one token of those that this node holds: no lock, no wait. `None`: it holds none now.
    pub fn try_spend(&self, id: CounterId, rule: Rule) -> Option<Admission> {
        if rule.limit == 0 {
            return None;
        }
        self.counters.take_known(id, rule, &boot_time_ns)
    }

    /// For `onUnavailable: LOCAL`, before a token is taken: leaves room for the requests of this node's part that the log doesn't count.
    ///
    /// # Errors
    /// If the limit is reached with those.
    #[inline]
    pub fn check_part(&self, id: CounterId, rule: Rule) -> Result<(), SpendError> {
        let counters = &self.counters;
        if !counters.parts.is_active() || counters.is_cut_off() {
            return Ok(());
        }
        let now = boot_time_ns();
        let unspent = counters.get(&id).map_or(0, |counter| counter.left(now));
        counters.parts.check(id, rule, unspent, now)
    }

    /// For `onUnavailable: LOCAL`, after [`SpendError::Unavailable`].
    ///
    /// # Errors
    /// As [`parts::Parts::spend`].
    pub fn spend_part(&self, id: CounterId, rule: Rule, owner: Owner) -> Result<Admission, SpendError> {
        self.counters.parts.spend(id, rule, owner, boot_time_ns())
    }

    /// Gives back the token of a request that was refused after all. Those of [`local::LocalLimits`] are ignored.
    pub fn refund(&self, id: CounterId, token: Token) {
        match token {
            Token::Leased { lease, given_at, reported } => {
                if !self.counters.put_back(id, lease, reported) {
                    self.counters.refund(id, lease, given_at);
                }
            }
            Token::Part { at } => self.counters.parts.refund(id, at),
            Token::Local { .. } | Token::Smooth { .. } => {}
        }
    }

    /// As [`Self::try_spend`], but waits for a token if there may be one, for `wait` at most. If the limit isn't known to be reached, it
    /// waits until the cluster has answered, for five seconds at most. Waiting requests are served in turn.
    ///
    /// # Errors
    /// Why the request is refused.
    pub async fn spend(
        &self,
        id: CounterId,
        rule: Rule,
        wait: Duration,
        name: impl FnOnce() -> CounterName,
    ) -> Result<Admission, SpendError> {
        match self.attempt(id, rule, name)? {
            Attempt::Admitted(admission) => Ok(admission),
            Attempt::Waits(waiter) => waiter.finish(wait).await,
        }
    }

    /// The first part of [`Self::spend`]: takes a token if there is one, else joins those who wait. A simulation, which has no time to
    /// wait in, goes on with [`Waiter::retry`] and [`Waiter::time_out`], as `spend` does.
    ///
    /// # Errors
    /// Why the request is refused without a wait.
    pub fn attempt(
        &self,
        id: CounterId,
        rule: Rule,
        name: impl FnOnce() -> CounterName,
    ) -> Result<Attempt, SpendError> {
        let counters = &self.counters;
        if rule.limit == 0 {
            return Err(SpendError::Exceeded { retry_after: rule.window });
        }
        if let Some(result) = counters.with_known(id, |counter| self.attempt_at(counter, rule)) {
            return result;
        }
        let name = || Some(Box::new(name()));
        let counter = counters.counter(id, rule, &boot_time_ns, name).ok_or(SpendError::Unavailable)?;
        self.attempt_at(&counter, rule)
    }

    fn attempt_at(&self, counter: &Arc<LocalCounter>, rule: Rule) -> Result<Attempt, SpendError> {
        let counters = &self.counters;
        if let Some(admission) = counters.take(counter, rule, &boot_time_ns, false) {
            return Ok(Attempt::Admitted(admission));
        }
        let since = boot_time_ns();
        if let Some(exceeded) = counters.exceeded(counter, rule, since) {
            return Err(exceeded);
        }
        if counters.is_cut_off() || !counters.begin_wait(counter) {
            counters.metrics().wait_ended(WaitOutcome::Unavailable, boot_time_ns().saturating_sub(since));
            return Err(SpendError::Unavailable);
        }
        Ok(Attempt::Waits(Waiter { counters: Arc::clone(counters), counter: counter.clone(), rule, since }))
    }
}

/// What comes of a request at once, if it isn't refused.
pub enum Attempt {
    /// There was a token.
    Admitted(Admission),
    /// There was none, and there may be one soon.
    Waits(Waiter),
}

/// A request that waits for a token, as long as this lives.
pub struct Waiter {
    counters: Arc<LocalCounters>,
    counter: Arc<LocalCounter>,
    rule: Rule,
    /// When it began to wait, by [`boot_time_ns`].
    since: u64,
}

impl Waiter {
    /// Takes a token, or learns that there is none to wait for. `None`: it waits on, and the holder of leases knows.
    pub fn retry(&self) -> Option<Result<Admission, SpendError>> {
        if let Some(admission) = self.counters.take(&self.counter, self.rule, &boot_time_ns, true) {
            return Some(Ok(admission));
        }
        if let Some(exceeded) = self.counters.exceeded(&self.counter, self.rule, boot_time_ns()) {
            return Some(Err(exceeded));
        }
        self.counters.want(&self.counter);
        None
    }

    /// Why the request is refused once it has waited for as long as it may.
    pub fn time_out(&self) -> SpendError {
        self.counters.timed_out(&self.counter, self.since, boot_time_ns())
    }

    /// The second part of [`Limiter::spend`].
    ///
    /// # Errors
    /// Why the request is refused.
    pub async fn finish(self, wait: Duration) -> Result<Admission, SpendError> {
        let result = self.wait(tokio::time::Instant::now() + wait).await;
        self.end(result)
    }

    /// As [`Self::finish`] for `onUnavailable: LOCAL`. While the log is late, only those wait that don't fit into this node's part.
    ///
    /// # Errors
    /// Why the request is refused.
    pub async fn finish_or_use_part(self, wait: Duration) -> Result<Admission, SpendError> {
        let (counters, deadline) = (&self.counters, tokio::time::Instant::now() + wait);
        if !counters.is_late.load(Relaxed) {
            match tokio::time::timeout(PART_AFTER, self.wait(deadline)).await {
                Ok(result) if result != Err(SpendError::Unavailable) => return self.end(result),
                _ => counters.is_late.store(self.time_out() == SpendError::Unavailable, Relaxed),
            }
        }
        if counters.is_late.load(Relaxed)
            && let Ok(admission) =
                counters.parts.spend(self.counter.id, self.rule, self.counter.owner(), boot_time_ns())
        {
            return self.end(Ok(admission));
        }
        self.end(self.wait(deadline).await)
    }

    fn end(&self, result: Result<Admission, SpendError>) -> Result<Admission, SpendError> {
        let outcome = match result {
            Ok(_) => WaitOutcome::Admitted,
            Err(SpendError::Exceeded { .. }) => WaitOutcome::Exceeded,
            Err(SpendError::Unavailable) => WaitOutcome::Unavailable,
        };
        self.counters.metrics().wait_ended(outcome, boot_time_ns().saturating_sub(self.since));
        result
    }

    async fn wait(&self, mut deadline: tokio::time::Instant) -> Result<Admission, SpendError> {
        let last = tokio::time::Instant::now() + ANSWER_WITHIN;
        let notifier = self.counters.notifier(&self.counter);
        loop {
            let mut notified = std::pin::pin!(notifier.notified());
            // From here on no wake-up is missed.
            notified.as_mut().enable();
            if let Some(result) = self.retry() {
                return result;
            }
            if tokio::time::timeout_at(deadline, notified).await.is_err() {
                if deadline < last && self.counters.may_have_more(&self.counter) {
                    deadline = (deadline + LOOK_EVERY).min(last);
                    continue;
                }
                return Err(self.time_out());
            }
        }
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        self.counters.end_wait(&self.counter);
        self.counters.return_surplus(&self.counter);
    }
}
