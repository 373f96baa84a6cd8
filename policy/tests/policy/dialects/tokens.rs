//! Signs the generated JSON Web Tokens.

use aws_lc_rs::{
    encoding::AsDer,
    hmac,
    rand::SystemRandom,
    rsa::{self, KeySize},
    signature::{self, EcdsaKeyPair, Ed25519KeyPair, KeyPair},
};
use base64::{
    Engine,
    prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD},
};
use serde_json::{Value as Json, json};

use super::grammar::Grammar;

const ALGORITHMS: [&str; 13] = [
    "HS256", "HS384", "HS512", "RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512", "EdDSA",
];
const SECRET: &str = "a secret";

pub struct Signer {
    rsa: rsa::KeyPair,
    curves: [EcdsaKeyPair; 3],
    edwards: Ed25519KeyPair,
}

fn encode(bytes: impl AsRef<[u8]>) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(bytes)
}

/// 0, 1 or 2 for SHA-256, SHA-384 or SHA-512.
fn size(algorithm: &str) -> usize {
    ["256", "384"].iter().position(|bits| algorithm.ends_with(bits)).unwrap_or(2)
}

impl Signer {
    pub fn new() -> Self {
        let curves = [
            &signature::ECDSA_P256_SHA256_FIXED_SIGNING,
            &signature::ECDSA_P384_SHA384_FIXED_SIGNING,
            &signature::ECDSA_P521_SHA512_FIXED_SIGNING,
        ];
        Self {
            rsa: rsa::KeyPair::generate(KeySize::Rsa2048).unwrap(),
            curves: curves.map(|curve| EcdsaKeyPair::generate(curve).unwrap()),
            edwards: Ed25519KeyPair::generate().unwrap(),
        }
    }

    /// Replaces `TOKEN`, `KEY`, `SECRET` and `ALG`. The token and the key mostly have the algorithm of the builtin.
    pub fn fill(&self, builtin: &str, arguments: &mut [String], grammar: &mut Grammar) {
        let mut vary = |usual: Option<&'static str>| {
            usual.filter(|_| grammar.below(8) > 0).unwrap_or_else(|| ALGORITHMS[grammar.below(ALGORITHMS.len())])
        };
        let algorithm = vary(ALGORITHMS.into_iter().find(|name| builtin.ends_with(&name.to_lowercase())));
        let of_key = vary(Some(algorithm));
        let header = grammar.expand("header").replace("ALG", algorithm);
        let signed = format!("{}.{}", encode(header), encode(grammar.expand("claims")));
        let token = format!("{signed}.{}", encode(self.sign(algorithm, signed.as_bytes())));
        let key = Json::from(self.key(of_key, grammar)).to_string();
        let trust = if of_key.starts_with("HS") { r#""secret""# } else { r#""cert""# };
        for argument in arguments {
            *argument = match argument.contains("TOKEN") {
                true => argument.replace("TOKEN", &token),
                false => argument.replace("ALG", algorithm).replace("SECRET", trust).replace("KEY", &key),
            };
        }
    }

    fn sign(&self, algorithm: &str, text: &[u8]) -> Vec<u8> {
        let (random, size) = (SystemRandom::new(), size(algorithm));
        let padding = match &algorithm[..2] {
            "HS" => {
                let hash = [hmac::HMAC_SHA256, hmac::HMAC_SHA384, hmac::HMAC_SHA512][size];
                return hmac::sign(&hmac::Key::new(hash, SECRET.as_bytes()), text).as_ref().to_vec();
            }
            "ES" => return self.curves[size].sign(&random, text).unwrap().as_ref().to_vec(),
            "Ed" => return self.edwards.sign(text).as_ref().to_vec(),
            "RS" => [&signature::RSA_PKCS1_SHA256, &signature::RSA_PKCS1_SHA384, &signature::RSA_PKCS1_SHA512][size],
            _ => [&signature::RSA_PSS_SHA256, &signature::RSA_PSS_SHA384, &signature::RSA_PSS_SHA512][size],
        };
        let mut signature = vec![0; self.rsa.public_modulus_len()];
        self.rsa.sign(padding, &random, text, &mut signature).unwrap();
        signature
    }

    /// The secret, or the public key in one of its formats.
    fn key(&self, algorithm: &str, grammar: &mut Grammar) -> String {
        let (der, mut jwk) = match &algorithm[..2] {
            "HS" => return SECRET.to_owned(),
            "ES" => {
                let (key, curve) =
                    (self.curves[size(algorithm)].public_key(), ["P-256", "P-384", "P-521"][size(algorithm)]);
                let (x, y) = key.as_ref()[1..].split_at(key.as_ref().len() / 2);
                (key.as_der().unwrap(), json!({ "kty": "EC", "crv": curve, "x": encode(x), "y": encode(y) }))
            }
            "Ed" => {
                let key = self.edwards.public_key();
                (key.as_der().unwrap(), json!({ "kty": "OKP", "crv": "Ed25519", "x": encode(key) }))
            }
            _ => {
                let key = self.rsa.public_key();
                let modulus = encode(key.modulus().big_endian_without_leading_zero());
                (key.as_der().unwrap(), json!({ "kty": "RSA", "n": modulus, "e": "AQAB" }))
            }
        };
        for (name, value) in [("kid", "one"), ("alg", algorithm)] {
            if grammar.below(2) == 0 {
                jwk[name] = value.into();
            }
        }
        let other = json!({ "kty": "OKP", "crv": "Ed25519", "kid": "two", "x": encode(self.edwards.public_key()) });
        match grammar.below(3) {
            0 => format!(
                "-----BEGIN PUBLIC KEY-----\n{}\n-----END PUBLIC KEY-----\n",
                BASE64_STANDARD.encode(der.as_ref())
            ),
            1 => jwk.to_string(),
            _ => json!({ "keys": [other, jwk] }).to_string(),
        }
    }
}
