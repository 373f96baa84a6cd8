//! Replaces the references in JSON or in server-sent events, wherever the network has cut them. It holds back only the string
//! that it replaces, so a response may have any size.

use std::{mem::take, sync::LazyLock};

use memchr::{memchr, memchr2, memchr3, memmem::Finder};

use super::{Kind, Layout, NOWHERE, Place};
use crate::json::{self, Json};

/// What lies deeper passes unread.
const DEPTH_MAX: usize = 32;
/// These are the only references in Anthropic's deltas.
static IN_DELTAS: LazyLock<[Finder<'static>; 2]> = LazyLock::new(|| ["encrypted_", "file_id"].map(Finder::new));

/// Returns what replaces a string, if anything does.
type Replace<'a> = &'a mut dyn FnMut(Kind, &str) -> Option<String>;

/// One response on its way.
#[derive(Debug, Default)]
pub struct Scanner {
    layout: Layout,
    is_sse: bool,
    /// The objects (`true`) and arrays that are open.
    open: Vec<(Place, bool)>,
    /// How many more are open that have no references.
    skipped: usize,
    /// That of the member whose key was read last; `None` before a key.
    member: Option<Place>,
    string: Option<Role>,
    is_escaped: bool,
    is_line_empty: bool,
    /// A key or reference so far, with its quote.
    held: Vec<u8>,
    item: Option<Box<Item>>,
    /// Whether events have other references at their top than their item's ID.
    has_more_at_top: bool,
}

#[derive(Debug, Clone, Copy)]
enum Role {
    Key,
    Reference(Kind),
    Other,
}

/// The item that the last event was about. Nearly all events are deltas that repeat its ID, and these aren't parsed.
#[derive(Debug)]
struct Item {
    raw: Finder<'static>,
    replacement: String,
    /// Where the last event had it.
    offset: usize,
}

/// A piece, of which all before `copied` is in `out`.
struct Output<'a> {
    piece: &'a [u8],
    copied: usize,
    out: Vec<u8>,
}

impl Output<'_> {
    fn replace(&mut self, start: usize, end: usize, bytes: &[u8]) {
        if self.copied == 0 {
            self.out.reserve(self.piece.len() + self.piece.len() / 4 + 64);
        }
        self.out.extend_from_slice(&self.piece[self.copied..start]);
        self.out.extend_from_slice(bytes);
        self.copied = end;
    }
}

impl Scanner {
    /// Before a response's first byte.
    pub fn new(is_sse: bool) -> Self {
        Self::with_layout(Layout::Common, is_sse)
    }

    /// The same for any layout.
    pub fn with_layout(layout: Layout, is_sse: bool) -> Self {
        Self { layout, is_sse, ..Self::default() }
    }

    /// The bytes that it holds.
    pub fn held_bytes(&self) -> usize {
        self.held.len()
    }

    /// What goes on in place of the next piece; `None` if that stays as it is.
    pub fn push(&mut self, piece: &[u8], replace: Replace<'_>) -> Option<Vec<u8>> {
        let (mut output, mut at) = (Output { piece, copied: 0, out: Vec::new() }, 0);
        if let Some(role) = self.string.take() {
            at = self.read_string(role, 0, 0, &mut output, replace);
        }
        while at < piece.len() {
            if self.open.is_empty() {
                let Some(start) = memchr(b'{', &piece[at..]).map(|offset| at + offset) else { break };
                at = self.pass_delta(start, &mut output).unwrap_or_else(|| {
                    self.open.push(((None, Some(self.layout.top())), true));
                    (self.member, self.skipped, self.is_line_empty) = (None, 0, false);
                    start + 1
                });
                continue;
            }
            let (byte, was_line_empty) = (piece[at], take(&mut self.is_line_empty));
            at += 1;
            match byte {
                b'"' => {
                    let role = self.place().map_or(Role::Key, |(kind, _)| kind.map_or(Role::Other, Role::Reference));
                    at = self.read_string(role, at - 1, at, &mut output, replace);
                }
                b'{' | b'[' => match self.place().filter(|place| *place != NOWHERE && self.open.len() < DEPTH_MAX) {
                    Some(place) => {
                        self.open.push((place, byte == b'{'));
                        self.member = None;
                    }
                    None => self.skipped += 1,
                },
                b'}' | b']' if self.skipped > 0 => self.skipped -= 1,
                b'}' | b']' => _ = self.open.pop(),
                b',' => self.member = None,
                // A broken event doesn't keep the next one from being read.
                b'\n' if was_line_empty && self.is_sse => self.open.clear(),
                b'\n' => self.is_line_empty = true,
                b'\r' => self.is_line_empty = was_line_empty,
                _ => {}
            }
        }
        (output.copied > 0).then(|| {
            output.replace(piece.len(), piece.len(), &[]);
            output.out
        })
    }

