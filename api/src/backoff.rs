//! Pauses between attempts, for everything but the request path.

use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBackoff, ExponentialBuilder};

/// Pauses that double, up to a limit.
#[derive(Debug)]
pub struct Backoff {
    builder: ExponentialBuilder,
    pauses: ExponentialBackoff,
}

impl Backoff {
    /// Pauses from `first` to `longest`.
    pub fn new(first: Duration, longest: Duration) -> Self {
        Self::of(ExponentialBuilder::new().with_min_delay(first).with_max_delay(longest))
    }

    /// The same, each shortened by up to a half at random, so that those who failed together don't come back together.
    pub fn jittered(first: Duration, longest: Duration) -> Self {
        // backon adds up to the whole pause.
        Self::of(ExponentialBuilder::new().with_min_delay(first / 2).with_max_delay(longest / 2).with_jitter())
    }

    fn of(builder: ExponentialBuilder) -> Self {
        let builder = builder.without_max_times();
        Self { builder, pauses: builder.build() }
    }

    /// The next pause.
    pub fn pause(&mut self) -> Duration {
        self.pauses.next().expect("the attempts have no limit")
    }

    /// Begins again with the first pause.
    pub fn reset(&mut self) {
        self.pauses = self.builder.build();
    }
}

/// From half a second to 16 seconds.
impl Default for Backoff {
    fn default() -> Self {
        Self::new(Duration::from_millis(500), Duration::from_secs(16))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_the_limit_and_jitter_only_shortens_them() {
        let (first, longest) = (Duration::from_secs(1), Duration::from_secs(6));
        let (mut plain, mut jittered) = (Backoff::new(first, longest), Backoff::jittered(first, longest));
        for expected in [1, 2, 4, 6, 6].map(Duration::from_secs) {
            assert_eq!(plain.pause(), expected);
            assert!((expected / 2..=expected).contains(&jittered.pause()));
        }
        plain.reset();
        assert_eq!(plain.pause(), first);
    }
}
