//! Connections to other nodes: HTTP/2 over TLS, up to three to each, so that large messages don't delay urgent ones.

use std::{
    collections::HashMap,
    io,
    net::SocketAddr,
    sync::{Arc, Mutex as StdMutex, OnceLock},
    time::Duration,
};

use anyhow::{Context, Result, bail};
use arc_swap::ArcSwap;
use bytes::Bytes;
use futures_util::{
    FutureExt, StreamExt,
    future::{BoxFuture, select_ok},
    stream::BoxStream,
};
use http::{HeaderName, Request, StatusCode};
use http_body_util::{BodyExt, Limited, StreamBody};
use hyper::{body::Frame, client::conn::http2};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use octelium_consensus::{
    question::Unanswered,
    spawn::boxed,
    transport::{CONVERSATIONS_BYTES_MAX, Lane, Link, LinkError, Method, Parts},
};
use octelium_proxy::upstream::forward::{resolver::RESOLVER, tcp};
use rustls::{
    ClientConfig,
    pki_types::{CertificateDer, ServerName},
};
use tokio::{net::TcpStream, sync::watch, time::Instant};
use tokio_rustls::{TlsConnector, client::TlsStream};
use uuid::Uuid;

use super::{
    authority::{Identity, server_name},
    incarnation::Incarnation,
    shared_connection::SharedConnection,
    tls,
};

/// Names the node that sends a request; its certificate proves it.
pub(super) const NODE: HeaderName = HeaderName::from_static("octelium-node");
/// Says which start of it; see `incarnation.rs`.
pub(super) const INCARNATION: HeaderName = HeaderName::from_static("octelium-start");
/// The status by which a node says why it can't answer a question. Nodes up to 0.5.0 take each for silence.
pub(super) const UNANSWERED: [(StatusCode, Unanswered); 3] = [
    (StatusCode::NOT_IMPLEMENTED, Unanswered::TooOld),
    (StatusCode::TOO_EARLY, Unanswered::Starting),
    (StatusCode::INTERNAL_SERVER_ERROR, Unanswered::Failed),
];
/// How long connecting may take; a request with less time doesn't wait for it. Between regions connecting takes four
/// round trips, and a second more for a lost packet. With a much longer limit, a node that comes back would be tried
/// too seldom.
const CONNECT_WITHIN: Duration = Duration::from_secs(5);
/// A node that can't be reached for this long is worth a warning; a restart takes less.
const TOLD_AFTER: Duration = Duration::from_secs(4);
/// Other nodes refuse a restarted node for a moment, while they still count on its predecessor. After this time that
/// isn't the reason any more.
const REFUSED_MAX: Duration = Duration::from_secs(8);
/// A pod's name is tried this long after its IP address.
const NAME_DELAY: Duration = Duration::from_millis(250);
/// An answer is no longer.
const ANSWER_BYTES_MAX: usize = 1 << 20;
/// A node that answers no PING for so long is gone.
const ALIVE_EVERY: Duration = Duration::from_secs(2);

type Sending = StreamBody<BoxStream<'static, Result<Frame<Bytes>, String>>>;
type Sender = http2::SendRequest<Sending>;

/// Finds a member's present IP address without DNS, if it can.
pub type Locate = Arc<dyn Fn(&str) -> Option<SocketAddr> + Send + Sync>;

/// Sends requests to other nodes. Before it is [opened](TlsLink::open) none can be reached.
#[derive(Clone)]
pub struct TlsLink {
    inner: Arc<OnceLock<Arc<Inner>>>,
    locate: Option<Locate>,
    incarnation: Incarnation,
    /// Since when every answer was that another process with this node's id is heard.
    refused: Arc<StdMutex<Option<Instant>>>,
    is_duplicate: watch::Sender<bool>,
}

struct Inner {
    /// The cluster and this node, as requests name them.
    cluster: Uuid,
    node: u64,
    config: ArcSwap<ClientConfig>,
    /// The authorities with which the connections of `peers` were made.
    trusted: StdMutex<Vec<CertificateDer<'static>>>,
    /// Knows where other pods are, if this node is one.
    locate: Option<Locate>,
    peers: StdMutex<HashMap<(u64, String), Peer>>,
    /// The nodes to which no connection can be made.
    lost: StdMutex<HashMap<u64, Unreachable>>,
}

#[derive(Clone, Default)]
struct Peer {
    urgent: SharedConnection<Sender>,
    large: SharedConnection<Sender>,
    conversations: SharedConnection<Sender>,
}

