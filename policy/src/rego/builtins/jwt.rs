//! Decodes and verifies JSON Web Tokens (RFC 7519) in the compact form of RFC 7515, which the library can't.

use aws_lc_rs::{
    hmac,
    signature::{self, RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm},
};
use regorus::Value as Rego;
use x509_parser::{prelude::FromDer, public_key, x509::SubjectPublicKeyInfo};

use super::{Builtin, REFUSED, UNSUPPORTED, crypto::hex, encodings::base64url, string, text::json};
use crate::{
    Budget, EvalError,
    rego::{evaluation::Evaluation, values::items},
};

/// The cost of checking a signature with one public key.
const VERIFY_UNITS: u64 = 10_000;
/// OPA accepts shorter RSA keys too.
const RSA_BITS_MIN: usize = 2048;

macro_rules! verifier {
    ($name:literal, $algorithm:literal) => {
        Builtin::weighed($name, 2, |args, Evaluation { budget, .. }| {
            let algorithm = Algorithm::named($algorithm).ok_or(REFUSED)?;
            Token::parse(&args[0])?.is_signed(algorithm, string(&args[1])?, budget).map(Rego::Bool)
        })
    };
}

pub(super) const ALL: &[Builtin] = &[
    Builtin::weighed("io.jwt.decode", 1, |args, Evaluation { budget, .. }| {
        let token = Token::parse(&args[0])?;
        let header = token.header(budget)?;
        Ok(vec![header.clone(), token.claims(&header, budget)?, hex(&token.signature()?)].into())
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
    header: &'t str,
    payload: &'t str,
    /// Header and payload, as they were signed.
    signed: &'t [u8],
    signature: &'t str,
}

/// Each part is decoded only where OPA decodes it, so that the same tokens are errors.
impl<'t> Token<'t> {
    fn parse(token: &'t Rego) -> Result<Self, EvalError> {
        let (signed, signature) = string(token)?.rsplit_once('.').ok_or(REFUSED)?;
        let (header, payload) = signed.split_once('.').filter(|(_, payload)| !payload.contains('.')).ok_or(REFUSED)?;
        Ok(Self { header, payload, signed: signed.as_bytes(), signature })
    }

    /// Refuses an encrypted token.
    fn header(&self, budget: &mut Budget) -> Result<Rego, EvalError> {
        Some(object(self.header, budget)?).filter(|header| header["enc"] == Rego::Undefined).ok_or(REFUSED)
    }

    /// The header, if the members that a verification depends on are well-formed.
    fn checked_header(&self, budget: &mut Budget) -> Result<Rego, EvalError> {
        let header = self.header(budget)?;
        if ["alg", "kid", "typ", "cty"].iter().any(|name| !matches!(header[*name], Rego::Undefined | Rego::String(_))) {
            return Err(REFUSED);
        }
        if header["crit"] == Rego::Undefined { Ok(header) } else { Err(UNSUPPORTED) }
    }

    fn claims(&self, header: &Rego, budget: &mut Budget) -> Result<Rego, EvalError> {
        let is_nested = string(&header["cty"]).is_ok_and(|kind| kind.eq_ignore_ascii_case("JWT"));
        if is_nested { Err(UNSUPPORTED) } else { object(self.payload, budget) }
    }

    fn signature(&self) -> Result<Vec<u8>, EvalError> {
        base64url(self.signature)
    }

    /// `key` is the secret of an HMAC, and otherwise has public keys.
    fn is_signed(&self, algorithm: Algorithm, key: &str, budget: &mut Budget) -> Result<bool, EvalError> {
        let signature = self.signature()?;
        let verifier: &dyn VerificationAlgorithm = match algorithm {
            // Anyone could sign with a secret that is missing.
            Algorithm::Hmac(_) if key.is_empty() => return Err(UNSUPPORTED),
            Algorithm::Hmac(hash) => {
                return Ok(hmac::verify(&hmac::Key::new(hash, key.as_bytes()), self.signed, &signature).is_ok());
            }
            Algorithm::Rsa(parameters) => parameters,
            Algorithm::Curve(curve) => curve,
        };
        for key in public_keys(key, &self.checked_header(budget)?, budget)? {
            budget.spend(VERIFY_UNITS + self.signed.len() as u64 / 16)?;
            let verified = match (key, algorithm) {
                (PublicKey::Encoded(key), _) => UnparsedPublicKey::new(verifier, key).verify(self.signed, &signature),
                (PublicKey::Rsa(key), Algorithm::Rsa(parameters)) => key.verify(parameters, self.signed, &signature),
                (PublicKey::Rsa(_), _) => continue,
            };
            if verified.is_ok() {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

fn object(encoded: &str, budget: &mut Budget) -> Result<Rego, EvalError> {
    Some(json(&base64url(encoded)?, budget)?).filter(|value| matches!(value, Rego::Object(_))).ok_or(REFUSED)
}

/// The keys that may have signed a token with `header`. `text` is a certificate or public key in PEM, a JWK, or a set of JWKs.
fn public_keys(text: &str, header: &Rego, budget: &mut Budget) -> Result<Vec<PublicKey>, EvalError> {
    if let Ok((rest, pem)) = x509_parser::pem::parse_x509_pem(text.as_bytes()) {
        let key = match (pem.label.as_str(), rest.trim_ascii()) {
            ("CERTIFICATE", []) => pem.parse_x509().map_err(|_| UNSUPPORTED)?.public_key().raw.to_vec(),
            ("PUBLIC KEY", []) => pem.contents,
            _ => return Err(REFUSED),
        };
        let (_, info) = SubjectPublicKeyInfo::from_der(&key).map_err(|_| UNSUPPORTED)?;
        if matches!(info.parsed(), Ok(public_key::PublicKey::RSA(rsa)) if is_short(rsa.modulus)) {
            return Err(UNSUPPORTED);
        }
        return Ok(vec![PublicKey::Encoded(key)]);
    }
    let set = json(text.as_bytes(), budget)?;
    let mut keys: Vec<&Rego> = if set["keys"] == Rego::Undefined { vec![&set] } else { items(&set["keys"]).collect() };
    match keys.iter().find(|key| key["kid"] != Rego::Undefined && key["kid"] == header["kid"]) {
        // OPA would use the key for another algorithm than its own.
        Some(named) if !has_algorithm(named, header) => return Err(UNSUPPORTED),
        Some(named) => keys = vec![*named],
        None => keys.retain(|key| has_algorithm(key, header)),
    }
    keys.into_iter().map(|key| jwk(key).ok_or(UNSUPPORTED)).collect()
}

fn has_algorithm(key: &Rego, header: &Rego) -> bool {
    key["alg"] == Rego::Undefined || key["alg"] == header["alg"]
}

fn is_short(modulus: &[u8]) -> bool {
    modulus.iter().skip_while(|byte| **byte == 0).count() * 8 < RSA_BITS_MIN
}

/// RFC 7518 §6, RFC 8037 §2
fn jwk(key: &Rego) -> Option<PublicKey> {
    const UNCOMPRESSED: u8 = 4;
    let part = |name: &str| string(&key[name]).and_then(base64url).ok();
    let integer = |name| part(name).map(|bytes| bytes.into_iter().skip_while(|byte| *byte == 0).collect::<Vec<_>>());
    Some(match string(&key["kty"]).ok()? {
        "RSA" => PublicKey::Rsa(RsaPublicKeyComponents { n: integer("n").filter(|n| !is_short(n))?, e: integer("e")? }),
        "EC" => PublicKey::Encoded([vec![UNCOMPRESSED], part("x")?, part("y")?].concat()),
        "OKP" => PublicKey::Encoded(part("x")?),
        _ => return None,
    })
}

/// Returns `[true, header, claims]`, or `[false, {}, {}]`.
fn decode_verify(args: &[Rego], evaluation: &mut Evaluation) -> Result<Rego, EvalError> {
    let (wanted, budget) = (&args[1], &mut evaluation.budget);
    let mut now_nanos = evaluation.now_unix_nanos as f64;
    for (name, value) in wanted.as_object().map_err(|_| REFUSED)?.iter() {
        match (string(name)?, value) {
            ("cert" | "secret" | "alg" | "iss" | "aud", Rego::String(_)) => {}
            ("time", _) => now_nanos = Some(float(value)?).filter(|time| *time >= 0.0).ok_or(REFUSED)?,
            _ => return Err(REFUSED),
        }
    }
    // An empty string is no constraint.
    let constraint = |name: &str| string(&wanted[name]).unwrap_or_default();
    let (key, is_secret) = match (string(&wanted["cert"]), constraint("secret")) {
        (Ok(key), "") => (key, false),
        (Err(_), key) if !key.is_empty() => (key, true),
        _ => return Err(REFUSED),
    };
    let token = Token::parse(&args[0])?;
    let header = token.checked_header(budget)?;
    // An unusable key is an error whatever the token's algorithm is.
    if !is_secret {
        public_keys(key, &header, budget)?;
    }
    let fits = |name: &str, of: &Rego| constraint(name).is_empty() || wanted[name] == of[name];
    let name = string(&header["alg"]).unwrap_or_default();
    // The token chooses its algorithm, but must not turn a public key into a secret.
    if !name.is_empty()
        && fits("alg", &header)
        && token.signature().map(|_| true)?
        && let Some(algorithm) = Algorithm::named(name)
        && matches!(algorithm, Algorithm::Hmac(_)) == is_secret
        && token.is_signed(algorithm, key, budget)?
    {
        let claims = token.claims(&header, budget)?;
        let seconds = |name: &str| (claims[name] != Rego::Undefined).then(|| float(&claims[name])).transpose();
        let is_audience = |audience: &Rego| string(audience) == Ok(constraint("aud"));
        let audience = if claims["aud"] == Rego::Undefined { &"".into() } else { &claims["aud"] };
        if fits("iss", &claims)
            && (is_audience(audience) || items(audience).any(is_audience))
            && seconds("exp")?.is_none_or(|end| now_nanos / 1e9 < end)
            && seconds("nbf")?.is_none_or(|start| now_nanos / 1e9 >= start)
        {
            return Ok(vec![true.into(), header, claims].into());
        }
    }
    Ok(vec![false.into(), Rego::new_object(), Rego::new_object()].into())
}

fn float(value: &Rego) -> Result<f64, EvalError> {
    value.as_i128().map(|whole| whole as f64).or_else(|_| value.as_f64()).map_err(|_| REFUSED)
}
