//! The gateway as the client of a provider that gives it a person's token for an upstream.

use std::time::Duration;

use http::{HeaderValue, Method, StatusCode, header};
use octelium_api::{core::service::spec::config::http::auth::UserToken, validate::url::protected};
use octelium_http::{
    Headers, challenge,
    client::{Fetch, HttpClient},
};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use url::Url;

use crate::{
    jwt,
    oauth::{self, Attempt, Client, Grant, ProviderError},
};

/// Longer than at a log-in: a response that is given up may hold the only refresh token that is still valid.
pub const TIMEOUT: Duration = Duration::from_secs(10);
/// A token has to fit into the head of a request.
const TOKEN_BYTES_MAX: usize = 16 << 10;
pub(crate) const OFFLINE: &str = "offline_access";

/// A provider. All its URLs are [`protected`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Server {
    /// Empty if the endpoints are written in the Service.
    pub issuer: String,
    pub authorization: String,
    pub token: String,
    /// Empty if it has none.
    pub revocation: String,
    /// What the upstream calls itself, which tokens are asked for (RFC 8707). Empty if it doesn't say.
    pub resource: String,
    /// Whether the client's secret goes into the `Authorization` header.
    pub is_basic: bool,
    /// Whether it names itself in each authorization response (RFC 9207).
    pub sends_issuer: bool,
    /// What it calls itself, if that isn't `issuer`. Registrations go by `issuer`, since any server could claim this name.
    #[serde(skip)]
    pub metadata_issuer: Option<String>,
    /// Whether it gets `prompt=consent` with `offline_access`, which it may ignore otherwise (OpenID Connect Core §11).
    #[serde(skip)]
    pub takes_consent_prompt: bool,
}

/// What a provider has issued.
pub struct Issued {
    pub access: String,
    /// Empty if there is none, or no new one.
    pub refresh: String,
    pub life_seconds: Option<i64>,
}

/// A URL that the document at `source` names. No server out there may lead the gateway to a port of its own machine.
pub(crate) fn named(source: &Url, text: &str) -> Option<Url> {
    protected(text).ok().filter(|url| url.scheme() == "https" || source.scheme() == "http")
}

fn parse(text: &str) -> Result<Url, ProviderError> {
    protected(text).map_err(|_| ProviderError::Malformed { url: jwt::short(text), fault: "it is no https URL" })
}

/// The well-known URL with the path of `url` behind it (RFC 8414 §3.1, RFC 9728 §3.1).
fn well_known(url: &Url, name: &str) -> String {
    format!("/.well-known/{name}{}", url.path().trim_end_matches('/'))
}

/// The first JSON object at one of these paths. Some sites answer any path with a page.
async fn first(http: &dyn HttpClient, base: &Url, mut paths: Vec<String>) -> Result<(Url, Value), ProviderError> {
    paths.dedup();
    let mut failure = ProviderError::malformed(base, "has no metadata");
    for path in paths {
        let mut url = base.clone();
        url.set_path(&path);
        failure = match oauth::get(http, &url, None, None).await.map(|fetched| jwt::object(&fetched.body)) {
            Ok(Some(document)) => return Ok((url, document.into())),
            Ok(None) => ProviderError::malformed(&url, "not with a JSON object"),
            Err(error @ ProviderError::Status { .. }) => error,
            Err(error) => return Err(error),
        };
    }
    Err(failure)
}

/// The `resource_metadata` of a `WWW-Authenticate` header (RFC 9728 §5.1).
pub fn metadata_url(upstream: &Url, header: &[u8]) -> Option<Url> {
    named(upstream, challenge::parameter(header, "resource_metadata")?)
}

/// What an upstream calls itself in its metadata, and the issuers that it names. `None` if that is about another resource.
pub fn read_resource(upstream: &Url, document: &Value) -> Option<(String, Vec<String>)> {
    let resource = document["resource"].as_str()?;
    let url = protected(resource).ok().filter(|url| url.origin() == upstream.origin())?;
    let rest = upstream.path().strip_prefix(url.path().trim_end_matches('/'))?;
    let issuers = document["authorization_servers"].as_array()?.iter().filter_map(Value::as_str);
    let issuers = issuers.filter(|issuer| named(upstream, issuer).is_some()).map(str::to_owned);
    (rest.is_empty() || rest.starts_with('/')).then(|| (resource.to_owned(), issuers.collect()))
}

/// What an upstream says of itself.
#[derive(Default)]
struct Resource {
    name: String,
    issuers: Vec<String>,
    metadata: Value,
}

/// A provider, and the documents that led to it. One that wasn't read is null.
pub(crate) struct Discovered {
    pub server: Server,
    pub server_metadata: Value,
    pub resource_metadata: Value,
    /// The upstream's `WWW-Authenticate` headers.
    pub challenges: Vec<Vec<u8>>,
}

