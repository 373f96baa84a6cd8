//! Finds room for the answer of a call that has been sent. To refuse it would waste what the call has cost.
//!
//! Prompts keep their memory until they are answered, so they can't be waited for alone. A small answer therefore needs no room.
//! A larger one takes what any body could, then a pool that only answers use, and then waits.

use std::{pin::Pin, sync::atomic::Ordering, time::Duration};

use octelium_http::{
    memory::Pressure,
    occupancy::{Occupancy, WhenFull},
};
use octelium_plugins::Reservation;
use tokio::time::{Instant, sleep};

use super::{BUFFERED_BYTES_MAX, Reserver, SMALL_RESERVATION_BYTES, wait::RETRY_EVERY};
use crate::{
    exchange::Request,
    share::{Holding, Pool},
};

/// So much of each answer isn't counted. `requestsMax` bounds that, as it does the buffers of connections.
const UNCOUNTED_BYTES: usize = 32 << 10;
/// Answers that wait for each other's room must not do so for good.
const WAIT_MAX: Duration = Duration::from_secs(30);

static KEPT_BYTES: Pool = Pool::new();

/// The part of the memory for bodies that only answers use.
pub(super) fn kept_bytes() -> usize {
    BUFFERED_BYTES_MAX.load(Ordering::Relaxed) / 8
}

/// The room of an answer or its copy.
struct Answer {
    common: super::Reservation,
    kept: Holding,
}

impl Reservation for Answer {
    fn bytes_max(&self) -> usize {
        self.common.bytes_max()
    }

    fn resize(&mut self, bytes: usize) -> bool {
        let counted = bytes.saturating_sub(UNCOUNTED_BYTES);
        let common = self.common.in_all.amount;
        let owner = self.common.owner;
        let more @ 1.. = counted.saturating_sub(common + self.kept.amount) else {
            KEPT_BYTES.shrink(&mut self.kept, owner, counted.saturating_sub(common));
            self.common.shrink(counted);
            return true;
        };

        let is_shed = counted > SMALL_RESERVATION_BYTES && Pressure::EndLarge.is_reached();
        !is_shed && (self.common.resize(common + more) || KEPT_BYTES.grow(&mut self.kept, owner, more, kept_bytes()))
    }

    fn wait_for(&mut self, bytes: usize) -> Option<Pin<Box<dyn Future<Output = bool> + Send + '_>>> {
        // A node that is about to run out of memory needs back what the answer holds.
        let may_fit = move |answer: &Self| bytes <= answer.bytes_max() && !Pressure::EndLarge.is_reached();
        let deadline = Instant::now() + WAIT_MAX;
        Some(Box::pin(async move {
            while may_fit(self) && Instant::now() < deadline {
                sleep(RETRY_EVERY).await;
                if self.resize(bytes) {
                    return true;
                }
            }
            false
        }))
    }
}

impl Drop for Answer {
    fn drop(&mut self) {
        KEPT_BYTES.shrink(&mut self.kept, self.common.owner, 0);
    }
}

impl Reserver {
    /// An empty reservation for an answer. A spare one stays spare.
    pub fn reserve_answer(&self) -> Box<dyn Reservation> {
        if self.is_spare { self.reserve() } else { Box::new(Answer { common: self.empty(), kept: Holding::default() }) }
    }
}

/// An empty reservation for the answer to a request.
pub(crate) fn reserve_answer(request: &Request) -> Box<dyn Reservation> {
    Reserver::of(request).reserve_answer()
}

pub(super) fn occupancy() -> Occupancy {
    Occupancy::new("answer_bytes", WhenFull::Wait, KEPT_BYTES.used(), kept_bytes())
}
