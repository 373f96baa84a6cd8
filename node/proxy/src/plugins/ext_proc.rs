//! Calls external processors over the worker's HTTP/2 connections, dialled like those to upstreams.

use std::{rc::Rc, sync::Arc};

use http::{HeaderValue, Method, Request, Response, Uri, header};
use octelium_actors::router::{Route, Routes, Upstream, compile};
use octelium_http::Body;
use octelium_http2::SendOptions;
pub use octelium_plugins::ext_proc::{Endpoint, Opening};

use crate::{
    Proxy,
    inbound::body,
    upstream::forward::{Forwarder, recording::Recording},
};

const METHOD_PATH: &str = "/envoy.service.ext_proc.v3.ExternalProcessor/Process";

/// What is the same for each call of a processor, or why it can't be called.
type Target = Result<(Upstream, Uri), String>;

fn target(Endpoint { address, tls, .. }: &Endpoint, route: &Route) -> Target {
    let (dialled, scheme) = if tls.is_some() { ("https", "https") } else { ("h2c", "http") };
    let mut upstream = compile::upstream(&format!("{dialled}://{address}"), &tls.clone().unwrap_or_default(), true)?;
    upstream.confine(route.confinement.as_ref().map(|confinement| &confinement.destinations));
    let uri = Uri::try_from(format!("{scheme}://{address}{METHOD_PATH}")).map_err(|error| error.to_string())?;
    Ok((upstream, uri))
}

/// Opens a stream that sends `messages`.
pub async fn call(
    proxy: Rc<Proxy>,
    routes: Arc<Routes>,
    route: Arc<Route>,
    endpoint: Arc<Endpoint>,
    messages: Body,
) -> Result<Response<Body>, String> {
    let compiled = endpoint.compiled.get_or_init(|| Box::new(target(&endpoint, &route)));
    let (upstream, uri) = compiled.downcast_ref::<Target>().expect("it is set here alone").as_ref()?;
    let Forwarder { dialer, secrets, http2, .. } = &proxy.forwarder;
    let connector = dialer.connector(upstream, &routes, secrets).map_err(|rejection| rejection.cause)?;
    let recording = Recording::new(messages, Some(body::reserve_spare(None)));
    let mut request = Request::new(recording.body().expect("nothing was read yet"));
    *request.method_mut() = Method::POST;
    *request.uri_mut() = uri.clone();
    request.headers_mut().extend([
        (header::HOST, upstream.authority.clone()),
        (header::CONTENT_TYPE, HeaderValue::from_static("application/grpc")),
        (header::TE, HeaderValue::from_static("trailers")),
    ]);
    // Each Service has its own connections: streams that are stuck can use up the flow-control window of theirs.
    let key = [&*route.reference.name, connector.pool_key()].join(" ");
    let options = SendOptions { is_call: true, replay: Some(&|| recording.body()), ..SendOptions::default() };
    http2.send_with(&key, &connector, request, options).await.map_err(|error| error.to_string())
}
