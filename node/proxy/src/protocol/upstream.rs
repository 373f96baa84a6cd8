//! What forwarding, mirrors, the cache and error pages ask of a protocol.

use std::cell::Ref;

use http::HeaderName;
use octelium_http::Headers;

use super::Protocol;
use crate::respond::Rejection;

impl Protocol {
    /// Whether copies of the caller's JWT in other headers are removed with it.
    pub(crate) fn hides_jwt_copies(&self) -> bool {
        match self {
            // Providers, MCP servers and agents could only misuse them.
            Self::Llm(_) | Self::Mcp(_) | Self::A2a(_) => true,
            // An application behind another proxy may rely on one.
            Self::Http | Self::Grpc(_) => false,
        }
    }

    /// The headers that plugins have set, if the upstream gets only those and a selection of the caller's.
    #[inline]
    pub(crate) fn plugin_headers(&self) -> Option<Ref<'_, Vec<HeaderName>>> {
        match self {
            Self::Llm(call) => Some(call.plugin_headers.borrow()),
            Self::Http | Self::Grpc(_) | Self::Mcp(_) | Self::A2a(_) => None,
        }
    }

    /// Adds the caller's own credential to a further request for a provider with `fromCaller`, about something that it has stored.
    pub(crate) fn use_own_account(&self, headers: &mut Headers) -> Result<(), Rejection> {
        match self {
            Self::Llm(call) => call.use_own_account(headers),
            Self::Http | Self::Grpc(_) | Self::Mcp(_) | Self::A2a(_) => Ok(()),
        }
    }

    /// The upstream's path, if that doesn't follow from the request's.
    #[inline]
    pub(crate) fn fixed_path(&self) -> Option<&str> {
        match self {
            Self::A2a(call) => Some(call.upstream_path()),
            Self::Http | Self::Grpc(_) | Self::Llm(_) | Self::Mcp(_) => None,
        }
    }

    /// Whether its own code limits the wait for the upstream, in place of the node's timeouts.
    pub fn has_own_deadline(&self) -> bool {
        match self {
            Self::Llm(_) | Self::Mcp(_) => true,
            Self::Http | Self::Grpc(_) | Self::A2a(_) => false,
        }
    }

    /// Whether an HTTP/2 upstream gets `TE: trailers` even if the caller hasn't sent it.
    pub(crate) fn needs_trailers(&self) -> bool {
        match self {
            Self::Grpc(_) => true,
            Self::Http | Self::Llm(_) | Self::Mcp(_) | Self::A2a(_) => false,
        }
    }

    /// Whether its requests in the background are the gateway's own, and no copies of a caller's.
    pub(crate) fn has_own_background_requests(&self) -> bool {
        match self {
            Self::Mcp(_) => true,
            Self::Http | Self::Grpc(_) | Self::Llm(_) | Self::A2a(_) => false,
        }
    }

    /// Whether the headers of a response say that the upstream must know the caller.
    pub(crate) fn asks_for_caller(&self, headers: &Headers) -> bool {
        match self {
            Self::Mcp(_) => headers.get(octelium_mcp::headers::CALLER) == Some(b"required"),
            Self::Http | Self::Grpc(_) | Self::Llm(_) | Self::A2a(_) => false,
        }
    }

    /// The protocol of a mirror's copy, which may outlive the request and must share no call with it.
    pub(crate) fn for_mirror(&self) -> Self {
        match self {
            Self::Grpc(call) => Self::Grpc(*call),
            Self::Http | Self::Llm(_) | Self::Mcp(_) | Self::A2a(_) => Self::Http,
        }
    }

    /// Whether `replace`, `rewriteRedirects` and `expires` apply to its responses.
    pub(crate) fn has_editable_responses(&self) -> bool {
        match self {
            Self::Http => true,
            Self::Grpc(_) | Self::Llm(_) | Self::Mcp(_) | Self::A2a(_) => false,
        }
    }

    /// Whether the `cache` plugin may store and serve its responses.
    pub(crate) fn is_cacheable(&self) -> bool {
        match self {
            Self::Http | Self::Grpc(_) => true,
            Self::Llm(call) => !call.has_own_account(),
            // The key would lack the credentials of the servers.
            Self::Mcp(_) => false,
            // Its IDs are one caller's.
            Self::A2a(_) => false,
        }
    }

    /// Whether a model, a tool or an agent may be working on the call, or have done so.
    pub(crate) fn is_call_sent(&self) -> bool {
        match self {
            Self::Llm(call) => crate::llm::refusal::is_sent(call),
            Self::Mcp(call) => crate::mcp::refusal::is_sent(call),
            Self::A2a(call) => call.is_sent.get(),
            Self::Http | Self::Grpc(_) => false,
        }
    }

    /// Whether an error page may replace its responses.
    pub(crate) fn takes_error_pages(&self) -> bool {
        match self {
            Self::Http => true,
            // Their clients read the errors.
            Self::Grpc(_) | Self::Llm(_) | Self::Mcp(_) | Self::A2a(_) => false,
        }
    }
}
