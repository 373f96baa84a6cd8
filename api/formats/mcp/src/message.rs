//! One JSON-RPC message, of a client or a server.

use std::{borrow::Cow, ops::Range, sync::Arc};

use bytes::Bytes;
use octelium_json::{self as json, edit};

use crate::{
    Change, Changes, Fault, Json, Method,
    fault::{INVALID_PARAMS, INVALID_REQUEST, PARSE_ERROR},
    raw,
};

/// The members of `_meta` that the protocol defines.
#[allow(missing_docs, reason = "the values say it")]
pub mod meta {
    pub const VERSION: &str = "io.modelcontextprotocol/protocolVersion";
    pub const CAPABILITIES: &str = "io.modelcontextprotocol/clientCapabilities";
    pub const CLIENT: &str = "io.modelcontextprotocol/clientInfo";
    pub const SERVER: &str = "io.modelcontextprotocol/serverInfo";
    pub const LOG_LEVEL: &str = "io.modelcontextprotocol/logLevel";
    pub const SUBSCRIPTION: &str = "io.modelcontextprotocol/subscriptionId";
    pub const RELATED_TASK: &str = "io.modelcontextprotocol/related-task";
    /// The gateway's own, in a result of `server/discover`: the server tells a User's clients apart only by their sessions.
    pub const PREFERS_SESSIONS: &str = "com.octelium/prefersSessions";
}

const ID_BYTES_MAX: usize = 2048;
const METHOD_BYTES_MAX: usize = 128;
const NAME_BYTES_MAX: usize = 2048;

/// What a message is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// It has a method and an ID.
    Request,
    /// It has a method and no ID.
    Notification,
    /// It has a result or an error.
    Response,
}

/// A valid message, and where its members are.
#[derive(Debug, Clone)]
pub struct Message {
    bytes: Bytes,
    /// What it is.
    pub kind: Kind,
    /// [`Method::Other`] for a response.
    pub method: Method,
    /// By the numbers of the members. On the heap, as a message is moved through many futures.
    spans: Arc<[Range<u32>; OF_RESULT + RESULT.len()]>,
}

/// What the gateway reads of `params._meta`.
#[derive(Debug, Clone, Copy, Default)]
pub struct Meta<'a> {
    /// The protocol's version.
    pub version: Json<'a>,
    /// The client's capabilities.
    pub capabilities: Json<'a>,
    /// What the client says of itself.
    pub client: Json<'a>,
    /// The lowest level of log messages that it wants.
    pub log_level: Json<'a>,
    /// `traceparent`.
    pub trace_parent: Json<'a>,
    /// `tracestate`.
    pub trace_state: Json<'a>,
}

/// What the gateway reads of `result`.
#[derive(Debug, Clone, Copy)]
pub struct Outline<'a> {
    /// `resultType`.
    pub kind: Json<'a>,
    /// `isError`.
    pub is_error: Json<'a>,
    pub(crate) cache_scope: Json<'a>,
    pub(crate) request_state: Json<'a>,
    /// `taskId`, `task` and `_meta`.
    pub(crate) of_task: [Json<'a>; 3],
}

/// Members are numbered through [`OUTER`], [`PARAMS`], [`META`] and [`RESULT`], after the message itself.
const OF_OUTER: usize = 1;
const OF_PARAMS: usize = OF_OUTER + OUTER.len();
const OF_META: usize = OF_PARAMS + PARAMS.len();
const OF_RESULT: usize = OF_META + META.len();

const OUTER: [&str; 6] = ["id", "method", "params", "result", "error", "jsonrpc"];
const RESULT: [&str; 7] = ["resultType", "isError", "cacheScope", "requestState", "taskId", "task", "_meta"];
const META: [&str; 6] = [meta::VERSION, meta::CAPABILITIES, meta::CLIENT, meta::LOG_LEVEL, "traceparent", "tracestate"];

/// The members of `params` that decide where a request goes and whether it is allowed.
const PARAMS: [&str; 8] = ["_meta", "name", "uri", "arguments", "ref", "taskId", "requestState", "notifications"];

