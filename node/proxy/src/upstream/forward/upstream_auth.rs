//! The credential that the upstream gets in place of the caller's.

use std::{pin::pin, sync::Arc};

use futures_util::FutureExt;
use http::{HeaderName, HeaderValue, Method, header};
use octelium_actors::router::{
    EffectiveConfig, KeySource, Route, Routes, SecretName, SigningKey, TokenClient, UpstreamAuth,
};
use octelium_http::Headers;
use zeroize::Zeroizing;

use super::Forwarder;
use crate::{
    Now,
    decision::in_flight,
    exchange::Exchange,
    inbound::body,
    observe::telemetry::timeline::Operation,
    respond::{Code, Rejection},
    upstream::{
        secrets::HeaderFormat,
        sigv4::{self, AccessKey},
        tokens::Issued,
    },
};

/// A credential that is ready to be sent.
pub enum Credential<'a> {
    /// A header and its value.
    Header(HeaderName, HeaderValue),
    /// A signature over the request. It is made last, when the rest of the request is final.
    Signature(Signature<'a>),
}

/// What a signature needs beside the request's head.
pub struct Signature<'a> {
    scope: &'a SigningKey,
    key: AccessKey,
    /// The body's hash, or the constant that takes its place.
    payload: String,
}

impl Forwarder {
    /// Gets the credential. For a signature it reads the whole body.
    ///
    /// # Errors
    /// If there is no credential: the request must not be sent without it.
    pub(super) async fn credential<'a>(
        &self,
        (auth, config): (&'a UpstreamAuth, &EffectiveConfig),
        exchange: &mut Exchange,
        route: &Route,
        routes: &Routes,
    ) -> Result<Credential<'a>, Rejection> {
        let header = |name: &HeaderName, secret: &Arc<str>, format: HeaderFormat| {
            Ok(Credential::Header(name.clone(), self.secrets.header(routes, secret, format)?))
        };
        let named = |secret: &'a SecretName| match secret {
            SecretName::Fixed(name) => Ok(name.clone()),
            SecretName::Eval(_) => match exchange.outcome.headers.secret.clone() {
                Some(name) if octelium_api::name::suffix(&name) == route.team() => Ok(name),
                Some(_) => Err(Rejection::new(Code::SecretUnavailable, "fromSecretEval names a Secret of others")),
                None => Err(Rejection::new(Code::SecretUnavailable, "fromSecretEval has no value")),
            },
        };
        match auth {
            UpstreamAuth::Bearer { secret } => header(&header::AUTHORIZATION, &named(secret)?, HeaderFormat::Bearer),
            UpstreamAuth::Basic { username, secret } => {
                header(&header::AUTHORIZATION, secret, HeaderFormat::Basic(username.clone()))
            }
            UpstreamAuth::Custom { header: name, secret } => header(name, &named(secret)?, HeaderFormat::Plain),
            // Boxed: few Services have this, and other requests shouldn't hold memory for it.
            UpstreamAuth::Token(client) => match Box::pin(self.issued(client, config, exchange, routes)).await? {
                Issued::Bearer(token) => Ok(Credential::Header(header::AUTHORIZATION, token)),
                Issued::Key(_) => Err(Rejection::new(Code::TokenUnavailable, "a key was issued for a token")),
            },
            UpstreamAuth::SigV4(scope) => {
                // The body first: it may take longer than an issued key lasts.
                let signing = async {
                    let payload = payload(exchange, route).await?;
                    let key = self.access_key(&scope.source, config, exchange, routes).await?;
                    Ok(Credential::Signature(Signature { scope, key, payload }))
                };
                Box::pin(signing).await
            }
            UpstreamAuth::UserToken(client) => {
                let token = Box::pin(self.user_tokens.get(client, exchange, route, routes, None)).await?;
                Ok(Credential::Header(header::AUTHORIZATION, token))
            }
            UpstreamAuth::Invalid(cause) => Err(Rejection::new(Code::ServiceInvalid, cause)),
        }
    }

    async fn access_key(
        &self,
        source: &KeySource,
        config: &EffectiveConfig,
        exchange: &mut Exchange,
        routes: &Routes,
    ) -> Result<AccessKey, Rejection> {
        match source {
            KeySource::Stored { id, secret, session } => {
                let open = |name| self.secrets.header(routes, name, HeaderFormat::Plain);
                Ok(AccessKey {
                    id: id.clone(),
                    secret: open(secret)?,
                    session: session.as_ref().map(open).transpose()?,
                })
            }
            KeySource::Issued(client) => match self.issued(client, config, exchange, routes).await? {
                Issued::Key(key) => Ok(key),
                Issued::Bearer(_) => Err(Rejection::new(Code::TokenUnavailable, "a token was issued for a key")),
            },
        }
    }

    async fn issued(
        &self,
        client: &Arc<TokenClient>,
        config: &EffectiveConfig,
        exchange: &mut Exchange,
        routes: &Routes,
    ) -> Result<Issued, Rejection> {
        let version = match client.secret() {
            Some(name) => {
                let missing = || Rejection::new(Code::SecretUnavailable, format!("Secret `{name}` does not exist"));
                Some(routes.secrets.get(name).ok_or_else(missing)?)
            }
            None => {
                self.upstream_tokens
                    .workload()
                    .check(config)
                    .map_err(|cause| Rejection::new(Code::TokenUnavailable, cause))?;
                None
            }
        };
        let line = match &**client {
            TokenClient::OAuth2(client) => Some(self.secrets.header(routes, &client.secret, HeaderFormat::Plain)?),
            _ => None,
        };
        let secret = || match (&line, version) {
            (Some(line), _) => Ok(Zeroizing::new(line.as_bytes().to_vec())),
            (None, Some(file)) => self.secrets.open(file.object.name(), file),
            (None, None) => Ok(Zeroizing::default()),
        };
        let mut getting = pin!(self.upstream_tokens.get(client, version, secret));
        let token = match getting.as_mut().now_or_never() {
            Some(known) => known,
            None => {
                exchange.request.timeline.begin(|| Operation::TokenFetch(client.clone()));
                let fetched = in_flight::or_revoked(exchange, getting).await?;
                exchange.request.timeline.end(fetched.is_err().then_some(Code::TokenUnavailable).into());
                fetched
            }
        };
        token.map_err(|cause| Rejection::new(Code::TokenUnavailable, cause))
    }
}

