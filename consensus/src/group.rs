//! The members of the group: who they are, how they are, and how they change. The leader keeps the right ones voting.

pub(crate) mod handover;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Weak,
    time::Duration,
};

use octelium_api::level::Level;
use openraft::{
    BasicNode, ChangeMembers, Instant as _, ServerState,
    async_runtime::WatchReceiver,
    errors::{ChangeMembershipError, ClientWriteError, RaftError},
};
use prost::Message;
use tokio::time::{Instant, sleep};

use crate::{
    error::Error,
    form,
    machine::boot_time_ns,
    replica::{Erased, Inner, Replica},
    state::keyspace,
    transport::{LinkError, Method, wire},
    voters,
};

/// A group has no more members.
pub const MEMBERS_MAX: usize = 64;
/// An address is no longer.
pub(crate) const ADDRESS_BYTES_MAX: usize = 300;
/// Who was silent for longer isn't counted on. Between regions two heartbeats in a row may be late.
const LIVE_WITHIN: Duration = Duration::from_secs(3);
/// Who lacks no more entries has caught up.
const CAUGHT_UP_WITHIN: u64 = 500;
/// The same in bytes. A vote for a node that lacks a bulk of large entries would hold up every change until it has them.
const CAUGHT_UP_WITHIN_BYTES: u64 = 32 << 20;
/// Votes move to another zone once the same move has been due for this long, or for the voters' grace if that is shorter.
const SPREAD_AFTER: Duration = Duration::from_secs(10);
/// A node says within this time how it is, one to which a packet has to be sent again too.
pub(crate) const STATUS_WITHIN: Duration = Duration::from_secs(2);
/// A greeting is heard by then; nobody waits for its answer while others are to be greeted.
const GREET_WITHIN: Duration = Duration::from_secs(1);
/// The leader looks after its members this often.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// A leader that is to go looks for a successor so long.
const SUCCESSOR_WITHIN: Duration = Duration::from_secs(5);
/// A change of the members is asked for until this time has passed.
const CHANGE_WITHIN: Duration = Duration::from_secs(15);

/// A node of the group, as its leader sees it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Member {
    /// Its node id.
    pub id: u64,
    /// Where others reach it.
    pub address: String,
    /// Empty if it has none, or that isn't known.
    pub zone: String,
    /// It votes.
    pub is_voter: bool,
    /// It leads.
    pub is_leader: bool,
    /// It was told to finish its work.
    pub is_drained: bool,
    /// Log entries that it is known to lack.
    pub lag: u64,
    /// The last log entry that it is known to have.
    pub matched: u64,
    /// How long ago it answered; `None`: never.
    pub silent: Option<Duration>,
}

/// How a node is, in its own words.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Status {
    /// Of its program.
    pub version: String,
    /// Of its program.
    pub level: Level,
    /// The last log entry that it applied.
    pub applied: u64,
    /// The log entry whose state its requests are decided by.
    pub decided: u64,
    /// How long it has been running.
    pub up: Duration,
    /// How far its wall clock is ahead of that of the node that asked, if it tells the time.
    pub clock_offset_millis: Option<i64>,
    /// Whether its disk has no room for changes.
    pub is_disk_full: bool,
    /// See [`Replica::disk_stall`].
    pub disk_stall: Duration,
    /// See [`Replica::announce_stop`].
    pub is_stopping: bool,
    /// What [`crate::check::verdicts`] reads. Releases up to 0.6.0 don't check themselves.
    pub(crate) check: Option<wire::Check>,
}

/// Why a member's [`Status`] isn't known.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StatusError {
    /// It says that the node that asks is no member.
    #[error("{0}")]
    NotMember(String),
    /// It gave no answer that can be read.
    #[error("{0}")]
    Other(String),
}

impl From<LinkError> for StatusError {
    fn from(error: LinkError) -> Self {
        match error {
            LinkError::NotMember { reason } => Self::NotMember(reason),
            error => Self::Other(error.into_reason()),
        }
    }
}

