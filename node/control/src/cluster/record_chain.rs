//! Keeps the [`Anchor`] of this node's chain of record files in the replicated state, and has the files compared with that chain.
//!
//! A node does so in `rounds`: slowly at its start and once a day, and at full speed for a `check`.

mod check;
mod rounds;

use std::{io, sync::Arc, time::Duration};

use octelium_api::level::Level;
use octelium_consensus::{
    Command, Outcome, State, Write, seal::head, spawn::spawn_blocking, state::keyspace::RECORD_CHAINS, tick,
};
use octelium_records::access::{self, Anchor, OpenFiles};
use octelium_tokens::seal;
use prost::Message;
use tokio::{sync::Mutex, time::timeout};

pub(crate) use self::check::{answer, check};
use crate::{
    Control, Inner,
    change::{
        keys::open_key,
        store::{Store, catch_up},
    },
};

/// A killed node has no digest of the records that it wrote in so long. A node without new records proposes nothing.
const ANCHOR_EVERY: Duration = Duration::from_secs(300);
/// How long the disk may take for one step, such as the reading of a file.
const DISK_WITHIN: Duration = Duration::from_secs(120);
const APPLIED_WITHIN: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(crate) struct Memory {
    /// Held while an anchor is replaced.
    anchoring: Mutex<()>,
    /// Held by the blocking thread, so that a disk that hangs takes only one.
    disk_turn: Arc<Mutex<()>>,
    rounds: rounds::Rounds,
}

/// Why a node can't vouch for its files. Each message says what to do.
#[derive(Debug, thiserror::Error)]
enum Error {
    #[error("the cluster can still go back to {0}, which has no chains: run `octeliumctl finish upgrade`")]
    WayBack(&'static str),
    #[error("another node runs an older version or doesn't answer: start and upgrade all nodes")]
    OlderMember,
    #[error("it has no quorum, so its chain can't be compared with the replicated state: see `octeliumctl get nodes`")]
    NoQuorum,
    #[error("its chain can't be compared with the replicated state ({0}): see `octeliumctl get nodes`")]
    Log(#[from] octelium_consensus::Error),
    #[error("its digest wasn't stored, because of another change or a slow log: try again")]
    NotStored,
    #[error("its digest in the replicated state can't be opened: check its sealing key")]
    Sealed,
    #[error("its files can't be read or chained ({0}): check its disk")]
    Disk(#[from] io::Error),
}

impl Control {
    /// The anchor of this node's chain, in the state that it has now.
    pub fn record_anchor(&self) -> Option<Anchor> {
        read(&self.inner.store, &self.inner.store.state())
    }

    /// Chains and checks this node's files of records. Goes on until it is dropped.
    pub async fn chain_records(self) {
        let inner = &self.inner;
        if files(inner).is_none() {
            return std::future::pending().await;
        }

        let anchoring = async {
            loop {
                tick::sleep(ANCHOR_EVERY).await;
                match anchor(inner, OpenFiles::Growing).await {
                    Ok(()) | Err(Error::WayBack(_) | Error::OlderMember | Error::NoQuorum) => {}
                    Err(error) => tracing::warn!(%error, "this node can't store the digest of its records now"),
                }
            }
        };
        tokio::join!(Box::pin(anchoring), Box::pin(rounds::run(inner)));
    }

    /// Chains the files that a stop leaves open. What doesn't reach the replicated state in time follows after the next start.
    pub async fn chain_last_records(&self, within: Duration) {
        match timeout(within, anchor(&self.inner, OpenFiles::Complete)).await {
            Ok(Ok(()) | Err(Error::WayBack(_) | Error::OlderMember)) => {}
            Ok(Err(_)) | Err(_) => tracing::info!("the digest of the last records will be stored after the next start"),
        }
    }
}

/// Extends the chain, compares it with its anchor, and replaces that.
async fn anchor(inner: &Arc<Inner>, open_files: OpenFiles) -> Result<(), Error> {
    let store = &inner.store;
    if let Some(release) = store.state().way_back_ended_by(Level::SELF_CHECKS) {
        return Err(Error::WayBack(release.version));
    }
    // This needs no quorum, so it waits for none.
    on_disk(inner, move |files| files.extend_chain(open_files)).await?;

    let _turn = inner.record_chain.anchoring.lock().await;
    if store.is_quorum_lost() {
        return Err(Error::NoQuorum);
    }
    catch_up(&store.replica).await?;

    // The key is stored before it is used, so that the next start can read the chain.
    let mut state = store.state();
    if state.key(&name(store.replica.node_id())).is_none() {
        if !Box::pin(store.replica.try_require(Level::SELF_CHECKS)).await? {
            return Err(Error::OlderMember);
        }
        replace(store, &state, &Anchor::generate()).await?;
        state = store.state();
    }

    let present = read(store, &state).ok_or(Error::Sealed)?;
    match on_disk(inner, move |files| files.next_anchor(&present, open_files)).await? {
        Some(next) => replace(store, &state, &next).await,
        None => Ok(()),
    }
}

/// Replaces the anchor that `state` has, and deletes those of removed nodes.
async fn replace(store: &Store, state: &State, anchor: &Anchor) -> Result<(), Error> {
    let replica = &store.replica;
    let own = name(replica.node_id());
    let was = state.key(&own).map(|sealed| head(sealed).to_vec());
    let sealed = seal::seal_key(&store.sealing, &own, &anchor.encode_to_vec());

    let members: Vec<_> = replica.known_members().iter().map(|member| name(member.id)).collect();
    let removed = state.key_names(RECORD_CHAINS).filter(|name| !members.iter().any(|member| member == name));
    let mut writes = vec![Write::PutKeyIf { name: own, was, sealed }];
    writes.extend(removed.map(|name| Write::DeleteKey { name: name.to_owned() }));

    let Outcome::Applied { index } = Box::pin(replica.propose(Command::new(0, writes))).await? else {
        return Err(Error::NotStored);
    };
    let mut feed = replica.watch();
    let applied = timeout(APPLIED_WITHIN, feed.wait_for(|state| state.index() >= index)).await;
    if matches!(applied, Ok(Ok(_))) { Ok(()) } else { Err(Error::NotStored) }
}

fn name(node: u64) -> String {
    format!("{RECORD_CHAINS}{node:016x}")
}

fn read(store: &Store, state: &State) -> Option<Anchor> {
    Anchor::decode(open_key(state, &store.sealing, &name(store.replica.node_id()))?.as_slice()).ok()
}

fn files(inner: &Inner) -> Option<&access::Store> {
    inner.recent_records()?.records()
}

async fn on_disk<T: Send + 'static>(
    inner: &Arc<Inner>,
    work: impl FnOnce(&access::Store) -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let inner = inner.clone();
    let working = async {
        let turn = inner.record_chain.disk_turn.clone().lock_owned().await;
        let working = spawn_blocking(move || {
            let _turn = turn;
            work(files(&inner).ok_or(io::ErrorKind::Unsupported)?)
        });
        working.await?
    };
    timeout(DISK_WITHIN, working).await?
}
