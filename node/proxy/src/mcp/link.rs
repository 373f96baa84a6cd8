//! Finds out which version a server speaks, and begins sessions with those that need one.
//!
//! A server is spoken to in its caller's generation if it can be. A legacy caller's sessions at servers are in its sealed ID.
//! Nodes keep only those that were begun [later](super::late), those of catalogs, and those of modern callers.

use std::{
    rc::Rc,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use bytes::Bytes;
use octelium_actors::router::mcp::{Server, hash};
use octelium_mcp::{Change, Json, Link, Message, Method, Version, edited, hello::Hello, raw, string};

use super::{
    Client,
    memory::{Key, Made, Topic},
    reply::malformed,
};
use crate::{
    respond::{Code, Rejection},
    upstream::header_rules::sticky_key,
};

const DISCOVERY_KEPT_FOR: Duration = Duration::from_secs(60);
const SESSION_KEPT_FOR: Duration = Duration::from_secs(24 * 60 * 60);
/// How long a server that floods is left alone.
const FAILURE_KEPT_FOR: Duration = Duration::from_secs(10);
/// The most sessions that one request finds lost before it fails.
const LOST_MAX: usize = 8;
/// The newest version with sessions.
const LEGACY: Version = Version::November2025;

/// How a server has answered `server/discover` or `initialize`.
pub(super) struct Greeting {
    pub link: Link,
    result: Bytes,
    /// Whether the server was told who calls.
    is_named: bool,
}

impl Greeting {
    fn new(server: &Server, link: Link, result: Bytes) -> Arc<Self> {
        Arc::new(Self { link, result, is_named: server.needs_caller.load(Relaxed) })
    }

    pub fn hello<'a>(&'a self, server: &'a Server) -> Hello<'a> {
        Hello { server: &server.name, version: self.link.version, result: Json::new(&self.result) }
    }
}

type Greeted = Result<Option<Arc<Greeting>>, Rejection>;

/// How long a failure is remembered. One that is found at once is found again by the next request.
pub(super) fn life_of(failure: &Rejection) -> Duration {
    if failure.code == Code::UpstreamMalformed { FAILURE_KEPT_FOR } else { Duration::ZERO }
}

fn made(greeted: Greeted, life: Duration) -> Made<Greeted> {
    let bytes = greeted.iter().flatten().map(|greeting| greeting.result.len() + greeting.link.session.len()).sum();
    let life = greeted.as_ref().map_or_else(life_of, |_| life);
    Made(greeted, life, bytes)
}

fn no_mcp() -> Rejection {
    Rejection::new(Code::UpstreamFailed, "the server refuses both `server/discover` and `initialize`; check its URL")
}

impl Client {
    pub(super) fn session_key(&self, server: &Server) -> Key {
        let holder = match self.call.session.get() {
            _ if self.is_catalog => hash(&[
                &self.holder(server).to_be_bytes(),
                self.version().name().as_bytes(),
                self.introduction()[0].raw(),
            ]),
            Some(session) => session.id,
            None => self.agent(),
        };
        Key { server: server.id, holder, topic: Topic::Session }
    }

    fn discovery_key(&self, server: &Server) -> Key {
        Key { server: server.id, holder: self.holder(server), topic: Topic::Discovery }
    }

    /// The caller's link to a server, if this node has it already.
    pub(super) fn known_link(&self, server: &Server) -> Option<Link> {
        let kept = |key| Some(self.proxy.mcp.greetings.get(key)?.ok()?.map(|greeting| greeting.link.clone()));
        let of_session = || kept(self.session_key(server)).flatten();
        match self.call.session.get() {
            _ if self.is_catalog => None,
            Some(session) => {
                self.late_link(server, &[]).or_else(of_session).or_else(|| session.link(&server.name).cloned())
            }
            None => kept(self.discovery_key(server))?.or_else(of_session),
        }
    }

    pub(super) async fn link(self: &Rc<Self>, server: &Arc<Server>) -> Result<Link, Rejection> {
        match self.known_link(server) {
            Some(link) => Ok(link),
            None => Box::pin(self.connect(server, &[])).await,
        }
    }

    /// Whether its sessions at servers are the same on all nodes.
    fn shares_links(&self) -> bool {
        self.call.session.get().is_some() && !self.is_catalog
    }

    /// Finds or begins a link other than the `lost` ones.
    async fn connect(self: &Rc<Self>, server: &Arc<Server>, lost: &[Link]) -> Result<Link, Rejection> {
        if self.shares_links() {
            // Its stream may still be open, and nobody would end a session that it begins.
            if self.proxy.mcp.post.has_ended(self.session_id()) {
                return Err(Rejection::new(Code::McpSessionUnknown, "its client has ended it"));
            }
            self.recall_links().await;
            if let Some(lost) = lost.last() {
                self.withdraw_link(server, lost).await;
            }
            if let Some(link) = self.late_link(server, lost) {
                return Ok(link);
            }
        }
        Ok(self.greeting(server, lost).await?.link.clone())
    }

    /// The client that asks a server for the caller's lists.
    pub(super) async fn lister(self: &Rc<Self>, server: &Server) -> Rc<Self> {
        let is_connected = || {
            self.known_link(server).is_some()
                || matches!(self.proxy.mcp.greetings.get(self.session_key(server)), Some(Ok(_)))
        };
        if !self.is_lazy() || is_connected() {
            return self.clone();
        }
        self.recall_links().await;
        if is_connected() { self.clone() } else { self.catalog() }
    }

    /// Runs `work` over `link`, and again over a new one if the server has lost that.
    pub(super) async fn over<T>(
        self: &Rc<Self>,
        server: &Arc<Server>,
        mut link: Link,
        mut work: impl AsyncFnMut(Link) -> Result<T, Rejection>,
    ) -> Result<T, Rejection> {
        let mut lost = Vec::new();
        loop {
            match work(link.clone()).await {
                Err(error) if error.code == Code::McpSessionUnknown => {}
                outcome => return outcome,
            }
            // A node may still know sessions that another one has replaced, or has given up for an earlier one.
            let may_be_stale = self.shares_links() && !self.begun.borrow().contains(&link);
            lost.push(link);
            if lost.len() >= if may_be_stale { LOST_MAX } else { 2 } {
                let cause = "the server doesn't know the session that it has just begun";
                return Err(Rejection::new(Code::UpstreamFailed, cause));
            }
            self.proxy.mcp.greetings.remove(self.discovery_key(server));
            link = Box::pin(self.connect(server, &lost)).await?;
        }
    }

    /// The greeting that the node keeps for the caller, or a new one if there is none but for `lost` links.
    pub(super) async fn greeting(
        self: &Rc<Self>,
        server: &Arc<Server>,
        lost: &[Link],
    ) -> Result<Arc<Greeting>, Rejection> {
        let is_legacy = self.session_id() != 0;
        if !is_legacy && let Some(greeting) = self.discover(server).await? {
            return Ok(greeting);
        }
        let is_good = |known: &Greeted| known.iter().flatten().all(|greeting| !lost.contains(&greeting.link));
        let begin = async || {
            let [capabilities, client] = self.introduction();
            if !is_legacy {
                return self.begin_own_session(server, &self.legacy_capabilities()).await;
            }
            if self.is_catalog {
                return self
                    .greet(server, &self.own_params(if capabilities.is_object() { raw(capabilities) } else { "{}" }))
                    .await;
            }
            let greeting = self.greet(server, &params(self.version(), raw(capabilities), raw(client))).await?;
            self.begun.borrow_mut().push(greeting.link.clone());
            if greeting.link.session.is_empty() {
                return Ok(greeting);
            }
            let link = self.adopt(server, greeting.link.clone(), lost).await;
            Ok(Greeting::new(server, link, greeting.result.clone()))
        };
        let make = async || {
            let greeted = Box::pin(begin()).await;
            // Without a session to lose, a catalog wouldn't notice that its server was replaced.
            let is_brief = self.is_catalog && greeted.iter().any(|greeting| greeting.link.session.is_empty());
            made(greeted.map(Some), if is_brief { DISCOVERY_KEPT_FOR } else { SESSION_KEPT_FOR })
        };
        self.kept_greeting(server, Self::session_key, is_good, make).await?.ok_or_else(no_mcp)
    }

    /// Gets or makes one. If the server turns out to need its callers' names, what was kept for all is only the first one's.
    async fn kept_greeting(
        &self,
        server: &Server,
        key_of: fn(&Self, &Server) -> Key,
        is_good: impl Fn(&Greeted) -> bool,
        make: impl AsyncFn() -> Made<Greeted>,
    ) -> Greeted {
        loop {
            let key = key_of(self, server);
            let greeting = self.proxy.mcp.greetings.get_or_make(key, self.asker(), &is_good, &make).await?;
            if greeting.as_ref().is_some_and(|greeting| greeting.is_named) {
                server.needs_caller.store(true, Relaxed);
            }
            if key == key_of(self, server) {
                return Ok(greeting);
            }
        }
    }

    pub(super) fn forget(&self, server: &Server) {
        self.proxy.mcp.greetings.remove(self.session_key(server));
    }

    /// Those of a modern caller that work at a legacy server. Not `roots`, for which servers ask outside of calls.
    pub(super) fn legacy_capabilities(&self) -> String {
        const NAMES: [&str; 3] = ["elicitation", "sampling", "extensions"];
        let offered = NAMES.into_iter().zip(self.introduction()[0].pick(NAMES)).filter(|(_, value)| value.is_object());
        edited(Json::new(b"{}"), &offered.map(|(name, value)| (name, Change::Set(raw(value).to_owned()))).collect())
    }

    /// The `params` of an `initialize` in the gateway's own name.
    pub(super) fn own_params(&self, capabilities: &str) -> String {
        let client = format!(r#"{{"name":"octelium","version":{}}}"#, string(env!("CARGO_PKG_VERSION")));
        params(self.version().min(LEGACY), capabilities, &client)
    }

    /// Begins a session for a modern caller.
    pub(super) async fn begin_own_session(
        self: &Rc<Self>,
        server: &Arc<Server>,
        capabilities: &str,
    ) -> Result<Arc<Greeting>, Rejection> {
        let greeted =
            self.patiently(server, None, Box::pin(self.initialize(server, &self.own_params(capabilities)))).await?;
        greeted.ok_or_else(|| {
            self.proxy.mcp.greetings.remove(self.discovery_key(server));
            no_mcp()
        })
    }

    /// Greets a server for a legacy caller, with the `params` of its `initialize`.
    pub(super) async fn greet(self: &Rc<Self>, server: &Arc<Server>, params: &str) -> Result<Arc<Greeting>, Rejection> {
        if let Some(Err(failure)) = self.proxy.mcp.greetings.get(self.discovery_key(server)) {
            return Err(failure);
        }
        match self.patiently(server, None, Box::pin(self.initialize(server, params))).await? {
            Some(greeting) => Ok(greeting),
            None => self.discover(server).await?.ok_or_else(no_mcp),
        }
    }

    /// `None` for a legacy server.
    pub(super) async fn discover(self: &Rc<Self>, server: &Arc<Server>) -> Greeted {
        let make = async || {
            let asking = Box::pin(self.exchange_greetings(server, Link::MODERN, Method::Discover, "{}"));
            let greeted = match self.patiently(server, None, asking).await {
                Err(error) if error.code == Code::McpSessionUnknown => Ok(None),
                greeted => greeted,
            };
            let is_modern = |(result, _): &(Bytes, Bytes)| {
                Json::new(result)
                    .get("supportedVersions")
                    .items()
                    .any(|name| name.escaped() == Some(Version::MODERN.name().as_bytes()))
            };
            let greeting = |(result, _)| Greeting::new(server, Link::MODERN, result);
            made(greeted.map(|greeted| greeted.filter(is_modern).map(greeting)), DISCOVERY_KEPT_FOR)
        };
        self.kept_greeting(server, Self::discovery_key, |_| true, make).await
    }

    /// Begins a session at the first of the server's endpoints that can be reached, by their health and then by their lots.
    pub(super) async fn initialize(self: &Rc<Self>, server: &Arc<Server>, params: &str) -> Greeted {
        let sticky_to = server.config.sticky_to();
        let key = sticky_to.and_then(|expression| self.with_context(|context| sticky_key(expression, context)));
        let key =
            key.or_else(|| server.needs_caller.load(Relaxed).then(|| octelium_actors::router::share::key(self.user())));
        let is_sticky = key.is_some();
        let key = key.unwrap_or_else(|| self.proxy.random.next());
        let caller = crate::upstream::forward::health::caller(&self.request, key, is_sticky);
        let standings = server
            .config
            .delivery
            .as_ref()
            .map(|all| crate::upstream::forward::health::standings(&self.route, all, caller));
        let standings = standings.into_iter().flatten().chain(std::iter::repeat_with(Default::default));
        let shares = server.config.delivery.iter().flat_map(|delivery| &delivery.shares);
        let lots = shares.zip(standings).map(|(share, standing)| (standing.rank(), share.lot(key)));
        let mut lots: Vec<_> = lots.zip(&server.replicas).map(|(lot, (number, _))| (lot, *number)).collect();
        lots.sort_unstable();
        let mut replicas: Vec<_> = lots.into_iter().rev().map(|(_, number)| number).collect();
        let version = self.call.session.get().map_or(LEGACY, |session| session.version);
        let version =
            Json::new(params.as_bytes()).get("protocolVersion").escaped().and_then(Version::named).unwrap_or(version);
        loop {
            let mut link = Link { version, replica: replicas.pop().unwrap_or_default(), session: Bytes::new() };
            let (result, session) =
                match self.exchange_greetings(server, link.clone(), Method::Initialize, params).await {
                    Ok(Some(greeted)) => greeted,
                    Ok(None) => return Ok(None),
                    Err(error) if error.code != Code::McpSessionUnknown => return Err(error),
                    Err(_) if replicas.is_empty() => {
                        return Err(Rejection::new(Code::UpstreamUnreachable, "no endpoint can be reached"));
                    }
                    Err(_) => continue,
                };
            link.version = match Json::new(&result).get("protocolVersion").escaped() {
                // Its messages are those of the next version, and it is sent over no other transport.
                Some(b"2024-11-05") => Version::March2025,
                name => name
                    .and_then(Version::named)
                    .filter(|version| !version.is_modern())
                    .ok_or_else(|| malformed("the server chose an unknown version"))?,
            };
            (link.replica, link.session) = (if session.is_empty() { 0 } else { link.replica }, session);
            let initialized = Method::Initialized.name();
            // If this fails, so does the next request, which is then handled as any other.
            self.tell(server, &link, initialized, Message::request("", initialized, "{}").into()).await.ok();
            return Ok(Some(Greeting::new(server, link, result)));
        }
    }

    /// The result, and the ID of the session; `None` if the server refuses the method.
    pub(super) async fn exchange_greetings(
        self: &Rc<Self>,
        server: &Arc<Server>,
        link: Link,
        method: Method,
        params: &str,
    ) -> Result<Option<(Bytes, Bytes)>, Rejection> {
        let mut turn = self.ask(server, link, method, params).await?;
        // Some legacy servers fail on a method that they don't know.
        if turn.reply.status.is_client_error() || turn.reply.status.is_server_error() && method == Method::Discover {
            return Ok(None);
        }
        let response = Box::pin(turn.response()).await?;
        Ok(response.result().is_set().then(|| (Bytes::copy_from_slice(response.result().raw()), turn.reply.session())))
    }
}

fn params(version: Version, capabilities: &str, client: &str) -> String {
    format!(r#"{{"protocolVersion":"{}","capabilities":{capabilities},"clientInfo":{client}}}"#, version.name())
}
