//! A client and an upstream that speak HTTP/2, with trailers, and keep what they see.

use std::{collections::HashMap, sync::Arc};

use bytes::Bytes;
use h2::{RecvStream, SendStream};
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response};
use parking_lot::Mutex;

use super::mock::Server;
use crate::support::{
    http::{Io, full},
    soon,
};

/// A whole message. Of its headers and trailers only those count that begin with `t-`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Seen {
    /// Method and target, or the status.
    pub start: String,
    pub headers: Vec<String>,
    pub body: String,
    pub trailers: Vec<String>,
}

/// What follows the headers, in the request and in its response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Content {
    Nothing,
    Body(usize),
    BodyAndTrailers,
}

impl Content {
    fn send(self, stream: &mut SendStream<Bytes>) -> Result<(), h2::Error> {
        match self {
            Self::Nothing => Ok(()),
            Self::Body(words) => stream.send_data("hello".repeat(words).into(), true),
            Self::BodyAndTrailers => {
                stream.send_data("hello".into(), false).and_then(|()| stream.send_trailers(lines()))
            }
        }
    }
}

fn lines() -> HeaderMap {
    let names = ["t-kept", "t-kept", "t-replaced", "t-appended", "t-overwritten", "t-added", "t-removed"];
    names.into_iter().map(|name| (HeaderName::from_static(name), HeaderValue::from_static("old"))).collect()
}

fn shown(headers: &HeaderMap) -> Vec<String> {
    let mut lines: Vec<_> = headers.iter().filter(|(name, _)| name.as_str().starts_with("t-")).collect();
    lines.sort_by_key(|(name, _)| name.as_str());
    lines.into_iter().map(|(name, value)| format!("{name}: {}", value.to_str().unwrap())).collect()
}

/// `None` if it breaks off.
async fn read(start: String, headers: &HeaderMap, mut stream: RecvStream) -> Option<Seen> {
    let mut body = String::new();
    while let Some(piece) = stream.data().await {
        let piece = piece.ok()?;
        stream.flow_control().release_capacity(piece.len()).ok()?;
        body.push_str(std::str::from_utf8(&piece).unwrap());
    }
    let trailers = shown(&stream.trailers().await.ok()?.unwrap_or_default());
    Some(Seen { start, headers: shown(headers), body, trailers })
}

/// What both ends saw of one exchange; `None` where nothing whole arrived.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Outcome {
    pub upstream: Option<Seen>,
    pub client: Option<Seen>,
}

type Exchanges = HashMap<HeaderValue, (Content, Option<Seen>)>;

pub struct Ends {
    pub upstream: Server,
    exchanges: Arc<Mutex<Exchanges>>,
}

impl Ends {
    pub async fn start() -> Self {
        let exchanges = Arc::<Mutex<Exchanges>>::default();
        let shared = exchanges.clone();
        let upstream = Server::start(move |request, mut respond| {
            let exchanges = shared.clone();
            async move {
                let (head, body) = request.into_parts();
                let seen = read(format!("{} {}", head.method, head.uri.path_and_query()?), &head.headers, body).await?;
                let mut exchanges = exchanges.lock();
                let (content, slot) = exchanges.get_mut(&head.headers["exchange"])?;
                *slot = Some(seen);
                let mut response = Response::new(());
                *response.headers_mut() = lines();
                if *content == Content::BodyAndTrailers {
                    response.headers_mut().insert("content-type", HeaderValue::from_static("application/grpc"));
                }
                content.send(&mut respond.send_response(response, *content == Content::Nothing).ok()?).ok()
            }
        });
        Self { upstream: upstream.await, exchanges }
    }

    pub fn url(&self) -> String {
        format!("h2c://{}", self.upstream.address)
    }

    /// Sends one request to the gateway at the other end of `io`.
    pub async fn exchange(&self, io: impl Io + 'static, service: &str, target: &str, content: Content) -> Outcome {
        let id = HeaderValue::from(self.exchanges.lock().len());
        self.exchanges.lock().insert(id.clone(), (content, None));
        let (mut client, connection) = h2::client::handshake(io).await.unwrap();
        tokio::spawn(connection);
        let mut request =
            Request::post(format!("http://{}{target}", full(service))).header("exchange", &id).body(()).unwrap();
        request.headers_mut().extend(lines());
        let (response, mut stream) = client.send_request(request, content == Content::Nothing).unwrap();
        content.send(&mut stream).unwrap();
        let client = soon(&format!("the answer of {service} to {target}"), async {
            let (head, body) = response.await.ok()?.into_parts();
            read(head.status.as_str().to_owned(), &head.headers, body).await
        })
        .await;
        Outcome { client, upstream: self.exchanges.lock()[&id].1.clone() }
    }
}
