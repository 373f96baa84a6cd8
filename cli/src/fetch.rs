//! Fetches from a server other than the cluster. It follows no redirect, and shows no body, which may quote a secret.

use std::{
    sync::{Arc, LazyLock},
    time::Duration,
};

use anyhow::{Context, Result, anyhow};
use bytes::Bytes;
use http_body_util::{BodyExt, Empty, Limited};
use hyper::{
    Request, Response, StatusCode, Uri,
    client::conn::http1,
    header::{self, HeaderMap},
};
use hyper_util::rt::TokioIo;
use octelium_tunnel::{
    proxy::{Proxy, Traffic},
    tls::client_builder,
};
use rustls::RootCertStore;
use rustls_pki_types::ServerName;
use serde_json::Value;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
    time::timeout,
};
use tokio_rustls::TlsConnector;

use crate::UsageError;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Trusts the system's CAs, whatever CA the cluster has.
static TLS: LazyLock<TlsConnector> = LazyLock::new(|| {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    TlsConnector::from(Arc::new(client_builder().with_root_certificates(roots).with_no_client_auth()))
});

/// The error for a response whose status isn't a success.
#[derive(Debug, thiserror::Error)]
#[error("it answers {0}")]
pub struct Unsuccessful(pub StatusCode);

/// The most that a request may take.
#[derive(Clone, Copy)]
pub struct Limits {
    pub time: Duration,
    pub body_bytes: usize,
}

trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Stream for T {}

/// The JSON in a successful response to [`get`].
pub async fn json(url: &Uri, headers: HeaderMap, limits: Limits) -> Result<Value> {
    let response = get(url, headers, limits).await?;
    if !response.status().is_success() {
        return Err(Unsuccessful(response.status()).into());
    }
    serde_json::from_slice(response.body()).context("the response is no JSON")
}

/// Sends a `GET`, through the environment's forward proxy if the URL is `https`. Only a success has its body.
pub async fn get(url: &Uri, headers: HeaderMap, limits: Limits) -> Result<Response<Bytes>> {
    let result = timeout(limits.time, Box::pin(exchange(url, headers, limits.body_bytes))).await;
    result.unwrap_or_else(|_| Err(anyhow!("no response within {} s", limits.time.as_secs())))
}

async fn exchange(url: &Uri, headers: HeaderMap, body_bytes_max: usize) -> Result<Response<Bytes>> {
    let authority = url.authority().context("the URL has no host")?;
    let stream = timeout(CONNECT_TIMEOUT, connect(url)).await.unwrap_or_else(|elapsed| Err(elapsed.into()));
    let stream = stream.with_context(|| format!("cannot connect to {authority}"))?;
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;

    let mut request = Request::get(url.path_and_query().map_or("/", |target| target.as_str()))
        .header(header::HOST, authority.as_str())
        .header(header::ACCEPT, "application/json")
        .body(Empty::<Bytes>::new())?;
    request.headers_mut().extend(headers);

    let exchange = async move {
        let (head, body) = sender.send_request(request).await?.into_parts();
        if !head.status.is_success() {
            return Ok(Response::from_parts(head, Bytes::new()));
        }
        let body = Limited::new(body, body_bytes_max).collect().await;
        let body = body.map_err(|error| anyhow!("the response is incomplete: {error}"))?.to_bytes();
        Ok(Response::from_parts(head, body))
    };
    // The connection ends with the exchange, which also gets its errors.
    tokio::join!(exchange, connection).0
}

async fn connect(url: &Uri) -> Result<Box<dyn Stream>> {
    let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
    // Without TLS, a forward proxy would read the credentials.
    if url.scheme_str() != Some("https") {
        return Ok(Box::new(TcpStream::connect((host, url.port_u16().unwrap_or(80))).await?));
    }

    let port = url.port_u16().unwrap_or(443);
    let tcp = match Proxy::from_environment(Traffic::Tls, host, port).map_err(|error| UsageError(error.to_string()))? {
        Some(proxy) => proxy.connect_to(host, port).await?,
        None => TcpStream::connect((host, port)).await?,
    };
    tcp.set_nodelay(true)?;

    let stream = TLS.connect(ServerName::try_from(host.to_owned())?, tcp).await;
    Ok(Box::new(stream.map_err(|error| anyhow!("{error}; for a private CA, set SSL_CERT_FILE"))?))
}
