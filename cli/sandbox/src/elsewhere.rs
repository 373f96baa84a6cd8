//! The systems that have no sandbox.

use std::{path::Path, process::Command};

use crate::{Bridge, Error, Options};

/// There is none on this system.
pub struct Sandbox(());

impl Sandbox {
    /// Says that it needs Linux.
    pub fn new(_: &Options) -> Result<Self, Error> {
        Err(Error::NeedsLinux)
    }

    /// Says that it needs Linux.
    pub async fn run(self, _: &Command, _: &Path, _: Bridge<'_>, _: fn(&str)) -> Result<i32, Error> {
        Err(Error::NeedsLinux)
    }
}

/// Returns at once, since no process is the first of a sandbox.
pub fn init(_: fn(&str), _: fn(&str)) {}
