//! What a person [approves](crate::decision::approval) of an MCP request.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use http::StatusCode;
use octelium_actors::router::EffectiveConfig;
use octelium_api::user::approval;
use octelium_http::Response;
use octelium_mcp::{Change, Json, Message, Method, edited, raw};

use super::{Call, connect, guards, view};
use crate::{
    RouteContext,
    exchange::Exchange,
    guard::Guards,
    respond::{Code, Rejection},
};

/// Begins the key of the question with the link.
pub(super) const QUESTION: &str = "octelium-approval-";

/// Names the request, and returns its arguments. `None` for the tool of an API: a person approves the request that it becomes, once
/// for the rules of both Services.
///
/// # Errors
/// If it can't be sent anyway, so that nobody is asked in vain.
pub(crate) fn describe(call: &Call, shown: &mut approval::Call) -> Result<Option<Bytes>, Rejection> {
    let message = call.message.get().ok_or_else(|| Rejection::new(Code::Denied, "only a message can be approved"))?;
    if let Some(target) = &*call.target.borrow() {
        target.obstacle.clone().map_or(Ok(()), Err)?;
        if message.method == Method::CallTool && target.server.as_ref().is_some_and(|server| server.service.is_some()) {
            return Ok(None);
        }
    }
    (shown.mcp_method, shown.mcp_name) = (message.method_name().into_owned(), view::name(call).into_owned());
    if !has_only_arguments(message) && message.params().is_object() {
        // So that no arguments can be mistaken for these.
        shown.mcp_method += " (all parameters)";
    }
    Ok(Some(content(message)))
}

fn has_only_arguments(message: &Message) -> bool {
    let is_plain = |key: &[u8]| matches!(key, b"name" | b"arguments" | b"_meta" | b"inputResponses");
    matches!(message.method, Method::CallTool | Method::GetPrompt)
        && connect::answers_for_server(message).is_none()
        && message.params().members().all(|member| is_plain(&member.key))
}

fn content(message: &Message) -> Bytes {
    let (params, arguments) = (message.params(), message.arguments());
    match has_only_arguments(message) {
        true if arguments.is_set() => Bytes::copy_from_slice(arguments.raw()),
        true => Bytes::from_static(b"{}"),
        false if !params.is_object() => Bytes::copy_from_slice(params.raw()),
        false => {
            let answers = connect::answers_for_server(message).map_or(Change::Remove, Change::Set);
            // Clients put something new into `_meta` for each request.
            edited(params, &vec![("_meta", Change::Remove), ("inputResponses", answers)]).into()
        }
    }
}

/// Takes the message through the guards alone, and returns its content as they leave it; `None` if none applies.
pub(crate) async fn review(
    cx: RouteContext<'_>,
    call: &Call,
    exchange: &mut Exchange,
    config: &EffectiveConfig,
) -> Result<Option<Bytes>, Rejection> {
    let Some(servers) = &config.servers else { return Ok(None) };
    let Some(guards) = Guards::select(cx, exchange, &servers.guards)? else { return Ok(None) };
    let mut guarded = None;
    let keep = async |_: &mut Exchange, message: Option<Message>| {
        guarded = message.as_ref().map(content);
        Ok(Response::new(StatusCode::OK))
    };
    Box::pin(guards::around(guards, exchange, call.message.get().cloned(), keep)).await?;
    Ok(guarded)
}

/// The name of the server that the request is for.
pub(crate) fn server(call: &Call) -> Option<Arc<str>> {
    Some(call.target.borrow().as_ref()?.server.as_ref()?.name.clone())
}

/// The `requestState` for the question with the link, if the request answers its server's questions. A client sends only what the
/// last result has asked for, so this takes the server's state and those answers past the approval. It holds nothing but the
/// client's own words, and so needs no seal.
pub(super) fn state_for(message: &Message) -> Option<String> {
    let state = Some(message.request_state()).filter(|state| state.is_set());
    let answers = connect::answers_for_server(message);
    (state.is_some() || answers.is_some())
        .then(|| format!("{QUESTION}[{},{}]", state.map_or("null", raw), answers.as_deref().unwrap_or("{}")))
}

/// The request with what [`state_for`] has kept, if it has such a state.
pub(super) fn restored(message: &Message) -> Option<Bytes> {
    let state = message.request_state().text()?;
    let kept = state.strip_prefix(QUESTION)?.as_bytes();
    octelium_llm::json::check(kept).ok()?;
    let mut kept = Json::new(kept).items();
    let (state, answers) = (kept.next()?, kept.next()?);
    let own =
        message.params().get("inputResponses").members().filter(|member| member.key.starts_with(QUESTION.as_bytes()));
    let answers = connect::object(answers.members().chain(own).map(|member| (member.key, member.value)));
    let state = if state.is_set() { Change::Set(raw(state).to_owned()) } else { Change::Remove };
    let params = vec![("requestState", state), ("inputResponses", answers.map_or(Change::Remove, Change::Set))];
    Some(message.edited(&vec![("params", Change::Within(params))]))
}

/// A client answers as soon as it has opened the link. Without a wait, it would ask the person again at once.
pub(crate) fn patience(call: &Call) -> Duration {
    match call.message.get().and_then(|message| connect::answer_in(message, QUESTION)) {
        Some((_, true)) => connect::PATIENCE,
        _ => Duration::ZERO,
    }
}
