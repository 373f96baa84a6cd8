//! Finds the copy of the manual that was installed with this program.

use std::{
    env,
    fs::File,
    io::Read,
    path::{Path, PathBuf},
};

use octelium_api::manual;

/// The version of this program, and so of its manual.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Where the packages put the manual, whether or not it is there.
pub fn default_folder() -> PathBuf {
    let program = env::current_exe().unwrap_or_default();
    let programs = program.parent().unwrap_or(Path::new("."));

    // The archive for macOS has everything in one folder.
    let beside = programs.join("manual");
    if is_in(&beside) { beside } else { programs.parent().unwrap_or(programs).join("share/octelium/manual") }
}

/// Whether `docs/build` has written the manual of this version there. An upgrade may replace it while a node runs.
pub fn is_in(folder: &Path) -> bool {
    let mut version = String::new();
    let read = File::open(folder.join("version")).and_then(|file| file.take(100).read_to_string(&mut version));
    read.is_ok() && version.trim_end() == VERSION
}

/// Where a page can be read without a node: in the installed manual, or else in the source.
pub fn offline(page: &str) -> String {
    let folder = default_folder();
    match url::Url::from_directory_path(&folder) {
        Ok(root) if is_in(&folder) => manual::link_below(root.as_str(), page),
        _ => format!("docs/src/{page} in the source"),
    }
}
