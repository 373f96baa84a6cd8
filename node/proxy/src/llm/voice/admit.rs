//! Takes a handshake through the pipeline. Gemini names its model in the first message, so its caller gets the 101 once it is
//! authenticated, and the rest of the pipeline runs with that message.

use std::{pin::pin, rc::Rc, sync::Arc};

use bytes::Bytes;
use http::StatusCode;
use octelium_actors::{access, router::models::LlmService};
use octelium_http::{Body, Response};
use octelium_llm::{
    Prompt, Protocol,
    json::Json,
    voice::{self, ClientEvent, Content, ContentKind},
};
use octelium_policy::{Context, Reads, Value};

use super::{
    conversation::{self, Conversation, Opened},
    decide, handles,
    handshake::Accept,
    secret,
};
use crate::{
    Now, Proxy, RouteContext,
    decision::in_flight,
    exchange::Exchange,
    llm::{
        Call, ModelContext, admit,
        attempts::{Attempts, connect::Connected},
        files::invalid,
        plan::Plan,
        stages::{self, Admitted, Origin},
        stored::{self, Home, resumed},
    },
    pipeline, plugins,
    respond::{Code, Rejection},
};

/// An event may have 15 MiB of audio, in base64.
const MESSAGE_BYTES_MAX: usize = 21 << 20;

/// What a call keeps between the stages of its handshake.
pub(in crate::llm) struct State {
    accept: Accept,
    /// Where the conversation is that it resumes.
    home: Option<Home>,
    opening: Option<Opening>,
}

/// A conversation whose caller gets a 101.
pub(in crate::llm) struct Opening {
    pub protocol: Protocol,
    pub message_bytes_max: usize,
    proxy: Rc<Proxy>,
    /// `None` until the model is known.
    connected: Option<Connected>,
}

/// Upgrades Gemini's caller, if rules could allow it some model.
pub(crate) fn upgrade_early(
    cx: RouteContext<'_>,
    call: &Call,
    exchange: &Exchange,
) -> Result<Option<Response>, Rejection> {
    if !call.is_voice() || call.protocol != Protocol::Gemini {
        return Ok(None);
    }

    if secret::session_of(exchange).is_some() {
        return Err(invalid("a client secret opens only /v1/realtime"));
    }

    let session = exchange.session().map(AsRef::as_ref);
    let context = octelium_actors::context_of(cx.route, session, None, Now::read().unix_nanos);
    if !access::could_allow(cx.route, session, &Context { model: Some(&Value::Null), ..context }) {
        return Err(Rejection::new(Code::Denied, "no rule could allow this caller any model"));
    }
    begin(call, exchange)?;
    Ok(Some(upgrade(cx, call, None)))
}

fn begin(call: &Call, exchange: &Exchange) -> Result<(), Rejection> {
    let accept = Accept::of(&exchange.request)?;
    call.voice.replace(Some(Box::new(State { accept, home: None, opening: None })));
    Ok(())
}

/// Gives a handshake its prompt, unless a message has done so. A rehearsal has no `proxy`, and needs no upgrade.
pub(in crate::llm) async fn read(
    call: &Call,
    proxy: Option<&Proxy>,
    exchange: &mut Exchange,
    service: &LlmService,
    end_user: Option<Arc<str>>,
) -> Result<(), Rejection> {
    if call.prompt.get().is_none() {
        if proxy.is_some() {
            begin(call, exchange)?;
        }
        let in_query = voice::model_in_query(exchange.request.query().unwrap_or_default()).map_err(admit::invalid)?;
        let of_token = || Some(Json::new(secret::session_of(exchange)?.as_bytes()).get("model").text()?.into());
        let model = in_query.or_else(of_token).ok_or_else(|| invalid("name the model in the URL: `?model=NAME`"))?;
        // A browser doesn't choose whose budget it spends.
        let end_user = if secret::session_of(exchange).is_some() { secret::end_user_of(exchange) } else { end_user };
        let prompt = Prompt { end_user, ..voice::prompt(decide::full_name(exchange, &model)) };
        let body = decide::model_body(&prompt);
        set_prompt(call, exchange, prompt, body);
    }

    if let Some(proxy) = proxy.filter(|proxy| resumed::may_inherit(proxy, call, exchange)) {
        Box::pin(resumed::inherit(proxy, call, exchange)).await?;
    }
    call.prompt.get().map_or(Ok(()), |prompt| admit::check_limits(prompt, service))
}

/// Makes a message the request's body.
pub(super) fn set_prompt(call: &Call, exchange: &mut Exchange, prompt: Prompt, message: Bytes) {
    call.prompt.get_or_init(|| Rc::new(prompt));
    exchange.request.body = Body::full(message.clone());
    exchange.request.buffered = Some(message);
}

