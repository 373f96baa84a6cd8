//! The sockets on which callers connect.

use std::{
    io,
    net::{Shutdown, SocketAddr, TcpStream},
};

use socket2::{Domain, Protocol, Socket, Type};

use crate::system::handover::{self, Inherited};

/// The most connections that wait in one accept queue.
pub const BACKLOG: i32 = 1024;

/// A socket for one worker that is bound but doesn't listen yet. The sockets of all workers share the address.
///
/// # Errors
/// If the address can't be had.
pub fn bind(address: SocketAddr) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    socket.set_reuse_address(true)?;
    socket.set_reuse_port(true)?;
    socket.set_nonblocking(true)?;
    socket.set_tcp_nodelay(true)?; // accepted connections inherit it
    octelium_proxy::upstream::forward::buffers::limit_unsent(&socket);
    socket.bind(&address.into())?;
    Ok(socket)
}

/// A worker's socket, with its part of the connections that the node had accepted there before it restarted.
pub struct Bound {
    pub socket: Socket,
    pub accepted: Vec<TcpStream>,
}

/// At least one socket for each worker. After a restart with fewer workers there are more, since closing one would reset
/// the connections in its queue.
///
/// # Errors
/// If the address can't be had.
pub fn bind_all(mut address: SocketAddr, workers: usize) -> io::Result<Vec<Bound>> {
    let Inherited { listeners: mut sockets, connections } = handover::take(address);
    // Workers share a port. Another process or listener could share it too, and would take a part of the connections.
    if sockets.is_empty() && address.port() != 0 {
        probe(address)?;
    }
    while sockets.len() < workers {
        let socket = match sockets.first() {
            // It was the listener of another setting.
            Some(first) if !first.reuse_port()? => first.try_clone()?,
            _ => bind(address)?,
        };
        address = socket.local_addr()?.as_socket().unwrap_or(address); // port 0: the others take the one that was found
        sockets.push(socket);
    }
    let mut all: Vec<_> = sockets.into_iter().map(|socket| Bound { socket, accepted: Vec::new() }).collect();
    for (index, connection) in connections.into_iter().enumerate() {
        all[index % workers].accepted.push(connection);
    }
    Ok(all)
}

/// Opens the accept queue: from now on callers can connect.
///
/// # Errors
/// If the address was taken meanwhile.
pub fn listen(socket: Socket) -> io::Result<std::net::TcpListener> {
    socket.listen(BACKLOG)?;
    Ok(socket.into())
}

/// Checks that nobody listens at the address, which [`bind`] can't tell.
///
/// # Errors
/// If somebody does, or the address can't be had.
pub fn probe(address: SocketAddr) -> io::Result<()> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    socket.set_reuse_address(true)?;
    socket.bind(&address.into())?;
    socket.listen(1)?;
    // A child process that is being spawned holds a copy of the socket, which would go on listening.
    socket.shutdown(Shutdown::Both).ok(); // other systems than Linux may refuse this
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_accepted_connection_sends_without_delay() {
        let listener = listen(bind(([127, 0, 0, 1], 0).into()).unwrap()).unwrap();
        listener.set_nonblocking(false).unwrap();
        let _caller = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        assert!(listener.accept().unwrap().0.nodelay().unwrap());
    }
}
