//! Keeps the headers and bodies that `http.visibility` asks for, until the record is written.

use std::{cell::RefCell, rc::Rc, sync::Arc};

use base64::{Engine, engine::general_purpose::STANDARD};
use http::HeaderName;
use octelium_actors::router::{
    EffectiveConfig, UpstreamAuth,
    visibility::{Shown, Visibility},
};
use octelium_api::text::prefix;
use octelium_http::{
    Body, Headers, Response, memory, normalized_name,
    occupancy::{Occupancy, WhenFull},
};
use octelium_telemetry::truncate;
use serde_json::{Map, Value};

use super::members::Members;
use crate::{
    exchange::Exchange,
    share::{Holding, Owner, Pool},
    tap::tap,
};

/// A larger request body is left out, and a larger response body is cut.
pub(crate) const BODY_BYTES_MAX: usize = 32 << 10;
/// Once the headers of a message have this many bytes, further values are cut to [`SHORT_BYTES_MAX`]. None is left out,
/// so that a caller can't hide one header behind others.
const HEADERS_BYTES: usize = 4 << 10;
/// Also the longest name of a header.
const SHORT_BYTES_MAX: usize = 128;
/// A deeper `bodyMap` is left out. Each level is three messages in OTLP, and many parsers stop at 100.
const DEPTH_MAX: usize = 20;

/// All kept bodies of the process together. They have a budget of their own, so that no request fails for their sake.
static KEPT_BYTES: Pool = Pool::new();

/// What is kept of one exchange.
pub struct Capture {
    visibility: Arc<Visibility>,
    owner: Owner,
    /// The header in which the upstream gets its credential.
    credential: Option<HeaderName>,
    /// Whether the request's body is kept only as guards let it go on.
    is_guarded: bool,
    request: Message,
    response: Message,
}

#[derive(Default)]
struct Message {
    headers: Map<String, Value>,
    body: Option<Rc<RefCell<Prefix>>>,
}

/// The beginning of a body.
struct Prefix {
    bytes: Vec<u8>,
    owner: Owner,
    holding: Holding,
    is_cut: bool,
    has_ended: bool,
}

/// Begins the capture that `config` asks for, before plugins change the request.
#[inline]
pub fn request(exchange: &mut Exchange, config: &EffectiveConfig) {
    if let Some(visibility) = &config.visibility {
        exchange.outcome.capture = Some(Box::new(Capture::new(exchange, config, visibility)));
    }
}

/// Keeps the body of a request as guards have left it. Until then, nothing of it is kept.
pub(crate) fn guarded_request(exchange: &mut Exchange, body: &[u8]) {
    let Some(capture) = exchange.outcome.capture.as_mut().filter(|capture| capture.is_guarded) else { return };
    if capture.visibility.request.body || capture.visibility.request.body_map {
        let mut prefix = Prefix::new(capture.owner);
        prefix.add(body, true);
        capture.request.body = Some(Rc::new(RefCell::new(prefix)));
    }
}

/// Captures the response as plugins have left it, before it is compressed.
pub fn response(exchange: &mut Exchange, response: &mut Response) {
    // The request may have ended before a configuration was chosen. If there are several, none applies: the one that
    // wasn't reached may hide what the default one shows.
    if exchange.outcome.capture.is_none()
        && let Some(route) = &exchange.request.route
        && let Some(config) = exchange.request.known_config(route).filter(|config| config.visibility.is_some()).cloned()
    {
        request(exchange, &config);
    }
    if let Some(capture) = &mut exchange.outcome.capture {
        capture.response = capture.message(&capture.visibility.response, &response.headers, &mut response.body);
    }
}

impl Capture {
    fn new(Exchange { request, .. }: &mut Exchange, config: &EffectiveConfig, visibility: &Arc<Visibility>) -> Self {
        let credential = match config.auth.as_deref() {
            Some(UpstreamAuth::Custom { header, .. }) => Some(header.clone()),
            _ => None,
        };
        let is_guarded = request.protocol.guards_request(config);
        let mut capture = Self {
            is_guarded,
            visibility: visibility.clone(),
            owner: request.owner(),
            credential,
            request: Message::default(),
            response: Message::default(),
        };
        // A refused request has lost its body by now, but not what rules have read of it.
        let mut buffered = if is_guarded { Some(Body::empty()) } else { request.buffered.clone().map(Body::full) };
        let body = buffered.as_mut().unwrap_or(&mut request.body);
        capture.request = capture.message(&visibility.request, &request.headers, body);
        // These repeat arguments.
        capture.request.headers.retain(|name, _| !is_guarded || !name.to_ascii_lowercase().starts_with("mcp-param-"));
        capture
    }