/// The `WWW-Authenticate` headers with which the upstream refuses a stranger.
async fn challenges_of(http: &dyn HttpClient, upstream: &Url) -> Result<Vec<Vec<u8>>, ProviderError> {
    let get = Fetch { method: Method::GET, url: upstream.clone(), headers: Headers::new(), body: Default::default() };
    let mut refusal = oauth::send(http, get, oauth::LIMITS).await?;
    // An MCP server may take only POST.
    if refusal.status == StatusCode::METHOD_NOT_ALLOWED {
        let mut headers = Headers::new();
        headers.append(header::CONTENT_TYPE, &HeaderValue::from_static("application/json"));
        let body = r#"{"jsonrpc":"2.0","id":0,"method":"ping"}"#.into();
        let ping = Fetch { method: Method::POST, url: upstream.clone(), headers, body };
        refusal = oauth::send(http, ping, oauth::LIMITS).await?;
    }
    Ok(refusal.headers.get_all(header::WWW_AUTHENTICATE.as_str()).map(<[u8]>::to_vec).collect())
}

/// The metadata that a challenge names comes first: the well-known one may be about another server on the same host.
async fn ask_upstream(
    http: &dyn HttpClient,
    upstream: &Url,
    challenges: &[Vec<u8>],
) -> Result<Resource, ProviderError> {
    const NAME: &str = "oauth-protected-resource";
    let read = |(url, document): (Url, Value)| {
        read_resource(upstream, &document)
            .map(|(name, issuers)| Resource { name, issuers, metadata: document })
            .ok_or_else(|| ProviderError::malformed(&url, "not with this upstream's metadata"))
    };

    let challenged = match challenges.iter().find_map(|header| metadata_url(upstream, header)) {
        Some(url) => first(http, &url, vec![url.path().to_owned()]).await.and_then(read),
        None => Err(ProviderError::Unnamed("has no metadata that names its provider")),
    };
    // A passing failure mustn't lead to another provider. But a server behind a proxy may name an address that nobody reaches.
    let is_final = match &challenged {
        Ok(_) => true,
        Err(ProviderError::Status { status, .. }) => matches!(status.as_u16(), 429 | 500..),
        Err(ProviderError::Unreachable { url, .. }) => {
            Url::parse(url).is_ok_and(|url| url.origin() == upstream.origin())
        }
        Err(_) => false,
    };
    if is_final {
        return challenged;
    }
    match first(http, upstream, vec![well_known(upstream, NAME), format!("/.well-known/{NAME}")]).await {
        Err(ProviderError::Status { .. } | ProviderError::Malformed { .. }) => challenged,
        found => found.and_then(read),
    }
}

fn is_same(issuer: &Url, text: &str) -> bool {
    protected(text).is_ok_and(|url| url.as_str().trim_end_matches('/') == issuer.as_str().trim_end_matches('/'))
}

/// Entra ID needs no prompt for a refresh token. With one, it stops everyone for whom only administrators may consent.
/// It has many hosts, and MCP servers copy its endpoints into metadata of their own.
fn is_entra(metadata: &Value) -> bool {
    metadata["cloud_instance_name"].is_string()
        || metadata["authorization_endpoint"].as_str().is_some_and(|url| url.contains("/oauth2/v2.0/authorize"))
}

impl Server {
    /// The provider of `block`. `upstream` is `None` where the gateway can't ask it over TLS.
    pub async fn find(http: &dyn HttpClient, block: &UserToken, upstream: Option<&Url>) -> Result<Self, ProviderError> {
        if !block.token_url.is_empty() {
            return Ok(Self {
                authorization: block.authorization_url.clone(),
                token: block.token_url.clone(),
                revocation: block.revocation_url.clone(),
                is_basic: true,
                ..Self::default()
            });
        }
        Ok(Self::discover(http, block, upstream).await?.server)
    }

