//! Lists and ends the tokens that people have given the gateway for upstreams.

use std::time::SystemTime;

use clap::{ArgGroup, Subcommand};
use clap_complete::ArgValueCompleter;
use octelium_api::control::{DeleteConnectionsRequest, ListConnectionsRequest, UserConnection};
use serde_json::{Value, json};

use crate::{
    listing::{Listing, Row, Verb, View},
    names, output,
    session::Cluster,
    targets, time,
};

const COLUMNS: [&str; 6] = ["User", "Service", "Provider", "Upstream", "Age", "Renewed"];

/// The earlier spellings, with the noun first.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List connections. Their tokens are never shown
    Get(Get),
    /// End the connections at a Service, those of a User, or both. Their providers are asked to revoke the tokens
    Delete(Delete),
}

/// Which connections to end.
#[derive(Debug, clap::Args)]
#[command(group = ArgGroup::new("which").args(["service", "user"]).required(true).multiple(true))]
pub struct Delete {
    #[command(flatten)]
    selection: Selection,
}

/// Which connections to print.
#[derive(Debug, clap::Args)]
pub struct Get {
    #[command(flatten)]
    selection: Selection,
    #[command(flatten)]
    view: View,
}

#[derive(Debug, clap::Args)]
struct Selection {
    /// Only those at this Service
    #[arg(value_parser = targets::service_name, add = ArgValueCompleter::new(names::complete))]
    service: Option<String>,
    /// Only those of this User
    #[arg(long, value_name = "NAME", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    user: Option<String>,
}

/// Runs the subcommand.
///
/// # Errors
/// If there is no such User or Service, or the server refuses.
pub(crate) async fn run(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<()> {
    match &arguments.command {
        Command::Get(arguments) => get(cluster, arguments, Verb::Get).await,
        Command::Delete(arguments) => delete(cluster, arguments).await,
    }
}

/// Ends the connections.
///
/// # Errors
/// If there is no such Service, or the server refuses.
pub(crate) async fn delete(cluster: &mut Cluster, Delete { selection }: &Delete) -> anyhow::Result<()> {
    let (user, service) = (selection.user.clone().unwrap_or_default(), selection.service.clone().unwrap_or_default());
    let request = DeleteConnectionsRequest { user, service };
    let done = cluster.control(async |control| control.delete_connections(request.clone()).await).await?;
    output::result(&format!("{} connection(s) ended\n", done.count))?;
    for issuer in &done.reset_registrations {
        output::result(&format!("the gateway will register again at {}\n", issuer.escape_debug()))?;
    }
    Ok(())
}

/// Prints the connections, never with their tokens.
///
/// # Errors
/// If there is no such Service, or the server refuses.
pub(crate) async fn get(cluster: &mut Cluster, Get { selection, view }: &Get, verb: Verb) -> anyhow::Result<()> {
    let (user, service) = (selection.user.clone().unwrap_or_default(), selection.service.clone().unwrap_or_default());
    let request = ListConnectionsRequest { user, service };
    let all = cluster.control(async |control| control.list_connections(request.clone()).await).await?;
    if all.total > all.connections.len() as u64 {
        output::warning(&format!(
            "only {} of {} are shown; name a Service or a User",
            all.connections.len(),
            all.total
        ));
    }
    let document =
        json!({ "connections": all.connections.iter().map(document).collect::<Value>(), "total": all.total });
    let rows =
        all.connections.iter().map(|one| Row::new(&format!("{}/{}", one.service, one.user), cells(one))).collect();
    view.print(verb, Listing { columns: &COLUMNS, rows, document, empty: "no connection found\n" })
}

fn cells(one: &UserConnection) -> Vec<String> {
    let [age, renewed] = [&one.created_at, &one.renewed_at].map(|at| time::age(at.as_ref(), SystemTime::now()));
    vec![one.user.clone(), one.service.clone(), one.provider.clone(), one.upstream.clone(), age, renewed]
}

fn document(one: &UserConnection) -> Value {
    let [created, renewed] = [one.created_at, one.renewed_at].map(|at| at.map(|at| at.to_string()));
    json!({
        "user": one.user, "service": one.service, "provider": one.provider, "upstream": one.upstream,
        "scopes": one.scopes, "createdAt": created, "renewedAt": renewed,
    })
}
