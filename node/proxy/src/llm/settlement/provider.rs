//! The leader's requests to the provider that has a file or batch, with the Service's settings and credential.

use std::{
    cell::{Cell, OnceCell},
    rc::Rc,
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use http::{HeaderValue, Method, StatusCode, header};
use octelium_actors::{
    router::{Route, Routes, models::Target},
    sessions::{SessionEntry, entry::LiveToken, table},
    stored::{self, Origin, RecordKind},
};
use octelium_api::Kind;
use octelium_consensus::State;
use octelium_http::{Body, Request};
use octelium_llm::{Recognized, json::Json, upstream_path};
use tokio::time::timeout;

use super::DAY_SECONDS;
use crate::{
    Now, Proxy,
    exchange::{Caller, Exchange, Peer},
    llm::{
        failed::asked_pause,
        files::{base_path, is_azure},
    },
    observe::trace::Trace,
};

/// The limit for a response's head, for a small body, and for each piece of a large one.
pub(super) const TIMEOUT: Duration = Duration::from_secs(30);
const BODY_BYTES_MAX: usize = 4 << 20;
const NAME_BYTES_MAX: usize = 256;
const WINDOW_SECONDS_MAX: i64 = 7 * DAY_SECONDS;
const ASKED_PAUSE_MAX: Duration = Duration::from_secs(900);

/// Why a step of the leader has failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum Error {
    #[error("its Service or provider is gone")]
    Gone,
    #[error("the provider can't be asked: {0}")]
    Unsent(String),
    #[error("the provider responds with status {}", .0.as_u16())]
    Status(StatusCode),
    #[error("the provider's response is late, broken or unreadable")]
    Unreadable,
    #[error("it has ended, but the provider names no file of results yet")]
    NoOutput,
    #[error(transparent)]
    Records(#[from] stored::Error),
}

/// What a provider says of a batch.
#[derive(Default)]
pub(super) struct Batch {
    pub id: String,
    pub has_ended: bool,
    pub is_cancelling: bool,
    pub created_unix: Option<i64>,
    pub window_seconds: Option<i64>,
    /// These three are OpenAI's.
    pub input_file_id: String,
    pub output_file_id: String,
    pub error_file_id: String,
    /// OpenAI may report the end before it has written these files.
    pub lacks_output: bool,
    pub lacks_errors: bool,
    /// The sum of Anthropic's counts.
    pub requests: u64,
    /// The requests that it may bill so far. Anthropic counts none as done before the end.
    pub billable: Option<u64>,
}

impl Batch {
    pub fn read(json: Json<'_>) -> Option<Self> {
        let [id, status, processing_status, created, expires, counts] =
            json.pick(["id", "status", "processing_status", "created_at", "expires_at", "request_counts"]);
        let [input_file_id, output_file_id, error_file_id] =
            json.pick(["input_file_id", "output_file_id", "error_file_id"]).map(|id| name(id).unwrap_or_default());
        let status = status.text().or(processing_status.text())?;
        let billable = counts.pick(["completed", "succeeded", "processing"]).into_iter().filter_map(Json::count);
        let [completed, failed] = counts.pick(["completed", "failed"]).map(|it| it.count().unwrap_or(0));
        // The counts may be late too.
        let has_successes = completed > 0 || status == "completed" && failed == 0 && error_file_id.is_empty();
        Some(Self {
            id: name(id)?,
            lacks_output: has_successes && output_file_id.is_empty(),
            lacks_errors: failed > 0 && error_file_id.is_empty(),
            has_ended: matches!(&*status, "completed" | "failed" | "expired" | "cancelled" | "canceled" | "ended"),
            is_cancelling: matches!(&*status, "cancelling" | "canceling"),
            created_unix: unix(created),
            window_seconds: seconds_between(created, expires).map(|window| window.min(WINDOW_SECONDS_MAX)),
            input_file_id,
            output_file_id,
            error_file_id,
            requests: counts.members().filter_map(|member| member.value.count()).fold(0, u64::saturating_add),
            billable: billable.reduce(u64::saturating_add),
        })
    }
}

/// An ID or another word that can stand in a path.
pub(super) fn name(json: Json<'_>) -> Option<String> {
    let text = json.text().filter(|text| (1..=NAME_BYTES_MAX).contains(&text.len()) && !text.starts_with('.'))?;
    text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.:=".contains(&byte)).then(|| text.into_owned())
}

fn unix(json: Json<'_>) -> Option<i64> {
    match json.text() {
        Some(text) => Some(chrono::DateTime::parse_from_rfc3339(&text).ok()?.timestamp()),
        None => json.count()?.try_into().ok(),
    }
}

/// A span by the provider's clock, which may differ from ours.
pub(super) fn seconds_between(start: Json<'_>, end: Json<'_>) -> Option<i64> {
    unix(end)?.checked_sub(unix(start)?).filter(|seconds| *seconds > 0)
}

/// One account at a provider.
pub(super) struct Provider {
    pub route: Arc<Route>,
    target: Arc<Target>,
    is_anthropic: bool,
    /// The owner, if the credential or a header depends on the caller.
    pub session: Option<Arc<SessionEntry>>,
    /// The pause that its last response asks for, or zero.
    pub asked_pause: Cell<Duration>,
}

impl Provider {
    pub fn of(routes: &Routes, origin: &Origin) -> Option<Self> {
        let route = routes.service(&origin.service).filter(|route| origin.is_at(route))?;
        let mut targets = route.models().flat_map(|models| &models.routes).flat_map(|model| &model.targets);
        let target = targets.find(|target| *target.config.name == *origin.config)?.clone();
        Some(Self {
            route: route.clone(),
            target,
            is_anthropic: origin.is_anthropic,
            session: None,
            asked_pause: Cell::default(),
        })
    }

    pub fn is_azure(&self) -> bool {
        is_azure(&self.target)
    }

    /// Stands in for a Session of the owner that has ended.
    pub fn assumed_session(&self, state: &State, owner: &str) -> Option<Arc<SessionEntry>> {
        table::assumed(state, Arc::default(), &state.get(Kind::User, owner)?.object, self.route.is_public, Vec::new())
    }

    pub fn needs_session(&self) -> bool {
        let config = &self.target.config;
        config.has_evals() || config.headers.as_ref().is_some_and(|rules| rules.identity_token.is_some())
    }

    /// Its target for the name that callers ask for, which may have a price of its own.
    pub fn target_for(&self, model: &str, target_model: &str) -> Option<&Arc<Target>> {
        let targets = self.route.models().filter_map(|models| models.find(model)).flat_map(|model| &model.targets);
        let mut own = targets.filter(|target| target.config.name == self.target.config.name);
        own.find(|target| !target.has_one_model || target.model_for(model) == target_model)
    }

    /// `rest` follows the path of all files or batches.
    pub async fn open(&self, proxy: &Proxy, method: Method, kind: RecordKind, rest: &str) -> Result<Body, Error> {
        self.send(proxy, method, &["/", kind.collection(self.is_anthropic), rest].concat()).await
    }

    /// `path` follows the API's version.
    pub async fn send(&self, proxy: &Proxy, method: Method, path: &str) -> Result<Body, Error> {
        self.send_below(proxy, method, base_path(&self.target), path).await
    }

    /// The same for a caller's `path` in the API of `route`.
    pub async fn send_on(&self, proxy: &Proxy, method: Method, route: &Recognized, path: &str) -> Result<Body, Error> {
        let path = upstream_path(route, path, &self.target.api.base, "").ok_or(Error::Gone)?;
        self.send_below(proxy, method, "", &path).await
    }

    async fn send_below(&self, proxy: &Proxy, method: Method, base: &str, path: &str) -> Result<Body, Error> {
        // Its team may have lost the upstream or the Secret.
        if let Some(reason) = self.route.broken.as_deref().filter(|_| self.route.team().is_some()) {
            return Err(Error::Unsent(reason.to_owned()));
        }
        let api = &self.target.api;
        let mut request = Request::new(method, [base, path].concat());
        request.headers.append(&header::ACCEPT_ENCODING, &HeaderValue::from_static("identity"));
        if request.method == Method::POST {
            request.headers.append(&header::CONTENT_LENGTH, &HeaderValue::from_static("0"));
        }
        if self.is_anthropic {
            request.headers.append("anthropic-version", &HeaderValue::from_static("2023-06-01"));
        }
        if self.is_anthropic && path.starts_with("/files") {
            request.headers.append("anthropic-beta", &HeaderValue::from_static("files-api-2025-04-14"));
        }
        let (cause, routes) = (Box::new(self.cause(proxy, &request)), proxy.routes());
        // Secrets are found by name, so settings that were kept of a deleted team would get those of a new one.
        if self.has_lost_name(&proxy.records.replica.state()) {
            return Err(Error::Gone);
        }
        let config = api.config.as_ref().unwrap_or(&self.target.config);
        let call = proxy.forwarder.call((&cause.request, cause.caller.as_ref()), &self.route, config, &routes, request);
        let response = timeout(TIMEOUT, Box::pin(call)).await.map_err(|_| Error::Unreadable)?;
        let response = response.map_err(|rejection| Error::Unsent(rejection.cause.to_string()))?;
        self.asked_pause.set(asked_pause(&response).unwrap_or_default().min(ASKED_PAUSE_MAX));
        if response.status.is_success() { Ok(response.body) } else { Err(Error::Status(response.status)) }
    }

    /// Whether another team has the name of its Service's Namespace now.
    fn has_lost_name(&self, state: &State) -> bool {
        state.team(&self.route.namespace.name).is_some_and(|team| team.uid != self.route.namespace.uid)
    }

    /// Like [`Self::open`], for a small response.
    pub async fn fetch(&self, proxy: &Proxy, method: Method, kind: RecordKind, rest: &str) -> Result<Bytes, Error> {
        let body = self.open(proxy, method, kind, rest).await?;
        timeout(TIMEOUT, body.collect(BODY_BYTES_MAX)).await.ok().and_then(Result::ok).ok_or(Error::Unreadable)
    }

    /// What expressions see in place of a caller's request.
    fn cause(&self, proxy: &Proxy, sent: &Request) -> Exchange {
        let request =
            Request { host: self.route.fqdn.to_string(), ..Request::new(sent.method.clone(), sent.target.clone()) };
        let peer = Rc::new(Peer {
            ip: "127.0.0.1".into(),
            is_tls: true,
            is_https: true,
            tls_name: OnceCell::new(),
            certificate: OnceCell::new(),
            tunnel: None,
            service_host: None,
            is_redirected: false,
            local_port: None,
            port_terms: 0,
        });
        let trace = (Trace::of(&request.headers, false, &proxy.random), Default::default());
        let mut exchange = Exchange::new(request, (proxy.next_id(), Now::read().time), (peer, None, Some(0)), trace, 0);
        exchange.request.route = Some(self.route.clone());
        exchange.request.marks_known = crate::decision::closed::MarksKnown::Needless;
        exchange.caller =
            self.session.clone().map(|session| Caller { session, token: LiveToken { id: 0, until_unix: 0 } });
        exchange
    }
}
