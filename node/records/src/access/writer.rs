//! Compresses what is queued, and appends it to the open file of its share. What the disk doesn't take stays queued.

use std::{
    collections::BTreeMap,
    io::{self, Write},
    sync::{Arc, atomic::Ordering::Relaxed},
    time::{Duration, Instant},
};

use zstd::{bulk::Compressor, stream::write::Encoder};

use super::{
    Settings, Share, Store, frames,
    index::Contents,
    name::Name,
    queue::QUEUE_BYTES_MAX,
    segment::{Segment, Stage},
    terms,
};
use crate::gaps::Cause;

/// How long a record waits for others to share its frame. A killed process loses this, and what its workers hold.
const FLUSH_EVERY: Duration = Duration::from_secs(1);
/// Retention deletes whole files, so each is a small part of the store.
const FILES_MIN: u64 = 128;
const FILE_BYTES_MIN: u64 = 16 << 10;
const FILE_BYTES_MAX: u64 = 16 << 20;
/// Bounds the time that rebuilding an index takes.
const FILE_LINE_BYTES_MAX: usize = 256 << 20;
/// These bound the indexes in memory, over all open files.
const OPEN_POSTINGS_MAX: usize = 1 << 20;
const OPEN_FRAMES_MAX: usize = 1 << 17;
/// Indexing or compressing so much takes about a tenth of a millisecond.
const STEP_BYTES: usize = 256 << 10;
/// With more in the queue, the writer keeps its core. That is long before a record is lost.
const BACKLOG_BYTES_MAX: usize = QUEUE_BYTES_MAX / 8;

/// Gives the core back between the steps of a frame. A worker that shares it would otherwise hold up all its requests for a millisecond.
struct Pace<'a> {
    store: &'a Store,
    /// Since the last step.
    bytes: usize,
}

impl Pace<'_> {
    fn advance(&mut self, bytes: usize) {
        self.bytes += bytes;
        if self.bytes >= STEP_BYTES {
            self.bytes = 0;
            if self.store.queue.bytes() < BACKLOG_BYTES_MAX && !self.store.stopped.is_set() {
                std::thread::yield_now();
            }
        }
    }
}

#[derive(Default)]
pub struct Writer {
    /// Maintenance closes the files that aren't here.
    pub open: BTreeMap<Share, Arc<Segment>>,
    sequence: i64,
    compressor: Option<Compressor<'static>>,
    frame: Vec<u8>,
}

impl Store {
    /// Writes until [`Self::stop`], and then what is left.
    pub fn run_writer(&self) {
        let mut flushed = Instant::now();
        while !self.stopped.is_set() {
            self.queue.wait(FLUSH_EVERY.saturating_sub(flushed.elapsed()));
            let is_all = flushed.elapsed() >= FLUSH_EVERY;
            if is_all {
                flushed = Instant::now();
            }
            // A disk that fails is tried once a second.
            if is_all || self.failure.lock().is_none() {
                self.writer.lock().write_queued(self, is_all);
            }
        }
        self.flush();
        self.note_waiting();
        self.gaps.save();
    }

    /// Hands all that is queued to the operating system.
    pub fn flush(&self) {
        self.writer.lock().write_queued(self, true);
    }

    fn check_space(&self) -> io::Result<()> {
        let Settings { reserve, directory, .. } = &self.settings;
        if self.stopped.is_set() { reserve.check_urgent(directory, 0) } else { reserve.check(directory, 0) }
    }
}

impl Writer {
    pub fn write_queued(&mut self, store: &Store, is_all: bool) {
        let mut failure = None;
        let mut failed_share = None;
        for share in store.queue.due(is_all) {
            if failed_share != Some(share)
                && let Err(error) = self.write_chunk(store, share)
            {
                failure = Some(error);
                failed_share = Some(share);
            }
        }

        let before = std::mem::replace(&mut *store.failure.lock(), failure.as_ref().map(Cause::of));
        match (before, failure) {
            (None, None) => return,
            (None, Some(error)) => {
                let directory = store.settings.directory.display();
                tracing::error!(%directory, %error, "new records can't be kept on disk, and wait in memory; requests are still served");
            }
            (Some(_), None) => tracing::info!("records are kept on disk again"),
            (Some(_), Some(_)) => {}
        }
        store.note_waiting();
        store.gaps.save();
    }

