//! An upgraded connection whose bytes the handler reads and writes itself.

use std::any::Any;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::BytesMut;
use octelium_http::{Observe, TimeLimit, Upgrade};

use super::{TunnelTimeouts, UpgradedStream};
use crate::client::Stream;
use crate::wire;

/// A backlog beyond this stays in the kernel.
const READ_BYTES_MAX: usize = 16 * 1024;

/// One side's connection after a 101.
pub struct Switched {
    pub io: Box<dyn Stream>,
    /// Read and not yet consumed. At first, what has arrived together with the head.
    pub buffered: BytesMut,
    /// An upstream's configured limit, which replaces [`TunnelTimeouts::idle_timeout`].
    pub idle: Option<TimeLimit>,
}

impl Switched {
    /// The upstream's side, if this engine's client has made the upgrade.
    pub fn of(upgrade: Box<dyn Upgrade>) -> Option<Self> {
        let upgrade: Box<dyn Any> = upgrade;
        let UpgradedStream { wire, idle, .. } = *upgrade.downcast().ok()?;
        Some(Self { io: wire.io, buffered: wire.buffer, idle })
    }

    /// Reads once into `buffered`; 0 is the end of the stream.
    pub fn poll_fill(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        wire::poll_append(&mut self.io, &mut self.buffered, READ_BYTES_MAX, cx)
    }
}

type Serving = Pin<Box<dyn Future<Output = ()>>>;

/// The upgrade of a 101 that gets the client's side. The engine closes the connection when the future ends.
pub struct Takeover(pub Box<dyn FnOnce(Switched, TunnelTimeouts) -> Serving>);

impl Upgrade for Takeover {
    /// The engine sees none of the bytes, so it has nothing to report.
    fn observe(&mut self, _observer: Box<dyn Observe>) {}
}
