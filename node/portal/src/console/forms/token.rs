//! The token of a key or an invitation.
//!
//! The call names how many tokens the Credential had when the form was made. So a form that is sent twice makes one token, and a double click,
//! of which the browser shows only the second response, still shows it.

use http::{HeaderMap, HeaderValue};
use octelium_api::{
    Kind, Object,
    control::Result as Applied,
    core::{CredentialToken, GenerateCredentialTokenRequest, credential_token::Type},
    meta::ObjectReference,
};
use tonic::Code;

use crate::console::{
    Console,
    api::{Failure, Method},
    form::SENT_BEFORE,
};

const GENERATE: Method<GenerateCredentialTokenRequest, CredentialToken> =
    Method::new("/octelium.api.main.core.v1.MainService/GenerateCredentialToken");

/// `overlap` is how long the replaced token still works; empty if it doesn't.
pub(crate) async fn generate(
    console: &Console,
    credential: &Object,
    rotations: &str,
    overlap: &str,
) -> Result<String, Failure> {
    let mut metadata = HeaderMap::new();
    for (name, value) in
        [("if-rotations", rotations)].into_iter().chain((!overlap.is_empty()).then_some(("overlap", overlap)))
    {
        metadata
            .insert(name, HeaderValue::try_from(value).map_err(|error| Failure::new(Code::InvalidArgument, error))?);
    }
    let credential_ref = Some(ObjectReference { uid: credential.uid().to_owned(), ..Default::default() });
    match console.call_with(GENERATE, GenerateCredentialTokenRequest { credential_ref }, metadata).await?.r#type {
        Some(Type::AccessToken(token)) => Ok(token.access_token),
        Some(Type::AuthenticationToken(token)) => Ok(token.authentication_token),
        _ => Err(Failure::new(Code::Internal, "the answer has no token")),
    }
}

/// The Credential that a form has created, and its first token.
pub(crate) async fn first(console: &Console, applied: &[Applied]) -> Result<(Object, String), Failure> {
    let created = applied.iter().find(|result| result.kind == Kind::Credential.name());
    let credential = created.and_then(|result| Kind::Credential.decode(&result.after).ok());
    let credential = credential.ok_or_else(|| Failure::new(Code::Internal, "the answer has no Credential"))?;
    match generate(console, &credential, "0", "").await {
        Ok(token) => Ok((credential, token)),
        // Sending the form again will do.
        Err(failure) if failure.code == Code::Unavailable => Err(failure),
        Err(failure) => Err(match console.find(Kind::Credential, credential.name()).await {
            Some(stored) if stored.uid() == credential.uid() && failure.code != Code::Aborted => Failure {
                message: format!("`{}` was created, but has no token: {}", stored.name(), failure.message),
                ..failure
            },
            // It was shown long ago, or has been used, replaced or revoked.
            _ => Failure::new(Code::Aborted, format!("{SENT_BEFORE}; its key or link can't be shown again")),
        }),
    }
}