/// The name of the key in the state that says that this node is drained.
pub fn drained_key(id: u64) -> String {
    format!("{}{id:016x}", keyspace::DRAINED)
}

/// The name of the key in the state that says that this node is about to stop, or hasn't started since. It is given
/// neither a vote nor the lead.
pub fn stopping_key(id: u64) -> String {
    format!("{}{id:016x}", keyspace::STOPPING)
}

impl Replica {
    /// The members, as the leader sees them.
    ///
    /// # Errors
    /// [`Error::NotLeader`] if there is no leader to ask.
    pub async fn members(&self) -> Result<Vec<Member>, Error> {
        let here = self.members_here();
        let told = match here.not_leader {
            false => here,
            true => {
                let deadline = Instant::now() + LIVE_WITHIN;
                match self.ask_leader(Method::Members, &wire::Change { wanted: None }, deadline).await {
                    Some(Ok(answer)) => wire::message(&answer).map_err(|reason| Error::Failed { reason })?,
                    _ => return Err(Error::NotLeader),
                }
            }
        };
        if told.not_leader {
            return Err(Error::NotLeader);
        }
        Ok(told.members.into_iter().map(member).collect())
    }

    /// The members as the leader sees them, each with what it says of itself, or why it doesn't answer at once. Without a leader nobody
    /// knows how they are, and who they are is told all the same.
    pub async fn statuses(&self) -> Vec<(Member, Result<Status, StatusError>)> {
        let members = match self.members().await {
            Ok(members) => members,
            Err(_) => {
                let mut members = self.known_members();
                members.iter_mut().for_each(|member| member.is_leader = false);
                members
            }
        };
        let asking = members.into_iter().map(async |mut member| {
            let status = self
                .status_of(&member)
                .await
                .map_err(|error| self.inner.contacts.stop_reason(member.id).map_or(error, StatusError::Other));
            if status.is_ok() || member.zone.is_empty() {
                member.zone = self.zone_of(member.id).unwrap_or(member.zone);
            }
            (member, status)
        });
        futures_util::future::join_all(asking).await
    }

    pub(crate) async fn status_of(&self, member: &Member) -> Result<Status, StatusError> {
        let before = self.inner.wall_clock.unix_millis();
        let wire::Status {
            version,
            level,
            applied,
            decided,
            up_seconds,
            unix_millis,
            is_disk_full,
            is_stopping,
            disk_stall_millis,
            check,
            ..
        } = self.ask_status(member).await?;
        // It read its clock at some moment of the call. Only a reading outside of that span proves an offset.
        let span = before.zip(self.inner.wall_clock.unix_millis());
        let clock_offset_millis =
            unix_millis.zip(span).map(|(told, (from, to))| told.saturating_sub(told.max(from).min(to)));
        let (level, up) = (Level(level), Duration::from_secs(up_seconds));
        let disk_stall = Duration::from_millis(disk_stall_millis);
        Ok(Status {
            version,
            level,
            applied,
            decided,
            up,
            clock_offset_millis,
            is_disk_full,
            disk_stall,
            is_stopping,
            check,
        })
    }

    /// Of the members that answer, the one whose log is the most up to date (Raft §5.4.1); this node among equals.
    pub async fn most_up_to_date(&self) -> u64 {
        let asking = self.known_members().into_iter().map(async |member| {
            let told = self.ask_status(&member).await.ok()?;
            Some((told.last_term, told.last_index, member.id == self.inner.node_id, member.id))
        });
        let best = futures_util::future::join_all(asking).await.into_iter().flatten().max();
        best.map_or(self.inner.node_id, |(.., id)| id)
    }

