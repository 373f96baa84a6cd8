//! What policies, shadows, approvals and OpenAPI documents ask of a protocol.

use std::sync::Arc;

use octelium_api::user::approval;
use octelium_llm::Endpoint;
use octelium_policy::{A2aField, EvalError, LlmField, McpField, Value};

use super::Protocol;
use crate::{
    decision::approval::Subject,
    exchange::Request,
    llm, mcp, plugins,
    respond::{Code, Rejection},
};

impl Protocol {
    /// Whether a request that is refused with this code gets its tokens of rate limits back.
    pub(crate) fn is_refunded(&self, refusal: Code) -> bool {
        match self {
            Self::Llm(call) => call.is_refunded(refusal),
            Self::Http | Self::Grpc(_) | Self::Mcp(_) | Self::A2a(_) => {
                plugins::is_of_limit(refusal) && !self.is_call_sent()
            }
        }
    }

    /// Where a request notes its tokens of shadow limits, if it may get them back.
    #[inline]
    pub(crate) fn receipts(&self) -> Option<&plugins::Receipts> {
        match self {
            Self::Llm(call) => Some(&call.rate_limits),
            Self::Http | Self::Grpc(_) | Self::Mcp(_) | Self::A2a(_) => None,
        }
    }

    /// Whether it only asks for the token with which a browser makes the real request.
    #[inline]
    pub(crate) fn asks_for_client_secret(&self) -> bool {
        match self {
            Self::Llm(call) => call.route.as_ref().is_some_and(|route| route.endpoint == Endpoint::ClientSecret),
            Self::Http | Self::Grpc(_) | Self::Mcp(_) | Self::A2a(_) => false,
        }
    }

    /// A member of `ctx.request.llm`.
    pub(crate) fn llm_member(&self, request: &Request, field: LlmField) -> Result<Value, EvalError> {
        llm::view::member(self.llm().ok_or(EvalError::Missing)?, request, field)
    }

    /// A member of `ctx.request.mcp`.
    pub(crate) fn mcp_member(&self, request: &Request, field: McpField) -> Result<Value, EvalError> {
        mcp::view::member(self.mcp().ok_or(EvalError::Missing)?, request, field)
    }

    /// A member of `ctx.request.a2a`.
    pub(crate) fn a2a_member(&self, field: A2aField) -> Result<Value, EvalError> {
        let Self::A2a(call) = self else { return Err(EvalError::Missing) };
        match field {
            A2aField::Method => call.method().map(Value::string).ok_or(EvalError::Missing),
        }
    }

    /// Frees a prompt's texts. They are made again if a rule reads them.
    pub(crate) fn drop_texts(&self) {
        match self {
            Self::Llm(call) => call.drop_texts(),
            Self::Http | Self::Grpc(_) | Self::Mcp(_) | Self::A2a(_) => {}
        }
    }

    /// Runs `look` with what is known of a called tool without asking its server.
    pub(crate) fn with_kept_tool<T>(&self, look: impl FnOnce() -> T) -> T {
        match self {
            Self::Mcp(call) => mcp::target::with_kept_tool(call, look),
            Self::Http | Self::Grpc(_) | Self::Llm(_) | Self::A2a(_) => look(),
        }
    }

    /// Whether it has content that a person could read. A stream of gRPC messages or a batch has none.
    pub(crate) fn is_reviewable(&self) -> bool {
        match self {
            Self::Http | Self::A2a(_) => true,
            Self::Mcp(call) => call.message.get().is_some(),
            Self::Llm(call) => call.route.as_ref().is_none_or(|route| !route.endpoint.is_file_or_batch()),
            Self::Grpc(_) => false,
        }
    }

    /// Says what a person approves, and names it in `shown` if it is a message.
    pub(crate) fn describe(&self, shown: &mut approval::Call) -> Result<Subject, Rejection> {
        let call = match self {
            Self::Mcp(call) => call,
            Self::Http | Self::Grpc(_) | Self::Llm(_) | Self::A2a(_) => return Ok(Subject::Request),
        };
        let Some(content) = mcp::approval::describe(call, shown)? else { return Ok(Subject::LaterRequest) };
        shown.mcp_service = shown.service.clone();
        Ok(Subject::Message { content, patience: mcp::approval::patience(call) })
    }

    /// The name of the MCP server that the request is for.
    pub(crate) fn server(&self) -> Option<Arc<str>> {
        match self {
            Self::Mcp(call) => mcp::approval::server(call),
            Self::Http | Self::Grpc(_) | Self::Llm(_) | Self::A2a(_) => None,
        }
    }

    /// Whether an approver doesn't see the header of this name.
    pub(crate) fn hides_from_approver(&self, name: &str) -> bool {
        match self {
            // They repeat arguments, with all that guards remove from these.
            Self::Mcp(_) => name.starts_with("mcp-param-"),
            Self::Http | Self::Grpc(_) | Self::Llm(_) | Self::A2a(_) => false,
        }
    }

    /// What a repeat must share with the approved `content`, if clients change other parts of it each time.
    pub(crate) fn repeatable(&self, content: &[u8]) -> Option<Vec<u8>> {
        match self {
            Self::A2a(_) => octelium_a2a::repeatable(content),
            Self::Http | Self::Grpc(_) | Self::Llm(_) | Self::Mcp(_) => None,
        }
    }

    /// Whether the repeat of an approved request is sent with the approved body, and not its own.
    pub(crate) fn restores_approved_body(&self) -> bool {
        match self {
            // The approved headers may have a boundary, a checksum or a signature of these bytes.
            Self::Http => true,
            Self::Grpc(_) | Self::Llm(_) | Self::Mcp(_) | Self::A2a(_) => false,
        }
    }

    /// The headers that such a repeat keeps, since they describe its own body. A final `-` makes a name a prefix.
    pub(crate) fn headers_of_repeat(&self) -> &'static [&'static str] {
        match self {
            Self::Llm(_) | Self::A2a(_) => &["content-type"],
            Self::Mcp(_) => &["content-type", "mcp-"],
            Self::Http | Self::Grpc(_) => &[],
        }
    }

    /// Whether it chooses its upstream as it is read, so that a second decision can't change that.
    pub(crate) fn chooses_upstream_early(&self) -> bool {
        match self {
            Self::Mcp(_) => true,
            Self::Http | Self::Grpc(_) | Self::Llm(_) | Self::A2a(_) => false,
        }
    }

    /// Whether the Service's OpenAPI document applies to it.
    pub(crate) fn follows_openapi(&self) -> bool {
        match self {
            Self::Http => true,
            Self::Grpc(_) | Self::Llm(_) | Self::Mcp(_) | Self::A2a(_) => false,
        }
    }
}
