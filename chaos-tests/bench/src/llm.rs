//! The AI gateway's table of `docs/src/performance.md`: mode LLM beside nginx, a plain HTTP Service, SMG, TensorZero and LiteLLM.

mod batch;
pub mod chat;
pub mod contender;
mod forwarding;
mod overhead;
pub mod provider;
mod streams;
mod transport;
mod turn;

use std::{
    fmt::Write,
    net::SocketAddr,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;
use tokio::time::sleep;

use self::{
    chat::{Chat, Pace},
    contender::{Contender, Program},
    streams::Protocol,
};
use crate::{
    Options,
    load::{Expected, Pattern},
    statistics::{median, ratios, spread},
    table::report::machine,
};

const CONNECTIONS: usize = 4;
/// Enough that a paced request doesn't wait for a connection.
const PACED_CONNECTIONS: usize = 32;
const STREAMS: usize = 10_000;
const LARGE_BYTES: usize = 2 << 20;
/// So many large prompts are in flight while memory is measured, so that the allocator's granularity doesn't count.
const LARGE_AT_ONCE: usize = 16;
/// Gateways write records and count usage after they have responded.
const AFTERMATH: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, PartialEq, ValueEnum)]
pub enum Part {
    /// CPU time for a coding agent's turn with events 6 ms apart, with and without TLS, beside nginx
    Paced,
    /// CPU time for a small chat and memory for a stream, with and without TLS, beside nginx
    Forwarding,
    /// CPU time and p99 for a small chat on 16 connections, with and without TLS, beside nginx, SMG, LiteLLM in Rust and the floor
    Chats,
    /// CPU time for an event of 50 and of 500 streams with events 20 ms apart, beside the same
    Events,
    /// The most such streams that one core carries with a p99 delay of 5 ms, beside the same
    Capacity,
    /// CPU time for a coding agent's turn, also translated and guarded, beside the plain Service and both peers
    Turn,
    /// CPU time and memory, beside the plain Service and both peers
    Cpu,
    /// CPU time for a chat that is translated to Anthropic's Messages, beside TensorZero
    Translation,
    /// CPU time for a stream of Responses with owned IDs, beside --baseline
    Responses,
    /// p99 at half load, and the time to the first token
    Latency,
    /// Time and memory for a prompt of 2 MiB
    Prompt,
    /// Memory and delay with 10,000 open streams
    Streams,
    /// Time and memory for batches of 200 MB
    Batch,
}

struct Run<'a> {
    options: &'a Options,
    provider: SocketAddr,
    start: Instant,
    table: String,
    notes: Vec<String>,
}

/// Prints the table to standard output, and progress to standard error. No `parts` means all.
pub async fn run(parts: &[Part], options: &Options) -> Result<()> {
    let mut run =
        Run { options, provider: provider::start()?, start: Instant::now(), table: String::new(), notes: Vec::new() };
    let mut is_complete = true;
    for part in Part::value_variants().iter().filter(|part| parts.is_empty() || parts.contains(part)) {
        let result = match part {
            Part::Paced => Box::pin(run.paced()).await,
            Part::Forwarding => Box::pin(run.forwarding()).await,
            Part::Chats => Box::pin(run.chats()).await,
            Part::Events => Box::pin(run.events()).await,
            Part::Capacity => Box::pin(run.capacity()).await,
            Part::Turn => Box::pin(run.turn()).await,
            Part::Cpu => Box::pin(run.cpu()).await,
            Part::Translation => Box::pin(run.translation()).await,
            Part::Responses => Box::pin(run.responses()).await,
            Part::Latency => Box::pin(run.latency()).await,
            Part::Prompt => Box::pin(run.prompt()).await,
            Part::Streams => Box::pin(run.streams()).await,
            Part::Batch => Box::pin(batch::run()).await.map(|notes| run.notes.extend(notes)),
        };
        if let Err(error) = result {
            eprintln!("failed: {error:#}");
            is_complete = false;
        }
    }
    println!("| Measured | Mode LLM | Beside | Ratio or difference |\n|---|---|---|---|\n{}", run.table);
    run.notes.iter().for_each(|note| println!("{note}"));
    println!("Hardware: {}.\nRounds: {}, with windows of {} ms.", machine()?, options.rounds, options.window_ms);
    ensure!(is_complete, "some rows have failed");
    Ok(())
}

