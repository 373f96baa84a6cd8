//! Rows of one table and one day, encoded with each name once. These are stored forms: never change or reuse a tag.

mod index;

use std::{collections::HashMap, io, ops::Range};

use bytes::Bytes;
use prost::Message;

pub(super) use self::index::Index;
use super::{BATCH_ROWS_MAX, Labels, Row, Sums, table::Table};
use crate::raft::COMMAND_BYTES_MAX;

/// More than a batch adds, so that closing one block for each batch keeps up.
const ROWS_MAX: u32 = 2 * BATCH_ROWS_MAX as u32;
/// A block ends early when its rows have this size.
const ROW_BYTES_MAX: usize = 4 << 20;

/// The cluster that counted some usage, as of one entry of its log. The default stands for this cluster, now.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub struct Source {
    /// What tells that cluster from all others, also from those that were restored from it.
    #[prost(string, tag = "1")]
    pub cluster: String,
    /// The index of the entry.
    #[prost(uint64, tag = "2")]
    pub index: u64,
}

/// Rows of usage, as snapshots and backups hold them.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Block {
    /// Who counted them.
    #[prost(message, required, tag = "1")]
    pub source: Source,
    #[prost(int32, tag = "2")]
    pub(super) table: i32,
    #[prost(uint32, tag = "3")]
    pub(super) day: u32,
    /// Tells it from the other blocks of its source, table and day.
    #[prost(uint32, tag = "4")]
    pub(super) number: u32,
    /// 0 marks a day that the table has dropped.
    #[prost(uint32, tag = "5")]
    pub(super) rows: u32,
    /// The CRC-32 of `data`.
    #[prost(fixed32, tag = "6")]
    pub(super) checksum: u32,
    /// It has the highest tag, so it is found at the end of a snapshot's record.
    #[prost(bytes = "bytes", tag = "15")]
    pub(crate) data: Bytes,
}

#[derive(prost::Message)]
struct Data {
    #[prost(string, repeated, tag = "1")]
    names: Vec<String>,
    /// For each row: its [`amounts`], its unpriced requests plus 1 (0 if unknown), the number of its Groups, and the
    /// positions of its [`names`].
    #[prost(uint64, repeated, tag = "2")]
    numbers: Vec<u64>,
    /// For each row, the positions of its uids plus 1 (0 if empty). Absent if no row has any.
    #[prost(uint64, repeated, tag = "3")]
    uids: Vec<u64>,
    /// The positions of the rows that have a saving by a cache, in order. Other rows take no space here, or in the next two.
    #[prost(uint32, repeated, tag = "4")]
    saving_rows: Vec<u32>,
    #[prost(sint64, repeated, tag = "5")]
    cache_saved_micro_dollars: Vec<i64>,
    #[prost(uint64, repeated, tag = "6")]
    cache_priced_tokens: Vec<u64>,
}

/// The names of [`Data`] alone, which aren't copied.
#[derive(prost::Message)]
struct Names {
    #[prost(bytes = "bytes", repeated, tag = "1")]
    names: Vec<Bytes>,
}

fn names(labels: &mut Labels) -> impl Iterator<Item = &mut String> {
    let Labels { user, service, groups, key, model, payer, provider, end_user, .. } = labels;
    [user, service, key, model, payer, provider, end_user].into_iter().chain(groups)
}

fn amounts(sums: &mut Sums) -> [&mut u64; 8] {
    [
        &mut sums.requests,
        &mut sums.input_tokens,
        &mut sums.output_tokens,
        &mut sums.cache_read_tokens,
        &mut sums.cache_write_tokens,
        &mut sums.micro_dollars,
        &mut sums.estimated_requests,
        &mut sums.estimated_micro_dollars,
    ]
}

/// Encodes rows that are ordered by day, one block at a time.
pub fn encode(table: Table, rows: impl Iterator<Item = Row>) -> impl Iterator<Item = Block> {
    let mut rows = rows.peekable();
    std::iter::from_fn(move || {
        let mut block = Block { table: table.into(), day: rows.peek()?.labels.day, ..Block::default() };
        let (mut encoder, mut bytes) = (Encoder::default(), 0);
        while let Some(Row { labels, sums }) =
            rows.next_if(|row| row.labels.day == block.day && block.rows < ROWS_MAX && bytes < ROW_BYTES_MAX)
        {
            block.rows += 1;
            bytes += labels.encoded_len();
            encoder.add(labels, sums);
        }
        encoder.finish(&mut block);
        Some(block)
    })
}

#[derive(Default)]
struct Encoder {
    data: Data,
    positions: HashMap<String, u64>,
    rows: u32,
}

