//! The paths that the gateway answers itself, on the cluster's own domain. The work is done on the control runtime.

use std::{path::Path, pin::Pin, rc::Rc, sync::Arc};

use bytes::Bytes;
use http::{HeaderValue, Method, StatusCode, Version, header};
use octelium_actors::{
    access::ANONYMOUS,
    approval::{Found, Wanted},
    router::Routes,
    sessions::voice::SecretRequest,
};
use octelium_api::{core::session::status::MarkSource, user::Approval};
use octelium_consensus::question::Question;
use octelium_control::{
    ClientInfo, Control, PrivateCause, access_log::StartedTask, approvals::RequestError, login::Asserted,
    marks::MarkError, oauth2, user_tokens::CLIENT_PREFIX,
};
use octelium_http::{
    Body, CollectError, Detail, Response,
    occupancy::{Occupancy, WhenFull},
};
use octelium_proxy::{
    BUILT_IN_TIMEOUT, Now, Proxy,
    built_in::{BuiltInEndpoints, Notice, ResponseFuture, SecretFuture, SessionFuture},
    decision::authorize,
    exchange::{Caller, Exchange},
    grpc,
    identity::{browser::LoginStep, oauth},
    respond::{Code, Rejection},
};
use parking_lot::Mutex;
use tokio::{
    runtime::Handle,
    sync::{OwnedSemaphorePermit, Semaphore},
    task::{AbortHandle, JoinError},
    time::timeout,
};
use tracing::{Instrument, info_span};

use super::{front, json, manual, portal, scim};
use crate::{certificates::is_api_host, telemetry::own};

/// The largest form that is read.
pub(super) const FORM_BYTES_MAX: usize = 100 << 10;
/// The most changes that go on after their callers have left, for each worker.
const DETACHED_CHANGES_MAX: usize = 256;
/// The most log-ins that a worker of a full node runs at once. It is above the number of failed ones that the control
/// plane holds back, so that those can't stall the queue.
const LOGINS_MAX: usize = 128;
/// The most calls of a worker that wait to learn whether their token is new. They have no other capacity yet.
const TOKEN_WAITS_MAX: usize = 32;
/// The gRPC method by whose name policies decide who may introspect every token.
const INTROSPECT: &str = "/octelium.control.v1.ControlService/IntrospectToken";

/// A worker's access to the control plane, and the endpoints that it answers.
#[derive(Clone)]
pub struct ControlEndpoints {
    control: Control,
    runtime: Handle,
    /// Permits for changes that go on after their callers have left.
    detached_changes: Arc<Semaphore>,
    logins: Arc<Semaphore>,
    pub(super) token_waits: Arc<Semaphore>,
    manual: Option<Arc<Path>>,
}

impl ControlEndpoints {
    /// `runtime`: where the control plane runs. `manual`: its folder, unless it is turned off.
    pub fn new(control: Control, runtime: Handle, manual: Option<Arc<Path>>) -> Self {
        let [detached_changes, logins, token_waits] =
            [DETACHED_CHANGES_MAX, LOGINS_MAX, TOKEN_WAITS_MAX].map(|max| Arc::new(Semaphore::new(max)));
        Self { control, runtime, detached_changes, logins, token_waits, manual }
    }

    /// Waits in the queue of log-ins for which `requestsMax` has no room.
    pub async fn login_turn(&self) -> Option<OwnedSemaphorePermit> {
        self.logins.clone().acquire_owned().await.ok()
    }

