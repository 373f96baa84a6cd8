//! The request as policies see it: each part is made when the first rule asks for it.

use std::{
    borrow::Cow,
    cell::{Cell, OnceCell},
    collections::BTreeMap,
    sync::Arc,
};

use octelium_http::normalized_name;
use octelium_openapi::Candidate;
use octelium_policy::{A2aField, EvalError, Grpc, LlmField, Map, McpField, OpenApiField, Request, Value};

use super::{candidates, openapi};
use crate::{
    exchange::{self, Target},
    grpc,
    inbound::readings::Reading,
    observe::trace::REQUEST_ID,
    upstream::{header_rules, scrub},
};

/// Bytes that are searched for single headers and parameters before maps are built, which answer at once. A rule may
/// ask for a header a hundred thousand times, and each time counts as one step only.
const SEARCHED_BYTES_MAX: usize = 4096;

/// A request as policies see it.
pub struct RequestContext<'a> {
    pub(crate) request: &'a exchange::Request,
    protocol: &'static str,
    grpc: Option<Grpc<'a>>,
    /// Whether this is a call of the control API, whose body the exchange doesn't hold.
    is_control_call: bool,
    headers: OnceCell<Value>,
    headers_all: OnceCell<Value>,
    params: OnceCell<Value>,
    params_all: OnceCell<Value>,
    parameters: OnceCell<Result<Value, EvalError>>,
    /// See [`SEARCHED_BYTES_MAX`].
    searched: Cell<usize>,
    /// Path and query, if this is another reading of those that were sent.
    reading: Option<Reading>,
    /// The operation of that reading, if it isn't the request's.
    candidate: Option<Box<Candidate>>,
    others: OnceCell<Vec<Self>>,
    /// The body as a JSON object, if the request doesn't hold it any more.
    reparsed: Option<&'a Value>,
    is_body_unread: bool,
    shows_id: bool,
}

impl<'a> RequestContext<'a> {
    /// A context of which nothing is built yet. `control_method` is for calls of the control API: the method of a call
    /// to a Service of mode GRPC is found here.
    pub fn new(request: &'a exchange::Request, control_method: Option<Grpc<'a>>) -> Self {
        let protocol = match request.version {
            http::Version::HTTP_10 => "HTTP/1.0",
            http::Version::HTTP_2 => "HTTP/2.0",
            _ => "HTTP/1.1",
        };
        let (headers, headers_all) = (OnceCell::new(), OnceCell::new());
        let (params, params_all) = (OnceCell::new(), OnceCell::new());
        let (searched, others) = (Cell::new(0), OnceCell::new());
        Self {
            request,
            protocol,
            grpc: control_method.or_else(|| grpc::method(request)),
            is_control_call: control_method.is_some(),
            headers,
            headers_all,
            params,
            params_all,
            parameters: OnceCell::new(),
            searched,
            reading: None,
            candidate: None,
            others,
            reparsed: None,
            is_body_unread: false,
            shows_id: false,
        }
    }

    /// Adds the body as a JSON object that was parsed again.
    pub fn with_body_map(self, reparsed: Option<&'a Value>) -> Self {
        Self { reparsed, ..self }
    }

    /// Makes rules fail that read the body, for one that couldn't be parsed again.
    pub fn with_unread_body(self) -> Self {
        Self { is_body_unread: true, ..self }
    }

    /// Shows `X-Request-Id`, for a request in which the gateway's own has replaced the caller's.
    pub fn showing_id(self, shows_id: bool) -> Self {
        Self { shows_id, ..self }
    }

    fn target(&self) -> &Target {
        self.reading.as_ref().map_or(&self.request.target, |reading| &reading.target)
    }

    fn others(&self) -> &[Self] {
        let has_document = self.request.route.as_ref().is_some_and(|route| route.openapi.is_some());
        if !(self.request.has_readings || has_document) || self.reading.is_some() {
            return &[];
        }
        self.others.get_or_init(|| {
            candidates::readings(self.request)
                .into_iter()
                .map(|(reading, candidate)| Self {
                    candidate: candidate.map(Box::new),
                    reading: Some(reading),
                    reparsed: self.reparsed,
                    is_body_unread: self.is_body_unread,
                    ..Self::new(self.request, self.grpc.filter(|_| self.is_control_call))
                })
                .collect()
        })
    }

    /// Counts bytes that are searched. Returns whether a map should answer instead.
    fn searches_much(&self, bytes: usize) -> bool {
        let searched = self.searched.get().saturating_add(bytes);
        self.searched.set(searched);
        searched > SEARCHED_BYTES_MAX
    }

    /// Whether rules see headers of this name. They don't see those by which a caller claims to be the gateway or a
    /// proxy.
    fn shows(&self, name: &[u8]) -> bool {
        let keeps_forwarded =
            || self.request.route.as_ref().is_some_and(|route| header_rules::may_keep_forwarded(route));
        !scrub::is_claim(name, keeps_forwarded) || self.shows_id && name == REQUEST_ID.as_str().as_bytes()
    }

    /// Names and values. `X_User` is also listed as `x-user`, after headers that came under that name: many upstreams
    /// treat both as one header, so a rule about one must see the other.
    fn header_lines(&self) -> impl Iterator<Item = (Cow<'a, str>, Cow<'a, str>)> {
        let headers = &self.request.headers;
        let shown = headers.iter().filter(|(name, _)| self.shows(name));
        let lines = shown.map(|(name, value)| (text(name), text(value)));
        let respelled = headers.has_nonstandard_names().then(|| {
            let respelled = lines
                .clone()
                .map(|(name, value)| (name.clone(), normalized_name(name.as_bytes()).map(char::from).collect(), value));
            respelled
                .filter(|(name, normalized, _)| name != normalized)
                .map(|(_, normalized, value)| (normalized, value))
        });
        lines.chain(respelled.into_iter().flatten())
    }

