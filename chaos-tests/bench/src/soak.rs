//! Every kind of traffic for a long time, and what must hold of the node that carries it: no request fails, memory and open
//! files stay flat, the disk stays within its bounds, and each request to a Service leaves one record.
//!
//! The load is paced and nothing is timed, so other programs may use the machine meanwhile.

mod browsers;
mod caller;
mod control;
mod disk;
mod http;
mod memory;
mod models;
mod records;
mod tasks;
mod tools;
mod tunnels;

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    fs,
    path::Path,
    rc::Rc,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use rustls::{
    ClientConfig, RootCertStore,
    crypto::aws_lc_rs as crypto,
    pki_types::{CertificateDer, pem::PemObject},
};
use serde_json::json;
use tempfile::TempDir;
use tokio::{
    task::LocalSet,
    time::{sleep, sleep_until},
};
use tokio_rustls::TlsConnector;

pub use self::memory::Sample;
use self::{
    caller::{Callers, Rounds},
    control::CONTROL,
    disk::Disk,
    records::Records,
};
use crate::{
    client::{Target, post},
    gateways::{DOMAIN, Node},
    llm::{
        self,
        contender::{configure, create_key},
    },
    login::{self, browser::Browser, provider::Provider},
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
/// The disk's parts rise and fall, so their peaks need more samples than memory does.
const DISK_EVERY: Duration = Duration::from_secs(1);
/// Within half of this, the bounded stores have filled.
const JUDGED_FROM: Duration = Duration::from_secs(40 * 60);
/// On a busy machine, the defaults would refuse requests that are only late.
const FLAGS: [&str; 6] = ["--head-timeout", "60s", "--rate-limit-wait", "30s", "--view-age-max", "60s"];
/// With the defaults, these stores in memory would fill for hours.
const STORES: [&str; 4] = ["--cache-bytes-max", "2MiB", "--recorded-content-bytes-max", "2MiB"];

/// What the callers share.
struct Soak {
    node: Node,
    provider: &'static Provider,
    /// The API key for models.
    key: String,
    /// That of a team's program, which is also the team's owner.
    team_key: String,
    /// The access token of the person who approves.
    approver: String,
    /// The node's listener with TLS.
    secure: Target,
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
    let mut disk = Disk::new(soak.directory.path());
    soak.warm_up().await?;
    let quiet = Sample::take(&soak.node)?;
    println!("quiet: {quiet}");
    let samples = LocalSet::new().run_until(drive(&soak, &mut records, &mut disk, length)).await?;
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
    let is_long = length >= JUDGED_FROM;
    faults.extend(memory::judge(&samples, is_long));
    faults.extend(disk.judge(is_long));
    if !is_long {
        println!("\nGrowth isn't judged: in less than {} minutes, stores still fill.", JUDGED_FROM.as_secs() / 60);
    }
    ensure!(faults.is_empty(), faults.join("; "));
    Ok(())
}

async fn drive(soak: &Rc<Soak>, records: &mut Records, disk: &mut Disk, length: Duration) -> Result<Vec<Sample>> {
    let mut callers = Callers::new(soak);
    for start in
        [http::start, models::start, tools::start, tasks::start, browsers::start, tunnels::start, control::start]
    {
        start(&mut callers);
    }
    let (began, mut samples) = (soak.until - length, Vec::new());
    for number in 1..=SAMPLES {
        let due = began + length * number / SAMPLES;
        while Instant::now() < due {
            sleep_until(due.min(Instant::now() + DISK_EVERY).into()).await;
            disk.sample(number > SAMPLES / 2);
        }
        let sample = Sample::take(&soak.node)?;
        println!(
            "{:5.1} min: {sample}, {disk}, {} requests",
            began.elapsed().as_secs_f64() / 60.0,
            soak.requests.get()
        );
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
        let archive = path.join("archive").display().to_string();
        fs::create_dir(&archive)?;
        let on_disk: Vec<_> = disk::flags().chain([format!("--archive-directory={archive}")]).collect();
        let flags: Vec<_> = FLAGS.into_iter().chain(STORES).chain(on_disk.iter().map(String::as_str)).collect();
        let node = login::start_node(path, upstream, true, provider, &flags).await?;
        for (name, mock) in [("llm.yaml", models), ("mcp.yaml", tools)] {
            node.ctl(&["apply", &configure(name, path, name, mock)?])?;
        }
        let (file, mut text) = (path.join("soak.yaml"), include_str!("soak.yaml").to_owned());
        for (name, mock) in [("UPSTREAM", upstream), ("MODELS", models), ("TOOLS", tools)] {
            text = text.replace(name, &mock.to_string());
        }
        fs::write(&file, text.replace("ARCHIVE", &archive))?;
        node.ctl(&["apply", &file.display().to_string()])?;
        let (key, tunnels) = (create_key(&node)?, tunnel::prepare(&node, path, upstream, upstream)?);
        let team_key =
            node.ctl(&["create", "key", "program.payments", "--user", "program.payments", "--expire-in", "90d"])?;
        let (team_key, approver) = (team_key.trim().to_owned(), String::new());
        let secure = Target { address: node.tls_address(), tls: Some(trusting(&path.join("data/ca.pem"))?) };
        let (until, requests, rounds) = (Instant::now() + length, Cell::default(), RefCell::default());
        let soak =
            Self { node, provider, key, team_key, approver, secure, tunnels, until, requests, rounds, directory };
        Ok(Self { approver: tasks::log_in_approver(&soak).await?, ..soak })
    }

    /// The node's clients for the identity provider and for Notifiers get a thread and four files at their first request.
    async fn warm_up(&self) -> Result<()> {
        let mut browser = Browser::new(self.target());
        browser.log_in((&format!("named.{DOMAIN}"), "/"), self.provider, "dev-0").await?.expect(200, "")?;
        self.owe(browser.requests_to_services);
        self.call(Some(&self.node.token), [CONTROL, "CheckNotifier"], &json!({ "name": "alerts" })).await.map(drop)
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

/// A POST of JSON to a Service.
fn request(service: &str, path: &str, token: &str, body: &str) -> String {
    let headers = format!("Authorization: Bearer {token}\r\nContent-Type: application/json");
    post(&format!("{service}.{DOMAIN}"), path, &headers, body)
}

fn trusting(ca_file: &Path) -> Result<TlsConnector> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(&fs::read(ca_file)?)?)?;
    let builder = ClientConfig::builder_with_provider(crypto::default_provider().into());
    let config = builder.with_safe_default_protocol_versions()?.with_root_certificates(roots).with_no_client_auth();
    Ok(Arc::new(config).into())
}

/// The CPU time of this process, and of its children that have ended.
fn own_cpu() -> Result<Duration> {
    let stat = fs::read_to_string("/proc/self/stat")?;
    // utime, stime, cutime and cstime, in steps of 10 ms
    let fields = stat.rsplit_once(") ").context("no name in stat")?.1.split(' ').skip(11).take(4);
    Ok(Duration::from_millis(10 * fields.map(str::parse::<u64>).sum::<Result<u64, _>>()?))
}
