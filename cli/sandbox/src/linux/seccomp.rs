//! Refuses the system calls that reach past namespaces. A program of another architecture, such as i386, is killed.

use std::{collections::BTreeMap, env::consts::ARCH};

use nix::libc;
use seccompiler::{
    BackendError, BpfProgram, SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition, SeccompFilter,
    SeccompRule,
};

/// The x32 ABI has the architecture of x86-64, with this bit in its numbers and an `ioctl` of its own.
const X32: i64 = 0x4000_0000;
const X32_IOCTL: i64 = 514;

/// Applies to this thread, and to all that it starts.
pub fn apply() -> Result<(), seccompiler::Error> {
    let calls = [
        // These type into the terminal, which the person's shell reads next.
        (libc::SYS_ioctl, vec![argument_is(1, libc::TIOCSTI as _)?, argument_is(1, libc::TIOCLINUX as _)?]),
        // It leads to the host of a virtual machine.
        (libc::SYS_socket, vec![argument_is(0, libc::AF_VSOCK as _)?]),
        // It opens sockets without a system call.
        (libc::SYS_io_uring_setup, Vec::new()),
        // The session's keyring is inherited.
        (libc::SYS_add_key, Vec::new()),
        (libc::SYS_keyctl, Vec::new()),
        (libc::SYS_request_key, Vec::new()),
    ];

    let mut refused = BTreeMap::new();
    for (call, rules) in calls {
        if cfg!(target_arch = "x86_64") {
            let number = if call == libc::SYS_ioctl { X32_IOCTL } else { call };
            refused.insert(X32 | number, rules.clone());
        }
        refused.insert(call, rules);
    }

    let refusal = SeccompAction::Errno(libc::EPERM.cast_unsigned());
    let filter = SeccompFilter::new(refused, SeccompAction::Allow, refusal, ARCH.try_into()?)?;
    seccompiler::apply_filter(&BpfProgram::try_from(filter)?)
}

/// Compares the lower 32 bits, since the kernel ignores the others.
fn argument_is(index: u8, value: u32) -> Result<SeccompRule, BackendError> {
    SeccompRule::new(vec![SeccompCondition::new(index, SeccompCmpArgLen::Dword, SeccompCmpOp::Eq, value.into())?])
}
