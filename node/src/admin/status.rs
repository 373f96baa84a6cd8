//! The status of this node and its cluster. It can be read from the first moment of the start, with a majority or
//! without.

use std::{
    collections::BTreeMap,
    fmt::{self, Display, Write},
    time::Duration,
};

use octelium_api::control::{Cluster, node::Role};
use octelium_consensus::Replica;
use octelium_control::nodes;
use serde::{Deserialize, Serialize};

use crate::{served::Served, telemetry::metrics::readiness::Majority};

/// The status of a node. Its fields are those of the JSON form.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Status {
    /// The version of the program.
    pub version: String,
    /// The cluster's domain.
    pub domain: String,
    /// Whether callers may be sent here.
    pub is_ready: bool,
    /// What it waits for, or why callers should go elsewhere; empty if it is ready.
    pub waits_for: String,
    /// What keeps the cluster from deciding anything, and what helps; empty: nothing.
    pub warning: String,
    /// Why its next start may not get the sealing key, and what helps; empty: it would.
    #[serde(default)]
    pub key_warning: String,
    /// Its id; empty until its log is open.
    pub id: String,
    /// Where other nodes reach it; empty if it is alone.
    pub address: String,
    /// `LEADER`, `VOTER`, `LEARNER`, or `NONE` as long as it belongs to no cluster.
    pub role: String,
    /// Raft's term.
    pub term: u64,
    /// The node that leads; empty if this one knows none.
    pub leader: String,
    /// Whether most of the nodes that vote answer this one.
    pub has_majority: bool,
    /// The last entry of its log.
    pub log_index: u64,
    /// The last one that it applied.
    pub applied_index: u64,
    /// How long ago a leader with a majority confirmed what this node goes by; absent if that is unknown.
    pub view_age_milliseconds: Option<u64>,
    /// All nodes of the cluster, this one included.
    pub members: Vec<Member>,
}

/// A node of the cluster, as this one sees it.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Member {
    pub id: String,
    /// Where it is reached.
    pub address: String,
    /// As [`Status::role`].
    pub role: String,
    /// Whether it answers now.
    pub is_reachable: bool,
    /// How long ago it last answered; absent: not since this node's start.
    pub silent_milliseconds: Option<u64>,
}

impl Served {
    async fn cluster(&self, replica: &Replica) -> Cluster {
        let peers = self.sources.get().map(|sources| sources.views.peers.all()).unwrap_or_default();
        let peers: &BTreeMap<_, _> = &peers;
        let mut cluster = nodes::look(replica, peers).await;
        if let Some(sources) = self.sources.get().filter(|_| !cluster.warning.is_empty())
            && let Majority::Lost { advice: Some(advice) } = &*sources.majority.lock()
        {
            cluster.warning = format!("no majority: {advice}");
        }
        cluster
    }

    /// What keeps the cluster from deciding anything, and what helps; empty: nothing.
    pub async fn warning(&self) -> String {
        match self.replica.get() {
            Some(replica) => self.cluster(replica).await.warning,
            None => String::new(),
        }
    }

    /// The same as [`Self::status`], with a probe of the sealing key.
    pub(super) async fn probed_status(&self) -> Status {
        let probing = async { Box::pin(self.control.get()?.sealing_key_fault()).await };
        let (status, fault) = tokio::join!(self.status(), probing);
        let key_warning = fault.map(|fault| {
            let verb = if fault.is_warning { "may not" } else { "wouldn't" };
            format!("this node {verb} start again: {}. {}", fault.problem, fault.remedy)
        });
        Status { key_warning: key_warning.unwrap_or_default(), ..status }
    }

    /// All of it but `key_warning`, now.
    pub async fn status(&self) -> Status {
        let waits_for = match self.sources.get() {
            // A single node passes `/readyz` even then.
            Some(sources) if sources.is_leaving() => "stopping".to_owned(),
            Some(sources) => sources.unready().unwrap_or_default().to_owned(),
            None => self.startup.text(),
        };
        let status = Status {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            domain: self.domain.clone(),
            is_ready: waits_for.is_empty(),
            waits_for,
            role: role(Role::Unset),
            ..Status::default()
        };
        let Some(replica) = self.replica.get() else { return status };
        let cluster = self.cluster(replica).await;
        let group = replica.group_status();
        let id = hex(replica.node_id());
        let own = cluster.nodes.iter().find(|node| node.id == id);
        let (answering, all) = nodes::voters(&cluster.nodes);
        let age = self.sources.get().map(|sources| sources.view_age.freshness.age());
        Status {
            role: role(own.map_or(Role::Unset, |own| own.role())),
            address: own.map(|own| own.address.clone()).unwrap_or_default(),
            id,
            term: group.term,
            leader: cluster
                .nodes
                .iter()
                .find(|node| node.role() == Role::Leader)
                .map(|leader| leader.id.clone())
                .unwrap_or_default(),
            has_majority: answering > all / 2,
            log_index: group.last_log,
            applied_index: group.applied,
            view_age_milliseconds: age.filter(|age| *age != Duration::MAX).map(milliseconds),
            members: cluster.nodes.iter().map(|node| self.member(node)).collect(),
            warning: match replica.check_disk_space(0) {
                Err(full) if cluster.warning.is_empty() => full.to_string(),
                _ => cluster.warning,
            },
            ..status
        }
    }

