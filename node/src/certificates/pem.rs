//! Reads certificates and keys in the forms in which people bring them. What can be corrected is corrected. For the
//! rest, the error names the command that converts it.

use std::path::Path;

use anyhow::{Context, Result, anyhow, bail};
use octelium_api::text;
use rustls::{
    crypto::aws_lc_rs::sign::any_supported_type,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
    sign::CertifiedKey,
};
use x509_parser::{certificate::X509Certificate, prelude::FromDer};
use zeroize::Zeroizing;

/// PEM sections that can't be used: their label, what they are, and the command that converts them; `{}` is the file.
const OTHERS: [(&str, &str, &str); 5] = [
    ("ENCRYPTED", "a key under a passphrase, which a node can't prompt for", "openssl pkey -in {} -out {}.plain"),
    ("OPENSSH PRIVATE KEY", "a key in the form of OpenSSH", "ssh-keygen -p -m PEM -f {}"),
    ("PKCS7", "certificates as PKCS #7", "openssl pkcs7 -print_certs -in {} -out {}.pem"),
    ("CERTIFICATE REQUEST", "a request for a certificate: take what the CA made of it", ""),
    ("PUBLIC KEY", "a public key: take the private one", ""),
];

/// The chain in `chain` with its key in `key`, both as their files hold them.
///
/// # Errors
/// What is wrong with which file, and what mends it.
pub fn certified(chain: (&Path, &[u8]), key: (&Path, &[u8])) -> Result<CertifiedKey> {
    let certificates = certificates(chain.0, chain.1)?;
    let der = private_key(key.0, key.1)?;
    let signing =
        any_supported_type(&der).with_context(|| format!("{} holds a key of an unknown kind", key.0.display()))?;
    let Some(public) = signing.public_key() else { return Ok(CertifiedKey::new(certificates, signing)) };
    let certificates = in_order(certificates, public.as_ref()).ok_or_else(|| {
        anyhow!(
            "{} isn't the key of any certificate in {}: give the one that it was made with",
            key.0.display(),
            chain.0.display()
        )
    })?;
    Ok(CertifiedKey::new(certificates, signing))
}

/// The certificates of a file, as plain PEM.
pub fn authorities(file: &Path, bytes: &[u8]) -> Result<String> {
    certificates(file, bytes)?;
    Ok(lines(bytes).map(|text| text.to_string()).unwrap_or_default())
}

fn certificates(file: &Path, bytes: &[u8]) -> Result<Vec<CertificateDer<'static>>> {
    let shown = file.display();
    let Some(text) = lines(bytes) else { bail!(binary(file, bytes, false)) };
    let found = CertificateDer::pem_slice_iter(text.as_bytes()).collect::<Result<Vec<_>, _>>();
    let found = found.map_err(|error| damaged(file, &error))?;
    if let Some(number) = found.iter().position(|der| X509Certificate::from_der(der).is_err()) {
        bail!("{shown}: certificate {} in it is damaged: copy the file again", number + 1);
    }
    if found.is_empty() {
        if text.contains("PRIVATE KEY-----") {
            bail!("{shown} holds a key and no certificate: are tlsCertificate and tlsKey exchanged?");
        }
        bail!(other(file, &text).unwrap_or_else(|| format!("{shown} holds no certificate in PEM")));
    }
    Ok(found)
}

fn private_key(file: &Path, bytes: &[u8]) -> Result<PrivateKeyDer<'static>> {
    let Some(text) = lines(bytes) else { bail!(binary(file, bytes, true)) };
    // OpenSSL's older form of an encrypted key has the label of a plain one.
    if !text.contains("Proc-Type: 4,ENCRYPTED")
        && let Some(key) = PrivateKeyDer::pem_slice_iter(text.as_bytes()).next()
    {
        return key.map_err(|error| damaged(file, &error));
    }
    if let Some(other) = other(file, &text) {
        bail!(other);
    }
    if text.contains("BEGIN CERTIFICATE-----") {
        bail!(
            "{} holds a certificate and no key: look for the key where the certificate was requested",
            file.display()
        );
    }
    bail!("{} holds no key in PEM", file.display())
}

