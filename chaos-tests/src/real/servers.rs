//! What the nodes call: a model with batches, an MCP server, an API for refunds, an upstream that wants a Secret, and an OpenID
//! provider. The first three note in the history what reaches them.

#[path = "../../bench/src/login/oidc.rs"]
pub mod oidc;

use std::{
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
};

use anyhow::{Context, Result, ensure};
use octelium_consensus::spawn::boxed;
use serde_json::{Value, json};
use tokio::{
    io::{AsyncRead, AsyncWrite, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    task::JoinSet,
};

use self::oidc::Provider;
use super::{
    client::Message,
    features::{approvals, batches},
    history::History,
    models,
};

/// The text of a tool's result.
pub const NOTED: &str = "noted";
/// The upstream's answer if its credential is what the caller has sent as `X-Expected`.
pub const AS_EXPECTED: &str = "as expected";
/// The MCP server hangs up on one of so many calls, which must not make a node send it again.
const HANGS_UP_EVERY: usize = 16;

/// They serve as long as this lives.
pub struct Servers {
    /// Of all but the provider.
    pub upstream: SocketAddr,
    pub provider: Arc<Provider>,
    _tasks: JoinSet<()>,
}

/// A status, header lines and a body.
type Reply = (u16, String, String);

impl Servers {
    /// # Errors
    /// If there is no port at `host`.
    pub async fn start(host: Ipv4Addr, history: Arc<History>) -> Result<Self> {
        let (plain, secure) = (TcpListener::bind((host, 0)).await?, TcpListener::bind((host, 0)).await?);
        let (upstream, provider) = (plain.local_addr()?, Arc::new(Provider::new(secure.local_addr()?)?));
        let (mut tasks, shared) = (JoinSet::new(), provider.clone());
        tasks.spawn(boxed(accept(plain, move |stream| upstream_connection(stream, history.clone()))));
        tasks.spawn(boxed(accept(secure, move |stream| provider_connection(stream, shared.clone()))));
        Ok(Self { upstream, provider, _tasks: tasks })
    }
}

/// Serves each connection until that fails.
pub async fn accept<F>(listener: TcpListener, serve: impl Fn(TcpStream) -> F)
where
    F: Future<Output = Result<()>> + Send + 'static,
{
    let mut connections = JoinSet::new();
    loop {
        // An error is that of a connection which a killed node has left behind.
        if let Ok((stream, _)) = listener.accept().await {
            connections.spawn(boxed(serve(stream)));
        }
        while connections.try_join_next().is_some() {}
    }
}

async fn send(stream: &mut (impl AsyncRead + AsyncWrite + Unpin), (status, headers, body): Reply) -> Result<()> {
    let head = format!("HTTP/1.1 {status} OK\r\n{headers}Content-Type: application/json");
    stream.write_all(format!("{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len()).as_bytes()).await?;
    Ok(stream.flush().await?)
}

async fn provider_connection(stream: TcpStream, provider: Arc<Provider>) -> Result<()> {
    let mut stream = provider.tls.accept(stream).await?;
    loop {
        let request = Message::read(&mut stream).await?;
        let body = provider.respond(request.second_word(), &request.body)?.to_string();
        send(&mut stream, (200, String::new(), body)).await?;
    }
}

async fn upstream_connection(mut stream: TcpStream, history: Arc<History>) -> Result<()> {
    stream.set_nodelay(true)?;
    loop {
        let request = Message::read(&mut stream).await?;
        let reply = match request.second_word() {
            "/v1/chat/completions" => {
                models::provide(&mut stream, &request, &history).await?;
                continue;
            }
            "/mcp" => serve_tools(&request, &history)?,
            approvals::PATH => (200, String::new(), approvals::serve(&request, &history)?),
            target if target.starts_with("/v1/") => (200, String::new(), batches::provider::serve(&request, &history)?),
            _ if request.header("authorization") == request.header("x-expected") => {
                (200, String::new(), AS_EXPECTED.to_owned())
            }
            _ => (200, String::new(), "another credential".to_owned()),
        };
        send(&mut stream, reply).await?;
    }
}

/// A legacy server with sessions, and one tool whose argument is the call's number.
fn serve_tools(request: &Message, history: &History) -> Result<Reply> {
    let message: Value = serde_json::from_str(&request.body)?;
    let Some(id) = message.get("id") else { return Ok((202, String::new(), String::new())) };
    let mut headers = String::new();
    let (member, value) = match message["method"].as_str().unwrap_or_default() {
        "initialize" => {
            headers = format!("Mcp-Session-Id: {}\r\n", uuid::Uuid::new_v4());
            let (version, info) = (&message["params"]["protocolVersion"], json!({ "name": "mock", "version": "1" }));
            ("result", json!({ "protocolVersion": version, "capabilities": { "tools": {} }, "serverInfo": info }))
        }
        "tools/list" => ("result", json!({ "tools": [{ "name": "note", "inputSchema": { "type": "object" } }] })),
        "tools/call" => {
            let number = message["params"]["arguments"]["number"].as_u64().context("no number")? as usize;
            let session = request.header("mcp-session-id").unwrap_or_default().to_owned();
            history.inner.lock().tool_calls.get_mut(number).context("no such call")?.arrivals.push(session);
            ensure!(!number.is_multiple_of(HANGS_UP_EVERY), "it hangs up");
            ("result", json!({ "content": [{ "type": "text", "text": NOTED }] }))
        }
        _ => ("error", json!({ "code": -32601, "message": "no such method" })),
    };
    Ok((200, headers, json!({ "jsonrpc": "2.0", "id": id, member: value }).to_string()))
}
