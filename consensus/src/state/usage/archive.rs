//! The closed rows of one source: blocks that never change, and that `apply` never reads.

use std::{
    fs::File,
    io,
    ops::RangeInclusive,
    os::unix::fs::FileExt,
    sync::{Arc, OnceLock},
};

use bytes::Bytes;
use imbl::OrdMap;
use parking_lot::Mutex;

use super::{
    Labels, Sums,
    block::{Block, Index},
    month_of,
    table::Table,
};

/// A block whose data is in memory until a snapshot has it, and in that file afterwards. All clones of a state share it.
#[derive(Debug)]
pub struct Handle {
    /// The block without its data.
    pub head: Block,
    bytes: usize,
    location: Mutex<Location>,
    /// Made when a reader first asks for one User.
    index: OnceLock<Index>,
}

#[derive(Debug, Clone)]
enum Location {
    Memory(Bytes),
    /// An open file stays readable after the next snapshot has taken its name.
    File {
        file: Arc<File>,
        end: u64,
    },
}

impl Handle {
    pub fn read(&self) -> io::Result<Block> {
        let block = Block { data: self.data()?, ..self.head.clone() };
        block.check().map(|()| block)
    }

    /// Visits this User's rows, and a few others. After the first call, it reads the block only if that may have some.
    pub(super) fn visit_user(&self, user: &str, visit: impl FnMut(&Labels, &Sums)) -> io::Result<()> {
        let index = match self.index.get() {
            Some(known) => known,
            None => {
                let made = Index::of(&self.read()?)?;
                self.index.get_or_init(|| made)
            }
        };
        if index.may_have(user) { index.visit(&self.read()?, user, visit) } else { Ok(()) }
    }

    /// The block as it is now. If the disk gives none of its data, that is zeros.
    pub fn read_unchecked(&self) -> Block {
        Block { data: self.data().unwrap_or_else(|_| vec![0; self.bytes].into()), ..self.head.clone() }
    }

    /// The length of its data.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Takes another node's copy of the data, if it has the right checksum.
    pub fn restore(&self, data: Bytes) -> bool {
        let block = Block { data, ..self.head.clone() };
        let is_right = block.data.len() == self.bytes && block.check().is_ok();
        if is_right {
            *self.location.lock() = Location::Memory(block.data);
        }
        is_right
    }

    fn data(&self) -> io::Result<Bytes> {
        let location = self.location.lock().clone();
        Ok(match location {
            Location::Memory(data) => data,
            Location::File { file, end } => {
                let mut data = vec![0; self.bytes];
                file.read_exact_at(&mut data, end - self.bytes as u64)?;
                data.into()
            }
        })
    }

    /// Frees the data, which ends at this offset of the file.
    pub fn move_to(&self, file: &Arc<File>, end: u64) {
        *self.location.lock() = Location::File { file: Arc::clone(file), end };
    }
}

#[derive(Debug, Clone, Default)]
pub struct Archive {
    /// By table, day and number.
    blocks: OrdMap<(i32, u32, u32), Arc<Handle>>,
}

impl Archive {
    pub fn all(&self) -> impl Iterator<Item = &Arc<Handle>> {
        self.blocks.values()
    }

    pub fn of_days(&self, table: Table, days: RangeInclusive<u32>) -> impl Iterator<Item = &Arc<Handle>> {
        let (table, (first, last)) = (i32::from(table), days.into_inner());
        self.blocks.range((table, first, 0)..=(table, last, u32::MAX)).map(|(_, handle)| handle)
    }

    /// The first days of its months, with repetitions.
    pub fn months(&self) -> impl Iterator<Item = u32> {
        let blocks = [Table::Months, Table::Legacy].into_iter().flat_map(|table| self.of_days(table, 0..=u32::MAX));
        blocks.map(|handle| *month_of(handle.head.day).start())
    }

    /// Whether the table has dropped one of these days.
    pub fn lacks(&self, table: Table, days: RangeInclusive<u32>) -> bool {
        self.of_days(table, days).any(|handle| handle.head.rows == 0)
    }

    /// Adds a block under the number that it has.
    pub fn insert(&mut self, mut head: Block) -> Arc<Handle> {
        let (key, data) = ((head.table, head.day, head.number), std::mem::take(&mut head.data));
        let handle = Arc::new(Handle {
            head,
            bytes: data.len(),
            location: Mutex::new(Location::Memory(data)),
            index: OnceLock::new(),
        });
        self.blocks.insert(key, Arc::clone(&handle));
        handle
    }

    /// Adds a block after the others of its day, unless that day was dropped. Returns its number.
    pub fn append(&mut self, table: Table, block: Block) -> Option<u32> {
        let day = block.day..=block.day;
        if self.lacks(table, day.clone()) {
            return None;
        }
        let number = self.of_days(table, day).count() as u32;
        self.insert(Block { number, ..block });
        Some(number)
    }

    /// Drops the table's oldest days while it has too many rows.
    pub fn trim(&mut self, table: Table, rows_max: usize) {
        let heads = || self.of_days(table, 0..=u32::MAX).map(|handle| &handle.head).filter(|head| head.rows > 0);
        let (mut rows, mut days) = (heads().map(|head| head.rows as usize).sum::<usize>(), Vec::new());
        for head in heads() {
            if rows <= rows_max {
                break;
            }
            rows -= head.rows as usize;
            days.push(head.day);
        }
        for day in days {
            self.remove(table, day..=day);
            self.insert(Block { table: table.into(), day, ..Block::default() });
        }
    }

    /// Removes all that is before this day.
    pub fn expire(&mut self, kept_since: u32) {
        if let Some(last) = kept_since.checked_sub(1) {
            Table::OPEN.into_iter().chain([Table::Legacy]).for_each(|table| self.remove(table, 0..=last));
        }
    }

    fn remove(&mut self, table: Table, days: RangeInclusive<u32>) {
        let heads = self.of_days(table, days).map(|handle| &handle.head);
        for key in heads.map(|head| (head.table, head.day, head.number)).collect::<Vec<_>>() {
            self.blocks.remove(&key);
        }
    }
}