/// The text, each section in lines of its own. `None`: it isn't PEM.
fn lines(bytes: &[u8]) -> Option<Zeroizing<String>> {
    // Names between the sections may be Latin-1: `openssl pkcs12` writes them so.
    let other = || Some(String::from_utf8_lossy(bytes).into_owned()).filter(|text| text.contains("-----BEGIN "));
    let text = text::decode(bytes.to_vec()).ok().or_else(other).filter(|text| !text.contains('\0'));
    let text = Zeroizing::new(text?);
    // `cat` puts the next file into the last line of one that doesn't end in a line break.
    let text = Zeroizing::new(text.replace("----------BEGIN ", "-----\n-----BEGIN "));
    let mut lines = Zeroizing::new(String::with_capacity(text.len() + 1));
    for line in text.lines() {
        lines.push_str(line.trim());
        lines.push('\n');
    }
    Some(lines)
}

fn damaged(file: &Path, error: &rustls::pki_types::pem::Error) -> anyhow::Error {
    // The error's text is left out: it may quote a line of the key.
    let what = match error {
        rustls::pki_types::pem::Error::MissingSectionEnd { .. } => "its end is missing",
        _ => "a line is missing or changed",
    };
    anyhow!("{} is damaged, {what}: copy the file again", file.display())
}

fn other(file: &Path, text: &str) -> Option<String> {
    let (_, what, command) = OTHERS.iter().find(|(label, ..)| text.contains(label))?;
    Some(advice(file, what, command))
}

fn advice(file: &Path, what: &str, command: &str) -> String {
    let shown = file.display().to_string();
    let mended = if command.is_empty() { String::new() } else { format!("; `{}`", command.replace("{}", &shown)) };
    format!("{shown} holds {what}{mended}")
}

/// What a file in DER (X.690) seems to be.
fn binary(file: &Path, bytes: &[u8], is_key: bool) -> String {
    // All of them are a SEQUENCE; what stands first in it tells them apart.
    let first = match bytes {
        [0x30, 0x82, _, _, first @ ..] | [0x30, 0x81, _, first @ ..] | [0x30, 0x80, first @ ..] => first,
        [0x30, length, first @ ..] if *length < 0x80 => first,
        _ => return format!("{} is neither PEM nor DER", file.display()),
    };
    let (what, command) = match first {
        // PFX has version 3 (RFC 7292 §4), keys have 0 or 1.
        [0x02, 0x01, 0x03, ..] if is_key => ("a PFX (PKCS #12)", "openssl pkcs12 -in {} -nocerts -nodes -out {}.key"),
        [0x02, 0x01, 0x03, ..] => ("a PFX (PKCS #12)", "openssl pkcs12 -in {} -nokeys -out {}.pem"),
        [0x02, ..] => ("a key in DER", "openssl pkey -inform der -in {} -out {}.pem"),
        [0x06, ..] => ("certificates as PKCS #7", "openssl pkcs7 -inform der -print_certs -in {} -out {}.pem"),
        _ if X509Certificate::from_der(bytes).is_ok() => {
            ("a certificate in DER", "openssl x509 -inform der -in {} -out {}.pem")
        }
        _ => ("a key under a passphrase, in DER", "openssl pkey -inform der -in {} -out {}.pem"),
    };
    advice(file, what, command)
}

/// The certificate of the key first, each one followed by its issuer's (RFC 8446 §4.4.2), and what belongs to neither at the end.
/// `None`: no certificate is the key's.
fn in_order(mut given: Vec<CertificateDer<'static>>, public_key: &[u8]) -> Option<Vec<CertificateDer<'static>>> {
    let has_key = |der: &CertificateDer<'_>| {
        X509Certificate::from_der(der).is_ok_and(|(_, certificate)| certificate.public_key().raw == public_key)
    };
    let mut next = given.iter().position(has_key);
    next?;
    let mut chain = Vec::with_capacity(given.len());
    while let Some(at) = next {
        let der = given.remove(at);
        next = X509Certificate::from_der(&der).ok().and_then(|(_, last)| {
            given.iter().position(|der| {
                X509Certificate::from_der(der).is_ok_and(|(_, one)| one.subject().as_raw() == last.issuer().as_raw())
            })
        });
        chain.push(der);
    }
    chain.append(&mut given);
    Some(chain)
}

