//! A mock OpenID provider without pages. It takes any code of the form `PERSON.NONCE`, and vouches for that person.
//! Their group is their name up to its first `-`.
//! `chaos-tests real` uses this file too, so it knows nothing of its surroundings.

use std::{net::SocketAddr, sync::Arc, time::UNIX_EPOCH};

use anyhow::{Context, Result};
use aws_lc_rs::{
    rand::SystemRandom,
    signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair},
};
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD as BASE64};
use rustls::{ServerConfig, crypto::aws_lc_rs as crypto};
use serde_json::{Value, json};
use tokio_rustls::TlsAcceptor;

pub struct Provider {
    pub issuer: String,
    /// Its own, in PEM form.
    pub certificate: String,
    pub tls: TlsAcceptor,
    key: EcdsaKeyPair,
}

impl Provider {
    /// For a server at this address.
    pub fn new(address: SocketAddr) -> Result<Self> {
        let made = rcgen::generate_simple_self_signed([address.ip().to_string()])?;
        let config = ServerConfig::builder_with_provider(crypto::default_provider().into())
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_single_cert(vec![made.cert.der().clone()], made.signing_key.into())?;
        Ok(Self {
            issuer: format!("https://{address}"),
            certificate: made.cert.pem(),
            tls: Arc::new(config).into(),
            key: EcdsaKeyPair::generate(&ECDSA_P256_SHA256_FIXED_SIGNING)?,
        })
    }

    pub fn respond(&self, path: &str, form: &str) -> Result<Value> {
        let issuer = &self.issuer;
        Ok(match path {
            "/keys" => jwks(&self.key),
            "/token" => {
                let (person, nonce) = parameter(form, "code")?.split_once('.').context("a wrong code")?;
                let now = UNIX_EPOCH.elapsed()?.as_secs();
                let claims = json!({
                    "iss": issuer, "aud": "bench", "sub": person, "nonce": nonce, "iat": now, "exp": now + 86_400,
                    "email": format!("{person}@example.com"), "email_verified": true, "groups": [person.split('-').next()],
                });
                let token = sign(&self.key, &claims)?;
                json!({ "access_token": "unused", "token_type": "Bearer", "expires_in": 86_400, "id_token": token })
            }
            _ => json!({
                "issuer": issuer,
                "authorization_endpoint": format!("{issuer}/authorize"),
                "token_endpoint": format!("{issuer}/token"),
                "jwks_uri": format!("{issuer}/keys"),
                "id_token_signing_alg_values_supported": ["ES256"],
            }),
        })
    }
}

/// A value in a query or form, as it is written there.
pub fn parameter<'t>(text: &'t str, name: &str) -> Result<&'t str> {
    let value = text.split(['?', '&']).find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='));
    value.with_context(|| format!("no `{name}` in {text:.400}"))
}

pub fn jwks(key: &EcdsaKeyPair) -> Value {
    let (x, y) = key.public_key().as_ref()[1..].split_at(32);
    let jwk = json!({ "kty": "EC", "crv": "P-256", "alg": "ES256", "x": BASE64.encode(x), "y": BASE64.encode(y) });
    json!({ "keys": [jwk] })
}

pub fn sign(key: &EcdsaKeyPair, claims: &Value) -> Result<String> {
    let signed = format!("{}.{}", BASE64.encode(r#"{"alg":"ES256","typ":"JWT"}"#), BASE64.encode(claims.to_string()));
    Ok(format!("{signed}.{}", BASE64.encode(key.sign(&SystemRandom::new(), signed.as_bytes())?)))
}
