//! The owned IDs of callers that are narrower than their User, or have marks.
//!
//! They hold `flags (1) | mark set (1) | lineage (3 each) | home (2) | the rest, packed`, in AES-256-GCM-SIV as other IDs do. That
//! would make OpenAI's longer than 64 characters, so those use AES Key Wrap with Padding (RFC 5649), which adds half as much.

use std::ops::RangeInclusive;

use aws_lc_rs::{
    aead::{AES_256_GCM_SIV, Aad, LessSafeKey, UnboundKey},
    digest::{SHA256, digest},
    hmac,
    key_wrap::{AES_256, AesKek, KeyWrapPadded},
};

use super::{Home, Opened, nonce, pack, unpack};

/// The sizes that are wrapped, and what they all become.
const WRAPPED: RangeInclusive<usize> = 28..=35;
const WRAPPED_BYTES: usize = 43;
/// Wrapping takes whole blocks, so these first bytes are only authenticated. They are no secret from the caller.
const HEADER_BYTES: usize = 3;
const LINK_BYTES: usize = 3;
const IS_HEX: u8 = 0x80;
const IS_INHERITED: u8 = 0x40;
/// The bits of the flags that count the lineage's bytes.
const LINEAGE_BYTES: u8 = 0x3f;

/// What an ID says of the caller that has made its object.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Stamp {
    lineage: Vec<u8>,
    /// The number of its set of marks, or 0.
    pub mark_set: u8,
}

impl Stamp {
    /// `lineage` has the uids of a key and of tasks, the outermost first.
    pub fn new(lineage: &[String], mark_set: u8) -> Self {
        let link = |uid: &String| digest(&SHA256, uid.as_bytes()).as_ref()[..LINK_BYTES].to_vec();
        Self { lineage: lineage.iter().flat_map(link).collect(), mark_set }
    }

    /// Whether `maker` is this caller or a descendant. Starting tasks gives a caller no further tries at a collision, since
    /// their lineages begin with its own.
    pub fn reaches(&self, maker: &Self) -> bool {
        maker.lineage.starts_with(&self.lineage)
    }
}

pub(super) struct StampKey {
    cipher: LessSafeKey,
    for_wrapping: hmac::Key,
}

impl StampKey {
    pub fn derive(secret: &[u8]) -> Option<Self> {
        let key = |bytes: &[u8]| hmac::Key::new(hmac::HMAC_SHA256, bytes);
        let derived = |label: &str| hmac::sign(&key(secret), label.as_bytes());
        let cipher = UnboundKey::new(&AES_256_GCM_SIV, derived("stamp cipher").as_ref()).ok()?;
        Some(Self { cipher: LessSafeKey::new(cipher), for_wrapping: key(derived("stamp wrapping").as_ref()) })
    }

    /// Key wrapping takes no associated data, so its key is derived from that.
    fn wrapping(&self, header: &[u8], binding: &str) -> AesKek {
        let key = hmac::sign(&self.for_wrapping, &[header, binding.as_bytes()].concat());
        AesKek::new(&AES_256, key.as_ref()).expect("SHA-256 has 32 bytes")
    }

    pub fn seal(&self, binding: &str, stamp: &Stamp, home: Home, text: &str, is_inherited: bool) -> Vec<u8> {
        let mut bytes = [&[0, stamp.mark_set][..], &stamp.lineage, &home.0.to_be_bytes()].concat();
        let is_hex = pack(text, &mut bytes);
        bytes[0] = (u8::from(is_hex) * IS_HEX) | (u8::from(is_inherited) * IS_INHERITED) | stamp.lineage.len() as u8;

        if WRAPPED.contains(&bytes.len()) {
            let mut room = [0; 2 * WRAPPED_BYTES];
            let (header, rest) = bytes.split_at(HEADER_BYTES);
            let wrapped = self.wrapping(header, binding).wrap_with_padding(rest, &mut room).expect("there is room");
            return [header, wrapped].concat();
        }
        self.cipher
            .seal_in_place_append_tag(nonce(false, false), Aad::from(binding), &mut bytes)
            .expect("the text is far below the cipher's limit");
        bytes
    }

    /// The result lacks the provider's prefix.
    pub fn open(&self, binding: &str, sealed: &[u8]) -> Option<Opened> {
        let bytes = self.decrypt(binding, sealed)?;
        let (&[flags, mark_set], rest) = bytes.split_first_chunk::<2>()?;
        let (lineage, rest) = rest.split_at_checked((flags & LINEAGE_BYTES).into())?;
        let (home, packed) = rest.split_first_chunk()?;
        Some(Opened {
            home: Home(u16::from_be_bytes(*home)),
            raw: unpack(packed, flags & IS_HEX != 0)?,
            is_inherited: flags & IS_INHERITED != 0,
            stamp: Stamp { lineage: lineage.to_vec(), mark_set },
        })
    }

    fn decrypt(&self, binding: &str, sealed: &[u8]) -> Option<Vec<u8>> {
        let (header, rest) = sealed.split_at_checked(HEADER_BYTES)?;
        if sealed.len() == WRAPPED_BYTES
            && let Ok(plain) = self.wrapping(header, binding).unwrap_with_padding(rest, &mut [0; WRAPPED_BYTES])
        {
            return Some([header, plain].concat());
        }

        let mut bytes = sealed.to_vec();
        let length = self.cipher.open_in_place(nonce(false, false), Aad::from(binding), &mut bytes).ok()?.len();
        bytes.truncate(length);
        Some(bytes)
    }
}
