//! The name server inside tunnels. It answers for `local.<domain>` and forwards all other questions: a client may make
//! it the only name server of its host.

use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use octelium_actors::{router::Routes, view::View};
use octelium_http::occupancy::{Occupancy, WhenFull};
use octelium_tunnel::{
    Datagram, Stream, Tunnel,
    dns::{Answer, Query},
};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    net::{TcpStream, UdpSocket},
    sync::{OwnedSemaphorePermit, Semaphore},
    time::timeout,
};

/// How long one name server has for an answer.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);
/// How long a client's TCP connection may take for one question and its answer.
const TCP_IDLE: Duration = Duration::from_secs(10);
/// Questions that the node forwards at once. Each holds a socket.
const FORWARDED_MAX: usize = 1024;

/// How a client asks.
pub enum Question {
    /// With a datagram.
    Udp(Tunnel, Datagram),
    /// On a connection.
    Tcp(Stream),
}

/// A question that counts among its client's.
pub struct Asked {
    pub(super) question: Question,
    pub(super) permit: OwnedSemaphorePermit,
}

/// The name server.
pub struct Dns {
    routes: Arc<View<Routes>>,
    resolvers: Vec<SocketAddr>,
    forwarded: Semaphore,
}

impl Dns {
    /// Without `resolvers` it forwards to those of the system, as they are now.
    pub(super) fn new(routes: Arc<View<Routes>>, resolvers: Option<Vec<SocketAddr>>) -> Self {
        Self {
            routes,
            resolvers: resolvers.unwrap_or_else(crate::system::resolvers::of_system),
            forwarded: Semaphore::new(FORWARDED_MAX),
        }
    }

    /// Answers a question, or all that come on a connection. What isn't a query gets no answer.
    pub async fn serve(&self, Asked { question, permit: _permit }: Asked) {
        match question {
            Question::Udp(tunnel, Datagram { from, to, payload }) => {
                if let Some(payload) = self.answer(&payload, false).await {
                    tunnel.send(&Datagram { from: to, to: from, payload });
                }
            }
            Question::Tcp(mut stream) => {
                let mut answer_next = async || {
                    let query = read_message(&mut stream).await.ok()?;
                    write_message(&mut stream, &self.answer(&query, true).await?).await.ok()
                };
                while let Ok(Some(())) = timeout(TCP_IDLE, answer_next()).await {}
            }
        }
    }

    async fn answer(&self, message: &[u8], is_tcp: bool) -> Option<Vec<u8>> {
        let query = Query::parse(message)?;
        if let Some(answer) = self.own(&query.name) {
            return Some(query.respond(answer));
        }
        let Ok(_permit) = self.forwarded.try_acquire() else { return Some(query.respond(Answer::Failed)) };
        for resolver in &self.resolvers {
            let forwarded = async {
                if is_tcp { by_tcp(*resolver, message).await } else { by_udp(*resolver, message, &query).await }
            };
            match timeout(ANSWER_WITHIN, forwarded).await {
                Ok(Ok(response)) if is_failure(&response) => {}
                Ok(Ok(response)) if is_tcp || response.len() <= Datagram::PAYLOAD_BYTES_MAX => return Some(response),
                Ok(Ok(_)) => return Some(query.respond(Answer::Truncated)),
                Ok(Err(_)) | Err(_) => {}
            }
        }
        Some(query.respond(Answer::Failed))
    }

    /// The answer, if the name is the cluster's. Such a name never leaves the node.
    fn own(&self, name: &str) -> Option<Answer> {
        let routes = self.routes.load();
        let labels = name.strip_suffix(&*routes.domain)?.strip_suffix("local.")?;
        let address = || routes.route(name).and_then(|route| routes.directory().address(route));
        (labels.is_empty() || labels.ends_with('.')).then(|| address().map_or(Answer::Unknown, Answer::Address))
    }

    pub(crate) fn occupancy(&self) -> Occupancy {
        Occupancy::from_free("tunnel_dns_queries", WhenFull::Refuse, self.forwarded.available_permits(), FORWARDED_MAX)
    }
}

/// Whether the code is SERVFAIL, NOTIMP or REFUSED (RFC 1035 §4.1.1), which say nothing about the name.
fn is_failure(response: &[u8]) -> bool {
    response.get(3).is_none_or(|flags| matches!(flags & 0x0f, 2 | 4 | 5))
}

/// Asks from a port of its own, which the system chooses at random.
async fn by_udp(resolver: SocketAddr, message: &[u8], query: &Query<'_>) -> io::Result<Vec<u8>> {
    let any: IpAddr = if resolver.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0)).await?;
    socket.connect(resolver).await?;
    socket.send(message).await?;
    // One byte more than fits tells that an answer is too large.
    let mut response = vec![0; Datagram::PAYLOAD_BYTES_MAX + 1];
    loop {
        let length = socket.recv(&mut response).await?;
        if query.is_answered_by(&response[..length]) {
            response.truncate(length);
            return Ok(response);
        }
    }
}

async fn by_tcp(resolver: SocketAddr, message: &[u8]) -> io::Result<Vec<u8>> {
    let mut stream = TcpStream::connect(resolver).await?;
    write_message(&mut stream, message).await?;
    read_message(&mut stream).await
}

/// Over TCP a message has its length in front (RFC 1035 §4.2.2).
async fn read_message(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
    let mut message = vec![0; stream.read_u16().await?.into()];
    stream.read_exact(&mut message).await?;
    Ok(message)
}

async fn write_message(stream: &mut (impl AsyncWrite + Unpin), message: &[u8]) -> io::Result<()> {
    let length = u16::try_from(message.len()).map_err(io::Error::other)?;
    stream.write_all(&[&length.to_be_bytes(), message].concat()).await
}
