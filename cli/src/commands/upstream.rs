//! `get upstreams`: shows how a Service's endpoints and the targets of its models are doing.

use std::time::Duration;

use clap::Subcommand;
use clap_complete::ArgValueCompleter;
use octelium_api::control::{EndpointState, ListTargetsRequest, ListTargetsResponse, TargetState};
use serde_json::{Value, json};

use crate::{
    listing::{Listing, Row, Verb, View},
    names, output,
    session::Cluster,
    targets, time,
};

const COLUMNS: [&str; 8] = ["Model", "Target", "State", "First token", "Attempts", "Failures", "Last failure", "Slots"];
const ENDPOINT_COLUMNS: [&str; 4] = ["Config", "Endpoint", "State", "Cause"];

/// The earlier spellings, with the noun first.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Show the state of each endpoint, and of each target with its slots and its failures since the Service last changed
    Get(Get),
}

/// Whose upstreams.
#[derive(Debug, clap::Args)]
pub struct Get {
    /// The name of the Service
    #[arg(value_parser = targets::service_name, add = ArgValueCompleter::new(names::complete))]
    service: String,
    #[command(flatten)]
    view: View,
}

/// Runs the subcommand.
///
/// # Errors
/// If there is no such Service, or the server refuses.
pub(crate) async fn run(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<()> {
    let Command::Get(arguments) = &arguments.command;
    get(cluster, arguments, Verb::Get).await
}

/// Prints a table of targets, and one of endpoints.
///
/// # Errors
/// As [`run`].
pub(crate) async fn get(cluster: &mut Cluster, Get { service, view }: &Get, verb: Verb) -> anyhow::Result<()> {
    let request = ListTargetsRequest { service: service.clone() };
    let all = cluster.control(async |control| control.list_targets(request.clone()).await).await?;
    if all.silent_nodes > 0 {
        output::warning(&format!("{} node(s) did not respond, and are left out", all.silent_nodes));
    }
    if view.is_document() || (all.targets.is_empty() && all.endpoints.is_empty()) {
        let targets: Value = all.targets.iter().map(document).collect();
        let endpoints: Value = all.endpoints.iter().map(endpoint_document).collect();
        let document =
            json!({ "targets": targets, "endpoints": endpoints, "nodes": all.nodes, "silentNodes": all.silent_nodes });
        let empty = "The Service has no models, and no endpoints that are balanced or checked.\n";
        return view.print(verb, Listing { columns: &[], rows: Vec::new(), document, empty });
    }
    Ok(output::result(&tables(&all, view, verb))?)
}

fn tables(
    ListTargetsResponse { targets, endpoints, nodes, .. }: &ListTargetsResponse,
    view: &View,
    verb: Verb,
) -> String {
    let mut tables = Vec::new();
    if !targets.is_empty() {
        let rows = targets.iter().map(|one| Row::new(&format!("{}/{}", one.config, one.model), cells(one, *nodes)));
        tables.push(view.rows(verb, &COLUMNS, rows.collect()));
    }
    if !endpoints.is_empty() {
        let rows = endpoints.iter().map(|one| Row::new(&one.origin, endpoint_cells(one, *nodes)));
        tables.push(view.rows(verb, &ENDPOINT_COLUMNS, rows.collect()));
    }
    tables.join(if view.is_for_person() { "\n" } else { "" })
}

fn endpoint_cells(endpoint: &EndpointState, nodes: u64) -> Vec<String> {
    let EndpointState { config, origin, cause, .. } = endpoint;
    let states = [
        ("serving", endpoint.serving_nodes),
        ("unhealthy", endpoint.unhealthy_nodes),
        ("ejected", endpoint.ejected_nodes),
        ("circuit open", endpoint.open_nodes),
        ("circuit half open", endpoint.half_open_nodes),
        ("recovering", endpoint.recovering_nodes),
    ];
    let states = states.iter().filter(|(_, count)| *count > 0).map(|(state, count)| format!("{state} on {count}"));
    let state = match &*states.collect::<Vec<_>>().join(", ") {
        "" => "ready".to_owned(),
        states => format!("{states} of {nodes} node(s)"),
    };
    let state = if endpoint.is_standby { format!("standby, {state}") } else { state };
    vec![config.clone(), origin.clone(), state, if cause.is_empty() { "-".to_owned() } else { cause.clone() }]
}

fn endpoint_document(endpoint: &EndpointState) -> Value {
    json!({
        "config": endpoint.config, "origin": endpoint.origin, "cause": endpoint.cause,
        "unhealthyNodes": endpoint.unhealthy_nodes, "ejectedNodes": endpoint.ejected_nodes,
        "recoveringNodes": endpoint.recovering_nodes,
        "openNodes": endpoint.open_nodes, "halfOpenNodes": endpoint.half_open_nodes,
        "isStandby": endpoint.is_standby, "servingNodes": endpoint.serving_nodes,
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
        "retirement": target.retirement,
    })
}
