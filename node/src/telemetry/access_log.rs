//! Writes the records of requests. Workers hand over full buffers, and one thread writes them. A full queue drops records and counts them:
//! nobody waits for a disk.

mod disk_reserve;

use std::{
    fs::OpenOptions,
    io::{self, Write},
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
    },
    thread::JoinHandle,
    time::Duration,
};

use octelium_consensus::spawn::spawn_blocking;
use octelium_control::access_log::Ring;
use octelium_proxy::observe::{
    access_log::{BUFFER_BYTES, Sink as RecordSink},
    counts::{Counts, Totals},
};
use octelium_records::access::{Owner, Share, Store};
use parking_lot::Mutex;
// The standard channel wakes its receiver while it holds a lock. On a shared core, that costs two more switches for each buffer.
use tokio::sync::mpsc::{Receiver, Sender, channel, error::TrySendError};

pub use self::disk_reserve::DiskReserve;
use crate::{config::Output, tasks::Monitor};

/// The spare capacity of a buffer for the record that fills it. Longer records make it grow.
const RECORD_BYTES: usize = 4 << 10;
/// The most bytes that wait for the writer. Excess records are dropped earlier, so that the others find room.
pub(super) const QUEUE_BYTES_MAX: usize = 10 << 20;
const EXCESS_BYTES_MAX: usize = 8 << 20;
/// The same in buffers, of which few are full.
const QUEUE_BUFFERS: usize = 4096;
/// The most written buffers that are kept for workers.
const EMPTY_BUFFERS: usize = 16;
/// How long the last records may take when the node stops: the reader of the log may be slow.
const FINISH_WITHIN: Duration = Duration::from_secs(3);

/// The shortest time between two warnings of lost records.
const WARN_EVERY: Duration = Duration::from_secs(10);

/// The writer thread. Dropped records are counted here.
pub struct Writer {
    totals: Totals,
    queue: Sender<Vec<u8>>,
    memory: Buffers,
    dropped: Arc<AtomicU64>,
    reopening: Arc<AtomicBool>,
    thread: JoinHandle<()>,
    is_off: bool,
}

impl Writer {
    /// Opens the output.
    ///
    /// # Errors
    /// If the file can't be opened.
    pub fn start(output: &Output, reserve: DiskReserve, monitor: Monitor) -> io::Result<Self> {
        let sink = open(output, &reserve)?;
        let (queue, buffers) = channel(QUEUE_BUFFERS);
        let memory = Buffers::default();
        let dropped = Arc::new(AtomicU64::new(0));
        let reopening = Arc::new(AtomicBool::new(false));
        let thread = std::thread::Builder::new().name("access-log".into()).spawn({
            let (memory, lost) = (memory.clone(), dropped.clone());
            let reopen = Reopen { output: output.clone(), reserve, is_due: reopening.clone() };
            move || monitor.essential_thread(|| write_all(sink, &reopen, buffers, &memory, &lost))
        })?;
        let is_off = *output == Output::Off;
        Ok(Self { totals: Totals::default(), queue, memory, dropped, reopening, thread, is_off })
    }

    /// Opens the file anew after somebody has moved it away. Earlier records are in the old file, each of them whole.
    pub fn reopen(&self) {
        self.reopening.store(true, Ordering::Release);
        // Wakes the thread; where the queue is full, it is awake.
        self.queue.try_send(Vec::new()).ok();
    }

    /// The queue for one worker. `ring` and `store` get the same records.
    pub fn handle(&self, ring: Option<Arc<Ring>>, store: Option<Arc<Store>>) -> LogQueue {
        let Self { totals, queue, memory, dropped, is_off, .. } = self;
        LogQueue {
            totals: totals.clone(),
            queue: queue.clone(),
            memory: memory.clone(),
            dropped: dropped.clone(),
            is_off: *is_off,
            ring,
            store,
        }
    }

    /// How requests ended.
    pub fn totals(&self) -> Totals {
        self.totals.clone()
    }

    /// The bytes that wait to be written.
    pub fn queued_bytes(&self) -> Arc<AtomicUsize> {
        self.memory.queued_bytes.clone()
    }

    /// Records that were lost.
    pub fn lost(&self) -> Arc<AtomicU64> {
        self.dropped.clone()
    }

    /// Writes what is queued and ends. The workers have ended before. Records that nobody reads in time are lost.
    pub async fn finish(self) {
        let Self { queue, thread, .. } = self;
        drop(queue);
        let ended = spawn_blocking(move || thread.join());
        match tokio::time::timeout(FINISH_WITHIN, ended).await {
            Ok(Ok(Ok(()))) => {}
            Ok(_) => tracing::error!("the access log's writer failed"),
            Err(_) => tracing::error!("the last access-log records are lost: nobody reads them"),
        }
    }
}

type Sink = Box<dyn Write + Send>;

