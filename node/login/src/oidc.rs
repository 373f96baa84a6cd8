//! OpenID Connect: discovery, the authorization request, the ID token and UserInfo.

use std::time::UNIX_EPOCH;

use octelium_api::core::identity_provider::spec::Oidc;
use octelium_http::client::HttpClient;
use serde_json::Value;
use url::Url;

use crate::{
    jwt::{self, Claims, Expected, JwtError, Keys},
    oauth::{self, Attempt, Client, Grant, ProviderError, Tokens},
};

const GOOGLE: &str = "https://accounts.google.com";
const ENTRA: &str = "https://login.microsoftonline.";

/// What a provider says of itself. All its URLs are HTTPS.
#[derive(Debug, Clone)]
pub struct Metadata {
    /// Exactly as tokens must have it.
    pub issuer: String,
    authorization: Url,
    token: Url,
    jwks: Url,
    user_info: Option<Url>,
    pub end_session: Option<Url>,
    takes_basic: bool,
    takes_form: bool,
    /// Whether it names itself in each authorization response (RFC 9207).
    sends_issuer: bool,
    /// The `prompt` that lets a person choose another account.
    switch_prompt: &'static str,
    /// Whether it lists its grant types, and `refresh_token` isn't one.
    lacks_refresh: bool,
}

/// Fetches the metadata of the provider at `issuer_url`, which has no slash at its end. Also returns the time by its `Date`.
pub async fn discover(http: &dyn HttpClient, issuer_url: &str) -> Result<(Metadata, Option<i64>), ProviderError> {
    let url = Url::parse(&format!("{issuer_url}/.well-known/openid-configuration"));
    let url = url.map_err(|_| ProviderError::Malformed { url: issuer_url.to_owned(), fault: "it is no URL" })?;
    let fetched = oauth::get(http, &url, None, None).await?;
    let metadata = Metadata::parse(&fetched.body).map_err(|fault| ProviderError::malformed(&url, fault))?;
    if metadata.issuer.trim_end_matches('/') != issuer_url {
        return Err(ProviderError::Issuer(jwt::short(&metadata.issuer)));
    }
    let header = |name| str::from_utf8(fetched.headers.get(name)?).ok();
    let date = header("date").and_then(|date| httpdate::parse_http_date(date).ok()?.duration_since(UNIX_EPOCH).ok());
    // A cache keeps the date of the response that it stored.
    let age = header("age").and_then(|age| age.parse::<u32>().ok()).unwrap_or_default();
    Ok((metadata, date.map(|date| date.as_secs().cast_signed() + i64::from(age))))
}

