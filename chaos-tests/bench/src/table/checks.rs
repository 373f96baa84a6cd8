//! Shows that a gateway really does the work of a row, before it gets a figure.

use std::{
    fs,
    process::Command,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};
use tokio::{
    task::JoinSet,
    time::{sleep, timeout},
};

use super::{
    contender::Contender,
    peers::Peer,
    rows::{Kind, MANY, Row, bearer, get},
};
use crate::{
    client::{PATIENCE, Target},
    load::Pattern,
};

const OK: &str = "http/1.1 200";

pub async fn check(row: &Row, contender: &Contender) -> Result<()> {
    let Contender { target, tokens, .. } = contender;
    let expect = async |request: &str, parts: &[&str]| {
        let response = target.fetch(request).await?;
        let missing: Vec<_> = parts.iter().filter(|part| !response.contains(**part)).collect();
        ensure!(missing.is_empty(), "the response lacks {missing:?}: {response:.400}");
        Ok(response)
    };
    let requests = row.requests(&tokens.allowed);
    // The upstream responds with the headers that it got.
    let reflected = requests[0].replace("/api/items", "/headers");
    match row.scenario {
        // The load itself checks the upgrade, the echo and the gRPC messages.
        "ws" | "grpc" => {}
        "defaults" => {
            expect(&get("/logged", ""), &[OK, "x-upstream: bench"]).await?;
            await_record(contender, "/logged").await?;
        }
        "metered" => {
            let logged = requests[0].replace("/api/items", "/logged");
            if contender.is_node {
                expect(&logged, &[OK, "x-upstream: bench", r#""rate-limit";r="#, r#""monthly/per-user";r="#]).await?;
                expect(&get("/api/items", ""), &["http/1.1 401"]).await?;
                expect(&get("/api/items", &bearer(&tokens.forged)), &["http/1.1 401"]).await?;
            } else {
                expect(&logged, &[OK, "x-upstream: bench"]).await?;
            }
            await_record(contender, "/logged").await?;

            // A customer's first request of the month opens its account, which the row isn't about.
            let mut connections = JoinSet::new();
            for share in requests.chunks(requests.len().div_ceil(row.connections)) {
                connections.spawn(send_each(target.clone(), share.to_vec()));
            }
            connections.join_all().await.into_iter().collect::<Result<()>>()?;
            contender.add_responses(1 + requests.len());
        }
        "hosts" | "paths" => {
            for index in [0, MANY / 2, MANY - 1] {
                expect(&requests[index], &[OK, "x-upstream: bench", &format!("x-route: r{index}\r\n")]).await?;
            }
            ensure!(!target.fetch(&get("/elsewhere", "")).await?.starts_with(OK), "an unknown route was served");
        }
        "token" | "bearer" => {
            // This also fills the gateway's cache.
            for request in &requests {
                expect(request, &[OK, "x-upstream: bench"]).await?;
            }
            expect(&get("/api/items", ""), &["http/1.1 401"]).await?;
            expect(&get("/api/items", &bearer(&tokens.forged)), &["http/1.1 401"]).await?;
            expect(&get("/api/items", &bearer(&tokens.denied)), &["http/1.1 403"]).await?;
            expect(&requests[0].replacen("GET", "DELETE", 1), &["http/1.1 403"]).await?;
            expect(&requests[0].replace("/api/", "/internal/"), &["http/1.1 403"]).await?;
        }
        "hdr" => {
            let added = ["x-req-a: alpha", "x-req-b: beta", "x-req-c: gamma", "x-resp-a: one", "x-resp-b: two"];
            ensure!(!expect(&reflected, &added).await?.contains("x-drop-me"), "x-drop-me reached the upstream");
        }
        "luahdr" => _ = expect(&reflected, &["x-lua: /headers"]).await?,
        "luajson" => _ = expect(&requests[0], &[r#""user":"edited""#, r#""added":1"#, r#""id":1011"#]).await?,
        "extproc" => _ = expect(&reflected, &["x-ext-proc: 1"]).await?,
        "post" => _ = expect(&requests[0], &[OK, r#""id":1011"#]).await?,
        "cache" => {
            let first = expect(&requests[0], &[OK, "x-serial"]).await?;
            let serial = first.split_inclusive('\n').find(|line| line.starts_with("x-serial")).unwrap_or_default();
            expect(&requests[0], &[OK, serial]).await?;
        }
        "rl" | "rllocal" | "smooth" => {
            // nginx shows no sign of a limit that admits. The rows that reject check the same directives.
            let sign = if contender.is_node { "ratelimit-policy" } else { OK };
            expect(&requests[0], &[OK, sign]).await?;
        }
        "rldeny" | "smoothdeny" => {
            expect(&requests[0], &[OK]).await?;
            for _ in 0..100 {
                if target.fetch(&requests[0]).await?.starts_with("http/1.1 429") {
                    return Ok(());
                }
            }
            bail!("the limit rejects nothing");
        }
        _ if row.peer == Peer::Floor && !contender.is_node => {
            _ = expect(&reflected, &[OK, "x-upstream: bench", &reflected.to_ascii_lowercase()]).await?;
        }
        _ if row.kind == Kind::Http1(Pattern::Reconnect) => {
            expect(&reflected, &[OK, "x-upstream: bench", "x-forwarded-for"]).await?;
            let mut connection = target.connect().await?;
            let closed = async {
                connection.send(&requests[0]).await?;
                connection.end().await;
                anyhow::Ok(())
            };
            timeout(PATIENCE, closed).await.context("the connection stays open")??;
        }
        _ => _ = expect(&get("/headers", ""), &[OK, "x-upstream: bench", "x-forwarded-for"]).await?,
    }
    Ok(())
}

/// After the rounds, a node's usage and Budget must have each metered request exactly once, and its usage each customer.
pub fn check_counts(row: &Row, contender: &Contender) -> Result<()> {
    if row.scenario != "metered" || !contender.is_node {
        return Ok(());
    }
    let mut command = Command::new("python3");
    command.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/compare/customers.py")).arg(contender.directory.path());
    command.arg(contender.tls_port.to_string());
    command.args([contender.tokens.allowed.len(), contender.responses.get()].map(|count| count.to_string()));

    let output = command.output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(())
}

async fn await_record(contender: &Contender, path: &str) -> Result<()> {
    let log = contender.directory.path().join("output.log");
    let until = Instant::now() + PATIENCE;
    while !fs::read_to_string(&log)?.contains(path) {
        ensure!(Instant::now() < until, "the request isn't in the access log");
        sleep(Duration::from_millis(50)).await;
    }
    Ok(())
}

async fn send_each(target: Target, requests: Vec<String>) -> Result<()> {
    let mut connection = target.connect().await?;
    for request in &requests {
        let (status, _) = timeout(PATIENCE, connection.send(request)).await.context("no response")??;
        ensure!(status == 200, "a customer's first request got status {status}");
    }
    Ok(())
}
