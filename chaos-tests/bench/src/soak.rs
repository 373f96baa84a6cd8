//! Every kind of traffic for a long time, and what must hold of the three nodes that carry it: no request fails, memory and
//! open files stay flat, disks stay within their bounds, each request to a Service leaves one record, and usage equals the bill.
//!
//! The load is paced and nothing is timed, so other programs may use the machine meanwhile.

mod a2a;
mod bill;
mod browsers;
mod caller;
mod checks;
mod claude;
mod control;
mod customers;
mod disk;
mod http;
mod keys;
mod member;
mod memory;
mod models;
mod pools;
mod records;
mod sandbox;
mod selectors;
mod tasks;
mod teams;
mod tools;
mod tunnels;
mod voice;
mod watch;

use std::{
    cell::RefCell,
    collections::BTreeMap,
    fs,
    net::SocketAddr,
    path::Path,
    rc::Rc,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;
use tokio::{
    net::TcpSocket,
    task::LocalSet,
    time::{sleep, sleep_until},
};

pub use self::memory::Sample;
use self::{
    bill::Bill,
    caller::{Callers, Rounds},
    member::Member,
    watch::Watch,
};
use crate::{
    client::post,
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

const NODES: usize = 3;
/// Time for the node to see that its callers are gone.
pub const SETTLE: Duration = Duration::from_secs(10);
/// Time for the node to close the connections to upstreams that it kept: they may rest for a minute and a half.
const RESTED: Duration = Duration::from_secs(180);
const SAMPLES: u32 = 60;
/// The disk's parts rise and fall, so their peaks need more samples than memory does.
const DISK_EVERY: Duration = Duration::from_secs(1);
/// Within half of this, the bounded stores have filled.
const JUDGED_FROM: Duration = Duration::from_secs(40 * 60);

/// What the callers share.
struct Soak {
    members: Vec<Member>,
    provider: &'static Provider,
    /// An administrator's access token.
    token: String,
    /// The API key for models.
    key: String,
    /// That of a team's program, which is also the team's owner.
    team_key: String,
    /// The access token of the person who approves.
    approver: String,
    /// That of the person who joins the team.
    colleague: String,
    customers: customers::Keys,
    /// An endpoint that is down. It doesn't listen, but keeps other programs from taking its port.
    _down: TcpSocket,
    tunnels: [tunnel::Client; 2],
    bill: Bill,
    /// By the kind of traffic.
    rounds: RefCell<BTreeMap<&'static str, Rounds>>,
    /// Declared after the nodes, so that it is removed after they have ended.
    directory: TempDir,
}

/// Runs for `length` and checks what must hold.
pub async fn run(length: Duration, pace_percent: u32) -> Result<()> {
    let _slow_streams = llm::provider::Holding::start();
    let soak = Rc::new(Box::pin(Soak::start()).await?);
    let mut watches = soak.members.iter().map(Watch::new).collect::<Result<Vec<_>>>()?;
    LocalSet::new().run_until(drive(&soak, &mut watches, length, pace_percent)).await?;

    sleep(SETTLE).await;
    let rested = Instant::now() + RESTED;
    let mut faults = Vec::new();
    for (watch, member) in watches.iter().zip(&soak.members) {
        faults.extend(watch.await_rest(member, rested).await?);
    }
    faults.extend(bill::compare(&soak).await.err().map(|error| format!("{error:#}")));

    let soak = Rc::into_inner(soak).context("a caller still runs")?;
    println!("\n| Traffic | Rounds | Failed |\n|---|---|---|");
    for (kind, Rounds { passed, failed }) in soak.rounds.into_inner() {
        println!("| {kind} | {passed} | {failed} |");
        if failed > 0 || passed == 0 {
            faults.push(format!("{kind}: {passed} rounds passed and {failed} failed"));
        }
    }

    let is_long = length >= JUDGED_FROM;
    faults.extend(disk::judge_archive(&soak.directory.path().join("archive")));
    for (watch, member) in watches.into_iter().zip(soak.members) {
        faults.extend(watch.judge(member, is_long)?);
    }

    println!("\nHardware: {}.", machine()?);
    if !is_long {
        println!("Growth isn't judged: in less than {} minutes, stores still fill.", JUDGED_FROM.as_secs() / 60);
    }
    ensure!(faults.is_empty(), faults.join("; "));
    Ok(())
}

async fn drive(soak: &Rc<Soak>, watches: &mut [Watch], length: Duration, pace_percent: u32) -> Result<()> {
    let nodes_cpu = || soak.members.iter().map(|member| member.node.cpu()).sum::<Result<Duration>>();
    let nodes_before = nodes_cpu()?;
    let own_before = own_cpu()?;

    let began = Instant::now();
    let mut callers = Callers::new(soak, began + length, pace_percent);
    for start in [
        http::start,
        models::start,
        keys::start,
        voice::start,
        tools::start,
        a2a::start,
        tasks::start,
        sandbox::start,
        browsers::start,
        tunnels::start,
        control::start,
        selectors::start,
        customers::start,
        claude::start,
        teams::start,
        checks::start,
    ] {
        start(&mut callers);
    }

    for number in 1..=SAMPLES {
        let due = began + length * number / SAMPLES;
        while Instant::now() < due {
            sleep_until(due.min(Instant::now() + DISK_EVERY).into()).await;
            watches.iter_mut().for_each(|watch| watch.disk.sample(number > SAMPLES / 2));
        }
        for (watch, member) in watches.iter_mut().zip(&soak.members) {
            watch.sample(member, began.elapsed()).await?;
        }
    }
    callers.join().await;

    let nodes = (nodes_cpu()? - nodes_before).div_duration_f64(length);
    let own = (own_cpu()? - own_before).div_duration_f64(length);
    println!("At a pace of {pace_percent} %, the nodes used {nodes:.2} cores, and their callers and mocks {own:.2}.");
    Ok(())
}

/// Starts the mocks, and applies their Services. Returns the clients for tunnels.
fn apply(node: &Node, directory: &Path, upstream: SocketAddr, down: SocketAddr) -> Result<[tunnel::Client; 2]> {
    let models = llm::provider::start()?;
    let tools = mcp::server::start()?;
    for (name, mock) in [("llm.yaml", models), ("mcp.yaml", tools)] {
        node.ctl(&["apply", &configure(name, directory, name, mock)?])?;
    }

    let mut text = include_str!("soak.yaml").to_owned();
    for (name, mock) in [
        ("UPSTREAM", upstream),
        ("MODELS", models),
        ("TOOLS", tools),
        ("VOICE", upstream::listen(0, voice::serve)?),
        ("AGENT", upstream::listen(0, crate::a2a::serve)?),
        ("CLAUDE", upstream::listen(0, claude::serve)?),
        ("DOWN", down),
        ("GIT", sandbox::serve_repository(directory.join("repository"))?),
    ] {
        text = text.replace(name, &mock.to_string());
    }
    let file = directory.join("soak.yaml");
    fs::write(&file, text.replace("ARCHIVE", &directory.join("archive").display().to_string()))?;
    node.ctl(&["apply", &file.display().to_string()])?;
    tunnel::prepare(node, directory, upstream, upstream)
}

impl Soak {
    async fn start() -> Result<Self> {
        let directory = tempfile::tempdir()?;
        let upstream = upstream::start(0)?;
        let provider = login::provider::start()?;
        let members = member::start_all(directory.path(), upstream, provider).await?;

        let down = TcpSocket::new_v4()?;
        down.bind(([127, 0, 0, 1], 0).into())?;

        let first = &members[0].node;
        let tunnels = apply(first, directory.path(), upstream, down.local_addr()?)?;
        let owner = "program.payments";
        let team_key = first.ctl(&["create", "key", owner, "--user", owner, "--administer", "--expire-in=90d"])?;
        keys::import_rare(&members[0]).await?;
        for member in &members {
            member.warm_up(provider).await?;
        }

        Ok(Self {
            provider,
            token: first.token.clone(),
            key: create_key(first)?,
            team_key: team_key.trim().to_owned(),
            approver: tasks::log_in(&members[0], "approver").await?,
            colleague: tasks::log_in(&members[0], "mia").await?,
            customers: customers::Keys::create(first)?,
            _down: down,
            members,
            tunnels,
            bill: Bill::default(),
            rounds: RefCell::default(),
            directory,
        })
    }

    /// A request with the access token. `more` are whole lines.
    fn get(&self, service: &str, more: &str) -> String {
        let token = &self.token;
        format!("GET /api/users HTTP/1.1\r\nHost: {service}.{DOMAIN}\r\nAuthorization: Bearer {token}\r\n{more}\r\n")
    }
}

fn get(service: &str, path: &str, token: &str) -> String {
    format!("GET {path} HTTP/1.1\r\nHost: {service}.{DOMAIN}\r\nAuthorization: Bearer {token}\r\n\r\n")
}

/// A POST of JSON to a Service.
fn request(service: &str, path: &str, token: &str, body: &str) -> String {
    let headers = format!("Authorization: Bearer {token}\r\nContent-Type: application/json");
    post(&format!("{service}.{DOMAIN}"), path, &headers, body)
}

/// The CPU time of this process, and of its children that have ended.
fn own_cpu() -> Result<Duration> {
    let stat = fs::read_to_string("/proc/self/stat")?;
    // utime, stime, cutime and cstime, in steps of 10 ms
    let fields = stat.rsplit_once(") ").context("no name in stat")?.1.split(' ').skip(11).take(4);
    Ok(Duration::from_millis(10 * fields.map(str::parse::<u64>).sum::<Result<u64, _>>()?))
}