    pub(crate) async fn ask_status(&self, member: &Member) -> Result<wire::Status, StatusError> {
        Ok(match member.id == self.inner.node_id {
            true => self.status_with_check(),
            false => {
                let target = Some((member.id, BasicNode::new(&member.address)));
                let deadline = Instant::now() + STATUS_WITHIN;
                let request = wire::Greeting { wants_check: true, ..Default::default() }.encode_to_vec();
                let answer = self.send(target, Method::Status, request, deadline).await;
                let answer =
                    answer.ok_or_else(|| StatusError::Other("this node has no cluster address".to_owned()))??;
                let status: wire::Status = wire::message(&answer).map_err(StatusError::Other)?;
                self.note_zone(member.id, status.zone.as_deref());
                status
            }
        })
    }

    /// Greetings go without the check, since they are many.
    pub(crate) fn status_with_check(&self) -> wire::Status {
        wire::Status { check: Some(self.check_report()), ..self.status_here() }
    }

    pub(crate) fn status_here(&self) -> wire::Status {
        let (applied, last) = (self.state().index(), self.inner.storage.last());
        wire::Status {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            applied,
            decided: self.inner.decided.get().map_or(0, |decided| decided()),
            up_seconds: self.inner.started.elapsed().as_secs(),
            last_term: last.map_or(0, |last| last.leader_id.term),
            last_index: last.map_or(0, |last| last.index),
            unix_millis: self.inner.wall_clock.unix_millis(),
            is_disk_full: self.check_disk_space(0).is_err(),
            disk_stall_millis: u64::try_from(self.disk_stall().as_millis()).unwrap_or(u64::MAX),
            is_stopping: self.has_announced_stop(self.inner.node_id),
            level: Level::CURRENT.0,
            zone: self.zone_of(self.inner.node_id),
            address: self.own_address(),
            check: None,
        }
    }

    /// Empty without peers.
    pub(crate) fn own_address(&self) -> String {
        self.inner.peers.as_ref().map(|peers| peers.address.clone()).unwrap_or_default()
    }

    /// Tells how to learn by which log entry requests are decided.
    pub fn decides_by(&self, decided: impl Fn() -> u64 + Send + Sync + 'static) {
        self.inner.decided.set(Box::new(decided)).ok(); // once is enough
    }

    /// Lets all that vote hear this node. Returns who answered, whatever they said.
    pub async fn greet(&self) -> Vec<u64> {
        let members = self.known_members();
        self.inner.contacts.retain(&members);

        let voters = members.into_iter().filter(|member| member.is_voter && member.id != self.inner.node_id);
        let greeting = voters.map(async |member| {
            let sent = Instant::now();
            let mut failure = None;
            if !self.inner.rounds.has_just_asked(member.id) || self.has_news() {
                let target = Some((member.id, BasicNode::new(&member.address)));
                let answer = self.send(target, Method::Status, self.greeting().encode_to_vec(), sent + GREET_WITHIN);
                failure = answer.await?.err().map(LinkError::into_reason);
            }

            let has_answered = failure.is_none();
            self.inner.contacts.note_greeting(member.id, sent, failure);
            has_answered.then_some(member.id)
        });
        futures_util::future::join_all(greeting).await.into_iter().flatten().collect()
    }

    /// About what the time in the log is now, for showing it.
    pub fn about_log_time(&self) -> u64 {
        self.inner.clock.lock().about(boot_time_ns())
    }

    /// Waits until every node that the leader hears decides by the state at `index`.
    ///
    /// # Errors
    /// As those of [`Self::members`].
    pub async fn reached_everywhere(&self, index: u64) -> Result<(), Error> {
        loop {
            self.members().await?;
            let statuses = self.statuses().await;
            let is_late = |(member, status): &(Member, Result<Status, StatusError>)| match status {
                Ok(status) => status.decided < index,
                // Who can't be reached has no say; it refuses when its view has become too old.
                Err(_) => member.silent.is_some_and(|silent| silent <= LIVE_WITHIN),
            };
            if !statuses.iter().any(is_late) {
                return Ok(());
            }
            sleep(Duration::from_millis(5)).await;
        }
    }

    /// The members without asking anybody: who they are, not how.
    pub fn known_members(&self) -> Vec<Member> {
        self.members_here().members.into_iter().map(member).collect()
    }

