//! Hashes and HMACs, which the library lacks.

use aws_lc_rs::{constant_time, digest, hmac};
use regorus::Value as Rego;

use super::{Builtin, string};
use crate::EvalError;

pub(super) const ALL: &[Builtin] = &[
    Builtin::weighed("crypto.sha1", 1, |args, _| hash(&digest::SHA1_FOR_LEGACY_USE_ONLY, args)),
    Builtin::weighed("crypto.sha256", 1, |args, _| hash(&digest::SHA256, args)),
    Builtin::weighed("crypto.hmac.sha1", 2, |args, _| mac(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, args)),
    Builtin::weighed("crypto.hmac.sha256", 2, |args, _| mac(hmac::HMAC_SHA256, args)),
    Builtin::weighed("crypto.hmac.sha512", 2, |args, _| mac(hmac::HMAC_SHA512, args)),
    Builtin::weighed("crypto.hmac.equal", 2, |args, _| {
        let (first, second) = (string(&args[0])?.as_bytes(), string(&args[1])?.as_bytes());
        Ok(constant_time::verify_slices_are_equal(first, second).is_ok().into())
    }),
];

fn hash(algorithm: &'static digest::Algorithm, args: &[Rego]) -> Result<Rego, EvalError> {
    Ok(hex(digest::digest(algorithm, string(&args[0])?.as_bytes()).as_ref()))
}

fn mac(algorithm: hmac::Algorithm, args: &[Rego]) -> Result<Rego, EvalError> {
    let key = hmac::Key::new(algorithm, string(&args[1])?.as_bytes());
    Ok(hex(hmac::sign(&key, string(&args[0])?.as_bytes()).as_ref()))
}

pub(super) fn hex(bytes: &[u8]) -> Rego {
    let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
    digits.filter_map(|digit| char::from_digit(digit.into(), 16)).collect::<String>().into()
}
