//! Purges stored responses, and shows what the caches hold.

use std::time::Duration;

use clap::{Subcommand, builder::NonEmptyStringValueParser};
use clap_complete::ArgValueCompleter;
use octelium_api::control::{CacheStats, GetCacheStatsRequest, GetCacheStatsResponse, PurgeCacheRequest};
use serde_json::{Value, json};

use super::apply::wait;
use crate::{
    listing::{Listing, Row, Verb, View},
    names, output,
    session::Cluster,
    targets, time,
};

const COLUMNS: [&str; 7] = ["Service", "Entries", "Bytes", "Hits", "Revalidations", "Misses", "Bypasses"];

/// The earlier spellings, with the noun first.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Remove a Service's cached responses on all nodes. With flags, remove only those that match every flag
    Purge(Delete),
    /// Show the size of the caches, and their hits and misses since the nodes started
    Stats(Get),
}

/// Which responses.
#[derive(Debug, clap::Args)]
pub struct Delete {
    /// The name of the Service
    #[arg(value_parser = targets::service_name, add = ArgValueCompleter::new(names::complete))]
    service: String,
    /// Only responses for this path, with any query. `/a/*` matches every path that starts with `/a/`
    #[arg(long, value_parser = NonEmptyStringValueParser::new())]
    path: Option<String>,
    /// Only responses with this tag in `Cache-Tag` or `Surrogate-Key`
    #[arg(long, value_parser = NonEmptyStringValueParser::new())]
    tag: Option<String>,
    /// Only responses for which the plugin's `key` returned this text
    #[arg(long, value_parser = NonEmptyStringValueParser::new())]
    key: Option<String>,
    /// Wait until no reachable node serves the responses. Exits with 8 after TIMEOUT (default: 60s)
    #[arg(long, value_name = "TIMEOUT", value_parser = time::parse_span)]
    #[arg(num_args = 0..=1, require_equals = true, default_missing_value = "60s")]
    wait: Option<Duration>,
}

/// Which caches.
#[derive(Debug, clap::Args)]
pub struct Get {
    /// Only this Service
    #[arg(value_parser = targets::service_name, add = ArgValueCompleter::new(names::complete))]
    service: Option<String>,
    #[command(flatten)]
    view: View,
}

/// Runs the subcommand.
///
/// # Errors
/// If there is no such Service, or the server refuses.
pub(crate) async fn run(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<()> {
    match &arguments.command {
        Command::Purge(arguments) => delete(cluster, arguments).await,
        Command::Stats(arguments) => get(cluster, arguments, Verb::Get).await,
    }
}

/// Purges the responses.
///
/// # Errors
/// If there is no such Service, or the server refuses.
pub(crate) async fn delete(
    cluster: &mut Cluster,
    Delete { service, path, tag, key, wait }: &Delete,
) -> anyhow::Result<()> {
    let [path, tag, key] = [path, tag, key].map(|text| text.clone().unwrap_or_default());
    let request = PurgeCacheRequest { service: service.clone(), path, tag, key };
    let done = cluster.control(async |control| control.purge_cache(request.clone()).await).await?;
    if let Some(timeout) = wait {
        wait::until(cluster, done.index, &[], *timeout).await?;
    }
    Ok(output::result(&format!("Cache of Service {service} purged\n"))?)
}

/// Prints the statistics.
///
/// # Errors
/// If there is no such Service, or the server refuses.
pub(crate) async fn get(cluster: &mut Cluster, Get { service, view }: &Get, verb: Verb) -> anyhow::Result<()> {
    let request = GetCacheStatsRequest { service: service.clone().unwrap_or_default() };
    let stats = cluster.control(async |control| control.get_cache_stats(request.clone()).await).await?;
    if stats.silent_nodes > 0 {
        let all = stats.nodes + stats.silent_nodes;
        output::warning(&format!(
            "these are the figures of {} of {all} nodes: the others did not respond",
            stats.nodes
        ));
    }
    let rows = stats.services.iter().map(|one| Row::new(&one.service, cells(one))).collect();
    let empty = "No request has used the cache\n";
    view.print(verb, Listing { columns: &COLUMNS, rows, document: document(&stats), empty })
}

fn cells(stats: &CacheStats) -> Vec<String> {
    let figures = [stats.entries, stats.bytes, stats.hits, stats.revalidations, stats.misses, stats.bypasses];
    std::iter::once(stats.service.clone()).chain(figures.iter().map(u64::to_string)).collect()
}

fn document(all: &GetCacheStatsResponse) -> Value {
    let services = all.services.iter().map(|stats| {
        json!({
            "service": stats.service,
            "entries": stats.entries,
            "bytes": stats.bytes,
            "hits": stats.hits,
            "revalidations": stats.revalidations,
            "misses": stats.misses,
            "bypasses": stats.bypasses,
        })
    });
    let services: Vec<_> = services.collect();
    json!({ "services": services, "bytesMax": all.bytes_max, "nodes": all.nodes, "silentNodes": all.silent_nodes })
}
