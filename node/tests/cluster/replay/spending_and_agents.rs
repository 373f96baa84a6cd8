//! What 0.4.0 stored for budgets, usage, owned IDs, batches, approvals, teams, Notifiers and routes, and what it gave to clients.

use std::{
    fs,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
};

use octelium_consensus::state::keyspace::PENDING_BATCHES;
use octelium_control::owned::routes::gateways;
use octelium_node::{config::Settings, node::Node};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::support::{assert_printed, ctl, is_at, printed_by};
use crate::{
    fixtures::replay::{RELEASES, start_with},
    ports::free,
    support::{
        cluster::{Cluster, DOMAIN},
        http::{Answer, Call, get},
        llm::ask::post_json,
        mcp,
        process::client_program,
        routes, until,
        upstream::{Upstream, answer},
    },
};

fn file(name: &str) -> PathBuf {
    Path::new(RELEASES).join("0.4.0").join(name)
}

/// The recorded clients and upstream, and an administrator's command line.
struct Site {
    handed: Value,
    upstream: Upstream,
    /// Whether the batch and the background response have ended at the provider.
    has_ended: Arc<AtomicBool>,
    home: TempDir,
}

impl Site {
    async fn start(handed: Value) -> Self {
        let has_ended = Arc::new(AtomicBool::new(false));
        let (recorded, is_later) = (handed.clone(), has_ended.clone());
        let upstream = Upstream::start(move |seen| {
            let line = format!("{} {}", seen.method, seen.target);
            let later = recorded["upstreamLater"].get(&line).filter(|_| is_later.load(SeqCst));
            match later.or(recorded["upstream"].get(&line)) {
                Some(body) => answer("200 OK", &[("Content-Type", "application/json")], body.to_string()),
                None => answer(if line == "POST /hook" { "200 OK" } else { "404 Not Found" }, &[], ""),
            }
        });
        Self { handed, upstream: upstream.await, has_ended, home: TempDir::new().unwrap() }
    }

    fn settings(&self) -> Settings {
        Settings { resolve: Some(vec![format!("upstream.test={}", self.upstream.address)]), ..Settings::default() }
    }

    fn text(&self, name: &str) -> &str {
        self.handed[name].as_str().unwrap()
    }

    /// With the API key that has this name in `handed-out.json`.
    async fn call(&self, node: &Node, key: &str, call: Call) -> Answer {
        routes::call(node.addresses[0].address, &call.token(self.text(key))).await
    }

    async fn spent(&self, node: &Node, budget: &str) -> Value {
        printed_by(node, self.home.path(), &format!("get budget {budget}")).await["status"]["total"]["spent"].take()
    }

    /// The body of the last request to this path.
    fn sent_to(&self, path: &str) -> Value {
        let seen = self.upstream.seen().into_iter().rfind(|seen| seen.target == path);
        serde_json::from_slice(&seen.expect(path).body).unwrap()
    }

    async fn owned_ids_open_for_their_owner(&self, node: &Node) {
        let response = || get("ai", &format!("/v1/responses/{}", self.text("response")));
        assert_eq!(self.call(node, "apiKey", response()).await.json()["id"], self.handed["response"]);
        assert_eq!(self.call(node, "teamKey", response()).await.status, 404);
        let files = self.call(node, "apiKey", get("ai", "/v1/files")).await.json();
        assert!(files["data"].as_array().unwrap().iter().any(|file| file["id"] == self.handed["file"]), "{files}");
    }

    async fn conversations_go_on(&self, node: &Node) {
        let Self { handed, .. } = self;
        for body in [
            json!({ "model": "new-model", "previous_response_id": handed["response"], "input": [handed["reasoning"]] }),
            json!({ "model": "translated", "input": [handed["compaction"]] }),
        ] {
            let answer = self.call(node, "apiKey", post_json("ai", "/v1/responses", body.to_string())).await;
            assert_eq!(answer.status, 200, "{}", answer.text());
        }
        let (sent, raw) = (self.sent_to("/v1/responses"), &handed["upstream"]["POST /v1/responses"]);
        assert_eq!((&sent["previous_response_id"], &sent["input"][0]), (&raw["id"], &raw["output"][0]));
        let summary = &self.sent_to("/v1/chat/completions")["messages"][1]["content"];
        assert!(summary.as_str().unwrap().ends_with("hello"), "{summary}");
    }

