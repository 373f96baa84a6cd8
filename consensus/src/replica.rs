//! The handle that others hold: open, read, watch, close. Proposing is in `forward.rs`, the members are in `group.rs`.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    ops::Deref,
    panic::AssertUnwindSafe,
    path::PathBuf,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures_util::{
    FutureExt,
    future::{join, join_all},
};
use octelium_api::level::Level;
use openraft::{
    BasicNode, Config, ServerState, SnapshotPolicy,
    async_runtime::WatchReceiver,
    errors::{Fatal, RaftError},
};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};

use crate::{
    check::Checks,
    compaction::Compaction,
    contacts::Contacts,
    directory::Directory,
    disk_space,
    error::Error,
    group::{StatusError, handover},
    history,
    log_clock::LogClock,
    log_store::{self, disk::Disk},
    machine,
    metrics::Metrics,
    raft::{Raft, SnapshotMeta, TypeConfig},
    refetch,
    snapshot::Snapshots,
    state::{LastRequest, State},
    state_machine::StateMachine,
    transport::{Awaited, Link, Network, transfer::Progress},
    wall_clocks::WallClock,
};

/// So many proposals are under way at once; further ones wait.
pub(crate) const IN_FLIGHT_MAX: usize = 256;
/// So long the start of a node that is alone may take to lead itself.
const LEADER_WITHIN: Duration = Duration::from_secs(30);
/// A start at a new address tells the others at least this often.
const ANNOUNCE_EVERY: Duration = Duration::from_secs(1);
/// A start that waits for others says so this often.
const SAY_EVERY: Duration = Duration::from_secs(10);
/// Openraft takes a heartbeat whose answer needs longer than this interval for lost, and accepts changes only while a majority answered one
/// that was sent within the upper of the election times. So this is the longest way to a node and back, with something to spare; it costs
/// a cluster on one site nothing, as a leader is lost by the election times.
const HEARTBEAT_MS: u64 = 500;
/// Who hears nothing of the leader for the upper time and a random one between them looks for another. Three heartbeats may be missing until
/// then: a node that gets little time for a moment, or a packet that is sent again, is no reason for that.
const ELECTION_MS: (u64, u64) = (700, 1_150);
/// A follower that has just acknowledged entries needs no heartbeat. Openraft wants this and a heartbeat to fit into the lower election time.
const HEARTBEAT_SKIPPED_WITHIN_MS: u64 = 90;
/// So many log entries stay behind a snapshot, for nodes that are a little late.
const KEEP_ENTRIES: u64 = 1_000;

/// How a replica keeps its data.
#[derive(Debug, Clone)]
pub struct Options {
    /// The data directory; made if absent.
    pub directory: PathBuf,
    /// Log entries between two snapshots.
    pub snapshot_after: u64,
    /// The size at which a new log file begins, in bytes.
    pub segment_bytes: u64,
    /// The way to other nodes; without it this node stays alone.
    pub peers: Option<Peers>,
    /// What a new data directory begins with.
    pub start: Start,
}

/// The way to other nodes, and the way back.
#[derive(Clone)]
pub struct Peers {
    /// Carries requests.
    pub link: Arc<dyn Link>,
    /// Where others reach this node.
    pub address: String,
    /// Where to look for members that aren't at their known addresses.
    pub seeds: Vec<String>,
    /// So many nodes vote at most.
    pub seats: usize,
    /// After so long a silence a voter's seat is given to another node.
    pub voter_grace: Duration,
}

impl fmt::Debug for Peers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Peers").field("address", &self.address).finish_non_exhaustive()
    }
}

/// What a new data directory begins with.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Start {
    /// A group of its own.
    Bootstrap,
    /// Nothing: the node waits until a group takes it in.
    Join,
}

impl Options {
    /// The defaults: a snapshot each 5 000 entries (of a large state less often), log files of 16 MiB.
    pub fn new(directory: impl Into<PathBuf>) -> Self {
        let directory = directory.into();
        Self { directory, snapshot_after: 5_000, segment_bytes: 16 << 20, peers: None, start: Start::Bootstrap }
    }
}

