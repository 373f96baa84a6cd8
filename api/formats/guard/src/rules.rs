//! The built-in rules, and the one pass that finds all of them.
//!
//! A table of the rules' first four bytes rejects almost every position. What a rule reads in vain is either short or is never
//! read by it again, so the time is linear for any text.

mod cursor;
mod personal;
mod secrets;

use std::ops::Range;

use self::cursor::Cursor;
pub(crate) use self::personal::next_email;

/// More than there are rules.
pub(crate) const RULES_MAX: usize = 24;
/// So many bytes before a position decide whether a word begins there.
pub(crate) const CONTEXT_BYTES: usize = 6;
/// The name of the rule for the gateway's own tokens. It covers imported keys too.
pub(crate) const GATEWAY: &str = "octelium";

/// A kind of personal data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(missing_docs, reason = "the resource model's names")]
pub enum Personal {
    Email,
    CreditCard,
    Iban,
    UsSsn,
}

/// The names of the rules for secrets.
pub fn secret_names() -> impl Iterator<Item = &'static str> {
    secrets::ALL.iter().map(|rule| rule.name)
}

/// A form of text.
pub(crate) struct Rule {
    pub name: &'static str,
    /// What it begins with. `#` stands for any digit, and `^` for any capital; a rule with those checks them itself.
    prefixes: &'static [&'static str],
    /// Reads on after the prefix, and returns where the match begins. It ends at the cursor, which after a failure says where
    /// the rule may match again.
    read: fn(&mut Cursor<'_>) -> Option<usize>,
}

impl Rule {
    pub fn secrets() -> &'static [Self] {
        &secrets::ALL
    }

    /// `None` for addresses, which have no prefix.
    pub fn of(kind: Personal) -> Option<&'static Self> {
        match kind {
            Personal::Email => None,
            Personal::CreditCard => Some(&personal::CARD),
            Personal::Iban => Some(&personal::IBAN),
            Personal::UsSsn => Some(&personal::SSN),
        }
    }

    fn matches(&self, cursor: &mut Cursor<'_>) -> Option<Range<usize>> {
        self.prefixes
            .iter()
            .any(|prefix| matches!(prefix.as_bytes(), [b'#' | b'^', ..]) || cursor.take(prefix))
            .then_some(())?;
        Some((self.read)(cursor)?..cursor.at)
    }
}

/// Some rules, each with the place of its pattern.
pub(crate) struct Set {
    rules: Vec<(&'static Rule, usize)>,
    /// For each of four positions and each byte, the rules that may have it there.
    tables: Box<[[u32; 256]; 4]>,
    /// The same with one look-up for each byte: for eight groups of rules, whether they can't have it there.
    filter: Box<[u32; 256]>,
    /// Those that may begin within a word.
    unbounded: u32,
}

/// How far a [`Set`] has got in a text.
#[derive(Clone, Default)]
pub(crate) struct Progress {
    /// All that begins before it is decided.
    pub at: usize,
    /// Where each rule may match again.
    from: [usize; RULES_MAX],
}

impl Set {
    pub fn new(rules: Vec<(&'static Rule, usize)>) -> Self {
        let (mut tables, mut unbounded) = (Box::new([[0_u32; 256]; 4]), 0);
        for (index, (rule, _)) in rules.iter().enumerate() {
            for prefix in rule.prefixes.iter().map(|prefix| prefix.as_bytes()) {
                unbounded |= u32::from(prefix.starts_with(b":")) << index;
                for (position, table) in tables.iter_mut().enumerate() {
                    let bytes = match prefix.get(position) {
                        None => 0..=255,
                        Some(b'#') => b'0'..=b'9',
                        Some(b'^') => b'A'..=b'Z',
                        Some(byte) => *byte..=*byte,
                    };
                    bytes.for_each(|byte| table[usize::from(byte)] |= 1 << index);
                }
            }
        }
        let coarse = |byte: usize| {
            let group = |table: &[u32; 256]| !table[byte].to_le_bytes().into_iter().fold(0, |all, eight| all | eight);
            u32::from_be_bytes(tables.each_ref().map(group))
        };
        Self { rules, filter: Box::new(std::array::from_fn(coarse)), tables, unbounded }
    }

    /// The rules that may begin at this position.
    #[inline]
    fn at(&self, bytes: &[u8], at: usize) -> Option<(usize, u32)> {
        let rules = self.tables.iter().zip(&bytes[at..]).fold(!0, |all, (table, byte)| all & table[usize::from(*byte)]);
        let rules = if rules == 0 || begins_word(bytes, at) { rules } else { rules & self.unbounded };
        (rules != 0).then_some((at, rules))
    }

    /// The next position at which rules may begin, and these.
    fn candidate(&self, bytes: &[u8], from: usize) -> Option<(usize, u32)> {
        let blocks = bytes.get(from..)?.as_chunks::<4>().0;
        // Each byte of it has the groups that can't have their fourth byte at one position of the block, or of the next.
        let mut ruled_out = 0x00ff_ffff_u64;
        for (index, block) in blocks.iter().enumerate() {
            let of = |place: usize| u64::from(self.filter[usize::from(block[place])]) << (8 * place);
            ruled_out |= of(0) | of(1) | of(2) | of(3);
            let mut open = !(ruled_out as u32);
            while open != 0 {
                let place = open.trailing_zeros() as usize / 8;
                if let Some(found) = self.at(bytes, from + 4 * index + place - 3) {
                    return Some(found);
                }
                open &= !(0xff << (8 * place));
            }
            ruled_out >>= 32;
        }
        (from + (4 * blocks.len()).saturating_sub(3)..bytes.len()).find_map(|at| self.at(bytes, at))
    }

    /// Reports the matches up to the first that depends on what follows. `bytes` begin at `base` of the whole text, by which
    /// all positions count.
    pub fn find<E>(
        &self,
        (bytes, base): (&[u8], usize),
        is_last: bool,
        progress: &mut Progress,
        mut found: impl FnMut(Range<usize>, usize, &'static str) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut from = if self.rules.is_empty() { bytes.len() } else { progress.at - base };
        while let Some((at, mut rules)) = self.candidate(bytes, from) {
            while rules != 0 {
                let index = rules.trailing_zeros() as usize;
                rules &= rules - 1;
                if base + at < progress.from[index] {
                    continue;
                }
                let ((rule, pattern), mut cursor) = (self.rules[index], Cursor::new(bytes, at));
                let matched = rule.matches(&mut cursor);
                if cursor.has_hit_end && !is_last {
                    progress.at = base + at;
                    return Ok(());
                }
                progress.from[index] = base + cursor.at;
                if let Some(range) = matched {
                    found(base + range.start..base + range.end, pattern, rule.name)?;
                }
            }
            from = at + 1;
        }
        progress.at = base + bytes.len();
        Ok(())
    }
}

/// Whether no letter or digit comes before `at`. Those of an escape don't count: texts quote code, JSON and URLs.
#[inline]
pub(crate) fn begins_word(bytes: &[u8], at: usize) -> bool {
    let is_hex = |digits: &[u8]| digits.iter().all(u8::is_ascii_hexdigit);
    match bytes[..at] {
        [] | [.., b'\\', b'n' | b'r' | b't'] => true,
        [.., last] if !last.is_ascii_alphanumeric() => true,
        [.., b'%', a, b] => is_hex(&[a, b]),
        [.., b'\\', b'u', a, b, c, d] => is_hex(&[a, b, c, d]),
        _ => false,
    }
}
