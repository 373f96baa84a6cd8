//! Serves the operations of a Service with an OpenAPI document as tools. A call becomes a request of the same caller, which passes
//! that Service's whole pipeline.

mod result;

use std::{cell::OnceCell, rc::Rc, sync::Arc};

use http::{HeaderName, header};
use octelium_actors::{
    access::Operations,
    router::{
        Route, Routes,
        mcp::{Server, hash},
    },
};
use octelium_http::{Body, Detail, Headers};
use octelium_mcp::{Item, Json, Listing, Message, Method};
use octelium_openapi::{Document, Outgoing};
use octelium_plugins::json_schema;
use tokio::time::Instant;

use super::{
    Client, Done, approval, connect,
    lists::{Entry, List},
    memory::{Key, Made, Topic},
    target::{self, Target},
};
use crate::{
    Now,
    decision::openapi::Tool,
    exchange::{Exchange, Peer, RefusedRequest},
    inbound::body,
    observe::{telemetry::timeline::Timeline, trace::Trace},
    pipeline,
    respond::{Code, Rejection},
};

/// The caller's headers that a tool's request has too: `User-Agent`, and those that follow a request's way.
pub(super) const KEPT_HEADERS: [&str; 3] = ["user-agent", "cdn-loop", "tracestate"];

/// The Service of such a server, and its document.
fn service<'r>(routes: &'r Routes, server: &Server) -> Result<(&'r Arc<Route>, &'r Arc<Document>), Rejection> {
    let missing = |what| Rejection::new(Code::UpstreamMissing, format!("Service `{}` {what}", server.name));
    let route = server.service.as_ref().and_then(|name| routes.service(name)).ok_or_else(|| missing("is gone"))?;
    route.check_served()?;
    Ok((route, &route.openapi.as_ref().ok_or_else(|| missing("has no `http.openapi`"))?.document))
}

fn item(server: &Server, tool: &octelium_openapi::Tool) -> Option<Item> {
    server.serves(&tool.name).then(|| server.tool(&tool.definition))?
}

/// The list, which is the same for all callers.
pub(super) async fn list(client: &Client, server: &Arc<Server>, listing: Listing) -> Result<Arc<List>, Rejection> {
    if listing != Listing::Tools {
        return List::of(std::iter::empty()).0;
    }
    let (route, document) = service(&client.routes, server)?;
    let has_pins = client.pins().is_some();
    let holder = hash(&[route.uid.as_bytes(), &route.revision.to_be_bytes(), &[u8::from(has_pins)]]);
    let make = async || {
        let (server, document) = (server.clone(), document.clone());
        let bytes = document.operations().len() << 10;
        let read = move || {
            List::of(document.tools().all.iter().filter_map(|tool| {
                let item = item(&server, tool)?;
                let former = has_pins.then(|| document.former_definition(tool)).flatten();
                Some(Entry::with_former(item, former.and_then(|former| server.tool(&former))))
            }))
        };
        let made = body::offload_work(client.request.owner(), bytes, read).await;
        made.unwrap_or_else(|failure| Made(Err(failure), std::time::Duration::ZERO, 0))
    };
    let key = Key { server: server.id, holder, topic: Topic::List(listing, 0) };
    client.proxy.mcp.lists.get_or_make(key, client.asker(), |_| true, make).await
}

/// Adds what the list would say to a target that was found by its prefix alone.
pub(super) fn complete(target: Target, message: &Message, routes: &Routes) -> Target {
    let Some(server) = target.server.as_ref().filter(|server| server.service.is_some()) else { return target };
    let name = message.name();
    // The end of a long name is replaced by a hash.
    let start = target.name.rsplit_once('_').map_or(&*target.name, |(start, _)| start);
    let found = service(routes, server).and_then(|(_, document)| {
        let mut items = document
            .tools()
            .all
            .iter()
            .filter(|tool| tool.name.starts_with(start))
            .filter_map(|tool| item(server, tool));
        items
            .find(|item| *item.name == *name)
            .ok_or_else(|| target::unlisted(message.method == Method::CallTool, &name))
    });
    match found {
        Ok(item) => Target { name: item.own_name.clone(), entry: Some(Entry::new(item)), is_unread: false, ..target },
        Err(obstacle) => Target { obstacle: Some(obstacle), is_unread: false, ..target },
    }
}

/// Tells which tools the Policies of their API could let the caller use.
pub(super) struct Callable<'a>(&'a Document, Operations<'a>);

impl<'a> Callable<'a> {
    /// `None` unless the server is an API.
    pub fn of(client: &'a Client, server: &Server) -> Option<Self> {
        server.service.as_ref()?;
        let (route, document) = service(&client.routes, server).ok()?;
        let (session, now) = (client.session().map(AsRef::as_ref), Now::at(client.request.started).unix_nanos);
        Some(Self(document, Operations::new(route, session, &client.route.reference.name, now)))
    }

    pub fn has(&self, tool: &str) -> bool {
        self.0.tools().named(tool).is_some_and(|tool| self.1.could_allow(&self.0.operations()[tool.operation]))
    }
}

/// The request that the call of a tool stands for.
pub(super) struct Request {
    pub route: Arc<Route>,
    pub host: String,
    /// With the base path.
    pub outgoing: Outgoing,
    pub operation: usize,
}

