//! What can go wrong in this room.

use std::{io, path::PathBuf, time::Duration};

use crate::{disk_space, question::Unanswered};

/// Why a replica can't start, or can't do what was asked.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the fields are explained by the message of their variant")]
pub enum Error {
    /// Two processes on one log would destroy it.
    #[error("the data directory `{}` is in use by another process", directory.display())]
    Locked { directory: PathBuf },
    /// The node can't trust what it stored, and doesn't start: the help says what to do. Without `is_damage`, the file may be whole,
    /// and of another version.
    #[error("`{}` is damaged at byte {offset}: {reason}; {help}", file.display())]
    Corrupt { file: PathBuf, offset: u64, reason: String, help: &'static str, is_damage: bool },
    /// The operating system refused.
    #[error("cannot {action} `{}`", path.display())]
    Io {
        action: &'static str,
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    /// Nothing was written: no leader is known, or none that a quorum stands behind.
    #[error("the cluster has no leader at the moment: try again in a few seconds")]
    NotLeader,
    /// The command may be applied or not: retry with the same request id.
    #[error("the leader was lost, or its disk became full, while the command was in flight: its outcome is unknown")]
    Unknown,
    /// The node is cut off from what it should show; nothing was changed.
    #[error("this node has not caught up with the cluster (at {at}, needs {wanted}): try again, or ask another node")]
    Behind { at: u64, wanted: u64 },
    /// The members can't be changed like that; nothing was changed.
    #[error("{reason}")]
    Members { reason: String },
    /// The replica can't work any more; the outcome of commands in flight is unknown.
    #[error("the replica stopped working: {reason}")]
    Failed { reason: String },
    /// [`crate::Replica::close`] was called; the outcome of commands in flight is unknown.
    #[error("the replica is closed")]
    Closed,
    /// The node forgot what it had acknowledged, and maybe how it voted: it must not go on as the one that it was.
    #[error(
        "this node lacks entries of the log that it had acknowledged: its data directory was put back from an older copy, or its disk forgot \
         what it had confirmed; empty the data directory and let the node join again as a new one"
    )]
    Reverted,
    /// The node has stopped for good, since its state isn't that of its cluster. The reason says how to rejoin.
    #[error("{reason}")]
    Diverged { reason: String },
    /// One of the two has lost entries that were committed. Neither takes the other's word until most voters have told which.
    #[error("this node and the leader have committed different log entries: the disk of a node may have been put back")]
    OtherHistory,
    /// The command can't enter the log; nothing was written.
    #[error("the command cannot be proposed: {reason}")]
    Invalid { reason: String },
    /// Only members may make this request. Nodes up to 0.4.0 recognize it by "is no member of this cluster".
    #[error("node {node:016x} is no member of this cluster: it was removed, or is yet to join")]
    NotMember { node: u64 },
    /// This node can't answer another's question.
    #[error("this node {0}")]
    Unanswered(Unanswered),
    /// There is no room on the disk; nothing was written.
    #[error("{reason}")]
    Full { reason: String },
    /// No leader was found in time.
    #[error("no leader within {0:?}")]
    NoLeader(Duration),
    /// The key file can't be used.
    #[error("the sealing key `{}` cannot be used: {reason}", path.display())]
    Key { path: PathBuf, reason: String },
    /// Sealed data was changed, belongs elsewhere or was sealed with another key.
    #[error("sealed data cannot be opened: {reason}")]
    Unsealable { reason: &'static str },
}

/// What an operator can do about damaged files.
pub(crate) const RESTORE: &str = "the node does not start from data it cannot trust: if the cluster has other nodes, empty the \
     data directory and let this one join them as a new one; if it has none, put back a copy of the whole directory, or begin with an \
     empty one and `octeliumctl restore`";

impl Error {
    pub(crate) fn io(action: &'static str, path: impl Into<PathBuf>) -> impl FnOnce(io::Error) -> Self {
        let path = path.into();
        move |source| match disk_space::is_full(&source) {
            true => Self::Full {
                reason: format!(
                    "cannot {action} `{}`: its disk is full; make room there, for example by removing old access logs, and start again",
                    path.display()
                ),
            },
            false => Self::Io { action, path, source },
        }
    }

    pub(crate) fn corrupt(file: impl Into<PathBuf>, offset: u64, reason: impl Into<String>) -> Self {
        Self::Corrupt { file: file.into(), offset, reason: reason.into(), help: RESTORE, is_damage: false }
    }

    /// The file isn't what was written: a checksum is wrong, or a part is missing.
    pub(crate) fn damaged(file: impl Into<PathBuf>, offset: u64, reason: impl Into<String>) -> Self {
        Self::Corrupt { file: file.into(), offset, reason: reason.into(), help: RESTORE, is_damage: true }
    }

    /// The message with its cause, and without the help for a start.
    pub(crate) fn finding(&self) -> String {
        match self {
            Self::Corrupt { file, offset: 0, reason, .. } => format!("`{}` is damaged: {reason}", file.display()),
            Self::Corrupt { file, offset, reason, .. } => {
                format!("`{}` is damaged at byte {offset}: {reason}", file.display())
            }
            Self::Io { source, .. } => format!("{self}: {source}"),
            Self::Failed { reason } => reason.clone(),
            _ => self.to_string(),
        }
    }
}
