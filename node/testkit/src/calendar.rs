//! Keeps tests away from the moments at which budgets and usage begin anew.

use std::{cell::Cell, time::Duration};

use tokio::time::sleep;

const HOUR: u64 = 3600;
/// A test that spends money ends within this.
const TEST_SECONDS: u64 = 120;
/// The cluster's time may follow the clock a little later.
const AFTER_SECONDS: u64 = 3;

fn wait_at_end_of(period_seconds: u64) -> Duration {
    let passed = (chrono::Utc::now().timestamp().unsigned_abs() - AFTER_SECONDS) % period_seconds;
    let left = period_seconds - passed;
    Duration::from_secs(if left <= TEST_SECONDS { left } else { 0 })
}

/// How long a test that begins now must wait to stay within one day of UTC.
pub fn wait_for_day() -> Duration {
    wait_at_end_of(24 * HOUR)
}

/// Lets a near midnight pass. Only a test's first call waits, as it may have spent something before a later one.
pub async fn avoid_midnight() {
    thread_local!(static HAS_BEGUN: Cell<bool> = const { Cell::new(false) });
    if !HAS_BEGUN.replace(true) {
        sleep(wait_for_day()).await;
    }
}

/// The same for Berlin, in summer and in winter.
pub async fn avoid_midnight_in_berlin() {
    if matches!((chrono::Utc::now().timestamp().unsigned_abs() - AFTER_SECONDS) / HOUR % 24, 21 | 22) {
        sleep(wait_at_end_of(HOUR)).await;
    }
}
