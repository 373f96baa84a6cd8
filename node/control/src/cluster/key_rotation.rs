//! Replaces the cluster's keys on an administrator's order.
//!
//! A rotation is a [`record`] in the replicated state. Every node does its part of the present step and says so ([`member`]).
//! The leader then enters the next one ([`leader`], [`keys`]), so any later leader can go on. Here are the calls.
//!
//! Whoever has the old sealing key may also get later log files. So the new one never enters the log, and all other new keys enter it
//! only sealed with the new one.

mod exposed;
mod keys;
mod leader;
mod member;
mod record;
mod reseal;
mod revoke;

use std::{
    sync::{Arc, OnceLock, Weak},
    time::Duration,
};

use octelium_api::control::{
    PrepareRotationRequest, PreparedRotation, Rotation,
    rotation::{Key, Step},
};
use octelium_consensus::{SealingKey, Write, spawn::spawn_blocking};
use octelium_tokens::seal;
use parking_lot::Mutex;
use prost_types::Timestamp;
use tonic::Code;
use uuid::Uuid;
use zeroize::Zeroizing;

pub use self::record::is_under_way;
use self::record::{FREE, Record};
pub(crate) use self::{
    member::{Progress, answer},
    revoke::is_shut_out,
};
use crate::{
    Control, Inner,
    change::{plan::Actor, rejection::Rejection, revision::Subject},
    cluster::callers_ca,
};

const CA_OVERLAP_SECONDS: u32 = 90 * 24 * 60 * 60;
const ALL: [Key; 5] = [Key::Sealing, Key::Tokens, Key::NodesCa, Key::Gossip, Key::CallersCa];
/// Without a leader, the status is that of this node's state.
const CATCH_UP_WITHIN: Duration = Duration::from_secs(2);

/// Keys with their names in the state.
pub type Named = Vec<(String, Zeroizing<Vec<u8>>)>;

/// What a rotation needs of the node.
pub trait Authorities: Send + Sync {
    /// A successor to the callers' CA.
    ///
    /// # Errors
    /// Why it can't be made.
    fn new_callers_ca(&self) -> Result<Named, String>;

    /// A successor to the nodes' CA.
    ///
    /// # Errors
    /// Why it can't be made.
    fn new_nodes_ca(&self) -> Result<Named, String>;

    /// Uses and stores the authorities that the state has now. It may block.
    ///
    /// # Errors
    /// Why this node can't.
    fn follow(&self) -> Result<(), String>;
}

#[derive(Default)]
pub(crate) struct Memory {
    /// Weak, because they hold the `Control`.
    authorities: OnceLock<Weak<dyn Authorities>>,
    prepared: Mutex<Option<Arc<Prepared>>>,
    pub progress: Progress,
}

struct Prepared {
    record: Record,
    sealing: Option<SealingKey>,
    keys: Named,
}

impl Control {
    /// Takes part in rotations, and drives them while this node leads. Goes on until it is dropped.
    pub fn rotate_keys(&self, authorities: Arc<dyn Authorities>) -> impl Future<Output = ()> + use<> {
        self.inner.rotation.authorities.set(Arc::downgrade(&authorities)).ok(); // once is enough
        let inner = self.inner.clone();
        async move {
            tokio::join!(Box::pin(member::run(&inner, &authorities)), Box::pin(leader::run(&inner)));
        }
    }
}

fn failed(reason: impl ToString) -> Rejection {
    Rejection::new(Code::FailedPrecondition, reason.to_string())
}

fn busy() -> Rejection {
    failed("another rotation is under way; `octeliumctl rotate cluster --status` shows what it waits for")
}

/// The cluster acts, and the history doesn't record it.
fn cluster() -> Actor {
    Actor { operation: "rotateKeys".to_owned(), ..Actor::default() }
}

fn put(sealing: &SealingKey, name: &str, value: &[u8]) -> Write {
    Write::PutKey { name: name.to_owned(), sealed: seal::seal_key(sealing, name, value) }
}

fn read_request(request: &PrepareRotationRequest) -> Result<Record, Rejection> {
    let keys: Vec<i32> = ALL.into_iter().map(i32::from).filter(|key| request.keys.contains(key)).collect();
    if keys.is_empty() || request.keys.iter().any(|key| !keys.contains(key)) {
        return Err(Rejection::at("keys", "needs at least one key, and only those that this server knows"));
    }
    let is_compromised = request.is_compromised;
    if is_compromised && (keys.len() < ALL.len() || request.ca_overlap_seconds() > 0) {
        return Err(Rejection::at("isCompromised", "needs all keys, and allows no overlap"));
    }
    Ok(Record {
        id: format!("{:08x}", Uuid::new_v4().as_fields().0),
        keys,
        is_compromised,
        ca_overlap_seconds: request.ca_overlap_seconds.unwrap_or(if is_compromised { 0 } else { CA_OVERLAP_SECONDS }),
        step: Step::Distribute.into(),
        ..Record::default()
    })
}

