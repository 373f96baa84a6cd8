//! Requests of the Model Context Protocol (`docs/src/mcp.md`). They pass the same pipeline as any request; these are the steps
//! that [`protocol`](crate::protocol) adds to it.
//!
//! [`admit`] reads the message, [`target`] finds its server, and [`view`] shows both to rules. An allowed request goes to
//! [`session`], [`lists`], [`relay`] or [`listen`]. These speak to servers through a [`Client`], over a [`link`], one [`turn`] at
//! a time.
//!
//! [`late`] shares links among nodes, and [`patience`] limits the wait for them. [`changes`] announces other lists, [`resources`]
//! keeps equal URIs apart, and [`questions`] and [`suspend`] let servers ask clients. [`api`] serves the operations of a Service as
//! tools, [`search`] stands in for a long list, and [`approval`] says what a person agrees to.

pub(crate) mod admit;
mod api;
pub(crate) mod approval;
mod changes;
mod client;
mod connect;
mod guards;
mod late;
mod letters;
mod link;
mod listen;
mod lists;
mod lone_slash;
mod memory;
mod patience;
mod preview;
pub(crate) mod probe;
mod query;
mod questions;
pub(crate) mod record;
mod redirect;
pub(crate) mod refusal;
pub(crate) mod rehearsal;
mod relay;
mod reply;
mod resources;
mod seal;
mod search;
mod session;
mod standalone;
mod stream;
mod suspend;
pub(crate) mod target;
pub(crate) mod telemetry;
mod turn;
pub(crate) mod view;

