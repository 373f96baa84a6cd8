//! One worker's buffers. Locks are taken for a batch, never for a single request.

use std::{
    cell::{Cell, RefCell},
    sync::{Arc, atomic::Ordering},
};

use bytes::Bytes;

use crate::{
    Options, Signal, Telemetry,
    metrics::{Instrument, Measurement, Samples},
    queue::Chunk,
};

/// The size of a buffer. It is handed over when it has less than [`ITEM_BYTES`] left, or by [`Recorder::flush`].
const CHUNK_BYTES: usize = 64 << 10;
/// Room for a usual record. A larger one makes the buffer grow.
const ITEM_BYTES: usize = 3 << 10;

/// Records the logs, spans and measurements of one thread.
pub struct Recorder {
    telemetry: Arc<Telemetry>,
    version: Cell<u64>,
    options: Cell<Options>,
    logs: RefCell<Buffers>,
    spans: RefCell<Buffers>,
    model_spans: RefCell<Buffers>,
    samples: RefCell<Samples>,
}

struct Buffers {
    signal: Signal,
    /// For usual items, and for [excess](Chunk::is_excess) ones.
    parts: [Buffer; 2],
}

#[derive(Default)]
struct Buffer {
    bytes: Vec<u8>,
    items: u64,
}

impl Recorder {
    /// A recorder with empty buffers.
    pub fn new(telemetry: Arc<Telemetry>) -> Self {
        let [logs, spans, model_spans] = [Signal::Logs, Signal::Traces, Signal::ModelTraces]
            .map(|signal| RefCell::new(Buffers { signal, parts: Default::default() }));
        Self {
            telemetry,
            version: Cell::new(0),
            options: Cell::default(),
            logs,
            spans,
            model_spans,
            samples: RefCell::default(),
        }
    }

    /// What is to be recorded now.
    #[inline]
    pub fn options(&self) -> Options {
        let version = self.telemetry.version.load(Ordering::Acquire);
        if self.version.replace(version) != version {
            self.options.set(*self.telemetry.options.read());
        }
        self.options.get()
    }

    /// Takes the log record that `write` appends.
    pub fn log(&self, is_excess: bool, write: impl FnOnce(&mut Vec<u8>)) {
        self.logs.borrow_mut().append(&self.telemetry, is_excess, write);
    }

    /// Takes the span that `write` appends.
    pub fn span(&self, is_of_model: bool, is_excess: bool, write: impl FnOnce(&mut Vec<u8>)) {
        let spans = if is_of_model { &self.model_spans } else { &self.spans };
        spans.borrow_mut().append(&self.telemetry, is_excess, write);
    }

    /// Takes a measurement. `labels` has a value for each of the instrument's labels; an empty one is left out.
    #[inline]
    pub fn measure(&self, instrument: &'static Instrument, labels: &[&str], measurement: Measurement) {
        let mut samples = self.samples.borrow_mut();
        if samples.push(instrument, labels, measurement) {
            self.telemetry.registry.try_add(&mut samples);
        }
    }

    /// Hands over what is buffered.
    pub fn flush(&self) {
        self.logs.borrow_mut().flush(&self.telemetry);
        self.spans.borrow_mut().flush(&self.telemetry);
        self.model_spans.borrow_mut().flush(&self.telemetry);
        self.telemetry.registry.try_add(&mut self.samples.borrow_mut());
    }
}

impl Drop for Recorder {
    fn drop(&mut self) {
        self.telemetry.registry.add(self.samples.get_mut());
        self.flush();
    }
}

impl Buffers {
    fn append(&mut self, telemetry: &Telemetry, is_excess: bool, write: impl FnOnce(&mut Vec<u8>)) {
        let buffer = &mut self.parts[usize::from(is_excess)];
        write(&mut buffer.bytes);
        buffer.items += 1;
        if buffer.bytes.len() + ITEM_BYTES > CHUNK_BYTES {
            self.flush(telemetry);
        }
    }

    fn flush(&mut self, telemetry: &Telemetry) {
        for (buffer, is_excess) in self.parts.iter_mut().zip([false, true]).filter(|(buffer, _)| buffer.items > 0) {
            let full = std::mem::replace(&mut buffer.bytes, Vec::with_capacity(CHUNK_BYTES));
            // A buffer with much spare capacity is copied, so that a queue's bound is a bound on memory.
            let is_tight = full.capacity() - full.len() <= full.len() / 16;
            let bytes = if is_tight { full.into() } else { Bytes::copy_from_slice(&full) };
            telemetry.publish(self.signal, &Chunk { bytes, items: std::mem::take(&mut buffer.items), is_excess });
        }
    }
}
