//! The channel to a cluster's API: gRPC over our own TLS.

use std::{io, path::Path, sync::Arc, time::Duration};

use anyhow::{Context, bail};
use hyper_util::rt::TokioIo;
use octelium_api::text;
use octelium_tunnel::{
    proxy::{Proxy, Traffic},
    tls::{client_builder, provider},
};
use rustls::{
    ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme,
    client::{
        WebPkiServerVerifier,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_name,
    },
    crypto::{CryptoProvider, verify_tls12_signature, verify_tls13_signature},
    server::ParsedCertificate,
};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime, pem::PemObject};
use tokio::{net::TcpStream, time::timeout};
use tokio_rustls::{TlsConnector, client::TlsStream};
use tonic::transport::{Channel, Endpoint};

use crate::{UsageError, config::Settings, output};

/// For the connection and the TLS handshake together.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// For one request.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
/// For one that carries or checks a whole configuration.
pub const LONG_TIMEOUT: Duration = Duration::from_secs(30 * 60);
const KEEPALIVE_PERIOD: Duration = Duration::from_secs(45);
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(15);
/// By this name the server tells a client from a library.
const USER_AGENT: &str = concat!("octelium-cli/", env!("CARGO_PKG_VERSION"));

/// Why there is no connection.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Nobody answers there.
    #[error("cannot connect to {address}")]
    Tcp {
        /// `host:port`
        address: String,
        /// What the system says.
        #[source]
        source: io::Error,
    },
    /// The proxy doesn't let this program through.
    #[error("cannot connect to {address}")]
    Proxy {
        /// `host:port`, and the proxy.
        address: String,
        /// What it says.
        #[source]
        source: io::Error,
    },
    /// Not in time.
    #[error("cannot connect to {address} within {} s", CONNECT_TIMEOUT.as_secs())]
    Timeout {
        /// `host:port`
        address: String,
    },
    /// Somebody else answers, or somebody who can't prove who they are.
    #[error("no trusted connection to {host} at {address}: {reason}")]
    Tls {
        /// The expected name.
        host: String,
        /// `host:port`
        address: String,
        /// What the handshake says, and what to do about it.
        reason: String,
        /// Whether the certificate isn't valid at this machine's time, which may be wrong.
        is_untimely: bool,
    },
    /// A server, but not of this API.
    #[error("{address} does not speak HTTP/2")]
    NotHttp2 {
        /// `host:port`
        address: String,
    },
}

impl Error {
    /// Whether a later attempt may succeed.
    pub fn is_passing(&self) -> bool {
        matches!(self, Self::Tcp { .. })
    }
}

/// A channel that connects with its first request, and again when the connection was lost.
///
/// # Errors
/// If the trusted certificates can't be read, or a variable names no proxy that can be used.
pub fn open(settings: &Settings, request_timeout: Duration) -> anyhow::Result<Channel> {
    if let Some(path) = &settings.proxy_socket {
        return socket(settings, path, request_timeout);
    }
    let mut tls = client_config(settings)?;
    tls.alpn_protocols = vec![b"h2".to_vec()];
    let public = (settings.ca_file.is_none() && !settings.insecure).then(|| {
        let mut tls = tls.clone();
        tls.alpn_protocols.push(octelium_tunnel::ALPN_PUBLIC_CA.to_vec());
        TlsConnector::from(Arc::new(tls))
    });
    let connector = TlsConnector::from(Arc::new(tls));
    let (address, host) = (settings.address.clone(), settings.host());
    let name = ServerName::try_from(host.clone()).context("the domain isn't a host name")?;
    let proxy = Proxy::from_environment(Traffic::Tls, &address.0, address.1);
    let proxy = proxy.map_err(|error| UsageError(error.to_string()))?;
    let endpoint = endpoint(format!("https://{host}"), request_timeout)?;
    Ok(endpoint.connect_with_connector_lazy(tower::service_fn(move |_| {
        let (connector, address, host, name) = (connector.clone(), address.clone(), host.clone(), name.clone());
        let (proxy, public) = (proxy.clone(), public.clone());
        async move {
            if let Some(public) = public {
                match connect(&public, &address, proxy.clone(), host.clone(), name.clone()).await {
                    // The system may trust the cluster's own CA, and not that of ACME.
                    Err(Error::Tls { .. }) => {}
                    connected => return connected.map(TokioIo::new),
                }
            }
            connect(&connector, &address, proxy, host, name).await.map(TokioIo::new)
        }
    })))
}

fn endpoint(uri: String, request_timeout: Duration) -> anyhow::Result<Endpoint> {
    Ok(Endpoint::from_shared(uri)?
        .user_agent(USER_AGENT)?
        .timeout(request_timeout)
        .http2_keep_alive_interval(KEEPALIVE_PERIOD)
        .keep_alive_timeout(KEEPALIVE_TIMEOUT))
}

