//! Room on the disk for the small files of a start. It is kept apart from the log's reserve, which the log uses up.

use std::{fs::File, os::unix::fs::OpenOptionsExt, path::Path};

use rustix::fs::{FallocateFlags, fallocate, statvfs};

const NAME: &str = "start.reserve";
/// What one start may take. The log or another program may use it up before the start ends, so there is room for several.
const SHARE_BYTES: u64 = 64 << 10;
const SHARES: u64 = 16;

fn free_bytes(data_dir: &Path) -> u64 {
    statvfs(data_dir).map_or(u64::MAX, |disk| disk.f_bavail.saturating_mul(disk.f_frsize))
}

/// Frees one share if the disk is full.
pub(crate) fn release(data_dir: &Path) {
    if free_bytes(data_dir) < SHARE_BYTES
        && let Ok(file) = File::options().write(true).open(data_dir.join(NAME))
        && file.metadata().and_then(|about| file.set_len(about.len().saturating_sub(SHARE_BYTES))).is_ok()
    {
        tracing::warn!(directory = %data_dir.display(), "the disk is full, so this start uses reserved space");
    }
}

/// Reserves the missing shares, as far as that leaves one share free. A node works without them.
pub(crate) fn keep(data_dir: &Path) {
    let opened = File::options().write(true).create(true).truncate(false).mode(0o600).open(data_dir.join(NAME));
    let Ok(file) = opened else { return };
    let kept = file.metadata().map_or(0, |about| about.len());
    let shares = (kept.saturating_add(free_bytes(data_dir)) / SHARE_BYTES).saturating_sub(1).min(SHARES);
    if shares * SHARE_BYTES > kept {
        fallocate(&file, FallocateFlags::empty(), 0, shares * SHARE_BYTES).ok();
    }
}
