//! Validates JSON (RFC 8259), and refuses a key that an object has twice: the provider might read the other one.

use std::{borrow::Cow, ops::Range};

use simdutf8::compat::from_utf8;

use super::{Json, scan, strict::Counts, unescape};

const DEPTH_MAX: usize = 128;
/// That of `serde_json`.
const STRICT_DEPTH_MAX: usize = 127;
/// A short key takes five times its bytes in memory. A `logit_bias` for a whole vocabulary still fits.
const KEYS_MAX: usize = 1 << 19;
/// So many are compared sooner than sorted.
const FEW_KEYS: usize = 8;
const LONG_STRING_BYTES: usize = 256;

/// Why a body is refused. It names a position and none of the body's text, which records must not hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{fault} at byte {at}")]
pub struct Malformed {
    pub(crate) fault: Fault,
    pub(crate) at: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Fault {
    #[error("{0}")]
    Syntax(&'static str),
    #[error("more than {0} keys in an object and those around it")]
    TooManyKeys(usize),
    /// With the index of the member that repeats it.
    #[error("a duplicate key in the object")]
    RepeatedKey(usize),
}

/// What a check has found that a later reader can skip.
#[derive(Default)]
pub struct Found<'a> {
    /// Where the outermost object has its longest value.
    pub longest: Range<usize>,
    /// In their order, with their quotes.
    pub long_strings: Vec<&'a [u8]>,
    /// Only a strict check counts.
    pub(crate) counts: Counts,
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
    run::<false>(bytes, KEYS_MAX, number_of, spans).map(drop)
}

/// As [`check`], and returns what it has found.
///
/// # Errors
/// The first fault.
pub fn survey(bytes: &[u8]) -> Result<Found<'_>, Malformed> {
    run::<false>(bytes, KEYS_MAX, |_, _| None, &mut [])
}

/// `IS_STRICT` is a constant, so that a prompt pays nothing for [`crate::strict`].
pub(crate) fn run<'a, const IS_STRICT: bool>(
    bytes: &'a [u8],
    keys_max: usize,
    number_of: impl FnMut(usize, &[u8]) -> Option<usize>,
    spans: &mut [Range<u32>],
) -> Result<Found<'a>, Malformed> {
    from_utf8(bytes).map_err(|error| Malformed { fault: Fault::Syntax("invalid UTF-8"), at: error.valid_up_to() })?;
    let keys = Vec::with_capacity(if bytes.starts_with(b"\"") { 0 } else { 16 });
    let mut checker =
        Checker::<_, IS_STRICT> { bytes, at: 0, keys, keys_max, number_of, spans, found: Found::default() };
    checker.value(0, Some(0))?;
    if checker.peek().is_some() { checker.fail("text after the end") } else { Ok(checker.found) }
}

/// The fault of the object at `start`. Its keys may have been sorted, so it is read again.
#[cold]
fn repeated_key(bytes: &[u8], start: usize, key: &[u8]) -> Malformed {
    let second = Json(&bytes[start..]).members().enumerate().filter(|(_, member)| *member.key == *key).nth(1);
    Malformed { fault: Fault::RepeatedKey(second.map_or(0, |(index, _)| index)), at: start }
}

struct Checker<'a, 's, F, const IS_STRICT: bool> {
    bytes: &'a [u8],
    at: usize,
    /// Those of all open objects.
    keys: Vec<Cow<'a, [u8]>>,
    keys_max: usize,
    number_of: F,
    spans: &'s mut [Range<u32>],
    found: Found<'a>,
}

impl<'a, F: FnMut(usize, &[u8]) -> Option<usize>, const IS_STRICT: bool> Checker<'a, '_, F, IS_STRICT> {
    fn fail<T>(&self, reason: &'static str) -> Result<T, Malformed> {
        Err(Malformed { fault: Fault::Syntax(reason), at: self.at })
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
        if IS_STRICT {
            self.count(depth)?;
        }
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

    /// Counts the next value.
    fn count(&mut self, depth: usize) -> Result<(), Malformed> {
        let first = self.peek();
        let counts = &mut self.found.counts;
        counts.values += 1;
        counts.objects += usize::from(first == Some(b'{'));
        counts.depth = counts.depth.max(depth + usize::from(matches!(first, Some(b'{' | b'['))));
        if counts.depth > STRICT_DEPTH_MAX { self.fail("too many levels of nesting") } else { Ok(()) }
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
            let (key, is_plain) =
                if this.peek() == Some(b'"') { this.string()? } else { this.fail("no quoted JSON field name")? };
            if this.keys.len() == this.keys_max {
                return Err(Malformed { fault: Fault::TooManyKeys(this.keys_max), at: this.at });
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
        if IS_STRICT {
            self.found.counts.members += keys.len();
        }
        let repeated = if keys.len() <= FEW_KEYS {
            (1..keys.len()).find(|&index| keys[..index].contains(&keys[index]))
        } else {
            keys.sort_unstable_by(|one, other| (one.len(), one).cmp(&(other.len(), other)));
            keys.windows(2).position(|pair| pair[0] == pair[1])
        };
        if let Some(index) = repeated {
            return Err(repeated_key(self.bytes, start, &keys[index]));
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
        let start = self.at;
        self.take(b"-");
        if !self.take(b"0") {
            self.digits()?;
        }
        if self.take(b".") {
            self.digits()?;
        }
        let has_exponent = self.take(b"eE");
        if has_exponent {
            self.take(b"+-");
            self.digits()?;
        }
        let may_overflow = has_exponent || self.at - start > f64::MAX_10_EXP as usize;
        if IS_STRICT && may_overflow && serde_json::from_slice::<f64>(&self.bytes[start..self.at]).is_err() {
            return self.fail("a number out of range");
        }
        Ok(())
    }

    fn digits(&mut self) -> Result<(), Malformed> {
        let count = self.bytes[self.at..].iter().take_while(|byte| byte.is_ascii_digit()).count();
        self.at += count;
        if count > 0 { Ok(()) } else { self.fail("no digit") }
    }
}
