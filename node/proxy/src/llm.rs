//! Requests to language models (`docs/src/models.md`). They pass the same pipeline as any request; these are the steps that
//! [`protocol`](crate::protocol) adds to it.
//!
//! [`admit`] recognizes the route and reads the body, and [`view`] shows it to rules. Every prompt passes the [`stages`], among
//! them [`guards`] and [`amend`]. Then [`plan`] orders the targets, and [`cache`] may answer. [`attempts`] tries one target after
//! the other: [`budgets`] reserves, [`outgoing`] makes the request, [`queue`] waits for a slot, and [`meter`] settles.
//! [`prepared`] keeps what a caller's calls have in common.
//! [`stored`] binds what providers store to its User and account, and [`conversations`] stores for translated models.
//! [`files`] serves files and batches, and [`background`] starts responses that are charged like batches. [`content`] records prompts and
//! answers.
//! [`own_account`] keeps a caller's own credential for its provider.
//! [`passed`] decides who gets the routes and betas that the gateway doesn't know.
//! [`ollama`] converts from and to Ollama's API, around all of these.
//! [`dialect`] serves LiteLLM's callers.
//! [`voice`] relays conversations over WebSocket.
//! [`diagnosis`] prepares a failed attempt for the [`report`] and the [`record`].
//! [`announce`] passes on what had no price.
//! [`misses`] explains why a provider's prompt cache was lost.

pub(crate) mod admit;
pub(crate) mod amend;
pub(crate) mod announce;
mod attempts;
mod background;
mod budgets;
pub(crate) mod cache;
pub mod check;
pub mod content;
pub mod conversations;
mod diagnosis;
mod dialect;
mod failed;
mod files;
pub(crate) mod guards;
mod list;
pub(crate) mod meter;
pub(crate) mod misses;
pub(crate) mod normalize;
pub(crate) mod ollama;
mod outgoing;
mod own_account;
pub(crate) mod passed;
mod plan;
pub mod prepared;
mod queue;
pub(crate) mod record;
pub(crate) mod refusal;
mod report;
pub mod settlement;
mod shadow;
mod stages;
pub(crate) mod stored;
mod stream;
pub(crate) mod telemetry;
mod time_limit;
pub(crate) mod view;
pub(crate) mod voice;

use std::{
    cell::{Cell, OnceCell, RefCell},
    fmt::Write,
    pin::pin,
    rc::Rc,
    sync::Arc,
};

use http::{HeaderName, header};
use octelium_actors::router::{EffectiveConfig, Route, Routes, models::Models};
use octelium_http::{Headers, Response};
use octelium_llm::{Endpoint, Prompt, Recognized, price};
use octelium_policy::{Reads, Value};
use octelium_translate::conversation::Key;
use tokio::time::{Instant, timeout};

use self::{
    attempts::{Attempts, MeterCell, relay::Relay},
    background::Creation,
    plan::Plan,
    report::Report,
    stages::{Admitted, Origin},
    time_limit::TimeLimit,
};
pub(crate) use self::{dialect::arrival::probe, stages::review};
use crate::{
    Proxy, RouteContext,
    decision::{approval, in_flight},
    exchange::Exchange,
    guard,
    respond::{Code, Rejection},
    response_guard::{self, ResponseGuard},
};

/// The target that was asked last, as `<config>/<model>`.
const MODEL: HeaderName = HeaderName::from_static("x-octelium-model");
/// How many targets were asked.
const ATTEMPTS: HeaderName = HeaderName::from_static("x-octelium-attempts");
/// What a response that isn't streamed has cost, in US dollars.
const COST: HeaderName = HeaderName::from_static("x-octelium-cost");
/// Marks that cost, or a count of tokens, as the gateway's own estimate.
const ESTIMATED: HeaderName = HeaderName::from_static("x-octelium-estimated");

/// What a translation left out.
const DROPPED: HeaderName = HeaderName::from_static("x-octelium-dropped");