/// Answers an allowed handshake, or a request for a browser's token.
pub(in crate::llm) async fn respond(
    cx: ModelContext<'_>,
    exchange: &mut Exchange,
    reads: Reads,
) -> Result<Response, Rejection> {
    let answer = async |cx: ModelContext<'_>, exchange: &mut Exchange, admitted| match cx.call.is_voice() {
        true => Box::pin(connect(cx, exchange, admitted, reads)).await,
        false => Box::pin(secret::create(cx, exchange, admitted)).await,
    };
    stages::run(Origin::Handshake, cx.of_route(), cx.call, exchange, answer).await
}

/// Connects to the first target that accepts the handshake.
async fn connect(
    cx: ModelContext<'_>,
    exchange: &mut Exchange,
    admitted: Admitted,
    reads: Reads,
) -> Result<Response, Rejection> {
    let call = cx.call;
    let mut plan = Plan::new(cx, exchange, &admitted)?;
    if let Some(home) = call.voice.borrow().as_ref().and_then(|state| state.home) {
        plan.candidates.retain(|candidate| stored::home(&candidate.target.config.name) == home);
    }
    if plan.candidates.is_empty() {
        let cause = "the handle's provider no longer serves this model; connect without the handle";
        return Err(Rejection::new(Code::NotFound, cause));
    }

    let attempts = Attempts::new(cx.of_route(), call.clone(), exchange, plan, admitted.body, reads);
    match in_flight::or_revoked(exchange, pin!(Box::pin(attempts.connect()))).await? {
        Ok(mut connected) => {
            exchange.request.upstream_session = connected.upstream_session.take();
            Ok(upgrade(cx.of_route(), call, Some(connected)))
        }
        // Its caller has had its response.
        Err(failed) if call.protocol == Protocol::Gemini => Err(failed.rejection),
        Err(failed) => failed.response.map(|response| *response).ok_or(failed.rejection),
    }
}

fn upgrade(cx: RouteContext<'_>, call: &Call, connected: Option<Connected>) -> Response {
    let of_service = cx.route.llm.as_ref().map_or(0, |service| service.limits.max_request_bytes as usize);
    let message_bytes_max = of_service.min(MESSAGE_BYTES_MAX);

    let mut state = call.voice.borrow_mut();
    let state = state.as_mut().expect("a handshake is checked before it is decided");
    state.opening = Some(Opening { protocol: call.protocol, message_bytes_max, proxy: cx.proxy.clone(), connected });
    state.accept.response()
}

impl Opening {
    /// Takes it from a call with this response.
    pub fn take(call: &Call, response: &Response) -> Option<Self> {
        let opening = call.voice.borrow_mut().as_mut()?.opening.take();
        opening.filter(|_| response.status == StatusCode::SWITCHING_PROTOCOLS)
    }

    /// Begins the conversation. `setup` is the first message of Gemini's caller.
    pub(super) async fn open(self, outer: &mut Exchange, setup: Option<Bytes>) -> Result<Opened, Rejection> {
        let Self { proxy, connected, .. } = self;
        let call = outer.request.protocol.llm().expect("only a call has an opening").clone();
        let connected = match connected {
            Some(connected) => connected,
            None => Box::pin(connect_late(&proxy, &call, outer, setup.clone().unwrap_or_default())).await?,
        };
        decide::forget_message(outer);

        let of_token = || Some(voice::session_update(secret::session_of(outer)?.as_bytes()).into());
        let settings = setup.or_else(of_token);
        Box::pin(Conversation::open(proxy, call, outer, connected, settings)).await
    }
}

async fn connect_late(
    proxy: &Rc<Proxy>,
    call: &Call,
    outer: &mut Exchange,
    setup: Bytes,
) -> Result<Connected, Rejection> {
    let content = match conversation::read(call, outer, &setup).await? {
        ClientEvent::Content(content) if matches!(content.kind, ContentKind::Session) => content,
        _ => return Err(invalid("the first message must be `setup`")),
    };
    let Content { prompt, handle, .. } = *content;
    let model = decide::full_name(outer, &prompt.model);
    let route = outer.request.route.clone().expect("a call has a Service");
    let end_user = route.llm.as_ref().map_or(Ok(None), |service| admit::end_user_in_header(&outer.request, service))?;

    if let Some(handle) = handle {
        let opened = handles::open(proxy, outer, &model, &handle).await?;
        call.voice.borrow_mut().iter_mut().for_each(|state| state.home = Some(opened.home));
        resumed::Resumed::of([opened.stamp.mark_set.into()]).pass_marks(proxy, outer).await?;
    }
    let base = Prompt { end_user, ..voice::prompt(model) };
    set_prompt(call, outer, decide::within(&base, prompt)?, setup);

    let cx = RouteContext { proxy, route: &route, routes: &proxy.routes() };
    let result = Box::pin(pipeline::after_upgrade(cx, outer)).await;
    let response = result.inspect_err(|rejection| plugins::refund(proxy, outer, rejection.code))?;
    let connected = Opening::take(call, &response).and_then(|opening| opening.connected);
    connected.ok_or_else(|| decide::answered(response.status))
}