    /// Lets a node follow the log, or changes its address. It gets a vote when it has caught up and a seat is free.
    ///
    /// # Errors
    /// [`Error::Members`] if that can't be, [`Error::NotLeader`] if there is no leader.
    pub async fn add_member(&self, id: u64, address: &str) -> Result<(), Error> {
        self.change(wire::Wanted::Add(form::Node { id, address: address.to_owned() })).await
    }

    /// Takes a node out of the group.
    ///
    /// # Errors
    /// As those of [`Self::add_member`].
    pub async fn remove_member(&self, id: u64) -> Result<(), Error> {
        self.change(wire::Wanted::Remove(id)).await
    }

    /// Names the members that will be removed. While this node leads, they lose their votes and go on following the log.
    pub fn set_leaving(&self, members: BTreeSet<u64>) {
        *self.inner.leaving.lock() = members;
    }

    fn is_leaving(&self, id: u64) -> bool {
        self.inner.leaving.lock().contains(&id)
    }

    /// Whether the state has this node's [`stopping_key`].
    pub fn is_stopping(&self, id: u64) -> bool {
        self.state().key(&stopping_key(id)).is_some()
    }

    /// Lets another node lead, if this one does.
    ///
    /// # Errors
    /// As those of [`Self::add_member`].
    pub async fn step_down(&self) -> Result<(), Error> {
        match self.is_leader() {
            true => self.change(wire::Wanted::StepDown(self.inner.node_id)).await,
            false => Ok(()),
        }
    }

    /// Whether this node believes that it leads.
    pub fn is_leader(&self) -> bool {
        self.inner.raft.metrics().borrow_watched().state == ServerState::Leader
    }

    /// Waits until [`Self::is_leader`] has this value, or the replica has stopped.
    pub async fn wait_for_leadership(&self, is_leader: bool) {
        let mut server = self.inner.raft.server_metrics();
        while (server.borrow_watched().state == ServerState::Leader) != is_leader {
            if server.changed().await.is_err() {
                return;
            }
        }
    }

    /// A leader without anybody else sends no heartbeats, so its timer needn't wake it.
    pub(crate) fn set_ticks(&self) {
        let is_sole = {
            let metrics = self.inner.raft.metrics();
            let metrics = metrics.borrow_watched();
            metrics.state == ServerState::Leader && metrics.membership_config.nodes().count() == 1
        };
        // Setting it wakes Raft, even if nothing changes.
        let config = self.inner.raft.runtime_config();
        if config.is_tick_enabled() == is_sole {
            config.tick(!is_sole);
        }
    }

    /// The node that leads, as far as this one knows.
    pub fn leader(&self) -> Option<u64> {
        self.inner.raft.metrics().borrow_watched().current_leader
    }

    pub(crate) fn node(&self, id: u64) -> Option<BasicNode> {
        let metrics = self.inner.raft.metrics();
        let metrics = metrics.borrow_watched();
        metrics.membership_config.nodes().find(|(node, _)| **node == id).map(|(_, node)| node.clone())
    }

    /// Tells the members where this node is now, if they know another address. Until then the leader can't reach it, and it
    /// doesn't learn who leads.
    pub(crate) async fn announce_address(&self) {
        let (Some(peers), members) = (&self.inner.peers, self.known_members()) else { return };
        let Some(own) = members.iter().find(|member| member.id == self.inner.node_id) else { return };
        if own.address == peers.address {
            return;
        }
        let node = form::Node { id: own.id, address: peers.address.clone() };
        let request = wire::Change { wanted: Some(wire::Wanted::Add(node)) }.encode_to_vec();
        let telling = members.iter().filter(|member| member.id != own.id).map(async |member| {
            let target = Some((member.id, BasicNode::new(&member.address)));
            // Whoever leads obeys; the others answer that they don't.
            self.send(target, Method::Change, request.clone(), Instant::now() + STATUS_WITHIN).await
        });
        futures_util::future::join_all(telling).await;
    }

