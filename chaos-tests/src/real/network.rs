//! Where the nodes live: each in a network namespace of its own, so that the network between them can be cut, or all on loopback.

use std::{
    net::Ipv4Addr,
    path::{Path, PathBuf},
    process::{Command, Output, Stdio},
};

use anyhow::{Context, Result, bail};

/// All that is made is named after this, so that leftovers of a run that was killed can be removed.
const PREFIX: &str = "octchaos";
const SUBNET: u8 = 77;
/// Clusters that run side by side have the subnets from this one on.
const NUMBERED_SUBNETS_FROM: u8 = 100;
/// The last byte of the first node's address, and the same after all nodes have moved.
const FIRST_NODE: u8 = 11;
const FIRST_MOVED_NODE: u8 = 111;
/// An address of this program that no node has.
pub const LOOPBACK: Ipv4Addr = Ipv4Addr::new(127, 0, 77, 1);
/// How much a slow link carries, about as much as a busy leader sends, and how many packets wait before it.
const SLOW: &str = "2mbit";
const SLOW_QUEUE: &str = "50";
/// The packets that wait before a narrow link, which are a quarter of a second at 1 Mbit/s.
const NARROW_QUEUE: &str = "20";
/// Of packets on a lossy link, each way.
const LOST: &str = "0.05";

/// In which way two nodes don't hear each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cut {
    /// Nothing passes.
    Both,
    /// The node hears nobody, and is heard.
    Deaf,
    /// The node is heard by nobody, and hears.
    Mute,
}

/// The network of a run; what it made is removed when it is dropped.
pub struct Network {
    nodes: usize,
    is_namespaced: bool,
    prefix: String,
    subnet: u8,
    first_node: u8,
    /// The file that nodes see as `/etc/resolv.conf`.
    pub resolver: Option<PathBuf>,
}

impl Network {
    /// Namespaces if they can be had.
    ///
    /// # Errors
    /// If something is half there and can't be removed.
    pub fn make(nodes: usize, wants_namespaces: bool) -> Result<Self> {
        let mut this = Self::on_loopback(nodes, PREFIX.to_owned(), SUBNET);
        if !wants_namespaces {
            return Ok(this);
        }
        this.is_namespaced = true;
        this.remove();
        if let Err(error) = this.make_namespaces() {
            println!("no network namespaces: {error:#}; all nodes are on loopback, and the network is never cut");
            this.remove();
            this.is_namespaced = false;
        }
        Ok(this)
    }

    /// Namespaces for one of several clusters that run side by side, each with a number of its own.
    ///
    /// # Errors
    /// If they can't be had.
    pub fn numbered(number: u8, nodes: usize) -> Result<Self> {
        let mut this = Self::on_loopback(nodes, format!("octpart{number}-"), NUMBERED_SUBNETS_FROM + number);
        this.is_namespaced = true;
        this.remove();
        this.make_namespaces().context("it needs root, network namespaces, veth and iptables")?;
        Ok(this)
    }

    fn on_loopback(nodes: usize, prefix: String, subnet: u8) -> Self {
        Self { nodes, is_namespaced: false, prefix, subnet, first_node: FIRST_NODE, resolver: None }
    }

    /// Whether the network between nodes can be cut.
    pub fn can_cut(&self) -> bool {
        self.is_namespaced
    }

    /// Where a node is reached.
    pub fn address(&self, node: usize) -> Ipv4Addr {
        let last = self.first_node + u8::try_from(node).expect("a run has few nodes");
        match self.is_namespaced {
            true => Ipv4Addr::new(10, 231, self.subnet, last),
            false => Ipv4Addr::new(127, 0, 77, last),
        }
    }

    /// Where nodes reach this program.
    pub fn host(&self) -> Ipv4Addr {
        if self.is_namespaced { Ipv4Addr::new(10, 231, self.subnet, 1) } else { LOOPBACK }
    }