/// Why a node can't be reached.
struct Unreachable {
    since: Instant,
    reason: String,
    is_told: bool,
}

impl TlsLink {
    /// A link of one start of the node, which reaches nobody yet.
    pub fn new(incarnation: Incarnation, locate: Option<Locate>) -> Self {
        Self {
            inner: Arc::default(),
            locate,
            incarnation,
            refused: Arc::default(),
            is_duplicate: watch::Sender::new(false),
        }
    }

    /// Resolves if others hear another process with this node's id, for longer than a restart could explain.
    pub async fn duplicate_node(&self) {
        // The sender lives as long as this link.
        self.is_duplicate.subscribe().wait_for(|is_duplicate| *is_duplicate).await.ok();
    }

    /// Whether the last answer was that another process with this node's id is heard.
    pub fn is_refused(&self) -> bool {
        let since = *self.refused.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        // Later than this, the nodes that refused it have gone.
        since.is_some_and(|since| since.elapsed() < 2 * REFUSED_MAX)
    }

    /// Uses this certificate for new connections; existing ones stay. If the authorities have changed, they only finish their requests.
    ///
    /// # Errors
    /// If the identity can't be used.
    pub fn open(&self, identity: &Identity) -> Result<()> {
        let config = tls::client(identity)?;
        let inner = self.inner.get_or_init(|| {
            Arc::new(Inner {
                cluster: identity.cluster,
                node: identity.node,
                config: ArcSwap::new(config.clone()),
                trusted: StdMutex::default(),
                locate: self.locate.clone(),
                peers: StdMutex::default(),
                lost: StdMutex::default(),
            })
        });
        inner.config.store(config);
        let mut trusted = inner.trusted.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        if std::mem::replace(&mut *trusted, identity.trusted()) != identity.trusted() {
            inner.peers.lock().unwrap_or_else(std::sync::PoisonError::into_inner).clear();
        }
        Ok(())
    }

    /// A new connection to a node, for another protocol than HTTP/2. The caller sets the timeout.
    pub(super) async fn connect(&self, node: u64, address: &str, protocol: &[u8]) -> Result<TlsStream<TcpStream>> {
        let inner = self.inner.get().context("this node has no certificate yet")?;
        let mut config = ClientConfig::clone(&inner.config.load());
        config.alpn_protocols = vec![protocol.to_vec()];
        inner.secure(Arc::new(config), node, address).await
    }
}

/// Notes whether another node refused this one as a duplicate, or listened to it. True once none has listened for longer than a restart could
/// explain.
fn is_refused_for_long(refused: &StdMutex<Option<Instant>>, was_refused: bool) -> bool {
    let mut since = refused.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
    match was_refused {
        false => *since = None,
        true => return since.get_or_insert_with(Instant::now).elapsed() >= REFUSED_MAX,
    }
    false
}

impl Inner {
    fn peer(&self, node: u64, address: &str) -> Peer {
        let mut peers = self.peers.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        // A node that moved is found at its new address alone.
        peers.retain(|(id, at), _| *id != node || at == address);
        peers.entry((node, address.to_owned())).or_default().clone()
    }

    async fn sender(self: &Arc<Self>, node: u64, address: &str, method: Method) -> Result<Sender, String> {
        if method == Method::Dial {
            self.check_name(address).await?;
            return self.open(node, address).await;
        }

        let peer = self.peer(node, address);
        let connection = match method.lane() {
            Lane::Urgent => peer.urgent,
            Lane::Large => peer.large,
            Lane::Conversations => peer.conversations,
        };
        let connect = || self.clone().connect(node, address.to_owned()).boxed();
        connection.get(|sender| !sender.is_closed(), connect).await
    }

    /// Connects to a node by TLS: to a pod by its IP address first.
    async fn secure(&self, config: Arc<ClientConfig>, node: u64, address: &str) -> Result<TlsStream<TcpStream>> {
        let attempt = |address: String| {
            let (config, name) = (config.clone(), server_name(self.cluster, node));
            async move { secure(config, &address, name).await }.boxed()
        };
        let by_name = attempt(address.to_owned());
        let Some(ip) = self.locate.as_ref().and_then(|locate| locate(address)) else { return by_name.await };
        let by_name = tokio::time::sleep(NAME_DELAY).then(|()| by_name).boxed();
        Ok(select_ok([attempt(ip.to_string()), by_name]).await?.0)
    }

