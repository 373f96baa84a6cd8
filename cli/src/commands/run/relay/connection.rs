//! Serves one connection of the command: its requests, at most one `CONNECT`, and at most one upgrade.

use std::{convert::Infallible, io::Cursor, sync::Arc, time::Duration};

use anyhow::anyhow;
use futures_util::{FutureExt, future::BoxFuture};
use http_body_util::BodyExt;
use hyper::{
    Method, Request, Response, StatusCode, Uri, Version,
    body::Incoming,
    header::{HOST, UPGRADE},
    server::conn::http1::Builder,
    service::Service,
    upgrade::{self, OnUpgrade},
};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::{
    io::{self, AsyncReadExt, AsyncWriteExt},
    sync::Mutex,
    time::timeout,
};

use super::{
    BUFFER_BYTES_MAX, HEADERS_MAX, Io, Shared,
    address::{self, Host},
    gateway::Client,
    headers,
    refusal::{Body, Refusal},
};

/// Until the end of a handshake, or of the next request's head. Clients drop their idle connections sooner.
const IDLE_TIMEOUT: Duration = Duration::from_secs(120);
const LINGER_TIMEOUT: Duration = Duration::from_secs(10);
/// The first byte of TLS.
const HANDSHAKE_RECORD: u8 = 22;

struct Connection {
    shared: Arc<Shared>,
    client: Client,
    /// What `CONNECT` has named.
    tunnel: Option<Host>,
    switch: Option<Switch>,
}

/// What follows the last response.
enum Switch {
    Tunnel(Host),
    Upgrade(OnUpgrade),
}

struct Handler(Arc<Mutex<Connection>>);

impl Service<Request<Incoming>> for Handler {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response<Body>, Infallible>>;

    fn call(&self, request: Request<Incoming>) -> Self::Future {
        let connection = self.0.clone();
        async move { Ok(connection.lock().await.respond(request).await.unwrap_or_else(|refusal| refusal.response())) }
            .boxed()
    }
}

/// Only the command can act on an error, and sees its connection end.
pub async fn serve(shared: Arc<Shared>, mut stream: Box<dyn Io>) -> anyhow::Result<()> {
    let mut builder = Builder::new();
    builder.timer(TokioTimer::new()).header_read_timeout(IDLE_TIMEOUT);
    builder.preserve_header_case(true).max_headers(HEADERS_MAX).max_buf_size(BUFFER_BYTES_MAX);

    if !shared.targets.local_names.is_empty() {
        stream = timeout(IDLE_TIMEOUT, Box::pin(accept_tls(&shared, &shared.targets.local_names, stream))).await??;
    }

    let mut tunnel = None;
    loop {
        let connection = Connection { shared: shared.clone(), client: Client::default(), tunnel, switch: None };
        let mut http = builder.serve_connection(TokioIo::new(stream), Handler(Arc::new(Mutex::new(connection))));
        (&mut http).await?;

        let parts = http.into_parts();
        stream = prepend(parts.read_buf.to_vec(), parts.io.into_inner());
        let switch = parts.service.0.lock().await.switch.take();
        match switch {
            Some(Switch::Tunnel(host)) => {
                let names = [host.without_port().to_owned()];
                stream = timeout(IDLE_TIMEOUT, Box::pin(accept_tls(&shared, &names, stream))).await??;
                tunnel = Some(host);
            }
            Some(Switch::Upgrade(upgraded)) => {
                stream.flush().await?;
                io::copy_bidirectional(&mut stream, &mut TokioIo::new(upgraded.await?)).await?;
                return Ok(());
            }
            None => {
                // Many clients read a refusal only when they have sent their whole body.
                timeout(LINGER_TIMEOUT, io::copy(&mut stream, &mut io::sink())).await??;
                return Ok(());
            }
        }
    }
}

/// Ends TLS as any of `hosts`, if the stream begins with a handshake.
async fn accept_tls(shared: &Shared, hosts: &[String], mut stream: Box<dyn Io>) -> anyhow::Result<Box<dyn Io>> {
    let first = stream.read_u8().await?;
    let stream = prepend(vec![first], stream);
    // Node asks for a tunnel for plain HTTP too.
    if first != HANDSHAKE_RECORD {
        return Ok(stream);
    }
    let acceptor = shared.authority.acceptor(hosts)?;
    Ok(Box::new(acceptor.accept(stream).await?))
}

/// Puts back what was read too early.
fn prepend(bytes: Vec<u8>, stream: Box<dyn Io>) -> Box<dyn Io> {
    let (reader, writer) = io::split(stream);
    Box::new(io::join(Cursor::new(bytes).chain(reader), writer))
}

impl Connection {
    async fn respond(&mut self, mut request: Request<Incoming>) -> Result<Response<Body>, Refusal> {
        let host = self.host_of(&request)?;
        let Some(target) = self.shared.targets.get(&host) else {
            self.shared.refused.lock().note(host.as_str());
            return Err(Refusal::Unlisted(host.as_str().to_owned()));
        };
        if request.method() == Method::CONNECT && self.tunnel.is_none() {
            self.switch = Some(Switch::Tunnel(host));
            return Ok(Response::default());
        }

        *request.uri_mut() = origin_form(&request)?;
        *request.version_mut() = Version::HTTP_11;
        headers::edit_request(request.headers_mut(), target, &self.shared.token);
        let may_upgrade = request.headers().contains_key(UPGRADE);

        let mut response = self.client.send(&target.gateway, request).await.map_err(Refusal::Gateway)?;
        // An HTTPRoute or a proxy in front of the Service may rewrite another path to `client_secrets`.
        if response.headers().contains_key("x-octelium-task") {
            return Err(Refusal::Secret);
        }
        if response.status() == StatusCode::SWITCHING_PROTOCOLS {
            if !may_upgrade {
                return Err(Refusal::Gateway(anyhow!("it switched protocols unasked")));
            }
            self.switch = Some(Switch::Upgrade(upgrade::on(&mut response)));
        }
        headers::edit_response(response.headers_mut(), target, &self.shared.token);
        Ok(response.map(BodyExt::boxed))
    }

    /// The host on which the tunnel, the URL and `Host` agree.
    fn host_of(&self, request: &Request<Incoming>) -> Result<Host, Refusal> {
        let of_url = request.uri().authority().map(|authority| authority.as_str());
        let of_headers = request.headers().get_all(HOST).iter().map(|value| value.to_str().unwrap_or_default());

        let mut agreed = self.tunnel.clone();
        for authority in of_url.into_iter().chain(of_headers) {
            let host = Host::parse(authority).ok_or(Refusal::Malformed)?;
            // Some clients leave the port out of `Host`.
            let first = agreed.get_or_insert_with(|| host.clone());
            if *first != host && first.without_port() != host.as_str() {
                return Err(Refusal::OtherHost);
            }
        }
        agreed.ok_or(Refusal::Malformed)
    }
}

/// The path and query, without a host that the gateway would prefer to `Host`.
fn origin_form(request: &Request<Incoming>) -> Result<Uri, Refusal> {
    let uri = request.uri();
    let is_http = matches!(uri.scheme_str(), None | Some("http" | "https" | "ws" | "wss"));
    if !is_http || request.method() == Method::CONNECT || !uri.path().starts_with('/') {
        return Err(Refusal::Malformed);
    }
    if address::is_reserved(uri.path()) {
        return Err(Refusal::Reserved);
    }
    if address::is_for_secret(uri.path()) {
        return Err(Refusal::Secret);
    }
    uri.path_and_query().cloned().map(Uri::from).ok_or(Refusal::Malformed)
}
