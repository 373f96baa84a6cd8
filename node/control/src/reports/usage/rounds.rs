//! Lets own views share their flushes. Each flush makes every node write to the log, so their number must not grow with that of
//! the people who ask.

use std::{
    sync::atomic::{AtomicU64, Ordering::SeqCst},
    time::Duration,
};

use tokio::{
    sync::Mutex,
    time::{Instant, sleep_until},
};

/// After a burst, a node begins ten rounds a second.
const ROUND_EVERY: Duration = Duration::from_millis(100);
const BURST: u32 = 50;

#[derive(Default)]
pub struct Rounds {
    /// The number of the last round that has begun.
    begun: AtomicU64,
    last: Mutex<Round>,
}

#[derive(Default)]
struct Round {
    /// That of the last one that has ended, which the warnings belong to.
    number: u64,
    warnings: Vec<String>,
    /// When the whole burst is back.
    whole_at: Option<Instant>,
}

impl Rounds {
    /// Returns the warnings of a round that begins after this call does. It runs `flush` unless another caller's does that.
    pub async fn join(&self, flush: impl Future<Output = Vec<String>>) -> Vec<String> {
        let begun = self.begun.load(SeqCst);
        let mut last = self.last.lock().await;
        if last.number > begun {
            return last.warnings.clone();
        }

        let now = Instant::now();
        let whole_at = last.whole_at.unwrap_or(now).max(now) + ROUND_EVERY;
        if whole_at > now + ROUND_EVERY * BURST {
            // The burst is spent. Those who arrive during this wait share the round.
            sleep_until(whole_at - ROUND_EVERY * BURST).await;
        }
        last.whole_at = Some(whole_at);

        let number = self.begun.fetch_add(1, SeqCst) + 1;
        last.warnings = flush.await;
        last.number = number;
        last.warnings.clone()
    }
}

#[cfg(test)]
mod tests {
    use futures_util::{FutureExt, future::join_all};
    use tokio::task::yield_now;

    use super::*;

    async fn flush(name: usize) -> Vec<String> {
        yield_now().await;
        vec![name.to_string()]
    }

    #[tokio::test]
    async fn those_who_arrive_during_a_round_share_the_next() {
        let rounds = Rounds::default();
        let answers = join_all((0..5).map(|caller| rounds.join(flush(caller)))).await;
        assert_eq!(answers.concat(), ["0", "1", "1", "1", "1"]);

        // A caller that leaves in its round has flushed for nobody.
        assert!(rounds.join(flush(5)).now_or_never().is_none());
        assert_eq!(rounds.join(flush(6)).await, ["6"]);
    }

    #[tokio::test]
    async fn rounds_beyond_the_burst_wait() {
        let rounds = Rounds::default();
        let began = Instant::now();
        for caller in 0..=BURST {
            rounds.join(flush(caller as usize)).await;
        }
        assert!(began.elapsed() >= ROUND_EVERY);
    }
}
