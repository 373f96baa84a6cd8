//! What each row measures, and the requests that it sends.

use serde_json::json;

use super::peers::Peer::{self, Envoy, FewerCustomers, Floor, HaProxy, Nginx};
use crate::{
    client::SERVER_NAME,
    load::Pattern::{self, KeepAlive, Paced, Reconnect, Rejected, WebSocket},
    upstream::{BODY_BYTES, WEBSOCKET_KEY},
};

/// The number of hosts, path rules, rate-limit keys and customers.
pub const MANY: usize = 1000;

pub struct Row {
    pub name: &'static str,
    pub title: &'static str,
    pub peer: Peer,
    /// Names the configuration, in `compare/start.py` for the node and in `peers.rs` for the peer.
    pub scenario: &'static str,
    pub is_tls: bool,
    pub connections: usize,
    pub body_bytes: usize,
    pub kind: Kind,
    /// For the scenario `metered`: the Users whose keys come in turn.
    pub customers: usize,
}

#[derive(Clone, Copy, PartialEq)]
pub enum Kind {
    /// CPU time for a request, or the 99.9th percentile of latency if the load is paced.
    Http1(Pattern),
    /// CPU time for a request.
    Http2 {
        streams: usize,
    },
    IdleMemory,
    /// The percentage of a core that is used without any request.
    IdleCpu,
    ConnectionMemory,
    FileSize,
}

/// A row with the usual load, whose scenario has its name.
const fn row(name: &'static str, peer: Peer, title: &'static str) -> Row {
    let kind = Kind::Http1(KeepAlive);
    Row {
        name,
        title,
        peer,
        scenario: name,
        is_tls: false,
        connections: 64,
        body_bytes: BODY_BYTES,
        kind,
        customers: 0,
    }
}

/// A row whose gateways only forward.
const fn plain(name: &'static str, peer: Peer, title: &'static str) -> Row {
    Row { scenario: "h1", ..row(name, peer, title) }
}

/// A row whose requests count in a Budget.
const fn metered(name: &'static str, customers: usize, peer: Peer, title: &'static str) -> Row {
    Row { scenario: "metered", customers, ..row(name, peer, title) }
}

#[rustfmt::skip]
pub const ROWS: &[Row] = &[
    row("defaults", Nginx, "HTTP/1.1 with the default access log, and the node's records"),
    plain("h1", Nginx, "HTTP/1.1"),
    plain("floor", Floor, "HTTP/1.1, beside a forwarder that only copies"),
    Row { connections: 32, kind: Kind::Http1(Reconnect), ..plain("close", HaProxy, "A new connection for each request") },
    Row { is_tls: true, ..plain("tls", Nginx, "HTTP/1.1 over TLS") },
    Row { is_tls: true, connections: 16, kind: Kind::Http1(Reconnect),
        ..plain("tlsnew", HaProxy, "A full TLS handshake for each request") },
    Row { is_tls: true, connections: 4, kind: Kind::Http2 { streams: 10 },
        ..plain("h2", HaProxy, "HTTP/2 over TLS to HTTP/1.1, 4 × 10 streams") },
    Row { is_tls: true, connections: 4, kind: Kind::Http2 { streams: 100 },
        ..plain("h2many", HaProxy, "HTTP/2 over TLS to HTTP/1.1, 4 × 100 streams") },
    Row { is_tls: true, connections: 4, kind: Kind::Http2 { streams: 64 },
        ..row("h2up", HaProxy, "HTTP/2 over TLS to HTTP/2, 4 × 64 streams") },
    Row { connections: 4, kind: Kind::Http2 { streams: 64 }, ..row("grpc", HaProxy, "gRPC, 4 × 64 streams") },
    Row { connections: 8, body_bytes: 1 << 20, ..row("big", HaProxy, "Responses of 1 MiB") },
    row("post", HaProxy, "POST with 1 KiB"),
    Row { kind: Kind::Http1(WebSocket), ..row("ws", HaProxy, "A WebSocket message of 64 bytes and its echo") },
    row("hosts", HaProxy, "1,000 hosts"),
    row("paths", HaProxy, "1,000 path rules"),
    row("token", Envoy, "An access token and three rules"),
    Row { scenario: "bearer", ..row("jwt", Envoy, "Another issuer's JWT and three rules") },
    Row { scenario: "bearer", ..row("jwtmany", Envoy, "The same with 2,000 JWTs in turn") },
    row("hdr", Nginx, "Six header rules"),
    row("luahdr", Nginx, "Lua sets a header"),
    row("luajson", Nginx, "Lua edits 1 KiB of JSON"),
    row("extproc", Envoy, "An external processor sets a header"),
    row("cache", Nginx, "A cache hit"),
    row("rl", Nginx, "A `STRICT` rate limit admits, 1,000 keys"),
    Row { kind: Kind::Http1(Rejected), ..row("rldeny", Nginx, "A `STRICT` rate limit rejects") },
    row("rllocal", Nginx, "A `LOCAL` rate limit admits, 1,000 keys"),
    row("smooth", Nginx, "A `SMOOTH` rate limit admits, 1,000 keys"),
    Row { kind: Kind::Http1(Rejected), ..row("smoothdeny", Nginx, "A `SMOOTH` rate limit rejects") },
    metered("metered", 1, Nginx, "An API key, a burst limit and a monthly Budget in requests, with the access log"),
    metered("metered1k", MANY, Nginx, "The same with 1,000 customers in turn"),
    metered("metered100k", 100 * MANY, FewerCustomers, "The same with 100,000 customers in turn"),
    Row { connections: 32, kind: Kind::Http1(Paced(4000)), ..plain("p999", Nginx, "Latency: p99.9 at 4,000 requests/s") },
    Row { kind: Kind::IdleMemory, ..plain("idle", HaProxy, "Memory: idle, with one Service") },
    Row { kind: Kind::IdleCpu, ..plain("idlecpu", Envoy, "CPU: idle, with one Service") },
    Row { connections: 5000, kind: Kind::ConnectionMemory,
        ..plain("conns", HaProxy, "Memory: each of 5,000 idle connections") },
    Row { kind: Kind::FileSize, ..plain("size", Envoy, "Size: the stripped program") },
];

