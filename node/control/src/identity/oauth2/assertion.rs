//! The token endpoint for a client that shows a token of its platform in place of a secret (RFC 7523 §2.2).

use http::{StatusCode, header};
use octelium_api::{core::session::status::Type, meta::ObjectReference};

use super::{Call, ErrorResponse, error_response, invalid_request};
use crate::identity::{
    auth::{scope, session::Tokens},
    login::{Asserted, Logins},
};

const JWT: &str = "urn:ietf:params:oauth:client-assertion-type:jwt-bearer";

pub fn is_asked_for(call: &Call<'_>) -> bool {
    let has = |name: &str, value: &str| call.form.get(name).is_some_and(|given| given == value);
    has("grant_type", "client_credentials") && has("client_assertion_type", JWT)
}

/// `asserted` takes what the record says. `client_id` is ignored: the assertion alone tells who calls.
pub async fn token(logins: &Logins, call: Call<'_>, asserted: &mut Option<Asserted>) -> Result<Tokens, ErrorResponse> {
    if call.form.contains_key("client_secret") || call.headers.contains_key(header::AUTHORIZATION) {
        return Err(invalid_request("the client authenticates in two ways"));
    }
    let field = |name: &str| call.form.get(name).map_or("", String::as_str);
    let texts: Vec<String> = field("scope").split_ascii_whitespace().map(str::to_owned).collect();
    let scopes = scope::parse_all(&texts).map_err(|text| ErrorResponse {
        description: Some(text),
        ..error_response(StatusCode::BAD_REQUEST, "invalid_scope")
    })?;
    match logins
        .assert(field("client_assertion"), &ObjectReference::default(), (Type::Clientless, scopes), call.from)
        .await
    {
        Ok((tokens, record)) => {
            *asserted = Some(record);
            Ok(tokens)
        }
        Err(refused) => {
            let response = match refused.is_passing() {
                true => error_response(StatusCode::SERVICE_UNAVAILABLE, "temporarily_unavailable"),
                false => error_response(StatusCode::UNAUTHORIZED, "invalid_client"),
            };
            *asserted = Some(refused.into());
            Err(response)
        }
    }
}
