//! Guards an MCP message, and all that the caller gets for it.

use std::{pin::pin, rc::Rc};

use octelium_actors::router::guards::Guard;
use octelium_guard::Shape;
use octelium_http::Response;
use octelium_llm::Framing;
use octelium_mcp::{Message, Method};

use crate::{
    decision::in_flight,
    exchange::Exchange,
    guard::{
        Guards, Leg, WHOLE_BYTES_MAX, has_type,
        shadow::{self, Trial},
        stream::{self, Scopes, response_shape},
    },
    mcp::admit,
    observe::access_log::capture,
    respond::{Code, Rejection},
};

pub(super) fn scopes(request: Option<&Message>) -> Scopes {
    match request.map(|request| request.method) {
        Some(Method::ListTools | Method::Discover | Method::Initialize) => &["TOOL_DEFINITIONS"],
        Some(Method::ReadResource | Method::ListResources | Method::ListTemplates) => &["RESOURCE_CONTENTS"],
        Some(Method::GetPrompt | Method::ListPrompts | Method::Complete) => &["PROMPT_MESSAGES"],
        Some(_) => &["TOOL_RESULTS"],
        // A GET may resume the response to any request that goes to one server.
        None => &["TOOL_RESULTS", "RESOURCE_CONTENTS", "PROMPT_MESSAGES"],
    }
}

fn request_shape(guard: &Guard) -> Option<Shape> {
    (guard.on_request && guard.has_scope("TOOL_ARGUMENTS")).then_some(Shape::McpClient)
}

/// Guards the message, and what `answer` responds to it.
pub(super) async fn around(
    guards: Rc<Guards>,
    exchange: &mut Exchange,
    mut message: Option<Message>,
    answer: impl AsyncFnOnce(&mut Exchange, Option<Message>) -> Result<Response, Rejection>,
) -> Result<Response, Rejection> {
    if let Some(message) = &mut message {
        let sent = message.bytes().clone();
        let body =
            in_flight::or_revoked(exchange, pin!(guards.whole(Leg::Request, sent.clone(), request_shape))).await??;
        if body.as_ptr() != sent.as_ptr() {
            let read =
                admit::parse(&exchange.request, &body).await?.and_then(|read| read.check_params().map(|()| read));
            *message = read
                .map_err(|fault| Rejection::new(Code::GuardDenied, format!("after the guards, {}", fault.message)))?;
        }
        capture::guarded_request(exchange, &body);
    }
    let scopes = scopes(message.as_ref());
    let response = Box::pin(answer(exchange, message)).await?;
    in_flight::or_revoked(exchange, pin!(Box::pin(guarded(guards, response, scopes)))).await?
}

async fn guarded(guards: Rc<Guards>, response: Response, scopes: Scopes) -> Result<Response, Rejection> {
    let is_guarded = guards.all.iter().any(|one| response_shape(&one.guard, scopes).is_some());
    match is_guarded && has_type(&response, "text/event-stream") {
        true => stream::guard(guards, response, (Framing::Sse, WHOLE_BYTES_MAX), Some(scopes)).await,
        false => guards.response(response, |guard| response_shape(guard, scopes)).await,
    }
}

/// Shows shadows the message as the real guards have left it.
pub(super) fn try_request(trials: &[Trial], message: Option<&Message>) {
    if let Some(message) = message {
        shadow::request(trials, message.bytes(), request_shape);
    }
}

/// The same for the response.
pub(super) fn try_response(trials: &[Trial], scopes: Scopes, response: &mut Response) {
    shadow::response(trials, response, |guards, copy| guarded(guards, copy, scopes));
}
