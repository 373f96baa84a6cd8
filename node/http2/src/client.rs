//! The upstream side: sends requests as streams of a few connections. Another one is made when those at hand are full.

mod connection;
mod exchange;

use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;
use std::time::Duration;

use h2::Reason;
use http::{Request, Response};
use octelium_http::{Body, Interims};
use octelium_http1::{Connect, PoolLimits, SendError};
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

use connection::{Connection, StreamPermit};
use exchange::FailedAttempt;

/// Upstream connections of one thread; clones share them. Must be used within a `LocalSet`: each connection is a task.
#[derive(Clone)]
pub struct Pool(Rc<Shared>);

struct Shared {
    limits: PoolLimits,
    upstreams: RefCell<HashMap<Rc<str>, Rc<Upstream>>>,
}

/// The connections under one key.
#[derive(Default)]
struct Upstream {
    connections: RefCell<Vec<Rc<Connection>>>,
    /// Held while dialing. One connection is made at a time, as it may be enough for all who wait.
    dialing: Mutex<()>,
}

impl Pool {
    /// An empty pool. The limits on HTTP/1.1's framing have no effect here.
    pub fn new(limits: PoolLimits) -> Self {
        Self(Rc::new(Shared { limits, upstreams: RefCell::default() }))
    }

    /// Sends `request` on a connection under `key`, or on a new one from `connect`, and waits for the response's head. The
    /// connection must be for HTTP/2 alone (ALPN `h2`, or prior knowledge).
    ///
    /// The `Uri` gives path, query and scheme (`http` if none). `Host` becomes `:authority`; the caller sets it. The
    /// engine owns `Content-Length` and what belongs to a connection.
    ///
    /// A request whose body can be sent twice is sent once more if the upstream didn't begin it (REFUSED_STREAM, GOAWAY, or a
    /// connection that had ended before), or if it is idempotent and the connection closed without another byte.
    ///
    /// # Errors
    /// Why there is no response.
    pub async fn send<C: Connect>(
        &self,
        key: &str,
        connect: &C,
        request: Request<Body>,
    ) -> Result<Response<Body>, SendError> {
        self.send_with_interims(key, connect, request, &Interims::default()).await
    }

    /// The same for a gRPC call. Its server sends the head with the first message, which may take as long as any other.
    ///
    /// # Errors
    /// Why there is no response.
    pub async fn send_call<C: Connect>(
        &self,
        key: &str,
        connect: &C,
        request: Request<Body>,
    ) -> Result<Response<Body>, SendError> {
        self.send_within(key, connect, request, &Interims::default(), self.0.limits.event_stream_idle_timeout).await
    }

    /// As [`Self::send`]; interim responses go to `interims`.
    ///
    /// # Errors
    /// Why there is no response.
    pub async fn send_with_interims<C: Connect>(
        &self,
        key: &str,
        connect: &C,
        request: Request<Body>,
        interims: &Interims,
    ) -> Result<Response<Body>, SendError> {
        self.send_within(key, connect, request, interims, self.0.limits.response_head_timeout).await
    }

    async fn send_within<C: Connect>(
        &self,
        key: &str,
        connect: &C,
        request: Request<Body>,
        interims: &Interims,
        head_timeout: Duration,
    ) -> Result<Response<Body>, SendError> {
        let (head, body) = exchange::head(request, interims)?;
        let again = body.replay().map(|body| (head.clone(), body));
        let has_body = !body.is_end();
        let permit = self.acquire(key, connect, has_body).await?;
        let failed = match exchange::send(permit, head, body, interims, head_timeout, &self.0.limits).await {
            Ok(response) => return Ok(response),
            Err(failed) => failed,
        };
        match again {
            Some((head, body)) if failed.is_retryable => {
                let permit = self.acquire(key, connect, has_body).await?;
                exchange::send(permit, head, body, interims, head_timeout, &self.0.limits)
                    .await
                    .map_err(|FailedAttempt { error, .. }| error)
            }
            _ => Err(failed.error),
        }
    }

    /// Closes all connections as soon as their streams have ended.
    pub fn clear(&self) {
        self.0.upstreams.borrow_mut().clear();
    }

