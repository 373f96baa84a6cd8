//! Mock MCP servers of both generations. They refuse what the official SDKs refuse.
//!
//! | Tool | What it does |
//! |---|---|
//! | `add` | Adds `a` and `b` |
//! | `ask` | Asks the client for a name, and greets it |
//! | `ask-aside`, `ask-slow` | If they are listed: ask on the GET stream; ask, and then go on as `slow` after a release |
//! | `link`, `log-in`, `session` | If they are listed: link to `uri`; add the tool `of-` and `as` to the session; return its ID |
//! | `break` | If it is listed: breaks its stream off, and has the result for a GET that resumes it |
//! | `echo` | Returns its `params` in a member that no protocol version has |
//! | `fail` | Returns `isError` |
//! | `flood` | Sends one event without end |
//! | `slow` | Sends progress, and waits for [`Server::release`] |
//! | `stray` | Responds to another id |
//! | Any other that it lists | Returns the server's name, its own name and the request's `Authorization` |
//!
//! For a request with `X-Tenant`, it lists only `add` and `whoami`, and the second is the one that only reads. It adds a tool
//! for the caller whom `X-Person` or the gateway names.

mod methods;

use std::{
    collections::{HashMap, HashSet},
    io,
    net::SocketAddr,
    sync::Arc,
    time::Duration,
};

use parking_lot::{Mutex, MutexGuard};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
    sync::{Semaphore, broadcast, oneshot},
};

use super::{
    super::{
        http::Io,
        until,
        upstream::{self, Seen},
    },
    config,
};

pub const TOOLS: [&str; 8] = ["add", "ask", "echo", "fail", "flood", "slow", "stray", "whoami"];

/// What a server does wrong.
#[derive(Clone, Copy, PartialEq)]
pub enum Fault {
    /// Closes each connection without a response.
    Down,
    /// Never responds.
    Hangs,
    /// Each page of its tools has a next one.
    EndlessList,
    /// Responds 401, with text that only the gateway may see.
    Unauthorized,
}

#[derive(Default)]
pub struct State {
    pub tools: Vec<Value>,
    /// The URIs that it lists beside its own. It reads any of `ui://` too.
    pub resources: Vec<&'static str>,
    pub fault: Option<Fault>,
    pub list_delay: Duration,
    pub greeting_delay: Duration,
    /// Its real path and query, and the `Location` for requests to any other.
    pub moved: Option<(String, String)>,
    /// Its status for those requests, instead of 307.
    pub moved_status: Option<u16>,
    /// Its status and body for an unknown session, in place of those of the specification.
    pub unknown_session: Option<(u16, Value)>,
    /// Whether its streams lack a `Content-Type`.
    pub is_untyped: bool,
    /// Whether it asks the gateway who calls.
    pub needs_caller: bool,
    /// Who has logged in or was named at the start, by session.
    people: HashMap<String, String>,
    /// Clearing them is a restart.
    pub sessions: HashSet<String>,
    /// All requests, each with its JSON.
    pub seen: Vec<(Seen, Value)>,
    /// The reasons for which it refused requests that no client should send.
    pub violations: Vec<String>,
    /// Calls that were cancelled in the way of its generation.
    pub cancelled: usize,
    initialized: HashSet<String>,
    /// The id that `slow` was called with, by session.
    slow: HashMap<String, Value>,
    /// Who waits for the client's response, by the question's id.
    questions: HashMap<String, oneshot::Sender<Value>>,
}

/// See the module. Ends with the test's runtime.
#[derive(Clone)]
pub struct Server {
    pub name: &'static str,
    version: &'static str,
    address: SocketAddr,
    state: Arc<Mutex<State>>,
    gate: Arc<Semaphore>,
    changes: broadcast::Sender<Value>,
}

/// What a server does next on a connection.
enum Step {
    /// A whole response: its status, more header lines, and its body unless that is null.
    Whole(u16, String, Value),
    /// The head of a stream, which ends after the last step.
    Stream,
    Event(Value),
    /// An event with only an ID, from which the stream can be resumed.
    Mark(String),
    Gate,
    Delay(Duration),
    Hang,
    Flood,
    /// Greets the name in the client's response, as the result of the request with this id.
    Greet(oneshot::Receiver<Value>, Value),
    /// Sends changes without end, with the id of a subscription.
    Changes(broadcast::Receiver<Value>, Option<Value>),
    Close,
}

pub fn tool(name: &str, is_read_only: bool) -> Value {
    json!({ "name": name, "inputSchema": { "type": "object" }, "annotations": { "readOnlyHint": is_read_only } })
}

