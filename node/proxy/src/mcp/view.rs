//! `ctx.request.mcp`.

use std::sync::{Arc, LazyLock};

use octelium_api::text::prefix;
use octelium_mcp::{Hints, Json, Kind, Message, Method, alias};
use octelium_policy::{EvalError, McpField, Value};

use super::Call;
use crate::{
    exchange::{Id, Request},
    inbound::body,
};

/// The most names in `capabilities`.
const CAPABILITIES_MAX: usize = 64;
/// The longest text of `client` and `capabilities`.
const TEXT_BYTES_MAX: usize = 256;

/// One of its members.
pub(crate) fn member(call: &Call, request: &Request, field: McpField) -> Result<Value, EvalError> {
    let (message, target) = (call.message.get(), call.target.borrow());
    if field == McpField::IsNotification {
        return Ok(Value::Bool(message.is_some_and(|message| message.kind == Kind::Notification)));
    }
    let version = call.version.get().ok_or(EvalError::Unread)?;
    let is_call = message.is_some_and(|message| message.method == Method::CallTool);
    Ok(match field {
        McpField::ProtocolVersion => Value::string(version.name()),
        McpField::Method => Value::string(message.map(Message::method_name).unwrap_or_default()),
        McpField::Name => Value::string(name(call)),
        McpField::RequestId => Value::string(message.map(Message::id_text).unwrap_or_default()),
        McpField::Client => Value::map(client(call).map(|(member, text)| (member, Value::string(text)))),
        McpField::Capabilities => capabilities(call),
        McpField::SessionId => Value::string(session_id(call).map(|id| id.to_string()).unwrap_or_default()),
        McpField::Server => {
            let chosen = || Some(target.as_ref()?.server.as_ref()?.name.clone());
            Value::String(call.asking.borrow().clone().or_else(chosen).unwrap_or_default())
        }
        // Rules of dynamicConfig are asked before there is a target.
        McpField::Tool if is_call => {
            target.as_ref().map_or_else(|| Value::string(name(call)), |target| Value::String(target.name.clone()))
        }
        McpField::Tool | McpField::IsNotification => Value::String(Arc::default()),
        McpField::Arguments => {
            match (&*call.arguments.borrow(), message.map(Message::arguments).filter(|arguments| arguments.is_set())) {
                (Some((arguments, _)), _) => arguments.clone(),
                (None, Some(arguments)) => body::map_for_now(request, arguments.raw()).ok_or(EvalError::Unread)?,
                (None, None) => no_arguments().clone(),
            }
        }
        McpField::Annotations if is_call => {
            let target = target.as_ref().filter(|target| !target.is_unread).ok_or(EvalError::Unread)?;
            target.entry.as_ref().map_or(default_annotations(), |entry| &entry.annotations).clone()
        }
        McpField::Annotations => no_annotations().clone(),
    })
}

/// The tool or prompt as the caller names it, or the resource as its server does: an alias must not get around a rule.
pub(crate) fn name(call: &Call) -> std::borrow::Cow<'_, str> {
    let Some(message) = call.message.get().filter(|message| !message.method.is_of_task()) else { return "".into() };
    let name = message.name();
    let aliased = matches!(message.subject(), Some(("uri", _))).then(|| alias::read(&name)).flatten();
    let is_meant = |own: &String| call.target.borrow().as_ref().is_none_or(|target| *target.name == **own);
    aliased.map(|(_, own)| own).filter(is_meant).map_or(name, Into::into)
}

/// What stands for a session in rules and records. Unlike the header, it lets nobody continue the session.
pub(crate) fn session_id(call: &Call) -> Option<Id> {
    call.session.get().map(|session| Id((session.id >> 64) as u64, session.id as u64))
}

/// The client's capabilities, and what it says of itself.
pub(super) fn introduction(call: &Call) -> [Json<'_>; 2] {
    match (call.session.get(), call.message.get()) {
        (Some(session), _) => [Json::new(&session.capabilities), Json::new(&session.client)],
        (None, Some(message)) if message.method == Method::Initialize => {
            message.params().pick(["capabilities", "clientInfo"])
        }
        (None, message) => {
            let meta = message.map(Message::meta).unwrap_or_default();
            [meta.capabilities, meta.client]
        }
    }
}

/// The members of `client`.
pub(crate) fn client(call: &Call) -> [(&'static str, String); 3] {
    let [_, client] = introduction(call);
    ["name", "version", "title"]
        .map(|member| (member, prefix(&client.get(member).text().unwrap_or_default(), TEXT_BYTES_MAX).to_owned()))
}

/// The names of the client's capabilities and extensions, sorted.
fn capabilities(call: &Call) -> Value {
    let [all, _] = introduction(call);
    let members = all.members().filter(|member| *member.key != *b"extensions").chain(all.get("extensions").members());
    let mut names: Vec<_> = members
        .take(CAPABILITIES_MAX)
        .map(|member| prefix(&String::from_utf8_lossy(&member.key), TEXT_BYTES_MAX).to_owned())
        .collect();
    names.sort_unstable();
    Value::list(names.iter().map(Value::string).collect())
}

pub(super) fn annotations(hints: &Hints) -> Value {
    static KEYS: LazyLock<[Arc<str>; 5]> = LazyLock::new(|| {
        ["title", "readOnlyHint", "destructiveHint", "idempotentHint", "openWorldHint"].map(Arc::from)
    });
    let flags = [hints.is_read_only, hints.is_destructive, hints.is_idempotent, hints.is_open_world].map(Value::Bool);
    Value::map(KEYS.iter().cloned().zip([Value::string(&hints.title)].into_iter().chain(flags)))
}

/// Those of a request that names no tool. Every hint is missing, so that a rule about one neither denies nor allows it.
pub(super) fn no_annotations() -> &'static Value {
    no_arguments()
}

fn default_annotations() -> &'static Value {
    static DEFAULTS: LazyLock<Value> = LazyLock::new(|| annotations(&Hints::read(Json::default())));
    &DEFAULTS
}

pub(super) fn no_arguments() -> &'static Value {
    static EMPTY: LazyLock<Value> = LazyLock::new(|| Value::map::<&str>([]));
    &EMPTY
}