    /// A worker's access to people's tokens for upstreams.
    pub fn user_tokens(
        &self,
        sealing: Arc<octelium_consensus::SealingKey>,
    ) -> octelium_proxy::upstream::user_token::UserTokens {
        let endpoints = self.clone();
        let renew: octelium_proxy::upstream::user_token::Renew = Box::new(move |wanted| {
            let endpoints = endpoints.clone();
            Box::pin(async move {
                let getting = endpoints.control.clone().user_token(wanted);
                endpoints.run(false, getting).await.map_err(|error| error.to_string())?
            })
        });
        let endpoints = self.clone();
        let exchange: octelium_proxy::upstream::token_exchange::Ask = Box::new(move |request| {
            let endpoints = endpoints.clone();
            Box::pin(async move {
                let got = endpoints.run(false, endpoints.control.clone().exchange_token(request)).await;
                got.map_err(|error| octelium_actors::router::token_exchange::Error::Unavailable(error.to_string()))?
            })
        });
        octelium_proxy::upstream::user_token::UserTokens::new(sealing, self.control.public_url(), renew, exchange)
    }

    /// The control plane itself.
    pub fn control(&self) -> &Control {
        &self.control
    }

    /// Runs a task on the runtime of the control plane. If the caller leaves, a change goes on to its end as long as there
    /// is a permit for that. Any other task is aborted.
    ///
    /// # Errors
    /// If it panicked, or the node stops.
    pub async fn run<T: Send + 'static>(
        &self,
        is_change: bool,
        task: impl Future<Output = T> + Send + 'static,
    ) -> Result<T, JoinError> {
        let detached_permit = Arc::new(Mutex::new(None));
        let held = detached_permit.clone();
        let task = self.runtime.spawn(async move {
            let _held = held;
            task.await
        });
        let detached_changes = is_change.then(|| self.detached_changes.clone());
        let _guard = TaskGuard { task: task.abort_handle(), detached_changes, detached_permit };
        task.await
    }

    async fn about_approval<T: Send + 'static>(
        &self,
        is_change: bool,
        work: impl Future<Output = Result<T, RequestError>> + Send + 'static,
    ) -> Result<T, Rejection> {
        let found = self.run(is_change, work).await;
        found.map_err(|error| Rejection::new(Code::ControlUnavailable, error.to_string()))?.map_err(|error| {
            let code = match error {
                RequestError::UserLimit | RequestError::SharedLimit(_) => Code::ApprovalLimit,
                RequestError::NoPerson | RequestError::NoPasskeys => Code::ApprovalUnavailable,
                RequestError::Unavailable(_) => Code::ControlUnavailable,
            };
            Rejection::new(code, error.to_string())
        })
    }

    async fn about_marks<T: Send + 'static>(
        &self,
        is_change: bool,
        work: impl Future<Output = Result<T, MarkError>> + Send + 'static,
    ) -> Result<T, Rejection> {
        self.run(is_change, work).await.unwrap_or(Err(MarkError::Unavailable)).map_err(|error| {
            let code = match error {
                MarkError::Full => Code::MarkRefused,
                MarkError::SessionEnded => Code::SessionRevoked,
                MarkError::Conflict | MarkError::Unavailable => Code::MarksUnavailable,
            };
            Rejection::new(code, error.to_string())
        })
    }

    async fn respond(
        &self,
        proxy: &Rc<Proxy>,
        exchange: &mut Exchange,
        routes: &Routes,
        now: Now,
    ) -> Result<Response, Rejection> {
        if let Some(answer) = front::answer(&self.control, &exchange.request, routes) {
            exchange.outcome.decision = answer.is_ok().then_some(ANONYMOUS);
            return answer;
        }
        let is_of_domain = exchange.request.host == *routes.domain;
        let Some(endpoint) = Endpoint::at(exchange.request.path(), routes).filter(|_| is_of_domain) else {
            if is_of_domain && exchange.request.path().starts_with(octelium_control::scim::PREFIX) {
                return Box::pin(scim::answer(self, proxy, exchange)).await;
            }
            if is_of_domain && manual::is_path(exchange.request.path()) {
                let answer = Box::pin(manual::answer(self.manual.clone(), &exchange.request)).await;
                exchange.outcome.decision = answer.is_ok().then_some(ANONYMOUS);
                return answer;
            }
            if is_of_domain {
                return Box::pin(portal::answer(self, proxy, exchange)).await;
            }
            if let Some(response) = json::misdirected(exchange) {
                return Ok(response);
            }
            // Clients may use one HTTP/2 connection for several hosts of a certificate; this tells them to make another.
            return Err(if exchange.request.version == Version::HTTP_2 {
                Rejection::new(Code::Misdirected, "the control API is on connections whose TLS name is its own")
            } else {
                Rejection::new(Code::Http2Needed, "the control API needs TLS with its own name, and for gRPC HTTP/2")
            });
        };
        if !matches!(endpoint, Endpoint::Metadata | Endpoint::Keys | Endpoint::Client) {
            proxy.view_age.check()?;
        }
        exchange.outcome.decision = Some(ANONYMOUS);
        let is_for_pages = routes.offers_login
            && matches!(endpoint, Endpoint::Metadata | Endpoint::Register | Endpoint::Token | Endpoint::Revoke);
        let answer = match (&exchange.request.method, endpoint) {
            (&Method::OPTIONS, _) if is_for_pages => Ok(oauth::preflight()),
            (&Method::GET, Endpoint::Metadata) => Ok(self.control.oauth2_metadata().map(Body::full).into()),
            (&Method::GET, Endpoint::Keys) => Ok(public_document(self.control.identity_keys())),
            (&Method::GET, Endpoint::Client) => {
                let document = self.control.logins().client_document(exchange.request.path());
                document.map(public_document).ok_or_else(|| Rejection::new(Code::NotFound, "the path names no host"))
            }
            (&Method::POST, Endpoint::Introspect) => match may_introspect_all(proxy, exchange, routes, now) {
                Ok(may_introspect_all) => Box::pin(self.form(exchange, endpoint, may_introspect_all)).await,
                Err(rejection) => Err(rejection),
            },
            (&Method::POST, Endpoint::Token | Endpoint::Revoke | Endpoint::Device | Endpoint::Register) => {
                Box::pin(self.form(exchange, endpoint, false)).await
            }
            _ => Err(Rejection::new(Code::NotFound, "another method is needed")),
        };
        if is_for_pages { answer.map(oauth::for_any_page) } else { answer }
    }

    async fn form(
        &self,
        exchange: &mut Exchange,
        endpoint: Endpoint,
        may_introspect_all: bool,
    ) -> Result<Response, Rejection> {
        let body = read_form(exchange, FORM_BYTES_MAX).await?;
        let control = self.control.clone();
        let headers = exchange.request.headers.to_map();
        let query = exchange.request.query().map(str::to_owned);
        let client = client_of(exchange);
        let span = info_span!(parent: None, "oauth2", otel.name = exchange.request.path());
        let answer = async move {
            let request = oauth2::Request { headers: &headers, query: query.as_deref(), body: &body, client: &client };
            match endpoint {
                Endpoint::Introspect => control.oauth2_introspect(&request, may_introspect_all),
                Endpoint::Revoke => control.oauth2_revoke(request).await,
                Endpoint::Register => control.oauth2_register(&request),
                Endpoint::Device => control.oauth2_device(request).await,
                Endpoint::Token | Endpoint::Metadata | Endpoint::Keys | Endpoint::Client => {
                    control.oauth2_token(request).await
                }
            }
        };
        let answer =
            self.run(endpoint != Endpoint::Introspect, answer.instrument(own::within(&exchange.request.trace, span)));
        let answer = answer.await.map_err(|error| Rejection::new(Code::ControlUnavailable, error.to_string()))?;
        if let Some(cause) = answer.extensions().get::<PrivateCause>() {
            record_refused_login(exchange, Code::Unauthenticated, cause);
        }
        if let Some(asserted) = answer.extensions().get::<Asserted>() {
            record_assertion(exchange, asserted);
        }
        record_started_task(exchange, answer.extensions());
        Ok(answer.map(Body::full).into())
    }

    pub(crate) fn occupancy(&self) -> [Occupancy; 3] {
        [
            Occupancy::from_free("logins", WhenFull::Wait, self.logins.available_permits(), LOGINS_MAX),
            Occupancy::from_free(
                "detached_changes",
                WhenFull::Refuse,
                self.detached_changes.available_permits(),
                DETACHED_CHANGES_MAX,
            ),
            Occupancy::from_free(
                "token_waiters",
                WhenFull::Refuse,
                self.token_waits.available_permits(),
                TOKEN_WAITS_MAX,
            ),
        ]
    }
}

