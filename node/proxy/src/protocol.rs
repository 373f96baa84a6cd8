//! What a Service's protocol adds to the pipeline. Each function is one step, and has an arm for each protocol.

use std::sync::Arc;

use octelium_actors::router::{EffectiveConfig, Route, Routes};
use octelium_api::core::service::spec::Mode;
use octelium_http::Response;
use octelium_policy::Reads;
use tokio::time::Instant;

use crate::{
    Proxy, body,
    exchange::{Exchange, Request},
    grpc,
    respond::Rejection,
    response_guard::{self, ResponseGuard, ResponseSummary},
};

/// The protocol that a request speaks, with what is known of it.
#[derive(Debug, Clone, Copy, Default)]
pub enum Protocol {
    /// Plain HTTP, with WebSocket and Connect.
    #[default]
    Http,
    /// gRPC or gRPC-Web, at a Service of mode GRPC.
    Grpc(grpc::Call),
}

impl Protocol {
    /// The gRPC call, if it is one.
    pub fn grpc(&self) -> Option<grpc::Call> {
        if let Self::Grpc(call) = self { Some(*call) } else { None }
    }
}

/// Recognizes the protocol before anything can refuse the request. Returns the deadline that the caller has set.
#[inline]
pub(crate) fn begin(request: &mut Request, routes: &Routes) -> Option<Instant> {
    grpc::begin(request, routes)
}

/// Refuses a head that the Service's mode can't serve.
#[inline]
pub(crate) fn check(request: &mut Request, route: &Route) -> Result<(), Rejection> {
    match route.mode {
        Mode::Grpc => grpc::check(request),
        _ => Ok(()),
    }
}

/// Reads as much of the body as rules need.
pub(crate) async fn read(exchange: &mut Exchange, route: &Route, reads: Reads) -> Result<(), Rejection> {
    if route.mode == Mode::Grpc {
        grpc::check_encoding(&exchange.request, reads)?;
    }
    body::buffer(exchange, route, reads).await
}

/// Gets the response from upstream. `config` is the configuration that was chosen.
pub(crate) async fn send(
    proxy: &Proxy,
    exchange: &mut Exchange,
    route: &Route,
    config: &Arc<EffectiveConfig>,
    routes: &Routes,
    reads: Reads,
) -> Result<Response, Rejection> {
    match exchange.request.protocol {
        // A call is open from here on: its response's head may come only with the last message.
        Protocol::Grpc(_) if !exchange.outcome.is_background => {
            proxy.access_log.open_stream(exchange, &ResponseSummary::default())
        }
        Protocol::Grpc(_) | Protocol::Http => {}
    }
    let prepared = proxy.forwarder.prepare(exchange, route, config, routes, reads.headers).await?;
    proxy.forwarder.deliver(exchange, route, routes, prepared).await
}

/// Gives the response or refusal its final form, and ties the guard to it.
#[inline]
pub(crate) fn respond(mut guard: ResponseGuard, response: Response, deadline: Option<Instant>) -> Response {
    match guard.exchange().request.protocol {
        Protocol::Http => response_guard::observe(guard, response, deadline),
        Protocol::Grpc(call) => grpc::respond(call, guard, response, deadline),
    }
}
