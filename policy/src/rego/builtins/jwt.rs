//! Decodes and verifies JSON Web Tokens (RFC 7519) in the compact form of RFC 7515, which the library can't.

use aws_lc_rs::{
    hmac,
    signature::{self, RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm},
};
use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use regorus::Value as Rego;

use super::{Builtin, REFUSED, crypto::hex, string, text::json};
use crate::{
    Budget, EvalError,
    rego::{evaluation::Evaluation, values::items},
};

/// The cost of checking a signature with one public key.
const VERIFY_UNITS: u64 = 10_000;

macro_rules! verifier {
    ($name:literal, $algorithm:literal) => {
        Builtin::weighed($name, 2, |args, Evaluation { budget, .. }| {
            let algorithm = Algorithm::named($algorithm).ok_or(REFUSED)?;
            Token::parse(&args[0], budget)?.is_signed(algorithm, string(&args[1])?, budget).map(Rego::Bool)
        })
    };
}

pub(super) const ALL: &[Builtin] = &[
    Builtin::weighed("io.jwt.decode", 1, |args, Evaluation { budget, .. }| {
        let token = Token::parse(&args[0], budget)?;
        Ok(vec![token.header.clone(), object(token.payload, budget)?, hex(&token.signature)].into())
    }),
    Builtin::weighed("io.jwt.decode_verify", 2, decode_verify),
    verifier!("io.jwt.verify_hs256", "HS256"),
    verifier!("io.jwt.verify_hs384", "HS384"),
    verifier!("io.jwt.verify_hs512", "HS512"),
    verifier!("io.jwt.verify_rs256", "RS256"),
    verifier!("io.jwt.verify_rs384", "RS384"),
    verifier!("io.jwt.verify_rs512", "RS512"),
    verifier!("io.jwt.verify_ps256", "PS256"),
    verifier!("io.jwt.verify_ps384", "PS384"),
    verifier!("io.jwt.verify_ps512", "PS512"),
    verifier!("io.jwt.verify_es256", "ES256"),
    verifier!("io.jwt.verify_es384", "ES384"),
    verifier!("io.jwt.verify_es512", "ES512"),
    verifier!("io.jwt.verify_eddsa", "EdDSA"),
];

#[derive(Clone, Copy)]
enum Algorithm {
    Hmac(hmac::Algorithm),
    Rsa(&'static RsaParameters),
    Curve(&'static dyn VerificationAlgorithm),
}

impl Algorithm {
    fn named(name: &str) -> Option<Self> {
        Some(match name {
            "HS256" => Self::Hmac(hmac::HMAC_SHA256),
            "HS384" => Self::Hmac(hmac::HMAC_SHA384),
            "HS512" => Self::Hmac(hmac::HMAC_SHA512),
            "RS256" => Self::Rsa(&signature::RSA_PKCS1_2048_8192_SHA256),
            "RS384" => Self::Rsa(&signature::RSA_PKCS1_2048_8192_SHA384),
            "RS512" => Self::Rsa(&signature::RSA_PKCS1_2048_8192_SHA512),
            "PS256" => Self::Rsa(&signature::RSA_PSS_2048_8192_SHA256),
            "PS384" => Self::Rsa(&signature::RSA_PSS_2048_8192_SHA384),
            "PS512" => Self::Rsa(&signature::RSA_PSS_2048_8192_SHA512),
            "ES256" => Self::Curve(&signature::ECDSA_P256_SHA256_FIXED),
            "ES384" => Self::Curve(&signature::ECDSA_P384_SHA384_FIXED),
            "ES512" => Self::Curve(&signature::ECDSA_P521_SHA512_FIXED),
            "EdDSA" => Self::Curve(&signature::ED25519),
            _ => return None,
        })
    }
}

enum PublicKey {
    /// A SubjectPublicKeyInfo, or a point of a curve.
    Encoded(Vec<u8>),
    Rsa(RsaPublicKeyComponents<Vec<u8>>),
}

struct Token<'t> {
    header: Rego,
    payload: &'t str,
    /// Header and payload, as they were signed.
    signed: &'t [u8],
    signature: Vec<u8>,
}

impl<'t> Token<'t> {
    fn parse(token: &'t Rego, budget: &mut Budget) -> Result<Self, EvalError> {
        let (signed, signature) = string(token)?.rsplit_once('.').ok_or(REFUSED)?;
        let (header, payload) = signed.split_once('.').ok_or(REFUSED)?;
        let header = object(header, budget)?;
        // An encrypted token.
        if payload.contains('.') || header["enc"] != Rego::Undefined {
            return Err(REFUSED);
        }
        Ok(Self { header, payload, signed: signed.as_bytes(), signature: decode(signature)? })
    }

