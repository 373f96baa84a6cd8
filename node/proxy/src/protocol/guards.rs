//! What guards ask of a protocol.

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
            Self::Http | Self::Grpc(_) => None,
        }
    }

    /// The member that tells a moderation service what is called.
    pub(crate) fn called(&self) -> Option<(&'static str, String)> {
        match self {
            Self::Llm(call) => Some(("model", call.prompt.get()?.model.to_string())),
            Self::Mcp(call) => Some(("name", mcp::view::name(call).into())),
            Self::Http | Self::Grpc(_) => None,
        }
    }

    /// Tells the call why its stream has ended early.
    pub(crate) fn note_failure(&self, rejection: &Rejection) {
        match self {
            Self::Llm(call) => call.report.borrow_mut().failure = Some(rejection.clone()),
            Self::Mcp(call) => call.report.borrow_mut().failure = Some(rejection.clone()),
            Self::Http | Self::Grpc(_) => {}
        }
    }

    /// Applies the guards' patterns to the upstream's error messages that the call has kept.
    pub(crate) fn hide_messages(&self, guards: &Guards) {
        if let Self::Llm(call) = self {
            llm::guards::hide_messages(guards, call);
        }
    }
}
