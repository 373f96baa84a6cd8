//! Elections and changes of the voters, between real nodes of the last release and of this version.

use std::{fs, path::PathBuf, time::Duration};

use octelium_api::control::{RemoveNodeRequest, node::Role};
use serde_json::json;

use super::{
    levels::{empty, start_old},
    upgrade::{Version, api_at},
};
use crate::{
    LAST_RELEASE,
    fixtures::nodes::{Member, nodes, voters},
    ports::free,
    support::{
        api::Api,
        http::{Connection, get},
        manifest::service,
        tool, until, until_within,
        upstream::Upstream,
    },
};

struct Node {
    member: Member,
    version: Version,
    address: String,
}

impl Node {
    fn new(version: Version) -> Self {
        Self { member: empty(), version, address: free().to_string() }
    }

    async fn kill(&mut self) {
        self.member.process.take().unwrap().kill().await;
    }
}

struct Site {
    release: PathBuf,
    nodes: Vec<Node>,
    upstream: Upstream,
    root: String,
    caller: String,
    services: usize,
}

impl Site {
    async fn found(release: PathBuf) -> Self {
        let mut this = Self {
            release,
            nodes: vec![Node::new(Version::Old)],
            upstream: Upstream::ok().await,
            root: String::new(),
            caller: String::new(),
            services: 0,
        };
        this.start(0, &[]).await;

        let founder = &this.nodes[0].member;
        let api = founder.process().api().await;
        let login = fs::read_to_string(founder.data().join("root.token")).unwrap();
        this.root = api.try_log_in(&login, &[]).await.unwrap().access_token;
        this.caller = api.caller("bob").await;

        this.add_voters().await;
        this
    }

    async fn start(&mut self, index: usize, more: &[&str]) {
        let Node { member, version, address } = &mut self.nodes[index];
        let arguments = [&["--cluster-listen", address.as_str()], more].concat();
        match version {
            Version::Old => start_old(&self.release, member, &arguments).await.unwrap(),
            Version::New => member.restart(&arguments).await,
        }
    }

    fn api(&self, index: usize) -> Api {
        api_at(&self.nodes[index].member).with(&self.root)
    }

    /// Waits until so many nodes vote, and returns those with this role.
    async fn with_role(&self, role: Role, count: usize) -> Vec<usize> {
        let cluster = voters(&self.api(0), count).await;
        let found = cluster.nodes.iter().filter(|node| node.role() == role);
        found.map(|node| self.nodes.iter().position(|own| own.member.id() == node.id).unwrap()).collect()
    }

    /// Creates a Service through this node.
    async fn publish(&mut self, index: usize) {
        self.services += 1;
        let name = format!("app-{}", self.services);
        let document = service(&name, &self.upstream.url(), json!({})).to_string();
        until("a commit", async || self.api(index).try_apply(&document).await.ok()).await;
    }

    /// Each node takes a change, and serves every Service so far.
    async fn assert_serves(&mut self) {
        for index in 0..self.nodes.len() {
            self.publish(index).await;
        }
        for node in &self.nodes {
            for number in 1..=self.services {
                let request = get(&format!("app-{number}"), "/").token(&self.caller);
                until(&format!("Service {number} at {}", node.address), async || {
                    let mut connection = Connection::plain(node.member.process().http).await;
                    (connection.call(&request).await.status == 200).then_some(())
                })
                .await;
            }
        }
    }

    /// Kills the leader of three, so that only a node of one version can win, and only with the vote of the other version.
    async fn elect(&mut self, version: Version, other: Version) -> String {
        let [winner, lagging] = self.with_role(Role::Voter, 3).await[..] else { panic!("one of three leads") };
        let leader = (0..3).find(|index| ![winner, lagging].contains(index)).unwrap();
        self.nodes[winner].kill().await;
        self.nodes[winner].version = version;
        self.start(winner, &[]).await;

        // No node votes for one whose log is shorter than its own.
        self.nodes[lagging].kill().await;
        self.publish(winner).await;
        self.nodes[leader].kill().await;
        self.nodes[lagging].version = other;
        self.start(lagging, &[]).await;
        self.publish(lagging).await;

        self.start(leader, &[]).await;
        self.nodes[winner].member.id()
    }

    /// Adds a node of each version.
    async fn add_voters(&mut self) {
        for version in [Version::New, Version::Old] {
            let invitation = self.nodes[0].member.invitation("10m").await;
            self.nodes.push(Node::new(version));
            self.start(self.nodes.len() - 1, &["--join", &invitation]).await;
        }
        voters(&self.api(0), self.nodes.len()).await;
    }

    async fn remove(&mut self, index: usize) {
        let mut removed = self.nodes.remove(index);
        let request = RemoveNodeRequest { id: removed.member.id(), force: false };
        until("the removal", async || {
            let api = self.api(0);
            let answer = api.control().remove_node(request.clone()).await;
            println!("{answer:?}");
            nodes(&api).await.nodes.iter().all(|node| node.id != request.id).then_some(())
        })
        .await;
        removed.kill().await;
    }

    /// Goes from three voters to five, and back.
    async fn change_voters(&mut self, other: Version) {
        self.add_voters().await;
        self.assert_serves().await;

        let followers = self.with_role(Role::Voter, 5).await;
        let of_other_version = followers.iter().find(|index| self.nodes[**index].version == other);
        self.remove(*of_other_version.unwrap_or(&followers[0])).await;
        // Of four nodes, one is a learner. It takes the next vote that is removed.
        self.remove(self.with_role(Role::Voter, 3).await[0]).await;
        self.assert_serves().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_mixed_cluster_elects_a_leader_of_each_version_that_adds_and_removes_voters() {
    let Some(release) = tool(LAST_RELEASE) else { return };
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let mut site = Site::found(release).await;

    for (version, other) in [(Version::New, Version::Old), (Version::Old, Version::New)] {
        // On a busy machine, a further election can replace the leader. That round then doesn't count.
        until_within(
            Duration::from_mins(5),
            &format!("a whole round under a leader that is {version:?}"),
            async || {
                let elected = Box::pin(site.elect(version, other)).await;
                site.assert_serves().await;
                Box::pin(site.change_voters(other)).await;

                let leader = &site.nodes[site.with_role(Role::Leader, 3).await[0]];
                println!("{elected} was elected, and {} leads", leader.member.id());
                (leader.member.id() == elected).then_some(())
            },
        )
        .await;
    }
}
