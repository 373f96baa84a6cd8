//! Holds many streams open at once, and times their events from the provider to the caller.

use std::{
    future::poll_fn,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use h2::client::SendRequest;
use http::Request;
use rustix::process::{Resource, getrlimit};
use tokio::{
    net::TcpStream,
    task::JoinSet,
    time::{sleep, sleep_until, timeout},
};

use super::{
    AFTERMATH,
    chat::{self, Chat, Pace},
    contender::Contender,
    provider::{self, ACCEPTED, EPOCH, STAMP, STAMPED},
};
use crate::client::{PATIENCE, Target};

/// The time between two new streams. It spreads their events evenly over each second.
const GAP: Duration = Duration::from_micros(500);
/// So many streams may be on their way to the provider, so that a slow gateway isn't flooded.
const OPENING_MAX: u64 = 64;
const STREAMS_PER_CONNECTION: usize = 100;
/// Open files that a node keeps for other things than these streams.
const SPARE_FILES: usize = 1700;
/// The resolution of tokio's timers.
const TICK: Duration = Duration::from_millis(1);

/// What callers speak. The provider always speaks HTTP/1.1.
#[derive(Clone, Copy, PartialEq)]
pub enum Protocol {
    Http1,
    Http2,
}

impl Protocol {
    pub fn name(self) -> &'static str {
        if self == Self::Http1 { "HTTP/1.1" } else { "HTTP/2" }
    }

    /// How many of the `wanted` streams the limit of open files allows, and their callers' connections.
    pub fn fit(self, wanted: usize) -> (usize, usize) {
        let files = getrlimit(Resource::Nofile).current.map_or(usize::MAX, |limit| limit as usize);
        // The node counts the eighth of its limits that it keeps for other callers too.
        let room = files.saturating_sub(SPARE_FILES) / 8 * 7 / if self == Self::Http1 { 2 } else { 1 };
        let count = wanted.min(room / 100 * 100).max(1);
        (count, if self == Self::Http1 { count } else { count.div_ceil(STREAMS_PER_CONNECTION) })
    }
}

pub struct Held {
    /// The gateway's resident memory, at its highest until the streams were told to end.
    pub peak_kib: f64,
    /// Of the events that were sent while all streams were open, in ascending order.
    pub delays: Vec<Duration>,
    /// How long the callers' own thread kept a task waiting meanwhile, in ascending order. The delays include such waits.
    pub own_lags: Vec<Duration>,
    /// The gateway's CPU time for each event that arrived while all streams were open.
    pub cpu_per_event: Duration,
}

/// When each event of a stream was sent and received.
#[derive(Default)]
struct Events {
    times: Vec<(Instant, Instant)>,
    read_bytes: usize,
}

impl Events {
    /// `body` is all that has arrived.
    fn note(&mut self, body: &[u8]) {
        let now = Instant::now();
        let end = body.iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at + 1);
        for stamped in String::from_utf8_lossy(&body[self.read_bytes..end]).split(STAMP).skip(1) {
            let micros = stamped.split_once(' ').and_then(|(digits, _)| digits.parse().ok());
            self.times.extend(micros.map(|micros| (*EPOCH + Duration::from_micros(micros), now)));
        }
        self.read_bytes = end;
    }
}