impl Server {
    pub async fn start(name: &'static str, version: &'static str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        // Not in order, which is the gateway's job.
        let tools = TOOLS.iter().rev().map(|name| tool(name, *name == "add")).collect();
        let server = Self {
            name,
            version,
            address: listener.local_addr().unwrap(),
            state: Arc::new(Mutex::new(State { tools, ..State::default() })),
            gate: Arc::new(Semaphore::new(0)),
            changes: broadcast::channel(16).0,
        };
        let shared = server.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                stream.set_nodelay(true).unwrap();
                tokio::spawn(shared.clone().serve(Box::new(stream)));
            }
        });
        server
    }

    /// Its path differs from the gateway's.
    pub fn url(&self) -> String {
        format!("http://{}/own/mcp", self.address)
    }

    /// A configuration of its name.
    pub fn config(&self) -> Value {
        config(self.name, &self.url())
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Its one resource.
    pub fn uri(&self) -> String {
        format!("test://{}/readme", self.name)
    }

    pub fn count(&self, method: &str) -> usize {
        self.state().seen.iter().filter(|(_, message)| message["method"] == method).count()
    }

    pub fn last(&self, method: &str) -> (Seen, Value) {
        let last = self.state().seen.iter().rfind(|(_, message)| message["method"] == method).cloned();
        last.unwrap_or_else(|| panic!("{} got no {method}", self.name))
    }

    /// Lets one call of `slow` end.
    pub fn release(&self) {
        self.gate.add_permits(1);
    }

    /// Waits until `count` streams listen for changes.
    pub async fn has_listeners(&self, count: usize) {
        until("listeners at the server", async || (self.changes.receiver_count() == count).then_some(())).await;
    }

    pub fn announce(&self, method: &str, params: Value) {
        self.changes.send(json!({ "jsonrpc": "2.0", "method": method, "params": params })).unwrap();
    }

    #[track_caller]
    pub fn assert_no_violations(&self) {
        assert_eq!(self.state().violations, [""; 0], "at {}", self.name);
    }

    async fn serve(self, mut io: Box<dyn Io>) {
        let mut buffer = Vec::new();
        while let Some(seen) = upstream::read(&mut io, &mut buffer).await {
            let steps = self.plan(seen);
            let is_stream = steps.iter().any(|step| matches!(step, Step::Stream));
            for step in steps {
                if self.take(&mut io, step).await.is_err() {
                    return;
                }
            }
            if is_stream && io.write_all(b"0\r\n\r\n").await.is_err() {
                return;
            }
        }
    }

    /// An error ends the connection.
    async fn take(&self, io: &mut Box<dyn Io>, step: Step) -> io::Result<()> {
        match step {
            Step::Whole(status, headers, body) => {
                let body = if body.is_null() { String::new() } else { body.to_string() };
                let headers = format!("{headers}Content-Type: application/json\r\nContent-Length: {}", body.len());
                io.write_all(format!("HTTP/1.1 {status} Mock\r\n{headers}\r\n\r\n{body}").as_bytes()).await
            }
            Step::Stream => {
                let line = if self.state().is_untyped { "" } else { "Content-Type: text/event-stream\r\n" };
                io.write_all(format!("HTTP/1.1 200 OK\r\n{line}Transfer-Encoding: chunked\r\n\r\n").as_bytes()).await
            }
            Step::Event(message) => event(io, &message).await,
            Step::Mark(id) => chunk(io, &format!("id: {id}\r\ndata:\r\n\r\n")).await,
            Step::Gate => {
                let opened = unless_closed(io, self.gate.acquire()).await;
                self.state().cancelled += usize::from(opened.is_err() && self.is_modern());
                opened.map(|permit| permit.unwrap().forget())
            }
            Step::Delay(delay) => unless_closed(io, tokio::time::sleep(delay)).await,
            Step::Hang => unless_closed(io, std::future::pending()).await,
            Step::Flood => {
                chunk(io, r#"data: {"jsonrpc":"2.0","method":"notifications/message","params":{"data":""#).await?;
                let text = "x".repeat(64 << 10);
                loop {
                    chunk(io, &text).await?;
                    tokio::task::yield_now().await;
                }
            }
            Step::Greet(response, id) => {
                let response = unless_closed(io, response).await?.map_err(io::Error::other)?;
                event(io, &self.success(&id, methods::greeting(&response["result"]))).await
            }
            Step::Changes(mut changes, subscription) => loop {
                let mut change = unless_closed(io, changes.recv()).await?.map_err(io::Error::other)?;
                if let Some(id) = &subscription {
                    change["params"]["_meta"][methods::SUBSCRIPTION] = id.clone();
                }
                event(io, &change).await?;
            },
            Step::Close => Err(io::ErrorKind::ConnectionAborted.into()),
        }
    }
}

/// With the line ends of the Python SDK.
async fn event(io: &mut Box<dyn Io>, message: &Value) -> io::Result<()> {
    chunk(io, &format!("event: message\r\ndata: {message}\r\n\r\n")).await
}

async fn chunk(io: &mut Box<dyn Io>, text: &str) -> io::Result<()> {
    io.write_all(format!("{:x}\r\n{text}\r\n", text.len()).as_bytes()).await
}

async fn unless_closed<T>(io: &mut Box<dyn Io>, future: impl Future<Output = T>) -> io::Result<T> {
    tokio::select! {
        done = future => Ok(done),
        _ = io.read_u8() => Err(io::ErrorKind::ConnectionAborted.into()),
    }
}
