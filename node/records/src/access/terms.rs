//! Reads from a record what it is found by. Parsing its JSON would cost several times as much as compressing it, so this looks
//! for keys. A quote within a string is escaped, so no text can pose as a key. A recorded body or header can, but only after
//! `entry.common`, and there every occurrence counts: it can add a term, and never hide one.

use std::{ops::RangeInclusive, sync::LazyLock};

use chrono::NaiveDate;
use memchr::{
    memchr,
    memmem::{self, Finder},
};

use super::{
    SECOND,
    keys::{Positions, is, strip},
};

const API_SERVICE: &[u8] = b"default.octelium-api";
/// The lengths at which the names of models are indexed.
const PREFIX_BYTES: [usize; 7] = [0, 2, 4, 6, 8, 12, 16];
/// The IDs and names of a chain of tasks are within this.
const TASK_BYTES: usize = 1024;
/// A record's version is within this.
const VERSION_BYTES: usize = 80;

/// A record's place in the order of all records, on any node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Position {
    /// Its `endedAt`, in Unix time.
    pub nanos: i64,
    /// Its `metadata.id`.
    pub id: u128,
}

impl Position {
    /// `None` if the line isn't a record.
    pub fn of(line: &[u8]) -> Option<Self> {
        let id = std::str::from_utf8(text(after(&KEYS.id, line)?)).ok()?;
        Some(Self { nanos: ended(line)?, id: u128::from_str_radix(id, 16).ok()? })
    }
}

