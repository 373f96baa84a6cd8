//! The upstream side: sends one request on a kept or a new connection and reads the response.

mod deferred_request;
mod exchange;
mod request;

use std::cell::RefCell;
use std::future::{Future, poll_fn};
use std::io;
use std::pin::pin;
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::task::coop;
use tokio::time::{Instant, timeout};

use crate::clock;
use crate::lanes::{Found, Lane, WIDEN_TIMEOUT};
use crate::pool::Pool;
use crate::wire::Wire;
use deferred_request::DeferredRequest;
use exchange::Exchange;
use octelium_http::{Body, BodyError, Request, Response, TimeLimit, Timeouts};

/// A reused connection that is stale fails within this time. If it fails later, the upstream may have worked on the
/// request, which must not happen twice.
const STALE_WITHIN: Duration = Duration::from_secs(1);

/// Dials an upstream, with TLS if that is wanted.
pub trait Connect {
    /// The resulting stream.
    type Io: AsyncRead + AsyncWrite + Unpin + 'static;

    /// Opens one connection; the pool sets the timeout.
    fn connect(&self) -> impl Future<Output = io::Result<Self::Io>>;

    /// The same for one of the upstream's lanes, which requests take in turn. Without a `turn`, it is for the likeliest to
    /// answer.
    fn connect_lane(&self, _turn: Option<usize>) -> impl Future<Output = io::Result<(Self::Io, Lane)>> {
        async { Ok((self.connect().await?, Lane::ONLY)) }
    }

    /// The limits that replace the pool's.
    fn timeouts(&self) -> Timeouts {
        Timeouts::default()
    }
}

