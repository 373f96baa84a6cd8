//! Finds the files of earlier starts, closes those that the writer has left, and repairs what is damaged. A stop leaves its files
//! open, so the start after a crash is like any other.

use std::{
    collections::BTreeSet,
    fmt::Display,
    fs, io,
    path::Path,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::{Duration, Instant},
};

use parking_lot::MutexGuard;

use super::{
    SECOND, Store,
    index::Stored,
    name::{DATA, HEIR, INDEX, Name, UPLOADED},
    retention::{EVICTED, Retention},
    segment::{Segment, Stage},
};
use crate::versioned::{Error, TEMPORARY_SUFFIX};

/// The pause between two rounds, and how long one closes files before retention has its turn.
const ROUND: Duration = Duration::from_secs(1);
const RETRY_AFTER: Duration = Duration::from_secs(30);
const WARN_EVERY: Duration = Duration::from_secs(300);
/// How long after its hour a file waits for queued records.
const GRACE: i64 = 3 * SECOND;
/// Bounds the indexes that are built in memory while the disk is full.
const UNREPAIRED_POSTINGS_MAX: usize = 1 << 20;

#[derive(Default)]
pub struct Maintenance {
    pub is_loaded: bool,
    /// The files that couldn't be closed, and when that last happened.
    failed: BTreeSet<Name>,
    failed_at: Option<Instant>,
    retention: Retention,
}

/// Lets a warning through now and then.
#[derive(Default)]
pub struct Throttle(Option<Instant>);

impl Throttle {
    pub fn allows(&mut self, every: Duration) -> bool {
        let is_due = self.0.is_none_or(|last| last.elapsed() >= every);
        if is_due {
            self.0 = Some(Instant::now());
        }
        is_due
    }
}

impl Store {
    /// Calls [`Self::maintain`] until [`Self::stop`].
    pub fn run_maintenance(&self) {
        let (mut failures, mut losses, mut told) = (Throttle::default(), Throttle::default(), 0);
        loop {
            let result = self.maintain();
            if let Err(error) = &result
                && failures.allows(WARN_EVERY)
            {
                let directory = self.settings.directory.display();
                tracing::error!(%directory, %error, "files of records can't be read, closed or deleted: check the disk");
            }
            let lost = self.counters.lost.load(Relaxed);
            if lost > told && losses.allows(WARN_EVERY) {
                tracing::warn!(lost = lost - told, "records weren't kept, because the disk is slow, full or failing");
                told = lost;
            }
            let has_more = result.is_ok() && !self.indexed.is_set();
            if self.stopped.wait(if has_more { Duration::ZERO } else { ROUND }) {
                return;
            }
        }
    }

    /// One round of closing, repairing and deleting. A file that fails doesn't hold up the others.
    pub fn maintain(&self) -> io::Result<()> {
        let began = Instant::now();
        self.maintenance.lock().run(self, &|| began.elapsed() >= ROUND || self.stopped.is_set())
    }

    /// Writes what is queued, and closes all files.
    pub fn close_now(&self) -> io::Result<()> {
        let mut maintenance = self.maintenance.lock();
        let mut writer = self.writer.lock();
        writer.write_queued(self, true);
        writer.open.clear();
        drop(writer);
        maintenance.failed.clear();
        maintenance.run(self, &|| false)
    }

    /// Deletes files of at least so many bytes for the replicated log, as far as it has any. Returns how many it has freed.
    pub fn free(&self, bytes: u64) -> u64 {
        self.maintenance.lock().retention.free(self, bytes)
    }

