//! A healthy cluster with default settings, a Service behind API keys, and a Notifier.

use std::{
    fs,
    net::{Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use anyhow::{Context, Result, bail, ensure};
use octelium_api::control::{self, CheckNotifierRequest, GetClusterRequest, node::Role};
use octelium_consensus::spawn::boxed;
use tokio::{
    net::{TcpListener, UdpSocket},
    process::Command,
    task::JoinSet,
    time::{sleep, timeout},
};

use super::{
    Shared,
    callers::{Callers, KEYS, VALID},
    faults::Fault,
    mocks,
};
use crate::{
    invariants::partial::{Expected, Health, Node},
    real::{
        history::History,
        load::World,
        network::Network,
        nodes::{DOMAIN, HTTPS, Nodes},
        patiently,
        servers::accept,
    },
};

/// A new node may need a minute for its first check.
const HEALTHY_WITHIN: Duration = Duration::from_secs(150);
const LISTING_WITHIN: Duration = Duration::from_secs(20);
const LISTING_AGAIN_AFTER: Duration = Duration::from_secs(3);

pub struct Cluster {
    pub nodes: Nodes,
    pub callers: Callers,
    /// The mocks, and a large change that is under way.
    pub tasks: JoinSet<()>,
    octeliumctl: PathBuf,
}

impl Cluster {
    pub async fn start(shared: &Shared, number: u8, fault: Fault, directory: &Path) -> Result<Self> {
        let count = if matches!(fault, Fault::FlippedThenRestart(_)) { 1 } else { shared.nodes };
        // The last place is for a node that joins.
        let network = Network::numbered(number, count + 1)?;
        let mut nodes = Nodes::new(network, vec![shared.node_program.clone()], directory.to_owned(), count);
        nodes.has_defaults = true;

        let host = nodes.network.host();
        let mut tasks = JoinSet::new();
        if matches!(fault, Fault::DnsHangs | Fault::DnsHangsEverywhere) {
            let socket = UdpSocket::bind((host, 53)).await.context("starting the name server")?;
            tasks.spawn(boxed(mocks::serve_names(socket, addresses(&nodes))));
            let resolver = directory.join("resolv.conf");
            fs::write(&resolver, format!("nameserver {host}\n"))?;
            nodes.network.resolver = Some(resolver);
            nodes.has_names = true;
        }
        nodes.found().await?;

        let ca = directory.join("trusted.pem");
        fs::copy(nodes.data(0).join("ca.pem"), &ca)?;
        let root_token = fs::read_to_string(nodes.data(0).join("root.token"))?;
        let world = World::new(Arc::new(History::new(0)), addresses(&nodes), ca, root_token);
        let mut callers = Callers { world, tokens: Default::default(), run: Arc::default() };
        callers.run.lock().nodes = vec![Node::default(); count];

        let listener = TcpListener::bind((host, 0)).await?;
        let api = callers.world.api(0).await?;
        api.apply(&manifest(listener.local_addr()?)).await?;
        for key in KEYS {
            callers.tokens.insert(key, api.generate_token(key).await?);
        }

        // A missing event must be the nodes' doing, so the receiver is tested first.
        let shared_callers = callers.clone();
        tasks.spawn(boxed(accept(listener, move |stream| mocks::receive_events(stream, shared_callers.clone()))));
        let check = api.control().check_notifier(CheckNotifierRequest { name: "ops".to_owned() }).await?.into_inner();
        ensure!(check.problem.is_empty(), "the Notifier doesn't work: {}", check.problem);

        Ok(Self { nodes, callers, tasks, octeliumctl: shared.octeliumctl.clone() })
    }

    /// Waits until all nodes vote, serve keys, and show each other as `ok`.
    pub async fn wait_until_healthy(&self) -> Result<()> {
        let is_healthy = async || {
            let members = self.members(0).await?;
            ensure!(members.iter().all(|member| member.role() != Role::Learner), "a node doesn't vote");
            self.note_ids(&members);
            for viewer in 0..self.nodes.len() {
                self.callers.use_key(viewer, VALID).await?;
                let listing = self.get_nodes(viewer).await?;
                ensure!(listing.len() == self.nodes.len(), "node {viewer} doesn't list all nodes");
                if let Some((node, health)) = listing.iter().find(|(_, health)| !health.is_ok()) {
                    // Each listing starts a program, which is too costly to repeat at once.
                    sleep(LISTING_AGAIN_AFTER).await;
                    bail!("node {viewer} says of node {node}: {}", health.text);
                }
            }
            Ok(())
        };
        Box::pin(patiently(HEALTHY_WITHIN, is_healthy)).await
    }

    pub async fn members(&self, viewer: usize) -> Result<Vec<control::Node>> {
        let mut control = self.callers.world.api(viewer).await?.control();
        Ok(control.get_cluster(GetClusterRequest {}).await?.into_inner().nodes)
    }

    /// Learns the ids of the nodes from a list of members.
    pub fn note_ids(&self, members: &[control::Node]) {
        for member in members {
            if let Some(node) = self.number_of(member) {
                self.callers.run.lock().nodes[node].id = Some(member.id.clone());
            }
        }
    }

    fn number_of(&self, member: &control::Node) -> Option<usize> {
        let is_alone = self.nodes.len() == 1;
        (0..self.nodes.len()).find(|node| is_alone || self.nodes.cluster_address(*node) == member.address)
    }

    pub async fn leader(&self) -> Result<usize> {
        let members = self.members(0).await?;
        let leader = members.iter().find(|member| member.role() == Role::Leader);
        leader.and_then(|member| self.number_of(member)).context("no node leads")
    }

    /// The health of each node in the table that `octeliumctl get nodes` prints.
    pub async fn get_nodes(&self, viewer: usize) -> Result<Vec<(usize, Health)>> {
        let world = &self.callers.world;
        let mut command = Command::new(&self.octeliumctl);
        command
            .args(["get", "nodes", "--domain", DOMAIN, "--homedir", "mem"])
            .args(["--address", &format!("{}:{HTTPS}", world.addresses[viewer])])
            .arg("--ca-file")
            .arg(&world.ca)
            .env_clear()
            .env("OCTELIUM_ACCESS_TOKEN", world.access_token())
            .kill_on_drop(true);
        let output = timeout(LISTING_WITHIN, command.output()).await.context("`get nodes` hangs")??;
        ensure!(output.status.success(), "get nodes: {}", String::from_utf8_lossy(&output.stderr).trim());

        let table = String::from_utf8(output.stdout)?;
        let header = table.lines().find(|line| line.starts_with("NODE "));
        let column = header.and_then(|header| header.find("HEALTH")).context("`get nodes` shows no health")?;
        let health = |node: &Node| {
            let id = node.id.as_ref()?;
            let row = table.lines().find(|line| line.starts_with(id))?;
            Some(Health { viewer, text: row.get(column..)?.split("  ").next()?.to_owned() })
        };
        let run = self.callers.run.lock();
        Ok(run.nodes.iter().enumerate().filter_map(|(number, node)| Some((number, health(node)?))).collect())
    }

    pub fn expect(&self, node: usize, expected: Expected) {
        self.callers.run.lock().nodes[node].expected = expected;
    }

    /// Starts a new node, without waiting for it. Returns its number.
    pub fn join(&mut self, invitation: &str) -> Result<usize> {
        let node = self.nodes.add();
        self.callers.run.lock().nodes.push(Node::default());
        self.update_addresses();
        self.nodes.start(node, Some(invitation), &[])?;
        Ok(node)
    }

    /// Tells the callers where the nodes are now.
    pub fn update_addresses(&mut self) {
        self.callers.world.addresses = Arc::new(addresses(&self.nodes));
    }
}

fn addresses(nodes: &Nodes) -> Vec<Ipv4Addr> {
    (0..nodes.len()).map(|node| nodes.network.address(node)).collect()
}

fn manifest(receiver: SocketAddr) -> String {
    let key =
        |name| format!("---\nkind: Credential\nmetadata: {{name: {name}}}\nspec: {{type: ACCESS_TOKEN, user: app}}\n");
    let keys = KEYS.map(key).concat();
    format!(
        "kind: Service
metadata: {{name: api}}
spec:
  mode: HTTP
  isPublic: true
  authorization: {{policies: [allow-all]}}
  config: {{http: {{response: {{direct: {{inline: ok}}}}}}}}
---
kind: Notifier
metadata: {{name: ops}}
spec: {{webhook: {{url: 'http://{receiver}/'}}}}
---
kind: User
metadata: {{name: app}}
spec: {{type: WORKLOAD, session: {{accessTokenDuration: {{days: 2}}}}}}
{keys}"
    )
}
