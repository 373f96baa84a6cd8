//! Keeps the allocator, mimalloc, from holding memory that the node doesn't use.

use std::{hint::black_box, time::Duration};

use octelium_consensus::tick;

/// How long a blocking thread waits for a job before it ends. mimalloc holds about 5 MiB for each such thread. Tokio gives them
/// jobs in turn, so with its default of 10 s, a trickle of jobs would keep all threads of the largest burst alive.
pub const BLOCKING_THREAD_IDLE_MAX: Duration = Duration::from_millis(50);
/// Longer than mimalloc waits before it gives freed memory back, which is a second.
const RELEASE_EVERY: Duration = Duration::from_secs(2);
/// So large a block gets a page of mimalloc to itself.
const OWN_PAGE_BYTES: usize = 1 << 20;

/// Turns transparent huge pages off for this process, unless `MIMALLOC_ALLOW_THP` decides. With them, each touched byte
/// makes 2 MiB resident, which doubles the heap of an idle node. Those that were touched before the call stay.
pub fn refuse_huge_pages() {
    if std::env::var_os("MIMALLOC_ALLOW_THP").is_none() {
        octelium_platform::refuse_huge_pages();
    }
}

/// Has freed memory given back to the system, until it is dropped.
///
/// mimalloc has no timer: it looks for memory to give back when it lets go of a page. A node that is idle after a large
/// change hardly ever does, and would keep what the change needed.
pub async fn release_freed() -> ! {
    loop {
        tick::sleep(RELEASE_EVERY).await;
        release();
    }
}

/// Has what was freed more than a second ago given back now.
pub(super) fn release() {
    drop(black_box(Vec::<u8>::with_capacity(OWN_PAGE_BYTES)));
}
