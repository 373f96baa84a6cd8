//! Encodes header blocks.
//!
//! A field enters the table when it is sent a second time. Ids and other values that never repeat would only evict those
//! that do. Strings aren't Huffman-coded: that would cost CPU at both ends, mostly for such random values.

use http::{Method, StatusCode};

use super::table::{BYTES_MAX, Entry, FIELD_OVERHEAD, STATIC, Table};

/// Larger fields stay out of the table.
const INDEXED_BYTES_MAX: usize = 512;
/// The first bits of each representation, and how many bits follow them (RFC 7541 §6).
const INDEXED: (u8, u32) = (0x80, 7);
const INSERTED: (u8, u32) = (0x40, 6);
const RESIZE: (u8, u32) = (0x20, 5);
const NEVER_INDEXED: (u8, u32) = (0x10, 4);
const LITERAL: (u8, u32) = (0x00, 4);
const STRING: (u8, u32) = (0x00, 7);
/// The index of the first `:status` in the static table.
const STATUS: usize = 8;
/// The indexes of `:method: GET` and `:scheme: http`. `POST` and `https` follow them.
const GET: usize = 2;
const HTTP: usize = 6;
const SEEN: usize = 64;
const SLOTS: usize = 128;

pub(crate) struct Encoder {
    /// Each entry has its hash.
    table: Table<u32>,
    /// Entries so far, and the numbers of some of them. A field has two slots, which its hash chooses.
    inserted: u16,
    slots: [u16; SLOTS],
    /// The hashes of some fields that were sent once.
    seen: [u32; SEEN],
    /// The smallest size that the table had since the last block, if it was resized.
    smallest: Option<usize>,
}

impl Default for Encoder {
    fn default() -> Self {
        Self { table: Table::default(), inserted: 0, slots: [0; SLOTS], seen: [0; SEEN], smallest: None }
    }
}

impl Encoder {
    /// Applies the peer's `SETTINGS_HEADER_TABLE_SIZE`.
    pub(crate) fn limit_table(&mut self, bytes: usize) {
        let bytes = bytes.min(BYTES_MAX);
        if bytes != self.table.capacity() {
            self.table.resize(bytes);
            self.smallest = Some(self.smallest.map_or(bytes, |smallest| smallest.min(bytes)));
        }
    }

    /// Begins a block at the end of `out`. The peer must get every block, in order.
    pub(crate) fn block<'a>(&'a mut self, out: &'a mut Vec<u8>) -> BlockWriter<'a> {
        if let Some(smallest) = self.smallest.take() {
            integer(out, RESIZE, smallest);
            if smallest < self.table.capacity() {
                integer(out, RESIZE, self.table.capacity());
            }
        }
        BlockWriter { encoder: self, out }
    }
}

pub(crate) struct BlockWriter<'a> {
    encoder: &'a mut Encoder,
    out: &'a mut Vec<u8>,
}

