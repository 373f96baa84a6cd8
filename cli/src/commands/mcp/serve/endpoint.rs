//! Streamable HTTP at `/mcp`. The bridge itself responds to the methods that begin a session or concern only one caller.

use std::{sync::Arc, time::Duration};

use futures_util::StreamExt;
use http_body_util::{BodyExt, Limited};
use hyper::{
    HeaderMap, Method, Request, StatusCode,
    body::Incoming,
    header::{ALLOW, HeaderValue},
};
use octelium_mcp::{
    Kind, Message, Version,
    fault::{INVALID_PARAMS, INVALID_REQUEST, METHOD_NOT_FOUND, PARSE_ERROR},
    headers::SESSION,
    meta,
};
use serde_json::{Value, json};
use tokio::time::{Instant, timeout};
use tokio_stream::wrappers::ReceiverStream;

use super::{
    hub::{Accepts, Hub, LISTS},
    message::{self, LEGACY, Refusal, header},
    reply::{self, LIST_TTL_MS, Parked, Pending, Reply, Response},
};

const BODY_BYTES_MAX: usize = 4 << 20;
const BODY_WITHIN: Duration = Duration::from_secs(60);
/// Of all URIs that one caller subscribes to.
const URIS_BYTES_MAX: usize = 16 << 10;

pub struct Endpoint {
    hub: Arc<Hub>,
    parked: Parked,
}

impl Endpoint {
    pub fn new(hub: Arc<Hub>) -> Self {
        Self { hub, parked: Parked::default() }
    }

    /// Ends the calls that have taken too long.
    pub fn expire(&self, now: Instant) {
        self.hub.expire(now);
        self.parked.lock().retain(|_, pending| !pending.events.is_closed());
    }

    pub async fn respond(&self, request: Request<Incoming>) -> Response {
        let mut id = Value::Null;
        self.route(request, &mut id).await.unwrap_or_else(|Refusal(status, error)| {
            let mut response = reply::json(status, &json!({ "jsonrpc": "2.0", "id": id, "error": error }));
            if status == StatusCode::METHOD_NOT_ALLOWED {
                response.headers_mut().insert(ALLOW, HeaderValue::from_static("POST"));
            }
            response
        })
    }

    /// Sets `id` as soon as it is known.
    async fn route(&self, request: Request<Incoming>, id: &mut Value) -> Result<Response, Refusal> {
        let (head, body) = request.into_parts();
        let (headers, refuse) = (&head.headers, |status, text: &str| Err(Refusal::new(status, INVALID_REQUEST, text)));
        if message::has_foreign_origin(headers) {
            return refuse(StatusCode::FORBIDDEN, "requests from web pages of other machines are not allowed");
        }
        if !matches!(head.uri.path(), "/mcp" | "/mcp/") {
            return refuse(StatusCode::NOT_FOUND, "the endpoint is /mcp");
        }
        match (&head.method, header(headers, SESSION)) {
            (&Method::POST, _) => {}
            (&Method::GET, Some(session)) => {
                return Ok(reply::events(ReceiverStream::new(self.hub.listen_in(session)?)));
            }
            (&Method::DELETE, Some(session)) => {
                drop(self.hub.session(session)?);
                self.hub.end_session(session);
                return Ok(reply::empty(StatusCode::OK));
            }
            _ => return refuse(StatusCode::METHOD_NOT_ALLOWED, "send messages with POST"),
        }
        let accept = headers.get_all("accept");
        let accepts = |kind: &str| accept.iter().any(|value| value.to_str().is_ok_and(|text| text.contains(kind)));
        if !(accepts("*/*") || accepts("application/json") && accepts("text/event-stream")) {
            return refuse(StatusCode::NOT_ACCEPTABLE, "Accept must name application/json and text/event-stream");
        }
        let kind = header(headers, "content-type").and_then(|value| value.split(';').next()).unwrap_or_default();
        if !kind.trim().eq_ignore_ascii_case("application/json") {
            return refuse(StatusCode::UNSUPPORTED_MEDIA_TYPE, "Content-Type must be application/json");
        }
        let body = match timeout(BODY_WITHIN, Limited::new(body, BODY_BYTES_MAX).collect()).await {
            Ok(Ok(body)) => body.to_bytes(),
            Ok(Err(_)) => return refuse(StatusCode::PAYLOAD_TOO_LARGE, "the body must be whole and at most 4 MiB"),
            Err(_) => return refuse(StatusCode::REQUEST_TIMEOUT, "the body did not arrive within a minute"),
        };
        let message: Value =
            serde_json::from_slice(&body).map_err(|_| Refusal::bad(PARSE_ERROR, "the body is not JSON"))?;
        *id = serde_json::from_str(Message::id_in(&body)).unwrap_or_default();
        let checked = Message::read(body)?;
        if !message::has_valid_params(&message) {
            return Err(Refusal::bad(INVALID_PARAMS, "`params._meta` must be an object"));
        }
        if !message::is_modern(headers, &checked) {
            return self.legacy(headers, message).await;
        }
        if checked.kind == Kind::Notification {
            return Ok(reply::empty(StatusCode::ACCEPTED));
        }
        message::check_modern(headers, &checked)?;
        self.modern(message).await
    }

