//! The upstream side: sends requests as streams of a few connections. Another one is made when those at hand are full,
//! or for a further lane.

mod connection;
mod exchange;
mod request;
mod watchdog;

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use hashbrown::HashMap;
use http::Method;
use http::uri::{PathAndQuery, Scheme};
use octelium_http::{
    Body, Headers, Request, Response,
    occupancy::{Occupancy, WhenFull},
};
use octelium_http1::shared::{Found, Lanes, WIDEN_TIMEOUT};
use octelium_http1::{Connect, PoolLimits, SendError, clock};
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

use connection::PooledConnection;
use request::RequestHead;

/// How often a request is sent again because its connection had served its last one. Of a full connection's streams, at least
/// one is served each time.
const ROTATIONS_MAX: usize = connection::STREAMS_MAX;

/// How a request is sent.
#[derive(Clone, Copy, Default)]
pub struct SendOptions<'a> {
    /// Whether its scheme is `https`.
    pub is_https: bool,
    /// Whether it is a call, whatever its content type says (see [`Headers::is_call`]).
    pub is_call: bool,
    /// Gives a streamed body again from its start, if that was kept.
    pub replay: Option<&'a dyn Fn() -> Option<Body>>,
}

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
    connections: RefCell<Vec<Rc<PooledConnection>>>,
    /// Held while dialing. One connection is made at a time, as it may be enough for all who wait.
    dialing: Mutex<()>,
    lanes: RefCell<Lanes>,
    /// When a lane was chosen last. The requests of one scheduler round share a lane, and so one write.
    chosen_at: Cell<Option<Instant>>,
}

impl Pool {
    /// An empty pool. The limits on HTTP/1.1's framing have no effect here.
    pub fn new(limits: PoolLimits) -> Self {
        Self(Rc::new(Shared { limits, upstreams: RefCell::default() }))
    }

    /// Sends `request` on a connection under `key`, or on a new one from `connect`, and waits for the response's head. The
    /// connection must be for HTTP/2 alone (ALPN `h2`, or prior knowledge).
    ///
    /// `Host` becomes `:authority`; the caller sets it. The engine owns `Content-Length`, `Expect` and what belongs to a
    /// connection.
    ///
    /// A request whose body can be sent twice is sent again if the upstream didn't begin it (REFUSED_STREAM, GOAWAY, or a
    /// connection that had ended before), or if it is idempotent and the connection closed without another byte. That
    /// happens once, not counting connections that went away after they had served others.
    ///
    /// # Errors
    /// Why there is no response.
    pub fn forward<C: Connect>(
        &self,
        key: &str,
        connect: &C,
        mut request: Request,
        options: SendOptions<'_>,
    ) -> impl Future<Output = Result<Response, SendError>> {
        let limits = &self.0.limits;
        let is_call = options.is_call || request.method == Method::POST && request.headers.is_call();
        let mut body = std::mem::take(&mut request.body);
        // The future of an `async fn` would hold the request twice, and copy it.
        async move {
            let head = RequestHead::new(&request, options.is_https)?;
            let (has_body, whole) = (!body.is_end(), body.replay());
            let (mut rotations_left, mut resends_left) = (ROTATIONS_MAX, 1);
            loop {
                let connection = match self.find(key, has_body) {
                    Found::Kept(connection) => connection,
                    // Boxed, as dialling is rare: otherwise every request's future would be larger by it.
                    Found::Lacking(lane) => Box::pin(self.widen(key, connect, has_body, lane)).await?,
                    Found::Nothing(turn) => Box::pin(self.dial(key, connect, has_body, turn)).await?,
                };
                // The stream begins before anything else runs, so nobody can take its place.
                let failed = match exchange::send(&connection, &head, body, is_call, connect.timeouts(), limits).await {
                    Ok(response) => return Ok(response),
                    Err(failed) => failed,
                };
                let left =
                    if connection.shared.borrow().peer.has_rotated { &mut rotations_left } else { &mut resends_left };
                if !failed.is_retryable || *left == 0 {
                    return Err(failed.error);
                }
                *left -= 1;
                body = whole.as_ref().and_then(Body::replay).or_else(|| options.replay?()).ok_or(failed.error)?;
            }
        }
    }

    /// As [`Self::forward`], with the types of the crate `http`. The `Uri` gives path, query and scheme (`http` if none).
    ///
    /// # Errors
    /// Why there is no response.
    pub async fn send<C: Connect>(
        &self,
        key: &str,
        connect: &C,
        request: http::Request<Body>,
    ) -> Result<http::Response<Body>, SendError> {
        self.send_with(key, connect, request, SendOptions::default()).await
    }

    /// The same with options, of which the `Uri` sets `is_https`.
    ///
    /// # Errors
    /// Why there is no response.
    pub async fn send_with<C: Connect>(
        &self,
        key: &str,
        connect: &C,
        request: http::Request<Body>,
        options: SendOptions<'_>,
    ) -> Result<http::Response<Body>, SendError> {
        let (parts, body) = request.into_parts();
        let options = SendOptions { is_https: parts.uri.scheme() == Some(&Scheme::HTTPS), ..options };
        let target = parts.uri.path_and_query().map_or("/", PathAndQuery::as_str);
        let request = Request { headers: Headers::from(&parts.headers), body, ..Request::new(parts.method, target) };
        let Response { status, headers, body, .. } = self.forward(key, connect, request, options).await?;
        let mut response = http::Response::new(body);
        (*response.status_mut(), *response.headers_mut()) = (status, headers.to_map());
        Ok(response)
    }

