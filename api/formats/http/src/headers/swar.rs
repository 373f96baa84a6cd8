//! Looks at eight bytes at a time.

const ONES: u64 = 0x0101_0101_0101_0101;
const HIGHS: u64 = 0x8080_8080_8080_8080;

/// Whether there is a byte below 0x20, or 0x7f.
pub(super) fn has_control(bytes: &[u8]) -> bool {
    // Marks bytes below `bound`. A borrow may also mark bytes above a match, which doesn't change whether there is one.
    let less = |word: u64, bound: u8| word.wrapping_sub(ONES * u64::from(bound)) & !word & HIGHS;
    let special = |word: u64| less(word, b' ') | less(word ^ (ONES * 0x7f), 1) != 0;
    let (words, rest) = bytes.as_chunks::<8>();
    match bytes.last_chunk::<8>() {
        Some(last) => words.iter().chain([last]).any(|word| special(u64::from_le_bytes(*word))),
        None => rest.iter().any(|byte| *byte < b' ' || *byte == 0x7f),
    }
}

/// Whether two names are the same. For usual lengths, a call of `memcmp` would cost more than the comparison.
#[inline(always)]
pub(super) fn equal(one: &[u8], other: &[u8]) -> bool {
    #[inline(always)]
    fn ends<const N: usize>(one: &[u8], other: &[u8]) -> bool {
        one.first_chunk::<N>() == other.first_chunk() && one.last_chunk::<N>() == other.last_chunk()
    }

    match one.len() {
        length if length != other.len() => false,
        4..8 => ends::<4>(one, other),
        8..16 => ends::<8>(one, other),
        16..=32 => ends::<16>(one, other),
        _ => one.iter().zip(other).all(|(one, other)| one == other),
    }
}

/// Makes a name of ASCII lower case; whether it has other bytes than letters, digits and hyphens.
pub(super) fn lower(name: &mut [u8]) -> bool {
    // The last word overlaps the one before, which does no harm: what is lower case stays as it is.
    let last = name.last_chunk::<8>().map(|last| lower_word(u64::from_le_bytes(*last)));
    let mut nonstandard = 0;
    let (words, rest) = name.as_chunks_mut::<8>();
    for word in words {
        let (lowered, found) = lower_word(u64::from_le_bytes(*word));
        *word = lowered.to_le_bytes();
        nonstandard |= found;
    }
    match last {
        Some(_) if rest.is_empty() => {}
        Some((lowered, found)) => {
            nonstandard |= found;
            if let Some(last) = name.last_chunk_mut::<8>() {
                *last = lowered.to_le_bytes();
            }
        }
        None => {
            for byte in rest {
                *byte = byte.to_ascii_lowercase();
                nonstandard |= u64::from(is_nonstandard(*byte));
            }
        }
    }
    nonstandard != 0
}

/// Whether a name in lower case has other bytes than letters, digits and hyphens.
#[inline(always)]
pub(super) fn has_nonstandard(name: &[u8]) -> bool {
    let (words, rest) = name.as_chunks::<8>();
    // The last word overlaps the one before, and so do the halves of a short name.
    let last = match (name.last_chunk::<8>(), name.first_chunk::<4>(), name.last_chunk::<4>()) {
        (Some(last), ..) => u64::from_le_bytes(*last),
        (_, Some(first), Some(last)) => {
            u64::from(u32::from_le_bytes(*first)) << 32 | u64::from(u32::from_le_bytes(*last))
        }
        _ => return rest.iter().any(|byte| is_nonstandard(*byte)),
    };
    nonstandard(last) != 0 || words.iter().any(|word| nonstandard(u64::from_le_bytes(*word)) != 0)
}

/// Whether a byte of a name in lower case is neither letter nor digit nor hyphen.
#[inline]
pub(super) fn is_nonstandard(byte: u8) -> bool {
    !matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-')
}

/// The word in lower case, and something else than 0 if it has a byte that [is nonstandard](is_nonstandard).
fn lower_word(word: u64) -> (u64, u64) {
    let upper = at_least(word, b'A') & !at_least(word, b'Z' + 1) & !word & HIGHS;
    let lowered = word | upper >> 2;
    (lowered, nonstandard(lowered))
}

/// Something else than 0 if a byte [is nonstandard](is_nonstandard).
#[inline]
fn nonstandard(word: u64) -> u64 {
    let hyphens = word ^ (ONES * u64::from(b'-'));
    let is_hyphen = !(at_least(hyphens, 1) | hyphens);
    let is_letter = at_least(word, b'a') & !at_least(word, b'z' + 1);
    let is_digit = at_least(word, b'0') & !at_least(word, b'9' + 1);
    (!(is_hyphen | is_letter | is_digit) | word) & HIGHS
}

/// The high bit of each byte whose lower seven bits are at least this.
#[inline]
fn at_least(word: u64, bound: u8) -> u64 {
    (word & !HIGHS) + ONES * u64::from(0x80 - bound)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::{has_control, has_nonstandard, is_nonstandard, lower};

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn names_become_lower_case(name in prop_oneof!["[a-zA-Z0-9-]{0,40}".prop_map(String::into_bytes), prop::collection::vec(0u8..0x80, 0..40)]) {
            let mut lowered = name.clone();
            let expected = name.to_ascii_lowercase();
            let has = expected.iter().any(|byte| is_nonstandard(*byte));
            prop_assert_eq!(lower(&mut lowered), has);
            prop_assert_eq!(has_nonstandard(&expected), has);
            prop_assert_eq!(lowered, expected);
        }

        #[test]
        fn it_says_what_a_look_at_each_byte_says(bytes in prop::collection::vec(any::<u8>(), 0..40), plain in "[ -~]{0,40}") {
            for bytes in [&bytes[..], plain.as_bytes()] {
                prop_assert_eq!(has_control(bytes), bytes.iter().any(|byte| *byte < b' ' || *byte == 0x7f));
            }
        }
    }
}
