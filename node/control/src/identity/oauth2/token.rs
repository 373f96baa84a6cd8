//! The token endpoint: client credentials (RFC 6749 §4.4).

use http::StatusCode;
use octelium_actors::sessions::table::has_room;
use octelium_api::{
    Kind, Object,
    core::{Session, credential::spec::Type, session::status, user},
};
use octelium_tokens::{Token, TokenKind};
use subtle::ConstantTimeEq;

use super::{Call, ErrorResponse, error_response, invalid_client};
use crate::{
    ClientInfo, Inner,
    change::{
        plan::{Actor, Id, Plan},
        rejection::Rejection,
    },
    identity::auth::{
        LoginError,
        credential::{PresentedToken, count_use, session_of, verify_credential},
        makers, scope, session,
    },
};

const SCOPE_BYTES_MAX: usize = 2048;
/// How many Sessions with the same scopes a client may have. They count as its User's too.
const SAME_MAX: usize = 4;

/// Answers a request for a token.
pub async fn token(inner: &Inner, mut call: Call<'_>) -> Result<session::Tokens, ErrorResponse> {
    if call.form.get("grant_type").map(String::as_str) != Some("client_credentials") {
        return Err(error_response(StatusCode::BAD_REQUEST, "unsupported_grant_type"));
    }
    let (id, secret) = call.client()?.ok_or_else(invalid_client)?;
    let client = call.from;
    let keys = inner.token_keys();
    let token = keys
        .verify(&secret, TokenKind::Credential, inner.store.now().unix())
        .inspect_err(|error| tracing::info!(%error, "an OAuth2 client is refused"))
        .map_err(|error| LoginError::InvalidCredentials(error.to_string()))?;

    let scope = call.form.remove("scope").unwrap_or_default();
    let actor = Actor { operation: "oauth2/token".to_owned(), ..Actor::default() };
    let done = inner.store.change(&actor, |plan| -> Result<Id, IssueError> {
        let id = issue(plan, &token, &id, &secret, &scope, client)?;
        Ok(id)
    });
    let done = done.await.map_err(|error| match error {
        IssueError::Login(error) => error.into(),
        IssueError::InvalidScope(text) => {
            ErrorResponse { description: Some(text), ..error_response(StatusCode::BAD_REQUEST, "invalid_scope") }
        }
    })?;
    session_of(done.object(&done.value))
        .and_then(|session| session::tokens(session, &keys))
        .ok_or_else(|| error_response(StatusCode::INTERNAL_SERVER_ERROR, "server_error"))
}

enum IssueError {
    Login(LoginError),
    InvalidScope(String),
}

impl From<LoginError> for IssueError {
    fn from(error: LoginError) -> Self {
        Self::Login(error)
    }
}

impl From<Rejection> for IssueError {
    fn from(rejection: Rejection) -> Self {
        Self::Login(rejection.into())
    }
}

/// Verifies the client, and gives it a new authentication: in a Session that it already has with these scopes and that
/// has room for one more, else in a new Session.
fn issue(
    plan: &mut Plan,
    token: &Token,
    client_id: &str,
    secret: &str,
    scope: &str,
    client: &ClientInfo,
) -> Result<Id, IssueError> {
    let verified = verify_credential(
        plan,
        token,
        &PresentedToken { token: secret, wanted: Type::Oauth2, verifier: &[], is_use: true },
    )?;
    let known_id = verified.credential.status.as_ref().map_or("", |status| &status.id);
    if !bool::from(known_id.as_bytes().ct_eq(client_id.as_bytes())) {
        return Err(LoginError::InvalidCredentials(format!(
            "Credential `{}`: its client id is another",
            verified.stored.object.name()
        ))
        .into());
    }
    let is_workload = verified.user.spec.as_ref().is_some_and(|spec| spec.r#type() == user::spec::Type::Workload);
    if session::has_left(plan.state(), &verified.user) || !is_workload {
        return Err(LoginError::UserDisabled.into());
    }
    if scope.len() > SCOPE_BYTES_MAX {
        return Err(IssueError::InvalidScope(format!("longer than {SCOPE_BYTES_MAX} bytes")));
    }
    let texts: Vec<String> = scope.split(' ').filter(|part| !part.is_empty()).map(str::to_owned).collect();
    let scopes = scope::parse_all(&texts).map_err(IssueError::InvalidScope)?;

    let credential_uid = verified.stored.object.uid();
    let sessions = plan.state().owned_by(Kind::Session, credential_uid).filter_map(|stored| match &stored.object {
        Object::Session(session) if is_of(session, credential_uid) && session::is_unexpired(session, plan.now()) => {
            Some((stored, session))
        }
        _ => None,
    });
    let (mut same, mut full) = (None, Vec::new());
    for (stored, session) in sessions {
        // Who was locked out doesn't come back by asking for other scopes.
        if session::is_blocked(session) {
            return Err(LoginError::SessionBlocked.into());
        }
        if let Some(status) = session.status.as_ref().filter(|status| status.scopes == scopes) {
            let found = (stored.clone(), session.clone());
            let has_other_makers = makers::differ(plan.state(), &verified.stored.object, &stored.object);
            if has_room(status, plan.now().unix()) && !has_other_makers {
                same = Some(found);
            } else {
                let newest = status.authentication.as_ref().and_then(|newest| newest.set_at.as_ref());
                full.push(((newest.map_or(0, |at| at.seconds), status.total_authentications), found));
            }
        }
    }
    count_use(plan, &verified);
    // The client gets its new token in any case: if there can't be another Session, an old token stops working.
    let is_most = full.len() >= SAME_MAX;
    // The Session whose newest token is the oldest.
    let mut full = full.into_iter().min_by_key(|(age, _)| *age).map(|(_, found)| found);
    let (stored, mut session) = match same.or_else(|| full.take_if(|_| is_most)) {
        Some(same) => same,
        None => {
            let kind = status::Type::Clientless;
            let new = session::New {
                user: &verified.user,
                by: session::By::Credential(&verified.credential),
                kind,
                scopes,
                life_max: None,
                client,
            };
            match (session::make(plan, new), full) {
                (Ok(session), _) => return Ok(plan.make(session)),
                (Err(LoginError::TooManySessions { .. }), Some(full)) => full,
                (Err(error), _) => return Err(error.into()),
            }
        }
    };
    let info = session::info_of_credential(plan.state(), &verified.credential, client);
    session::reauthenticate(&mut session, info, plan.now());
    if makers::differ(plan.state(), &verified.stored.object, &stored.object) {
        // Its earlier tokens would pass for those of the new makers.
        let status = session.status.get_or_insert_default();
        status.last_authentications.iter_mut().for_each(|earlier| earlier.token_id.clear());
        makers::pass_on(plan.state(), &verified.credential, &mut session);
    }
    plan.edit(&stored, session).ok_or_else(|| LoginError::InvalidCredentials("the Session is gone".to_owned()).into())
}

fn is_of(session: &Session, credential_uid: &str) -> bool {
    let by = session.status.as_ref().and_then(|status| status.credential_ref.as_ref());
    by.is_some_and(|by| by.uid == credential_uid)
}