/// Why there is no response.
#[derive(Debug, thiserror::Error)]
pub enum SendError {
    /// Dialling failed.
    #[error("connecting: {0}")]
    Connect(#[source] io::Error),
    /// Dialling took too long.
    #[error("no connection within {0}")]
    ConnectTimeout(TimeLimit),
    /// The whole request was sent and no response head came in time.
    #[error("no response within {0}")]
    HeadTimeout(TimeLimit),
    /// The upstream closed before a whole response head.
    #[error("connection closed before a response")]
    Closed,
    /// An HTTP/2 upstream reset the stream with this error code (RFC 9113 §7).
    #[error("the stream was reset with error code {0} before a response")]
    Reset(u32),
    /// The response isn't valid HTTP/1, or the request can't be written as such.
    #[error("message framing: {0}")]
    Framing(&'static str),
    /// Reading or writing failed; a write without progress is `TimedOut`.
    #[error("upstream connection: {0}")]
    Io(#[source] io::Error),
    /// The request's body failed: the downstream's fault, not the upstream's.
    #[error("request body: {0}")]
    RequestBody(#[source] BodyError),
}

pub trait Stream: AsyncRead + AsyncWrite + Unpin {}
impl<T: AsyncRead + AsyncWrite + Unpin> Stream for T {}

/// One upstream connection. The stream is boxed so that one pool holds plain and TLS connections alike.
pub(crate) struct Upstream {
    pub(crate) wire: Wire<Box<dyn Stream>>,
    pub(crate) key: Rc<str>,
    pub(crate) epoch: u64,
    /// It takes no requests from then on.
    pub(crate) retires_at: Instant,
    pub(crate) lane: Lane,
    /// How long the upstream keeps the connection while it is idle, as it announced last.
    pub(crate) keep_alive_timeout: Option<Duration>,
    /// Whether its last response was a live stream.
    pub(crate) has_streamed: bool,
    pub(crate) deferred: DeferredRequest,
}

/// Shared with the queue of deferred writes. A borrow lasts for one poll of the stream.
pub(crate) type SharedUpstream = Rc<RefCell<Upstream>>;

impl Upstream {
    /// Whether an idle connection is still open and no unexpected bytes have arrived on it.
    pub(crate) fn is_quiet(&mut self, cx: &mut Context<'_>) -> bool {
        // Without a budget, a task gets `Pending` from every stream, even from one that is closed.
        pin!(coop::unconstrained(poll_fn(|cx| self.wire.poll_fill(cx)))).poll(cx).is_pending()
    }
}

/// A request that failed, and whether it may be sent again.
struct FailedAttempt {
    error: SendError,
    /// The upstream closed without a byte of response, as a stale connection does.
    is_silent: bool,
    /// Nothing of the request left this node.
    is_unsent: bool,
}

impl Pool {
    /// Sends `request` on a connection kept under `key`, or on a new one from `connect`, and waits for the response's
    /// head. The response's body reads on from the connection, which is kept again once the message has ended exactly.
    ///
    /// The headers are sent as they are, `Host` first (the caller sets it), except for `Content-Length`,
    /// `Transfer-Encoding`, `Connection`, `Keep-Alive`, `Proxy-Connection`, `Upgrade` and `Expect`, which the engine
    /// owns.
    ///
    /// A kept connection that turns out to be stale is replaced by a new one, once, if the body can be sent twice and
    /// the method is idempotent or nothing was sent yet.
    pub fn send<C: Connect>(
        &self,
        key: &str,
        connect: &C,
        mut request: Request,
    ) -> impl Future<Output = Result<Response, SendError>> {
        let mut body = std::mem::take(&mut request.body);
        // The future of an `async fn` would hold the request twice, and copy it.
        async move {
            let mut found = poll_fn(|cx| Poll::Ready(self.take(key, true, cx))).await;
            if let Found::Lacking(lane) = found {
                // If this fails, a connection of another lane serves the request.
                if let Ok(Ok(upstream)) = Box::pin(timeout(WIDEN_TIMEOUT, self.dial(key, connect, Some(lane)))).await {
                    self.put(upstream, false);
                }
                found = poll_fn(|cx| Poll::Ready(self.take(key, false, cx))).await;
            }
            let turn = if let Found::Nothing(turn) = found { turn } else { None };
            if let Found::Kept(upstream) = found {
                let (replay, begun) = (body.replay(), clock::now());
                // Pinned where it is made, the future isn't copied.
                let attempt = pin!(self.attempt(upstream, true, &request, body, connect.timeouts()));
                match attempt.await {
                    Ok(response) => return Ok(response),
                    Err(failed) => match replay {
                        Some(again)
                            if failed.is_silent
                                && (failed.is_unsent || request.is_repeatable())
                                && clock::now() < begun + STALE_WITHIN =>
                        {
                            body = again;
                        }
                        _ => return Err(failed.error),
                    },
                }
            }
            let upstream = self.dial(key, connect, turn).await?;
            self.attempt(upstream, false, &request, body, connect.timeouts()).await.map_err(|failed| failed.error)
        }
    }

    async fn dial<C: Connect>(&self, key: &str, connect: &C, turn: Option<usize>) -> Result<SharedUpstream, SendError> {
        let (epoch, limit) = (self.epoch(), self.0.limits.connect_limit(connect.timeouts()));
        // Boxed, as dialling is rare: otherwise every request's future would be larger by it.
        let (io, lane) = match timeout(limit.time(), Box::pin(connect.connect_lane(turn))).await {
            Ok(Ok(opened)) => opened,
            Ok(Err(error)) => return Err(SendError::Connect(error)),
            Err(_) => return Err(SendError::ConnectTimeout(limit)),
        };
        self.set_lane_count(key, lane.count);
        let upstream = Upstream {
            wire: Wire::new(Box::new(io)),
            key: key.into(),
            epoch,
            retires_at: clock::now() + self.0.limits.age(),
            lane,
            keep_alive_timeout: None,
            has_streamed: false,
            deferred: DeferredRequest::None,
        };
        Ok(Rc::new(RefCell::new(upstream)))
    }

    /// `is_watched`: the task is registered for bytes from the upstream, and none have arrived since.
    async fn attempt(
        &self,
        upstream: SharedUpstream,
        is_watched: bool,
        request: &Request,
        body: Body,
        timeouts: Timeouts,
    ) -> Result<Response, FailedAttempt> {
        let mut exchange = Exchange::new(self.clone(), upstream, is_watched, request, timeouts);
        exchange.begin(request, body)?;
        let head = poll_fn(|cx| exchange.poll_head(cx)).await?;

        let mut response = exchange.response(&request.method, head);
        if exchange.is_open() {
            response.body = Body::from_source(exchange);
        }
        Ok(response)
    }
}
