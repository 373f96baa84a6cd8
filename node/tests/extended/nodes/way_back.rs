//! Three nodes go from a release to this version, back, and up again, one at a time and under traffic.

use std::{
    cell::{Cell, RefCell},
    collections::HashMap,
    fs,
    net::SocketAddr,
    path::PathBuf,
};

use octelium_api::{
    control::SummarizeUsageRequest,
    level::Level,
    user::{DecideApprovalRequest, ListApprovalRequest, decide_approval_request::Decision},
};
use serde_json::{Value, json};

use super::{
    levels::{empty, start_old},
    upgrade::{api_at, client_of},
};
use crate::{
    LAST_RELEASE, RELEASE_0_5,
    fixtures::{
        marks::marking,
        nodes::{Member, budgets::DOLLAR, everywhere, nodes, voters},
        tasks::Started,
        teams::team,
    },
    ports::free,
    support::{
        api::{Api, by_name},
        batches::{Account, calls::upload},
        http::{Answer, Call, Connection, get, post},
        llm::{ask::Format, person, with},
        manifest::{only, resource, rule, secret, service},
        process::client_program,
        provider::Vendor,
        responses::Accounts,
        soon, tool, until,
        upstream::Upstream,
    },
};

#[derive(Debug, Clone, Copy)]
enum Version {
    Old,
    New,
}

/// Where a node serves, until its next start.
struct Entrance {
    http: SocketAddr,
    api: Api,
}

impl Entrance {
    fn of(member: &Member) -> Self {
        Self { http: member.process().http, api: api_at(member) }
    }
}

/// An agent's work, up to where it waits for an approval.
struct Job {
    task: Started,
    response: Value,
    file: String,
}

/// The callers, their upstreams, and what they know to have happened. No request is tried twice.
struct Traffic {
    ann: String,
    fay: String,
    mail: Upstream,
    responses: Accounts,
    files: Account,
    /// Each call to the model costs one.
    dollars: Cell<u64>,
    /// The ID of each request, and the body that its record must have.
    requests: RefCell<HashMap<String, Option<String>>>,
}

impl Traffic {
    async fn set_up(root: &Api) -> Self {
        let this = Self {
            ann: person(root, "ann", &["red-leads"]).await,
            fay: person(root, "fay", &["finance"]).await,
            mail: Upstream::ok().await,
            responses: Accounts::start().await,
            files: Account::start().await,
            dollars: Cell::new(0),
            requests: RefCell::default(),
        };

        let provider = |name: &str, url| json!({ "type": "OPENAI", "name": name, "url": url, "fromSecret": "key" });
        let model = |name: &str| json!({ "name": name, "targets": [{ "config": name, "price": { "request": 1 } }] });
        let llm = json!({
            "providers": [provider("files", this.files.url()), provider("smart", this.responses.upstream.url())],
            "models": [model("files"), model("smart")],
            "passThrough": ["BATCHES"],
        });
        let after_reading = rule("ALLOW", "ctx.request.http.method == 'POST' && 'private' in ctx.session.status.marks");
        let rules = [
            rule("ALLOW", "true"),
            marking("private", "ctx.request.http.path == '/inbox'"),
            with(after_reading, json!({ "approval": { "group": "finance" } })),
        ];
        let recorded = json!({ "config": { "http": { "visibility": { "enableRequestBodyMap": true } } } });
        let documents = [
            secret("key", &Vendor::OpenAi.key()),
            service("ai", "", json!({ "mode": "LLM", "config": { "upstream": null, "llm": llm } })),
            service("mail", &this.mail.url(), with(only(&rules), recorded)),
            resource("Budget", "ann", json!({ "for": { "user": "ann" }, "every": "MONTH", "total": 100_000 })),
            team("red", json!({ "sharedServices": [{ "name": "ai" }] })),
        ];
        everywhere(root, &root.apply(&documents).await).await;
        this
    }

