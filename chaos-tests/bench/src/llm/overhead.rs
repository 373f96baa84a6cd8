//! What a governed call and each of its events cost, beside the fastest peers and a relay that only copies.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tokio::time::sleep;

use super::{
    AFTERMATH, Run,
    chat::{Chat, Pace, STEADY_GAP},
    contender::{Contender, Program, limits},
    micros,
    streams::{self, Protocol},
    thousands,
    transport::Transport,
};
use crate::{
    load::{Expected, Pattern},
    statistics::{median, ratios, spread},
};

const PEERS: [Program; 4] = [Program::RecentNginx, Program::Smg, Program::Floor, Program::LiteLlmRust];
const CONNECTIONS: usize = 16;
/// Chats are sent, and streams are held open, for so many windows.
const WINDOWS: u32 = 4;
/// The p99 delay up to which a gateway carries its streams.
const DELAY_MAX: Duration = Duration::from_millis(5);
const SEARCH_START: usize = 50;
const SEARCH_END: usize = 6400;
/// A search takes about half a minute for each gateway.
const SEARCH_ROUNDS_MAX: usize = 3;

/// What one round yields for one gateway.
#[derive(Clone, Copy)]
struct Sample {
    /// The CPU time for each call or event.
    cpu: Duration,
    p99: Duration,
}

/// A round of steady streams.
#[derive(Clone, Copy)]
struct Trial {
    sample: Sample,
    limit: Option<Limit>,
}

/// What keeps a number of streams from being carried in time.
#[derive(Clone, Copy, PartialEq)]
enum Limit {
    Gateway,
    Mock,
    Generator,
    SearchEnd,
}

impl Limit {
    fn reason(self) -> &'static str {
        match self {
            Self::Gateway => "the gateway delayed events",
            Self::Mock => "the mock couldn't send its events on time",
            Self::Generator => "the load generator couldn't read events on time",
            Self::SearchEnd => "the search goes no higher",
        }
    }
}

/// The result of one search.
#[derive(Clone, Copy)]
struct Capacity {
    streams: usize,
    limit: Limit,
}

impl Run<'_> {
    pub(super) async fn chats(&mut self) -> Result<()> {
        for is_tls in [true, false] {
            let transport = Transport::start(is_tls)?;
            let mut all = self.start_all(&transport, &[]).await?;
            let samples = self.measure(self.options.rounds, &mut all, chats).await?;
            let title = format!("a chat of 1 KiB on {CONNECTIONS} connections {}", transport.name());
            self.report(&title, &all, &samples)?;
        }
        Ok(())
    }

    pub(super) async fn events(&mut self) -> Result<()> {
        let transport = Transport::start(false)?;
        let mut all = self.start_all(&transport, &[]).await?;
        for count in [50, 500] {
            let measure = async |one: &Contender, window| trial(one, count, window).await;
            let trials = self.measure(self.options.rounds, &mut all, measure).await?;
            self.report(&format!("an event of {count} streams"), &all, &map(&trials, |trial| trial.sample))?;
            for (one, trials) in all.iter().zip(&trials) {
                let limits: Vec<_> = trials.iter().map(|trial| trial.limit).collect();
                self.note_own_limits(&format!("{} with {count} streams", one.program), &limits);
            }
        }
        Ok(())
    }

    pub(super) async fn capacity(&mut self) -> Result<()> {
        let transport = Transport::start(false)?;
        let (end, _) = Protocol::Http1.fit(SEARCH_END);
        let mut all = self.start_all(&transport, &limits(end, end)).await?;
        let measure = async |one: &Contender, window| search(one, end, window).await;
        let found = self.measure(self.options.rounds.min(SEARCH_ROUNDS_MAX), &mut all, measure).await?;

        let streams = map(&found, |capacity| capacity.streams as f64);
        let is_exact = |index: usize| found[index].iter().all(|capacity| capacity.limit == Limit::Gateway);
        let cell = |index| format!("{}{}", if is_exact(index) { "" } else { "at least " }, spread(&streams[index], 0));
        let title = format!("Streams on one core with a p99 delay of {} ms", DELAY_MAX.as_millis());
        for (ours, theirs) in pairs(&all) {
            let has_ratio = is_exact(ours) && is_exact(theirs) && median(&streams[theirs]) > 0.0;
            let ratio = if has_ratio { spread(&ratios(&streams[ours], &streams[theirs]), 2) } else { "unknown".into() };
            self.add(&format!("| {title} | {} | {}: {} | {ratio} |", cell(ours), all[theirs].program, cell(theirs)))?;
        }
        for (one, limits) in all.iter().zip(map(&found, |capacity| Some(capacity.limit))) {
            self.note_own_limits(&format!("The search for {}", one.program), &limits);
        }
        Ok(())
    }

    /// Starts the node, the peers that can run, and a second node if one of them speaks Messages.
    async fn start_all(&mut self, transport: &Transport, node_flags: &[String]) -> Result<Vec<Contender>> {
        let mut all = vec![Contender::start_over(Program::Llm, transport, node_flags).await.context(Program::Llm)?];
        for peer in PEERS {
            match Contender::start_over(peer, transport, &[]).await {
                Ok(started) => all.push(started),
                Err(error) => self.note(format!("Skipped {}: {peer}: {error:#}.", transport.name())),
            }
        }
        let installed = all.iter().filter(|one| one.program != Program::Floor);
        let versions = installed.map(Contender::version).collect::<Result<Vec<_>>>()?;
        self.note(format!("Versions {}: {}.", transport.name(), versions.join(", ")));

        if all.iter().any(|one| one.program.speaks_messages()) {
            all.push(Contender::start_over(Program::Messages, transport, node_flags).await.context(Program::Messages)?);
        }
        Ok(all)
    }

    /// If a peer fails, it is stopped and the rounds begin again without it.
    async fn measure<T: Clone>(
        &mut self,
        rounds: usize,
        all: &mut Vec<Contender>,
        measure: impl AsyncFn(&Contender, Duration) -> Result<T>,
    ) -> Result<Vec<Vec<T>>> {
        let figures = loop {
            let error = match self.so_many_rounds(rounds, all, &measure).await {
                Ok(figures) => break figures,
                Err(error) => error,
            };
            let Some(&peer) = error.downcast_ref::<Program>().filter(|program| PEERS.contains(program)) else {
                return Err(error);
            };
            all.retain(|one| one.program != peer);
            self.note(format!("Skipped after a failure: {error:#}."));
            // The provider ends the streams that were open.
            sleep(AFTERMATH).await;
        };
        for one in all {
            one.check_usage().await.context(one.program)?;
        }
        Ok(figures)
    }

    fn report(&mut self, subject: &str, all: &[Contender], samples: &[Vec<Sample>]) -> Result<()> {
        let cpu = map(samples, |sample| micros(sample.cpu));
        let p99 = map(samples, |sample| micros(sample.p99));
        for (title, figures) in [(format!("CPU: {subject}"), cpu), (format!("Latency: p99 of {subject}"), p99)] {
            for (ours, theirs) in pairs(all) {
                self.compare_with(&title, "µs", all[theirs].program, &figures[ours], &figures[theirs])?;
            }
        }
        Ok(())
    }

    /// Says in how many rounds the benchmark itself was the limit. There is one of `limits` for each round.
    fn note_own_limits(&mut self, subject: &str, limits: &[Option<Limit>]) {
        for limit in [Limit::Mock, Limit::Generator, Limit::SearchEnd] {
            let count = limits.iter().filter(|one| **one == Some(limit)).count();
            if count > 0 {
                let rounds = limits.len();
                self.note(format!("{subject}: in {count} of {rounds} rounds, the limit was that {}.", limit.reason()));
            }
        }
    }

    fn note(&mut self, note: String) {
        if !self.notes.contains(&note) {
            eprintln!("{note}");
            self.notes.push(note);
        }
    }
}

