//! Makes a state of a snapshot's records. Those that grow with the number of people are decoded in parts, on several threads.

use std::{
    collections::{BTreeMap, VecDeque},
    mem::take,
    panic::resume_unwind,
    sync::Arc,
    thread::{self, JoinHandle},
};

use octelium_api::Kind;
use prost::Message;

use super::rebase::Rebase;
use crate::{
    command::object,
    form,
    state::{
        Order, State, Stored,
        budgets::Accounts,
        resources::{Entry, Unindexed},
        usage::{Block, Handle, Usage},
    },
};

/// A thread gets records of about this size at a time.
const PART_BYTES: usize = if cfg!(test) { 1 << 10 } else { 1 << 20 };
/// More threads would only wait for the one that reads.
const THREADS_MAX: usize = 4;
/// The indexes take so many keys at a time, which bounds the memory that they wait in.
const UNINDEXED_MAX: usize = if cfg!(test) { 100 } else { 1 << 19 };

/// A record that doesn't belong into a state.
#[derive(Debug)]
pub(crate) struct InvalidRecord {
    /// Where it begins. For one that conflicts with another, this may be a later place.
    pub offset: u64,
    pub reason: String,
}

pub(crate) struct Loader<'a> {
    state: State,
    known: &'a State,
    rebase: Rebase,
    /// The records of the next part, with their offsets.
    records: Vec<(u64, form::Content)>,
    record_bytes: usize,
    /// The oldest part comes first.
    decoding: VecDeque<JoinHandle<Result<Part, InvalidRecord>>>,
    unindexed: BTreeMap<Kind, Unindexed>,
    /// That of the latest record.
    offset: u64,
}

/// What some consecutive records hold.
#[derive(Default)]
struct Part {
    resources: Vec<Entry>,
    accounts: Accounts,
    usage: Usage,
}

impl<'a> Loader<'a> {
    /// `index` is the snapshot's. What `known` has too is shared with it.
    pub fn new(index: u64, known: &'a State) -> Self {
        let mut state = State::default();
        state.advance(index);
        let rebase = state.rebase_on(known);
        state.replaced();
        Self {
            state,
            known,
            rebase,
            records: Vec::new(),
            record_bytes: 0,
            decoding: VecDeque::new(),
            unindexed: BTreeMap::new(),
            offset: 0,
        }
    }

    /// Takes one of [`State::records`], in their order. An error may be about an earlier one.
    pub fn add(&mut self, offset: u64, content: form::Content) -> Result<(), InvalidRecord> {
        self.offset = offset;
        self.record_bytes += match &content {
            form::Content::Resource(resource) if self.rebase.advance(&mut self.state, resource) => return Ok(()),
            form::Content::Resource(resource) => resource.encoded_len(),
            form::Content::Account(account) => account.encoded_len(),
            form::Content::OpenUsage(block) => block.encoded_len(),
            _ => return self.state.restore(content, self.known).map_err(|reason| InvalidRecord { offset, reason }),
        };
        self.records.push((offset, content));
        if self.record_bytes < PART_BYTES {
            return Ok(());
        }

        let records = take(&mut self.records);
        self.record_bytes = 0;
        let started = thread::Builder::new().name("snapshot-part".to_owned()).spawn(move || Part::decode(records));
        self.decoding.push_back(started.expect("a node that can't start a thread can't work"));
        self.join_down_to(THREADS_MAX - 1)
    }

    /// Takes a closed block of usage.
    pub fn add_block(&mut self, block: Block) -> Arc<Handle> {
        self.state.usage.restore_closed(block)
    }

    pub fn finish(mut self) -> Result<State, InvalidRecord> {
        let last = Part::decode(take(&mut self.records));
        self.join_down_to(0)?;

        let inserted = self.insert(last?).and_then(|()| self.index());
        inserted.map_err(|reason| InvalidRecord { offset: self.offset, reason })?;
        self.rebase.finish(&mut self.state);
        for kind in Kind::ALL {
            self.state.table_mut(*kind).count_owners();
        }
        Ok(self.state)
    }

    fn join_down_to(&mut self, threads: usize) -> Result<(), InvalidRecord> {
        while self.decoding.len() > threads
            && let Some(oldest) = self.decoding.pop_front()
        {
            let part = oldest.join().unwrap_or_else(|panic| resume_unwind(panic))?;
            self.insert(part).map_err(|reason| InvalidRecord { offset: self.offset, reason })?;
        }
        Ok(())
    }

    fn insert(&mut self, part: Part) -> Result<(), String> {
        self.state.budgets.append(part.accounts)?;
        self.state.usage.append_open(part.usage)?;

        for entry in part.resources {
            let known = self.known.table(entry.kind);
            let unindexed = self.unindexed.entry(entry.kind).or_default();
            self.state.table_mut(entry.kind).load(entry, known, unindexed);
        }
        if self.unindexed.values().map(Unindexed::len).sum::<usize>() < UNINDEXED_MAX { Ok(()) } else { self.index() }
    }

    fn index(&mut self) -> Result<(), String> {
        for (kind, unindexed) in take(&mut self.unindexed) {
            if !self.state.table_mut(kind).index(unindexed) {
                return Err(format!("the uid or the name of a {kind} is there twice"));
            }
        }
        Ok(())
    }
}

impl Part {
    fn decode(records: Vec<(u64, form::Content)>) -> Result<Self, InvalidRecord> {
        let mut part = Self::default();
        for (offset, content) in records {
            part.add(content).map_err(|reason| InvalidRecord { offset, reason })?;
        }
        Ok(part)
    }

    fn add(&mut self, content: form::Content) -> Result<(), String> {
        match content {
            form::Content::Resource(resource) => {
                let order = Order { index: resource.created_index, position: resource.created_position };
                let object = object(resource.kind, &resource.object)?;
                let stored = Stored { object, sealed: resource.sealed.map(Into::into), created_index: order.index };
                self.resources.push(Entry::new(order, &stored.into()));
                Ok(())
            }
            form::Content::Account(account) => self.accounts.restore_account(account),
            form::Content::OpenUsage(block) => self.usage.restore_open(&block),
            _ => unreachable!("`Loader::add` restores all others itself"),
        }
    }
}
