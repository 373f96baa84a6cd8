//! From a Credential's token to a Session.

use std::{sync::Arc, time::Duration};

use aws_lc_rs::digest;
use octelium_api::{
    Kind, Object,
    core::{self, Credential, Session, User, credential::spec::Type},
};
use octelium_consensus::Stored;
use octelium_tokens::{Token, TokenKind};
use subtle::ConstantTimeEq;
use uuid::Uuid;

use super::{LoginError, session};
use crate::{
    ClientInfo, Inner,
    change::{
        clock::Now,
        plan::{Actor, Plan},
    },
    identity::{login, recovery},
};

/// A Credential's token, as a caller presents it.
pub struct PresentedToken<'a> {
    pub token: &'a str,
    /// The type of Credential that may be presented.
    pub wanted: Type,
    /// Empty if there is none.
    pub verifier: &'a [u8],
    /// Whether this counts as a use. The Credential may have none left.
    pub is_use: bool,
}

/// The Session that a caller asks for.
pub struct SessionRequest {
    /// What the Session may reach at most.
    pub scopes: Vec<core::Scope>,
    /// How long the Session may live at most.
    pub life_max: Option<Duration>,
}

/// A Credential that may be used now.
pub struct VerifiedCredential {
    pub stored: Arc<Stored>,
    pub credential: Credential,
    pub user: User,
}

/// Makes a Session from an AUTH_TOKEN Credential.
pub async fn log_in(
    inner: &Inner,
    actor: &Actor,
    presented: &PresentedToken<'_>,
    wanted: SessionRequest,
    client: &ClientInfo,
) -> Result<Option<session::Tokens>, LoginError> {
    let keys = inner.token_keys();
    let token = keys
        .verify(presented.token, TokenKind::Credential, inner.store.now().unix())
        .inspect_err(|error| tracing::info!(%error, "a log-in is refused"))
        .map_err(LoginError::invalid_credentials)?;
    let done = inner.store.change(actor, |plan| {
        let verified = verify_credential(plan, &token, presented)?;
        if session::has_left(plan.state(), &verified.user) {
            return Err(LoginError::UserDisabled);
        }
        session::check_team(plan.state(), &verified.user).map_err(LoginError::InvalidCredentials)?;
        let kind = match verified.credential.spec.clone().unwrap_or_default().session_type() {
            core::session::status::Type::Unknown => session::kind_for(client),
            chosen => chosen,
        };
        let new = || session::New {
            user: &verified.user,
            by: session::By::Credential(&verified.credential),
            kind,
            scopes: wanted.scopes.clone(),
            life_max: wanted.life_max,
            client,
        };
        let is_approved = verified.credential.status.as_ref().is_some_and(|status| status.proof.is_some());
        let mut session = match session::make(plan, new()) {
            Err(LoginError::TooManySessions { .. }) if is_approved => session::make_for_person(plan, &new())?,
            Err(LoginError::TooManySessions { .. })
                if session::end_unused(plan, &verified.user, &verified.credential) =>
            {
                session::make(plan, new())?
            }
            made => made?,
        };
        if !recovery::is_of_rescue(&verified.credential) {
            login::enforce_factors(inner, plan, &verified.user, &mut session);
        }
        count_use(plan, &verified);
        Ok(plan.make(session))
    });
    let done = done.await?;
    Ok(session_of(done.object(&done.value)).and_then(|session| session::tokens(session, &keys)))
}

/// Checks a token, whose signature and expiry are verified already, against its Credential, in the order that the
/// specification gives.
pub fn verify_credential(
    plan: &Plan,
    token: &Token,
    presented: &PresentedToken,
) -> Result<VerifiedCredential, LoginError> {
    let stored = plan.state().get(Kind::Credential, &Uuid::from_u128(token.subject).to_string());
    let unknown = || LoginError::invalid_credentials("the Credential is deleted");
    let stored = stored.ok_or_else(unknown)?;
    let Object::Credential(credential) = &stored.object else { return Err(unknown()) };
    let spec = credential.spec.clone().unwrap_or_default();
    let status = credential.status.clone().unwrap_or_default();
    let refuse = |reason: &str| {
        tracing::info!(credential = stored.object.name(), reason, "a log-in is refused");
        Err(LoginError::InvalidCredentials(format!("Credential `{}`: {reason}", stored.object.name())))
    };
    if spec.is_disabled || status.is_locked {
        return refuse("the Credential is disabled or locked");
    }
    let current = Uuid::parse_str(&status.token_id).map(Uuid::into_bytes).unwrap_or_default();
    if !bool::from(current.ct_eq(&token.id.to_be_bytes())) {
        return refuse("the token was replaced");
    }
    if is_expired(&spec, plan.now()) {
        return refuse("the Credential has expired");
    }
    if presented.is_use && spec.max_authentications > 0 && status.total_authentications >= spec.max_authentications {
        return refuse("the Credential is used up");
    }
    if spec.r#type() != presented.wanted {
        return refuse("the Credential is of another type");
    }
    let challenge = status.pkce.as_ref().map(|pkce| pkce.code_challenge.as_slice());
    let matches = match challenge {
        None => presented.verifier.is_empty(),
        Some(challenge) => {
            bool::from(digest::digest(&digest::SHA256, presented.verifier).as_ref().ct_eq(challenge))
                && !presented.verifier.is_empty()
        }
    };
    if !matches {
        return refuse("the code verifier doesn't match");
    }
    let owner = status.user_ref.as_ref().map_or("", |owner| &owner.uid);
    match plan.get(Kind::User, owner) {
        Some(Object::User(user)) => {
            Ok(VerifiedCredential { stored: stored.clone(), credential: credential.clone(), user: user.clone() })
        }
        _ => Err(LoginError::UserNotFound),
    }
}

/// Whether the Credential's time is over.
pub fn is_expired(spec: &core::credential::Spec, now: Now) -> bool {
    spec.expires_at.as_ref().is_some_and(|at| at.seconds <= now.unix())
}

/// Whether an existing Credential is disabled, locked or expired. Then its Sessions can't be renewed either.
pub fn is_withdrawn(object: &Object, now: Now) -> bool {
    let Object::Credential(credential) = object else { return false };
    let is_locked = credential.status.as_ref().is_some_and(|status| status.is_locked);
    credential.spec.as_ref().is_none_or(|spec| spec.is_disabled || is_expired(spec, now)) || is_locked
}

/// Counts one use. Of two uses at once the second conflicts in the log, is planned again and sees the first one's
/// count.
pub fn count_use(plan: &mut Plan, verified: &VerifiedCredential) {
    let mut credential = verified.credential.clone();
    let spec = credential.spec.clone().unwrap_or_default();
    let status = credential.status.get_or_insert_default();
    status.total_authentications = status.total_authentications.saturating_add(1);
    if spec.auto_delete && spec.max_authentications > 0 && status.total_authentications >= spec.max_authentications {
        // Its Sessions stay: the Credential is used up, not withdrawn.
        plan.drop(&verified.stored);
    } else {
        plan.edit(&verified.stored, credential);
    }
}

/// The Session in what a change made, if it is one.
pub fn session_of(object: Option<&Object>) -> Option<&Session> {
    match object {
        Some(Object::Session(session)) => Some(session),
        _ => None,
    }
}
