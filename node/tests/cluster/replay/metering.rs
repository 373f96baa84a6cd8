//! The selectors, metered requests, savings, invitations and roles that 0.7.0 stored.

use std::{
    fs,
    path::{Path, PathBuf},
};

use octelium_consensus::{Level, Options, Replica};
use octelium_node::{config::Settings, node::Node};
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use prost::Message;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::support::{assert_printed, copy_of_log, ctl, is_at, printed_by, try_ctl};
use crate::{
    fixtures::replay::{RELEASES, start_with},
    support::{
        cluster::{Cluster, DOMAIN},
        http::{Answer, Call, get},
        llm::ask::chat,
        process::client_program,
        routes, until,
        upstream::{Upstream, answer},
    },
};

const TRACES_PATH: &str = "/models/v1/traces";
const EXIT_DENIED: i32 = 5;

fn file(name: &str) -> PathBuf {
    Path::new(RELEASES).join("0.7.0").join(name)
}

/// A node, the clients of the release, and an administrator's command line.
struct Site<'a> {
    node: &'a Node,
    handed: &'a Value,
    home: TempDir,
}

impl<'a> Site<'a> {
    async fn log_in(node: &'a Node, handed: &'a Value, token: &str) -> Self {
        let home = TempDir::new().unwrap();
        ctl(node, home.path(), &["login", "--auth-token", token]).await;
        Self { node, handed, home }
    }

    /// The same node with this User's command line.
    async fn as_user(&self, user: &str) -> Self {
        Self::log_in(self.node, self.handed, self.handed["tokens"][user].as_str().unwrap()).await
    }

    /// With the key that has this name in `handed-out.json`.
    async fn call(&self, key: &str, call: Call) -> Answer {
        routes::call(self.node.addresses[0].address, &call.token(self.handed["keys"][key].as_str().unwrap())).await
    }

    async fn print(&self, command: &str) -> Value {
        printed_by(self.node, self.home.path(), command).await
    }

    /// The command's words have no spaces.
    async fn exit_code(&self, command: &str) -> Option<i32> {
        try_ctl(self.node, self.home.path(), &Vec::from_iter(command.split(' '))).await.status.code()
    }

    /// Only the node's journal has the call and the request of the User `late`.
    async fn the_journal_is_charged(&self) {
        let total = until("the usage of the journal", async || {
            let total = self.print("get usage --month 2027-01 --user late").await["total"].take();
            (total["requests"] == 2).then_some(total)
        })
        .await;
        assert_eq!(total["microDollars"], 6_800);
        assert_eq!(total["cacheSavedMicroDollars"], 7_200);
        assert_eq!(self.print("get budget free").await["status"]["total"]["spent"], "4");
    }

    /// A backup has neither of these.
    async fn marks_and_used_rate_limits_still_refuse(&self) {
        let closed = || chat("own/any").at("closed").anonymous();
        assert_eq!(self.call("marked", closed()).await.short(), (403, "PROVIDER_CLOSED"));
        assert_eq!(self.call("ann", closed()).await.status, 200);
        assert_eq!(self.call("exhausted", get("notes", "/")).await.short(), (429, "RATE_LIMITED"));
    }

    async fn budgets_keep_their_amounts(&self) {
        for budget in ["payments", "members.payments"] {
            assert_eq!(self.print(&format!("get budget {budget}")).await["status"]["total"]["spent"], "0.0096");
        }

        // `acme` had used three of its five requests. The others have a Group's and a key's rate limit.
        for (key, service, code) in [
            ("acme", "geo", "BUDGET_EXCEEDED"),
            ("globex", "geo", "RATE_LIMITED"),
            ("limited", "notes", "RATE_LIMITED"),
        ] {
            for _ in 0..2 {
                assert_eq!(self.call(key, get(service, "/v2/place")).await.status, 200, "{key}");
            }
            assert_eq!(self.call(key, get(service, "/v2/place")).await.short(), (429, code), "{key}");
        }
    }

    async fn prices_and_estimates_apply(&self) {
        let deprecated = self.call("ann", get("geo", "/v1/place")).await;
        assert_eq!(deprecated.header("sunset"), Some("Thu, 01 Jul 2027 00:00:00 GMT"));
        assert_eq!(self.call("ann", get("geo", "/v2/place")).await.status, 200);
        let total = until("the usage of both requests", async || {
            let total = self.print("get usage --month 2027-01 --user ann --service geo").await["total"].take();
            (total["requests"] == 10).then_some(total)
        })
        .await;
        assert_eq!(total["microDollars"], 5 * (10_000 + 2_000));

        let priced = self.call("ann", chat("cached").anonymous()).await;
        assert_eq!(priced.header("x-octelium-cost"), Some("0.0048"));
        let estimated = self.call("ann", chat("own/unheard-of").anonymous()).await;
        assert_eq!(estimated.header("x-octelium-estimated"), Some("true"));
    }

