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
    /// The request is not valid HTTP, or it is ambiguous.
    RequestMalformed = "REQUEST_MALFORMED", BAD_REQUEST,
    /// The path is invalid or ambiguous.
    PathInvalid = "PATH_INVALID", BAD_REQUEST,
    /// No Service has this host name.
    HostUnknown = "HOST_UNKNOWN", NOT_FOUND,
    /// The Service doesn't list this host. Its owner can add it to `spec.egress`.
    EgressHostUnlisted = "EGRESS_HOST_UNLISTED", FORBIDDEN,
    /// No route matches this request.
    RouteUnknown = "ROUTE_UNKNOWN", NOT_FOUND,
    /// The route or its backend is invalid. The status of its Kubernetes object says why.
    RouteInvalid = "ROUTE_INVALID", INTERNAL_SERVER_ERROR,
    /// This page does not exist.
    NotFound = "NOT_FOUND", NOT_FOUND,
    /// The previous response wasn't found.
    PreviousResponseNotFound = "PREVIOUS_RESPONSE_NOT_FOUND", BAD_REQUEST,
    /// Responses is served over HTTP, not WebSocket.
    WebSocketUnsupported = "WEBSOCKET_UNSUPPORTED", UPGRADE_REQUIRED,
    /// gRPC needs HTTP/2.
    Http2Needed = "HTTP2_NEEDED", UPGRADE_REQUIRED,
    /// The Service is disabled.
    ServiceDisabled = "SERVICE_DISABLED", SERVICE_UNAVAILABLE,
    /// The team of the Service is suspended.
    TeamLocked = "TEAM_LOCKED", FORBIDDEN,
    /// The configuration of the Service is invalid.
    ServiceInvalid = "SERVICE_INVALID", SERVICE_UNAVAILABLE,
    /// The request has no valid credential.
    Unauthenticated = "UNAUTHENTICATED", UNAUTHORIZED,
    /// The Service needs a stronger or more recent log-in. Log in again.
    StepUpRequired = "STEP_UP_REQUIRED", UNAUTHORIZED,
    /// The keys of the token's issuer can't be fetched. Try again in a moment.
    IssuerUnavailable = "ISSUER_UNAVAILABLE", SERVICE_UNAVAILABLE,
    /// This host needs a valid client certificate, over HTTPS.
    CertificateRequired = "CERTIFICATE_REQUIRED", BAD_REQUEST,
    /// The log-in has failed.
    LoginFailed = "LOGIN_FAILED", FORBIDDEN,
    /// The Session, its User or the access token was revoked during the request.
    SessionRevoked = "SESSION_REVOKED", UNAUTHORIZED,
    /// The Session or its Credential expired during the request.
    SessionExpired = "SESSION_EXPIRED", UNAUTHORIZED,
    /// Access was withdrawn during the request.
    AccessWithdrawn = "ACCESS_WITHDRAWN", FORBIDDEN,
    /// The caller is not allowed to make this request.
    Denied = "DENIED", FORBIDDEN,
    /// A person must approve this request first.
    ApprovalRequired = "APPROVAL_REQUIRED", FORBIDDEN,
    /// A person has rejected this request.
    ApprovalRejected = "APPROVAL_REJECTED", FORBIDDEN,
    /// The request needs approval, but nobody can be asked for it.
    ApprovalUnavailable = "APPROVAL_UNAVAILABLE", FORBIDDEN,
    /// Too many requests are waiting for approval.
    ApprovalLimit = "APPROVAL_LIMIT", TOO_MANY_REQUESTS,
    /// Too many tasks are running.
    TaskLimit = "TASK_LIMIT", TOO_MANY_REQUESTS,
    /// A rule marks this request, and the caller cannot carry that mark.
    MarkRefused = "MARK_REFUSED", FORBIDDEN,
    /// The provider is closed to callers with one of this caller's marks.
    ProviderClosed = "PROVIDER_CLOSED", FORBIDDEN,
    /// The route is passed to its provider unread, so a control of this caller couldn't be applied.
    RouteClosed = "ROUTE_CLOSED", FORBIDDEN,
    /// The marks of the caller cannot be read or stored now.
    MarksUnavailable = "MARKS_UNAVAILABLE", SERVICE_UNAVAILABLE,
    /// The CORS settings of the Service do not allow this origin.
    OriginDenied = "ORIGIN_DENIED", FORBIDDEN,
    /// A rate limit was exceeded.
    RateLimited = "RATE_LIMITED", TOO_MANY_REQUESTS,
    /// A limit could not be checked. Those with `onUnavailable: LOCAL` also work without a quorum.
    RateLimitUnavailable = "RATE_LIMIT_UNAVAILABLE", SERVICE_UNAVAILABLE,
    /// A budget is used up.
    BudgetExceeded = "BUDGET_EXCEEDED", TOO_MANY_REQUESTS,
    /// Requests in flight have reserved what is left of a budget.
    BudgetHeld = "BUDGET_HELD", TOO_MANY_REQUESTS,
    /// A budget needs a bound on the request's tokens, and there is none.
    Unbounded = "UNBOUNDED", BAD_REQUEST,
    /// A budget needs the price of the model, and there is none.
    Unpriced = "UNPRICED", BAD_REQUEST,
    /// The gateway can't keep track of another file or batch.
    StoredLimit = "STORED_LIMIT", BAD_REQUEST,
    /// The results of a batch can't be deleted before it is charged.
    BatchUnsettled = "BATCH_UNSETTLED", CONFLICT,
    /// A guard has refused the request.
    GuardDenied = "GUARD_DENIED", BAD_REQUEST,
    /// The request's instructions, tools or model aren't allowed.
    PromptDenied = "PROMPT_DENIED", BAD_REQUEST,
    /// A guard has withheld the response.
    GuardBlocked = "GUARD_BLOCKED", BAD_GATEWAY,
    /// A guard has no verdict, because its moderation service or an expression has failed.
    GuardFailed = "GUARD_FAILED", BAD_GATEWAY,
    /// The Service has no such model.
    ModelUnknown = "MODEL_UNKNOWN", NOT_FOUND,
    /// The request to a model is invalid.
    PromptInvalid = "PROMPT_INVALID", BAD_REQUEST,
    /// The request to a model asks for more than the Service allows.
    LimitExceeded = "LIMIT_EXCEEDED", BAD_REQUEST,
    /// The body must be JSON. Send it with Content-Type: application/json.
    MediaTypeUnsupported = "MEDIA_TYPE_UNSUPPORTED", UNSUPPORTED_MEDIA_TYPE,
    /// No target of the model speaks the protocol of the request.
    TranslationUnsupported = "TRANSLATION_UNSUPPORTED", BAD_REQUEST,
    /// The MCP request is invalid.
    McpInvalid = "MCP_INVALID", BAD_REQUEST,
    /// No MCP server of the Service has this method.
    McpMethodUnknown = "MCP_METHOD_UNKNOWN", NOT_FOUND,
    /// No MCP server of the Service has this tool, prompt or resource.
    McpNameUnknown = "MCP_NAME_UNKNOWN", NOT_FOUND,
    /// The tool is new or has changed, and nobody has accepted its definition.
    McpToolUnpinned = "MCP_TOOL_UNPINNED", FORBIDDEN,
    /// The MCP session has ended, or belongs to another caller. Initialize a new one.
    McpSessionUnknown = "MCP_SESSION_UNKNOWN", NOT_FOUND,
    /// The A2A request is invalid.
    A2aInvalid = "A2A_INVALID", BAD_REQUEST,
    /// The gateway doesn't serve this part of A2A.
    A2aUnsupported = "A2A_UNSUPPORTED", BAD_REQUEST,
    /// The caller has no such task at this agent.
    A2aTaskUnknown = "A2A_TASK_UNKNOWN", NOT_FOUND,
    /// The endpoint doesn't serve this HTTP method.
    MethodNotAllowed = "METHOD_NOT_ALLOWED", METHOD_NOT_ALLOWED,
    /// Accept must name application/json and text/event-stream.
    NotAcceptable = "NOT_ACCEPTABLE", NOT_ACCEPTABLE,
    /// The provider refused the credential or the account of the gateway. Tell its administrator.
    UpstreamAuth = "UPSTREAM_AUTH", BAD_GATEWAY,
    /// The provider is overloaded.
    UpstreamOverloaded = "UPSTREAM_OVERLOADED", SERVICE_UNAVAILABLE,
    /// Too many calls wait for the model. Try again later.
    QueueFull = "QUEUE_FULL", TOO_MANY_REQUESTS,
    /// The call has waited too long for the model. Try again later.
    QueueTimeout = "QUEUE_TIMEOUT", TOO_MANY_REQUESTS,
    /// The call has no slot, because nodes can't reach each other. Try again.
    QueueUnavailable = "QUEUE_UNAVAILABLE", SERVICE_UNAVAILABLE,
    /// The provider limits the rate of the gateway.
    UpstreamRateLimited = "UPSTREAM_RATE_LIMITED", TOO_MANY_REQUESTS,
    /// The provider refused the request.
    UpstreamRefused = "UPSTREAM_REFUSED", BAD_REQUEST,
    /// The provider reported an error.
    UpstreamFailed = "UPSTREAM_FAILED", BAD_GATEWAY,
    /// The request body is larger than the Service accepts.
    BodyTooLarge = "BODY_TOO_LARGE", PAYLOAD_TOO_LARGE,
    /// The request body is not a JSON object, or it has a duplicate key.
    BodyInvalid = "BODY_INVALID", BAD_REQUEST,
    /// The request body does not match the JSON Schema of the Service.
    BodyMismatch = "BODY_MISMATCH", BAD_REQUEST,
    /// A parameter does not match the OpenAPI document of the Service.
    ParameterMismatch = "PARAMETER_MISMATCH", BAD_REQUEST,
    /// The OpenAPI document of the Service does not list the media type of the body.
    MediaTypeMismatch = "MEDIA_TYPE_MISMATCH", UNSUPPORTED_MEDIA_TYPE,
    /// The OpenAPI document of the Service has no such path.
    OperationUnknown = "OPERATION_UNKNOWN", NOT_FOUND,
    /// The body can't be decoded. Send it plain, or as gzip, deflate, br or zstd.
    BodyEncoded = "BODY_ENCODED", UNSUPPORTED_MEDIA_TYPE,
    /// The request body is incomplete or badly framed.
    BodyBroken = "BODY_BROKEN", BAD_REQUEST,
    /// This connection is for another host.
    Misdirected = "MISDIRECTED", MISDIRECTED_REQUEST,
    /// The gateway has too many requests in flight, or too many buffered bodies.
    Overloaded = "OVERLOADED", SERVICE_UNAVAILABLE,
    /// The credential for the upstream is unavailable, so the request was not sent.
    SecretUnavailable = "SECRET_UNAVAILABLE", BAD_GATEWAY,
    /// The OAuth2 server issued no token for the upstream, so the request was not sent.
    TokenUnavailable = "TOKEN_UNAVAILABLE", BAD_GATEWAY,
    /// The Service acts in your name at its upstream. Connect your account first.
    ConnectionRequired = "CONNECTION_REQUIRED", FORBIDDEN,
    /// The Service acts in your name at its upstream, and the identity provider has issued no token for that.
    ExchangeRefused = "EXCHANGE_REFUSED", FORBIDDEN,
    /// An expression in dynamicConfig returned an invalid configuration.
    ConfigInvalid = "CONFIG_INVALID", BAD_GATEWAY,
    /// An expression in a header rule returned no valid value.
    HeaderInvalid = "HEADER_INVALID", BAD_GATEWAY,
    /// The condition of a plugin can't be evaluated for this request.
    ConditionFailed = "CONDITION_FAILED", INTERNAL_SERVER_ERROR,
    /// A Lua script of the Service failed.
    ScriptFailed = "SCRIPT_FAILED", INTERNAL_SERVER_ERROR,
    /// The external processor failed.
    ProcessorFailed = "PROCESSOR_FAILED", BAD_GATEWAY,
    /// The authorization server of the Service gave no decision.
    AuthorizerFailed = "AUTHORIZER_FAILED", BAD_GATEWAY,
    /// A plugin made a change that isn't allowed.
    EditRefused = "EDIT_REFUSED", INTERNAL_SERVER_ERROR,
    /// The upstream of the Service leads back to the Service.
    LoopDetected = "LOOP_DETECTED", LOOP_DETECTED,
    /// The selected configuration has no upstream.
    UpstreamMissing = "UPSTREAM_MISSING", BAD_GATEWAY,
    /// No replica of the upstream is ready.
    UpstreamNotReady = "UPSTREAM_NOT_READY", SERVICE_UNAVAILABLE,
    /// The upstream keeps failing, so the request was not sent. Try again later.
    CircuitOpen = "CIRCUIT_OPEN", SERVICE_UNAVAILABLE,
    /// No connected Session serves the upstream. On its host, run `octelium connect --serve SERVICE`.
    UpstreamDisconnected = "UPSTREAM_DISCONNECTED", BAD_GATEWAY,
    /// The gateway could not connect to the upstream.
    UpstreamUnreachable = "UPSTREAM_UNREACHABLE", BAD_GATEWAY,
    /// The upstream closed the connection before it responded.
    UpstreamClosed = "UPSTREAM_CLOSED", BAD_GATEWAY,
    /// The response of the upstream is not valid HTTP.
    UpstreamMalformed = "UPSTREAM_MALFORMED", BAD_GATEWAY,
    /// The upstream did not respond in time.
    UpstreamTimeout = "UPSTREAM_TIMEOUT", GATEWAY_TIMEOUT,
    /// The request took too long.
    RequestTimeout = "REQUEST_TIMEOUT", GATEWAY_TIMEOUT,
    /// This node has lost contact with the leader, so it cannot check Sessions.
    ViewTooOld = "VIEW_TOO_OLD", SERVICE_UNAVAILABLE,
    /// This node is stopping or restarting.
    NodeStopping = "NODE_STOPPING", SERVICE_UNAVAILABLE,
    /// The control plane is unavailable.
    ControlUnavailable = "CONTROL_UNAVAILABLE", SERVICE_UNAVAILABLE,
    /// The gateway had to end the request after sending it on, so it may have taken effect. Check that before you repeat it.
    OutcomeUnknown = "OUTCOME_UNKNOWN", INTERNAL_SERVER_ERROR,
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
    /// What the caller is told beside the code.
    pub detail: Option<Box<Detail>>,
}

/// What a caller needs to know to do better.
#[derive(Debug, Clone)]
pub enum Detail {
    /// The request doesn't fit a schema.
    Field {
        /// Where, such as `body.items[2].price`.
        path: String,
        /// What is wrong there, such as `is required`.
        problem: String,
    },
    /// The page on which a person can let the request through.
    Link(String),
    /// The value of `Allow`.
    Methods(String),
    /// Sentences in place of the code's own.
    Advice(String),
    /// When another try is worth it.
    Pause(Duration),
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
        Self { code, cause: cause.into(), response: None, detail: None }
    }

    /// The same with a detail for the caller.
    pub fn with_detail(self, detail: Detail) -> Self {
        Self { detail: Some(Box::new(detail)), ..self }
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
        let docs =
            std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../../../docs/src/errors.md")).unwrap();
        for code in Code::ALL {
            assert!(docs.contains(&format!("## {}", code.text())), "{} is not explained", code.text());
        }
    }
}