    pub(crate) async fn discover(
        http: &dyn HttpClient,
        block: &UserToken,
        upstream: Option<&Url>,
    ) -> Result<Discovered, ProviderError> {
        let mut challenges = Vec::new();
        let mut told = Err(ProviderError::Unnamed("can't be asked for its provider over TLS"));
        if let Some(upstream) = upstream {
            // It may serve a stranger an endless stream, and still have metadata.
            challenges = challenges_of(http, upstream).await.unwrap_or_default();
            told = ask_upstream(http, upstream, &challenges).await;
        }

        let written = block.issuer_url.trim_end_matches('/');
        let mut unnamed = "names no provider with https";
        let (issuer, resource) = match told {
            told if !written.is_empty() => {
                let agrees = |told: &Resource| told.issuers.iter().any(|one| one.trim_end_matches('/') == written);
                (Some(written.to_owned()), told.ok().filter(agrees).unwrap_or_default())
            }
            Ok(told) => (told.issuers.first().cloned(), told),
            Err(ProviderError::Unnamed(fault)) => {
                unnamed = fault;
                (None, Resource::default())
            }
            Err(error) => return Err(error),
        };
        let unnamed = ProviderError::Unnamed(unnamed);
        let (server, server_metadata) = match (issuer, upstream) {
            (Some(issuer), _) => Self::fetch(http, block, &issuer).await?,
            // A server of MCP 2025-03-26 is its own provider.
            (None, Some(upstream)) => match Self::fetch(http, block, &upstream.origin().ascii_serialization()).await {
                Err(error @ ProviderError::MetadataIssuer { .. }) => return Err(error),
                found => found.map_err(|_| unnamed)?,
            },
            (None, None) => return Err(unnamed),
        };
        let server = Self { resource: resource.name, ..server };
        Ok(Discovered { server, server_metadata, resource_metadata: resource.metadata, challenges })
    }

    /// The provider at this URL, and its metadata.
    async fn fetch(http: &dyn HttpClient, block: &UserToken, location: &str) -> Result<(Self, Value), ProviderError> {
        let issuer = parse(location)?;
        let behind = format!("{}/.well-known/openid-configuration", issuer.path().trim_end_matches('/'));
        let paths = vec![
            well_known(&issuer, "oauth-authorization-server"),
            well_known(&issuer, "openid-configuration"),
            behind,
        ];
        let (url, mut document) = first(http, &issuer, paths).await?;

        let metadata_issuer = document["issuer"].as_str().filter(|text| !is_same(&issuer, text)).map(str::to_owned);
        if let Some(other) = &metadata_issuer {
            if !protected(&block.metadata_issuer).is_ok_and(|allowed| is_same(&allowed, other)) {
                return Err(ProviderError::MetadataIssuer { issuer: jwt::short(other), url: jwt::short(location) });
            }
            document["issuer"] = location.into();
        }

        let server = Self::read(&issuer, &document).map_err(|fault| ProviderError::malformed(&url, fault))?;
        let takes_consent_prompt = server.takes_consent_prompt && !block.disable_consent_prompt;
        Ok((Self { metadata_issuer, takes_consent_prompt, ..server }, document))
    }

