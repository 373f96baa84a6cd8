//! Tells the server which command makes a change, so that a later `apply` can name it.

use std::sync::OnceLock;

use octelium_api::fields::MEANS;
use tonic::metadata::{Ascii, MetadataMap, MetadataValue};

static COMMAND: OnceLock<MetadataValue<Ascii>> = OnceLock::new();

/// Names the command of all later calls.
pub fn begin(command: &str) {
    COMMAND.get_or_init(|| format!("octeliumctl {command}").parse().expect("the names of commands are ASCII"));
}

/// Adds the command, if there is one, to a call.
pub fn inject(metadata: &mut MetadataMap) {
    if let Some(command) = COMMAND.get() {
        metadata.insert(MEANS, command.clone());
    }
}