    fn member(&self, node: &octelium_api::control::Node) -> Member {
        let id = u64::from_str_radix(&node.id, 16).ok();
        if node.is_reachable {
            self.contacts.note(id.as_slice());
        }
        let heard = id.and_then(|id| self.contacts.silent(id)).map(milliseconds);
        Member {
            id: node.id.clone(),
            address: node.address.clone(),
            role: role(node.role()),
            is_reachable: node.is_reachable,
            silent_milliseconds: match node.is_reachable {
                true => Some(0),
                // What the leader knows may be newer than what this node does.
                false => heard.into_iter().chain(node.silent_milliseconds).min(),
            },
        }
    }
}

fn hex(node: u64) -> String {
    format!("{node:016x}")
}

fn milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

fn role(role: Role) -> String {
    let name = match role {
        Role::Leader => "LEADER",
        Role::Voter => "VOTER",
        Role::Learner => "LEARNER",
        Role::Unset => "NONE",
    };
    name.to_owned()
}

/// A span for people: `0.4s`, `12s`, `3m 4s`, `2h 5m`.
struct Span(u64);

impl Display for Span {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = self.0 / 1_000;
        match seconds {
            0..10 => write!(f, "{seconds}.{}s", self.0 % 1_000 / 100),
            10..60 => write!(f, "{seconds}s"),
            60..3_600 => write!(f, "{}m {}s", seconds / 60, seconds % 60),
            _ => write!(f, "{}h {}m", seconds / 3_600, seconds / 60 % 60),
        }
    }
}

/// For people.
impl Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut line = |name: &str, value: &dyn Display| writeln!(f, "{name:<9} {value}");
        for warning in [&self.warning, &self.key_warning].into_iter().filter(|warning| !warning.is_empty()) {
            line("WARNING", warning)?;
        }
        line("ready", &if self.is_ready { "yes".to_owned() } else { format!("no: {}", self.waits_for) })?;
        line("domain", &self.domain)?;
        line("version", &self.version)?;
        if self.id.is_empty() {
            return Ok(());
        }
        line("node", &self.id)?;
        if !self.address.is_empty() {
            line("address", &self.address)?;
        }
        line("role", &format_args!("{}, term {}", self.role.to_ascii_lowercase(), self.term))?;
        line("leader", &if self.leader.is_empty() { "none" } else { &self.leader })?;
        line("majority", &if self.has_majority { "yes" } else { "no" })?;
        line("log", &format_args!("{}, applied {}", self.log_index, self.applied_index))?;
        match self.view_age_milliseconds {
            Some(age) => line("view", &format_args!("confirmed {} ago", Span(age)))?,
            None => line("view", &"not confirmed since the start")?,
        }
        if self.members.len() < 2 {
            return Ok(());
        }
        let width = self.members.iter().map(|member| member.address.len()).max().unwrap_or_default().max(7);
        writeln!(f, "\n{:<16}  {:<width$}  {:<7}  ANSWERS", "NODE", "ADDRESS", "ROLE")?;
        for Member { id, address, role, is_reachable, silent_milliseconds } in &self.members {
            let mut answers = String::new();
            match (*id == self.id, is_reachable, silent_milliseconds) {
                (true, ..) => answers.push_str("this node"),
                (_, true, _) => answers.push_str("yes"),
                (_, false, Some(silent)) => write!(answers, "silent for {}", Span(*silent))?,
                (_, false, None) => answers.push_str("not since this node's start"),
            }
            writeln!(f, "{id:<16}  {address:<width$}  {:<7}  {answers}", role.to_ascii_lowercase())?;
        }
        Ok(())
    }
}
