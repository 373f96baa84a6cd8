//! What 0.5.0 stored for teams, tasks and Services, and the files that its node kept beside the log. A call of `dollar` costs $1.

use std::{
    collections::BTreeSet,
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::OnceLock,
};

use base64::{Engine, prelude::BASE64_STANDARD};
use octelium_consensus::{
    Level, Options, Replica, recover,
    state::keyspace::{Scope, has_scope},
};
use octelium_node::{
    config::{Config, Settings},
    node::Node,
};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::support::{assert_printed, copy_of_log, ctl, is_at, printed_by};
use crate::{
    fixtures::replay::{RELEASES, start_with},
    ports::free,
    support::{
        cluster::{Cluster, DOMAIN},
        http::{Answer, Call, get},
        llm::ask::{chat, post_json},
        process::client_program,
        routes, until,
        upstream::{Seen, Upstream, answer},
    },
};

/// The mock upstream, for [`adjust`].
static POD: OnceLock<SocketAddr> = OnceLock::new();

fn file(name: &str) -> PathBuf {
    Path::new(RELEASES).join("0.5.0").join(name)
}

/// Gives the stored endpoint a port that no other test has, and leaves the Ingress's ports closed.
fn adjust(config: &mut Config) {
    config.opens_route_ports = false;
    let path = config.data_dir.join("endpoints-shop.json");
    let moved = fs::read_to_string(&path).unwrap().replace("127.0.0.1:9000", &POD.get().unwrap().to_string());
    fs::write(path, moved).unwrap();
}

/// The recorded clients and upstream, and an administrator's command line.
struct Site {
    handed: Value,
    upstream: Upstream,
    home: TempDir,
}

impl Site {
    async fn start(handed: Value) -> Self {
        let completion = handed["upstream"].to_string();
        let upstream = Upstream::start(move |seen| match seen.target.as_str() {
            "/missing" => answer("404 Not Found", &[], ""),
            _ => answer("200 OK", &[("Content-Type", "application/json")], &completion),
        });
        Self { handed, upstream: upstream.await, home: TempDir::new().unwrap() }
    }

    /// Kubernetes' API is down.
    fn settings(&self) -> Settings {
        let path = self.home.path().join("kubeconfig");
        let kubeconfig = json!({
            "current-context": "down",
            "clusters": [{ "name": "down", "cluster": { "server": format!("http://{}", free()) } }],
            "users": [{ "name": "down", "user": {} }],
            "contexts": [{ "name": "down", "context": { "cluster": "down", "user": "down" } }],
        });
        fs::write(&path, kubeconfig.to_string()).unwrap();
        Settings {
            resolve: Some(vec![format!("upstream.test={}", self.upstream.address)]),
            records_keep: Some("30d".to_owned()),
            sealing_key_wrap: Some(vec!["base64".to_owned()]),
            sealing_key_unwrap: Some(vec!["base64".to_owned(), "-d".to_owned()]),
            kubeconfig: Some(path),
            kubernetes_release: Some("gateway".to_owned()),
            kubernetes_containers: Some(false),
            kubernetes_resources: Some(false),
            kubernetes_ingress: Some(true),
            kubernetes_upstream_namespaces: Some(vec!["shop".to_owned()]),
            ..Settings::default()
        }
    }

    fn text(&self, name: &str) -> &str {
        self.handed[name].as_str().unwrap()
    }

    /// With the token that has this name in `handed-out.json`.
    async fn call(&self, node: &Node, token: &str, call: Call) -> Answer {
        anonymously(node, call.token(self.text(token))).await
    }

    async fn ask(&self, node: &Node, token: &str) -> Answer {
        self.call(node, token, chat("dollar").anonymous()).await
    }

    /// Its words have no spaces.
    async fn run(&self, node: &Node, command: &str) -> String {
        ctl(node, self.home.path(), &Vec::from_iter(command.split(' '))).await
    }

    async fn spent(&self, node: &Node, budget: &str) -> Value {
        printed_by(node, self.home.path(), &format!("get budget {budget}")).await["status"]["total"]["spent"].take()
    }

    /// The last request with this target.
    fn sent_to(&self, target: &str) -> Seen {
        self.upstream.seen().into_iter().rfind(|seen| seen.target == target).expect(target)
    }

