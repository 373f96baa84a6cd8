//! The least that a proxy can cost: one thread that waits on epoll, and copies each message with one read and one write.
//!
//! It parses nothing, so each caller gets a connection of its own to the upstream. It keeps nothing either: a message that
//! doesn't fit into the other socket's buffer ends both connections, and so fails the row.

use std::{
    io::{self, ErrorKind, Read, Write},
    net::SocketAddr,
};

use anyhow::Result;
use mio::{
    Events, Interest, Poll, Token,
    net::{TcpListener, TcpStream},
};

/// Any other token is twice the index of a pair, plus the side.
const LISTENER: Token = Token(usize::MAX);

/// Forwards until it is killed.
pub fn run(address: SocketAddr, upstream: SocketAddr) -> Result<()> {
    let (mut poll, mut listener) = (Poll::new()?, TcpListener::bind(address)?);
    poll.registry().register(&mut listener, LISTENER, Interest::READABLE)?;
    let (mut events, mut buffer) = (Events::with_capacity(1024), vec![0; 64 << 10]);
    let mut pairs: Vec<Option<[TcpStream; 2]>> = Vec::new();
    loop {
        match poll.poll(&mut events, None) {
            Err(error) if error.kind() == ErrorKind::Interrupted => continue,
            result => result?,
        }
        for event in &events {
            if event.token() == LISTENER {
                while let Ok((caller, _)) = listener.accept() {
                    add(&poll, &mut pairs, caller, upstream)?;
                }
                continue;
            }
            let (index, side) = (event.token().0 / 2, event.token().0 % 2);
            if let Some(pair) = &pairs[index]
                && copy(&pair[side], &pair[1 - side], &mut buffer, event.is_read_closed()).is_err()
            {
                pairs[index] = None;
            }
        }
    }
}

fn add(poll: &Poll, pairs: &mut Vec<Option<[TcpStream; 2]>>, caller: TcpStream, upstream: SocketAddr) -> Result<()> {
    let upstream = std::net::TcpStream::connect(upstream)?;
    upstream.set_nonblocking(true)?;
    let index = pairs.iter().position(Option::is_none).unwrap_or_else(|| {
        pairs.push(None);
        pairs.len() - 1
    });
    for (side, stream) in pairs[index].insert([caller, TcpStream::from_std(upstream)]).iter_mut().enumerate() {
        stream.set_nodelay(true)?;
        poll.registry().register(stream, Token(2 * index + side), Interest::READABLE)?;
    }
    Ok(())
}

/// Copies what has arrived. Fails if the connection has ended.
fn copy(mut from: &TcpStream, mut to: &TcpStream, buffer: &mut [u8], is_closing: bool) -> io::Result<()> {
    loop {
        let count = match from.read(buffer) {
            Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
            result => result?,
        };
        to.write_all(&buffer[..count])?;
        // A short read has emptied the socket. Only an end that came with the data would cause no further event.
        if count < buffer.len() && !is_closing {
            return Ok(());
        }
    }
}
