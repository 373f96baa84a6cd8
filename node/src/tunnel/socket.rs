//! Binds the UDP port of tunnels.

use std::{
    io,
    net::{SocketAddr, UdpSocket},
};

use anyhow::{Context, Result};
use socket2::{Domain, Protocol, Socket, Type};

use crate::config::{Config, Listen, TunnelListen};

/// One socket for each worker, or none. `listeners` are those of HTTP, with their ports filled in.
///
/// # Errors
/// If the address that `tunnelListen` names can't be had. Without that setting the node goes on without UDP.
pub fn bind(config: &Config, listeners: &[Listen]) -> Result<Vec<UdpSocket>> {
    let https = listeners.iter().zip(&config.listen).find(|(listen, _)| listen.is_tls);
    match (config.tunnel.listen, https) {
        (TunnelListen::Off, _) | (TunnelListen::LikeHttps, None) => Ok(Vec::new()),
        (TunnelListen::At(address), _) => {
            shared(address, config.workers).with_context(|| format!("tunnelListen: listening on UDP {address}"))
        }
        (TunnelListen::LikeHttps, Some((Listen { address, .. }, written))) => {
            // If any port would do for https, any will do here.
            let sockets = shared(*address, config.workers).or_else(|_| shared(written.address, config.workers));
            Ok(sockets.unwrap_or_else(|error| {
                tracing::warn!(%address, %error, "the official client can't connect: set tunnelListen to a free UDP port");
                Vec::new()
            }))
        }
    }
}

/// Sockets that share a port. The kernel hands all datagrams of a sender to the same one.
fn shared(address: SocketAddr, count: usize) -> io::Result<Vec<UdpSocket>> {
    // Another process could share the port too, and would take a part of the clients. This fails if one has it.
    let address = UdpSocket::bind(address)?.local_addr()?;
    let bind = |_| {
        let socket = Socket::new(Domain::for_address(address), Type::DGRAM, Some(Protocol::UDP))?;
        socket.set_reuse_port(true)?;
        socket.bind(&address.into())?;
        Ok(socket.into())
    };
    (0..count).map(bind).collect()
}