/// The same without TLS over a local process's socket. Who may open the socket is decided by the file's mode.
fn socket(settings: &Settings, path: &Path, request_timeout: Duration) -> anyhow::Result<Channel> {
    let endpoint = endpoint(format!("http://{}", settings.host()), request_timeout)?;
    let path = path.to_owned();
    Ok(endpoint.connect_with_connector_lazy(tower::service_fn(move |_| {
        let path = path.clone();
        async move {
            let address = path.display().to_string();
            match timeout(CONNECT_TIMEOUT, octelium_platform::connect_unix(&path)).await {
                Ok(Ok(stream)) => Ok(TokioIo::new(stream)),
                Ok(Err(source)) => Err(Error::Tcp { address, source }),
                Err(_) => Err(Error::Timeout { address }),
            }
        }
    })))
}

async fn connect(
    connector: &TlsConnector,
    (host, port): &(String, u16),
    proxy: Option<Proxy>,
    name: String,
    server: ServerName<'static>,
) -> Result<TlsStream<TcpStream>, Error> {
    let address = if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
    let address = address + &proxy.as_ref().map(|proxy| format!(" through {proxy}")).unwrap_or_default();
    let attempt = async {
        let tcp = match &proxy {
            Some(proxy) => proxy.connect_to(host, *port).await,
            None => TcpStream::connect((host.as_str(), *port)).await,
        };
        let tcp = tcp.map_err(|source| match proxy.is_some() && source.kind() == io::ErrorKind::PermissionDenied {
            true => Error::Proxy { address: address.clone(), source },
            false => Error::Tcp { address: address.clone(), source },
        })?;
        // Requests are small and waited for; without the option one could wait for another's acknowledgement.
        tcp.set_nodelay(true).map_err(|source| Error::Tcp { address: address.clone(), source })?;
        let stream = connector.connect(server, tcp).await.map_err(|error| match is_cut_off(&error) {
            true => {
                let source = io::Error::other(format!("the connection ended during the TLS handshake ({error})"));
                Error::Tcp { address: address.clone(), source }
            }
            false => {
                let (reason, is_untimely) = (explain(&error, &name), untimely(&error).is_some());
                Error::Tls { reason, is_untimely, host: name, address: address.clone() }
            }
        })?;
        match stream.get_ref().1.alpn_protocol() {
            Some(b"h2") => Ok(stream),
            _ => Err(Error::NotHttp2 { address: address.clone() }),
        }
    };
    timeout(CONNECT_TIMEOUT, attempt).await.unwrap_or_else(|_| Err(Error::Timeout { address: address.clone() }))
}

/// Whether a handshake ended without a verdict, as it does at a load balancer that has no node behind it.
fn is_cut_off(error: &io::Error) -> bool {
    use rustls::{AlertDescription as Alert, Error as Tls};
    matches!(
        error.get_ref().and_then(|error| error.downcast_ref::<Tls>()),
        None | Some(Tls::AlertReceived(Alert::CloseNotify | Alert::InternalError | Alert::UserCanceled))
    )
}

/// What is wrong with the certificate's dates. It names no time, so that it is the same for each attempt.
fn untimely(error: &io::Error) -> Option<&'static str> {
    use rustls::{CertificateError as Certificate, Error as Tls};
    let Tls::InvalidCertificate(error) = error.get_ref()?.downcast_ref::<Tls>()? else { return None };
    match error {
        Certificate::NotValidYet | Certificate::NotValidYetContext { .. } => Some("isn't valid yet"),
        Certificate::Expired | Certificate::ExpiredContext { .. } => Some("has expired"),
        _ => None,
    }
}

/// What a failed handshake means where that is known, and what the system says where it isn't.
fn explain(error: &io::Error, host: &str) -> String {
    use rustls::{AlertDescription as Alert, CertificateError as Certificate, Error as Tls};
    let domain = host.strip_prefix("octelium-api.").unwrap_or(host);
    match error.get_ref().and_then(|error| error.downcast_ref::<Tls>()) {
        // The latter: by an authority of the same name, as that of a cluster that was made anew.
        Some(Tls::InvalidCertificate(Certificate::UnknownIssuer | Certificate::BadSignature)) => {
            "its certificate is from a CA that isn't trusted here: pass the cluster's CA with --ca-file; a node writes it into its dataDir, as ca.pem"
                .to_owned()
        }
        Some(Tls::InvalidCertificate(Certificate::NotValidForName | Certificate::NotValidForNameContext { .. })) => {
            format!("its certificate is for other names: check --domain {domain} and --address")
        }
        Some(Tls::AlertReceived(Alert::AccessDenied | Alert::UnrecognisedName)) => {
            format!("it doesn't serve the domain {domain}: check --domain and --address")
        }
        Some(Tls::InvalidMessage(_)) => "that port doesn't use TLS: give the address of an https:// listener".to_owned(),
        _ => match untimely(error) {
            Some(what) => format!("its certificate {what}, unless this machine's clock is wrong"),
            None => error.to_string(),
        },
    }
}