    async fn selectors_choose_the_same_requests(&self) {
        for (key, method, service, path, expected) in [
            ("ann", "POST", "notes", "/drafts", (200, "")),
            ("ann", "POST", "notes", "/archive/1", (403, "DENIED")),
            ("ann", "DELETE", "notes", "/drafts", (403, "APPROVAL_REQUIRED")),
            ("ann", "GET", "orders", "/orders", (200, "")),
            ("ann", "POST", "orders", "/refunds", (403, "APPROVAL_REQUIRED")),
            // Only the team that Mia has joined admits her.
            ("mia", "GET", "notes", "/reports", (200, "")),
            ("mia", "POST", "notes", "/reports", (403, "DENIED")),
            ("mia", "GET", "notes", "/drafts", (403, "DENIED")),
        ] {
            let response = self.call(key, Call::new(method, service, path)).await;
            assert_eq!(response.short(), expected, "{key}: {method} {path}");
        }

        for (key, model, status) in
            [("ann", "big", 403), ("ann", "own/big-1", 403), ("mia", "cached", 200), ("mia", "writer", 403)]
        {
            assert_eq!(self.call(key, chat(model).anonymous()).await.status, status, "{key}: {model}");
        }
    }

    async fn the_invitation_can_be_accepted(&self) {
        assert_eq!(self.as_user("noa").await.exit_code("join payments --yes").await, Some(0));
        assert_eq!(self.print("get namespace payments").await["status"]["joinedUsers"], json!(["mia", "noa"]));
    }

    async fn roles_keep_their_bounds(&self) {
        let of_people = "create user newcomer";
        let of_money = "create budget all --total 1000/month";
        for (user, allowed, denied) in [("hal", of_people, of_money), ("fay", of_money, "create user other")] {
            let site = self.as_user(user).await;
            assert_eq!(site.exit_code(denied).await, Some(EXIT_DENIED), "{user}: {denied}");
            assert_eq!(site.exit_code(allowed).await, Some(0), "{user}: {allowed}");
        }
    }

    async fn all_that_a_backup_holds_has_its_effect(&self, upstream: &Upstream) {
        let earlier = span_names(upstream).len();
        self.budgets_keep_their_amounts().await;
        self.prices_and_estimates_apply().await;
        self.selectors_choose_the_same_requests().await;
        self.the_invitation_can_be_accepted().await;
        self.roles_keep_their_bounds().await;

        let names = until("the spans of both calls of `cached`", async || {
            let names = span_names(upstream).split_off(earlier);
            (names.iter().filter(|name| *name == "chat cached").count() == 2).then_some(names)
        })
        .await;
        assert!(!names.iter().any(|name| name.contains("geo") || name.contains("notes")), "{names:?}");
    }
}

/// What the receiver with the signal `MODEL_TRACES` has got.
fn span_names(upstream: &Upstream) -> Vec<String> {
    let exports = upstream.seen().into_iter().filter(|seen| seen.target == TRACES_PATH);
    let resources = exports.flat_map(|seen| ExportTraceServiceRequest::decode(&*seen.body).unwrap().resource_spans);
    let scopes = resources.flat_map(|resource| resource.scope_spans);
    scopes.flat_map(|scope| scope.spans).map(|span| span.name).collect()
}

#[tokio::test]
async fn selectors_prices_teams_and_roles_of_0_7_0_still_count() {
    let handed: Value = serde_json::from_slice(&fs::read(file("handed-out.json")).unwrap()).unwrap();
    if client_program("octeliumctl").is_none() || !is_at(handed["time"].as_i64().unwrap()).await {
        return;
    }
    let completion = handed["upstream"]["chat"].to_string();
    let upstream = Upstream::start(move |seen| {
        let body = if seen.target == TRACES_PATH { "" } else { completion.as_str() };
        answer("200 OK", &[("Content-Type", "application/json")], body)
    })
    .await;
    let settings = || Settings {
        resolve: Some(vec![format!("upstream.test={}", upstream.address)]),
        records_keep: Some("30d".to_owned()),
        ..Settings::default()
    };

    let (node, _directory) = start_with("0.7.0", DOMAIN, settings(), |_| {}).await;
    let site = Site::log_in(&node, &handed, handed["tokens"]["root"].as_str().unwrap()).await;
    ctl(&node, site.home.path(), &["diff", &file("export.yaml").display().to_string()]).await;
    assert_printed(&node, site.home.path(), &handed["printed"], "").await;
    site.the_journal_is_charged().await;
    site.marks_and_used_rate_limits_still_refuse().await;
    site.all_that_a_backup_holds_has_its_effect(&upstream).await;
    node.stop().await.unwrap();

    let new = Cluster::with(settings()).await;
    let site = Site::log_in(&new.node, &handed, new.node.root_token.as_ref().unwrap()).await;
    ctl(&new.node, site.home.path(), &["restore", &file("backup.octelium").display().to_string(), "--yes"]).await;
    assert_printed(&new.node, site.home.path(), &handed["printed"], "").await;
    site.all_that_a_backup_holds_has_its_effect(&upstream).await;
}

#[tokio::test]
async fn the_log_of_0_7_0_leads_to_the_same_state_as_its_snapshot() {
    let mut states = Vec::new();
    for has_snapshot in [true, false] {
        let directory = copy_of_log(&file("data"), has_snapshot);
        let replica = Replica::open(Options::new(directory.path())).await.unwrap();
        let state = replica.state();
        assert_eq!(state.level(), Level::MODEL_TRACES);

        let rows = state.usage().rows().unwrap();
        assert!(rows.iter().all(|row| row.labels.user != "late"), "only the journal has its usage");
        let saved: i64 = rows.iter().map(|row| row.sums.cache_saved_micro_dollars).sum();
        assert_eq!(saved, 7 * 7_200 - 5 * 2_000, "seven calls have read a cache, and five have written one");
        states.push((state.index(), state.hash()));
        replica.close().await.unwrap();
    }
    assert_eq!(states[0], states[1]);
}
