//! Partial failures, each in a cluster of its own, where it stays in place while callers watch.
//!
//! `cluster` sets one up, `faults` injects a fault and says what should become of each node, `callers` and `watch` observe,
//! and `invariants::partial` judges. `mocks` has the Notifier's receiver and the name server.

mod callers;
mod cluster;
mod faults;
mod mocks;
mod watch;

use std::{
    fmt::Write,
    fs,
    path::{Path, PathBuf},
    process::ExitCode,
    thread,
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use self::{
    cluster::Cluster,
    faults::{Case, Fault},
};
use super::{Options, node_program, until_interrupted};
use crate::invariants::partial::{Run, WITHIN, quiet, recovered};

/// Starting nodes is most of the work, and more of it at once would starve the clusters that are being watched.
const SETUPS_MAX: usize = 2;

/// What the clusters of a run share.
struct Shared {
    node_program: PathBuf,
    octeliumctl: PathBuf,
    directory: PathBuf,
    nodes: usize,
    /// How long a cluster without a fault is watched.
    quiet_length: Duration,
    keep: bool,
    setups: Semaphore,
}

/// How a case has ended.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Outcome {
    Held,
    Broken,
    /// The cluster couldn't be set up, or the fault not injected.
    NotRun,
}

pub(super) fn run(options: &Options, directory: &Path) -> Result<ExitCode> {
    ensure!([3, 5].contains(&options.nodes), "--partial needs 3 or 5 nodes, all of which vote");
    let cases = faults::select(&options.faults)?;
    let node_program = node_program(options)?.canonicalize()?;
    let beside = [&node_program, &std::env::current_exe()?].map(|program| program.with_file_name("octeliumctl"));
    let octeliumctl = beside.into_iter().find(|program| program.exists());
    let shared = Shared {
        octeliumctl: octeliumctl.context("there is no octeliumctl beside the node: run `cargo programs`")?,
        node_program,
        directory: directory.to_owned(),
        nodes: usize::from(options.nodes),
        quiet_length: Duration::from_secs_f64(options.minutes * 60.0),
        keep: options.keep,
        setups: Semaphore::new(SETUPS_MAX),
    };

    // Each cluster has a thread, because commands such as `iptables` would hold up the callers of the others.
    let waiting = Mutex::new(cases.iter());
    let outcomes = Mutex::new(Vec::new());
    let work = async |number: u8| {
        loop {
            let Some(case) = waiting.lock().next() else { return Ok(()) };
            let outcome = Box::pin(run_case(&shared, number, case)).await?;
            outcomes.lock().push(outcome);
        }
    };
    thread::scope(|scope| {
        let work = &work;
        let start = |number| scope.spawn(move || until_interrupted(directory, work(number)));
        let jobs: Vec<_> = (0..options.jobs).take(cases.len()).map(start).collect();
        jobs.into_iter().try_for_each(|job| job.join().expect("a job doesn't panic"))
    })?;

    let outcomes = outcomes.into_inner();
    let count = |wanted| outcomes.iter().filter(|outcome| **outcome == wanted).count();
    let broken = count(Outcome::Broken);
    let not_run = count(Outcome::NotRun);
    println!("{} faults on {} nodes, {broken} broke a promise", cases.len(), options.nodes);
    if fs::remove_dir(directory).is_err() {
        println!("logs and data: {}", directory.display());
    }
    ensure!(not_run == 0, "{not_run} of them couldn't be run");
    Ok(if broken == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Runs one case, and prints its result.
async fn run_case(shared: &Shared, number: u8, case: &Case) -> Result<Outcome> {
    let name = &case.name;
    let directory = shared.directory.join(name);
    fs::create_dir_all(&directory)?;
    let run = match Box::pin(observe(shared, number, case, &directory)).await {
        Ok(run) => run,
        Err(error) => {
            println!("NOT RUN {name:<34}{error:#}");
            return Ok(Outcome::NotRun);
        }
    };

    let mut broken = run.broken();
    if case.fault == Fault::None {
        broken.extend(quiet::broken(&run));
    }
    let verdict = if broken.is_empty() { "ok" } else { "BROKEN" };
    let sentences = broken.iter().map(|sentence| format!("\n          {}", sentence.replace('\n', " ")));
    println!("{verdict:<8}{name:<34}{}{}", summary(&run), sentences.collect::<String>());

    match broken.is_empty() && !shared.keep {
        true => fs::remove_dir_all(&directory)?,
        false => fs::write(directory.join("observed.txt"), format!("{run:#?}\n"))?,
    }
    Ok(if broken.is_empty() { Outcome::Held } else { Outcome::Broken })
}

async fn observe(shared: &Shared, number: u8, case: &Case, directory: &Path) -> Result<Run> {
    let setup = shared.setups.acquire().await?;
    let mut cluster = Cluster::start(shared, number, case.fault, directory).await.context("starting the cluster")?;
    faults::prepare(&cluster, case.fault).await.context("preparing the fault")?;
    drop(setup);

    cluster.wait_until_healthy().await.context("before the fault")?;
    faults::inject(&mut cluster, case).await.context("injecting the fault")?;
    match case.fault {
        Fault::None => watch::without_fault(&mut cluster, shared.quiet_length).await?,
        _ => watch::under_fault(&mut cluster, WITHIN).await?,
    }
    watch::lift(&mut cluster).await?;
    watch::restart(&mut cluster).await?;
    Ok(cluster.callers.run.lock().clone())
}

/// What happened, and how many seconds after the fault.
fn summary(run: &Run) -> String {
    let mut text = match recovered::since(run) {
        Ok(since) if since == run.began => "no failed call".to_owned(),
        Ok(since) => format!("serves and commits after {} s", run.seconds(since)),
        Err(_) => "no recovery".to_owned(),
    };
    let mut add = |part: String| write!(text, "; {part}").expect("a String takes any text");

    if let Some(change) = &run.large_change {
        if let Some(answer) = change.answer.as_ref().filter(|answer| answer.error.is_none()) {
            add(format!("large change after {} s", run.seconds(answer.ended)));
        }
        let waits = run.revocations.iter().filter_map(|revocation| Some(revocation.acknowledged? - revocation.asked));
        waits.for_each(|wait| add(format!("revocation waited {} s", wait.as_secs())));
    }

    for (number, node) in run.nodes.iter().enumerate() {
        let role = if node.is_healthy() { "healthy node" } else { "node" };
        if let Some(exit) = &node.exit {
            add(format!("node {number} ended after {} s", run.seconds(exit.at)));
        }
        if let Some(event) = run.events.iter().find(|event| event.names(node)) {
            add(format!("{} names {role} {number} after {} s", event.kind, run.seconds(event.at)));
        }
    }
    if run.events.is_empty() {
        add("no event".to_owned());
    }
    text
}
