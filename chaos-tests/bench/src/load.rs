//! The load generator: several connections, with one request at a time on each. It checks every response.

use std::{
    mem,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};
use parking_lot::Mutex;
use tokio::{
    sync::mpsc::{self, Receiver, Sender},
    task::JoinSet,
    time::{sleep, timeout},
};

use crate::{
    client::{PATIENCE, Target},
    llm::chat,
};

/// A masked binary WebSocket frame with 64 bytes.
const FRAME: [u8; 70] = {
    let mut frame = [b'x'; _];
    (frame[0], frame[1]) = (0x82, 0x80 | 64);
    frame
};

#[derive(Clone, Copy, PartialEq)]
pub enum Pattern {
    /// The next request follows the response.
    KeepAlive,
    /// So many requests a second in all. Latency counts from when a request was due, so a stall can't hide itself.
    Paced(u32),
    /// Each request has a new connection.
    Reconnect,
    /// The request is an upgrade, and echoed messages count.
    WebSocket,
    /// Like `KeepAlive`, but only responses with 429 count. A rate limit admits a few others.
    Rejected,
}

/// What a response must be. Any other is a failure.
#[derive(Clone, Copy, PartialEq)]
pub enum Expected {
    /// A body of at least this size.
    BytesMin(usize),
    /// The whole chat of the mock provider.
    Chat,
    /// The whole chat, with this line in its head.
    ChatWith(&'static str),
    /// The whole chat, but its latency ends at the first token.
    FirstToken,
    /// A body that has this text.
    Text(&'static str),
}

pub struct Load {
    pub target: Target,
    /// They are sent in turn.
    pub requests: Vec<String>,
    pub connections: usize,
    pub pattern: Pattern,
    pub expected: Expected,
}

struct Shared {
    load: Load,
    latencies: Mutex<Vec<Duration>>,
    is_stopping: AtomicBool,
}

/// A load that is being sent.
pub struct Running {
    shared: Arc<Shared>,
    connections: JoinSet<Result<()>>,
}

impl Load {
    /// The latencies of the requests within `window`, in ascending order.
    pub async fn run(self, window: Duration) -> Result<Vec<Duration>> {
        let running = self.start();
        sleep(window).await;
        let mut latencies = running.take_latencies();
        running.stop().await?;
        ensure!(!latencies.is_empty(), "no request got a response");
        latencies.sort_unstable();
        Ok(latencies)
    }

    pub fn start(self) -> Running {
        let shared = Arc::new(Shared { load: self, latencies: Mutex::default(), is_stopping: AtomicBool::new(false) });
        let (mut connections, mut senders) = (JoinSet::new(), Vec::new());
        for index in 0..shared.load.connections {
            let (sender, due) = mpsc::channel(1024);
            senders.push(sender);
            connections.spawn(send(shared.clone(), index, due));
        }
        if let Pattern::Paced(rate) = shared.load.pattern {
            // A thread, because tokio's timers are up to a millisecond late.
            thread::spawn(move || pace(&senders, rate));
        }
        Running { shared, connections }
    }
}

impl Running {
    /// The latencies of the requests that have ended since the last call.
    pub fn take_latencies(&self) -> Vec<Duration> {
        mem::take(&mut self.shared.latencies.lock())
    }

    /// Waits for the requests in flight, and returns the latencies not yet taken. Fails if any request has failed since
    /// the start.
    pub async fn stop(self) -> Result<Vec<Duration>> {
        self.shared.is_stopping.store(true, Relaxed);
        let ends = timeout(PATIENCE, self.connections.join_all()).await.context("a request got no response")?;
        ends.into_iter().collect::<Result<()>>()?;
        Ok(mem::take(&mut self.shared.latencies.lock()))
    }
}

/// Tells the connections in turn when a request is due, until one of them ends.
fn pace(connections: &[Sender<Instant>], rate: u32) {
    let mut due = Instant::now();
    for connection in connections.iter().cycle() {
        due += Duration::from_secs(1) / rate;
        thread::sleep(due.saturating_duration_since(Instant::now()));
        if connection.blocking_send(due).is_err() {
            return;
        }
    }
}

async fn send(shared: Arc<Shared>, index: usize, mut due: Receiver<Instant>) -> Result<()> {
    let Load { target, requests, connections, pattern, expected } = &shared.load;
    let mut connection = target.connect().await?;
    if *pattern == Pattern::WebSocket {
        let (status, _) = connection.send(&requests[0]).await?;
        ensure!(status == 101, "an upgrade got status {status}");
    }
    for request in requests.iter().cycle().skip(index * requests.len() / connections) {
        let start = match pattern {
            Pattern::Paced(_) => due.recv().await,
            _ => Some(Instant::now()),
        };
        let Some(start) = start.filter(|_| !shared.is_stopping.load(Relaxed)) else { break };
        let mut first_token = None;
        if *pattern == Pattern::WebSocket {
            connection.echo(&FRAME).await?;
        } else if let Expected::BytesMin(body_bytes_min) = expected {
            match (connection.send(request).await?, pattern) {
                ((200, _), Pattern::Rejected) => continue,
                ((429, _), Pattern::Rejected) => {}
                ((200, length), _) if length >= *body_bytes_min => {}
                ((status, length), _) => bail!("a request got status {status} with {length} bytes"),
            }
        } else if let Expected::Text(text) = expected {
            let (status, body) = connection.stream(request, |_| ()).await?;
            let body = str::from_utf8(body)?;
            ensure!(status == 200 && body.contains(text), "a request got status {status}: {body:.400}");
        } else {
            let watch = |body: &[u8]| {
                if *expected == Expected::FirstToken && first_token.is_none() && chat::has_first_piece(body) {
                    first_token = Some(start.elapsed());
                }
            };
            let (status, body) = connection.stream(request, watch).await?;
            chat::check(status, body)?;
            if let Expected::ChatWith(header) = expected {
                connection.expect_header(header)?;
            }
        }
        shared.latencies.lock().push(first_token.unwrap_or_else(|| start.elapsed()));
        if *pattern == Pattern::Reconnect {
            connection = target.connect().await?;
        }
    }
    Ok(())
}
