//! How much memory the system leaves to this process, as containers limit it: control groups of version 1 and 2.

use std::{fs, path::Path};

use octelium_actors::cache::Store;

const GIB: u64 = 1 << 30;

/// The default limit for buffered bodies.
pub fn for_bodies() -> usize {
    let installed = fs::read_to_string("/proc/meminfo").ok().and_then(|text| installed(&text));
    // Version 1 shows a huge number for no limit, so a limit alone isn't enough to go by.
    let bytes = part_for_bodies(installed.unwrap_or(GIB).min(limit().unwrap_or(u64::MAX)));
    tracing::debug!(bytes, "the default of bufferedBytesMax");
    usize::try_from(bytes).unwrap_or(usize::MAX / 4)
}

/// The rest of the program needs a larger part of a small memory.
fn part_for_bodies(memory: u64) -> u64 {
    if memory < GIB { memory / 4 } else { memory / 3 }
}

/// The machine's memory in bytes (proc_meminfo(5)).
fn installed(meminfo: &str) -> Option<u64> {
    let total = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    total.strip_suffix("kB")?.trim().parse::<u64>().ok()?.checked_mul(1024)
}

/// The default limit for stored responses: at most an eighth of the memory.
pub fn for_cache() -> usize {
    limit().and_then(|limit| usize::try_from(limit / 8).ok()).unwrap_or(usize::MAX).min(Store::BYTES_DEFAULT)
}

/// The default limit for the conversations of translated models: at most a sixteenth of the memory.
pub fn for_conversations() -> usize {
    limit().and_then(|limit| usize::try_from(limit / 16).ok()).unwrap_or(usize::MAX).min(256 << 20)
}

/// The default limit for recorded prompts and answers: at most a sixteenth of the memory.
pub fn for_recorded_content() -> usize {
    for_conversations().min(64 << 20)
}

/// The default limit for the buffers of connections inside tunnels: at most a quarter of the memory.
pub fn for_tunnels() -> usize {
    limit().and_then(|limit| usize::try_from(limit / 4).ok()).unwrap_or(usize::MAX).min(1 << 30)
}

/// The lowest limit of its control groups, in bytes. `None`: there is none.
fn limit() -> Option<u64> {
    limit_of(&fs::read_to_string("/proc/self/cgroup").ok()?, Path::new("/sys/fs/cgroup"))
}

/// `groups`: lines of `ID:CONTROLLERS:PATH`; version 2 names no controllers (cgroups(7)).
fn limit_of(groups: &str, mounted: &Path) -> Option<u64> {
    let limits = groups.lines().filter_map(|line| {
        let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
        let (root, file) = match controllers {
            "" => (mounted.to_owned(), "memory.max"),
            some if some.split(',').any(|one| one == "memory") => (mounted.join("memory"), "memory.limit_in_bytes"),
            _ => return None,
        };
        // A group has the limits of those above it too. In a container the path may be the host's: only its root is there then.
        let group = root.join(path.trim_start_matches('/'));
        let groups = group.ancestors().take_while(|above| above.starts_with(&root));
        groups.filter_map(|group| fs::read_to_string(group.join(file)).ok()?.trim().parse::<u64>().ok()).min()
    });
    limits.min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buffers_grow_with_the_memory() {
        assert_eq!(installed("MemTotal:       25165824 kB\nMemFree: 1 kB\n"), Some(24 * GIB));
        assert_eq!(installed("MemTotal: much\n"), None);
        assert_eq!([GIB / 4, GIB, 24 * GIB].map(|memory| part_for_bodies(memory) >> 20), [64, 341, 8192]);
    }

    #[test]
    fn the_lowest_limit_of_both_versions_counts() {
        let directory = tempfile::tempdir().unwrap();
        let write = |path: &str, text: &str| {
            let path = directory.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        };
        let limit = |groups: &str| limit_of(groups, directory.path());
        assert_eq!(limit("0::/pod/a\n"), None, "nothing is mounted");
        write("pod/memory.max", "268435456\n");
        write("pod/a/memory.max", "max\n");
        assert_eq!(limit("0::/pod/a\n"), Some(256 << 20));
        assert_eq!(limit("0::/\n"), None);
        write("memory/memory.limit_in_bytes", "134217728\n");
        assert_eq!(limit("12:cpu,cpuacct:/x\n9:memory:/docker/x\n0::/\n"), Some(128 << 20), "the host's path");
    }
}
