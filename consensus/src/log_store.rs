//! The durable log: segments, the vote, how far it is committed and purged.

pub mod disk;
mod index;
mod latency;
pub(crate) mod record;
mod recovery;
pub(crate) mod repair;
mod segment;
mod writer;
mod writer_handle;

use std::{
    fmt::Debug,
    fs::File,
    io, iter,
    ops::{Bound, RangeBounds},
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant},
};

use futures_util::{
    Stream, StreamExt, TryStreamExt,
    stream::{self, BoxStream},
};
use openraft::{
    EntryPayload, LogState, OptionalSend, RaftLogReader,
    storage::{IOFlushed, RaftLogStorage},
};
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc, oneshot, watch};

use crate::{
    error::Error,
    freshness::stored::Confirmation,
    machine,
    raft::{Entry, LogId, Proposal, TypeConfig, Vote},
};
use disk::Disk;
use index::{Found, Index};
use latency::Latency;
use writer::Job;
pub use writer::Writer;
pub use writer_handle::WriterHandle;

/// So many jobs wait for the writing thread before the senders wait too.
pub const JOBS_MAX: usize = 1_024;

/// What the writing thread and the readers share.
#[derive(Debug)]
pub struct Shared {
    index: Mutex<Index>,
    jobs: mpsc::WeakSender<Job>,
    latency: Mutex<Latency>,
    /// Why the log can't be written any more.
    pub failed: watch::Sender<Option<String>>,
    /// Tells the self-check that a file couldn't be read for another node.
    pub damage: Notify,
}

/// The log as openraft writes it. The thread behind it ends when this is dropped.
pub struct LogStore {
    shared: Arc<Shared>,
    jobs: mpsc::Sender<Job>,
}

/// The log as openraft reads it.
#[derive(Clone)]
pub struct LogReader {
    shared: Arc<Shared>,
}

/// An opened log.
pub struct Opened {
    pub store: LogStore,
    pub shared: Arc<Shared>,
    pub thread: WriterHandle,
}

/// Recovers the log of a data directory and starts the thread that writes it.
pub fn open(disk: Disk, directory: &Path, lock: Arc<File>, segment_bytes: u64) -> Result<Opened, Error> {
    let recovered = recovery::recover(&disk, directory)?;
    let index = Index::new(recovered.vote, recovered.committed.last(), recovered.purged, recovered.slots);
    let (sender, jobs) = mpsc::channel(JOBS_MAX);
    let shared = Arc::new(Shared {
        index: Mutex::new(index),
        jobs: sender.downgrade(),
        latency: Mutex::default(),
        failed: watch::Sender::new(None),
        damage: Notify::new(),
    });
    let writer = Writer {
        disk,
        directory: PathBuf::from(directory),
        segments: recovered.segments,
        segment_bytes,
        committed: recovered.committed,
        shared: Arc::clone(&shared),
        lock,
    };
    let thread = WriterHandle::start(writer, jobs).map_err(Error::io("start the writer of", directory))?;
    let store = LogStore { shared: Arc::clone(&shared), jobs: sender };
    Ok(Opened { store, shared, thread })
}

impl Shared {
    fn find(&self, range: impl RangeBounds<u64>) -> Vec<Found> {
        let start = match range.start_bound() {
            Bound::Included(start) => *start,
            Bound::Excluded(start) => start.saturating_add(1),
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(end) => end.saturating_add(1),
            Bound::Excluded(end) => *end,
            Bound::Unbounded => u64::MAX,
        };
        self.index.lock().find(start..end)
    }

    /// Reads a few entries at a time. They may be purged meanwhile, but not truncated.
    pub fn stream(&self, range: impl RangeBounds<u64>) -> BoxStream<'static, io::Result<Entry>> {
        load_in_batches(self.find(range))
    }

    /// It is written after the commit index that it relies on. A writer that is far behind skips it.
    pub fn save_confirmation(&self, confirmation: Confirmation) {
        if let Some(jobs) = self.jobs.upgrade().filter(|jobs| jobs.capacity() > JOBS_MAX / 2) {
            jobs.try_send(Job::Confirmed(confirmation)).ok();
        }
    }

    /// A writer that is behind skips it.
    pub fn probe(&self) {
        if let Some(jobs) = self.jobs.upgrade().filter(|jobs| jobs.capacity() > JOBS_MAX - 8) {
            jobs.try_send(Job::Probe).ok();
        }
    }

    /// Runs on the writing thread, between two writes. `None` if that has ended.
    pub async fn exclusively<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Writer) -> T + Send + 'static,
    ) -> Option<T> {
        let (reply, answer) = oneshot::channel();
        let job = Job::Exclusive(Box::new(move |writer| drop(reply.send(work(writer)))));
        self.jobs.upgrade()?.send(job).await.ok()?;
        answer.await.ok()
    }

    pub fn log_id(&self, index: u64) -> Option<LogId> {
        self.index.lock().log_id(index)
    }

    /// Whether another node can't have committed `other` in the same history as this one.
    pub fn contradicts(&self, other: LogId) -> bool {
        self.index.lock().contradicts(other)
    }

    /// The same for entries of a leader's log. A deposed leader may lack what was committed after its time.
    pub fn contradicts_leader(&self, leader: &Vote, mut entries: impl Iterator<Item = LogId>) -> bool {
        let index = self.index.lock();
        index.vote.is_none_or(|own| own.leader_id <= leader.leader_id) && entries.any(|entry| index.contradicts(entry))
    }

    pub fn stall(&self) -> Duration {
        self.latency.lock().stall(Instant::now())
    }

    pub fn has_voted(&self) -> bool {
        self.index.lock().vote.is_some()
    }

    #[cfg(test)]
    pub fn entries(&self, range: std::ops::Range<u64>) -> Vec<Entry> {
        self.index.lock().find(range).into_iter().map(|found| found.load().unwrap()).collect()
    }

    pub fn last(&self) -> Option<LogId> {
        self.index.lock().last()
    }

    /// The last entry that is known to be committed.
    pub fn committed(&self) -> Option<LogId> {
        self.index.lock().last_committed()
    }

    /// The bytes of all entries after this index.
    pub fn bytes_after(&self, index: u64) -> u64 {
        self.index.lock().bytes_after(index)
    }

    /// The first of the entries up to `last` that together have at most so many bytes.
    pub fn first_within(&self, last: u64, bytes_max: u64) -> u64 {
        self.index.lock().first_within(last, bytes_max)
    }

    pub fn purged(&self) -> Option<LogId> {
        self.index.lock().purged
    }

    /// The jobs that wait for the disk.
    pub fn queued_jobs(&self) -> usize {
        self.jobs.upgrade().map_or(0, |jobs| JOBS_MAX - jobs.capacity())
    }
}

