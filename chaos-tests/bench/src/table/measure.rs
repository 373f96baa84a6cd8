//! Takes the figures of one row. A failed check or a single failed request leaves the row without any.

use std::{
    fs,
    process::Command,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use tokio::time::{sleep, timeout};

use super::{
    checks::{check, check_counts},
    contender::{Contender, Program, Setup},
    h2load,
    peers::Peer,
    rows::{Kind, MANY, Row},
};
use crate::{
    Options,
    client::PATIENCE,
    load::{Expected, Load, Pattern},
};

const WARM_UP: Duration = Duration::from_millis(100);
/// A window for latency is so many times longer, so that several requests lie above the percentile.
pub const LATENCY_FACTOR: u32 = 3;
/// The node's spare threads end after 10 s.
pub const UNTIL_IDLE: Duration = Duration::from_secs(12);
const IDLE_WINDOW: Duration = Duration::from_secs(30);

/// The node's figures and the other gateway's, with one entry for each round.
#[derive(Default)]
pub struct Figures {
    pub values: [Vec<f64>; 2],
    /// The share of its core that the gateway used.
    pub busy: [Vec<f64>; 2],
    /// The share of that core that other programs used, in the windows of both.
    pub disturbance: Vec<f64>,
}

pub async fn row(row: &Row, programs: [&Program; 2], setup: &Setup, options: &Options) -> Result<Figures> {
    let mut figures = Figures::default();
    if row.kind == Kind::FileSize {
        figures.values = [vec![stripped_mib(programs[0])?], vec![stripped_mib(programs[1])?]];
        return Ok(figures);
    }
    let side = |index: usize| ["the node", "the peer"][index];
    let with_fewer = Row { customers: MANY, ..*row };
    let sides = match programs {
        [node, Program::Peer(Peer::FewerCustomers)] => [(node, row), (node, &with_fewer)],
        [node, other] => [(node, row), (other, row)],
    };
    let mut contenders = Vec::new();
    for (index, (program, row)) in sides.into_iter().enumerate() {
        contenders.push(Contender::start(program, row, setup).await.context(side(index))?);
        check(row, &contenders[index]).await.context(side(index))?;
    }
    if matches!(row.kind, Kind::IdleMemory | Kind::ConnectionMemory) {
        // No gateway tells when it has freed what it needed to start.
        sleep(if row.kind == Kind::IdleMemory { UNTIL_IDLE } else { Duration::from_secs(1) }).await;
        for (index, contender) in contenders.iter().enumerate() {
            figures.values[index].push(memory(row, contender).await.context(side(index))?);
        }
        return Ok(figures);
    }
    if row.kind == Kind::IdleCpu {
        sleep(UNTIL_IDLE).await;
        for (index, contender) in contenders.iter().enumerate() {
            figures.values[index].push(idle_percent(contender).await.context(side(index))?);
        }
        return Ok(figures);
    }
    // Round 0 fills pools and caches, and doesn't count.
    for round in 0..=options.rounds {
        let length = if round == 0 { 2 * WARM_UP } else { Duration::from_millis(options.window_ms) };
        for index in [round % 2, 1 - round % 2] {
            let window = window(row, &contenders[index], length).await.context(side(index))?;
            if round > 0 {
                figures.values[index].push(window.micros);
                figures.busy[index].push(window.busy);
                figures.disturbance.push(window.disturbance);
            }
        }
    }
    for (index, contender) in contenders.iter().enumerate() {
        check_counts(row, contender).context(side(index))?;
    }
    Ok(figures)
}

struct Window {
    micros: f64,
    busy: f64,
    disturbance: f64,
}

async fn window(row: &Row, contender: &Contender, length: Duration) -> Result<Window> {
    let mut marks = Vec::new();
    let mut mark = || {
        marks.push((contender.process.cpu()?, core_seconds()?, Instant::now()));
        Ok(())
    };
    let (requests, latency) = match row.kind {
        Kind::Http1(pattern) => {
            let is_paced = matches!(pattern, Pattern::Paced(_));
            let target = contender.target.clone();
            let mut requests = row.requests(&contender.tokens.allowed);
            // A window is too short to reach all of many customers, so each connection goes on about where it has stopped.
            let first = contender.responses.get() / row.connections % requests.len();
            requests.rotate_left(first);
            // A script may shorten the body a little.
            let expected = Expected::BytesMin(row.body_bytes - 16);
            let load = Load { target, requests, connections: row.connections, pattern, expected }.start();
            sleep(WARM_UP).await;
            mark()?;
            // The mark has delayed the requests that were due meanwhile.
            if is_paced {
                sleep(WARM_UP).await;
            }
            let before = load.take_latencies().len();
            sleep(if is_paced { length * LATENCY_FACTOR } else { length }).await;
            let mut latencies = load.take_latencies();
            mark()?;
            let after = load.stop().await?.len();
            contender.add_responses(before + latencies.len() + after);
            latencies.sort_unstable();
            (latencies.len(), latencies.get(latencies.len() * 999 / 1000).copied().filter(|_| is_paced))
        }
        Kind::Http2 { streams } => (h2load::run(row, streams, contender, [WARM_UP, length], mark)?, None),
        Kind::IdleMemory | Kind::IdleCpu | Kind::ConnectionMemory | Kind::FileSize => {
            unreachable!("these rows have no windows")
        }
    };
    ensure!(requests > 0, "no request got a response");
    let [before, after] = marks.try_into().ok().context("the window has no start or no end")?;
    let (cpu, core, seconds) =
        ((after.0 - before.0).as_secs_f64(), after.1 - before.1, (after.2 - before.2).as_secs_f64());
    let micros = latency.map_or(cpu / requests as f64, |latency| latency.as_secs_f64()) * 1e6;
    Ok(Window { micros, busy: cpu / seconds, disturbance: (core - cpu).max(0.0) / seconds })
}

/// How long core 0 has been busy, in steps of 10 ms.
fn core_seconds() -> Result<f64> {
    let stat = fs::read_to_string("/proc/stat")?;
    let line = stat.lines().find_map(|line| line.strip_prefix("cpu0 ")).context("no core 0")?;
    let ticks = line.split(' ').map(str::parse).collect::<Result<Vec<f64>, _>>()?;
    // user, nice, system, irq, softirq and steal
    Ok([0, 1, 2, 5, 6, 7].iter().filter_map(|column| ticks.get(*column)).sum::<f64>() / 100.0)
}

async fn idle_percent(contender: &Contender) -> Result<f64> {
    let before = contender.process.cpu()?;
    sleep(IDLE_WINDOW).await;
    Ok(100.0 * (contender.process.cpu()? - before).div_duration_f64(IDLE_WINDOW))
}

/// Resident MiB, or the KiB that a connection adds after one request.
async fn memory(row: &Row, contender: &Contender) -> Result<f64> {
    if row.kind == Kind::IdleMemory {
        return Ok(contender.process.memory_kib("VmRSS")? / 1024.0);
    }
    let (before, request) = (contender.process.memory_kib("RssAnon")?, &row.requests(&[])[0]);
    let expected = (200, row.body_bytes);
    let mut connections = Vec::new();
    for _ in 0..row.connections {
        let mut connection = contender.target.connect().await?;
        ensure!(timeout(PATIENCE, connection.send(request)).await?? == expected, "a request failed");
        connections.push(connection);
    }
    // The row is about idle connections, so a gateway gets time to release what the requests needed.
    sleep(Duration::from_millis(1500)).await;
    let added = contender.process.memory_kib("RssAnon")? - before;
    // This shows that the gateway has kept all of them open.
    for connection in &mut connections {
        ensure!(timeout(PATIENCE, connection.send(request)).await?? == expected, "a second request failed");
    }
    Ok(added / row.connections as f64)
}

fn stripped_mib(program: &Program) -> Result<f64> {
    let directory = tempfile::tempdir()?;
    let stripped = directory.path().join("stripped");
    let status = Command::new("strip").arg("-o").arg(&stripped).arg(program.file()?).status();
    ensure!(status.context("strip (package binutils) is needed")?.success(), "strip failed");
    Ok(fs::metadata(stripped)?.len() as f64 / f64::from(1 << 20))
}
