//! What a verified certificate says: its identifier, and the claims that rules read.

use std::fmt::Write;

use aws_lc_rs::digest;
use octelium_policy::Value;
use serde_json::json;
use x509_parser::{
    certificate::X509Certificate, extensions::GeneralName, prelude::FromDer, x509::AttributeTypeAndValue,
};

/// The SPIFFE ID standard, §2.3.
const SPIFFE_ID_BYTES_MAX: usize = 2048;

/// Each message completes "the client certificate".
#[derive(Debug, thiserror::Error)]
pub(super) enum ClaimsError {
    #[error("has names or extensions that can't be read")]
    Unreadable,
    #[error("isn't for clients: its key usage lacks `digitalSignature`")]
    Usage,
    #[error("is no X.509-SVID: {0}")]
    Svid(&'static str),
}

/// The identifier and the claims. Each kind of identifier has a prefix, so a common name can't pass for a DNS name or a SPIFFE
/// ID, which a CA may check more closely.
pub(super) fn read(der: &[u8]) -> Result<(String, Value), ClaimsError> {
    let (_, read) = X509Certificate::from_der(der).map_err(|_| ClaimsError::Unreadable)?;
    // webpki reads only the extended key usage.
    let usage = read.key_usage().map_err(|_| ClaimsError::Unreadable)?.map(|usage| usage.value);
    if usage.is_some_and(|usage| !usage.digital_signature()) {
        return Err(ClaimsError::Usage);
    }
    let (mut dns_names, mut uris) = (Vec::new(), Vec::new());
    let names = read.subject_alternative_name().map_err(|_| ClaimsError::Unreadable)?;
    for name in names.iter().flat_map(|names| &names.value.general_names) {
        match name {
            GeneralName::DNSName(name) => dns_names.push(name.to_ascii_lowercase()),
            GeneralName::URI(uri) => uris.push(*uri),
            GeneralName::Invalid(..) => return Err(ClaimsError::Unreadable),
            _ => {}
        }
    }
    let is_spiffe = |uri: &&str| uri.get(..7).is_some_and(|scheme| scheme.eq_ignore_ascii_case("spiffe:"));
    // The X509-SVID standard, §2 and §5.2. webpki has refused a CA's certificate.
    let (spiffe_id, trust_domain) = match uris[..] {
        _ if !uris.iter().any(is_spiffe) => ("", ""),
        _ if usage.is_some_and(|usage| usage.key_cert_sign() || usage.crl_sign()) => {
            return Err(ClaimsError::Svid("its key may sign certificates or CRLs"));
        }
        [id] => (id, trust_domain(id).ok_or(ClaimsError::Svid("its SPIFFE ID is malformed or has no path"))?),
        _ => return Err(ClaimsError::Svid("it has another URI beside its SPIFFE ID")),
    };
    let subject = read.subject();
    let common_name = match subject.iter_common_name().collect::<Vec<_>>()[..] {
        [name] => name.as_str().unwrap_or_default(),
        _ => "",
    };
    let fingerprint = hex(digest::digest(&digest::SHA256, der).as_ref());
    let identifier = match dns_names.first() {
        _ if !spiffe_id.is_empty() => spiffe_id.to_owned(),
        Some(name) => format!("dns:{name}"),
        None if !common_name.is_empty() => format!("cn:{common_name}"),
        None => format!("sha256:{fingerprint}"),
    };
    // As OpenSSL prints it: without the zero that keeps a number positive.
    let serial = match read.raw_serial() {
        [0, rest @ ..] if !rest.is_empty() => rest,
        whole => whole,
    };
    let claims = json!({
        "sub": identifier,
        "spiffeID": spiffe_id,
        "trustDomain": trust_domain,
        "dnsNames": dns_names,
        "uris": uris,
        "subject": subject.to_string(),
        "commonName": common_name,
        "organizations": texts(subject.iter_organization()),
        "organizationalUnits": texts(subject.iter_organizational_unit()),
        "issuer": read.issuer().to_string(),
        "serial": hex(serial),
        "fingerprint": fingerprint,
        "iat": read.validity().not_before.timestamp(),
        "exp": read.validity().not_after.timestamp(),
    });
    Ok((identifier, Value::from_json(&claims)))
}

fn texts<'a, 'b: 'a>(attributes: impl Iterator<Item = &'a AttributeTypeAndValue<'b>>) -> Vec<String> {
    attributes.filter_map(|attribute| attribute.as_str().ok().map(str::to_owned)).collect()
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        write!(text, "{byte:02x}").ok(); // a String takes everything
        text
    })
}

/// That of a workload's SPIFFE ID, if it is well formed (the SPIFFE ID standard, §2).
fn trust_domain(id: &str) -> Option<&str> {
    let (domain, path) = id.strip_prefix("spiffe://")?.split_once('/')?;
    let is_word = |word: &str| {
        !word.is_empty() && word.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte))
    };
    let is_valid = id.len() <= SPIFFE_ID_BYTES_MAX
        && is_word(domain)
        && !domain.bytes().any(|byte| byte.is_ascii_uppercase())
        && path.split('/').all(|segment| is_word(segment) && !matches!(segment, "." | ".."));
    is_valid.then_some(domain)
}

#[cfg(test)]
mod tests {
    use super::trust_domain;

    #[test]
    fn a_spiffe_id_has_one_spelling() {
        assert_eq!(trust_domain("spiffe://corp.test/ns/Shop/sa/a_b-1.x"), Some("corp.test"));
        for rest in
            ["a", "a/", "/b", "A/b", "a:1/b", "u@a/b", "a//b", "a/b/", "a/../b", "a/./b", "a/%62", "a/b?c", "a/b#c"]
        {
            assert_eq!(trust_domain(&format!("spiffe://{rest}")), None, "{rest}");
        }
        assert_eq!(trust_domain("SPIFFE://a/b"), None);
        assert_eq!(trust_domain(&format!("spiffe://a/{}", "b".repeat(2048))), None);
    }
}
