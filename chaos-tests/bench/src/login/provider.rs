//! A mock OpenID provider without pages. It takes any code of the form `PERSON.NONCE`, and vouches for that person.
//! Their group is their name up to its first `-`.

use std::{
    sync::{Arc, OnceLock},
    time::UNIX_EPOCH,
};

use anyhow::{Context, Result};
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair};
use rustls::{ServerConfig, crypto::aws_lc_rs as crypto};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};
use tokio_rustls::TlsAcceptor;

use super::parameter;
use crate::{
    client::content_length,
    table::keys::{jwks, sign},
    upstream,
};

static PROVIDER: OnceLock<Provider> = OnceLock::new();

pub struct Provider {
    pub issuer: String,
    /// Its own, in PEM form.
    pub certificate: String,
    tls: TlsAcceptor,
    key: EcdsaKeyPair,
}

/// Starts on a free port.
pub fn start() -> Result<&'static Provider> {
    let made = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()])?;
    let config = ServerConfig::builder_with_provider(crypto::default_provider().into())
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_single_cert(vec![made.cert.der().clone()], made.signing_key.into())?;
    let provider = Provider {
        issuer: format!("https://{}", upstream::listen(0, serve)?),
        certificate: made.cert.pem(),
        tls: Arc::new(config).into(),
        key: EcdsaKeyPair::generate(&ECDSA_P256_SHA256_FIXED_SIGNING)?,
    };
    Ok(PROVIDER.get_or_init(|| provider))
}

async fn serve(stream: TcpStream) -> Result<()> {
    let provider = PROVIDER.get().context("it hasn't started")?;
    let (mut stream, mut received) = (provider.tls.accept(stream).await?, Vec::with_capacity(2048));
    while stream.read_buf(&mut received).await? > 0 {
        let mut headers = [httparse::EMPTY_HEADER; 64];
        let mut request = httparse::Request::new(&mut headers);
        let httparse::Status::Complete(head) = request.parse(&received)? else { continue };
        let Some(form) = received.get(head..head + content_length(request.headers).unwrap_or(0)) else { continue };
        let body = provider.respond(request.path.unwrap_or_default(), str::from_utf8(form)?)?.to_string();
        let head = format!("HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nContent-Length: {}", body.len());
        stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).await?;
        stream.flush().await?;
        received.clear();
    }
    Ok(())
}

impl Provider {
    fn respond(&self, path: &str, form: &str) -> Result<Value> {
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
