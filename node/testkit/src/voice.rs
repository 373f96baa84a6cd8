//! Both ends of a voice conversation, for tests that play the caller and the provider themselves.

pub mod events;
mod peer;
pub mod script;
pub mod site;

use std::{collections::VecDeque, net::SocketAddr, sync::Arc};

use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use base64::{Engine, prelude::BASE64_STANDARD};
use http::{HeaderMap, HeaderName};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::{TcpListener, TcpStream},
    sync::mpsc,
    task::JoinHandle,
};

pub use self::peer::{BINARY, CLOSE, FINAL, Frame, PING, PONG, Peer, TEXT};
use crate::{
    fixtures::streams::upgrade,
    llm::{Gateway, with},
    soon,
};

/// OpenAI's route, with the model `voice`.
pub const REALTIME: &str = "/v1/realtime?model=voice";
/// Gemini's route.
pub const LIVE: &str = "/ws/google.ai.generativelanguage.v1beta.GenerativeService.BidiGenerateContent";

/// Answers each handshake at once, and keeps the connection for [`Provider::accept`].
pub struct Provider {
    pub address: SocketAddr,
    refusals: Arc<Mutex<VecDeque<u16>>>,
    accepted: tokio::sync::Mutex<mpsc::Receiver<(Head, Peer)>>,
    listener: JoinHandle<()>,
}

/// The head of a handshake.
#[derive(Debug)]
pub struct Head {
    /// The second word of the first line: a request's target, or a response's status.
    pub target: String,
    pub headers: HeaderMap,
}

impl Head {
    async fn read(stream: &mut BufReader<TcpStream>) -> Option<Self> {
        let mut lines = stream.lines();
        let target = lines.next_line().await.ok()??.split(' ').nth(1)?.to_owned();

        let mut headers = HeaderMap::new();
        while let Some((name, value)) = lines.next_line().await.ok()??.split_once(':') {
            headers.append(name.parse::<HeaderName>().unwrap(), value.trim().parse().unwrap());
        }
        Some(Self { target, headers })
    }

    /// Empty if there is none.
    pub fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", |value| value.to_str().unwrap())
    }
}

/// The `Sec-WebSocket-Accept` for a key (RFC 6455, 4.2.2).
pub fn accept_for(key: &str) -> String {
    let text = format!("{key}258EAFA5-E914-47DA-95CA-C5AB0DC85B11");
    BASE64_STANDARD.encode(digest(&SHA1_FOR_LEGACY_USE_ONLY, text.as_bytes()))
}

impl Provider {
    pub async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let refusals = Arc::<Mutex<VecDeque<u16>>>::default();
        let (sender, accepted) = mpsc::channel(1024);

        let shared = refusals.clone();
        let listener = tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(answer(stream, shared.clone(), sender.clone()));
            }
        });
        Self { address, refusals, accepted: accepted.into(), listener }
    }

    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Answers one more handshake with this status.
    pub fn refuse_next(&self, status: u16) {
        self.refusals.lock().push_back(status);
    }

    /// The oldest connection that no test has taken yet.
    pub async fn accept(&self) -> (Head, Peer) {
        soon("a connection at the provider", self.accepted.lock().await.recv()).await.unwrap()
    }

    /// The same without waiting.
    pub fn try_accept(&self) -> Option<(Head, Peer)> {
        self.accepted.try_lock().unwrap().try_recv().ok()
    }

    /// A Service at the catalog's prices. `voice` and `scribe` are at OpenAI, and `live` at Gemini; this mock plays both.
    /// `llm` is laid over its settings.
    pub fn service(&self, gateway: &Gateway, name: &str, llm: Value) -> Value {
        let model = |name, config, model| json!({ "name": name, "targets": [{ "config": config, "model": model, "baseModel": model }] });
        let models = [
            model("voice", "oai", "gpt-realtime"),
            model("scribe", "oai", "gpt-4o-transcribe"),
            model("live", "gem", "gemini-2.5-flash-native-audio-preview-09-2025"),
        ];

        let mut service = gateway.service(name, with(json!({ "passThrough": ["REALTIME"], "models": models }), llm));
        for config in service["spec"]["dynamicConfig"]["configs"].as_array_mut().unwrap() {
            config["upstream"]["url"] = json!(self.url());
        }
        service
    }
}

impl Drop for Provider {
    fn drop(&mut self) {
        self.listener.abort();
    }
}

async fn answer(stream: TcpStream, refusals: Arc<Mutex<VecDeque<u16>>>, accepted: mpsc::Sender<(Head, Peer)>) {
    let mut stream = BufReader::new(stream);
    let Some(head) = Head::read(&mut stream).await else { return };

    // A node also probes its providers, with plain requests.
    let refusal = if head.header("upgrade") == "websocket" { refusals.lock().pop_front() } else { Some(404) };
    if let Some(status) = refusal {
        let body = json!({ "error": { "message": "The mock refuses." } }).to_string();
        let headers = format!("Content-Type: application/json\r\nContent-Length: {}\r\nConnection: close", body.len());
        stream.write_all(format!("HTTP/1.1 {status} Refused\r\n{headers}\r\n\r\n{body}").as_bytes()).await.ok();
        return;
    }

    let accept = accept_for(head.header("sec-websocket-key"));
    let headers = format!("Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Accept: {accept}");
    stream.write_all(format!("HTTP/1.1 101 Switching Protocols\r\n{headers}\r\n\r\n").as_bytes()).await.ok();
    accepted.send((head, Peer::server(stream))).await.ok();
}

/// Sends a handshake, and returns the response's head with the connection or the refusal's body.
pub async fn handshake(
    address: SocketAddr,
    host: &str,
    target: &str,
    headers: &[(&str, &str)],
) -> (Head, Result<Peer, String>) {
    let call = headers.iter().fold(upgrade(host, target), |call, (name, value)| call.header(name, value));
    let mut stream = BufReader::new(TcpStream::connect(address).await.unwrap());
    stream.write_all(&call.bytes()).await.unwrap();

    let head = soon("the response to a handshake", Head::read(&mut stream)).await.unwrap();
    if head.target == "101" {
        assert_eq!(head.header("sec-websocket-accept"), "s3pPLMBiTxaQ9kYGzzhZRbK+xOo=");
        return (head, Ok(Peer::client(stream)));
    }

    let mut body = vec![0; head.header("content-length").parse().unwrap_or(0)];
    soon("the body of a refusal", stream.read_exact(&mut body)).await.unwrap();
    (head, Err(String::from_utf8(body).unwrap()))
}

/// Opens a conversation.
///
/// # Errors
/// The status of a refusal, and `CODE: body`.
pub async fn connect(
    address: SocketAddr,
    host: &str,
    target: &str,
    headers: &[(&str, &str)],
) -> Result<Peer, (u16, String)> {
    let (head, result) = handshake(address, host, target, headers).await;
    result.map_err(|body| (head.target.parse().unwrap(), format!("{}: {body}", head.header("x-octelium-error"))))
}
