//! Requests with an owned ID in their path. They name no model, and cost nothing.

use std::{pin::pin, sync::Arc};

use http::{HeaderValue, Method, StatusCode, header};
use octelium_actors::router::{Choice, EffectiveConfig, Route, guards::Guard, models::Models};
use octelium_http::{Headers, Request, Response, Sniffed};
use octelium_llm::{references::Layout, upstream_path};
use octelium_policy::Budget;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use url::form_urlencoded;

use super::{Owner, Sealing, is_owned, not_found, resumed::Resumed, target_at};
use crate::{
    Now, Proxy,
    decision::in_flight,
    exchange::{Exchange, Target},
    guard::Guards,
    inbound::body,
    llm::{ModelContext, conversations, failed::Failed, guards, settlement},
    respond::{Code, Rejection},
};

/// What is escaped in a raw ID, so that it stays one segment of a path.
pub(in crate::llm) const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_');
/// The provider's other headers tell of its account.
const PASSED_HEADERS: [&str; 4] = ["content-type", "retry-after", "retry-after-ms", "x-request-id"];

/// Answers a request for a stored response.
pub(in crate::llm) async fn respond(cx: ModelContext<'_>, exchange: &mut Exchange) -> Result<Response, Rejection> {
    let ModelContext { route, models, recognized, .. } = cx;
    let mut guards = possible_guards(exchange, route, models);
    guards.retain(|guard| guard.on_response);
    let guards = Guards::select(cx.of_route(), exchange, &guards)?;
    let cursor = if recognized.is_of_interactions() { "last_event_id" } else { "starting_after" };
    let resumes = |query: &str| form_urlencoded::parse(query.as_bytes()).any(|(name, _)| name == cursor);
    if guards.is_some() && asked(exchange).query().is_some_and(resumes) {
        let cause =
            format!("guards must read a stream from its beginning; leave `{cursor}` out, and skip the earlier events");
        return Err(Rejection::new(Code::GuardDenied, cause));
    }
    let mut response = fetch(cx, exchange).await?;
    if let Some(guards) = guards {
        response =
            in_flight::or_revoked(exchange, pin!(Box::pin(guards::guarded(guards, recognized, response)))).await??;
    }
    // A cache plugin would give it to anybody who knows the path.
    response.headers.insert(&header::CACHE_CONTROL, &HeaderValue::from_static("private, no-store"));
    Ok(response)
}

/// What is stored belongs to no one request, so it passes the guards of each configuration that the caller could get.
pub(in crate::llm) fn possible_guards(exchange: &Exchange, route: &Route, chosen: &Models) -> Vec<Arc<Guard>> {
    let session = exchange.session().map(AsRef::as_ref);
    let context = octelium_actors::context_of(route, session, None, Now::at(exchange.request.started).unix_nanos);
    let (mut configs, mut default, mut budget) = (Vec::new(), route.config.as_ref(), Budget::default());
    for rule in route.rules.iter() {
        let holds = rule.condition.evaluate(&context, None, &mut budget);
        if let (Choice::Named(config), Ok(true) | Err(_)) = (&rule.choice, &holds) {
            configs.extend(config);
        }
        if holds == Ok(true) {
            default = None;
            break;
        }
    }
    let others = configs.into_iter().chain(default).filter_map(|config| config.models.as_deref());
    let all = [chosen].into_iter().chain(others.filter(|models| !std::ptr::eq(*models, chosen)));
    all.flat_map(|models| &models.guards).cloned().collect()
}

async fn fetch(cx: ModelContext<'_>, exchange: &mut Exchange) -> Result<Response, Rejection> {
    let ModelContext { proxy, route, call, models, recognized, .. } = cx;
    let id = &*recognized.segment;
    let layout = Layout::of(recognized);
    if let Some(key) = conversations::routes::key_of(id).filter(|_| layout == Layout::Common) {
        return Box::pin(conversations::routes::respond(cx, exchange, key)).await;
    }
    let owner = Owner::of(proxy, exchange, route).await?.ok_or_else(|| not_found(id))?;
    // An inherited response would show what it builds on, and have that sealed for this caller.
    let opened =
        owner.of_responses(layout).open(id).filter(|opened| !opened.is_inherited).ok_or_else(|| not_found(id))?;
    let target = target_at(route, models, opened.home).ok_or_else(|| not_found(id))?;
    let mut sealing = Sealing::new(owner.reading(opened.stamp), opened.home, true, None).in_layout(layout);
    sealing.add(&opened.raw, id);
    if exchange.request.method == Method::DELETE {
        let origin = settlement::origin(exchange, route, target);
        Box::pin(settlement::before_delete(proxy, &origin.owner, &opened.raw)).await?;
    }

    let asked = asked(exchange);
    let path = asked.path().replacen(id, &utf8_percent_encode(&opened.raw, ESCAPED).to_string(), 1);
    let mut path = upstream_path(recognized, &path, &target.api.base, "").ok_or_else(|| not_found(id))?;
    if let Some(query) = asked.query() {
        let query = match layout {
            Layout::Common => opened_query(query, &owner, &mut sealing)?,
            Layout::Interactions => interaction_query(query),
        };
        path = format!("{path}?{query}");
    }
    let mut request = Request::new(exchange.request.method.clone(), path);
    let sent = exchange.outcome.effects.edits.applied(&exchange.request.headers).into_owned();
    request.headers = super::headers(sent, &request.method, call, route, target);
    send(cx, exchange, &target.config, request, sealing).await
}

