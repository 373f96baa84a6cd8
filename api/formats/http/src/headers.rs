//! Header lines as spans over one buffer: parsing copies the head once, an edit touches only its own line, and lines that
//! nobody edits are copied out as they came, neighbours together.

mod kind;
mod name_filter;
mod plain;
mod scan;
mod store;
mod swar;
#[cfg(test)]
mod tests;

use http::header::{HeaderMap, HeaderName, HeaderValue};

pub use kind::HeaderKind;
use name_filter::NameFilter;
pub use scan::printable_length;
use store::{EMPTY, Line, Store, span};

/// The headers of one message, in their order. Names are lower case; values are any bytes that HTTP allows in them
/// (RFC 9110 §5.5), so no control byte but the tab.
#[derive(Default)]
pub struct Headers {
    /// Boxed, as messages are moved often. `None` until there is a line.
    store: Option<Box<Store>>,
    /// The names of all lines, also of those that were removed.
    seen: NameFilter,
    has_nonstandard_names: bool,
}

impl Headers {
    /// No headers.
    #[inline]
    pub fn new() -> Self {
        Self::default()
    }

    /// Those of `head`, which `parsed` was parsed from. The caller limits both.
    pub fn of_head(head: &[u8], parsed: &[httparse::Header<'_>]) -> Self {
        let mut headers = Self::new();
        let Self { store, seen, has_nonstandard_names } = &mut headers;
        let Store { bytes, lines } = &mut **store.insert(Store::take());
        bytes.extend_from_slice(head);
        let offset = |part: &[u8]| (part.as_ptr() as usize).wrapping_sub(head.as_ptr() as usize);
        lines.extend(parsed.iter().map(|header| {
            // An empty value has no reliable position.
            let value = if header.value.is_empty() { 0 } else { offset(header.value) };
            let at = offset(header.name.as_bytes());
            let name = &mut bytes[at..at + header.name.len()];
            *has_nonstandard_names |= swar::lower(name);
            seen.add(name);
            let kind = HeaderKind::of(name);
            let (name_end, value_end) = (at + header.name.len(), value + header.value.len());
            let is_as_sent = value == name_end + 2
                && bytes.get(name_end..value) == Some(b": ")
                && bytes.get(value_end..value_end + 2) == Some(b"\r\n");
            Line {
                name: span(at),
                name_length: span(header.name.len()),
                value: span(value),
                value_length: span(header.value.len()),
                kind,
                is_as_sent,
                is_sensitive: false,
            }
        }));
        headers
    }

    #[inline]
    fn store(&self) -> &Store {
        self.store.as_deref().unwrap_or(&EMPTY)
    }

    #[inline]
    fn store_mut(&mut self) -> &mut Store {
        self.store.get_or_insert_with(Store::take)
    }

    /// Whether there are none.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.store().lines.is_empty()
    }

    /// Whether a name has other bytes than letters, digits and hyphens; true also if that line was removed. See [`normalized_name`].
    #[inline]
    pub fn has_nonstandard_names(&self) -> bool {
        self.has_nonstandard_names
    }

    /// Bytes of all lines, those that were removed included.
    pub fn held_bytes(&self) -> usize {
        self.store().bytes.len()
    }

    /// Number of lines.
    #[inline]
    pub fn len(&self) -> usize {
        self.store().lines.len()
    }

    /// The value of the first line of this name, which is lower case.
    #[inline]
    pub fn get(&self, name: impl AsRef<str>) -> Option<&[u8]> {
        let name = name.as_ref().as_bytes();
        if self.seen.may_have(name) { self.find(name) } else { None }
    }

    fn find(&self, name: &[u8]) -> Option<&[u8]> {
        let Store { bytes, lines } = self.store();
        lines.iter().find(|line| line.is_named(name, bytes)).map(|line| line.value(bytes))
    }

    /// Whether there is a line of this name.
    #[inline]
    pub fn contains_key(&self, name: impl AsRef<str>) -> bool {
        self.get(name).is_some()
    }

