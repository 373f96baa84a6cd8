//! A month of three nodes, with restarts, a crash and a rotation of keys, and the questions that people ask after it.
//!
//! The month ends today, because the bucket and the clients have the real time.

use std::{fs, os::unix::fs::PermissionsExt, path::Path, process::Stdio};

use chrono::{Days, Utc};
use futures_util::future::join_all;
use octelium_api::{control::GetTrafficRequest, core::credential_token::Type};
use serde_json::{Value, json};
use tokio::process::Command;

use crate::{
    bucket::{Bucket, SECRET_KEY},
    fixtures::{
        archive::{self, PASSPHRASE},
        console::support as console,
        nodes::{Member, everywhere, voters},
        people::support::employee,
        teams::{self, open_service, team},
    },
    ports,
    support::{
        api::{Api, deletion},
        browser::run_script,
        cluster::DOMAIN,
        http::{Answer, Call, Connection, get},
        llm::{ask::chat, model, person},
        manifest::{only, resource, rule, secret, service},
        process::{self, Process, client_program},
        provider::{Provider, Vendor},
        tool, until,
        upstream::{Upstream, answer},
    },
    vault::Vault,
};

const FIRST_DAY: u64 = 28;
const PROMPT: &str = "We merge with Initech on Monday";
const PROVIDER_ID: &str = "req_Tuesday";
const PROVIDER_ERROR: &str = "top_p is too high";

struct Company {
    nodes: Vec<Member>,
    /// Those of each node.
    flags: Vec<Vec<String>>,
    days_ago: u64,
    provider: Provider,
    refusing: Upstream,
    application: Upstream,
}

/// What the month has left behind.
#[derive(Default)]
struct Past {
    /// The IDs of the leaver's requests, and of those to the Service of the team `search`.
    of_ann: Vec<String>,
    of_search: Vec<String>,
    danas_key: String,
    danas_failure: String,
}

fn id_of(answer: &Answer) -> String {
    answer.header("x-octelium-request-id").unwrap().to_owned()
}

#[track_caller]
fn assert_says(text: &str, parts: &[&str]) {
    assert!(parts.iter().all(|part| text.contains(part)), "{parts:?}: {text}");
}

/// All that a command prints. It must succeed.
async fn output(command: &mut Command) -> String {
    let output = command.stdin(Stdio::null()).kill_on_drop(true).output().await.unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success(), "{:?}: {text}", command.as_std().get_args());
    text
}

/// Runs `octeliumctl` in the node's directory, with a new Session, since no earlier one outlasts a jump of the clocks.
async fn ctl_with(node: &Member, token: &str, line: &str) -> String {
    let (mut command, home) = (Command::new(client_program("octeliumctl").unwrap()), tempfile::tempdir().unwrap());
    command.args(line.split(' ')).current_dir(node.directory.path()).env_clear().env("NO_COLOR", "1");
    command.env("OCTELIUM_DOMAIN", DOMAIN).env("OCTELIUM_HOME", home.path()).env("OCTELIUM_AUTH_TOKEN", token.trim());
    command.env("OCTELIUM_ADDRESS", node.process().https.to_string()).env("OCTELIUM_CA_FILE", node.process().ca_file());
    let text = output(&mut command).await;
    println!("$ octeliumctl {line}\n{text}");
    text
}

/// The same as `root`, at the node that has founded its cluster.
async fn ctl(founder: &Member, line: &str) -> String {
    ctl_with(founder, &fs::read_to_string(founder.data().join("root.token")).unwrap(), line).await
}

/// The IDs that `logs -o json` has printed, in their order.
fn ids(text: &str) -> Vec<String> {
    let records = text.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    records.map(|record| record["metadata"]["id"].as_str().unwrap().to_owned()).collect()
}

async fn call(node: &Member, call: &Call) -> Answer {
    Connection::plain(node.process().http).await.call(call).await
}

impl Company {
    async fn found(vault: &Vault) -> Self {
        let error = json!({ "error": { "message": PROVIDER_ERROR, "type": "invalid_request_error" } }).to_string();
        let headers = [("Content-Type", "application/json"), ("X-Request-Id", PROVIDER_ID)];
        let mut this = Self {
            nodes: Vec::new(),
            flags: Vec::new(),
            days_ago: FIRST_DAY,
            provider: Provider::start(Vendor::OpenAi).await,
            refusing: Upstream::start(move |_| answer("400 Bad Request", &headers, &error)).await,
            application: Upstream::ok().await,
        };
        for index in 0..3 {
            let mut flags = vault.flags();
            flags.extend(["--metrics-listen=127.0.0.1:0".into(), "--cluster-listen".into(), ports::free().to_string()]);
            if let Some(founder) = this.nodes.first() {
                flags.extend(["--join".into(), founder.invitation("10m").await]);
            }
            this.flags.push(flags);
            this.nodes.push(Member { directory: tempfile::tempdir().unwrap(), process: None });
            this.start(index).await;
        }
        this
    }

