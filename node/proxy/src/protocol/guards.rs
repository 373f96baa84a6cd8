//! What guards ask of a protocol.

use octelium_actors::router::EffectiveConfig;

use super::Protocol;
use crate::{
    guard::{Guards, Record},
    llm, mcp,
    respond::Rejection,
};

impl Protocol {
    /// Where the call keeps what guards have done.
    pub(crate) fn guard_record(&self) -> Option<&Record> {
        match self {
            Self::Llm(call) => Some(&call.guards),
            Self::Mcp(call) => Some(&call.guards),
            Self::Http | Self::Grpc(_) | Self::A2a(_) => None,
        }
    }

    /// The member that tells a moderation service what is called.
    pub(crate) fn called(&self) -> Option<(&'static str, String)> {
        match self {
            Self::Llm(call) => Some(("model", call.prompt.get()?.model.to_string())),
            Self::Mcp(call) => Some(("name", mcp::view::name(call).into())),
            Self::Http | Self::Grpc(_) | Self::A2a(_) => None,
        }
    }

    /// Tells the call why its stream has ended early.
    pub(crate) fn note_failure(&self, rejection: &Rejection) {
        match self {
            Self::Llm(call) => call.report.borrow_mut().failure = Some(rejection.clone()),
            Self::Mcp(call) => call.report.borrow_mut().failure = Some(rejection.clone()),
            Self::Http | Self::Grpc(_) | Self::A2a(_) => {}
        }
    }

    /// Applies the guards' patterns to the upstream's error messages that the call has kept.
    pub(crate) fn hide_messages(&self, guards: &Guards) {
        match self {
            Self::Llm(call) => llm::guards::hide_messages(guards, call),
            Self::Http | Self::Grpc(_) | Self::Mcp(_) | Self::A2a(_) => {}
        }
    }

    /// Whether a stream that a guard denies ends as a filtered response, and not with an error.
    pub(crate) fn cuts_off_denied_stream(&self) -> bool {
        match self {
            Self::Llm(_) => true,
            Self::Http | Self::Grpc(_) | Self::Mcp(_) | Self::A2a(_) => false,
        }
    }

    /// Whether `config` has a guard for its requests.
    pub(crate) fn guards_request(&self, config: &EffectiveConfig) -> bool {
        let guards = match self {
            Self::Llm(_) => config.models.as_ref().map(|models| &models.guards),
            Self::Mcp(_) => config.servers.as_ref().map(|servers| &servers.guards),
            Self::Http | Self::Grpc(_) | Self::A2a(_) => None,
        };
        guards.is_some_and(|guards| guards.iter().any(|guard| guard.on_request))
    }
}
