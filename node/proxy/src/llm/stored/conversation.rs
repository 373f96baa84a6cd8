//! The routes of `/v1/conversations`. Items that a caller adds reach a model later, so they are checked as its input.

use std::{cell::RefCell, rc::Rc, sync::Arc};

use bytes::Bytes;
use http::{HeaderValue, Method, header};
use octelium_actors::{
    access,
    router::{
        Route,
        models::{ModelRoute, Resolved, Target},
    },
    sessions::{SessionEntry, limits},
};
use octelium_api::scope::Lists;
use octelium_http::{Body, Request, Response};
use octelium_llm::{Endpoint, Prompt, Protocol, Recognized, upstream_path};
use octelium_policy::Value;
use percent_encoding::utf8_percent_encode;

use super::{
    Accounts, Opened, Owner, Sealing, home, new_home, not_found,
    routes::{self, ESCAPED},
    target_at,
};
use crate::{
    Now,
    decision::context::RequestContext,
    exchange::{self, Exchange},
    inbound::body,
    llm::{
        Call, ModelContext,
        plan::tool_models,
        stages::{self, Admitted, Origin},
    },
    protocol,
    respond::{Code, Rejection},
};

/// Begins the ID of a conversation.
pub(super) const PREFIX: &str = "conv_";

/// Whether it is a conversation that its owner has created, and not an ID that was written somewhere and read back.
pub(super) fn is_created(opened: &Opened) -> bool {
    opened.raw.starts_with(PREFIX) && !opened.is_inherited
}

/// The refusal of a raw ID in `conversation`.
pub(super) fn not_created() -> Rejection {
    Rejection::new(Code::PromptInvalid, "`conversation` must be an ID from this Service's POST /v1/conversations")
}

/// Answers an allowed request.
pub(in crate::llm) async fn respond(cx: ModelContext<'_>, exchange: &mut Exchange) -> Result<Response, Rejection> {
    let owner = Owner::of(cx.proxy, exchange, cx.route).await?;
    let owner = owner.ok_or_else(|| Rejection::new(Code::ControlUnavailable, "not all nodes are upgraded"))?;
    let target = target(cx, exchange, &owner).await?;
    let answer = async |cx: ModelContext<'_>, exchange: &mut Exchange, admitted: Admitted| {
        Box::pin(forward(cx, exchange, &owner, target, admitted.body)).await
    };
    let mut response = stages::run(Origin::Items(target), cx.of_route(), cx.call, exchange, answer).await?;
    response.headers.insert(&header::CACHE_CONTROL, &HeaderValue::from_static("private, no-store"));
    Ok(response)
}

/// Where the conversation is, or will be.
async fn target<'a>(cx: ModelContext<'a>, exchange: &mut Exchange, owner: &Owner) -> Result<&'a Target, Rejection> {
    let ModelContext { proxy, route, models, recognized, .. } = cx;
    let id = &*recognized.segment;
    let at = match id {
        // A new one goes where its items' files are.
        "" => {
            let bytes_max = route.llm.as_ref().map_or(0, |service| service.limits.max_request_bytes as usize);
            let (body, reserver) = (body::decoded(exchange, bytes_max).await?, body::Reserver::of(&exchange.request));
            let accounts = Accounts::find(proxy, exchange, route, models, &reserver, &body, true).await?;
            accounts.and_then(|accounts| accounts.references.required())
        }
        _ => Some(owner.open(id).filter(is_created).ok_or_else(|| not_found(id))?.home),
    };
    let has_routes =
        |target: &Target| target.api.protocol == Protocol::OpenAi && !target.is_vertex && !target.is_chat_only;
    let target = match at {
        Some(at) => target_at(route, models, at).ok_or_else(|| not_found(id))?,
        None => new_home(exchange, route, models, has_routes)?.ok_or_else(|| {
            let cause = "no model that you may use is at a provider with conversations; use `previous_response_id`";
            Rejection::new(Code::PromptInvalid, cause)
        })?,
    };
    Ok(target)
}