#[cfg(test)]
mod tests {
    use base64::{Engine, engine::general_purpose::STANDARD};
    use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};

    use super::*;

    struct Made {
        leaf: String,
        issuer: String,
        root: String,
        key: String,
        leaf_der: Vec<u8>,
        key_der: Vec<u8>,
    }

    fn made() -> Made {
        let ca = |name: &str| {
            let mut params = CertificateParams::new(Vec::new()).unwrap();
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
            params.distinguished_name = crate::certificates::name(name);
            params
        };
        let (root_key, issuer_key, key) =
            (KeyPair::generate().unwrap(), KeyPair::generate().unwrap(), KeyPair::generate().unwrap());
        let root = ca("root").self_signed(&root_key).unwrap();
        let root_issuer = Issuer::new(ca("root"), root_key);
        let issuer = ca("issuer").signed_by(&issuer_key, &root_issuer).unwrap();
        let leaf = CertificateParams::new(vec!["a.com".to_owned()]).unwrap();
        let leaf = leaf.signed_by(&key, &Issuer::new(ca("issuer"), issuer_key)).unwrap();
        Made {
            leaf: leaf.pem(),
            issuer: issuer.pem(),
            root: root.pem(),
            key: key.serialize_pem(),
            leaf_der: leaf.der().to_vec(),
            key_der: key.serialize_der(),
        }
    }

    fn read(chain: &[u8], key: &[u8]) -> Result<Vec<CertificateDer<'static>>> {
        Ok(certified((Path::new("a.pem"), chain), (Path::new("a.key"), key))?.cert)
    }

    #[test]
    fn what_can_be_mended_is() {
        let Made { leaf, issuer, root, key, .. } = made();
        let expected = read(format!("{leaf}{issuer}{root}").as_bytes(), key.as_bytes()).unwrap();
        assert_eq!(expected.len(), 3);
        let utf_16 =
            |text: &str| -> Vec<u8> { format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect() };
        for (what, chain) in [
            ("another order", format!("{root}{leaf}{issuer}").into_bytes()),
            ("a byte-order mark", format!("\u{feff}{leaf}{issuer}{root}").into_bytes()),
            ("joined lines", format!("{}{}{}", leaf.trim_end(), issuer.trim_end(), root.trim_end()).into_bytes()),
            ("another program's line breaks", format!("{leaf}{issuer}{root}").replace('\n', "\r\n").into_bytes()),
            ("indented", format!("{leaf}{issuer}{root}").replace('\n', "\n  ").into_bytes()),
            ("UTF-16", utf_16(&format!("{leaf}{issuer}{root}"))),
            (
                "Latin-1 beside it",
                [&b"friendlyName: M\xfcller\n"[..], format!("{leaf}{issuer}{root}").as_bytes()].concat(),
            ),
        ] {
            assert_eq!(read(&chain, format!("\u{feff}{key}").as_bytes()).unwrap(), expected, "{what}");
        }
    }

    #[test]
    fn what_can_not_is_named_with_its_remedy() {
        let Made { leaf, key, leaf_der, key_der, .. } = made();
        let other = KeyPair::generate().unwrap().serialize_pem();
        let encrypted = key.replace("PRIVATE KEY", "ENCRYPTED PRIVATE KEY");
        let older = format!(
            "-----BEGIN RSA PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\nDEK-Info: AES-128-CBC,00\n\n{}\n-----END RSA PRIVATE \
             KEY-----\n",
            STANDARD.encode(&key_der)
        );
        let pfx = [&[0x30, 0x82, 1, 0, 2, 1, 3][..], &[0xff; 256]].concat();
        let cut = &leaf[..leaf.len() / 2];
        for (chain, key, expected) in [
            (leaf.as_bytes(), other.as_bytes(), "a.key isn't the key of any certificate in a.pem"),
            (
                leaf.as_bytes(),
                encrypted.as_bytes(),
                "a.key holds a key under a passphrase, which a node can't prompt for; `openssl",
            ),
            (leaf.as_bytes(), older.as_bytes(), "`openssl pkey -in a.key -out a.key.plain`"),
            (leaf.as_bytes(), &key_der, "`openssl pkey -inform der -in a.key -out a.key.pem`"),
            (leaf.as_bytes(), &pfx, "`openssl pkcs12 -in a.key -nocerts -nodes -out a.key.key`"),
            (leaf.as_bytes(), leaf.as_bytes(), "a.key holds a certificate and no key"),
            (&leaf_der, key.as_bytes(), "`openssl x509 -inform der -in a.pem -out a.pem.pem`"),
            (&pfx, key.as_bytes(), "`openssl pkcs12 -in a.pem -nokeys -out a.pem.pem`"),
            (key.as_bytes(), leaf.as_bytes(), "are tlsCertificate and tlsKey exchanged?"),
            (cut.as_bytes(), key.as_bytes(), "a.pem is damaged, its end is missing"),
            (b"", key.as_bytes(), "a.pem holds no certificate in PEM"),
            (b"\xff\0", key.as_bytes(), "a.pem is neither PEM nor DER"),
        ] {
            let error = format!("{:#}", read(chain, key).unwrap_err());
            assert!(error.contains(expected), "{expected}: {error}");
        }
    }
}
