//! Answers `GET /v1/models` with the names for which policies could allow some request of the caller.

use std::{
    collections::BTreeMap,
    pin::pin,
    sync::Arc,
    time::{Duration, Instant},
};

use futures_util::future::join_all;
use http::{HeaderValue, Method, StatusCode, header};
use octelium_actors::{
    access,
    router::models::{List, ModelRoute, Resolved, Target},
};
use octelium_http::{Body, Request, Response};
use octelium_llm::{Endpoint, Protocol, list};
use octelium_policy::{Context, Value};
use tokio::time::timeout;

use super::ModelContext;
use crate::{
    Now, RouteContext,
    decision::closed,
    decision::in_flight,
    exchange::{self, Caller, Exchange},
    respond::{Code, Rejection},
};

/// How long a provider's list is kept.
const KEPT_FOR: Duration = Duration::from_secs(600);
/// The least time between two requests for it.
const PAUSE_MIN: Duration = Duration::from_secs(10);
const FETCH_TIMEOUT: Duration = Duration::from_secs(3);
const LIST_BYTES_MAX: usize = 8 << 20;
const LIST_MODELS_MAX: usize = 2000;

pub(super) async fn respond(cx: ModelContext<'_>, exchange: &mut Exchange) -> Result<Response, Rejection> {
    let ModelContext { route, models, recognized, .. } = cx;
    let wildcards = models.routes.iter().filter_map(|model| Some((model, lister(model)?)));
    // A refusal for this caller would be kept as the provider's failure.
    let wildcards: Vec<_> = wildcards.filter(|(_, target)| closed::check(exchange, &target.config).is_ok()).collect();
    let (guard, watched, _) = exchange.guarded();
    let cause = (watched.request, watched.caller);
    let lists = join_all(wildcards.iter().map(|(_, target)| provider_list(cx.of_route(), cause, target)));
    let lists = in_flight::until_revoked(guard, watched, pin!(lists)).await?;

    let protocol = recognized.protocol;
    let written = models
        .routes
        .iter()
        .filter(|model| model.prefix().is_none())
        .map(|model| (model.name.to_string(), model, None));
    let fetched = wildcards.iter().zip(&lists).flat_map(|((model, target), list)| {
        list.models.iter().filter_map(move |(own, entry)| {
            let name = target.asked_for(model, own)?;
            // The provider's own entry says more, but only callers of its protocol can read it.
            let entry = (target.api.protocol == protocol && name == *own).then_some(entry);
            Some((name, *model, entry))
        })
    });
    let (session, asked) = (exchange.session().map(AsRef::as_ref), recognized.model());
    let context = octelium_actors::context_of(route, session, None, Now::at(exchange.request.started).unix_nanos);
    let mut entries = BTreeMap::new();
    for (name, model, entry) in written.chain(fetched) {
        let is_asked = recognized.endpoint == Endpoint::ModelsList || name == asked;
        if is_asked && models.find(&name).is_some_and(|found| Arc::ptr_eq(found, model)) {
            let context = Context { model: Some(&Value::string(&name)), ..context };
            let may_serve = |model: Resolved<'_>| route.may_serve(&model, session, &context);
            if access::could_allow(route, session, &context) && models.resolve(&name).any(may_serve) {
                let entry = entry.cloned().unwrap_or_else(|| list::entry(protocol, &name));
                entries.insert(name, entry);
            }
        }
    }
    if let Some(dialect) = &cx.call.dialect {
        let names: Vec<_> = entries.keys().map(String::as_str).collect();
        if let Some(report) = Box::pin(dialect.report(cx, exchange, &names)).await? {
            return Ok(document(report.to_string()));
        }
    }
    let mut entries: Vec<_> = entries.into_values().collect();
    let body = match recognized.endpoint {
        Endpoint::ModelsList => list::page(protocol, &entries),
        _ => entries.pop().ok_or_else(|| Rejection::new(Code::ModelUnknown, format!("there is no model `{asked}`")))?,
    };
    Ok(document(body.to_string()))
}

/// A response with JSON that is for its caller alone.
pub(super) fn document(json: String) -> Response {
    let mut response = Response::new(StatusCode::OK);
    response.headers.append(&header::CONTENT_TYPE, &HeaderValue::from_static("application/json"));
    response.headers.append(&header::CACHE_CONTROL, &HeaderValue::from_static("private, no-cache"));
    Response { body: Body::full(json), ..response }
}

/// The target whose own list a wildcard stands for.
fn lister(model: &ModelRoute) -> Option<&Arc<Target>> {
    model.targets.first().filter(|target| !target.has_one_model)
}

/// One caller at a time fetches it. A provider that fails keeps its last list, and costs only its own names.
pub(super) async fn provider_list(
    cx: RouteContext<'_>,
    cause: (&exchange::Request, Option<&Caller>),
    target: &Target,
) -> Arc<List> {
    // What one User's credential has fetched is for nobody else.
    if target.config.has_personal_credential() {
        let models = fetch(cx, cause, target).await.unwrap_or_default();
        return Arc::new(List { models, expires: Instant::now() });
    }

    let health = &target.health;
    let is_usable = |known: &Arc<List>| Instant::now() < known.expires || health.list_asked.try_lock().is_err();
    if let Some(known) = health.list.load_full().filter(is_usable) {
        return known;
    }

    let mut asked = health.list_asked.lock().await;
    // The time is noted first, so that callers who leave early cause no further requests.
    if asked.is_none_or(|at| at.elapsed() >= PAUSE_MIN) {
        *asked = Some(Instant::now());
        if let Some(models) = fetch(cx, cause, target).await {
            health.list.store(Some(Arc::new(List { models, expires: Instant::now() + KEPT_FOR })));
        }
    }
    health.list.load_full().unwrap_or_else(|| Arc::new(List { models: Vec::new(), expires: Instant::now() }))
}

async fn fetch(
    RouteContext { proxy, route, routes }: RouteContext<'_>,
    cause: (&exchange::Request, Option<&Caller>),
    target: &Target,
) -> Option<Vec<(String, serde_json::Value)>> {
    let fetch = async {
        // A list names no provider, so a caller's credential might be meant for another.
        if target.config.is_from_caller {
            let names = target.current_models(route.llm.as_deref()).into_iter().take(LIST_MODELS_MAX);
            return Some(names.map(|name| (name.clone(), list::entry(target.api.protocol, &name))).collect());
        }
        let (version, rest) = list::target(target.api.protocol).filter(|_| !target.is_vertex)?;
        let mut request = Request::new(
            Method::GET,
            [if target.api.base.is_empty() { version } else { &target.api.base }, rest].concat(),
        );
        if target.api.protocol == Protocol::Anthropic {
            request.headers.append("anthropic-version", &HeaderValue::from_static("2023-06-01"));
        }
        let response = proxy.forwarder.call(cause, route, &target.config, routes, request).await.ok()?;
        let body = response.status.is_success().then_some(response.body)?.collect(LIST_BYTES_MAX).await.ok()?;
        let entries = list::read(target.api.protocol, &body).take(LIST_MODELS_MAX);
        Some(entries.filter_map(|(name, entry)| Some((name, serde_json::from_slice(entry.raw()).ok()?))).collect())
    };
    timeout(FETCH_TIMEOUT, fetch).await.ok().flatten()
}
