//! Asks an OAuth2 server for a token (RFC 6749 §4.4).

use std::time::Duration;

use base64::{Engine, engine::general_purpose::STANDARD};
use http::{HeaderValue, Method, StatusCode, header};
use octelium_actors::router::TokenClient;
use octelium_http::{
    Headers,
    client::{self, Fetch, Fetched, Limits},
};
use serde::Deserialize;
use serde_json::Value;
use url::form_urlencoded::{Serializer, byte_serialize};

use crate::{forward::retry, outbound::Outbound};

/// The time limit for getting a token, with both attempts.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The largest response that is read.
const ANSWER_BYTES_MAX: usize = 64 << 10;
/// The longest token: it has to fit into the head of a request.
const TOKEN_BYTES_MAX: usize = 16 << 10;
/// The lifetime of a token if the server doesn't tell it.
const LIFETIME_DEFAULT: Duration = Duration::from_secs(300);
/// The longest lifetime: the next token is fetched after a day at the latest.
const LIFETIME_MAX: Duration = Duration::from_secs(86_400);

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
pub struct IssuedToken {
    /// `Bearer …`.
    pub header: HeaderValue,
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

impl TokenFetcher {
    /// `in_body`: id and secret are sent in the body first, and by HTTP Basic only if that is refused.
    ///
    /// # Errors
    /// What went wrong.
    pub async fn fetch(&self, client: &TokenClient, secret: &[u8], in_body: bool) -> Result<IssuedToken, FetchError> {
        let both = async {
            match self.ask(client, secret, in_body).await {
                // By RFC 6749 §2.3.1 servers accept HTTP Basic, but not all do.
                Err(first) if first.is_about_client => match self.ask(client, secret, !in_body).await {
                    Err(second) if second.is_about_client => Err(first),
                    other => other,
                },
                other => other,
            }
        };
        let result = tokio::time::timeout(TIMEOUT, both).await;
        result.unwrap_or_else(|_| Err(slow())).map_err(|refused| {
            let server = client.server.authority.to_str().unwrap_or_default();
            FetchError { cause: format!("the OAuth2 server at `{server}` {}", refused.cause), ..refused }
        })
    }

    async fn ask(&self, client: &TokenClient, secret: &[u8], in_body: bool) -> Result<IssuedToken, FetchError> {
        let limits =
            Limits { timeout: TIMEOUT, body_bytes_max: ANSWER_BYTES_MAX, redirects_max: 0, destinations: None };
        let fetched = self.0.fetch(request(client, secret, in_body), &limits, &client.id, None).await;
        let Fetched { status, headers, body } = fetched.map_err(|error| match error {
            client::FetchError::Timeout(_) => slow(),
            client::FetchError::Body(status, cause) => {
                FetchError::failed(format!("answered {}, and then: {cause}", status.as_u16()))
            }
            other => FetchError::failed(format!("can't be asked: {other}")),
        })?;
        let retry_after = headers.get(header::RETRY_AFTER).and_then(retry::retry_after);
        let answer = serde_json::from_slice::<TokenResponse>(&body).ok();
        let error = answer.as_ref().and_then(|answer| answer.error.as_ref()).and_then(Value::as_str);
        // Some servers send an empty `error` with a token.
        let error = error.filter(|error| !error.is_empty());
        if !status.is_success() || error.is_some() {
            let known = ERRORS.into_iter().find(|known| Some(*known) == error);
            let code = known.map(|error| format!(" (`{error}`)")).unwrap_or_default();
            let is_about_client = matches!(status, StatusCode::BAD_REQUEST | StatusCode::UNAUTHORIZED)
                && matches!(error, None | Some("invalid_client" | "invalid_request" | "unauthorized_client"));
            let is_permanent = status.is_client_error()
                && !matches!(status, StatusCode::TOO_MANY_REQUESTS | StatusCode::REQUEST_TIMEOUT);
            let cause = format!("answered {}{code}", status.as_u16());
            return Err(FetchError { cause, is_permanent, retry_after, is_about_client });
        }
        let useless = |cause: &str| FetchError::failed(format!("answered {} {cause}", status.as_u16()));
        let answer = answer.ok_or_else(|| useless("with something else than a token"))?;
        issued(answer, in_body).map_err(useless)
    }
}

fn request(client: &TokenClient, secret: &[u8], in_body: bool) -> Fetch {
    let mut form = Serializer::new(String::new());
    form.append_pair("grant_type", "client_credentials");
    if !client.scope.is_empty() {
        form.append_pair("scope", &client.scope);
    }
    let mut form = form.finish();
    let mut headers = Headers::new();
    headers.append(header::ACCEPT, &HeaderValue::from_static("application/json"));
    headers.append(header::USER_AGENT, &HeaderValue::from_static("octelium"));
    headers.append(header::CONTENT_TYPE, &HeaderValue::from_static("application/x-www-form-urlencoded"));
    let [id, secret] = [client.id.as_bytes(), secret].map(|part| byte_serialize(part).collect::<String>());
    if in_body {
        form.push_str(&format!("&client_id={id}&client_secret={secret}"));
    } else {
        let basic = format!("Basic {}", STANDARD.encode(format!("{id}:{secret}")));
        headers.append(header::AUTHORIZATION, &HeaderValue::try_from(basic).expect("base64 is a header value"));
    }
    Fetch { method: Method::POST, url: client.endpoint.clone(), headers, body: form.into() }
}

fn slow() -> FetchError {
    FetchError::failed(format!("gave no answer within {} seconds", TIMEOUT.as_secs()))
}

/// Reads the token in a successful response (RFC 6749 §5.1).
fn issued(answer: TokenResponse, in_body: bool) -> Result<IssuedToken, &'static str> {
    let token = answer.access_token.filter(|token| !token.is_empty()).ok_or("without a token")?;
    // Some servers leave the type out, and Apigee has a name of its own for it.
    let is_bearer = |kind: &str| ["bearer", "bearertoken"].iter().any(|known| kind.eq_ignore_ascii_case(known));
    if answer.token_type.is_some_and(|kind| !is_bearer(&kind)) {
        return Err("with a token of another type than Bearer");
    }
    if token.len() > TOKEN_BYTES_MAX || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err("with a token that can't stand in a header");
    }
    let mut header = HeaderValue::try_from(format!("Bearer {token}")).map_err(|_| "with no token")?;
    header.set_sensitive(true);
    let seconds = match &answer.expires_in {
        Some(Value::String(text)) => text.parse().ok(),
        Some(value) => value.as_f64(),
        None => None,
    };
    let seconds = seconds.filter(|seconds: &f64| seconds.is_finite());
    // Even a token that ends at once is good for the requests that wait for it.
    let lifetime = seconds
        .map_or(LIFETIME_DEFAULT, |seconds| Duration::from_secs_f64(seconds.clamp(1.0, LIFETIME_MAX.as_secs_f64())));
    Ok(IssuedToken { header, lifetime, in_body })
}
