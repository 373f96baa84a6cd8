//! The messages that pass between the engine and whoever handles them.

use std::any::Any;
use std::task::Context;

use bytes::Bytes;
use http::{HeaderName, HeaderValue, Method, StatusCode, Version};

use crate::body::Body;
use crate::headers::Headers;
use crate::interim::Interims;
use crate::timeouts::TimeLimit;

/// A request: received, or to be sent.
#[derive(Debug)]
pub struct Request {
    /// Its method.
    pub method: Method,
    /// Of a received request: the host that it names, lower case, without port and final dot. Of others: empty, as `headers` say
    /// it.
    pub host: String,
    /// Path and query as sent, or `*`. The engine hands out printable ASCII without `#` only.
    pub target: String,
    /// Of the message as received; the engine sends HTTP/1.1.
    pub version: Version,
    /// Its headers. A received HTTP/1.1 request has exactly one `host`.
    pub headers: Headers,
    /// Its body.
    pub body: Body,
    /// Whether the client asks to go on with WebSocket (RFC 6455 §4.1) on this connection. A request that is sent may name
    /// another protocol in `Upgrade`.
    pub wants_upgrade: bool,
    /// Of a request that is sent: whether its sender limits the wait for the response, in place of the engine.
    pub has_own_deadline: bool,
    /// Of a request that is sent: whether it must not arrive twice, whatever its method.
    pub is_at_most_once: bool,
    /// Where interim responses for the client go.
    pub interims: Interims,
}

impl Request {
    /// A request for `target` without headers and body.
    pub fn new(method: Method, target: impl Into<String>) -> Self {
        Self {
            method,
            host: String::new(),
            target: target.into(),
            version: Version::HTTP_11,
            headers: Headers::new(),
            body: Body::empty(),
            wants_upgrade: false,
            has_own_deadline: false,
            is_at_most_once: false,
            interims: Interims::default(),
        }
    }

    /// Whether it may be sent again although it may have arrived.
    pub fn is_repeatable(&self) -> bool {
        self.method.is_idempotent() && !self.is_at_most_once
    }
}

/// A response: received, or to be sent.
pub struct Response {
    /// Its status. 101 comes with an `upgrade`, and no other 1xx is a response of its own.
    pub status: StatusCode,
    /// Its headers.
    pub headers: Headers,
    /// Its body.
    pub body: Body,
    /// The other end of what comes after a 101.
    pub upgrade: Option<Box<dyn Upgrade>>,
}

impl Response {
    /// A response without headers and body.
    #[inline]
    pub fn new(status: StatusCode) -> Self {
        Self { status, headers: Headers::new(), body: Body::empty(), upgrade: None }
    }
}

impl std::fmt::Debug for Response {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { status, headers, body, upgrade } = self;
        f.debug_struct("Response")
            .field("status", status)
            .field("headers", headers)
            .field("body", body)
            .field("is_upgrade", &upgrade.is_some())
            .finish()
    }
}

/// A response that is known as a whole, and may be sent many times.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FixedResponse {
    /// Its status.
    pub status: StatusCode,
    /// Its headers.
    pub headers: Vec<(HeaderName, HeaderValue)>,
    /// Its body.
    pub body: Bytes,
}

impl FixedResponse {
    /// To be sent once.
    pub fn response(&self) -> Response {
        let mut response = Response::new(self.status);
        response.body = Body::full(self.body.clone());
        for (name, value) in &self.headers {
            response.headers.append(name, value);
        }
        response
    }
}

/// The upstream's side of a connection that goes on after a 101. The engine that made it takes it back as what it is.
pub trait Upgrade: Any {
    /// Reports to `observer` from now on.
    fn observe(&mut self, observer: Box<dyn Observe>);
}

/// Observes an upgraded connection; dropped when it ends.
pub trait Observe {
    /// Reports the bytes copied in each direction since the last call.
    fn moved(&mut self, to_client: u64, to_upstream: u64);

    /// Both sides have closed cleanly.
    fn closed(&mut self);

    /// It ends because nothing has moved for as long as the configuration allows.
    fn timed_out(&mut self, _limit: TimeLimit) {}

    /// Whether the connection must end now. If not, the task is woken when this should be asked again.
    fn is_withdrawn(&mut self, _cx: &mut Context<'_>) -> bool {
        false
    }

    /// Whether it was withdrawn only because the node stops, so that it may close in order.
    fn is_going_away(&self) -> bool {
        false
    }
}

impl From<http::Response<Body>> for Response {
    fn from(response: http::Response<Body>) -> Self {
        let (parts, body) = response.into_parts();
        Self { status: parts.status, headers: Headers::from(&parts.headers), body, upgrade: None }
    }
}