    /// `key` is the secret of an HMAC, and otherwise has public keys.
    fn is_signed(&self, algorithm: Algorithm, key: &str, budget: &mut Budget) -> Result<bool, EvalError> {
        let verifier: &dyn VerificationAlgorithm = match algorithm {
            Algorithm::Hmac(_) if key.is_empty() => return Err(REFUSED),
            Algorithm::Hmac(hash) => {
                return Ok(hmac::verify(&hmac::Key::new(hash, key.as_bytes()), self.signed, &self.signature).is_ok());
            }
            Algorithm::Rsa(parameters) => parameters,
            Algorithm::Curve(curve) => curve,
        };
        for key in public_keys(key, &self.header, budget)? {
            budget.spend(VERIFY_UNITS + self.signed.len() as u64 / 16)?;
            let verified = match (key, algorithm) {
                (PublicKey::Encoded(key), _) => {
                    UnparsedPublicKey::new(verifier, key).verify(self.signed, &self.signature)
                }
                (PublicKey::Rsa(key), Algorithm::Rsa(parameters)) => {
                    key.verify(parameters, self.signed, &self.signature)
                }
                (PublicKey::Rsa(_), _) => continue,
            };
            if verified.is_ok() {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

fn decode(text: &str) -> Result<Vec<u8>, EvalError> {
    BASE64_URL_SAFE_NO_PAD.decode(text.trim_end_matches('=')).map_err(|_| REFUSED)
}

fn object(encoded: &str, budget: &mut Budget) -> Result<Rego, EvalError> {
    Some(json(&decode(encoded)?, budget)?).filter(|value| matches!(value, Rego::Object(_))).ok_or(REFUSED)
}

/// The keys that may have signed a token with `header`. `text` is a certificate or public key in PEM, a JWK, or a set of JWKs.
fn public_keys(text: &str, header: &Rego, budget: &mut Budget) -> Result<Vec<PublicKey>, EvalError> {
    if let Ok((rest, pem)) = x509_parser::pem::parse_x509_pem(text.as_bytes()) {
        let key = match (pem.label.as_str(), rest.trim_ascii()) {
            ("CERTIFICATE", []) => pem.parse_x509().map_err(|_| REFUSED)?.public_key().raw.to_vec(),
            ("PUBLIC KEY", []) => pem.contents,
            _ => return Err(REFUSED),
        };
        return Ok(vec![PublicKey::Encoded(key)]);
    }
    let set = json(text.as_bytes(), budget)?;
    let mut keys: Vec<&Rego> = if set["keys"] == Rego::Undefined { vec![&set] } else { items(&set["keys"]).collect() };
    if let Some(named) = keys.iter().find(|key| key["kid"] != Rego::Undefined && key["kid"] == header["kid"]) {
        keys = vec![*named];
    }
    keys.retain(|key| key["alg"] == Rego::Undefined || key["alg"] == header["alg"]);
    keys.into_iter().map(jwk).collect()
}

/// RFC 7518 §6, RFC 8037 §2
fn jwk(key: &Rego) -> Result<PublicKey, EvalError> {
    const UNCOMPRESSED: u8 = 4;
    let part = |name: &str| decode(string(&key[name])?);
    let integer = |name| part(name).map(|bytes| bytes.into_iter().skip_while(|byte| *byte == 0).collect());
    match string(&key["kty"])? {
        "RSA" => Ok(PublicKey::Rsa(RsaPublicKeyComponents { n: integer("n")?, e: integer("e")? })),
        "EC" => Ok(PublicKey::Encoded([vec![UNCOMPRESSED], part("x")?, part("y")?].concat())),
        "OKP" => part("x").map(PublicKey::Encoded),
        _ => Err(REFUSED),
    }
}

/// Returns `[true, header, claims]`, or `[false, {}, {}]`.
fn decode_verify(args: &[Rego], evaluation: &mut Evaluation) -> Result<Rego, EvalError> {
    let (wanted, budget) = (&args[1], &mut evaluation.budget);
    let mut now_nanos = evaluation.now_unix_nanos as f64;
    for (name, value) in wanted.as_object().map_err(|_| REFUSED)?.iter() {
        match (string(name)?, value) {
            ("cert" | "secret" | "alg" | "iss" | "aud", Rego::String(_)) => {}
            ("time", _) => now_nanos = float(value)?,
            _ => return Err(REFUSED),
        }
    }
    let (key, is_secret) = match (string(&wanted["cert"]), string(&wanted["secret"])) {
        (Ok(key), Err(_)) => (key, false),
        (Err(_), Ok(key)) => (key, true),
        _ => return Err(REFUSED),
    };
    let token = Token::parse(&args[0], budget)?;
    let fits = |name: &str, of: &Rego| wanted[name] == Rego::Undefined || wanted[name] == of[name];
    // The token chooses its algorithm, but must not turn a public key into a secret.
    if let Some(algorithm) = string(&token.header["alg"]).ok().and_then(Algorithm::named)
        && matches!(algorithm, Algorithm::Hmac(_)) == is_secret
        && fits("alg", &token.header)
        && token.header["crit"] == Rego::Undefined
        && token.is_signed(algorithm, key, budget)?
    {
        let claims = object(token.payload, budget)?;
        let seconds = |name: &str| (claims[name] != Rego::Undefined).then(|| float(&claims[name])).transpose();
        if fits("iss", &claims)
            && (claims["aud"] == wanted["aud"] || items(&claims["aud"]).any(|audience| *audience == wanted["aud"]))
            && seconds("exp")?.is_none_or(|end| now_nanos / 1e9 < end)
            && seconds("nbf")?.is_none_or(|start| now_nanos / 1e9 >= start)
        {
            return Ok(vec![true.into(), token.header, claims].into());
        }
    }
    Ok(vec![false.into(), Rego::new_object(), Rego::new_object()].into())
}

fn float(value: &Rego) -> Result<f64, EvalError> {
    value.as_i128().map(|whole| whole as f64).or_else(|_| value.as_f64()).map_err(|_| REFUSED)
}
