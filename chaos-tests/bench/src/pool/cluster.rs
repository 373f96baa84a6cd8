//! Three nodes on core 0, their Services, and callers that take them in turn.

use std::{
    cell::Cell,
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    process::Command,
    rc::Rc,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use super::server::{PATH, Server};
use crate::{
    client::{Connection, Response, Target, post},
    gateways::{DOMAIN, Node, free},
    process::Process,
};

const NODES: usize = 3;
const PATIENCE: Duration = Duration::from_secs(60);

pub struct Cluster {
    pub addresses: Vec<SocketAddr>,
    pub processes: Vec<Rc<Process>>,
    pub directory: PathBuf,
    /// Of the User `caller`.
    pub key: String,
    first: Node,
    applies: Cell<u32>,
}

impl Cluster {
    pub async fn start([node, cli]: [&str; 2], directory: &Path) -> Result<Self> {
        let (home, listen) = (directory.join("node-0"), free()?.to_string());
        let first = Node::start_programs([node, cli], &home, free()?, false, &["--cluster-listen", &listen]).await?;
        let (mut addresses, mut processes) = (vec![first.address], vec![first.process()]);
        for index in 1..NODES {
            let created = Command::new(node).args(["token", "create", "--data-dir"]).arg(home.join("data")).output()?;
            ensure!(created.status.success(), "token create: {}", String::from_utf8_lossy(&created.stderr));
            let (token, address) = (String::from_utf8(created.stdout)?, free()?);
            let data = directory.join(format!("node-{index}")).display().to_string();
            let (listen, cluster_listen) = (format!("http://{address}"), free()?.to_string());
            let arguments = [
                &["start", "--domain", DOMAIN, "--data-dir", &data, "--join", token.trim()][..],
                &["--listen", &listen, "--cluster-listen", &cluster_listen],
                &["--workers", "1", "--access-log", "off", "--log", "warn"],
            ];
            processes.push(Rc::new(Process::start(node, &arguments.concat())?));
            addresses.push(address);
        }
        let (directory, applies) = (directory.to_owned(), Cell::new(0));
        let mut this = Self { addresses, processes, directory, key: String::new(), first, applies };
        this.key = this.create_key("caller")?;
        this.apply(&[]).await?;
        Ok(this)
    }

    /// It may not work on every node before the next [`Self::apply`].
    pub fn create_key(&self, user: &str) -> Result<String> {
        let name = format!("{user}-key");
        Ok(self.first.ctl(&["create", "key", &name, "--user", user, "--expire-in", "1d"])?.trim().to_owned())
    }

    /// Returns once all nodes serve the resources.
    pub async fn apply(&self, resources: &[Value]) -> Result<()> {
        let mark = format!("applied {}", self.applies.replace(self.applies.get() + 1));
        let marker = service("marker", "HTTP", json!({ "http": { "response": { "direct": { "inline": mark } } } }));
        let documents: Vec<_> = resources.iter().chain([&marker]).map(Value::to_string).collect();
        let file = self.directory.join("pool.yaml").display().to_string();
        fs::write(&file, documents.join("\n---\n"))?;
        self.first.ctl(&["apply", &file])?;
        let request = format!("GET / HTTP/1.1\r\nHost: marker.{DOMAIN}\r\nAuthorization: Bearer {}\r\n\r\n", self.key);
        let deadline = Instant::now() + PATIENCE;
        for &address in &self.addresses {
            let target = Target { address, tls: None };
            while !target.fetch(&request).await.is_ok_and(|response| response.ends_with(&mark)) {
                ensure!(Instant::now() < deadline, "the node at {address} doesn't serve what was applied");
                sleep(Duration::from_millis(50)).await;
            }
        }
        Ok(())
    }
}

/// A Service for all who have a key.
pub fn service(name: &str, mode: &str, config: Value) -> Value {
    let authorization = json!({ "policies": ["allow-all"] });
    let spec = json!({ "mode": mode, "port": 80, "isPublic": true, "authorization": authorization, "config": config });
    json!({ "kind": "Service", "metadata": { "name": name }, "spec": spec })
}

/// A Service with the model `small`, whose only target is `upstream`.
pub fn model_service(name: &str, upstream: Value, max_concurrent: Option<u64>) -> Value {
    let mut target = json!({ "config": "gpus" });
    if let Some(cap) = max_concurrent {
        target["maxConcurrent"] = cap.into();
    }
    let mut all = service(name, "LLM", json!({ "llm": { "models": [{ "name": "small", "targets": [target] }] } }));
    let config = json!({ "name": "gpus", "upstream": upstream, "llm": { "translation": { "provider": "VLLM" } } });
    all["spec"]["dynamicConfig"] = json!({ "configs": [config] });
    all
}

/// An upstream with these endpoints.
pub fn balanced(servers: &[Server]) -> Value {
    let endpoints: Value = servers.iter().map(|server| json!({ "url": server.url() })).collect();
    json!({ "loadbalance": { "endpoints": endpoints } })
}

/// A request that keeps a server busy for so many milliseconds. `messages` begin with the system prompt.
pub fn chat(service: &str, headers: &str, messages: &[String], milliseconds: u64) -> String {
    let role = |index: usize| if index == 0 { "system" } else { ["assistant", "user"][index % 2] };
    let messages: Value =
        messages.iter().enumerate().map(|(index, text)| json!({ "role": role(index), "content": text })).collect();
    let body = json!({ "model": "small", "max_tokens": milliseconds, "messages": messages }).to_string();
    post(&format!("{service}.{DOMAIN}"), PATH, &format!("Content-Type: application/json\r\n{headers}"), &body)
}

/// The same with a short prompt that differs for each `number`.
pub fn short_chat(service: &str, key: &str, number: u64, milliseconds: u64) -> String {
    let messages = ["Be brief.".to_owned(), format!("What is {number}?")];
    chat(service, &format!("Authorization: Bearer {key}"), &messages, milliseconds)
}

/// A caller with a connection to each of some gateways.
pub struct Caller(Vec<Connection>);

impl Caller {
    pub async fn connect(addresses: &[SocketAddr]) -> Result<Self> {
        let mut connections = Vec::new();
        for &address in addresses {
            connections.push(Target { address, tls: None }.connect().await?);
        }
        Ok(Self(connections))
    }

    /// Each `turn` goes to the next gateway.
    pub async fn send(&mut self, turn: u64, request: &str) -> Result<Response> {
        let index = turn as usize % self.0.len();
        timeout(PATIENCE, self.0[index].exchange(request)).await.context("no response")?
    }

    /// The same for a response that must be a completion.
    pub async fn complete(&mut self, turn: u64, request: &str) -> Result<Value> {
        Ok(serde_json::from_str(&self.send(turn, request).await?.expect(200, "chat.completion")?.body)?)
    }
}