    fn params(&self) -> impl Iterator<Item = (Cow<'_, str>, Cow<'_, str>)> {
        url::form_urlencoded::parse(self.target().query().unwrap_or_default().as_bytes())
    }
}

/// Values that aren't UTF-8 are shown with replacement characters, as they can't equal any text of a rule.
fn text(value: &[u8]) -> Cow<'_, str> {
    String::from_utf8_lossy(value)
}

fn first<'v>(map: &'v Value, name: &str) -> Option<Cow<'v, str>> {
    match map {
        Value::Map(map) => match map.get(name)? {
            Value::String(text) => Some(Cow::Borrowed(text)),
            _ => None,
        },
        _ => None,
    }
}

fn string(text: &str) -> Value {
    Value::String(Arc::from(text))
}

fn firsts<'t>(pairs: impl Iterator<Item = (Cow<'t, str>, Cow<'t, str>)>) -> Value {
    let mut map = BTreeMap::new();
    for (name, value) in pairs {
        map.entry(name.into_owned()).or_insert_with(|| string(&value));
    }
    Value::Map(Arc::new(map.into_iter().collect::<Map>()))
}

fn lists<'t>(pairs: impl Iterator<Item = (Cow<'t, str>, Cow<'t, str>)>) -> Value {
    let mut map: BTreeMap<String, Vec<Value>> = BTreeMap::new();
    for (name, value) in pairs {
        map.entry(name.into_owned()).or_default().push(string(&value));
    }
    Value::Map(Arc::new(map.into_iter().map(|(name, values)| (name, Value::list(values))).collect::<Map>()))
}

impl Request for RequestContext<'_> {
    fn ip(&self) -> &str {
        &self.request.peer.ip
    }

    fn method(&self) -> &str {
        self.request.method.as_str()
    }

    fn path(&self) -> &str {
        self.reading.as_ref().map_or_else(|| self.request.path(), |reading| &reading.path)
    }

    fn uri(&self) -> &str {
        self.target().as_str()
    }

    fn host(&self) -> &str {
        self.request.seen_host()
    }

    fn scheme(&self) -> &str {
        if self.request.peer.is_tls { "https" } else { "http" }
    }

    fn protocol(&self) -> &str {
        self.protocol
    }

    fn size(&self) -> i64 {
        match &self.request.buffered {
            Some(body) => i64::try_from(body.len()).unwrap_or(i64::MAX),
            None if self.is_control_call => -1,
            None => self.request.declared_bytes.map_or(-1, |length| i64::try_from(length).unwrap_or(i64::MAX)),
        }
    }

    fn header(&self, name: &str) -> Option<Cow<'_, str>> {
        let headers = &self.request.headers;
        if headers.has_nonstandard_names() || self.searches_much(headers.len()) {
            return first(self.headers(), name);
        }
        let value = headers.get(name).filter(|_| self.shows(name.as_bytes()))?;
        self.searches_much(value.len());
        Some(text(value))
    }

    fn headers(&self) -> &Value {
        self.headers.get_or_init(|| firsts(self.header_lines()))
    }

    fn headers_all(&self) -> &Value {
        self.headers_all.get_or_init(|| lists(self.header_lines()))
    }

    fn query_param(&self, name: &str) -> Option<Cow<'_, str>> {
        if self.searches_much(self.target().query().map_or(0, str::len)) {
            return first(self.query_params(), name);
        }
        self.params().find(|(found, _)| found == name).map(|(_, value)| value)
    }

    fn query_params(&self) -> &Value {
        self.params.get_or_init(|| firsts(self.params()))
    }

    fn query_params_all(&self) -> &Value {
        self.params_all.get_or_init(|| lists(self.params()))
    }

    fn shows_body(&self) -> bool {
        let is_empty = self.request.declared_bytes == Some(0) && !self.is_control_call;
        (self.request.buffered.is_some() || is_empty) && !self.is_body_unread
    }

    fn body(&self) -> Option<&[u8]> {
        self.request.buffered.as_deref()
    }

    fn body_map(&self) -> Option<&Value> {
        self.reparsed.or(self.request.body_map.as_ref())
    }

    fn grpc(&self) -> Option<Grpc<'_>> {
        self.grpc
    }

    fn llm(&self, field: LlmField) -> Result<Value, EvalError> {
        self.request.protocol.llm_member(self.request, field)
    }

    fn mcp(&self, field: McpField) -> Result<Value, EvalError> {
        self.request.protocol.mcp_member(self.request, field)
    }

    fn a2a(&self, field: A2aField) -> Result<Value, EvalError> {
        self.request.protocol.a2a_member(field)
    }

    fn openapi(&self, field: OpenApiField) -> Result<Value, EvalError> {
        let member = || match &self.candidate {
            Some(candidate) => candidates::member(self.request, self.target(), candidate, field),
            None => openapi::member(self.request, self.target(), field),
        };
        if field == OpenApiField::Parameters { self.parameters.get_or_init(member).clone() } else { member() }
    }

    fn other_reading(&self, number: usize) -> Option<&dyn Request> {
        self.others().get(number).map(|other| other as &dyn Request)
    }
}