/// Returns the provider's response, sealed.
pub(super) async fn send(
    cx: ModelContext<'_>,
    exchange: &mut Exchange,
    config: &Arc<EffectiveConfig>,
    request: Request,
    sealing: Sealing,
) -> Result<Response, Rejection> {
    let ModelContext { proxy, route, routes, call, .. } = cx;
    let (guard, watched, _) = exchange.guarded();
    let cause = (watched.request, watched.caller);
    let sending = async {
        let (mut response, id) = Box::pin(proxy.forwarder.call_for_id(cause, route, config, routes, request)).await?;
        call.report.borrow_mut().evidence.request_id = id;
        let all = std::mem::replace(&mut response.headers, Headers::new());
        if all.get(header::CONTENT_ENCODING).is_some_and(|coding| !coding.eq_ignore_ascii_case(b"identity")) {
            return Err(Rejection::new(
                Code::UpstreamMalformed,
                "the response is compressed, although that wasn't accepted",
            ));
        }
        for name in PASSED_HEADERS {
            response.headers.copy(header::HeaderName::from_static(name), &all);
        }
        if response.is_untyped() {
            Box::pin(response.sniff_type(Sniffed::media_type)).await;
        }
        if response.status != StatusCode::NO_CONTENT {
            sealing.apply(&mut response, &body::Reserver::of(cause.0));
        }
        if response.status.is_success() {
            return Ok(response);
        }
        let failed = Failed::of_response(response, call, None, None).await;
        failed.response.map(|response| *response).ok_or(failed.rejection)
    };
    in_flight::until_revoked(guard, watched, pin!(sending)).await?
}

/// The path and query as plugins have left them.
pub(super) fn asked(exchange: &Exchange) -> Target {
    exchange.outcome.effects.edits.target().unwrap_or(exchange.request.target.as_str()).to_owned().into()
}

/// Google's other parameters can change the response's format, in which IDs wouldn't be found.
fn interaction_query(query: &str) -> String {
    let all = form_urlencoded::parse(query.as_bytes());
    let kept = all.filter(|(name, _)| matches!(&**name, "stream" | "last_event_id" | "include_input"));
    form_urlencoded::Serializer::new(String::new()).extend_pairs(kept).finish()
}

/// Opens the cursors of a list.
pub(super) fn opened_query(query: &str, owner: &Owner, sealing: &mut Sealing) -> Result<String, Rejection> {
    let mut opened = form_urlencoded::Serializer::new(String::new());
    for (name, mut value) in form_urlencoded::parse(query.as_bytes()) {
        if matches!(&*name, "after" | "before") && (is_owned(&value) || owner.refuses_raw_ids) {
            let raw = owner.open(&value).ok_or_else(|| not_found(&value))?.raw;
            sealing.add(&raw, &value);
            value = raw.into();
        }
        opened.append_pair(&name, &value);
    }
    Ok(opened.finish())
}

/// Opens the caller's IDs in the path of a plain request, such as that of a container's file. All else is the API's own.
pub(crate) async fn open_plain(proxy: &Proxy, exchange: &mut Exchange, route: &Route) -> Result<(), Rejection> {
    if !exchange.request.escaped_path().split('/').any(is_owned)
        || proxy.token_verifier.owner_keys(&proxy.routes()).is_none()
    {
        return Ok(());
    }
    let Some(owner) = Owner::of(proxy, exchange, route).await? else { return Ok(()) };
    let mut resumed = Resumed::default();
    asked(exchange).path().split('/').filter_map(|segment| owner.open(segment)).for_each(|opened| resumed.add(opened));
    resumed.pass_marks(proxy, exchange).await?;

    let open = |segment: &str| match owner.open(segment) {
        Some(opened) => utf8_percent_encode(&opened.raw, ESCAPED).to_string(),
        None => segment.to_owned(),
    };
    // A mirror must not get the provider's own ID.
    exchange.outcome.is_mirrored = true;
    let asked = asked(exchange);
    let mut target = asked.path().split('/').map(open).collect::<Vec<_>>().join("/");
    target.extend(asked.query().into_iter().flat_map(|query| ["?", query]));
    exchange
        .outcome
        .effects
        .edits
        .set_target(target)
        .map_err(|error| Rejection::new(Code::EditRefused, error.to_string()))
}
