//! A limit of memory that the kernel enforces (cgroups(7)), in versions 1 and 2.

use std::{
    fs, io,
    path::{Path, PathBuf},
    process::{self, Stdio},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    thread,
    time::{Duration, Instant},
};

use tokio::process::Command;

use crate::{PATIENCE, process::command, skip};

/// The kernel's own peak includes cached files, so the rest is sampled.
const SAMPLE_EVERY: Duration = Duration::from_millis(5);

/// What the two versions name differently.
struct Version {
    /// Below `/sys/fs/cgroup`.
    mount: &'static str,
    /// What precedes the group's path in `/proc/self/cgroup`.
    marker: &'static str,
    /// Lists the controllers that a group's children have. Without one, they have all.
    controllers_file: Option<&'static str>,
    limit_file: &'static str,
    swap_file: &'static str,
    events_file: &'static str,
    /// The lines of `memory.stat` that count what the kernel can't reclaim.
    used: &'static [&'static str],
}

const VERSIONS: &[Version] = &[
    Version {
        mount: "memory",
        marker: ":memory:/",
        controllers_file: None,
        limit_file: "memory.limit_in_bytes",
        swap_file: "memory.swappiness",
        events_file: "memory.oom_control",
        used: &["rss", "shmem"],
    },
    Version {
        mount: "",
        marker: "0::/",
        controllers_file: Some("cgroup.subtree_control"),
        limit_file: "memory.max",
        swap_file: "memory.swap.max",
        events_file: "memory.events",
        used: &["anon", "shmem", "sock"],
    },
];

impl Version {
    fn limits_children(&self, group: &Path) -> bool {
        let Some(file) = self.controllers_file else { return true };
        fs::read_to_string(group.join(file)).is_ok_and(|names| names.split_whitespace().any(|name| name == "memory"))
    }
}

/// A new control group. It is removed when it is dropped, so drop its nodes first. No other group is changed.
pub struct Cgroup {
    path: PathBuf,
    version: &'static Version,
    peak_bytes: Arc<AtomicUsize>,
}

impl Cgroup {
    /// Skips the test if none can be made.
    pub fn new(limit_bytes: usize) -> Option<Self> {
        let groups = fs::read_to_string("/proc/self/cgroup");
        let created = groups.and_then(|groups| Self::create(Path::new("/sys/fs/cgroup"), &groups, limit_bytes));
        let reason = "it needs root, in or below a control group whose children can have a limit of memory";
        created.inspect_err(|error| skip(&format!("{reason}: {error}"))).ok()
    }

    /// Makes one below the nearest group that can limit it. `groups` is the text of `/proc/self/cgroup`.
    pub fn create(root: &Path, groups: &str, limit_bytes: usize) -> io::Result<Self> {
        static COUNT: AtomicUsize = AtomicUsize::new(0);

        let find = |version: &'static Version| Some((version, groups.split_once(version.marker)?.1.lines().next()?));
        let (version, own) = VERSIONS.iter().find_map(find).ok_or(io::ErrorKind::NotFound)?;
        let own = root.join(version.mount).join(own);
        // In version 2, only the root can both have processes and limit its children. So this is usually a group above our own.
        let parent = own.ancestors().find(|group| version.limits_children(group)).ok_or(io::ErrorKind::NotFound)?;

        let name = format!("octelium-test-{}-{}", process::id(), COUNT.fetch_add(1, Relaxed));
        let path = parent.join(name);
        fs::create_dir(&path)?;

        let group = Self { path: path.clone(), version, peak_bytes: Arc::default() };
        fs::write(path.join(version.limit_file), limit_bytes.to_string())?;
        // A kernel without swap lacks this file.
        fs::write(path.join(version.swap_file), "0").ok();

        let peak_bytes = group.peak_bytes.clone();
        thread::spawn(move || {
            while let Some(used) = sum(&path.join("memory.stat"), version.used) {
                peak_bytes.fetch_max(used, Relaxed);
                thread::sleep(SAMPLE_EVERY);
            }
        });
        Ok(group)
    }

    /// Its directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Runs the node inside it, for [`crate::process::Process::start_by`].
    pub fn command(&self) -> Command {
        self.command_of(Path::new(command(&[]).as_std().get_program()))
    }

    /// The same for another program, such as an older release.
    pub fn command_of(&self, program: &Path) -> Command {
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", r#"echo $$ > "$0" && exec "$@""#]).arg(self.path.join("cgroup.procs")).arg(program);
        shell.env_clear().env("NO_COLOR", "1").stdin(Stdio::null()).kill_on_drop(true);
        shell
    }

    /// What its processes use now, without cached files. What they have written to a tmpfs counts.
    pub fn used_bytes(&self) -> usize {
        sum(&self.path.join("memory.stat"), self.version.used).unwrap()
    }

    /// The most of [`Self::used_bytes`] since it was made, or since [`Self::reset_peak`].
    pub fn peak_bytes(&self) -> usize {
        self.peak_bytes.load(Relaxed).max(self.used_bytes())
    }

    pub fn reset_peak(&self) {
        self.peak_bytes.store(0, Relaxed);
    }

    /// How many of its processes the kernel has killed for lack of memory.
    pub fn oom_kills(&self) -> usize {
        sum(&self.path.join(self.version.events_file), &["oom_kill"]).unwrap()
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        // A node that was killed takes a moment to leave it.
        let start = Instant::now();
        while fs::remove_dir(&self.path).is_err() && start.elapsed() < PATIENCE {
            thread::sleep(Duration::from_millis(20));
        }
    }
}

/// Adds up the file's lines that have these names. `None` if it has none.
fn sum(file: &Path, names: &[&str]) -> Option<usize> {
    let text = fs::read_to_string(file).ok()?;
    let lines = text.lines().filter_map(|line| line.split_once(' ')).filter(|(name, _)| names.contains(name));
    lines.filter_map(|(_, number)| number.parse::<usize>().ok()).reduce(|sum, number| sum + number)
}
