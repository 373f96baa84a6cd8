//! Why the gateway refuses a request: a stable code for the caller, and what only the log says.

use std::{sync::Arc, time::Duration};

use http::StatusCode;

use crate::message::FixedResponse;

macro_rules! codes {
    ($($(#[doc = $doc:literal])* $name:ident = $text:literal, $status:ident),* $(,)?) => {
        /// Why a request was refused. The texts are stable; each has a paragraph in `docs/src/errors.md`.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Code { $($(#[doc = $doc])* $name),* }

        impl Code {
            /// As the caller and the access log see it.
            pub const fn text(self) -> &'static str {
                match self { $(Self::$name => $text),* }
            }

            /// The status of the answer.
            pub const fn status(self) -> StatusCode {
                match self { $(Self::$name => StatusCode::$status),* }
            }

            /// A sentence for the caller: that of the documentation above.
            pub const fn sentence(self) -> &'static str {
                match self { $(Self::$name => concat!($($doc),*).trim_ascii()),* }
            }

            /// All codes.
            pub const ALL: &[Self] = &[$(Self::$name),*];
        }
    };
}

codes! {
    /// The message breaks HTTP's rules or has two readings; decided by the engine.
    RequestMalformed = "REQUEST_MALFORMED", BAD_REQUEST,
    /// The path has two readings.
    PathInvalid = "PATH_INVALID", BAD_REQUEST,
    /// No Service has this host.
    HostUnknown = "HOST_UNKNOWN", NOT_FOUND,
    /// No page here.
    NotFound = "NOT_FOUND", NOT_FOUND,
    /// gRPC needs HTTP/2.
    Http2Needed = "HTTP2_NEEDED", UPGRADE_REQUIRED,
    /// The Service is switched off.
    ServiceDisabled = "SERVICE_DISABLED", SERVICE_UNAVAILABLE,
    /// The Service can't be served as it is.
    ServiceInvalid = "SERVICE_INVALID", SERVICE_UNAVAILABLE,
    /// No credential, or one that doesn't count.
    Unauthenticated = "UNAUTHENTICATED", UNAUTHORIZED,
    /// The Session, its User or the access token was taken away while the request was under way.
    SessionRevoked = "SESSION_REVOKED", UNAUTHORIZED,
    /// The Session or its Credential expired while the request was under way.
    SessionExpired = "SESSION_EXPIRED", UNAUTHORIZED,
    /// A gate was shut or a policy changed while the request was under way.
    AccessWithdrawn = "ACCESS_WITHDRAWN", FORBIDDEN,
    /// A gate or a policy says no.
    Denied = "DENIED", FORBIDDEN,
    /// A page of another origin asks, and `cors` doesn't allow it.
    OriginDenied = "ORIGIN_DENIED", FORBIDDEN,
    /// A rate limit is reached.
    RateLimited = "RATE_LIMITED", TOO_MANY_REQUESTS,
    /// It isn't known whether a rate limit is reached.
    RateLimitUnavailable = "RATE_LIMIT_UNAVAILABLE", SERVICE_UNAVAILABLE,
    /// Above the Service's limit, or above what rules can read.
    BodyTooLarge = "BODY_TOO_LARGE", PAYLOAD_TOO_LARGE,
    /// Not a JSON object where one is needed, or with a key twice.
    BodyInvalid = "BODY_INVALID", BAD_REQUEST,
    /// Not the JSON that a plugin's schema asks for.
    BodyMismatch = "BODY_MISMATCH", BAD_REQUEST,
    /// The body can't be decoded. Send it plain, or as gzip, deflate, br or zstd.
    BodyEncoded = "BODY_ENCODED", UNSUPPORTED_MEDIA_TYPE,
    /// The caller stopped sending or broke the framing.
    BodyBroken = "BODY_BROKEN", BAD_REQUEST,
    /// Another host than this connection is for.
    Misdirected = "MISDIRECTED", MISDIRECTED_REQUEST,
    /// Too many requests are under way, or too many bodies are buffered at once.
    Overloaded = "OVERLOADED", SERVICE_UNAVAILABLE,
    /// The upstream's credential isn't there: nothing is sent without it.
    SecretUnavailable = "SECRET_UNAVAILABLE", BAD_GATEWAY,
    /// An OAuth2 server gave no token for the upstream: nothing is sent without it.
    TokenUnavailable = "TOKEN_UNAVAILABLE", BAD_GATEWAY,
    /// The chosen expression of dynamicConfig makes no valid configuration.
    ConfigInvalid = "CONFIG_INVALID", BAD_GATEWAY,
    /// An expression of the configuration's `header` makes no value.
    HeaderInvalid = "HEADER_INVALID", BAD_GATEWAY,
    /// The condition of a plugin can't be evaluated for this request.
    ConditionFailed = "CONDITION_FAILED", INTERNAL_SERVER_ERROR,
    /// A Lua script of the Service failed.
    ScriptFailed = "SCRIPT_FAILED", INTERNAL_SERVER_ERROR,
    /// The external processor failed.
    ProcessorFailed = "PROCESSOR_FAILED", BAD_GATEWAY,
    /// A plugin made a change that isn't allowed.
    EditRefused = "EDIT_REFUSED", INTERNAL_SERVER_ERROR,
    /// The request was here before, for the same Service: its upstream leads back to it.
    LoopDetected = "LOOP_DETECTED", LOOP_DETECTED,
    /// The chosen configuration has no upstream.
    UpstreamMissing = "UPSTREAM_MISSING", BAD_GATEWAY,
    /// No replica of its managed container is ready.
    UpstreamNotReady = "UPSTREAM_NOT_READY", SERVICE_UNAVAILABLE,
    /// No connected Session serves the upstream. On its host, run `octelium connect --serve SERVICE`.
    UpstreamDisconnected = "UPSTREAM_DISCONNECTED", BAD_GATEWAY,
    /// Refused, unknown name, failed TLS.
    UpstreamUnreachable = "UPSTREAM_UNREACHABLE", BAD_GATEWAY,
    /// Closed before it answered.
    UpstreamClosed = "UPSTREAM_CLOSED", BAD_GATEWAY,
    /// Answered with something that isn't HTTP.
    UpstreamMalformed = "UPSTREAM_MALFORMED", BAD_GATEWAY,
    /// Did not answer in time.
    UpstreamTimeout = "UPSTREAM_TIMEOUT", GATEWAY_TIMEOUT,
    /// The whole request took too long.
    RequestTimeout = "REQUEST_TIMEOUT", GATEWAY_TIMEOUT,
    /// This node heard no leader for too long: it can't know which Sessions still count.
    ViewTooOld = "VIEW_TOO_OLD", SERVICE_UNAVAILABLE,
    /// The control plane can't answer now.
    ControlUnavailable = "CONTROL_UNAVAILABLE", SERVICE_UNAVAILABLE,
}

