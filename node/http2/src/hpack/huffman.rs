//! Decodes Huffman-coded strings (RFC 7541 §5.2). The code is canonical, so the lengths of its symbols define it.

/// The bits of each byte's code, and of the end-of-string symbol (RFC 7541 appendix B).
const LENGTHS: [u8; 257] = [
    13, 23, 28, 28, 28, 28, 28, 28, 28, 24, 30, 28, 28, 30, 28, 28, 28, 28, 28, 28, 28, 28, 30, 28, 28, 28, 28, 28, 28,
    28, 28, 28, 6, 10, 10, 12, 13, 6, 8, 11, 10, 10, 8, 11, 8, 6, 6, 6, 5, 5, 5, 6, 6, 6, 6, 6, 6, 6, 7, 8, 15, 6, 12,
    10, 13, 6, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 8, 7, 8, 13, 19, 13, 14, 6, 15, 5, 6,
    5, 6, 5, 6, 6, 6, 5, 7, 7, 6, 6, 6, 5, 6, 7, 6, 5, 5, 6, 7, 7, 7, 7, 7, 15, 11, 14, 13, 28, 20, 22, 20, 20, 22, 22,
    22, 23, 22, 23, 23, 23, 23, 23, 24, 23, 24, 24, 22, 23, 24, 23, 23, 23, 23, 21, 22, 23, 22, 23, 23, 24, 22, 21, 20,
    22, 22, 23, 23, 21, 23, 22, 22, 24, 21, 22, 23, 23, 21, 21, 22, 21, 23, 22, 23, 23, 20, 22, 22, 22, 23, 22, 22, 23,
    26, 26, 20, 19, 22, 23, 22, 25, 26, 26, 26, 27, 27, 26, 24, 25, 19, 21, 26, 27, 27, 26, 27, 24, 21, 21, 26, 26, 28,
    27, 27, 27, 20, 24, 20, 21, 22, 21, 21, 23, 22, 22, 25, 25, 24, 24, 26, 23, 26, 27, 26, 26, 27, 27, 27, 27, 27, 28,
    27, 27, 27, 27, 27, 26, 30,
];
const LONGEST: usize = 30;
/// Codes of up to this many bits are found by one lookup. They cover letters, digits and most punctuation.
const SHORT: u32 = 10;

struct Tables {
    /// The byte and the length of the short code that begins with these bits. The length is 0 if the code is longer.
    short: [(u8, u8); 1 << SHORT],
    /// All symbols in the order of their codes.
    symbols: [u16; 257],
    /// For each length: its first code, and where its symbols begin.
    first: [(u32, u32); LONGEST + 2],
}

static TABLES: Tables = {
    let mut tables = Tables { short: [(0, 0); 1 << SHORT], symbols: [0; 257], first: [(0, 0); LONGEST + 2] };
    let (mut length, mut code, mut count) = (1, 0, 0);
    while length <= LONGEST as u32 + 1 {
        tables.first[length as usize] = (code, count);
        let mut symbol = 0;
        while symbol < LENGTHS.len() {
            if LENGTHS[symbol] as u32 == length {
                tables.symbols[count as usize] = symbol as u16;
                let mut rest = 0;
                while length <= SHORT && rest < 1 << (SHORT - length) {
                    tables.short[(code << (SHORT - length) | rest) as usize] = (symbol as u8, length as u8);
                    rest += 1;
                }
                (code, count) = (code + 1, count + 1);
            }
            symbol += 1;
        }
        (length, code) = (length + 1, code << 1);
    }
    tables
};

/// Appends the decoded string to `out`. `None` if it has the end-of-string symbol or wrong padding.
pub(super) fn decode(mut coded: &[u8], out: &mut Vec<u8>) -> Option<()> {
    out.reserve(coded.len() * 8 / 5);
    // The next `have` bits of the input, from the highest bit down.
    let (mut bits, mut have) = (0_u64, 0);
    loop {
        if have < LONGEST as u32 {
            while let ([byte, rest @ ..], 0..=56) = (coded, have) {
                bits |= u64::from(*byte) << (56 - have);
                (coded, have) = (rest, have + 8);
            }
        }
        let (symbol, length) = match TABLES.short[(bits >> (64 - SHORT)) as usize] {
            (_, 0) => long_symbol(bits)?,
            (byte, length) => (byte.into(), length.into()),
        };
        if length > have {
            // Padding has fewer than eight bits, all of them ones.
            return (have < 8 && bits.leading_ones() == have).then_some(());
        }
        out.push(u8::try_from(symbol).ok()?);
        (bits, have) = (bits << length, have - length);
    }
}

fn long_symbol(bits: u64) -> Option<(u16, u32)> {
    (SHORT as usize + 1..=LONGEST).find_map(|length| {
        let ((first, start), (_, end)) = (TABLES.first[length], TABLES.first[length + 1]);
        let index = start + ((bits >> (64 - length)) as u32).checked_sub(first)?;
        (index < end).then(|| (TABLES.symbols[index as usize], length as u32))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decoded(coded: &[u8]) -> Option<Vec<u8>> {
        let mut out = Vec::new();
        decode(coded, &mut out).map(|()| out)
    }

    #[test]
    fn strings_end_with_at_most_seven_ones() {
        // RFC 7541 appendix C.4.2.
        assert_eq!(decoded(&[0xa8, 0xeb, 0x10, 0x64, 0x9c, 0xbf]).unwrap(), b"no-cache");
        assert_eq!(decoded(&[]).unwrap(), b"");
        assert_eq!(decoded(&[0x1f]).unwrap(), b"a");
        assert_eq!(decoded(&[0xff, 0xff, 0xff, 0xf3]).unwrap(), b"\n", "one of the longest codes");
        for wrong in [&[0x1e][..], &[0x1f, 0xff], &[0xff], &[0xff; 4]] {
            assert_eq!(decoded(wrong), None, "{wrong:x?}");
        }
    }
}
