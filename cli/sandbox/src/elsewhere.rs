//! The systems that have no sandbox.

use std::{path::Path, process::Command};

use crate::{Bridge, Error, Finished, Incomplete, Options, Output};

/// There is none on this system.
pub struct Sandbox(());

impl Sandbox {
    /// Says that it needs Linux.
    pub fn new(_: &Options) -> Result<Self, Error> {
        Err(Error::NeedsLinux)
    }

    /// Says that it needs Linux.
    pub async fn run(self, _: &Command, _: &Path, _: Bridge<'_>, _: Output) -> Result<i32, Error> {
        Err(Error::NeedsLinux)
    }
}

/// Finds nothing, since no sandbox has run.
pub fn finish(_: Incomplete, _: Output) -> Result<Finished, Error> {
    Ok(Finished::default())
}

/// Returns at once, since no process is the first of a sandbox.
pub fn init(_: fn(&str), _: fn(&str)) {}