impl Metadata {
    /// Reads a discovery document. The error completes "it answers, but".
    pub fn parse(bytes: &[u8]) -> Result<Self, &'static str> {
        let document = Value::Object(jwt::object(bytes).ok_or("not with a JSON object")?);
        let url = |name: &str| match document[name].as_str().filter(|text| !text.is_empty()).map(Url::parse) {
            None => Ok(None),
            Some(Ok(url)) if url.scheme() == "https" => Ok(Some(url)),
            Some(_) => Err("names an endpoint that isn't HTTPS"),
        };
        let lists = |name: &str, value: &str| document[name].as_array().map(|all| all.iter().any(|one| one == value));
        let issuer = document["issuer"].as_str().ok_or("names no issuer")?;
        let methods = "token_endpoint_auth_methods_supported";
        let takes_form = lists(methods, "client_secret_post") == Some(true);
        // Google and Entra have `select_account`, and don't say so.
        let selects = lists("prompt_values_supported", "select_account")
            .unwrap_or_else(|| [GOOGLE, ENTRA].iter().any(|url| issuer.starts_with(url)));
        Ok(Self {
            issuer: issuer.to_owned(),
            authorization: url("authorization_endpoint")?.ok_or("names no authorization_endpoint")?,
            token: url("token_endpoint")?.ok_or("names no token_endpoint")?,
            jwks: url("jwks_uri")?.ok_or("names no jwks_uri")?,
            user_info: url("userinfo_endpoint")?,
            end_session: url("end_session_endpoint")?,
            takes_basic: lists(methods, "client_secret_basic") != Some(false) || !takes_form,
            takes_form,
            sends_issuer: document["authorization_response_iss_parameter_supported"] == true,
            switch_prompt: if selects { "select_account" } else { "login" },
            lacks_refresh: lists("grant_types_supported", "refresh_token") == Some(false),
        })
    }

    pub async fn keys(&self, http: &dyn HttpClient) -> Result<Keys, ProviderError> {
        Ok(Keys::parse(&oauth::get(http, &self.jwks, None, None).await?.body)?)
    }

    /// Where the browser goes.
    pub fn authorization(&self, client: &Client<'_>, spec: &Oidc, attempt: &Attempt<'_>) -> Url {
        let more: Vec<&str> = spec.scopes.iter().map(String::as_str).filter(|scope| *scope != "openid").collect();
        let scope = if spec.scopes.is_empty() { "profile email".to_owned() } else { more.join(" ") };
        let mut url = client.authorization(&self.authorization, format!("openid {scope}").trim_end(), attempt);
        let mut parameters = spec.parameters.clone();
        if let Some(age) = attempt.age_max {
            let configured = parameters.get("max_age").and_then(|age| age.parse().ok());
            parameters.insert("max_age".to_owned(), age.min(configured.unwrap_or(age)).to_string());
        }
        if attempt.is_switch {
            parameters.insert("prompt".to_owned(), self.switch_prompt.to_owned());
        }
        url.query_pairs_mut().append_pair("nonce", attempt.nonce).extend_pairs(parameters);
        url
    }

    /// Why these settings get no refresh token, as far as that is known without a log-in.
    pub fn refresh_obstacle(&self, spec: &Oidc) -> Option<&'static str> {
        let has = |name: &str, value: &str| spec.parameters.get(name).is_some_and(|given| given.contains(value));
        if self.issuer.starts_with(GOOGLE) && !(has("access_type", "offline") && has("prompt", "consent")) {
            Some("Google needs `oidc.parameters: {access_type: offline, prompt: consent}`")
        } else if self.issuer.starts_with(ENTRA) && !spec.scopes.iter().any(|scope| scope == "offline_access") {
            Some("Entra needs `oidc.scopes: [profile, email, offline_access]`")
        } else {
            self.lacks_refresh.then_some("the provider has no grant type `refresh_token`")
        }
    }

    /// Checks the `iss` of an authorization response: with several providers, one could pass on another's code.
    pub fn check_issuer(&self, named: Option<&str>) -> Result<(), ProviderError> {
        match named {
            Some(named) if named == self.issuer => Ok(()),
            None if !self.sends_issuer => Ok(()),
            _ => Err(ProviderError::malformed(&self.authorization, "the response's `iss` is missing or another")),
        }
    }

    pub async fn redeem(&self, client: &Client<'_>, grant: Grant<'_>) -> Result<Tokens, ProviderError> {
        match client.redeem(&self.token, grant, self.takes_basic).await {
            // Some providers announce both ways, and hold each client to the one that it was registered with.
            Err(ProviderError::Client(_)) if self.takes_basic && self.takes_form => {
                client.redeem(&self.token, grant, false).await
            }
            result => result,
        }
    }

    /// The claims of an ID token (OpenID Connect Core §3.1.3.7). One from a refresh needs no nonce (§12.2).
    pub fn verify(
        &self,
        keys: &Keys,
        token: &str,
        (client_id, nonce): (&str, Option<&str>),
        now_unix: i64,
    ) -> Result<Claims, JwtError> {
        let claims = keys.verify(token, &Expected { issuer: &self.issuer, audience: client_id, now_unix })?;
        if let Some(nonce) = nonce {
            jwt::require(&claims, "nonce", nonce).map_err(|_| JwtError::Missing("nonce"))?;
        }
        if claims.contains_key("azp") {
            jwt::require(&claims, "azp", client_id)?;
        }
        Ok(claims)
    }

    pub fn has_user_info(&self) -> bool {
        self.user_info.is_some()
    }

    /// Adds what UserInfo says and the ID token doesn't, if the provider has that endpoint.
    pub async fn add_user_info(
        &self,
        http: &dyn HttpClient,
        token: &str,
        claims: &mut Claims,
    ) -> Result<(), ProviderError> {
        let Some(url) = &self.user_info else { return Ok(()) };
        let mut more = oauth::get_object(http, url, token).await?;
        if more.get("sub") != claims.get("sub") {
            return Err(ProviderError::malformed(url, "about another `sub`"));
        }
        // `email_verified` is about the address beside it.
        match claims.get("email") {
            None => drop(claims.remove("email_verified")),
            own if own != more.get("email") => drop(more.remove("email_verified")),
            Some(_) => {}
        }
        for (name, value) in more.into_iter().filter(|(name, _)| !["auth_time", "acr", "amr"].contains(&&**name)) {
            claims.entry(name).or_insert(value);
        }
        Ok(())
    }
}
