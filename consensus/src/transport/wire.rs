//! Requests and answers between nodes: Protocol Buffers with stable tags. Nodes of neighbouring releases read each other's.

use std::collections::BTreeMap;

use bytes::Bytes;
use openraft::{
    raft::{AppendEntriesRequest, AppendError, AppendResult, TransferLeaderRequest, VoteRequest, VoteResponse},
    vote::RaftLeaderId,
};
use prost::Message;

use crate::{
    command::{Outcome, kind, number},
    form,
    log_store::record,
    raft::{LeaderId, LogId, TypeConfig, Vote},
    state::{LastRequest, usage::Block},
};

/// The longest request with entries that is read, in bytes: what is sent, and room for one more command of full length.
pub const APPEND_BYTES_MAX: usize = APPEND_BYTES + crate::raft::COMMAND_BYTES_MAX + (1 << 20);
/// Once a request has this many bytes, no more entries are added.
const APPEND_BYTES: usize = 4 << 20;

#[derive(Clone, PartialEq, prost::Message)]
struct Entry {
    #[prost(message, optional, tag = "1")]
    log_id: Option<form::LogId>,
    #[prost(bytes = "vec", tag = "2")]
    payload: Vec<u8>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Append {
    #[prost(message, optional, tag = "1")]
    vote: Option<form::Vote>,
    #[prost(message, optional, tag = "2")]
    previous: Option<form::LogId>,
    #[prost(message, repeated, tag = "3")]
    entries: Vec<Entry>,
    #[prost(message, optional, tag = "4")]
    committed: Option<form::LogId>,
    /// A large entry is on its way to some follower, so proposals may have to wait. Since level 26.
    #[prost(bool, tag = "5")]
    is_transferring: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Appended {
    /// 1: all; 3: the log differs before the entries; 4: `higher` is a newer vote.
    #[prost(uint32, tag = "1")]
    result: u32,
    #[prost(message, optional, tag = "3")]
    higher: Option<form::Vote>,
    /// The node knows that it has lost entries, and doesn't vote until it has them again. Since level 26.
    #[prost(bool, tag = "4")]
    is_refetching: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
struct AskVote {
    #[prost(message, optional, tag = "1")]
    vote: Option<form::Vote>,
    #[prost(message, optional, tag = "2")]
    last: Option<form::LogId>,
    #[prost(bool, tag = "3")]
    leadership_transfer: bool,
    /// The leader that has handed over. Releases up to 0.6.0 send only the flag.
    #[prost(message, optional, tag = "4")]
    transfer_from: Option<form::Vote>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Voted {
    #[prost(message, optional, tag = "1")]
    vote: Option<form::Vote>,
    #[prost(bool, tag = "2")]
    granted: bool,
    #[prost(message, optional, tag = "3")]
    last: Option<form::LogId>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Transfer {
    #[prost(message, optional, tag = "1")]
    from: Option<form::Vote>,
    #[prost(uint64, tag = "2")]
    to: u64,
    #[prost(message, optional, tag = "3")]
    last: Option<form::LogId>,
}

/// A vote alone: before a snapshot, and as the answer to one.
#[derive(Clone, PartialEq, prost::Message)]
struct OnlyVote {
    #[prost(message, optional, tag = "1")]
    vote: Option<form::Vote>,
}

/// What became of a proposal, told by the leader.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Proposed {
    #[prost(oneof = "Told", tags = "1, 2, 3, 4, 5, 6")]
    pub told: Option<Told>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
pub enum Told {
    /// Applied at this index.
    #[prost(uint64, tag = "1")]
    Applied(u64),
    #[prost(message, tag = "2")]
    Conflict(form::Conflict),
    /// Nothing was written: the node doesn't lead.
    #[prost(bool, tag = "3")]
    NotLeader(bool),
    /// It may be applied or not.
    #[prost(bool, tag = "4")]
    Unknown(bool),
    /// It can't be proposed; nothing was written.
    #[prost(string, tag = "5")]
    Invalid(String),
    /// The leader has no room for it; nothing was written.
    #[prost(string, tag = "6")]
    Full(String),
}

/// How far a reader must have read to see all that was acknowledged; `None`: the node doesn't lead.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct Confirmed {
    #[prost(uint64, optional, tag = "1")]
    pub index: Option<u64>,
    /// How long before the request arrived that was so. Older versions don't tell it, and it is 0 for them.
    #[prost(uint64, optional, tag = "2")]
    pub age_ns: Option<u64>,
    /// The ID of the entry at `index`. Since level 26.
    #[prost(message, optional, tag = "3")]
    pub log_id: Option<form::LogId>,
    /// The greeting's last request is of another history. Since level 26.
    #[prost(bool, tag = "4")]
    pub contradicts: bool,
}

/// A change of the members.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Change {
    #[prost(oneof = "Wanted", tags = "1, 2, 3, 4")]
    pub wanted: Option<Wanted>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
pub enum Wanted {
    /// Follow the log from now on, or have another address.
    #[prost(message, tag = "1")]
    Add(form::Node),
    /// Belong to the group no more.
    #[prost(uint64, tag = "2")]
    Remove(u64),
    /// Lead no more.
    #[prost(uint64, tag = "3")]
    StepDown(u64),
    /// Admit no node below this level from now on.
    #[prost(uint32, tag = "4")]
    Level(u32),
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct Changed {
    /// Why it can't be done; nothing was changed.
    #[prost(string, optional, tag = "1")]
    pub refused: Option<String>,
    /// Nothing was written: the node doesn't lead.
    #[prost(bool, tag = "2")]
    pub not_leader: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct Members {
    #[prost(message, repeated, tag = "1")]
    pub members: Vec<Member>,
    #[prost(bool, tag = "2")]
    pub not_leader: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct Member {
    #[prost(uint64, tag = "1")]
    pub id: u64,
    #[prost(string, tag = "2")]
    pub address: String,
    #[prost(bool, tag = "3")]
    pub is_voter: bool,
    #[prost(bool, tag = "4")]
    pub is_leader: bool,
    /// The last entry that it is known to have.
    #[prost(uint64, tag = "5")]
    pub matched: u64,
    /// How long ago it answered, in milliseconds; absent: never.
    #[prost(uint64, optional, tag = "6")]
    pub silent_millis: Option<u64>,
    #[prost(uint64, tag = "7")]
    pub leader_last: u64,
    #[prost(bool, tag = "8")]
    pub is_drained: bool,
    #[prost(string, tag = "9")]
    pub zone: String,
}

/// How a node is, in its own words.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Status {
    #[prost(string, tag = "1")]
    pub version: String,
    /// The last log entry that it applied.
    #[prost(uint64, tag = "2")]
    pub applied: u64,
    /// The log entry whose state its requests are decided by.
    #[prost(uint64, tag = "3")]
    pub decided: u64,
    /// How long it has been running, in seconds.
    #[prost(uint64, tag = "4")]
    pub up_seconds: u64,
    #[prost(uint64, tag = "5")]
    pub last_term: u64,
    #[prost(uint64, tag = "6")]
    pub last_index: u64,
    /// Its wall clock. Older versions don't tell it.
    #[prost(int64, optional, tag = "7")]
    pub unix_millis: Option<i64>,
    /// Its program's level. Older versions don't tell it.
    #[prost(uint32, tag = "8")]
    pub level: u32,
    #[prost(bool, tag = "9")]
    pub is_stopping: bool,
    #[prost(uint64, tag = "10")]
    pub disk_stall_millis: u64,
    /// Absent while it doesn't know its zone, and from older versions.
    #[prost(string, optional, tag = "11")]
    pub zone: Option<String>,
    #[prost(bool, tag = "15")]
    pub is_disk_full: bool,
    /// Where it listens now. Since level 26, as is the check.
    #[prost(string, tag = "16")]
    pub address: String,
    #[prost(message, optional, tag = "17")]
    pub check: Option<Check>,
}

/// What a node has found out about itself.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Check {
    /// The voters that don't answer its greetings.
    #[prost(fixed64, repeated, tag = "1")]
    pub unreached: Vec<u64>,
    /// How old the oldest result of its steps is. Absent until each step has one.
    #[prost(uint64, optional, tag = "2")]
    pub age_millis: Option<u64>,
    #[prost(message, repeated, tag = "3")]
    pub problems: Vec<Problem>,
    /// The damage that it has lately found in its files, and what it did about it.
    #[prost(string, repeated, tag = "4")]
    pub damage: Vec<String>,
}

/// Why a step of a [`Check`] has failed.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Problem {
    #[prost(enumeration = "Step", tag = "1")]
    pub step: i32,
    /// The node that couldn't be dialled.
    #[prost(fixed64, optional, tag = "2")]
    pub peer: Option<u64>,
    #[prost(string, tag = "3")]
    pub text: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
pub enum Step {
    State = 0,
    Files = 1,
    Dial = 2,
    Commit = 3,
}

/// How far a node has come, in terms that tell one history from another.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Position {
    #[prost(message, optional, tag = "1")]
    pub committed: Option<form::LogId>,
    /// Now, and when a leader last vouched for its state.
    #[prost(message, repeated, tag = "2")]
    pub last_requests: Vec<LastRequest>,
}

/// The answer to a [`Position`].
#[derive(Clone, PartialEq, prost::Message)]
pub struct Comparison {
    /// The node that asked has another history.
    #[prost(bool, tag = "1")]
    pub contradicts: bool,
    #[prost(message, required, tag = "2")]
    pub position: Position,
    /// Another version may encode the same state differently, so only digests of the same one are compared.
    #[prost(string, tag = "3")]
    pub version: String,
    /// The last few, by their log index.
    #[prost(btree_map = "uint64, bytes", tag = "4")]
    pub digests: BTreeMap<u64, Vec<u8>>,
}

/// Asks for a piece of the data of a closed block of usage.
#[derive(Clone, PartialEq, prost::Message)]
pub struct BlockRequest {
    #[prost(message, required, tag = "1")]
    pub head: Block,
    #[prost(uint64, tag = "2")]
    pub offset: u64,
}

/// What a node may say of itself when it asks for a [`Status`] or a [`Confirmed`]. Older versions neither send nor read it.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Greeting {
    #[prost(bool, tag = "1")]
    pub is_stopping: bool,
    #[prost(uint64, optional, tag = "2")]
    pub up_millis: Option<u64>,
    #[prost(string, optional, tag = "3")]
    pub zone: Option<String>,
    /// It takes a [`Confirmed`] that has an age.
    #[prost(bool, tag = "4")]
    pub accepts_age: bool,
    /// Where it listens now. Since level 26, as is all that follows.
    #[prost(string, tag = "5")]
    pub address: String,
    /// The [`Status`] is to have a [`Check`].
    #[prost(bool, tag = "6")]
    pub wants_check: bool,
    /// It can't open a new connection to some node. The others then try theirs, which shows whose fault that is.
    #[prost(bool, tag = "7")]
    pub cannot_dial: bool,
    /// It stops, since its state differs from the others'.
    #[prost(bool, tag = "8")]
    pub has_diverged: bool,
    /// For a [`Confirmed`] without an age: its last request when a leader last vouched for its state.
    #[prost(message, optional, tag = "9")]
    pub last_request: Option<LastRequest>,
}

fn read<M: Message + Default>(bytes: &[u8]) -> Result<M, String> {
    M::decode(bytes).map_err(|error| format!("the message can't be read: {error}"))
}

fn vote_of(vote: &Vote) -> form::Vote {
    form::Vote { term: vote.leader_id.term, node: vote.leader_id.node_id, committed: vote.committed }
}

fn vote(stored: Option<form::Vote>) -> Result<Vote, String> {
    let stored = stored.ok_or("the message has no vote")?;
    Ok(Vote { leader_id: LeaderId::new(stored.term, stored.node), committed: stored.committed })
}

/// Encodes as many of a request's entries as fit. Also returns how far the follower's log reaches if it accepts them.
pub fn append(request: &AppendEntriesRequest<TypeConfig>, is_transferring: bool) -> (Vec<u8>, Option<LogId>) {
    let mut entries = Vec::with_capacity(request.entries.len());
    let mut bytes = 0;
    for entry in &request.entries {
        let payload = record::encode(entry);
        bytes += payload.len();
        entries.push(Entry { log_id: Some(entry.log_id.into()), payload });
        if bytes >= APPEND_BYTES {
            break;
        }
    }
    let last = request.entries[..entries.len()].last().map(|entry| entry.log_id).or(request.prev_log_id);
    let message = Append {
        vote: Some(vote_of(&request.vote)),
        previous: request.prev_log_id.map(Into::into),
        entries,
        committed: request.leader_commit.map(Into::into),
        is_transferring,
    };
    (message.encode_to_vec(), last)
}

/// Also returns whether the leader is transferring a large entry.
pub fn read_append(bytes: &[u8]) -> Result<(AppendEntriesRequest<TypeConfig>, bool), String> {
    let message: Append = read(bytes)?;
    let entries = message.entries.into_iter().map(|entry| {
        let log_id = entry.log_id.ok_or("an entry has no log id")?.into();
        record::decode(log_id, &entry.payload)
    });
    let request = AppendEntriesRequest {
        vote: vote(message.vote)?,
        prev_log_id: message.previous.map(Into::into),
        entries: entries.collect::<Result<_, String>>()?,
        leader_commit: message.committed.map(Into::into),
    };
    Ok((request, message.is_transferring))
}

pub fn appended(response: &AppendResult<TypeConfig>, is_refetching: bool) -> Vec<u8> {
    let (result, higher) = match response {
        Ok(_) => (1, None),
        // Without the hint, the leader searches for the last entry that both logs have.
        Err(AppendError::Conflict { log_id: _, hint: _ }) => (3, None),
        Err(AppendError::HigherVote(vote)) => (4, Some(vote_of(vote))),
    };
    Appended { result, higher, is_refetching }.encode_to_vec()
}

/// Whether the response to a request with entries says that its node is refetching its log.
pub fn is_refetching(bytes: &[u8]) -> bool {
    read::<Appended>(bytes).is_ok_and(|message| message.is_refetching)
}

/// Reads the response to a request with the entries after `previous`, up to `last`.
pub fn read_appended(
    bytes: &[u8],
    previous: Option<LogId>,
    last: Option<LogId>,
) -> Result<AppendResult<TypeConfig>, String> {
    let message: Appended = read(bytes)?;
    Ok(match message.result {
        1 => Ok(last),
        3 => Err(AppendError::Conflict { log_id: previous.ok_or("no log differs before its start")?, hint: None }),
        4 => Err(AppendError::HigherVote(vote(message.higher)?)),
        other => return Err(format!("the answer {other} is unknown to this program")),
    })
}

pub fn ask_vote(request: &VoteRequest<TypeConfig>) -> Vec<u8> {
    AskVote {
        vote: Some(vote_of(&request.vote)),
        last: request.last_log_id.map(Into::into),
        leadership_transfer: request.leadership_transfer_from.is_some(),
        transfer_from: request.leadership_transfer_from.as_ref().map(vote_of),
    }
    .encode_to_vec()
}

/// Reads a request to a node whose vote is `own`.
pub fn read_ask_vote(bytes: &[u8], own: Vote) -> Result<VoteRequest<TypeConfig>, String> {
    let message: AskVote = read(bytes)?;
    let candidate = vote(message.vote)?;
    let mut request = VoteRequest::new(candidate, message.last.map(Into::into));
    request.leadership_transfer_from = match message.transfer_from {
        Some(from) => Some(vote(Some(from))?),
        // A successor campaigns in the term after that of the leader that has handed over.
        None => (message.leadership_transfer && own.leader_id.term.checked_add(1) == Some(candidate.leader_id.term))
            .then_some(own),
    };
    Ok(request)
}

pub fn voted(response: &VoteResponse<TypeConfig>) -> Vec<u8> {
    Voted {
        vote: Some(vote_of(&response.vote)),
        granted: response.vote_granted,
        last: response.last_log_id.map(Into::into),
    }
    .encode_to_vec()
}

pub fn read_voted(bytes: &[u8]) -> Result<VoteResponse<TypeConfig>, String> {
    let message: Voted = read(bytes)?;
    Ok(VoteResponse::new(vote(message.vote)?, message.last.map(Into::into), message.granted))
}

pub fn transfer(request: &TransferLeaderRequest<TypeConfig>) -> Vec<u8> {
    Transfer {
        from: Some(vote_of(request.from_leader())),
        to: *request.to_node_id(),
        last: request.last_log_id().copied().map(Into::into),
    }
    .encode_to_vec()
}

pub fn read_transfer(bytes: &[u8]) -> Result<TransferLeaderRequest<TypeConfig>, String> {
    let message: Transfer = read(bytes)?;
    Ok(TransferLeaderRequest::new(vote(message.from)?, message.to, message.last.map(Into::into)))
}

pub fn only_vote(vote: &Vote) -> Vec<u8> {
    OnlyVote { vote: Some(vote_of(vote)) }.encode_to_vec()
}

pub fn read_only_vote(bytes: &[u8]) -> Result<Vote, String> {
    vote(read::<OnlyVote>(bytes)?.vote)
}

impl Proposed {
    pub fn of(result: &Result<Outcome, crate::Error>) -> Self {
        let told = match result {
            Ok(Outcome::Applied { index }) => Told::Applied(*index),
            Ok(Outcome::Conflict { kind, name, reason }) => {
                Told::Conflict(form::Conflict { kind: number(*kind), name: name.clone(), reason: reason.clone() })
            }
            Err(crate::Error::NotLeader) => Told::NotLeader(true),
            Err(crate::Error::Invalid { reason }) => Told::Invalid(reason.clone()),
            Err(crate::Error::Full { reason }) => Told::Full(reason.clone()),
            Err(_) => Told::Unknown(true),
        };
        Self { told: Some(told) }
    }

    pub fn result(self) -> Result<Outcome, crate::Error> {
        match self.told {
            Some(Told::Applied(index)) => Ok(Outcome::Applied { index }),
            Some(Told::Conflict(conflict)) => match kind(conflict.kind) {
                Ok(kind) => Ok(Outcome::Conflict { kind, name: conflict.name, reason: conflict.reason }),
                Err(reason) => Err(crate::Error::Failed { reason }),
            },
            Some(Told::NotLeader(_)) => Err(crate::Error::NotLeader),
            Some(Told::Invalid(reason)) => Err(crate::Error::Invalid { reason }),
            Some(Told::Full(reason)) => Err(crate::Error::Full { reason }),
            Some(Told::Unknown(_)) | None => Err(crate::Error::Unknown),
        }
    }
}

/// The message with these bytes.
pub fn message<M: Message + Default>(bytes: &Bytes) -> Result<M, String> {
    read(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_successor_of_an_older_release_overrides_only_the_lease_of_its_predecessor() {
        let candidate = Some(vote_of(&Vote::new(8, 2)));
        let transfer_from = |leadership_transfer, own| {
            let request = AskVote { vote: candidate, last: None, leadership_transfer, transfer_from: None };
            read_ask_vote(&request.encode_to_vec(), own).unwrap().leadership_transfer_from
        };

        let predecessor = Vote::new_committed(7, 1);
        assert_eq!(transfer_from(true, predecessor), Some(predecessor));
        assert_eq!(transfer_from(false, predecessor), None);
        assert_eq!(transfer_from(true, Vote::new_committed(8, 1)), None);
    }

    #[test]
    fn a_successor_names_its_predecessor_and_tells_older_releases_that_it_has_one() {
        let mut request = VoteRequest::new(Vote::new(8, 2), None);
        request.leadership_transfer_from = Some(Vote::new_committed(7, 1));

        let bytes = ask_vote(&request);
        assert_eq!(read_ask_vote(&bytes, Vote::new_committed(7, 3)), Ok(request));
        assert!(read::<AskVote>(&bytes).unwrap().leadership_transfer);
    }
}