    /// Writes the oldest chunk of a share.
    fn write_chunk(&mut self, store: &Store, share: Share) -> io::Result<()> {
        store.check_space()?;
        let Some(mut chunk) = store.queue.take(share) else { return Ok(()) };

        let result = self.seal_and_write(store, share, &mut chunk);
        match result {
            Ok(()) => store.queue.recycle(chunk),
            Err(_) => store.queue.put_back(share, chunk),
        }
        result
    }

    /// Leaves in `chunk` what wasn't written.
    fn seal_and_write(&mut self, store: &Store, share: Share, chunk: &mut Vec<u8>) -> io::Result<()> {
        if store.expects_bodies.load(Relaxed)
            && let Some(sealed) = store.seal_bodies(share, chunk)?
        {
            store.queue.recycle(std::mem::replace(chunk, sealed));
        }

        let mut rest = &chunk[..];
        let result = self.write(store, share, &mut rest);
        let written = chunk.len() - rest.len();
        chunk.drain(..written);
        result
    }

    /// Writes a frame for each hour that the lines have, and leaves in `lines` what wasn't written.
    fn write(&mut self, store: &Store, share: Share, lines: &mut &[u8]) -> io::Result<()> {
        let mut pace = Pace { store, bytes: 0 };
        while let Some(ended) = terms::lines(lines).find_map(|line| terms::read(line, &mut Vec::new())) {
            let open =
                self.open.get(&share).filter(|open| open.name.takes(ended) && self.has_room(store, open)).cloned();
            let is_new = open.is_none();
            let segment = open.unwrap_or_else(|| self.begin(store, share, ended));
            let contents = Contents::read(lines, &|ended| segment.name.takes(ended), |bytes| pace.advance(bytes));
            let (taken, rest) = lines.split_at(contents.bytes);
            match segment.append(self.compress(taken, &mut pace)?, &contents) {
                Ok(()) => {
                    store.counters.written.fetch_add(contents.records, Relaxed);
                    *lines = rest;
                }
                // The next round begins another file.
                Err(error) if error.kind() == io::ErrorKind::NotFound && !is_new => {
                    store.request_repair(&segment, &error)
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    fn compress(&mut self, lines: &[u8], pace: &mut Pace<'_>) -> io::Result<&[u8]> {
        let mut compressor = self.compressor.take().map_or_else(frames::compressor, Ok)?;
        self.frame.clear();
        self.frame.reserve(zstd::zstd_safe::compress_bound(lines.len()));

        let mut encoder = Encoder::with_context(&mut self.frame, compressor.context_mut());
        encoder.set_pledged_src_size(Some(lines.len() as u64))?;
        for step in lines.chunks(STEP_BYTES) {
            encoder.write_all(step)?;
            pace.advance(step.len());
        }
        encoder.finish()?;

        self.compressor = Some(compressor);
        Ok(&self.frame)
    }

    fn has_room(&self, store: &Store, segment: &Segment) -> bool {
        let bytes_max = (store.counters.bytes_max.load(Relaxed) / FILES_MIN).clamp(FILE_BYTES_MIN, FILE_BYTES_MAX);
        let files = self.open.len().max(4);
        let state = segment.state.lock();
        let Stage::Open(index) = &state.stage else { return false };
        index.summary.bytes < bytes_max
            && index.line_bytes < FILE_LINE_BYTES_MAX
            && index.postings.len() < OPEN_POSTINGS_MAX / files
            && index.frames.len() < OPEN_FRAMES_MAX / files
    }

    fn begin(&mut self, store: &Store, share: Share, ended: i64) -> Arc<Segment> {
        let now = store.now.lock().map_or(ended, |now| now.counted);
        self.sequence = (now / 1_000_000).max(self.sequence + 1);
        let segment = Arc::new(Segment::new(&store.settings.directory, Name::new(self.sequence, share, ended)));
        store.with_ledger(|ledger| ledger.expect_file(segment.name));
        store.segments.lock().insert(segment.name, segment.clone());
        self.open.insert(share, segment.clone());
        segment
    }
}
