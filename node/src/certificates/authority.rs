//! The callers' CA: how it is made and replaced, and which key signs when.
//!
//! The first CA allows no intermediate, so it can't vouch for a successor. It goes on signing instead, and each successor
//! vouches for it until its overlap ends.

use anyhow::{Context, Result};
use octelium_control::{
    callers_ca::{Authority, CERTIFICATE, KEY},
    key_rotation::Named,
};
use rcgen::{
    BasicConstraints, CertificateParams, CidrSubnet, ExtendedKeyUsagePurpose, GeneralSubtree, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, NameConstraints,
};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject};
use uuid::Uuid;
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};
use zeroize::Zeroizing;

use super::{date, name, now_unix, valid_until};

const DAYS: i64 = 3650;
/// A successor vouches a little longer than a predecessor signs, for callers whose clocks are ahead.
const MARGIN_SECONDS: i64 = 60 * 60;

/// A new authority, as the keys that are to be sealed. With a `constraint`, it vouches only for servers at or below that name.
///
/// # Errors
/// If the key or certificate can't be made.
pub fn generate(domain: &str, constraint: Option<&str>) -> Result<Named> {
    make(&format!("Octelium CA of {domain}"), 0, constraint)
}

/// The same with the constraint of the `present` certificate, and a name of its own.
///
/// # Errors
/// If that can't be read, or the new one can't be made.
pub fn successor(domain: &str, present: &[u8]) -> Result<Named> {
    let der = CertificateDer::from_pem_slice(present).context("reading the cluster's CA")?;
    let (_, present) = X509Certificate::from_der(&der).context("reading the cluster's CA")?;
    let permitted = present.name_constraints()?.and_then(|constraints| constraints.value.permitted_subtrees.as_ref());
    let constraint = permitted.into_iter().flatten().find_map(|subtree| match subtree.base {
        GeneralName::DNSName(parent) => Some(parent),
        _ => None,
    });
    make(&format!("Octelium CA of {domain} {:08x}", Uuid::new_v4().as_fields().0), 1, constraint)
}

fn params_of(common_name: &str, intermediates_max: u8) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = name(common_name);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(intermediates_max));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign, KeyUsagePurpose::DigitalSignature];
    valid_until(&mut params, now_unix(), DAYS);
    params
}

fn make(common_name: &str, intermediates_max: u8, constraint: Option<&str>) -> Result<Named> {
    let key = KeyPair::generate().context("making the key of the cluster's CA")?;
    let mut params = params_of(common_name, intermediates_max);
    if let Some(parent) = constraint {
        // A constraint holds only for the kinds of names that it mentions (RFC 5280 §4.2.1.10).
        let all_addresses = [CidrSubnet::V4([0; 4], [0; 4]), CidrSubnet::V6([0; 16], [0; 16])];
        params.name_constraints = Some(NameConstraints {
            permitted_subtrees: vec![GeneralSubtree::DnsName(parent.to_owned())],
            excluded_subtrees: all_addresses.map(GeneralSubtree::IpAddress).into(),
        });
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    }
    let certificate = params.self_signed(&key).context("signing the cluster's CA")?;
    Ok(vec![
        (KEY.to_owned(), Zeroizing::new(key.serialize_pem().into_bytes())),
        (CERTIFICATE.to_owned(), Zeroizing::new(certificate.pem().into_bytes())),
    ])
}

/// One authority, ready to sign.
pub(super) struct Signer {
    pub until_unix: i64,
    pub issuer: Issuer<'static, KeyPair>,
    /// What follows a leaf.
    pub chain: Vec<CertificateDer<'static>>,
}

/// Reads the authorities, which come with the oldest first.
pub(super) fn signers(authorities: &[Authority]) -> Result<Vec<Signer>> {
    let mut signers: Vec<Signer> = Vec::new();
    for Authority { until_unix, pem } in authorities.iter().rev() {
        let key = PrivateKeyDer::from_pem_slice(pem.as_bytes()).context("reading the key of the cluster's CA")?;
        let key = KeyPair::try_from(&key).context("reading the key of the cluster's CA")?;
        let own = CertificateDer::from_pem_slice(pem.as_bytes()).context("reading the cluster's CA")?;
        let (_, parsed) = X509Certificate::from_der(&own).context("reading the cluster's CA")?;
        let common_name = parsed.subject().iter_common_name().next().context("the cluster's CA has no name")?;
        let mut vouched = params_of(common_name.as_str()?, 0);
        vouched.use_authority_key_identifier_extension = true;
        let mut chain = Vec::new();
        for successor in &signers {
            vouched.not_after = date(until_unix.saturating_add(MARGIN_SECONDS));
            // Each node makes its own, and browsers refuse two certificates with one serial number.
            vouched.serial_number = Some(Uuid::new_v4().as_bytes().to_vec().into());
            chain.push(vouched.signed_by(&key, &successor.issuer)?.der().clone());
        }
        if chain.is_empty() {
            chain.push(own.clone());
        }
        let issuer = Issuer::from_ca_cert_der(&own, key).context("reading the cluster's CA")?;
        signers.push(Signer { until_unix: *until_unix, issuer, chain });
    }
    signers.reverse();
    Ok(signers)
}