    /// The values of all lines of this name, which is lower case.
    #[inline]
    pub fn get_all<'a, 'n>(&'a self, name: &'n str) -> impl Iterator<Item = &'a [u8]> + Clone + use<'a, 'n> {
        let Store { bytes, lines } = if self.seen.may_have(name.as_bytes()) { self.store() } else { &EMPTY };
        lines.iter().filter(move |line| line.is_named(name.as_bytes(), bytes)).map(|line| line.value(bytes))
    }

    /// The only value of this name; `None` if there is no line of it, or more than one.
    #[inline]
    pub fn get_one(&self, name: &str) -> Option<&[u8]> {
        if self.seen.may_have(name.as_bytes()) { self.find_one(name) } else { None }
    }

    fn find_one(&self, name: &str) -> Option<&[u8]> {
        let mut values = self.get_all(name);
        values.next().filter(|_| values.next().is_none())
    }

    /// All lines: names, which are ASCII, and values.
    #[inline]
    pub fn iter(&self) -> impl Iterator<Item = (&[u8], &[u8])> + Clone {
        let Store { bytes, lines } = self.store();
        lines.iter().map(|line| (line.name(bytes), line.value(bytes)))
    }

    /// All lines with their kinds.
    #[inline]
    pub fn lines(&self) -> impl Iterator<Item = (HeaderKind, &[u8], &[u8])> {
        let Store { bytes, lines } = self.store();
        lines.iter().map(|line| (line.kind, line.name(bytes), line.value(bytes)))
    }

    /// The same, each with whether its value was added as a sensitive one.
    #[inline]
    pub fn marked_lines(&self) -> impl Iterator<Item = (HeaderKind, &[u8], &[u8], bool)> {
        let Store { bytes, lines } = self.store();
        lines.iter().map(|line| (line.kind, line.name(bytes), line.value(bytes), line.is_sensitive))
    }

    /// The lines that the engine itself acts on: kinds and values.
    #[inline]
    pub fn kinds(&self) -> impl Iterator<Item = (HeaderKind, &[u8])> {
        let Store { bytes, lines } = self.store();
        lines.iter().filter(|line| line.kind != HeaderKind::Other).map(|line| (line.kind, line.value(bytes)))
    }

    /// Writes the lines whose kind `wanted` is true for.
    pub fn write(&self, out: &mut Vec<u8>, wanted: impl Fn(HeaderKind) -> bool) {
        let Store { bytes, lines } = self.store();
        // Enough for all that a head brought, and for the edits.
        out.reserve(bytes.len() + 4 * lines.len());
        // Lines that follow one another are copied at once.
        let mut run = 0..0;
        for line in lines.iter().filter(|line| wanted(line.kind)) {
            if !line.is_as_sent {
                out.extend_from_slice(&bytes[std::mem::take(&mut run)]);
                out.extend_from_slice(line.name(bytes));
                out.extend_from_slice(b": ");
                out.extend_from_slice(line.value(bytes));
                out.extend_from_slice(b"\r\n");
                continue;
            }
            let start = line.name as usize;
            if run.is_empty() {
                run.start = start;
            } else if start != run.end {
                out.extend_from_slice(&bytes[std::mem::replace(&mut run, start..start)]);
            }
            run.end = (line.value + line.value_length) as usize + 2;
        }
        out.extend_from_slice(&bytes[run]);
    }

    /// Adds a line. `name` is the name of a header, in lower case.
    pub fn append(&mut self, name: impl AsRef<str>, value: &HeaderValue) {
        self.push(name.as_ref(), value.as_bytes());
        if value.is_sensitive()
            && let Some(line) = self.store_mut().lines.last_mut()
        {
            line.is_sensitive = true;
        }
    }

    /// Adds a line and returns its kind. The caller vouches that the name is a token in lower case, and that the value
    /// [is one](is_header_value).
    pub fn append_valid(&mut self, name: &[u8], value: &[u8]) -> HeaderKind {
        let bytes = &mut self.store_mut().bytes;
        let start = bytes.len();
        bytes.reserve(name.len() + value.len() + 4);
        bytes.extend_from_slice(name);
        bytes.extend_from_slice(b": ");
        bytes.extend_from_slice(value);
        bytes.extend_from_slice(b"\r\n");
        self.end(start, name, value.len())
    }

    /// Adds a line that was made before: a name of this length in lower case, colon, one space, value, line end. The caller vouches
    /// that it is one.
    pub fn append_line(&mut self, line: &str, name_length: usize) {
        let Some(name) = line.get(..name_length) else { return };
        let start = self.held_bytes();
        self.store_mut().bytes.extend_from_slice(line.as_bytes());
        let value_length = line.len().saturating_sub(name_length + 4);
        debug_assert!(line.get(name_length..name_length + 2) == Some(": ") && line.ends_with("\r\n"));
        self.end(start, name.as_bytes(), value_length);
    }

    /// Adds a line, unless the value has a control byte other than the tab; whether it did.
    pub fn try_append(&mut self, name: &HeaderName, value: &[u8]) -> bool {
        let is_valid = is_header_value(value);
        if is_valid {
            self.push(name.as_str(), value);
        }
        is_valid
    }

    /// Adds a line whose value `write` appends to what it is given. It is for values that the caller makes itself: it vouches that
    /// they have no control byte but the tab. For a constant name it is cheaper than [`Self::append`].
    #[inline(always)]
    pub fn append_with(&mut self, name: &HeaderName, write: impl FnOnce(&mut Vec<u8>)) {
        let name = name.as_str();
        let bytes = &mut self.store_mut().bytes;
        let start = bytes.len();
        bytes.extend_from_slice(name.as_bytes());
        bytes.extend_from_slice(b": ");
        let value = start + name.len() + 2;
        write(bytes);
        let length = bytes.len().saturating_sub(value);
        debug_assert!(bytes.get(value..).is_some_and(is_header_value));
        bytes.extend_from_slice(b"\r\n");
        self.end(start, name.as_bytes(), length);
    }

    /// The same for a value at hand.
    #[inline(always)]
    pub fn append_own(&mut self, name: &HeaderName, value: impl AsRef<[u8]>) {
        self.append_with(name, |line| line.extend_from_slice(value.as_ref()));
    }

    /// Adds all lines of `from`.
    pub fn extend(&mut self, from: &Self) {
        let Some(added) = from.store.as_deref() else { return };
        let Store { bytes, lines } = self.store_mut();
        let start = span(bytes.len());
        bytes.extend_from_slice(&added.bytes);
        lines.extend(added.lines.iter().map(|line| Line {
            name: line.name + start,
            value: line.value + start,
            ..*line
        }));
        self.seen.join(from.seen);
        self.has_nonstandard_names |= from.has_nonstandard_names;
    }

    /// Adds the lines of this name that `from` has.
    pub fn copy(&mut self, name: impl AsRef<str>, from: &Self) {
        for value in from.get_all(name.as_ref()) {
            self.push(name.as_ref(), value);
        }
    }

    /// Adds a line in place of those of the same name.
    pub fn insert(&mut self, name: &HeaderName, value: &HeaderValue) {
        self.remove(name);
        self.append(name, value);
    }

    /// Removes all lines of this name; whether there was one.
    #[inline]
    pub fn remove(&mut self, name: impl AsRef<str>) -> bool {
        let name = name.as_ref().as_bytes();
        self.seen.may_have(name) && self.remove_lines(name)
    }

    fn remove_lines(&mut self, name: &[u8]) -> bool {
        let Store { bytes, lines } = self.store_mut();
        let before = lines.len();
        lines.retain(|line| !line.is_named(name, bytes));
        lines.len() < before
    }

    /// Removes all lines of this name, and those that are the same to some servers: see [`normalized_name`].
    #[inline(always)]
    pub fn remove_all_spellings(&mut self, name: impl AsRef<str>) {
        let name = name.as_ref();
        if !self.has_nonstandard_names && !swar::has_nonstandard(name.as_bytes()) {
            self.remove(name);
        } else {
            self.remove_normalized(name);
        }
    }

    #[cold]
    fn remove_normalized(&mut self, name: &str) {
        self.retain(|other, _| !normalized_name(other).eq(normalized_name(name.as_bytes())));
    }

    /// Keeps the lines that `keep` is true for.
    #[inline]
    pub fn retain(&mut self, mut keep: impl FnMut(&[u8], &[u8]) -> bool) {
        if let Some(Store { bytes, lines }) = self.store.as_deref_mut() {
            lines.retain(|line| keep(line.name(bytes), line.value(bytes)));
        }
    }

    /// Gives back the room for edits, for headers that are kept long.
    pub fn shrink_to_fit(&mut self) {
        if let Some(Store { bytes, lines }) = self.store.as_deref_mut() {
            bytes.shrink_to_fit();
            lines.shrink_to_fit();
        }
    }

    /// The same lines as a map of the `http` crate.
    pub fn to_map(&self) -> HeaderMap {
        let mut map = HeaderMap::with_capacity(self.len());
        for (name, value) in self.iter() {
            if let (Ok(name), Ok(value)) = (HeaderName::from_bytes(name), HeaderValue::from_bytes(value)) {
                map.append(name, value);
            }
        }
        map
    }

    fn push(&mut self, name: &str, value: &[u8]) {
        self.append_valid(name.as_bytes(), value);
    }

    /// Adds the line that was written from `start` on, and returns its kind. Inlined, so that the compiler classifies
    /// a constant name.
    #[inline(always)]
    fn end(&mut self, start: usize, name: &[u8], value_length: usize) -> HeaderKind {
        self.has_nonstandard_names |= swar::has_nonstandard(name);
        self.seen.add(name);
        let kind = HeaderKind::of(name);
        self.store_mut().lines.push(Line::as_sent(start, name.len(), value_length, kind));
        kind
    }
}