    pub(crate) async fn change(&self, wanted: wire::Wanted) -> Result<(), Error> {
        let deadline = Instant::now() + CHANGE_WITHIN;
        let request = wire::Change { wanted: Some(wanted.clone()) };
        loop {
            let changed = match self.is_leader() {
                true => self.change_here(wanted.clone()).await?,
                false => match self.ask_leader(Method::Change, &request, deadline).await {
                    Some(Ok(answer)) => wire::message(&answer).map_err(|reason| Error::Failed { reason })?,
                    // All of these changes can be made twice.
                    _ => wire::Changed { not_leader: true, refused: None },
                },
            };
            match changed {
                wire::Changed { refused: Some(reason), .. } => return Err(Error::Members { reason }),
                wire::Changed { not_leader: false, .. } => {
                    // Whoever asked sees it here; if not in time, it is done all the same.
                    self.confirm_now().await.ok();
                    return Ok(());
                }
                _ if Instant::now() >= deadline => return Err(Error::NotLeader),
                _ => sleep(Duration::from_millis(100)).await,
            }
        }
    }

    pub(crate) fn members_here(&self) -> wire::Members {
        let metrics = self.inner.raft.metrics();
        let metrics = metrics.borrow_watched();
        let last = metrics.last_log_index.unwrap_or_default();
        let voters: BTreeSet<u64> = metrics.membership_config.voter_ids().collect();
        let state = self.state();
        let members = metrics.membership_config.nodes().map(|(id, node)| {
            let is_self = *id == self.inner.node_id;
            let of_id = |ids: &BTreeMap<u64, Option<crate::raft::LogId>>| ids.get(id).copied().flatten();
            let matched = match is_self {
                true => Some(last),
                false => metrics.replication.as_ref().and_then(of_id).map(|log_id| log_id.index),
            };
            let answered = metrics.heartbeat.as_ref().and_then(|ids| ids.get(id).copied().flatten());
            let silent = if is_self { Some(Duration::ZERO) } else { answered.map(|answered| answered.elapsed()) };
            wire::Member {
                id: *id,
                address: self.inner.contacts.address(*id, &node.addr),
                zone: self.zone_of(*id).unwrap_or_default(),
                is_voter: voters.contains(id),
                is_leader: metrics.current_leader == Some(*id),
                matched: matched.unwrap_or_default(),
                silent_millis: silent.map(|silent| u64::try_from(silent.as_millis()).unwrap_or(u64::MAX)),
                leader_last: last,
                is_drained: state.key(&drained_key(*id)).is_some(),
            }
        });
        wire::Members { members: members.collect(), not_leader: metrics.state != ServerState::Leader }
    }

    /// Only if this node leads.
    pub(crate) async fn change_here(&self, wanted: wire::Wanted) -> Result<wire::Changed, Error> {
        if !self.is_leader() {
            return Ok(wire::Changed { not_leader: true, refused: None });
        }
        let alone = self.inner.changing.lock().await;
        let result = match wanted {
            wire::Wanted::Add(node) => self.add_here(node).await,
            wire::Wanted::Remove(id) => self.remove_here(id).await,
            wire::Wanted::StepDown(id) if id == self.inner.node_id => self.step_down_here().await,
            wire::Wanted::StepDown(_) => Ok(()),
            wire::Wanted::Level(level) => Box::pin(self.raise_level_here(Level(level))).await,
        };
        drop(alone);
        match result {
            Ok(()) => Ok(wire::Changed { not_leader: false, refused: None }),
            Err(Error::NotLeader) => Ok(wire::Changed { not_leader: true, refused: None }),
            Err(Error::Members { reason }) => Ok(wire::Changed { not_leader: false, refused: Some(reason) }),
            Err(error) => Err(error),
        }
    }

