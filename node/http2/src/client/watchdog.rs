//! Finds connections to upstreams that have died silently, as behind a relay or NAT that has forgotten them.
//!
//! A connection that is silent where something is expected gets a probe, and no new streams until anything arrives.

use std::task::{Context, Poll, ready};
use std::time::Duration;

use octelium_http1::clock;
use octelium_http1::shared::Timer;

use crate::connection::Connection;

/// The silence after which a connection is probed, if a stream has begun within it, and otherwise.
const AFTER_REQUEST: Duration = Duration::from_secs(1);
const AT_REST: Duration = Duration::from_secs(30);

pub(super) struct Watchdog {
    /// How long the answer to a probe may take. An upstream that computes on its only thread may need long.
    timeout: Duration,
    /// The connection's counts when bytes last arrived.
    bytes_read: u64,
    last_id: u32,
    timer: Timer,
    wait: Duration,
}

impl Watchdog {
    pub(super) fn new(connection: &Connection, timeout: Duration) -> Self {
        Self { timeout, bytes_read: connection.peer.bytes_read, last_id: 0, timer: Timer::default(), wait: AT_REST }
    }

    /// Called after each turn. Ready when the connection is dead.
    pub(super) fn poll(&mut self, connection: &mut Connection, cx: &mut Context<'_>) -> Poll<()> {
        if self.bytes_read != connection.peer.bytes_read {
            (self.bytes_read, self.last_id) = (connection.peer.bytes_read, connection.last_id);
            (connection.peer.heard_at, connection.peer.is_probed) = (clock::now(), false);
            self.timer.clear();
        }
        let wait = match connection.peer.is_probed {
            true => self.timeout,
            false if connection.last_id != self.last_id => AFTER_REQUEST,
            false => AT_REST,
        };
        if std::mem::replace(&mut self.wait, wait) != wait {
            self.timer.clear();
        }
        ready!(self.timer.poll_after(wait, cx));
        if connection.peer.is_probed {
            return Poll::Ready(());
        }
        connection.probe();
        self.timer.clear();
        cx.waker().wake_by_ref();
        Poll::Pending
    }
}
