//! The trace that this process's calls belong to (W3C Trace Context).

use std::sync::OnceLock;

use tonic::metadata::{Ascii, MetadataMap, MetadataValue};

static PARENT: OnceLock<MetadataValue<Ascii>> = OnceLock::new();

/// Puts all later calls into one trace: that of the variable `TRACEPARENT`, which CI systems set, or else a new one.
pub fn begin() {
    let given = std::env::var("TRACEPARENT").ok().filter(|text| is_parent(text));
    let new = || format!("00-{}-{:016x}-01", uuid::Uuid::new_v4().simple(), uuid::Uuid::new_v4().as_u64_pair().1);
    PARENT.get_or_init(|| given.unwrap_or_else(new).parse().expect("it is ASCII"));
}

fn is_parent(text: &str) -> bool {
    let is_number = |part: &str| part.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
    text.split('-').map(str::len).eq([2, 32, 16, 2]) && text.split('-').all(is_number)
}

/// Adds the trace, if there is one, to a call.
pub fn inject(metadata: &mut MetadataMap) {
    if let Some(parent) = PARENT.get() {
        metadata.insert("traceparent", parent.clone());
    }
}
