//! The sockets that a node passes to its next program when it restarts. They stay open meanwhile, so callers wait in the
//! kernel's queues.
//!
//! Adopting a descriptor by its number needs unsafe code. So they are sent over a socket pair, whose other end becomes the
//! next program's standard input. Like descriptors, the state here belongs to the process.

use std::{
    collections::BTreeMap,
    io::{self, IoSlice, IoSliceMut},
    mem::{self, MaybeUninit},
    net::{SocketAddr, TcpListener, TcpStream},
    os::{
        fd::{AsFd, OwnedFd},
        unix::net::UnixStream,
    },
};

use anyhow::{Context, Result, ensure};
use octelium_platform::{RECEIVE_DESCRIPTORS, is_listener};
use parking_lot::Mutex;
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, SendAncillaryBuffer, SendAncillaryMessage, SendFlags, recvmsg, sendmsg,
};
use serde::{Deserialize, Serialize};
use socket2::Socket;

/// The environment variable with the [`Notes`].
pub(super) const VARIABLE: &str = "OCTELIUM_HANDOVER";
/// Changes when an older program could no longer take over.
pub const VERSION: u32 = 1;
/// Linux takes 253 descriptors in one message.
const BATCH: usize = 250;
/// Further idle connections are closed. The socket pair has room for about four times as many.
const CONNECTIONS_MAX: usize = 16_384;

/// `None` in a process that can't restart, such as a quickstart.
static STATE: Mutex<Option<State>> = Mutex::new(None);

/// What the next program is told beside the sockets.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Notes {
    version: u32,
    /// The addresses by the settings that ask for them, which may leave the port to the system.
    addresses: BTreeMap<String, SocketAddr>,
    process_id: Option<u64>,
}

#[derive(Default)]
struct State {
    previous: Notes,
    inherited: Vec<(SocketAddr, Socket)>,
    adopted: Vec<SocketAddr>,
    next: Notes,
    listeners: Vec<OwnedFd>,
    connections: Vec<OwnedFd>,
    /// The connection of the command that waits for the result.
    requester: Option<UnixStream>,
}

fn with<T: Default>(visit: impl FnOnce(&mut State) -> T) -> T {
    STATE.lock().as_mut().map(visit).unwrap_or_default()
}

/// Makes this process one that can restart, and receives what its previous program has left.
///
/// # Errors
/// If that can't be read.
pub fn begin() -> Result<()> {
    let mut state = State { next: Notes { version: VERSION, ..Notes::default() }, ..State::default() };
    if let Ok(notes) = std::env::var(VARIABLE) {
        let unset = || format!("{VARIABLE} is only for `octelium-node restart`: unset it");
        state.previous = serde_json::from_str(&notes).with_context(unset)?;
        ensure!(state.previous.version == VERSION, unset());
        for socket in receive().with_context(unset)?.into_iter().map(Socket::from) {
            match socket.local_addr()?.as_socket() {
                Some(address) => state.inherited.push((address, socket)),
                None => state.requester = Some(socket.into()),
            }
        }
    }
    *STATE.lock() = Some(state);
    Ok(())
}

fn receive() -> io::Result<Vec<OwnedFd>> {
    let mut all = Vec::new();
    loop {
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(BATCH))];
        let mut control = RecvAncillaryBuffer::new(&mut space);
        if recvmsg(io::stdin(), &mut [IoSliceMut::new(&mut [0])], &mut control, RECEIVE_DESCRIPTORS)?.bytes == 0 {
            return Ok(all);
        }
        for message in control.drain() {
            if let RecvAncillaryMessage::ScmRights(descriptors) = message {
                all.extend(descriptors);
            }
        }
    }
}

/// The next program's standard input and the value of its [`VARIABLE`].
pub(super) fn pack() -> io::Result<(OwnedFd, String)> {
    let state = STATE.lock();
    let state = state.as_ref().ok_or(io::ErrorKind::Unsupported)?;
    let (ours, theirs) = UnixStream::pair()?;
    let needed: Vec<_> =
        state.listeners.iter().map(AsFd::as_fd).chain(state.requester.as_ref().map(AsFd::as_fd)).collect();
    send(&ours, &needed)?;
    // Clients expect that an idle connection may close.
    send(&ours, &state.connections).ok();
    Ok((theirs.into(), serde_json::to_string(&state.next)?))
}

