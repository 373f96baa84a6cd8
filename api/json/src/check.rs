//! Validates JSON (RFC 8259), and refuses a key that an object has twice: the provider might read the other one.

use std::{borrow::Cow, ops::Range};

use simdutf8::compat::from_utf8;

use super::{scan, unescape};

const DEPTH_MAX: usize = 128;
/// A short key takes five times its bytes in memory. A `logit_bias` for a whole vocabulary still fits.
const KEYS_MAX: usize = 1 << 19;
/// So many are compared sooner than sorted.
const FEW_KEYS: usize = 8;
const LONG_STRING_BYTES: usize = 1024;

/// Why a body is refused. It names a position and none of the body's text, which records must not hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{reason} at byte {at}")]
pub struct Malformed {
    reason: &'static str,
    at: usize,
}

/// What a check has found that a later reader can skip.
#[derive(Default)]
pub struct Found<'a> {
    /// Where the outermost object has its longest value.
    pub longest: Range<usize>,
    /// In their order, with their quotes.
    pub long_strings: Vec<&'a [u8]>,
}

/// Checks that `bytes` are one JSON value.
///
/// # Errors
/// The first fault.
pub fn check(bytes: &[u8]) -> Result<(), Malformed> {
    survey(bytes).map(drop)
}

/// As [`check`], and finds members in the same pass.
///
/// `number_of` gets the number of an object and a key in it, and returns a number for that member if it is wanted. The outermost
/// object is 0. The place of each wanted value, with the white space before it, is written to `spans` at its number.
///
/// # Errors
/// The first fault.
pub fn check_members(
    bytes: &[u8],
    number_of: impl FnMut(usize, &[u8]) -> Option<usize>,
    spans: &mut [Range<u32>],
) -> Result<(), Malformed> {
    run(bytes, number_of, spans).map(drop)
}

/// As [`check`], and returns what it has found.
///
/// # Errors
/// The first fault.
pub fn survey(bytes: &[u8]) -> Result<Found<'_>, Malformed> {
    run(bytes, |_, _| None, &mut [])
}

fn run<'a>(
    bytes: &'a [u8],
    number_of: impl FnMut(usize, &[u8]) -> Option<usize>,
    spans: &mut [Range<u32>],
) -> Result<Found<'a>, Malformed> {
    from_utf8(bytes).map_err(|error| Malformed { reason: "invalid UTF-8", at: error.valid_up_to() })?;
    let keys = Vec::with_capacity(if bytes.starts_with(b"\"") { 0 } else { 16 });
    let mut checker = Checker { bytes, at: 0, keys, number_of, spans, found: Found::default() };
    checker.value(0, Some(0))?;
    if checker.peek().is_some() { checker.fail("text after the end") } else { Ok(checker.found) }
}

struct Checker<'a, 's, F> {
    bytes: &'a [u8],
    at: usize,
    /// Those of all open objects.
    keys: Vec<Cow<'a, [u8]>>,
    number_of: F,
    spans: &'s mut [Range<u32>],
    found: Found<'a>,
}

