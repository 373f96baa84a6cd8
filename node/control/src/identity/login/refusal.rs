//! Why a step of a log-in fails: a reason that the person is told, and a cause for the access log.

use std::sync::Arc;

use http::StatusCode;
use octelium_login::{oauth::ProviderError, passkey::PasskeyError};
use tonic::{Code, Status};

use crate::{
    change::rejection::Rejection,
    identity::auth::{LoginError, PrivateCause},
};

macro_rules! reasons {
    ($($(#[doc = $doc:literal])* $name:ident = $text:literal, $status:ident,)*) => {
        /// The texts are stable; `docs/src/errors.md` lists them.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Reason { $($(#[doc = $doc])* $name),* }

        impl Reason {
            pub const ALL: &[Self] = &[$(Self::$name),*];

            pub const fn text(self) -> &'static str {
                match self { $(Self::$name => $text),* }
            }

            pub const fn status(self) -> StatusCode {
                match self { $(Self::$name => StatusCode::$status),* }
            }

            /// What happened and what the person can do: the documentation above.
            pub const fn sentence(self) -> &'static str {
                match self { $(Self::$name => concat!($($doc),*).trim_ascii()),* }
            }
        }
    };
}

reasons! {
    /// This link or form is incomplete or damaged. Start again.
    Invalid = "INVALID", BAD_REQUEST,
    /// This step has expired or was already used. Start again.
    Expired = "EXPIRED", BAD_REQUEST,
    /// This form didn't come from the gateway's own page. Open the page again and retry.
    Forged = "FORGED", FORBIDDEN,
    /// Your browser doesn't keep this site's cookies. Allow them and try again.
    CookiesBlocked = "COOKIES_BLOCKED", FORBIDDEN,
    /// Logging in needs HTTPS. Ask your administrator.
    HttpsNeeded = "HTTPS_NEEDED", FORBIDDEN,
    /// There is no such page.
    NotFound = "NOT_FOUND", NOT_FOUND,
    /// This isn't enabled here. Ask your administrator.
    NotOffered = "NOT_OFFERED", FORBIDDEN,
    /// The identity provider can't be reached. Try again in a moment.
    ProviderUnavailable = "PROVIDER_UNAVAILABLE", BAD_GATEWAY,
    /// The identity provider refused or cancelled the log-in. Try again.
    ProviderRefused = "PROVIDER_REFUSED", FORBIDDEN,
    /// The gateway and the identity provider don't agree on their settings. Ask your administrator to check the provider.
    ProviderInvalid = "PROVIDER_INVALID", BAD_GATEWAY,
    /// The identity provider's response couldn't be verified. Try again, or ask your administrator.
    TokenInvalid = "TOKEN_INVALID", FORBIDDEN,
    /// This account isn't allowed to log in here. Use another account, or ask your administrator.
    NotAdmitted = "NOT_ADMITTED", FORBIDDEN,
    /// Your identity provider hasn't verified your email address. Verify it there, or ask your administrator.
    EmailUnverified = "EMAIL_UNVERIFIED", FORBIDDEN,
    /// This account has no user here. Use another account, or ask your administrator to add you.
    NoUser = "NO_USER", FORBIDDEN,
    /// Your user is linked to another account at this provider. Use that account, or ask your administrator to unlink it.
    LinkedToAnother = "LINKED_TO_ANOTHER", FORBIDDEN,
    /// You are in too many groups for your identity provider to send. Ask your administrator to filter them there.
    TooManyGroups = "TOO_MANY_GROUPS", FORBIDDEN,
    /// A rule for log-ins couldn't be evaluated. Ask your administrator.
    RuleFailed = "RULE_FAILED", FORBIDDEN,
    /// Your user or session is disabled, locked or waiting for approval. Ask your administrator.
    Blocked = "BLOCKED", FORBIDDEN,
    /// You have reached the limit for these. Remove one that you no longer need.
    LimitReached = "LIMIT_REACHED", FORBIDDEN,
    /// Choose at least one service.
    NothingChosen = "NOTHING_CHOSEN", BAD_REQUEST,
    /// This invitation has expired, was used or was replaced. Ask your administrator for a new one.
    InvitationInvalid = "INVITATION_INVALID", FORBIDDEN,
    /// This passkey couldn't be verified. Try again, or use another one.
    PasskeyInvalid = "PASSKEY_INVALID", FORBIDDEN,
    /// Your user logs in through an identity provider. A passkey works only as a second factor.
    ProviderNeeded = "PROVIDER_NEEDED", FORBIDDEN,
    /// This passkey is your only way to log in. Add another one before you remove it.
    OnlyPasskey = "ONLY_PASSKEY", FORBIDDEN,
    /// This code is wrong or was already used.
    WrongCode = "WRONG_CODE", FORBIDDEN,
    /// Your session has ended. Log in again.
    SessionEnded = "SESSION_ENDED", FORBIDDEN,
    /// This needs a log-in from the last 10 minutes, with your second factor if you have one. Log in again.
    ProofNeeded = "PROOF_NEEDED", FORBIDDEN,
    /// This service needs a stronger or newer log-in than your identity provider confirms. Ask your administrator.
    LevelUnreachable = "LEVEL_UNREACHABLE", FORBIDDEN,
    /// The gateway can't accept the request of the program that sent you here. Check its settings, or ask your administrator.
    ClientInvalid = "CLIENT_INVALID", BAD_REQUEST,
    /// This link was made for another user, or in another browser. Use your own link, or log in as that user.
    OtherUser = "OTHER_USER", FORBIDDEN,
    /// There were too many attempts. Wait a while and try again.
    TooManyAttempts = "TOO_MANY_ATTEMPTS", TOO_MANY_REQUESTS,
    /// You and your keys ask too often, or too many people ask at once. Wait a second and reload the page.
    TooManyCalls = "TOO_MANY_CALLS", TOO_MANY_REQUESTS,
    /// The gateway can't do this right now. Try again in a moment.
    Unavailable = "UNAVAILABLE", SERVICE_UNAVAILABLE,
}

