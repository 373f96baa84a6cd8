//! How a protocol's bodies are buffered, parsed, shed and drained.

use octelium_http::Headers;

use super::Protocol;

impl Protocol {
    /// Whether a buffered body has passed the protocol's own limit, so that rules read it at any size.
    pub(crate) fn has_own_body_limit(&self) -> bool {
        match self {
            Self::Llm(_) | Self::Mcp(_) | Self::A2a(_) => true,
            Self::Http | Self::Grpc(_) => false,
        }
    }

    /// Whether a body waits for room in the node's buffers, instead of being refused.
    pub(crate) fn waits_for_memory(&self) -> bool {
        match self {
            Self::Llm(_) => true,
            Self::Http | Self::Grpc(_) | Self::Mcp(_) | Self::A2a(_) => false,
        }
    }

    /// Whether rules read a multipart form as they read a JSON object.
    pub(crate) fn takes_forms(&self) -> bool {
        match self {
            Self::Llm(_) => true,
            Self::Http | Self::Grpc(_) | Self::Mcp(_) | Self::A2a(_) => false,
        }
    }

    /// Whether a large body is parsed on the worker, for an expression that runs after the decision.
    pub(crate) fn reparses_large_body(&self) -> bool {
        match self {
            Self::Http | Self::Grpc(_) | Self::Mcp(_) | Self::A2a(_) => true,
            Self::Llm(_) => false,
        }
    }

    /// Whether shadows and approvals take the buffered body as it came, and not the one that would be sent.
    pub(crate) fn has_fixed_body(&self) -> bool {
        match self {
            Self::Llm(_) => true,
            Self::Http | Self::Grpc(_) | Self::Mcp(_) | Self::A2a(_) => false,
        }
    }

    /// Whether each call is a stream of messages: no upload, and open before its response's head.
    pub(crate) fn is_message_stream(&self) -> bool {
        match self {
            Self::Grpc(_) => true,
            Self::Http | Self::Llm(_) | Self::Mcp(_) | Self::A2a(_) => false,
        }
    }

    /// Whether a large response that waits for its caller is ended to free memory.
    pub(crate) fn sheds_large_response(&self) -> bool {
        match self {
            Self::Http | Self::Grpc(_) | Self::Mcp(_) | Self::A2a(_) => true,
            // A model's answer fills buffers slowly, and would have to be paid for again.
            Self::Llm(_) => false,
        }
    }

    /// Whether a stopping node takes a response with these headers for a stream, and not for a transfer that has an end.
    pub(crate) fn drains_as_stream(&self, is_get: bool, headers: &Headers) -> bool {
        match self {
            Self::Http | Self::Grpc(_) if is_get => headers.is_live(),
            // The events that answer a POST are one result, which must not look complete before its end.
            Self::Http | Self::Grpc(_) => headers.is_call(),
            Self::Llm(_) => false,
            Self::Mcp(_) | Self::A2a(_) => headers.is_live(),
        }
    }
}
