//! Keeps the content of Services with `keepContent` in the node's sealed files. Workers only add to a queue.
//!
//! Retention is read from the state and not from the routes, so a Service that can't be served for a while loses nothing.

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicI64, AtomicU64, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use octelium_actors::{StateFeed, router::share::key};
use octelium_api::{
    Kind, Object,
    control::{CallContent, ContentMessage},
    duration, llm,
};
use octelium_consensus::{
    State,
    state::{Term, erasures},
};
use octelium_http::occupancy::{Occupancy, WhenFull};
use octelium_records::{
    gaps::Cause,
    sealed::{self, Error, Metadata},
};
use parking_lot::Mutex;
use prost::Message;
use tokio::sync::Notify;

use super::store::{Key, Request};
use crate::{
    Now,
    exchange::Exchange,
    observe::telemetry::unix_nanos,
    share::{self, Holding, Owner, Pool},
};

/// What a call takes beside its request and its answer.
const PENDING_BYTES: usize = 512;

pub struct Disk {
    files: Arc<sealed::Store>,
    feed: StateFeed,
    queue: Mutex<Vec<Pending>>,
    /// Counts each call from its request until it is written. The store in memory usually shares these bytes.
    pending: Arc<Pool>,
    pending_bytes_max: usize,
    lost: AtomicU64,
    counted_millis: AtomicI64,
    /// Held while calls are written or purged, so that none is written by an older state than the last purge had.
    turn: Mutex<()>,
    /// Notified when a call is queued.
    pub has_work: Notify,
}

/// A call that isn't written yet.
pub(super) struct Pending {
    metadata: Metadata,
    service: String,
    request: Request,
    rest: Bytes,
    pool: Arc<Pool>,
    holding: Holding,
    owner: Owner,
}

impl Drop for Pending {
    fn drop(&mut self) {
        self.pool.shrink(&mut self.holding, self.owner, 0);
    }
}

impl Disk {
    pub(super) fn new(files: Arc<sealed::Store>, feed: StateFeed, pending_bytes_max: usize) -> Self {
        Self {
            files,
            feed,
            queue: Mutex::default(),
            pending: Arc::new(Pool::new()),
            pending_bytes_max,
            lost: AtomicU64::new(0),
            counted_millis: AtomicI64::new(0),
            turn: Mutex::new(()),
            has_work: Notify::new(),
        }
    }

    /// Tells the cluster's counted time. No call is dated earlier, or a clock that is behind would shorten its life.
    pub fn set_counted_millis(&self, millis: i64) {
        self.counted_millis.store(millis, Ordering::Relaxed);
    }

    /// `None` if this node keeps no content on disk.
    pub(super) fn begin(&self, call: &Key, exchange: &Exchange) -> Option<Pending> {
        let route = exchange.request.route.as_ref().filter(|_| self.files.bytes_max() > 0)?;
        let team = match exchange.session() {
            // A member's share also has their other work.
            Some(session) => session.user.team().and(session.principal.only_team()).map(|team| team.uid),
            None => share::service_team(route),
        };
        Some(Pending {
            metadata: Metadata {
                owner: call.stamp.owner,
                name: call.id.to_be_bytes(),
                team: team.map(key),
                scope: key(&route.reference.uid),
                created_millis: now_millis().max(self.counted_millis.load(Ordering::Relaxed)),
                log_index: call.stamp.log_index,
                ..Metadata::default()
            },
            service: route.reference.name.clone(),
            request: Request::Read(Bytes::new()),
            rest: Bytes::new(),
            pool: self.pending.clone(),
            holding: Holding::default(),
            owner: call.owner,
        })
    }

    /// `None` if its owner has no room, and then the call stays in memory alone.
    pub(super) fn with_request(&self, mut call: Pending, request: &Request) -> Option<Pending> {
        call.request = request.clone();
        self.grown(call, request.bytes())
    }

    /// Queues a call that has ended. `rest` is an encoded [`CallContent`].
    pub(super) fn push(&self, call: Pending, rest: Bytes) {
        if let Some(mut call) = self.grown(call, PENDING_BYTES + rest.len()) {
            call.rest = rest;
            self.queue.lock().push(call);
            self.has_work.notify_one();
        }
    }

    fn grown(&self, mut call: Pending, bytes: usize) -> Option<Pending> {
        let fits = self.pending.grow(&mut call.holding, call.owner, bytes, self.pending_bytes_max);
        if !fits {
            self.lost.fetch_add(1, Ordering::Relaxed);
            self.files.note_loss(&call.metadata, Cause::Slow);
        }
        fits.then_some(call)
    }