    /// Looks a node's name up as a new process would have to, unless a pod's address is known without it.
    async fn check_name(&self, address: &str) -> Result<(), String> {
        let is_known = address.parse::<SocketAddr>().is_ok()
            || self.locate.as_ref().is_some_and(|locate| locate(address).is_some());
        let Some((host, _)) = address.rsplit_once(':').filter(|_| !is_known) else { return Ok(()) };
        match tokio::time::timeout(CONNECT_WITHIN, RESOLVER.check(host)).await {
            Ok(found) => found.map_err(|error| format!("looking up `{host}`: {error}")),
            Err(_) => Err(format!("DNS doesn't answer for `{host}` within {} s", CONNECT_WITHIN.as_secs())),
        }
    }

    async fn open(&self, node: u64, address: &str) -> Result<Sender, String> {
        let connecting = async { begin_http2(self.secure(self.config.load_full(), node, address).await?).await };
        match tokio::time::timeout(CONNECT_WITHIN, connecting).await {
            Ok(made) => made.map_err(|error| format!("{error:#}")),
            Err(_) => Err(format!("no answer within {} s", CONNECT_WITHIN.as_secs())),
        }
    }

    async fn connect(self: Arc<Self>, node: u64, address: String) -> Result<Sender, String> {
        let began = Instant::now();
        let made = self.open(node, &address).await;
        self.note(node, &address, began, made.as_ref().err());
        made
    }

    /// Says once that a node can't be reached, and once that it can again.
    fn note(&self, node: u64, address: &str, began: Instant, failure: Option<&String>) {
        let mut lost = self.lost.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        let id = format!("{node:016x}");
        let Some(reason) = failure else {
            if lost.remove(&node).is_some_and(|lost| lost.is_told) {
                tracing::info!(node = id, address, "the node is reachable again");
            }
            return;
        };
        let lost = lost.entry(node).or_insert(Unreachable { since: began, reason: String::new(), is_told: false });
        lost.reason.clone_from(reason);
        if !lost.is_told && lost.since.elapsed() >= TOLD_AFTER {
            lost.is_told = true;
            tracing::warn!(node = id, address, reason, "a node of the cluster can't be reached");
        }
    }

    /// Why a node isn't reached yet.
    fn reason(&self, node: u64) -> String {
        let lost = self.lost.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        lost.get(&node).map_or_else(|| "still connecting".to_owned(), |lost| lost.reason.clone())
    }
}

/// The addresses of `HOST:PORT`.
async fn addresses(address: &str) -> Result<Vec<SocketAddr>> {
    if let Ok(address) = address.parse() {
        return Ok(vec![address]);
    }
    let (host, port) = address.rsplit_once(':').context("the address has no port")?;
    let port: u16 = port.parse().context("the address has no port")?;
    let found = RESOLVER.resolve(host).await.with_context(|| format!("looking up `{host}`"))?;
    Ok(found.iter().map(|ip| SocketAddr::new(*ip, port)).collect())
}

/// Connects to the node whose certificate has this name.
pub(super) async fn connect<B>(
    config: Arc<ClientConfig>,
    address: &str,
    name: ServerName<'static>,
) -> Result<http2::SendRequest<B>>
where
    B: http_body::Body + Unpin + Send + 'static,
    B::Data: Send,
    B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
{
    begin_http2(secure(config, address, name).await?).await
}

async fn secure(config: Arc<ClientConfig>, address: &str, name: ServerName<'static>) -> Result<TlsStream<TcpStream>> {
    // The handshake counts too: an address that accepts the connection and then says nothing is passed over for the
    // next one.
    let stream = tcp::first(addresses(address).await?.into_iter(), |address| {
        let (connector, name) = (TlsConnector::from(config.clone()), name.clone());
        async move {
            let named =
                |what: &str, error: io::Error| io::Error::new(error.kind(), format!("{what} {address}: {error}"));
            let stream = TcpStream::connect(address).await.map_err(|error| named("connecting to", error))?;
            stream.set_nodelay(true)?;
            connector.connect(name, stream).await.map_err(|error| named("shaking hands with", error))
        }
    });
    Ok(stream.await?)
}

async fn begin_http2<B>(stream: TlsStream<TcpStream>) -> Result<http2::SendRequest<B>>
where
    B: http_body::Body + Unpin + Send + 'static,
    B::Data: Send,
    B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
{
    let (sender, connection) = http2::Builder::new(TokioExecutor::new())
        .timer(TokioTimer::new())
        .keep_alive_interval(ALIVE_EVERY)
        .keep_alive_timeout(2 * ALIVE_EVERY)
        .initial_stream_window_size(1 << 20)
        .initial_connection_window_size(4 << 20)
        .handshake(TokioIo::new(stream))
        .await
        .context("beginning HTTP/2")?;
    #[allow(clippy::disallowed_methods, reason = "ends with the connection, whose sender its caller holds")]
    tokio::spawn(boxed(async move {
        if let Err(error) = connection.await {
            tracing::debug!(%error, "a connection to a node ended");
        }
    }));
    Ok(sender)
}