/// A key as Go's decoder compares it.
pub fn folded(key: &str) -> String {
    key.replace('\u{17f}', "s").to_lowercase()
}

/// Which of `names` a key is. Fails with one that it spells in another case, since a server may read it instead.
#[inline]
fn position(key: &[u8], names: &[&'static str]) -> Result<Option<usize>, &'static str> {
    if let Some(index) = names.iter().position(|name| name.as_bytes() == key) {
        return Ok(Some(index));
    }
    let key: Cow<'_, [u8]> =
        if key.is_ascii() { key.into() } else { folded(&String::from_utf8_lossy(key)).into_bytes().into() };
    names.iter().find(|name| name.as_bytes().eq_ignore_ascii_case(&key)).map_or(Ok(None), |name| Err(name))
}

/// Finds members in one pass, and fails as [`position`] does.
fn pick<'a, const N: usize>(object: Json<'a>, names: [&'static str; N]) -> Result<[Json<'a>; N], &'static str> {
    let mut found = [Json::default(); N];
    for member in object.members() {
        if let Some(index) = position(&member.key, &names)? {
            found[index] = member.value;
        }
    }
    Ok(found)
}

#[inline]
fn at<'a>(bytes: &'a [u8], span: &Range<u32>) -> Json<'a> {
    if span.is_empty() { Json::default() } else { Json::new(&bytes[span.start as usize..span.end as usize]) }
}

fn is_id(value: Json<'_>) -> bool {
    value.raw().len() <= ID_BYTES_MAX && (value.escaped().is_some() || matches!(value.raw(), [b'-' | b'0'..=b'9', ..]))
}

fn misspelled(code: i32, name: &str) -> Fault {
    Fault::new(code, format!("a member differs from `{name}` only in case"))
}

impl Message {
    /// Reads a message.
    ///
    /// # Errors
    /// If it isn't one JSON-RPC message, or has two readings.
    pub fn read(bytes: Bytes) -> Result<Self, Fault> {
        let (mut spans, mut fault) = ([const { 0..0 }; OF_RESULT + RESULT.len()], None);
        let number_of = |object: usize, key: &[u8]| {
            let exactly = |names: &[&str]| names.iter().position(|name| name.as_bytes() == key);
            let mut strictly =
                |names, code| position(key, names).map_err(|name| fault = Some((code, name))).ok().flatten();
            Some(match object {
                0 => OF_OUTER + strictly(&OUTER[..], INVALID_REQUEST)?,
                _ if object == OF_OUTER + 2 => OF_PARAMS + strictly(&PARAMS[..], INVALID_PARAMS)?,
                _ if object == OF_OUTER + 3 => OF_RESULT + exactly(&RESULT)?,
                OF_PARAMS => OF_META + exactly(&META)?,
                _ => return None,
            })
        };
        json::check_members(&bytes, number_of, &mut spans)
            .map_err(|error| Fault::new(PARSE_ERROR, format!("the body isn't valid JSON: {error}")))?;
        let (whole, invalid) = (Json::new(&bytes), |message| Err(Fault::new(INVALID_REQUEST, message)));
        if !whole.is_object() || u32::try_from(bytes.len()).is_err() {
            return invalid("the body must be one JSON-RPC message; batches aren't supported");
        }
        if let Some((code, name)) = fault {
            return Err(misspelled(code, name));
        }
        let [id, name, params, result, error, jsonrpc] =
            std::array::from_fn(|index| at(&bytes, &spans[OF_OUTER + index]));
        let has = |value: Json<'_>| !value.raw().is_empty();
        let method = name.text().filter(|name| (1..=METHOD_BYTES_MAX).contains(&name.len()));
        let kind = match (&method, has(result), has(error)) {
            _ if jsonrpc.raw() != br#""2.0""# => return invalid(r#"`jsonrpc` must be "2.0""#),
            (Some(_), false, false) if !has(id) => Kind::Notification,
            (Some(_), false, false) if is_id(id) => Kind::Request,
            (Some(_), false, false) => return invalid("`id` must be a string or a number"),
            (None, true, false) if !has(name) && is_id(id) && result.is_object() => Kind::Response,
            (None, false, true) if !has(name) && (is_id(id) || !id.is_set()) && error.is_object() => Kind::Response,
            _ => return invalid("a message needs one of `method`, `result` and `error`"),
        };
        if params.is_set() && !params.is_object() {
            return Err(Fault::new(INVALID_PARAMS, "`params` must be an object"));
        }
        let method = method.map_or(Method::Other, |name| Method::named(&name));
        Ok(Self { bytes, kind, method, spans: Arc::new(spans) })
    }

