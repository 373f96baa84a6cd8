//! What policies, shadows and approvals ask of a protocol.

use std::sync::Arc;

use octelium_api::user::approval;
use octelium_policy::{EvalError, LlmField, McpField, Value};

use super::Protocol;
use crate::{decision::approval::Subject, exchange::Request, llm, mcp, respond::Rejection};

impl Protocol {
    /// Where a request notes its tokens of rate limits, if it may get them back.
    #[inline]
    pub(crate) fn receipts(&self) -> Option<&crate::plugins::Receipts> {
        Some(&self.llm()?.rate_limits)
    }

    /// A member of `ctx.request.llm`.
    pub(crate) fn llm_member(&self, request: &Request, field: LlmField) -> Result<Value, EvalError> {
        llm::view::member(self.llm().ok_or(EvalError::Missing)?, request, field)
    }

    /// A member of `ctx.request.mcp`.
    pub(crate) fn mcp_member(&self, request: &Request, field: McpField) -> Result<Value, EvalError> {
        mcp::view::member(self.mcp().ok_or(EvalError::Missing)?, request, field)
    }

    /// Frees a prompt's texts. They are made again if a rule reads them.
    pub(crate) fn drop_texts(&self) {
        if let Self::Llm(call) = self {
            call.drop_texts();
        }
    }

    /// Runs `look` with what is known of a called tool without asking its server.
    pub(crate) fn with_kept_tool<T>(&self, look: impl FnOnce() -> T) -> T {
        match self.mcp() {
            Some(call) => mcp::target::with_kept_tool(call, look),
            None => look(),
        }
    }

    /// Whether it has content that a person could read. A stream of gRPC messages or a batch has none.
    pub(crate) fn is_reviewable(&self) -> bool {
        match self {
            Self::Http => true,
            Self::Mcp(call) => call.message.get().is_some(),
            Self::Llm(call) => call.route.as_ref().is_none_or(|route| !route.endpoint.is_file_or_batch()),
            Self::Grpc(_) => false,
        }
    }

    /// Says what a person approves, and names it in `shown` if it is a message.
    pub(crate) fn describe(&self, shown: &mut approval::Call) -> Result<Subject, Rejection> {
        let Self::Mcp(call) = self else { return Ok(Subject::Request) };
        let Some(content) = mcp::approval::describe(call, shown)? else { return Ok(Subject::LaterRequest) };
        shown.mcp_service = shown.service.clone();
        Ok(Subject::Message { content, patience: mcp::approval::patience(call) })
    }

    /// The name of the MCP server that the request is for.
    pub(crate) fn server(&self) -> Option<Arc<str>> {
        mcp::approval::server(self.mcp()?)
    }
}
