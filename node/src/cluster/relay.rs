//! Carries a connection to a client whose tunnel ends at another node.
//!
//! Each has a TLS connection of its own to the cluster's port, told from Raft's by ALPN: a slow one holds up no other,
//! and the workers' pools keep them like any connection to an upstream. The asking node sends a [`Header`], the other
//! answers with one byte, and from then on it copies bytes.

use std::{io, os::fd::AsFd, time::Duration};

use anyhow::{Context, Result, ensure};
use bytes::{Buf, BufMut};
use octelium_actors::sessions::ConnectionId;
use octelium_consensus::Replica;
use octelium_proxy::upstream::forward::tcp;
use octelium_tunnel::Stream;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::timeout,
};
use tokio_rustls::{client, server};
use uuid::Uuid;

use super::{authority::is_of_node, link::TlsLink, tls};

/// For the connection to the other node. A request has few seconds in which it waits for the client to come back.
const CONNECT_WITHIN: Duration = Duration::from_secs(2);
/// For the header, and for the answer to it, which waits for the client's.
const ANSWER_WITHIN: Duration = Duration::from_secs(4);
const OPEN: u8 = 1;
const REFUSED: u8 = 0;

/// Who asks, and for what.
struct Header {
    node: u64,
    connection: ConnectionId,
    port: u16,
}

impl Header {
    const BYTES: usize = 30;

    fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(Self::BYTES);
        bytes.put_u64(self.node);
        bytes.put_u128(self.connection.session);
        bytes.put_u32(self.connection.number);
        bytes.put_u16(self.port);
        bytes
    }

    fn decode(bytes: &[u8; Self::BYTES]) -> Self {
        let mut bytes = &bytes[..];
        let (node, session, number, port) = (bytes.get_u64(), bytes.get_u128(), bytes.get_u32(), bytes.get_u16());
        Self { node, connection: ConnectionId { session, number }, port }
    }
}

/// The asking side.
pub struct Relay {
    pub(super) link: TlsLink,
    pub(super) replica: Replica,
}

impl Relay {
    /// Connects to a port in a tunnel that ends at `node`.
    ///
    /// # Errors
    /// If that node can't be reached, or can't reach the client.
    pub async fn dial(
        &self,
        node: u64,
        connection: ConnectionId,
        port: u16,
    ) -> io::Result<client::TlsStream<TcpStream>> {
        let dialling = async {
            let member = self.replica.known_members().into_iter().find(|member| member.id == node);
            let address = member.context("it has left the cluster")?.address;
            let connecting = timeout(CONNECT_WITHIN, self.link.connect(node, &address, tls::RELAY));
            let mut stream = connecting.await.context("connecting")??;
            tcp::keep_alive(stream.get_ref().0)?;
            stream.write_all(&Header { node: self.replica.node_id(), connection, port }.encode()).await?;
            stream.flush().await?;
            let answer = timeout(ANSWER_WITHIN, stream.read_u8()).await.context("waiting for its answer")??;
            ensure!(answer == OPEN, "it has no connection to the client");
            Ok(stream)
        };
        dialling.await.map_err(|error| io::Error::other(format!("node {node:016x}: {error:#}")))
    }
}

/// Another node's connection, on its way to a worker.
pub struct Relayed {
    stream: server::TlsStream<TcpStream>,
    header: Header,
}

impl Relayed {
    /// Reads the header.
    ///
    /// # Errors
    /// If it doesn't come, or doesn't come from a member of the cluster.
    pub(super) async fn accept(
        mut stream: server::TlsStream<TcpStream>,
        cluster: Uuid,
        replica: &Replica,
    ) -> Result<Self> {
        let mut bytes = [0; Header::BYTES];
        timeout(ANSWER_WITHIN, stream.read_exact(&mut bytes)).await.context("waiting for a relay's header")??;
        let header = Header::decode(&bytes);
        let certificate = stream.get_ref().1.peer_certificates().and_then(|chain| chain.first());
        let is_proven = certificate.is_some_and(|certificate| is_of_node(certificate, cluster, header.node));
        let is_member = replica.known_members().iter().any(|member| member.id == header.node);
        ensure!(is_proven && is_member, "only nodes of this cluster may reach its clients");
        Ok(Self { stream, header })
    }

    /// Connects to the client's port with `connect`, and copies bytes until either side ends.
    ///
    /// # Errors
    /// If a side fails. TLS then ends without its closing alert, so that the other node sees a failure too.
    pub async fn serve(self, connect: impl AsyncFnOnce(ConnectionId, u16) -> io::Result<Stream>) -> io::Result<()> {
        let Self { mut stream, header } = self;
        // The socket moves to this worker's runtime: the control runtime, with Raft, isn't woken for its bytes.
        let socket = stream.get_mut().0;
        *socket = TcpStream::from_std(socket.as_fd().try_clone_to_owned()?.into())?;
        tcp::keep_alive(&*socket)?;
        let connected = connect(header.connection, header.port).await;
        stream.write_u8(if connected.is_ok() { OPEN } else { REFUSED }).await?;
        stream.flush().await?;
        octelium_tunnel::splice(connected?, &mut stream).await
    }
}
