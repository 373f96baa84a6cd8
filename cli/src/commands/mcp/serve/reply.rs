//! Turns the server's messages into HTTP responses in the caller's generation of the protocol.

use std::{collections::HashMap, convert::Infallible, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::{Stream, StreamExt, stream};
use http_body_util::{BodyExt, Full, StreamBody, combinators::UnsyncBoxBody};
use hyper::{
    StatusCode,
    body::Frame,
    header::{CACHE_CONTROL, CONTENT_TYPE, HeaderValue},
};
use octelium_mcp::fault::{INVALID_PARAMS, METHOD_NOT_FOUND, RESOURCE_NOT_FOUND};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::{sync::mpsc, time::timeout};

use super::{hub::Hub, message};

/// How long modern callers may keep a list.
pub const LIST_TTL_MS: u64 = 10_000;
const KEEP_ALIVE: Duration = Duration::from_secs(15);

pub type Response = hyper::Response<UnsyncBoxBody<Bytes, Infallible>>;

/// The calls that wait for a modern caller's input, by their `requestState`.
pub type Parked = Arc<Mutex<HashMap<String, Pending>>>;

/// A call that the server has received.
pub struct Pending {
    pub hub: Arc<Hub>,
    pub number: u64,
    pub events: mpsc::Receiver<Value>,
    pub is_modern: bool,
}

impl Drop for Pending {
    fn drop(&mut self) {
        // For a legacy caller, closing the connection is no cancellation.
        if self.is_modern {
            self.hub.cancel(self.number);
        }
    }
}

/// What a response needs of its request.
pub struct Reply {
    id: Value,
    method: String,
    progress_token: Option<Value>,
    parked: Parked,
}

impl Reply {
    pub fn new(request: &Value, parked: &Parked) -> Self {
        Self {
            id: request["id"].clone(),
            method: request["method"].as_str().unwrap_or_default().to_owned(),
            progress_token: request["params"]["_meta"].get("progressToken").cloned(),
            parked: parked.clone(),
        }
    }

    /// JSON if the response is the first message, or else a stream.
    pub async fn send(self, pending: Pending) -> Response {
        let (is_modern, mut pending) = (pending.is_modern, Some(pending));
        let first = self.next(&mut pending).await.unwrap_or_default();
        if pending.is_none() {
            let status = match first["error"]["code"].as_i64() {
                Some(code) if is_modern && code == i64::from(METHOD_NOT_FOUND) => StatusCode::NOT_FOUND,
                Some(code) if is_modern && code == i64::from(INVALID_PARAMS) => StatusCode::BAD_REQUEST,
                _ => StatusCode::OK,
            };
            return json(status, &first);
        }
        let rest = stream::unfold((self, pending), |(reply, mut pending)| async move {
            let message = reply.next(&mut pending).await?;
            Some((message, (reply, pending)))
        });
        events(stream::iter([first]).chain(rest))
    }

    /// The next message as the caller expects it. The last one empties `slot`.
    async fn next(&self, slot: &mut Option<Pending>) -> Option<Value> {
        let pending = slot.as_mut()?;
        loop {
            let mut message = pending.events.recv().await?;
            let is_question = message.get("id").is_some();
            match message["method"].as_str() {
                None => {
                    message["id"] = self.id.clone();
                    if pending.is_modern {
                        self.modernize(&mut message);
                    }
                    *slot = None;
                }
                Some(_) if is_question && pending.is_modern => {
                    let key = message["id"].as_str()?.to_owned();
                    let questions = json!({ &key: { "method": message["method"], "params": message["params"] } });
                    let result =
                        json!({ "resultType": "input_required", "inputRequests": questions, "requestState": key });
                    message = message::result(&self.id, result);
                    self.parked.lock().insert(key, slot.take()?);
                }
                Some("notifications/progress") => {
                    let Some(token) = &self.progress_token else { continue };
                    message["params"]["progressToken"] = token.clone();
                }
                Some(_) => {}
            }
            return Some(message);
        }
    }

    fn modernize(&self, response: &mut Value) {
        if response["error"]["code"] == RESOURCE_NOT_FOUND && self.method == "resources/read" {
            response["error"]["code"] = INVALID_PARAMS.into();
        }
        let Some(Value::Object(result)) = response.get_mut("result") else { return };
        result.insert("resultType".into(), "complete".into());
        if self.method.ends_with("/list") || self.method == "resources/read" {
            result.entry("ttlMs").or_insert(if self.method == "resources/read" { 0 } else { LIST_TTL_MS }.into());
            result.entry("cacheScope").or_insert("private".into());
        }
    }
}

pub fn empty(status: StatusCode) -> Response {
    let mut response = Response::default();
    *response.status_mut() = status;
    response
}

pub fn json(status: StatusCode, message: &Value) -> Response {
    let mut response = empty(status).map(|_| Full::from(message.to_string()).boxed_unsync());
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}

/// Server-sent events, with a comment whenever they are silent for a while.
pub fn events(messages: impl Stream<Item = Value> + Send + 'static) -> Response {
    let frames = stream::unfold(Box::pin(messages.fuse()), |mut messages| async move {
        let text = match timeout(KEEP_ALIVE, messages.next()).await {
            Ok(message) => format!("event: message\ndata: {}\n\n", message?),
            Err(_) => ": keep-alive\n\n".to_owned(),
        };
        Some((Ok(Frame::data(Bytes::from(text))), messages))
    });
    let mut response = Response::new(BodyExt::boxed_unsync(StreamBody::new(frames)));
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/event-stream"));
    response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    response
}
