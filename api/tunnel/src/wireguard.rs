//! The WireGuard side of one tunnel: its sessions, and where the other side is.

use std::{
    collections::VecDeque,
    sync::{Arc, Weak},
    time::Duration,
};

use gotatun::{
    noise::{Tunn, TunnResult, errors::WireGuardError},
    packet::{Packet, WgKind},
};
use tokio::time::Instant;

use crate::{
    Endpoint, PublicKey, WireGuard,
    endpoint::Remote,
    packet::{self, MTU},
    tunnel::Shared,
};

/// `gotatun` keeps eight sessions and two handshakes.
const INDICES_MAX: usize = 10;
/// What WireGuard adds to a packet.
const OVERHEAD_BYTES: usize = 32;
/// The datagrams of one system call. Together they must be smaller than 64 KiB.
const BATCH_DATAGRAMS_MAX: usize = 48;
/// The official client in user space sets its peers twice when it starts. It forgets its first session, and its second
/// handshake may carry the same timestamp, which must be refused as a replay. It would try again after 5 s. So if a
/// session isn't confirmed within this time, or a handshake is repeated, this side begins one.
const CONFIRMATION_WITHIN: Duration = Duration::from_millis(60);
/// How often that is done for one tunnel: anybody can repeat a handshake that they have seen.
const OWN_HANDSHAKES_MAX: u8 = 3;

pub(crate) struct Peer {
    tunn: Tunn,
    endpoint: Arc<Endpoint>,
    key: PublicKey,
    tunnel: Weak<Shared>,
    remote: Option<Remote>,
    /// Whether this side knew where the other one is, and so begins handshakes by itself.
    is_client: bool,
    /// The indices under which the endpoint finds this tunnel, the oldest first.
    indices: VecDeque<u32>,
    /// When this side begins a handshake; see [`CONFIRMATION_WITHIN`].
    handshake_at: Option<Instant>,
    own_handshakes: u8,
}

/// What a message turned out to be.
pub(crate) enum Received {
    /// Proof that datagrams pass, with an IP packet or with none.
    Authentic(Option<Packet>),
    /// A step of a handshake, or nothing valid.
    Nothing,
}

impl Peer {
    pub(crate) fn new(WireGuard { endpoint, peer_key, peer_address }: WireGuard, tunnel: Weak<Shared>) -> Self {
        let (indices, limiter) = (endpoint.index_table.clone(), endpoint.limiter.clone());
        endpoint.peers.write().by_key.insert(peer_key, tunnel.clone());
        Self {
            tunn: Tunn::new(endpoint.key.0.clone(), peer_key.into(), None, None, indices, limiter),
            endpoint,
            key: peer_key,
            tunnel,
            remote: peer_address.map(|address| Remote { address, local: None }),
            is_client: peer_address.is_some(),
            indices: VecDeque::new(),
            handshake_at: None,
            own_handshakes: 0,
        }
    }

    pub(crate) fn receive(&mut self, message: WgKind, from: Remote, now: Instant) -> Received {
        let is_initiation = matches!(message, WgKind::HandshakeInit(_));
        // A client keeps sending to the address that it was told, from whichever address it has now.
        let remote = if self.is_client { self.remote } else { Some(from) };
        match self.tunn.handle_incoming_packet(message) {
            TunnResult::WriteToTunnel(packet) => {
                // Packets of the forgotten session may follow a repeated handshake, so only this is taken back.
                if self.own_handshakes == 0 {
                    self.handshake_at = None;
                }
                self.remote = remote;
                Received::Authentic(Some(packet).filter(|packet| !packet.is_empty()))
            }
            TunnResult::WriteToNetwork(answer) => {
                self.remote = remote;
                self.send_message(answer);
                if !is_initiation {
                    return Received::Authentic(None);
                }
                if self.indices.len() == 1 {
                    self.handshake_at = Some(now + CONFIRMATION_WITHIN);
                }
                Received::Nothing
            }
            TunnResult::Err(WireGuardError::WrongTai64nTimestamp) if self.own_handshakes < OWN_HANDSHAKES_MAX => {
                self.own_handshakes += 1;
                self.handshake_at = Some(now);
                Received::Nothing
            }
            TunnResult::Err(_) | TunnResult::Done => Received::Nothing,
        }
    }

