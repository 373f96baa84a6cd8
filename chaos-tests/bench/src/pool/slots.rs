//! One team floods a server with `maxConcurrent`: how busy the server is, and how long another team's calls wait.

use std::{
    net::SocketAddr,
    ops::Range,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use serde_json::json;
use tokio::{task::JoinSet, time::sleep};

use super::{
    cluster::{Caller, Cluster, model_service, short_chat},
    mix,
    server::Server,
};
use crate::statistics::spread;

const CAP: u64 = 8;
/// The flooding team has several, so that fairness among Users wouldn't do.
const USERS: [(&str, &str); 5] =
    [("person", "chat"), ("job-1", "batch"), ("job-2", "batch"), ("job-3", "batch"), ("job-4", "batch")];
const FLOODERS: u64 = 40;
/// How many milliseconds the flood's calls take in each row.
const ROWS: [Range<u64>; 2] = [500..1_500, 50..150];
const WARM_UP: Duration = Duration::from_secs(2);
const WINDOW: Duration = Duration::from_secs(12);

pub async fn run(cluster: &Cluster) -> Result<()> {
    let groups = ["chat", "batch"].map(|name| json!({ "kind": "Group", "metadata": { "name": name }, "spec": {} }));
    let users = USERS.map(|(name, group)| {
        json!({ "kind": "User", "metadata": { "name": name }, "spec": { "type": "WORKLOAD", "groups": [group] } })
    });
    cluster.apply(&[&groups[..], &users].concat()).await?;
    let keys = USERS.iter().map(|(name, _)| cluster.create_key(name)).collect::<Result<Vec<_>>>()?;
    let server = Server::start().await?;
    cluster.apply(&[model_service("slots", json!({ "url": server.url() }), Some(CAP))]).await?;

    println!(
        "| The flood's calls take | Busy, % | Peak of {CAP} | The other team's calls | Slots freed meanwhile | Overtaken by |"
    );
    println!("|---|---|---|---|---|---|");
    for takes in ROWS {
        server.reset();
        let (mut flood, until) = (JoinSet::new(), Instant::now() + WARM_UP + WINDOW);
        for number in 0..FLOODERS {
            let key = keys[1 + number as usize % (keys.len() - 1)].clone();
            flood.spawn(keep_calling(cluster.addresses.clone(), key, number, takes.clone(), until));
        }
        sleep(WARM_UP).await;
        let (before, started) = (server.state.lock().worked(), Instant::now());
        let (freed, overtaken) = call_now_and_then(&cluster.addresses, &keys[0], &server, &takes, until).await?;
        let busy = (server.state.lock().worked() - before).div_duration_f64(started.elapsed() * CAP as u32) * 100.0;
        flood.join_all().await.into_iter().collect::<Result<()>>()?;
        let (peak, count) = (server.state.lock().peak, freed.len());
        let (freed, overtaken) = (spread(&freed, 0), spread(&overtaken, 0));
        println!("| {}–{} ms | {busy:.1} | {peak} | {count} | {freed} | {overtaken} |", takes.start, takes.end);
        ensure!(peak <= CAP, "the server had {peak} calls at once");
    }
    println!();
    Ok(())
}

async fn keep_calling(
    addresses: Vec<SocketAddr>,
    key: String,
    number: u64,
    takes: Range<u64>,
    until: Instant,
) -> Result<()> {
    let (mut caller, mut turn) = (Caller::connect(&addresses).await?, number << 32);
    while Instant::now() < until {
        turn += 1;
        let milliseconds = takes.start + mix(turn) % (takes.end - takes.start);
        caller.complete(turn, &short_chat("slots", &key, turn, milliseconds)).await?;
    }
    Ok(())
}

/// For each call: how many others ended between its sending and its arrival at the server, and how many began.
async fn call_now_and_then(
    addresses: &[SocketAddr],
    key: &str,
    server: &Server,
    takes: &Range<u64>,
    until: Instant,
) -> Result<(Vec<f64>, Vec<f64>)> {
    let (mut caller, mut freed, mut overtaken) = (Caller::connect(addresses).await?, Vec::new(), Vec::new());
    while Instant::now() < until {
        let turn = freed.len() as u64;
        // Long enough for the slot of its last call to have gone to the flood.
        sleep(Duration::from_millis(takes.start / 10 + 20 + mix(turn) % 50)).await;
        let (begun, ended) = {
            let state = server.state.lock();
            (state.begun, state.ended)
        };
        let response = caller.complete(turn, &short_chat("slots", key, turn, 20)).await?;
        let before = |name: &str| response["before"][name].as_u64().context("no counts");
        freed.push((before("ended")? - ended) as f64);
        overtaken.push((before("begun")? - begun) as f64);
    }
    Ok((freed, overtaken))
}
