//! Makes a request of a question, and takes it through the [pipeline] without sending it, for `octeliumctl why` and the tests
//! of policies. No plugin runs, nothing is counted, and there is no record.

use std::{
    cell::OnceCell,
    rc::Rc,
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

use bytes::Bytes;
use http::{HeaderName, HeaderValue, Method, Version, header};
use octelium_actors::{
    rehearsal::{Question, Reader, Seen},
    router::{Located, Port, Route},
};
use octelium_api::core::service::spec::Mode;
use octelium_consensus::SealingKey;
use octelium_http::{Body, Headers};
use octelium_policy::{OwnedRequest, Value};
use serde_json::json;

use crate::{
    Proxy,
    decision::{candidates, openapi::Tool},
    entrance::{Means, Rehearsal},
    exchange::{Exchange, Id, Peer},
    grpc,
    identity::authenticate::TokenVerifier,
    inbound::readings,
    mcp,
    observe::trace::Trace,
    pipeline,
    plugins::external_authorization,
    random::Random,
    respond::{Code, Rejection},
};

/// Rehearses on any thread but that of a runtime. It asks no server, so it doesn't know the annotations of tools.
pub struct Offline(Arc<SealingKey>);

impl Offline {
    /// `sealing` opens the keys of tokens and the tables of prices.
    pub fn new(sealing: Arc<SealingKey>) -> Self {
        Self(sealing)
    }
}

impl Reader for Offline {
    fn read(&self, question: &Question) -> Seen {
        let verifier = TokenVerifier::new(self.0.clone());
        let means = Means { verifier: &verifier, generated: &Default::default(), public_url: "" };
        match tokio::runtime::Builder::new_current_thread().enable_time().build() {
            Ok(runtime) => runtime.block_on(rehearse(Rehearsal::new(question, means, None))),
            Err(error) => {
                Seen { refusal: Some(Rejection::new(Code::Overloaded, error.to_string())), ..Seen::default() }
            }
        }
    }

    fn sealing(&self) -> Arc<SealingKey> {
        self.0.clone()
    }

    fn reread(&self, request: &mut OwnedRequest, route: &Route) {
        if let Some(method) = grpc::parse_path(&request.uri).filter(|_| route.mode == Mode::Grpc) {
            request.grpc = request.calling(method).grpc;
        }
        // The record may be older than the Service's authorization server.
        if let (Some(subrequests), Value::Map(headers)) = (&route.subrequests, &request.headers) {
            let shown =
                headers.iter().filter(|(name, _)| !external_authorization::is_hidden(name.as_bytes(), subrequests));
            request.headers = Value::map(shown.map(|(name, value)| (name.clone(), value.clone())));
        }
        let others = readings::others(&request.path, &request.uri.clone().into()).into_iter();
        request.other_readings = others
            .map(|other| OwnedRequest { uri: other.target.as_str().to_owned(), path: other.path, ..request.clone() })
            .collect();
        if let Some(api) = &route.openapi {
            let all = [&*request].into_iter().chain(&request.other_readings);
            let more: Vec<_> = all.flat_map(|reading| candidates::of_recorded(reading, api)).collect();
            request.other_readings.extend(more);
        }
    }
}

/// Rehearses on a worker, which asks MCP servers and providers for their lists as it would for the request.
pub(crate) async fn on_worker(proxy: &Rc<Proxy>, question: &Question) -> Seen {
    rehearse(Rehearsal::new(question, Means::of(proxy), Some(proxy))).await
}

async fn rehearse(rehearsal: Rehearsal<'_>) -> Seen {
    let mut exchange = Box::new(exchange(rehearsal.question));
    let ending = Box::pin(pipeline::rehearse(&rehearsal, &mut exchange)).await;
    rehearsal.finish(&exchange, ending)
}

/// The exchange that a client would begin.
fn exchange(question: &Question) -> Exchange {
    let Question { route, sample, .. } = question;
    let is_of_tool = !question.mcp_service.is_empty();
    let (mut headers, is_grpc) = (Headers::new(), route.mode == Mode::Grpc);
    question.headers.iter().for_each(|(name, value)| headers.append(name, value));
    let mut default =
        |name: HeaderName, value: &str| _ = headers.contains_key(&name) || headers.try_append(&name, value.as_bytes());
    let (path, body) = match () {
        () if !sample.model.is_empty() => chat(route, &sample.model),
        () if !sample.tool.is_empty() => mcp::rehearsal::call(route, sample, &mut default),
        () => ("/".to_owned(), sample.body.clone()),
    };
    default(header::HOST, &question.authority);
    match body.trim_ascii_start().first() {
        _ if is_grpc => default(header::CONTENT_TYPE, "application/grpc"),
        Some(b'{') => default(header::CONTENT_TYPE, "application/json"),
        _ => {}
    }
    if !body.is_empty() && !is_of_tool {
        headers.insert(&header::CONTENT_LENGTH, &HeaderValue::from(body.len()));
    }
    let method =
        question.method.clone().unwrap_or(if is_grpc || !body.is_empty() { Method::POST } else { Method::GET });
    let request = octelium_http::Request {
        host: question.host.clone(),
        version: if is_grpc { Version::HTTP_2 } else { Version::HTTP_11 },
        body: if body.is_empty() { Body::empty() } else { Body::full(Bytes::from(body)) },
        headers,
        ..octelium_http::Request::new(method, if question.target.is_empty() { path } else { question.target.clone() })
    };
    let at = gateway_port(question, &request).filter(|_| !is_of_tool);
    // A tunnel chooses its Service, as a listener of that Service's own does.
    let is_tunnelled = !route.is_public && at.is_none() && !is_of_tool;
    let peer = Rc::new(Peer {
        ip: question.address.as_str().into(),
        is_tls: question.is_https,
        is_https: question.is_https,
        tls_name: OnceCell::new(),
        certificate: OnceCell::new(),
        tunnel: None,
        service_host: is_tunnelled.then(|| question.host.as_str().into()),
        is_redirected: false,
        local_port: at.map(|port| port.local_port),
        port_terms: at.map_or(0, |port| port.terms),
    });
    let started = UNIX_EPOCH + Duration::from_nanos(question.now_unix_nanos.try_into().unwrap_or_default());
    let trace = Trace::of(&request.headers, false, &Random::default());
    let (port, length) = (crate::exchange::port(&request.headers, &request.host), request.body.length());
    let mut exchange =
        Exchange::new(request, (Id(0, 0), started), (peer, port, length), (trace, Default::default()), 0);
    let tool = || Tool { service: question.mcp_service.clone(), operation: question.operation, ..Tool::default() };
    exchange.request.tool = is_of_tool.then(tool).map(Rc::new);
    exchange
}

/// The port at which a route leads the request to its Service, or at which that Service is the Gateway.
fn gateway_port<'q>(question: &'q Question, request: &octelium_http::Request) -> Option<&'q Port> {
    let (Question { routes, route, .. }, is_tls) = (question, question.is_https);
    let octelium_http::Request { host, method, target, headers, .. } = request;
    let port = crate::exchange::port(headers, host).unwrap_or(if is_tls { 443 } else { 80 });
    let located = routes.locate(&Located { host, port, is_tls, method, target, headers });
    let of_route = located.into_iter().find(|(.., service)| Arc::ptr_eq(service, route)).map(|(port, ..)| port);
    let mut ports = routes.ports.iter().map(|own| &**own);
    of_route.or_else(|| ports.find(|own| own.port == port && Arc::ptr_eq(&own.service, route)))
}

/// The path and the body of the shortest chat, in the protocol that the Service speaks.
fn chat(route: &Route, model: &str) -> (String, Vec<u8>) {
    use octelium_llm::Protocol;
    let message = |content| json!([{ "role": "user", "content": content }]);
    let (path, body) = match route.llm.as_ref().and_then(|service| service.protocol).unwrap_or(Protocol::OpenAi) {
        Protocol::OpenAi => {
            ("/v1/chat/completions".to_owned(), json!({ "model": model, "messages": message(json!("Hello")) }))
        }
        Protocol::Anthropic => (
            "/v1/messages".to_owned(),
            json!({ "model": model, "max_tokens": 16, "messages": message(json!("Hello")) }),
        ),
        Protocol::Gemini => (
            format!("/v1beta/models/{model}:generateContent"),
            json!({ "contents": [{ "parts": [{ "text": "Hello" }] }] }),
        ),
        Protocol::Bedrock => {
            (format!("/model/{model}/converse"), json!({ "messages": message(json!([{ "text": "Hello" }])) }))
        }
    };
    (path, body.to_string().into_bytes())
}
