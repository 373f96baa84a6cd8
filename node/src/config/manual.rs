//! `manual`.

use std::path::{self, Path, PathBuf};

use anyhow::{Result, ensure};
use octelium_files::manual::default_folder;

use super::Settings;

/// The folder from which the manual is served, unless that is turned off.
pub fn folder(settings: &Settings) -> Result<Option<PathBuf>> {
    match settings.manual.as_deref() {
        None => Ok(Some(default_folder())),
        Some("off") => Ok(None),
        Some(folder) => {
            ensure!(
                Path::new(folder).is_dir(),
                "manual: `{folder}` is neither `off` nor a folder; `docs/build --output FOLDER` makes one"
            );
            Ok(Some(path::absolute(folder)?))
        }
    }
}