impl BlockWriter<'_> {
    pub(crate) fn status(&mut self, status: StatusCode) {
        match [200, 204, 206, 304, 400, 404, 500].iter().position(|known| *known == status.as_u16()) {
            Some(at) => integer(self.out, INDEXED, STATUS + at),
            None => {
                integer(self.out, LITERAL, STATUS);
                string(self.out, status.as_str().as_bytes());
            }
        }
    }

    pub(crate) fn method_and_scheme(&mut self, method: &Method, is_https: bool) {
        match *method {
            Method::GET => integer(self.out, INDEXED, GET),
            Method::POST => integer(self.out, INDEXED, GET + 1),
            _ => self.field(b":method", method.as_str().as_bytes()),
        }
        integer(self.out, INDEXED, HTTP + usize::from(is_https));
    }

    pub(crate) fn content_length(&mut self, length: u64) {
        self.field(b"content-length", itoa::Buffer::new().format(length).as_bytes());
    }

    /// Adds a field. Its name is in lower case.
    pub(crate) fn field(&mut self, name: &[u8], value: &[u8]) {
        // Rules and scripts can make such values, for which strict peers reset the stream.
        let value = super::trim_blanks(value);
        // Each response has two of these, and looking for them would be in vain.
        if name.ends_with(b"-request-id") {
            return self.literal(LITERAL, name, value);
        }
        let Encoder { table, inserted, slots, seen, .. } = self.encoder;
        let hash = hash(name, value);
        let choices = [(hash >> 8) as usize % SLOTS, (hash >> 16) as usize % SLOTS];
        // A slot may name an entry that is gone or another field's, so the entry decides.
        let indexes = choices.map(|slot| STATIC.len() + 1 + usize::from(inserted.wrapping_sub(slots[slot])));
        // Values that differ only in the middle, as those of `Forwarded` do, have one hash. They would evict all others.
        let mut has_twin = false;
        for index in indexes {
            let Some(entry) = table.get(index).filter(|entry| entry.note == hash) else { continue };
            if entry.field() == (name, value) {
                return integer(self.out, INDEXED, index);
            }
            has_twin = true;
        }
        // Callers share connections to upstreams. One of them could guess another's credential in the table, by the size
        // of the blocks (RFC 7541 §7.1).
        let form = if matches!(name, b"authorization" | b"proxy-authorization" | b"cookie" | b"set-cookie") {
            NEVER_INDEXED
        } else if !has_twin
            && std::mem::replace(&mut seen[hash as usize % SEEN], hash) == hash
            && name.len() + value.len() + FIELD_OVERHEAD <= INDEXED_BYTES_MAX.min(table.capacity())
        {
            table.insert(Entry::new(name, value, hash));
            *inserted = inserted.wrapping_add(1);
            // It replaces the older of the two.
            slots[choices[usize::from(indexes[1] > indexes[0])]] = *inserted;
            INSERTED
        } else {
            LITERAL
        };
        self.literal(form, name, value);
    }

    /// Adds a credential, which neither enters the table nor is looked for in it.
    pub(crate) fn secret_field(&mut self, name: &[u8], value: &[u8]) {
        self.literal(NEVER_INDEXED, name, super::trim_blanks(value));
    }

    #[inline]
    fn literal(&mut self, form: (u8, u32), name: &[u8], value: &[u8]) {
        let name_index = static_index(name);
        integer(self.out, form, name_index);
        if name_index == 0 {
            string(self.out, name);
        }
        string(self.out, value);
    }
}

/// For each length of a name, a bit for each static entry that has it.
const BY_LENGTH: [u64; 32] = {
    let (mut by_length, mut at) = ([0; 32], 0);
    while at < STATIC.len() {
        by_length[STATIC[at].0.len()] |= 1 << at;
        at += 1;
    }
    by_length
};

/// The index of a name in the static table, or 0.
fn static_index(name: &[u8]) -> usize {
    let mut candidates = BY_LENGTH.get(name.len()).copied().unwrap_or_default();
    while let Some((known, _)) = STATIC.get(candidates.trailing_zeros() as usize) {
        if known.as_bytes().first() == name.first() && known.as_bytes() == name {
            return candidates.trailing_zeros() as usize + 1;
        }
        candidates &= candidates - 1;
    }
    0
}

/// Mixes the lengths and the outer bytes. A collision costs a comparison, and puts a field into the table too early or not at all.
fn hash(name: &[u8], value: &[u8]) -> u32 {
    let short = |bytes: &[u8]| match (bytes.first_chunk(), bytes.last_chunk()) {
        (Some(first), Some(last)) => u64::from(u32::from_le_bytes(*first)) << 32 | u64::from(u32::from_le_bytes(*last)),
        _ => bytes.iter().fold(0, |word, byte| word << 8 | u64::from(*byte)),
    };
    let last = |bytes: &[u8]| bytes.last_chunk().map_or_else(|| short(bytes), |word| u64::from_le_bytes(*word));
    let first = value.first_chunk().map_or(0, |word| u64::from_le_bytes(*word));
    let mix = |hash: u64, word: u64| (hash.rotate_left(29) ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    ([last(name), first, last(value), 0].into_iter().fold((name.len() << 16 | value.len()) as u64, mix) >> 32) as u32
}

#[inline]
fn integer(out: &mut Vec<u8>, (first_bits, prefix_bits): (u8, u32), number: usize) {
    let mask = (1 << prefix_bits) - 1;
    out.push(first_bits | number.min(mask) as u8);
    if let Some(mut rest) = number.checked_sub(mask) {
        while rest >= 0x80 {
            out.push(rest as u8 | 0x80);
            rest >>= 7;
        }
        out.push(rest as u8);
    }
}

#[inline]
fn string(out: &mut Vec<u8>, bytes: &[u8]) {
    integer(out, STRING, bytes.len());
    out.extend_from_slice(bytes);
}
