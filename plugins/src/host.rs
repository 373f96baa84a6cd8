//! What a plugin may ask of the gateway.

use std::{pin::Pin, rc::Rc, sync::Arc, time::Duration};

use bytes::Bytes;
use http::Method;
use octelium_api::subrequests::Variables;
use octelium_http::{Body, Code, Headers, Rejection, Response};
use octelium_policy::{Context, Reads};

use crate::{
    RequestEdits, Reservation,
    basic_auth::Credentials,
    cache,
    rate_limit::{Claim, RateLimit, Receipt},
};

/// The response of an authorization server, with a whole body, or why there is none.
pub type Asking<'a> = Pin<Box<dyn Future<Output = Result<Response, String>> + 'a>>;

/// Whether a password is right, or why that isn't known.
pub type Checking<'a> = Pin<Box<dyn Future<Output = Result<bool, Rejection>> + 'a>>;

/// A request to an authorization server.
pub struct Subrequest<'a> {
    /// Its method.
    pub method: Method,
    /// Makes its path and query, for each reading of the caller's path.
    pub target: &'a dyn Fn(Variables<'_>) -> Option<String>,
    /// Those of the caller's headers that the server gets.
    pub headers: Headers,
    /// The caller's body, or nothing.
    pub body: Bytes,
}

/// The gateway, as the plugins of one request see it.
pub trait Host {
    /// The name of the Service, for the log.
    fn service(&self) -> &str;

    /// The uid of the Service's team.
    fn team(&self) -> Option<&str>;

    /// Times the plugins; `None` if nobody wants to know.
    fn timer(&self) -> Option<&dyn Timer>;

    /// Who asks; `None` before that is known, and at anonymous Services and routes.
    fn caller(&self) -> Option<Caller<'_>>;

    /// The request as it came. Its headers lack the gateway's credentials, but not the claims of [`Self::replace_claims`].
    fn received(&self) -> RequestHead<'_>;

    /// Removes the headers by which a caller claims to be the gateway or a proxy. Rules don't see them either. Then
    /// adds the `X-Request-Id` that the upstream gets.
    fn replace_claims(&self, headers: &mut Headers);

    /// A copy of the request: as it came, or with these edits and this body.
    fn snapshot(&self, edited: Option<(&RequestEdits, &Body)>) -> Rc<dyn Snapshot>;

    /// What a cache needs; `None` in phase PRE_AUTH if something is still to be decided or evaluated.
    fn cache(&self) -> Option<cache::Environment<'_>>;

    /// Sends a copy of the request in the background.
    fn revalidate(&self, revalidation: cache::Revalidation);

    /// Whether an escaped path is in the form that the gateway gives to the paths of callers.
    fn is_canonical(&self, path: &str) -> bool;

    /// The HTTP client of scripts.
    #[cfg(feature = "lua")]
    fn http_client(&self) -> Rc<dyn crate::lua::ScriptClient>;

    /// An empty share of the node's memory for bodies.
    fn reserve(&self) -> Box<dyn Reservation>;

    /// The Service's limit for request bodies that are read whole.
    fn body_bytes_max(&self) -> usize;

    /// Opens a gRPC stream to an external processor, which sends `messages`. Nothing happens before the result is polled.
    #[cfg(feature = "ext-proc")]
    fn call_processor(&self, endpoint: &Arc<crate::ext_proc::Endpoint>, messages: Body) -> crate::ext_proc::Opening;

    /// Sends `request` to the authorization server of this configuration, with headers that describe the caller's request.
    fn ask_authorization<'a>(&'a self, config: &'a str, request: Subrequest<'a>, timeout: Duration) -> Asking<'a>;

    /// Checks a name and password against the `htpasswd` file in a Secret.
    fn check_password<'a>(&'a self, secret: &'a Arc<str>, credentials: Credentials) -> Checking<'a>;

    /// Takes a token of a limit from those that `key` counts; waits for one if need be, within the node's bounds.
    fn spend(&mut self, limit: &RateLimit, key: &str) -> impl Future<Output = Spent>;

    /// Takes a token of each of these limits. If one refuses, the others get theirs back, and some may not have been asked.
    fn spend_together(&mut self, claims: &mut [Claim<'_>]) -> impl Future<Output = ()>;

    /// Returns what `look` makes of a body, which it may parse as JSON. That happens on another thread if it is large.
    ///
    /// # Errors
    /// If there is no room for the parsed body.
    fn inspect_json<T: Send + 'static>(
        &self,
        body: Bytes,
        look: impl FnOnce(&[u8]) -> T + Send + 'static,
    ) -> impl Future<Output = Result<T, Rejection>>;
}

