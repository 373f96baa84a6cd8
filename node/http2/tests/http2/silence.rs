//! Connections to upstreams that fall silent: dead ones are avoided and closed, busy ones are used again.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use http::Request;
use octelium_http::Body;
use octelium_http1::{Drain, PoolLimits, SendError};
use octelium_http2::{Limits, Pool, serve};
use tokio::io::{DuplexStream, copy_bidirectional, duplex};
use tokio::sync::watch;
use tokio::task::spawn_local;
use tokio::time::{Instant, sleep, timeout};

use crate::support::{act, full, run, text, ticks};
use crate::upstream::{Dial, all, request};

/// Whether a relay carries bytes, for each connection.
type Switches = Rc<RefCell<Vec<watch::Sender<bool>>>>;

/// An upstream behind a relay. It never answers `/hang`, and `/events` has a message each hour. New connections start like the
/// first one if `is_shared`.
fn relayed(is_shared: bool) -> (Dial<impl Fn(DuplexStream)>, Switches) {
    let handler = act(async |request: Request<Body>| match request.uri().path() {
        "/hang" => std::future::pending().await,
        "/events" => {
            let body = ticks(1, Duration::from_secs(3000));
            http::Response::builder().header("content-type", "text/event-stream").body(body).unwrap()
        }
        _ => text(full("ok")),
    });
    let switches = Switches::default();
    let known = switches.clone();
    let dial = Dial::new(move |mut io| {
        let (handler, (mut near, far)) = (handler.clone(), duplex(64 << 10));
        spawn_local(async move { serve(far, &Limits::default(), &*handler, &Drain::new()).await.ok() });
        known.borrow_mut().push(watch::Sender::new(true));
        let mut carries = known.borrow()[if is_shared { 0 } else { known.borrow().len() - 1 }].subscribe();
        spawn_local(async move {
            let mut copying = std::pin::pin!(copy_bidirectional(&mut io, &mut near));
            loop {
                let is_on = *carries.borrow_and_update();
                tokio::select! {
                    biased;
                    changed = carries.changed() => if changed.is_err() { return },
                    _ = &mut copying, if is_on => return,
                }
            }
        });
    });
    (dial, switches)
}

async fn get(pool: &Pool, dial: &Dial<impl Fn(DuplexStream)>, path: &str) -> Result<http::Response<Body>, SendError> {
    pool.send("k", dial, request("GET", path, Body::empty())).await
}

#[test]
fn after_a_caller_gave_up_a_dead_connection_gets_no_streams() {
    run(async {
        let ((dial, switches), pool) = (relayed(false), Pool::new(PoolLimits::default()));
        let events = get(&pool, &dial, "/events").await.unwrap();
        switches.borrow()[0].send_replace(false);
        let died_at = Instant::now();
        timeout(Duration::from_millis(200), get(&pool, &dial, "/")).await.unwrap_err();
        timeout(Duration::from_millis(200), get(&pool, &dial, "/")).await.unwrap().unwrap();
        assert_eq!(dial.dialed.get(), 2);
        all(events).await.unwrap_err();
        assert_eq!(died_at.elapsed().as_secs(), 60, "its streams end when the probe has had its time");
    });
}

#[test]
fn a_dead_connection_is_found_although_nobody_gives_up() {
    for (is_waited_for, seconds) in [(true, 2), (false, 31)] {
        run(async {
            let ((dial, switches), pool) = (relayed(false), Pool::new(PoolLimits::default()));
            get(&pool, &dial, "/").await.unwrap();
            sleep(Duration::from_millis(1)).await;
            switches.borrow()[0].send_replace(false);
            tokio::select! {
                _ = get(&pool, &dial, "/"), if is_waited_for => panic!("nobody answers it"),
                next = async {
                    sleep(Duration::from_secs(seconds)).await;
                    get(&pool, &dial, "/").await
                } => assert_eq!((next.unwrap().status().as_u16(), dial.dialed.get()), (200, 2)),
            }
        });
    }
}

#[test]
fn a_connection_that_answers_its_probes_stays_in_use() {
    run(async {
        let ((dial, _switches), pool) = (relayed(false), Pool::new(PoolLimits::default()));
        let events = get(&pool, &dial, "/events").await.unwrap();
        for _ in 0..20 {
            timeout(Duration::from_secs(2), get(&pool, &dial, "/hang")).await.unwrap_err();
            sleep(Duration::from_millis(1)).await;
        }
        assert_eq!((all(events).await.unwrap(), dial.dialed.get()), (b"tick".to_vec(), 1));
    });
}

#[test]
fn an_upstream_that_is_busy_for_a_while_loses_no_request() {
    run(async {
        let ((dial, switches), pool) = (relayed(true), Pool::new(PoolLimits::default()));
        get(&pool, &dial, "/").await.unwrap();
        switches.borrow()[0].send_replace(false);
        let later = async {
            sleep(Duration::from_secs(5)).await;
            get(&pool, &dial, "/").await
        };
        let busy = async {
            sleep(Duration::from_secs(40)).await;
            switches.borrow()[0].send_replace(true);
        };
        let (first, later, ()) = tokio::join!(get(&pool, &dial, "/"), later, busy);
        assert_eq!([first, later].map(|response| response.unwrap().status()), [200; 2]);
    });
}
