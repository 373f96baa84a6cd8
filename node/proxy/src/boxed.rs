//! The futures that the node's crate awaits, behind trait objects.
//!
//! A release build compiles an `async fn` again in each crate that awaits it, with all that it awaits in turn. For these, that
//! would be most of the proxy.

use std::{rc::Rc, sync::Arc};

use futures_util::future::LocalBoxFuture;
use octelium_actors::{
    rehearsal::{Question, Seen},
    router::Routes,
    sessions::SessionEntry,
};
use octelium_api::control::{CheckModelsRequest, CheckModelsResponse, PreviewToolsResponse};
use octelium_http::Response;

use crate::{
    Proxy,
    exchange::{Caller, Exchange, Request},
    llm::{check, settlement},
    mcp, pipeline,
    playground::Ending,
    rehearsal,
    upstream::forward::probes,
};

/// Checks endpoints' health until it is dropped.
pub fn probe_endpoints(proxy: Rc<Proxy>) -> LocalBoxFuture<'static, ()> {
    Box::pin(probes::run(proxy))
}

/// Settles batches and background responses until it is dropped.
pub fn settle_batches(proxy: Rc<Proxy>) -> LocalBoxFuture<'static, ()> {
    Box::pin(settlement::run(proxy))
}

/// Checks the next targets of a Service's models.
pub fn check_models<'a>(
    proxy: &'a Rc<Proxy>,
    cause: (&'a Request, Option<Caller>),
    request: &'a CheckModelsRequest,
) -> LocalBoxFuture<'a, Result<CheckModelsResponse, check::Error>> {
    Box::pin(check::run(proxy, cause, request))
}

/// Lists the tools that `session` would get of the Service with this uid.
pub fn preview_tools<'a>(
    proxy: &'a Rc<Proxy>,
    cause: &'a Request,
    service: &'a str,
    session: Arc<SessionEntry>,
    with_definitions: bool,
) -> LocalBoxFuture<'a, Result<PreviewToolsResponse, String>> {
    Box::pin(mcp::preview(proxy, cause, service, session, with_definitions))
}

/// Rehearses a request on this worker.
pub fn rehearse<'a>(proxy: &'a Rc<Proxy>, question: &'a Question) -> LocalBoxFuture<'a, Seen> {
    Box::pin(rehearsal::on_worker(proxy, question))
}

/// Serves a request of the playground, whose own futures the node's crate awaits.
pub(crate) fn serve_for_portal<'a>(
    proxy: &'a Rc<Proxy>,
    routes: &'a Arc<Routes>,
    exchange: Exchange,
) -> LocalBoxFuture<'a, (Response, Ending)> {
    Box::pin(pipeline::of_portal(proxy, routes, exchange))
}
