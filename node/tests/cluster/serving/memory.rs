//! The memory budget, with a limit that only the node knows. `extended` has one that the kernel enforces.

use std::{fs, time::Duration};

use bytes::Bytes;
use futures_util::future::join_all;
use tokio::{io::AsyncReadExt, net::TcpStream, time::timeout};

use crate::{
    fixtures::{
        cache::stats,
        memory::{Stage, chat},
    },
    support::{
        PATIENCE,
        http::{Call, Connection, full, get, post},
        process::command,
        soon, until,
    },
};

/// The bytes in each of the node's sockets to callers and to the upstream, unless it is empty.
fn queued(stage: &Stage) -> Vec<usize> {
    const ESTABLISHED: &str = "01";
    let [own, upstream] = [stage.node.http, stage.upstream].map(|address| format!("0100007F:{:04X}", address.port()));
    let table = fs::read_to_string("/proc/net/tcp").unwrap();
    let rows = table.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
    let rows = rows.filter(|row| row[3] == ESTABLISHED && (row[1] == own || row[2] == upstream));
    let bytes = rows.map(|row| row[4].split(':').map(|hex| usize::from_str_radix(hex, 16).unwrap()).sum::<usize>());
    bytes.filter(|bytes| *bytes > 0).collect()
}

#[tokio::test]
async fn a_caller_that_stops_reading_pins_little_in_both_sockets() {
    const READERS: usize = 8;
    // The kernel would widen its buffers for a transfer that has been fast.
    const READ_BYTES: usize = 4 << 20;
    let stage = Stage::start(command(&[]), &[], false).await;
    let (mut http1, mut http2) = (Vec::new(), Vec::new());
    for _ in 0..READERS / 2 {
        let mut stream = stage.slow_reader("/endless").await;
        soon("a fast start", stream.read_exact(&mut vec![0; READ_BYTES])).await.unwrap();
        http1.push(stream);

        // With such windows, only the socket holds the node up.
        let mut builder = h2::client::Builder::new();
        builder.initial_window_size(1 << 30).initial_connection_window_size(1 << 30);
        let (mut client, mut connection) = builder.handshake::<_, Bytes>(stage.connect().await).await.unwrap();
        let request = http::Request::get(format!("http://{}/100000000", full("plain")));
        let request = request.header("authorization", format!("Bearer {}", stage.token)).body(()).unwrap();
        let (response, _) = client.send_request(request, true).unwrap();
        let reading = async {
            let (mut body, mut read) = (response.await.unwrap().into_body(), 0);
            while read < READ_BYTES {
                read += body.data().await.unwrap().unwrap().len();
            }
            body
        };
        let body = tokio::select! {
            body = soon("a fast start", reading) => body,
            ended = &mut connection => panic!("{ended:?}"),
        };
        http2.push((client, connection, body));
    }
    let mut before = Vec::new();
    let pinned: usize = until("all transfers to stall", async || {
        let now = queued(&stage);
        (std::mem::replace(&mut before, now.clone()) == now && now.len() == 2 * READERS).then(|| now.iter().sum())
    })
    .await;
    assert!(pinned / READERS < 640 << 10, "{before:?}");
}

#[cfg(feature = "lua")]
#[tokio::test]
async fn one_script_gets_all_its_memory_under_the_charts_limit_with_many_workers() {
    let stage = Stage::start(command(&[]), &["--memory-bytes-max", "1GiB", "--workers", "8"], true).await;
    assert_eq!(stage.call(post("lua", "/1", "66000")).await.short(), (500, "SCRIPT_FAILED"));
    until("a call of 62 MiB", async || (stage.call(post("lua", "/1", "63488")).await.status == 200).then_some(()))
        .await;
}

