//! Finds the ends of strings and containers with vector instructions. In a mask, bit `n` stands for byte `n` of a block.
//!
//! Code has an escape every few bytes, so nothing here stops at one. The method is that of Langdale and Lemire, "Parsing
//! Gigabytes of JSON per Second".

use wide::u8x16;

const LANE_BYTES: usize = 16;
const BLOCK_BYTES: usize = 64;
/// Most strings are keys and short values, which end within so many bytes.
const SHORT_BYTES: usize = 64;

#[derive(Clone, Copy)]
struct Block([u8x16; 4]);

impl Block {
    /// The bytes from `at` on, filled up with spaces.
    #[inline(always)]
    fn at(bytes: &[u8], at: usize) -> Option<Self> {
        let rest = bytes.get(at..).filter(|rest| !rest.is_empty())?;
        let mut filled;
        let whole = if let Some(whole) = rest.first_chunk::<BLOCK_BYTES>() {
            whole
        } else {
            filled = [b' '; BLOCK_BYTES];
            filled[..rest.len()].copy_from_slice(rest);
            &filled
        };
        Some(Self::new(whole))
    }

    #[inline(always)]
    fn new(bytes: &[u8; BLOCK_BYTES]) -> Self {
        let lanes = bytes.as_chunks().0;
        Self([
            u8x16::from_array(lanes[0]),
            u8x16::from_array(lanes[1]),
            u8x16::from_array(lanes[2]),
            u8x16::from_array(lanes[3]),
        ])
    }

    /// What `test` sets in any lane. That costs less than a mask.
    #[inline(always)]
    fn union(self, test: impl Fn(u8x16) -> u8x16) -> u8x16 {
        let [a, b, c, d] = self.0;
        test(a) | test(b) | test(c) | test(d)
    }

    /// The bytes in which `test` sets the highest bit.
    #[inline(always)]
    fn mask(self, test: impl Fn(u8x16) -> u8x16) -> u64 {
        let of = |lane: usize| u64::from(test(self.0[lane]).to_bitmask() as u16) << (LANE_BYTES * lane);
        of(0) | of(1) | of(2) | of(3)
    }

    /// The union of its control characters.
    #[inline(always)]
    fn controls(self) -> u8x16 {
        let [a, b, c, d] = self.0;
        is_control(a.min(b).min(c.min(d)))
    }
}

#[inline(always)]
fn is(lane: u8x16, byte: u8) -> u8x16 {
    lane.simd_eq(u8x16::from_array([byte; LANE_BYTES]))
}

#[inline(always)]
fn is_control(lane: u8x16) -> u8x16 {
    lane.min(u8x16::from_array([0x1f; LANE_BYTES])).simd_eq(lane)
}

#[inline(always)]
fn is_usual_letter(lane: u8x16) -> u8x16 {
    is(lane, b'n') | is(lane, b't') | is(lane, b'r')
}

/// Follows escapes from block to block.
#[derive(Default)]
struct Escapes {
    /// Whether the next block begins with an escaped byte.
    is_open: bool,
}

impl Escapes {
    /// The bytes that follow an odd number of backslashes.
    #[inline(always)]
    fn of(&mut self, backslashes: u64) -> u64 {
        const EVEN: u64 = 0x5555_5555_5555_5555;
        let backslashes = backslashes & !u64::from(self.is_open);
        let followers = backslashes << 1 | u64::from(self.is_open);
        // The sum clears each run that begins at an odd position, and leaves the others.
        let even_runs;
        (even_runs, self.is_open) = backslashes.overflowing_add(backslashes & !EVEN & !followers);
        (EVEN ^ even_runs << 1) & followers
    }
}

/// The first quote, backslash or control character from `at` on. In a long text, it may be an earlier position.
#[inline(always)]
pub(super) fn plain_end(bytes: &[u8], mut at: usize) -> usize {
    let limit = at + SHORT_BYTES;
    while let Some(lane) = bytes.get(at..at + LANE_BYTES).and_then(<[u8]>::first_chunk) {
        let lane = u8x16::from_array(*lane);
        let marks = (is(lane, b'"') | is(lane, b'\\') | is_control(lane)).to_bitmask();
        if marks != 0 {
            return at + marks.trailing_zeros() as usize;
        }
        at += LANE_BYTES;
        if at == limit {
            return at;
        }
    }
    while bytes.get(at).is_some_and(|byte| !matches!(byte, ..b' ' | b'"' | b'\\')) {
        at += 1;
    }
    at
}

/// Skips whole blocks without a quote, a backslash or a control character, such as those of an image.
#[inline(always)]
fn skip_plain(bytes: &[u8], at: usize) -> usize {
    let blocks = bytes.get(at..).unwrap_or_default().as_chunks().0.iter().map(Block::new);
    let is_plain = |block: &Block| (block.union(|lane| is(lane, b'"') | is(lane, b'\\')) | block.controls()).none();
    at + BLOCK_BYTES * blocks.take_while(is_plain).count()
}