    /// Kills the node first, if it runs.
    async fn start(&mut self, index: usize) {
        let flags: Vec<_> = self.flags[index].iter().map(String::as_str).collect();
        self.nodes[index].restart_with_clock_and(&format!("-{}d", self.days_ago), &flags).await;
        if self.nodes.len() == 3 {
            voters(&self.api().await, 3).await;
        }
    }

    async fn restart_all(&mut self) {
        for index in 0..3 {
            let exit = self.nodes[index].process.take().unwrap().signal("TERM").await;
            assert_eq!(exit.code, Some(0), "{}", exit.errors);
            self.start(index).await;
        }
    }

    async fn api(&self) -> Api {
        self.nodes[0].process().api().await
    }

    async fn apply(&self, documents: &[Value]) {
        let api = self.api().await;
        everywhere(&api, &api.apply(documents).await).await;
    }

    async fn ctl(&self, line: &str) -> String {
        ctl(&self.nodes[0], line).await
    }

    /// The Service `ai`, whose model `smart` behaves as the mock's `behavior`.
    fn ai(&self, behavior: &str) -> Value {
        let models = [model("smart", &[&format!("main/{behavior}")]), model("strict", &["other"])];
        let auth = json!({ "auth": { "bearer": { "fromSecret": "provider" } } });
        let config = |name: &str, url: String| json!({ "name": name, "upstream": { "url": url }, "llm": auth });
        let llm = json!({ "models": models, "recordContent": true, "keepContent": { "days": 30 } });
        let configs = [config("main", self.provider.url()), config("other", self.refusing.url())];
        let spec = json!({ "mode": "LLM", "config": { "upstream": null, "llm": llm }, "dynamicConfig": { "configs": configs } });
        service("ai", "", spec)
    }

