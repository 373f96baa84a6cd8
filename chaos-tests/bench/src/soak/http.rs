//! Callers of plain Services, including slow ones, ones that leave, and ones whose upstream fails.

use std::time::Duration;

use anyhow::{Result, ensure};
use tokio::{net::TcpStream, task::spawn_local, time::sleep};

use super::{
    caller::{Caller, Callers},
    get, request,
};
use crate::{
    gateways::DOMAIN,
    upstream::{BODY_BYTES, WEBSOCKET_KEY},
};

/// A part of the upstream's usual body.
pub const FILLER: &str = "xxxxxxxx";
const CLOSE: &str = "Connection: close\r\n";

pub fn start(callers: &mut Callers) {
    for _ in 0..4 {
        callers.add("HTTP/1.1: keep-alive", 40, keep_alive);
    }
    callers.add("HTTP/1.1: a connection for each request", 30, one_each);
    callers.add("HTTP/1.1: a slow head", 1000, slow);
    callers.add("HTTP/1.1: leaving before the response", 100, leaving);
    callers.add("HTTP/1.1: a failing upstream", 100, failing);
    callers.add("HTTP/1.1: a circuit opens and closes", 4000, circuit);
    callers.add("HTTP/2: 200 requests on a connection", 3000, http2);
    callers.add("WebSocket: 10 messages", 200, websocket);
    callers.add("TLS: 10 requests on a connection", 500, secure);
    callers.add("plugins: the cache, Lua and rate limits", 200, cached);
    callers.add("OpenAPI: a valid and an invalid request", 500, validated);
    callers.add("responses: edited, and a write refused", 500, edited);
}

async fn keep_alive(caller: &mut Caller) -> Result<()> {
    caller.expect(&caller.soak.get("guarded", ""), 200, FILLER).await.map(drop)
}

async fn one_each(caller: &mut Caller) -> Result<()> {
    caller.connect().await?.exchange(&caller.soak.get("open", CLOSE)).await?.expect(200, FILLER).map(drop)
}

/// A head that takes a second. Every other one is given up halfway.
async fn slow(caller: &mut Caller) -> Result<()> {
    let (mut connection, request) = (caller.connect().await?, caller.soak.get("open", CLOSE));
    let (first, rest) = request.split_at(request.len() / 2);
    connection.write(first.as_bytes()).await?;
    sleep(Duration::from_secs(1)).await;
    if caller.round.is_multiple_of(2) {
        connection.exchange(rest).await?.expect(200, FILLER)?;
    }
    Ok(())
}

async fn leaving(caller: &mut Caller) -> Result<()> {
    let mut connection = caller.connect().await?;
    connection.write(caller.soak.get("sluggish", "").as_bytes()).await?;
    sleep(Duration::from_millis(20)).await;
    Ok(())
}

/// Its upstream closes without a response.
async fn failing(caller: &mut Caller) -> Result<()> {
    caller.expect(&caller.soak.get("broken", ""), 502, "").await.map(drop)
}

async fn circuit(caller: &mut Caller) -> Result<()> {
    let failing = get("fragile", "/broken", &caller.soak.token);
    let refusal = loop {
        let response = caller.send(&failing).await?;
        if response.status != 502 {
            break response;
        }
    };
    refusal.expect_error("CIRCUIT_OPEN")?;

    loop {
        let response = caller.send(&caller.soak.get("fragile", "")).await?;
        if response.status == 200 {
            return Ok(());
        }
        response.expect_error("CIRCUIT_OPEN")?;
        sleep(Duration::from_millis(500)).await;
    }
}

async fn http2(caller: &mut Caller) -> Result<()> {
    let stream = TcpStream::connect(caller.member().node.address).await?;
    stream.set_nodelay(true)?;
    let (mut client, connection) = h2::client::handshake(stream).await?;
    let connection = spawn_local(connection);
    for _ in 0..25 {
        let mut responses = Vec::new();
        for _ in 0..8 {
            client = client.ready().await?;
            let request = http::Request::get(format!("http://guarded.{DOMAIN}/api/users"))
                .header("authorization", format!("Bearer {}", caller.soak.token))
                .body(())?;
            caller.member().owe(1);
            responses.push(client.send_request(request, true)?.0);
        }
        for response in responses {
            let (mut response, mut bytes) = (response.await?, 0);
            while let Some(data) = response.body_mut().data().await {
                let length = data?.len();
                response.body_mut().flow_control().release_capacity(length)?;
                bytes += length;
            }
            let status = response.status();
            ensure!(status == 200 && bytes == BODY_BYTES, "a request got status {status} with {bytes} bytes");
        }
        sleep(Duration::from_millis(120)).await;
    }
    drop(client);
    Ok(connection.await??)
}

async fn websocket(caller: &mut Caller) -> Result<()> {
    let upgrade = "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n";
    let request = caller.soak.get("socket", &format!("{upgrade}Sec-WebSocket-Key: {WEBSOCKET_KEY}\r\n"));
    let mut connection = caller.connect().await?;
    connection.exchange(&request).await?.expect(101, "")?;
    for _ in 0..10 {
        connection.echo(&[b'f'; 64]).await?;
    }
    Ok(())
}

async fn secure(caller: &mut Caller) -> Result<()> {
    let mut connection = caller.member().secure.connect_to(&format!("guarded.{DOMAIN}")).await?;
    for _ in 0..10 {
        caller.member().owe(1);
        connection.exchange(&caller.soak.get("guarded", "")).await?.expect(200, FILLER)?;
    }
    Ok(())
}

/// Each round has a new URL, and so a new entry in the cache and a new counter.
async fn cached(caller: &mut Caller) -> Result<()> {
    let request = caller.soak.get("catalog", "").replace("/api/users", &format!("/cacheable/{}", caller.round));
    for outcome in ["stored", "hit"] {
        let response = caller.expect(&request, 200, FILLER).await?;
        let has = |name, part| response.headers(name).any(|value| value.contains(part));
        ensure!(has("cache-status", outcome) && has("x-for", "caller"), "expected `{outcome}`, but got {response}");
    }
    caller.expect(&request, 429, "").await.map(drop)
}

async fn validated(caller: &mut Caller) -> Result<()> {
    for (body, status, text) in [(r#"{"title": "Late"}"#, 200, "Late"), (r#"{"title": 7}"#, 400, "BODY_MISMATCH")] {
        caller.expect(&request("shop", "/issues", &caller.soak.key, body), status, text).await?;
    }
    Ok(())
}

/// The body is so long that matches span its pieces.
async fn edited(caller: &mut Caller) -> Result<()> {
    let page = caller.soak.get("edited", "").replace("/api/users", "/bytes/70000");
    let response = caller.expect(&page, 200, "").await?;
    ensure!(response.body == "y".repeat(1000), "the text wasn't replaced: {response}");
    ensure!(response.headers("cache-control").any(|value| value.contains("max-age=600")), "no expiry: {response}");
    caller.expect(&request("edited", "/", &caller.soak.key, "{}"), 403, "").await.map(drop)
}
