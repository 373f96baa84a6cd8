//! Compresses one encoded resource for memory. The format is never stored or sent, so it may change.

use lz4_flex::block::{compress_prepend_size_with_dict, decompress_size_prepended_with_dict};
use uuid::{Uuid, fmt::Hyphenated};

/// What most resources contain.
const DICTIONARY: &[u8] = b"\
    Mozilla/5.0 (Macintosh; Intel Mac OS X 10_15_7) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/ Safari/537.36\
    Mozilla/5.0 (Windows NT 10.0; Win64; x64) octelium-delete-with-key\x12\x04true.default\
    octelium.api.main.auth.v1.MainService/AuthenticateWithAuthenticationToken\
    octelium.api.main.core.v1.MainService/GenerateCredentialToken\
    octelium.control.v1.ControlService/Apply\
    \n\nledger-uid\x12$\n\x0ctoken-makers\x12\n\x0ftoken-makers-of\x12$\
    \n\x07core/v1\x12\x10IdentityProvider\x1a$\n\x07core/v1\x12\x06Device\x1a$\n\x07core/v1\x12\x06Budget\x1a\
    \n\x07core/v1\x12\x04User\x1a$\n\x07core/v1\x12\nCredential\x1a$\n\x07core/v1\x12\x07Session\x1a$";

/// The longest run of other bytes. A UUID follows each shorter one, except at the end.
const RUN_MAX: u8 = u8::MAX;

/// The value of each lower-case hexadecimal digit, and 255 for all other bytes.
const DIGITS: [u8; 256] = {
    let mut values = [u8::MAX; 256];
    let mut value = 0;
    while value < 16 {
        values[b"0123456789abcdef"[value] as usize] = value as u8;
        value += 1;
    }
    values
};

/// The UUID that is written exactly so. The parser of `uuid` took a twentieth of a large start.
pub(super) fn canonical_uuid(text: &[u8]) -> Option<Uuid> {
    let text: &[u8; Hyphenated::LENGTH] = text.try_into().ok()?;
    if !matches!([text[8], text[13], text[18], text[23]], [b'-', b'-', b'-', b'-']) {
        return None;
    }

    let mut bytes = [0; 16];
    let mut bits = 0;
    for (byte, at) in bytes.iter_mut().zip([0, 2, 4, 6, 9, 11, 14, 16, 19, 21, 24, 26, 28, 30, 32, 34]) {
        let high = DIGITS[usize::from(text[at])];
        let low = DIGITS[usize::from(text[at + 1])];
        *byte = (high << 4) | low;
        bits |= high | low;
    }
    (bits < 16).then(|| Uuid::from_bytes(bytes))
}

/// Half of a Session is UUIDs, which LZ4 can't shorten, so they become binary first.
pub(super) fn compress(mut encoded: &[u8]) -> Vec<u8> {
    let mut runs = Vec::with_capacity(encoded.len());
    while !encoded.is_empty() {
        let hyphens = memchr::memchr_iter(b'-', &encoded[..encoded.len().min(usize::from(RUN_MAX) + 8)]);
        let mut starts = hyphens.filter_map(|hyphen| hyphen.checked_sub(8));
        let found = starts.find_map(|at| Some((at, canonical_uuid(encoded.get(at..at + Hyphenated::LENGTH)?)?)));

        let length = u8::try_from(found.map_or(encoded.len(), |(at, _)| at)).unwrap_or(RUN_MAX);
        runs.push(length);
        runs.extend_from_slice(&encoded[..length.into()]);
        encoded = &encoded[length.into()..];
        if let Some((_, uuid)) = found {
            runs.extend_from_slice(uuid.as_bytes());
            encoded = &encoded[Hyphenated::LENGTH..];
        }
    }
    compress_prepend_size_with_dict(&runs, DICTIONARY)
}

pub(super) fn decompress(compressed: &[u8]) -> Vec<u8> {
    let runs = decompress_size_prepended_with_dict(compressed, DICTIONARY).expect("`compress` has made it");
    let mut encoded = Vec::with_capacity(2 * runs.len());
    let mut rest = runs.as_slice();
    while let Some((&length, after)) = rest.split_first() {
        encoded.extend_from_slice(&after[..length.into()]);
        rest = &after[length.into()..];
        if let Some((uuid, after)) = rest.split_first_chunk().filter(|_| length < RUN_MAX) {
            let mut text = [0; Hyphenated::LENGTH];
            encoded.extend_from_slice(Uuid::from_bytes(*uuid).hyphenated().encode_lower(&mut text).as_bytes());
            rest = after;
        }
    }
    encoded
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*, test_runner::RngSeed};

    use super::*;

    fn part() -> impl Strategy<Value = Vec<u8>> {
        let uuid = || any::<u128>().prop_map(|number| Uuid::from_u128(number).to_string().into_bytes());
        prop_oneof![
            uuid(),
            uuid().prop_map(|text| text.to_ascii_uppercase()),
            (uuid(), 0..36_usize).prop_map(|(text, length)| text[..length].to_vec()),
            vec(any::<u8>(), 0..20),
            vec(Just(b'-'), 252..258),
        ]
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn only_the_canonical_text_is_a_uuid(number: u128, at in 0..36_usize, byte: u8) {
            let mut text = Uuid::from_u128(number).to_string().into_bytes();
            prop_assert_eq!(canonical_uuid(&text), Some(Uuid::from_u128(number)));
            text[at] = byte;
            let expected = Uuid::try_parse_ascii(&text).ok().filter(|uuid| uuid.to_string().as_bytes() == text);
            prop_assert_eq!(canonical_uuid(&text), expected);
        }

        #[test]
        fn all_bytes_come_back(parts in vec(part(), 0..8)) {
            prop_assert_eq!(decompress(&compress(&parts.concat())), parts.concat());
        }
    }
}