    async fn add_here(&self, node: form::Node) -> Result<(), Error> {
        let form::Node { id, address } = node;
        let members = self.known_members();
        if address.is_empty() || address.len() > ADDRESS_BYTES_MAX {
            return refuse(format!("an address has 1 to {ADDRESS_BYTES_MAX} bytes, this one has {}", address.len()));
        }
        if let Some(other) = members.iter().find(|member| member.address == address && member.id != id) {
            return refuse(format!(
                "the address `{address}` is that of node {:016x}: give this node another one, or remove that one first",
                other.id
            ));
        }
        let nodes = BTreeMap::from([(id, BasicNode::new(&address))]);
        match self.node(id) {
            Some(in_log) if in_log.addr == address => Ok(()),
            Some(_) => self.change_members(ChangeMembers::SetNodes(nodes)).await,
            None if members.len() >= MEMBERS_MAX => refuse(format!("a cluster has at most {MEMBERS_MAX} nodes")),
            None => self.change_members(ChangeMembers::AddNodes(nodes)).await,
        }
    }

    async fn remove_here(&self, id: u64) -> Result<(), Error> {
        let members = self.members_here().members;
        let Some(member) = members.iter().find(|member| member.id == id) else { return Ok(()) };
        if members.len() == 1 {
            return refuse(format!("node {id:016x} is the last one: stop it instead"));
        }
        if member.is_voter {
            let mut voters = self.voters_without(id).await?;
            if id == self.inner.node_id {
                // Who comes after removes it, and has to be a voter for that; the caller asks again.
                voters.insert(id);
                self.change_members(ChangeMembers::ReplaceAllVoters(voters)).await?;
                self.step_down_here().await?;
                return Err(Error::NotLeader);
            }
            self.change_members(ChangeMembers::ReplaceAllVoters(voters)).await?;
        }
        self.change_members(ChangeMembers::RemoveNodes(BTreeSet::from([id]))).await
    }

    /// Those who vote once this one doesn't. Who has just begun to lead has to hear from the others first.
    async fn voters_without(&self, id: u64) -> Result<BTreeSet<u64>, Error> {
        let until = Instant::now() + LIVE_WITHIN;
        loop {
            match voters::next(&self.seen(Some(id)), self.inner.node_id, self.seats()) {
                Some(voters) if !voters.contains(&id) => return Ok(voters),
                _ if Instant::now() < until => sleep(Duration::from_millis(100)).await,
                _ => {
                    return refuse(format!(
                        "node {id:016x} can't be removed now: too few of the other voters answer to decide it"
                    ));
                }
            }
        }
    }

    /// Asks the voter that is nearest to take over, and waits until this node doesn't lead any more.
    async fn step_down_here(&self) -> Result<(), Error> {
        let until = Instant::now() + SUCCESSOR_WITHIN;
        let successor = loop {
            match self.successor() {
                Some(successor) => break successor,
                None if Instant::now() < until => sleep(Duration::from_millis(100)).await,
                None => return refuse("no other voter could lead: wait until one has caught up".to_owned()),
            }
        };
        self.inner.raft.trigger().transfer_leader(successor).await.map_err(|error| self.stopped(error.to_string()))?;
        let id = self.inner.node_id;
        let gone = self
            .inner
            .raft
            .wait(Some(LIVE_WITHIN))
            .metrics(|metrics| metrics.current_leader.is_some_and(|leader| leader != id), "another node leads")
            .await;
        gone.map(drop).map_err(|_| Error::NotLeader)
    }

    /// Lets another node lead, since this one has no room for changes. `false`: nobody could, or this node did so a moment ago.
    pub(crate) async fn hand_over(&self) -> bool {
        let _alone = self.inner.changing.lock().await;
        if !self.is_leader() {
            return true;
        }
        if self.successor().is_none() || !self.inner.disk.space.may_hand_over() {
            return false;
        }
        if let Err(error) = self.step_down_here().await {
            tracing::warn!(%error, "this node has no room for changes, and no other one has taken over yet");
        }
        true
    }

