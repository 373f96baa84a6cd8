//! Owned IDs: a provider's ID or encrypted content, sealed for one owner (`docs/src/adr/0029-owned-ids.md`).
//!
//! The text is the provider's prefix, a hyphen, and base64url of AES-256-GCM-SIV of `home (2) | the rest, packed`. That cipher
//! tolerates a fixed nonce (RFC 8452 §9), so equal IDs give equal texts. OpenAI's IDs stay within 64 characters, where clients
//! cut them off. That leaves no room for flags, so these are the nonce, and opening tries each.
//! An ID with a [`Stamp`] looks the same, and has other keys.

mod stamped;

use std::sync::Arc;

use aws_lc_rs::aead::{AES_256_GCM_SIV, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use base64::{
    Engine,
    engine::{
        GeneralPurpose,
        general_purpose::{STANDARD, URL_SAFE, URL_SAFE_NO_PAD},
    },
};
use octelium_consensus::{SealingKey, state::keyspace::OWNER_KEYS};
use uuid::Uuid;

pub use self::stamped::Stamp;
use self::stamped::StampKey;
use crate::seal;

/// Stands before what has no prefix of its own.
const NO_PREFIX: &str = "id_";
const PREFIX_LETTERS_MAX: usize = 12;
/// No sealed text of a real ID is shorter.
pub const CHARS_MIN: usize = 27;
/// Longer texts aren't packed as hexadecimal, which spares large content a second decryption.
const HEX_DIGITS_MAX: usize = 128;
const DIGITS: &[u8; 16] = b"0123456789abcdef";
/// What isn't hexadecimal begins with the index of its encoding here, or with one of the two numbers below.
static ENCODINGS: [GeneralPurpose; 3] = [URL_SAFE, STANDARD, URL_SAFE_NO_PAD];
const UUID: u8 = 3;
const TEXT: u8 = 4;

/// The account at which something is stored.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Home(pub u16);

impl Home {
    /// That of the configuration with this name. As it is a CRC, names that differ in one character never collide.
    pub fn of(name: &str) -> Self {
        let shift = |crc: u16, _| (crc << 1) ^ if crc & 0x8000 == 0 { 0 } else { 0x1021 };
        let name = if name.is_empty() { "default" } else { name };
        Self(name.bytes().fold(!0, |crc, byte| (0..8).fold(crc ^ (u16::from(byte) << 8), shift)))
    }
}

/// What an owned ID holds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Opened {
    pub home: Home,
    pub raw: String,
    /// Whether it is a response that builds on one without an owner.
    pub is_inherited: bool,
    pub stamp: Stamp,
}

/// The cluster's keys for owned IDs. The oldest seals. There are several only after a restore into another cluster.
pub struct OwnerKeys(Vec<Key>);

struct Key {
    plain: LessSafeKey,
    stamped: StampKey,
}

impl OwnerKeys {
    /// Opens them among the cluster's `keys`, which are sorted by name. `None` if there is none.
    pub fn new(keys: &[(String, Arc<[u8]>)], sealing: &SealingKey) -> Option<Self> {
        let own = keys.iter().filter(|(name, _)| name.starts_with(OWNER_KEYS));
        let opened: Vec<_> = own.filter_map(|(name, sealed)| cipher(&seal::open_key(sealing, name, sealed)?)).collect();
        (!opened.is_empty()).then_some(Self(opened))
    }

    pub fn seal(&self, owner: &str, stamp: &Stamp, home: Home, raw: &str, is_inherited: bool) -> String {
        let (prefix, rest) = split(raw).filter(|(prefix, _)| *prefix != NO_PREFIX).unwrap_or((NO_PREFIX, raw));
        if *stamp != Stamp::default() {
            let bytes = self.0[0].stamped.seal(&[prefix, owner].concat(), stamp, home, rest, is_inherited);
            return [prefix, "-", &URL_SAFE_NO_PAD.encode(bytes)].concat();
        }

        let mut bytes = Vec::with_capacity(rest.len() + 20);
        bytes.extend(home.0.to_be_bytes());
        let is_hex = pack(rest, &mut bytes);
        self.0[0]
            .plain
            .seal_in_place_append_tag(nonce(is_hex, is_inherited), Aad::from([prefix, owner].concat()), &mut bytes)
            .expect("the text is far below the cipher's limit");
        [prefix, "-", &URL_SAFE_NO_PAD.encode(bytes)].concat()
    }

    /// `None` unless this cluster has sealed the text for this owner.
    pub fn open(&self, owner: &str, text: &str) -> Option<Opened> {
        let (prefix, rest) = split(text)?;
        let (sealed, binding) = (URL_SAFE_NO_PAD.decode(rest.strip_prefix('-')?).ok()?, [prefix, owner].concat());
        let attempt = |key: &LessSafeKey, (is_hex, is_inherited): (bool, bool)| {
            let mut bytes = (!is_hex || sealed.len() <= HEX_DIGITS_MAX).then(|| sealed.clone())?;
            let plain = key.open_in_place(nonce(is_hex, is_inherited), Aad::from(&binding), &mut bytes).ok()?;
            let (home, packed) = plain.split_first_chunk()?;
            let raw = unpack(packed, is_hex)?;
            Some(Opened { home: Home(u16::from_be_bytes(*home)), raw, is_inherited, stamp: Stamp::default() })
        };
        let flags = [(true, false), (false, false), (true, true), (false, true)];
        let plain = |key: &Key| flags.into_iter().find_map(|flags| attempt(&key.plain, flags));

        let mut opened = self.0.iter().find_map(|key| plain(key).or_else(|| key.stamped.open(&binding, &sealed)))?;
        opened.raw.insert_str(0, if prefix == NO_PREFIX { "" } else { prefix });
        Some(opened)
    }
}

