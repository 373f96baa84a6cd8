//! What a node costs beside nginx, which only forwards. Both have TLS on both sides or on neither, and write their logs.

use std::time::Duration;

use anyhow::{Context, Result};
use tokio::time::sleep;

use super::{
    AFTERMATH, Run,
    chat::{Chat, Pace},
    contender::{Contender, Program},
    micros,
    streams::{self, Protocol},
    transport::Transport,
};
use crate::{
    load::{Expected, Pattern},
    table::measure::UNTIL_IDLE,
};

/// A turn takes 3 s, so twelve are under way, and each finds its connection free.
const TURNS_PER_SECOND: u32 = 4;
const CONNECTIONS: usize = 16;
/// A round of turns lasts so many windows.
const WINDOWS: u32 = 16;
/// Within the default limits for one caller.
const STREAMS: usize = 500;

impl Run<'_> {
    pub(super) async fn paced(&mut self) -> Result<()> {
        for is_tls in [true, false] {
            self.paced_over(&Transport::start(is_tls)?).await?;
        }
        Ok(())
    }

    async fn paced_over(&mut self, transport: &Transport) -> Result<()> {
        let all = start(transport, &[Program::Llm, Program::Llm, Program::Plain, Program::Nginx]).await?;
        let guarded = &all[1];
        guarded.check_guard().await?;
        let times = self.rounds(&all, async |one, window| {
            let chat = Chat { pace: Pace::PacedTurn, is_translated: std::ptr::eq(one, guarded), ..Chat::turn() };
            let (before, pattern) = (one.process.cpu()?, Pattern::Paced(TURNS_PER_SECOND));
            let (_, responses) = one.run(chat, CONNECTIONS, pattern, Expected::Chat, window * WINDOWS).await?;
            sleep(AFTERMATH).await;
            Ok(micros(one.process.cpu()? - before) / responses as f64)
        });
        let times = times.await?;
        let first = format!("CPU: a paced turn {}", transport.name());
        let titles = [first.as_str(), "CPU: the same, translated and guarded", "CPU: the same, in mode HTTP"];
        for ((title, one), ours) in titles.into_iter().zip(&all).zip(&times) {
            one.check_usage().await?;
            self.compare(title, "µs", &all[2..], &[ours.clone(), times[3].clone()])?;
        }
        Ok(())
    }

    pub(super) async fn forwarding(&mut self) -> Result<()> {
        for is_tls in [true, false] {
            self.forwarding_over(&Transport::start(is_tls)?).await?;
        }
        Ok(())
    }

    async fn forwarding_over(&mut self, transport: &Transport) -> Result<()> {
        let all = start(transport, &[Program::Llm, Program::Plain, Program::Nginx]).await?;
        sleep(UNTIL_IDLE).await;
        // First, while the allocator has no such memory to reuse.
        let (mut idle, mut open) = (Vec::new(), Vec::new());
        for one in &all {
            let (before, chat) = (one.process.memory_kib("VmRSS")?, Chat::small(Pace::Slow));
            let held = streams::hold(one, chat, Protocol::Http1, STREAMS, Duration::from_secs(2)).await?;
            idle.push(vec![before / 1024.0]);
            open.push(vec![(held.peak_kib - before) / STREAMS as f64]);
        }
        let times = self.cpu_times(&all, Chat::small(Pace::Whole)).await?;
        all[0].check_usage().await?;
        self.compare(&format!("CPU: a chat of 1 KiB {}", transport.name()), "µs", &all, &times)?;
        self.compare("CPU: the same, in mode HTTP", "µs", &all[1..], &times[1..])?;
        self.compare("Memory: idle", "MiB", &all, &idle)?;
        self.compare(&format!("Memory: each open stream {}", transport.name()), "KiB", &all, &open)
    }
}

async fn start(transport: &Transport, programs: &[Program]) -> Result<Vec<Contender>> {
    let mut all = Vec::new();
    for program in programs {
        all.push(Contender::start_over(*program, transport, &[]).await.context(program.name())?);
    }
    Ok(all)
}
