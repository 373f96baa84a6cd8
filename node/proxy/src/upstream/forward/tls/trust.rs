//! Verifies an upstream's certificate: a trusted CA has signed it, or it is listed itself, like the self-signed ones of
//! `openssl req -x509`.

use std::sync::Arc;

use octelium_tunnel::tls::provider;
use rustls::{
    CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
    client::{
        WebPkiServerVerifier,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_cert_signed_by_trust_anchor, verify_server_name,
    },
    crypto::WebPkiSupportedAlgorithms,
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::ParsedCertificate,
};
use x509_parser::{certificate::X509Certificate, extensions::GeneralName, prelude::FromDer};

/// The CAs and certificates that the settings of one upstream trust.
#[derive(Debug)]
pub struct Trust {
    authorities: Arc<WebPkiServerVerifier>,
    listed: Vec<CertificateDer<'static>>,
    /// If there are any, one of them counts instead of the name that was asked for.
    alt_names: Vec<String>,
    /// Those of `authorities`, to verify a chain without its name.
    roots: Arc<RootCertStore>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Trust {
    /// `authorities` must also contain the certificates in `listed`.
    ///
    /// # Errors
    /// If there is no authority.
    pub fn new(
        authorities: RootCertStore,
        listed: Vec<CertificateDer<'static>>,
        alt_names: Vec<String>,
        algorithms: WebPkiSupportedAlgorithms,
    ) -> Result<Self, String> {
        let roots = Arc::new(authorities);
        let authorities = WebPkiServerVerifier::builder_with_provider(roots.clone(), provider())
            .build()
            .map_err(|error| error.to_string())?;
        Ok(Self { authorities, listed, alt_names, roots, algorithms })
    }
}

fn parse<'c>(certificate: &'c CertificateDer<'_>) -> Result<X509Certificate<'c>, Error> {
    let (_, read) = X509Certificate::from_der(certificate).map_err(|_| CertificateError::BadEncoding)?;
    Ok(read)
}

/// Checks the validity period of a listed certificate, for which no CA vouches.
fn check_period(read: &X509Certificate<'_>, now: UnixTime) -> Result<(), Error> {
    let time = |seconds: i64| UnixTime::since_unix_epoch(std::time::Duration::from_secs(seconds.unsigned_abs()));
    let (begins, ends) = (read.validity().not_before.timestamp(), read.validity().not_after.timestamp());
    let seconds = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
    if seconds > ends {
        return Err(CertificateError::ExpiredContext { time: now, not_after: time(ends) }.into());
    }
    if seconds < begins {
        return Err(CertificateError::NotValidYetContext { time: now, not_before: time(begins) }.into());
    }
    Ok(())
}

/// Checks the name of a listed certificate.
fn check_name(certificate: &CertificateDer<'_>, name: &ServerName<'_>) -> Result<(), Error> {
    let read = parse(certificate)?;
    // Without alternative names the common name counts: that is what `openssl req -x509` fills in.
    let has_names = read.subject_alternative_name().map_or(true, |names| names.is_some());
    let mut common = read.subject().iter_common_name().filter_map(|common| common.as_str().ok());
    if !has_names && common.any(|common| common.eq_ignore_ascii_case(&name.to_str())) {
        return Ok(());
    }
    verify_server_name(&ParsedCertificate::try_from(certificate)?, name)
}

/// Checks that a certificate is valid for one of `wanted`. A URI or a wildcard must stand in it as it is.
fn check_alt_names(certificate: &CertificateDer<'_>, wanted: &[String]) -> Result<(), Error> {
    let (parsed, read) = (ParsedCertificate::try_from(certificate)?, parse(certificate)?);
    let extension = read.subject_alternative_name().map_err(|_| CertificateError::BadEncoding)?;
    let presented = extension.map(|extension| extension.value.general_names.as_slice()).unwrap_or_default();
    let has = |wanted: &String| match ServerName::try_from(wanted.as_str()) {
        Ok(name) => verify_server_name(&parsed, &name).is_ok(),
        Err(_) => presented.iter().any(|name| match name {
            GeneralName::URI(uri) => !wanted.starts_with('*') && *uri == wanted.as_str(),
            GeneralName::DNSName(name) => wanted.starts_with('*') && name.eq_ignore_ascii_case(wanted),
            _ => false,
        }),
    };
    if wanted.iter().any(has) { Ok(()) } else { Err(CertificateError::ApplicationVerificationFailure.into()) }
}

impl ServerCertVerifier for Trust {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.listed.iter().any(|listed| listed == certificate) {
            check_period(&parse(certificate)?, now)?;
        } else if self.alt_names.is_empty() {
            return self.authorities.verify_server_cert(certificate, intermediates, name, ocsp_response, now);
        } else {
            let parsed = ParsedCertificate::try_from(certificate)?;
            verify_server_cert_signed_by_trust_anchor(&parsed, &self.roots, intermediates, now, self.algorithms.all)?;
        }
        match self.alt_names.as_slice() {
            [] => check_name(certificate, name)?,
            wanted => check_alt_names(certificate, wanted)?,
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.authorities.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.authorities.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.authorities.supported_verify_schemes()
    }
}