async fn forward(
    cx: ModelContext<'_>,
    exchange: &mut Exchange,
    owner: &Owner,
    target: &Target,
    mut body: Bytes,
) -> Result<Response, Rejection> {
    let ModelContext { proxy, route, call, models, recognized, .. } = cx;
    let (id, reserver) = (&*recognized.segment, body::Reserver::of(&exchange.request));
    let accounts = Accounts::find(proxy, exchange, route, models, &reserver, &body, true).await?;
    let references = accounts.as_ref().map(|accounts| &accounts.references);
    let mut sealing = Sealing::new(owner.clone(), home(&target.config.name), true, references);
    // Items repeat what their caller has written, so only a creation may give out an ID that leads to a route.
    sealing.is_inherited = !id.is_empty();
    let asked = routes::asked(exchange);
    let mut path = asked.path().to_owned();
    // The IDs in `/v1/conversations/ID/items/ID`.
    for id in exchange.request.escaped_path().split('/').skip(3).step_by(2) {
        let raw = owner.open(id).filter(|opened| !opened.is_inherited).ok_or_else(|| not_found(id))?.raw;
        path = path.replacen(id, &utf8_percent_encode(&raw, ESCAPED).to_string(), 1);
        sealing.add(&raw, id);
    }
    let mut path = upstream_path(recognized, &path, &target.api.base, "").ok_or_else(|| not_found(id))?;
    // A creation's only parameter, `model`, is the gateway's own.
    if let Some(query) = asked.query().filter(|_| !id.is_empty()) {
        path = format!("{path}?{}", routes::opened_query(query, owner, &mut sealing)?);
    }
    if let Some(accounts) = &accounts {
        let (opened, dropped) = accounts.opened_at(&body, target, false, &reserver).await?;
        (body, call.report.borrow_mut().dropped) = (opened, dropped);
    }
    let mut request = Request::new(exchange.request.method.clone(), path);
    let sent = exchange.outcome.effects.edits.applied(&exchange.request.headers).into_owned();
    request.headers = super::headers(sent, &request.method, call, route, target);
    if request.method == Method::POST {
        request.headers.remove(header::CONTENT_LENGTH);
        request.headers.append(&header::CONTENT_TYPE, &HeaderValue::from_static("application/json"));
        request.body = Body::full(body);
    }
    routes::send(cx, exchange, &target.config, request, sealing).await
}

/// Refuses items that policies wouldn't allow as the input of any model at the target's account.
pub(in crate::llm) fn check_rules(
    route: &Route,
    call: &Call,
    exchange: &Exchange,
    target: &Target,
) -> Result<(), Rejection> {
    let Some((recognized, prompt)) = call.route.as_ref().zip(call.prompt.get().filter(|prompt| prompt.items > 0))
    else {
        return Ok(());
    };
    let (reads, session) =
        (crate::decision::in_flight::reads(exchange.session(), route), exchange.session().map(AsRef::as_ref));
    let body = exchange.request.buffered.as_ref().filter(|_| reads.texts);
    let texts = body.map(|body| Value::List(Prompt::texts(recognized, body).iter().map(Value::string).collect()));
    if reads.body_map {
        let cause = "this Service's rules read whole requests, so send these items as the `input` of a response";
        return Err(Rejection::new(Code::PromptInvalid, cause));
    }
    let could_allow = |model: &Arc<ModelRoute>| {
        let model: Arc<str> = if model.prefix().is_none() { (*model.name).into() } else { Arc::default() };
        let call = Call {
            prompt: Rc::new(Prompt { model, ..Prompt::clone(prompt) }).into(),
            texts: RefCell::new(texts.clone()),
            has_only_input: true,
            ..Call::new(Protocol::OpenAi, Some(Recognized { endpoint: Endpoint::Responses, ..recognized.clone() }))
        };
        let request = exchange::Request {
            target: "/v1/responses".to_owned().into(),
            decoded_path: None,
            has_readings: false,
            protocol: protocol::Protocol::Llm(Rc::new(call)),
            ..exchange.request.copy()
        };
        let request = RequestContext::new(&request, None);
        let context = octelium_actors::context_of(route, session, Some(&request), Now::read().unix_nanos);
        access::could_allow_input(route, session, &context)
    };
    let chosen = exchange.outcome.config.as_ref().and_then(|config| config.models.as_ref());
    let others = route.models().filter(|other| chosen.is_none_or(|chosen| !Arc::ptr_eq(other, chosen)));
    let all =
        chosen.into_iter().chain(others).flat_map(|models| models.routes.iter().map(move |model| (models, model)));
    let all = all.filter(|(_, model)| session.is_none_or(|session| is_in_scope(route, session, model)));
    let mut all = all.filter(|(_, model)| model.targets.iter().any(|own| own.account == target.account));
    let Some((models, entry)) = all.find(|(_, model)| could_allow(model)) else {
        return Err(Rejection::new(Code::Denied, "policies don't allow these items as a model's input"));
    };
    tool_models::check(exchange, route, prompt, &Resolved { models, entry, target, sent: "".into() })
}

/// Whether the caller's key and tasks leave it some name of this entry.
fn is_in_scope(route: &Route, session: &SessionEntry, model: &ModelRoute) -> bool {
    let is_within = |listed: &String| model.prefix().is_some_and(|start| listed.starts_with(start));
    let mut scopes = session.tasks().iter().map(|task| Lists::from(&task.grant)).chain(session.scope_of_key());
    scopes.all(|scope| limits::covers_model(scope.models, route, &model.name) || scope.models.iter().any(is_within))
}
