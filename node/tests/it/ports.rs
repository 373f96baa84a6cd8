//! Ports for what has to know its address before it listens, and for addresses that refuse connections.

use std::{
    net::SocketAddr,
    sync::atomic::{AtomicU16, Ordering::Relaxed},
};

use tokio::net::TcpSocket;

/// The first of `count` ports in a row that no other test gets. They lie below 32768, where Linux hands out none by itself.
pub fn reserve(count: u16) -> u16 {
    static RESERVED: AtomicU16 = AtomicU16::new(0);
    // Processes that run tests at the same time begin at different ports.
    let base = 10_000 + u16::try_from(std::process::id() % 80).unwrap() * 200;
    let mut firsts = std::iter::repeat_with(|| base + RESERVED.fetch_add(count, Relaxed));
    firsts.find(|first| (*first..first + count).all(is_free)).unwrap()
}

/// An address at which nobody listens.
pub fn free() -> SocketAddr {
    ([127, 0, 0, 1], reserve(1)).into()
}

/// Binds without listening: a child process that is being spawned may hold a copy of the socket for a moment.
fn is_free(port: u16) -> bool {
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_reuseaddr(true).unwrap();
    socket.bind(([127, 0, 0, 1], port).into()).is_ok()
}