/// A request to a Service's models. Its exchange shares it with the attempts, which may outlast the response's head.
pub struct Call {
    /// What the caller speaks.
    pub(crate) protocol: octelium_llm::Protocol,
    /// `None` for a path that is no route.
    pub(crate) route: Option<Recognized>,
    /// Set if the caller used another path than the standard one.
    alias: Option<octelium_llm::Alias>,
    /// Set if the caller speaks Ollama's API.
    pub(crate) ollama: Option<ollama::State>,
    /// Set for a request of one of Gemini's uploads.
    upload_token: Option<Box<files::UploadToken>>,
    /// Set at a Service with a `dialect`.
    dialect: Option<Box<dialect::Dialect>>,
    /// The body as the caller sent it, once it is read.
    pub(crate) prompt: OnceCell<Rc<Prompt>>,
    /// What plugins have decided about it.
    amended: OnceCell<Box<amend::Amended>>,
    /// Its texts, while rules read them.
    texts: RefCell<Option<Value>>,
    /// Whether it stands for a later request, of which rules know only the input and perhaps the model.
    has_only_input: bool,
    /// The headers that plugins have set, which every provider gets.
    pub(crate) plugin_headers: RefCell<Vec<HeaderName>>,
    /// The tokens of shadow limits, and all others once its stream has been opened early.
    pub(crate) rate_limits: crate::plugins::Receipts,
    /// Whether a provider has got the call of which it is a fallback.
    follows_sent_call: bool,
    /// Of a translated response of Responses, and of the stored one that it continues.
    response_key: OnceCell<Key>,
    previous_key: Cell<Option<Key>>,
    /// The log index at which its stored history was read. A later erasure covers its response too.
    history_index: Cell<Option<u64>>,
    /// The record of the background response that it has created.
    pending_key: Cell<Option<String>>,
    /// Names the request for which a batch is refused.
    place: OnceCell<Box<str>>,
    own_account: OnceCell<Rc<own_account::OwnAccount>>,
    /// Set for the handshake of a voice conversation.
    voice: RefCell<Option<Box<voice::admit::State>>>,
    /// That of its first plan.
    pub(crate) prepared: OnceCell<Rc<prepared::Prepared>>,
    pub(crate) started: Instant,
    pub(crate) meter: MeterCell,
    pub(crate) report: RefCell<Report>,
    pub(crate) guards: guard::Record,
    /// Set if its prompt and its answer are kept.
    pub(crate) content: OnceCell<Rc<content::Recording>>,
}

impl Call {
    #[inline]
    fn new(protocol: octelium_llm::Protocol, route: Option<Recognized>) -> Self {
        Self {
            protocol,
            route,
            alias: None,
            dialect: None,
            ollama: None,
            upload_token: None,
            prompt: OnceCell::new(),
            amended: OnceCell::new(),
            texts: RefCell::default(),
            has_only_input: false,
            plugin_headers: RefCell::default(),
            rate_limits: Default::default(),
            follows_sent_call: false,
            response_key: OnceCell::new(),
            previous_key: Cell::new(None),
            history_index: Cell::new(None),
            pending_key: Cell::new(None),
            place: OnceCell::new(),
            own_account: OnceCell::new(),
            voice: RefCell::default(),
            prepared: OnceCell::new(),
            started: Instant::now(),
            meter: MeterCell::default(),
            report: RefCell::default(),
            guards: guard::Record::default(),
            content: OnceCell::new(),
        }
    }

    fn is_voice(&self) -> bool {
        self.route.as_ref().is_some_and(|route| route.endpoint == Endpoint::Realtime)
    }

    fn has_reached_provider(&self) -> bool {
        self.follows_sent_call || self.meter.borrow().attempts.iter().any(|attempt| attempt.is_sent)
    }

    /// Whether it gets its tokens of rate limits back after this refusal.
    pub(crate) fn is_refunded(&self, refusal: Code) -> bool {
        // Only attempts open an account. Without them, nothing tells whether the node ran out of room before or after sending.
        let lacked_room = refusal == Code::Overloaded && self.meter.borrow().account.is_some();
        (crate::plugins::is_of_limit(refusal) || lacked_room) && !self.has_reached_provider()
    }

