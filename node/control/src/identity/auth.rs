//! Credentials, Sessions and their tokens.
//!
//! Errors tell a caller nothing about Users and Credentials before it has proven who it is.

pub mod access_token;
pub mod credential;
pub mod generate;
pub mod import;
pub mod last_use;
pub mod makers;
pub mod refresh;
pub mod scope;
pub mod session;
pub mod throttle;
pub mod token_end;

use std::sync::Arc;

use octelium_api::auth::SessionToken;
use tonic::{Response, Status};

use crate::change::rejection::Rejection;

/// Marks a refusal after which a client should keep its tokens.
const CLOCK_SKEW_HEADER: &str = "x-octelium-clock-skew";

/// Why a log-in failed, in words for the access log.
#[derive(Debug, thiserror::Error)]
pub enum LoginError {
    /// The token or secret is wrong, or isn't valid any more.
    #[error("{0}")]
    InvalidCredentials(String),
    /// The refresh token, its Session or its Credential has expired by the wall clock alone.
    #[error(
        "the Session has expired by the node's clock, which may be wrong: check that clock and try again, or log in again"
    )]
    ClockInDoubt,
    /// The User is gone.
    #[error("the User is gone")]
    UserNotFound,
    /// The User is disabled or locked, or of the wrong type.
    #[error("the User is disabled or locked, or of the wrong type")]
    UserDisabled,
    /// The Session is locked or rejected.
    #[error("the Session is locked or rejected")]
    SessionBlocked,
    /// The User has as many Sessions as it may have. Callers are told so, as they have proven to be this User.
    #[error("the User `{user}` has {max} Sessions, as many as it may have")]
    TooManySessions {
        /// Its name.
        user: String,
        /// How many those are.
        max: u32,
    },
    /// This kind of Session isn't renewed with a refresh token.
    #[error("this kind of Session can't be renewed this way")]
    WrongFlow,
    /// Too many authentications in a short time.
    #[error("too many authentications in a short time")]
    TooFrequent,
    /// The change that the log-in needs can't be made now. It says nothing about the caller.
    #[error("{0}")]
    Rejected(Rejection),
}

impl LoginError {
    pub fn invalid_credentials(cause: impl ToString) -> Self {
        Self::InvalidCredentials(cause.to_string())
    }
}

/// Why a log-in was refused, for the access log alone. It goes with the answer, as the source of its [`Status`] or
/// among its extensions, but callers never see it.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{0}")]
pub struct PrivateCause(pub String);

impl From<Rejection> for LoginError {
    fn from(rejection: Rejection) -> Self {
        Self::Rejected(rejection)
    }
}

impl From<LoginError> for Status {
    fn from(error: LoginError) -> Self {
        let cause = PrivateCause(error.to_string());
        let mut status = match error {
            LoginError::InvalidCredentials(_) | LoginError::UserNotFound | LoginError::SessionBlocked => {
                Self::unauthenticated("")
            }
            LoginError::ClockInDoubt => {
                let mut status = Self::unauthenticated(error.to_string());
                status.metadata_mut().insert(CLOCK_SKEW_HEADER, 1.into());
                status
            }
            LoginError::TooManySessions { ref user, .. } => Self::permission_denied(format!(
                "{error}: end some of those that `octeliumctl get session --user {user}` lists, by `octeliumctl delete session NAME`, or \
                 raise the User's spec.session.maxPerUser. Where each run logs in anew, as in CI, set OCTELIUM_HOME=mem: then it logs out too"
            )),
            LoginError::UserDisabled | LoginError::WrongFlow => Self::permission_denied(""),
            LoginError::TooFrequent => Self::already_exists(""),
            LoginError::Rejected(rejection) => return rejection.into(),
        };
        status.set_source(Arc::new(cause));
        status
    }
}

pub fn answer(tokens: Option<session::Tokens>) -> Result<Response<SessionToken>, Status> {
    let tokens = tokens.ok_or_else(|| Status::unavailable("the tokens can't be made now"))?;
    Ok(Response::new(SessionToken {
        access_token: tokens.access,
        refresh_token: tokens.refresh,
        expires_in: tokens.access_life,
        refresh_token_expires_in: tokens.refresh_life,
    }))
}