impl Request {
    /// # Errors
    /// If there is no such tool, or the arguments make no request.
    pub fn of(routes: &Routes, server: &Server, tool: &str, message: &Message) -> Result<Self, Rejection> {
        let (route, document) = service(routes, server)?;
        let tool = document.tools().named(tool).filter(|_| message.method == Method::CallTool);
        let unknown = || Rejection::new(Code::McpNameUnknown, format!("no server has `{}`", message.name()));
        let (tool, arguments) = (tool.ok_or_else(unknown)?, Some(message.arguments()).filter(|given| given.is_set()));
        let mut outgoing = document.call(tool, arguments.map_or(&[][..], Json::raw)).map_err(json_schema::refusal)?;
        outgoing.target.insert_str(0, route.openapi.as_ref().map_or("", |api| &api.base_path));
        let host = match route.is_public {
            true => route.fqdn.to_string(),
            false => octelium_api::name::hosts(&route.reference.name, &routes.domain).private_fqdn,
        };
        Ok(Self { route: route.clone(), host, outgoing, operation: tool.operation })
    }

    fn into_exchange(self, client: &Client, message: &Message) -> Exchange {
        let (Self { route: _, host, outgoing, operation }, cause, proxy) = (self, &client.request, &client.proxy);
        let mut headers = Headers::new();
        headers.try_append(&header::HOST, host.as_bytes());
        outgoing.headers.iter().for_each(|(name, value)| headers.append(name, value));
        KEPT_HEADERS.iter().for_each(|name| headers.copy(name, &cause.headers));
        headers.try_append(&HeaderName::from_static("traceparent"), &cause.trace.parent_for(None));
        let length = outgoing.body.len() as u64;
        let mut body = if outgoing.body.is_empty() { Body::empty() } else { Body::full(outgoing.body) };
        let options = proxy.access_log.options();
        let observed = (Trace::of(&headers, false, &proxy.random), Timeline::new(&options, &mut body));
        let Peer { ip, is_tls, is_https, .. } = &*cause.peer;
        let peer = Peer {
            ip: ip.clone(),
            is_tls: *is_tls,
            is_https: *is_https,
            tls_name: OnceCell::new(),
            certificate: OnceCell::new(),
            tunnel: None,
            service_host: None,
            is_redirected: false,
            local_port: None,
            port_terms: 0,
        };
        let request = octelium_http::Request {
            host,
            headers,
            body,
            ..octelium_http::Request::new(outgoing.method, outgoing.target)
        };
        // It sees the views of the call, and is checked against those that came since.
        let epoch = client.epoch;
        let mut exchange = Exchange::new(
            request,
            (proxy.next_id(), Now::read().time),
            (Rc::new(peer), None, Some(length)),
            observed,
            epoch,
        );
        exchange.request.approvals.clone_from(&cause.approvals);
        exchange.request.portal_caller.clone_from(&cause.portal_caller);
        exchange.request.tool = Some(Rc::new(Tool {
            service: client.route.reference.name.clone(),
            name: message.name().into_owned(),
            caller: client.caller.clone(),
            operation,
            patience: approval::patience(&client.call),
        }));
        exchange
    }
}

/// Answers an allowed request for such a server.
pub(super) async fn call(client: &Client, server: &Server, tool: &str, message: &Message) -> Result<Done, Rejection> {
    let call = &client.call;
    let request = match Request::of(&client.routes, server, tool, message) {
        Ok(request) => request,
        // The arguments of a hidden tool must stay hidden.
        Err(wrong) if wrong.detail.is_some() && Callable::of(client, server).is_some_and(|api| !api.has(tool)) => {
            return Err(Rejection::new(Code::Denied, format!("Service `{}` denies the operation", server.name)));
        }
        Err(rejection) => return for_model(client, rejection),
    };
    if let (true, Some(sent)) = (call.is_modern(), call.message.get()) {
        connect::wait_for_person(client, sent, &request.route.uid).await;
    }
    let (_, document) = service(&client.routes, server)?;
    let (service, is_safe) = (request.route.reference.name.clone(), request.outgoing.method.is_safe());
    let exchange = request.into_exchange(client, message);
    let (id, sent) = (exchange.request.id, Instant::now());
    call.report.borrow_mut().sent = Some(sent);
    let (response, approval) = Box::pin(pipeline::of_tool(&client.proxy, &client.routes, exchange)).await;
    call.report.borrow_mut().approval = approval;
    let rejection = match response {
        Ok(response) => {
            call.report.borrow_mut().status = Some(response.status.as_u16());
            return Ok(call.result(&result::of(client, document, response, is_safe, id).await));
        }
        Err(rejection)
            if crate::decision::approval::is_told(rejection.code)
                || crate::decision::marks::is_told(rejection.code)
                || matches!(rejection.code, Code::ConnectionRequired | Code::ExchangeRefused) =>
        {
            return Err(rejection);
        }
        Err(rejection) => rejection,
    };
    // A 401 would make the client log in again at the Service that has accepted it.
    let code = if rejection.code.status() == http::StatusCode::UNAUTHORIZED { Code::Denied } else { rejection.code };
    let cause = format!("Service `{service}` has refused its request {id}: {}", rejection.cause);
    call.report.borrow_mut().refused_request = Some(Box::new(RefusedRequest { service, id }));
    for_model(client, Rejection { code, cause, ..rejection })
}

/// Wrong arguments get a result, so that the model can correct them.
fn for_model(client: &Client, rejection: Rejection) -> Result<Done, Rejection> {
    let Some(Detail::Field { path, problem }) = rejection.detail.as_deref() else { return Err(rejection) };
    let result = client.call.text_result(&format!("The arguments are invalid: `{path}` {problem}."), true);
    client.call.report.borrow_mut().failure = Some(rejection);
    Ok(client.call.result(&result))
}