/// Skips whole blocks of valid text in which no backslash is escaped. There a byte is escaped if the one before it is a
/// backslash, which needs no masks. Neither `at` nor the result is within an escape.
#[inline(always)]
fn skip_simple(bytes: &[u8], at: usize) -> usize {
    let Some(shifted @ [first, rest @ ..]) = bytes.get(at - 1..) else { return at };
    if *first == b'\\' {
        return at;
    }

    let mut end = at;
    for (before, block) in shifted.as_chunks().0.iter().zip(rest.as_chunks().0) {
        let before = Block::new(before);
        let block = Block::new(block);
        let stops = |lane: usize| {
            let escaped = is(before.0[lane], b'\\');
            escaped ^ (is(block.0[lane], b'"') | escaped & is_usual_letter(block.0[lane]))
        };
        if (stops(0) | stops(1) | stops(2) | stops(3) | block.controls()).any() {
            break;
        }
        end += BLOCK_BYTES;
    }
    end - usize::from(bytes[end - 1] == b'\\')
}

/// The position after the string that `at` lies in, though not within an escape.
pub(super) fn string_end(bytes: &[u8], at: usize) -> Option<usize> {
    let mut at = skip_plain(bytes, at);
    let mut escapes = Escapes::default();
    loop {
        let block = Block::at(bytes, at)?;
        let quotes = block.mask(|lane| is(lane, b'"')) & !escapes.of(block.mask(|lane| is(lane, b'\\')));
        if quotes != 0 {
            return Some(at + quotes.trailing_zeros() as usize + 1);
        }
        at += BLOCK_BYTES;
    }
}

/// Where a string stops being valid text with the usual escapes: at its closing quote, a control character, the backslash of
/// another escape, or the end of the bytes.
pub(super) fn usual_end(bytes: &[u8], at: usize) -> usize {
    let mut at = skip_simple(bytes, skip_plain(bytes, at));
    let mut escapes = Escapes::default();
    while let Some(block) = Block::at(bytes, at) {
        let quotes = block.mask(|lane| is(lane, b'"'));
        let backslashes = block.mask(|lane| is(lane, b'\\'));
        let escaped = escapes.of(backslashes);
        let mut unusual = escaped & !(quotes | backslashes);
        if unusual != 0 {
            unusual &= !block.mask(is_usual_letter);
        }

        let controls = if block.controls().any() { block.mask(is_control) } else { 0 };
        let stops = quotes & !escaped | unusual | controls;
        if stops != 0 {
            let first = stops.trailing_zeros();
            return at + first as usize - (escaped >> first & 1) as usize;
        }
        at += BLOCK_BYTES;
    }
    bytes.len() - usize::from(escapes.is_open)
}

/// The position after the object or array that begins at `at`.
pub(super) fn container_end(bytes: &[u8], mut at: usize) -> Option<usize> {
    // `within` is all ones while a block begins within a string.
    let (mut escapes, mut within, mut depth) = (Escapes::default(), 0_u64, 0_usize);
    loop {
        let block = Block::at(bytes, at)?;
        let quotes = block.mask(|lane| is(lane, b'"')) & !escapes.of(block.mask(|lane| is(lane, b'\\')));
        if quotes != 0 || within == 0 {
            let mut strings = quotes;
            for shift in [1, 2, 4, 8, 16, 32] {
                strings ^= strings << shift;
            }
            strings ^= within;
            within = (strings >> 63).wrapping_neg();
            // Square brackets differ from curly ones in one bit.
            let curly = |lane| lane | u8x16::from_array([0x20; LANE_BYTES]);
            let mut brackets = block.mask(|lane| is(curly(lane), b'{') | is(curly(lane), b'}')) & !strings;
            while brackets != 0 {
                let position = at + brackets.trailing_zeros() as usize;
                depth = if matches!(bytes[position], b'{' | b'[') { depth + 1 } else { depth - 1 };
                if depth == 0 {
                    return Some(position + 1);
                }
                brackets &= brackets - 1;
            }
        } else {
            // In a long text, only the backslashes before the next quote matter.
            let blocks = bytes.get(at + BLOCK_BYTES..)?.as_chunks().0.iter().map(Block::new);
            at += BLOCK_BYTES * blocks.take_while(|block| block.union(|lane| is(lane, b'"')).none()).count();
            let backslashes = bytes[..at + BLOCK_BYTES].iter().rev().take_while(|byte| **byte == b'\\');
            escapes.is_open = backslashes.count() % 2 == 1;
        }
        at += BLOCK_BYTES;
    }
}

/// How many bytes are ASCII, plus twice as many as begin a longer character of UTF-8.
pub fn weigh_characters(text: &[u8]) -> u64 {
    if text.is_ascii() {
        return text.len() as u64;
    }

    // Written out, as a release build's link-time optimization vectorizes no loops.
    let (lanes, rest) = text.as_chunks::<LANE_BYTES>();
    let mut weight = text.len() as i64;
    for lanes in lanes.chunks(i8::MAX as usize) {
        let mut surplus = u8x16::from_array([0; LANE_BYTES]);
        for lane in lanes {
            let kinds = u8x16::from_array(*lane) & u8x16::from_array([0xc0; LANE_BYTES]);
            // A match is -1.
            surplus = surplus - is(kinds, 0xc0) + is(kinds, 0x80);
        }
        weight += surplus.to_array().into_iter().map(|sum| i64::from(sum as i8)).sum::<i64>();
    }
    weight += rest.iter().map(|byte| [0, 0, -1, 1][usize::from(byte >> 6)]).sum::<i64>();
    weight as u64
}
