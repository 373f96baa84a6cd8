//! Answers requests of other nodes. The caller has verified that `from` is the node that sent the request.

use std::{
    io::{self, Read},
    path::{Path, PathBuf},
    sync::Arc,
};

use bytes::{Buf, Bytes};
use futures_util::StreamExt;
use openraft::{Snapshot, async_runtime::WatchReceiver};
use prost::Message;
use tokio::sync::mpsc;

use super::{Method, Parts, wire};
use crate::{
    command::Command,
    error::Error,
    log_store::disk::Disk,
    machine,
    raft::{Proposal, SnapshotMeta, Vote},
    replica::Replica,
    snapshot,
    spawn::spawn_blocking,
    state::{State, budgets::Excerpt},
};

/// The name of a received snapshot in errors, in place of a path.
const ARRIVING: &str = "a snapshot from the leader";

impl Replica {
    /// Answers a request of the node `from`.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the request is malformed or not that node's to make, [`Error::NotMember`] if only members may make it;
    /// else what keeps this node from answering.
    pub async fn answer(&self, from: u64, method: Method, request: Parts) -> Result<Bytes, Error> {
        self.is_for(from, method)?;
        self.inner.contacts.note_request(from);
        let answer = match method {
            Method::Snapshot => self.answer_snapshot(from, request).await?,
            _ => {
                let request = collect(request, method.bytes_max()).await?;
                self.answer_whole(from, method, request).await?
            }
        };
        Ok(answer.into())
    }

    /// Checks whether the node may make this request. Raft's own messages are taken from any node of the cluster, as this one may learn late
    /// of new members. Other requests are for members only: a removed node has a valid certificate for a while.
    fn is_for(&self, from: u64, method: Method) -> Result<(), Error> {
        let is_raft = match method {
            Method::Append | Method::AppendSmall | Method::Vote | Method::PreVote => true,
            Method::Snapshot | Method::TransferLeader => true,
            Method::Propose | Method::Confirm | Method::Change | Method::Members => false,
            Method::Status | Method::Inspect | Method::Reverted | Method::Accounts | Method::Conversations => false,
            Method::Slots | Method::Loads | Method::Echo(_) | Method::Dial => false,
            Method::Compare | Method::Block => false,
        };
        if is_raft {
            return Ok(());
        }
        if self.node(from).is_some() || self.known_members().is_empty() {
            return Ok(());
        }
        Err(Error::NotMember { node: from })
    }

    async fn answer_whole(&self, from: u64, method: Method, request: Bytes) -> Result<Vec<u8>, Error> {
        let raft = &self.inner.raft;
        let stopped = |error: &dyn std::fmt::Display| self.stopped(error.to_string());
        let own_vote = || raft.metrics().borrow_watched().vote;
        Ok(match method {
            Method::Vote | Method::PreVote | Method::TransferLeader if self.is_refetching() => {
                return Err(Error::Members { reason: "it doesn't vote until it has fetched its log".to_owned() });
            }
            Method::Append | Method::AppendSmall => {
                let (request, is_transferring) = wire::read_append(&request).map_err(invalid)?;
                is_from(from, &request.vote)?;
                self.check_entries(&request)?;
                if is_transferring {
                    self.inner.progress.note();
                }
                let is_refetching = self.is_refetching();
                wire::appended(&raft.append_entries(request).await.map_err(|error| stopped(&error))?, is_refetching)
            }
            Method::Vote => {
                let request = wire::read_ask_vote(&request, own_vote()).map_err(invalid)?;
                is_from(from, &request.vote)?;
                wire::voted(&raft.vote(request).await.map_err(|error| stopped(&error))?)
            }
            Method::PreVote => {
                let request = wire::read_ask_vote(&request, own_vote()).map_err(invalid)?;
                is_from(from, &request.vote)?;
                wire::voted(&raft.pre_vote(request).await.map_err(|error| stopped(&error))?)
            }
            Method::TransferLeader => {
                let request = wire::read_transfer(&request).map_err(invalid)?;
                is_from(from, request.from_leader())?;
                let handled = raft.handle_transfer_leader(request).await.map_err(|error| stopped(&error))?;
                if let Err(error) = handled {
                    tracing::debug!(%error, "this node doesn't take over");
                }
                Vec::new()
            }
            Method::Propose => {
                let result = match Command::decode(&request) {
                    Ok(command) => match &command.lease_request {
                        Some(leases) if leases.node != from => {
                            Err(invalid(format!("node {from:016x} asks in the name of node {:016x}", leases.node)))
                        }
                        _ if command.is_stamped() => self.propose_stamped_here(command).await,
                        _ => self.propose_here(Proposal::of(command, request)).await,
                    },
                    Err(reason) => Err(Error::Invalid { reason }),
                };
                self.inner.awaited.raise(from, self.state().index());
                wire::Proposed::of(&result).encode_to_vec()
            }
            Method::Confirm => {
                let greeting = wire::message(&request).unwrap_or_default();
                self.hear_greeting(from, &greeting);
                let confirmed = match self.confirm_for(&greeting).await {
                    Err(Error::NotLeader) => wire::Confirmed::default(),
                    result => result?,
                };
                self.inner.awaited.raise(from, confirmed.index.unwrap_or(0));
                confirmed.encode_to_vec()
            }
            Method::Change => {
                let change: wire::Change = wire::message(&request).map_err(invalid)?;
                let wanted =
                    change.wanted.ok_or_else(|| invalid("the change is unknown to this program".to_owned()))?;
                self.change_here(wanted).await?.encode_to_vec()
            }
            Method::Members => self.members_here().encode_to_vec(),
            Method::Status | Method::Echo(_) | Method::Dial => {
                let greeting: wire::Greeting = wire::message(&request).unwrap_or_default();
                self.hear_greeting(from, &greeting);
                if greeting.wants_check { self.status_with_check() } else { self.status_here() }.encode_to_vec()
            }
            Method::Inspect => self.answer_question(request).await.map_err(Error::Unanswered)?,
            Method::Accounts => Excerpt::of(&self.state(), &wire::message(&request).map_err(invalid)?).encode_to_vec(),
            Method::Conversations => self.conversations_here(request).await.unwrap_or_default(),
            Method::Slots | Method::Loads => self.handle(from, method, request).await,
            Method::Compare => self.comparison_with(&wire::message(&request).map_err(invalid)?).encode_to_vec(),
            Method::Block => self.piece_of_block(wire::message(&request).map_err(invalid)?).await,
            Method::Reverted => {
                if self.leader() != Some(from) {
                    return Err(invalid(format!("node {from:016x} doesn't lead")));
                }
                self.inner.is_reverted.send_replace(true);
                Vec::new()
            }
            Method::Snapshot => return Err(invalid("a snapshot is not read as a whole".to_owned())),
        })
    }

