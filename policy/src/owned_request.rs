//! A copy of what rules see of a request, to decide about it later or on another thread.

use std::{borrow::Cow, sync::Arc};

use crate::{A2aField, EvalError, Grpc, LlmField, Map, McpField, OpenApiField, Request, Value};

/// The fields are what the methods of [`Request`] return.
#[derive(Debug, Clone)]
#[allow(missing_docs, reason = "the trait describes them")]
pub struct OwnedRequest {
    pub ip: String,
    pub method: String,
    pub path: String,
    pub uri: String,
    pub host: String,
    pub scheme: String,
    pub protocol: String,
    pub headers: Value,
    pub headers_all: Value,
    pub query_params: Value,
    pub query_params_all: Value,
    pub size: i64,
    pub shows_body: bool,
    pub body: Option<Arc<[u8]>>,
    pub body_map: Option<Value>,
    /// The members of [`Grpc`], in their order.
    pub grpc: Option<[String; 4]>,
    /// Members that aren't listed are missing.
    pub llm: Vec<(LlmField, Result<Value, EvalError>)>,
    pub mcp: Vec<(McpField, Result<Value, EvalError>)>,
    pub a2a: Vec<(A2aField, Result<Value, EvalError>)>,
    pub openapi: Vec<(OpenApiField, Result<Value, EvalError>)>,
    pub other_readings: Vec<Self>,
}

impl Default for OwnedRequest {
    fn default() -> Self {
        let (ip, method, path, uri, host, scheme, protocol) = Default::default();
        let (body, body_map, grpc, llm, mcp, openapi, other_readings) = Default::default();
        let [headers, headers_all, query_params, query_params_all] = [(); 4].map(|()| Value::Map(Arc::default()));
        Self {
            ip,
            method,
            path,
            uri,
            host,
            scheme,
            protocol,
            headers,
            headers_all,
            query_params,
            query_params_all,
            size: -1,
            shows_body: false,
            body,
            body_map,
            grpc,
            llm,
            mcp,
            a2a: Vec::new(),
            openapi,
            other_readings,
        }
    }
}

impl OwnedRequest {
    /// Copies the head of a request. Rules that read its body fail.
    pub fn of(request: &dyn Request) -> Self {
        Self {
            ip: request.ip().to_owned(),
            method: request.method().to_owned(),
            path: request.path().to_owned(),
            uri: request.uri().to_owned(),
            host: request.host().to_owned(),
            scheme: request.scheme().to_owned(),
            protocol: request.protocol().to_owned(),
            headers: request.headers().clone(),
            headers_all: request.headers_all().clone(),
            query_params: request.query_params().clone(),
            query_params_all: request.query_params_all().clone(),
            grpc: request.grpc().map(names),
            ..Self::default()
        }
    }

    /// Copies all that rules can see of a request.
    pub fn whole(request: &dyn Request) -> Self {
        let first = Self {
            size: request.size(),
            shows_body: request.shows_body(),
            body: request.body().map(Arc::from),
            body_map: request.body_map().cloned(),
            llm: LlmField::ALL.iter().map(|(_, field)| (*field, request.llm(*field))).collect(),
            mcp: McpField::ALL.iter().map(|(_, field)| (*field, request.mcp(*field))).collect(),
            a2a: A2aField::ALL.iter().map(|(_, field)| (*field, request.a2a(*field))).collect(),
            openapi: operation_of(request),
            ..Self::of(request)
        };
        let others = (0..).map_while(|number| request.other_reading(number)).map(|other| {
            let Self { path, uri, query_params, query_params_all, .. } = Self::of(other);
            Self { path, uri, query_params, query_params_all, openapi: operation_of(other), ..first.clone() }
        });
        Self { other_readings: others.collect(), ..first }
    }

    /// The same client's call of a gRPC method.
    #[must_use]
    pub fn calling(&self, method: Grpc<'_>) -> Self {
        let (path, none) =
            (format!("/{}/{}", method.service_full_name, method.method), Value::Map(Map::default().into()));
        Self {
            method: "POST".to_owned(),
            uri: path.clone(),
            path,
            query_params: none.clone(),
            query_params_all: none,
            grpc: Some(names(method)),
            ..self.clone()
        }
    }
}

fn operation_of(request: &dyn Request) -> Vec<(OpenApiField, Result<Value, EvalError>)> {
    OpenApiField::ALL.iter().map(|(_, field)| (*field, request.openapi(*field))).collect()
}

fn member<F: PartialEq>(members: &[(F, Result<Value, EvalError>)], field: F) -> Result<Value, EvalError> {
    members.iter().find(|(one, _)| *one == field).map_or(Err(EvalError::Missing), |(_, value)| value.clone())
}

fn names(Grpc { service, service_full_name, method, package }: Grpc<'_>) -> [String; 4] {
    [service, service_full_name, method, package].map(str::to_owned)
}

fn text<'a>(map: &'a Value, name: &str) -> Option<Cow<'a, str>> {
    let Value::Map(map) = map else { return None };
    match map.get(name)? {
        Value::String(text) => Some(Cow::Borrowed(text)),
        _ => None,
    }
}

impl Request for OwnedRequest {
    fn ip(&self) -> &str {
        &self.ip
    }

    fn method(&self) -> &str {
        &self.method
    }

    fn path(&self) -> &str {
        &self.path
    }

    fn uri(&self) -> &str {
        &self.uri
    }

    fn host(&self) -> &str {
        &self.host
    }

    fn scheme(&self) -> &str {
        &self.scheme
    }

    fn protocol(&self) -> &str {
        &self.protocol
    }

    fn size(&self) -> i64 {
        self.size
    }

    fn header(&self, name: &str) -> Option<Cow<'_, str>> {
        text(&self.headers, name)
    }

    fn query_param(&self, name: &str) -> Option<Cow<'_, str>> {
        text(&self.query_params, name)
    }

    fn headers(&self) -> &Value {
        &self.headers
    }

    fn headers_all(&self) -> &Value {
        &self.headers_all
    }

    fn query_params(&self) -> &Value {
        &self.query_params
    }

    fn query_params_all(&self) -> &Value {
        &self.query_params_all
    }

    fn shows_body(&self) -> bool {
        self.shows_body
    }

    fn body(&self) -> Option<&[u8]> {
        self.body.as_deref()
    }

    fn body_map(&self) -> Option<&Value> {
        self.body_map.as_ref()
    }

    fn grpc(&self) -> Option<Grpc<'_>> {
        let [service, service_full_name, method, package] = self.grpc.as_ref()?;
        Some(Grpc { service, service_full_name, method, package })
    }

    fn llm(&self, field: LlmField) -> Result<Value, EvalError> {
        member(&self.llm, field)
    }

    fn mcp(&self, field: McpField) -> Result<Value, EvalError> {
        member(&self.mcp, field)
    }

    fn a2a(&self, field: A2aField) -> Result<Value, EvalError> {
        member(&self.a2a, field)
    }

    fn openapi(&self, field: OpenApiField) -> Result<Value, EvalError> {
        member(&self.openapi, field)
    }

    fn other_reading(&self, number: usize) -> Option<&dyn Request> {
        self.other_readings.get(number).map(|other| other as &dyn Request)
    }
}
