//! Limits of `mode: SMOOTH`, by `governor`'s cell rate algorithm. Its keyed store has no bound and one quota for all keys,
//! so the state lives in our table of counters, and a limiter is put around it for each request.

use std::{cell::Cell, num::NonZeroU32, time::Duration};

use governor::{
    Quota, RateLimiter,
    clock::Clock,
    middleware::StateInformationMiddleware,
    nanos::Nanos,
    state::{NotKeyed, StateStore},
};
use octelium_plugins::rate_limit::Pace;

use super::{Admission, SpendError, Token};

/// When the admitted requests would all have passed at the steady rate, in nanoseconds.
#[derive(Default)]
pub(super) struct Backlog(Cell<u64>);

impl Backlog {
    pub(super) fn spend(&self, Pace { period, burst }: Pace, now: u64) -> Result<Admission, SpendError> {
        let quota = Quota::with_period(period).ok_or(SpendError::Unavailable)?;
        let quota = quota.allow_burst(NonZeroU32::MIN.saturating_add(burst));
        // A limiter counts from what its clock shows when it is made: zero.
        let limiter = RateLimiter::<_, _, _, StateInformationMiddleware>::new(quota, self, At::default());
        limiter.clock().0.set(now);
        match limiter.check() {
            Ok(state) => {
                let (until, period) = (self.0.get(), Nanos::from(period).as_u64());
                let next = (until - now - 1) % period + 1;
                Ok(Admission {
                    remaining: state.remaining_burst_capacity().into(),
                    reset: Duration::from_nanos(next),
                    token: Token::Smooth { until, period },
                })
            }
            Err(early) => Err(SpendError::Exceeded { retry_after: early.wait_time_from(now.into()) }),
        }
    }

    pub(super) fn refund(&self, period: u64) {
        self.0.set(self.0.get().saturating_sub(period));
    }

    /// Whether anything that was admitted still counts.
    pub(super) fn counts(&self, now: u64) -> bool {
        self.0.get() > now
    }
}

impl StateStore for &Backlog {
    type Key = NotKeyed;

    fn measure_and_replace<T, F, E>(&self, _: &NotKeyed, measure: F) -> Result<T, E>
    where
        F: Fn(Option<Nanos>) -> Result<(T, Nanos), E>,
    {
        let (outcome, next) = measure(Some(self.0.get().into()))?;
        self.0.set(next.as_u64());
        Ok(outcome)
    }
}

/// A clock that shows what it is set to.
#[derive(Default)]
struct At(Cell<u64>);

impl Clock for At {
    type Instant = Nanos;

    fn now(&self) -> Nanos {
        self.0.get().into()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const MILLISECOND: u64 = 1_000_000;

    #[test]
    fn a_burst_passes_at_once_and_comes_back_one_by_one() {
        let (backlog, pace) = (Backlog::default(), Pace { period: Duration::from_millis(100), burst: 2 });
        let at = |milliseconds| backlog.spend(pace, milliseconds * MILLISECOND);
        assert_eq!([(); 3].map(|()| at(1_000).unwrap().remaining), [2, 1, 0]);
        assert_eq!(at(1_030), Err(SpendError::Exceeded { retry_after: Duration::from_millis(70) }));
        assert_eq!(at(1_110).map(|it| (it.remaining, it.reset)), Ok((0, Duration::from_millis(90))));
        assert!(at(1_199).is_err() && backlog.counts(1_399 * MILLISECOND) && !backlog.counts(1_400 * MILLISECOND));
        assert_eq!(at(9_000).unwrap().remaining, 2, "a pause saves no more than the burst");
    }

    proptest! {
        /// The model is the leaky bucket of nginx's `limit_req … nodelay`, with its excess in milliseconds.
        #[test]
        fn it_admits_what_a_leaky_bucket_does(
            period in 1..200_u64, burst in 0..20_u32, gaps in proptest::collection::vec(0..150_u64, 1..300),
        ) {
            let (backlog, pace) = (Backlog::default(), Pace { period: Duration::from_millis(period), burst });
            let (mut now, mut last) = (0, None::<(u64, u64)>);
            for gap in gaps {
                now += gap;
                let excess = last.map_or(0, |(at, excess)| (excess + period).saturating_sub(now - at));
                let is_admitted = excess <= u64::from(burst) * period;
                if is_admitted {
                    last = Some((now, excess));
                }
                prop_assert_eq!(backlog.spend(pace, now * MILLISECOND).is_ok(), is_admitted);
            }
        }
    }
}