    async fn modern(&self, mut request: Value) -> Result<Response, Refusal> {
        let hello = self.hub.ready().await?;
        let (id, params) = (&request["id"], &request["params"]);
        match request["method"].as_str().unwrap_or_default() {
            "server/discover" => {
                let own = json!({
                    "resultType": "complete",
                    "supportedVersions": Version::ALL.map(Version::name),
                    "ttlMs": LIST_TTL_MS,
                    "cacheScope": "private",
                    "_meta": { meta::SERVER: hello["serverInfo"] },
                });
                Ok(success(id, introduce(own, &hello)))
            }
            "subscriptions/listen" => {
                let (id, filter) = (id.clone(), supported(&params["notifications"], &hello["capabilities"])?);
                Ok(reply::events(ReceiverStream::new(self.hub.listen(filter)?).map(move |mut notification| {
                    notification["params"]["_meta"][meta::SUBSCRIPTION] = id.clone();
                    notification
                })))
            }
            "initialize" | "ping" | "logging/setLevel" | "resources/subscribe" | "resources/unsubscribe" => {
                Err(Refusal::new(StatusCode::NOT_FOUND, METHOD_NOT_FOUND, "this protocol version has no such method"))
            }
            _ if params.get("requestState").is_some() => self.resume(&request).await,
            _ => {
                let meta = &params["_meta"];
                let accepts = Accepts::new(&meta[meta::CAPABILITIES], message::severity(&meta[meta::LOG_LEVEL]));
                // The server is in a legacy session, and may refuse a request that looks modern.
                if let Value::Object(meta) = &mut request["params"]["_meta"] {
                    for key in [meta::VERSION, meta::CAPABILITIES, meta::CLIENT, meta::LOG_LEVEL] {
                        meta.remove(key);
                    }
                }
                self.forward(request, None, accepts).await
            }
        }
    }

    /// Goes on with a call that has waited for the caller's input.
    async fn resume(&self, request: &Value) -> Result<Response, Refusal> {
        let key = request["params"]["requestState"].as_str().unwrap_or_default();
        let input = request["params"]["inputResponses"].get(key);
        let input = input.ok_or_else(|| Refusal::bad(INVALID_PARAMS, "inputResponses lacks the requested input"))?;
        let pending = self.parked.lock().remove(key);
        let pending = pending.ok_or_else(|| Refusal::bad(INVALID_PARAMS, "requestState has expired: call again"))?;
        self.hub.answer(None, message::result(&key.into(), input.clone()));
        Ok(Reply::new(request, &self.parked).send(pending).await)
    }

