//! Throwaway keys: the certificate of all gateways, and the JWTs that they check.

use std::{fs, path::Path, sync::Arc};

use anyhow::Result;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair};
use rustls::{ClientConfig, RootCertStore, client::Resumption, crypto::aws_lc_rs as crypto};
use serde_json::json;
use tokio_rustls::TlsConnector;

use crate::{
    client::SERVER_NAME,
    gateways::DOMAIN,
    login::oidc::{jwks, sign},
};

/// The number of callers whose JWTs come in turn.
const CALLERS: usize = 2000;

/// The bearer tokens of one gateway.
#[derive(Clone, Default)]
pub struct Tokens {
    /// One for each caller.
    pub allowed: Vec<String>,
    /// Valid, but the rules refuse its owner.
    pub denied: String,
    pub forged: String,
}

/// Writes an ECDSA P-256 certificate to `tls.pem` and its key to `tls.pem.key`. Returns a client that trusts it.
pub fn certificate(directory: &Path) -> Result<TlsConnector> {
    let made = rcgen::generate_simple_self_signed([SERVER_NAME, DOMAIN, "127.0.0.1"].map(str::to_owned))?;
    fs::write(directory.join("tls.pem"), made.cert.pem())?;
    fs::write(directory.join("tls.pem.key"), made.signing_key.serialize_pem())?;
    let mut roots = RootCertStore::empty();
    roots.add(made.cert.der().clone())?;
    // Every handshake is a full one, with a key exchange that all gateways have.
    let mut provider = crypto::default_provider();
    provider.kx_groups = vec![crypto::kx_group::X25519];
    let builder =
        ClientConfig::builder_with_provider(provider.into()).with_protocol_versions(&[&rustls::version::TLS13])?;
    let mut config = builder.with_root_certificates(roots).with_no_client_auth();
    config.resumption = Resumption::disabled();
    Ok(Arc::new(config).into())
}

/// Writes a key to `jwks.json`, and returns JWTs for it.
pub fn jwts(directory: &Path) -> Result<Tokens> {
    let generate = || EcdsaKeyPair::generate(&ECDSA_P256_SHA256_FIXED_SIGNING);
    let key = generate()?;
    fs::write(directory.join("jwks.json"), jwks(&key).to_string())?;
    let allowed = (0..CALLERS).map(|caller| jwt(&key, caller, "dev")).collect::<Result<_>>()?;
    Ok(Tokens { allowed, denied: jwt(&key, 0, "guest")?, forged: jwt(&generate()?, 0, "dev")? })
}

fn jwt(key: &EcdsaKeyPair, caller: usize, role: &str) -> Result<String> {
    let subject = format!("caller-{caller}");
    let claims =
        json!({ "iss": "https://issuer.bench.local", "aud": "bench", "sub": subject, "exp": u32::MAX, "role": role });
    sign(key, &claims)
}
