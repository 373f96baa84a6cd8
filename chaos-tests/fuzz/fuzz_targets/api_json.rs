//! No JSON brings the reader of the API's messages down, and what it accepts is written so that it reads the same.
//!
//! The first line names the method, and the rest is JSON.

#![no_main]

use libfuzzer_sys::fuzz_target;
use octelium_api::{descriptor, manifest::message};

fuzz_target!(|text: &str| {
    let Some((name, json)) = text.split_once('\n') else { return };
    let Some(method) = descriptor::methods().find(|method| method.name() == name) else { return };
    let (input, Ok(value)) = (method.input(), serde_json::from_str(json)) else { return };
    let bytes = match message::from_json(&input, &value) {
        Ok(bytes) => bytes,
        Err(errors) => return assert!(!errors.is_empty(), "a refusal has a reason"),
    };
    // The control plane refuses what is nested too deeply to be decoded.
    let Ok(written) = message::to_json(&input, &bytes) else { return };
    let again = message::from_json(&input, &written).unwrap_or_else(|errors| panic!("{errors:?}\n{written}"));
    assert_eq!(message::to_json(&input, &again).as_ref(), Ok(&written));
});
