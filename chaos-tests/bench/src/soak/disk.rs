//! What a node keeps on disk, and whether each part stays within its bound.

use std::{
    fmt, fs,
    path::{Path, PathBuf},
};

const MIB: u64 = 1 << 20;
/// Stores count whole blocks, but not those in which ext4 notes where a file's parts are.
const BLOCK_BYTES: u64 = 4096;
/// A store deletes its oldest files after it has written new ones, and doesn't count its key.
const SLACK_BYTES: u64 = 64 << 10;
/// As `soak.yaml` says.
const BACKUPS_KEPT: usize = 3;

enum Bound {
    /// The node's flag, and its value.
    Limit(&'static str, u64),
    /// It has no setting. Its peak in the second half may be so much above that in the first.
    Growth(u64),
}

/// A file counts for the first of these that has it.
const PARTS: [(&str, Bound); 8] = [
    ("records", Bound::Limit("--records-bytes-max", 2 * MIB)),
    ("conversations", Bound::Limit("--conversation-bytes-max", 2 * MIB)),
    ("content", Bound::Limit("--kept-content-bytes-max", MIB)),
    ("raft/snapshot", Bound::Growth(2 * MIB)),
    // The log is freed in segments of this size.
    ("raft/log", Bound::Growth(16 * MIB)),
    // It is rewritten when it has grown by this.
    ("journal", Bound::Growth(4 * MIB)),
    // Its steps of a minute are kept for three hours.
    ("statistics", Bound::Growth(MIB)),
    ("", Bound::Growth(MIB / 4)),
];

/// The flags that set the limits.
pub fn flags() -> impl Iterator<Item = String> {
    PARTS.into_iter().filter_map(|(_, bound)| match bound {
        Bound::Limit(flag, bytes) => Some(format!("{flag}={bytes}")),
        Bound::Growth(_) => None,
    })
}

/// Bytes, in the order of [`PARTS`].
type Sizes = [u64; PARTS.len()];

pub struct Disk {
    data: PathBuf,
    latest: Sizes,
    /// In each half of the run.
    peaks: [Sizes; 2],
}

impl Disk {
    pub fn new(directory: &Path) -> Self {
        Self { data: directory.join("data"), latest: Sizes::default(), peaks: Default::default() }
    }

    pub fn sample(&mut self, is_second_half: bool) {
        self.latest = Sizes::default();
        // A sample meets the next snapshot only by chance, while it is written.
        let next_snapshot = self.data.join("raft/snapshot.tmp");
        for (path, bytes) in files(&self.data).into_iter().filter(|(path, _)| *path != next_snapshot) {
            if let Some(part) = PARTS.iter().position(|(name, _)| path.starts_with(self.data.join(name))) {
                self.latest[part] += bytes;
            }
        }
        for (peak, bytes) in self.peaks[usize::from(is_second_half)].iter_mut().zip(self.latest) {
            *peak = bytes.max(*peak);
        }
    }

    /// Prints the peaks, and returns the faults. Limits hold in any run, but growth is judged only in a long one.
    pub fn judge(&self, is_long: bool) -> Vec<String> {
        let mut faults = Vec::new();
        println!("\n| Peak on disk, KiB | First half | Second half | At most |\n|---|---|---|---|");
        for (part, (name, bound)) in PARTS.into_iter().enumerate() {
            let name = if name.is_empty() { "other files" } else { name };
            let [first, second] = self.peaks.map(|peaks| peaks[part]);
            let (bytes_max, is_judged) = match bound {
                Bound::Limit(_, bytes) => (bytes + SLACK_BYTES, true),
                Bound::Growth(bytes) => (first + bytes, is_long),
            };
            println!("| {name} | {} | {} | {} |", first >> 10, second >> 10, bytes_max >> 10);
            if is_judged && first.max(second) > bytes_max {
                faults.push(format!("{name} took {} bytes of the disk, and may take {bytes_max}", first.max(second)));
            }
            if is_long && matches!(bound, Bound::Limit(..)) && first < bytes_max / 4 * 3 {
                faults.push(format!("{name} didn't fill in the first half"));
            }
        }
        faults
    }
}

pub fn judge_archive(archive: &Path) -> Option<String> {
    let made = files(&archive.join("backups")).len();
    let refused = files(&archive.join("refused")).len();
    // A new one is written before the oldest is deleted.
    let is_wrong = made == 0 || made > BACKUPS_KEPT + 1 || refused > 0;
    is_wrong.then(|| format!("the archive has {made} backups, and {refused} that were refused"))
}

impl fmt::Display for Disk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.1} MiB on disk", self.latest.iter().sum::<u64>() as f64 / MIB as f64)
    }
}

/// The files below a directory with their sizes in whole blocks, except those that the node deletes meanwhile.
fn files(directory: &Path) -> Vec<(PathBuf, u64)> {
    let mut found = Vec::new();
    // All names are read first, so that a file that is renamed meanwhile doesn't count twice.
    for entry in fs::read_dir(directory).into_iter().flatten().flatten().collect::<Vec<_>>() {
        match entry.metadata() {
            Ok(metadata) if metadata.is_dir() => found.extend(files(&entry.path())),
            Ok(metadata) => found.push((entry.path(), metadata.len().next_multiple_of(BLOCK_BYTES))),
            Err(_) => {}
        }
    }
    found
}