impl LogStore {
    /// Hands a job to the thread and waits for its end.
    async fn ask(&self, job: impl FnOnce(writer::Reply) -> Job) -> io::Result<()> {
        let (reply, answer) = oneshot::channel();
        self.tell(job(reply)).await?;
        answer.await.map_err(|_| stopped())?
    }

    async fn tell(&self, job: Job) -> io::Result<()> {
        self.jobs.send(job).await.map_err(|_| stopped())
    }
}

fn load_in_batches(found: Vec<Found>) -> BoxStream<'static, io::Result<Entry>> {
    let mut found = found.into_iter();
    let batches = iter::from_fn(move || Some(index::next_batch(&mut found)).filter(|batch| !batch.is_empty()));
    stream::iter(batches).then(load).map_ok(|entries| stream::iter(entries).map(Ok)).try_flatten().boxed()
}

async fn load(found: Vec<Found>) -> io::Result<Vec<Entry>> {
    let is_stored = found.iter().any(Found::is_stored);
    let load = move || found.into_iter().map(Found::load).collect();
    if is_stored { machine::blocking(load).await? } else { load() }
}

fn stopped() -> io::Error {
    io::Error::other("the writer of the log has stopped")
}

impl RaftLogReader<TypeConfig> for LogReader {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> io::Result<Vec<Entry>>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        load(self.shared.find(range)).await
    }

    /// Only replication reads with this. An error would end Raft, and with it the state in memory, from which the log can be repaired.
    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        load(index::next_batch(self.shared.find(start..end).into_iter())).await.or_else(|error| {
            self.shared.damage.notify_one();
            let log_id = self.shared.log_id(start).ok_or(error)?;
            Ok(vec![Entry { log_id, payload: EntryPayload::Normal(Proposal::unreadable()) }])
        })
    }

    async fn entries_stream<RB>(&mut self, range: RB) -> impl Stream<Item = io::Result<Entry>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        self.shared.stream(range)
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.shared.index.lock().vote)
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = LogReader;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let index = self.shared.index.lock();
        Ok(LogState { last_purged_log_id: index.purged, last_log_id: index.last() })
    }

    async fn get_log_reader(&mut self) -> LogReader {
        LogReader { shared: Arc::clone(&self.shared) }
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let vote = *vote;
        self.ask(|reply| Job::Vote { vote, reply }).await
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        let Some(log_id) = committed else { return Ok(()) };
        self.shared.index.lock().committed = Some(log_id);
        self.tell(Job::Committed(log_id)).await
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        #[cfg(feature = "simulation")]
        if crate::simulation::is_injected(crate::simulation::InjectedBug::AssumedCommit) {
            return Ok(self.shared.index.lock().last());
        }
        Ok(self.shared.index.lock().committed)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut records = Vec::new();
        {
            let mut index = self.shared.index.lock();
            for entry in entries {
                let payload = record::encode(&entry);
                if payload.len() > record::PAYLOAD_BYTES_MAX {
                    return Err(io::Error::new(io::ErrorKind::InvalidInput, "the entry is too long"));
                }
                let log_id = entry.log_id;
                index.push(entry, record::HEAD_BYTES + payload.len())?;
                records.push((log_id, payload));
            }
        }
        self.tell(Job::Append { records, done: callback }).await
    }

    async fn truncate_after(&mut self, last_log_id: Option<LogId>) -> io::Result<()> {
        let after = last_log_id.map(|log_id| log_id.index);
        self.ask(|reply| Job::Truncate { after, reply }).await
    }

    async fn purge(&mut self, log_id: LogId) -> io::Result<()> {
        self.ask(|reply| Job::Purge { upto: log_id, reply }).await
    }
}

#[cfg(test)]
mod tests;