fn client_config(settings: &Settings) -> anyhow::Result<ClientConfig> {
    if settings.insecure {
        output::warning("OCTELIUM_INSECURE_TLS: the server's certificate is not checked; anybody could be answering");
        let verifier = Arc::new(AcceptAny(provider()));
        return Ok(client_builder().dangerous().with_custom_certificate_verifier(verifier).with_no_client_auth());
    }
    Ok(client_builder().with_root_certificates(roots(settings)?).with_no_client_auth())
}

/// TLS to the cluster's Services, which may have a public CA's certificates where the API doesn't.
///
/// # Errors
/// If the trusted certificates can't be read.
pub fn for_services(settings: &Settings) -> anyhow::Result<TlsConnector> {
    if settings.insecure || settings.ca_file.is_none() {
        return Ok(Arc::new(client_config(settings)?).into());
    }
    let mut roots = roots(settings)?;
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    Ok(Arc::new(client_builder().with_root_certificates(roots).with_no_client_auth()).into())
}

/// Fails if the API would present the PEM `chain`, and this program would then reject it.
///
/// # Errors
/// Why the chain isn't trusted.
pub fn check_future_chain(settings: &Settings, chain: &str) -> anyhow::Result<()> {
    let host = ServerName::try_from(settings.host())?;
    let chain: Vec<_> = CertificateDer::pem_slice_iter(chain.as_bytes()).flatten().collect();
    let is_for_api = |der: &&CertificateDer<'_>| {
        ParsedCertificate::try_from(*der).is_ok_and(|parsed| verify_server_name(&parsed, &host).is_ok())
    };
    let is_checked = !settings.insecure && settings.proxy_socket.is_none();
    let Some(leaf) = chain.iter().find(is_for_api).filter(|_| is_checked) else { return Ok(()) };
    let verifier = WebPkiServerVerifier::builder_with_provider(Arc::new(roots(settings)?), provider()).build()?;
    verifier.verify_server_cert(leaf, &chain, &host, &[], UnixTime::now())?;
    Ok(())
}

/// The authorities of the CA file alone, or else those of the system.
fn roots(settings: &Settings) -> anyhow::Result<RootCertStore> {
    let mut roots = RootCertStore::empty();
    let Some(path) = &settings.ca_file else {
        let found = rustls_native_certs::load_native_certs();
        roots.add_parsable_certificates(found.certs);
        if roots.is_empty() {
            bail!("this system has no trusted certificates; pass the cluster's CA with --ca-file");
        }
        return Ok(roots);
    };
    let shown = || format!("CA file {}", path.display());
    let pem = std::fs::read(path).map_err(anyhow::Error::from).and_then(|bytes| Ok(text::decode(bytes)?));
    for certificate in CertificateDer::pem_slice_iter(text::pem(&pem.with_context(shown)?).as_bytes()) {
        roots.add(certificate.with_context(shown)?).with_context(shown)?;
    }
    if roots.is_empty() {
        bail!("{}: no certificate in it", shown());
    }
    Ok(roots)
}

/// Accepts every certificate, but still only of who holds its key.
#[derive(Debug)]
struct AcceptAny(Arc<CryptoProvider>);

impl ServerCertVerifier for AcceptAny {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, certificate, signature, &self.0.signature_verification_algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, certificate, signature, &self.0.signature_verification_algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.signature_verification_algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use rustls::{AlertDescription, CertificateError, InvalidMessage};

    use super::*;

    #[test]
    fn a_failed_handshake_says_what_to_do() {
        for (error, expected) in [
            (
                rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer),
                "pass the cluster's CA with --ca-file",
            ),
            (rustls::Error::AlertReceived(AlertDescription::AccessDenied), "it doesn't serve the domain wrong.test"),
            (rustls::Error::InvalidMessage(InvalidMessage::InvalidContentType), "doesn't use TLS"),
            (rustls::Error::InvalidCertificate(CertificateError::Expired), "has expired, unless"),
        ] {
            let told = explain(&io::Error::other(error), "octelium-api.wrong.test");
            assert!(told.contains(expected), "{told}");
        }
    }
}