/// This node's copy of the replicated state. Clones are handles to the same one.
#[derive(Clone)]
pub struct Replica {
    pub(crate) inner: Arc<Erased<Inner>>,
}

/// Hides a large type from the compiler, which would go through all its fields again for each future that holds it and must be `Send`.
pub type Erased<T> = dyn Deref<Target = T> + Send + Sync;

pub(crate) struct Inner {
    pub raft: Raft,
    pub node_id: u64,
    pub peers: Option<Peers>,
    pub permits: Semaphore,
    /// Stamps lease requests while this node leads.
    pub clock: Arc<Mutex<LogClock>>,
    /// The members change one step after the other.
    pub changing: tokio::sync::Mutex<()>,
    /// Members that are to give up their votes; see [`Replica::set_leaving`].
    pub leaving: Mutex<BTreeSet<u64>>,
    pub stops: crate::stops::Stops,
    pub zones: crate::zones::Zones,
    pub rounds: crate::freshness::rounds::Rounds,
    pub awaited: Arc<Awaited>,
    pub progress: Arc<Progress>,
    pub contacts: Arc<Contacts>,
    pub stall: Mutex<Option<handover::Stall>>,
    /// Large commands enter the log one at a time, so that a small one waits behind one of them at most.
    pub large_write: tokio::sync::Mutex<()>,
    /// The level that each member last reported.
    pub levels: Mutex<BTreeMap<u64, Level>>,
    /// One snapshot is received at a time.
    pub receiving: tokio::sync::Mutex<()>,
    /// The log index by which requests are decided; see [`Replica::decides_by`].
    pub decided: OnceLock<Box<dyn Fn() -> u64 + Send + Sync>>,
    /// What other nodes may ask of this one; see [`Replica::serve_questions`].
    pub questions: OnceLock<crate::question::Handler>,
    pub conversations: OnceLock<crate::transport::ConversationsHandler>,
    pub handlers: Mutex<std::collections::HashMap<crate::transport::Method, crate::transport::Handler>>,
    pub started: tokio::time::Instant,
    pub wall_clock: WallClock,
    pub metrics: Metrics,
    /// The leader says that this node lacks what it had acknowledged.
    pub is_reverted: watch::Sender<bool>,
    pub vouched: Mutex<LastRequest>,
    pub has_diverged: AtomicBool,
    pub is_refetching: AtomicBool,
    pub checks: Checks,
    start: Start,
    state: watch::Sender<Arc<State>>,
    pub storage: Arc<log_store::Shared>,
    pub snapshots: Snapshots,
    closed: AtomicBool,
    keeper: Mutex<Option<tokio::task::JoinHandle<()>>>,
    pub directory: Mutex<Directory>,
    pub disk: Disk,
    writer: Mutex<Option<log_store::WriterHandle>>,
}

/// What is on the disk, opened.
struct Opened {
    directory: Directory,
    log: log_store::Opened,
    snapshots: Snapshots,
    loaded: (SnapshotMeta, State),
    is_refetching: bool,
}

impl Replica {
    /// [`Self::create`] and [`Self::ready`] in one.
    ///
    /// # Errors
    /// As theirs.
    pub async fn open(options: Options) -> Result<Self, Error> {
        Self::open_on(options, Disk::default()).await
    }

    pub(crate) async fn open_on(options: Options, disk: Disk) -> Result<Self, Error> {
        let replica = Self::create_on(options, disk).await?;
        if let Err(error) = replica.ready().await {
            replica.close().await?;
            return Err(error);
        }
        Ok(replica)
    }

    /// Locks the data directory and recovers what is in it. From now on it can answer other nodes.
    ///
    /// # Errors
    /// If the directory is in use, holds damaged data, or can't be written.
    pub async fn create(options: Options) -> Result<Self, Error> {
        Self::create_on(options, Disk::default()).await
    }