    async fn answer_snapshot(&self, from: u64, mut request: Parts) -> Result<Vec<u8>, Error> {
        let cut = || invalid("the snapshot is cut off".to_owned());
        let head = request.next().await.ok_or_else(cut)?.map_err(invalid)?;
        let vote = wire::read_only_vote(&head).map_err(invalid)?;
        is_from(from, &vote)?;
        // One at a time, as a snapshot takes the memory of all that this node doesn't have yet.
        let _alone = self.inner.receiving.lock().await;
        tracing::info!("this node is too far behind for the leader's log, and receives a snapshot");
        let directory = self.inner.directory.lock().path().to_owned();
        let (meta, snapshot) = match machine::is_simulated() {
            true => {
                let bytes = collect(request, usize::MAX).await?;
                let (meta, state) = snapshot::read_from(Path::new(ARRIVING), bytes.reader(), &self.state())?;
                (meta, state.into())
            }
            false => read_snapshot(request, self.state(), self.inner.disk.clone(), directory).await?,
        };
        if let snapshot::SnapshotData::State(state) | snapshot::SnapshotData::Received(state, _) = &snapshot {
            self.check_snapshot(meta.last_log_id, state)?;
        }
        let installed = self.inner.raft.install_full_snapshot(vote, Snapshot { meta, snapshot }).await;
        let response = installed.map_err(|error| self.stopped(error.to_string()))?;
        Ok(wire::only_vote(&response.vote))
    }
}

/// Reads a snapshot on another thread while it arrives.
async fn read_snapshot(
    mut request: Parts,
    known: Arc<State>,
    disk: Disk,
    directory: PathBuf,
) -> Result<(SnapshotMeta, snapshot::SnapshotData), Error> {
    let (sender, receiver) = mpsc::channel::<Result<Bytes, String>>(4);
    let reading = spawn_blocking(move || {
        snapshot::receive(Path::new(ARRIVING), Pipe { receiver, part: Bytes::new() }, &known, &disk, &directory)
    });
    while let Some(part) = request.next().await {
        if sender.send(part).await.is_err() {
            break; // the reader found it bad
        }
    }
    drop(sender);
    reading.await.map_err(|error| Error::Failed { reason: error.to_string() })?
}

fn invalid(reason: String) -> Error {
    Error::Invalid { reason }
}

/// Checks that a message's vote has the id of the node that sent it.
fn is_from(from: u64, vote: &Vote) -> Result<(), Error> {
    let claimed = vote.leader_id.node_id;
    if claimed == from {
        return Ok(());
    }
    Err(invalid(format!("node {from:016x} speaks in the name of node {claimed:016x}")))
}

async fn collect(mut request: Parts, bytes_max: usize) -> Result<Bytes, Error> {
    let Some(first) = request.next().await else { return Ok(Bytes::new()) };
    let first = first.map_err(invalid)?;
    let mut all = Vec::new();
    let mut is_one = true;
    while let Some(part) = request.next().await {
        let part = part.map_err(invalid)?;
        if is_one {
            all.extend_from_slice(&first);
            is_one = false;
        }
        if all.len() + part.len() > bytes_max {
            return Err(invalid(format!("the message is longer than {bytes_max} bytes")));
        }
        all.extend_from_slice(&part);
    }
    let all = if is_one { first } else { all.into() };
    match all.len() <= bytes_max {
        true => Ok(all),
        false => Err(invalid(format!("the message is longer than {bytes_max} bytes"))),
    }
}

/// A blocking reader of a body that arrives.
struct Pipe {
    receiver: mpsc::Receiver<Result<Bytes, String>>,
    part: Bytes,
}

impl Read for Pipe {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.part.is_empty() {
            match self.receiver.blocking_recv() {
                Some(Ok(part)) => self.part = part,
                Some(Err(reason)) => return Err(io::Error::other(reason)),
                None => return Ok(0),
            }
        }
        let length = buffer.len().min(self.part.len());
        self.part.copy_to_slice(&mut buffer[..length]);
        Ok(length)
    }
}
