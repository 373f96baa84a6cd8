//! `connection`: lists and ends the tokens that people have given the gateway for upstreams.

use std::time::SystemTime;

use clap::{ArgGroup, Subcommand};
use octelium_api::control::{DeleteConnectionsRequest, ListConnectionsRequest, UserConnection};
use serde_json::{Value, json};

use crate::{
    output::{self, Format},
    session::Cluster,
    table, targets, time,
};

const COLUMNS: [&str; 6] = ["User", "Service", "Provider", "Upstream", "Age", "Renewed"];

/// The subcommand.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List connections. Their tokens are never shown
    Get {
        #[command(flatten)]
        selection: Selection,
        /// Print the result in this format
        #[arg(short, long, visible_alias = "output", value_enum, value_name = "FORMAT")]
        out: Option<Format>,
    },
    /// End the connections at a Service, those of a User, or both. Their providers are asked to revoke the tokens
    #[command(group = ArgGroup::new("which").args(["service", "user"]).required(true).multiple(true))]
    Delete(Selection),
}

#[derive(Debug, clap::Args)]
struct Selection {
    /// Only those at this Service
    #[arg(value_parser = targets::service_name)]
    service: Option<String>,
    /// Only those of this User
    #[arg(long, value_name = "NAME", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    user: Option<String>,
}

/// Runs the subcommand.
///
/// # Errors
/// If there is no such User or Service, or the server refuses.
pub async fn run(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<()> {
    let (Command::Get { selection, .. } | Command::Delete(selection)) = &arguments.command;
    let (user, service) = (selection.user.clone().unwrap_or_default(), selection.service.clone().unwrap_or_default());
    let Command::Get { out, .. } = &arguments.command else {
        let request = DeleteConnectionsRequest { user, service };
        let count = cluster.control(async |control| control.delete_connections(request.clone()).await).await?.count;
        return Ok(output::result(&format!("{count} connection(s) ended\n"))?);
    };
    let request = ListConnectionsRequest { user, service };
    let all = cluster.control(async |control| control.list_connections(request.clone()).await).await?;
    if all.total > all.connections.len() as u64 {
        output::warning(&format!(
            "only {} of {} are shown; name a Service or a User",
            all.connections.len(),
            all.total
        ));
    }
    Ok(output::result(&match out {
        Some(format) => {
            let connections: Value = all.connections.iter().map(document).collect();
            output::document(&json!({ "connections": connections, "total": all.total }), *format)?
        }
        None if all.connections.is_empty() => "no connection found\n".to_owned(),
        None => table::text(&COLUMNS, all.connections.iter().map(cells).collect()),
    })?)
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