/// The index of each peer, after that of the node whose callers speak the same API.
fn pairs(all: &[Contender]) -> impl Iterator<Item = (usize, usize)> {
    let peers = all.iter().enumerate().filter(|(_, one)| !one.program.is_mode_llm());
    peers.map(|(index, peer)| (if peer.program.speaks_messages() { all.len() - 1 } else { 0 }, index))
}

fn map<T, U>(rounds_by_contender: &[Vec<T>], figure: impl Fn(&T) -> U) -> Vec<Vec<U>> {
    rounds_by_contender.iter().map(|rounds| rounds.iter().map(&figure).collect()).collect()
}

fn p99(ascending: &[Duration]) -> Duration {
    ascending[ascending.len() * 99 / 100]
}

async fn chats(one: &Contender, window: Duration) -> Result<Sample> {
    let chat = Chat::small(Pace::Whole);
    let expected = one.program.proof().map_or(Expected::Chat, Expected::ChatWith);
    let before = one.process.cpu()?;
    let (latencies, responses) = one.run(chat, CONNECTIONS, Pattern::KeepAlive, expected, window * WINDOWS).await?;
    // Logs and records are written after the responses, and count too.
    sleep(AFTERMATH).await;
    Ok(Sample { cpu: (one.process.cpu()? - before) / responses as u32, p99: p99(&latencies) })
}

async fn trial(one: &Contender, count: usize, window: Duration) -> Result<Trial> {
    let length = window * WINDOWS;
    let held = streams::hold(one, Chat::small(Pace::Steady), Protocol::Http1, count, length).await?;
    ensure!(!held.delays.is_empty(), "the mock sent no event in time");

    let delay = p99(&held.delays);
    let due = count as f64 * length.div_duration_f64(STEADY_GAP);
    let limit = if (held.delays.len() as f64) < 0.95 * due {
        Some(Limit::Mock)
    } else if delay <= DELAY_MAX {
        None
    } else if p99(&held.own_lags) >= delay / 2 {
        Some(Limit::Generator)
    } else {
        Some(Limit::Gateway)
    };
    Ok(Trial { sample: Sample { cpu: held.cpu_per_event, p99: delay }, limit })
}

/// Doubles the streams until they aren't carried, and then bisects to within a tenth, or ten streams.
async fn search(one: &Contender, end: usize, window: Duration) -> Result<Capacity> {
    let mut found = Capacity { streams: 0, limit: Limit::SearchEnd };
    let mut too_many = None;
    loop {
        let count = match too_many {
            None if found.streams < end => (found.streams * 2).max(SEARCH_START).min(end),
            Some(too_many) if too_many - found.streams > (found.streams / 10).max(10) => {
                found.streams.midpoint(too_many)
            }
            _ => return Ok(found),
        };
        let mut tried = trial(one, count, window).await?;
        // One stall of the machine shouldn't end the search.
        if tried.limit.is_some() {
            tried = trial(one, count, window).await?;
        }
        let verdict = tried.limit.map_or("carried", Limit::reason);
        eprintln!("{}, {} streams: a p99 of {:.1?}, {verdict}", one.program, thousands(count), tried.sample.p99);
        match tried.limit {
            None => found.streams = count,
            Some(limit) => {
                found.limit = limit;
                too_many = Some(count);
            }
        }
    }
}
