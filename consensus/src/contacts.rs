//! What this node has seen of each other one: whether requests pass in each direction, and where it is now.
//!
//! The log has every member's address, but changing one there needs a quorum. So a node that has moved says where it is in each
//! greeting, and the others use that until the log agrees.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures_util::future::join_all;
use openraft::BasicNode;
use parking_lot::Mutex;
use prost::Message;
use tokio::time::{Instant, sleep};

use crate::{
    group::{ADDRESS_BYTES_MAX, Member, STATUS_WITHIN},
    replica::Replica,
    transport::{Method, wire},
};

/// A voter counts as unreached once its greetings have failed for so long.
const UNREACHED_AFTER: Duration = Duration::from_secs(2);
/// A little longer than a link tries to connect, so that it tells why it couldn't.
const DIAL_WITHIN: Duration = Duration::from_secs(6);
/// A node that is heard later than this after its stop has been started again.
const STOPS_WITHIN: Duration = Duration::from_secs(30);
const SEARCH_EVERY: Duration = Duration::from_secs(3);

#[derive(Default)]
pub(crate) struct Contacts(Mutex<BTreeMap<u64, Contact>>);

#[derive(Default)]
struct Contact {
    /// When its last request arrived.
    heard: Option<Instant>,
    failure: Option<Unreached>,
    moved: Option<Move>,
    /// When and why it has stopped for good.
    stop: Option<(Instant, &'static str)>,
}

/// A voter that doesn't answer this node's greetings.
#[derive(Clone)]
pub(crate) struct Unreached {
    pub node: u64,
    pub since: Instant,
    pub reason: String,
}

struct Move {
    /// The address in the log. Once that changes, the log knows better.
    from: String,
    to: String,
}

impl Contacts {
    pub fn note_request(&self, node: u64) {
        let mut contacts = self.0.lock();
        let contact = contacts.entry(node).or_default();
        contact.heard = Some(Instant::now());
        contact.stop.take_if(|(at, _)| at.elapsed() > STOPS_WITHIN);
    }

    pub fn has_heard(&self, node: u64, within: Duration) -> bool {
        self.0.lock().get(&node).and_then(|contact| contact.heard).is_some_and(|heard| heard.elapsed() < within)
    }

    /// Notes how a greeting that was sent at `sent` has ended.
    pub fn note_greeting(&self, node: u64, sent: Instant, failure: Option<String>) {
        let mut contacts = self.0.lock();
        let contact = contacts.entry(node).or_default();
        let since = contact.failure.as_ref().map_or(sent, |earlier| earlier.since);
        contact.failure = failure.map(|reason| Unreached { node, since, reason });
    }

    pub fn unreached(&self) -> Vec<Unreached> {
        let contacts = self.0.lock();
        let failures = contacts.values().filter_map(|contact| contact.failure.as_ref());
        failures.filter(|failure| failure.since.elapsed() >= UNREACHED_AFTER).cloned().collect()
    }

    /// Where a node is for which the log has this address.
    pub fn address(&self, node: u64, in_log: &str) -> String {
        let contacts = self.0.lock();
        let moved = contacts.get(&node).and_then(|contact| contact.moved.as_ref());
        moved.filter(|moved| moved.from == in_log).map_or(in_log, |moved| &moved.to).to_owned()
    }

    pub fn note_stop(&self, node: u64, reason: &'static str) {
        self.0.lock().entry(node).or_default().stop = Some((Instant::now(), reason));
    }

    pub fn stop_reason(&self, node: u64) -> Option<String> {
        self.0.lock().get(&node)?.stop.map(|(_, reason)| reason.to_owned())
    }

    /// Forgets those that have left, and the greetings of those that aren't greeted any more.
    pub fn retain(&self, members: &[Member]) {
        self.0.lock().retain(|id, contact| {
            let member = members.iter().find(|member| member.id == *id);
            contact.failure.take_if(|_| member.is_none_or(|member| !member.is_voter));
            member.is_some()
        });
    }
}

impl Replica {
    /// Notes where a member says that it is. Releases up to 0.6.0 say nothing.
    pub(crate) fn note_address(&self, node: u64, address: &str) {
        if address.is_empty() || address.len() > ADDRESS_BYTES_MAX || node == self.inner.node_id {
            return;
        }
        let Some(in_log) = self.node(node) else { return };

        let moved = (in_log.addr != address).then(|| Move { from: in_log.addr, to: address.to_owned() });
        self.inner.contacts.0.lock().entry(node).or_default().moved = moved;
    }

    /// Looks for the voters at other addresses while this node reaches no leader. Runs until it is dropped.
    pub async fn search_voters(self) {
        loop {
            sleep(SEARCH_EVERY).await;
            let lost: Vec<u64> = self.inner.contacts.unreached().into_iter().map(|unreached| unreached.node).collect();
            if lost.is_empty() || self.leader().is_some_and(|leader| !lost.contains(&leader)) {
                continue;
            }

            let addresses = self.unexplained_addresses(&lost).await;
            let attempts = lost.iter().flat_map(|node| addresses.iter().map(move |address| (*node, address)));
            join_all(attempts.map(|(node, address)| self.dial(node, address))).await;
        }
    }

    /// The seeds, and what the members that answer know of the lost ones.
    async fn unexplained_addresses(&self, lost: &[u64]) -> BTreeSet<String> {
        let Some(peers) = &self.inner.peers else { return BTreeSet::new() };
        let mut others = self.known_members();
        others.retain(|member| member.is_voter && member.id != self.inner.node_id && !lost.contains(&member.id));

        let asking = others.iter().map(async |member| {
            let target = Some((member.id, BasicNode::new(&member.address)));
            let answer = self.send(target, Method::Members, Vec::new(), Instant::now() + STATUS_WITHIN).await?;
            Some(wire::message::<wire::Members>(&answer.ok()?).ok()?.members)
        });
        let told = join_all(asking).await.into_iter().flatten().flatten().filter(|member| lost.contains(&member.id));

        let mut addresses: BTreeSet<_> = told.map(|member| member.address).chain(peers.seeds.iter().cloned()).collect();
        addresses.retain(|address| *address != peers.address && others.iter().all(|member| member.address != *address));
        addresses
    }

    /// Greets a node on a connection of its own, which only that node's certificate can accept.
    pub(crate) async fn dial(&self, node: u64, address: &str) -> Result<(), String> {
        let target = Some((node, BasicNode::new(address)));
        let answer =
            self.send(target, Method::Dial, self.greeting().encode_to_vec(), Instant::now() + DIAL_WITHIN).await;
        let answer = answer.ok_or("this node has no cluster address")?.map_err(|error| error.into_reason())?;
        self.note_address(node, &wire::message::<wire::Status>(&answer)?.address);
        Ok(())
    }
}
