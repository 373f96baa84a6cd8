//! An AI gateway of real processes, with a mock of each provider and two Users.

pub mod ask;
pub mod exchange;

use std::{fs, net::SocketAddr, path::PathBuf};

use octelium_api::{
    control::{GetClusterRequest, WaitForIndexRequest, node::Role},
    core::credential_token,
};
use serde_json::{Value, json};
use tempfile::TempDir;

use self::{ask::Ask, exchange::Exchange};
use super::{
    api::Api,
    cluster::DOMAIN,
    http::Call,
    manifest::{merge, resource, secret},
    process::{Process, run},
    provider::{Provider, Vendor},
    until,
};

pub struct Node {
    /// `None` once a test has stopped it.
    pub process: Option<Process>,
    pub http: SocketAddr,
    directory: TempDir,
    arguments: Vec<String>,
}

pub struct Gateway {
    pub nodes: Vec<Node>,
    /// The root User, at the first node.
    pub api: Api,
    pub openai: Provider,
    pub anthropic: Provider,
    pub gemini: Provider,
    pub bedrock: Provider,
    /// The token of a person in the Groups `staff` and `red`.
    pub ann: String,
    /// The token of a person in the Group `interns`.
    pub bob: String,
}

impl Node {
    async fn start(directory: TempDir, more: &[&str], environment: &[(&str, &str)]) -> Self {
        let arguments = [&["--metrics-listen", "127.0.0.1:0"], more].concat();
        let process = Process::start(directory.path(), &arguments, environment).await.unwrap();
        let arguments = arguments.into_iter().map(str::to_owned).collect();
        Self { http: process.http, process: Some(process), directory, arguments }
    }

    /// Starts it again with its arguments, but with an empty environment.
    pub async fn restart(&mut self) {
        let arguments: Vec<_> = self.arguments.iter().map(String::as_str).collect();
        let process = Process::start(self.directory.path(), &arguments, &[]).await.unwrap();
        (self.http, self.process) = (process.http, Some(process));
    }

    pub fn process(&self) -> &Process {
        self.process.as_ref().unwrap()
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub fn read(&self, name: &str) -> String {
        String::from_utf8_lossy(&fs::read(self.path(name)).unwrap()).into_owned()
    }

    /// The lines of the access log that are complete and contain `text`.
    pub fn records(&self, text: &str) -> Vec<Value> {
        let log = self.read("access.log");
        let lines = log.split_inclusive('\n').filter(|line| line.ends_with('\n') && line.contains(text));
        lines.map(|line| serde_json::from_str(line).unwrap()).collect()
    }

    /// The most memory that the process has had, in MiB.
    pub fn peak_memory(&self) -> usize {
        let status = fs::read_to_string(format!("/proc/{}/status", self.process().id())).unwrap();
        let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
        line.trim_end_matches("kB").trim().parse::<usize>().unwrap() >> 10
    }
}

impl Gateway {
    pub async fn start() -> Self {
        Self::with(&[], &[]).await
    }

    pub async fn with(arguments: &[&str], environment: &[(&str, &str)]) -> Self {
        Self::within(tempfile::tempdir().unwrap(), arguments, environment).await
    }

    pub async fn within(directory: TempDir, arguments: &[&str], environment: &[(&str, &str)]) -> Self {
        crate::calendar::avoid_midnight().await;
        rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
        let node = Node::start(directory, arguments, environment).await;
        let api = node.process().api().await;
        let vendors = [Vendor::OpenAi, Vendor::Anthropic, Vendor::Gemini, Vendor::Bedrock];
        let names = ["openai-key", "anthropic-key", "gemini-key", "aws-key"];
        api.apply(&names.iter().zip(vendors).map(|(name, vendor)| secret(name, &vendor.key())).collect::<Vec<_>>())
            .await;
        Self {
            nodes: vec![node],
            openai: Provider::start(Vendor::OpenAi).await,
            anthropic: Provider::start(Vendor::Anthropic).await,
            gemini: Provider::start(Vendor::Gemini).await,
            bedrock: Provider::start(Vendor::Bedrock).await,
            ann: person(&api, "ann", &["staff", "red"]).await,
            bob: person(&api, "bob", &["interns"]).await,
            api,
        }
    }

    /// Three voters.
    pub async fn three() -> Self {
        Self::three_at([([127, 0, 0, 1], 0).into(); 3]).await
    }

    /// The same with these addresses for each other.
    pub async fn three_at(addresses: [SocketAddr; 3]) -> Self {
        let [first, others @ ..] = addresses.map(|address| address.to_string());
        let mut this = Self::with(&["--cluster-listen", &first], &[]).await;
        for address in &others {
            this.join_at(address, tempfile::tempdir().unwrap(), &[]).await;
        }
        until("three voters", async || {
            let nodes = this.api.control().get_cluster(GetClusterRequest {}).await.ok()?.into_inner().nodes;
            (nodes.iter().filter(|node| node.role() != Role::Learner && node.is_reachable).count() == 3).then_some(())
        })
        .await;
        this
    }

    /// Adds a node to the first one's cluster.
    pub async fn join(&mut self, directory: TempDir, more: &[&str]) {
        self.join_at("127.0.0.1:0", directory, more).await;
    }

    pub async fn join_at(&mut self, address: &str, directory: TempDir, more: &[&str]) {
        let token = run(&["token", "create", "--data-dir", self.nodes[0].path("data").to_str().unwrap()]).await.out;
        let arguments = [&["--cluster-listen", address, "--join", token.trim()], more].concat();
        self.nodes.push(Node::start(directory, &arguments, &[]).await);
    }