    async fn call(&self, at: &Entrance, call: Call, status: u16) -> Answer {
        let answer = Connection::plain(at.http).await.call(&call).await;
        assert_eq!(answer.status, status, "{}: {}", call.target, answer.text());
        self.requests.borrow_mut().insert(id_of(&answer), None);
        answer
    }

    async fn ask(&self, at: &Entrance, token: &str, text: &str, previous: &Value) -> Value {
        let ask = Format::Responses.ask("smart").saying(text).with(json!({ "previous_response_id": previous["id"] }));
        self.dollars.update(|dollars| dollars + 1);
        self.call(at, ask.call(token), 200).await.json()
    }

    async fn begin(&self, at: &Entrance) -> Job {
        let task = at.api.task(&self.ann, json!({ "budget": "100" })).await;
        self.call(at, get("mail", "/inbox").token(&task.token), 200).await;
        let response = self.ask(at, &task.token, &task.id, &Value::Null).await;
        let file = self.call(at, upload("user_data", "notes").token(&task.token), 200).await.json();
        assert_eq!(self.call(at, letter(&task), 403).await.code(), "APPROVAL_REQUIRED");
        Job { task, response, file: format!("/v1/files/{}", file["id"].as_str().unwrap()) }
    }

    async fn approve(&self, at: &Entrance, job: &Job) {
        let mut fay = at.api.with(&self.fay).user();
        let pending = until("the pending approval", async || {
            let all = fay.list_approval(ListApprovalRequest::default()).await.unwrap().into_inner().items;
            all.into_iter().find(|it| it.task_ref.as_ref().is_some_and(|task| task.uid == job.task.id))
        })
        .await;
        let decision = Decision::Approve.into();
        fay.decide_approval(DecideApprovalRequest { id: pending.id, decision, reason: String::new() }).await.unwrap();
    }

    async fn finish(&self, at: &Entrance, job: Job) {
        let Job { task, response, file } = &job;
        let person = at.api.with(&self.ann);
        self.approve(at, &job).await;
        let sent = self.call(at, letter(task), 200).await;
        self.requests.borrow_mut().insert(id_of(&sent), Some(format!("dear {}", task.id)));
        assert_eq!(self.mail.seen().iter().filter(|seen| seen.text().contains(&task.id)).count(), 1);

        assert!(self.ask(at, &task.token, "go on", response).await.to_string().contains(&task.id));
        // A task of 0.5.0 hasn't noted its file as its own, so the person fetches it.
        self.call(at, get("ai", file).token(&self.ann), 200).await;
        assert_eq!(person.marks_of(&task.id).await, "private");
        person.end_task(&task.id).await.unwrap();
    }
}

fn id_of(answer: &Answer) -> String {
    answer.header("x-octelium-request-id").unwrap().to_owned()
}

fn letter(task: &Started) -> Call {
    let body = json!({ "text": format!("dear {}", task.id) }).to_string();
    post("mail", "/send", body).header("Content-Type", "application/json").token(&task.token)
}

struct Site {
    release: PathBuf,
    /// The release's level, which the cluster keeps until its upgrade is finished.
    level: Level,
    client: PathBuf,
    members: [Member; 3],
    addresses: [String; 3],
    root: String,
}

impl Site {
    async fn found(release: &str, level: Level) -> Option<Self> {
        let release = tool(release)?;
        let client = client_program("octeliumctl")?;
        rustls::crypto::aws_lc_rs::default_provider().install_default().ok();

        let addresses = [free(), free(), free()].map(|address| address.to_string());
        let mut this =
            Self { release, level, client, members: [empty(), empty(), empty()], addresses, root: String::new() };
        this.start(0, Version::Old, &[]).await;
        let api = this.members[0].process().api().await;
        for index in [1, 2] {
            let invitation = this.members[0].invitation("10m").await;
            this.start(index, Version::Old, &["--join", &invitation]).await;
        }
        voters(&api, 3).await;

        let login = fs::read_to_string(this.members[0].data().join("root.token")).unwrap();
        this.root = api.try_log_in(&login, &[]).await.unwrap().access_token;
        Some(this)
    }