    /// Writes what is queued. It blocks.
    ///
    /// # Errors
    /// The last of those that have lost a call.
    pub fn flush(&self) -> Result<(), Error> {
        let _turn = self.turn.lock();
        let queued = std::mem::take(&mut *self.queue.lock());
        let mut result = Ok(());
        for call in queued {
            if let Err(error) = self.write(&call) {
                self.lost.fetch_add(1, Ordering::Relaxed);
                result = Err(error);
            }
        }
        result
    }

    fn write(&self, call: &Pending) -> Result<(), Error> {
        let Some(expires_millis) = self.expiry(&call.service, &call.metadata) else { return Ok(()) };
        let mut content = CallContent { service: call.service.clone(), ..call.request.read() };
        // Agents repeat their history, and the files hold equal parts once.
        let messages: Vec<_> = content.messages.drain(..).map(|message| message.encode_to_vec()).collect();
        let parts: Vec<_> = messages.iter().map(Vec::as_slice).collect();
        let body = [&content.encode_to_vec()[..], &call.rest].concat();
        self.files.put(&Metadata { expires_millis, ..call.metadata }, &body, &parts)
    }

    /// When a call expires by the present state; `None` if it isn't to be kept at all.
    fn expiry(&self, service: &str, call: &Metadata) -> Option<i64> {
        let state = self.feed.borrow().clone();
        let service = state.by_name(Kind::Service, service).filter(|it| key(it.object.uid()) == call.scope)?;
        retention_millis(&service.object).filter(|_| !is_erased(&state, call)).map(|it| call.created_millis + it)
    }

    /// The content of a call. With its owner, it is found faster. It blocks.
    ///
    /// # Errors
    /// If the files can't be read.
    pub fn get(&self, id: u128, owner: Option<erasures::Owner>) -> Result<Option<CallContent>, Error> {
        let (name, now) = (id.to_be_bytes(), now_millis());
        let owner = match owner {
            None => self.files.list(None, now, 1, &|call| call.name == name)?.first().map(|call| call.owner),
            known => known,
        };
        let Some(owner) = owner else { return Ok(None) };
        Ok(self.files.get(owner, name, now)?.and_then(|entry| {
            let mut content = CallContent::decode(&entry.body[..]).ok()?;
            self.expiry(&content.service, &entry.metadata).filter(|expiry| now < *expiry)?;
            content.messages = entry.parts.iter().flat_map(|part| ContentMessage::decode(&part[..])).collect();
            Some(content)
        }))
    }

    /// Expired calls count until they are swept.
    pub(super) fn has_owner(&self, owner: erasures::Owner) -> Result<bool, Error> {
        Ok(!self.files.list(Some(owner), i64::MIN, 1, &|_| true)?.is_empty())
    }

    /// Deletes what is erased, or older than its Service now keeps. The node must have caught up with the log. It blocks.
    /// It takes the earliest that it may be now. The store itself corrects the calls of a clock that was ahead.
    ///
    /// # Errors
    /// If some of that is still there.
    pub fn purge(&self, earliest_millis: i64) -> Result<(), Error> {
        let _turn = self.turn.lock();
        let state = self.feed.borrow().clone();
        let services = state.with_term(Kind::Service, Term::Models).map(|stored| &stored.object);
        let kept: HashMap<_, _> =
            services.filter_map(|it| retention_millis(it).map(|time| (key(it.uid()), time))).collect();
        let erased = erasures::by_owner(&state);
        let is_over = |call: &Metadata| {
            erased.get(&call.owner).is_some_and(|before| call.log_index < *before)
                || kept.get(&call.scope).is_none_or(|time| call.created_millis < earliest_millis - time)
        };
        self.files.remove(None, &is_over)?;
        if erased.is_empty() { Ok(()) } else { self.files.remove_unreadable() }
    }

    /// How many calls have missed the disk since this was last asked.
    pub fn take_lost(&self) -> u64 {
        self.lost.swap(0, Ordering::Relaxed)
    }

    pub(super) fn occupancy(&self) -> [Occupancy; 2] {
        let (bytes, bytes_max) = (self.files.bytes() as usize, self.files.bytes_max() as usize);
        [
            Occupancy::new("kept_content_bytes", WhenFull::Evict, bytes, bytes_max),
            Occupancy::new("unwritten_content_bytes", WhenFull::Drop, self.pending.used(), self.pending_bytes_max),
        ]
    }
}

fn is_erased(state: &State, call: &Metadata) -> bool {
    call.log_index < erasures::before(state, call.owner)
}

/// A Service's `keepContent`.
fn retention_millis(service: &Object) -> Option<i64> {
    let Object::Service(service) = service else { return None };
    let time = llm::written_blocks(service.spec.as_ref()?).find_map(|(_, block)| block.keep_content)?;
    duration::to_std(&time)?.as_millis().try_into().ok()
}

fn now_millis() -> i64 {
    Duration::from_nanos(unix_nanos(Now::read().time)).as_millis() as i64
}