impl Row {
    /// Whether these names select it. No names select all rows but those that take minutes to set up.
    pub fn is_among(&self, names: &[String]) -> bool {
        if names.is_empty() { self.customers <= MANY } else { names.iter().any(|name| name == self.name) }
    }

    /// The requests that the load sends in turn.
    pub fn requests(&self, tokens: &[String]) -> Vec<String> {
        let many = |request: fn(usize) -> String| (0..MANY).map(request).collect();
        match self.scenario {
            "hosts" => many(|index| get("/api/items", "").replace(SERVER_NAME, &format!("h{index}.{SERVER_NAME}"))),
            "paths" => many(|index| get(&format!("/svc{index}/items"), "")),
            "rl" | "rllocal" | "smooth" => many(|index| get("/api/items", &format!("X-Api-Key: client-{index}\r\n"))),
            "rldeny" | "smoothdeny" => vec![get("/api/items", "X-Api-Key: client-0\r\n")],
            "token" | "bearer" => {
                let count = if self.name == "jwtmany" { tokens.len() } else { 1 };
                tokens[..count].iter().map(|token| get("/api/items", &bearer(token))).collect()
            }
            "metered" => tokens.iter().map(|key| get("/api/items", &bearer(key))).collect(),
            "hdr" => vec![get("/api/items", "X-Drop-Me: 1\r\n")],
            "big" => vec![get(&format!("/bytes/{}", self.body_bytes), "")],
            "cache" => vec![get("/cacheable", "")],
            "post" | "luajson" => vec![post()],
            "ws" => {
                let upgrade = "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n";
                vec![get("/socket/", &format!("{upgrade}Sec-WebSocket-Key: {WEBSOCKET_KEY}\r\n"))]
            }
            _ if self.kind == Kind::Http1(Reconnect) => vec![get("/api/items", "Connection: close\r\n")],
            _ => vec![get("/api/items", "")],
        }
    }
}

/// `headers` are whole lines.
pub fn get(path: &str, headers: &str) -> String {
    format!("GET {path} HTTP/1.1\r\nHost: {SERVER_NAME}\r\nUser-Agent: bench\r\nAccept: */*\r\n{headers}\r\n")
}

pub fn bearer(token: &str) -> String {
    format!("Authorization: Bearer {token}\r\n")
}

/// A request with 1 KiB of JSON.
fn post() -> String {
    let item = |id| json!({ "id": id, "name": "some item", "tags": ["a", "b"], "active": true, "score": 98.76 });
    let mut body = json!({ "user": "u1", "items": (1000..1012).map(item).collect::<Vec<_>>(), "note": "" });
    body["note"] = "x".repeat(BODY_BYTES - body.to_string().len()).into();
    let head = get("/api/items", &format!("Content-Type: application/json\r\nContent-Length: {BODY_BYTES}\r\n"));
    format!("{}{body}", head.replacen("GET", "POST", 1))
}
