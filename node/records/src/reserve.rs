//! The space that a node's own files leave to the replicated log.
//!
//! As a disk fills, the access log's file stops first, at the whole reserve: nothing bounds it, so it would displace
//! everything else. At seven eighths, old records are deleted, and at thirteen sixteenths old sealed entries.
//! At three quarters, nothing of this crate is written.

use std::{io, path::Path};

/// The reserve by default; of a small disk it is a tenth.
const FREE_BYTES_MIN: u64 = 1 << 30;

/// The space of a disk, in bytes.
#[derive(Debug, Clone, Copy)]
pub struct Space {
    /// What can still be written.
    pub free: u64,
    /// The reserve, if no setting says otherwise.
    pub default_reserve: u64,
}

impl Space {
    /// That of the disk on which `path` is or would be; `None` if the system doesn't tell.
    pub fn at(path: &Path) -> Option<Self> {
        let disk = path.ancestors().find_map(|path| rustix::fs::statvfs(path).ok()).filter(|disk| disk.f_blocks > 0)?;
        let default_reserve = FREE_BYTES_MIN.min(disk.f_blocks.saturating_mul(disk.f_frsize) / 10);
        Some(Self { free: disk.f_bavail.saturating_mul(disk.f_frsize), default_reserve })
    }
}

/// What is left free.
#[derive(Debug, Clone, Copy, Default)]
pub struct Reserve {
    /// `accessLogFreeBytesMin`. Here it can only raise the reserve.
    pub free_bytes_min: Option<u64>,
}

impl Reserve {
    fn bytes(self, space: Space) -> u64 {
        space.default_reserve.max(self.free_bytes_min.unwrap_or_default())
    }

    /// Whether so many bytes may be written at `path`. The error says what to do.
    pub fn check(self, path: &Path, bytes: u64) -> io::Result<()> {
        let Some(space) = Space::at(path) else { return Ok(()) };
        let kept = self.bytes(space) / 4 * 3;
        if space.free >= kept.saturating_add(bytes) {
            return Ok(());
        }
        let (free, path, kept) = (space.free >> 20, path.display(), kept >> 20);
        let message = format!(
            "{free} MiB are free on the disk of {path}, and {kept} are reserved for the cluster's state: make room there"
        );
        Err(io::Error::new(io::ErrorKind::StorageFull, message))
    }

    /// How many bytes a sealed store at `path` should free.
    pub fn lacking_bytes(self, path: &Path) -> u64 {
        Space::at(path).map_or(0, |space| (self.bytes(space) / 16 * 13).saturating_sub(space.free))
    }

    /// How many bytes a store at `path` may keep, which has `used` now. It should delete the rest.
    pub fn allowance(self, path: &Path, used: u64) -> u64 {
        let allowed = |space: Space| used.saturating_add(space.free).saturating_sub(self.bytes(space) / 8 * 7);
        Space::at(path).map_or(u64::MAX, allowed)
    }
}
