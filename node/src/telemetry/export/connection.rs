//! One export over HTTP/1.1 or gRPC, and the connection that is kept for the next one.

use std::{
    convert::Infallible,
    fs,
    io::{Read, Write},
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, anyhow, bail, ensure};
use bytes::{BufMut, Bytes};
use flate2::{Compression, read::GzDecoder, write::GzEncoder};
use futures_util::stream;
use http::{HeaderValue, Request, Response, StatusCode, header};
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody, combinators::BoxBody};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use octelium_actors::{
    router::{Routes, Scheme, Tls, Upstream},
    view::View,
};
use octelium_consensus::spawn::boxed_local;
use octelium_http1::Connect;
use octelium_proxy::upstream::{
    forward::{
        connect::{Connector, Dialer, UpstreamIo},
        tls,
    },
    secrets::{HeaderFormat, Secrets},
};
use octelium_tunnel::proxy::{InvalidProxy, Proxy, Traffic};
use tokio::task::JoinSet;
use tokio_rustls::TlsConnector;
use zeroize::Zeroizing;

use super::response::{self, Outcome};
use crate::{
    certificates::pem,
    config::{
        CertificateFiles,
        destination::{Destination, HeaderSource},
    },
};

/// After this time a new connection is made, with the addresses and certificates of that time.
const CONNECTION_AGE_MAX: Duration = Duration::from_secs(300);
/// No more than this is read of a response's body, or of gRPC metadata.
const RESPONSE_BYTES_MAX: usize = 64 << 10;
const USER_AGENT: HeaderValue = HeaderValue::from_static(concat!("octelium/", env!("CARGO_PKG_VERSION")));

/// What all exports of a node share.
pub struct Client {
    pub dialer: Dialer,
    pub secrets: Secrets,
    pub routes: Arc<View<Routes>>,
}

/// A connection to a receiver. Dropping it closes the socket and frees all that was to be sent.
pub struct Connection {
    sender: Sender,
    driver: JoinSet<()>,
    opened: Instant,
}

enum Sender {
    Http(http1::SendRequest<BoxBody<Bytes, Infallible>>),
    Grpc(h2::client::SendRequest<Bytes>),
}

impl Client {
    /// Sends one request. `kept` has the connection afterwards only if the receiver accepted it.
    pub async fn export(
        &self,
        kept: &mut Option<Connection>,
        to: &Destination,
        message: Vec<Bytes>,
    ) -> Result<Outcome> {
        let proxy = self.proxy(to)?;
        let request = self.request(to, proxy.as_ref().filter(|proxy| to.is_sent_to(proxy)), message)?;
        kept.take_if(|kept| kept.opened.elapsed() >= CONNECTION_AGE_MAX || kept.driver.try_join_next().is_some());
        let mut connection = match kept.take() {
            Some(connection) => connection,
            None => self
                .connect(to, proxy.as_ref())
                .await
                .with_context(|| format!("connecting to {}:{}", to.server.host, to.server.port))?,
        };
        let outcome = match &mut connection.sender {
            Sender::Http(sender) => {
                let response = post(sender, request).await.context("sending OTLP/HTTP")?;
                let is_refused = response.status() == StatusCode::PROXY_AUTHENTICATION_REQUIRED;
                ensure!(!is_refused, "the proxy answered 407: put a valid user and password into its URL");
                response::of_http(&response)
            }
            Sender::Grpc(sender) => {
                response::of_grpc(&call(sender.clone(), request).await.context("sending OTLP/gRPC")?)
            }
        };
        *kept = matches!(outcome, Outcome::Accepted { .. }).then_some(connection);
        Ok(outcome)
    }

    /// The proxy on the way to a receiver. One whose addresses are in the setting `resolve` is reached directly.
    pub fn proxy(&self, Destination { server, .. }: &Destination) -> Result<Option<Proxy>, InvalidProxy> {
        let traffic = match server.scheme {
            _ if self.dialer.has_proxy() => return Ok(self.dialer.proxy_to(server).cloned()),
            _ if self.dialer.overridden(server).is_some() => return Ok(None),
            Scheme::Https => Traffic::Tls,
            Scheme::Http if server.is_grpc => Traffic::Grpc,
            Scheme::Http => Traffic::Http,
        };
        Proxy::from_environment(traffic, &server.host, server.port)
    }

    /// `proxy`: the one that reads the request, if any.
    fn request(&self, to: &Destination, proxy: Option<&Proxy>, mut message: Vec<Bytes>) -> Result<Request<Vec<Bytes>>> {
        let mut head = match proxy {
            Some(_) => Request::post(format!("http://{}{}", to.server.authority.to_str()?, to.target)),
            None => Request::post(&to.target),
        };
        if let Some(authorization) = proxy.and_then(Proxy::authorization) {
            head = head.header(header::PROXY_AUTHORIZATION, authorization);
        }
        if to.is_gzip {
            let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
            message.iter().try_for_each(|piece| encoder.write_all(piece))?;
            message = vec![encoder.finish()?.into()];
            head = head.header(if to.server.is_grpc { "grpc-encoding" } else { "content-encoding" }, "gzip");
        }
        let length: usize = message.iter().map(Bytes::len).sum();
        head = if to.server.is_grpc {
            let mut prefix = vec![to.is_gzip.into()];
            prefix.put_u32(length.try_into()?);
            message.insert(0, prefix.into());
            head.header(header::CONTENT_TYPE, "application/grpc").header(header::TE, "trailers")
        } else {
            let head = head.header(header::HOST, &to.server.authority).header(header::CONTENT_LENGTH, length);
            head.header(header::CONTENT_TYPE, "application/x-protobuf")
        };
        for (name, source) in &to.headers {
            let value = match source {
                HeaderSource::Value(value) => Ok(value.clone()),
                HeaderSource::Secret(secret) => self.secrets.header(&self.routes.load(), secret, HeaderFormat::Plain),
            };
            head = head.header(name, value.map_err(|rejection| anyhow!(rejection.cause))?);
        }
        let mut request = head.body(message)?;
        request.headers_mut().entry(header::USER_AGENT).or_insert(USER_AGENT);
        Ok(request)
    }

