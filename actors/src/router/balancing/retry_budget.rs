//! Limits the retries of a configuration on one node, so that they can't multiply the load of an upstream that is failing.
//!
//! Callers are hashed into a few accounts, and each account earns retries with its own requests. Beyond that, all share a small
//! steady allowance. Times are milliseconds.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

const ACCOUNTS: usize = 16;
/// Savings halve in this time, so that a long calm doesn't pay for a storm.
const HALF_LIFE_MS: u64 = 5000;
/// The allowance is one retry in this time.
const ALLOWANCE_EVERY_MS: u64 = 100;
/// So much of it can be saved. An account that has drawn on it within the last second gets only the first half.
const ALLOWANCE_SAVED_MS: u64 = 2000;

/// See the module.
#[derive(Default)]
pub struct RetryBudget {
    accounts: [Account; ACCOUNTS],
    /// Up to when the allowance is spent.
    spent_until: AtomicU64,
}

#[derive(Default)]
struct Account {
    /// In hundredths of a retry.
    savings: AtomicU64,
    /// The number of the half-life in which they were last reduced.
    period: AtomicU64,
    drawn_at: AtomicU64,
}

impl RetryBudget {
    /// A caller's request earns `percent` hundredths of a retry.
    pub fn earn(&self, caller: u64, percent: u32, now: u64) {
        self.account(caller, now).savings.fetch_add(percent.into(), Relaxed);
    }

    /// Takes a retry, if there is one.
    pub fn spend(&self, caller: u64, now: u64) -> bool {
        let account = self.account(caller, now);
        if account.savings.try_update(Relaxed, Relaxed, |savings| savings.checked_sub(100)).is_ok() {
            return true;
        }
        let has_drawn = now < account.drawn_at.load(Relaxed) + 1000;
        let limit = now + if has_drawn { ALLOWANCE_SAVED_MS / 2 } else { ALLOWANCE_SAVED_MS };
        let draw = |until: u64| Some(until.max(now) + ALLOWANCE_EVERY_MS).filter(|until| *until <= limit);
        let is_granted = self.spent_until.try_update(Relaxed, Relaxed, draw).is_ok();
        if is_granted {
            account.drawn_at.store(now, Relaxed);
        }
        is_granted
    }

    fn account(&self, caller: u64, now: u64) -> &Account {
        let (account, period) = (&self.accounts[caller as usize % ACCOUNTS], now / HALF_LIFE_MS);
        if account.period.load(Relaxed) < period {
            let halvings = period.saturating_sub(account.period.fetch_max(period, Relaxed)).min(63);
            account.savings.try_update(Relaxed, Relaxed, |savings| Some(savings >> halvings)).ok();
        }
        account
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_caller_spends_what_it_earns_and_leaves_others_some_of_the_allowance() {
        let (budget, now) = (RetryBudget::default(), 1_000_000);
        let granted = |caller, now| (0..1000).filter(|_| budget.spend(caller, now)).count();
        for caller in [1, 2, 3] {
            (0..500).for_each(|_| budget.earn(caller, 20, now));
        }
        assert_eq!([granted(1, now), granted(2, now), granted(4, now)], [100 + 10, 100 + 1, 1]);
        assert_eq!(granted(1, now + 2000), 10);
        assert_eq!(granted(3, now + 2 * HALF_LIFE_MS), 25 + 10);
    }
}
