//! Linux.

use std::{
    fs::{self, File},
    io,
    net::UdpSocket,
    os::fd::AsRawFd,
    path::PathBuf,
};

use rustix::{
    net::{
        RecvFlags,
        sockopt::{self, Ipv4PathMtuDiscovery, Ipv6PathMtuDiscovery},
    },
    time::ClockId,
};
use socket2::{Domain, Socket, Type};

/// The command that opens a URL.
pub const BROWSER: &str = "xdg-open";
/// Whether every installation has a desktop.
pub const HAS_DESKTOP: bool = false;
/// A monotonic clock that goes on while the machine sleeps.
pub const BOOT_CLOCK: ClockId = ClockId::Boottime;
/// Whether the sockets that share a port each get a part of its connections.
pub const BALANCES_SHARED_PORTS: bool = true;
/// Whether a node can pass its sockets to its next program.
pub const CAN_HAND_OVER: bool = true;
/// With these, child processes don't inherit the descriptors that a message carries.
pub const RECEIVE_DESCRIPTORS: RecvFlags = RecvFlags::CMSG_CLOEXEC;
pub(crate) const OPEN_FILES_MAX: u64 = u64::MAX;

fn read(path: &str) -> Option<String> {
    Some(fs::read_to_string(path).ok()?.trim().to_owned()).filter(|text| !text.is_empty())
}

/// The name of this machine.
pub fn host_name() -> Option<String> {
    read("/proc/sys/kernel/hostname")
}

/// The ID of this installation. Most containers have none.
pub fn machine_id() -> Option<String> {
    ["/etc/machine-id", "/var/lib/dbus/machine-id"].into_iter().find_map(read)
}

/// A UUID that changes at each boot.
pub fn boot_id() -> Option<String> {
    read("/proc/sys/kernel/random/boot_id")
}

/// The kernel's version.
pub fn kernel_release() -> Option<String> {
    read("/proc/sys/kernel/osrelease")
}

/// A short path to an open directory, since the path of a socket may have only about 100 bytes.
///
/// # Errors
/// If the system can't tell one.
pub fn short_path(directory: &File) -> io::Result<PathBuf> {
    Ok(format!("/proc/self/fd/{}", directory.as_raw_fd()).into())
}

/// Turns transparent huge pages off for this process.
pub fn refuse_huge_pages() {
    rustix::thread::disable_transparent_huge_pages(true).ok(); // where a sandbox forbids it, it only costs memory
}

/// Raises the niceness of this thread alone, if the system allows that.
pub fn lower_thread_priority(by: i32) {
    rustix::process::nice(by).ok();
}

/// A TCP socket that doesn't block.
///
/// # Errors
/// If the system has none left.
pub fn tcp_socket(domain: Domain) -> io::Result<Socket> {
    Socket::new(domain, Type::STREAM.nonblocking(), None)
}

/// Whether a socket accepts connections.
///
/// # Errors
/// If the system can't tell.
pub fn is_listener(socket: &Socket) -> io::Result<bool> {
    socket.is_listener()
}

/// Makes a socket hold back what doesn't fill a packet, until it is shut down.
pub fn cork(socket: &Socket) {
    socket.set_tcp_cork(true).ok(); // without it, there is one more packet
}

/// Bounds what a socket queues beyond the bytes that are on their way.
pub fn limit_unsent(socket: &Socket, bytes: u32) {
    socket.set_tcp_notsent_lowat(bytes).ok(); // where a sandbox lacks it, it only costs memory
}

/// Lets datagrams be fragmented.
pub fn allow_fragments(socket: &UdpSocket) {
    // One of the two fails, by the socket's version of IP.
    sockopt::set_ip_mtu_discover(socket, Ipv4PathMtuDiscovery::DONT).ok();
    sockopt::set_ipv6_mtu_discover(socket, Ipv6PathMtuDiscovery::WANT).ok();
}

/// Has the next read of these bytes come from the disk, unless they have yet to be written there.
pub fn drop_cached(file: &File, offset: u64, bytes: u64) {
    // A length that no file can have stands for all the rest.
    let length = std::num::NonZeroU64::new(bytes).filter(|_| i64::try_from(offset.saturating_add(bytes)).is_ok());
    rustix::fs::fadvise(file, offset, length, rustix::fs::Advice::DontNeed).ok();
}
