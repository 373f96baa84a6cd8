//! Brings a legacy client's message to the node that needs it, for servers that have no session to bring it to.
//!
//! A modern server learns of a cancellation, an answer or a subscription only through the request that is open on some node.
//! That request has a mailbox. Letters go to all nodes, and never into the log.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use bytes::Bytes;
use octelium_actors::router::mcp::hash;
use octelium_http::occupancy::{Occupancy, WhenFull};
use octelium_mcp::fields::{pack, unpack};
use parking_lot::Mutex;
use tokio::{
    sync::{Semaphore, mpsc},
    time::timeout,
};

use super::{
    Client, Memory,
    admit::SESSION_SECONDS,
    memory::{Key, Made, Shelf, Topic},
};
use crate::{
    respond::{Code, Rejection},
    share::Owner,
};

/// What fits into a question to another node, with the letter's head.
pub(super) const BODY_BYTES_MAX: usize = 63 << 10;
/// A node that is slower than this doesn't hold the sender up.
const SEND_TIMEOUT: Duration = Duration::from_secs(1);
/// The body of a [`Letter::Mail`] that asks for the wishes at its address, and the beginning of the answer. A node of 0.3.0 finds no
/// mailbox for it.
const RECALL: &[u8] = b"\xffrecall";
/// Longer than the cluster waits for a node, so that one which is away doesn't cost the answers of the others.
const RECALL_TIMEOUT: Duration = Duration::from_secs(3);
const SENDING_MAX: usize = 32;
const LETTERS_MAX: usize = 64;
/// The most resources that one session or stream subscribes to.
pub(super) const SUBSCRIPTIONS_MAX: usize = 256;
pub(super) const KEPT_FOR: Duration = Duration::from_secs(SESSION_SECONDS.unsigned_abs());

/// What a letter does.
#[derive(Clone, Copy)]
#[repr(u8)]
pub(super) enum Letter {
    /// Its body goes into a mailbox.
    Mail,
    /// The lists of a server are out of date.
    ListChanged,
    /// It changes a session's [wishes](Post::wishes), and tells their mailbox.
    Add,
    Remove,
    Replace,
    /// Its client has ended the session whose ID is the address.
    Ended,
}

/// A node's mailboxes, and what it knows of sessions.
pub(super) struct Post {
    mailboxes: papaya::HashMap<u128, mpsc::Sender<Bytes>>,
    wishes: Shelf<Arc<BTreeSet<Bytes>>>,
    ended: Shelf<()>,
    /// Held while wishes are changed.
    writing: Mutex<()>,
    sending: Semaphore,
}

impl Default for Post {
    fn default() -> Self {
        let (mailboxes, writing) = Default::default();
        Self {
            mailboxes,
            wishes: Shelf::new(16 << 20),
            ended: Shelf::new(32 << 20),
            writing,
            sending: Semaphore::new(SENDING_MAX),
        }
    }
}

/// Takes the letters to an address until it is dropped.
pub(super) struct Mailbox {
    memory: Arc<Memory>,
    address: u128,
    sender: mpsc::Sender<Bytes>,
    letters: mpsc::Receiver<Bytes>,
}

impl Mailbox {
    pub async fn next(&mut self) -> Bytes {
        self.letters.recv().await.unwrap_or_default()
    }
}

impl Drop for Mailbox {
    fn drop(&mut self) {
        self.memory.post.mailboxes.pin().remove_if(&self.address, |_, sender| sender.same_channel(&self.sender)).ok();
    }
}

impl Post {
    /// A session's log level, its [late](super::late) links, or the resources that it subscribes to at a server.
    pub fn wishes(&self, address: u128) -> Arc<BTreeSet<Bytes>> {
        self.kept_wishes(address).unwrap_or_default()
    }

    pub fn kept_wishes(&self, address: u128) -> Option<Arc<BTreeSet<Bytes>>> {
        self.wishes.get(Self::key(address))
    }

    /// Whether this node has heard that the session's client has ended it.
    pub fn has_ended(&self, session: u128) -> bool {
        self.ended.get(Self::key(session)).is_some()
    }

    fn key(address: u128) -> Key {
        Key { server: 0, holder: address, topic: Topic::Session }
    }

    pub fn has_mailbox(&self, address: u128) -> bool {
        self.mailboxes.pin().contains_key(&address)
    }

    /// Returns whether a mailbox on this node has got it.
    pub fn deliver(&self, address: u128, body: Bytes) -> bool {
        self.mailboxes.pin().get(&address).is_some_and(|mailbox| mailbox.try_send(body).is_ok())
    }

    /// Changes them on this node alone.
    pub fn wish(&self, address: u128, owner: Owner, change: impl FnOnce(&mut BTreeSet<Bytes>)) {
        let _writing = self.writing.lock();
        let mut wishes = BTreeSet::clone(&self.wishes(address));
        change(&mut wishes);
        let bytes = wishes.iter().map(|wish| wish.len() + 64).sum();
        if wishes.len() <= SUBSCRIPTIONS_MAX {
            self.wishes.put(Self::key(address), owner, Made(Arc::new(wishes), KEPT_FOR, bytes));
        }
    }

