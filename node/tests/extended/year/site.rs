//! The installation, its administrator's terminal and its callers.

use std::{fs, process::Stdio, time::Instant};

use chrono::{DateTime, TimeDelta, Utc};
use futures_util::future::join_all;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::process::Command;

use super::{FAKETIME, archive::Archive, machine::Machine, patiently, recipe};
use crate::{
    bucket::SECRET_KEY,
    fixtures::{
        archive::{PASSPHRASE, large_config},
        people::support::provider::{AUTHORITY, Provider},
    },
    support::{
        cluster::DOMAIN,
        http::{Connection, get},
        process::client_program,
        tool,
        upstream::Upstream,
    },
    vault::Vault,
};

/// A request that a node has answered.
#[derive(Debug)]
pub struct Request {
    pub id: String,
    pub node: String,
    pub at: DateTime<Utc>,
}

pub struct Site {
    pub machines: [Machine; 3],
    pub vault: Vault,
    pub archive: Archive,
    pub issuer: Provider,
    application: Upstream,
    receiver: Upstream,
    /// How many messages the receiver had when the clocks last moved.
    earlier_messages: usize,
    /// The administrator's directory.
    pub desk: TempDir,
    pub root_token: String,
    pub key: String,
    pub requests: Vec<Request>,
    /// How far the wall clocks are ahead.
    hours: i64,
    /// The day on which all nodes last started.
    pub boot_day: i64,
    began: Instant,
}

impl Site {
    /// `None` if the test is skipped.
    pub async fn found() -> Option<Self> {
        tool(FAKETIME).and(client_program("octeliumctl"))?;
        let (vault, archive) = tokio::join!(Vault::start(), Archive::start());
        let vault = vault?;
        // Vault has the real time, so this stands for its 32 days.
        assert!(vault.run("auth tune -default-lease-ttl=20s -max-lease-ttl=20s octelium").await);
        vault.issue_credential().await;

        let mut this = Self {
            machines: [Machine::new(&vault)?, Machine::new(&vault)?, Machine::new(&vault)?],
            vault,
            archive: archive?,
            issuer: Provider::start().await,
            application: Upstream::ok().await,
            receiver: Upstream::ok().await,
            earlier_messages: 0,
            desk: tempfile::tempdir().unwrap(),
            root_token: String::new(),
            key: String::new(),
            requests: Vec::new(),
            hours: 0,
            boot_day: 0,
            began: Instant::now(),
        };

        this.set_day(0);
        this.machines[0].start(0, &[]).await;
        for index in [1, 2] {
            let invitation = this.machines[0].node.invitation("10m").await;
            this.machines[index].start(0, &["--join", &invitation]).await;
        }
        let token_file = this.machines[0].node.data().join("root.token");
        this.root_token = fs::read_to_string(&token_file).unwrap();
        fs::remove_file(token_file).unwrap();
        this.wait_for_voters().await;
        this.follow_manual().await;
        Some(this)
    }

    async fn follow_manual(&mut self) {
        self.run(&recipe("notifications.md", "create notifier ops")).await;

        let tls = format!("  tls: {}\n  userRules:", json!({ "trustedCAs": [AUTHORITY.pem] }));
        let orders = recipe("jwt.md", "kind: IdentityProvider");
        let orders = adapt(&orders, "https://sso.example.com/realms/corp", &self.issuer.url);
        let orders = adapt(&orders, "http://orders.internal", &self.application.url());
        self.apply(&adapt(&orders, "  userRules:", &tls)).await;
        self.run(&format!("octeliumctl create service reports --upstream {}", self.application.url())).await;
        self.key = self.run("octeliumctl create key nightly --service reports --expire-in 100d").await;
        // These give backups and snapshots some weight.
        for letter in ["a", "b", "c", "d"] {
            self.apply(&large_config(&format!("table-{letter}"), letter, 2_000_000).to_string()).await;
        }

        self.run(&format!("umask 077; printf %s '{PASSPHRASE}' > passphrase")).await;
        self.run(&recipe("backups.md", "create secret backup")).await;
        self.run(&format!("printf %s {SECRET_KEY} | octeliumctl create secret bucket --file -")).await;
        let backups = recipe("backups.md", "spec.archive.auth.sigv4");
        self.run(&adapt(&backups, "https://acme.s3.eu-west-1.amazonaws.com/gateway", &self.archive.url())).await;
        self.run(&recipe("records.md", "spec.archive.records=true")).await;
        self.run("octeliumctl check").await;
    }