    async fn legacy(&self, headers: &HeaderMap, message: Value) -> Result<Response, Refusal> {
        let (method, params) = (message["method"].as_str(), &message["params"]);
        if let (Some("initialize"), Some(id)) = (method, message.get("id")) {
            return self.initialize(id, params).await;
        }
        let session = header(headers, SESSION)
            .ok_or_else(|| Refusal::bad(INVALID_REQUEST, "Mcp-Session-Id is missing: send `initialize` first"))?;
        let accepts = self.hub.session(session)?.accepts;
        let (Some(method), Some(id)) = (method, message.get("id")) else {
            match method {
                None => self.hub.answer(Some(session), message),
                Some("notifications/cancelled") => self.hub.cancel_in(session, Some(&params["requestId"])),
                Some(_) => {}
            }
            return Ok(reply::empty(StatusCode::ACCEPTED));
        };
        let uri = params["uri"].as_str().unwrap_or_default();
        match method {
            "ping" => {}
            "logging/setLevel" => {
                let severity = message::severity(&params["level"]);
                let severity = severity.ok_or_else(|| Refusal::bad(INVALID_PARAMS, "there is no such log level"))?;
                self.hub.session(session)?.accepts.severity = Some(severity);
            }
            // The server isn't told, since other callers may have subscribed too.
            "resources/unsubscribe" => _ = self.hub.session(session)?.uris.remove(uri),
            _ => {
                if method == "resources/subscribe" {
                    let uris = &mut self.hub.session(session)?.uris;
                    check_size(uris.iter().map(String::len).sum::<usize>() + uri.len())?;
                    uris.insert(uri.to_owned());
                }
                self.hub.ready().await?;
                return self.forward(message, Some(session), accepts).await;
            }
        }
        Ok(success(id, json!({})))
    }

    async fn initialize(&self, id: &Value, params: &Value) -> Result<Response, Refusal> {
        let hello = self.hub.ready().await?;
        let version = params["protocolVersion"].as_str().and_then(message::legacy_version).unwrap_or(LEGACY).name();
        let own = json!({ "protocolVersion": version, "serverInfo": hello["serverInfo"] });
        let mut response = success(id, introduce(own, &hello));
        let session = self.hub.open_session(Accepts::new(&params["capabilities"], Some(0)));
        response.headers_mut().insert(SESSION, session.parse().expect("a session's id has only hex digits"));
        Ok(response)
    }

    async fn forward(&self, request: Value, session: Option<&str>, accepts: Accepts) -> Result<Response, Refusal> {
        // To the server all callers are one, so each would see the others' tasks.
        let is_of_tasks = request["method"].as_str().is_some_and(|method| method.starts_with("tasks/"));
        if is_of_tasks || request["params"].get("task").is_some() {
            let status = if session.is_some() { StatusCode::OK } else { StatusCode::NOT_FOUND };
            return Err(Refusal::new(status, METHOD_NOT_FOUND, "the bridge does not support tasks"));
        }
        let reply = Reply::new(&request, &self.parked);
        let (number, events) = self.hub.call(request, session, accepts)?;
        Ok(reply.send(Pending { hub: self.hub.clone(), number, events, is_modern: session.is_none() }).await)
    }
}

fn success(id: &Value, result: Value) -> Response {
    reply::json(StatusCode::OK, &message::result(id, result))
}

/// Adds the server's capabilities and instructions to a result.
fn introduce(mut result: Value, hello: &Value) -> Value {
    let mut capabilities = hello["capabilities"].as_object().cloned().unwrap_or_default();
    capabilities.remove("tasks");
    result["capabilities"] = capabilities.into();
    if let Some(instructions) = hello.get("instructions") {
        result["instructions"] = instructions.clone();
    }
    result
}

/// The part of a subscription's filter that the server can serve.
fn supported(asked: &Value, capabilities: &Value) -> Result<Value, Refusal> {
    let mut filter = json!({});
    for (list, flag) in LISTS {
        if asked[flag] == true && capabilities[list]["listChanged"] == true {
            filter[flag] = true.into();
        }
    }
    let uris = &asked["resourceSubscriptions"];
    if uris.is_array() && capabilities["resources"]["subscribe"] == true {
        check_size(uris.to_string().len())?;
        filter["resourceSubscriptions"] = uris.clone();
    }
    Ok(filter)
}

fn check_size(uris_bytes: usize) -> Result<(), Refusal> {
    let text = "the URIs of a caller's subscriptions may have 16 KiB in all";
    if uris_bytes <= URIS_BYTES_MAX { Ok(()) } else { Err(Refusal::bad(INVALID_PARAMS, text)) }
}
