//! Compares the wall clocks of the members. Raft and the state depend on none of them.

use std::{
    collections::BTreeMap,
    sync::{
        OnceLock,
        atomic::{AtomicI64, Ordering},
    },
};

use crate::replica::Replica;

#[derive(Default)]
pub(crate) struct WallClock {
    unix_millis: OnceLock<Box<dyn Fn() -> i64 + Send + Sync>>,
    skew_millis: AtomicI64,
}

impl WallClock {
    /// `None` until the node has said where to read it.
    pub fn unix_millis(&self) -> Option<i64> {
        self.unix_millis.get().map(|read| read())
    }
}

impl Replica {
    /// Sets the clock that this node reports to others, in milliseconds of Unix time.
    pub fn set_wall_clock(&self, unix_millis: impl Fn() -> i64 + Send + Sync + 'static) {
        self.inner.wall_clock.unix_millis.set(Box::new(unix_millis)).ok(); // once is enough
    }

    /// How many milliseconds each member's clock is ahead of this node's. Members that don't answer, or whose version
    /// doesn't tell the time, are left out.
    pub async fn clock_offsets(&self) -> BTreeMap<u64, i64> {
        let asking = self
            .known_members()
            .into_iter()
            .map(async |member| Some((member.id, self.status_of(&member).await.ok()?.clock_offset_millis?)));
        futures_util::future::join_all(asking).await.into_iter().flatten().collect()
    }

    /// How many milliseconds this node's clock was last found to be ahead of the cluster's time.
    pub fn clock_skew_millis(&self) -> i64 {
        self.inner.wall_clock.skew_millis.load(Ordering::Relaxed)
    }

    /// See [`Self::clock_skew_millis`].
    pub fn set_clock_skew_millis(&self, skew: i64) {
        self.inner.wall_clock.skew_millis.store(skew, Ordering::Relaxed);
    }
}
