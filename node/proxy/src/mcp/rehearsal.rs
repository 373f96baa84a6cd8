//! What MCP adds to the [rehearsal](crate::rehearsal) of a request.

use std::{rc::Rc, sync::Arc};

use http::HeaderName;
use octelium_actors::{
    rehearsal::{Question, Seen},
    router::{Route, mcp::Servers},
};
use octelium_api::control::SampleRequest;
use octelium_mcp::{Hints, Json, Message, Method, Version, headers, meta, string};
use octelium_policy::{EvalError, McpField, Reads, Request};
use serde_json::json;

use super::{
    Call, api,
    target::{self, Target},
    view,
};
use crate::{RouteContext, entrance::Rehearsal, exchange::Exchange, respond::Rejection};

/// The path and the body of a call of the sample's tool, in the newest version that the Service serves.
pub(crate) fn call(
    route: &Route,
    sample: &SampleRequest,
    header: &mut impl FnMut(HeaderName, &str),
) -> (String, Vec<u8>) {
    let service = route.mcp.as_deref();
    let version = service.and_then(|service| service.versions.first().copied()).unwrap_or(Version::MODERN);
    header(HeaderName::from_static(headers::VERSION), version.name());
    header(HeaderName::from_static(headers::METHOD), Method::CallTool.name());
    header(HeaderName::from_static(headers::NAME), &headers::encode(&sample.tool));
    let meta =
        if version.is_modern() { json!({ meta::VERSION: version.name(), meta::CAPABILITIES: {} }) } else { json!({}) };
    let arguments = if sample.body.is_empty() { "{}".into() } else { String::from_utf8_lossy(&sample.body) };
    let params = format!(r#"{{"name":{},"arguments":{arguments},"_meta":{meta}}}"#, string(&sample.tool));
    let path = service.and_then(|service| service.endpoint.as_deref()).unwrap_or("/mcp");
    (path.to_owned(), Message::request("1", Method::CallTool.name(), &params).into_bytes())
}

/// Finds the server of a message that has been read, and the request that it becomes if that is an API.
pub(crate) async fn find(
    rehearsal: &Rehearsal<'_>,
    call: Rc<Call>,
    exchange: &mut Exchange,
    route: &Arc<Route>,
    reads: Reads,
) -> Result<(), Rejection> {
    let Rehearsal { question, means, lister, seen, .. } = rehearsal;
    let routes = &question.routes;
    if !call.is_modern() && call.message.get().is_none_or(|message| message.method != Method::Initialize) {
        rehearsal.skip("the check of the MCP session");
        // The session would have these.
        seen.borrow_mut().unknown.extend(["client", "capabilities", "sessionID"]);
    }
    if let Some(proxy) = *lister {
        target::find(RouteContext { proxy, route, routes }, call.clone(), exchange, reads).await?;
    } else if let Some((message, _, servers)) = target::choose(&call, means.generated, exchange, route, reads).await? {
        let target = by_name(message, servers).map(|target| api::complete(target, message, routes));
        if target.as_ref().is_none_or(|target| target.is_unread) {
            rehearsal.skip("the look-up in the MCP servers' lists");
        }
        seen.borrow_mut().unknown.extend(target.is_none().then_some(["server", "tool"]).into_iter().flatten());
        call.target.replace(target);
    }
    if let (Some(message), Some(target)) = (call.message.get(), &mut *call.target.borrow_mut())
        && let Some(server) =
            target.server.as_ref().filter(|server| server.service.is_some() && target.obstacle.is_none())
    {
        match api::Request::of(routes, server, &target.name, message) {
            Ok(request) => seen.borrow_mut().next = Some(Box::new(next_question(question, request))),
            Err(obstacle) => target.obstacle = Some(obstacle),
        }
    }
    Ok(())
}

/// The question about the request that the tool of an API becomes.
fn next_question(question: &Question, api::Request { route, host, outgoing, operation }: api::Request) -> Question {
    let kept = question.headers.iter().filter(|(name, _)| api::KEPT_HEADERS.contains(&name.as_str()));
    Question {
        route,
        method: Some(outgoing.method),
        authority: host.clone(),
        host,
        target: outgoing.target,
        headers: outgoing.headers.into_iter().chain(kept.cloned()).collect(),
        sample: SampleRequest { body: outgoing.body, ..SampleRequest::default() },
        mcp_service: question.route.reference.name.clone(),
        operation,
        ..question.clone()
    }
}

/// The target, if the name alone tells it.
fn by_name(message: &Message, servers: &Servers) -> Option<Target> {
    let name = message.name();
    let is_prefixed = servers.is_federated && matches!(message.subject(), Some(("name", _)));
    let mut possible = servers.all.iter().filter(|server| !is_prefixed || name.starts_with(&*server.prefix));
    match (possible.next(), possible.next()) {
        (Some(server), None) => {
            let own = if is_prefixed { &name[server.prefix.len()..] } else { &name[..] };
            Some(Target { is_unread: true, ..Target::at(server, own) })
        }
        (None, _) => Some(Target {
            name: (*name).into(),
            obstacle: Some(target::unlisted(message.method == Method::CallTool, &name)),
            ..Target::default()
        }),
        _ => None,
    }
}

/// Why the message can't be sent to its server.
pub(crate) fn obstacle(call: &Call) -> Option<Rejection> {
    call.target.borrow().as_ref()?.obstacle.clone()
}

/// Completes what is seen. `annotations`: those of the sample, if it has any.
pub(crate) fn finish(call: &Call, annotations: &str, seen: &mut Seen) {
    call.client.take();
    if !annotations.is_empty() {
        let given =
            (McpField::Annotations, Ok(view::annotations(&Hints::read(Json::new(annotations.trim().as_bytes())))));
        seen.request.other_readings.iter_mut().for_each(|reading| reading.mcp.insert(0, given.clone()));
        seen.request.mcp.insert(0, given);
    }
    if seen.request.mcp(McpField::Annotations) == Err(EvalError::Unread) {
        seen.unknown.push("annotations");
    }
}
