//! A copy of what rules see of a request, to decide about it later or on another thread.

use std::borrow::Cow;

use crate::{Grpc, Map, Request, Value};

/// It has no body: rules that read one fail.
#[derive(Debug, Clone)]
pub struct OwnedRequest {
    ip: String,
    method: String,
    path: String,
    uri: String,
    host: String,
    scheme: String,
    protocol: String,
    headers: Value,
    headers_all: Value,
    query_params: Value,
    query_params_all: Value,
    /// The members of [`Grpc`], in their order.
    grpc: Option<[String; 4]>,
}

impl OwnedRequest {
    /// Copies a request.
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
        }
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
        -1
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
        false
    }

    fn body(&self) -> Option<&[u8]> {
        None
    }

    fn body_map(&self) -> Option<&Value> {
        None
    }

    fn grpc(&self) -> Option<Grpc<'_>> {
        let [service, service_full_name, method, package] = self.grpc.as_ref()?;
        Some(Grpc { service, service_full_name, method, package })
    }
}
