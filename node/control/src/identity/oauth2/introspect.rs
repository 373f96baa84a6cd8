//! What a token is worth now (RFC 7662). Whoever may not know learns that it isn't active.

use octelium_actors::sessions::{SessionEntry, gate};
use octelium_api::{
    Kind, Object,
    core::{
        self,
        session::{
            spec::State,
            status::{Authentication, AuthenticatorAction},
        },
        user,
    },
    scope::Lists,
};
use octelium_tokens::{Token, TokenKind};
use serde_json::{Value, json};
use uuid::Uuid;

use super::{Call, ErrorResponse, invalid_client, invalid_request, known_client};
use crate::{
    Inner,
    change::clock::Now,
    identity::auth::{access_token, credential::VerifiedCredential, scope, session},
};

/// Answers about the token in the form. `is_authorized`: the caller may ask about every token; otherwise it must be a client,
/// which may ask about its own.
pub fn introspect(inner: &Inner, mut call: Call<'_>, is_authorized: bool) -> Result<Value, ErrorResponse> {
    let own = match is_authorized {
        true => None,
        false => {
            let shown = call.client()?.ok_or_else(invalid_client)?;
            Some(known_client(inner, &shown)?)
        }
    };
    let text = call.form.remove("token").ok_or_else(|| invalid_request("`token` is missing"))?;
    let now = inner.store.now();
    Ok(active(inner, &text, own.as_ref(), now).unwrap_or_else(|| json!({"active": false})))
}

fn active(inner: &Inner, text: &str, own: Option<&VerifiedCredential>, now: Now) -> Option<Value> {
    let as_refresh_token = |_| inner.token_keys().verify(text, TokenKind::Refresh, now.unix());
    let token = access_token::verify(inner, text, now.unix()).or_else(as_refresh_token).ok()?;
    let entry = inner.store.views.sessions.get(token.subject)?;
    let Object::Session(session) = &entry.session.stored().object else { return None };
    let status = session.status.as_ref()?;
    let credential = status.credential_ref.as_ref();
    let agent = entry.tasks().last().and_then(|task| task.grant.actor_ref.as_ref());
    let is_its = |client: &VerifiedCredential| {
        credential.is_some_and(|credential| credential.uid == client.stored.object.uid())
            || agent.zip(client.user.metadata.as_ref()).is_some_and(|(agent, user)| agent.uid == user.uid)
    };
    if !own.is_none_or(is_its) {
        return None;
    }
    if !is_usable(&entry, now) {
        return None;
    }
    let (expires, r#type) = match token.kind {
        TokenKind::Access => (entry.tokens.iter().find(|live| live.id == token.id)?.until_unix, "Bearer"),
        _ => (refresh_expiry(session, &token, now)?, "refresh_token"),
    };
    let expires = expires.min(token.expires_unix).min(entry.expires_unix);
    if expires <= now.unix() {
        return None;
    }
    let mut document = json!({
        "active": true,
        "token_type": r#type,
        "iss": inner.public_url,
        "sub": entry.user.reference.uid,
        "username": entry.user.reference.name,
        "exp": expires,
        "user_type": if entry.user.kind == user::spec::Type::Human { "HUMAN" } else { "WORKLOAD" },
        "session": entry.reference.name,
    });
    let of_token = |authentication: &&Authentication| authentication.token_id == id_text(&token);
    let issued = status.authentication.iter().chain(&status.last_authentications).find(of_token);
    if let Some(at) = issued.and_then(|authentication| authentication.set_at.as_ref()) {
        document["iat"] = json!(at.seconds);
    }
    if let Some(task) = entry.tasks().last() {
        document["task_id"] = json!(task.id);
        document["iat"] =
            json!(inner.store.state().get(Kind::Session, &task.id)?.object.metadata()?.created_at?.seconds);
    }
    if let Some(act) = entry.act() {
        document["act"] = act;
    }
    let scopes = scope_of(&entry);
    if !scopes.is_empty() {
        document["scope"] = json!(scopes);
    }
    let stored = credential.and_then(|credential| inner.store.state().get(Kind::Credential, &credential.uid).cloned());
    if let Some(Object::Credential(core::Credential { status: Some(status), .. })) =
        stored.as_ref().map(|of| &of.object)
    {
        document["client_id"] = json!(status.id);
    }
    if let Some(client) = &status.oauth_client {
        document["client_id"] = json!(client.id);
        document["aud"] = json!(client.resource);
    }
    Some(document)
}

/// The scopes of a Session, with spaces between them. Of the lists of its key and tasks, the innermost is the narrowest.
pub(super) fn scope_of(entry: &SessionEntry) -> String {
    let of_tasks = entry.tasks().iter().map(|task| Lists::from(&task.grant));
    let all: Vec<_> = entry.scope_of_key().into_iter().chain(of_tasks).collect();
    let narrowest = |prefix: &str, list: fn(Lists<'_>) -> &[String]| {
        let innermost = all.iter().copied().map(list).rfind(|list| !list.is_empty());
        Vec::from_iter(innermost.into_iter().flatten().map(|name| format!("{prefix}:{name}")))
    };

    let mut services = narrowest("service", |lists| lists.services);
    if services.is_empty() {
        services.extend(entry.scopes.iter().filter_map(scope::text));
    }
    [services, narrowest("model", |lists| lists.models), narrowest("tool", |lists| lists.tools)].concat().join(" ")
}

/// The gates that every request of the Session passes.
fn is_usable(entry: &SessionEntry, now: Now) -> bool {
    entry.state == State::Active
        && !entry.is_locked
        && !matches!(
            entry.authenticator_action,
            AuthenticatorAction::AuthenticationRequired | AuthenticatorAction::RegistrationRequired
        )
        && entry.principal.standing().is_good()
        && gate::ended(entry, now.unix()).is_none()
}

fn refresh_expiry(session: &core::Session, token: &Token, now: Now) -> Option<i64> {
    let current = session.status.as_ref()?.authentication.as_ref()?;
    let (_, life) = session::lives(current);
    (current.token_id == id_text(token) && session::is_live(session, now))
        .then(|| current.set_at.as_ref().map_or(0, |at| at.seconds).saturating_add(life))
}

fn id_text(token: &Token) -> String {
    Uuid::from_u128(token.id).to_string()
}
