//! Requests between nodes, each with one answer. The node carries them: TLS, connections and deadlines are implemented there.

mod batching;
mod calls;
mod client;
mod conversations;
#[cfg(test)]
pub(crate) mod memory;
mod server;
pub(crate) mod transfer;
pub(crate) mod wire;

use std::time::Duration;

use bytes::Bytes;
use futures_util::{future::BoxFuture, stream::BoxStream};

pub(crate) use batching::Awaited;
pub(crate) use calls::Handler;
pub use client::Network;
pub use conversations::CONVERSATIONS_BYTES_MAX;
pub(crate) use conversations::ConversationsHandler;

use crate::question::Unanswered;

/// The body of a request, in parts. An error says why the rest is missing, and the receiver must get it as one.
pub type Parts = BoxStream<'static, Result<Bytes, String>>;

/// The connections to a node, which keep large messages from delaying urgent ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Lane {
    /// Heartbeats, votes and questions.
    Urgent,
    /// Snapshots, and log entries in bulk.
    Large,
    /// Callers decide how much this one carries, so Raft doesn't share it.
    Conversations,
}

/// The requests that a node can make of another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Method {
    /// The leader sends entries, or a heartbeat.
    Append,
    /// The same for a small message, which is sent apart so that it doesn't wait behind a large one. Its receiver sees [`Self::Append`].
    AppendSmall,
    /// A candidate asks for a vote.
    Vote,
    /// A node asks whether it would get votes.
    PreVote,
    /// The leader sends its whole state.
    Snapshot,
    /// The leader names its successor.
    TransferLeader,
    /// A node forwards a command to the leader.
    Propose,
    /// A node asks the leader up to which entry a linearizable read must see the log.
    Confirm,
    /// A node asks the leader to change the members.
    Change,
    /// A node asks the leader for the members and their state.
    Members,
    /// A node asks another for its status.
    Status,
    /// A node asks another for something that isn't in the log; see [`crate::question`].
    Inspect,
    /// The leader tells a node that it lacks entries that it had acknowledged.
    Reverted,
    /// A node that lags asks the leader for accounts of budgets. Since level 7.
    Accounts,
    /// A node copies stored conversations to another, or asks for them. Since level 8.
    Conversations,
    /// A node tells the leader of its calls that need a slot. Since level 11.
    Slots,
    /// A node tells another how many calls it has at each endpoint. An older one refuses that, without harm.
    Loads,
    /// A node compares its history and its state with another's. Since level 26.
    Compare,
    /// A node asks for a block of usage that is damaged in its snapshot. Since level 26.
    Block,
    /// Its answer shows that all before it in this lane has arrived. Its receiver sees [`Self::Status`].
    Echo(Lane),
    /// It gets a new connection, which ends with it. Its receiver sees [`Self::Status`].
    Dial,
}

impl Method {
    /// All methods with a name of their own.
    pub const ALL: [Self; 18] = [
        Self::Append,
        Self::Vote,
        Self::PreVote,
        Self::Snapshot,
        Self::TransferLeader,
        Self::Propose,
        Self::Confirm,
        Self::Change,
        Self::Members,
        Self::Status,
        Self::Inspect,
        Self::Reverted,
        Self::Accounts,
        Self::Conversations,
        Self::Slots,
        Self::Loads,
        Self::Compare,
        Self::Block,
    ];

    /// Its name on the wire.
    pub fn name(self) -> &'static str {
        match self {
            Self::Append | Self::AppendSmall => "append",
            Self::Vote => "vote",
            Self::PreVote => "pre-vote",
            Self::Snapshot => "snapshot",
            Self::TransferLeader => "transfer-leader",
            Self::Propose => "propose",
            Self::Confirm => "confirm",
            Self::Change => "change",
            Self::Members => "members",
            Self::Status | Self::Echo(_) | Self::Dial => "status",
            Self::Inspect => "inspect",
            Self::Reverted => "reverted",
            Self::Accounts => "accounts",
            Self::Conversations => "conversations",
            Self::Slots => "slots",
            Self::Loads => "loads",
            Self::Compare => "compare",
            Self::Block => "block",
        }
    }

    /// The connection that carries it.
    pub fn lane(self) -> Lane {
        match self {
            Self::Append | Self::Snapshot | Self::Block => Lane::Large,
            Self::Conversations => Lane::Conversations,
            Self::Echo(lane) => lane,
            _ => Lane::Urgent,
        }
    }

    /// The longest body, in bytes. A snapshot has no limit, as it is read while it arrives.
    pub(crate) fn bytes_max(self) -> usize {
        match self {
            Self::Append | Self::AppendSmall => wire::APPEND_BYTES_MAX,
            Self::Propose => crate::raft::COMMAND_BYTES_MAX,
            Self::Snapshot => usize::MAX,
            Self::Conversations => CONVERSATIONS_BYTES_MAX,
            Self::Slots => 32 << 20,
            _ => 64 << 10,
        }
    }
}

/// Why a request has no answer.
#[derive(Debug, Clone, thiserror::Error)]
pub enum LinkError {
    /// The request was not sent.
    #[error("node {node:016x} at `{address}` can't be reached: {reason}")]
    Unreachable {
        /// Whom it was for.
        node: u64,
        /// Where.
        address: String,
        /// Why.
        reason: String,
    },
    /// The request was sent; whether it took effect isn't known.
    #[error("node {node:016x} at `{address}` gave no answer: {reason}")]
    NoAnswer {
        /// Whom it was for.
        node: u64,
        /// Where.
        address: String,
        /// Why.
        reason: String,
    },
    /// The other node has refused the request with [`crate::Error::NotMember`].
    #[error("{reason}")]
    NotMember {
        /// In its words.
        reason: String,
    },
    /// The other node has refused a question with [`crate::Error::Unanswered`].
    #[error("it {0}")]
    Unanswered(Unanswered),
}

impl LinkError {
    /// The reason, without the node and its address.
    pub fn into_reason(self) -> String {
        match self {
            Self::Unreachable { reason, .. } | Self::NoAnswer { reason, .. } | Self::NotMember { reason } => reason,
            Self::Unanswered(_) => self.to_string(),
        }
    }
}

/// Sends requests to other nodes. An implementation makes sure that the node that answers is the one that was asked.
pub trait Link: Send + Sync + 'static {
    /// Sends a request to the node at this address and waits for its answer, for `within` at most.
    fn call(
        &self,
        node: u64,
        address: &str,
        method: Method,
        request: Parts,
        within: Duration,
    ) -> BoxFuture<'static, Result<Bytes, LinkError>>;
}

/// A request in one part.
pub(crate) fn whole(bytes: Vec<u8>) -> Parts {
    Box::pin(futures_util::stream::once(std::future::ready(Ok(Bytes::from(bytes)))))
}
