//! Ports for what has to know its address before it listens, and for addresses that refuse connections.

use std::{
    net::SocketAddr,
    ops::Range,
    os::{linux::net::SocketAddrExt, unix::net as unix},
    sync::Mutex,
};

use tokio::net::TcpSocket;

/// A process claims so many ports at once.
const BLOCK: u16 = 200;

/// The first of `count` ports in a row that no other test gets. They lie below 32768, where Linux hands out none by itself.
pub fn reserve(count: u16) -> u16 {
    static LEFT: Mutex<Range<u16>> = Mutex::new(0..0);
    let mut left = LEFT.lock().unwrap();
    let mut firsts = std::iter::repeat_with(|| {
        if left.len() < usize::from(count) {
            *left = claim_block();
        }
        left.start += count;
        left.start - count
    });
    firsts.find(|first| (*first..first + count).all(is_free)).unwrap()
}

/// A port looks free until its node listens, which may take seconds. So processes that run tests at the same time tell each
/// other by the name of a socket, which ends with the process.
fn claim_block() -> Range<u16> {
    let claim = |first: &u16| {
        let name = unix::SocketAddr::from_abstract_name(format!("octelium-test-ports-{first}")).unwrap();
        unix::UnixDatagram::bind_addr(&name).map(std::mem::forget).is_ok()
    };
    let first = (10_000..32_768 - BLOCK).step_by(BLOCK.into()).find(claim).expect("too many tests run at once");
    first..first + BLOCK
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