    /// An `async fn` is compiled in each crate that awaits it, and this one brings all of Raft along. Boxed, it is compiled here.
    fn create_on(options: Options, disk: Disk) -> impl Future<Output = Result<Self, Error>> {
        crate::spawn::boxed(Self::start_raft(options, disk))
    }

    async fn start_raft(options: Options, disk: Disk) -> Result<Self, Error> {
        let for_disk = disk.clone();
        let for_options = options.clone();
        let Opened { directory, mut log, snapshots, loaded, is_refetching } =
            machine::blocking(move || Opened::at(&for_disk, &for_options))
                .await
                .map_err(|error| Error::Failed { reason: error.to_string() })??;

        let node_id = directory.node_id();
        let state = watch::Sender::new(Arc::new(State::default()));
        let clock = Arc::new(Mutex::new(LogClock::default()));
        let metrics = Metrics::default();
        let mut machine = StateMachine::new(
            snapshots.clone(),
            loaded,
            log.shared.clone(),
            state.clone(),
            Arc::clone(&clock),
            metrics.clone(),
        );
        if let Err(error) = machine.replay(&mut log.store).await {
            drop(log.store);
            log.thread.ended().await?;
            return Err(Error::io("replay the log of", &options.directory)(error));
        }

        let vouched = Mutex::new(state.borrow().last_request());
        let checks = Checks::default();
        machine.checkpoints = Some(checks.checkpoints.clone());

        let known = Arc::new(OnceLock::new());
        let link = options.peers.as_ref().map(|peers| peers.link.clone());
        let awaited = Arc::new(Awaited::default());
        let progress = Arc::new(Progress::default());
        let contacts = Arc::new(Contacts::default());
        let network = Network {
            link,
            raft: known.clone(),
            awaited: awaited.clone(),
            progress: progress.clone(),
            contacts: contacts.clone(),
            log: Some(log.shared.clone()),
        };
        let config = Config { enable_elect: !is_refetching, ..config(&options) };
        let raft = match Raft::new(node_id, Arc::new(config), network, log.store, machine).await {
            Ok(raft) => raft,
            Err(error) => {
                log.thread.ended().await?;
                return Err(Error::Failed { reason: error.to_string() });
            }
        };
        known.set(raft.clone()).ok(); // nobody else sets it

        let compaction = Compaction {
            raft: raft.clone(),
            snapshots: snapshots.clone(),
            log: log.shared.clone(),
            kept_entries: options.snapshot_after.clamp(1, KEEP_ENTRIES),
            has_peers: options.peers.is_some(),
        };
        machine::spawn(compaction.run());

        Ok(Self {
            inner: Arc::new(Box::new(Inner {
                raft,
                node_id,
                peers: options.peers,
                permits: Semaphore::new(IN_FLIGHT_MAX),
                clock,
                changing: tokio::sync::Mutex::new(()),
                leaving: Mutex::default(),
                stops: Default::default(),
                zones: Mutex::default(),
                rounds: Default::default(),
                awaited,
                progress,
                contacts,
                stall: Mutex::default(),
                large_write: tokio::sync::Mutex::new(()),
                levels: Mutex::default(),
                receiving: tokio::sync::Mutex::new(()),
                decided: OnceLock::new(),
                questions: OnceLock::new(),
                conversations: OnceLock::new(),
                handlers: Mutex::default(),
                started: tokio::time::Instant::now(),
                wall_clock: WallClock::default(),
                metrics,
                is_reverted: watch::Sender::new(false),
                vouched,
                has_diverged: AtomicBool::new(false),
                is_refetching: AtomicBool::new(is_refetching),
                checks,
                start: options.start,
                state,
                storage: log.shared,
                snapshots,
                closed: AtomicBool::new(false),
                keeper: Mutex::new(None),
                directory: Mutex::new(directory),
                disk,
                writer: Mutex::new(Some(log.thread)),
            })),
        })
    }