#[derive(Debug, Clone, thiserror::Error)]
#[error("{}: {cause}", reason.text())]
pub struct Refusal {
    pub reason: Reason,
    /// For the access log alone.
    pub cause: String,
    /// That of a change that failed.
    pub(crate) code: Option<Code>,
}

impl Reason {
    pub fn because(self, cause: impl ToString) -> Refusal {
        Refusal { reason: self, cause: cause.to_string(), code: None }
    }
}

impl From<Rejection> for Refusal {
    fn from(rejection: Rejection) -> Self {
        Self { code: Some(rejection.code()), ..Reason::Unavailable.because(rejection) }
    }
}

impl From<LoginError> for Refusal {
    fn from(error: LoginError) -> Self {
        match error {
            LoginError::Rejected(rejection) => rejection.into(),
            LoginError::TooManySessions { .. } => Reason::LimitReached.because(error),
            _ => Reason::Blocked.because(error),
        }
    }
}

impl From<ProviderError> for Refusal {
    fn from(error: ProviderError) -> Self {
        let reason = match &error {
            ProviderError::Unreachable { .. } | ProviderError::Busy(_) => Reason::ProviderUnavailable,
            ProviderError::Status { status, .. } if status.is_server_error() => Reason::ProviderUnavailable,
            ProviderError::Grant(_) | ProviderError::Refused(_) => Reason::ProviderRefused,
            ProviderError::Token(_) => Reason::TokenInvalid,
            _ => Reason::ProviderInvalid,
        };
        reason.because(error)
    }
}

impl From<PasskeyError> for Refusal {
    fn from(error: PasskeyError) -> Self {
        Reason::PasskeyInvalid.because(error)
    }
}

impl From<Refusal> for Status {
    fn from(refusal: Refusal) -> Self {
        let code = match refusal.reason {
            // These causes are about the caller's own message.
            Reason::Invalid => return Self::invalid_argument(refusal.cause),
            Reason::NotFound => return Self::not_found(refusal.cause),
            Reason::Unavailable => return Self::unavailable(refusal.cause),
            Reason::Expired | Reason::SessionEnded => Code::Unauthenticated,
            Reason::TooManyAttempts | Reason::TooManyCalls => Code::ResourceExhausted,
            _ => Code::PermissionDenied,
        };
        let mut status = Self::new(code, refusal.reason.sentence());
        status.set_source(Arc::new(PrivateCause(refusal.to_string())));
        status
    }
}