    /// That of the next value; `None` if a key comes next.
    fn place(&self) -> Option<Place> {
        match self.open.last() {
            _ if self.skipped > 0 => Some(NOWHERE),
            Some((place, false)) => Some(*place),
            _ => self.member,
        }
    }

    /// Passes the event at `start` if it is a usual delta, and returns its end.
    fn pass_delta(&mut self, start: usize, output: &mut Output<'_>) -> Option<usize> {
        let rest = &output.piece[start..];
        // Once for each line, or the time would grow with the square of its length.
        if !self.is_sse || !output.piece[..start].trim_ascii_end().ends_with(b"\ndata:") {
            return None;
        }
        let Some(item) = self.item.as_mut().filter(|_| !self.has_more_at_top) else {
            let line =
                &rest[..rest.starts_with(br#"{"type":"content_block_delta""#).then(|| memchr(b'\n', rest))??];
            let is_plain =
                line.trim_ascii_end().ends_with(b"}") && IN_DELTAS.iter().all(|key| key.find(line).is_none());
            return is_plain.then_some(start + line.len());
        };
        let line = &rest[..1 + memchr2(b'{', b'\n', &rest[1..])?];
        if rest[line.len()] != b'\n' || !line.trim_ascii_end().ends_with(b"}") {
            return None;
        }
        let raw = item.raw.needle();
        if !line.get(item.offset..).is_some_and(|rest| rest.starts_with(raw)) {
            item.offset = item.raw.find(line)?;
        }
        if !line[..item.offset].trim_ascii_end().ends_with(br#""item_id":"#) {
            return None;
        }
        output.replace(start + item.offset, start + item.offset + raw.len(), item.replacement.as_bytes());
        Some(start + line.len())
    }

    /// Reads a string, or the piece's part of it, which begins at `start`. Returns where the piece goes on.
    fn read_string(
        &mut self,
        role: Role,
        start: usize,
        from: usize,
        output: &mut Output<'_>,
        replace: Replace<'_>,
    ) -> usize {
        let piece = output.piece;
        let found = self.string_end(piece, from);
        let (end, was_held) = (found.unwrap_or(piece.len()), !self.held.is_empty());
        self.string = found.is_none().then_some(role);
        if matches!(role, Role::Other) {
            return end;
        }
        if was_held || found.is_none() {
            self.held.extend_from_slice(&piece[start..end]);
        }
        if found.is_none() {
            if matches!(role, Role::Reference(_)) {
                output.replace(start, end, &[]);
            }
            return end;
        }
        let held = take(&mut self.held);
        let quoted = if was_held { &held } else { &piece[start..end] };
        let Role::Reference(kind) = role else {
            let scope = self.open.last().and_then(|((_, scope), _)| *scope);
            let key = match quoted.contains(&b'\\') {
                true => &Json::new(quoted).text().unwrap_or_default().into_owned().into_bytes(),
                false => &quoted[1..quoted.len() - 1],
            };
            self.member = Some(scope.map_or(NOWHERE, |scope| scope.member(key)));
            return end;
        };
        let text = Json::new(quoted).text().filter(|text| !text.is_empty());
        let Some(replacement) = text.and_then(|text| replace(kind, &text)).map(|text| json::string(&text)) else {
            if was_held {
                output.replace(start, end, quoted);
            }
            return end;
        };
        output.replace(start, end, replacement.as_bytes());
        if self.is_sse && self.open.len() == 1 {
            self.has_more_at_top |= kind != Kind::Item;
            if !self.has_more_at_top && self.item.as_ref().is_none_or(|item| item.raw.needle() != quoted) {
                self.item = Some(Box::new(Item { raw: Finder::new(quoted).into_owned(), replacement, offset: 0 }));
            }
        }
        end
    }

    /// The position after the closing quote. A broken string ends with its line.
    fn string_end(&mut self, piece: &[u8], mut at: usize) -> Option<usize> {
        loop {
            if at < piece.len() && take(&mut self.is_escaped) {
                at += 1;
            }
            at += memchr3(b'"', b'\\', b'\n', &piece[at..])? + 1;
            (self.is_escaped, self.is_line_empty) = (piece[at - 1] == b'\\', piece[at - 1] == b'\n');
            if !self.is_escaped {
                return Some(at);
            }
        }
    }
}