    /// Whether this leader's disk is nearly full, and that of its successor isn't.
    async fn has_successor_with_more_room(&self) -> bool {
        let Some(successor) = self.check_disk_space(0).err().and_then(|_| self.successor()) else { return false };
        let Some(member) = self.known_members().into_iter().find(|member| member.id == successor) else { return false };
        self.ask_status(&member).await.is_ok_and(|status| !status.is_disk_full)
    }

    /// The voters that could lead at once.
    fn successors(&self) -> Vec<wire::Member> {
        let mut members = self.members_here().members;
        members.retain(|member| {
            let may_lead = member.id != self.inner.node_id && member.is_voter && !member.is_drained;
            may_lead && is_live(member) && is_caught_up(member) && !self.is_stopping(member.id)
        });
        members
    }

    /// The best of them.
    fn successor(&self) -> Option<u64> {
        let successors = self.successors().into_iter();
        successors.max_by_key(|member| (!self.is_leaving(member.id), member.matched)).map(|member| member.id)
    }

    /// Lets one of `voters` lead, which then takes this node's vote away. If none of them could, they get their votes first.
    async fn give_way_to(&self, mut voters: BTreeSet<u64>) -> Result<(), Error> {
        if self.successor().is_none_or(|successor| self.is_leaving(successor)) {
            voters.insert(self.inner.node_id);
            self.change_members(ChangeMembers::ReplaceAllVoters(voters)).await?;
        }
        self.step_down_here().await
    }

    /// Whether a change of the voters is half done, so that decisions need a majority of both the old and the new ones.
    fn is_joint(&self) -> bool {
        self.inner.raft.metrics().borrow_watched().membership_config.membership().get_joint_config().len() > 1
    }

    async fn change_members(&self, change: ChangeMembers<u64, BasicNode>) -> Result<(), Error> {
        tracing::info!(change = described(&change), "changing the cluster's members");
        match self.inner.raft.change_membership(change, true).await {
            Ok(_) => Ok(()),
            Err(RaftError::APIError(error)) => match error {
                ClientWriteError::ForwardToLeader(_) | ClientWriteError::LogEntryDiscarded(_) => Err(Error::NotLeader),
                ClientWriteError::ChangeMembershipError(
                    ChangeMembershipError::InProgress(_) | ChangeMembershipError::UncommittedLeaderLog(_),
                ) => Err(Error::NotLeader),
                other => refuse(other.to_string()),
            },
            Err(error) => Err(self.stopped(error.to_string())),
        }
    }

    fn seats(&self) -> usize {
        self.inner.peers.as_ref().map_or(1, |peers| peers.seats)
    }

    /// The members as `voters.rs` wants to know them.
    fn seen(&self, leaving: Option<u64>) -> Vec<voters::Member> {
        let grace = self.inner.peers.as_ref().map_or(Duration::MAX, |peers| peers.voter_grace);
        let members = self.members_here().members;
        let seen = members.iter().map(|member| voters::Member {
            id: member.id,
            zone: members.iter().position(|other| !other.zone.is_empty() && other.zone == member.zone),
            is_voter: member.is_voter,
            is_live: is_live(member),
            // Who never answered this leader may have just begun to be asked; `keep` waits for that.
            is_lost: member.silent_millis.is_none_or(|silent| Duration::from_millis(silent) > grace),
            is_caught_up: is_caught_up(member)
                && self.inner.storage.bytes_after(member.matched) <= CAUGHT_UP_WITHIN_BYTES,
            is_drained: member.is_drained,
            is_leaving: leaving == Some(member.id) || self.is_leaving(member.id),
            is_stopping: self.is_stopping(member.id),
        });
        seen.collect()
    }
}

