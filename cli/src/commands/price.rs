//! Shows what models cost, and loads newer prices.

use std::{
    io::Write,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::Context;
use clap::Subcommand;
use flate2::{Compression, write::GzEncoder};
use octelium_api::{
    control::{ListPricesRequest, ListPricesResponse, LoadPricesRequest, ModelPrice, PriceChanges, ResetPricesRequest},
    text,
};
use serde_json::{Value, json};

use super::apply::wait;
use crate::{
    input,
    listing::{Listing, Row, Verb, View},
    output,
    session::Cluster,
    targets,
};

/// The server takes no more.
const TABLE_BYTES_MAX: u64 = 32 << 20;
/// How many models are named for each kind of change.
const NAMED_MAX: usize = 10;
const IN_EFFECT_WITHIN: Duration = Duration::from_secs(60);
const COLUMNS: [&str; 8] = ["Model", "Provider", "Input", "Output", "Cache read", "Cache write", "Request", "Source"];

/// The earlier spellings, with the noun first.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Show prices in US dollars, for a million tokens and for a request
    Get(Get),
    /// Load prices and limits over the built-in ones, for all Services. This replaces a table that was loaded before
    Load(Load),
    /// Remove the loaded table, so that the built-in one applies
    Reset,
}

/// Which prices.
#[derive(Debug, clap::Args)]
pub struct Get {
    /// Only models whose name at the provider contains this text
    model: Option<String>,
    /// Show the prices that this Service charges, in place of the cluster's table
    #[arg(long, value_parser = targets::service_name)]
    service: Option<String>,
    #[command(flatten)]
    view: View,
}

/// The table to load.
#[derive(Debug, clap::Args)]
pub struct Load {
    /// A file in the format of LiteLLM's `model_prices_and_context_window.json`, or - for stdin
    file: PathBuf,
    /// Only show what would change
    #[arg(long)]
    dry_run: bool,
}

/// Runs the subcommand.
///
/// # Errors
/// If the file can't be read, or the server refuses.
pub(crate) async fn run(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<()> {
    match &arguments.command {
        Command::Get(arguments) => get(cluster, arguments, Verb::Get).await,
        Command::Load(arguments) => load(cluster, arguments).await,
        Command::Reset => reset(cluster).await,
    }
}

/// Loads a table over the built-in one.
///
/// # Errors
/// As [`run`].
pub(crate) async fn load(cluster: &mut Cluster, Load { file, dry_run }: &Load) -> anyhow::Result<()> {
    let request = LoadPricesRequest { table: compressed(file)?, dry_run: *dry_run };
    let changes = cluster.control(async |control| control.load_prices(request.clone()).await).await?;
    let verb = if *dry_run { "Would load" } else { "Loaded" };
    let counted = match (changes.loaded, changes.skipped) {
        (1, 0) => "1 entry".to_owned(),
        (loaded, 0) => format!("{loaded} entries"),
        (loaded, skipped) => {
            format!("{loaded} of {} entries; the others have no known provider", loaded + skipped)
        }
    };
    report(cluster, &format!("{verb} {counted}"), changes).await
}

/// Removes the loaded table.
///
/// # Errors
/// If the server refuses.
pub(crate) async fn reset(cluster: &mut Cluster) -> anyhow::Result<()> {
    let changes = cluster.control(async |control| control.reset_prices(ResetPricesRequest {}).await).await?;
    report(cluster, if changes.index == 0 { "No table was loaded" } else { "Removed the loaded table" }, changes).await
}

async fn report(cluster: &mut Cluster, headline: &str, changes: PriceChanges) -> anyhow::Result<()> {
    output::result(&format!("{headline}\n{}", summary(&changes)))?;
    wait::until(cluster, changes.index, &[], IN_EFFECT_WITHIN).await
}

fn compressed(file: &Path) -> anyhow::Result<Vec<u8>> {
    let text = text::decode(input::read(file, TABLE_BYTES_MAX)?).with_context(|| file.display().to_string())?;
    let mut gzip = GzEncoder::new(Vec::new(), Compression::default());
    gzip.write_all(text.as_bytes())?;
    Ok(gzip.finish()?)
}

fn summary(changes: &PriceChanges) -> String {
    let kinds = [("New", &changes.added), ("Changed", &changes.changed), ("Removed", &changes.removed)];
    let lines = kinds.into_iter().filter(|(_, models)| !models.is_empty()).map(|(kind, models)| {
        let (named, others) = models.split_at(models.len().min(NAMED_MAX));
        let more = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
        format!("{kind} prices: {}{more}\n", output::plain(&named.join(", ")))
    });
    lines.reduce(|text, line| text + &line).unwrap_or_else(|| "No price differs\n".to_owned())
}

/// Prints the prices.
///
/// # Errors
/// If there is no such Service, or the server refuses.
pub(crate) async fn get(cluster: &mut Cluster, Get { model, service, view }: &Get, verb: Verb) -> anyhow::Result<()> {
    let [model, service] = [model, service].map(|text| text.clone().unwrap_or_default());
    let request = ListPricesRequest { service, model };
    let ListPricesResponse { prices, is_truncated } =
        cluster.control(async |control| control.list_prices(request.clone()).await).await?;
    if is_truncated {
        output::warning(&format!("only the first {} prices are shown; name a model to see others", prices.len()));
    }
    let document = json!({ "prices": prices.iter().map(document).collect::<Value>() });
    let rows = prices.iter().map(|price| Row::new(&price.model, cells(price))).collect();
    view.print(verb, Listing { columns: &COLUMNS, rows, document, empty: "No such model has a price\n" })
}

fn cells(price: &ModelPrice) -> Vec<String> {
    let ModelPrice { model, provider, input, output, cache_read, cache_write, request, source } = price;
    let texts = [model, provider, input, output, cache_read, cache_write, request];
    let source = if source.is_empty() { "no price" } else { source };
    texts.into_iter().map(|text| if text.is_empty() { "-" } else { text }).chain([source]).map(str::to_owned).collect()
}

fn document(price: &ModelPrice) -> Value {
    json!({
        "model": price.model, "provider": price.provider, "input": price.input, "output": price.output,
        "cacheRead": price.cache_read, "cacheWrite": price.cache_write, "request": price.request, "source": price.source,
    })
}
