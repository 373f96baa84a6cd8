//! Seals state that a caller holds for the gateway, so that any node can read it and nobody else.
//!
//! A sealed text is `v1.` and base64url without padding of `key id (8) | nonce (12) | AES-256-GCM of the state`. The keys are
//! derived from those that sign tokens, which outlive their successor's start by at least a day. The nonce is an HMAC of all
//! that is sealed, so equal states give equal texts, which clients may compare.

use aws_lc_rs::{
    aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey},
    hmac,
};
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};

use serde::{Serialize, de::DeserializeOwned};

use crate::{KeyId, TokenKeys, made_unix};

const PREFIX: &str = "v1.";
/// A new key seals nothing for so long, in which all nodes learn of it.
const UNUSED_SECONDS: i64 = 60;

/// The keys for sealed texts.
#[derive(Default)]
pub struct Sealer {
    /// The newest last.
    keys: Vec<(KeyId, LessSafeKey, hmac::Key)>,
    /// These only open.
    announced: Vec<(KeyId, LessSafeKey, hmac::Key)>,
}

impl Sealer {
    pub fn new(tokens: &TokenKeys) -> Self {
        let derive = |(id, key): &(KeyId, hmac::Key)| {
            let cipher = UnboundKey::new(&AES_256_GCM, hmac::sign(key, b"sealed state: cipher").as_ref()).ok()?;
            let nonces = hmac::Key::new(hmac::HMAC_SHA256, hmac::sign(key, b"sealed state: nonce").as_ref());
            Some((*id, LessSafeKey::new(cipher), nonces))
        };
        let [keys, announced] = [&tokens.keys, &tokens.announced].map(|keys| keys.iter().filter_map(derive).collect());
        Self { keys, announced }
    }

    /// Seals `state` so that it opens only with the same `binding`. Without a key, the text opens nowhere.
    pub fn seal(&self, binding: &[u8], state: &[u8], now_unix: i64) -> String {
        let known = self.keys.iter().rfind(|(id, ..)| made_unix(*id) <= now_unix - UNUSED_SECONDS);
        let Some((id, cipher, nonces)) = known.or(self.keys.first()) else { return PREFIX.to_owned() };
        let mut mac = hmac::Context::with_key(nonces);
        [&(binding.len() as u64).to_be_bytes(), binding, state].into_iter().for_each(|part| mac.update(part));
        let nonce: [u8; NONCE_LEN] = crate::part(mac.sign().as_ref(), 0);
        let mut sealed = state.to_vec();
        cipher
            .seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::from(binding), &mut sealed)
            .expect("the state is far below the cipher's limit");
        let mut text = PREFIX.to_owned();
        URL_SAFE_NO_PAD.encode_string([&id.to_be_bytes()[..], &nonce, &sealed].concat(), &mut text);
        text
    }

    /// Seals a value as JSON.
    pub fn pack(&self, binding: &str, value: &impl Serialize, now_unix: i64) -> String {
        let state = serde_json::to_vec(value).expect("it has only texts and numbers");
        self.seal(binding.as_bytes(), &state, now_unix)
    }

    /// Opens what [`Self::pack`] has made.
    pub fn unpack<T: DeserializeOwned>(&self, binding: &str, text: &str) -> Option<T> {
        serde_json::from_slice(&self.open(binding.as_bytes(), text.as_bytes())?).ok()
    }

    /// The state in `text`, if this cluster has sealed it with this `binding`.
    pub fn open(&self, binding: &[u8], text: &[u8]) -> Option<Vec<u8>> {
        let mut bytes = URL_SAFE_NO_PAD.decode(text.strip_prefix(PREFIX.as_bytes())?).ok()?;
        let (id, rest) = bytes.split_first_chunk()?;
        let (_, cipher, _) =
            self.announced.iter().chain(&self.keys).rfind(|(known, ..)| *known == u64::from_be_bytes(*id))?;
        let nonce = Nonce::assume_unique_for_key(*rest.first_chunk()?);
        let length = cipher.open_within(nonce, Aad::from(binding), &mut bytes, 8 + NONCE_LEN..).ok()?.len();
        bytes.truncate(length);
        Some(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sealer(made_unix: &[u64]) -> Sealer {
        let key = |made: &u64| ((made * 1000) << 16, hmac::Key::new(hmac::HMAC_SHA256, &made.to_be_bytes()));
        Sealer::new(&TokenKeys { keys: made_unix.iter().map(key).collect(), announced: Vec::new() })
    }

    #[test]
    fn a_text_opens_only_unchanged_and_with_its_binding() {
        let sealer = sealer(&[1000]);
        let text = sealer.seal(b"ann", b"state", 2000);
        assert_eq!(sealer.open(b"ann", text.as_bytes()).unwrap(), b"state");
        assert_eq!(text, sealer.seal(b"ann", b"state", 3000));
        assert_eq!(sealer.open(b"bob", text.as_bytes()), None);
        for at in 0..text.len() {
            let mut changed = text.clone().into_bytes();
            changed[at] = if changed[at] == b'A' { b'B' } else { b'A' };
            assert_eq!((sealer.open(b"ann", &changed), sealer.open(b"ann", &text.as_bytes()[..at])), (None, None));
        }
    }

    #[test]
    fn a_new_key_seals_only_once_other_nodes_know_it() {
        let (behind, ahead) = (sealer(&[1000]), sealer(&[1000, 5000]));
        assert!(behind.open(b"", ahead.seal(b"", b"state", 5001).as_bytes()).is_some());
        assert!(behind.open(b"", ahead.seal(b"", b"state", 5060).as_bytes()).is_none());
        assert!(ahead.open(b"", behind.seal(b"", b"state", 5060).as_bytes()).is_some());
    }
}