    async fn the_past_is_found(&self, node: &Node) {
        let old = self.run(node, "logs --user ann --since 30d --until 2d").await;
        assert!(["ai.default", "orders.default", "DENIED"].iter().all(|part| old.contains(part)), "{old}");
        assert!(self.run(node, "logs --task done --since 1d").await.contains("dollar"));
        assert!(self.run(node, &format!("why {} --content", self.text("call"))).await.contains("Good morning"));
        for (text, count) in [("morning", 1), ("forget", 0)] {
            let found = self.run(node, &format!("logs --service ai --since 1d --content {text} -o json")).await;
            assert_eq!(found.lines().count(), count, "{found}");
        }
        let review = self.run(node, "auth review --user ann --service orders -o csv").await;
        assert!(review.contains("2026-11-27"), "{review}");
    }

    async fn fields_keep_their_writers(&self, node: &Node) {
        let path = self.home.path().join("site.yaml");
        fs::write(&path, "{kind: Service, metadata: {name: site}, spec: {upstream: 'http://upstream.test'}}").unwrap();
        let planned = printed_by(node, self.home.path(), &format!("apply {} --dry-run", path.display())).await;
        assert!(planned["results"][0]["removals"].to_string().contains("octeliumctl set"), "{planned}");
    }

    async fn what_waited_is_finished(&self, node: &Node) {
        until("the journal's call", async || (self.spent(node, "ann").await == "3").then_some(())).await;
        let mut admitted = 0;
        until("the rate limit", async || {
            let status = anonymously(node, get("limited", "/")).await.status;
            admitted += usize::from(status == 200);
            (status == 429).then_some(())
        })
        .await;
        assert_eq!(admitted, 6, "3 of 9 were admitted without a quorum");
        let is_sent = |seen: &Seen| seen.header("webhook-id") == Some(self.text("message"));
        until("the message about the outage", async || self.upstream.seen().into_iter().find(is_sent)).await;
    }

    async fn teams_keep_their_members_and_locks(&self, node: &Node) {
        assert_eq!(self.ask(node, "max").await.status, 200);
        until("the team to pay", async || (self.spent(node, "payments").await == "4").then_some(())).await;
        for (path, status) in [("/orders", 200), ("/files/a", 403)] {
            assert_eq!(self.call(node, "max", get("orders", path)).await.status, status, "{path}");
        }
        assert_eq!(self.ask(node, "bot.paused").await.status, 403);
    }

