//! Asks token servers: what all clients share, and the grant of RFC 6749 §4.4.

use std::{sync::Arc, time::Duration};

use base64::{Engine, engine::general_purpose::STANDARD};
use http::{HeaderValue, Method, StatusCode, header};
use octelium_actors::router::{OAuth2Client, TokenClient};
use octelium_http::{
    Headers,
    client::{self, Destinations, Fetch, Fetched, Limits},
};
use serde::Deserialize;
use serde_json::Value;
use url::{
    Url,
    form_urlencoded::{Serializer, byte_serialize},
};

use super::{Issued, Workload};
use crate::upstream::{forward::retry, outbound::Outbound};

/// The time limit for getting a token, with all its requests.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The largest response that is read.
const ANSWER_BYTES_MAX: usize = 64 << 10;
/// The longest token: it has to fit into the head of a request.
const TOKEN_BYTES_MAX: usize = 16 << 10;
/// The lifetime of a token if the server doesn't tell it.
const LIFETIME_DEFAULT: Duration = Duration::from_secs(300);
/// The longest lifetime: the next token is fetched after a day at the latest.
const LIFETIME_MAX: Duration = Duration::from_secs(86_400);

/// The lifetime that is asked for where a cloud lets the client choose. All allow this one.
pub(super) const LIFETIME_ASKED: Duration = Duration::from_secs(3600);

const FORM: &str = "application/x-www-form-urlencoded";

/// The error codes of OAuth2 servers. Only these are repeated in logs: any other text in a response could be a secret.
const ERRORS: [&str; 12] = [
    "access_denied",
    "invalid_client",
    "invalid_grant",
    "invalid_request",
    "invalid_scope",
    "invalid_target",
    "server_error",
    "slow_down",
    "temporarily_unavailable",
    "too_many_requests",
    "unauthorized_client",
    "unsupported_grant_type",
];

/// Asks OAuth2 servers for tokens.
#[derive(Clone)]
pub struct TokenFetcher(pub Outbound);

/// A token as a server issued it.
pub(super) struct IssuedToken {
    pub value: Issued,
    /// How long it is valid, counted from the request for it.
    pub lifetime: Duration,
    /// Whether the server took id and secret in the body.
    pub in_body: bool,
}

#[derive(Deserialize)]
struct TokenResponse {
    access_token: Option<String>,
    token_type: Option<String>,
    expires_in: Option<Value>,
    error: Option<Value>,
}

/// Why there is no token.
pub struct FetchError {
    /// In words, without anything secret.
    pub cause: String,
    /// Whether the server will answer the same until somebody changes something.
    pub is_permanent: bool,
    /// The pause that the server asks for.
    pub retry_after: Option<Duration>,
    /// Whether the cause may be how id and secret were sent.
    is_about_client: bool,
}

impl FetchError {
    pub(super) fn failed(cause: String) -> Self {
        Self { cause, is_permanent: false, retry_after: None, is_about_client: false }
    }
}

impl From<String> for FetchError {
    fn from(cause: String) -> Self {
        Self::failed(cause)
    }
}

impl TokenFetcher {
    /// `in_body`: an OAuth2 client's id and secret are sent in the body first, and by HTTP Basic only if that is refused.
    ///
    /// # Errors
    /// What went wrong.
    pub(super) async fn fetch(
        &self,
        client: &TokenClient,
        secret: &[u8],
        workload: &Workload,
        in_body: bool,
    ) -> Result<IssuedToken, FetchError> {
        let name = client.name();
        let fetching = async {
            match client {
                TokenClient::OAuth2(client) => self.as_client(client, secret, in_body).await,
                TokenClient::GoogleKey { scope, .. } => self.by_google_key(name, secret, scope).await,
                TokenClient::Azure(scope) => self.ask(name, workload.azure_request(scope).await?).await,
                TokenClient::Google(scope) => self.by_google_federation(name, workload, scope).await,
                TokenClient::Aws => self.assume_role(name, workload).await,
            }
        };
        let late = |_| format!("the token server gave no answer within {} seconds", TIMEOUT.as_secs());
        // A single request ends first, with the name of its server.
        tokio::time::timeout(TIMEOUT + Duration::from_millis(100), fetching).await.map_err(late)?
    }

    async fn as_client(&self, client: &OAuth2Client, secret: &[u8], in_body: bool) -> Result<IssuedToken, FetchError> {
        let ask = async |in_body| {
            let issued = self
                .exchange(&client.id, request(client, secret, in_body), client.server.destinations.clone(), read)
                .await?;
            Ok::<_, FetchError>(IssuedToken { in_body, ..issued })
        };
        match ask(in_body).await {
            // By RFC 6749 §2.3.1 servers accept HTTP Basic, but not all do.
            Err(first) if first.is_about_client => match ask(!in_body).await {
                Err(second) if second.is_about_client => Err(first),
                other => other,
            },
            other => other,
        }
    }

    /// Sends a request to an OAuth2 token endpoint.
    pub(super) async fn ask(&self, owner: &str, request: Fetch) -> Result<IssuedToken, FetchError> {
        self.exchange(owner, request, None, read).await
    }

