//! Guards a stream. A [`Splitter`] makes [`Event`]s of its bytes, each [`Sieve`] and [`Batch`] holds them until their texts are
//! decided, and a [`Writer`] makes bytes again.
//!
//! Events keep their number and order, and only the texts in them change. A replacement stands in the event where its match
//! begins. Only an event whose texts are in no known format is dropped.

mod batch;
mod ending;
mod envelope;
mod event;
mod pieces;
mod sieve;

pub use self::{
    batch::Batch,
    event::{Event, Splitter, Writer},
    sieve::Sieve,
};

/// The most bytes of events that wait for a decision, beside the first.
const WAITING_BYTES_MAX: usize = 8 << 20;