    /// Number of connections.
    pub fn connections(&self) -> usize {
        self.0.upstreams.borrow().values().map(|upstream| upstream.connections.borrow().len()).sum()
    }

    /// Closes connections that were without a stream for too long. A thread calls it from a timer.
    pub fn sweep(&self) {
        let now = Instant::now();
        let idle_timeout = self.0.limits.idle_timeout;
        self.0.upstreams.borrow_mut().retain(|_, upstream| {
            let mut connections = upstream.connections.borrow_mut();
            connections.retain(|connection| connection.is_open() && !connection.is_idle(now, idle_timeout));
            // Somebody may be dialing, and the new connection must be found here.
            !connections.is_empty() || Rc::strong_count(upstream) > 1
        });
    }

    /// Reserves a stream on a connection under `key`, or on a new one if all are full.
    async fn acquire<C: Connect>(&self, key: &str, connect: &C, has_body: bool) -> Result<StreamPermit, SendError> {
        let upstream = {
            let mut upstreams = self.0.upstreams.borrow_mut();
            match upstreams.get(key) {
                Some(upstream) => upstream.clone(),
                None => upstreams.entry(key.into()).or_default().clone(),
            }
        };
        if let Some(permit) = upstream.try_acquire(has_body) {
            return Ok(permit);
        }
        let dialed = async {
            let _dialing = upstream.dialing.lock().await;
            if let Some(permit) = upstream.try_acquire(has_body) {
                return Ok(permit);
            }
            let io = connect.connect().await.map_err(SendError::Connect)?;
            let connection = Rc::new(Connection::new(io, &self.0.limits).await.map_err(connect_error)?);
            let permit = StreamPermit::new(connection.clone());
            self.close_unused_if_full();
            upstream.connections.borrow_mut().push(connection);
            Ok(permit)
        };
        // Boxed, as dialling is rare: otherwise every request's future would be larger by it.
        timeout(self.0.limits.connect_timeout, Box::pin(dialed)).await.unwrap_or(Err(SendError::ConnectTimeout))
    }

    /// Called before one more connection is added: closes the unused ones if there are too many.
    fn close_unused_if_full(&self) {
        if self.connections() >= self.0.limits.idle_max {
            let now = Instant::now();
            for upstream in self.0.upstreams.borrow().values() {
                upstream.connections.borrow_mut().retain(|connection| !connection.is_idle(now, Duration::ZERO));
            }
        }
    }
}

impl Upstream {
    /// Reserves a stream on the first connection that can take one, so that later connections become idle and are
    /// closed.
    fn try_acquire(&self, has_body: bool) -> Option<StreamPermit> {
        let mut connections = self.connections.borrow_mut();
        while let Some(index) = connections.iter().position(|connection| connection.has_capacity(has_body)) {
            if connections[index].is_open() {
                return Some(StreamPermit::new(connections[index].clone()));
            }
            connections.remove(index);
        }
        connections.retain(|connection| connection.is_open());
        None
    }
}

/// Turns an error from before the upstream's settings into a failed connect: the upstream has seen no request.
fn connect_error(error: SendError) -> SendError {
    match error {
        SendError::Closed => SendError::Connect(std::io::ErrorKind::ConnectionAborted.into()),
        SendError::Io(error) => SendError::Connect(error),
        other => other,
    }
}

/// Converts an error of `h2` to the type that both engines share.
fn send_error(error: h2::Error) -> SendError {
    if error.is_io()
        && let Some(kind) = error.get_io().map(std::io::Error::kind)
    {
        return SendError::Io(error.into_io().unwrap_or_else(|| kind.into()));
    }
    if error.is_library() { SendError::Framing("response breaks HTTP/2's rules") } else { SendError::Closed }
}

/// Whether the error says that the upstream did nothing with the request.
fn is_unprocessed(error: &h2::Error) -> bool {
    // After a GOAWAY, only streams that the upstream will never process get its error (RFC 9113 §6.8).
    error.is_remote() && (error.is_go_away() || error.reason() == Some(Reason::REFUSED_STREAM))
}
