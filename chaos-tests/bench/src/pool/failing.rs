//! How many requests fail when one of two endpoints begins to answer 503. Nothing is retried.

use std::{net::SocketAddr, time::Duration};

use anyhow::{Result, ensure};
use serde_json::json;
use tokio::{
    task::JoinSet,
    time::{Instant, sleep_until},
};

use super::{
    cluster::{Caller, Cluster, balanced, model_service, service, short_chat},
    server::Server,
};

const REQUESTS: u64 = 2_000;
const CONNECTIONS: u64 = 8;
/// From one request to the next, for each column.
const PAUSES: [Duration; 2] = [Duration::ZERO, Duration::from_millis(5)];

struct Row {
    name: &'static str,
    nodes: usize,
    is_checked: bool,
    is_model: bool,
}

const ROWS: [Row; 4] = [
    Row { name: "One node", nodes: 1, is_checked: false, is_model: false },
    Row { name: "Three nodes", nodes: 3, is_checked: false, is_model: false },
    Row { name: "Three nodes, a health check each second", nodes: 3, is_checked: true, is_model: false },
    Row { name: "Three nodes, mode `LLM`", nodes: 3, is_checked: false, is_model: true },
];

pub async fn run(cluster: &Cluster) -> Result<()> {
    let mut failed = [[0; PAUSES.len()]; ROWS.len()];
    for (column, pause) in PAUSES.into_iter().enumerate() {
        // Each cell has its own Service and servers, so that no node knows them yet.
        let (mut services, mut broken) = (Vec::new(), Vec::new());
        let name = |row: usize| format!("failing-{row}-{column}");
        for (index, row) in ROWS.iter().enumerate() {
            let servers = [Server::start().await?, Server::start().await?];
            let mut upstream = balanced(&servers);
            if row.is_checked {
                upstream["healthCheck"] = json!({ "path": "/health", "interval": { "seconds": 1 } });
            }
            services.push(match row.is_model {
                true => model_service(&name(index), upstream, None),
                false => service(&name(index), "HTTP", json!({ "upstream": upstream })),
            });
            broken.push(servers[1].clone());
        }
        cluster.apply(&services).await?;
        let mut callers = JoinSet::new();
        for (index, row) in ROWS.iter().enumerate() {
            broken[index].state.lock().is_broken = true;
            for first in 0..CONNECTIONS {
                let calling =
                    call(cluster.addresses[..row.nodes].to_vec(), name(index), cluster.key.clone(), first, pause);
                callers.spawn(async move { (index, calling.await) });
            }
        }
        for (index, count) in callers.join_all().await {
            failed[index][column] += count?;
        }
    }
    println!("| Failed of {REQUESTS} requests | Without a pause | 200 a second |\n|---|---|---|");
    for (row, failed) in ROWS.iter().zip(failed) {
        let cells = failed.map(|count| format!("{count} ({:.2} %)", count as f64 * 100.0 / REQUESTS as f64));
        println!("| {} | {} |", row.name, cells.join(" | "));
    }
    println!();
    Ok(())
}

/// Sends one connection's part of the requests, and returns how many failed.
async fn call(addresses: Vec<SocketAddr>, service: String, key: String, first: u64, pause: Duration) -> Result<u64> {
    let (mut caller, started, mut failed) = (Caller::connect(&addresses).await?, Instant::now(), 0);
    for number in (first..REQUESTS).step_by(CONNECTIONS as usize) {
        sleep_until(started + pause * number as u32).await;
        let response = caller.send(number, &short_chat(&service, &key, number, 1)).await?;
        ensure!(matches!(response.status, 200 | 503), "a request got {response}");
        failed += u64::from(response.status != 200);
    }
    Ok(failed)
}
