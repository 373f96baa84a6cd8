//! Example 02 with the host behind a NAT that drops everything inbound. It needs root for network namespaces.
//!
//! `OCTELIUM_TEST_CLIENT=PATH` runs it with another program than ours, such as the official one.

use std::{fs, net::Ipv4Addr, path::PathBuf, process::Stdio};

use serde_json::json;
use tokio::process::Command;

use crate::{
    fixtures::tunnels::{of_clients, program::Machine},
    support::{
        browser::change_addresses,
        cluster::DOMAIN,
        http::{Connection, get},
        process::Process,
        skip, tool, until,
    },
};

/// This machine, a router, and a host behind it, at addresses that are kept for tests (RFC 2544).
struct Network {
    router: String,
    host: String,
    /// This machine's address.
    outside: Ipv4Addr,
}

fn run(line: &str) -> bool {
    let mut words = line.split(' ');
    std::process::Command::new(words.next().unwrap()).args(words).status().is_ok_and(|status| status.success())
}

impl Network {
    /// `None` without the right to make namespaces.
    fn new() -> Option<Self> {
        let id = std::process::id();
        let (router, host, net) = (format!("oc-nat-{id}"), format!("oc-host-{id}"), format!("198.19.{}", id % 250));
        if !run(&format!("ip netns add {router}")) {
            skip("a network namespace needs root and ip; .ci/tools/network installs ip");
            return None;
        }
        let network = Self { router, host, outside: format!("{net}.1").parse().unwrap() };
        let (router, host) = (&network.router, &network.host);
        let steps = format!(
            "ip netns add {host}
             ip link add oc{id} type veth peer name wan netns {router}
             ip -n {router} link add lan type veth peer name eth0 netns {host}
             ip addr add {net}.1/30 dev oc{id}
             ip -n {router} addr add {net}.2/30 dev wan
             ip -n {router} addr add {net}.5/30 dev lan
             ip -n {host} addr add {net}.6/30 dev eth0
             ip link set oc{id} up
             ip -n {router} link set wan up
             ip -n {router} link set lan up
             ip -n {host} link set eth0 up
             ip -n {host} link set lo up
             ip -n {host} route add {net}.0/30 via {net}.5
             ip netns exec {router} sysctl -qw net.ipv4.ip_forward=1"
        );
        steps.lines().for_each(|step| assert!(run(step.trim()), "{step}"));
        for rule in [
            "-t nat -A POSTROUTING -o wan -j MASQUERADE",
            "-P INPUT DROP",
            "-P FORWARD DROP",
            "-A FORWARD -i lan -j ACCEPT",
            "-A FORWARD -m conntrack --ctstate ESTABLISHED -j ACCEPT",
        ] {
            network.iptables(rule);
        }
        // `ip netns exec` lays these over the machine's own, which a client with a TUN device would rewrite.
        fs::create_dir_all(network.files()).unwrap();
        let hosts = format!("127.0.0.1 localhost my-api.default.svc\n{net}.1 {DOMAIN} octelium-api.{DOMAIN}\n");
        fs::write(network.files().join("hosts"), hosts).unwrap();
        fs::write(network.files().join("resolv.conf"), "nameserver 127.0.0.1\n").unwrap();
        Some(network)
    }

    /// Makes the host's link narrower than the tunnel's datagrams, as inside another VPN. Both ends get the MTU: otherwise
    /// large packets to the host vanish without an ICMP message, and the node's TCP repeats them forever.
    fn narrow(&self) {
        for (namespace, link) in [(&self.router, "lan"), (&self.host, "eth0")] {
            assert!(run(&format!("ip -n {namespace} link set {link} mtu 1300")));
        }
    }

    fn iptables(&self, rule: &str) {
        assert!(run(&format!("ip netns exec {} iptables {rule}", self.router)), "{rule}");
    }

    fn files(&self) -> PathBuf {
        PathBuf::from("/etc/netns").join(&self.host)
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        // With its namespace, the link would go only some time later.
        run(&format!("ip link delete oc{}", std::process::id()));
        run(&format!("ip netns delete {}", self.host));
        run(&format!("ip netns delete {}", self.router));
        fs::remove_dir_all(self.files()).ok();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn example_02_is_served_from_behind_nat() {
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let _alone = change_addresses().await;
    let Some(network) = tool("network").and_then(|_| Network::new()) else { return };
    let directory = tempfile::tempdir().unwrap();
    let page = "from behind NAT\n".repeat(60_000);
    fs::write(directory.path().join("index.html"), &page).unwrap();
    let mut upstream = Command::new("ip");
    upstream.args(["netns", "exec", &network.host, "python3", "-m", "http.server", "--bind", "127.0.0.1", "8080"]);
    let _upstream = upstream
        .current_dir(&directory)
        .stderr(Stdio::null())
        .stdout(Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .unwrap();

    let (https, udp) = (format!("https://{}:443", network.outside), format!("{}:443", network.outside));
    let start =
        async || Process::start(directory.path(), &["--listen", &https, "--tunnel-listen", &udp], &[]).await.unwrap();
    let node = start().await;
    let api = node.api().await;
    let token = api.login("eu-central-2", of_clients(), &[]).await.shown;
    api.apply_text(include_str!("../../../../api/tests/examples/02-connected-session.yaml")).await;
    let call = get("my-api", "/")
        .token(&api.caller_of("alice", json!({ "authorization": { "policies": ["allow-all"] } })).await);
    let is_served = async |node: &Process| {
        until("the upstream's page", async || {
            (Connection::plain(node.http).await.call(&call).await.text() == page).then_some(())
        })
        .await;
    };

    let Some(mut machine) = Machine::new((network.outside, 443).into(), &node.ca_file(), &token) else { return };
    let other = std::env::var_os("OCTELIUM_TEST_CLIENT").map(PathBuf::from);
    let program = other.clone().unwrap_or_else(|| machine.program.remove(0));
    machine.program = ["ip", "netns", "exec", &network.host].map(PathBuf::from).into_iter().chain([program]).collect();
    let client = machine.connect(&["--serve", "my-api"]).await;
    is_served(&node).await;

    node.kill().await;
    let node = start().await;
    is_served(&node).await;
    if other.is_none() {
        client.says("packets travel by WireGuard").await;
        network.narrow();
        is_served(&node).await;
        network.iptables("-I FORWARD -p udp -j DROP");
        is_served(&node).await;
        client.says("packets travel over TLS").await;
    }

    assert_eq!(machine.run(&["disconnect"]).await.0, 0);
    assert_eq!(client.ended().await.0, 0);
    assert_eq!(Connection::plain(node.http).await.call(&call).await.short(), (502, "UPSTREAM_DISCONNECTED"));
}
