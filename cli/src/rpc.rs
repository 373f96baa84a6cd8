//! Errors of calls to the server, with their details.

use std::{error::Error as _, fmt, sync::Arc};

use octelium_api::status::{BadRequest, ErrorInfo, FieldViolation, details};
use tonic::{Code, Status};

use crate::{channel, output::plain};

/// A call that failed: the server answered an error, or there was no connection.
#[derive(Debug)]
pub struct Error {
    status: Status,
    violations: Vec<FieldViolation>,
    reason: Option<String>,
    /// Whether its violations were taken, to be shown elsewhere.
    is_told: bool,
}

impl Error {
    /// The gRPC code.
    pub fn code(&self) -> Code {
        self.status.code()
    }

    /// The reason in `google.rpc.ErrorInfo`, if there is one.
    pub fn reason(&self) -> Option<&str> {
        self.reason.as_deref()
    }

    /// The server's sentence; may be empty.
    pub fn message(&self) -> &str {
        self.status.message()
    }

    /// Whether it is certain that nothing was changed.
    pub fn is_settled(&self) -> bool {
        matches!(
            self.status.code(),
            Code::InvalidArgument
                | Code::NotFound
                | Code::AlreadyExists
                | Code::PermissionDenied
                | Code::FailedPrecondition
                | Code::OutOfRange
                | Code::ResourceExhausted
                | Code::Unimplemented
                | Code::Unauthenticated
        )
    }

    /// Whether an earlier attempt at the same call was sent and never answered. That attempt may have succeeded.
    pub fn is_repeated(&self) -> bool {
        is_repeated(&self.status)
    }

    /// Whether the call was never sent, because there was no connection.
    pub fn is_unsent(&self) -> bool {
        self.connection().is_some()
    }

    /// Whether the call was sent, and the connection failed before an answer. The server may have acted.
    pub fn is_cut_off(&self) -> bool {
        // Only a status that was made here has a source.
        self.status.source().is_some() && !self.is_repeated() && !self.is_unsent() && !self.is_settled()
    }

    /// Why there was no connection, if there was none.
    pub fn connection(&self) -> Option<&channel::Error> {
        not_connected(&self.status)
    }

    /// Takes the violations that the server named, to be shown by the caller. Afterwards this error displays without them.
    pub fn take_violations(&mut self) -> Vec<FieldViolation> {
        self.is_told |= !self.violations.is_empty();
        std::mem::take(&mut self.violations)
    }
}

impl From<Status> for Error {
    fn from(status: Status) -> Self {
        let violations = details::<BadRequest>(&status).into_iter().flat_map(|request| request.field_violations);
        let reason = details::<ErrorInfo>(&status).into_iter().map(|info| info.reason).next();
        Self { violations: violations.collect(), reason, status, is_told: false }
    }
}

impl std::error::Error for Error {}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Without a connection the status has no message of the server, only a source.
        if let Some(error) = not_connected(&self.status) {
            write!(f, "{}", plain(&error.to_string()))?;
            let mut cause = error.source();
            while let Some(error) = cause {
                write!(f, ": {}", plain(&error.to_string()))?;
                cause = error.source();
            }
            return Ok(());
        }
        if self.code() == Code::Unknown && self.is_cut_off() {
            return write!(f, "the connection to the server broke before it answered");
        }
        write!(f, "{}", words(self.status.code()))?;
        if !self.status.message().is_empty() && !self.is_told {
            write!(f, ": {}", plain(self.status.message()))?;
        }
        Ok(())
    }
}

/// The source of a status that answers a repeated call: an earlier attempt was sent, and its answer was lost.
#[derive(Debug, thiserror::Error)]
#[error("an earlier attempt was not answered")]
struct Repeated;

/// Marks a status as the answer to a repeated call.
pub fn repeated(mut status: Status) -> Status {
    // A status with a source was made here, and isn't an answer of the server.
    if status.source().is_none() {
        status.set_source(Arc::new(Repeated));
    }
    status
}

/// Whether the status was marked by [`repeated`].
pub fn is_repeated(status: &Status) -> bool {
    status.source().is_some_and(|cause| cause.is::<Repeated>())
}

/// Adds that an earlier attempt may have succeeded, if the call was repeated and its error would fit that: "already exists" after
/// a creation, "not found" after a deletion.
pub fn perhaps_done(error: anyhow::Error) -> anyhow::Error {
    let is_ambiguous = error.downcast_ref::<Error>().is_some_and(|error| {
        error.is_repeated() && matches!(error.code(), Code::AlreadyExists | Code::NotFound | Code::OutOfRange)
    });
    if is_ambiguous { error.context("an earlier attempt may have done it") } else { error }
}

/// The connection's error, if the call failed because there was no connection.
pub fn not_connected(status: &Status) -> Option<&channel::Error> {
    let mut cause = status.source();
    while let Some(error) = cause {
        if let Some(error) = error.downcast_ref::<channel::Error>() {
            return Some(error);
        }
        cause = error.source();
    }
    None
}

fn words(code: Code) -> &'static str {
    match code {
        Code::Ok => "ok",
        Code::Cancelled => "cancelled",
        Code::Unknown => "unknown error",
        Code::InvalidArgument => "invalid argument",
        Code::DeadlineExceeded => "deadline exceeded",
        Code::NotFound => "not found",
        Code::AlreadyExists => "already exists",
        Code::PermissionDenied => "permission denied",
        Code::ResourceExhausted => "resource exhausted",
        Code::FailedPrecondition => "failed precondition",
        Code::Aborted => "aborted",
        Code::OutOfRange => "out of range",
        Code::Unimplemented => "not implemented by the server",
        Code::Internal => "internal error",
        Code::Unavailable => "unavailable",
        Code::DataLoss => "data loss",
        Code::Unauthenticated => "unauthenticated",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_an_earlier_attempt_may_have_done_is_told() {
        let told = |status: Status| format!("{:#}", perhaps_done(Error::from(status).into()));
        assert_eq!(told(Status::not_found("no")), "not found: no");
        assert_eq!(told(repeated(Status::not_found("no"))), "an earlier attempt may have done it: not found: no");
        assert_eq!(told(repeated(Status::invalid_argument("no"))), "invalid argument: no");
    }

    #[test]
    fn what_the_server_says_cannot_steer_the_terminal() {
        let error = Error::from(Status::not_found("no \u{1b}[2Jsuch\nthing"));
        assert_eq!(error.to_string(), "not found: no \\u{1b}[2Jsuch\nthing");
    }
}
