//! Signs identity tokens: JWTs that tell an upstream who calls.
//!
//! Each key is derived from one of those that sign the gateway's own tokens, and so is renewed, replicated and backed up with it.

use aws_lc_rs::{
    agreement::{ECDH_P256, PrivateKey},
    hmac,
    signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair},
};
use jsonwebtoken::{
    Algorithm, EncodingKey, Header,
    jwk::{Jwk, JwkSet, PublicKeyUse},
};
use serde::Serialize;

use crate::{KeyId, TokenKeys, made_unix};

/// How long a token is valid.
pub const LIFE_SECONDS: i64 = 5 * 60;
/// A new key is published for so long before it signs.
const PUBLISHED_SECONDS: i64 = 24 * 60 * 60;

impl TokenKeys {
    /// A JWT with these claims; `None` without a key.
    pub fn sign_identity(&self, claims: &impl Serialize, now_unix: i64) -> Option<String> {
        let (id, key) = self.keys.get(self.signing_position(now_unix))?;
        let mut header = Header::new(Algorithm::ES256);
        header.kid = Some(kid(*id));
        jsonwebtoken::encode(&header, claims, &derive(key)?).ok()
    }

    /// The public keys as a JWKS: the one that signs, the one before it, and any that will.
    pub fn identity_keys(&self, now_unix: i64) -> String {
        let public = |(id, key): &(KeyId, hmac::Key)| {
            let mut jwk = Jwk::from_encoding_key(&derive(key)?, Algorithm::ES256).ok()?;
            (jwk.common.key_id, jwk.common.public_key_use) = (Some(kid(*id)), Some(PublicKeyUse::Signature));
            Some(jwk)
        };
        let keys = self.keys.iter().skip(self.signing_position(now_unix).saturating_sub(1)).chain(&self.announced);
        serde_json::to_string(&JwkSet { keys: keys.filter_map(public).collect() }).expect("it has only texts")
    }

    fn signing_position(&self, now_unix: i64) -> usize {
        self.keys.iter().rposition(|(id, _)| made_unix(*id) <= now_unix - PUBLISHED_SECONDS).unwrap_or_default()
    }
}

fn kid(id: KeyId) -> String {
    format!("{id:016x}")
}

/// One in 2^32 digests is no valid scalar, so there are several tries.
fn derive(key: &hmac::Key) -> Option<EncodingKey> {
    (0..4).find_map(|round| {
        let scalar = hmac::sign(key, format!("identity token: {round}").as_bytes());
        let public = PrivateKey::from_private_key(&ECDH_P256, scalar.as_ref()).ok()?.compute_public_key().ok()?;
        let algorithm = &ECDSA_P256_SHA256_FIXED_SIGNING;
        let pair = EcdsaKeyPair::from_private_key_and_public_key(algorithm, scalar.as_ref(), public.as_ref()).ok()?;
        Some(EncodingKey::from_ec_der(pair.to_pkcs8v1().ok()?.as_ref()))
    })
}

#[cfg(test)]
mod tests {
    use jsonwebtoken::{DecodingKey, Validation};
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn a_new_key_is_published_a_day_before_it_signs() {
        const MADE: i64 = 1_800_000_000;
        let key =
            |made: i64, byte: u8| ((made.cast_unsigned() * 1000) << 16, hmac::Key::new(hmac::HMAC_SHA256, &[byte; 32]));
        let keys = TokenKeys { keys: vec![key(MADE - 30 * 86_400, 1), key(MADE, 2)], announced: Vec::new() };
        let published: JwkSet = serde_json::from_str(&keys.identity_keys(MADE)).unwrap();
        let mut validation = Validation::new(Algorithm::ES256);
        validation.validate_exp = false;
        let kids = [MADE, MADE + PUBLISHED_SECONDS - 1, MADE + PUBLISHED_SECONDS].map(|now| {
            let token = keys.sign_identity(&json!({ "exp": now }), now).unwrap();
            let kid = jsonwebtoken::decode_header(&token).unwrap().kid.unwrap();
            let key = DecodingKey::from_jwk(published.find(&kid).unwrap()).unwrap();
            jsonwebtoken::decode::<Value>(&token, &key, &validation).unwrap();
            kid
        });
        assert!(kids[0] == kids[1] && kids[1] != kids[2]);
        assert!(keys.identity_keys(MADE + PUBLISHED_SECONDS + LIFE_SECONDS).contains(&kids[0]));
    }
}
