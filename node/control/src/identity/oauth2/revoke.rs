//! Ends a token (RFC 7009): a refresh token with its whole Session, an access token of a shared client alone.
//!
//! A Session that a person or program began with an authentication token has no client that could show a secret: whoever has
//! one of its tokens may end it, as with a log-out. The same holds for a client that a person has approved. Tokens of a client
//! with a secret are ended by that client only.

use octelium_api::{
    Kind, Object,
    core::{Session, credential::spec::Type, session::status::authentication::info::Details},
};
use octelium_tokens::{Token, TokenKind};
use uuid::Uuid;

use super::{Call, Client, ErrorResponse, invalid_client, invalid_request, known_client};
use crate::{
    Inner,
    change::plan::Actor,
    identity::auth::{LoginError, access_token, session::is_task},
};

/// Ends the token in the form. One that isn't worth anything is ended already.
pub async fn revoke(inner: &Inner, mut call: Call<'_>) -> Result<(), ErrorResponse> {
    let is_public = |id: &String| Client::registered(id).is_some() || Client::document_url(id).is_some();
    let public = call.client_id()?.filter(|id| inner.store.views.routes.load().offers_login && is_public(id));
    // Clients of device codes and assertions send an ID of their own choice, and have no secret.
    let client = match if public.is_some() || !call.has_secret()? { None } else { call.client()? } {
        Some(shown) => Some(known_client(inner, &shown)?.stored.object.uid().to_owned()),
        None => None,
    };
    let text = call.form.remove("token").ok_or_else(|| invalid_request("`token` is missing"))?;
    // What only a wrong clock calls expired would come back.
    let now = inner.store.now().confirmed().unix();
    let as_refresh_token = |_| inner.token_keys().verify(&text, TokenKind::Refresh, now);
    let Ok(token) = access_token::verify(inner, &text, now).or_else(as_refresh_token) else {
        return Ok(());
    };

    let actor = Actor { operation: "oauth2/revoke".to_owned(), ..Actor::default() };
    let done = inner.store.change(&actor, |plan| -> Result<Option<ErrorResponse>, LoginError> {
        let uid = Uuid::from_u128(token.subject).to_string();
        let Some(stored) = plan.state().get(Kind::Session, &uid).cloned() else { return Ok(None) };
        let Object::Session(session) = &stored.object else { return Ok(None) };
        // Whoever holds a task's token may end it, as with `EndTask`.
        if is_task(session) {
            plan.drop(&stored);
            return Ok(None);
        }
        let owner = session.status.as_ref().and_then(|status| status.credential_ref.as_ref());
        // Of a client that is used up and gone, nobody could show the secret.
        let has_client = owner.is_some_and(|by| plan.state().get(Kind::Credential, &by.uid).is_some());
        let approved = session.status.as_ref().and_then(|status| status.oauth_client.as_ref());
        if public.as_ref().is_some_and(|id| approved.is_none_or(|approved| approved.id != *id)) {
            return Ok(Some(of_another_client()));
        }
        if let Some(error) = ownership_error(session, client.as_deref(), has_client) {
            return Ok(Some(error));
        }
        match revoked(session, &token) {
            Revoked::Already => {}
            Revoked::WholeSession => plan.drop(&stored),
            Revoked::OneToken(session) => drop(plan.edit(&stored, *session)),
        }
        Ok(None)
    });
    match done.await?.value {
        Some(error) => Err(error),
        None => Ok(()),
    }
}

fn ownership_error(session: &Session, client: Option<&str>, has_client: bool) -> Option<ErrorResponse> {
    let owner = session.status.as_ref().and_then(|status| status.credential_ref.as_ref()).map(|by| by.uid.as_str());
    match client {
        None if is_of_oauth2(session) && has_client => Some(invalid_client()),
        None => None,
        Some(client) if owner == Some(client) => None,
        Some(_) => Some(of_another_client()),
    }
}

fn of_another_client() -> ErrorResponse {
    ErrorResponse { code: "unauthorized_client", ..invalid_request("the token was issued to another client") }
}

fn is_of_oauth2(session: &Session) -> bool {
    let first = session.status.as_ref().and_then(|status| status.initial_authentication.as_ref());
    match first.and_then(|first| first.info.as_ref()).and_then(|info| info.details.as_ref()) {
        Some(Details::Credential(details)) => details.r#type() == Type::Oauth2,
        _ => false,
    }
}

/// What the end of a token does to its Session.
enum Revoked {
    /// Nothing: the token was ended before.
    Already,
    /// It ends too.
    WholeSession,
    /// It goes on with the tokens that the client's other instances hold.
    OneToken(Box<Session>),
}

fn revoked(session: &Session, token: &Token) -> Revoked {
    let id = Uuid::from_u128(token.id).to_string();
    let mut session = session.clone();
    let shared = is_of_oauth2(&session) && token.kind == TokenKind::Access;
    let Some(status) = &mut session.status else { return Revoked::Already };
    let mut all: Vec<_> = status.authentication.iter_mut().chain(&mut status.last_authentications).collect();
    let Some(position) = all.iter().position(|authentication| authentication.token_id == id) else {
        return Revoked::Already;
    };
    if !shared {
        // The refresh token goes with its access token, and nothing else keeps such a Session.
        return Revoked::WholeSession;
    }
    all[position].token_id.clear();
    Revoked::OneToken(Box::new(session))
}