    /// Waits until [`Self::state`] includes all that was acknowledged before the call. A node that is alone leads itself; one
    /// of a group waits for a quorum, as long as it takes, and says so.
    ///
    /// # Errors
    /// If the replica stops, or a node that is alone doesn't get to lead.
    pub async fn ready(&self) -> Result<(), Error> {
        let raft = &self.inner.raft;
        if self.is_refetching() {
            // Its members may still be the first of its log, where a founder is alone.
            self.catch_up().await?;
            self.finish_refetch().await?;
        }
        if self.inner.start == Start::Bootstrap && !raft.is_initialized().await.map_err(fatal)? {
            let address = self.inner.peers.as_ref().map_or("", |peers| &peers.address);
            let members = BTreeMap::from([(self.inner.node_id, BasicNode::new(address))]);
            raft.initialize(members).await.map_err(|error| match error {
                RaftError::Fatal(error) => fatal(error),
                RaftError::APIError(error) => Error::Failed { reason: error.to_string() },
            })?;
            self.note_first_entry()?;
        }
        if self.is_alone().await? {
            // Nobody else can lead: there is nothing to wait for.
            raft.trigger().elect(false).await.map_err(fatal)?;
            tokio::select! {
                biased;
                led = tokio::time::timeout(LEADER_WITHIN, self.lead()) => led.map_err(|_| Error::NoLeader(LEADER_WITHIN))??,
                // Its vote can't be written.
                () = self.inner.disk.space.exhausted() => return self.check_disk_space(0),
            }
        } else if self.inner.peers.is_none() {
            let reason = "this node belongs to a cluster of several: set clusterListen, where they connect".to_owned();
            return Err(Error::Members { reason });
        } else {
            self.catch_up().await?;
        }
        self.note_first_entry()?;
        self.set_ticks();
        self.inner.checks.begin();
        if self.inner.peers.is_some() {
            let (inner, failed) = (Arc::downgrade(&self.inner), self.inner.storage.failed.clone());
            let keeper = async move {
                let keeping = join(crate::group::keep(inner.clone()), handover::watch(inner));
                if AssertUnwindSafe(keeping).catch_unwind().await.is_err() {
                    failed.send_replace(Some("the task that chooses the voters and the leader panicked".to_owned()));
                }
            };
            // Ended by `close`, or when the last handle is gone.
            let keeper = machine::spawn(keeper);
            *self.inner.keeper.lock() = Some(keeper);
        }
        Ok(())
    }

    fn note_first_entry(&self) -> Result<(), Error> {
        let mut directory = self.inner.directory.lock();
        if directory.initialized() { Ok(()) } else { directory.set_initialized(&self.inner.disk) }
    }

    /// Whether this node is the only voter. Raft's own state is asked: what it publishes may be late.
    async fn is_alone(&self) -> Result<bool, Error> {
        let voters =
            self.inner.raft.with_raft_state(|state| state.membership_state.effective().voter_ids().collect::<Vec<_>>());
        let voters = voters.await.map_err(fatal)?;
        Ok(voters == [self.inner.node_id])
    }

    /// Waits until this node leads and has applied all that was committed before.
    async fn lead(&self) -> Result<(), Error> {
        loop {
            self.inner
                .raft
                .wait(None)
                .metrics(|metrics| metrics.state == ServerState::Leader, "this node leads")
                .await
                .map_err(|error| self.stopped(error.to_string()))?;
            // A new leader isn't confirmed at once, and may have lost again.
            match self.confirm_here().await {
                Err(Error::NotLeader) => tokio::time::sleep(Duration::from_millis(2)).await,
                other => return other.map(drop),
            }
        }
    }

    fn has_moved(&self) -> bool {
        let known = self.node(self.inner.node_id);
        known.zip(self.inner.peers.as_ref()).is_some_and(|(known, peers)| known.addr != peers.address)
    }

