//! TLS at the port of a Gateway: its listeners' certificates, and its validation of callers' certificates.

use std::{io, sync::Arc, time::Duration};

use octelium_actors::{
    router::{Port, Routes},
    view::View,
};
use octelium_api::core::service::spec::listener::ClientValidation;
use octelium_proxy::{identity::certificate::CertificateRequest, inbound::downstream::Rewind};
use octelium_tunnel::tls::provider;
use rustls::{
    DigitallySignedStruct, DistinguishedName, Error, RootCertStore, ServerConfig, SignatureScheme,
    SupportedProtocolVersion,
    client::danger::HandshakeSignatureValid,
    pki_types::{CertificateDer, UnixTime, pem::PemObject},
    server::{
        Acceptor, NoServerSessionStorage, ResolvesServerCert, WebPkiClientVerifier,
        danger::{ClientCertVerified, ClientCertVerifier},
    },
};
use tokio::net::TcpStream;
use tokio_rustls::LazyConfigAcceptor;

use super::tls::{Accepted, H2, PROTOCOLS, timed_out};
use crate::certificates::listeners::ListenerCertificates;

/// If the names of the CAs are longer, none is sent, and the caller may show any certificate. Clients limit a handshake's messages.
const HINT_BYTES_MAX: usize = 8 << 10;

static ONLY_TLS13: &[&SupportedProtocolVersion] = &[&rustls::version::TLS13];

/// Nobody could be validated.
#[derive(Debug, thiserror::Error)]
#[error("none of the authorities for callers' certificates can be read; give their certificates as PEM")]
pub struct AuthoritiesError;

/// The settings of one port. They have sessions of their own, which no other port and no later settings resume.
#[derive(Clone)]
pub struct PortTls {
    config: Arc<ServerConfig>,
    versions: &'static [&'static SupportedProtocolVersion],
    local_port: u16,
    /// Set if its routes can ask for certificates.
    routes: Option<Arc<View<Routes>>>,
}

impl PortTls {
    /// # Errors
    /// If the port validates callers, and has nothing to do it with.
    pub fn new(
        port: &Port,
        certificates: &Arc<ListenerCertificates>,
        routes: &Arc<View<Routes>>,
    ) -> Result<Self, AuthoritiesError> {
        let verifier = port.client_validation.as_ref().map(verifier).transpose()?;
        let routes = (port.is_ingress && verifier.is_none()).then(|| routes.clone());
        let versions = if port.requires_tls13 { ONLY_TLS13 } else { rustls::DEFAULT_VERSIONS };
        let config = config(versions, verifier, certificates.resolver(port.local_port));
        Ok(Self { config, versions, local_port: port.local_port, routes })
    }

    /// Does the handshake.
    ///
    /// # Errors
    /// If the caller doesn't speak TLS, asks for a name without a certificate, isn't validated, or is slow.
    pub async fn accept(&self, stream: Rewind<TcpStream>, limit: Duration) -> io::Result<Accepted> {
        let handshake = async {
            let start = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
            let name = start.client_hello().server_name().map(|name| name.to_ascii_lowercase().into_boxed_str());
            let request = self.routes.as_ref().and_then(|routes| {
                CertificateRequest::of_routes(name.as_deref().unwrap_or_default(), self.local_port, &routes.load())
            });
            let config = match request.clone() {
                Some(request) => config(self.versions, Some(request), self.config.cert_resolver.clone()),
                None => self.config.clone(),
            };
            let stream = start.into_stream(config).await?;
            let (_, session) = stream.get_ref();
            let is_http2 = session.alpn_protocol() == Some(H2);
            let certificate = request.map(|request| request.answered(session.peer_certificates()));
            Ok(Accepted { stream: Box::new(stream), is_api: false, is_http2, name, certificate })
        };
        tokio::time::timeout(limit, handshake).await.map_err(|_| timed_out())?
    }
}

fn config(
    versions: &[&'static SupportedProtocolVersion],
    verifier: Option<Arc<dyn ClientCertVerifier>>,
    certificates: Arc<dyn ResolvesServerCert>,
) -> Arc<ServerConfig> {
    let asks = verifier.is_some();
    let verifier = verifier.unwrap_or_else(WebPkiClientVerifier::no_client_auth);
    let builder = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(versions)
        .expect("the provider has cipher suites for each version")
        .with_client_cert_verifier(verifier);
    let mut config = builder.with_cert_resolver(certificates);
    config.alpn_protocols = PROTOCOLS.map(<[u8]>::to_vec).into();
    config.send_tls13_tickets = 1; // a client resumes at most once from each connection
    if asks {
        // Sessions could be renewed past the end of the certificate that began them.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
    }
    Arc::new(config)
}

fn verifier(validation: &ClientValidation) -> Result<Arc<dyn ClientCertVerifier>, AuthoritiesError> {
    let mut roots = RootCertStore::empty();
    for pem in &validation.trusted_c_as {
        roots.add_parsable_certificates(
            CertificateDer::pem_slice_iter(octelium_api::text::pem(pem).as_bytes()).flatten(),
        );
    }
    // Each has a length and a tag before it.
    let fits = roots.roots.iter().map(|root| root.subject.len() + 6).sum::<usize>() <= HINT_BYTES_MAX;
    let builder = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider());
    let builder = if fits { builder } else { builder.clear_root_hint_subjects() };
    let strict = builder.build().map_err(|_| AuthoritiesError)?;
    if validation.is_optional {
        return Ok(Arc::new(Optional(strict)));
    }
    Ok(strict)
}

/// Asks as the verifier inside does, and serves the caller whatever it shows, also what can't be parsed. So nothing may be
/// concluded from the certificate of such a connection.
#[derive(Debug)]
struct Optional(Arc<dyn ClientCertVerifier>);

impl ClientCertVerifier for Optional {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.0.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_verify_schemes()
    }
}
