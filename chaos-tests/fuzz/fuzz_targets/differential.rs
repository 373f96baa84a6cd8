//! Bytes of a caller, for this engine and for hyper: each request that is handed on here is the same one there, so that no two readers
//! of a connection see different requests.

#![no_main]

use libfuzzer_sys::fuzz_target;
use tokio::{runtime::Builder, task::LocalSet};

#[path = "../../../node/http1/tests/http1/readings.rs"]
mod readings;

fuzz_target!(|bytes: &[u8]| {
    let runtime = Builder::new_current_thread().enable_time().start_paused(true).build().expect("a runtime");
    LocalSet::new().block_on(&runtime, readings::compare(bytes));
});
