//! Serves the connections of callers with the two engines.
//!
//! Generic code and futures are compiled in the crate that uses them, and the node's own crate is compiled for size. So the
//! engines, the pipeline and TLS are put together here, once, behind trait objects.

mod rewind;

use std::{any::Any, pin::Pin};

use octelium_http1::Drain;
use socket2::SockRef;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
};
use tokio_rustls::server::TlsStream;

pub use self::rewind::Rewind;
use crate::Connection;

/// A byte stream of any kind.
pub trait Stream: AsyncRead + AsyncWrite + Unpin + Any {}

impl<T: AsyncRead + AsyncWrite + Unpin + Any> Stream for T {}

/// A caller's connection.
pub type Downstream = Rewind<Box<dyn Stream>>;

/// Runs until a connection ends.
pub type Serving<'a, E> = Pin<Box<dyn Future<Output = Result<(), E>> + 'a>>;

/// A connection without TLS.
#[inline(never)]
pub fn plain(stream: Rewind<TcpStream>) -> Downstream {
    stream.map(|stream| Box::new(stream) as _)
}

/// A connection after its TLS handshake.
#[inline(never)]
pub fn tls(stream: Box<TlsStream<Rewind<TcpStream>>>) -> Downstream {
    Rewind::new(stream)
}

/// Makes a socket hold back what doesn't fill a packet, until it is shut down. A stream in a tunnel has no socket.
fn cork(io: &Downstream) {
    let stream: &dyn Any = &**io.get_ref();
    let below_tls = || Some(stream.downcast_ref::<TlsStream<Rewind<TcpStream>>>()?.get_ref().0.get_ref());
    if let Some(socket) = stream.downcast_ref::<TcpStream>().or_else(below_tls) {
        octelium_platform::cork(&SockRef::from(socket));
    }
}

impl Connection {
    /// Serves HTTP/1.1.
    #[inline(never)]
    pub fn serve_http1<'a>(
        &'a self,
        io: Downstream,
        limits: &'a octelium_http1::Limits,
        drain: &'a Drain,
    ) -> Serving<'a, octelium_http1::ServeError> {
        Box::pin(octelium_http1::serve_with_cork(io, cork, limits, self, drain))
    }

    /// Serves HTTP/2.
    #[inline(never)]
    pub fn serve_http2<'a>(
        &'a self,
        io: Downstream,
        limits: &'a octelium_http2::Limits,
        drain: &'a Drain,
    ) -> Serving<'a, octelium_http2::ServeError> {
        Box::pin(octelium_http2::serve(io, limits, self, drain))
    }
}
