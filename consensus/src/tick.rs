//! Lets periodic tasks wake together. For an idle node, waking a thread costs more than what the task then does.

use std::{sync::LazyLock, time::Duration};

use tokio::time::{Instant, Sleep};

const PERIOD: Duration = Duration::from_millis(250);

/// Sleeps for [`aligned`]`(pause)`.
pub fn sleep(pause: Duration) -> Sleep {
    tokio::time::sleep(aligned(pause))
}

/// Shortens a pause that begins now by less than 250 ms, so that it ends on a tick of this process. Shorter pauses stay.
///
/// Simulations can't use this, since the ticks don't depend on their seed.
pub fn aligned(pause: Duration) -> Duration {
    static FIRST: LazyLock<Instant> = LazyLock::new(Instant::now);
    aligned_at(FIRST.elapsed(), pause)
}

fn aligned_at(since_first: Duration, pause: Duration) -> Duration {
    if pause < PERIOD {
        return pause;
    }
    pause - Duration::from_nanos_u128((since_first + pause).as_nanos() % PERIOD.as_nanos())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_ends_on_its_last_tick() {
        for (now, pause, expected) in [(0, 250, 250), (1, 250, 249), (249, 250, 1), (610, 1000, 890), (240, 20, 20)] {
            assert_eq!(aligned_at(Duration::from_millis(now), Duration::from_millis(pause)).as_millis(), expected);
        }
    }
}