    async fn start(&mut self, index: usize, version: Version, more: &[&str]) {
        let member = &mut self.members[index];
        if let Some(process) = member.process.take() {
            let exit = process.signal("TERM").await;
            assert!(exit.code == Some(0) && !exit.errors.contains("damaged"), "{exit:?}");
        }

        let arguments = [&["--cluster-listen", self.addresses[index].as_str()], more].concat();
        match version {
            Version::Old => start_old(&self.release, member, &arguments).await.unwrap(),
            Version::New => member.restart(&arguments).await,
        }
    }

    fn api(&self, index: usize) -> Api {
        api_at(&self.members[index]).with(&self.root)
    }

    /// All that a command prints, as an error if it fails.
    async fn run(&self, token: &str, line: &str) -> Result<String, String> {
        let mut command = client_of(&self.client, &self.members[0], token);
        let output = soon(line, Box::pin(command.args(line.split(' ')).output())).await.unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        if output.status.success() { Ok(text) } else { Err(text) }
    }

    /// One job lasts through each node's restart, and one through all three. Others run on the two nodes that are up.
    async fn roll(&mut self, traffic: &Traffic, version: Version) {
        let longest = traffic.begin(&Entrance::of(&self.members[0])).await;
        for index in 0..3 {
            println!("node {index} becomes {version:?}");
            let job = traffic.begin(&Entrance::of(&self.members[index])).await;
            let mut others = [1, 2].map(|step| Entrance::of(&self.members[(index + step) % 3]));
            let is_back = Cell::new(false);
            let restarting = async {
                self.start(index, version, &[]).await;
                voters(&self.api(index), 3).await;
                is_back.set(true);
            };
            let working = async {
                while !is_back.get() {
                    traffic.finish(&others[1], traffic.begin(&others[0]).await).await;
                    others.reverse();
                }
            };
            tokio::join!(Box::pin(restarting), Box::pin(working));
            traffic.finish(&Entrance::of(&self.members[index]), job).await;
        }
        traffic.finish(&Entrance::of(&self.members[1]), longest).await;

        assert_eq!(Level(nodes(&self.api(0)).await.level), self.level);
        self.assert_spending(traffic.dollars.get()).await;
        self.assert_records(traffic, version).await;
    }

    async fn assert_spending(&self, dollars: u64) {
        let api = self.api(0);
        until(&format!("{dollars} dollars in the usage and the Budget"), async || {
            let usage = api.control().summarize_usage(SummarizeUsageRequest::default()).await.ok()?.into_inner();
            let budget = api.core().get_budget(by_name("ann")).await.ok()?.into_inner();
            let counted = (usage.total?.micro_dollars, budget.status?.total?.spent);
            println!("{counted:?}");
            (counted == (dollars * DOLLAR, dollars.to_string())).then_some(())
        })
        .await;
    }

    /// Release 0.5.0 can't open sealed bodies, but must keep them.
    async fn assert_records(&self, traffic: &Traffic, version: Version) {
        let shows_bodies = matches!(version, Version::New) || self.level > Level::TASKS;
        until("every request's record", async || {
            let printed = self.run(&self.root, "logs --since 1h --user ann -o json").await.unwrap();
            let mut missing = traffic.requests.borrow().clone();
            for line in printed.lines() {
                let record: Value = serde_json::from_str(line).unwrap_or_default();
                let body = missing.remove(record["metadata"]["id"].as_str().unwrap_or_default()).flatten();
                assert!(!shows_bodies || body.is_none_or(|body| line.contains(&body)), "{line}");
            }
            println!("{} of {} records are missing", missing.len(), traffic.requests.borrow().len());
            missing.is_empty().then_some(())
        })
        .await;
    }

