//! Reads what the process uses, and what the machine and its control groups leave to it (proc(5), cgroups(7)). Pages of files
//! count as free, since the kernel reclaims them before it kills.

use std::{fs, path::Path};

/// The limit where nothing can be read.
const ASSUMED_BYTES: u64 = 1 << 30;
/// Version 1 shows a number above this for no limit.
const UNLIMITED_BYTES: u64 = 1 << 62;

/// One reading, in bytes.
#[derive(Debug, Clone, Copy)]
pub struct Usage {
    /// The heap, stacks and sockets of this process.
    pub used: u64,
    /// The least of the setting, the limits of its control groups, and the machine's memory.
    pub limit: u64,
    /// What it can still take. Other processes make this less than the difference.
    pub available: u64,
}

/// A limit, and what all processes below it have taken.
struct Bound {
    limit: u64,
    taken: u64,
}

impl Usage {
    /// `root` holds `proc` and `sys`.
    pub(super) fn read(root: &Path, setting: Option<usize>, in_sockets: u64) -> Self {
        let status = text(root, "proc/self/status");
        // Some sandboxes show only the sum, with the pages of the program.
        let resident = field(&status, "RssAnon:").or_else(|| field(&status, "VmRSS:")).unwrap_or(0);
        let used = (resident << 10) + in_sockets;
        let mut bounds = groups(root);
        bounds.extend(machine(root));
        bounds.extend(setting.map(|limit| Bound { limit: limit as u64, taken: used }));
        let limit = bounds.iter().map(|bound| bound.limit).min().unwrap_or(ASSUMED_BYTES);
        let free = bounds.iter().map(|bound| bound.limit.saturating_sub(bound.taken));
        Self { used, limit, available: free.fold(limit.saturating_sub(used), u64::min) }
    }

    /// How much it uses of what it could have. So a small node sheds nothing in a large group that is nearly full.
    pub(super) fn percent(&self) -> u64 {
        self.used * 100 / (self.used + self.available).max(1)
    }
}

fn machine(root: &Path) -> Option<Bound> {
    let meminfo = text(root, "proc/meminfo");
    let total = field(&meminfo, "MemTotal:")?;
    let taken = total.saturating_sub(field(&meminfo, "MemAvailable:").unwrap_or(total));
    Some(Bound { limit: total << 10, taken: taken << 10 })
}

fn groups(root: &Path) -> Vec<Bound> {
    let mut bounds = Vec::new();
    // Each line is `ID:CONTROLLERS:PATH`, and version 2 names no controllers.
    for line in text(root, "proc/self/cgroup").lines() {
        let Some((controllers, path)) = line.split_once(':').and_then(|(_, rest)| rest.split_once(':')) else {
            continue;
        };
        let (mount, bound): (_, fn(&Path) -> Option<Bound>) = match controllers {
            "" => (root.join("sys/fs/cgroup"), version_2),
            some if some.split(',').any(|one| one == "memory") => (root.join("sys/fs/cgroup/memory"), version_1),
            _ => continue,
        };
        // A group has the limits of those above it too. In a container the path may be the host's: only its root is there then.
        let group = mount.join(path.trim_start_matches('/'));
        bounds.extend(group.ancestors().take_while(|above| above.starts_with(&mount)).filter_map(bound));
    }
    bounds
}

fn version_1(group: &Path) -> Option<Bound> {
    let limit = number(group, "memory.limit_in_bytes").filter(|limit| *limit < UNLIMITED_BYTES)?;
    Some(Bound { limit, taken: statistics(group, &["total_rss", "total_shmem"]) })
}

fn version_2(group: &Path) -> Option<Bound> {
    // Above `memory.high`, the kernel nearly stops a process that has nothing to reclaim.
    let limit = ["memory.max", "memory.high"].into_iter().filter_map(|file| number(group, file)).min()?;
    // Not `memory.current` less the files: the statistics lag behind it, so a burst of writes would look like pressure.
    let kinds = ["anon", "shmem", "sock", "slab_unreclaimable", "kernel_stack", "pagetables"];
    Some(Bound { limit, taken: statistics(group, &kinds) })
}

fn statistics(group: &Path, names: &[&str]) -> u64 {
    let all = text(group, "memory.stat");
    names.iter().filter_map(|name| field(&all, name)).sum()
}

fn text(directory: &Path, file: &str) -> String {
    fs::read_to_string(directory.join(file)).unwrap_or_default()
}

fn number(directory: &Path, file: &str) -> Option<u64> {
    text(directory, file).trim().parse().ok()
}

/// The number in the line whose first word is `name`.
pub(super) fn field(text: &str, name: &str) -> Option<u64> {
    let rest = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix([' ', '\t']))?;
    rest.split_ascii_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tightest_bound_counts_and_cached_files_do_not() {
        let root = tempfile::tempdir().unwrap();
        let write = |path: &str, text: &str| {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        };
        let read = |setting| {
            let usage = Usage::read(root.path(), setting, 76);
            [usage.used, usage.limit, usage.available]
        };
        assert_eq!(read(None), [76, ASSUMED_BYTES, ASSUMED_BYTES - 76], "nothing is mounted");
        write("proc/self/status", "VmRSS:\t 9 kB\nRssAnon:\t 1 kB\n");
        write("proc/meminfo", "MemTotal:  100 kB\nMemFree: 1 kB\nMemAvailable:  10 kB\n");
        assert_eq!(read(None), [1100, 102_400, 10_240], "no group");
        assert_eq!(read(Some(2000)), [1100, 2000, 900]);
        assert_eq!(read(Some(1000)), [1100, 1000, 0]);

        write("proc/self/cgroup", "0::/pod/a\n");
        write("sys/fs/cgroup/pod/a/memory.max", "max\n");
        write("sys/fs/cgroup/pod/memory.max", "8000\n");
        write("sys/fs/cgroup/pod/memory.stat", "anon_thp 7\nanon 5000\nfile 2500\nsock 500\n");
        assert_eq!(read(Some(9000)), [1100, 8000, 2500], "shared with others");
        write("sys/fs/cgroup/pod/a/memory.high", "3000\n");
        assert_eq!(read(None), [1100, 3000, 1900]);

        write("proc/self/cgroup", "12:cpu,cpuacct:/x\n9:memory:/docker/x\n0::/\n");
        write("sys/fs/cgroup/memory/memory.limit_in_bytes", "4000\n");
        write("sys/fs/cgroup/memory/memory.stat", "total_cache 2900\ntotal_rss 1024\n");
        assert_eq!(read(None), [1100, 4000, 2900], "the host's path, and sockets that the group doesn't count");
    }
}