impl Encoder {
    fn add(&mut self, mut labels: Labels, mut sums: Sums) {
        let Self { data, positions, rows } = self;
        if sums.has_cache_saving() {
            data.saving_rows.push(*rows);
            data.cache_saved_micro_dollars.push(sums.cache_saved_micro_dollars);
            data.cache_priced_tokens.push(sums.cache_priced_tokens);
        }
        *rows += 1;

        let mut position = |name: &mut String| {
            *positions.entry(std::mem::take(name)).or_insert_with_key(|name| {
                data.names.push(name.clone());
                data.names.len() as u64 - 1
            })
        };
        data.numbers.extend(amounts(&mut sums).map(|amount| *amount));
        data.numbers.push(sums.unpriced_requests.map_or(0, |count| count.saturating_add(1)));
        data.numbers.push(labels.groups.len() as u64);
        data.numbers.extend(names(&mut labels).map(&mut position));
        data.uids.extend(labels.uids_mut().map(|uid| if uid.is_empty() { 0 } else { position(uid) + 1 }));
    }

    fn finish(mut self, block: &mut Block) {
        // Members of older versions must arrive at the same bytes.
        if self.data.uids.iter().all(|uid| *uid == 0) {
            self.data.uids.clear();
        }
        block.data = self.data.encode_to_vec().into();
        block.checksum = crc32fast::hash(&block.data);
    }
}

impl Block {
    /// Changes the labels of each row, apart from its day.
    ///
    /// # Errors
    /// If it is damaged.
    pub fn relabel(&mut self, change: impl Fn(&mut Labels)) -> io::Result<()> {
        let mut encoder = Encoder::default();
        self.decode(|labels, sums| {
            let mut labels = labels.clone();
            change(&mut labels);
            encoder.add(labels, *sums);
        })?;
        encoder.finish(self);
        Ok(())
    }

    /// Whether all of it can be read.
    pub fn is_valid(&self) -> bool {
        Table::try_from(self.table).is_ok() && self.check().and_then(|()| self.decode(|_, _| ())).is_ok()
    }

    pub(super) fn check(&self) -> io::Result<()> {
        if crc32fast::hash(&self.data) == self.checksum { Ok(()) } else { Err(damaged()) }
    }

    /// Whether a name in its rows has one of these endings.
    pub(super) fn has_name(&self, endings: &[String]) -> io::Result<bool> {
        let Names { names } = Names::decode(self.data.clone()).map_err(|_| damaged())?;
        Ok(endings.iter().any(|ending| names.iter().any(|name| name.ends_with(ending.as_bytes()))))
    }

    pub(super) fn decode(&self, mut visit: impl FnMut(&Labels, &Sums)) -> io::Result<()> {
        self.decode_mut(|labels, sums| visit(labels, sums))
    }

    /// The same for a visitor that changes the labels, which spares it a copy of each.
    pub(super) fn decode_mut(&self, visit: impl FnMut(&mut Labels, &Sums)) -> io::Result<()> {
        let data = Data::decode(&*self.data).map_err(|_| damaged())?;
        self.visit_rows(&data.names, &data, 0..self.rows, visit)
    }

    /// `data` has the numbers and uids of just these rows, and the savings of all.
    fn visit_rows(
        &self,
        texts: &[impl AsRef<str>],
        data: &Data,
        mut rows: Range<u32>,
        mut visit: impl FnMut(&mut Labels, &Sums),
    ) -> io::Result<()> {
        let text = |position: u64| Some(texts.get(usize::try_from(position).ok()?)?.as_ref());
        let (mut numbers, mut uids) = (data.numbers.iter().copied(), data.uids.iter());
        let savings = data.cache_saved_micro_dollars.iter().copied().zip(data.cache_priced_tokens.iter().copied());
        let first = rows.start;
        let mut savings = data.saving_rows.iter().zip(savings).skip_while(|(at, _)| **at < first).peekable();
        let mut labels = Labels::default();
        let mut sums = Sums::default();
        // Few bytes could otherwise repeat a long name without end.
        let mut bytes_left = ROW_BYTES_MAX + COMMAND_BYTES_MAX;
        let read = rows.try_for_each(|row| {
            labels.day = self.day;
            for amount in amounts(&mut sums) {
                *amount = numbers.next()?;
            }
            sums.unpriced_requests = numbers.next()?.checked_sub(1);
            (sums.cache_saved_micro_dollars, sums.cache_priced_tokens) =
                savings.next_if(|(at, _)| **at == row).map_or((0, 0), |(_, saving)| saving);
            let groups = usize::try_from(numbers.next()?).ok().filter(|groups| *groups <= numbers.len())?;
            labels.groups.resize(groups, String::new());
            for name in names(&mut labels) {
                str::clone_into(text(numbers.next()?)?, name);
                bytes_left = bytes_left.checked_sub(name.len())?;
            }
            for uid in labels.uids_mut() {
                match uids.next().and_then(|position| position.checked_sub(1)) {
                    Some(position) => str::clone_into(text(position)?, uid),
                    None => uid.clear(),
                }
                bytes_left = bytes_left.checked_sub(uid.len())?;
            }
            visit(&mut labels, &sums);
            Some(())
        });
        let has_more_savings = rows.end == self.rows && savings.next().is_some();
        read.filter(|()| numbers.next().is_none() && !has_more_savings).ok_or_else(damaged)
    }
}

fn damaged() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "a block of usage is damaged")
}
