//! TLS towards callers: the name they ask for picks certificate and protocol.

use std::{io, sync::Arc, time::Duration};

use octelium_proxy::downstream::Rewind;
use rustls::{ServerConfig, server::Acceptor};
use tokio::{io::AsyncWriteExt, net::TcpStream};
use tokio_rustls::{LazyConfigAcceptor, server::TlsStream};

use crate::certificates::{Certificates, acme::challenge, is_api_host};

/// HTTP/2, as ALPN names it.
const H2: &[u8] = b"h2";

/// TLS settings of the listeners.
#[derive(Clone)]
pub struct Tls {
    config: Arc<ServerConfig>,
    certificates: Arc<Certificates>,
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
}

impl Tls {
    /// Certificates come from `certificates`.
    pub fn new(certificates: Arc<Certificates>, domain: &str, handshake_timeout: Duration) -> Self {
        let mut config = ServerConfig::builder().with_no_client_auth().with_cert_resolver(certificates.clone());
        config.alpn_protocols = [H2, b"http/1.1", b"http/1.0"].map(<[u8]>::to_vec).into();
        config.send_tls13_tickets = 1; // a client resumes at most once from each connection
        Self { config: Arc::new(config), certificates, domain: domain.into(), handshake_timeout }
    }

    /// Does the handshake, within its time limit. `has_place` is asked before the expensive part, and is told whether
    /// the connection is for the control API, which it never is without `serves_api`.
    ///
    /// # Errors
    /// If the caller doesn't speak TLS, asks for a name that isn't here, is slow, or has no place. Also for a CA,
    /// whose challenge is answered by the handshake alone.
    pub async fn accept(
        &self,
        stream: Rewind<TcpStream>,
        serves_api: bool,
        has_place: impl FnOnce(bool) -> bool,
    ) -> io::Result<Accepted> {
        let handshake = async {
            let start = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
            let name = start.client_hello().server_name().map(|name| name.to_ascii_lowercase().into_boxed_str());
            let is_api = serves_api && name.as_ref().is_some_and(|name| is_api_host(name, &self.domain));
            if !has_place(is_api) {
                return Err(io::Error::other("there are too many connections"));
            }
            let is_challenge = start.client_hello().alpn().is_some_and(|offered| offered.eq([challenge::ALPN]));
            let config = match is_challenge {
                true => name.as_ref().and_then(|name| self.certificates.challenge(name)),
                false => Some(self.config.clone()),
            };
            let config = config.ok_or_else(|| io::Error::other("no challenge of ACME is open for this name"))?;
            let mut stream = start.into_stream(config).await?;
            if is_challenge {
                stream.shutdown().await?;
                return Err(io::Error::other("it only answered a challenge of ACME"));
            }
            let is_http2 = stream.get_ref().1.alpn_protocol() == Some(H2);
            Ok(Accepted { stream: Box::new(stream), is_api, is_http2, name })
        };
        let timeout = || io::Error::new(io::ErrorKind::TimedOut, "the TLS handshake took too long");
        tokio::time::timeout(self.handshake_timeout, handshake).await.map_err(|_| timeout())?
    }
}
