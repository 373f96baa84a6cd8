//! Issuers of tokens for programs: where their keys are, and which of their tokens prove who calls.

use octelium_http::client::HttpClient;
use serde_json::Value;
use url::Url;

use crate::{
    jwt::{self, Claims, Expected, JwtError, Keys, Unverified},
    oauth::{self, ProviderError},
};

/// An issuer's name and keys.
pub struct Signer {
    /// Exactly as tokens must have it.
    pub issuer: String,
    pub keys: Keys,
}

impl Signer {
    /// The issuer at this URL, which has no slash at its end. Unlike a provider for people, it may have no endpoints.
    pub async fn discover(http: &dyn HttpClient, issuer_url: &str) -> Result<Self, ProviderError> {
        let url = https(&format!("{issuer_url}/.well-known/openid-configuration"))?;
        let document = jwt::object(&oauth::get(http, &url, None, None).await?.body).unwrap_or_default();
        let text = |name: &str| document.get(name).and_then(Value::as_str);
        let incomplete = || ProviderError::malformed(&url, "names no issuer or no jwks_uri");
        let (issuer, jwks) = text("issuer").zip(text("jwks_uri")).ok_or_else(incomplete)?;
        if issuer.trim_end_matches('/') != issuer_url {
            return Err(ProviderError::Issuer(jwt::short(issuer)));
        }
        let jwks = https(jwks).map_err(|_| ProviderError::malformed(&url, "names an endpoint that isn't HTTPS"))?;
        Self::fetch(http, issuer, jwks.as_str()).await
    }

    pub async fn fetch(http: &dyn HttpClient, issuer: &str, jwks_url: &str) -> Result<Self, ProviderError> {
        Self::read(issuer, &oauth::get(http, &https(jwks_url)?, None, None).await?.body)
    }

    pub fn read(issuer: &str, jwks: &[u8]) -> Result<Self, ProviderError> {
        Ok(Self { issuer: issuer.to_owned(), keys: Keys::parse(jwks)? })
    }

    /// The claims of an assertion or an access token, if it has this audience in this claim.
    pub fn verify<'t>(
        &self,
        token: &'t Unverified<'_>,
        (audience_claim, audience): (&str, &str),
        now_unix: i64,
    ) -> Result<&'t Claims, JwtError> {
        jwt::require(&token.claims, "iss", &self.issuer)?;
        self.keys.check_signature(token)?;
        jwt::check(&token.claims, &Expected { issuer: &self.issuer, audience, now_unix }, audience_claim)?;
        jwt::subject(&token.claims)?;
        other_kind(token).map_or(Ok(&token.claims), |kind| Err(JwtError::OtherKind(kind)))
    }
}

fn https(text: &str) -> Result<Url, ProviderError> {
    let url = Url::parse(text).ok().filter(|url| url.scheme() == "https");
    url.ok_or_else(|| ProviderError::Malformed { url: jwt::short(text), fault: "it is no https URL" })
}

/// What a token is, if it shows that it wasn't made to be presented by whoever holds it. An issuer signs all kinds with
/// the same keys, and often for the same audience (RFC 8725 §2.8).
fn other_kind(Unverified { header, claims, .. }: &Unverified<'_>) -> Option<&'static str> {
    let lower = |members: &Claims, name| members.get(name).and_then(Value::as_str).map(str::to_ascii_lowercase);
    let media = lower(header, "typ").unwrap_or_default();
    let media = media.trim_start_matches("application/");
    // The first is Keycloak's, and the second Cognito's.
    let kind = lower(claims, "typ").or_else(|| lower(claims, "token_use")).unwrap_or_default();
    // Some access tokens repeat the nonce of their log-in.
    let is_access = media == "at+jwt" || matches!(&*kind, "bearer" | "access");
    if claims.contains_key("events") || media == "logout+jwt" || kind == "logout" {
        Some("a log-out token or another event")
    } else if kind == "id" || !is_access && ["nonce", "at_hash", "c_hash"].iter().any(|name| claims.contains_key(*name))
    {
        Some("the ID token of a person's log-in; send the access token")
    } else if matches!(&*kind, "refresh" | "offline") {
        Some("a refresh token")
    } else if claims.contains_key("cnf") {
        Some("bound to a key by `cnf`, and the gateway checks no proof of possession")
    } else if !matches!(media, "" | "jwt" | "jose" | "at+jwt" | "client-authentication+jwt") {
        Some("of another `typ` than JWT or at+jwt")
    } else {
        None
    }
}
