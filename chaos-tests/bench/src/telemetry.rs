//! What OTLP export costs: nodes with and without it take turns under the same load.
//!
//! The receiver discards what it gets. A real collector would take the core that load and upstream share.

use std::{
    fs,
    io::{BufRead, BufReader, Write},
    net::{SocketAddr, TcpListener, TcpStream},
    path::{Path, PathBuf},
    sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    thread,
    time::Duration,
};

use anyhow::{Result, ensure};
use serde_json::json;

use crate::{
    Options,
    gateways::{Gateway, Node},
    load::Pattern,
    statistics::{median, ratios},
    upstream,
};

/// Requests a second while latency is measured.
const RATE: u32 = 4000;
/// Name, whether there is a log file, and the ratio of traces if there is a receiver. The first two are the baselines.
const SETUPS: [(&str, bool, Option<f64>); 6] = [
    ("log file", true, None),
    ("nothing", false, None),
    ("log file, OTLP with 100 % traces", true, Some(1.0)),
    ("log file, OTLP with 1 % traces", true, Some(0.01)),
    ("OTLP alone, 100 % traces", false, Some(1.0)),
    ("OTLP alone, 1 % traces", false, Some(0.01)),
];

static RECEIVED_BYTES: AtomicU64 = AtomicU64::new(0);
/// While latency is measured, the receiver gives way to the load generator: its own work isn't the node's latency.
static IS_TIMING: AtomicBool = AtomicBool::new(false);

/// A node, and its figures by round.
struct Subject {
    gateway: Gateway,
    log: PathBuf,
    cpu: Vec<f64>,
    p99: Vec<f64>,
    exported: Vec<f64>,
}

/// Measures, and prints a table.
pub async fn run(options: &Options) -> Result<()> {
    let (directory, upstream, receiver) = (tempfile::tempdir()?, upstream::start(0)?, receiver()?);
    let mut subjects = Vec::new();
    for (index, (name, has_log, ratio)) in SETUPS.into_iter().enumerate() {
        let directory = directory.path().join(index.to_string());
        let node = Node::start(&directory, upstream, has_log).await?;
        if let Some(ratio) = ratio {
            export(&node, &directory, receiver, ratio)?;
        }
        let (gateway, log) = (node.gateway(name, "guarded", true), directory.join("access.log"));
        gateway.check().await?;
        gateway.load(options.connections, Pattern::KeepAlive).run(Duration::from_secs(1)).await?;
        subjects.push(Subject { gateway, log, cpu: Vec::new(), p99: Vec::new(), exported: Vec::new() });
    }
    for round in 0..options.rounds {
        for turn in 0..SETUPS.len() {
            subjects[if round % 2 == 0 { turn } else { SETUPS.len() - 1 - turn }].measure(options).await?;
        }
    }
    println!("| node | CPU µs | of log file | of nothing | p99 µs | of log file | of nothing | bytes exported |");
    println!("|---|---|---|---|---|---|---|---|");
    for subject in &subjects {
        let cells = |figures: fn(&Subject) -> &[f64]| {
            let [file, nothing] =
                [&subjects[0], &subjects[1]].map(|baseline| median(&ratios(figures(subject), figures(baseline))));
            format!("{:.1} | {file:.2} | {nothing:.2}", median(figures(subject)))
        };
        let (cpu, p99) = (cells(|of| &of.cpu), cells(|of| &of.p99));
        println!("| {} | {cpu} | {p99} | {:.0} |", subject.gateway.name, median(&subject.exported));
    }
    Ok(())
}

impl Subject {
    async fn measure(&mut self, options: &Options) -> Result<()> {
        let window = Duration::from_millis(options.window_ms);
        fs::write(&self.log, "")?;
        IS_TIMING.store(true, Relaxed);
        let latencies = self.gateway.load(options.connections, Pattern::Paced(RATE)).run(window).await?;
        IS_TIMING.store(false, Relaxed);
        self.p99.push(latencies[latencies.len() * 99 / 100].as_secs_f64() * 1e6);
        let (cpu, bytes) = (self.gateway.process.cpu()?, RECEIVED_BYTES.load(Relaxed));
        let requests = self.gateway.load(options.connections, Pattern::KeepAlive).run(window).await?.len() as f64;
        self.cpu.push((self.gateway.process.cpu()? - cpu).as_secs_f64() * 1e6 / requests);
        self.exported.push((RECEIVED_BYTES.load(Relaxed) - bytes) as f64 / requests);
        Ok(())
    }
}

fn export(node: &Node, directory: &Path, receiver: SocketAddr, ratio: f64) -> Result<()> {
    let receivers = json!([{ "name": "bench", "endpoint": format!("http://{receiver}") }]);
    let spec = json!({ "telemetry": { "receivers": receivers, "traces": { "ratio": ratio } } });
    let file = directory.join("telemetry.json");
    fs::write(&file, json!({ "kind": "ClusterConfig", "metadata": { "name": "default" }, "spec": spec }).to_string())?;
    node.ctl(&["apply", &file.display().to_string()]).map(drop)
}

/// Starts the receiver on threads of its own, so that the load generator doesn't wait for it.
fn receiver() -> Result<SocketAddr> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let address = listener.local_addr()?;
    thread::spawn(move || listener.incoming().flatten().for_each(|stream| drop(thread::spawn(|| discard(stream)))));
    Ok(address)
}

fn discard(stream: TcpStream) -> Result<()> {
    let (mut stream, mut line, mut left) = (BufReader::with_capacity(64 << 10, stream), String::new(), 0);
    while stream.read_line(&mut line)? > 0 {
        if let Some(digits) = line.strip_prefix("content-length:") {
            left = digits.trim().parse()?;
        } else if line == "\r\n" {
            RECEIVED_BYTES.fetch_add(left as u64, Relaxed);
            while left > 0 {
                let read = stream.fill_buf()?.len().min(left);
                ensure!(read > 0, "closed within a body");
                stream.consume(read);
                left -= read;
                if IS_TIMING.load(Relaxed) {
                    thread::yield_now();
                }
            }
            stream.get_mut().write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n")?;
        }
        line.clear();
    }
    Ok(())
}