    async fn what_was_pending_is_charged(&self, node: &Node) {
        self.has_ended.store(true, SeqCst);
        for (path, id) in [("batches", "batch"), ("responses", "background")] {
            let answer = self.call(node, "apiKey", get("ai", &format!("/v1/{path}/{}", self.text(id)))).await;
            assert_eq!(answer.json()["status"], "completed", "{id}");
        }
        let is_charged = || node.control.watch().borrow().key_names(PENDING_BATCHES).next().is_none();
        until("the charges", async || is_charged().then_some(())).await;
    }

    async fn approvals_count_once(&self, node: &Node) {
        let refund = async |key: &str| self.call(node, key, post_json("orders", "/orders/7/refund", "")).await.status;
        assert_eq!([refund("apiKey").await, refund("apiKey").await, refund("lateKey").await], [200, 403, 403]);
        let home = TempDir::new().unwrap();
        ctl(node, home.path(), &["login", "--auth-token", self.text("approver")]).await;
        ctl(node, home.path(), &["approval", "approve", self.text("approval"), "--yes"]).await;
        assert_eq!(refund("lateKey").await, 200);
        // The approver also owns a team, and sees only its Budget.
        let budgets = ctl(node, home.path(), &["get", "budget", "--no-headers"]).await;
        assert!(budgets.starts_with("payments ") && budgets.lines().count() == 1, "{budgets}");
    }

    async fn the_outbox_is_delivered(&self) {
        let is_sent =
            || self.upstream.seen().iter().any(|seen| seen.header("webhook-id") == Some(self.text("message")));
        until("the message that waited", async || is_sent().then_some(())).await;
    }

    async fn pinned_tools_are_listed(&self, node: &Node) {
        let client = mcp::Client {
            host: "tools",
            address: node.addresses[0].address,
            version: mcp::LEGACY,
            token: Some(self.text("apiKey").to_owned()),
            session: Some(self.text("mcpSession").to_owned()),
        };
        assert_eq!(client.names("tools").await, ["orders_refund"]);
    }
}

/// Moves the route's Gateway to a port that no other test has.
async fn the_route_redirects(node: &Node) {
    let name = gateways(&node.control.watch().borrow()).next().unwrap().object.name().to_owned();
    let address = free();
    let gateway = routes::gateway(&name, json!([{ "name": "http", "port": 80, "localPort": address.port() }]));
    assert_eq!(node.control.change_routes(vec![routes::set("Gateway", "web", &[gateway])]).await, [Ok(())]);
    routes::listening(address).await;
    let answer = routes::call(address, &get("shop.example.org:80", "/old/cart")).await;
    assert_eq!((answer.status, answer.header("location")), (301, Some("http://shop.example.org/new/cart")));
}

#[tokio::test]
async fn everything_that_0_4_0_stored_and_handed_out_still_counts() {
    let handed: Value = serde_json::from_slice(&fs::read(file("handed-out.json")).unwrap()).unwrap();
    if client_program("octeliumctl").is_none() || !is_at(handed["time"].as_i64().unwrap()).await {
        return;
    }
    let site = Site::start(handed).await;
    let (home, printed) = (site.home.path(), &site.handed["printed"]);
    let (node, _directory) = start_with("0.4.0", DOMAIN, site.settings(), |it| it.opens_route_ports = true).await;
    ctl(&node, home, &["login", "--auth-token", site.text("root")]).await;
    assert_printed(&node, home, printed, "").await;
    ctl(&node, home, &["diff", &file("export.yaml").display().to_string()]).await;
    until("the journal's call", async || (site.spent(&node, "late").await == "0.0006").then_some(())).await;

    site.the_outbox_is_delivered().await;
    site.what_was_pending_is_charged(&node).await;
    // $0.0027 before, $0.0006 for the response, and half of that for the batch.
    assert_eq!(site.spent(&node, "engineering").await, "0.0036");
    site.owned_ids_open_for_their_owner(&node).await;
    site.conversations_go_on(&node).await;
    site.approvals_count_once(&node).await;
    site.pinned_tools_are_listed(&node).await;
    the_route_redirects(&node).await;
    node.stop().await.unwrap();

    let new = Cluster::with(site.settings()).await;
    let root = new.node.root_token.clone().unwrap();
    fs::remove_file(home.join("octelium.db")).unwrap();
    ctl(&new.node, home, &["login", "--auth-token", &root]).await;
    ctl(&new.node, home, &["restore", &file("backup.octelium").display().to_string(), "--yes"]).await;
    for prefix in ["usage", "price"] {
        assert_printed(&new.node, home, printed, prefix).await;
    }
    assert_eq!(site.spent(&new.node, "engineering").await, "0.0027");
    site.owned_ids_open_for_their_owner(&new.node).await;
}
