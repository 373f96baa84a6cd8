//! Why an attempt failed, and what follows from that.

use std::{fmt::Display, time::Duration};

use instant_acme::{Error, Problem};

/// Longer texts of a CA are cut.
const REASON_CHARS_MAX: usize = 600;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    /// The CA can't be reached, fails, or keeps rejecting nonces.
    Unavailable,
    /// A rate limit of the CA is used up.
    Limited,
    /// The CA doesn't know the account any more.
    NoAccount,
    /// The CA couldn't validate the challenge.
    Unproven,
    /// The CA rejects the request, or its response can't be used.
    Refused,
    /// Something on our side: a Secret, the DNS server, the webhook or the log.
    Local,
}

impl Cause {
    /// Whether an open order may still succeed.
    pub fn keeps_order(self) -> bool {
        matches!(self, Self::Unavailable | Self::Limited | Self::Local)
    }
}

#[derive(Debug, thiserror::Error)]
#[error("{reason}")]
pub struct Failure {
    pub cause: Cause,
    /// It is logged and shown, so it never holds a key or a credential.
    pub reason: String,
    /// The CA's `Retry-After`.
    pub retry_after: Option<Duration>,
    /// Whether it may come from a replica of the CA's database that lags, and pass within seconds.
    pub may_be_stale: bool,
}

impl Failure {
    pub fn new(cause: Cause, reason: impl Display) -> Self {
        let reason = reason.to_string().replace(char::is_control, " ").chars().take(REASON_CHARS_MAX).collect();
        Self { cause, reason, retry_after: None, may_be_stale: false }
    }

    pub fn local(reason: impl Display) -> Self {
        Self::new(Cause::Local, reason)
    }
}

/// The CA's own words.
pub fn describe(problem: &Problem) -> String {
    let details = problem.subproblems.iter().map(|one| &one.detail);
    let details: Vec<_> = [&problem.detail].into_iter().chain(details).flatten().map(String::as_str).collect();
    format!("{} ({})", details.join("; "), type_of(problem))
}

pub fn type_of(problem: &Problem) -> &str {
    problem.r#type.as_deref().and_then(|urn| urn.rsplit(':').next()).unwrap_or("no type")
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        match error {
            Error::Api(problem) => {
                let cause = match type_of(&problem) {
                    "badNonce" | "serverInternal" => Cause::Unavailable,
                    "rateLimited" => Cause::Limited,
                    "accountDoesNotExist" => Cause::NoAccount,
                    _ => Cause::Refused,
                };
                // The library sends a request with three nonces in a row, which a short fault of the CA outlasts.
                let may_be_stale =
                    cause == Cause::NoAccount || matches!(type_of(&problem), "orderNotReady" | "badNonce");
                Self { may_be_stale, ..Self::new(cause, format!("the CA says: {}", describe(&problem))) }
            }
            // The transport's failures come back so.
            Error::Other(error) => {
                error.downcast::<Self>().map_or_else(|other| Self::new(Cause::Refused, other), |own| *own)
            }
            other => Self::new(Cause::Refused, format!("the CA's response can't be used: {other}")),
        }
    }
}
