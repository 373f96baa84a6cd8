//! TLS towards callers: the name they ask for picks certificate and protocol, and whether they are asked for a certificate.

use std::{io, sync::Arc, time::Duration};

use octelium_actors::Views;
use octelium_proxy::{
    identity::certificate::{CertificateRequest, Presented},
    inbound::downstream::Rewind,
};
use octelium_tunnel::tls::server_builder;
use rustls::{
    ServerConfig,
    server::{Acceptor, NoServerSessionStorage},
};
use tokio::{io::AsyncWriteExt, net::TcpStream};
use tokio_rustls::{LazyConfigAcceptor, server::TlsStream};

use crate::certificates::{Certificates, acme::challenge, is_api_host};

/// HTTP/2, as ALPN names it.
pub(super) const H2: &[u8] = b"h2";
/// What ALPN may choose, the best first.
pub(super) const PROTOCOLS: [&[u8]; 3] = [H2, b"http/1.1", b"http/1.0"];

/// TLS settings of the listeners.
#[derive(Clone)]
pub struct Tls {
    config: Arc<ServerConfig>,
    certificates: Arc<Certificates>,
    views: Views,
    domain: Arc<str>,
    handshake_timeout: Duration,
}

/// A connection, and what is spoken on it.
pub struct Accepted {
    /// The connection. It is boxed, so that futures that hand it on don't each hold memory for it.
    pub stream: Box<TlsStream<Rewind<TcpStream>>>,
    /// Whether it is for the control API.
    pub is_api: bool,
    /// Whether the caller chose HTTP/2.
    pub is_http2: bool,
    /// The host that the caller asks for, in lower case.
    pub name: Option<Box<str>>,
    /// Set if the caller was asked for a certificate.
    pub certificate: Option<Box<Presented>>,
}

impl Tls {
    /// Certificates come from `certificates`.
    pub fn new(certificates: Arc<Certificates>, views: Views, domain: &str, handshake_timeout: Duration) -> Self {
        let mut config = server_builder().with_no_client_auth().with_cert_resolver(certificates.clone());
        config.alpn_protocols = PROTOCOLS.map(<[u8]>::to_vec).into();
        config.send_tls13_tickets = 1; // a client resumes at most once from each connection
        Self { config: Arc::new(config), certificates, views, domain: domain.into(), handshake_timeout }
    }

    /// The settings for one handshake that asks for a certificate. It resumes no session and leaves none, so each connection
    /// proves its key, and none inherits what another was asked.
    fn asking(&self, request: Arc<CertificateRequest>) -> Arc<ServerConfig> {
        let builder = server_builder().with_client_cert_verifier(request);
        let mut config = builder.with_cert_resolver(self.certificates.clone());
        config.alpn_protocols.clone_from(&self.config.alpn_protocols);
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Arc::new(config)
    }

    /// Does the handshake, within its time limit. `has_place` is asked before the expensive part, and is told whether
    /// the connection is for the control API, which it never is at a listener with a `service_host`.
    ///
    /// # Errors
    /// If the caller doesn't speak TLS, asks for a name that isn't here, is slow, or has no place. Also for a CA,
    /// whose challenge is answered by the handshake alone.
    pub async fn accept(
        &self,
        stream: Rewind<TcpStream>,
        service_host: Option<&str>,
        has_place: impl FnOnce(bool) -> bool,
    ) -> io::Result<Accepted> {
        let handshake = async {
            let start = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
            let name = start.client_hello().server_name().map(|name| name.to_ascii_lowercase().into_boxed_str());
            let is_api = service_host.is_none() && name.as_ref().is_some_and(|name| is_api_host(name, &self.domain));
            if !has_place(is_api) {
                return Err(io::Error::other("there are too many connections"));
            }
            let is_challenge = start.client_hello().alpn().is_some_and(|offered| offered.eq([challenge::ALPN]));
            let host = service_host.or(name.as_deref()).filter(|_| !is_api);
            let request = host.and_then(|host| CertificateRequest::of(host, &self.views));
            let config = match is_challenge {
                true => name.as_ref().and_then(|name| self.certificates.challenge(name)),
                false => Some(request.clone().map_or_else(|| self.config.clone(), |request| self.asking(request))),
            };
            let config = config.ok_or_else(|| io::Error::other("no challenge of ACME is open for this name"))?;
            let mut stream = start.into_stream(config).await?;
            if is_challenge {
                stream.shutdown().await?;
                return Err(io::Error::other("it only answered a challenge of ACME"));
            }
            let is_http2 = stream.get_ref().1.alpn_protocol() == Some(H2);
            let certificate = request.map(|request| request.answered(stream.get_ref().1.peer_certificates()));
            Ok(Accepted { stream: Box::new(stream), is_api, is_http2, name, certificate })
        };
        tokio::time::timeout(self.handshake_timeout, handshake).await.map_err(|_| timed_out())?
    }
}

pub(super) fn timed_out() -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, "the TLS handshake took too long")
}
