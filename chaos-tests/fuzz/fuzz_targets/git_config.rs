//! git's settings after a sandbox: an edit changes exactly its keys, whatever their values and subsections hold.
//!
//! The input is read as a file. Every second key is then removed from it, and written into an empty one.

#![no_main]

#[path = "../../../cli/sandbox/src/linux/git/config.rs"]
#[allow(dead_code, reason = "the sandbox uses the rest")]
mod config;

use libfuzzer_sys::fuzz_target;

use self::config::{Config, Values};

fuzz_target!(|input: &[u8]| {
    let Some(config) = Config::parse(input) else { return };
    let mut moved: Values = config.values.clone().into_iter().step_by(2).collect();
    // No such key is ever written.
    moved.retain(|key, _| !key.pattern().starts_with('.'));

    let removals = moved.keys().map(|key| (key.clone(), Vec::new())).collect();
    let rest = Config::parse(&config.with(&removals)).expect("an edited file is valid");
    assert!(moved.keys().all(|key| rest.get(key).is_empty()));

    let copy = Config::parse(&Config::default().with(&moved)).expect("a new file is valid");
    assert!(copy.values == moved);
    assert!(Config::parse(&rest.with(&moved)).is_some_and(|whole| whole.values == config.values));
});