/// What records are found by. A search may also return some without it, so a term grants no right.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Term<'a> {
    /// The record's own, or a request ID of a proxy or an upstream.
    Id(&'a str),
    /// By name.
    User(&'a str),
    /// By its canonical name.
    Service(&'a str),
    /// The uid of the Service's Namespace, or of the team for which the request was made.
    Team(&'a str),
    /// The requested, effective or reported one.
    Model(&'a str),
    /// The start of such a name.
    ModelPrefix(&'a str),
    /// The ID or name of its task, or of one above that.
    Task(&'a str),
    /// The name of its Credential.
    Key(&'a str),
    /// It has started a task.
    TaskStart,
    /// It wasn't allowed.
    Denied,
    /// It has any sign of a failure, if only of one attempt.
    Failed,
    /// A shadow has a finding.
    Shadow,
    /// The control API, the console, or an asset of the portal.
    Administration,
    /// Anything else.
    Ordinary,
}

/// Indexes hold hashes of these numbers.
#[derive(Clone, Copy)]
enum Field {
    Id = 1,
    User = 2,
    Service = 3,
    Team = 4,
    Model = 5,
    ModelPrefix = 6,
    Denied = 7,
    Failed = 8,
    Shadow = 9,
    Administration = 10,
    Ordinary = 11,
    Task = 12,
    TaskStart = 13,
    Key = 14,
}

impl Field {
    /// Part of the index's format. A collision only costs a search some work.
    fn hash(self, value: &[u8]) -> u32 {
        let mix = |hash: u64, word: u64| {
            let product = u128::from(hash ^ word) * 0x9e37_79b9_7f4a_7c15;
            (product >> 64) as u64 ^ product as u64
        };
        let (words, rest) = value.as_chunks();
        let hash = words.iter().fold(mix(self as u64, 0), |hash, word| mix(hash, u64::from_le_bytes(*word)));
        let last = rest.iter().fold(1, |word, byte| word << 8 | u64::from(*byte));
        mix(mix(hash, last), 0) as u32
    }
}

impl Term<'_> {
    /// `None` if any record may have it: the index has texts as JSON spells them.
    pub(super) fn hash(self) -> Option<u32> {
        let (field, text) = match self {
            Self::Id(id) => (Field::Id, id),
            Self::User(name) => (Field::User, name),
            Self::Service(name) => (Field::Service, name),
            Self::Team(uid) => (Field::Team, uid),
            Self::Model(name) => (Field::Model, name),
            Self::ModelPrefix(start) => {
                (Field::ModelPrefix, PREFIX_BYTES.iter().rev().find_map(|bytes| start.get(..*bytes))?)
            }
            Self::Task(task) => (Field::Task, task),
            Self::Key(name) => (Field::Key, name),
            Self::TaskStart => (Field::TaskStart, ""),
            Self::Denied => (Field::Denied, ""),
            Self::Failed => (Field::Failed, ""),
            Self::Shadow => (Field::Shadow, ""),
            Self::Administration => (Field::Administration, ""),
            Self::Ordinary => (Field::Ordinary, ""),
        };
        let is_plain = text.bytes().all(|byte| matches!(byte, b' '..=b'~') && !matches!(byte, b'"' | b'\\'));
        is_plain.then(|| field.hash(text.as_bytes()))
    }
}

struct Keys {
    id: Finder<'static>,
    ended: Finder<'static>,
    denied: Finder<'static>,
    uid: Finder<'static>,
    name: Finder<'static>,
}

static KEYS: LazyLock<Keys> = LazyLock::new(|| Keys {
    id: Finder::new(r#""id":""#),
    ended: Finder::new(r#""endedAt":""#),
    denied: Finder::new(r#""status":"DENIED""#),
    uid: Finder::new(r#""uid":""#),
    name: Finder::new(r#""name":""#),
});

fn after<'a>(key: &Finder<'_>, bytes: &'a [u8]) -> Option<&'a [u8]> {
    Some(&bytes[key.find(bytes)? + key.needle().len()..])
}

/// Up to the next quote.
fn text(bytes: &[u8]) -> &[u8] {
    &bytes[..memchr(b'"', bytes).unwrap_or_default()]
}

fn member<'a>(key: &Finder<'_>, bytes: &'a [u8]) -> &'a [u8] {
    after(key, bytes).map(text).unwrap_or_default()
}

/// A record's ID as it is written.
pub(super) fn id(line: &[u8]) -> &[u8] {
    member(&KEYS.id, line)
}

/// From the earliest to the latest end of these records.
pub(super) fn period(records: &[u8]) -> Option<RangeInclusive<i64>> {
    let mut ends = lines(records).filter_map(ended);
    let first = ends.next()?;
    Some(ends.fold(first..=first, |all, end| end.min(*all.start())..=end.max(*all.end())))
}

pub(super) fn ended(line: &[u8]) -> Option<i64> {
    parse_time(after(&KEYS.ended, line)?)
}

/// Reads the time at the start of `text`, like `2026-12-31T23:59:59.123456Z`. It is never negative.
pub(super) fn parse_time(text: &[u8]) -> Option<i64> {
    let number = |at: usize, digits: usize| {
        text.get(at..at + digits)?.iter().try_fold(0, |sum, digit| Some(sum * 10 + char::from(*digit).to_digit(10)?))
    };
    let date = NaiveDate::from_ymd_opt(number(0, 4)? as i32, number(5, 2)?, number(8, 2)?)?;
    let seconds = date.and_hms_opt(number(11, 2)?, number(14, 2)?, number(17, 2)?)?.and_utc().timestamp();
    let digits = text.get(20..)?.iter().take(9).take_while(|digit| digit.is_ascii_digit()).count();
    let nanos = number(20, digits)? * 10u32.pow(9 - digits as u32);
    seconds.checked_mul(SECOND)?.checked_add(nanos.into()).filter(|time| *time >= 0)
}

/// Replaces `hashes` with those of a record's terms, and returns when it ended. `None` if the line isn't a record.
pub(super) fn read(line: &[u8], hashes: &mut Vec<u32>) -> Option<i64> {
    hashes.clear();
    let from_end = after(&KEYS.ended, line)?;
    let mut found = Found { id: id(line), ..Found::default() };
    let mut add = |field: Field, value: &[u8]| hashes.push(field.hash(value));

    let info = found.read_common(from_end, &mut add)?;
    found.read_rest(info, &mut add);
    found.finish(&mut add);
    parse_time(from_end)
}

/// What is known of a record's terms only at its end.
#[derive(Default)]
struct Found<'a> {
    id: &'a [u8],
    service: Option<&'a [u8]>,
    task: Option<&'a [u8]>,
    credential: Option<&'a [u8]>,
    is_denied: bool,
    is_asset: bool,
    has_failed: bool,
    has_shadow: bool,
}

impl<'a> Found<'a> {
    /// Reads `entry.common`, and returns the line from the value of `entry.info` on.
    fn read_common(&mut self, bytes: &'a [u8], add: &mut impl FnMut(Field, &[u8])) -> Option<&'a [u8]> {
        for brace in Positions::new(b'{', bytes) {
            let (before, value) = bytes.split_at(brace);
            let [key @ .., b':'] = before else { continue };
            if is(key, br#""userRef""#) {
                add(Field::User, member(&KEYS.name, value));
            } else if is(key, br#""serviceRef""#) {
                add(Field::Service, self.service.insert(member(&KEYS.name, value)));
            } else if is(key, br#""namespaceRef""#) {
                add(Field::Team, member(&KEYS.uid, value));
            } else if is(key, br#""info""#) {
                self.is_denied = KEYS.denied.find(before).is_some();
                return Some(value);
            }
        }
        None
    }

    fn read_rest(&mut self, bytes: &'a [u8], add: &mut impl FnMut(Field, &[u8])) {
        let is_model = strip(bytes, br#"{"llm""#).is_some();
        if is_model {
            add(Field::ModelPrefix, b"");
        }

        let mut is_after_address = false;
        for colon in Positions::new(b':', bytes) {
            let key = &bytes[..colon];
            let [.., letter, b'"'] = key else { continue };
            // The key's last letter rules out all but one or two.
            match (letter, &bytes[colon + 1..]) {
                (b'd' | b'D', [b'"', value @ ..]) if is(&key[..colon - 2], b"equestI") && text(value) != self.id => {
                    add(Field::Id, text(value));
                }
                (b'd' | b'e', [b'"', value @ ..]) if is_model && names_model(key) => add_model(text(value), add),
                (b'e', _) if is(key, br#""cause""#) => self.has_failed = true,
                (b'e', value) if is(key, br#""response""#) => {
                    self.has_failed |= matches!(strip(value, br#"{"code":"#), Some([b'4'..=b'9', ..]));
                }
                (b'd', [b't', ..]) => self.has_failed |= is(key, br#""isAborted""#),
                (b'r', [b't', ..]) => self.has_failed |= is(key, br#"Error""#),
                (b'r', [b'{', ..]) => self.has_failed |= is(key, br#""error""#),
                (b's', _) if is(key, br#""grpcStatus""#) => self.has_failed = true,
                (b's', _) => is_after_address |= is(key, br#""clientAddress""#),
                // A plugin has ended the request. Before the address, budgets and guards have the same key.
                (b'n', _) => self.has_failed |= is_after_address && is(key, br#""plugin""#),
                (b'h', value) if is(key, br#""path""#) => self.is_asset |= strip(value, br#""/assets/"#).is_some(),
                (b'w', [b'[', ..]) => self.has_shadow |= is(key, br#""shadow""#),
                (b'm', [b'{', team @ ..]) if is(key, br#""team""#) => {
                    add(Field::Team, member(&KEYS.uid, &team[..team.len().min(256)]));
                }
                // These are a record's last members, so no recorded body can take their place.
                (b'y', [b'{', value @ ..]) if is(key, br#""key""#) => self.credential = strip(value, br#""name":""#),
                (b'k', [b'{', task @ ..]) if is(key, br#""task""#) => self.task = Some(task),
                (b't', [b'{', ..]) if self.task.is_some() && is(key, br#""start""#) => add(Field::TaskStart, b""),
                _ => {}
            }
        }
    }

    fn finish(&self, add: &mut impl FnMut(Field, &[u8])) {
        add(Field::Id, self.id);
        if let Some(name) = self.credential {
            add(Field::Key, text(name));
        }
        if let Some(task) = self.task.map(|task| &task[..task.len().min(TASK_BYTES)]) {
            for key in [&KEYS.id, &KEYS.name] {
                key.find_iter(task).for_each(|at| add(Field::Task, text(&task[at + key.needle().len()..])));
            }
        }

        let is_administration = self.service.map_or(self.is_asset && !self.is_denied, |name| name == API_SERVICE);
        add(if is_administration { Field::Administration } else { Field::Ordinary }, b"");
        let marks =
            [(Field::Denied, self.is_denied), (Field::Failed, self.has_failed), (Field::Shadow, self.has_shadow)];
        marks.into_iter().filter(|(_, is_so)| *is_so).for_each(|(field, _)| add(field, b""));
    }
}

#[inline]
fn names_model(key: &[u8]) -> bool {
    is(key, br#""requested""#) || is(key, br#""effective""#) || is(key, br#""reported""#)
}

fn add_model(model: &[u8], add: &mut impl FnMut(Field, &[u8])) {
    add(Field::Model, model);
    // Every record of a model has the empty one.
    PREFIX_BYTES[1..].iter().map_while(|bytes| model.get(..*bytes)).for_each(|start| add(Field::ModelPrefix, start));
}

/// Whether the release that has written these lines names keys in records.
pub(super) fn names_keys(lines: &[u8]) -> bool {
    memmem::find(&lines[..lines.len().min(VERSION_BYTES)], br#""recordVersion":"#).is_some()
}

/// The lines that have this text, with their ends. The others aren't even told apart, which halves the work.
pub fn lines_with<'a>(mut bytes: &'a [u8], text: &'a [u8]) -> impl Iterator<Item = &'a [u8]> {
    let finder = Finder::new(text);
    std::iter::from_fn(move || {
        let at = finder.find(bytes)?;
        let (through, after) = bytes.split_at(at + memchr(b'\n', &bytes[at..])? + 1);
        bytes = after;
        Some(&through[memchr::memrchr(b'\n', &through[..at]).map_or(0, |end| end + 1)..])
    })
}

/// Each line with its end.
pub(super) fn lines(bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut start = 0;
    memchr::memchr_iter(b'\n', bytes).map(move |end| &bytes[std::mem::replace(&mut start, end + 1)..=end])
}
