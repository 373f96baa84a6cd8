//! A gRPC server that can misbehave, and a client that shows every frame.

use std::{
    future::poll_fn,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
};

use bytes::Bytes;
use h2::{RecvStream, SendStream, client::ResponseFuture, server::SendResponse};
use http::{HeaderMap, Request, Response};
use parking_lot::Mutex;
use tokio::net::TcpListener;

use crate::{
    http2::plain,
    support::{cluster::Cluster, http::full, soon},
};

/// The message `hi`.
pub const HI: &[u8] = b"\0\0\0\0\x02hi";

/// Does what the method's name says. Any other method returns the messages that it gets.
#[derive(Default)]
pub struct Server {
    pub url: String,
    /// The headers of all calls but health checks.
    pub seen: Mutex<Vec<HeaderMap>>,
    pub cancelled: AtomicUsize,
    /// Whether the service `orders` is serving. No other is. If not, a check of `stock` ends with UNIMPLEMENTED in its trailers.
    pub is_serving: AtomicBool,
}

impl Server {
    pub async fn start() -> Arc<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let server = Arc::new(Self { url: format!("http://{}", listener.local_addr().unwrap()), ..Self::default() });
        let shared = server.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                stream.set_nodelay(true).unwrap();
                let server = shared.clone();
                tokio::spawn(async move {
                    let Ok(mut connection) = h2::server::handshake(stream).await else { return };
                    while let Some(Ok((request, respond))) = connection.accept().await {
                        tokio::spawn(server.clone().serve(request, respond));
                    }
                });
            }
        });
        server
    }

    async fn serve(
        self: Arc<Self>,
        request: Request<RecvStream>,
        mut respond: SendResponse<Bytes>,
    ) -> Result<(), h2::Error> {
        let (head, mut messages) = request.into_parts();
        let method = head.uri.path().rsplit('/').next().unwrap();
        if method != "Check" {
            self.seen.lock().push(head.headers);
        }
        let response = Response::builder().header("content-type", "application/grpc+proto");
        let (response, is_all) = match method {
            "Hang" => return poll_fn(|cx| respond.poll_reset(cx)).await.map(drop),
            _ if let Some(code) = method.strip_prefix("ResetAtOnce") => {
                respond.send_reset(code.parse::<u32>().unwrap().into());
                return Ok(());
            }
            "Fail" => (response.header("grpc-status", "3").header("grpc-message", "no%20good"), true),
            "Empty" => (response, true),
            "Page" => (Response::builder().status(503).header("content-type", "text/html"), false),
            _ => (response, false),
        };
        let mut stream = respond.send_response(response.body(()).unwrap(), is_all)?;
        let mut is_unknown = false;
        while let Some(data) = messages.data().await {
            let data = data.inspect_err(|_| {
                self.cancelled.fetch_add(1, Ordering::SeqCst);
            })?;
            is_unknown |= data.ends_with(b"\x0a\x05stock") && !self.is_serving.load(Ordering::SeqCst);
            let reply = match method {
                "Check" if is_unknown => continue,
                "Check" if self.is_serving.load(Ordering::SeqCst) && data.ends_with(b"\x0a\x06orders") => {
                    vec![0, 0, 0, 0, 2, 8, 1]
                }
                "Check" => vec![0, 0, 0, 0, 2, 8, 2],
                "Flood" => data.repeat(100_000),
                _ => data.into(),
            };
            stream.send_data(reply.into(), false)?;
        }
        let status = match method {
            "NoStatus" => return stream.send_data(Bytes::new(), true),
            _ if let Some(code) = method.strip_prefix("Reset") => {
                stream.send_reset(code.parse::<u32>().unwrap().into());
                return Ok(());
            }
            "FailLate" => 9,
            "Check" if is_unknown => 12,
            _ => 0,
        };
        let mut trailers = HeaderMap::from_iter([("grpc-status".parse().unwrap(), status.into())]);
        if method == "ManyTrailers" {
            trailers.extend((0..100).map(|at| (format!("x-{at}").parse::<http::HeaderName>().unwrap(), at.into())));
        }
        stream.send_trailers(trailers)
    }
}

/// How a call ended.
#[derive(Debug)]
pub struct Ended {
    pub messages: Vec<u8>,
    pub trailers: HeaderMap,
}

impl Ended {
    /// Reads the rest of a response.
    pub async fn of(response: Response<RecvStream>) -> Self {
        let (head, mut body) = response.into_parts();
        assert_eq!(head.status, 200);
        assert!(head.headers["content-type"].as_bytes().starts_with(b"application/grpc"));
        let mut messages = Vec::new();
        while let Some(data) = soon("the call's end", body.data()).await {
            messages.extend(data.unwrap());
        }
        Self { messages, trailers: body.trailers().await.unwrap().unwrap_or(head.headers) }
    }

    /// The status, and its message up to the colon.
    pub fn status(&self) -> (u32, &str) {
        let text = |name| self.trailers.get(name).map_or("", |value| value.to_str().unwrap());
        (text("grpc-status").parse().unwrap(), text("grpc-message").split(':').next().unwrap())
    }
}

/// Begins a call with one message. The client never gives window back.
pub async fn open(
    cluster: &Cluster,
    host: &str,
    path: &str,
    headers: &[(&str, &str)],
    is_all: bool,
) -> (ResponseFuture, SendStream<Bytes>) {
    let request = Request::post(format!("http://{}{path}", full(host))).header("content-type", "application/grpc");
    let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
    let (response, mut stream) = plain(cluster.http).await.send_request(request.body(()).unwrap(), false).unwrap();
    stream.send_data(HI.into(), is_all).unwrap();
    (response, stream)
}

pub async fn unary(cluster: &Cluster, host: &str, path: &str, headers: &[(&str, &str)]) -> Ended {
    let (response, _) = open(cluster, host, path, headers, true).await;
    Ended::of(soon("a response", response).await.unwrap()).await
}
