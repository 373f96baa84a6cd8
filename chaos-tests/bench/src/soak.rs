//! Every kind of traffic for a long time, and what must hold of the node that carries it: no request fails, memory stays flat,
//! nothing that was opened stays open, and each request to a Service leaves one record.
//!
//! The load is paced and nothing is timed, so other programs may use the machine meanwhile.

mod browsers;
mod caller;
mod http;
mod memory;
mod models;
mod records;
mod tools;
mod tunnels;

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    fs,
    path::Path,
    rc::Rc,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use serde_json::json;
use tempfile::TempDir;
use tokio::{
    task::{LocalSet, spawn_blocking},
    time::{sleep, sleep_until},
};

pub use self::memory::Sample;
use self::{
    caller::{Caller, Callers, Rounds},
    records::Records,
};
use crate::{
    client::Target,
    gateways::{DOMAIN, Node},
    llm::{
        self,
        contender::{configure, create_key},
    },
    login::{self, provider::Provider},
    mcp,
    table::report::machine,
    tunnel, upstream,
};

/// Time for the node to see that its callers are gone.
pub const SETTLE: Duration = Duration::from_secs(10);
/// Time for the node to close the connections to upstreams that it kept: they may rest for a minute and a half.
const RESTED: Duration = Duration::from_secs(180);
/// Files that may stay open beyond those of a quiet node.
const SPARE_FILES: usize = 4;
const SAMPLES: u32 = 60;
/// On a busy machine, the defaults would refuse requests that are only late.
const FLAGS: [&str; 6] = ["--head-timeout", "60s", "--rate-limit-wait", "30s", "--view-age-max", "60s"];

/// What the callers share.
struct Soak {
    node: Node,
    provider: &'static Provider,
    /// The API key for models.
    key: String,
    tunnels: [tunnel::Client; 2],
    until: Instant,
    /// Requests to Services whose head was begun. Each owes a record.
    requests: Cell<u64>,
    /// By the kind of traffic.
    rounds: RefCell<BTreeMap<&'static str, Rounds>>,
    /// Declared after the node, so that it is removed after that has ended.
    directory: TempDir,
}

/// Runs for `length` and checks what must hold.
pub async fn run(length: Duration) -> Result<()> {
    let _slow_streams = llm::provider::Holding::start();
    let soak = Rc::new(Soak::start(length).await?);
    let mut records = Records::new(soak.directory.path());
    let quiet = Sample::take(&soak.node)?;
    println!("quiet: {quiet}");
    let samples = LocalSet::new().run_until(drive(&soak, &mut records, length)).await?;
    let cores = [soak.node.cpu()?, own_cpu()?].map(|time| time.as_secs_f64() / length.as_secs_f64());

    sleep(SETTLE).await;
    let (mut after, rested) = (Sample::take(&soak.node)?, Instant::now() + RESTED);
    while after.files > quiet.files + SPARE_FILES && Instant::now() < rested {
        sleep(Duration::from_secs(1)).await;
        after = Sample::take(&soak.node)?;
    }
    println!("at rest: {after}");
    let soak = Rc::into_inner(soak).context("a caller still runs")?;
    drop(soak.node);
    let (requests, records) = (soak.requests.get(), records.finish()?);

    let mut faults = Vec::new();
    println!("\n| Traffic | Rounds | Failed |\n|---|---|---|");
    for (kind, Rounds { passed, failed }) in soak.rounds.into_inner() {
        println!("| {kind} | {passed} | {failed} |");
        if failed > 0 || passed == 0 {
            faults.push(format!("{kind}: {passed} rounds passed and {failed} failed"));
        }
    }
    println!("\n{requests} requests to Services left {records} records.");
    println!("The node used {:.2} cores, and its callers and mocks {:.2}.", cores[0], cores[1]);
    println!("Hardware: {}.", machine()?);
    if records != requests {
        faults.push("the records don't match the requests".to_owned());
    }
    if after.files > quiet.files + SPARE_FILES {
        faults.push(format!("{} files are still open, {} were at the start", after.files, quiet.files));
    }
    faults.extend(memory::judge(&samples, length).err().map(|fault| fault.to_string()));
    ensure!(faults.is_empty(), faults.join("; "));
    Ok(())
}

