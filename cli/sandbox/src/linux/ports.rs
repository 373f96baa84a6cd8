//! Carries TCP connections across the sandbox's border: out to the relay, and in from published ports.
//!
//! Only the inside dials Unix sockets. The command could replace a socket of its own with a link to any other.

use std::{
    fmt, io,
    net::{self, Ipv4Addr, Ipv6Addr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, copy_bidirectional_with_sizes},
    net::{TcpListener, TcpStream, UnixListener, UnixStream},
    task::JoinSet,
};

use super::init::{CONTROL, RELAY};
use crate::{Error, Port};

/// The connections that each port of the bridge serves at once. Further ones wait.
const BRIDGED_MAX: usize = 512;
/// The connections that each published port serves at once. The relay needs most of the files that `run` may open.
const PUBLISHED_MAX: usize = 48;
const BUFFER_BYTES: usize = 64 * 1024;
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// A listener outside, and the port that it leads to.
pub struct Published {
    listener: TcpListener,
    address: SocketAddr,
    inside: u16,
}

impl Published {
    pub fn bind(port: &Port) -> Result<Self, Error> {
        let listener = net::TcpListener::bind((Ipv4Addr::LOCALHOST, port.outside))
            .map_err(|error| Error::Publish(port.outside, error))?;
        listener.set_nonblocking(true)?;
        Ok(Self { address: listener.local_addr()?, listener: listener.try_into()?, inside: port.inside })
    }
}

impl fmt::Display for Published {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} leads to port {} in the sandbox", self.address, self.inside)
    }
}

/// Runs outside. Hands each connection, after the number of its port, to one that [`receive`] has opened in advance.
pub fn publish(ports: impl Iterator<Item = Published>, control: UnixListener) -> JoinSet<io::Result<()>> {
    let control = Arc::new(control);
    let serve_port = |Published { listener, inside, .. }| {
        let control = control.clone();
        serve(listener, PUBLISHED_MAX, move || {
            let control = control.clone();
            async move {
                let (mut sandbox, _) = control.accept().await?;
                sandbox.write_u16(inside).await?;
                Ok(sandbox)
            }
        })
    };
    ports.map(serve_port).collect()
}

/// Runs inside. It fails at once if no port is published.
pub async fn receive() -> io::Result<()> {
    let mut connections = JoinSet::new();
    loop {
        let mut outside = UnixStream::connect(CONTROL).await?;
        let port = outside.read_u16().await?;

        while connections.try_join_next().is_some() {}
        connections.spawn(async move {
            // A server that listens on `localhost` may have only the second.
            let addresses: [SocketAddr; 2] = [(Ipv4Addr::LOCALHOST, port).into(), (Ipv6Addr::LOCALHOST, port).into()];
            copy(TcpStream::connect(&addresses[..]).await?, outside).await
        });
    }
}

/// Runs inside. Binds a port, and returns the future that leads its connections to the relay.
pub async fn bridge(port: u16) -> io::Result<impl Future<Output = io::Result<()>>> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await?;
    Ok(serve(listener, BRIDGED_MAX, || UnixStream::connect(RELAY)))
}

async fn serve<F>(listener: TcpListener, connections_max: usize, connect: impl Fn() -> F) -> io::Result<()>
where
    F: Future<Output = io::Result<UnixStream>> + Send + 'static,
{
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            Some(_) = connections.join_next() => {}
            accepted = listener.accept(), if connections.len() < connections_max => match accepted {
                Ok((connection, _)) => {
                    let other_side = connect();
                    connections.spawn(async move { copy(connection, other_side.await?).await });
                }
                Err(_) => tokio::time::sleep(ACCEPT_PAUSE).await,
            },
        }
    }
}

async fn copy(mut tcp: TcpStream, mut unix: UnixStream) -> io::Result<()> {
    tcp.set_nodelay(true)?;
    copy_bidirectional_with_sizes(&mut tcp, &mut unix, BUFFER_BYTES, BUFFER_BYTES).await.map(drop)
}