    async fn catch_up(&self) -> Result<(), Error> {
        let mut said = tokio::time::Instant::now();
        let mut pause = Duration::from_millis(50);
        loop {
            // The leader's entries go to the old address until it has taken the new one, so a long wait for them is in vain.
            let confirmed = match self.has_moved() {
                true => self.confirm_once(tokio::time::Instant::now() + ANNOUNCE_EVERY).await,
                false => self.confirm_now().await,
            };
            match confirmed {
                Ok(_) => return Ok(()),
                Err(Error::NotLeader | Error::Behind { .. } | Error::Unknown | Error::OtherHistory) => {}
                Err(error) => return Err(error),
            }
            if self.is_reverted() {
                return Err(Error::Reverted);
            }
            if let Some(reason) = self.inner.storage.failed.borrow().clone() {
                return Err(Error::Failed { reason });
            }
            self.announce_address().await;
            if let Err(Error::Behind { at, wanted }) = confirmed
                && !self.has_moved()
            {
                tracing::info!(at, wanted, "this node is catching up with its cluster");
            } else if said.elapsed() >= SAY_EVERY {
                said = tokio::time::Instant::now();
                let voters = self.inner.raft.voter_ids().count();
                tracing::warn!(
                    voters,
                    "this node waits for a quorum of its cluster: start the other nodes. If they run and `octeliumctl get nodes` there doesn't \
                     list this one, it was removed: give it an empty data directory and let it join again. Only if they are lost for good, see \
                     `octelium-node recover --help`"
                );
                pause = Duration::from_secs(1);
            }
            tokio::time::sleep(pause).await;
        }
    }

    /// Whether the leader says that this node lacks what it had acknowledged.
    pub fn is_reverted(&self) -> bool {
        *self.inner.is_reverted.borrow()
    }

    /// Whether a majority of the voters answers, even if none of them leads yet.
    ///
    /// # Errors
    /// If one of them says that this node is no member.
    pub async fn reaches_majority(&self) -> Result<bool, StatusError> {
        let voters = self.known_members().into_iter().filter(|member| member.is_voter);
        let answers = join_all(voters.map(async |voter| self.ask_status(&voter).await.err())).await;
        match answers.iter().flatten().find(|error| matches!(error, StatusError::NotMember(_))) {
            Some(refusal) => Err(refusal.clone()),
            None => Ok(2 * answers.iter().flatten().count() < answers.len()),
        }
    }

    /// The newest applied state.
    pub fn state(&self) -> Arc<State> {
        self.inner.state.borrow().share()
    }

    /// The newest applied state, and each newer one. A slow reader sees the newest, not all.
    pub fn watch(&self) -> watch::Receiver<Arc<State>> {
        self.inner.state.subscribe()
    }

    /// Waits until the replica can't work any more, and tells why. Never returns after [`Self::close`].
    pub async fn failed(&self) -> String {
        let mut storage = self.inner.storage.failed.subscribe();
        let metrics = self.inner.raft.metrics();
        // This channel closes with Raft's task too, but doesn't change with every message.
        let mut server = self.inner.raft.server_metrics();
        let mut is_reverted = self.inner.is_reverted.subscribe();
        loop {
            if let Some(reason) = storage.borrow_and_update().clone() {
                return reason;
            }
            if *is_reverted.borrow_and_update() {
                return Error::Reverted.to_string();
            }
            tokio::select! {
                biased;
                // The senders live as long as this handle.
                _ = storage.changed() => {}
                _ = is_reverted.changed() => {}
                changed = server.changed() => if changed.is_err() {
                    if self.inner.closed.load(Ordering::Acquire) {
                        return std::future::pending().await;
                    }
                    // A failed write ends Raft's task too, so both branches can be ready at once.
                    if let Some(reason) = storage.borrow().clone() {
                        return reason;
                    }
                    return match &metrics.borrow_watched().running_state {
                        Ok(()) => "the consensus task ended".to_owned(),
                        Err(error) => error.to_string(),
                    };
                }
            }
        }
    }