/// Whether a text begins like an owned ID.
pub fn is_owned(text: &str) -> bool {
    split(text).is_some_and(|(_, rest)| rest.starts_with('-'))
}

/// A prefix such as `resp_` or `file-`, and the rest.
pub fn split(text: &str) -> Option<(&str, &str)> {
    let letters = text.bytes().take(PREFIX_LETTERS_MAX).take_while(u8::is_ascii_lowercase).count();
    (letters > 0 && matches!(text.as_bytes().get(letters), Some(b'_' | b'-'))).then(|| text.split_at(letters + 1))
}

fn cipher(key: &[u8]) -> Option<Key> {
    let plain = LessSafeKey::new(UnboundKey::new(&AES_256_GCM_SIV, key).ok()?);
    Some(Key { plain, stamped: StampKey::derive(key)? })
}

fn nonce(is_hex: bool, is_inherited: bool) -> Nonce {
    Nonce::assume_unique_for_key([u8::from(is_hex) + 2 * u8::from(is_inherited); NONCE_LEN])
}

/// Returns whether the text is hexadecimal.
fn pack(text: &str, out: &mut Vec<u8>) -> bool {
    let is_digit = |byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    if text.len() <= HEX_DIGITS_MAX && text.len().is_multiple_of(2) && text.bytes().all(is_digit) {
        let value = |digit: u8| if digit <= b'9' { digit - b'0' } else { digit - b'a' + 10 };
        out.extend(text.as_bytes().chunks(2).map(|pair| 16 * value(pair[0]) + value(pair[1])));
        return true;
    }
    let uuid = Uuid::try_parse(text).ok().filter(|uuid| uuid.to_string() == text);
    // These decoders accept only the spelling that their encoders write.
    let decoded = || (0..).zip(&ENCODINGS).find_map(|(index, encoding)| Some((index, encoding.decode(text).ok()?)));
    let packed = uuid.map(|uuid| (UUID, uuid.as_bytes().to_vec())).or_else(decoded);
    let (form, bytes) = packed.as_ref().map_or((TEXT, text.as_bytes()), |(form, bytes)| (*form, bytes));
    out.push(form);
    out.extend_from_slice(bytes);
    false
}

fn unpack(packed: &[u8], is_hex: bool) -> Option<String> {
    if is_hex {
        let digits = packed.iter().flat_map(|byte| [byte / 16, byte % 16]);
        return Some(digits.map(|digit| char::from(DIGITS[usize::from(digit)])).collect());
    }
    match packed.split_first()? {
        (&UUID, bytes) => Some(Uuid::from_slice(bytes).ok()?.to_string()),
        (&TEXT, bytes) => String::from_utf8(bytes.to_vec()).ok(),
        (index, bytes) => Some(ENCODINGS.get(usize::from(*index))?.encode(bytes)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RESPONSE: &str = "resp_0123456789abcdef0123456789abcdef0123456789abcdef01";

    fn keys(seeds: &[u8]) -> OwnerKeys {
        OwnerKeys(seeds.iter().map(|seed| cipher(&[*seed; 32]).unwrap()).collect())
    }

    fn stamps() -> [Stamp; 2] {
        [Stamp::default(), Stamp::new(&["key".to_owned(), "task".to_owned()], 9)]
    }

    #[test]
    fn any_id_comes_back_and_usual_ones_stay_within_64_characters() {
        let uuid = "5921836d-9017-4920-b18f-699266cb9d4a";
        let others = ["", "a_", "id_1", "rs_-x", "rs_AB", "YQ==", "YR==", "YQ=", "a+b/", "ü\"\n"];
        for raw in [RESPONSE, uuid, "file-6F2ksmvXxt4VdoqmHRw6kL"].into_iter().chain(others) {
            for (stamp, is_inherited) in stamps().into_iter().flat_map(|it| [(it.clone(), false), (it, true)]) {
                let text = keys(&[1]).seal("ann", &stamp, Home(7), raw, is_inherited);
                assert!(is_owned(&text) && (CHARS_MIN..=64).contains(&text.len()), "{text}");
                assert_eq!(
                    keys(&[2, 1]).open("ann", &text),
                    Some(Opened { home: Home(7), raw: raw.into(), is_inherited, stamp })
                );
            }
        }
        assert!(keys(&[1]).seal("ann", &Stamp::default(), Home(7), &"gAA_".repeat(1000), false).len() < 4032);
    }

    #[test]
    fn an_id_opens_only_unchanged_and_for_its_owner() {
        let keys = keys(&[1]);
        for stamp in stamps() {
            let text = keys.seal("ann", &stamp, Home(7), RESPONSE, false);
            assert_eq!(text, keys.seal("ann", &stamp, Home(7), RESPONSE, false));
            assert_eq!(keys.open("bob", &text), None);
            for at in 0..text.len() {
                let changed = [&text[..at], if &text[at..=at] == "a" { "b" } else { "a" }, &text[at + 1..]].concat();
                assert_eq!((keys.open("ann", &changed), keys.open("ann", &text[..at])), (None, None));
            }
        }
    }

    #[test]
    fn homes_never_change() {
        // The check value of CRC-16/IBM-3740.
        assert_eq!(Home::of("123456789"), Home(0x29b1));
    }
}