impl BuiltInEndpoints for ControlEndpoints {
    fn ask_nodes(&self, letter: Vec<u8>) -> Pin<Box<dyn Future<Output = Vec<Bytes>> + '_>> {
        let control = self.control.clone();
        let asking = async move {
            let outcomes = control.ask_nodes(&Question::McpLetter.with(&letter)).await;
            // Only an answer says that a mailbox has got the letter.
            outcomes.into_iter().filter_map(|(_, outcome)| outcome.ok()).collect()
        };
        Box::pin(async { self.run(false, asking).await.unwrap_or_default() })
    }

    fn find_approval(&self, wanted: Wanted) -> Pin<Box<dyn Future<Output = Result<Option<Found>, Rejection>> + '_>> {
        let control = self.control.clone();
        Box::pin(self.about_approval(false, async move { control.find_approval(&wanted).await }))
    }

    fn approval(
        &self,
        wanted: Wanted,
        to_use: Option<String>,
    ) -> Pin<Box<dyn Future<Output = Result<Approval, Rejection>> + '_>> {
        let control = self.control.clone();
        Box::pin(self.about_approval(true, async move { control.approval(&wanted, to_use.as_deref()).await }))
    }

    fn catch_up_marks(&self) -> Pin<Box<dyn Future<Output = Result<(), Rejection>> + '_>> {
        let control = self.control.clone();
        Box::pin(self.about_marks(false, async move { control.catch_up_marks().await }))
    }

    fn mark(
        &self,
        owner: String,
        marks: Vec<MarkSource>,
    ) -> Pin<Box<dyn Future<Output = Result<Vec<String>, Rejection>> + '_>> {
        let control = self.control.clone();
        Box::pin(self.about_marks(true, async move { control.mark(&owner, &marks).await }))
    }

    fn create_client_secret(&self, exchange: &Exchange, request: SecretRequest) -> SecretFuture<'_> {
        let control = self.control.clone();
        let caller = exchange.caller.clone();
        let from = client_of(exchange);
        Box::pin(async move {
            let Caller { session, token } =
                caller.ok_or_else(|| Rejection::new(Code::Unauthenticated, "no Session"))?;
            let creating = async move { control.create_client_secret(session, token.id, &from, request).await };
            let created = self.run(true, creating).await;
            created
                .map_err(|error| Rejection::new(Code::ControlUnavailable, error.to_string()))?
                .map_err(|error| refused_secret(&error))
        })
    }

    fn renew_client_secret(&self, task: String) -> Pin<Box<dyn Future<Output = ()> + '_>> {
        let control = self.control.clone();
        Box::pin(async move {
            if let Ok(Err(error)) = self.run(true, async move { control.renew_client_secret(&task).await }).await {
                tracing::debug!(%error, "the task of a conversation wasn't renewed");
            }
        })
    }

    fn page(&self, notice: Notice<'_>, decision: &str) -> Response {
        portal::notice(&self.control, notice, decision)
    }

    fn verify_jwt<'a>(&'a self, providers: &'a [String], token: &'a str) -> SessionFuture<'a> {
        // On the worker, so that checking signatures scales with the cores and leaves the control plane alone.
        Box::pin(async move {
            self.control.logins().bearer(providers, token).await.map_err(|refused| {
                let code = if refused.is_passing() { Code::IssuerUnavailable } else { Code::Unauthenticated };
                let by = if refused.provider.is_empty() { "" } else { ": " };
                Rejection::new(code, format!("{}{by}{}", refused.provider, refused.refusal))
            })
        })
    }

    fn catch_up(&self) -> Pin<Box<dyn Future<Output = bool> + '_>> {
        let control = self.control.clone();
        Box::pin(async { self.run(false, async move { control.catch_up().await }).await.unwrap_or_default() })
    }

    fn ensure_owner_key(&self) -> Pin<Box<dyn Future<Output = Result<bool, Rejection>> + '_>> {
        let control = self.control.clone();
        let failed =
            |why| Rejection::new(Code::ControlUnavailable, format!("the key of owned IDs can't be made: {why}"));
        Box::pin(async move {
            let made = self.run(true, async move { control.ensure_owner_key().await }).await;
            made.map_err(|error| failed(error.to_string()))?.map_err(|error| failed(error.to_string()))
        })
    }

    fn serves(&self, exchange: &Exchange, routes: &Routes) -> bool {
        is_api_host(&exchange.request.host, &routes.domain)
            || exchange.request.host == *routes.domain
                && (routes.offers_login
                    || Endpoint::at(exchange.request.path(), routes).is_some()
                    || portal::serves_without_login(exchange.request.path(), routes))
            || front::serves(&self.control, &exchange.request)
    }

    fn answer<'a>(
        &'a self,
        proxy: &'a Rc<Proxy>,
        exchange: &'a mut Exchange,
        routes: &'a Routes,
        now: Now,
    ) -> ResponseFuture<'a> {
        Box::pin(self.respond(proxy, exchange, routes, now))
    }
}

