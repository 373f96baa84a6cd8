//! Metrics and health over plain HTTP/1.1, beside the request path: a few connections at a time, one request on each, nothing but GET and
//! HEAD.

use std::{collections::VecDeque, convert::Infallible, net::SocketAddr, sync::Arc, time::Duration};

use http::{HeaderValue, Method, Request, Response, StatusCode, header};
use http_body_util::Full;
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use octelium_consensus::spawn::boxed;
use octelium_telemetry::metrics::prometheus::{self, Format};
use tokio::{
    net::TcpListener,
    sync::{SetOnce, watch},
    task::AbortHandle,
    time::timeout,
};

use super::Sources;
use crate::{
    startup::StartupStage,
    system::handover,
    tasks::{Monitor, Tasks},
};

/// The most connections: one client asks for metrics, or a few. Above that the oldest connection is closed, so that
/// idle ones hold nobody up.
const CONNECTIONS_MAX: usize = 32;
/// The time limit for a request's head.
const HEAD_TIMEOUT: Duration = Duration::from_secs(5);
/// The time limit for a whole connection.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(10);
/// After a restart, connections wait this long for the node, so that no load balancer sees it starting.
const RESTARTED_WITHIN: Duration = Duration::from_secs(5);
const TEXT: HeaderValue = HeaderValue::from_static("text/plain; charset=utf-8");

/// The server, until it is dropped.
pub struct Server {
    /// Where it listens.
    pub address: SocketAddr,
    metrics: Arc<SetOnce<Sources>>,
    /// Each connection holds a receiver.
    is_finishing: watch::Sender<bool>,
    _accepting: Tasks,
}

impl Server {
    /// Listens. Until [`Self::set_sources`] is called, the node is alive and not ready, and says what it waits for.
    ///
    /// # Errors
    /// If the address can't be had.
    pub async fn start(address: SocketAddr, startup: StartupStage, monitor: &Monitor) -> std::io::Result<Self> {
        let listener = handover::listen("metricsListen", address)?;
        listener.set_nonblocking(true)?;
        let listener = TcpListener::from_std(listener)?;
        let address = listener.local_addr()?;
        let metrics = Arc::new(SetOnce::new());
        let is_finishing = watch::Sender::new(false);
        let mut accepting = Tasks::new(monitor);
        accepting.restarting(
            "metrics_listener",
            (Arc::new(listener), metrics.clone(), startup, is_finishing.clone()),
            accept,
        );
        Ok(Self { address, metrics, is_finishing, _accepting: accepting })
    }

    /// Serves the metrics of `sources` from now on.
    pub fn set_sources(&self, sources: Sources) {
        self.metrics.set(sources).ok(); // there is one start
    }

    /// Stops accepting, and waits for the open connections.
    pub async fn finish(&self) {
        self.is_finishing.send_replace(true);
        self.is_finishing.closed().await;
    }
}

async fn accept(
    (listener, metrics, startup, is_finishing): (
        Arc<TcpListener>,
        Arc<SetOnce<Sources>>,
        StartupStage,
        watch::Sender<bool>,
    ),
) {
    if listener.local_addr().is_ok_and(handover::is_adopted) {
        timeout(RESTARTED_WITHIN, metrics.wait()).await.ok();
    }
    let mut connections = tokio::task::JoinSet::new();
    let mut places: VecDeque<AbortHandle> = VecDeque::new();
    loop {
        let mut open = is_finishing.subscribe();
        let accepted = tokio::select! {
            biased;
            _ = open.wait_for(|is_finishing| *is_finishing) => break,
            accepted = listener.accept() => accepted,
        };
        match accepted {
            Ok((stream, _)) => {
                let (metrics, startup) = (metrics.clone(), startup.clone());
                places.retain(|connection| !connection.is_finished());
                if places.len() >= CONNECTIONS_MAX
                    && let Some(oldest) = places.pop_front()
                {
                    oldest.abort();
                }
                places.push_back(connections.spawn(boxed(async move {
                    let _open = open;
                    let service = service_fn(|request| {
                        std::future::ready(Ok::<_, Infallible>(answer(metrics.get(), &startup, &request)))
                    });
                    let serving = http1::Builder::new()
                        .timer(TokioTimer::new())
                        .header_read_timeout(HEAD_TIMEOUT)
                        .keep_alive(false)
                        .max_buf_size(16 << 10)
                        .serve_connection(TokioIo::new(stream), service);
                    if let Ok(Err(error)) = timeout(CONNECTION_TIMEOUT, serving).await {
                        tracing::debug!(%error, "a connection for metrics ended early");
                    }
                })));
            }
            Err(error) => {
                tracing::warn!(%error, "a connection for metrics can't be accepted");
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
        while connections.try_join_next().is_some() {}
    }
    std::future::pending::<()>().await;
}

fn answer(
    metrics: Option<&Sources>,
    startup: &StartupStage,
    request: &Request<Incoming>,
) -> Response<Full<bytes::Bytes>> {
    if !matches!(*request.method(), Method::GET | Method::HEAD) {
        let mut response = text(StatusCode::METHOD_NOT_ALLOWED, "only GET and HEAD\n".to_owned());
        response.headers_mut().insert(header::ALLOW, HeaderValue::from_static("GET, HEAD"));
        return response;
    }
    match (request.uri().path(), metrics) {
        ("/livez", _) => text(StatusCode::OK, "ok\n".to_owned()),
        ("/startupz", _) => match startup.text() == StartupStage::LOADING {
            true => text(StatusCode::SERVICE_UNAVAILABLE, "starting: it is reading its log\n".to_owned()),
            false => text(StatusCode::OK, "ok\n".to_owned()),
        },
        ("/metrics" | "/readyz", None) => {
            text(StatusCode::SERVICE_UNAVAILABLE, format!("starting: {}\n", startup.text()))
        }
        ("/metrics", Some(metrics)) => {
            let accept = request.headers().get(header::ACCEPT).and_then(|accept| accept.to_str().ok());
            let format = Format::negotiate(accept.unwrap_or_default());
            let mut response = text(StatusCode::OK, prometheus::text(&metrics.collect(), format));
            response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(format.content_type()));
            response
        }
        ("/readyz", Some(metrics)) => match metrics.probe(request.uri().query()) {
            None => text(StatusCode::OK, "ok\n".to_owned()),
            Some(reason) => text(StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")),
        },
        _ => text(StatusCode::NOT_FOUND, "there are /metrics, /startupz, /livez and /readyz\n".to_owned()),
    }
}

fn text(status: StatusCode, body: String) -> Response<Full<bytes::Bytes>> {
    let mut response = Response::new(Full::new(body.into()));
    *response.status_mut() = status;
    response.headers_mut().insert(header::CONTENT_TYPE, TEXT);
    response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}
