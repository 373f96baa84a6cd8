//! Answers the CA's challenges, on any node, from the replicated state. Nothing here starts an order.

use std::sync::Arc;

use aws_lc_rs::digest::{SHA256, digest};
use instant_acme::ChallengeType;
use octelium_control::Control;
use octelium_tunnel::tls::server_builder;
use rcgen::{CertificateParams, CustomExtension, KeyPair};
use rustls::{
    ServerConfig,
    crypto::aws_lc_rs::sign::any_supported_type,
    pki_types::PrivateKeyDer,
    sign::{CertifiedKey, SingleCertAndKey},
};
use serde::{Deserialize, Serialize};

use super::{progress::Progress, subject::Subject};

/// The protocol of TLS-ALPN-01, as ALPN names it.
pub const ALPN: &[u8] = b"acme-tls/1";
/// The token of HTTP-01 follows.
const PATH_PREFIX: &str = "/.well-known/acme-challenge/";

/// A way to prove control of a name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Method {
    TlsAlpn,
    Http,
    Dns,
}

impl Method {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::TlsAlpn => "TLS-ALPN-01",
            Self::Http => "HTTP-01",
            Self::Dns => "DNS-01",
        }
    }

    pub(super) fn challenge_type(self) -> ChallengeType {
        match self {
            Self::TlsAlpn => ChallengeType::TlsAlpn01,
            Self::Http => ChallengeType::Http01,
            Self::Dns => ChallengeType::Dns01,
        }
    }
}

fn key_authorization(control: &Control, host: &str, method: Method) -> Option<String> {
    let progress = Progress::read(control, &Subject(host.to_owned()).key())?;
    progress.order.filter(|_| progress.method == Some(method))?.answer
}

/// The response's body, if the request is for an open challenge (RFC 8555 §8.3). An upstream may answer other tokens.
#[inline]
pub fn http(control: &Control, host: &str, path: &str) -> Option<String> {
    let token = path.strip_prefix(PATH_PREFIX)?;
    key_authorization(control, host, Method::Http).filter(|answer| answer.split('.').next() == Some(token))
}

/// The settings for a handshake that answers the open challenge of `host` (RFC 8737 §3).
pub fn tls(control: &Control, host: &str) -> Option<Arc<ServerConfig>> {
    let answer = key_authorization(control, host, Method::TlsAlpn)?;
    let mut params = CertificateParams::new([host.to_owned()]).ok()?;
    params.custom_extensions = vec![CustomExtension::new_acme_identifier(digest(&SHA256, answer.as_bytes()).as_ref())];
    let key = KeyPair::generate().ok()?;
    let certificate = params.self_signed(&key).ok()?;
    let signing = any_supported_type(&PrivateKeyDer::try_from(key.serialize_der()).ok()?).ok()?;
    // `with_single_cert` would parse the certificate, and reject its critical extension.
    let resolver = SingleCertAndKey::from(CertifiedKey::new(vec![certificate.der().clone()], signing));
    let mut config = server_builder().with_no_client_auth().with_cert_resolver(Arc::new(resolver));
    config.alpn_protocols = vec![ALPN.to_vec()];
    config.send_tls13_tickets = 0;
    Some(Arc::new(config))
}