impl Link for TlsLink {
    fn call(
        &self,
        node: u64,
        address: &str,
        method: Method,
        request: Parts,
        within: Duration,
    ) -> BoxFuture<'static, Result<Bytes, LinkError>> {
        let (inner, address) = (self.inner.clone(), address.to_owned());
        let (incarnation, refused, duplicate_node) =
            (self.incarnation, self.refused.clone(), self.is_duplicate.clone());
        async move {
            let unreachable = |reason: String| LinkError::Unreachable { node, address: address.clone(), reason };
            let deadline = tokio::time::Instant::now() + within;
            let Some(inner) = inner.get() else {
                return Err(unreachable("this node has no certificate yet".to_owned()));
            };
            let connecting = tokio::time::timeout_at(deadline, inner.sender(node, &address, method));
            let mut sender = connecting.await.map_err(|_| unreachable(inner.reason(node)))?.map_err(&unreachable)?;
            tokio::time::timeout_at(deadline, sender.ready())
                .await
                .map_err(|_| unreachable("its connection is busy".to_owned()))?
                .map_err(|error| unreachable(error.to_string()))?;
            let parts = request.map(|part| part.map(Frame::data));
            let request = Request::post(format!("https://node/{}", method.name()))
                .header(NODE, format!("{:016x}", inner.node))
                .header(INCARNATION, incarnation.to_string())
                .body(StreamBody::new(parts.boxed()))
                .map_err(|error| unreachable(error.to_string()))?;
            let no_answer = |reason: String| LinkError::NoAnswer { node, address: address.clone(), reason };
            match tokio::time::timeout_at(deadline, exchange(&mut sender, request)).await {
                Ok(Ok(answer)) => {
                    is_refused_for_long(&refused, false);
                    Ok(answer)
                }
                Ok(Err(error)) if error.is::<DuplicateNode>() => {
                    if is_refused_for_long(&refused, true) {
                        duplicate_node.send_replace(true);
                    }
                    Err(unreachable(error.to_string()))
                }
                Ok(Err(error)) if error.is::<NotMember>() => Err(LinkError::NotMember { reason: error.to_string() }),
                Ok(Err(error)) => Err(match error.downcast() {
                    Ok(why) => LinkError::Unanswered(why),
                    Err(error) => no_answer(format!("{error:#}")),
                }),
                Err(_) => Err(no_answer(format!("nothing came within {within:?}"))),
            }
        }
        .boxed()
    }
}

/// A node hears another process with this node's id.
#[derive(Debug, thiserror::Error)]
#[error("it hears another process with this node's id")]
struct DuplicateNode;

/// A node doesn't know this one as a member.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct NotMember(String);

/// One request and its answer.
pub(super) async fn exchange<B>(sender: &mut http2::SendRequest<B>, request: Request<B>) -> Result<Bytes>
where
    B: http_body::Body + Send + 'static,
    B::Data: Send,
    B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
{
    let has_conversations = request.uri().path().strip_prefix('/') == Some(Method::Conversations.name());
    let bytes_max = if has_conversations { CONVERSATIONS_BYTES_MAX } else { ANSWER_BYTES_MAX };
    let response = sender.send_request(request).await.context("sending a request")?;
    let status = response.status();
    let body = Limited::new(response.into_body(), bytes_max).collect().await;
    let body = body.map_err(|error| anyhow::anyhow!("reading the answer: {error}"))?.to_bytes();
    if status == StatusCode::CONFLICT {
        return Err(DuplicateNode.into());
    }
    if let Some((_, why)) = UNANSWERED.into_iter().find(|(listed, _)| *listed == status) {
        return Err(why.into());
    }
    if status != StatusCode::OK {
        let text: String = String::from_utf8_lossy(&body).chars().take(300).collect();
        // Nodes up to 0.4.0 say it only in words.
        let says_not_member = status == StatusCode::BAD_REQUEST && text.contains("is no member of this cluster");
        if status == StatusCode::GONE || says_not_member {
            return Err(NotMember(text).into());
        }
        bail!("{text}");
    }
    Ok(body)
}
