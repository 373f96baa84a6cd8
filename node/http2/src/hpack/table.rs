//! The tables that fields are indexed in: the static one, then the dynamic one with its newest entry first (RFC 7541 §2.3).

use std::collections::VecDeque;

/// What a field counts beside its name and value, in a table and in a header list.
pub(crate) const FIELD_OVERHEAD: usize = 32;
/// The size that a dynamic table begins with. The gateway never uses or allows a larger one.
pub(super) const BYTES_MAX: usize = 4096;

/// RFC 7541 appendix A. The first entry has the index 1.
pub(super) const STATIC: [(&str, &str); 61] = [
    (":authority", ""),
    (":method", "GET"),
    (":method", "POST"),
    (":path", "/"),
    (":path", "/index.html"),
    (":scheme", "http"),
    (":scheme", "https"),
    (":status", "200"),
    (":status", "204"),
    (":status", "206"),
    (":status", "304"),
    (":status", "400"),
    (":status", "404"),
    (":status", "500"),
    ("accept-charset", ""),
    ("accept-encoding", "gzip, deflate"),
    ("accept-language", ""),
    ("accept-ranges", ""),
    ("accept", ""),
    ("access-control-allow-origin", ""),
    ("age", ""),
    ("allow", ""),
    ("authorization", ""),
    ("cache-control", ""),
    ("content-disposition", ""),
    ("content-encoding", ""),
    ("content-language", ""),
    ("content-length", ""),
    ("content-location", ""),
    ("content-range", ""),
    ("content-type", ""),
    ("cookie", ""),
    ("date", ""),
    ("etag", ""),
    ("expect", ""),
    ("expires", ""),
    ("from", ""),
    ("host", ""),
    ("if-match", ""),
    ("if-modified-since", ""),
    ("if-none-match", ""),
    ("if-range", ""),
    ("if-unmodified-since", ""),
    ("last-modified", ""),
    ("link", ""),
    ("location", ""),
    ("max-forwards", ""),
    ("proxy-authenticate", ""),
    ("proxy-authorization", ""),
    ("range", ""),
    ("referer", ""),
    ("refresh", ""),
    ("retry-after", ""),
    ("server", ""),
    ("set-cookie", ""),
    ("strict-transport-security", ""),
    ("transfer-encoding", ""),
    ("user-agent", ""),
    ("vary", ""),
    ("via", ""),
    ("www-authenticate", ""),
];

pub(super) struct Entry<T> {
    /// The name, then the value.
    bytes: Box<[u8]>,
    name_length: usize,
    /// What the table's owner has computed for the field.
    pub(super) note: T,
}

impl<T> Entry<T> {
    pub(super) fn new(name: &[u8], value: &[u8], note: T) -> Self {
        Self { bytes: [name, value].concat().into(), name_length: name.len(), note }
    }

    pub(super) fn field(&self) -> (&[u8], &[u8]) {
        self.bytes.split_at(self.name_length)
    }

    fn size(&self) -> usize {
        self.bytes.len() + FIELD_OVERHEAD
    }
}

pub(super) struct Table<T> {
    entries: VecDeque<Entry<T>>,
    bytes: usize,
    capacity: usize,
}

impl<T> Default for Table<T> {
    fn default() -> Self {
        Self { entries: VecDeque::new(), bytes: 0, capacity: BYTES_MAX }
    }
}

impl<T> Table<T> {
    /// The dynamic entry with this index.
    #[inline]
    pub(super) fn get(&self, index: usize) -> Option<&Entry<T>> {
        self.entries.get(index.checked_sub(STATIC.len() + 1)?)
    }

    /// Adds an entry. One that is larger than the table empties it (RFC 7541 §4.4).
    pub(super) fn insert(&mut self, entry: Entry<T>) {
        self.bytes += entry.size();
        self.entries.push_front(entry);
        self.evict();
    }

    pub(super) fn capacity(&self) -> usize {
        self.capacity
    }

    pub(super) fn resize(&mut self, capacity: usize) {
        self.capacity = capacity;
        self.evict();
    }

    fn evict(&mut self) {
        while self.bytes > self.capacity
            && let Some(oldest) = self.entries.pop_back()
        {
            self.bytes -= oldest.size();
        }
    }
}