    pub fn occupancy(&self) -> [Occupancy; 3] {
        [
            self.wishes.occupancy(),
            self.ended.occupancy(),
            Occupancy::from_free("mcp_node_messages", WhenFull::Wait, self.sending.available_permits(), SENDING_MAX),
        ]
    }
}

impl Memory {
    /// Takes a letter of any node; `None` if it is malformed. The answer is empty unless a mailbox has got it.
    pub fn receive(&self, letter: &[u8]) -> Option<Vec<u8>> {
        let [kind, address, caller, service, body] = unpack(&mut Bytes::copy_from_slice(letter))?;
        let address = u128::from_be_bytes(*address.first_chunk()?);
        let owner = Owner::new(u64::from_be_bytes(*caller.first_chunk()?), u64::from_be_bytes(*service.first_chunk()?));
        let all = [Letter::Mail, Letter::ListChanged, Letter::Add, Letter::Remove, Letter::Replace, Letter::Ended];
        match all.into_iter().find(|letter| kind == [*letter as u8][..])? {
            Letter::Mail if body == RECALL => {
                let wishes = self.post.wishes(address);
                return Some([RECALL, &pack(&wishes.iter().map(|wish| &wish[..]).collect::<Vec<_>>())].concat());
            }
            Letter::Mail => {}
            Letter::ListChanged => self.note_change(address),
            Letter::Add => self.post.wish(address, owner, |wishes| wishes.extend([body.clone()])),
            Letter::Remove => self.post.wish(address, owner, |wishes| wishes.retain(|wish| *wish != body)),
            Letter::Replace => self.post.wish(address, owner, |wishes| *wishes = [body.clone()].into()),
            Letter::Ended => {
                self.post.ended.put(Post::key(address), owner, Made((), KEPT_FOR, 0));
                self.post.wishes.remove(Post::key(address));
                self.recalled.remove(Post::key(address));
            }
        }
        Some(if self.post.deliver(address, body) { vec![1] } else { Vec::new() })
    }
}

impl Client {
    /// An address within the caller's session, which no other session has.
    pub(super) fn address(&self, purpose: &str, subject: &[u8]) -> u128 {
        hash(&[&self.session_id().to_be_bytes(), purpose.as_bytes(), subject])
    }

    pub(super) fn mailbox(&self, address: u128) -> Mailbox {
        let (sender, letters) = mpsc::channel(LETTERS_MAX);
        self.proxy.mcp.post.mailboxes.pin().insert(address, sender.clone());
        Mailbox { memory: self.proxy.mcp.clone(), address, sender, letters }
    }

    /// Brings `body` to a mailbox on this node or another one.
    ///
    /// # Errors
    /// If it is too large for another node.
    pub(super) async fn mail(&self, address: u128, body: &Bytes) -> Result<(), Rejection> {
        if self.proxy.mcp.post.deliver(address, body.clone()) {
            return Ok(());
        }
        if body.len() > BODY_BYTES_MAX {
            let cause =
                format!("the call isn't open on this node, and at most {BODY_BYTES_MAX} bytes go to another one");
            return Err(Rejection::new(Code::BodyTooLarge, cause));
        }
        self.tell_nodes(Letter::Mail, address, body).await;
        Ok(())
    }

    /// The same for a small one. Returns whether a mailbox may have got it.
    pub(super) async fn reach(&self, address: u128, body: Bytes) -> bool {
        self.proxy.mcp.post.deliver(address, body.clone()) || self.tell_nodes(Letter::Mail, address, &body).await
    }

    /// Adds the wishes that other nodes have at an address. Returns whether all that answered know this question.
    pub(super) async fn recall(&self, address: u128) -> bool {
        let answers = timeout(RECALL_TIMEOUT, self.ask_nodes(Letter::Mail, address, RECALL)).await.unwrap_or_default();
        for packed in answers.iter().filter_map(|answer| answer.strip_prefix(RECALL)).filter(|rest| !rest.is_empty()) {
            let mut packed = Bytes::copy_from_slice(packed);
            let theirs = std::iter::from_fn(|| unpack(&mut packed).map(|[wish]| wish));
            self.proxy.mcp.post.wish(address, self.request.owner(), |wishes| wishes.extend(theirs));
        }
        !answers.is_empty() && answers.iter().all(|answer| answer.starts_with(RECALL))
    }

    /// Sends a letter to all nodes, this one included. Returns whether a mailbox may have got it.
    pub(super) async fn tell_nodes(&self, letter: Letter, address: u128, body: &[u8]) -> bool {
        let answers = timeout(SEND_TIMEOUT, self.ask_nodes(letter, address, body)).await;
        answers.map_or(true, |answers| answers.iter().any(|answer| answer == &[1][..]))
    }

    async fn ask_nodes(&self, letter: Letter, address: u128, body: &[u8]) -> Vec<Bytes> {
        let Owner { caller, service, .. } = self.request.owner();
        let fields =
            pack(&[&[letter as u8], &address.to_be_bytes(), &caller.to_be_bytes(), &service.to_be_bytes(), body]);
        let _turn = self.proxy.mcp.post.sending.acquire().await;
        self.proxy.built_in.ask_nodes(fields).await
    }
}