/// Adds slow readers until `holds`. What the node frees meanwhile can end the pressure at any moment.
async fn press(stage: &Stage, readers: &mut Vec<TcpStream>, step: usize, what: &str, holds: impl AsyncFn() -> bool) {
    loop {
        let has_held = until(what, async || match stage.gauge("pressure").await < step {
            true => Some(false),
            false => holds().await.then_some(true),
        });
        if has_held.await {
            return;
        }
        assert!(readers.len() < 2000, "no pressure for {what}");
        // The last step must be reached before the one below it has ended the stalled readers.
        let more = (0..if step < 3 { 4 } else { 16 }).map(|_| stage.slow_reader("/endless"));
        readers.extend(join_all(more).await);
    }
}

/// Whether these bytes of a request are refused. If they are admitted, there may be no response.
async fn is_refused(stage: &Stage, bytes: &[u8]) -> bool {
    let mut stream = stage.connect().await;
    let asking = async {
        tokio::io::AsyncWriteExt::write_all(&mut stream, bytes).await.ok()?;
        let mut head = [0; 4096];
        let length = stream.read(&mut head).await.ok()?;
        Some(head.starts_with(b"HTTP/1.1 503") && String::from_utf8_lossy(&head[..length]).contains("OVERLOADED"))
    };
    timeout(Duration::from_secs(3), asking).await == Ok(Some(true))
}

#[tokio::test]
async fn a_node_short_of_memory_sheds_caches_and_large_requests_and_recovers() {
    let stage = Stage::start(command(&[]), &["--memory-bytes-max", "160MiB"], cfg!(feature = "lua")).await;
    assert_eq!(stage.gauge("limit_bytes").await, 160 << 20);
    stage.fill_cache(8).await;
    until("a full cache", async || (stats(&stage.api).await.entries == 8).then_some(())).await;

    // They take most of their memory in sockets.
    let mut readers = Vec::new();
    press(&stage, &mut readers, 1, "a smaller cache", async || stats(&stage.api).await.entries <= 4).await;

    let bytes = |call: Call| call.token(&stage.token).bytes();
    let large =
        [post("plain", "/1", vec![0; 1 << 20]), chat(1 << 20), get("plain", "/1048576"), post("lua", "/1", "4096")];
    let large = &large[..if cfg!(feature = "lua") { 4 } else { 3 }];
    for call in large {
        // The refusal doesn't wait for the body.
        let mut start = bytes(call.clone());
        start.truncate(2048);
        press(&stage, &mut readers, 2, &call.target, async || is_refused(&stage, &start).await).await;
    }
    let head = bytes(Call::new("PUT", "plain", "/sink").header("transfer-encoding", "chunked"));
    let chunked = [head, b"40001\r\n".to_vec(), vec![0; 0x40001]].concat();
    press(&stage, &mut readers, 2, "an undeclared length", async || is_refused(&stage, &chunked).await).await;

    press(&stage, &mut readers, 3, "the end of a slow reader", async || {
        let _one_more = stage.slow_reader("/endless").await;
        stage.assert_small_requests_pass().await;
        fs::read_to_string(stage.directory.path().join("access.log")).unwrap().contains("too slowly")
    })
    .await;
    let mut health = Connection::plain(stage.node.metrics.unwrap()).await;
    assert_eq!(health.call(&get("metrics", "/readyz")).await.status, 200);

    // Callers that stalled before the pressure began don't keep it up.
    let relief = async {
        while stage.gauge("pressure").await >= 2 {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    timeout(3 * PATIENCE, relief).await.expect("stalled responses are ended");

    drop(readers);
    until("the memory's return", async || (stage.gauge("used_bytes").await < 80 << 20).then_some(())).await;
    until("the end of the pressure", async || (stage.gauge("pressure").await == 0).then_some(())).await;
    for call in large {
        assert_eq!(stage.call(call.clone()).await.short(), (200, ""), "{}", call.target);
    }
    until("a full cache again", async || {
        stage.fill_cache(8).await;
        (stats(&stage.api).await.entries >= 8).then_some(())
    })
    .await;
}
