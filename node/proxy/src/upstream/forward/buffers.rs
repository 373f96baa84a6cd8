//! Bounds what the kernel holds for a transfer whose recipient doesn't read. Left alone, Linux queues 4 MiB in the socket that
//! sends, and several more in the one that receives.

use std::{
    cell::RefCell,
    io,
    net::{IpAddr, SocketAddr},
    time::{Duration, Instant},
};

use octelium_policy::BoundedMap;
use socket2::{Domain, SockRef};
use tokio::net::TcpStream;

/// What a socket queues beyond the bytes that are on their way. So it limits no transfer's speed, however long the path.
const UNSENT_BYTES_MAX: u32 = 64 << 10;
/// The receive buffer for a near upstream, which Linux doubles. It carries more than a gigabit a second. A fixed buffer would
/// throttle a far upstream, so there the kernel fits it to what is read in a round trip.
const NEAR_RECEIVE_BYTES: usize = 128 << 10;
const NEAR_ROUND_TRIP: Duration = Duration::from_millis(1);
/// How long a quick handshake counts. A slow one proves nothing, since the worker may have been busy.
const NEAR_FOR: Duration = Duration::from_secs(120);
const NEAR_ADDRESSES_MAX: usize = 1024;

thread_local! {
    /// The last quick handshake with each address.
    static NEAR: RefCell<BoundedMap<IpAddr, Instant, NEAR_ADDRESSES_MAX>> = RefCell::default();
}

/// Bounds what a socket queues for a peer that doesn't read. Accepted connections inherit it from the listening socket.
pub fn limit_unsent<'s>(socket: impl Into<SockRef<'s>>) {
    octelium_platform::limit_unsent(&socket.into(), UNSENT_BYTES_MAX);
}

/// Opens a connection with bounded buffers.
pub(super) async fn connect(address: SocketAddr) -> io::Result<TcpStream> {
    let socket = octelium_platform::tcp_socket(Domain::for_address(address))?;
    limit_unsent(&socket);
    let began = Instant::now();
    let was_near = NEAR.with_borrow(|near| near.get(&address.ip()).is_some_and(|seen| began - *seen < NEAR_FOR));
    if was_near {
        // After the handshake, older kernels would offer only a quarter of it as a window.
        socket.set_recv_buffer_size(NEAR_RECEIVE_BYTES)?;
    }
    match socket.connect(&address.into()) {
        Err(error) if !octelium_platform::is_in_progress(&error) => return Err(error),
        _ => {}
    }
    // Within one machine the handshake is over by now, however busy it is.
    let is_local = socket.peer_addr().is_ok();
    let stream = TcpStream::from_std(socket.into())?;
    stream.writable().await?;
    if let Some(error) = stream.take_error()? {
        return Err(error);
    }
    if is_local || began.elapsed() <= NEAR_ROUND_TRIP {
        NEAR.with_borrow_mut(|near| near.insert(address.ip(), began));
        if !was_near {
            SockRef::from(&stream).set_recv_buffer_size(NEAR_RECEIVE_BYTES)?;
        }
    }
    Ok(stream)
}