fn refused_secret(error: &octelium_control::Rejection) -> Rejection {
    let (code, more) = match error.code() {
        tonic::Code::InvalidArgument => (Code::PromptInvalid, ""),
        tonic::Code::PermissionDenied => (Code::Denied, ""),
        tonic::Code::Unauthenticated => (Code::SessionRevoked, ""),
        tonic::Code::ResourceExhausted => {
            (Code::TaskLimit, ". Each client secret is a task, so ask for fewer `expires_after.seconds`")
        }
        _ => return Rejection::new(Code::ControlUnavailable, error.to_string()),
    };
    Rejection::new(code, error.to_string()).with_detail(Detail::Advice(format!("{error}{more}")))
}

pub(super) async fn read_form(exchange: &mut Exchange, bytes_max: usize) -> Result<Bytes, Rejection> {
    let body = std::mem::take(&mut exchange.request.body);
    let collected = timeout(BUILT_IN_TIMEOUT, body.collect(bytes_max)).await;
    let collected = collected.map_err(|_| Rejection::new(Code::BodyBroken, "the form took too long"))?;
    collected.map_err(|error| match error {
        CollectError::TooLarge => Rejection::new(Code::BodyTooLarge, "the form is too large"),
        CollectError::Body(error) => Rejection::new(Code::BodyBroken, error.to_string()),
    })
}