use std::{
    borrow::Cow,
    cell::{Cell, OnceCell, RefCell},
    pin::pin,
    rc::Rc,
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use http::{StatusCode, header};
use octelium_actors::{
    access::{AccessDecision, Reason},
    router::{EffectiveConfig, mcp::Servers},
};
use octelium_api::user::{Approval, approval::State};
use octelium_http::{Body, Response};
use octelium_mcp::{Fault, Kind, Listing, Message, Method, Session, Version};
use octelium_policy::Value;
use tokio::time::Instant;

pub use self::memory::Memory;
pub(crate) use self::preview::preview;
use self::{client::Client, target::Target};
use crate::{
    RouteContext,
    decision::in_flight,
    exchange::{Exchange, Outcome, RefusedRequest},
    guard::{self, Guards},
    inbound::body,
    respond::{Code, Rejection},
    response_guard::{self, ResponseGuard},
    shutdown::work,
};

/// The time limit of a call, with the questions that its server asks.
const CALL_TIMEOUT: Duration = Duration::from_secs(600);

/// A request to a Service's MCP endpoint. Its exchange shares it with the work that goes on within the response's body.
#[derive(Default)]
pub struct Call {
    /// The body as the caller sent it, once it is read. GET and DELETE have none.
    pub(crate) message: OnceCell<Message>,
    /// The path as the client wrote it, if that differs from the endpoint by a final slash.
    pub(crate) sent_path: Option<String>,
    /// The ID of a body that is no valid message, as JSON.
    stray_id: OnceCell<String>,
    /// The client's version, once the request is found valid.
    pub(crate) version: Cell<Option<Version>>,
    /// A legacy client's session, once it is opened or begun.
    pub(crate) session: OnceCell<Session>,
    /// Set if the client has called one of the two tools of a search, and `message` is what that stands for.
    wrapped: OnceCell<search::Wrapped>,
    /// The configuration, which is chosen before the decision because it has the servers.
    pub(crate) config: OnceCell<Result<Option<Arc<EffectiveConfig>>, Rejection>>,
    /// The one server that the request is for.
    pub(crate) target: RefCell<Option<Target>>,
    /// The server whose expressions are being evaluated.
    asking: RefCell<Option<Arc<str>>>,
    /// The arguments, while rules read them.
    arguments: RefCell<Option<(Value, body::MapReservation)>>,
    /// The client that found the target. It refers back to this call, so it is taken at the latest by [`finish`].
    client: Cell<Option<Rc<Client>>>,
    /// Counts the gateway's own requests.
    sent: Cell<u32>,
    /// The next event for the caller.
    outbox: RefCell<Bytes>,
    pub(crate) report: RefCell<Report>,
    pub(crate) guards: guard::Record,
}

/// What became of a request, for its response and its record.
#[derive(Default)]
pub(crate) struct Report {
    /// Why it is [invalid](Code::McpInvalid).
    fault: Option<Fault>,
    /// Why its stream has ended early.
    pub failure: Option<Rejection>,
    /// The approval that the request of an API's tool has asked for or used.
    approval: Option<Box<Approval>>,
    refused_request: Option<Box<RefusedRequest>>,
    /// Servers that failed or whose lists were cut, and why.
    pub warnings: Vec<(Arc<str>, String)>,
    /// The code of the error that the caller got.
    pub error_code: Option<i32>,
    pub is_tool_error: bool,
    pub result_type: String,
    pub events: u64,
    pub notifications: u64,
    /// When it was sent to its server, and how long that took to respond.
    pub sent: Option<Instant>,
    pub upstream_duration: Option<Duration>,
    /// The ID that its server has given it.
    pub upstream_id: Option<Box<str>>,
    /// Whether it continues a call that an earlier request has sent.
    is_resumed: bool,
    /// The HTTP status that stands for its server's response, once that has come.
    status: Option<u16>,
}

/// The end of a response.
struct Done {
    status: StatusCode,
    /// One message, or none.
    body: Bytes,
}

impl Call {
    /// The ID of a request as JSON; empty for anything else.
    fn id(&self) -> &str {
        match self.message.get() {
            Some(message) if message.kind == Kind::Request => octelium_mcp::raw(message.id()),
            _ => self.stray_id.get().map_or("", String::as_str),
        }
    }

    /// Notes why the request is invalid.
    fn invalid(&self, fault: Fault) -> Rejection {
        let rejection = Rejection::new(Code::McpInvalid, &fault.message);
        self.report.borrow_mut().fault = Some(fault);
        rejection
    }

    fn is_modern(&self) -> bool {
        self.version.get().is_some_and(Version::is_modern)
    }

    /// Notes the first thing that went wrong with a server.
    fn warn(&self, server: &Arc<str>, message: &str) {
        let warnings = &mut self.report.borrow_mut().warnings;
        if warnings.iter().all(|(known, _)| known != server) {
            warnings.push((server.clone(), message.to_owned()));
        }
    }

    fn warn_of(&self, server: &Arc<str>, failure: &Rejection) {
        self.warn(server, &format!("{}: {}", failure.code.text(), failure.cause));
    }

    fn note_response(&self, response: &Message) {
        let (mut report, outline) = (self.report.borrow_mut(), response.outline());
        report.upstream_duration = report.sent.map(|sent| sent.elapsed());
        (report.error_code, report.is_tool_error) = (response.error_code(), outline.is_error.raw() == b"true");
        report.status = Some(match report.error_code {
            Some(octelium_mcp::fault::INTERNAL_ERROR) => 500,
            Some(_) => 400,
            None => 200,
        });
        report.result_type = outline.kind.text().filter(|kind| kind.len() <= 64).unwrap_or_default().into_owned();
    }

    /// A tool's result with this text alone.
    fn text_result(&self, text: &str, is_error: bool) -> String {
        self.tool_result(&serde_json::json!({ "type": "text", "text": text }), None, is_error)
    }

    /// `content` is items in JSON, with commas between them. `structured` must be a JSON object on one line.
    fn tool_result(&self, content: &dyn std::fmt::Display, structured: Option<&str>, is_error: bool) -> String {
        let kind = if self.is_modern() { r#""resultType":"complete","# } else { "" };
        let structured = structured.map(|object| format!(r#""structuredContent":{object},"#)).unwrap_or_default();
        self.report.borrow_mut().is_tool_error = is_error;
        format!(r#"{{{kind}"content":[{content}],{structured}"isError":{is_error}}}"#)
    }

    /// The response with a result of the gateway's own.
    fn result(&self, result: &str) -> Done {
        Done { status: StatusCode::OK, body: Message::response(self.id(), result).into() }
    }
}

impl Done {
    fn empty(status: StatusCode) -> Self {
        Self { status, body: Bytes::new() }
    }

    fn into_response(self) -> Response {
        let mut response = Response::new(self.status);
        if !self.body.is_empty() {
            response.headers.append_own(&header::CONTENT_TYPE, "application/json");
        }
        Response { body: Body::full(self.body), ..response }
    }
}

fn unknown_method(message: &Message) -> Rejection {
    Rejection::new(Code::McpMethodUnknown, format!("the method `{}` is unknown", message.method_name()))
}

/// Makes a stopping node wait for a request that has a server work, or refuse it.
pub(crate) fn begin(call: &Call, exchange: &Exchange) -> Result<(), Rejection> {
    let (Some(message), Some(guard)) = (call.message.get(), &exchange.guard) else { return Ok(()) };
    if !matches!(message.method, Method::CallTool | Method::GetPrompt | Method::ReadResource) {
        return Ok(());
    }
    guard.begin_call(work::Kind::ToolCall).or_else(|refusal| {
        // The node may be waiting for the very call that this one continues.
        message.request_state().is_set().then(|| guard.set_kind(work::Kind::ToolCall)).ok_or(refusal)
    })
}

/// The name in usage of a request that has a server work. Lists and the upkeep of sessions are free.
pub(crate) fn metered_as(call: &Call) -> Option<Cow<'_, str>> {
    let message = call.message.get()?;
    match message.method {
        Method::CallTool => Some(view::name(call)),
        Method::GetPrompt | Method::ReadResource => Some(message.method_name()),
        _ => None,
    }
}

/// Whether a metered request that has [finished](finish) counts. Of a call that asks its client questions, only the last round does.
pub(crate) fn is_served(call: &Call, Exchange { request, outcome, .. }: &Exchange) -> bool {
    let report = call.report.borrow();
    if report.failure.is_some() || outcome.refused_request.is_some() || report.result_type == "input_required" {
        return false;
    }
    // Once the server has responded, a caller gains nothing by letting the stream stall or break.
    if let Some(status) = report.status {
        return request.route.as_ref().is_some_and(|route| route.counts_status(status));
    }

    let is_own = outcome.is_from_plugin || outcome.config.as_ref().is_some_and(|config| config.direct.is_some());
    let is_cut = outcome.rejection.as_ref().is_some_and(|rejection| rejection.code.status().is_server_error());
    (report.sent.is_some() || report.is_resumed || is_own) && !is_cut
}

/// Answers an allowed request.
pub(crate) async fn send(
    cx: RouteContext<'_>,
    call: Rc<Call>,
    exchange: &mut Exchange,
    config: &EffectiveConfig,
) -> Result<Response, Rejection> {
    let route = cx.route;
    let Some(servers) = &config.servers else {
        return Err(Rejection::new(Code::UpstreamMissing, format!("config `{}` has no MCP servers", config.name)));
    };
    let guards = Guards::select(cx, exchange, &servers.guards)?;
    let trials = guard::shadow::select(cx, exchange, &servers.shadow_guards);
    if !body::is_large(&exchange.request) {
        call.arguments.take();
    }
    let message = admit::after_plugins(&call, exchange, route).await?;
    let scopes = guards::scopes(message.as_ref());
    let answer = async |exchange: &mut Exchange, message: Option<Message>| {
        guards::try_request(&trials, message.as_ref());
        dispatch(cx, &call, exchange, config, servers, message).await
    };
    let mut response = match guards {
        Some(guards) => Box::pin(guards::around(guards, exchange, message, answer)).await?,
        None => answer(exchange, message).await?,
    };
    guards::try_response(&trials, scopes, &mut response);
    if let Some(search::Wrapped::Search(_)) = call.wrapped.get() {
        // Only now, so that guards have read the definitions as such.
        return Box::pin(search::as_result(&call, exchange, response)).await;
    }
    Ok(response)
}

/// Brings a message to whoever answers it.
async fn dispatch(
    cx: RouteContext<'_>,
    call: &Rc<Call>,
    exchange: &mut Exchange,
    config: &EffectiveConfig,
    servers: &Arc<Servers>,
    message: Option<Message>,
) -> Result<Response, Rejection> {
    // That one has a copy of the request from before the decision and the plugins.
    let is_unchanged = exchange.outcome.effects.edits.is_empty()
        && exchange.request.approvals.is_none()
        && exchange.outcome.marks.is_none();
    let client = call.client.take().filter(|_| is_unchanged);
    let client = client.unwrap_or_else(|| Client::new(cx, exchange, call.clone(), servers));
    if !exchange.outcome.effects.edits.is_empty() {
        Box::pin(target::find_again(&client, exchange)).await?;
        if exchange.outcome.marks.is_some() {
            Box::pin(crate::decision::marks::commit(cx.proxy, exchange)).await?;
        }
    }
    let message = message.map(|message| connect::without_answer(&client, message));
    let is_relayed = |message: &Message| {
        message.kind == Kind::Request && message.method != Method::Listen && !is_answered_here(&client, message)
    };
    // A relay consumes it later, once it has its session and its credential.
    if exchange.request.approvals.is_some() && !message.as_ref().is_some_and(is_relayed) {
        crate::decision::approval::consume(exchange).await?;
    }
    let own = client.clone();
    let (job, timeout): (stream::Job, _) = match message {
        None if exchange.request.method == http::Method::GET => (Box::pin(listen::legacy(own)), None),
        Some(message) if connect::is_tool_call(&client, &message) => {
            (Box::pin(connect::call_tool(own)), Some(CALL_TIMEOUT))
        }
        Some(message) if message.method == Method::Listen => (Box::pin(listen::modern(own, message)), None),
        Some(message) if is_relayed(&message) => {
            (Box::pin(relay::call(own, message)), config.total_timeout.is_none().then_some(CALL_TIMEOUT))
        }
        message => return in_flight::or_revoked(exchange, pin!(Box::pin(answer(&client, message)))).await?,
    };
    in_flight::or_revoked(exchange, pin!(stream::respond(client, job, timeout))).await?
}

fn is_answered_here(client: &Client, request: &Message) -> bool {
    Listing::of(request.method).is_some()
        || matches!(request.method, Method::Discover | Method::Initialize | Method::Ping | Method::SetLevel)
        || request.method == Method::Other && client.servers.is_federated
}

/// Answers what is for no single server.
async fn answer(client: &Rc<Client>, message: Option<Message>) -> Result<Response, Rejection> {
    let Some(message) = &message else { return Ok(session::end(client).await.into_response()) };
    let done = match (message.kind, message.method, Listing::of(message.method)) {
        (Kind::Response, ..) => questions::pass_answer(client, message).await?,
        (Kind::Notification, ..) => session::notify(client, message).await,
        (_, _, Some(listing)) => lists::respond(client, listing, message).await?,
        (_, Method::Initialize, _) => return session::begin(client, message).await,
        (_, Method::Discover, _) => session::discover(client).await?,
        (_, Method::SetLevel, _) => session::set_level(client, message).await?,
        (_, Method::Ping, _) => client.call.result("{}"),
        _ => return Err(unknown_method(message)),
    };
    Ok(done.into_response())
}

/// Gives a response or refusal its final status, and ties the guard to it.
pub(crate) fn respond(
    call: Rc<Call>,
    mut guard: ResponseGuard,
    mut response: Response,
    deadline: Option<Instant>,
) -> Response {
    let (id, headers) = (guard.exchange().request.id, &response.headers);
    let has = |media_type| headers.has_media_type(media_type);
    // Legacy SDKs don't read the body of an error, and end the whole session for it. Only a new token helps with a 401.
    let is_in_session = call.session.get().is_some() && !call.id().is_empty();
    if is_in_session
        && response.status.as_u16() >= 400
        && response.status != StatusCode::UNAUTHORIZED
        && has("application/json")
    {
        response.status = StatusCode::OK;
    }
    let is_stream =
        has("text/event-stream") && !headers.contains_key(header::CONTENT_ENCODING) && !call.id().is_empty();
    let mut response = response_guard::observe(guard, response, deadline);
    if is_stream && !response.body.is_end() {
        // Around the guard, so that the caller is told of a revocation too.
        response.body = std::mem::take(&mut response.body).transform(refusal::InBand { call, id });
    }
    response
}

/// Completes a request that has ended, before its record is written.
pub(crate) fn finish(call: &Call, Outcome { rejection, decision, approval, refused_request, .. }: &mut Outcome) {
    call.client.take();
    let mut report = call.report.borrow_mut();
    if let Some(of_tool) = report.approval.take() {
        if let (State::Approved | State::Used, Some(AccessDecision { reason: Reason::Approval { rules }, .. })) =
            (of_tool.state(), &decision)
        {
            *decision = Some(AccessDecision { is_allowed: true, reason: Reason::Approved { rules: rules.clone() } });
        }
        *approval = Some(of_tool);
    }
    *refused_request = report.refused_request.take();
    if let Some(failure) = &report.failure {
        *rejection = Some(failure.clone());
    }
    if let Some(rejection) = rejection.as_ref().filter(|_| !report.is_tool_error) {
        report.error_code = Some(refusal::rpc_code(&report, rejection.code));
    }
    report.upstream_duration = report.upstream_duration.or(report.sent.map(|sent| sent.elapsed()));
}
