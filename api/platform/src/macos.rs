//! macOS. What only saves memory or packets on Linux does nothing here.

#![allow(missing_docs, reason = "linux.rs describes each item")]

use std::{env, ffi::OsString, fs::File, io, net::UdpSocket, os::unix::ffi::OsStringExt, path::PathBuf};

use rustix::{net::RecvFlags, time::ClockId};
use socket2::{Domain, Socket, Type};

use crate::output_of;

pub const BROWSER: &str = "open";
pub const HAS_DESKTOP: bool = true;
/// Unlike that of Linux, it counts sleep (clock_gettime(3)).
pub const BOOT_CLOCK: ClockId = ClockId::Monotonic;
pub const BALANCES_SHARED_PORTS: bool = false;
/// There is no `/proc/self/exe` to fall back on, and no `SO_ACCEPTCONN` that can be read.
pub const CAN_HAND_OVER: bool = false;
pub const RECEIVE_DESCRIPTORS: RecvFlags = RecvFlags::empty();
/// `OPEN_MAX`. The hard limit is usually infinite, which setrlimit(2) may refuse as the soft one.
pub(crate) const OPEN_FILES_MAX: u64 = 10_240;

fn sysctl(name: &str) -> Option<String> {
    output_of("/usr/sbin/sysctl", &["-n", name])
}

pub fn host_name() -> Option<String> {
    sysctl("kern.hostname")
}

pub fn machine_id() -> Option<String> {
    let properties = output_of("/usr/sbin/ioreg", &["-rd1", "-c", "IOPlatformExpertDevice"])?;
    Some(properties.split_once(r#""IOPlatformUUID" = ""#)?.1.split_once('"')?.0.to_owned())
}

pub fn boot_id() -> Option<String> {
    sysctl("kern.bootsessionuuid")
}

pub fn kernel_release() -> Option<String> {
    sysctl("kern.osrelease")
}

pub fn short_path(directory: &File) -> io::Result<PathBuf> {
    let path = PathBuf::from(OsString::from_vec(rustix::fs::getpath(directory)?.into_bytes()));
    Ok(path.strip_prefix(env::current_dir().unwrap_or_default()).unwrap_or(&path).to_owned())
}

pub fn refuse_huge_pages() {}

/// Niceness would apply to the whole process.
pub fn lower_thread_priority(_: i32) {}

pub fn tcp_socket(domain: Domain) -> io::Result<Socket> {
    let socket = Socket::new(domain, Type::STREAM, None)?;
    socket.set_nonblocking(true)?;
    Ok(socket)
}

pub fn is_listener(_: &Socket) -> io::Result<bool> {
    Err(io::ErrorKind::Unsupported.into())
}

pub fn cork(_: &Socket) {}

pub fn limit_unsent(_: &Socket, _: u32) {}

/// No library offers the option here, so a narrow path needs the tunnel over TLS.
pub fn allow_fragments(_: &UdpSocket) {}

pub fn drop_cached(_: &File, _: u64, _: u64) {}
