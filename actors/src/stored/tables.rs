//! What is remembered of a User's tasks and conversations after they end, in tables of a fixed size.
//!
//! Each shard is the `notes` of a [`Record`], which older nodes back up and delete like any other. So no table raises the level.

use std::collections::{BTreeMap, BTreeSet};

use octelium_consensus::{SealingKey, State, Write, state::keyspace};
use prost::Message;

use super::{Origin, Record};

const INFIX: &str = "/table/";
const SHARDS: u64 = 16;
/// A full shard drops its oldest row.
const SHARD_ROWS_MAX: usize = 512;

/// What has marks that outlast its Session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Marked {
    /// An outermost task.
    Task,
    /// An agent's session, or a provider's conversation or container.
    Conversation,
    /// A task or context at an A2A agent. Each message may add one, so they would crowd conversations out of a shared table.
    A2a,
}

impl Marked {
    fn table(self) -> &'static str {
        match self {
            Self::Task => "task-marks",
            Self::Conversation => "conversation-marks",
            Self::A2a => "a2a-marks",
        }
    }
}

const COSTS: &str = "task-costs";

#[derive(Clone, PartialEq, Message)]
struct Shard {
    /// The oldest first.
    #[prost(message, repeated, tag = "1")]
    rows: Vec<Row>,
    /// The sets of marks in the dropped rows of tasks.
    #[prost(uint64, repeated, tag = "2")]
    dropped: Vec<u64>,
}

#[derive(Clone, Copy, PartialEq, Message)]
struct Row {
    #[prost(fixed64, tag = "1")]
    digest: u64,
    /// The number of a set of marks, or millionths of a dollar.
    #[prost(uint64, tag = "2")]
    value: u64,
}

impl Shard {
    fn values(&self, digest: u64) -> impl Iterator<Item = u64> {
        self.rows.iter().filter(move |row| row.digest == digest).map(|row| row.value)
    }

    /// Returns the value of the row that has made room.
    fn push(&mut self, row: Row) -> Option<u64> {
        self.rows.push(row);
        (self.rows.len() > SHARD_ROWS_MAX).then(|| self.rows.remove(0).value)
    }
}

/// Whether the key with this name is part of a table, and no file or batch.
pub fn is_table(name: &str) -> bool {
    name.contains(INFIX)
}

/// The 64 bits of FNV-1a, which are stored. A collision only adds to the marks or costs of the same User.
fn digest(id: &str) -> u64 {
    id.bytes().fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3))
}

/// The digests of these IDs, by the names of their shards.
fn by_shard(table: &str, ids: &[String]) -> BTreeMap<String, Vec<u64>> {
    let mut shards = BTreeMap::<_, Vec<_>>::new();
    for digest in ids.iter().map(|id| digest(id)) {
        shards.entry(format!("{table}-{}", digest % SHARDS)).or_default().push(digest);
    }
    shards
}

/// One User's tables. A write conflicts unless its shard still is as in `state`.
#[derive(Clone, Copy)]
pub struct Tables<'a> {
    /// Where they are read.
    pub state: &'a State,
    /// Seals and opens them.
    pub sealing: &'a SealingKey,
    /// The uid of the User.
    pub owner: &'a str,
}

impl Tables<'_> {
    pub(super) fn key(self, name: &str) -> String {
        [keyspace::STORED, self.owner, INFIX, name].concat()
    }

    pub(super) fn read<M: Message + Default>(self, name: &str) -> M {
        let record = super::open::<Record>(self.state, self.sealing, &self.key(name));
        record.and_then(|record| M::decode(&*record.notes).ok()).unwrap_or_default()
    }

    pub(super) fn write(self, name: &str, content: &impl Message) -> Write {
        let origin = Origin { owner: self.owner.to_owned(), ..Origin::default() };
        let record = Record { origin, notes: content.encode_to_vec(), ..Record::default() };
        super::replace(self.state, self.sealing, self.key(name), &record)
    }

    fn edit(self, table: &str, ids: &[String], edit: &dyn Fn(&mut Shard, u64)) -> Vec<Write> {
        let mut writes = Vec::new();
        for (name, digests) in by_shard(table, ids) {
            let before: Shard = self.read(&name);
            let mut shard = before.clone();
            digests.into_iter().for_each(|digest| edit(&mut shard, digest));
            writes.extend((shard != before).then(|| self.write(&name, &shard)));
        }
        writes
    }

    fn values(self, table: &str, ids: &[String]) -> Vec<u64> {
        let mut values = Vec::new();
        for (name, digests) in by_shard(table, ids) {
            let shard: Shard = self.read(&name);
            values.extend(digests.iter().flat_map(|digest| shard.values(*digest)));
            if digests.iter().any(|digest| shard.values(*digest).next().is_none()) {
                values.extend(&shard.dropped);
            }
        }
        values
    }

    /// The numbers of the sets of marks that any of these has had.
    pub fn mark_sets(self, kind: Marked, ids: &[String]) -> BTreeSet<u32> {
        self.values(kind.table(), ids).into_iter().map(|value| value as u32).collect()
    }

    /// Adds a set of marks to each of these.
    pub fn mark(self, kind: Marked, ids: &[String], mark_set: u32) -> Vec<Write> {
        self.edit(kind.table(), ids, &|shard, digest| {
            let row = Row { digest, value: mark_set.into() };
            if shard.rows.contains(&row) {
                return;
            }
            // A resumed task without a row may have lost it. A conversation without one can't be told from a new one.
            let dropped = shard.push(row).filter(|value| kind == Marked::Task && !shard.dropped.contains(value));
            shard.dropped.extend(dropped);
        })
    }

    /// Forgets the marks of these tasks.
    pub fn clear(self, tasks: &[String]) -> Vec<Write> {
        self.edit(Marked::Task.table(), tasks, &|shard, digest| shard.rows.retain(|row| row.digest != digest))
    }

    /// What the batches and background responses of a task and its descendants have cost, in millionths of a dollar.
    pub fn cost(self, task: &str) -> u64 {
        self.values(COSTS, &[task.to_owned()]).pop().unwrap_or_default()
    }

    /// Adds to that cost, for each of these tasks.
    pub fn charge(self, tasks: &[String], micro_dollars: u64) -> Vec<Write> {
        self.edit(COSTS, tasks, &|shard, digest| {
            let value = shard.values(digest).fold(micro_dollars, u64::saturating_add);
            shard.rows.retain(|row| row.digest != digest);
            shard.push(Row { digest, value });
        })
    }
}
