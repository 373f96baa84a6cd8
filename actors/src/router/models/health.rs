//! What a node learns from its requests to models. Workers share it without a lock; an update that is lost in a race only
//! delays an average.

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use arc_swap::{ArcSwap, ArcSwapOption};
use octelium_consensus::boot_time_ns;
use octelium_llm::Cause;

use super::{
    cooling::{COOLING_MAX, Cooling},
    streak::Streak,
};

/// Behind a wildcard, so many models of a target can cool at once.
const MODELS_MAX: usize = 256;
/// So many names outside the catalog are labels of a target's metrics, and so many of them can come from one caller.
const LABELS_MAX: usize = 256;
const LABELS_OF_CALLER_MAX: usize = 64;

/// How a target is doing.
#[derive(Default)]
pub struct Health {
    /// Requests that were sent to it.
    pub attempts: AtomicU64,
    /// Those that failed through its fault.
    pub failures: AtomicU64,
    /// The cause of the last of them.
    pub last_failure: ArcSwapOption<Cause>,
    /// The provider's own list of models.
    pub list: ArcSwapOption<List>,
    /// When that was last asked for. Whoever asks holds the lock, so that others wait for the same answer.
    pub list_asked: tokio::sync::Mutex<Option<std::time::Instant>>,
    /// The names of models outside the catalog that have series of metrics, each with the caller who first used it.
    labels: ArcSwap<HashMap<Arc<str>, u64>>,
    first_content_micros: AtomicU64,
    measured_micros: AtomicU64,
    whole: Cooling,
    streak: Streak,
    /// The models that have failed behind a wildcard.
    models: ArcSwap<HashMap<Arc<str>, Arc<Cooling>>>,
}

/// Which other requests would fail as one has.
#[derive(Debug, PartialEq, Eq)]
pub struct Outage {
    /// Only those for this model.
    pub model: Option<Arc<str>>,
    /// Only those of this caller, until another's fail too.
    pub caller: Option<u64>,
    /// The pause that the provider asks for.
    pub asked: Option<Duration>,
}

/// The models that a provider has.
pub struct List {
    /// Their names, each with its entry in the provider's format.
    pub models: Vec<(String, serde_json::Value)>,
    /// When it must be fetched again.
    pub expires: std::time::Instant,
}

impl Health {
    /// For how long it is still left out, for some model and caller.
    pub fn cooling(&self) -> Option<Duration> {
        self.models.load().values().filter_map(|cooling| cooling.left()).chain(self.whole.left()).max()
    }

    /// Whether it is left out for this model and caller.
    pub fn is_cooling(&self, model: &str, caller: u64) -> bool {
        self.whole.holds_for(caller) || self.models.load().get(model).is_some_and(|cooling| cooling.holds_for(caller))
    }

    /// Whether it fails so persistently that people are told.
    pub fn is_failing(&self) -> bool {
        self.streak.is_failing(boot_time_ns())
    }

    /// The moving average of the time to its first content, in which a failure counts as slow. It orders targets.
    pub fn first_content(&self) -> Duration {
        Duration::from_micros(self.first_content_micros.load(Relaxed))
    }

    /// The same without failures, for people; zero before there was any content.
    pub fn measured_first_content(&self) -> Duration {
        Duration::from_micros(self.measured_micros.load(Relaxed))
    }

    /// Whether metrics may have this name, which no table has. A lenient server answers any name that a caller invents.
    pub fn admits_label(&self, model: &Arc<str>, caller: u64) -> bool {
        let labels = self.labels.load();
        if labels.contains_key(model) {
            return true;
        }
        let own = labels.values().filter(|first| **first == caller);
        if labels.len() >= LABELS_MAX || own.count() >= LABELS_OF_CALLER_MAX {
            return false;
        }

        let mut next = HashMap::clone(&labels);
        next.insert(model.clone(), caller);
        self.labels.store(Arc::new(next));
        true
    }

    /// A request is sent.
    pub fn attempted(&self, model: &str) {
        self.attempts.fetch_add(1, Relaxed);
        self.update(model, Cooling::attempted);
    }