impl<'a, F: FnMut(usize, &[u8]) -> Option<usize>> Checker<'a, '_, F> {
    fn fail<T>(&self, reason: &'static str) -> Result<T, Malformed> {
        Err(Malformed { reason, at: self.at })
    }

    /// The next byte that isn't white space.
    #[inline(always)]
    fn peek(&mut self) -> Option<u8> {
        loop {
            match *self.bytes.get(self.at)? {
                byte if byte > b' ' || !matches!(byte, b' ' | b'\t' | b'\n' | b'\r') => return Some(byte),
                _ => self.at += 1,
            }
        }
    }

    #[inline(always)]
    fn take(&mut self, one_of: &[u8]) -> bool {
        let is_next = self.bytes.get(self.at).is_some_and(|byte| one_of.iter().any(|one| one == byte));
        self.at += usize::from(is_next);
        is_next
    }

    fn value(&mut self, depth: usize, number: Option<usize>) -> Result<(), Malformed> {
        match self.peek() {
            Some(b'{' | b'[') if depth == DEPTH_MAX => self.fail("more than 128 levels of nesting"),
            Some(b'{') => self.object(depth, number),
            Some(b'[') => self.sequence(b']', |this| this.value(depth + 1, None)),
            Some(b'"') => self.string().map(drop),
            Some(b'-' | b'0'..=b'9') => self.number(),
            _ => {
                let mut words = ["true", "false", "null"].into_iter();
                let word = words.find(|word| self.bytes[self.at..].starts_with(word.as_bytes()));
                self.at += word.map_or_else(|| self.fail("no value"), |word| Ok(word.len()))?;
                Ok(())
            }
        }
    }

    fn sequence(&mut self, end: u8, item: impl Fn(&mut Self) -> Result<(), Malformed>) -> Result<(), Malformed> {
        self.at += 1;
        if self.peek() != Some(end) {
            item(self)?;
            while self.peek() == Some(b',') {
                self.at += 1;
                item(self)?;
            }
        }
        if self.take(&[end]) { Ok(()) } else { self.fail("no comma or closing bracket") }
    }

    fn object(&mut self, depth: usize, number: Option<usize>) -> Result<(), Malformed> {
        let (start, first) = (self.at, self.keys.len());
        self.sequence(b'}', |this| {
            let (key, is_plain) = if this.peek() == Some(b'"') { this.string()? } else { this.fail("no key")? };
            if this.keys.len() == KEYS_MAX {
                return this.fail("more than 524288 keys in an object and those around it");
            }
            let key = if is_plain { key.into() } else { unescape(key) };
            let number = number.and_then(|object| (this.number_of)(object, &key));
            this.keys.push(key);
            this.peek();
            if !this.take(b":") {
                return this.fail("no colon");
            }
            let start = this.at;
            this.value(depth + 1, number)?;
            if depth == 0 && this.at - start > this.found.longest.len() {
                this.found.longest = super::skip_separators(this.bytes, start)..this.at;
            }
            if let Some(span) = number.and_then(|number| this.spans.get_mut(number)) {
                *span = start as u32..this.at as u32;
            }
            Ok(())
        })?;
        let keys = &mut self.keys[first..];
        let has_twice = if keys.len() <= FEW_KEYS {
            (1..keys.len()).any(|index| keys[..index].contains(&keys[index]))
        } else {
            keys.sort_unstable_by(|one, other| (one.len(), one).cmp(&(other.len(), other)));
            keys.windows(2).any(|pair| pair[0] == pair[1])
        };
        if has_twice {
            return Err(Malformed { reason: "a duplicate key in the object", at: start });
        }
        self.keys.truncate(first);
        Ok(())
    }

    /// What stands between the quotes, and whether that is known to have no escapes.
    #[inline(always)]
    fn string(&mut self) -> Result<(&'a [u8], bool), Malformed> {
        let start = self.at + 1;
        self.at = scan::plain_end(self.bytes, start);
        let is_plain = self.bytes.get(self.at) == Some(&b'"');
        if !is_plain {
            self.rest_of_string()?;
            if self.at - start >= LONG_STRING_BYTES {
                self.found.long_strings.push(&self.bytes[start - 1..=self.at]);
            }
        }
        self.at += 1;
        Ok((&self.bytes[start..self.at - 1], is_plain))
    }

    /// Moves to the closing quote.
    fn rest_of_string(&mut self) -> Result<(), Malformed> {
        loop {
            let end = match self.bytes[self.at..] {
                [b'"', ..] => return Ok(()),
                // Some clients escape all but ASCII, so that the next of these is near.
                [b'\\', b'u', a, b, c, d, ..] if [a, b, c, d].iter().all(u8::is_ascii_hexdigit) => {
                    scan::plain_end(self.bytes, self.at + 6)
                }
                [b'\\', b'/' | b'b' | b'f', ..] => scan::plain_end(self.bytes, self.at + 2),
                [b'\\', b'"' | b'\\' | b'n' | b'r' | b't', ..] => scan::usual_end(self.bytes, self.at + 2),
                [b'\\', ..] => return self.fail("an invalid escape"),
                [0..b' ', ..] => return self.fail("a control character in a string"),
                [_, ..] => scan::usual_end(self.bytes, self.at),
                [] => return self.fail("no closing quote"),
            };
            self.at = end;
        }
    }

    fn number(&mut self) -> Result<(), Malformed> {
        self.take(b"-");
        if !self.take(b"0") {
            self.digits()?;
        }
        if self.take(b".") {
            self.digits()?;
        }
        if self.take(b"eE") {
            self.take(b"+-");
            self.digits()?;
        }
        Ok(())
    }

    fn digits(&mut self) -> Result<(), Malformed> {
        let count = self.bytes[self.at..].iter().take_while(|byte| byte.is_ascii_digit()).count();
        self.at += count;
        if count > 0 { Ok(()) } else { self.fail("no digit") }
    }
}