fn send(socket: &UnixStream, descriptors: &[impl AsFd]) -> io::Result<()> {
    for batch in descriptors.chunks(BATCH) {
        let batch: Vec<_> = batch.iter().map(AsFd::as_fd).collect();
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(BATCH))];
        let mut control = SendAncillaryBuffer::new(&mut space);
        control.push(SendAncillaryMessage::ScmRights(&batch));
        sendmsg(socket, &[IoSlice::new(&[0])], &mut control, SendFlags::DONTWAIT)?;
    }
    Ok(())
}

pub fn is_possible() -> bool {
    with(|_| true)
}

/// Whether this program has taken over from another, so that callers wait for its start.
pub fn has_taken_over() -> bool {
    with(|state| state.previous.version == VERSION)
}

/// A random number that stays the same for all programs of this process. It is `fresh` in the first one.
pub fn process_id(fresh: u64) -> u64 {
    with(|state| Some(*state.next.process_id.insert(state.previous.process_id.unwrap_or(fresh)))).unwrap_or(fresh)
}

/// The address for a setting. If that leaves the port to the system, it keeps the port that it had.
pub fn resolve(setting: &str, address: SocketAddr) -> SocketAddr {
    let previous = with(|state| state.previous.addresses.remove(setting));
    previous.filter(|previous| address.port() == 0 && previous.ip() == address.ip()).unwrap_or(address)
}

/// Notes the address that a setting has got.
pub fn note(setting: &str, address: SocketAddr) {
    with(|state| state.next.addresses.insert(setting.to_owned(), address));
}

/// All that were [noted](note).
pub fn addresses() -> Vec<SocketAddr> {
    with(|state| state.next.addresses.values().copied().collect())
}

/// Whether a socket at one address keeps others from listening at the other.
pub fn overlap(one: SocketAddr, other: SocketAddr) -> bool {
    let covers = |all: SocketAddr, part: SocketAddr| all.ip().is_unspecified() && (all.is_ipv6() || part.is_ipv4());
    one.port() == other.port() && (one.ip() == other.ip() || covers(one, other) || covers(other, one))
}

/// The previous program's sockets at one address.
#[derive(Default)]
pub struct Inherited {
    pub listeners: Vec<Socket>,
    /// No byte of their next request has been read.
    pub connections: Vec<TcpStream>,
}

/// Takes the sockets at `address`, and closes the listeners that are in its way.
pub fn take(address: SocketAddr) -> Inherited {
    with(|state| {
        let mut taken = Inherited::default();
        for (at, socket) in state.inherited.extract_if(.., |(at, _)| overlap(*at, address)) {
            match is_listener(&socket) {
                Ok(true) if at == address => taken.listeners.push(socket),
                Ok(false) if at.is_ipv4() == address.is_ipv4() => taken.connections.push(socket.into()),
                _ => {}
            }
        }
        if !taken.listeners.is_empty() {
            state.adopted.push(address);
        }
        taken
    })
}

/// Whether this start has taken over a listener at `address`.
pub fn is_adopted(address: SocketAddr) -> bool {
    with(|state| state.adopted.contains(&address))
}

/// Closes what the start hasn't taken.
pub fn close_rest() {
    with(|state| mem::take(&mut state.inherited));
}

/// The one listener of a setting, which stays open for as long as a process that can restart.
///
/// # Errors
/// If the address can't be had.
pub fn listen(setting: &str, address: SocketAddr) -> io::Result<TcpListener> {
    let address = resolve(setting, address);
    let listener =
        take(address).listeners.pop().map_or_else(|| TcpListener::bind(address), |socket| Ok(socket.into()))?;
    note(setting, listener.local_addr()?);
    keep_listener(listener.try_clone()?);
    Ok(listener)
}

pub fn keep_listener(listener: TcpListener) {
    with(|state| state.listeners.push(listener.into()));
}

/// Keeps a copy of an idle connection. Returns whether there was room.
pub fn keep_connection(connection: impl AsFd) -> bool {
    with(|state| {
        let copy = connection.as_fd().try_clone_to_owned().ok().filter(|_| state.connections.len() < CONNECTIONS_MAX);
        copy.map(|copy| state.connections.push(copy)).is_some()
    })
}

/// Exchanges the connection of the command that waits for the restart's result.
pub fn replace_requester(requester: Option<UnixStream>) -> Option<UnixStream> {
    with(|state| mem::replace(&mut state.requester, requester))
}