    /// Sends a request, and has `read` make a credential of the response. Its errors complete "the server".
    pub(super) async fn exchange(
        &self,
        owner: &str,
        request: Fetch,
        destinations: Option<Arc<Destinations>>,
        read: fn(&Fetched) -> Result<IssuedToken, FetchError>,
    ) -> Result<IssuedToken, FetchError> {
        let server = request.url.authority().to_owned();
        let limits = Limits { timeout: TIMEOUT, body_bytes_max: ANSWER_BYTES_MAX, redirects_max: 0, destinations };
        let fetched = Box::pin(self.0.fetch(request, &limits, owner, None)).await.map_err(|error| {
            FetchError::failed(match error {
                client::FetchError::Timeout(_) => format!("gave no answer within {} seconds", TIMEOUT.as_secs()),
                client::FetchError::Body(status, cause) => format!("answered {}, and then: {cause}", status.as_u16()),
                other => format!("can't be asked: {other}"),
            })
        });
        fetched.and_then(|fetched| read(&fetched)).map_err(|refused| FetchError {
            cause: format!("the OAuth2 server at `{server}` {}", refused.cause),
            ..refused
        })
    }
}

/// The error for a response that refuses. `code` must be fit for the log.
pub(super) fn refusal(Fetched { status, headers, .. }: &Fetched, code: Option<&str>) -> FetchError {
    let code = code.map(|code| format!(" (`{code}`)")).unwrap_or_default();
    FetchError {
        cause: format!("answered {}{code}", status.as_u16()),
        is_permanent: status.is_client_error()
            && !matches!(*status, StatusCode::TOO_MANY_REQUESTS | StatusCode::REQUEST_TIMEOUT),
        retry_after: headers.get(header::RETRY_AFTER).and_then(retry::retry_after),
        is_about_client: false,
    }
}

fn read(fetched: &Fetched) -> Result<IssuedToken, FetchError> {
    let status = fetched.status;
    let answer = serde_json::from_slice::<TokenResponse>(&fetched.body).ok();
    let error = answer.as_ref().and_then(|answer| answer.error.as_ref()).and_then(Value::as_str);
    // Some servers send an empty `error` with a token.
    let error = error.filter(|error| !error.is_empty());
    if !status.is_success() || error.is_some() {
        let is_about_client = matches!(status, StatusCode::BAD_REQUEST | StatusCode::UNAUTHORIZED)
            && matches!(error, None | Some("invalid_client" | "invalid_request" | "unauthorized_client"));
        return Err(FetchError {
            is_about_client,
            ..refusal(fetched, ERRORS.into_iter().find(|known| Some(*known) == error))
        });
    }
    let useless = |cause: &str| FetchError::failed(format!("answered {} {cause}", status.as_u16()));
    issued(answer.ok_or_else(|| useless("with something other than a token"))?).map_err(useless)
}

/// A POST of a body of this media type.
pub(super) fn post(url: Url, media_type: &'static str, body: String) -> Fetch {
    let mut headers = Headers::new();
    headers.append(header::ACCEPT, &HeaderValue::from_static("application/json"));
    headers.append(header::USER_AGENT, &HeaderValue::from_static("octelium"));
    headers.append(header::CONTENT_TYPE, &HeaderValue::from_static(media_type));
    Fetch { method: Method::POST, url, headers, body: body.into() }
}

pub(super) fn form(url: Url, fields: &[(&str, &str)]) -> Fetch {
    post(url, FORM, Serializer::new(String::new()).extend_pairs(fields).finish())
}

fn request(client: &OAuth2Client, secret: &[u8], in_body: bool) -> Fetch {
    let mut form = Serializer::new(String::new());
    form.append_pair("grant_type", "client_credentials");
    if !client.scope.is_empty() {
        form.append_pair("scope", &client.scope);
    }
    let (form, url) = (form.finish(), client.endpoint.clone());
    let [id, secret] = [client.id.as_bytes(), secret].map(|part| byte_serialize(part).collect::<String>());
    if in_body {
        return post(url, FORM, format!("{form}&client_id={id}&client_secret={secret}"));
    }
    let mut request = post(url, FORM, form);
    let basic = format!("Basic {}", STANDARD.encode(format!("{id}:{secret}")));
    request.headers.append(header::AUTHORIZATION, &HeaderValue::try_from(basic).expect("base64 is a header value"));
    request
}

/// A secret of a response after `prefix`, if it can stand in a header.
pub(super) fn sensitive(prefix: &str, text: &str) -> Option<HeaderValue> {
    let fits = (1..=TOKEN_BYTES_MAX).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_graphic());
    let mut value = HeaderValue::try_from([prefix, text].concat()).ok().filter(|_| fits)?;
    value.set_sensitive(true);
    Some(value)
}

/// Reads the token in a successful response (RFC 6749 §5.1).
fn issued(answer: TokenResponse) -> Result<IssuedToken, &'static str> {
    let token = answer.access_token.filter(|token| !token.is_empty()).ok_or("without a token")?;
    // Some servers leave the type out, and Apigee has a name of its own for it.
    let is_bearer = |kind: &str| ["bearer", "bearertoken"].iter().any(|known| kind.eq_ignore_ascii_case(known));
    if answer.token_type.is_some_and(|kind| !is_bearer(&kind)) {
        return Err("with a token of another type than Bearer");
    }
    let value = Issued::Bearer(sensitive("Bearer ", &token).ok_or("with a token that isn't valid in a header")?);
    let seconds = match &answer.expires_in {
        Some(Value::String(text)) => text.parse().ok(),
        Some(value) => value.as_f64(),
        None => None,
    };
    let seconds = seconds.filter(|seconds: &f64| seconds.is_finite());
    // Even a token that ends at once is good for the requests that wait for it.
    let lifetime = seconds
        .map_or(LIFETIME_DEFAULT, |seconds| Duration::from_secs_f64(seconds.clamp(1.0, LIFETIME_MAX.as_secs_f64())));
    Ok(IssuedToken { value, lifetime, in_body: false })
}