    /// On whose behalf the caller says it asks, or empty.
    pub(crate) fn end_user(&self) -> &str {
        self.prompt.get().and_then(|prompt| prompt.end_user.as_deref()).unwrap_or_default()
    }

    /// Frees the texts. They are made again if a rule reads them.
    pub(crate) fn drop_texts(&self) {
        self.texts.take();
    }
}

/// A [`RouteContext`] with what is known of a call once its configuration is chosen.
#[derive(Clone, Copy)]
struct ModelContext<'a> {
    proxy: &'a Rc<Proxy>,
    route: &'a Arc<Route>,
    routes: &'a Arc<Routes>,
    call: &'a Rc<Call>,
    models: &'a Arc<Models>,
    recognized: &'a Recognized,
}

impl<'a> ModelContext<'a> {
    /// `None` if the configuration has no models, or the path is no route.
    fn new(cx: RouteContext<'a>, call: &'a Rc<Call>, config: &'a EffectiveConfig) -> Option<Self> {
        let RouteContext { proxy, route, routes } = cx;
        Some(Self { proxy, route, routes, call, models: config.models.as_ref()?, recognized: call.route.as_ref()? })
    }

    fn passing(self, exchange: &'a Exchange) -> passed::Passing<'a> {
        passed::Passing { route: self.route, routes: self.routes, call: self.call, exchange }
    }

    fn of_route(self) -> RouteContext<'a> {
        RouteContext { proxy: self.proxy, route: self.route, routes: self.routes }
    }
}

/// Waits until the node knows the date, which decides the periods of budgets and the day of usage.
///
/// # Errors
/// If it doesn't learn that soon. Lists are served anyway, as they cost nothing.
pub(crate) async fn await_date(proxy: &Proxy, call: &Call) -> Result<(), Rejection> {
    let is_free = call.route.as_ref().is_none_or(|route| route.endpoint.is_list());
    crate::budgets::await_date(proxy).await.or_else(|refusal| if is_free { Ok(()) } else { Err(refusal) })
}

/// Answers an allowed request.
pub(crate) async fn send(
    cx: RouteContext<'_>,
    call: Rc<Call>,
    exchange: &mut Exchange,
    config: &EffectiveConfig,
    reads: Reads,
) -> Result<Response, Rejection> {
    call.plugin_headers.replace(exchange.outcome.effects.edits.added_names());
    // A cache plugin's copy would be charged to a request that has ended.
    let Some(cx) = ModelContext::new(cx, &call, config).filter(|_| !exchange.outcome.is_background) else {
        return Err(Rejection::new(Code::UpstreamMissing, format!("config `{}` has no models", config.name)));
    };
    let recognized = cx.recognized;
    if recognized.endpoint.is_file_or_batch() {
        return Box::pin(files::respond(cx, exchange)).await;
    }
    if recognized.endpoint.is_list() {
        if let Some(response) = ollama::look_up(cx, exchange) {
            return response;
        }
        return Box::pin(list::respond(cx, exchange)).await;
    }
    if recognized.endpoint == Endpoint::StoredResponse {
        approval::consume(exchange).await?;
        return Box::pin(stored::routes::respond(cx, exchange)).await;
    }
    if recognized.endpoint == Endpoint::Conversation {
        return Box::pin(stored::conversation::respond(cx, exchange)).await;
    }
    if matches!(recognized.endpoint, Endpoint::Realtime | Endpoint::ClientSecret) {
        return Box::pin(voice::admit::respond(cx, exchange, reads)).await;
    }
    if recognized.endpoint == Endpoint::Other
        && let Some(refusal) = cx.passing(exchange).obstacle(cx.models)
    {
        return Err(refusal);
    }
    match dialect::fallbacks::Chain::of(cx, &exchange.request, config, reads) {
        Some(chain) => Box::pin(chain.run(exchange)).await,
        None => ask(cx.of_route(), &call, exchange, reads).await,
    }
}