    /// The ID of what may be no valid message, as JSON; empty if it has none.
    pub fn id_in(bytes: &[u8]) -> &str {
        let id = Json::new(bytes).get("id");
        if is_id(id) && json::check(id.raw()).is_ok() { raw(id) } else { "" }
    }

    /// Checks the parameters that the gateway reads of a client's request.
    ///
    /// # Errors
    /// If one is missing or has the wrong type.
    pub fn check_params(&self) -> Result<(), Fault> {
        let invalid = |message: &str| Err(Fault::new(INVALID_PARAMS, message));
        if self.method == Method::Complete {
            let [kind, name, uri] = pick(self.member(OF_PARAMS + 4), ["type", "name", "uri"])
                .map_err(|name| misspelled(INVALID_PARAMS, name))?;
            if name.is_set() == uri.is_set()
                || kind.text().as_deref() != Some(if name.is_set() { "ref/prompt" } else { "ref/resource" })
            {
                return invalid("`params.ref` must name a prompt or a resource");
            }
        }
        if self.method == Method::Listen {
            pick(self.filter(), ["resourceSubscriptions", "taskIds"])
                .map_err(|name| misspelled(INVALID_PARAMS, name))?;
            if !self.filter().is_object() {
                return invalid("`params.notifications` must be an object");
            }
        }
        if let Some((member, subject)) = self.subject() {
            let max = if self.method.is_of_task() { 4 * NAME_BYTES_MAX } else { NAME_BYTES_MAX };
            if subject.escaped().is_none_or(|text| text.len() > max) {
                return invalid(&format!("`{member}` must be a string of at most {max} bytes"));
            }
        }
        if [self.arguments(), self.member(OF_PARAMS)].iter().any(|value| value.is_set() && !value.is_object()) {
            return invalid("`params.arguments` and `params._meta` must be objects");
        }
        Ok(())
    }