fn open(output: &Output, reserve: &DiskReserve) -> io::Result<Sink> {
    let sink: Sink = match output {
        Output::Stdout => Box::new(io::stdout()),
        Output::File(path) => Box::new(OpenOptions::new().create(true).append(true).open(path)?),
        Output::Off => Box::new(io::sink()),
    };
    Ok(reserve.guard(output, sink))
}

/// The output that the thread opens anew when it is told to.
struct Reopen {
    output: Output,
    reserve: DiskReserve,
    is_due: Arc<AtomicBool>,
}

impl Reopen {
    /// Opens the output anew if that is due. Returns whether it did.
    fn reopen_if_due(&self, sink: &mut Sink) -> bool {
        if !self.is_due.swap(false, Ordering::Acquire) {
            return false;
        }
        match open(&self.output, &self.reserve) {
            Ok(new) => {
                *sink = new;
                tracing::info!("the access log was reopened");
                true
            }
            Err(error) => {
                tracing::error!(%error, "the access log can't be reopened; records still go to the old file");
                false
            }
        }
    }
}

fn write_all(mut sink: Sink, reopen: &Reopen, mut buffers: Receiver<Vec<u8>>, memory: &Buffers, dropped: &AtomicU64) {
    let mut told = 0;
    let mut told_at = None;
    let (mut failing, mut is_torn) = (false, false);
    while let Some(buffer) = buffers.blocking_recv() {
        is_torn &= !reopen.reopen_if_due(&mut sink);
        if buffer.is_empty() {
            continue;
        }
        // After a record that was written in part, the next one begins a line of its own.
        let ended = if is_torn { write(&mut sink, b"\n").1 } else { Ok(()) };
        is_torn &= ended.is_err();
        let (written, result) = ended.map_or_else(|error| (0, Err(error)), |()| write(&mut sink, &buffer));
        match result {
            Ok(()) => {
                if std::mem::replace(&mut failing, false) {
                    tracing::info!("access-log records are written again");
                }
            }
            Err(error) => {
                is_torn |= written > 0 && buffer[written - 1] != b'\n';
                dropped.fetch_add(records(&buffer[written..]), Ordering::Relaxed);
                if !std::mem::replace(&mut failing, true) {
                    tracing::error!(%error, "access-log records can't be written");
                }
            }
        }
        memory.release(buffer);
        // The number of lost records is told once writing works again.
        let is_time = !failing && told_at.is_none_or(|at: std::time::Instant| at.elapsed() >= WARN_EVERY);
        if is_time && warn_of_lost(dropped, &mut told) {
            told_at = Some(std::time::Instant::now());
        }
    }
    warn_of_lost(dropped, &mut told);
}

/// Writes to the sink. Returns how many bytes were written, and why not all.
fn write(sink: &mut Sink, bytes: &[u8]) -> (usize, io::Result<()>) {
    let mut written = 0;
    while written < bytes.len() {
        match sink.write(&bytes[written..]) {
            Ok(0) => return (written, Err(io::ErrorKind::WriteZero.into())),
            Ok(more) => written += more,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return (written, Err(error)),
        }
    }
    (written, sink.flush())
}

/// Warns of records that were lost since the last warning. Returns whether there were any.
fn warn_of_lost(dropped: &AtomicU64, told: &mut u64) -> bool {
    let lost = dropped.load(Ordering::Relaxed);
    let more = lost - std::mem::replace(told, lost);
    if more > 0 {
        tracing::warn!(lost = more, "access-log records were lost");
    }
    more > 0
}

fn records(buffer: &[u8]) -> u64 {
    buffer.iter().filter(|byte| **byte == b'\n').count() as u64
}

/// Counts the memory of queued buffers. Workers use written ones again: it is expensive to free memory on another thread.
#[derive(Clone, Default)]
struct Buffers {
    empty: Arc<Mutex<Vec<Vec<u8>>>>,
    queued_bytes: Arc<AtomicUsize>,
}

impl Buffers {
    /// Counts a buffer that is to be queued, until it is [released](Self::release). Returns it, and whether it fits.
    fn hold(&self, mut buffer: Vec<u8>, bytes_max: usize) -> (Vec<u8>, bool) {
        if buffer.len() < BUFFER_BYTES / 2 {
            let tight = buffer.as_slice().to_vec();
            self.give(std::mem::replace(&mut buffer, tight));
        }
        let fits = self.queued_bytes.fetch_add(buffer.capacity(), Ordering::Relaxed) < bytes_max;
        (buffer, fits)
    }

    fn release(&self, buffer: Vec<u8>) {
        self.queued_bytes.fetch_sub(buffer.capacity(), Ordering::Relaxed);
        self.give(buffer);
    }

    fn give(&self, mut buffer: Vec<u8>) {
        let mut kept = self.empty.lock();
        if kept.len() < EMPTY_BUFFERS && (BUFFER_BYTES..=2 * BUFFER_BYTES).contains(&buffer.capacity()) {
            buffer.clear();
            kept.push(buffer);
        }
    }