    /// Makes an administrator's and a team's key for one model.
    async fn create_keys(&self, traffic: &Traffic) -> Vec<String> {
        let mut keys = Vec::new();
        for (token, name) in [(&self.root, "bot"), (&traffic.ann, "bot.red")] {
            let line = format!("create key {name} --service ai --model smart --expire-in 1d");
            keys.push(self.run(token, &line).await.unwrap().lines().next().unwrap().to_owned());
        }
        keys
    }

    async fn assert_keys_are_narrow(&self, keys: &[String]) {
        for key in keys {
            let mut connection = Connection::plain(self.members[0].process().http).await;
            let models = connection.call(&get("ai", "/v1/models").token(key)).await;
            assert!(models.text().contains("smart") && !models.text().contains("files"), "{}", models.text());
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_goes_to_this_version_and_back_under_traffic_and_loses_nothing() {
    let Some(mut site) = Site::found(LAST_RELEASE, Level::AGENTS).await else { return };
    // This raises the cluster to the release's level, so that nodes use the newest forms that both versions know.
    site.run(&site.root, "finish upgrade --yes").await.unwrap();
    let traffic = Traffic::set_up(&site.api(0)).await;

    Box::pin(site.roll(&traffic, Version::New)).await;
    let keys = site.create_keys(&traffic).await;
    assert!(site.run(&site.root, "get key bot -o yaml").await.unwrap().contains("scope:"));
    let can_end = site.level < Level::CURRENT;
    assert_eq!(nodes(&site.api(0)).await.way_back, if can_end { "0.6.0" } else { "" });

    Box::pin(site.roll(&traffic, Version::Old)).await;
    site.assert_keys_are_narrow(&keys).await;

    Box::pin(site.roll(&traffic, Version::New)).await;
    site.run(&site.root, "finish upgrade --yes").await.unwrap();
    site.members[0].process.take().unwrap().kill().await;
    let started = start_old(&site.release, &mut site.members[0], &[]).await;
    assert_eq!(started.is_err(), can_end, "{started:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_of_0_5_goes_to_this_version_and_back_until_its_upgrade_is_finished() {
    let Some(mut site) = Site::found(RELEASE_0_5, Level::TASKS).await else { return };
    let traffic = Traffic::set_up(&site.api(0)).await;

    Box::pin(site.roll(&traffic, Version::New)).await;
    let keys = site.create_keys(&traffic).await;
    assert!(site.run(&site.root, "get nodes").await.unwrap().contains("you can go back to 0.5.0"));

    Box::pin(site.roll(&traffic, Version::Old)).await;
    site.assert_keys_are_narrow(&keys).await;
    assert!(site.run(&site.root, "finish upgrade --yes").await.unwrap_err().contains("upgrade all nodes"));

    Box::pin(site.roll(&traffic, Version::New)).await;
    assert!(site.run(&site.root, "finish upgrade").await.unwrap_err().contains("--yes"));
    site.run(&site.root, "finish upgrade --yes").await.unwrap();
    assert!(!site.run(&site.root, "get nodes").await.unwrap().contains("go back"));
    site.members[0].process.take().unwrap().kill().await;
    let exit = start_old(&site.release, &mut site.members[0], &[]).await.unwrap_err();
    assert!(exit.errors.contains("upgrade this node"), "{exit:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_of_0_5_keeps_the_features_that_it_has_not_used_yet() {
    let Some(release) = tool(RELEASE_0_5) else { return };
    rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
    let mut member = empty();
    start_old(&release, &mut member, &[]).await.unwrap();
    member.process().api().await;
    member.process.take().unwrap().kill().await;
    member.restart(&[]).await;

    let api = member.process().api().await;
    let cluster = nodes(&api).await;
    assert!(Level(cluster.level) < Level::MEMBERS && cluster.way_back == "0.5.0", "{cluster:?}");
    api.task(&api.caller("ann").await, json!({})).await;
    member.process.take().unwrap().kill().await;
    start_old(&release, &mut member, &[]).await.unwrap();
}
