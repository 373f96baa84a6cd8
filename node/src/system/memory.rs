//! How much memory the system leaves to this process, as containers limit it: control groups of version 1 and 2.

use std::{fs, path::Path};

use octelium_actors::cache::Store;

/// The default limit for buffered bodies: a quarter of the memory, as the rest of the program needs the others.
pub fn for_bodies() -> usize {
    const MOST: usize = 256 << 20;
    let quarter = limit().map(|limit| usize::try_from(limit / 4).unwrap_or(MOST));
    match quarter {
        Some(quarter) if quarter < MOST => {
            tracing::info!(bytes = quarter, "buffered bodies are limited to a quarter of the container's memory");
            quarter
        }
        _ => MOST,
    }
}

/// The default limit for stored responses: at most an eighth of the memory.
pub fn for_cache() -> usize {
    limit().and_then(|limit| usize::try_from(limit / 8).ok()).unwrap_or(usize::MAX).min(Store::BYTES_DEFAULT)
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
