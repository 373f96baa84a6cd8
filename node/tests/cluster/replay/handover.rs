//! The tasks, owned IDs and log-ins that release 0.6.0 stored, and what two removed nodes left behind. A call of `dollar` costs $1.

use std::{
    fs,
    path::{Path, PathBuf},
};

use octelium_consensus::{Level, Options, Replica};
use octelium_node::{config::Settings, node::Node};
use octelium_records::last_uses::Observed;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::support::{assert_printed, copy_of_log, ctl, is_at};
use crate::{
    fixtures::replay::{RELEASES, start_with},
    ports::free,
    support::{
        cluster::{Cluster, DOMAIN},
        http::{Answer, Call, get},
        llm::ask::post_json,
        process::client_program,
        routes,
        upstream::{Upstream, answer},
    },
};

fn file(name: &str) -> PathBuf {
    Path::new(RELEASES).join("handover").join(name)
}

/// A node, the clients of the release, and an administrator's command line.
struct Site<'a> {
    node: &'a Node,
    handed: &'a Value,
    home: TempDir,
}

impl<'a> Site<'a> {
    async fn log_in(node: &'a Node, handed: &'a Value, token: &str) -> Self {
        let this = Self { node, handed, home: TempDir::new().unwrap() };
        this.run(&format!("login --auth-token {token}")).await;
        this
    }

    fn text(&self, name: &str) -> &str {
        self.handed[name].as_str().unwrap()
    }

    /// With the token that has this name in `handed-out.json`.
    async fn call(&self, token: &str, call: Call) -> Answer {
        routes::call(self.node.addresses[0].address, &call.token(self.text(token))).await
    }

    /// Its words have no spaces.
    async fn run(&self, command: &str) -> String {
        ctl(self.node, self.home.path(), &Vec::from_iter(command.split(' '))).await
    }

    async fn the_removed_nodes_have_left_records_and_a_gap(&self) {
        let records = self.run("logs --user ann --service notes --since 1d").await;
        let paths = ["/at-the-survivor", "/at-the-leaver", "/at-the-lost-node"];
        assert_eq!(paths.map(|path| records.contains(path)), [true, true, false], "{records}");

        let events = self.run("get events").await;
        assert!(events.contains("A removed node has taken records with it"), "{events}");
    }

    async fn last_uses_are_known(&self) {
        for (user, service) in [("ann", "notes"), ("fay", "notes")] {
            let review = self.run(&format!("auth review --user {user} --service {service} -o csv")).await;
            let last_use = review.trim().rsplit(',').nth(1).unwrap();
            assert!(last_use.starts_with("2027-01-04T"), "{review}");
        }
    }

    async fn the_suspended_log_in_stays_refused(&self) {
        assert!(self.run("get sessions --user bob").await.contains("Browser"), "it hasn't ended");
        for (cookie, status) in [("fayCookie", 200), ("bobCookie", 401)] {
            let call = get("notes", "/").header("Cookie", self.text(cookie));
            assert_eq!(routes::call(self.node.addresses[0].address, &call).await.status, status, "{cookie}");
        }
    }

    async fn tasks_keep_their_limits_objects_and_marks(&self) {
        let stored = || get("ai", &format!("/v1/files/{}", self.text("file")));
        for (token, status) in [("task", 200), ("sibling", 404), ("ann", 200)] {
            assert_eq!(self.call(token, stored()).await.status, status, "{token}");
        }
        assert_eq!(self.call("task", get("notes", "/")).await.status, 403);

        let send = || post_json("mail", "/send", "{}");
        let body = json!({ "model": "dollar", "input": "Go on", "previous_response_id": self.text("response") });
        let resume = || post_json("ai", "/v1/responses", body.to_string());
        assert_eq!(self.call("task", send()).await.short(), (403, "APPROVAL_REQUIRED"));
        assert_eq!(self.call("unmarked", send()).await.status, 200);
        assert_eq!(self.call("unmarked", resume()).await.status, 200);
        assert_eq!(self.call("unmarked", send()).await.short(), (403, "APPROVAL_REQUIRED"), "the ID carries the mark");

        for status in [200, 200, 429] {
            let ask = post_json("ai", "/v1/responses", r#"{"model": "dollar", "input": "Hi"}"#);
            assert_eq!(self.call("task", ask).await.status, status, "it had spent $1 of $3");
        }
    }
}

#[tokio::test]
async fn tasks_log_ins_and_handed_over_records_of_0_6_0_still_count() {
    let handed: Value = serde_json::from_slice(&fs::read(file("handed-out.json")).unwrap()).unwrap();
    if client_program("octeliumctl").is_none() || !is_at(handed["time"].as_i64().unwrap()).await {
        return;
    }
    let bodies = handed["upstream"].clone();
    let upstream = Upstream::start(move |seen| {
        let body = &bodies[if seen.target.starts_with("/v1/files") { "file" } else { "response" }];
        answer("200 OK", &[("Content-Type", "application/json")], body.to_string())
    })
    .await;
    // The identity provider is still down.
    let hosts = vec![format!("upstream.test={}", upstream.address), format!("sso.test={}", free())];
    let settings =
        || Settings { resolve: Some(hosts.clone()), records_keep: Some("30d".to_owned()), ..Settings::default() };

    let (node, _directory) = start_with("handover", DOMAIN, settings(), |_| {}).await;
    let site = Site::log_in(&node, &handed, handed["root"].as_str().unwrap()).await;
    ctl(&node, site.home.path(), &["diff", &file("export.yaml").display().to_string()]).await;
    assert_printed(&node, site.home.path(), &handed["printed"], "").await;
    site.the_removed_nodes_have_left_records_and_a_gap().await;
    site.last_uses_are_known().await;
    site.the_suspended_log_in_stays_refused().await;
    site.tasks_keep_their_limits_objects_and_marks().await;
    node.stop().await.unwrap();

    let new = Cluster::with(settings()).await;
    let site = Site::log_in(&new.node, &handed, new.node.root_token.as_ref().unwrap()).await;
    ctl(&new.node, site.home.path(), &["restore", &file("backup.octelium").display().to_string(), "--yes"]).await;
    assert_printed(&new.node, site.home.path(), &handed["printed"], "").await;
    assert_eq!(site.call("ann", get("notes", "/")).await.status, 200);
}

#[test]
fn every_last_use_in_the_blocks_of_0_6_0_is_read() {
    let (_, table) = Observed::decode_table(&fs::read(file("data/last-uses")).unwrap()).unwrap();
    // The script has added each combination of 80 Users, 32 Services and 79 Namespaces, with one time.
    let added = table.starting_at([0; 4]).filter(|(_, at_unix)| *at_unix == 1_799_056_860);
    assert_eq!(added.count(), 80 * 32 * 79);
}

/// The log has the joint memberships with which the release added and removed voters.
#[tokio::test]
async fn the_log_with_changes_of_the_voters_leads_to_the_same_state_as_its_snapshot() {
    let mut states = Vec::new();
    for has_snapshot in [true, false] {
        let directory = copy_of_log(&file("data"), has_snapshot);
        let replica = Replica::open(Options::new(directory.path())).await.unwrap();
        let state = replica.state();
        let way_back = state.way_back_ended_by(Level(Level::AGENTS.0 + 1));
        assert_eq!(way_back.map(|release| release.version), Some("0.6.0"));
        assert_eq!(state.way_back_ended_by(Level::AGENTS), None, "nothing that the release has must wait");
        states.push((state.index(), state.hash()));
        replica.close().await.unwrap();
    }
    assert_eq!(states[0], states[1]);
}
