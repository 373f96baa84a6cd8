//! `upstream`: shows how a Service's endpoints and the targets of its models are doing.

use std::time::Duration;

use clap::Subcommand;
use octelium_api::control::{EndpointState, ListTargetsRequest, ListTargetsResponse, TargetState};
use serde_json::{Value, json};

use crate::{
    output::{self, Format},
    session::Cluster,
    table, targets, time,
};

const COLUMNS: [&str; 8] = ["Model", "Target", "State", "First token", "Attempts", "Failures", "Last failure", "Slots"];
const ENDPOINT_COLUMNS: [&str; 4] = ["Config", "Endpoint", "State", "Cause"];

/// The subcommand.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Show the state of each endpoint, and of each target with its slots and its failures since the Service last changed
    Get {
        /// The name of the Service
        #[arg(value_parser = targets::service_name)]
        service: String,
        /// Print the result in this format
        #[arg(short, long, visible_alias = "output", value_enum, value_name = "FORMAT")]
        out: Option<Format>,
    },
}

/// Runs the subcommand.
///
/// # Errors
/// If there is no such Service, or the server refuses.
pub async fn run(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<()> {
    let Command::Get { service, out } = &arguments.command;
    let request = ListTargetsRequest { service: service.clone() };
    let all = cluster.control(async |control| control.list_targets(request.clone()).await).await?;
    if all.silent_nodes > 0 {
        output::warning(&format!("{} node(s) did not respond, and are left out", all.silent_nodes));
    }
    Ok(output::result(&match out {
        Some(format) => {
            let targets: Value = all.targets.iter().map(document).collect();
            let endpoints: Value = all.endpoints.iter().map(endpoint_document).collect();
            output::document(
                &json!({ "targets": targets, "endpoints": endpoints, "nodes": all.nodes, "silentNodes": all.silent_nodes }),
                *format,
            )?
        }
        None => tables(&all),
    })?)
}

fn tables(ListTargetsResponse { targets, endpoints, nodes, .. }: &ListTargetsResponse) -> String {
    let mut tables = Vec::new();
    if !targets.is_empty() {
        tables.push(table::text(&COLUMNS, targets.iter().map(|target| cells(target, *nodes)).collect()));
    }
    if !endpoints.is_empty() {
        tables.push(table::text(&ENDPOINT_COLUMNS, endpoints.iter().map(|one| endpoint_cells(one, *nodes)).collect()));
    }
    if tables.is_empty() {
        return "The Service has no models, and no endpoints that are balanced or checked.\n".to_owned();
    }
    tables.join("\n")
}

fn endpoint_cells(endpoint: &EndpointState, nodes: u64) -> Vec<String> {
    let EndpointState { config, origin, unhealthy_nodes, ejected_nodes, recovering_nodes, cause } = endpoint;
    let states = [("unhealthy", *unhealthy_nodes), ("ejected", *ejected_nodes), ("recovering", *recovering_nodes)];
    let states = states.iter().filter(|(_, count)| *count > 0).map(|(state, count)| format!("{state} on {count}"));
    let state = match &*states.collect::<Vec<_>>().join(", ") {
        "" => "ready".to_owned(),
        states => format!("{states} of {nodes} node(s)"),
    };
    vec![config.clone(), origin.clone(), state, if cause.is_empty() { "-".to_owned() } else { cause.clone() }]
}

fn endpoint_document(endpoint: &EndpointState) -> Value {
    json!({
        "config": endpoint.config, "origin": endpoint.origin, "cause": endpoint.cause,
        "unhealthyNodes": endpoint.unhealthy_nodes, "ejectedNodes": endpoint.ejected_nodes,
        "recoveringNodes": endpoint.recovering_nodes,
    })
}

fn cells(target: &TargetState, nodes: u64) -> Vec<String> {
    let left = time::latency(Duration::from_millis(target.cooling_milliseconds));
    vec![
        target.name.clone(),
        format!("{}/{}", target.config, target.model),
        match target.cooling_nodes {
            0 => "ready".to_owned(),
            cooling => format!("cooling for {left} on {cooling} of {nodes} node(s)"),
        },
        match target.first_content_microseconds {
            0 => "-".to_owned(),
            micros => time::latency(Duration::from_micros(micros)),
        },
        target.attempts.to_string(),
        target.failures.to_string(),
        if target.last_failure.is_empty() { "-".to_owned() } else { target.last_failure.clone() },
        match (target.max_concurrent, target.waiting) {
            (0, _) => String::new(),
            (slots, 0) => format!("{}/{slots}", target.running),
            (slots, waiting) => format!("{}/{slots}, {waiting} waiting", target.running),
        },
    ]
}

fn document(target: &TargetState) -> Value {
    json!({
        "name": target.name, "config": target.config, "model": target.model,
        "attempts": target.attempts, "failures": target.failures, "lastFailure": target.last_failure,
        "firstContentMicroseconds": target.first_content_microseconds,
        "coolingNodes": target.cooling_nodes, "coolingMilliseconds": target.cooling_milliseconds,
        "maxConcurrent": target.max_concurrent, "running": target.running, "waiting": target.waiting,
    })
}