/// Opens `count` streams, keeps all open for `length`, and checks each to its end.
pub async fn hold(one: &Contender, chat: Chat, protocol: Protocol, count: usize, length: Duration) -> Result<Held> {
    let (request, body): (Arc<str>, _) = (one.request(chat).into(), Bytes::from(chat.body(&one.program.model(chat))));
    let (mut streams, mut connections, mut sender) = (JoinSet::new(), JoinSet::new(), None);
    let (start, before) = (Instant::now(), ACCEPTED.load(Relaxed));
    let stamped_before = STAMPED.load(Relaxed);
    one.process.reset_peak_memory()?;
    let holding = provider::Holding::start();
    for index in 0..count {
        sleep_until((start + GAP * index as u32).into()).await;
        until_accepted((before + index as u64).saturating_sub(OPENING_MAX), &mut streams).await?;
        if protocol == Protocol::Http2 && index % STREAMS_PER_CONNECTION == 0 {
            let socket = TcpStream::connect(one.target.address).await?;
            socket.set_nodelay(true)?;
            let (new, connection) =
                h2::client::Builder::new().initial_connection_window_size(4 << 20).handshake(socket).await?;
            connections.spawn(connection);
            sender = Some(new);
        }
        match &sender {
            None => streams.spawn(over_http1(one.target.clone(), request.clone(), one.program.proof())),
            Some(sender) => {
                let head =
                    Request::post(format!("http://{}{}", one.host, chat::PATH)).header("content-length", body.len());
                let head = head
                    .header("authorization", format!("Bearer {}", one.key))
                    .header("content-type", "application/json");
                streams.spawn(over_http2(sender.clone(), head.body(())?, body.clone()))
            }
        };
    }
    until_accepted(before + count as u64, &mut streams).await?;
    // The work of opening the streams must not count for their events.
    sleep(AFTERMATH).await;

    // Reading the CPU time blocks the callers, so it is done outside the span whose delays count.
    let cpu_before = one.process.cpu()?;
    let span = Instant::now()..Instant::now() + length;
    let own_lags = tokio::spawn(own_lags(span.end)).await?;
    // The last events that count arrive before the streams' ends compete with them.
    sleep(Duration::from_millis(500)).await;
    let cpu = one.process.cpu()? - cpu_before;
    let cpu_span = span.start..Instant::now();
    let peak_kib = one.process.memory_kib("VmHWM")?;
    drop(holding);

    let mut times = Vec::new();
    while let Some(events) = timeout(PATIENCE, streams.join_next()).await.context("a stream didn't end")? {
        times.extend(events??.times);
    }
    // A node that is stopped would wait for them.
    connections.shutdown().await;
    let stamped = STAMPED.load(Relaxed) - stamped_before;
    ensure!(times.len() as u64 == stamped, "{} events came, but the provider sent {stamped}", times.len());

    let arrived = times.iter().filter(|(_, received)| cpu_span.contains(received)).count();
    let counted = times.into_iter().filter(|(sent, _)| span.contains(sent));
    let mut delays: Vec<_> = counted.map(|(sent, received)| received - sent).collect();
    let due = count * (length.as_secs() as usize).max(1);
    ensure!(chat.pace != Pace::Slow || delays.len() * 10 >= due * 9, "only {} of {due} events came", delays.len());
    one.count(count as u64);
    delays.sort_unstable();
    Ok(Held { peak_kib, delays, own_lags, cpu_per_event: cpu / arrived.max(1) as u32 })
}

/// As a task, it waits in the same queue as the callers.
async fn own_lags(end: Instant) -> Vec<Duration> {
    let mut lags = Vec::new();
    let mut due = Instant::now();
    while due < end {
        due += 2 * TICK;
        sleep_until(due.into()).await;
        lags.push(due.elapsed().saturating_sub(TICK));
    }
    lags.sort_unstable();
    lags
}

async fn until_accepted(requests: u64, streams: &mut JoinSet<Result<Events>>) -> Result<()> {
    let deadline = Instant::now() + PATIENCE;
    while ACCEPTED.load(Relaxed) < requests {
        if let Some(ended) = streams.try_join_next() {
            ended??;
            bail!("a stream ended early");
        }
        ensure!(Instant::now() < deadline, "a request didn't reach the provider");
        sleep(Duration::from_millis(1)).await;
    }
    Ok(())
}

async fn over_http1(target: Target, request: Arc<str>, proof: Option<&str>) -> Result<Events> {
    let (mut connection, mut events) = (target.connect().await?, Events::default());
    let (status, body) = connection.stream(&request, |body| events.note(body)).await?;
    chat::check(status, body)?;
    proof.map_or(Ok(()), |header| connection.expect_header(header))?;
    Ok(events)
}

async fn over_http2(mut sender: SendRequest<Bytes>, head: Request<()>, request: Bytes) -> Result<Events> {
    poll_fn(|context| sender.poll_ready(context)).await?;
    let (response, mut upload) = sender.send_request(head, false)?;
    upload.send_data(request, true)?;
    let (head, mut download) = response.await?.into_parts();
    let (mut body, mut events) = (Vec::new(), Events::default());
    while let Some(data) = download.data().await.transpose()? {
        download.flow_control().release_capacity(data.len())?;
        body.extend_from_slice(&data);
        events.note(&body);
    }
    chat::check(head.status.as_u16(), &body).map(|()| events)
}
