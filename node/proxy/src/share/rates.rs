//! Tells the records of busy callers and Services from the others. A full queue of records drops the former first.

use std::time::{Duration, Instant};

use super::Owner;

/// Accounts that fall into one slot count together.
const SLOTS: usize = 2048;
/// For each of [`Owner::accounts`], what a record costs of [`BURST`] and [`PER_SECOND`].
const COSTS: [u16; 3] = [2, 1, 1];
/// The same for its account within a team.
const INNER_COST: u16 = 4;
const BURST: u16 = 512;
const PER_SECOND: u16 = 32;

/// One worker's leaky buckets.
pub struct Rates {
    levels: Box<[u16; SLOTS]>,
    leaked: Instant,
}

impl Default for Rates {
    fn default() -> Self {
        Self { levels: Box::new([0; SLOTS]), leaked: Instant::now() }
    }
}

impl Rates {
    /// Counts a record. Returns whether it is above its owner's rate.
    #[inline]
    pub fn is_excess(&mut self, owner: Owner) -> bool {
        let slots = owner.accounts().map(|account| account as usize % SLOTS);
        // An excess record isn't counted, or one caller would use up the rate of its Service.
        if slots.iter().any(|slot| self.levels[*slot] >= BURST) {
            return true;
        }
        if let Some(inner) = owner.inner {
            let level = &mut self.levels[inner.get() as usize % SLOTS];
            if *level >= BURST {
                return true;
            }
            *level += INNER_COST;
        }
        for (slot, cost) in slots.into_iter().zip(COSTS) {
            self.levels[slot] += cost;
        }
        false
    }

    /// To be called at least once a second.
    pub fn leak(&mut self, now: Instant) {
        if now >= self.leaked + Duration::from_secs(1) {
            self.leaked = now;
            self.levels.iter_mut().for_each(|level| *level = level.saturating_sub(PER_SECOND));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_busy_caller_leaves_others_their_rate() {
        let mut rates = Rates::default();
        let usual = |rates: &mut Rates, caller: u64, service: u64| {
            let owner = Owner::new(caller, service << 32 | service << 1);
            (0..1000).filter(|_| !rates.is_excess(owner)).count()
        };
        assert_eq!([1, 2, 3].map(|caller| usual(&mut rates, caller, 16)), [256, 256, 0]);
        assert_eq!(usual(&mut rates, 1, 64), 256);
        rates.leak(rates.leaked + Duration::from_secs(1));
        assert_eq!(usual(&mut rates, 1, 64), 16);
    }
}