    /// Whether there is room on the disk for a change of so many bytes.
    ///
    /// # Errors
    /// [`Error::Full`].
    pub fn check_disk_space(&self, bytes: usize) -> Result<(), Error> {
        disk_space::check(&self.inner.disk, self.inner.directory.lock().path(), bytes)
    }

    /// How long a write takes while the disk hangs, fails or is slow. Zero if it is healthy, or only full.
    pub fn disk_stall(&self) -> Duration {
        if self.inner.disk.space.is_exhausted() { Duration::ZERO } else { self.inner.storage.stall() }
    }

    /// Flushes a byte now and then, so that [`Self::disk_stall`] also knows of an idle disk. Runs until it is dropped.
    pub async fn probe_disk(self) {
        const EVERY: Duration = Duration::from_secs(10);
        loop {
            tokio::time::sleep(EVERY).await;
            self.inner.storage.probe();
        }
    }

    /// Whether the log waits for room while other nodes may go on without it.
    pub fn is_held_by_disk(&self) -> bool {
        self.inner.disk.space.is_exhausted() && self.known_members().len() > 1
    }

    /// Whether the log waits for room while budgets depend on it.
    pub fn are_budgets_held_by_disk(&self) -> bool {
        self.inner.disk.space.is_exhausted() && self.state().budgets().iter().next().is_some()
    }

    /// Returns once a snapshot on the disk includes this applied log entry, so that no start reads an earlier one.
    ///
    /// # Errors
    /// If the disk has no room for it, or the replica stops.
    pub async fn snapshot(&self, index: u64) -> Result<(), Error> {
        let snapshots = &self.inner.snapshots;
        snapshots.want(index);
        while snapshots.is_wanted() {
            if !snapshots.fits() {
                return Err(Error::Failed { reason: "the disk has no room for a snapshot".to_owned() });
            }
            // Ignored while another one is being made.
            self.inner.raft.trigger().snapshot().await.map_err(fatal)?;
            tokio::time::sleep(Duration::from_millis(20)).await;
            snapshots.settled().await;
        }
        Ok(())
    }

    /// The id of this node, which is as old as its data directory.
    pub fn node_id(&self) -> u64 {
        self.inner.node_id
    }

    /// Stops, waits until all is written, and gives the data directory free. Other handles get [`Error::Closed`].
    ///
    /// # Errors
    /// If a part of the replica panicked.
    pub async fn close(self) -> Result<(), Error> {
        self.inner.closed.store(true, Ordering::Release);
        self.inner.disk.space.close();
        self.inner.permits.close();
        if let Some(keeper) = self.inner.keeper.lock().take() {
            keeper.abort();
        }
        self.inner.raft.shutdown().await.map_err(|error| Error::Failed { reason: error.to_string() })?;
        self.inner.snapshots.settled().await;
        let writer = self.inner.writer.lock().take();
        if let Some(writer) = writer {
            writer.ended().await?;
        }
        self.inner.directory.lock().unlock().map_err(Error::io("unlock", "the data directory"))
    }

    /// Why an answer of the stopped consensus is what it is.
    pub(crate) fn stopped(&self, reason: String) -> Error {
        if let Some(reason) = self.inner.storage.failed.borrow().clone() {
            return Error::Failed { reason };
        }
        if self.inner.closed.load(Ordering::Acquire) { Error::Closed } else { Error::Failed { reason } }
    }
}

// The consensus tasks hold each other alive: without this a replica that is dropped unclosed would work on.
impl Drop for Inner {
    fn drop(&mut self) {
        if !self.closed.load(Ordering::Acquire)
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            let raft = self.raft.clone();
            runtime.spawn(async move { raft.shutdown().await });
        }
    }
}

impl Opened {
    fn at(disk: &Disk, options: &Options) -> Result<Self, Error> {
        let directory = Directory::open(disk, &options.directory)?;
        history::check_not_diverged(&options.directory)?;
        match Self::read(disk, options, directory.clone()) {
            Err(error) if options.peers.is_some() => {
                refetch::begin(disk, &options.directory, error)?;
                Self::read(disk, options, directory)
            }
            opened => opened,
        }
    }

