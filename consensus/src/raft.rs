//! The types that openraft is used with.

use std::{fmt, io, sync::Arc};

use bytes::Bytes;
use openraft::alias;

use crate::{
    command::{Accounting, Command, Outcome},
    error::Error,
    runtime::Runtime,
    state::budgets::BudgetRequest,
    state_machine::StateMachine,
    transport::transfer::LARGE_BYTES,
};

openraft::declare_raft_types!(
    /// Node ids are random numbers that live and die with a data directory.
    pub TypeConfig: D = Proposal, R = Outcome, AsyncRuntime = Runtime
);

pub type LogId = alias::LogIdOf<TypeConfig>;
/// A leader: its term and its node. Later leaders are greater.
pub type LeaderId = alias::LeaderIdOf<TypeConfig>;
pub type Vote = alias::VoteOf<TypeConfig>;
pub type Entry = alias::EntryOf<TypeConfig>;
pub type Membership = openraft::Membership<u64, openraft::BasicNode>;
pub type StoredMembership = alias::StoredMembershipOf<TypeConfig>;
pub type SnapshotMeta = alias::SnapshotMetaOf<TypeConfig>;
pub type Raft = openraft::Raft<TypeConfig, StateMachine>;

/// The longest encoded command, in bytes.
pub const COMMAND_BYTES_MAX: usize = 16 << 20;
/// The longest request id, in bytes.
pub const REQUEST_ID_BYTES_MAX: usize = 256;

/// A longer command waits in its stored form alone. Decoded, it takes some ten times as much memory.
pub const DECODED_BYTES_MAX: usize = 32 << 10;

/// A command with its stored form, which is made once.
#[derive(Clone)]
pub struct Proposal {
    decoded: Option<Arc<Command>>,
    pub bytes: Bytes,
    /// Whether other nodes than its sender may be waiting for it.
    pub is_urgent: bool,
    /// Set for a command that is sent as a large transfer.
    pub large_request_id: Option<Arc<str>>,
}

impl Proposal {
    /// Checks and encodes a command before it enters the log.
    pub fn new(command: Command) -> Result<Self, Error> {
        let invalid = |reason: String| Err(Error::Invalid { reason });
        if let Err(reason) = command.check() {
            return invalid(reason);
        }
        if command.request_id.len() > REQUEST_ID_BYTES_MAX {
            return invalid(format!("its request id is longer than {REQUEST_ID_BYTES_MAX} bytes"));
        }
        let bytes = Bytes::from(command.encode());
        if bytes.len() > COMMAND_BYTES_MAX {
            return invalid(format!("it has {} bytes, at most {COMMAND_BYTES_MAX} are allowed", bytes.len()));
        }
        Ok(Self::of(command, bytes))
    }

    /// The proposal with this stored form.
    pub fn decode(bytes: Bytes) -> Result<Self, String> {
        Ok(Self::of(Command::decode(&bytes)?, bytes))
    }

    /// `bytes` must be the command's stored form.
    pub fn of(command: Command, bytes: Bytes) -> Self {
        let is_urgent = match &command.accounting {
            Some(Accounting::Budgets(request)) => may_concern_waiting_call(request),
            accounting => accounting.is_none(),
        };
        let is_large_request = bytes.len() > LARGE_BYTES && !command.request_id.is_empty();
        let large_request_id = is_large_request.then(|| command.request_id.as_str().into());
        let decoded = (bytes.len() <= DECODED_BYTES_MAX).then(|| Arc::new(command));
        Self { decoded, bytes, is_urgent, large_request_id }
    }

    /// For a stored form that this process has checked before.
    pub fn checked(bytes: Bytes) -> Self {
        Self { decoded: None, bytes, is_urgent: true, large_request_id: None }
    }

    /// Stands for an entry that can't be read from the disk. It is never sent.
    pub fn unreadable() -> Self {
        Self::checked(Bytes::new())
    }

    /// No stored form is empty, since each has its version.
    pub fn is_unreadable(&self) -> bool {
        self.bytes.is_empty()
    }

    /// Whether it only tests that a commit works.
    pub fn is_probe(&self) -> bool {
        self.decoded.as_ref().is_some_and(|command| command.request_id.is_empty() && command.writes.is_empty())
    }

    pub fn into_command(self) -> io::Result<Arc<Command>> {
        self.decoded.map_or_else(|| Command::decode(&self.bytes).map(Arc::new).map_err(io::Error::other), Ok)
    }
}

/// Whether it may ask other nodes for their shares, or give shares back for them.
fn may_concern_waiting_call(request: &BudgetRequest) -> bool {
    let asks = request.reports.iter().any(|report| !report.needs.is_empty());
    let answers_recall = request.rows.is_empty() && !request.reports.is_empty();
    asks || answers_recall || request.renewal.as_ref().is_some_and(|renewal| !renewal.returned.is_empty())
}

impl PartialEq for Proposal {
    fn eq(&self, other: &Self) -> bool {
        self.bytes == other.bytes
    }
}

impl fmt::Display for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "command of {} bytes", self.bytes.len())
    }
}

// The content stays out of openraft's debug output.
impl fmt::Debug for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
