//! The device authorization grant (RFC 8628), for any program. Clients are public, so `client_id` isn't read.

use http::StatusCode;
use serde_json::{Value, json};

use super::{Call, ErrorResponse, error_response, invalid_request};
use crate::{
    Inner,
    identity::{
        auth::{PrivateCause, session},
        login::{Logins, Polled, Reason, Refusal},
    },
};

pub const GRANT: &str = "urn:ietf:params:oauth:grant-type:device_code";

pub fn is_asked_for(inner: &Inner, call: &Call<'_>) -> bool {
    call.form.get("grant_type").is_some_and(|grant| grant == GRANT) && inner.store.views.routes.load().offers_login
}

pub async fn begin(logins: &Logins, call: Call<'_>) -> Result<Value, ErrorResponse> {
    let scopes = call.form.get("scope").into_iter().flat_map(|scope| scope.split_whitespace()).map(str::to_owned);
    let begun = logins.begin_device(call.from, scopes.collect(), false).await?;
    Ok(json!({
        "device_code": begun.device_code,
        "user_code": begun.user_code,
        "verification_uri": begun.verification_url,
        "expires_in": begun.expires_in_seconds,
        "interval": begun.interval_seconds,
    }))
}

pub async fn token(logins: &Logins, call: Call<'_>) -> Result<session::Tokens, ErrorResponse> {
    let code = call.form.get("device_code").ok_or_else(|| invalid_request("`device_code` is missing"))?;
    let code = match logins.poll_device(call.from, code).await? {
        Polled::Approved(Some(tokens)) => return Ok(tokens),
        Polled::Approved(None) => return Err(error_response(StatusCode::INTERNAL_SERVER_ERROR, "server_error")),
        Polled::Pending => "authorization_pending",
        Polled::SlowDown => "slow_down",
        Polled::Denied => "access_denied",
    };
    Err(error_response(StatusCode::BAD_REQUEST, code))
}

impl From<Refusal> for ErrorResponse {
    fn from(refusal: Refusal) -> Self {
        let (status, code) = match refusal.reason {
            Reason::Invalid => (StatusCode::BAD_REQUEST, "invalid_scope"),
            Reason::Expired => (StatusCode::BAD_REQUEST, "expired_token"),
            Reason::TooManyAttempts => (StatusCode::TOO_MANY_REQUESTS, "slow_down"),
            Reason::Unavailable => (StatusCode::SERVICE_UNAVAILABLE, "temporarily_unavailable"),
            _ => (StatusCode::BAD_REQUEST, "access_denied"),
        };
        let description = if refusal.reason == Reason::Invalid { &refusal.cause } else { refusal.reason.sentence() };
        Self { status, code, description: Some(description.to_owned()), cause: Some(PrivateCause(refusal.to_string())) }
    }
}
