//! An upstream that says who it is, over HTTP/1.1 and h2c, and a real node in front of it.

use std::{fs, net::SocketAddr};

use bytes::Bytes;
use h2::{RecvStream, server::SendResponse};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::{
    io::AsyncWriteExt,
    net::{TcpListener, TcpStream},
    process::Command,
    sync::watch,
};

use super::{
    api::Api,
    http::{Answer, Call, Connection, Io},
    manifest::{merge, resource},
    process::{Process, command},
    until, upstream,
};

/// Answers with its name. Until [`Self::release`], `/held` gets no head, and `/stalls` and `/events` get no body.
#[derive(Clone)]
pub struct Pod {
    pub name: &'static str,
    pub address: SocketAddr,
    is_released: watch::Sender<bool>,
    held: watch::Sender<usize>,
}

impl Pod {
    pub async fn start(name: &'static str) -> Self {
        Self::at(name, "127.0.0.1:0").await
    }

    pub async fn at(name: &'static str, address: &str) -> Self {
        let listener = TcpListener::bind(address).await.unwrap();
        let address = listener.local_addr().unwrap();
        let pod = Self { name, address, is_released: watch::Sender::new(false), held: watch::Sender::new(0) };
        let shared = pod.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(shared.clone().serve(stream));
            }
        });
        pod
    }

    pub fn url(&self, scheme: &str) -> String {
        format!("{scheme}://{}", self.address)
    }

    /// How many requests for `/held` have arrived.
    pub fn held(&self) -> usize {
        *self.held.borrow()
    }

    pub fn release(&self) {
        self.is_released.send_replace(true);
    }

    async fn released(&self) {
        self.is_released.subscribe().wait_for(|is_released| *is_released).await.unwrap();
    }

    /// Returns the content type once the head is due.
    async fn head(&self, path: &str) -> &'static str {
        if path == "/held" {
            self.held.send_modify(|count| *count += 1);
            self.released().await;
        }
        if path == "/events" { "text/event-stream" } else { "text/plain" }
    }

    async fn body(&self, path: &str) -> &'static str {
        if matches!(path, "/stalls" | "/events") {
            self.released().await;
        }
        self.name
    }

    async fn serve(self, stream: TcpStream) -> Option<()> {
        stream.set_nodelay(true).unwrap();
        let mut start = [0; 2];
        stream.peek(&mut start).await.ok()?;
        if start == *b"PR" {
            let mut connection = h2::server::handshake(stream).await.ok()?;
            loop {
                let (request, respond) = connection.accept().await?.ok()?;
                tokio::spawn(self.clone().serve_stream(request, respond));
            }
        }
        let (mut io, mut buffer): (Box<dyn Io>, _) = (Box::new(stream), Vec::new());
        loop {
            let path = upstream::read(&mut io, &mut buffer).await?.target;
            let (content_type, length) = (self.head(&path).await, self.name.len());
            let head = format!("HTTP/1.1 200 OK\r\nContent-Type: {content_type}\r\nContent-Length: {length}\r\n\r\n");
            io.write_all(head.as_bytes()).await.ok()?;
            io.write_all(self.body(&path).await.as_bytes()).await.ok()?;
        }
    }

    async fn serve_stream(self, request: http::Request<RecvStream>, mut respond: SendResponse<Bytes>) -> Option<()> {
        let (head, mut body) = request.into_parts();
        while let Some(data) = body.data().await {
            body.flow_control().release_capacity(data.ok()?.len()).ok()?;
        }
        let response = http::Response::builder().header("content-type", self.head(head.uri.path()).await);
        let mut stream = respond.send_response(response.body(()).unwrap(), false).ok()?;
        stream.send_data(self.body(head.uri.path()).await.into(), true).ok()
    }
}

/// The real binary.
pub struct Front {
    pub api: Api,
    process: Process,
    directory: TempDir,
}

impl Front {
    pub async fn start(flags: &[&str]) -> Self {
        Self::start_by(command(&[]), flags).await
    }

    pub async fn start_by(command: Command, flags: &[&str]) -> Self {
        rustls::crypto::aws_lc_rs::default_provider().install_default().ok();
        let directory = tempfile::tempdir().unwrap();
        let process = Process::start_by(command, directory.path(), flags, &[]).await.unwrap();
        Self { api: process.api().await, process, directory }
    }

    pub async fn connect(&self) -> Connection {
        Connection::plain(self.process.http).await
    }

    pub async fn call(&self, call: &Call) -> Answer {
        self.connect().await.call(call).await
    }

    /// Who answers these requests, one after the other. None may fail.
    pub async fn answerers(&self, calls: impl IntoIterator<Item = Call>) -> Vec<String> {
        let (mut connection, mut names) = (self.connect().await, Vec::new());
        for call in calls {
            let answer = connection.call(&call).await;
            assert_eq!(answer.short(), (200, ""), "{call:?}");
            names.push(answer.text());
        }
        names
    }

    /// Code and cause in the record of the request with this `User-Agent`.
    pub async fn failure(&self, agent: &str) -> String {
        until(&format!("the record of {agent}"), async || {
            let log = fs::read_to_string(self.directory.path().join("access.log")).unwrap();
            let lines = log.lines().filter(|line| line.contains(&format!("\"{agent}\"")));
            let record = lines.filter_map(|line| serde_json::from_str::<Value>(line).ok()).next_back()?;
            Some(format!("{}: {}", record["error"]["code"].as_str()?, record["error"]["cause"].as_str()?))
        })
        .await
    }
}

/// An anonymous Service; `more` is laid over its configuration.
pub fn open(name: &str, upstream: Value, more: Value) -> Value {
    let mut config = json!({ "upstream": upstream });
    merge(&mut config, more);
    let spec = json!({ "mode": "HTTP", "port": 80, "isPublic": true, "isAnonymous": true, "config": config });
    resource("Service", name, spec)
}

/// The different names, in order.
pub fn distinct(mut names: Vec<String>) -> Vec<String> {
    names.sort();
    names.dedup();
    names
}
