//! The periods in which a crash may have taken the newest records and statistics. Times are nanoseconds of Unix time.
//!
//! They are kept apart from the gaps, since nothing is known to be lost, and earlier releases would take them for a failing disk.

use std::{
    fs, io,
    ops::Range,
    os::unix::fs::{FileExt, OpenOptionsExt},
    path::PathBuf,
};

use prost::Message;

use super::{Gaps, SECOND, round_up};

/// Counts wait in memory for 6 seconds, and up to 35 more for the kernel to write them.
const UNSAVED_FOR: i64 = 60 * SECOND;
/// A node whose disk hangs may serve on after its last note. It serves nothing while it is down, so a period ends after this time.
const OUTLIVES_NOTE_BY: i64 = 3600 * SECOND;
/// Beyond this number, the oldest become one.
const CRASHES_MAX: usize = 64;

/// One such period. It is stored: never change or reuse a tag.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct Crash {
    /// The period's start, rounded down to a second.
    #[prost(sfixed64, tag = "1")]
    pub since: i64,
    /// Its end, rounded up.
    #[prost(sfixed64, tag = "2")]
    pub until: i64,
}

/// Adds a period to a list, which stays in order and without overlaps.
pub(super) fn add(all: &mut Vec<Crash>, crash: Crash) {
    all.push(crash);
    all.sort_unstable_by_key(|crash| crash.since);
    all.dedup_by(|later, earlier| {
        let overlaps = later.since <= earlier.until;
        if overlaps {
            earlier.until = earlier.until.max(later.until);
        }
        overlaps
    });

    if all.len() > CRASHES_MAX {
        let oldest = all.remove(0);
        all[0].since = oldest.since;
    }
}

impl Gaps {
    /// The crashes that touch a period, the oldest first.
    pub fn crashes(&self, period: &Range<i64>) -> Vec<Crash> {
        let state = self.state.lock();
        state.crashes.iter().filter(|crash| crash.since < period.end && period.start < crash.until).copied().collect()
    }
}

/// A file that exists while a node serves, and says when it last did. A start that finds it follows a crash.
///
/// It isn't synced, since that would delay a restart and compete with the replicated log.
pub struct RunningFile {
    path: PathBuf,
    /// `None` if it couldn't be made.
    file: Option<fs::File>,
}

impl RunningFile {
    /// Makes the file, after it has noted the crash of the process that has left one. A failure is logged.
    pub fn create(path: PathBuf, gaps: &Gaps, now: i64) -> Self {
        if let Ok(bytes) = fs::read(&path) {
            let noted = bytes.try_into().map_or(now, i64::from_le_bytes).clamp(0, now.max(0));
            let since = (noted - UNSAVED_FOR).max(0) / SECOND * SECOND;
            let until = round_up(now.min(noted.saturating_add(OUTLIVES_NOTE_BY)));

            let mut state = gaps.state.lock();
            add(&mut state.crashes, Crash { since, until });
            state.has_changed = true;
            drop(state);
            gaps.save();
        }

        let file = fs::File::options().write(true).create(true).truncate(false).mode(0o600).open(&path);
        if let Err(error) = &file {
            tracing::warn!(file = %path.display(), %error, "reports won't mention a crash of this process");
        }
        let running = Self { path, file: file.ok() };
        running.note(now);
        running
    }

    /// Notes that the node still serves.
    pub fn note(&self, now: i64) {
        if let Some(file) = &self.file {
            file.write_all_at(&now.to_le_bytes(), 0).ok(); // an older note only makes the period begin earlier
        }
    }

    /// Notes that the node has saved all, and stops.
    pub fn remove(&self) {
        if let Err(error) = fs::remove_file(&self.path)
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(file = %self.path.display(), %error, "the next start will take this stop for a crash");
        }
    }
}
