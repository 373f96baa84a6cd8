//! Takes a request that is never sent through the stages of the [pipeline](crate::pipeline) that come before its decision, for
//! `octeliumctl why` and the tests of policies. No plugin runs, nothing is counted, and there is no record.

use std::{
    cell::OnceCell,
    rc::Rc,
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

use bytes::Bytes;
use http::{HeaderName, HeaderValue, Method, Version, header};
use octelium_actors::{
    context_of,
    rehearsal::{Question, Reader, Seen},
    router::{Access, EffectiveConfig, Located, Port, Route},
    sessions::entry::LiveToken,
};
use octelium_api::core::service::spec::Mode;
use octelium_consensus::SealingKey;
use octelium_http::{Body, Headers};
use octelium_policy::{Context, OwnedRequest, Unknown};
use serde_json::json;

use crate::{
    Proxy,
    decision::{
        anonymous, authorize, candidates,
        configure::{self, GeneratedConfigs},
        context::RequestContext,
        destination::Transfer,
        in_flight,
        openapi::{self, Tool},
    },
    exchange::{Caller, Exchange, Id, Peer},
    grpc,
    identity::{authenticate::TokenVerifier, certificate, oauth},
    inbound::{cors, egress, readings, routed},
    llm, mcp,
    observe::trace::Trace,
    protocol::{self, Protocol},
    random::Random,
    respond::{Code, Rejection},
    share,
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
        let means = Means { verifier: &verifier, generated: &Default::default(), proxy: None };
        match tokio::runtime::Builder::new_current_thread().enable_time().build() {
            Ok(runtime) => runtime.block_on(Box::pin(means.rehearse(question))),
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

/// Rehearses on a worker, which asks MCP servers for their lists as it would for the request.
pub(crate) async fn on_worker(proxy: &Rc<Proxy>, question: &Question) -> Seen {
    let Proxy { token_verifier: verifier, generated_configs: generated, .. } = &**proxy;
    Box::pin(Means { verifier, generated, proxy: Some(proxy) }.rehearse(question)).await
}

/// What the stages need of a [`Proxy`].
pub(crate) struct Means<'a> {
    verifier: &'a TokenVerifier,
    pub generated: &'a GeneratedConfigs,
    pub proxy: Option<&'a Rc<Proxy>>,
}

impl Means<'_> {
    async fn rehearse(&self, question: &Question) -> Seen {
        let (mut exchange, mut seen) = (exchange(question), Seen::default());
        seen.unknown.extend(question.address.is_empty().then_some("address"));
        seen.refusal = Box::pin(self.admit(question, &mut exchange, &mut seen)).await.err();
        seen.request = OwnedRequest::whole(&RequestContext::new(&exchange.request, None));
        if let Some(call) = exchange.request.protocol.mcp() {
            mcp::rehearsal::finish(call, &question.sample.annotations, &mut seen);
        }
        if seen.refusal.is_none() && !seen.is_preflight {
            self.configure(question, &exchange, &mut seen);
        }
        if let Some(config) = seen.config.as_ref().filter(|_| exchange.request.headers.contains_key("destination")) {
            exchange.outcome.config = Some(config.clone());
            let Self { verifier, generated, .. } = *self;
            let route = exchange.request.route.as_ref().unwrap_or(&question.route);
            let transfer =
                Transfer { exchange: &exchange, route, config, routes: &question.routes, verifier, generated };
            seen.obstacle = seen.obstacle.take().or_else(|| transfer.check().err());
        }
        seen
    }

    /// The stages in the order of the pipeline.
    async fn admit(&self, question: &Question, exchange: &mut Exchange, seen: &mut Seen) -> Result<(), Rejection> {
        let Question { route, routes, .. } = question;
        if exchange.request.peer.local_port.is_some() {
            let found = routed::find(&mut exchange.request, routes, self.verifier, None, || 0)?;
            if !Arc::ptr_eq(found, route) {
                let cause =
                    "without its dot segments and the gateway's credentials, it goes to another route; ask about that";
                return Err(Rejection::new(Code::PathInvalid, cause));
            }
            // A question has no certificate. What the rules would say with one is still worth telling.
            let peer = exchange.request.peer.clone();
            seen.obstacle = certificate::route::admit(&mut exchange.request, &peer, 0).err();
        }
        protocol::begin(&mut exchange.request, routes);
        exchange.request.canonicalize()?;
        let route = anonymous::enter(&mut exchange.request, route, routes);
        seen.anonymous_variant = route.open_paths.is_some().then(|| route.clone());
        route.check_route()?;
        egress::choose(&mut exchange.request, route);
        exchange.request.cors = cors::request_of(exchange, route, routes);
        seen.is_preflight = cors::preflight(exchange, route).transpose()?.is_some();
        if seen.is_preflight {
            return Ok(());
        }
        protocol::check(self.verifier, &mut exchange.request, route, routes)?;
        authorize::hide_credentials(&mut exchange.request, self.verifier, routes);
        exchange.caller = if route.open_paths.is_some() { None } else { identify(question)? };
        exchange.request.user = exchange.session().map(|session| share::key(&session.user.reference.uid));
        route.check_egress(exchange.request.egress.as_deref())?;
        let reads = in_flight::reads(exchange.session(), route);
        match exchange.request.protocol.clone() {
            Protocol::Mcp(call) => mcp::rehearsal::read(call, self, exchange, question, seen).await,
            Protocol::Http | Protocol::Grpc(_) | Protocol::Llm(_) | Protocol::A2a(_) => {
                protocol::read_body(None, exchange, route, reads).await?;
                if let Some(api) = route.openapi.as_ref().filter(|api| !api.is_shadow) {
                    seen.obstacle = openapi::enforce(exchange, route, api).await.err();
                }
                Ok(())
            }
        }
    }

    fn configure(&self, question: &Question, exchange: &Exchange, seen: &mut Seen) {
        let route = exchange.request.route.as_ref().unwrap_or(&question.route);
        let unknown = Unknown::new(seen.unknown.clone());
        let request = RequestContext::new(&exchange.request, None);
        let context = context_of(route, exchange.session().map(AsRef::as_ref), Some(&request), question.now_unix_nanos);
        let claims = question.claims.as_ref().map_or(context.claims, |claims| Some(claims));
        let chosen = configure::choose(route, &Context { unknown: Some(&unknown), claims, ..context }, self.generated);
        if !unknown.take_met().is_empty() {
            return;
        }
        let missing = || Rejection::new(Code::UpstreamMissing, "no configuration applies");
        match protocol::chosen(&exchange.request).unwrap_or(chosen).and_then(|config| config.ok_or_else(missing)) {
            Ok(config) => {
                seen.obstacle = seen.obstacle.take().or_else(|| unknown_model(exchange, &config));
                seen.config = Some(config);
            }
            Err(rejection) => seen.obstacle = Some(rejection),
        }
    }
}

fn unknown_model(exchange: &Exchange, config: &EffectiveConfig) -> Option<Rejection> {
    let call = exchange.request.protocol.llm()?;
    let prompt = call.prompt.get().filter(|_| call.route.as_ref().is_some_and(|route| route.endpoint.names_model()))?;
    llm::amend::obstacle(exchange, config.models.as_ref()?, &prompt.model)
}

/// The caller, as if it had shown a valid token of its Session.
fn identify(
    Question { route, session, is_assumed, now_unix_nanos, mcp_service, .. }: &Question,
) -> Result<Option<Caller>, Rejection> {
    if route.access != Access::Session {
        return Ok(None);
    }
    let (unauthenticated, now_unix) =
        (|cause| Rejection::new(Code::Unauthenticated, cause), now_unix_nanos / 1_000_000_000);
    let session = session.clone().ok_or_else(|| unauthenticated("no credential"))?;
    if !is_assumed {
        if mcp_service.is_empty() {
            oauth::check_audience(Some(route), &session).map_err(unauthenticated)?;
        }
        route.check_session(&session, now_unix)?;
    }
    Ok(Some(Caller { session, token: LiveToken { id: 0, until_unix: 0 } }))
}

/// The exchange that a client would begin.
fn exchange(question: &Question) -> Exchange {
    let Question { route, sample, .. } = question;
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
    if !body.is_empty() {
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
    let at = gateway_port(question, &request);
    let peer = Rc::new(Peer {
        ip: question.address.as_str().into(),
        is_tls: question.is_https,
        is_https: question.is_https,
        tls_name: OnceCell::new(),
        certificate: OnceCell::new(),
        tunnel: None,
        service_host: None,
        is_redirected: false,
        local_port: at.map(|port| port.local_port),
        port_terms: at.map_or(0, |port| port.terms),
    });
    let started = UNIX_EPOCH + Duration::from_nanos(question.now_unix_nanos.try_into().unwrap_or_default());
    let trace = Trace::of(&request.headers, false, &Random::default());
    let (port, length) = (crate::exchange::port(&request.headers, &request.host), request.body.length());
    let mut exchange =
        Exchange::new(request, (Id(0, 0), started), (peer, port, length), (trace, Default::default()), 0);
    exchange.request.route = Some(route.clone());
    let tool = || Rc::new(Tool { service: question.mcp_service.clone(), ..Tool::default() });
    exchange.request.tool = (!question.mcp_service.is_empty()).then(tool);
    crate::identity::query_key::take(&mut exchange.request, &|_| false);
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