    fn message(&self, shown: &Shown, headers: &Headers, body: &mut Body) -> Message {
        let is_credential = |name| {
            self.credential.as_ref().is_some_and(|ours| normalized_name(ours.as_ref()).eq(normalized_name(name)))
        };
        let (mut message, mut bytes) = (Message::default(), 0);
        for (name, value) in headers.iter().filter(|(name, _)| !is_credential(*name)) {
            if let Some(name) = shown.header(name) {
                message.headers.entry(prefix(&name, SHORT_BYTES_MAX)).or_insert_with(|| {
                    let value = String::from_utf8_lossy(value);
                    let value = if bytes < HEADERS_BYTES { truncate(&value) } else { prefix(&value, SHORT_BYTES_MAX) };
                    bytes += value.len();
                    value.into()
                });
            }
        }
        if (shown.body || shown.body_map) && !body.is_end() {
            let prefix = Rc::new(RefCell::new(Prefix::new(self.owner)));
            message.body = Some(prefix.clone());
            tap(body, move |piece, is_last| prefix.borrow_mut().add(piece, is_last));
        }
        message
    }

    /// Writes the members of the record's `request`.
    pub(super) fn write_request(&self, out: &mut impl Members) {
        self.request.write(out, &self.visibility.request, false);
    }

    /// Writes the members of the record's `response`.
    pub(super) fn write_response(&self, out: &mut impl Members) {
        self.response.write(out, &self.visibility.response, true);
    }
}

impl Prefix {
    fn new(owner: Owner) -> Self {
        Self { bytes: Vec::new(), owner, holding: Holding::default(), is_cut: false, has_ended: false }
    }

    fn add(&mut self, piece: &[u8], is_last: bool) {
        let wanted = piece.len().min(BODY_BYTES_MAX - self.bytes.len());
        let fits =
            !self.is_cut && KEPT_BYTES.grow(&mut self.holding, self.owner, wanted, memory::RECORDED_BODIES.bytes());
        let taken = if fits { wanted } else { 0 };
        self.bytes.extend_from_slice(&piece[..taken]);
        self.is_cut |= taken < piece.len();
        self.has_ended = is_last;
    }
}

impl Drop for Prefix {
    fn drop(&mut self) {
        KEPT_BYTES.shrink(&mut self.holding, self.owner, 0);
    }
}

impl Message {
    fn write(&self, out: &mut impl Members, shown: &Shown, shows_part: bool) {
        if !self.headers.is_empty() {
            out.json("headers", &Value::Object(self.headers.clone()));
        }
        let Some(body) = self.body.as_ref().map(|body| body.borrow()) else { return };
        let is_whole = body.has_ended && !body.is_cut;
        if shown.body && !body.bytes.is_empty() && (is_whole || shows_part) {
            out.plain("body", STANDARD.encode(&body.bytes).as_bytes());
        }
        if shown.body_map
            && is_whole
            && let Ok(map @ Value::Object(_)) = serde_json::from_slice(&octelium_api::json::well_formed(&body.bytes))
            && depth(&map) <= DEPTH_MAX
        {
            out.json("bodyMap", &map);
        }
    }
}

fn depth(value: &Value) -> usize {
    match value {
        Value::Array(items) => 1 + items.iter().map(depth).max().unwrap_or(0),
        Value::Object(members) => 1 + members.values().map(depth).max().unwrap_or(0),
        _ => 0,
    }
}

pub(crate) fn occupancy() -> Occupancy {
    Occupancy::new(
        "recorded_body_bytes",
        WhenFull::Drop,
        KEPT_BYTES.used(),
        octelium_http::memory::RECORDED_BODIES.bytes(),
    )
}
