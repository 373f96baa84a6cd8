//! Sends openraft's requests to other nodes.

use std::{
    future::Future,
    io::{self, Write},
    sync::{Arc, OnceLock},
    time::Duration,
};

use bytes::Bytes;
use futures_util::{Stream, StreamExt, future::BoxFuture, stream::BoxStream};
use openraft::{
    BasicNode, EntryPayload, OptionalSend, RaftNetworkFactory, RaftNetworkV2,
    alias::SnapshotOf,
    async_runtime::WatchReceiver,
    errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable},
    network::{RPCOption, stream_append_sequential},
    raft::{
        AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest,
        TransferLeaderResponse, VoteRequest, VoteResponse,
    },
};
use tokio::sync::{mpsc, oneshot, watch};

use super::{
    Link, LinkError, Method, Parts,
    batching::{Awaited, Hold, batched},
    transfer::{LARGE_BYTES, Progress, Transfer, time_to_store},
    whole, wire,
};
use crate::{
    contacts::Contacts,
    error::Error,
    log_store, machine,
    raft::{LogId, Raft, TypeConfig, Vote},
    snapshot::SnapshotData,
};

/// How long a follower may be silent about entries. Openraft gives less time, and would send them again while they are on their way.
const APPEND_WITHIN: Duration = Duration::from_secs(10);
/// Up to this length, in bytes, a message is sent apart from large ones.
const SMALL_BYTES_MAX: usize = 16 << 10;
/// The timeout for telling a node that it lacks entries.
const TELL_WITHIN: Duration = Duration::from_secs(5);
/// How long a follower may take to make room for a snapshot, or to store a small one.
const SNAPSHOT_WITHIN: Duration = Duration::from_secs(600);
/// The most parts of a snapshot that wait for the network.
const PARTS_WAITING: usize = 4;
/// Batches would save a smaller group too little to be worth a delay.
const BATCHED_MEMBERS_MIN: usize = 4;

type Responses<'s> = BoxStream<'s, Result<AppendResult<TypeConfig>, RPCError<TypeConfig>>>;

/// Makes the clients of peers for openraft. Without a link every peer is unreachable.
#[derive(Default)]
pub struct Network {
    /// Carries requests.
    pub link: Option<Arc<dyn Link>>,
    /// Knows the present addresses of nodes; set once Raft has started. Openraft keeps a client when its node has moved.
    pub raft: Arc<OnceLock<Raft>>,
    pub(crate) awaited: Arc<Awaited>,
    pub(crate) progress: Arc<Progress>,
    pub(crate) contacts: Arc<Contacts>,
    pub(crate) log: Option<Arc<log_store::Shared>>,
}

/// The client of one peer.
pub struct Peer {
    id: u64,
    /// Its address when the client was made.
    address: String,
    link: Option<Arc<dyn Link>>,
    raft: Arc<OnceLock<Raft>>,
    awaited: watch::Receiver<u64>,
    progress: Arc<Progress>,
    contacts: Arc<Contacts>,
    log: Option<Arc<log_store::Shared>>,
    /// Its last transfer broke off. One that begins again and again makes no progress, however well it starts.
    has_broken_off: bool,
    /// How far its log reached after the last append that it accepted.
    accepted: Option<LogId>,
}

impl Peer {
    fn present_address(&self) -> String {
        let in_log = self.raft.get().and_then(|raft| address(raft, self.id));
        self.contacts.address(self.id, in_log.as_ref().unwrap_or(&self.address))
    }

    /// Sends a request of so many bytes. For a large one, `within` limits only a silence.
    async fn ask(&mut self, method: Method, request: Parts, bytes: u64, within: Duration) -> Result<Bytes, LinkError> {
        let address = self.present_address();
        let Some(link) = self.link.as_deref() else {
            let reason = "this node has no cluster address".to_owned();
            return Err(LinkError::Unreachable { node: self.id, address, reason });
        };
        if bytes <= LARGE_BYTES as u64 && method != Method::Snapshot {
            return link.call(self.id, &address, method, request, within).await;
        }

        let patience = within + time_to_store(bytes);
        let progress = (method == Method::Append && !self.has_broken_off).then_some(&*self.progress);
        let answer =
            Transfer { link, node: self.id, address: &address, method, patience, progress }.send(request).await;
        self.has_broken_off = matches!(answer, Err(LinkError::NoAnswer { .. }));
        answer
    }

