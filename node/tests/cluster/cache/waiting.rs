//! Requests that wait for another one with the same key.

use serde_json::json;
use tokio::io::AsyncWriteExt;

use crate::{
    fixtures::cache::{Manual, anonymous, begin, cached, told},
    support::{
        cluster::Cluster,
        http::{Connection, get},
        soon, until,
    },
};

/// Six requests that wait. The node's one worker has read them when it answers a later one.
async fn waiters(cluster: &Cluster, target: &str) -> Vec<Connection> {
    let mut waiters = Vec::new();
    for _ in 0..6 {
        waiters.push(begin(cluster, &get("svc", target)).await);
    }
    assert_eq!(cluster.call(&get("svc", "/later").header("Cache-Control", "only-if-cached")).await.status, 504);
    waiters
}

fn assert_no_more_requests(upstream: Manual) {
    assert!(upstream.0.into_std().unwrap().accept().is_err(), "there was another request");
}

#[tokio::test]
async fn waiters_share_a_failure_but_not_what_is_personal_in_it() {
    let cluster = Cluster::start().await;
    let upstream = Manual::behind(&cluster).await;
    for (header, expected) in [
        (Some("X-Reason: busy"), (503, "", "busy")),
        (Some("Set-Cookie: id=1"), (503, "", "")),
        (Some("Cache-Control: private"), (503, "", "")),
        (Some("Vary: X-First"), (503, "", "")),
        (None, (502, "UPSTREAM_CLOSED", "")),
    ] {
        let mut first = begin(&cluster, &get("svc", "/").header("X-First", "1")).await;
        let (mut stream, waiters) = (upstream.next().await, waiters(&cluster, "/").await);
        if let Some(header) = header {
            let head = "HTTP/1.1 503 No\r\nConnection: close\r\nRetry-After: 7\r\nContent-Length: 4";
            stream.write_all(format!("{head}\r\n{header}\r\n\r\nbusy").as_bytes()).await.unwrap();
        }
        drop(stream);
        assert_eq!(first.answer().await.status, expected.0);
        for mut waiter in waiters {
            let answer = waiter.answer().await;
            assert_eq!((answer.short(), answer.header("set-cookie")), ((expected.0, expected.1), None));
            if header.is_some() {
                let got = (&*answer.text(), answer.header("retry-after"), told(&answer));
                assert_eq!(got, (expected.2, Some("7"), "fwd=miss; collapsed"), "{header:?}");
            }
        }
    }
    assert_no_more_requests(upstream);
}

#[tokio::test]
async fn waiters_get_the_stale_response_in_place_of_a_shared_failure() {
    let cluster = Cluster::start().await;
    let upstream = Manual::behind(&cluster).await;
    let mut first = begin(&cluster, &get("svc", "/")).await;
    Manual::respond(upstream.next().await, "max-age=2, stale-if-error=900", "old").await;
    first.answer().await;
    let cached = get("svc", "/").header("Cache-Control", "only-if-cached");
    until("a stale response", async || (cluster.call(&cached).await.status == 504).then_some(())).await;
    first.send(get("svc", "/").bytes()).await;
    let (stream, waiters) = (upstream.next().await, waiters(&cluster, "/").await);
    drop(stream);
    for mut waiter in waiters {
        assert_eq!(waiter.answer().await.text(), "old");
    }
    assert_no_more_requests(upstream);
}

#[tokio::test]
async fn a_slow_request_is_joined_by_one_more_and_not_by_all() {
    let cluster = Cluster::start().await;
    let upstream = Manual::behind(&cluster).await;
    let _first = begin(&cluster, &get("svc", "/")).await;
    let (slow, waiters) = (upstream.next().await, waiters(&cluster, "/").await);
    let second = upstream.next().await;
    Manual::respond(slow, "public", "shared").await;
    Manual::respond(second, "public", "shared").await;
    for mut waiter in waiters {
        assert_eq!(waiter.answer().await.text(), "shared");
    }
    assert_no_more_requests(upstream);
}

#[tokio::test]
async fn nobody_waits_for_a_caller_that_stops_reading() {
    let cluster = Cluster::start().await;
    let upstream = Manual::behind(&cluster).await;
    let url = format!("http://{}", upstream.0.local_addr().unwrap());
    cluster.api.apply(&[anonymous(cached(&url, json!({ "maxSize": 16 << 20 })))]).await;
    // More than the sockets hold.
    let body = "thirteen byte".repeat(1 << 20);
    for (target, rest) in [
        ("/length", format!("Content-Length: {}\r\n\r\n{body}", body.len())),
        ("/chunks", format!("Transfer-Encoding: chunked\r\n\r\n{:x}\r\n{body}\r\n0\r\n\r\n", body.len())),
    ] {
        let mut first = begin(&cluster, &get("svc", target)).await;
        let (mut stream, mut second) = (upstream.next().await, begin(&cluster, &get("svc", target)).await);
        let response = format!("HTTP/1.1 200 OK\r\nConnection: close\r\n{rest}");
        soon("the gateway's reading", stream.write_all(response.as_bytes())).await.unwrap();
        let answer = second.answer().await;
        assert!(matches!(told(&answer), "fwd=miss; collapsed" | "hit"), "{}", told(&answer));
        assert!(answer.body == body.as_bytes() && first.answer().await.body == body.as_bytes(), "{target}");
    }
    assert_no_more_requests(upstream);
}