pub(super) fn client_of(Exchange { request, .. }: &Exchange) -> ClientInfo {
    let user_agent = String::from_utf8_lossy(request.headers.get(header::USER_AGENT).unwrap_or_default());
    ClientInfo { ip: request.peer.ip.to_string(), user_agent: user_agent.into_owned() }
}

/// Records that the control plane refused a log-in. Such a request doesn't count as allowed, although the control plane
/// answered it.
pub fn record_refused_login(exchange: &mut Exchange, code: Code, cause: &PrivateCause) {
    exchange.outcome.decision = None;
    exchange.outcome.rejection = Some(Rejection::new(code, cause.to_string()));
}

/// Records an assertion's provider, and the Session that it has started or why there is none.
pub fn record_assertion(exchange: &mut Exchange, Asserted { provider, outcome }: &Asserted) {
    let reason = outcome.as_ref().err().map_or("", |refusal| refusal.reason.text());
    let step = LoginStep { step: "assertion", provider: provider.clone(), reason, ..LoginStep::default() };
    exchange.outcome.login = Some(Box::new(step));
    match outcome.clone() {
        Ok(session) => {
            exchange.caller = session.and_then(|session| Some(Caller { token: *session.tokens.first()?, session }));
        }
        Err(refusal) => record_refused_login(exchange, Code::LoginFailed, &PrivateCause(refusal.cause)),
    }
}