    /// Its content began after `took`.
    pub fn succeeded(&self, model: &str, took: Duration) {
        self.measure(took);
        average(&self.measured_micros, took.as_micros() as u64);
        self.streak.succeeded();
        self.update(model, Cooling::succeeded);
    }

    /// Counts a failure that doesn't cool it.
    pub fn count_failure(&self, cause: Cause) {
        self.failures.fetch_add(1, Relaxed);
        self.last_failure.store(Some(Arc::new(cause)));
    }

    /// It failed after `took`.
    pub fn failed(&self, cause: Cause, took: Duration, Outage { model, caller, asked }: Outage) {
        self.count_failure(cause);
        // Behind a wildcard, a caller can choose a model that the account lacks.
        let is_of_account =
            model.is_none() && matches!(cause, Cause::Credential | Cause::RateLimited | Cause::NotFound);
        self.streak.failed(caller.filter(|_| !is_of_account && cause != Cause::Overloaded), boot_time_ns());
        let Some(model) = model else {
            self.whole.failed(caller, asked);
            if self.whole.affects_everybody() {
                // A quick failure must not make it the fastest.
                self.measure(took.max(2 * self.first_content()).min(COOLING_MAX));
            }
            return;
        };
        let models = self.models.load();
        if let Some(cooling) = models.get(&model) {
            return cooling.failed(caller, asked);
        }
        let mut next = HashMap::clone(&models);
        let idlest = models.iter().min_by_key(|(_, cooling)| (cooling.left(), cooling.recent_since.load(Relaxed)));
        if let Some((name, _)) = idlest.filter(|_| models.len() == MODELS_MAX) {
            next.remove(name);
        }
        next.entry(model).or_default().failed(caller, asked);
        self.models.store(Arc::new(next));
    }

    fn update(&self, model: &str, change: impl Fn(&Cooling)) {
        change(&self.whole);
        if let Some(cooling) = self.models.load().get(model) {
            change(cooling);
        }
    }

    fn measure(&self, took: Duration) {
        average(&self.first_content_micros, took.as_micros() as u64);
    }
}

/// Moves an average a quarter of the way to `value`. It is 0 only before the first.
fn average(average: &AtomicU64, value: u64) {
    let next = match average.load(Relaxed) {
        0 => value,
        known => (3 * known + value) / 4,
    };
    average.store(next.max(1), Relaxed);
}

/// What the requests to one model have needed.
#[derive(Default)]
pub struct Averages {
    output: AtomicU64,
    /// The 95th percentile of used to estimated input, in thousandths; 0 before the first.
    factor: AtomicU64,
}

impl Averages {
    /// The usual tokens of output.
    pub fn output(&self) -> u64 {
        Some(self.output.load(Relaxed)).filter(|output| *output > 0).unwrap_or(256)
    }

    /// The tokens of input that 19 of 20 requests with this estimate stay below.
    pub fn input(&self, estimate: u64) -> u64 {
        (estimate * self.factor()).div_ceil(1000)
    }

    fn factor(&self) -> u64 {
        Some(self.factor.load(Relaxed)).filter(|factor| *factor > 0).unwrap_or(1000)
    }

    /// Learns from the usage of a request.
    pub fn add(&self, estimate: u64, input: u64, output: u64) {
        average(&self.output, output);
        // Steps up are 19 times as long as steps down, so the value settles where one request in 20 is above it.
        let (factor, seen) = (self.factor(), input * 1000 / estimate.max(1));
        let next = if seen > factor { seen.min(factor + factor * 19 / 200) } else { seen.max(factor - factor / 200) };
        self.factor.store(next.clamp(500, 6000), Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_makes_a_target_slow_but_is_no_measured_time() {
        let health = Health::default();
        let took = Duration::from_millis(7);
        for _ in 0..10 {
            health.failed(Cause::Overloaded, took, Outage { model: None, caller: None, asked: None });
        }
        assert!(health.first_content() >= took && health.measured_first_content().is_zero());

        health.succeeded("m", took);
        assert_eq!(health.measured_first_content(), took);
    }
}