/// What a signature says of the body: its hash, or a constant if the caller sends it in unsigned chunks.
async fn payload(exchange: &mut Exchange, route: &Route) -> Result<String, Rejection> {
    let declared = exchange.request.headers.get(sigv4::PAYLOAD.as_str()).unwrap_or_default();
    if declared == sigv4::UNSIGNED_PIECES.as_bytes() {
        return Ok(sigv4::UNSIGNED_PIECES.to_owned());
    }
    if declared.starts_with(b"STREAMING-") {
        // If the gateway signed the body as it is, the upstream would take the chunks' framing for content.
        let cause = "each piece of the body is signed with the caller's own key (aws-chunked), which can't be replaced";
        return Err(Rejection::new(Code::BodyEncoded, cause));
    }
    body::sha256(exchange, route).await
}

impl Credential<'_> {
    /// The value of the header with its secret. Of a signature, only a session token is sent.
    pub fn sent(&self) -> Option<&HeaderValue> {
        match self {
            Self::Header(_, value) => Some(value),
            Self::Signature(signature) => signature.key.session.as_ref(),
        }
    }

    /// Sets the credential's header, or removes `Authorization` where [`Self::sign`] sets it later. The caller's header
    /// is removed in every spelling.
    pub fn set(&self, headers: &mut Headers) {
        match self {
            Self::Header(name, value) => {
                headers.remove_all_spellings(name);
                headers.append(name, value);
            }
            Self::Signature(_) => headers.remove_all_spellings(header::AUTHORIZATION),
        }
    }

    /// Signs the final request, if this credential is a signature.
    pub fn sign(&self, method: &Method, target: &str, headers: &mut Headers) {
        if let Self::Signature(Signature { scope, key, payload }) = self {
            sigv4::sign(scope, key, Now::read().time, method, target, payload, headers);
        }
    }
}