    async fn call(
        &mut self,
        method: Method,
        request: Vec<u8>,
        within: Duration,
    ) -> Result<Bytes, RPCError<TypeConfig>> {
        let bytes = request.len() as u64;
        self.ask(method, whole(request), bytes, within).await.map_err(|error| match &error {
            // For this error openraft waits a little before it tries again.
            LinkError::Unreachable { .. } => RPCError::Unreachable(Unreachable::new(&error)),
            LinkError::NoAnswer { .. } | LinkError::NotMember { .. } | LinkError::Unanswered(_) => {
                RPCError::Network(NetworkError::new(&error))
            }
        })
    }
}

impl Peer {
    /// Sends the encoded entries after `before`, up to `last`.
    async fn append(
        &mut self,
        before: Option<LogId>,
        (bytes, last): (Vec<u8>, Option<LogId>),
        is_heartbeat: bool,
        within: Duration,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        let method = if bytes.len() <= SMALL_BYTES_MAX { Method::AppendSmall } else { Method::Append };
        let answer = self.call(method, bytes, within).await?;
        match wire::read_appended(&answer, before, last).map_err(unreadable)? {
            // A node that has lost entries without knowing it has been voting as if it had them.
            Err(AppendError::Conflict { .. })
                if self.had_acknowledged(before, is_heartbeat) && !wire::is_refetching(&answer) =>
            {
                self.tell_reverted();
                Err(unreadable("it lacks what it had acknowledged".to_owned()))
            }
            answer => Ok(answer.inspect(|last| self.accepted = *last)),
        }
    }

    /// Whether the peer has acknowledged this entry to this leader. A heartbeat always names an acknowledged one.
    fn had_acknowledged(&self, entry: Option<LogId>, is_heartbeat: bool) -> bool {
        let Some(entry) = entry else { return false };
        let known = self.raft.get().and_then(|raft| {
            let metrics = raft.metrics();
            let metrics = metrics.borrow_watched();
            metrics.replication.as_ref()?.get(&self.id).copied().flatten()
        });
        is_heartbeat || known.is_some_and(|known| known.index >= entry.index)
    }

    /// Tells the peer that it lacks entries. This is a task of its own, since the caller may stop waiting.
    fn tell_reverted(&self) {
        let Some(link) = self.link.clone() else { return };
        let address = self.present_address();
        let id = self.id;
        self.contacts.note_stop(id, "it was told to stop, because its data directory was put back from an older copy. It must join as a new node");
        // If this fails, the next heartbeat leads here again.
        machine::spawn(async move {
            tracing::warn!(
                node = %format!("{id:016x}"),
                address,
                "a node lacks entries of the log that it had acknowledged: its data directory was put back from an older copy. It is told to stop"
            );
            link.call(id, &address, Method::Reverted, whole(Vec::new()), TELL_WITHIN).await.ok();
        });
    }
}

fn address(raft: &Raft, id: u64) -> Option<String> {
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    let mut nodes = metrics.membership_config.nodes();
    nodes.find(|(node, _)| **node == id).map(|(_, node)| node.addr.clone())
}

fn hold_for(raft: &Raft, id: u64) -> Hold {
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    let membership = metrics.membership_config.membership();
    if membership.nodes().count() < BATCHED_MEMBERS_MIN {
        return Hold::Nothing;
    }

    let is_voter = membership.get_joint_config().iter().any(|voters| voters.contains(&id));
    if is_voter { Hold::Commits } else { Hold::CommitsAndEntries }
}

/// Reads a snapshot while it is sent, so that it is never in memory as a whole. It stops when the parts are dropped.
/// The receiver gets the error if its file is damaged.
fn stream_snapshot(snapshot: SnapshotOf<TypeConfig, SnapshotData>) -> (Parts, oneshot::Receiver<Error>) {
    let (report, damage) = oneshot::channel();
    let send = move |sink: &mut dyn Write| {
        if let Err(error) = snapshot.snapshot.send(&snapshot.meta, sink) {
            report.send(error).ok();
        }
    };

    // A simulation has no other thread.
    if machine::is_simulated() {
        let mut bytes = Vec::new();
        send(&mut bytes);
        return (whole(bytes), damage);
    }

    let (sender, mut receiver) = mpsc::channel(PARTS_WAITING);
    tokio::task::spawn_blocking(move || send(&mut Pipe(sender)));
    (Box::pin(futures_util::stream::poll_fn(move |context| receiver.poll_recv(context)).map(Ok)), damage)
}

fn unreadable(reason: String) -> RPCError<TypeConfig> {
    RPCError::Unreachable(Unreachable::from_string(reason))
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Peer;

    async fn new_client(&mut self, target: u64, node: &BasicNode) -> Peer {
        Peer {
            id: target,
            address: node.addr.clone(),
            link: self.link.clone(),
            raft: self.raft.clone(),
            awaited: self.awaited.subscribe(target),
            progress: self.progress.clone(),
            contacts: self.contacts.clone(),
            log: self.log.clone(),
            has_broken_off: false,
            accepted: None,
        }
    }
}

