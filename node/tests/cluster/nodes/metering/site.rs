//! Three nodes on the last evening of January, and what can happen to them.

use std::{fs, ops::Range, sync::Arc};

use octelium_api::control::node::Role;
use tempfile::TempDir;

use super::{
    customers,
    load::{Load, Traffic},
    network::Network,
};
use crate::{
    fixtures::nodes::{Member, everywhere, voters},
    support::{
        api::Api,
        cluster::DOMAIN,
        until,
        upstream::{Authority, Upstream},
    },
};

pub const NODES: Range<usize> = 0..3;

pub struct Site {
    members: Vec<Member>,
    network: Network,
    traffic: Arc<Traffic>,
    /// Holds the control API's certificate. One from the cluster's own CA would be valid only around the nodes' date.
    keys: TempDir,
    /// The root User's access token. A new log-in would fail during an election.
    token: String,
}

fn api_host() -> String {
    format!("octelium-api.{DOMAIN}")
}

fn write_certificate() -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    let authority = Authority::new();
    let (certificate, key) = authority.certificate(&[api_host().as_str()]);
    for (name, text) in [("ca.pem", authority.pem), ("tls.pem", certificate.pem()), ("tls.key", key.serialize_pem())] {
        fs::write(directory.path().join(name), text).unwrap();
    }
    directory
}

impl Site {
    pub async fn start(load: &Load) -> Self {
        let traffic = load.traffic.clone();
        traffic.calendar.set_before_midnight(30 * 60);
        let members = NODES.map(|_| Member { directory: tempfile::tempdir().unwrap(), process: None }).collect();
        let network = Network::start().await;
        let mut site = Self { members, network, traffic, keys: write_certificate(), token: String::new() };

        site.start_node(0, &[]).await;
        let file = site.members[0].data().join("root.token");
        let root = until("the root User's token", async || fs::read_to_string(&file).ok()).await;
        site.token = site.anonymous(0).try_log_in(&root, &[]).await.unwrap().access_token;
        let api = site.api(0);
        customers::enroll(&api, site.traffic.customers).await;

        for node in NODES.skip(1) {
            let invitation = site.members[0].invitation("10m").await;
            site.start_node(node, &["--join", &invitation]).await;
        }
        voters(&api, 3).await;

        let traffic = site.traffic.clone();
        let upstream = Upstream::start(move |request| traffic.serve(request)).await;
        everywhere(&api, &api.apply(&customers::offer(&upstream.url())).await).await;
        site
    }

    async fn start_node(&mut self, node: usize, more: &[&str]) {
        let place = self.network.places[node];
        let file = |name: &str| self.keys.path().join(name).display().to_string();
        let settings = [
            ("--cluster-listen", place.listener.to_string()),
            ("--cluster-address", place.relay.to_string()),
            ("--tls-certificate", file("tls.pem")),
            ("--tls-key", file("tls.key")),
            // On a busy machine, the partition and the last requests of a stopping node may outlast the usual times.
            ("--view-age-max", "1h".to_owned()),
            ("--drain-timeout", "10s".to_owned()),
        ];
        let mut arguments: Vec<&str> = settings.iter().flat_map(|(flag, value)| [*flag, value.as_str()]).collect();
        arguments.extend_from_slice(more);

        let member = &mut self.members[node];
        member.restart_with_clock_and(&self.traffic.calendar.offset(), &arguments).await;
        self.traffic.addresses.lock()[node] = Some(member.process().http);
    }

    fn anonymous(&self, node: usize) -> Api {
        Api::anonymous(self.members[node].process().https, &self.keys.path().join("ca.pem"), &api_host())
    }

    pub fn api(&self, node: usize) -> Api {
        self.anonymous(node).with(&self.token)
    }

    pub async fn leader(&self) -> usize {
        let cluster = voters(&self.api(0), 3).await;
        let leader = cluster.nodes.iter().find(|node| node.role() == Role::Leader).unwrap();
        self.members.iter().position(|member| member.id() == leader.id).unwrap()
    }

    pub async fn kill(&mut self, node: usize) {
        self.members[node].process.take().unwrap().kill().await;
        self.traffic.addresses.lock()[node] = None;
    }

    pub async fn stop(&mut self, node: usize) {
        let process = self.members[node].process.take().unwrap();
        process.send("TERM").await;
        self.traffic.addresses.lock()[node] = None;

        let exit = process.ended().await;
        assert_eq!(exit.code, Some(0), "{}", exit.errors);
    }

    pub async fn restart(&mut self, node: usize) {
        self.start_node(node, &[]).await;
        voters(&self.api(node), 3).await;
    }

    pub fn cut_off(&self, node: usize) {
        self.network.cut_off(node, self.members[node].process().id());
    }

    pub async fn heal(&self) {
        self.network.heal();
        voters(&self.api(0), 3).await;
    }

    /// Nodes compare their clocks every two seconds, so they usually follow the jump before midnight comes by itself.
    pub fn skip_to_the_end_of_january(&self) {
        self.traffic.calendar.set_before_midnight(4);
        for member in &self.members {
            member.set_clock(&self.traffic.calendar.offset());
        }
    }
}
