//! How the request path reaches an upstream that a connected Session serves. It doesn't know where the tunnel ends.

use std::io;

use futures_util::future::LocalBoxFuture;
use octelium_actors::sessions::Listener;
use tokio::io::{AsyncRead, AsyncWrite};

/// A connection through a tunnel.
pub trait TunnelIo: AsyncRead + AsyncWrite + Unpin {}

impl<T: AsyncRead + AsyncWrite + Unpin> TunnelIo for T {}

/// The tunnels of all nodes.
pub trait Tunnels {
    /// False if the client is known not to answer now.
    fn is_responsive(&self, listener: &Listener) -> bool;

    /// Opens a connection to a client's listener, within a few seconds.
    fn dial<'a>(&'a self, listener: &'a Listener) -> LocalBoxFuture<'a, io::Result<Box<dyn TunnelIo>>>;
}

/// No client was reached. The upstream behind it wasn't even tried.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Disconnected(String);

pub(super) fn disconnected(cause: String) -> io::Error {
    io::Error::other(Disconnected(cause))
}

pub(super) fn is_disconnected(error: &io::Error) -> bool {
    error.get_ref().is_some_and(|error| error.is::<Disconnected>())
}
