//! Who changed what. A *revision* is a sealed key that the command of its change writes, so it needs no command or stored form
//! of its own, and nodes that know nothing of it keep it all the same.

pub mod describe;
pub mod rings;
pub mod routine;

use octelium_api::{
    control::{RevisionChange, result::Operation},
    text::prefix,
};

/// The note of an approval that a program has taken back.
pub const CANCELLED: &str = "cancelled";

/// What somebody can act on apart from resources.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Subject {
    Node,
    RateLimit,
    Connection,
    Key,
    Price,
    Approval,
}

impl Subject {
    pub const ALL: [Self; 6] = [Self::Node, Self::RateLimit, Self::Connection, Self::Key, Self::Price, Self::Approval];

    /// Its `kind` in a revision, and the method of the `ControlService` that shows it.
    pub fn names(self) -> (&'static str, &'static str) {
        match self {
            Self::Node => ("Node", "GetCluster"),
            Self::RateLimit => ("RateLimit", "ListRateLimits"),
            Self::Connection => ("Connection", "ListConnections"),
            Self::Key => ("Key", "GetRotation"),
            Self::Price => ("Price", "ListPrices"),
            Self::Approval => ("Approval", "ReadAccessLog"),
        }
    }

    /// `done` is a participle. `selector` is the parts of its name, of which an empty one stands for all.
    pub fn act(self, selector: &[&str], done: &str) -> RevisionChange {
        let parts: Vec<_> = selector
            .iter()
            .map(|part| if part.is_empty() { "*" } else { prefix(part, describe::TEXT_BYTES_MAX) })
            .collect();
        RevisionChange {
            kind: self.names().0.to_owned(),
            name: parts.join("/"),
            operation: Operation::Updated.into(),
            note: done.to_owned(),
            obstacle: "only changes of resources can".to_owned(),
            ..RevisionChange::default()
        }
    }
}
