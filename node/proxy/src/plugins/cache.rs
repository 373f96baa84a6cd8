//! The gateway's side of the cache plugin: what it knows of a request, and revalidation in the background.

use std::{sync::Arc, time::Duration};

use octelium_actors::router::{Access, EffectiveConfig, header_rules::Forwarded};
use octelium_consensus::spawn::spawn_local;
use octelium_http::Response;
use octelium_plugins::cache::{self, Environment, Revalidation};

use super::PluginHost;
use crate::{
    Now, Proxy, RouteContext,
    decision::context::RequestContext,
    exchange::{Exchange, Outcome},
    pipeline,
    respond::{self, Rejection},
    upstream::{
        forwarded::{self, PublicHost},
        header_rules,
    },
};

/// The time limit of a request in the background, with its body.
const BACKGROUND_TIMEOUT: Duration = Duration::from_secs(60);

/// The configuration that the request is forwarded by. In phase PRE_AUTH that is known only if nothing is left to
/// decide or to evaluate.
fn config<'a>(host: &PluginHost<'a>) -> Option<&'a Arc<EffectiveConfig>> {
    host.config.or_else(|| {
        let config = host.request.known_config(host.route).filter(|_| host.route.access == Access::Anonymous)?;
        (!config.has_evals()).then_some(config)
    })
}

pub(super) fn environment<'a>(host: &PluginHost<'a>) -> Option<Environment<'a>> {
    let PluginHost { proxy, route, request, evaluated, .. } = *host;
    let config = config(host).filter(|_| request.protocol.is_cacheable())?;
    let forwarded = config.headers.as_ref().map(|rules| rules.forwarded);
    let mut evaluated = evaluated.of_request(config.headers.as_ref());
    // The stored addresses have this host, and every key has the evaluated `Host`.
    if let Some(PublicHost { host, port }) = PublicHost::forwarded(request, config.headers.as_ref()) {
        evaluated.append_with(&http::header::HOST, |value| forwarded::authority(value, host, port));
    }
    Some(Environment {
        store: &proxy.views.cache,
        scope: route.cache.as_ref()?,
        config: &config.name,
        plugins: [&route.pre_auth, &config.plugins],
        evaluated,
        guest_team: crate::share::guest_team(route, host.session.map(AsRef::as_ref)),
        ip: &request.peer.ip,
        forwarded_for: (forwarded == Some(Forwarded::Set)).then_some(&request.peer.ip),
        keeps_forwarded: forwarded == Some(Forwarded::Transparent),
        edits_bodies: config.response_edits.as_ref().is_some_and(|edits| edits.has_replacements()),
        // With a Session, authentication has checked that.
        is_cut_off: host.session.is_none() && proxy.view_age.is_too_old(),
        path: request.path(),
        started: request.started,
    })
}

/// Finishes a response that has passed a cache and all other plugins. Header rules come only now, so that their values
/// for one caller are never stored.
pub fn finish(proxy: &Proxy, exchange: &mut Exchange, response: &mut Response) {
    let Some(route) = &exchange.request.route else { return };
    // A stale entry has replaced the refusal, and is guarded like any response.
    let is_replaced = |failure: &mut Rejection| {
        cache::is_upstream_failure(failure.code) && !response.headers.contains_key(respond::ERROR)
    };
    if let Some(Rejection { cause, .. }) = exchange.outcome.rejection.take_if(is_replaced) {
        tracing::debug!(service = route.reference.name, cause, "the upstream failed, and a stale response is served");
        exchange.guard = Some(proxy.in_flight.enter(exchange, route));
    }
    // A hit in phase PRE_AUTH is to look like the miss before it.
    if exchange.outcome.config.is_none() {
        exchange.outcome.config = exchange.request.known_config(route).cloned();
        let compression = exchange.outcome.compression();
        exchange.outcome.coding = compression.and_then(|compression| compression.negotiate(&exchange.request.headers));
    }
    header_rules::response(exchange, response);
}

/// Sends a copy of the request in a task of its own. Nobody gets its response but the cache.
pub(super) fn revalidate(host: &PluginHost<'_>, Revalidation { effects, rank, body_bytes_max, permit }: Revalidation) {
    let (proxy, route, routes) = (host.proxy.clone(), host.route.clone(), host.routes.clone());
    let (config, headers) = (config(host).cloned(), host.evaluated.clone());
    let mut exchange = Exchange {
        outcome: Outcome { config, headers, effects, is_background: true, ..Outcome::default() },
        epoch: proxy.in_flight.epoch(),
        ..Exchange::child(host.request.copy(), host.caller.cloned())
    };
    exchange.guard = Some(proxy.in_flight.enter(&exchange, &route));
    spawn_local(async move {
        let fetching = Box::pin(async {
            let cx = RouteContext { proxy: &proxy, route: &route, routes: &routes };
            let Some(mut response) = send(cx, &mut exchange, rank).await? else { return Ok(()) };
            super::pass(&mut exchange, &mut response, None).await?;
            let mut bytes = 0;
            while bytes <= body_bytes_max
                && let Some(Ok(chunk)) = response.body.next().await
            {
                bytes += chunk.len();
            }
            Ok(())
        });
        let result =
            tokio::time::timeout(BACKGROUND_TIMEOUT, fetching).await.unwrap_or_else(|_| Err(respond::late(None)));
        if let Err(Rejection { code, cause, .. }) = result {
            tracing::debug!(service = route.reference.name, code = code.text(), cause, "a revalidation failed");
        }
        drop(permit);
    });
}

/// Has the request pass the plugins behind the cache, and forwards it; `None` if one of them answers.
async fn send(cx: RouteContext<'_>, exchange: &mut Exchange, rank: u16) -> Result<Option<Response>, Rejection> {
    let route = cx.route;
    let Some(config) = exchange.outcome.config.clone() else { return Ok(None) };
    let [early, late] = [&route.pre_auth, &config.plugins].map(|phase| cache::behind(phase, rank));
    let select = |exchange: &Exchange, plugins| {
        let (request, session) = (RequestContext::new(&exchange.request, None), exchange.session().map(AsRef::as_ref));
        let now = Now::at(exchange.request.started).unix_nanos;
        super::select(plugins, route, session, &octelium_actors::context_of(route, session, Some(&request), now))
    };
    let selected = select(exchange, early)?;
    if Box::pin(super::on_request(cx, exchange, (early, &[]), selected)).await?.is_some() {
        return Ok(None);
    }
    let selected = select(exchange, late)?;
    let response = pipeline::serve(cx, exchange, &config, (late, selected)).await?;
    Ok((!exchange.outcome.is_from_plugin).then_some(response))
}