/// A refusal: what the caller is told, and what only the log says.
#[derive(Debug, Clone)]
pub struct Rejection {
    /// What the caller is told.
    pub code: Code,
    /// What only the log says.
    pub cause: String,
    /// What the caller reads in place of the usual text.
    pub response: Option<Box<ConfiguredResponse>>,
}

/// The response that a configuration has for a refusal.
#[derive(Debug, Clone)]
pub struct ConfiguredResponse {
    /// As it is written there.
    pub fixed: Arc<FixedResponse>,
    /// When another try is worth it.
    pub retry_after: Option<Duration>,
}

impl Rejection {
    /// A refusal with its private cause.
    pub fn new(code: Code, cause: impl Into<String>) -> Self {
        Self { code, cause: cause.into(), response: None }
    }

    /// The same with a response that the configuration has for it.
    pub fn with_response(self, fixed: Arc<FixedResponse>, retry_after: Option<Duration>) -> Self {
        Self { response: Some(Box::new(ConfiguredResponse { fixed, retry_after })), ..self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_code_has_a_paragraph_in_the_docs() {
        let docs = include_str!("../../../docs/src/errors.md");
        for code in Code::ALL {
            assert!(docs.contains(&format!("## {}", code.text())), "{} is not explained", code.text());
        }
    }
}
