//! Counts the bytes in the TCP sockets of this process, which its resident size leaves out, as do control groups of version 1.
//!
//! Listing sockets takes milliseconds, while the sum over the machine is one short line. So they are listed only when that
//! sum has moved.

use std::{
    collections::HashMap,
    fs::{self, File},
    io::{BufRead, BufReader},
    sync::LazyLock,
    time::{Duration, Instant},
};

/// The part of the limit by which the count may be off.
const TOLERANCE_DIVISOR: u64 = 64;
/// The time between two listings is at least so many times what the last one took, unless the sum grows by much of what is left.
const PAUSE_FACTOR: u32 = 10;
/// Others may free as much as this process takes, and leave the sum as it was.
const AGE_MAX: Duration = Duration::from_secs(5);

static PAGE_BYTES: LazyLock<u64> = LazyLock::new(|| {
    let mappings = fs::read_to_string("/proc/self/smaps").unwrap_or_default();
    super::usage::field(&mappings, "KernelPageSize:").unwrap_or(4) << 10
});

#[derive(Default)]
pub(super) struct Sockets(Option<Listing>);

struct Listing {
    own_bytes: u64,
    machine_bytes: u64,
    ended: Instant,
    cpu_time: Duration,
}

impl Sockets {
    pub fn bytes(&mut self, limit: u64) -> u64 {
        let (machine_bytes, tolerance) = (of_machine().unwrap_or(0), limit / TOLERANCE_DIVISOR);
        if machine_bytes < tolerance {
            return 0;
        }
        self.0.take_if(|last| {
            let (age, has_moved) = (last.ended.elapsed(), last.machine_bytes.abs_diff(machine_bytes) > tolerance);
            let is_urgent =
                machine_bytes.saturating_sub(last.machine_bytes) > tolerance.max(super::usage().available / 8);
            is_urgent || (has_moved || age > AGE_MAX) && age > last.cpu_time * PAUSE_FACTOR
        });
        let listing = self.0.get_or_insert_with(|| {
            let before = cpu_time();
            let own_bytes = of_process();
            Listing { own_bytes, machine_bytes, ended: Instant::now(), cpu_time: cpu_time().saturating_sub(before) }
        });
        listing.own_bytes.min(machine_bytes)
    }
}

fn cpu_time() -> Duration {
    Duration::try_from(rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime)).unwrap_or_default()
}

fn of_machine() -> Option<u64> {
    let text = fs::read_to_string("/proc/self/net/sockstat").ok()?;
    let (_, pages) = text.lines().find(|line| line.starts_with("TCP:"))?.rsplit_once(" mem ")?;
    Some(pages.trim().parse::<u64>().ok()? * *PAGE_BYTES)
}

fn of_process() -> u64 {
    let tables = ["/proc/self/net/tcp", "/proc/self/net/tcp6"].into_iter().filter_map(|path| File::open(path).ok());
    let lines = tables.flat_map(|table| BufReader::new(table).lines().map_while(Result::ok));
    let mut by_inode: HashMap<u64, u64> = lines.filter_map(|line| queued(&line)).collect();
    let descriptors = fs::read_dir("/proc/self/fd").into_iter().flatten().flatten();
    let own = descriptors.filter_map(|descriptor| {
        let target = fs::read_link(descriptor.path()).ok()?;
        let inode: u64 = target.to_str()?.strip_prefix("socket:[")?.strip_suffix(']')?.parse().ok()?;
        by_inode.remove(&inode)
    });
    own.sum()
}

/// The inode of a socket that has bytes in its queues, and how many (the kernel's `proc_net_tcp.rst`).
fn queued(line: &str) -> Option<(u64, u64)> {
    let mut columns = line.split_ascii_whitespace();
    let (to_send, received) = columns.nth(4)?.split_once(':')?;
    let bytes = u64::from_str_radix(to_send, 16).ok()? + u64::from_str_radix(received, 16).ok()?;
    Some((columns.nth(4).filter(|_| bytes > 0)?.parse().ok()?, bytes))
}
