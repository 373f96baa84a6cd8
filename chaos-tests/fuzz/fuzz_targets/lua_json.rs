//! The JSON of Lua scripts accepts what `serde_json` does, except duplicate keys and with lone surrogates. A round trip
//! keeps the value.

#![no_main]

use libfuzzer_sys::fuzz_target;
use octelium_api::json::well_formed;
use octelium_plugins::lua::json_round_trip;
use serde_json::Value;

fuzz_target!(|text: &[u8]| {
    // `serde_json::Value` gives keys with this prefix a meaning of its own.
    if text.windows(11).any(|window| window == b"$serde_json") {
        return;
    }
    let expected = serde_json::from_slice::<Value>(&well_formed(text));
    for levels in [0, 2, u8::MAX] {
        match (json_round_trip(text, levels), &expected) {
            // A number outside any table has no place for its digits.
            (_, Ok(Value::Number(_))) | (Err(_), Err(_)) => {}
            (Ok(encoded), Ok(expected)) => {
                let found = serde_json::from_slice(&well_formed(&encoded)).expect("the output is JSON");
                assert!(is_same(&found, expected), "{found} for {expected}");
            }
            (Err(error), Ok(_)) => assert!(error.contains("appears twice"), "{error}"),
            (Ok(_), Err(error)) => panic!("accepted despite: {error}"),
        }
    }
});

/// Integers must be equal. Other numbers may change their form, which `serde_json` may round differently.
fn is_same(found: &Value, expected: &Value) -> bool {
    match (found, expected) {
        (Value::Array(a), Value::Array(b)) => a.len() == b.len() && a.iter().zip(b).all(|(a, b)| is_same(a, b)),
        (Value::Object(a), Value::Object(b)) => {
            a.len() == b.len() && a.iter().all(|(key, a)| b.get(key).is_some_and(|b| is_same(a, b)))
        }
        _ => match (found.as_f64(), expected.as_f64()) {
            (Some(a), Some(b)) if expected.is_f64() || b == 0.0 => (a - b).abs() <= b.abs() * 1e-15 + f64::MIN_POSITIVE,
            _ => found == expected,
        },
    }
}