    /// Takes the turn of maintenance, once the files of earlier starts are listed.
    pub(super) fn loaded(&self) -> io::Result<MutexGuard<'_, Maintenance>> {
        let mut maintenance = self.maintenance.lock();
        maintenance.load_once(self)?;
        Ok(maintenance)
    }

    /// Has the next round read a file anew.
    pub(super) fn request_repair(&self, segment: &Segment, error: &dyn Display) {
        let mut state = segment.state.lock();
        if matches!(state.stage, Stage::Open(_) | Stage::Closed) {
            state.stage = Stage::Unindexed;
            if state.summary.bytes > 0 {
                let file = segment.name.file(DATA);
                tracing::warn!(file, %error, "a file of records or its index can't be used; rebuilding the index");
                self.indexed.set(false);
            }
        }
    }

    pub(super) fn delete(&self, segment: &Segment) -> io::Result<()> {
        self.writer.lock().open.retain(|_, open| open.name != segment.name);
        segment.delete()?;
        self.segments.lock().remove(&segment.name);
        Ok(())
    }

    /// The files that are neither closed nor written any more, oldest first.
    fn unclosed(&self) -> Vec<Arc<Segment>> {
        let now = *self.now.lock();
        let is_current = |name: &Name| now.is_none_or(|now| name.takes(now.wall.saturating_sub(GRACE)));
        // Before the writer is asked, or a file that it begins meanwhile would be among them.
        let mut all = self.segments();
        all.retain(|segment| !matches!(segment.state.lock().stage, Stage::Closed));
        let open = &mut self.writer.lock().open;
        open.retain(|_, open| is_current(&open.name) && matches!(open.state.lock().stage, Stage::Open(_)));
        all.retain(|segment| open.get(&segment.name.share).is_none_or(|open| open.name != segment.name));
        all
    }

    fn close(&self, segment: &Segment) -> io::Result<()> {
        let file = segment.name.file(DATA);
        let bytes = segment.state.lock().summary.bytes;
        if bytes > 0 {
            if let Err(error) = self.settings.reserve.check_urgent(&self.settings.directory, bytes) {
                return self.keep_searchable(segment).and(Err(error));
            }
            match segment.close(self) {
                Ok(0) => {}
                Ok(bytes) => {
                    self.counters.repaired_files.fetch_add(1, Relaxed);
                    tracing::warn!(
                        file,
                        bytes,
                        "a torn or damaged part of a file of records was removed; the rest is kept"
                    );
                }
                Err(_) if is_gone(&segment.path(DATA)) => {
                    tracing::warn!(file, "a file of records is gone");
                    segment.note_damage(&self.gaps);
                    return self.delete(segment);
                }
                Err(error) => {
                    // Its index mustn't stay in memory.
                    segment.state.lock().stage = Stage::Unindexed;
                    return Err(io::Error::new(error.kind(), format!("{file}: {error}")));
                }
            }
        }
        let is_empty = segment.state.lock().summary.bytes == 0;
        if is_empty { self.delete(segment) } else { Ok(()) }
    }

    /// For a file that can't be closed until the disk has room.
    fn keep_searchable(&self, segment: &Segment) -> io::Result<()> {
        let postings = |segment: &Arc<Segment>| match &segment.state.lock().stage {
            Stage::Unrepaired(index) => index.postings.len(),
            _ => 0,
        };
        let is_unindexed = matches!(segment.state.lock().stage, Stage::Unindexed);
        if is_unindexed && self.segments().iter().map(postings).sum::<usize>() < UNREPAIRED_POSTINGS_MAX {
            segment.index_in_memory()?;
        }
        Ok(())
    }

    fn load(&self) -> io::Result<()> {
        let directory = &self.settings.directory;
        let entries = match fs::read_dir(directory) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            entries => entries?,
        };
        let mut unknown = Vec::new();
        for entry in entries {
            let entry = entry?;
            let file = entry.file_name().to_string_lossy().into_owned();
            match Name::parse(&file) {
                Some((name, DATA)) if self.segments.lock().contains_key(&name) => {}
                Some((name, DATA)) => match self.load_segment(name, entry.metadata()?.len()) {
                    Some(segment) => drop(self.segments.lock().insert(name, Arc::new(segment))),
                    None => unknown.push(file),
                },
                Some((name, extension)) => {
                    let is_orphan =
                        [INDEX, UPLOADED, HEIR].contains(&extension) && is_gone(&directory.join(name.file(DATA)));
                    if is_orphan || extension.ends_with(TEMPORARY_SUFFIX) {
                        fs::remove_file(entry.path()).ok(); // it only takes space
                    }
                }
                None if file.starts_with(EVICTED) || file == "lost+found" => {}
                None => unknown.push(file),
            }
        }
        if let Some(example) = unknown.first() {
            let files = unknown.len();
            tracing::warn!(
                files,
                example,
                "files of an unknown version are among the records; they are neither searched nor deleted"
            );
        }
        let files = self.segments().iter().filter(|one| matches!(one.state.lock().stage, Stage::Unindexed)).count();
        if files > 0 {
            tracing::info!(
                files,
                "indexing files of records that were open at the last stop, or have lost their index"
            );
        }
        Ok(())
    }

    /// `None` if its index has an unknown version.
    fn load_segment(&self, name: Name, bytes: u64) -> Option<Segment> {
        let segment = Segment::found(&self.settings.directory, name, bytes);
        let mut state = segment.state.lock();
        state.is_uploaded = segment.path(UPLOADED).exists();
        state.heir = fs::read(segment.path(HEIR)).ok().and_then(|id| id.try_into().ok()).map(u64::from_le_bytes);
        match Stored::open(&segment.path(INDEX)) {
            Ok(index) if index.summary().bytes == bytes => {
                state.stage = Stage::Closed;
                state.summary = index.summary();
                state.index_bytes = index.bytes();
            }
            Ok(index) => {
                // The repair compares the file with this.
                if bytes < index.summary().bytes {
                    state.summary = index.summary();
                }
                tracing::warn!(
                    file = name.file(DATA),
                    "a closed file of records has changed its size; rebuilding its index"
                );
            }
            Err(Error::UnknownVersion(_)) => return None,
            Err(Error::Io(error)) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => {
                tracing::warn!(file = name.file(INDEX), %error, "an index of records can't be read; rebuilding it")
            }
        }
        drop(state);
        Some(segment)
    }
}

/// Unlike `Path::exists`, it doesn't take an error for an answer.
fn is_gone(path: &Path) -> bool {
    matches!(path.try_exists(), Ok(false))
}

impl Maintenance {
    fn load_once(&mut self, store: &Store) -> io::Result<()> {
        if !self.is_loaded {
            store.load()?;
            store.compare_names()?;
            self.retention.load(store);
            self.is_loaded = true;
        }
        Ok(())
    }

    fn run(&mut self, store: &Store, is_over: &dyn Fn() -> bool) -> io::Result<()> {
        self.load_once(store)?;
        if self.failed_at.is_some_and(|at| at.elapsed() >= RETRY_AFTER) {
            self.failed.clear();
        }
        let (mut unclosed, mut result) = (store.unclosed(), Ok(()));
        unclosed.retain(|segment| !self.failed.contains(&segment.name));
        // The newest are searched most.
        while let Some(segment) = unclosed.pop() {
            if let Err(error) = store.close(&segment) {
                self.failed.insert(segment.name);
                self.failed_at = Some(Instant::now());
                result = Err(error);
            }
            if is_over() {
                break;
            }
        }
        let retained = self.retention.run(store);
        store.indexed.set(!unclosed.iter().any(|segment| matches!(segment.state.lock().stage, Stage::Unindexed)));
        result.and(retained)
    }
}