impl RaftNetworkV2<TypeConfig> for Peer {
    type SnapshotData = SnapshotData;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        // Once the self-check has replaced the damaged part of the log with a snapshot, openraft sends that.
        if rpc.entries.iter().any(|entry| matches!(&entry.payload, EntryPayload::Normal(it) if it.is_unreadable())) {
            return Err(unreadable("an entry of this node's log is damaged".to_owned()));
        }

        let (before, is_heartbeat) = (rpc.prev_log_id, rpc.entries.is_empty());
        let within = if is_heartbeat { option.hard_ttl() } else { APPEND_WITHIN };
        let request = wire::append(&rpc, self.progress.is_recent());
        let probe =
            AppendEntriesRequest { vote: rpc.vote, prev_log_id: before, entries: Vec::new(), leader_commit: None };
        drop(rpc);

        // Openraft searches for the end of a peer's log with requests full of entries, which would cross a slow link in vain.
        if request.0.len() > SMALL_BYTES_MAX && before > self.accepted {
            let answer = self.append(before, wire::append(&probe, false), false, within).await?;
            if answer.is_err() {
                return Ok(answer);
            }
        }
        self.append(before, request, is_heartbeat, within).await
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<Responses<'s>, RPCError<TypeConfig>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        let raft = self.raft.clone();
        let id = self.id;
        let hold = move || raft.get().map_or(Hold::Nothing, |raft| hold_for(raft, id));
        let batches = batched(input.boxed(), self.awaited.clone(), hold);
        stream_append_sequential(self, batches, option)
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let answer = self.call(Method::Vote, wire::ask_vote(&rpc), option.hard_ttl()).await?;
        wire::read_voted(&answer).map_err(unreadable)
    }

    // The default implementation grants the vote. A peer that can't be asked has not agreed.
    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let answer = self.call(Method::PreVote, wire::ask_vote(&rpc), option.hard_ttl()).await?;
        wire::read_voted(&answer).map_err(unreadable)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: SnapshotOf<TypeConfig, SnapshotData>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let head = Bytes::from(wire::only_vote(&vote));
        let bytes = snapshot.snapshot.file_bytes();
        let log = self.log.clone();
        let (parts, damage) = stream_snapshot(snapshot);
        let parts = futures_util::stream::once(std::future::ready(Ok(head))).chain(parts);
        let answer = tokio::select! {
            biased;
            Ok(error) = damage => {
                // A storage error would end Raft, and with it the state from which the file can be written anew.
                log.inspect(|log| log.damage.notify_one());
                return Err(StreamingError::Unreachable(Unreachable::new(&error)));
            }
            answer = self.ask(Method::Snapshot, Box::pin(parts), bytes, SNAPSHOT_WITHIN) => answer,
            closed = cancel => return Err(StreamingError::Closed(closed)),
        };
        let answer = answer.map_err(|error| StreamingError::Unreachable(Unreachable::new(&error)))?;
        let vote = wire::read_only_vote(&answer)
            .map_err(|reason| StreamingError::Unreachable(Unreachable::from_string(reason)))?;
        Ok(SnapshotResponse::new(vote))
    }

    async fn transfer_leader(
        &mut self,
        req: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        // Whether the peer accepts shows in the election.
        self.call(Method::TransferLeader, wire::transfer(&req), option.hard_ttl()).await.map(|_| Ok(()))
    }
}

/// Sends what is written to a channel.
struct Pipe(mpsc::Sender<Bytes>);

impl Write for Pipe {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let part = Bytes::copy_from_slice(bytes);
        self.0.blocking_send(part).map_err(|_| io::Error::new(io::ErrorKind::BrokenPipe, "nobody receives it"))?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_peer_that_cannot_be_asked_grants_nothing() {
        let mut peer = Network::default().new_client(9, &BasicNode::new("")).await;
        let request = || VoteRequest::new(Vote::new(3, 1), None);
        let option = || RPCOption::new(Duration::from_secs(1));
        let answers = [
            RaftNetworkV2::pre_vote(&mut peer, request(), option()).await,
            RaftNetworkV2::vote(&mut peer, request(), option()).await,
        ];
        for answer in answers {
            assert!(
                matches!(answer, Err(RPCError::Unreachable(error)) if error.to_string().contains("node 0000000000000009"))
            );
        }
    }
}