/// A name in lower case as servers see it that make variables of headers (RFC 3875 §4.1.18): many take `_` for `-`, some `.` or any
/// byte but letters and digits.
pub fn normalized_name(name: &[u8]) -> impl Iterator<Item = u8> {
    name.iter().map(|byte| if swar::is_nonstandard(*byte) { b'-' } else { *byte })
}

/// Whether a value has no control byte but the tab. Most are plain, which eight bytes at a time tell.
pub fn is_header_value(value: &[u8]) -> bool {
    !swar::has_control(value) || value.iter().all(|byte| (*byte >= b' ' && *byte != 0x7f) || *byte == b'\t')
}

impl Drop for Headers {
    #[inline]
    fn drop(&mut self) {
        if let Some(store) = self.store.take() {
            store.give();
        }
    }
}

impl Clone for Headers {
    fn clone(&self) -> Self {
        let mut copy = Self::new();
        copy.extend(self);
        copy
    }
}

impl std::fmt::Debug for Headers {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // Names only: values may be credentials.
        f.debug_list().entries(self.iter().map(|(name, _)| String::from_utf8_lossy(name))).finish()
    }
}

impl From<&HeaderMap> for Headers {
    fn from(map: &HeaderMap) -> Self {
        let mut headers = Self::new();
        for (name, value) in map {
            headers.append(name, value);
        }
        headers
    }
}

impl<'a> FromIterator<(&'a HeaderName, &'a HeaderValue)> for Headers {
    fn from_iter<I: IntoIterator<Item = (&'a HeaderName, &'a HeaderValue)>>(lines: I) -> Self {
        let mut headers = Self::new();
        for (name, value) in lines {
            headers.append(name, value);
        }
        headers
    }
}