/// Takes a call through the stages, and to its model.
async fn ask(
    cx: RouteContext<'_>,
    call: &Rc<Call>,
    exchange: &mut Exchange,
    reads: Reads,
) -> Result<Response, Rejection> {
    let answer =
        async |cx: ModelContext<'_>, exchange: &mut Exchange, admitted| match cx.recognized.endpoint.is_storage() {
            true => Box::pin(files::storage::answer(cx, exchange, admitted, reads)).await,
            false => answer(cx, exchange, admitted, reads).await,
        };
    let mut result = stages::run(Origin::Call, cx, call, exchange, answer).await;
    if let (Some(dialect), Ok(response)) = (&call.dialect, &mut result) {
        dialect.adapt(call, exchange, response);
    }
    result
}

/// The response in the caller's format: from the cache, or from a target.
async fn answer(
    cx: ModelContext<'_>,
    exchange: &mut Exchange,
    admitted: Admitted,
    reads: Reads,
) -> Result<Response, Rejection> {
    let ModelContext { call, models, recognized, .. } = cx;
    let mut plan = Plan::new(cx, exchange, &admitted)?;
    let body = admitted.body;
    stored::follow(cx, exchange, &mut plan, &body).await?;
    let creation = match plan.prompt.is_background {
        true => Some(Box::pin(Creation::reserve(cx, exchange, &mut plan)).await?),
        false => None,
    };
    let keeper = match plan.cache {
        Some(_) => match Box::pin(cache::look_up(cx, exchange, &plan, &body)).await {
            cache::Found::Hit(response) => return conversations::renamed(call, exchange, response),
            cache::Found::Miss(keeper) => keeper,
        },
        None => None,
    };
    let wants_events = plan.prompt.is_stream && admit::wants_sse(recognized, &exchange.request);
    let (limit, keep_alive) = (TimeLimit::new(call.started, plan.model.timeout), models.keep_alive);
    let of_budgets = std::mem::take(&mut plan.shadow_limits);
    let shadows = (!of_budgets.is_empty() || !models.shadow_limits.is_empty() && recognized.endpoint.is_metered())
        .then(|| shadow::Budgets::select(cx, exchange, of_budgets));
    let attempts = Attempts::new(cx.of_route(), call.clone(), exchange, plan, body, reads);
    // A stream may last for minutes, and only rules that are evaluated again would need the prompt.
    call.drop_texts();
    exchange.request.buffered.take_if(|_| !(reads.body || reads.body_map || reads.texts));

    let mut attempts = match creation {
        Some(creation) => creation.start(attempts, limit.deadline),
        None => Box::pin(attempts.run(limit.deadline, shadows)),
    };
    let outcome = match keep_alive.filter(|_| wants_events && !call.may_fall_back()) {
        Some(silence) => loop {
            let outcome = in_flight::or_revoked(exchange, pin!(timeout(silence, &mut attempts))).await?.ok();
            // SDKs retry a budget's refusal only if it has its status, so no stream is opened before the admission.
            if outcome.is_some() || !call.meter.borrow().attempts.is_empty() {
                break outcome;
            }
        },
        None => Some(in_flight::or_revoked(exchange, pin!(&mut attempts)).await?),
    };
    let response = match outcome {
        None => {
            // The response's head leaves now, and a queue may still refuse the call.
            call.rate_limits.add(exchange.outcome.effects.steps.take_receipts());
            Relay::open(call.clone(), attempts, limit, keep_alive)
        }
        Some(Ok(mut answer)) => {
            exchange.request.upstream_session = answer.upstream_session.take();
            Relay::pass(call.clone(), answer, limit, keep_alive)
        }
        Some(Err(failed)) => return failed.response.map(|response| *response).ok_or(failed.rejection),
    };
    Ok(match keeper {
        Some(keeper) => keeper.watch(response),
        None => response,
    })
}

