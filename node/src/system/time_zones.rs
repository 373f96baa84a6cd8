//! Uses the system's time zones if they are newer: laws on local time change several times a year, and systems are
//! updated more often than this program.

use std::{env, fs, path::PathBuf};

use octelium_policy::zones;

/// Lets policies use the system's time zones where they are newer than those of this program.
pub fn prefer_newer() {
    let directory = env::var_os("TZDIR").map_or_else(|| "/usr/share/zoneinfo".into(), PathBuf::from);
    // Its first line is `# version 2026f`.
    let Ok(text) = fs::read_to_string(directory.join("tzdata.zi")) else { return };
    let version = text.lines().next().and_then(|line| line.strip_prefix("# version "));
    if let Some(version) = version
        && zones::prefer(version.trim(), |name| fs::read(directory.join(name)).ok())
    {
        tracing::info!(version, "using the system's time zone database");
    }
}
