//! A measured process: started on core 0, its CPU time read from the scheduler, stopped when dropped.

use std::{
    cell::RefCell,
    collections::HashMap,
    ffi::OsString,
    fs,
    process::{Child, Command, Stdio},
    time::Duration,
};

use anyhow::{Context, Result};
use rustix::process::{Pid, Signal, kill_process};

/// See the module.
pub struct Process {
    child: Child,
    /// The last reading of each thread, so that the sum doesn't drop when a thread ends.
    nanos_by_thread: RefCell<HashMap<OsString, u64>>,
}

/// A command that runs `program` on core 0.
pub fn pinned(program: &str) -> Command {
    let mut command = Command::new("taskset");
    command.args(["-c", "0", program]);
    command
}

impl Process {
    /// Starts `program` on core 0.
    pub fn start(program: &str, arguments: &[&str]) -> Result<Self> {
        Self::spawn(pinned(program).args(arguments))
    }

    /// The same for a program whose output is of no interest.
    pub fn start_quietly(program: &str, arguments: &[&str]) -> Result<Self> {
        Self::spawn(pinned(program).args(arguments).stdout(Stdio::null()).stderr(Stdio::null()))
    }

    /// Starts a command from [`pinned`].
    pub fn spawn(command: &mut Command) -> Result<Self> {
        let child = command.spawn().with_context(|| format!("starting {command:?}"))?;
        Ok(Self { child, nanos_by_thread: RefCell::default() })
    }

    /// Waits for its end.
    pub fn wait(&mut self) -> Result<()> {
        self.child.wait()?;
        Ok(())
    }

    /// Ends it as a crash does.
    pub fn kill(&mut self) -> Result<()> {
        Ok(self.child.kill()?)
    }

    pub fn hang_up(&self) -> Result<()> {
        Ok(kill_process(Pid::from_child(&self.child), Signal::HUP)?)
    }

    pub fn is_running(&mut self) -> bool {
        matches!(self.child.try_wait(), Ok(None))
    }

    /// The program's process: taskset becomes what it starts.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// CPU time of all threads of the process and its children so far.
    pub fn cpu(&self) -> Result<Duration> {
        let mut nanos_by_thread = self.nanos_by_thread.borrow_mut();
        for process in family(self.id()) {
            for thread in fs::read_dir(format!("/proc/{process}/task"))? {
                let thread = thread?;
                // The thread may just have ended.
                let Ok(text) = fs::read_to_string(thread.path().join("schedstat")) else { continue };
                let used = text.split_whitespace().next().context("schedstat has no first field")?;
                nanos_by_thread.insert(thread.file_name(), used.parse()?);
            }
        }
        Ok(Duration::from_nanos(nanos_by_thread.values().sum()))
    }

    /// Lets `VmHWM` start again from the present `VmRSS`.
    pub fn reset_peak_memory(&self) -> Result<()> {
        Ok(fs::write(format!("/proc/{}/clear_refs", self.id()), "5")?)
    }

    /// A size from its `/proc/PID/status`, such as `VmRSS`.
    pub fn memory_kib(&self, field: &str) -> Result<f64> {
        let status = fs::read_to_string(format!("/proc/{}/status", self.id()))?;
        let line = status.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':'));
        Ok(line.with_context(|| format!("no {field}"))?.trim().trim_end_matches(" kB").parse()?)
    }
}

/// A process and its descendants. It looks at all processes, because not every kernel has `/proc/PID/task/TID/children`.
fn family(root: u32) -> Vec<u32> {
    let with_parent = |entry: fs::DirEntry| {
        let process: u32 = entry.file_name().to_str()?.parse().ok()?;
        let stat = fs::read_to_string(entry.path().join("stat")).ok()?;
        Some((process, stat.rsplit_once(") ")?.1.split(' ').nth(1)?.parse::<u32>().ok()?))
    };
    let all: Vec<_> = fs::read_dir("/proc").into_iter().flatten().flatten().filter_map(with_parent).collect();
    let (mut found, mut next) = (vec![root], 0);
    while let Some(&parent) = found.get(next) {
        found.extend(all.iter().filter(|(_, of)| *of == parent).map(|(process, _)| process));
        next += 1;
    }
    found
}

impl Drop for Process {
    fn drop(&mut self) {
        if self.is_running() {
            kill_process(Pid::from_child(&self.child), Signal::TERM).ok();
            self.child.wait().ok();
        }
    }
}