pub(crate) fn unknown_model(model: &str) -> Rejection {
    Rejection::new(Code::ModelUnknown, format!("there is no model `{model}`; GET /v1/models lists them"))
}

/// Tells apart the callers whose requests fail: by their User, or else by their address.
fn caller_key(request: &crate::exchange::Request) -> u64 {
    request.user.unwrap_or_else(|| crate::share::key(&request.peer.ip))
}

/// Says who has answered, and to what.
fn add_origin(call: &Call, headers: &mut Headers) {
    let (meter, report) = (call.meter.borrow(), call.report.borrow());
    if let Some(last) = meter.attempts.last() {
        headers.append_with(&MODEL, |value| {
            for part in [&*last.candidate.target.config.name, "/", &last.candidate.model] {
                value.extend(part.bytes().filter(u8::is_ascii_graphic));
            }
        });
    }
    let dropped = report.all_dropped(meter.stream.as_ref());
    if !dropped.is_empty() {
        headers.try_append(&DROPPED, dropped.join(", ").as_bytes());
    }
}

/// Adds the gateway's headers to a response or refusal, and ties the guard to it.
pub(crate) fn respond(
    call: Rc<Call>,
    mut guard: ResponseGuard,
    mut response: Response,
    deadline: Option<Instant>,
) -> Response {
    let (id, headers) = (guard.exchange().request.id, &mut response.headers);
    let is_stream = {
        let (meter, report) = (call.meter.borrow(), call.report.borrow());
        add_origin(&call, headers);
        if !meter.attempts.is_empty() {
            headers.append_own(&ATTEMPTS, itoa::Buffer::new().format(meter.attempts.len()));
        }
        if let Some((plugin, outcome)) = &report.cache {
            cache::add_header(plugin, *outcome, headers);
        }
        let cost = if matches!(report.cache, Some((_, cache::Outcome::Hit))) { Some(0) } else { meter.cost };
        if let Some(cost) = cost.filter(|_| !report.is_relayed) {
            headers.append_with(&COST, |value| price::write_dollars(value, cost));
            if meter.state.is_some_and(|state| state != meter::State::Complete) {
                headers.append_own(&ESTIMATED, "true");
            }
            if call.dialect.is_some() {
                headers.append_with(&dialect::response::COST, |value| price::write_dollars(value, cost));
            }
        }
        if let Some(dialect) = &call.dialect {
            dialect.add_headers(&call, guard.exchange(), headers);
        }
        meter.budgets.iter().for_each(|held| held.add_headers(headers));
        report.is_relayed && headers.is_live() && !headers.contains_key(header::CONTENT_ENCODING)
    };
    if let Some(opening) = voice::admit::Opening::take(&call, &response) {
        return voice::relay::take_over(opening, guard, response);
    }
    let lines = ollama::response::Lines::of(&call, &guard.exchange().request, &response);
    let mut response = response_guard::observe(guard, response, deadline);
    if is_stream {
        // Around the guard, so that the caller is told of a revocation too.
        response.body = std::mem::take(&mut response.body).transform(refusal::InBand { call, id });
    }
    if let Some(lines) = lines {
        lines.wrap(&mut response);
    }
    response
}

/// Settles a request that has ended, before its record is written.
pub(crate) fn finish(call: &Call, rejection: &mut Option<Rejection>) {
    if let Some(recording) = call.content.get() {
        recording.finish(call);
    }
    background::charge_if_ended(call);
    attempts::break_off(call);
    if let Some(failure) = &call.report.borrow().failure {
        *rejection = Some(failure.clone());
    }
}

/// A name for the User that only those who know the uids of the User and the Service can resolve.
fn pseudonym(service_uid: &str, user_uid: &str) -> String {
    use aws_lc_rs::hmac;
    let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, service_uid.as_bytes()), user_uid.as_bytes());
    tag.as_ref()[..16].iter().fold(String::with_capacity(32), |mut text, byte| {
        write!(text, "{byte:02x}").expect("writing to a String can't fail");
        text
    })
}