    fn read(disk: &Disk, options: &Options, directory: Directory) -> Result<Self, Error> {
        let path = &options.directory;
        let is_refetching = refetch::is_under_way(path);
        if is_refetching && options.peers.is_none() {
            let reason = "this node's log was damaged, and it fetches it from the others: set clusterListen".to_owned();
            return Err(Error::Members { reason });
        }
        let snapshots = Snapshots::open(disk.clone(), path, directory.lock())?;
        let loaded = snapshots.load()?.unwrap_or_default();
        let log = log_store::open(disk.clone(), path, directory.lock(), options.segment_bytes)?;
        disk_space::reserve(disk, path);
        if let Err(error) = check(options, &directory, &snapshots, &log.shared, is_refetching) {
            // The thread holds the lock: it must be gone before another try.
            drop(log.store);
            log.thread.join().ok();
            return Err(error);
        }
        Ok(Self { directory, log, snapshots, loaded, is_refetching })
    }
}

/// Whether the parts of a data directory fit together.
fn check(
    options: &Options,
    directory: &Directory,
    snapshots: &Snapshots,
    log: &log_store::Shared,
    is_refetching: bool,
) -> Result<(), Error> {
    let path = &options.directory;
    let gone = |reason: &str| Err(Error::damaged(path.join("log"), 0, reason));
    let lacks_log = log.last().is_none() && !is_refetching;
    if lacks_log && directory.initialized() {
        return gone("the log of this node is gone");
    }
    // A leader is known before its first entry comes; who has none yet has acknowledged nothing.
    if lacks_log && log.has_voted() && options.start != Start::Join {
        return gone("there is a vote, but no log");
    }
    // It could vote twice in a term, or follow a deposed leader.
    if refetch::is_replicated(path) && !log.has_voted() && !forgets_votes() {
        return Err(Error::corrupt(path.join("vote"), 0, "it is gone"));
    }
    if log.purged() > snapshots.newest().and_then(|meta| meta.last_log_id) {
        let reason = "it is missing or older than the log that was purged for it";
        return Err(Error::damaged(path.join("snapshot"), 0, reason));
    }
    Ok(())
}

/// Whether a simulation wants to see what a lost vote leads to.
fn forgets_votes() -> bool {
    #[cfg(feature = "simulation")]
    return crate::simulation::is_injected(crate::simulation::InjectedBug::ForgottenVote);
    #[cfg(not(feature = "simulation"))]
    false
}

fn config(options: &Options) -> Config {
    let snapshot_after = options.snapshot_after.max(1);
    Config {
        cluster_name: "octelium".to_owned(),
        heartbeat_interval: HEARTBEAT_MS,
        heartbeat_min_interval: Some(HEARTBEAT_SKIPPED_WITHIN_MS),
        election_timeout_min: ELECTION_MS.0,
        election_timeout_max: ELECTION_MS.1,
        install_snapshot_timeout: 10_000,
        enable_pre_vote: Some(true),
        // A restarted node wins a new term, which commits all that is in its log.
        enable_leader_restore: Some(false),
        // `transport/client.rs` passes a shorter log on only from a node that is refetching it.
        allow_log_reversion: Some(true),
        max_payload_entries: 256,
        max_append_entries: Some(1_024),
        api_channel_size: Some(1_024),
        snapshot_policy: SnapshotPolicy::LogsSinceLast(snapshot_after),
        // `Compaction` purges the log.
        max_in_snapshot_log_to_keep: u64::MAX,
        replication_lag_threshold: snapshot_after.saturating_mul(2),
        ..Config::default()
    }
}

fn fatal(error: Fatal<TypeConfig>) -> Error {
    Error::Failed { reason: error.to_string() }
}

#[cfg(test)]
mod tests;
