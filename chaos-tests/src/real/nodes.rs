//! The processes: started, killed, put to sleep, looked at.

use std::{
    collections::HashMap,
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use anyhow::{Context, Result, bail};
use tokio::{process::Child, time::Instant};

use super::{
    client,
    network::{Network, run},
};

/// Of the cluster.
pub const DOMAIN: &str = "octelium.test";
pub const HTTP: u16 = 8080;
pub const HTTPS: u16 = 8443;
pub const CLUSTER: u16 = 7443;
pub const METRICS: u16 = 9464;
/// What nodes are told; short, so that much happens in a short run, and long enough for nodes that are far from each other.
pub const VIEW_AGE_MAX: Duration = Duration::from_secs(5);
/// The default of `votersMax`.
const VOTERS_MAX: usize = 5;
const CONFIRMED_WITHIN_SECONDS: f64 = 2.0;
const START_WITHIN: Duration = Duration::from_secs(60);
/// Room on the disk that one node can run out of.
const DISK_BYTES: &str = "size=64m";
/// What its mount is called.
const DISK: &str = "octelium-chaos";

/// The nodes of a run; they are killed when this is dropped.
pub struct Nodes {
    pub network: Network,
    /// Where the others find each, if the ways to them are long.
    pub far: Vec<SocketAddr>,
    /// A node takes turns between them, with each start.
    pub programs: Vec<PathBuf>,
    /// Instead of turns: the first so many nodes start with the second program, and the others with the first.
    pub upgraded: Option<usize>,
    /// Whether the upgrade is from a release before 0.4.0, which promises less about budgets and first log-ins.
    pub is_old_excused: bool,
    pub view_age_max: Duration,
    /// Whether nodes keep the default timers instead of those for a short run, and a lone node has no cluster port.
    pub has_defaults: bool,
    /// Whether the nodes know each other by [`name`].
    pub has_names: bool,
    /// More of them for each start.
    pub arguments: Vec<String>,
    directory: PathBuf,
    processes: Vec<Option<Child>>,
    starts: Vec<usize>,
    mounted: Vec<PathBuf>,
}

/// A node's metrics, by their names.
#[derive(Debug, Clone, Default)]
pub struct Metrics(HashMap<String, f64>);

impl Metrics {
    pub fn value(&self, name: &str) -> f64 {
        self.0.get(name).copied().unwrap_or(f64::NAN)
    }
}

impl Nodes {
    /// `programs`: at least one.
    pub fn new(network: Network, programs: Vec<PathBuf>, directory: PathBuf, nodes: usize) -> Self {
        let processes = (0..nodes).map(|_| None).collect();
        let (far, arguments, mounted) = Default::default();
        Self {
            network,
            far,
            programs,
            upgraded: None,
            is_old_excused: false,
            view_age_max: VIEW_AGE_MAX,
            has_defaults: false,
            has_names: false,
            arguments,
            directory,
            processes,
            starts: vec![0; nodes],
            mounted,
        }
    }

    /// The program of a node's last start.
    fn program(&self, node: usize) -> &Path {
        let turn = self.starts[node].saturating_sub(1) % self.programs.len();
        &self.programs[self.upgraded.map_or(turn, |upgraded| usize::from(node < upgraded))]
    }

    pub fn len(&self) -> usize {
        self.processes.len()
    }

    /// Makes room for one more node, for which the network must have a place. Returns its number.
    pub fn add(&mut self) -> usize {
        self.processes.push(None);
        self.starts.push(0);
        self.len() - 1
    }

    /// Where the other nodes reach a node.
    pub fn cluster_address(&self, node: usize) -> String {
        match self.far.get(node) {
            Some(far) => far.to_string(),
            None if self.has_names => format!("{}:{CLUSTER}", name(node)),
            None => format!("{}:{CLUSTER}", self.network.address(node)),
        }
    }

    pub fn data(&self, node: usize) -> PathBuf {
        self.directory.join(format!("node-{node}"))
    }

    fn log(&self, node: usize) -> PathBuf {
        self.directory.join(format!("node-{node}.log"))
    }

    /// The error with which a node has ended, or else the last line of its log.
    pub fn last_error(&self, node: usize) -> String {
        let text = fs::read_to_string(self.log(node)).unwrap_or_default();
        let last_line = || text.lines().last().unwrap_or_default();
        text.rsplit_once("octelium-node: ").map_or_else(last_line, |(_, error)| error.trim()).to_owned()
    }

    /// Gives a node that has none yet a small disk of its own.
    ///
    /// # Errors
    /// If there is no right to mount one.
    pub fn mount(&mut self, node: usize) -> Result<()> {
        let data = self.data(node);
        fs::create_dir_all(&data)?;
        let at = data.to_string_lossy().into_owned();
        run("mount", &["-t", "tmpfs", "-o", DISK_BYTES, DISK, &at])?;
        self.mounted.push(data);
        Ok(())
    }

    /// Copies what is on disks of their own to where it stays.
    ///
    /// # Errors
    /// If there is no room for it.
    pub fn keep_disks(&self) -> Result<()> {
        for disk in &self.mounted {
            let kept = disk.with_extension("kept");
            run("cp", &["-a", &disk.to_string_lossy(), &kept.to_string_lossy()])?;
        }
        Ok(())
    }

    /// Whether a node has a disk of its own.
    pub fn has_disk(&self, node: usize) -> bool {
        self.mounted.contains(&self.data(node))
    }

    /// Takes all the room on a node's disk, or gives it back.
    ///
    /// # Errors
    /// If the file can't be removed.
    pub fn fill(&self, node: usize, is_full: bool) -> Result<()> {
        let filler = self.data(node).join("filler");
        if !is_full {
            return fs::remove_file(filler).context("emptying the disk");
        }
        // It ends with an error, when there is no more room.
        let (input, output) = (PathBuf::from("/dev/zero"), filler);
        let mut from = fs::File::open(input)?;
        let mut to = fs::File::create(output)?;
        match std::io::copy(&mut from, &mut to) {
            Ok(_) => bail!("a disk without an end"),
            Err(_) => Ok(()),
        }
    }

    /// Starts a node; `wrap`: a program with arguments that runs it, `environment`: what it sees.
    ///
    /// # Errors
    /// If it can't be started.
    pub fn start(&mut self, node: usize, join: Option<&str>, environment: &[(&str, &str)]) -> Result<()> {
        let address = self.network.address(node);
        self.starts[node] += 1;
        let mut command = self.network.command(node, self.program(node));
        command
            .args(["start", "--domain", DOMAIN, "--workers", "1"])
            .args(["--data-dir", &self.data(node).to_string_lossy()])
            .args(["--listen", &format!("http://{address}:{HTTP},https://{address}:{HTTPS}")])
            .args(["--metrics-listen", &format!("{address}:{METRICS}")])
            .args(&self.arguments);
        if !self.has_defaults {
            command.args(["--drain-timeout", "2s", "--access-log", "off", "--voter-grace", "20s"]);
            command.args(["--view-age-max", &format!("{}s", self.view_age_max.as_secs())]);
        }
        if !self.has_defaults || self.len() > 1 {
            command.args(["--cluster-listen", &format!("{address}:{CLUSTER}")]);
            command.args(["--cluster-address", &self.cluster_address(node)]);
        }
        if let Some(invitation) = join {
            command.args(["--join", invitation]);
        }
        let log = fs::OpenOptions::new().create(true).append(true).open(self.log(node))?;
        command
            .env("NO_COLOR", "1")
            .envs(environment.iter().copied())
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log)
            .kill_on_drop(true);
        self.processes[node] = Some(command.spawn().context("starting a node")?);
        Ok(())
    }

    /// Starts all nodes as one cluster.
    ///
    /// # Errors
    /// If one doesn't start.
    pub async fn found(&mut self) -> Result<()> {
        self.start(0, None, &[])?;
        self.ready(0).await?;
        for node in 1..self.len() {
            let invitation = self.invitation().await?;
            self.start(node, Some(&invitation), &[])?;
            self.ready(node).await?;
        }
        Ok(())
    }

    /// A token that lets one more node join.
    ///
    /// # Errors
    /// If the first node makes none.
    pub async fn invitation(&self) -> Result<String> {
        self.administer(0, &["token", "create", "--ttl", "10m"]).await
    }

    /// Runs a command of `octelium-node` at a running node, and returns what it prints.
    ///
    /// # Errors
    /// If it fails, with what it said.
    pub async fn administer(&self, node: usize, arguments: &[&str]) -> Result<String> {
        let mut command = self.network.command(node, self.program(node));
        let output = command.args(arguments).arg("--data-dir").arg(self.data(node)).kill_on_drop(true).output().await?;
        if !output.status.success() {
            bail!("{}: {}", arguments.join(" "), String::from_utf8_lossy(&output.stderr).trim());
        }
        Ok(String::from_utf8(output.stdout)?.trim().to_owned())
    }

    /// Waits until a node serves.
    ///
    /// # Errors
    /// If it doesn't, with the end of its log.
    pub async fn ready(&mut self, node: usize) -> Result<()> {
        let deadline = Instant::now() + START_WITHIN;
        loop {
            if self.metrics(node).await.is_some_and(|metrics| metrics.value("octelium_ready") == 1.0) {
                return Ok(());
            }
            if self.has_ended(node)? || Instant::now() >= deadline {
                let text = fs::read_to_string(self.log(node)).unwrap_or_default();
                let from = text.len().saturating_sub(2_000);
                bail!("node {node} doesn't serve: …{}", text.get(from..).unwrap_or(&text));
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// Whether a node isn't running.
    ///
    /// # Errors
    /// If that can't be known.
    pub fn has_ended(&mut self, node: usize) -> Result<bool> {
        match &mut self.processes[node] {
            Some(child) => Ok(child.try_wait()?.is_some()),
            None => Ok(true),
        }
    }

    /// Ends a node as a crash does.
    ///
    /// # Errors
    /// If it can't be killed.
    pub async fn kill(&mut self, node: usize) -> Result<()> {
        match self.processes[node].take() {
            // `ip netns exec` becomes the program that it runs.
            Some(mut child) => child.kill().await.context("killing a node"),
            None => Ok(()),
        }
    }

    /// Ends all nodes.
    ///
    /// # Errors
    /// If one can't be killed.
    pub async fn kill_all(&mut self) -> Result<()> {
        for node in 0..self.len() {
            self.kill(node).await?;
        }
        Ok(())
    }

    /// Sends a signal by its name.
    ///
    /// # Errors
    /// If it can't be sent.
    pub fn signal(&self, node: usize, name: &str) -> Result<()> {
        let id = self.process_id(node).context("the node has ended")?;
        run("kill", &["-s", name, &id.to_string()])
    }

    /// As the system numbers it.
    pub fn process_id(&self, node: usize) -> Option<u32> {
        self.processes[node].as_ref().and_then(Child::id)
    }

    /// Its metrics; `None`: it doesn't answer.
    pub async fn metrics(&self, node: usize) -> Option<Metrics> {
        let address = (self.network.address(node), METRICS).into();
        let answer = client::get_once(address, "metrics", "/metrics", Duration::from_millis(500)).await.ok()?;
        let values = answer.message.body.lines().filter(|line| !line.starts_with('#'));
        let values = values.filter_map(|line| {
            let (name, value) = line.rsplit_once(' ')?;
            Some((name.to_owned(), value.parse().ok()?))
        });
        Some(Metrics(values.collect()))
    }

    /// The node that leads, if they agree.
    pub async fn leader(&self) -> Option<usize> {
        let mut found = None;
        for node in 0..self.len() {
            let Some(metrics) = self.metrics(node).await else { continue };
            if metrics.value("octelium_raft_is_leader") == 1.0 {
                match found {
                    None => found = Some(node),
                    Some(_) => return None,
                }
            }
        }
        found
    }

    /// How long it takes until all nodes serve, one leads, and all have about the same state; `None`: it doesn't come to that.
    pub async fn healed(&self, within: Duration, lag_max: f64) -> Option<Duration> {
        let began = Instant::now();
        while began.elapsed() < within {
            if self.is_healthy(lag_max).await {
                return Some(began.elapsed());
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        None
    }

    async fn is_healthy(&self, lag_max: f64) -> bool {
        let mut applied = Vec::new();
        let mut leaders = 0;
        for node in 0..self.len() {
            let Some(metrics) = self.metrics(node).await else { return false };
            let serves = metrics.value("octelium_ready") == 1.0 && metrics.value("octelium_raft_has_leader") == 1.0;
            // A node can be ready with what it stored, and remember a leader that it hasn't heard yet.
            let is_stale = metrics.value("octelium_view_age_seconds") > CONFIRMED_WITHIN_SECONDS;
            if !serves
                || is_stale
                || metrics.value("octelium_raft_members{role=\"voter\"}") < self.len().min(VOTERS_MAX) as f64
            {
                return false;
            }
            leaders += usize::from(metrics.value("octelium_raft_is_leader") == 1.0);
            applied.push(metrics.value("octelium_view_index"));
        }
        let (least, most) =
            (applied.iter().copied().fold(f64::MAX, f64::min), applied.iter().copied().fold(0.0, f64::max));
        leaders == 1 && most - least <= lag_max
    }
}

impl Drop for Nodes {
    fn drop(&mut self) {
        for child in self.processes.iter_mut().flatten() {
            child.start_kill().ok(); // it may have ended by itself
        }
        for path in &self.mounted {
            unmount(path);
        }
    }
}

/// A node's name in DNS.
pub fn name(node: usize) -> String {
    format!("node-{node}.cluster.test")
}

/// Takes away disks that a run left behind that was killed.
pub fn unmount_left_behind() {
    let mounts = fs::read_to_string("/proc/self/mounts").unwrap_or_default();
    for line in mounts.lines() {
        if let [DISK, path, ..] = line.split(' ').collect::<Vec<_>>()[..] {
            unmount(Path::new(path));
        }
    }
}

fn unmount(path: &Path) {
    // Lazily: a process that was killed just now may not be gone yet.
    if let Err(error) = run("umount", &["-l", &path.to_string_lossy()]) {
        println!("a disk of this run stays: {error:#}");
    }
}