    /// What a script prints, or else also its errors. It gets a new Session, since none outlasts a jump of the clocks.
    pub async fn try_run(&self, script: &str) -> Result<String, String> {
        let node = self.machines[0].node.process();
        let home = tempfile::tempdir().unwrap();
        let path = format!("{}:/usr/bin:/bin", client_program("octeliumctl").unwrap().parent().unwrap().display());
        let mut shell = Command::new("/bin/sh");
        shell.args(["-ec", script]).current_dir(&self.desk).env_clear().env("PATH", path);
        shell.env("LD_PRELOAD", tool(FAKETIME).unwrap()).env("FAKETIME", format!("+{}h", self.hours));
        shell.env("FAKETIME_DONT_FAKE_MONOTONIC", "1").env("SLACK_WEBHOOK_URL", self.receiver.url());
        shell.env("OCTELIUM_DOMAIN", DOMAIN).env("OCTELIUM_ADDRESS", node.https.to_string());
        shell.env("OCTELIUM_HOME", home.path()).env("OCTELIUM_AUTH_TOKEN", self.root_token.trim());
        // A rotation rewrites the client's file.
        fs::copy(node.ca_file(), home.path().join("trusted.pem")).unwrap();
        shell.env("OCTELIUM_CA_FILE", home.path().join("trusted.pem"));

        let output = shell.stdin(Stdio::null()).kill_on_drop(true).output().await.unwrap();
        let [out, errors] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
        if output.status.success() { Ok(out.trim().to_owned()) } else { Err(out + &errors) }
    }

    pub async fn run(&self, script: &str) -> String {
        self.try_run(script).await.unwrap_or_else(|errors| panic!("{script}: {errors}"))
    }

    async fn apply(&self, manifest: &str) {
        fs::write(self.desk.path().join("manifest.yaml"), manifest).unwrap();
        self.run("octeliumctl apply manifest.yaml").await;
    }

    pub fn now(&self) -> DateTime<Utc> {
        Utc::now() + TimeDelta::hours(self.hours)
    }

    /// Moves the wall clocks.
    pub fn set_day(&mut self, day: i64) {
        println!("day {day}, after {:.0?}", self.began.elapsed());
        self.pass_hours(24 * day - self.hours);
    }

    pub fn pass_hours(&mut self, hours: i64) {
        self.hours += hours;
        self.earlier_messages = self.receiver.seen().len();
        self.machines.iter().for_each(|machine| machine.node.set_clock(&format!("+{}h", self.hours)));
    }

    /// Stops all nodes, and starts them on that day. Only a start without a quorum adds the boot clock's progress to the
    /// cluster time, so each node is frozen until the last has started.
    pub async fn skip_to(&mut self, day: i64) {
        join_all(self.machines.iter_mut().map(Machine::stop)).await;
        self.set_day(day);
        self.boot_day = day;
        for machine in &mut self.machines {
            machine.start(day, &["--new-cluster=false"]).await;
            machine.node.process().send("STOP").await;
        }
        join_all(self.machines.iter().map(|machine| machine.node.process().send("CONT"))).await;
        self.wait_for_voters().await;
    }

    pub async fn wait_for_voters(&self) {
        patiently("three ready voters", async || {
            let cluster: Value = serde_json::from_str(&self.try_run("octeliumctl get nodes -o json").await?).unwrap();
            let votes =
                |node: &&Value| node["role"] != "LEARNER" && (node["isReady"] == true || node["isHeard"].is_null());
            let count = cluster["nodes"].as_array().unwrap().iter().filter(votes).count();
            if count == 3 { Ok(()) } else { Err(cluster.to_string()) }
        })
        .await;
    }

    /// The messages of the Notifier.
    pub fn messages(&self) -> Vec<Value> {
        self.receiver.seen().iter().map(|seen| serde_json::from_slice(&seen.body).unwrap()).collect()
    }

    /// Waits for a message of today with this type, whose event has this text.
    pub async fn hear(&self, topic: &str, text: &str) {
        patiently(&format!("{topic} with {text}"), async || {
            let today = self.messages().split_off(self.earlier_messages);
            let found = today.iter().any(|it| it["type"] == topic && it["data"].to_string().contains(text));
            if found { Ok(()) } else { Err(json!(today).to_string()) }
        })
        .await;
    }

    /// One for an hour, by the issuer's newest key.
    pub fn jwt(&self) -> String {
        let now = self.now().timestamp();
        let claims = json!({
            "iss": self.issuer.url, "aud": "orders", "sub": "job", "azp": "billing", "scope": "orders.read",
            "iat": now, "exp": now + 3600,
        });
        let script = self.issuer.script();
        let key = script.keys.last().unwrap();
        key.token(&key.id, &claims.to_string())
    }

    /// Sends each node a request, which must get this status at the first try.
    pub async fn call(&mut self, service: &str, token: &str, status: u16) {
        for Machine { node, .. } in &self.machines {
            let answer = Connection::plain(node.process().http).await.call(&get(service, "/").token(token)).await;
            assert_eq!(answer.status, status, "{service}: {}", answer.text());
            let id = answer.header("x-octelium-request-id").unwrap().to_owned();
            self.requests.push(Request { id, node: node.id(), at: self.now() });
        }
    }

    /// A day's traffic.
    pub async fn work(&mut self) {
        for _ in 0..10 {
            self.call("reports", &self.key.clone(), 200).await;
            self.call("orders", &self.jwt(), 200).await;
        }
    }
}

/// It fails if the page has changed, so that no example's address is ever called.
fn adapt(recipe: &str, example: &str, own: &str) -> String {
    assert!(recipe.contains(example), "{example}: {recipe}");
    recipe.replace(example, own)
}