impl Run<'_> {
    async fn turn(&mut self) -> Result<()> {
        let all = self.start(&[Program::Llm, Program::Plain, Program::TensorZero, Program::LiteLlm]).await?;
        all[0].guard(self.provider).await?;
        let mut rows = Vec::new();
        for (title, is_translated) in [("CPU: an agent's turn", false), ("CPU: the same, translated and guarded", true)]
        {
            rows.push((title, self.cpu_times(&all, Chat { is_translated, ..Chat::turn() }).await?));
        }
        all[0].check_usage().await?;
        rows.into_iter().try_for_each(|(title, figures)| self.compare(title, "µs", &all, &figures))
    }

    async fn cpu(&mut self) -> Result<()> {
        let all = self.start(&[Program::Llm, Program::Plain, Program::TensorZero, Program::LiteLlm]).await?;
        let mut rows = Vec::new();
        for (title, pace) in [("CPU: a chat of 1 KiB", Pace::Whole), ("CPU: the same, streamed", Pace::Streamed)] {
            rows.push((title, self.cpu_times(&all, Chat::small(pace)).await?));
        }
        let memory =
            all.iter().map(|one| Ok(vec![one.process.memory_kib("VmRSS")? / 1024.0])).collect::<Result<Vec<_>>>()?;
        all[0].check_usage().await?;
        for (title, figures) in rows {
            self.compare(title, "µs", &all, &figures)?;
        }
        self.compare("Memory: after that load", "MiB", &all, &memory)?;
        let versions = all[2..].iter().map(Contender::version).collect::<Result<Vec<_>>>()?;
        self.notes.push(format!("Versions: {}, {}.", all[0].version()?, versions.join(", ")));
        Ok(())
    }

    async fn translation(&mut self) -> Result<()> {
        let all = self.start(&[Program::Llm, Program::TensorZero]).await?;
        let mut rows = Vec::new();
        for (title, pace) in [
            ("CPU: a translated chat of 1 KiB", Pace::Whole),
            ("CPU: the same, translated and streamed", Pace::Streamed),
        ] {
            rows.push((title, self.cpu_times(&all, Chat { is_translated: true, ..Chat::small(pace) }).await?));
        }
        all[0].check_usage().await?;
        rows.into_iter().try_for_each(|(title, figures)| self.compare(title, "µs", &all, &figures))
    }

    /// No setting turns owned IDs off, so their cost shows only beside a build without them.
    async fn responses(&mut self) -> Result<()> {
        let mut all = self.start(&[Program::Llm]).await?;
        if let Some(directory) = &self.options.baseline {
            let file = directory.join("octelium-node").display().to_string();
            all.push(
                Contender::start_from(&file, Program::Baseline, self.provider, PACED_CONNECTIONS, PACED_CONNECTIONS)
                    .await?,
            );
        }
        let times = self.cpu_times(&all, Chat { is_responses: true, ..Chat::small(Pace::Streamed) }).await?;
        all[0].check_usage().await?;
        let title = "CPU: a stream of Responses with owned IDs";
        if all.len() == 1 {
            writeln!(self.table, "| {title} | {:.1} µs | | |", median(&times[0]))?;
        }
        self.compare(title, "µs", &all, &times)
    }

    /// For each response.
    async fn cpu_times(&self, all: &[Contender], chat: Chat) -> Result<Vec<Vec<f64>>> {
        self.rounds(all, async |one, window| {
            let before = one.process.cpu()?;
            let (_, responses) = one.run(chat, CONNECTIONS, Pattern::KeepAlive, Expected::Chat, window).await?;
            sleep(AFTERMATH).await;
            Ok(micros(one.process.cpu()? - before) / responses as f64)
        })
        .await
    }

    async fn latency(&mut self) -> Result<()> {
        let (all, chat) = (self.start(&[Program::Llm, Program::Plain]).await?, Chat::small(Pace::Whole));
        let capacity = self.rounds(&all[..1], async |one, window| {
            let (_, responses) = one.run(chat, CONNECTIONS, Pattern::KeepAlive, Expected::Chat, window / 2).await?;
            Ok(responses as f64 / (window / 2).as_secs_f64())
        });
        let rate = (median(&capacity.await?[0]) / 2.0).ceil() as u32;
        let p99 = self.rounds(&all, async |one, window| {
            let (latencies, _) =
                one.run(chat, PACED_CONNECTIONS, Pattern::Paced(rate), Expected::Chat, window * 3).await?;
            Ok(micros(latencies[latencies.len() * 99 / 100]))
        });
        let p99 = p99.await?;
        let first = self.median_latencies(&all, Chat::small(Pace::Pausing), Expected::FirstToken).await?;
        all[0].check_usage().await?;
        self.compare(&format!("Latency: p99 at half load, {} requests/s", thousands(rate as usize)), "µs", &all, &p99)?;
        self.compare("Latency: median time to the first token", "µs", &all, &first)
    }

    async fn prompt(&mut self) -> Result<()> {
        let all = self.start(&[Program::Llm, Program::Plain]).await?;
        // First, while the allocator has no such memory to reuse.
        let mut memory = Vec::new();
        for one in &all {
            let before = one.process.memory_kib("VmRSS")?;
            let chat = Chat { bytes: LARGE_BYTES, ..Chat::small(Pace::Late) };
            let held = streams::hold(one, chat, Protocol::Http1, LARGE_AT_ONCE, Duration::from_secs(1)).await?;
            memory.push(vec![(held.peak_kib - before) / 1024.0 / LARGE_AT_ONCE as f64]);
        }
        let times = self
            .median_latencies(&all, Chat { bytes: LARGE_BYTES, ..Chat::small(Pace::Whole) }, Expected::Chat)
            .await?;
        all[0].check_usage().await?;
        self.compare("Latency: median for a prompt of 2 MiB", "µs", &all, &times)?;
        self.compare("Memory: each prompt of 2 MiB in flight", "MiB", &all, &memory)
    }

    async fn streams(&mut self) -> Result<()> {
        let length = Duration::from_secs_f64(self.options.seconds);
        for protocol in [Protocol::Http1, Protocol::Http2] {
            let (count, connections) = protocol.fit(STREAMS);
            let (mut all, mut memory, mut p99, mut latest) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
            for program in [Program::Llm, Program::Plain] {
                let one = Contender::start(program, self.provider, connections, count).await.context(program.name())?;
                let held = streams::hold(&one, Chat::small(Pace::Slow), protocol, count, length).await;
                let held = held.context(program.name())?;
                one.check_usage().await?;
                memory.push(vec![held.peak_kib / 1024.0]);
                p99.push(vec![micros(held.delays[held.delays.len() * 99 / 100]) / 1000.0]);
                latest.push(vec![micros(held.delays[held.delays.len() - 1]) / 1000.0]);
                all.push(one);
            }
            self.compare(
                &format!("Memory: {} open streams over {}", thousands(count), protocol.name()),
                "MiB",
                &all,
                &memory,
            )?;
            self.compare("Latency: p99 of their events", "ms", &all, &p99)?;
            self.compare("Latency: their latest event", "ms", &all, &latest)?;
        }
        Ok(())
    }

    async fn start(&self, programs: &[Program]) -> Result<Vec<Contender>> {
        let mut all = Vec::new();
        for program in programs {
            let started = Contender::start(*program, self.provider, PACED_CONNECTIONS, PACED_CONNECTIONS).await;
            all.push(started.context(program.name())?);
        }
        Ok(all)
    }

    /// One figure for each contender and round. They take turns, in alternating order.
    async fn rounds(
        &self,
        all: &[Contender],
        measure: impl AsyncFn(&Contender, Duration) -> Result<f64>,
    ) -> Result<Vec<Vec<f64>>> {
        self.so_many_rounds(self.options.rounds, all, &measure).await
    }

    /// The context of an error is the [`Program`] that has failed.
    async fn so_many_rounds<T: Clone>(
        &self,
        rounds: usize,
        all: &[Contender],
        measure: &impl AsyncFn(&Contender, Duration) -> Result<T>,
    ) -> Result<Vec<Vec<T>>> {
        let (window, mut figures) = (Duration::from_millis(self.options.window_ms), vec![Vec::new(); all.len()]);
        // Round 0 fills pools and caches, and doesn't count.
        for round in 0..=rounds {
            for turn in 0..all.len() {
                let index = if round % 2 == 0 { turn } else { all.len() - 1 - turn };
                let figure = measure(&all[index], window).await.context(all[index].program)?;
                figures[index].extend((round > 0).then_some(figure));
            }
        }
        Ok(figures)
    }

    /// With one request at a time.
    async fn median_latencies(&self, all: &[Contender], chat: Chat, expected: Expected) -> Result<Vec<Vec<f64>>> {
        self.rounds(all, async |one, window| {
            let (latencies, _) = one.run(chat, 1, Pattern::KeepAlive, expected, window).await?;
            Ok(micros(latencies[latencies.len() / 2]))
        })
        .await
    }

    /// Adds a row for each contender but the first.
    fn compare(&mut self, title: &str, unit: &str, all: &[Contender], figures: &[Vec<f64>]) -> Result<()> {
        let mut others = all.iter().zip(figures).skip(1);
        others.try_for_each(|(other, theirs)| self.compare_with(title, unit, other.program, &figures[0], theirs))
    }

    /// Adds a row with the ratio, or the difference from what is next to nothing.
    fn compare_with(&mut self, title: &str, unit: &str, other: Program, ours: &[f64], theirs: &[f64]) -> Result<()> {
        let summary = |values: &[f64], decimals: usize| match values {
            [only] => format!("{only:.decimals$}"),
            all => spread(all, decimals),
        };
        let result = if median(theirs) < median(ours) / 20.0 {
            let added: Vec<_> = ours.iter().zip(theirs).map(|(ours, theirs)| ours - theirs).collect();
            format!("{} {unit} more", summary(&added, 1))
        } else {
            let needs_decimals = matches!(other, Program::TensorZero | Program::LiteLlm | Program::Baseline);
            summary(&ratios(ours, theirs), if needs_decimals { 4 } else { 2 })
        };
        self.add(&format!(
            "| {title} | {:.1} {unit} | {other}: {:.1} {unit} | {result} |",
            median(ours),
            median(theirs)
        ))
    }

    fn add(&mut self, row: &str) -> Result<()> {
        eprintln!("{:4} s  {row}", self.start.elapsed().as_secs());
        Ok(writeln!(self.table, "{row}")?)
    }
}

fn thousands(number: usize) -> String {
    if number < 1000 { number.to_string() } else { format!("{},{:03}", thousands(number / 1000), number % 1000) }
}

fn micros(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1e6
}