    /// The index of the node that leads.
    pub async fn leader(&self) -> usize {
        until("a leader", async || {
            let nodes = self.api.control().get_cluster(GetClusterRequest {}).await.ok()?.into_inner().nodes;
            let leader = nodes.iter().find(|node| node.role() == Role::Leader)?;
            self.nodes.iter().position(|node| {
                serde_json::from_str::<Value>(&node.read("data/cluster/membership.json")).unwrap()["nodeId"]
                    == leader.id
            })
        })
        .await
    }

    /// The root User at another node.
    pub async fn api_at(&self, index: usize) -> Api {
        let process = self.nodes[index].process();
        let anonymous = Api::anonymous(process.https, &process.ca_file(), &format!("octelium-api.{DOMAIN}"));
        anonymous.log_in(&self.nodes[0].read("data/root.token")).await
    }

    /// Applies documents, and waits until all nodes go by them.
    pub async fn apply(&self, documents: &[Value]) {
        let wait = WaitForIndexRequest { index: self.api.apply(documents).await.index, timeout_milliseconds: 20_000 };
        assert!(self.api.control().wait_for_index(wait).await.unwrap().into_inner().reached);
    }

    /// The configurations `oai` (OpenAI), `ant` (Anthropic), `gem` (Gemini) and `aws` (Bedrock).
    pub fn configs(&self) -> Vec<Value> {
        let bearer = |secret| json!({ "bearer": { "fromSecret": secret } });
        let custom = |header, secret| json!({ "custom": { "header": header, "value": { "fromSecret": secret } } });
        let config = |name, provider: &Provider, auth, protocol| {
            let llm = json!({ "auth": auth, "translation": { "upstreamProtocol": protocol } });
            json!({ "name": name, "upstream": { "url": provider.url() }, "llm": llm })
        };
        vec![
            config("oai", &self.openai, bearer("openai-key"), "OPENAI"),
            config("ant", &self.anthropic, custom("x-api-key", "anthropic-key"), "ANTHROPIC"),
            config("gem", &self.gemini, custom("x-goog-api-key", "gemini-key"), "GEMINI"),
            config("aws", &self.bedrock, bearer("aws-key"), "BEDROCK"),
        ]
    }

    /// A Service of mode LLM for everybody with a Session. Unless `llm` has `models`, each provider serves its family.
    pub fn service(&self, name: &str, llm: Value) -> Value {
        let families = [("gpt-*", "oai"), ("claude-*", "ant"), ("gemini-*", "gem"), ("anthropic.*", "aws")];
        let mut spec = json!({
            "mode": "LLM",
            "isPublic": true,
            "authorization": { "policies": ["allow-all"] },
            "config": { "llm": { "models": families.map(|(name, config)| model(name, &[config])) } },
            "dynamicConfig": { "configs": self.configs() },
        });
        merge(&mut spec["config"]["llm"], llm);
        resource("Service", name, spec)
    }

    /// One node with the Service `ai`.
    pub async fn serving(llm: Value) -> Self {
        let this = Self::start().await;
        this.apply(&[this.service("ai", llm)]).await;
        this
    }

    /// Sends a request, as ann unless it says otherwise, and doesn't wait for the response.
    pub async fn open(&self, ask: &Ask) -> Exchange {
        Exchange::open(self.nodes[ask.node].http, ask.call(&self.ann)).await
    }

    pub async fn ask(&self, ask: &Ask) -> Exchange {
        self.open(ask).await.finish().await
    }

    /// Sends exactly this request to the first node.
    pub async fn call(&self, call: Call) -> Exchange {
        Exchange::open(self.nodes[0].http, call).await.finish().await
    }

    /// The last record of a request to the first node, once it is written.
    pub async fn record(&self, exchange: &Exchange) -> Value {
        let is_last = |record: &Value| record["entry"]["info"]["llm"]["type"] != "STREAM_START";
        until("the record", async || self.nodes[0].records(&exchange.agent).into_iter().find(is_last)).await
    }

    /// Its `entry.info.llm`.
    pub async fn info(&self, exchange: &Exchange) -> Value {
        self.record(exchange).await["entry"]["info"]["llm"].take()
    }
}

/// Creates a HUMAN with these Groups and a Credential of the same name, and returns an access token.
pub async fn person(api: &Api, name: &str, groups: &[&str]) -> String {
    let mut documents: Vec<_> = groups.iter().map(|group| resource("Group", group, json!({}))).collect();
    documents.push(resource("User", name, json!({ "type": "HUMAN", "groups": groups })));
    documents.push(resource("Credential", name, json!({ "type": "AUTH_TOKEN", "user": name })));
    api.apply(&documents).await;
    match api.generate(name).await {
        credential_token::Type::AuthenticationToken(token) => {
            api.try_log_in(&token.authentication_token, &[]).await.unwrap().access_token
        }
        other => panic!("{other:?}"),
    }
}

/// An entry of `models`. A target is `CONFIG` or `CONFIG/MODEL`, at the prices that the mocks bill.
pub fn model(name: &str, targets: &[&str]) -> Value {
    let target = |text: &&str| {
        let (config, model) = text.split_once('/').unwrap_or((text, ""));
        json!({ "config": config, "model": model, "price": { "input": "1", "output": "10" } })
    };
    json!({ "name": name, "targets": targets.iter().map(target).collect::<Value>() })
}

/// A plugin `tokenRateLimit` for all callers together, over a day. `more` is laid over it.
pub fn budget(name: &str, more: Value) -> Value {
    let limit = with(json!({ "window": { "days": 1 }, "key": { "eval": "'all'" } }), more);
    json!({ "name": name, "condition": { "matchAny": true }, "tokenRateLimit": limit })
}

/// `value` with `more` laid over it.
pub fn with(mut value: Value, more: Value) -> Value {
    merge(&mut value, more);
    value
}
