//! The server for other nodes. A stranger, who shows no node's certificate, may only ask to join, and among pods whether
//! a node is still a member.

use std::{
    collections::VecDeque,
    net::SocketAddr,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use anyhow::{Context, Result, bail};
use arc_swap::ArcSwap;
use bytes::Bytes;
use futures_util::{StreamExt, future::BoxFuture};
use http::{Request, Response, StatusCode};
use http_body_util::{BodyExt, BodyStream, Full, Limited};
use hyper::{body::Incoming, server::conn::http2, service::service_fn};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use octelium_consensus::{Error, Level, Replica, spawn::boxed, transport::Method};
use rustls::{
    ServerConfig,
    pki_types::{CertificateDer, UnixTime},
    server::danger::ClientCertVerifier,
};
use tokio::{
    net::{TcpListener, TcpStream},
    sync::{Semaphore, watch},
    task::{AbortHandle, JoinSet},
    time::timeout,
};
use tokio_rustls::{TlsAcceptor, server::TlsStream};
use uuid::Uuid;

use super::{
    authority::{Identity, is_of_node},
    incarnation::{Incarnation, Incarnations},
    join::{JoinHandler, REQUEST_BYTES_MAX, level_in},
    link::{INCARNATION, NODE, UNANSWERED},
    relay::Relayed,
    tls,
};
use crate::tasks::{Monitor, Tasks};

/// Connections at once of those who haven't proved that they are nodes.
const STRANGERS_MAX: usize = 128;
/// Requests to join at once.
const JOINS_MAX: usize = 8;
const HANDSHAKE_WITHIN: Duration = Duration::from_secs(5);
/// How long a stranger's connection may last.
const STRANGER_WITHIN: Duration = Duration::from_secs(30);
const ALIVE_EVERY: Duration = Duration::from_secs(5);

/// Makes join tokens.
pub struct JoinTokenIssuer {
    /// Keeps them.
    pub join_handler: JoinHandler,
    /// Where new nodes join.
    pub address: String,
}

/// What the server offers beside Raft. Each part is set once, when it has started.
#[derive(Default)]
pub struct Handlers {
    /// Absent on a node that stays alone.
    pub join_token_issuer: OnceLock<JoinTokenIssuer>,
    /// Takes the connections that other nodes relay to clients.
    pub relayed: OnceLock<Box<dyn Fn(Relayed) + Send + Sync>>,
}

/// Answers the request of another pod.
pub type AnswerPod = Arc<dyn Fn(Level, Bytes) -> BoxFuture<'static, Result<Vec<u8>>> + Send + Sync>;

/// The running server; dropping it stops it.
pub struct Server {
    /// Where it is, its port filled in.
    pub address: SocketAddr,
    shared: Arc<Shared>,
    _accepting: Tasks,
}

struct Shared {
    cluster: Uuid,
    replica: Replica,
    config: ArcSwap<ServerConfig>,
    /// That of `config`.
    verifier: watch::Sender<Arc<dyn ClientCertVerifier>>,
    handlers: Arc<Handlers>,
    answer_pod: Option<AnswerPod>,
    joining: Semaphore,
    incarnations: Incarnations,
}

impl Server {
    /// Serves other nodes at a listener.
    ///
    /// # Errors
    /// If the identity can't be used.
    pub fn start(
        listener: std::net::TcpListener,
        identity: &Identity,
        replica: Replica,
        handlers: Arc<Handlers>,
        answer_pod: Option<AnswerPod>,
        monitor: &Monitor,
    ) -> Result<Self> {
        listener.set_nonblocking(true).context("listening for nodes")?;
        let listener = TcpListener::from_std(listener).context("listening for nodes")?;
        let address = listener.local_addr().context("listening for nodes")?;
        let shared = Arc::new(Shared {
            cluster: identity.cluster,
            replica,
            config: ArcSwap::new(tls::server(identity)?),
            verifier: watch::Sender::new(tls::clients(identity)?),
            handlers,
            answer_pod,
            incarnations: Incarnations::default(),
            joining: Semaphore::new(JOINS_MAX),
        });
        let mut accepting = Tasks::new(monitor);
        accepting.restarting("cluster_listener", (Arc::new(listener), shared.clone()), accept);
        Ok(Self { address, shared, _accepting: accepting })
    }

    /// Shows this certificate from now on, and closes the connections of an authority that it no longer trusts.
    ///
    /// # Errors
    /// If the identity can't be used.
    pub fn renew(&self, identity: &Identity) -> Result<()> {
        self.shared.verifier.send_replace(tls::clients(identity)?);
        self.shared.config.store(tls::server(identity)?);
        Ok(())
    }
}

async fn accept((listener, shared): (Arc<TcpListener>, Arc<Shared>)) {
    let mut connections = JoinSet::new();
    let mut strangers: VecDeque<(AbortHandle, Arc<AtomicBool>)> = VecDeque::new();
    loop {
        match listener.accept().await {
            Ok((stream, from)) => {
                let (shared, is_node) = (shared.clone(), Arc::new(AtomicBool::new(false)));
                let known = is_node.clone();
                let connection = connections.spawn(boxed(async move {
                    if let Err(error) = serve(stream, &shared, &known).await {
                        tracing::debug!(%from, error = %format!("{error:#}"), "a connection of a node ended");
                    }
                }));
                // Until it shows a certificate, a connection is a stranger's. When there are too many of them, the
                // oldest is closed, so that nodes get through.
                strangers.retain(|(stranger, is_node)| !stranger.is_finished() && !is_node.load(Ordering::Relaxed));
                if strangers.len() >= STRANGERS_MAX
                    && let Some((oldest, _)) = strangers.pop_front()
                {
                    oldest.abort();
                }
                strangers.push_back((connection, is_node));
            }
            // Out of files, most likely: others must close first.
            Err(_) => tokio::time::sleep(Duration::from_millis(50)).await,
        }
        while connections.try_join_next().is_some() {}
    }
}

async fn serve(stream: TcpStream, shared: &Arc<Shared>, is_node: &AtomicBool) -> Result<()> {
    stream.set_nodelay(true)?;
    let acceptor = TlsAcceptor::from(shared.config.load_full());
    let stream = timeout(HANDSHAKE_WITHIN, acceptor.accept(stream)).await.context("the handshake takes too long")??;
    // Verified: the authority signed it.
    let certificate = stream.get_ref().1.peer_certificates().and_then(|chain| chain.first()).cloned();
    let certificate: Arc<Option<CertificateDer<'static>>> = Arc::new(certificate);
    is_node.store(certificate.is_some(), Ordering::Relaxed);
    // At the time of the handshake: a connection may outlive its certificate, but not its authority.
    let (mut verifier, began) = (shared.verifier.subscribe(), UnixTime::now());
    let shown = certificate.clone();
    let is_refused = |by: &Arc<dyn ClientCertVerifier>| {
        shown.as_ref().as_ref().is_some_and(|shown| by.verify_client_cert(shown, &[], began).is_err())
    };
    let distrusted = async { verifier.wait_for(is_refused).await.is_ok() };
    tokio::select! {
        biased;
        true = distrusted => bail!("the authority of its certificate was replaced"),
        served = Box::pin(serve_secured(stream, shared, certificate)) => served,
    }
}

async fn serve_secured(
    stream: TlsStream<TcpStream>,
    shared: &Arc<Shared>,
    certificate: Arc<Option<CertificateDer<'static>>>,
) -> Result<()> {
    let is_stranger = certificate.is_none();
    if stream.get_ref().1.alpn_protocol() == Some(tls::RELAY) {
        let relayed = Relayed::accept(stream, shared.cluster, &shared.replica).await?;
        shared.handlers.relayed.get().context("this node is starting")?(relayed);
        return Ok(());
    }
    let service = service_fn(|request| {
        let (shared, certificate) = (shared.clone(), certificate.clone());
        async move { Ok::<_, std::convert::Infallible>(answer(&shared, certificate.as_ref().as_ref(), request).await) }
    });
    let connection = http2::Builder::new(TokioExecutor::new())
        .timer(TokioTimer::new())
        .keep_alive_interval(ALIVE_EVERY)
        .keep_alive_timeout(2 * ALIVE_EVERY)
        .max_concurrent_streams(if is_stranger { 1 } else { 512 })
        .max_header_list_size(8 << 10)
        .initial_stream_window_size(if is_stranger { 65_535 } else { 1 << 20 })
        .initial_connection_window_size(if is_stranger { 65_535 } else { 4 << 20 })
        .serve_connection(TokioIo::new(stream), service);
    match is_stranger {
        true => timeout(STRANGER_WITHIN, connection).await.context("a peer without a certificate timed out")??,
        false => connection.await?,
    }
    Ok(())
}

type Answer = Response<Full<Bytes>>;

async fn answer(shared: &Shared, certificate: Option<&CertificateDer<'static>>, request: Request<Incoming>) -> Answer {
    let path = request.uri().path();
    if path == "/join" || (path == "/pod" && shared.answer_pod.is_some()) {
        return join(shared, request).await;
    }
    let Some(certificate) = certificate else {
        return refuse(StatusCode::FORBIDDEN, "only nodes of this cluster may ask that: show a certificate");
    };
    let method = Method::ALL.into_iter().find(|method| path.strip_prefix('/') == Some(method.name()));
    let Some(method) = method else { return refuse(StatusCode::NOT_FOUND, "this node doesn't know that request") };
    let node = request.headers().get(NODE).and_then(|node| u64::from_str_radix(node.to_str().ok()?, 16).ok());
    let Some(node) = node.filter(|node| is_of_node(certificate, shared.cluster, *node)) else {
        return refuse(StatusCode::FORBIDDEN, "the certificate is not that of the node which the request names");
    };
    let incarnation =
        request.headers().get(INCARNATION).and_then(|text| text.to_str().ok()?.parse::<Incarnation>().ok());
    let Some(incarnation) = incarnation else {
        return refuse(StatusCode::BAD_REQUEST, "the request doesn't identify the node's start");
    };
    if !shared.incarnations.may_speak(node, incarnation, std::time::Instant::now()) {
        return refuse(StatusCode::CONFLICT, "another process with this node's id is heard");
    }
    // A caller that gave up waiting cuts its request off.
    let is_cut = Arc::new(AtomicBool::new(false));
    let cut = is_cut.clone();
    let parts = BodyStream::new(request.into_body()).filter_map(move |frame| {
        std::future::ready(match frame {
            Ok(frame) => frame.into_data().ok().map(Ok),
            Err(error) => {
                cut.store(true, Ordering::Relaxed);
                Some(Err(format!("the message is cut off: {error}")))
            }
        })
    });
    match shared.replica.answer(node, method, parts.boxed()).await {
        Ok(answer) => Response::new(Full::new(answer)),
        Err(error @ (Error::Invalid { .. } | Error::NotMember { .. })) if !is_cut.load(Ordering::Relaxed) => {
            let (id, method) = (format!("{node:016x}"), method.name());
            // Either may lag: this node may not know yet that the other was admitted, or the other that it was removed.
            match shared.replica.known_members().iter().any(|member| member.id == node) {
                true => tracing::warn!(node = id, method, %error, "a node sent an invalid message"),
                false => tracing::debug!(node = id, method, %error, "refused a node that isn't a member"),
            }
            let status =
                if matches!(error, Error::NotMember { .. }) { StatusCode::GONE } else { StatusCode::BAD_REQUEST };
            refuse(status, &error.to_string())
        }
        Err(Error::Unanswered(why)) => {
            let listed = UNANSWERED.into_iter().find(|(_, listed)| *listed == why);
            refuse(listed.map_or(StatusCode::SERVICE_UNAVAILABLE, |(status, _)| status), &format!("it {why}"))
        }
        Err(error) => refuse(StatusCode::SERVICE_UNAVAILABLE, &error.to_string()),
    }
}

async fn join(shared: &Shared, request: Request<Incoming>) -> Answer {
    let answer_pod = shared.answer_pod.as_ref().filter(|_| request.uri().path() == "/pod");
    let Ok(_place) = shared.joining.try_acquire() else {
        return refuse(StatusCode::SERVICE_UNAVAILABLE, "other nodes are joining: try again in a moment");
    };
    let level = level_in(request.headers());
    let body = match Limited::new(request.into_body(), REQUEST_BYTES_MAX).collect().await {
        Ok(body) => body.to_bytes(),
        Err(_) => return refuse(StatusCode::BAD_REQUEST, "the request to join is too long or cut off"),
    };
    let answer = match (answer_pod, shared.handlers.join_token_issuer.get()) {
        (Some(answer_pod), _) => answer_pod(level, body).await,
        (None, Some(issuer)) => issuer.join_handler.take_in(&shared.replica, level, &body).await,
        (None, None) => return refuse(StatusCode::SERVICE_UNAVAILABLE, "this node is starting: try again in a moment"),
    };
    match answer {
        Ok(answer) => Response::new(Full::new(answer.into())),
        Err(error) => {
            tracing::warn!(error = %format!("{error:#}"), "a node was refused and hasn't joined");
            refuse(StatusCode::FORBIDDEN, &format!("{error:#}"))
        }
    }
}

fn refuse(status: StatusCode, text: &str) -> Answer {
    let mut response = Response::new(Full::new(Bytes::copy_from_slice(text.as_bytes())));
    *response.status_mut() = status;
    response
}