    async fn the_task_goes_on(&self, node: &Node) {
        let send = async || self.call(node, "task", post_json("mail", "/send", r#"{"to": "bob"}"#)).await;
        assert_eq!(send().await.status, 200);
        assert_eq!(self.sent_to("/send").header("x-draft"), Some("first"), "it has the approved headers");
        assert_eq!(send().await.short(), (403, "APPROVAL_REQUIRED"), "the task is still marked");
        assert_eq!(self.call(node, "task", get("orders", "/orders")).await.status, 403);
        for status in [200, 200, 429] {
            assert_eq!(self.ask(node, "task").await.status, status, "it had spent $1 of $3");
        }
        assert_eq!(self.ask(node, "endedTask").await.status, 401);
    }

    async fn the_conversation_goes_on(&self, node: &Node) {
        let body = json!({ "model": "dollar", "previous_response_id": self.text("response"), "input": "Who am I?" });
        let answer = self.call(node, "ann", post_json("ai", "/v1/responses", body.to_string())).await;
        assert_eq!(answer.status, 200, "{}", answer.text());
        assert!(self.sent_to("/v1/chat/completions").text().contains("My name is Ann"));
    }

    async fn services_work_as_they_did(&self, node: &Node) {
        for (service, path, target) in [
            ("site", "/page", "/site/page"),
            ("site", "/api/items", "/v2/items"),
            ("orders", "/orders?limit=all&page=", "/orders?limit=all&page="),
            ("orders", "/files/a/b", "/files/a/b"),
        ] {
            assert_eq!(self.call(node, "ann", get(service, path)).await.status, 200, "{path}");
            self.sent_to(target);
        }
        assert_eq!(self.call(node, "ann", get("site", "/admin")).await.status, 403);
        let with_key = get("orders", &format!("/orders?api_key={}", self.text("ann")));
        assert_eq!(anonymously(node, with_key).await.status, 200);

        let item = anonymously(node, get("shop", "/item/7?drop=1").header("Cookie", self.text("affinity"))).await;
        assert_eq!([item.header("x-found"), item.header("set-cookie")], [Some("yes"), None]);
        assert!(self.sent_to("/item?id=7").header("x-trace").is_some());
        assert_eq!(anonymously(node, get("shop", "/old/7")).await.header("location"), Some("/item/7"));
        assert_eq!(anonymously(node, get("shop", "/missing")).await.text(), "No such page");
        assert_eq!(anonymously(node, get("shop", "/account")).await.status, 200);
        assert_eq!(self.sent_to("/account").header("x-verdict"), Some("application/json"));
        for (password, status) in [("her password", 200), ("another", 401)] {
            let basic = format!("Basic {}", BASE64_STANDARD.encode(format!("ann:{password}")));
            assert_eq!(anonymously(node, get("shop", "/staff").header("Authorization", &basic)).await.status, status);
        }
        until("the stored endpoint", async || (anonymously(node, get("pods", "/")).await.status == 200).then_some(()))
            .await;
    }
}

async fn anonymously(node: &Node, call: Call) -> Answer {
    routes::call(node.addresses[0].address, &call).await
}

#[tokio::test]
async fn everything_that_0_5_0_stored_and_handed_out_still_counts() {
    let handed: Value = serde_json::from_slice(&fs::read(file("handed-out.json")).unwrap()).unwrap();
    if client_program("octeliumctl").is_none() || !is_at(handed["time"].as_i64().unwrap()).await {
        return;
    }
    let site = Site::start(handed).await;
    let (home, printed) = (site.home.path(), &site.handed["printed"]);
    POD.set(site.upstream.address).unwrap();
    let (node, _directory) = start_with("0.5.0", DOMAIN, site.settings(), adjust).await;
    ctl(&node, home, &["login", "--auth-token", site.text("root")]).await;
    assert_printed(&node, home, printed, "").await;
    ctl(&node, home, &["diff", &file("export.yaml").display().to_string()]).await;

    site.the_past_is_found(&node).await;
    site.fields_keep_their_writers(&node).await;
    site.what_waited_is_finished(&node).await;
    site.teams_keep_their_members_and_locks(&node).await;
    site.the_task_goes_on(&node).await;
    site.the_conversation_goes_on(&node).await;
    site.services_work_as_they_did(&node).await;

    let quickstart = TempDir::new().unwrap();
    fs::copy(file("config.yaml"), quickstart.path().join("config.yaml")).unwrap();
    assert!(ctl(&node, quickstart.path(), &["config", "view"]).await.contains("http://127.0.0.1:4000"));
    node.stop().await.unwrap();
    let is_repeated = |seen: &Seen| seen.target == "/gone" || seen.target == site.text("uploaded");
    assert!(!site.upstream.seen().iter().any(is_repeated), "a disabled Notifier or an archived file");

    let new = Cluster::with(site.settings()).await;
    let root = new.node.root_token.clone().unwrap();
    fs::remove_file(home.join("octelium.db")).unwrap();
    ctl(&new.node, home, &["login", "--auth-token", &root]).await;
    ctl(&new.node, home, &["restore", &file("backup.octelium").display().to_string(), "--yes"]).await;
    assert_printed(&new.node, home, printed, "get usage").await;
    site.teams_keep_their_members_and_locks(&new.node).await;
}

/// `recover` wrote the snapshot, so the node above applies no command of the log.
#[tokio::test]
async fn the_log_of_0_5_0_leads_to_the_same_state_as_its_snapshot() {
    let mut states = Vec::new();
    for has_snapshot in [true, false] {
        let directory = copy_of_log(&file("data"), has_snapshot);
        if !has_snapshot {
            recover(&Options::new(directory.path()), |name| has_scope(name, Scope::Members)).await.unwrap();
        }
        let replica = Replica::open(Options::new(directory.path())).await.unwrap();
        let state = replica.state();
        assert_eq!(state.level(), Level::TASKS);
        let way_back = state.way_back_ended_by(Level(Level::AGENTS.0 + 1));
        assert_eq!(way_back.map(|release| release.version), Some("0.5.0"), "a later release keeps this way back");
        let users = BTreeSet::from_iter(state.usage().rows().unwrap().into_iter().map(|row| row.labels.user));
        assert_eq!(Vec::from_iter(users), ["ann", "bot.paused", "erased", "fay", "max"]);
        states.push((state.index(), state.hash()));
        replica.close().await.unwrap();
    }
    assert_eq!(states[0], states[1]);
}
