//! Base64, hex and URL queries. The library's decoders accept other texts than Go's, and replace bytes that aren't UTF-8.

use std::collections::BTreeMap;

use base64::{
    Engine,
    alphabet::{self, Alphabet},
    engine::{GeneralPurpose, GeneralPurposeConfig},
};
use regorus::Value as Rego;

use super::{Builtin, REFUSED, UNSUPPORTED, string, text::is_accepted};
use crate::{
    EvalError,
    rego::{evaluation::Evaluation, values},
};

/// Go rejects a query with more parameters.
const PARAMETERS_MAX: usize = 10_000;

pub(super) const ALL: &[Builtin] = &[
    Builtin::weighed("base64.decode", 1, |args, _| text(base64(&alphabet::STANDARD, string(&args[0])?)?)),
    Builtin::weighed("base64.is_valid", 1, |args, _| {
        is_accepted(string(&args[0]).and_then(|encoded| base64(&alphabet::STANDARD, encoded)))
    }),
    Builtin::weighed("base64url.decode", 1, |args, _| text(base64url(string(&args[0])?)?)),
    Builtin::weighed("hex.decode", 1, |args, _| {
        text(string(&args[0])?.as_bytes().chunks(2).map(hex_byte).collect::<Result<_, _>>()?)
    }),
    Builtin::weighed("urlquery.decode", 1, |args, _| text(unescape(string(&args[0])?)?)),
    Builtin::weighed("urlquery.decode_object", 1, decode_query),
    Builtin::weighed("urlquery.encode", 1, |args, evaluation| escape(string(&args[0])?, evaluation).map(Rego::from)),
    Builtin::weighed("urlquery.encode_object", 1, encode_query),
];

/// A string of OPA can hold any bytes, and one of the library can't.
fn text(bytes: Vec<u8>) -> Result<Rego, EvalError> {
    let text = String::from_utf8(bytes);
    text.map(Rego::from)
        .map_err(|_| EvalError::Invalid("the decoded bytes aren't UTF-8; binary strings aren't supported"))
}

/// As in Go, line breaks and the unused bits of the last character are ignored.
fn base64(alphabet: &Alphabet, encoded: &str) -> Result<Vec<u8>, EvalError> {
    let engine = GeneralPurpose::new(alphabet, GeneralPurposeConfig::new().with_decode_allow_trailing_bits(true));
    engine.decode(encoded.replace(['\r', '\n'], "")).map_err(|_| REFUSED)
}

/// The padding is optional.
pub(super) fn base64url(encoded: &str) -> Result<Vec<u8>, EvalError> {
    let missing = if encoded.ends_with('=') { 0 } else { encoded.len().next_multiple_of(4) - encoded.len() };
    if missing == 3 {
        return Err(REFUSED);
    }
    base64(&alphabet::URL_SAFE, &[encoded, &"=="[..missing]].concat())
}

fn hex_byte(digits: &[u8]) -> Result<u8, EvalError> {
    let digit = |index: usize| digits.get(index).and_then(|digit| char::from(*digit).to_digit(16)).ok_or(REFUSED);
    Ok((digit(0)? * 16 + digit(1)?) as u8)
}

fn unescape(escaped: &str) -> Result<Vec<u8>, EvalError> {
    let escaped = escaped.replace('+', " ");
    let mut parts = escaped.split('%').map(str::as_bytes);
    let mut bytes = parts.next().unwrap_or_default().to_vec();
    for part in parts {
        bytes.push(hex_byte(part)?);
        bytes.extend(&part[2..]);
    }
    Ok(bytes)
}

fn escape(text: &str, evaluation: &mut Evaluation) -> Result<String, EvalError> {
    evaluation.budget.spend_bytes(4 * text.len())?;
    let mut escaped = String::new();
    for byte in text.bytes() {
        match byte {
            b' ' => escaped.push('+'),
            _ if byte.is_ascii_alphanumeric() || b"-_.~".contains(&byte) => escaped.push(byte.into()),
            _ => escaped += &format!("%{byte:02X}"),
        }
    }
    Ok(escaped)
}

fn decode_query(args: &[Rego], evaluation: &mut Evaluation) -> Result<Rego, EvalError> {
    let query = string(&args[0])?;
    evaluation.budget.spend(query.len() as u64)?;
    if query.contains(';') || query.split('&').count() > PARAMETERS_MAX {
        return Err(REFUSED);
    }
    let mut parameters = BTreeMap::<Rego, Vec<Rego>>::new();
    for pair in query.split('&').filter(|pair| !pair.is_empty()) {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        parameters.entry(text(unescape(name)?)?).or_default().push(text(unescape(value)?)?);
    }
    Ok(parameters.into_iter().map(|(name, values)| (name, values.into())).collect::<BTreeMap<_, Rego>>().into())
}

fn encode_query(args: &[Rego], evaluation: &mut Evaluation) -> Result<Rego, EvalError> {
    let mut pairs = Vec::new();
    for (name, value) in args[0].as_object().map_err(|_| REFUSED)?.iter_sorted() {
        let name = string(name).map_err(|_| UNSUPPORTED)?;
        let is_list = matches!(value, Rego::Array(_) | Rego::Set(_));
        for value in values::items(value).chain((!is_list).then_some(value)) {
            pairs.push(format!("{}={}", escape(name, evaluation)?, escape(string(value)?, evaluation)?));
        }
    }
    Ok(pairs.join("&").into())
}