    /// A program that runs where the node lives.
    pub fn command(&self, node: usize, program: &Path) -> tokio::process::Command {
        match self.is_namespaced {
            true => {
                let mut command = tokio::process::Command::new("ip");
                command.args(["netns", "exec", &self.namespace(node)]);
                if let Some(resolver) = &self.resolver {
                    // `ip netns exec` gives its program a mount namespace, so no other process sees this mount.
                    command.args(["sh", "-c", r#"mount --bind "$0" /etc/resolv.conf && exec "$@""#]).arg(resolver);
                }
                command.arg(program);
                command
            }
            false => tokio::process::Command::new(program),
        }
    }

    /// Cuts a node off from the other nodes; callers still reach it.
    ///
    /// # Errors
    /// If the rules can't be made.
    pub fn cut(&self, node: usize, cut: Cut) -> Result<()> {
        for address in self.others(node) {
            if cut != Cut::Mute {
                self.rule(node, &["-A", "INPUT", "-s", &address, "-j", "DROP"])?;
            }
            if cut != Cut::Deaf {
                self.rule(node, &["-A", "OUTPUT", "-d", &address, "-j", "DROP"])?;
            }
        }
        Ok(())
    }

    /// Lets a node hear and be heard, but for gossip.
    ///
    /// # Errors
    /// If the rules can't be made.
    pub fn cut_gossip(&self, node: usize) -> Result<()> {
        self.rule(node, &["-A", "INPUT", "-p", "udp", "-j", "DROP"])?;
        self.rule(node, &["-A", "OUTPUT", "-p", "udp", "-j", "DROP"])
    }

    /// What a node sends to other nodes passes a narrow link, behind all that was sent before.
    ///
    /// # Errors
    /// If the link can't be made.
    pub fn slow(&self, node: usize) -> Result<()> {
        self.begin_shaping(node)?;
        self.add_class(node, "1:20", SLOW, SLOW_QUEUE)?;
        self.others(node).try_for_each(|other| self.classify(node, &other, "1:20"))
    }

    /// Gives a node a link of its own to each other node, which carries so many bits a second.
    ///
    /// # Errors
    /// If the links can't be made.
    pub fn narrow(&self, node: usize, bits_per_second: u64) -> Result<()> {
        // The queue would otherwise count up to 64 KiB as one packet.
        run("ip", &["-n", &self.namespace(node), "link", "set", "eth0", "gso_max_segs", "1"])?;
        self.begin_shaping(node)?;
        for (number, other) in self.others(node).enumerate() {
            let class = format!("1:{}", 20 + number);
            self.add_class(node, &class, &format!("{bits_per_second}bit"), NARROW_QUEUE)?;
            self.classify(node, &other, &class)?;
        }
        Ok(())
    }

    /// Drops all that is sent to a node's port. Its own connections work.
    ///
    /// # Errors
    /// If the rules can't be made.
    pub fn drop_inbound(&self, node: usize, port: u16) -> Result<()> {
        self.others(node).try_for_each(|other| self.drop_from(node, &other, port))
    }

    /// Drops all that a node sends to the other nodes' port. Their connections to it work.
    ///
    /// # Errors
    /// If the rules can't be made.
    pub fn drop_outbound(&self, node: usize, port: u16) -> Result<()> {
        let source = self.address(node).to_string();
        (0..self.nodes).filter(|other| *other != node).try_for_each(|other| self.drop_from(other, &source, port))
    }

    /// Refuses new connections to a node's port. Those that exist go on.
    ///
    /// # Errors
    /// If the rule can't be made.
    pub fn refuse_new(&self, node: usize, port: u16) -> Result<()> {
        let new = ["-A", "INPUT", "-p", "tcp", "--dport", &port.to_string(), "--syn"];
        self.rule(node, &[&new[..], &["-j", "REJECT", "--reject-with", "tcp-reset"]].concat())
    }

    /// Drops the answers of a node's name server, so that its lookups hang.
    ///
    /// # Errors
    /// If the rule can't be made.
    pub fn hang_dns(&self, node: usize) -> Result<()> {
        self.rule(node, &["-A", "INPUT", "-p", "udp", "--sport", "53", "-j", "DROP"])
    }

    /// Gives every node another address.
    ///
    /// # Errors
    /// If an address can't be changed.
    pub fn move_all(&mut self) -> Result<()> {
        self.first_node = FIRST_MOVED_NODE;
        for node in 0..self.nodes {
            run("ip", &["-n", &self.namespace(node), "-4", "addr", "flush", "dev", "eth0"])?;
            self.add_address(node)?;
        }
        Ok(())
    }

    /// Loses packets between a node and other nodes, both ways.
    ///
    /// # Errors
    /// If the rules can't be made.
    pub fn lose(&self, node: usize) -> Result<()> {
        let some = ["-m", "statistic", "--mode", "random", "--probability", LOST, "-j", "DROP"];
        for other in self.others(node) {
            self.rule(node, &[&["-A", "INPUT", "-s", &other], &some[..]].concat())?;
            self.rule(node, &[&["-A", "OUTPUT", "-d", &other], &some[..]].concat())?;
        }
        Ok(())
    }

    /// Whether [`Self::slow`] can be had.
    pub fn can_slow(&self) -> bool {
        let can = self.is_namespaced && self.slow(0).is_ok();
        if self.is_namespaced {
            self.mend(0).ok(); // nothing is there if it can't be had
        }
        can
    }

    /// Whether [`Self::lose`] can be had.
    pub fn can_lose(&self) -> bool {
        self.is_namespaced && self.lose(0).and_then(|()| self.mend(0)).is_ok()
    }

    /// Removes a node's firewall rules and narrow links.
    ///
    /// # Errors
    /// If the rules can't be removed.
    pub fn mend(&self, node: usize) -> Result<()> {
        // Without a narrow link there is none to remove.
        self.shape(node, &["qdisc", "del", "dev", "eth0", "root"]).ok();
        self.rule(node, &["-F"])
    }

    fn others(&self, node: usize) -> impl Iterator<Item = String> {
        (0..self.nodes).filter(move |other| *other != node).map(|other| self.address(other).to_string())
    }

    fn namespace(&self, node: usize) -> String {
        format!("{}{node}", self.prefix)
    }

    fn drop_from(&self, node: usize, source: &str, port: u16) -> Result<()> {
        for protocol in ["tcp", "udp"] {
            self.rule(
                node,
                &["-A", "INPUT", "-s", source, "-p", protocol, "--dport", &port.to_string(), "-j", "DROP"],
            )?;
        }
        Ok(())
    }

    /// What no filter selects, such as the answers to callers, stays fast.
    fn begin_shaping(&self, node: usize) -> Result<()> {
        self.shape(node, &["qdisc", "add", "dev", "eth0", "root", "handle", "1:", "htb", "default", "10"])?;
        self.shape(node, &["class", "add", "dev", "eth0", "parent", "1:", "classid", "1:10", "htb", "rate", "1gbit"])
    }

    fn add_class(&self, node: usize, class: &str, rate: &str, queue: &str) -> Result<()> {
        let add = ["class", "add", "dev", "eth0", "parent", "1:", "classid", class, "htb", "rate", rate, "burst", "4k"];
        self.shape(node, &add)?;
        self.shape(node, &["qdisc", "add", "dev", "eth0", "parent", class, "pfifo", "limit", queue])
    }

    fn classify(&self, node: usize, destination: &str, class: &str) -> Result<()> {
        let to = ["u32", "match", "ip", "dst", destination, "flowid", class];
        self.shape(node, &[&["filter", "add", "dev", "eth0", "parent", "1:", "protocol", "ip"], &to[..]].concat())
    }

    fn add_address(&self, node: usize) -> Result<()> {
        run("ip", &["-n", &self.namespace(node), "addr", "add", &format!("{}/24", self.address(node)), "dev", "eth0"])
    }

    fn shape(&self, node: usize, arguments: &[&str]) -> Result<()> {
        run("ip", &[&["netns", "exec", &self.namespace(node), "tc"], arguments].concat())
    }

    fn rule(&self, node: usize, arguments: &[&str]) -> Result<()> {
        let namespace = self.namespace(node);
        // `-w`: others may hold the lock of the tables.
        run("ip", &[&["netns", "exec", &namespace, "iptables", "-w"], arguments].concat())
    }

    fn make_namespaces(&self) -> Result<()> {
        let bridge = format!("{}br", self.prefix);
        run("ip", &["link", "add", "name", &bridge, "type", "bridge"])?;
        let own = format!("{}/24", self.host());
        run("ip", &["addr", "add", &own, "dev", &bridge])?;
        run("ip", &["link", "set", &bridge, "up"])?;
        for node in 0..self.nodes {
            let namespace = self.namespace(node);
            let link = namespace.clone();
            run("ip", &["netns", "add", &namespace])?;
            run("ip", &["link", "add", &link, "type", "veth", "peer", "name", "eth0", "netns", &namespace])?;
            run("ip", &["link", "set", &link, "master", &bridge, "up"])?;
            self.add_address(node)?;
            run("ip", &["-n", &namespace, "link", "set", "eth0", "up"])?;
            run("ip", &["-n", &namespace, "link", "set", "lo", "up"])?;
            self.rule(node, &["-L", "-n"]).context("iptables is needed to cut the network")?;
        }
        Ok(())
    }

    fn remove(&self) {
        if !self.is_namespaced {
            return;
        }
        let known = output("ip", &["netns", "list"]).map(|output| String::from_utf8_lossy(&output.stdout).into_owned());
        for line in known.unwrap_or_default().lines() {
            let name = line.split_whitespace().next().unwrap_or_default();
            if name.starts_with(&self.prefix) {
                kill_all_in(name);
                run("ip", &["netns", "del", name]).ok(); // what stays is told by the next run
            }
        }
        // A namespace lives on, and its link with it, until the last of its processes is gone.
        for node in 0..self.nodes {
            run("ip", &["link", "del", &self.namespace(node)]).ok(); // mostly it is gone
        }
        let bridge = format!("{}br", self.prefix);
        if output("ip", &["link", "show", &bridge]).is_ok_and(|output| output.status.success()) {
            run("ip", &["link", "del", &bridge]).ok(); // as above
        }
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        self.remove();
    }
}

/// Ends the processes that a run left behind that was killed itself.
fn kill_all_in(namespace: &str) {
    let Ok(output) = output("ip", &["netns", "pids", namespace]) else { return };
    for process in String::from_utf8_lossy(&output.stdout).split_whitespace() {
        run("kill", &["-s", "KILL", process]).ok(); // it may have ended
    }
}

fn output(program: &str, arguments: &[&str]) -> Result<Output> {
    let mut command = Command::new(program);
    command.args(arguments).stdin(Stdio::null());
    command.output().with_context(|| format!("running {program}"))
}

/// Runs a program to its end.
///
/// # Errors
/// If it can't be run or fails, with what it said.
pub fn run(program: &str, arguments: &[&str]) -> Result<()> {
    let output = output(program, arguments)?;
    if !output.status.success() {
        let said = String::from_utf8_lossy(&output.stderr);
        bail!("`{program} {}`: {}", arguments.join(" "), said.trim());
    }
    Ok(())
}