/// Makes the keys, and holds them in memory.
pub(crate) async fn prepare(inner: &Inner, request: &PrepareRotationRequest) -> Result<PreparedRotation, Rejection> {
    let (store, mut record) = (&inner.store, read_request(request)?);
    let authorities = inner.rotation.authorities.get().and_then(Weak::upgrade);
    let authorities = authorities.ok_or_else(|| Rejection::new(Code::Unavailable, "this node is starting"))?;
    let freeing = cluster();
    let freeing = store.change(&freeing, |plan| match is_under_way(plan.state()) {
        true => Err(busy()),
        false => {
            if plan.state().key(FREE).is_none() {
                plan.key(put(&store.sealing, FREE, b""));
            }
            Ok(())
        }
    });
    freeing.await?;
    // A member that is away gets nothing that an older version can't read until it has confirmed the first step.
    if let Some(old) = member::too_old(inner).await {
        return Err(failed(format!("node {old:016x} runs an older version; upgrade all nodes before you rotate keys")));
    }
    let (keys, mut answer) = keys::generate(store, &mut record, authorities.as_ref())?;
    let sealing = record.has(Key::Sealing).then(SealingKey::generate);
    record.sealing_key = sealing.as_ref().map(SealingKey::id);
    answer.id.clone_from(&record.id);
    *inner.rotation.prepared.lock() = Some(Arc::new(Prepared { record, sealing, keys }));
    Ok(answer)
}

/// Stores the new sealing key on this node, and then commits the rotation.
pub(crate) async fn start(inner: &Inner, actor: &Actor, id: &str) -> Result<Rotation, Rejection> {
    let store = &inner.store;
    store.catch_up().await?;
    if Record::read(&store.state(), &store.sealing).is_some_and(|record| record.id == id) {
        return Ok(get(inner).await);
    }
    let prepared = inner.rotation.prepared.lock().clone().filter(|prepared| prepared.record.id == id);
    let prepared =
        prepared.ok_or_else(|| Rejection::new(Code::NotFound, "this node hasn't prepared that rotation last"))?;
    if is_under_way(&store.state()) {
        return Err(busy());
    }
    let (own, new) = (store.sealing.clone(), prepared.clone());
    let adding = spawn_blocking(move || new.sealing.as_ref().map_or(Ok(()), |new| own.add(new)));
    adding.await.map_err(failed)?.map_err(|error| failed(member::unwritable(&error)))?;

    let starting = store.change(actor, |plan| {
        if is_under_way(plan.state()) || plan.state().key(FREE).is_none() {
            return Err(busy());
        }
        let nodes = store.replica.known_members().into_iter().map(|member| (member.id, member.address)).collect();
        let record = Record { started_unix: plan.now().unix(), nodes, ..prepared.record.clone() };
        plan.key(Write::TakeKey { name: FREE.to_owned() });
        record.write(plan, &store.sealing);
        keys::stage(plan, &store.sealing, prepared.sealing.as_ref(), &prepared.keys);
        for key in ALL.into_iter().filter(|key| record.has(*key)) {
            let name = key.as_str_name().to_ascii_lowercase().replace('_', "-");
            plan.record(Subject::Key.act(&[&name], if record.is_compromised { "revoked" } else { "rotated" }));
        }
        Ok(())
    });
    starting.await?;
    inner.rotation.prepared.lock().take_if(|it| it.record.id == id);
    Ok(get(inner).await)
}

pub(crate) async fn get(inner: &Inner) -> Rotation {
    let store = &inner.store;
    tokio::time::timeout(CATCH_UP_WITHIN, store.catch_up()).await.ok();
    let state = store.state();
    let record = Record::read(&state, &store.sealing).unwrap_or_default();
    let at = |seconds: i64| (seconds > 0).then_some(Timestamp { seconds, nanos: 0 });
    let formers = callers_ca::formers(&state, &store.sealing);
    let former_end = formers.iter().map(|former| former.until_unix).find(|until| *until > store.now().unix());
    let mut rotation = Rotation {
        id: record.id.clone(),
        keys: record.keys.clone(),
        is_compromised: record.is_compromised,
        step: record.step,
        started_at: at(record.started_unix),
        ended_at: at(record.ended_unix),
        nodes: record.nodes.iter().map(|(id, address)| (format!("{id:016x}"), address.clone())).collect(),
        ca_certificate: callers_ca::text(&state, &store.sealing, callers_ca::CERTIFICATE).to_string(),
        former_ca_ends_at: former_end.and_then(at),
        ..Rotation::default()
    };
    if record.is_under_way() {
        rotation.pending = member::pending(inner, &record).await;
    }
    // These go through all resources.
    let _turn = inner.listings.acquire().await;
    let counting = spawn_blocking(move || match record.step() {
        Step::Revoke => (revoke::left(&state).count(), Vec::new()),
        Step::Reseal => (reseal::left(&state, &record).count(), Vec::new()),
        Step::Done if record.is_compromised => (0, exposed::list(&state, &record)),
        _ => (0, Vec::new()),
    });
    let (remaining, mut exposed) = counting.await.unwrap_or_default();
    rotation.remaining = remaining as u64;
    rotation.exposed_omitted = exposed.len().saturating_sub(exposed::LISTED_MAX) as u64;
    exposed.truncate(exposed::LISTED_MAX);
    Rotation { exposed, ..rotation }
}