/// As long as the replica lives: gives votes to those who can use them while this node leads.
pub async fn keep(inner: Weak<Erased<Inner>>) {
    let mut leads_since: Option<Instant> = None;
    let mut spread = None;
    let mut spread_since = Instant::now();
    let mut was_replicated = None;
    loop {
        sleep(LOOK_EVERY).await;
        let Some(inner) = inner.upgrade() else { return };
        let replica = Replica { inner };
        replica.set_ticks();
        let is_replicated = replica.can_be_outvoted();
        if was_replicated != Some(is_replicated) && replica.store_replicated(is_replicated).await {
            was_replicated = Some(is_replicated);
        }
        if !replica.is_leader() {
            leads_since = None;
            spread = None;
            continue;
        }
        // Reports of budgets and limits would otherwise go on until its log blocks, and with it those of all nodes.
        if replica.has_successor_with_more_room().await && replica.hand_over().await {
            continue;
        }
        let since = *leads_since.get_or_insert_with(Instant::now);
        let grace = replica.inner.peers.as_ref().map_or(Duration::MAX, |peers| peers.voter_grace);
        let mut seen = replica.seen(None);
        if since.elapsed() <= grace {
            seen.iter_mut().for_each(|member| member.is_lost = false);
        }
        let own = replica.inner.node_id;

        // A zone that comes and goes gets no votes.
        if std::mem::replace(&mut spread, voters::spread(&seen, own)) != spread {
            spread_since = Instant::now();
        }

        let Ok(alone) = replica.inner.changing.try_lock() else { continue };
        let result = match voters::next(&seen, own, replica.seats()) {
            Some(voters) if voters.contains(&own) => {
                replica.change_members(ChangeMembers::ReplaceAllVoters(voters)).await
            }
            Some(voters) => replica.give_way_to(voters).await,
            None if seen.iter().any(|member| member.id == own && member.is_drained) && seen.len() > 1 => {
                replica.step_down_here().await
            }
            // A leader was lost between the two steps of a change.
            None if replica.is_joint() && seen.iter().all(|member| member.is_live || !member.is_voter) => {
                let voters = seen.iter().filter(|member| member.is_voter).map(|member| member.id);
                replica.change_members(ChangeMembers::ReplaceAllVoters(voters.collect())).await
            }
            None => match spread.take_if(|_| spread_since.elapsed() >= grace.min(SPREAD_AFTER)) {
                Some(voters) => replica.change_members(ChangeMembers::ReplaceAllVoters(voters)).await,
                None => Ok(()),
            },
        };
        drop(alone);
        if let Err(error) = result {
            tracing::debug!(%error, "the cluster's members can't be changed now");
        }
    }
}

/// With ids as they are written everywhere else.
fn described(change: &ChangeMembers<u64, BasicNode>) -> String {
    let ids = |ids: &mut dyn Iterator<Item = &u64>| ids.map(|id| format!("{id:016x}")).collect::<Vec<_>>().join(", ");
    match change {
        ChangeMembers::ReplaceAllVoters(voters) => format!("voters are {}", ids(&mut voters.iter())),
        ChangeMembers::AddNodes(nodes) => format!("{} follows", ids(&mut nodes.keys())),
        ChangeMembers::SetNodes(nodes) => format!("{} has moved", ids(&mut nodes.keys())),
        ChangeMembers::RemoveNodes(nodes) => format!("{} is removed", ids(&mut nodes.iter())),
        other => other.to_string(),
    }
}

fn is_live(member: &wire::Member) -> bool {
    member.silent_millis.is_some_and(|silent| Duration::from_millis(silent) <= LIVE_WITHIN)
}

fn is_caught_up(member: &wire::Member) -> bool {
    member.matched + CAUGHT_UP_WITHIN >= member.leader_last
}

fn member(told: wire::Member) -> Member {
    Member {
        lag: told.leader_last.saturating_sub(told.matched),
        silent: told.silent_millis.map(Duration::from_millis),
        id: told.id,
        address: told.address,
        zone: told.zone,
        is_voter: told.is_voter,
        is_leader: told.is_leader,
        is_drained: told.is_drained,
        matched: told.matched,
    }
}

fn refuse<T>(reason: String) -> Result<T, Error> {
    Err(Error::Members { reason })
}

#[cfg(test)]
mod tests;