/// Makes a record that of a task's start, if the control plane's `answer` has one.
pub(super) fn record_started_task(exchange: &mut Exchange, answer: &http::Extensions) {
    let Some(StartedTask(task)) = answer.get() else { return };
    exchange.outcome.started_task = Some(task.clone());
    // A token exchange has no caller, and people find their tasks among their own records.
    if exchange.caller.is_none() {
        exchange.caller = task.tokens.first().map(|token| Caller { token: *token, session: task.clone() });
    }
}

/// Held by whoever waits for a task. If it is dropped before the task ends, a change goes on without its caller, and
/// any other task is aborted.
struct TaskGuard {
    task: AbortHandle,
    /// The permits for going on without a caller; `None`: the task is no change.
    detached_changes: Option<Arc<Semaphore>>,
    /// Takes such a permit. The task holds it too, so that the permit is released when the task ends.
    detached_permit: Arc<Mutex<Option<OwnedSemaphorePermit>>>,
}

impl Drop for TaskGuard {
    fn drop(&mut self) {
        if self.task.is_finished() {
            return;
        }
        match self.detached_changes.take().and_then(|changes| changes.try_acquire_owned().ok()) {
            Some(permit) => *self.detached_permit.lock() = Some(permit),
            None => self.task.abort(),
        }
    }
}

fn public_document(json: String) -> Response {
    let mut response = Response::new(StatusCode::OK);
    response.headers.append(header::CONTENT_TYPE, &HeaderValue::from_static("application/json"));
    response.headers.append(header::CACHE_CONTROL, &HeaderValue::from_static("public, max-age=3600"));
    response.body = Body::full(json);
    response
}

/// The endpoints on the cluster's own domain.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Endpoint {
    Token,
    Introspect,
    Revoke,
    Device,
    Register,
    Metadata,
    /// Those of identity tokens.
    Keys,
    /// The gateway's metadata as a client of `userToken`.
    Client,
}

impl Endpoint {
    fn at(path: &str, routes: &Routes) -> Option<Self> {
        match path {
            "/oauth2/token" => Some(Self::Token),
            "/oauth2/introspect" => Some(Self::Introspect),
            "/oauth2/revoke" => Some(Self::Revoke),
            "/.well-known/oauth-authorization-server" => Some(Self::Metadata),
            "/oauth2/device" if routes.offers_login => Some(Self::Device),
            "/oauth2/register" if routes.offers_login => Some(Self::Register),
            _ if routes.offers_login && path.starts_with(CLIENT_PREFIX) => Some(Self::Client),
            // A Service at the domain may have its own.
            "/.well-known/jwks.json"
                if routes.offers_login || routes.signs_identities && routes.route(&routes.domain).is_none() =>
            {
                Some(Self::Keys)
            }
            _ => None,
        }
    }
}

/// Whether the caller may ask about every token: if it shows an access token, and a policy allows it the call
/// `IntrospectToken`. A client that shows its id and secret may ask about its own tokens.
fn may_introspect_all(proxy: &Proxy, exchange: &mut Exchange, routes: &Routes, now: Now) -> Result<bool, Rejection> {
    let shows_token = exchange.request.headers.contains_key("x-octelium-auth")
        || exchange
            .request
            .headers
            .get("authorization")
            .is_some_and(|value| value.get(..7).is_some_and(|scheme| scheme.eq_ignore_ascii_case(b"bearer ")));
    if !shows_token {
        return Ok(false);
    }
    let missing = || Rejection::new(Code::ControlUnavailable, "Service default.octelium-api is missing");
    let route = routes.api.clone().ok_or_else(missing)?;
    exchange.request.route = Some(route.clone());
    exchange.outcome.decision = None;
    let method = grpc::parse_path(INTROSPECT).expect("it names a method");
    let received = exchange.request.headers.clone();
    authorize::api_call(proxy, exchange, &route, method, routes, &proxy.view_age, now)?;
    // The endpoint itself reads the credentials again.
    exchange.request.headers = received;
    Ok(true)
}