    fn take(&self) -> Vec<u8> {
        self.empty.lock().pop().unwrap_or_else(|| Vec::with_capacity(BUFFER_BYTES + RECORD_BYTES))
    }
}

/// A worker's access to the writer thread.
#[derive(Clone)]
pub struct LogQueue {
    totals: Totals,
    queue: Sender<Vec<u8>>,
    memory: Buffers,
    dropped: Arc<AtomicU64>,
    is_off: bool,
    ring: Option<Arc<Ring>>,
    store: Option<Arc<Store>>,
}

impl LogQueue {
    /// Counts for one worker.
    pub fn counts(&self) -> Arc<Counts> {
        self.totals.worker()
    }

    /// Where one worker's records go; `None`: nowhere.
    pub fn sink(&self) -> Option<Box<dyn RecordSink>> {
        (!self.is_off || self.ring.is_some() || self.store.is_some())
            .then(|| Box::new(self.clone()) as Box<dyn RecordSink>)
    }
}

impl RecordSink for LogQueue {
    fn write(&self, buffer: Vec<u8>, is_excess: bool, of_teams: &[(u64, Range<usize>)]) {
        // Not on the writer's thread, which a full disk or pipe may hold up.
        if let Some(ring) = &self.ring {
            ring.push(&buffer, is_excess, of_teams);
        }
        if self.is_off {
            return self.memory.give(buffer);
        }
        let (buffer, fits) = self.memory.hold(buffer, if is_excess { EXCESS_BYTES_MAX } else { QUEUE_BYTES_MAX });
        let queued = if fits { self.queue.try_send(buffer) } else { Err(TrySendError::Full(buffer)) };
        if let Err(TrySendError::Full(buffer) | TrySendError::Closed(buffer)) = queued {
            self.dropped.fetch_add(records(&buffer), Ordering::Relaxed);
            self.memory.release(buffer);
        }
    }

    fn keep(&self, records: &[u8], is_excess: bool, runs: &[(Owner, Range<usize>)]) {
        if let Some(store) = &self.store {
            store.push_all(
                &mut runs.iter().map(|(owner, run)| (Share { owner: *owner, is_excess }, &records[run.clone()])),
            );
        }
    }

    fn expect_bodies(&self) {
        if let Some(store) = &self.store {
            store.expect_bodies();
        }
    }

    fn buffer(&self) -> Vec<u8> {
        self.memory.take()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes so much, then fails once.
    struct Full {
        room: usize,
        taken: Arc<Mutex<Vec<u8>>>,
    }

    impl Write for Full {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            let room = std::mem::replace(&mut self.room, usize::MAX);
            if room == 0 {
                return Err(io::ErrorKind::StorageFull.into());
            }
            let taken = room.min(bytes.len());
            self.taken.lock().extend_from_slice(&bytes[..taken]);
            self.room = room - taken;
            Ok(taken)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn excess_records_leave_room_for_the_others() {
        let (queue, mut unread) = channel(QUEUE_BUFFERS);
        let (totals, memory, dropped) = Default::default();
        let log = LogQueue { totals, queue, memory, dropped, is_off: false, ring: None, store: None };
        (0..100).for_each(|_| log.write(vec![b'\n'; BUFFER_BYTES], true, &[]));
        (0..1000).for_each(|_| log.write(b"{}\n".into(), false, &[]));
        let (excess, others): (Vec<_>, Vec<_>) =
            std::iter::from_fn(|| unread.try_recv().ok()).partition(|buffer| buffer[0] == b'\n');
        assert_eq!((excess.len(), others.len()), (64, 1000));
        assert_eq!(log.dropped.load(Ordering::Relaxed), 36 * BUFFER_BYTES as u64);
    }

    #[test]
    fn a_torn_record_takes_none_with_it() {
        for (room, expected, lost) in
            [(6, "{1}\n{2\n{3}\n", 1), (4, "{1}\n{3}\n", 1), (0, "{3}\n", 2), (99, "{1}\n{2}\n{3}\n", 0)]
        {
            let (buffers, queue) = channel(2);
            for buffer in ["{1}\n{2}\n", "{3}\n"] {
                buffers.try_send(buffer.as_bytes().to_vec()).expect("there is room");
            }
            drop(buffers);
            let (taken, dropped) = (Arc::default(), AtomicU64::new(0));
            let reserve = DiskReserve { directory: Default::default(), free_bytes_min: None };
            let reopen = Reopen { output: Output::Off, reserve, is_due: Arc::default() };
            write_all(
                Box::new(Full { room, taken: Arc::clone(&taken) }),
                &reopen,
                queue,
                &Buffers::default(),
                &dropped,
            );
            assert_eq!((&*String::from_utf8_lossy(&taken.lock()), dropped.into_inner()), (expected, lost));
        }
    }
}