    /// Reads the metadata of `issuer` (RFC 8414 §2). The error completes "it answers, but".
    pub fn read(issuer: &Url, document: &Value) -> Result<Self, &'static str> {
        let lists = |name: &str, value: &str| document[name].as_array().map(|all| all.iter().any(|one| one == value));
        // One that takes only ID-JAGs needs no page for people.
        let has_codes = lists("grant_types_supported", "authorization_code") != Some(false);
        let endpoint = |name: &str| match document[name].as_str().unwrap_or_default() {
            "" if name == "revocation_endpoint" || name == "authorization_endpoint" && !has_codes => Ok(String::new()),
            text => named(issuer, text).map(String::from).ok_or("lacks an endpoint, or names one that isn't HTTPS"),
        };
        if lists("code_challenge_methods_supported", "S256") == Some(false) {
            return Err("has no PKCE with S256");
        }
        Ok(Self {
            issuer: document["issuer"]
                .as_str()
                .filter(|text| is_same(issuer, text))
                .ok_or("names another issuer")?
                .to_owned(),
            authorization: endpoint("authorization_endpoint")?,
            token: endpoint("token_endpoint")?,
            revocation: endpoint("revocation_endpoint")?,
            resource: String::new(),
            is_basic: lists("token_endpoint_auth_methods_supported", "client_secret_basic") != Some(false),
            sends_issuer: document["authorization_response_iss_parameter_supported"] == true,
            metadata_issuer: None,
            takes_consent_prompt: !is_entra(document) && lists("prompt_values_supported", "consent") != Some(false),
        })
    }

    /// Where the browser goes.
    pub fn authorization(
        &self,
        client: &Client<'_>,
        scopes: &[String],
        (state, verifier): (&str, &str),
    ) -> Result<Url, ProviderError> {
        if self.authorization.is_empty() {
            let fault = "has no `authorization_endpoint` at which people could connect";
            return Err(ProviderError::Malformed { url: jwt::short(&self.issuer), fault });
        }
        let attempt = Attempt { state, verifier, nonce: "", age_max: None, is_switch: false };
        let mut url = client.authorization(&parse(&self.authorization)?, &scopes.join(" "), &attempt);
        let asks_consent = self.takes_consent_prompt && scopes.iter().any(|scope| scope == OFFLINE);
        let mut pairs: Vec<_> = url.query_pairs().into_owned().collect();
        pairs.push(("resource".to_owned(), self.resource.clone()));
        pairs.extend(asks_consent.then(|| ("prompt".to_owned(), "consent".to_owned())));
        url.query_pairs_mut().clear().extend_pairs(pairs.iter().filter(|(_, value)| !value.is_empty()));
        Ok(url)
    }

    /// Whether a response with this `iss` is its own. Providers on one host share a redirect URI.
    pub fn has_sent(&self, issuer: Option<&str>) -> bool {
        let origin = |text: &str| Url::parse(text).ok().map(|url| url.origin());
        match issuer {
            None => !self.sends_issuer,
            Some(issuer) if self.issuer.is_empty() => origin(issuer) == origin(&self.authorization),
            Some(issuer) => issuer == self.issuer || self.metadata_issuer.as_deref() == Some(issuer),
        }
    }

    /// Asks for tokens, and notes where the provider has accepted the client's secret. Metadata may not say where, and a
    /// provider that lists both places may hold each client to one.
    pub async fn redeem(&mut self, client: &Client<'_>, grant: Grant<'_>) -> Result<Issued, ProviderError> {
        let is_code = matches!(grant, Grant::Code { .. });
        let first = self.ask(client, grant, self.is_basic).await;
        let may_be_misplaced = match &first {
            Err(ProviderError::Client(_)) => true,
            // One that reads only the form misses `client_id` there.
            Err(ProviderError::Refused(_)) => is_code,
            Err(ProviderError::Status { status, .. }) => is_code && status.is_client_error(),
            _ => false,
        };
        if !may_be_misplaced || client.secret.is_empty() {
            return first;
        }
        match self.ask(client, grant, !self.is_basic).await {
            Ok(issued) => {
                self.is_basic = !self.is_basic;
                Ok(issued)
            }
            Err(refused @ ProviderError::Grant(_)) if is_code => Err(refused),
            // It may only object to the place, which must not end a connection.
            Err(_) => first,
        }
    }

    async fn ask(&self, client: &Client<'_>, grant: Grant<'_>, is_basic: bool) -> Result<Issued, ProviderError> {
        let endpoint = parse(&self.token)?;
        let resource = (!self.resource.is_empty()).then_some(("resource", self.resource.as_str()));
        let document = client.tokens(&endpoint, grant, resource, (is_basic, TIMEOUT)).await?;
        Issued::read(&Value::Object(document)).map_err(|fault| ProviderError::malformed(&endpoint, fault))
    }

    /// RFC 7009. Revoking a refresh token ends its access tokens too.
    pub async fn revoke(&self, client: &Client<'_>, access: &str, refresh: &str) -> Result<(), ProviderError> {
        let endpoint = parse(&self.revocation)?;
        let (token, hint) = if refresh.is_empty() { (access, "access_token") } else { (refresh, "refresh_token") };
        let form = vec![("token", token), ("token_type_hint", hint)];
        match client.post(&endpoint, form, (self.is_basic, TIMEOUT)).await?.status {
            // Google says 400 of a token that has ended already. Nothing would change by asking again.
            status if status.is_success() || status == StatusCode::BAD_REQUEST => Ok(()),
            status => Err(ProviderError::Status { url: self.revocation.clone(), status }),
        }
    }
}

impl Issued {
    /// Reads a successful response (RFC 6749 §5.1). The error completes "it answers, but".
    pub fn read(document: &Value) -> Result<Self, &'static str> {
        // Slack nests a person's first tokens. The outer ones are then those of the app's bot, which everybody shares.
        let nested = &document["authed_user"];
        let document = if nested["access_token"].is_string() { nested } else { document };
        let [access, refresh] =
            ["access_token", "refresh_token"].map(|name| document[name].as_str().unwrap_or_default());
        if !(1..=TOKEN_BYTES_MAX).contains(&access.len())
            || !access.bytes().all(|byte| byte.is_ascii_graphic())
            || refresh.len() > TOKEN_BYTES_MAX
        {
            return Err("without a token that is valid in a header");
        }
        let life_seconds = oauth::life_seconds(&document["expires_in"]);
        Ok(Self { access: access.to_owned(), refresh: refresh.to_owned(), life_seconds })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_person_gets_their_own_slack_tokens_and_not_the_bots() {
        let own = json!({ "access_token": "own", "refresh_token": "next", "authed_user": { "id": "U1" } });
        let both = json!({ "access_token": "bot", "refresh_token": "bot", "authed_user": own });
        for document in [own, both] {
            let issued = Issued::read(&document).unwrap();
            assert_eq!([issued.access, issued.refresh], ["own", "next"]);
        }
    }
}