    /// Closes all connections as soon as their streams have ended.
    pub fn clear(&self) {
        self.0.upstreams.borrow_mut().clear();
    }

    /// The same for the connections under the keys that `is_wanted` is false for.
    pub fn retain(&self, is_wanted: impl Fn(&str) -> bool) {
        self.0.upstreams.borrow_mut().retain(|key, _| is_wanted(key));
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

    /// A connection under `key` that can take a stream.
    fn find(&self, key: &str, has_body: bool) -> Found<Rc<PooledConnection>> {
        self.0.upstreams.borrow().get(key).map_or(Found::Nothing(None), |upstream| upstream.choose(has_body))
    }

    /// Makes a connection for a further lane. If that fails, one of another lane serves the request.
    async fn widen<C: Connect>(
        &self,
        key: &str,
        connect: &C,
        has_body: bool,
        lane: usize,
    ) -> Result<Rc<PooledConnection>, SendError> {
        let upstream = self.0.upstreams.borrow_mut().entry(key.into()).or_default().clone();
        let dialed = async {
            let _dialing = upstream.dialing.lock().await;
            self.open(&upstream, connect, Some(lane)).await
        };
        match timeout(self.0.limits.connect_limit(connect.timeouts()).time().min(WIDEN_TIMEOUT), dialed).await {
            Ok(Ok(connection)) => Ok(connection),
            _ => self.dial(key, connect, has_body, None).await,
        }
    }

    /// Makes a connection under `key`, unless another request has just made one with room.
    async fn dial<C: Connect>(
        &self,
        key: &str,
        connect: &C,
        has_body: bool,
        turn: Option<usize>,
    ) -> Result<Rc<PooledConnection>, SendError> {
        let upstream = self.0.upstreams.borrow_mut().entry(key.into()).or_default().clone();
        let dialed = async {
            let _dialing = upstream.dialing.lock().await;
            if let Some(connection) = upstream.find(has_body) {
                return Ok(connection);
            }
            self.open(&upstream, connect, turn).await
        };
        let limit = self.0.limits.connect_limit(connect.timeouts());
        // If a new connection is silent too, the upstream may just be busy, and answer on the old one in time.
        let suspect =
            || upstream.first(|connection| connection.has_capacity(has_body)).ok_or(SendError::ConnectTimeout(limit));
        timeout(limit.time(), dialed).await.unwrap_or_else(|_| suspect())
    }

    async fn open<C: Connect>(
        &self,
        upstream: &Upstream,
        connect: &C,
        turn: Option<usize>,
    ) -> Result<Rc<PooledConnection>, SendError> {
        let (io, lane) = connect.connect_lane(turn).await.map_err(SendError::Connect)?;
        let connection = Rc::new(PooledConnection::new(io, lane.index, &self.0.limits).await?);
        self.close_unused_if_full();
        upstream.lanes.borrow_mut().set_count(lane.count);
        upstream.connections.borrow_mut().push(connection.clone());
        Ok(connection)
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

    /// The streams of the fullest connection.
    pub fn occupancy(&self) -> Occupancy {
        let most_of =
            |upstream: &Rc<Upstream>| upstream.connections.borrow().iter().map(|one| one.streams_in_use()).max();
        let most = self.0.upstreams.borrow().values().filter_map(most_of).max();
        Occupancy::new("upstream_http2_streams", WhenFull::Evict, most.unwrap_or(0), connection::STREAMS_MAX)
    }
}

impl Upstream {
    /// A connection that can take a stream; if there are several lanes, one of the lane whose turn it is.
    fn choose(&self, has_body: bool) -> Found<Rc<PooledConnection>> {
        let lanes = &mut *self.lanes.borrow_mut();
        let turn = lanes.choose(|| {
            let now = Some(clock::now());
            self.chosen_at.replace(now) != now
        });
        let Some(first) = self.find(has_body) else { return Found::Nothing(turn) };
        let Some(lane) = turn else { return Found::Kept(first) };
        match self.first(|other| other.lane == lane && other.has_capacity(has_body) && !other.is_suspect()) {
            Some(own) => Found::Kept(own),
            None if self.dialing.try_lock().is_ok() && lanes.widens() => Found::Lacking(lane),
            None => Found::Kept(first),
        }
    }

    /// The first connection that can take a stream, so that later connections become idle and are closed.
    fn find(&self, has_body: bool) -> Option<Rc<PooledConnection>> {
        self.first(|connection| connection.has_capacity(has_body) && !connection.is_suspect())
    }

    /// The first open connection that `fits`.
    fn first(&self, fits: impl Fn(&PooledConnection) -> bool) -> Option<Rc<PooledConnection>> {
        let mut connections = self.connections.borrow_mut();
        while let Some(index) = connections.iter().position(|connection| fits(connection)) {
            if connections[index].is_open() {
                return Some(connections[index].clone());
            }
            connections.remove(index);
        }
        connections.retain(|connection| connection.is_open());
        None
    }
}