    async fn connect(&self, to: &Destination, proxy: Option<&Proxy>) -> Result<Connection> {
        let io = self.dial(to, proxy).await?;
        // An error of the connection is also that of the request on it.
        let mut driver = JoinSet::new();
        let sender = if to.server.is_grpc {
            let mut builder = h2::client::Builder::new();
            builder.enable_push(false).max_header_list_size(RESPONSE_BYTES_MAX as u32);
            let (sender, connection) = builder.handshake(io).await?;
            driver.spawn_local(boxed_local(async { drop(connection.await) }));
            Sender::Grpc(sender)
        } else {
            let (sender, connection) = http1::handshake(TokioIo::new(io)).await?;
            driver.spawn_local(boxed_local(async { drop(connection.await) }));
            Sender::Http(sender)
        };
        Ok(Connection { sender, driver, opened: Instant::now() })
    }

    async fn dial(&self, to: &Destination, proxy: Option<&Proxy>) -> Result<UpstreamIo> {
        let open = async |connector: Connector<'_>| match proxy {
            None => connector.connect().await,
            Some(proxy) if to.is_sent_to(proxy) => connector.connect_by(|| proxy.connect()).await,
            Some(proxy) => connector.connect_by(|| proxy.connect_to(&to.server.host, to.server.port)).await,
        };
        let Some(tls) = to.tls_from_files()? else {
            let connector = self.dialer.connector(&to.server, &self.routes.load(), &self.secrets);
            return Ok(open(connector.map_err(|rejection| anyhow!(rejection.cause))?).await?);
        };
        let plain = Upstream { scheme: Scheme::Http, ..to.server.clone() };
        let UpstreamIo::Plain(stream) = open(self.dialer.without_certificate(&plain)).await? else {
            bail!("the connection has TLS already")
        };
        Ok(UpstreamIo::Tls(Box::new(tls.connect(plain.host.to_string().try_into()?, stream).await?)))
    }
}

impl Destination {
    /// Whether exports are sent to the proxy itself, and not through a tunnel that it opens.
    fn is_sent_to(&self, proxy: &Proxy) -> bool {
        proxy.takes_requests() && self.server.scheme == Scheme::Http && !self.server.is_grpc
    }

    /// The TLS settings of its files; `None` if it has none.
    ///
    /// # Errors
    /// Which file can't be used, and why.
    pub fn tls_from_files(&self) -> Result<Option<TlsConnector>> {
        if self.ca_file.is_none() && self.certificate.is_none() {
            return Ok(None);
        }
        let read =
            |file: &Path| fs::read(file).map(Zeroizing::new).with_context(|| format!("reading {}", file.display()));
        let trusted_cas =
            self.ca_file.iter().map(|file| pem::authorities(file, &read(file)?)).collect::<Result<_>>()?;
        let certificate = self.certificate.as_ref().map(|CertificateFiles { certificate, key }| {
            pem::certified((certificate, &read(certificate)?), (key, &read(key)?))
        });
        let settings = Tls { trusted_cas, ..Tls::clone(&self.server.tls) };
        Ok(Some(tls::client(&settings, certificate.transpose()?).map_err(anyhow::Error::msg)?.into()))
    }
}

async fn post(
    sender: &mut http1::SendRequest<BoxBody<Bytes, Infallible>>,
    request: Request<Vec<Bytes>>,
) -> Result<Response<Bytes>> {
    let request =
        request.map(|pieces| StreamBody::new(stream::iter(pieces.into_iter().map(Frame::data).map(Ok))).boxed());
    sender.ready().await?;
    let (head, body) = sender.send_request(request).await?.into_parts();
    // The status has decided. The body only explains it, and may be any proxy's error page.
    let body = http_body_util::Limited::new(body, RESPONSE_BYTES_MAX).collect().await;
    Ok(Response::from_parts(head, body.map(|body| body.to_bytes()).unwrap_or_default()))
}

/// A unary call. Its response has the trailers among its headers, and the plain message as its body.
async fn call(sender: h2::client::SendRequest<Bytes>, request: Request<Vec<Bytes>>) -> Result<Response<Bytes>> {
    let (head, pieces) = request.into_parts();
    let (response, mut stream) = sender.ready().await?.send_request(Request::from_parts(head, ()), false)?;
    let last = pieces.len() - 1;
    pieces.into_iter().enumerate().try_for_each(|(index, piece)| stream.send_data(piece, index == last))?;
    let (mut head, mut body) = response.await?.into_parts();
    let mut framed = Vec::new();
    // A server that answers early resets the stream after its head.
    if head.status.is_success() && !head.headers.contains_key("grpc-status") {
        while let Some(piece) = body.data().await.transpose()? {
            body.flow_control().release_capacity(piece.len())?;
            framed.extend_from_slice(&piece);
            ensure!(framed.len() <= RESPONSE_BYTES_MAX, "the response is too large");
        }
        head.headers.extend(body.trailers().await?.unwrap_or_default());
    }
    let mut message = Vec::new();
    match framed.split_first_chunk::<5>() {
        // Servers answer in the encoding of the request.
        Some(([1, ..], packed)) => _ = GzDecoder::new(packed).take(RESPONSE_BYTES_MAX as u64).read_to_end(&mut message),
        Some((_, plain)) => message.extend_from_slice(plain),
        None => {}
    }
    Ok(Response::from_parts(head, message.into()))
}
