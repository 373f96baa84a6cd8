//! Shows the batches at providers that aren't charged yet, and frees what one holds.

use std::time::SystemTime;

use clap::Subcommand;
use octelium_api::control::{ListBatchesRequest, PendingBatch, ReleaseBatchRequest};
use serde_json::{Value, json};

use super::{rate_limit::amounts, usage::dollars};
use crate::{
    listing::{self, Listing, Row, Verb, View},
    output,
    session::Cluster,
    time,
};

const COLUMNS: [&str; 8] = ["ID", "User", "Service", "At provider", "Requests", "Held", "Age", "Problem"];

/// The earlier spellings, with the noun first.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List the batches that are not charged yet, the oldest first
    List(Get),
    /// Free what a batch holds of budgets. It keeps running, and is charged if it has results
    Release(Release),
}

/// Which batches.
#[derive(Debug, clap::Args)]
pub struct Get {
    /// Only the batches with these IDs
    #[arg(value_name = "ID")]
    ids: Vec<String>,
    /// Only those of this User
    #[arg(long)]
    user: Option<String>,
    #[command(flatten)]
    view: View,
}

/// Which batch.
#[derive(Debug, clap::Args)]
pub struct Release {
    /// Its ID in `get batches`
    id: String,
}

/// Runs the subcommand.
///
/// # Errors
/// If there is no such batch, or the server refuses.
pub(crate) async fn run(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<()> {
    match &arguments.command {
        Command::List(arguments) => get(cluster, arguments, Verb::Get).await,
        Command::Release(arguments) => release(cluster, arguments).await,
    }
}

/// Prints the batches, the oldest first.
///
/// # Errors
/// If the server refuses.
pub(crate) async fn get(cluster: &mut Cluster, Get { user, ids, view }: &Get, verb: Verb) -> anyhow::Result<()> {
    let request = ListBatchesRequest { user: user.clone().unwrap_or_default() };
    let found = cluster.control(async |control| control.list_batches(request.clone()).await).await?;
    let (mut batches, total, now) = (found.batches, found.total, SystemTime::now());
    if total > batches.len() as u64 {
        output::warning(&format!("these are {} of {total} batches; select some with --user", batches.len()));
    }
    listing::select("batch", &mut batches, ids, |batch| &batch.id)?;
    let document = json!({ "items": batches.iter().map(document).collect::<Value>(), "total": total });
    let rows = batches.iter().map(|batch| Row::new(&batch.id, cells(batch.clone(), now))).collect();
    view.print(verb, Listing { columns: &COLUMNS, rows, document, empty: "No batch is pending\n" })
}

/// Frees what a batch holds.
///
/// # Errors
/// If the server refuses.
pub(crate) async fn release(cluster: &mut Cluster, Release { id }: &Release) -> anyhow::Result<()> {
    let request = ReleaseBatchRequest { id: id.clone() };
    let done = cluster.control(async |control| control.release_batch(request.clone()).await).await?;
    let freed = done.batch.and_then(|batch| amounts(batch.held_micro_dollars, batch.held_tokens));
    Ok(output::result(&freed.map_or_else(|| "Nothing to release\n".to_owned(), |freed| format!("Released {freed}\n")))?)
}

fn cells(batch: PendingBatch, now: SystemTime) -> Vec<String> {
    let id = if batch.provider_id.is_empty() { "(unconfirmed)" } else { &batch.provider_id };
    vec![
        batch.id,
        batch.user,
        batch.service,
        format!("{}/{id}", batch.provider),
        batch.requests.to_string(),
        amounts(batch.held_micro_dollars, batch.held_tokens).unwrap_or_default(),
        time::age(batch.created_at.as_ref(), now),
        batch.problem,
    ]
}

fn document(batch: &PendingBatch) -> Value {
    json!({
        "id": batch.id,
        "user": batch.user,
        "service": batch.service,
        "provider": batch.provider,
        "providerID": batch.provider_id,
        "requests": batch.requests,
        "heldDollars": dollars(batch.held_micro_dollars),
        "heldTokens": batch.held_tokens,
        "createdAt": batch.created_at.map(|at| at.to_string()),
        "problem": batch.problem,
    })
}