    #[inline]
    fn member(&self, index: usize) -> Json<'_> {
        at(&self.bytes, &self.spans[index])
    }

    /// All of it, as it was sent.
    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// Its ID; missing in a notification.
    pub fn id(&self) -> Json<'_> {
        self.member(OF_OUTER)
    }

    /// Its ID as text, whether it is a number or not.
    pub fn id_text(&self) -> Cow<'_, str> {
        self.id().text().unwrap_or_else(|| raw(self.id()).into())
    }

    /// Whether it has this ID, however that is spelled.
    pub fn has_id(&self, id: Json<'_>) -> bool {
        let own = self.id();
        own == id
            || own.text().is_some_and(|text| Some(text) == id.text())
            || own.number().is_some_and(|number| Some(number) == id.number())
    }

    /// The name of its method; empty for a response.
    pub fn method_name(&self) -> Cow<'_, str> {
        match self.method {
            Method::Other => self.member(OF_OUTER + 1).text().unwrap_or_default(),
            method => method.name().into(),
        }
    }

    /// `params`.
    pub fn params(&self) -> Json<'_> {
        self.member(OF_OUTER + 2)
    }

    /// `result`.
    pub fn result(&self) -> Json<'_> {
        self.member(OF_OUTER + 3)
    }

    /// Some members of `result`.
    #[inline]
    pub fn outline(&self) -> Outline<'_> {
        let member = |index| self.member(OF_RESULT + index);
        let of_task = [member(4), member(5), member(6)];
        Outline { kind: member(0), is_error: member(1), cache_scope: member(2), request_state: member(3), of_task }
    }

    /// `error`.
    pub fn error(&self) -> Json<'_> {
        self.member(OF_OUTER + 4)
    }

    /// `error.code`.
    pub fn error_code(&self) -> Option<i32> {
        self.error().is_set().then(|| self.error().get("code").number().unwrap_or_default() as i32)
    }

    /// `params._meta`.
    #[inline]
    pub fn meta(&self) -> Meta<'_> {
        let [version, capabilities, client, log_level, trace_parent, trace_state] =
            std::array::from_fn(|index| self.member(OF_META + index));
        Meta { version, capabilities, client, log_level, trace_parent, trace_state }
    }

    /// The arguments of a tool or a prompt.
    pub fn arguments(&self) -> Json<'_> {
        if matches!(self.method, Method::CallTool | Method::GetPrompt) {
            self.member(OF_PARAMS + 3)
        } else {
            Json::default()
        }
    }

    /// `params.requestState`.
    pub fn request_state(&self) -> Json<'_> {
        self.member(OF_PARAMS + 6)
    }

    /// The notifications that a subscription asks for, or that are acknowledged.
    pub fn filter(&self) -> Json<'_> {
        self.member(OF_PARAMS + 7)
    }

    /// The member that names the tool, prompt, resource or task, and its value, if the method has one.
    pub fn subject(&self) -> Option<(&'static str, Json<'_>)> {
        match self.method {
            Method::CallTool | Method::GetPrompt => Some(("name", self.member(OF_PARAMS + 1))),
            Method::ReadResource | Method::Subscribe | Method::Unsubscribe => Some(("uri", self.member(OF_PARAMS + 2))),
            Method::Complete => match self.member(OF_PARAMS + 4).pick(["name", "uri"]) {
                [name, _] if name.is_set() => Some(("name", name)),
                [_, uri] => Some(("uri", uri)),
            },
            method => method.is_of_task().then(|| ("taskId", self.member(OF_PARAMS + 5))),
        }
    }

    /// The text of [`Self::subject`]; empty without one.
    pub fn name(&self) -> Cow<'_, str> {
        self.subject().and_then(|(_, value)| value.text()).unwrap_or_default()
    }

    /// The change of `params` that makes the subject `name`, unless it is written so already.
    pub fn renamed(&self, name: &str) -> Option<(&'static str, Change)> {
        let (member, _) =
            self.subject().filter(|(_, value)| value.escaped() != Some(name.as_bytes()) || name.contains('\\'))?;
        let change = (member, Change::Set(json::string(name)));
        Some(if self.method == Method::Complete { ("ref", Change::Within(vec![change])) } else { change })
    }

    /// A copy with only that change, for which it needn't be read again.
    pub fn with_subject(&self, name: &str) -> Bytes {
        let is_other =
            |value: &Json<'_>| value.is_set() && (value.escaped() != Some(name.as_bytes()) || name.contains('\\'));
        let Some(value) = self.subject().map(|(_, value)| value).filter(is_other) else { return self.bytes.clone() };
        let (before, rest) = self.bytes.split_at(value.raw().as_ptr().addr() - self.bytes.as_ptr().addr());
        [before, json::string(name).as_bytes(), &rest[value.raw().len()..]].concat().into()
    }

    /// A copy with the changes.
    pub fn edited(&self, changes: &Changes) -> Bytes {
        if changes.is_empty() {
            self.bytes.clone()
        } else {
            edit::apply_exactly(Json::new(&self.bytes), changes).into()
        }
    }

    /// A request, or a notification if `id` is empty. All but `method` is JSON.
    pub fn request(id: &str, method: &str, params: &str) -> String {
        let (member, comma) = if id.is_empty() { ("", "") } else { (r#""id":"#, ",") };
        format!(r#"{{"jsonrpc":"2.0",{member}{id}{comma}"method":{},"params":{params}}}"#, json::string(method))
    }

    /// A response. Both arguments are JSON.
    pub fn response(id: &str, result: &str) -> String {
        format!(r#"{{"jsonrpc":"2.0","id":{id},"result":{result}}}"#)
    }
}