    /// Sends IP packets. Datagrams of one size that follow each other leave with one system call.
    pub(crate) fn send(&mut self, packets: &[u8]) {
        let Some(remote) = self.remote else { return };
        let count_max = self.endpoint.segments_max().min(BATCH_DATAGRAMS_MAX);
        let mut batch = Vec::with_capacity(packets.len().min(count_max * MTU) + count_max * OVERHEAD_BYTES);
        let mut size = 0;
        for packet in packet::split(packets) {
            let Ok(datagram) = self.tunn.encapsulate_with_session(Packet::copy_from(packet)) else {
                // The session has expired. TCP repeats what is lost until there is a new one.
                return self.begin_handshake(false);
            };
            let datagram = datagram.into_bytes();
            // Only the last datagram of a batch may be shorter than the first.
            if !batch.is_empty()
                && (datagram.len() > size || batch.len() % size != 0 || batch.len() == count_max * size)
            {
                self.endpoint.send(&batch, Some(size), remote);
                batch.clear();
            }
            if batch.is_empty() {
                size = datagram.len();
            }
            batch.extend_from_slice(&datagram);
        }
        self.endpoint.send(&batch, Some(size), remote);
    }

    /// Runs WireGuard's timers; true if it needs to run again soon. `is_used`: whether packets take this path.
    pub(crate) fn tick(&mut self, now: Instant, is_used: bool) -> bool {
        match self.tunn.update_timers() {
            // A keepalive would make the other side choose this path.
            Ok(Some(WgKind::Data(_))) if !is_used => {}
            Ok(Some(message)) => self.send_message(message),
            Ok(None) | Err(_) => {}
        }
        if self.handshake_at.take_if(|at| now >= *at).is_some() {
            self.begin_handshake(true);
        } else if self.is_client && !is_used {
            // Finds out whether UDP passes. `gotatun` repeats an unanswered handshake every 5 s.
            self.begin_handshake(false);
        }
        self.handshake_at.is_some()
    }

    fn begin_handshake(&mut self, even_if_begun: bool) {
        if let Some(initiation) = self.tunn.format_handshake_initiation(even_if_begun) {
            self.send_message(initiation.into());
        }
    }

    fn send_message(&mut self, message: WgKind) {
        let index = match &message {
            WgKind::HandshakeInit(initiation) => Some(initiation.sender_idx.get()),
            WgKind::HandshakeResp(response) => Some(response.sender_idx.get()),
            WgKind::CookieReply(_) | WgKind::Data(_) => None,
        };
        if let Some(index) = index {
            self.register(index);
        }
        if let Some(remote) = self.remote {
            self.endpoint.send(&Packet::from(message), None, remote);
        }
    }

    /// Makes messages with this index arrive here, and forgets the indices that `gotatun` has given up.
    fn register(&mut self, index: u32) {
        let mut peers = self.endpoint.peers.write();
        peers.by_index.insert(index, self.tunnel.clone());
        self.indices.push_back(index);
        if self.indices.len() > INDICES_MAX {
            let unused = self.indices.iter().position(|index| !self.endpoint.index_table.in_use(*index));
            let index = self.indices.remove(unused.unwrap_or_default()).unwrap_or_default();
            forget(&mut peers.by_index, index, &self.tunnel);
        }
    }
}

/// Removes an index, unless another tunnel has it by now.
fn forget(by_index: &mut hashbrown::HashMap<u32, Weak<Shared>>, index: u32, tunnel: &Weak<Shared>) {
    if by_index.get(&index).is_some_and(|known| known.ptr_eq(tunnel)) {
        by_index.remove(&index);
    }
}

impl Drop for Peer {
    fn drop(&mut self) {
        let mut peers = self.endpoint.peers.write();
        peers.by_key.remove(&self.key);
        for index in &self.indices {
            forget(&mut peers.by_index, *index, &self.tunnel);
        }
    }
}