async fn drive(soak: &Rc<Soak>, records: &mut Records, length: Duration) -> Result<Vec<Sample>> {
    let mut callers = Callers::new(soak);
    for start in [http::start, models::start, tools::start, browsers::start, tunnels::start] {
        start(&mut callers);
    }
    callers.add("changes of a Service", 1000, change);
    let (began, mut samples) = (soak.until - length, Vec::new());
    for number in 1..=SAMPLES {
        sleep_until((began + length * number / SAMPLES).into()).await;
        let sample = Sample::take(&soak.node)?;
        println!("{:5.1} min: {sample}, {} requests", began.elapsed().as_secs_f64() / 60.0, soak.requests.get());
        samples.push(sample);
        records.rotate(&soak.node).await?;
    }
    callers.join().await;
    Ok(samples)
}

impl Soak {
    async fn start(length: Duration) -> Result<Self> {
        let (directory, upstream, provider) = (tempfile::tempdir()?, upstream::start(0)?, login::provider::start()?);
        let (path, models, tools) = (directory.path(), llm::provider::start()?, mcp::server::start()?);
        let node = login::start_node(path, upstream, true, provider, &FLAGS).await?;
        for (name, mock) in [("llm.yaml", models), ("mcp.yaml", tools)] {
            node.ctl(&["apply", &configure(name, path, name, mock)?])?;
        }
        let (file, mut text) = (path.join("soak.yaml"), include_str!("soak.yaml").to_owned());
        for (name, mock) in [("UPSTREAM", upstream), ("MODELS", models), ("TOOLS", tools)] {
            text = text.replace(name, &mock.to_string());
        }
        fs::write(&file, text)?;
        node.ctl(&["apply", &file.display().to_string()])?;
        let (key, tunnels) = (create_key(&node)?, tunnel::prepare(&node, path, upstream, upstream)?);
        let (until, requests, rounds) = (Instant::now() + length, Cell::default(), RefCell::default());
        Ok(Self { node, provider, key, tunnels, until, requests, rounds, directory })
    }

    fn target(&self) -> Target {
        Target { address: self.node.address, tls: None }
    }

    fn owe(&self, records: u64) {
        self.requests.set(self.requests.get() + records);
    }

    /// A request with the access token. `more` are whole lines.
    fn get(&self, service: &str, more: &str) -> String {
        let token = &self.node.token;
        format!("GET /api/users HTTP/1.1\r\nHost: {service}.{DOMAIN}\r\nAuthorization: Bearer {token}\r\n{more}\r\n")
    }
}

async fn change(caller: &mut Caller) -> Result<()> {
    let (text, file) = (format!("number {}", caller.round), caller.soak.directory.path().join("change.yaml"));
    write_change(&file, &text)?;
    let administrator = caller.soak.node.administrator();
    spawn_blocking(move || administrator.ctl(&["apply", &file.display().to_string()])).await??;
    caller.expect(&caller.soak.get("changing", ""), 200, &text).await.map(drop)
}

fn write_change(file: &Path, text: &str) -> Result<()> {
    let config = json!({ "http": { "response": { "direct": { "inline": text } } } });
    let spec = json!({ "mode": "HTTP", "isPublic": true, "isAnonymous": true, "config": config });
    Ok(fs::write(file, json!({ "kind": "Service", "metadata": { "name": "changing" }, "spec": spec }).to_string())?)
}

/// The CPU time of this process, and of its children that have ended.
fn own_cpu() -> Result<Duration> {
    let stat = fs::read_to_string("/proc/self/stat")?;
    // utime, stime, cutime and cstime, in steps of 10 ms
    let fields = stat.rsplit_once(") ").context("no name in stat")?.1.split(' ').skip(11).take(4);
    Ok(Duration::from_millis(10 * fields.map(str::parse::<u64>).sum::<Result<u64, _>>()?))
}