    async fn configure(&self, bucket: &Bucket) {
        let (url, end) = (self.application.url(), (Utc::now() + Days::new(30)).to_rfc3339());
        let mut all = vec![
            secret("provider", &Vendor::OpenAi.key()),
            secret("backup", PASSPHRASE),
            secret("bucket", SECRET_KEY),
            archive::config(&bucket.url(), json!({ "records": true })),
            self.ai("gpt-ok"),
            service("legacy", &url, only(&[rule("ALLOW", r#"ctx.user.metadata.name == "dana""#)])),
        ];
        for name in ["payments", "search"] {
            all.push(resource("Group", &format!("{name}-leads"), json!({})));
            all.push(team(name, json!({ "upstreams": [self.application.address] })));
            all.push(open_service(&format!("api.{name}"), &url, json!({})));
        }
        for name in ["ann", "dana"] {
            all.push(employee(name));
            all.push(resource("Credential", name, json!({ "type": "API_KEY", "user": name, "expiresAt": end })));
        }
        self.apply(&all).await;
    }

    /// Ann works until she leaves, and Dana throughout. In the last week, the model is slow.
    async fn live_a_month(&mut self) -> Past {
        let api = self.api().await;
        let (ann, dana) = (teams::token(&api, "ann").await.unwrap(), teams::token(&api, "dana").await.unwrap());
        let mut past = Past::default();
        for days_ago in [FIRST_DAY, 21, 12, 9, 5, 2, 0] {
            self.days_ago = days_ago;
            self.nodes.iter().for_each(|node| node.set_clock(&format!("-{days_ago}d")));
            match days_ago {
                FIRST_DAY => assert_eq!(call(&self.nodes[0], &get("legacy", "/").token(&dana)).await.status, 200),
                21 | 0 => self.restart_all().await,
                12 => self.invite_many().await,
                9 => {
                    let api = self.api().await;
                    api.core().delete_credential(deletion("ann")).await.unwrap();
                    api.core().delete_user(deletion("ann")).await.unwrap();
                }
                5 => {
                    self.apply(&[self.ai("gpt-slow-1000-ok")]).await;
                    past.danas_failure = id_of(&call(&self.nodes[2], &chat("strict").saying(PROMPT).call(&dana)).await);
                }
                _ => {
                    assert_says(&self.ctl("cluster rotate").await, &["has replaced: sealing"]);
                    // The last days took only seconds, which a crash may lose. A search writes their records first.
                    self.ctl("logs --tail 1").await;
                    self.start(2).await;
                }
            }
            // It also waits until every node knows the keys.
            self.apply(&[resource("Group", &format!("day-{days_ago}"), json!({}))]).await;
            let ask = chat("smart").saying(PROMPT).call(&dana);
            let answers = join_all(self.nodes.iter().cycle().take(24).map(|node| call(node, &ask))).await;
            assert!(answers.iter().all(|answer| answer.status == 200), "{answers:?}");
            for node in &self.nodes {
                past.of_search.push(id_of(&call(node, &get("api.search", "/").token(&dana)).await));
                if days_ago > 9 {
                    let refunds = get("api.payments", "/refunds").token(&ann);
                    past.of_ann.push(id_of(&call(node, &refunds).await));
                }
            }
            self.wait_for_counts().await;
        }
        Past { danas_key: dana, ..past }
    }

    /// Workers hand their counts over a moment later, which must be on the same day.
    async fn wait_for_counts(&self) {
        let (api, services) = (self.api().await, vec!["api.search".to_owned()]);
        let request = GetTrafficRequest { since_seconds: 3600, services, ..Default::default() };
        until("the day's statistics", async || {
            let traffic = api.control().get_traffic(request.clone()).await.ok()?.into_inner();
            (traffic.total?.requests == 3).then_some(())
        })
        .await;
    }

    /// More changes than `history` shows by default.
    async fn invite_many(&self) {
        let (api, end) = (self.api().await, (Utc::now() - Days::new(self.days_ago - 1)).to_rfc3339());
        for number in 0..25 {
            let spec = json!({ "type": "INVITATION", "user": "dana", "expiresAt": end });
            api.apply(&[resource("Credential", &format!("invitation-{number}"), spec)]).await;
        }
    }

    async fn answer_in_the_terminal(&self, past: &Past) {
        for id in [past.danas_failure.as_str(), PROVIDER_ID] {
            assert_says(&self.ctl(&format!("why {id}")).await, &[PROVIDER_ERROR, "User dana", &past.danas_failure]);
        }
        assert_says(&self.ctl(&format!("why {} --content", past.danas_failure)).await, &[PROMPT]);

        assert_eq!(ids(&self.ctl("logs --user ann@example.com --since 30d -o json").await), past.of_ann);
        let api = self.api().await;
        person(&api, "sam", &["search-leads"]).await;
        let Type::AuthenticationToken(sams) = api.generate("sam").await else { panic!("another kind of token") };
        let of_team = ctl_with(&self.nodes[0], &sams.authentication_token, "logs --since 30d -o json").await;
        assert_eq!(ids(&of_team), past.of_search);

        let traffic = self.ctl("traffic --since 14d").await;
        assert!(traffic.lines().any(|line| line.contains("P50") && line.contains("slower")), "{traffic}");

        let history = self.ctl("history --since 90d").await;
        assert_says(&history, &["Service ai", "day-28", "day-0"]);
        assert!(!history.contains("invitation-"), "{history}");

        let unused = self.ctl("auth review --user dana@example.com --unused 14d").await;
        assert!(unused.contains("legacy") && !unused.contains("api.search"), "{unused}");

        assert_says(&self.ctl("cluster status").await, &["Backups: ok", "Records: ok"]);
        let mut metrics = Connection::plain(self.nodes[0].process().metrics.unwrap()).await;
        assert_says(&metrics.call(&get("metrics", "/metrics")).await.text(), &["octelium_backup_overdue 0"]);

        assert_says(&self.ctl("diagnose whole.tar.gz").await, &["3 nodes"]);
        self.check_diagnosis(&self.nodes[0].directory.path().join("whole.tar.gz"), past).await;
    }

    async fn check_diagnosis(&self, file: &Path, past: &Past) {
        let text = output(Command::new("tar").arg("-xzOf").arg(file)).await;
        assert_says(&text, &[&self.nodes[0].id(), "api.payments"]);
        for secret in [PROMPT, PASSPHRASE, SECRET_KEY, &Vendor::OpenAi.key(), &past.danas_key] {
            assert!(!text.contains(secret), "{secret}");
        }
    }

    /// Waits until the bucket has a backup of today, and each node's records from the first day on.
    async fn wait_for_uploads(&self, bucket: &Bucket) {
        let (api, recently) = (self.api().await, Utc::now().timestamp() - 3600);
        println!("{:?}", archive::status(&api).await);

        // The bucket has refused all past days, so restarts have met attempts, which lengthens the pause. New settings end it.
        let changed = json!({ "records": true, "backups": { "every": { "hours": 5 } } });
        self.apply(&[archive::config(&bucket.url(), changed)]).await;
        until("the uploads", async || {
            let status = archive::status(&api).await;
            let has_records = status.records.iter().all(|node| node.is_reachable && node.waiting_files == 0);
            (has_records && status.backups?.last_at?.seconds > recently).then_some(())
        })
        .await;
        let (files, early) =
            (bucket.list("records").await, format!("records/date={}", (Utc::now() - Days::new(25)).date_naive()));
        for node in &self.nodes {
            assert!(files.iter().any(|file| *file < early && file.contains(&node.id())), "{files:?}");
        }
    }

    /// Kills one node after the other, and asks those that are left.
    async fn lose_all_nodes(&mut self, past: &Past) {
        let first = self.nodes[0].process();
        let browser = console::open(&self.api().await, &[first.https], &first.ca_file()).await;
        self.nodes[2].process.take().unwrap().kill().await;
        let page = async || Some(console::visit(&browser, "/traffic?user=ann").await).filter(|page| page.status == 200);
        assert_says(&until("a page without the node", page).await.text(), &[&self.nodes[2].id(), &past.of_ann[0]]);

        self.nodes[1].process.take().unwrap().kill().await;
        let file = self.nodes[0].directory.path().join("alone.tar.gz");
        output(process::command(&["diagnose", "--data-dir"]).arg(self.nodes[0].data()).arg(&file)).await;
        self.check_diagnosis(&file, past).await;
        self.nodes[0].process.take().unwrap().kill().await;
    }
}

/// Starts a copy of the node's data directory without Vault, and searches it for what it should hide.
async fn assert_a_copy_stays_closed(node: &Member, mut vault: Vault) {
    let (copy, flags) = (tempfile::tempdir().unwrap(), vault.flags());
    output(Command::new("cp").arg("-a").arg(node.data()).arg(copy.path())).await;
    vault.stop().await;
    let flags: Vec<_> = flags.iter().map(String::as_str).collect();
    for (flags, message) in [(&flags[..], "`sealingKeyUnwrap` failed"), (&[][..], "it is wrapped")] {
        let flags = crate::fixtures::nodes::arguments(flags);
        assert_says(&Process::start(copy.path(), &flags, &[]).await.err().unwrap().errors, &[message]);
    }
    let mut grep = Command::new("grep");
    let found = grep.args(["-rlF", "-e", PROMPT, "-e", PASSPHRASE]).arg(copy.path()).output().await.unwrap();
    assert_eq!(found.status.code(), Some(1), "{found:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_a_month_seven_questions_have_answers_and_the_bucket_alone_rebuilds_the_cluster() {
    let (Some(_), Some(_)) = (tool("faketime/libfaketimeMT.so.1"), client_program("octeliumctl")) else { return };
    let (Some(vault), Some(bucket)) = tokio::join!(Vault::start(), Bucket::start()) else { return };
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let mut company = Company::found(&vault).await;
    company.configure(&bucket).await;
    let past = company.live_a_month().await;
    company.wait_for_uploads(&bucket).await;

    company.answer_in_the_terminal(&past).await;
    let input = json!({ "failure": past.danas_failure, "providerId": PROVIDER_ID, "error": PROVIDER_ERROR, "ofAnn": past.of_ann });
    run_script("month.mjs", company.nodes[0].process(), &input.to_string()).await;

    company.lose_all_nodes(&past).await;
    assert_a_copy_stays_closed(&company.nodes[0], vault).await;
    company.nodes.clear();

    let new = Member::start(&[]).await;
    new.process().api().await;
    fs::write(new.directory.path().join("newest.backup"), bucket.newest_backup().await).unwrap();
    let passphrase = new.directory.path().join("passphrase");
    fs::write(&passphrase, PASSPHRASE).unwrap();
    fs::set_permissions(passphrase, fs::Permissions::from_mode(0o600)).unwrap();
    ctl(&new, "restore newest.backup --passphrase-file passphrase --yes").await;
    // A key from before the rotation reaches a team's Service, and the provider with the restored Secret.
    for request in [get("api.search", "/").token(&past.danas_key), chat("smart").call(&past.danas_key)] {
        assert_eq!(call(&new, &request).await.short(), (200, ""));
    }
}