/// Times each run of a plugin, for metrics and spans.
pub trait Timer {
    /// A plugin begins its work. `direction` is `request` or `response`.
    fn start(&self, plugin: Arc<str>, direction: &'static str);

    /// The plugin is done, or has refused or failed with this code.
    fn stop(&self, error: Option<Code>);
}

/// A copy of a request with its caller and Service, which a plugin may keep for the response.
pub trait Snapshot {
    /// The request's head, without credentials of the gateway and without claims.
    fn head(&self) -> RequestHead<'_>;

    /// Whether `ctx.request` has `grpc` in place of `http`.
    fn is_grpc(&self) -> bool;

    /// Shows `ctx` to `look`. The body is there if the Service buffers it, and `bodyMap` only if `reads` asks for it too.
    /// Its headers include `X-Request-Id` only with `shows_id`.
    fn show(&self, reads: Reads, shows_id: bool, look: &mut dyn FnMut(&Context<'_>));
}

impl dyn Snapshot {
    /// Returns what `look` makes of `ctx` as rules see it.
    pub fn with_context<T>(&self, reads: Reads, look: impl FnOnce(&Context<'_>) -> T) -> T {
        self.result_of(reads, false, look)
    }

    /// The same as scripts see it: with the request's ID.
    pub fn with_script_context<T>(&self, look: impl FnOnce(&Context<'_>) -> T) -> T {
        self.result_of(Reads::default(), true, look)
    }

    fn result_of<T>(&self, reads: Reads, shows_id: bool, look: impl FnOnce(&Context<'_>) -> T) -> T {
        let (mut look, mut result) = (Some(look), None);
        self.show(reads, shows_id, &mut |context| result = look.take().map(|look| look(context)));
        result.expect("a snapshot shows its context once")
    }
}

/// A request without its body.
#[derive(Debug, Clone, Copy)]
pub struct RequestHead<'a> {
    /// Its method.
    pub method: &'a Method,
    /// Whether the caller uses https.
    pub is_https: bool,
    /// Its host: lower case, without port.
    pub host: &'a str,
    /// The host by which the Service was chosen. Inside a tunnel that isn't `host`.
    pub service_host: &'a str,
    /// The port that the caller wrote behind the host.
    pub port: Option<u16>,
    /// Escaped path and query.
    pub target: &'a str,
    /// Its headers.
    pub headers: &'a Headers,
    /// Whether the caller asks to go on with WebSocket.
    pub wants_upgrade: bool,
}

/// Who asks.
#[derive(Debug, Clone, Copy)]
pub struct Caller<'a> {
    /// Uid of the Session.
    pub session: u128,
    /// The uid under which limits count the Session. It stays when an API key is rotated.
    pub counted_session: u128,
    /// A digest of its bearer JWT's claims, which may differ within one Session; 0 without one.
    pub claims: u128,
    /// Uid of its User.
    pub user: &'a str,
}

/// What became of a request for a token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Spent {
    /// There was one.
    Admitted {
        /// How many more there are now, as far as this node knows.
        remaining: u64,
        /// When that will have changed for the better.
        reset: Duration,
        /// `None` once it is given back.
        receipt: Option<Receipt>,
    },
    /// There was room for one more at a time.
    Held(crate::rate_limit::Slot),
    /// The limit is reached.
    Exceeded {
        /// After that it's worth another try.
        retry_after: Duration,
    },
    /// It isn't known whether the limit is reached.
    Unavailable,
}
