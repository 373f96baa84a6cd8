//! Shows what models cost, and loads newer prices.

use std::{
    io::Write,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context, anyhow, bail};
use clap::Subcommand;
use flate2::{Compression, write::GzEncoder};
use hyper::header::{self, HeaderMap, HeaderValue};
use octelium_api::{
    control::{
        HeldPrice, ListPricesRequest, ListPricesResponse, LoadPricesRequest, ModelPrice, PriceChanges, PriceTable,
        ResetPricesRequest, load_prices_request::Source,
    },
    prices::{self, FETCHED_WITHIN, REDIRECTS_MAX},
    text,
};
use serde_json::{Value, json};

use super::apply::wait;
use crate::{
    UsageError,
    fetch::{self, Limits, Unsuccessful},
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
const COLUMNS: [&str; 9] =
    ["Model", "Provider", "Input", "Output", "Cache read", "Cache write", "Request", "Source", "Retires"];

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
    /// Show the new prices that wait for `update prices --accept`
    #[arg(long, conflicts_with_all = ["model", "service"])]
    held: bool,
    #[command(flatten)]
    view: View,
}

/// The table to load.
#[derive(Debug, clap::Args)]
pub struct Load {
    /// A file or URL in the format of LiteLLM's `model_prices_and_context_window.json`, or - for stdin. Default: the ClusterConfig's `spec.prices.url`
    #[arg(value_name = "FILE_OR_URL")]
    file: Option<PathBuf>,
    /// Load the table even if it is older than the present one
    #[arg(long)]
    force: bool,
    /// Apply the prices that were held because they fall to zero or move tenfold
    #[arg(long, conflicts_with_all = ["file", "force", "undo"])]
    accept: bool,
    /// Return to the table before the last load
    #[arg(long, conflicts_with_all = ["file", "force"])]
    undo: bool,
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
pub(crate) async fn load(cluster: &mut Cluster, arguments: &Load) -> anyhow::Result<()> {
    let request =
        LoadPricesRequest { dry_run: arguments.dry_run, refuses_older: !arguments.force, ..request(arguments).await? };
    // An older node would apply the prices that must be held.
    if request.holds_jumps || request.source() != Source::Table {
        table(cluster).await?;
    }
    let changes = cluster.control(async |control| control.load_prices(request.clone()).await).await?;

    let counted = match (changes.loaded, changes.skipped) {
        (1, 0) => "1 entry".to_owned(),
        (loaded, 0) => format!("{loaded} entries"),
        (loaded, skipped) => {
            format!("{loaded} of {} entries; the others have no known provider", loaded + skipped)
        }
    };
    let headline = match (request.source(), arguments.dry_run) {
        (Source::Table | Source::ClusterUrl, true) => format!("Would load {counted}"),
        (Source::Table | Source::ClusterUrl, false) => format!("Loaded {counted}"),
        (Source::Held, true) => "Would accept the held prices".to_owned(),
        (Source::Held, false) => "Accepted the held prices".to_owned(),
        (Source::Previous, true) => "Would return to the previous table".to_owned(),
        (Source::Previous, false) => "Returned to the previous table".to_owned(),
    };
    report(cluster, &headline, changes).await
}

/// Reads or fetches the table, unless the cluster has it.
async fn request(Load { file, accept, undo, .. }: &Load) -> anyhow::Result<LoadPricesRequest> {
    let Some(file) = file else {
        let source = match (accept, undo) {
            (true, _) => Source::Held,
            (_, true) => Source::Previous,
            _ => Source::ClusterUrl,
        };
        return Ok(LoadPricesRequest { source: source.into(), holds_jumps: true, ..LoadPricesRequest::default() });
    };
    match file.to_str().filter(|text| text.contains("://")) {
        Some(url) => Box::pin(download(url)).await,
        None => Ok(LoadPricesRequest { table: compressed(&read(file)?)?, ..LoadPricesRequest::default() }),
    }
}

async fn download(url: &str) -> anyhow::Result<LoadPricesRequest> {
    let mut url = prices::url(url).map_err(UsageError)?;
    let host = url.authority().to_owned();
    let limits = Limits { time: FETCHED_WITHIN, body_bytes: TABLE_BYTES_MAX as usize };
    let headers = HeaderMap::from_iter([(header::USER_AGENT, HeaderValue::from_static("octeliumctl"))]);

    let following = async {
        for _ in 0..=REDIRECTS_MAX {
            let response = fetch::get(&url.as_str().parse()?, headers.clone(), limits).await?;
            match (response.status(), response.headers().get(header::LOCATION)) {
                (status, _) if status.is_success() => return Ok(response),
                (status, Some(location)) if status.is_redirection() => {
                    url = prices::redirect(&url, location.as_bytes()).map_err(|cause| anyhow!(cause))?;
                }
                (status, _) => bail!(Unsuccessful(status)),
            }
        }
        bail!("more than {REDIRECTS_MAX} redirects")
    };
    let response = following.await.with_context(|| format!("{host} gives no table"))?;

    let last_modified = response.headers().get(header::LAST_MODIFIED).and_then(|value| value.to_str().ok());
    Ok(LoadPricesRequest {
        table: compressed(response.body())?,
        holds_jumps: true,
        host,
        last_modified: last_modified.unwrap_or_default().to_owned(),
        ..LoadPricesRequest::default()
    })
}

async fn table(cluster: &mut Cluster) -> anyhow::Result<PriceTable> {
    let request = ListPricesRequest { only_table: true, ..ListPricesRequest::default() };
    let listed = cluster.control(async |control| control.list_prices(request.clone()).await).await?;
    listed.table.context("this needs the right to read the cluster's prices, and a node that is newer than 0.6.0")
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
    output::result(&format!("{headline}\n{}{}", summary(&changes), held_lines(&changes)))?;
    changes.warnings.iter().for_each(|warning| output::warning(warning));
    wait::until(cluster, changes.index, &[], IN_EFFECT_WITHIN).await
}

fn read(file: &Path) -> anyhow::Result<Vec<u8>> {
    let text = text::decode(input::read(file, TABLE_BYTES_MAX)?).with_context(|| file.display().to_string())?;
    Ok(text.into_bytes())
}

fn compressed(file: &[u8]) -> anyhow::Result<Vec<u8>> {
    let mut gzip = GzEncoder::new(Vec::new(), Compression::default());
    gzip.write_all(file)?;
    Ok(gzip.finish()?)
}

fn held_lines(changes: &PriceChanges) -> String {
    if changes.held_count == 0 {
        return String::new();
    }
    let line = |HeldPrice { model, change }: &HeldPrice| format!("  {}", output::line(&[format!("{model}: {change}")]));
    let lines: String = changes.held.iter().take(NAMED_MAX).map(line).collect();
    let more = match (changes.held_count as usize).saturating_sub(NAMED_MAX) {
        0 => String::new(),
        others => format!("  and {others} more\n"),
    };
    format!("Held until you run `octeliumctl update prices --accept`:\n{lines}{more}")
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
pub(crate) async fn get(
    cluster: &mut Cluster,
    Get { model, service, held, view }: &Get,
    verb: Verb,
) -> anyhow::Result<()> {
    if *held {
        return get_held(cluster, view, verb).await;
    }
    let [model, service] = [model, service].map(|text| text.clone().unwrap_or_default());
    let request = ListPricesRequest { service, model, only_table: false };
    let ListPricesResponse { prices, is_truncated, table } =
        cluster.control(async |control| control.list_prices(request.clone()).await).await?;
    if is_truncated {
        output::warning(&format!("only the first {} prices are shown; name a model to see others", prices.len()));
    }
    let document = json!({ "prices": prices.iter().map(document).collect::<Value>(), "table": table.as_ref().map(table_document) });
    let rows = prices.iter().map(|price| Row::new(&price.model, cells(price))).collect();
    view.print(verb, Listing { columns: &COLUMNS, rows, document, empty: "No such model has a price\n" })?;

    // Scripts read the rows, so this goes to stderr.
    if let Some(table) = table.filter(|_| view.is_for_person()) {
        let daily = if table.refresh_host.is_empty() {
            String::new()
        } else {
            format!(" It is loaded daily from {}.", table.refresh_host)
        };
        output::note(&format!("{}{daily}", table.summary));
        table.warnings.iter().for_each(|warning| output::warning(warning));
    }
    Ok(())
}

async fn get_held(cluster: &mut Cluster, view: &View, verb: Verb) -> anyhow::Result<()> {
    let table = table(cluster).await?;
    if table.held.len() < table.held_count as usize {
        output::warning(&format!("only {} of {} held prices are shown", table.held.len(), table.held_count));
    }
    let rows = table.held.iter().map(|it| Row::new(&it.model, vec![it.model.clone(), it.change.clone()])).collect();
    let document = json!({ "table": table_document(&table) });
    view.print(verb, Listing { columns: &["Model", "Change"], rows, document, empty: "No price is held\n" })
}

fn table_document(table: &PriceTable) -> Value {
    let held: Value = table.held.iter().map(|it| json!({ "model": it.model, "change": it.change })).collect();
    json!({
        "summary": table.summary, "date": table.date, "dating": table.dating().as_str_name(), "ageDays": table.age_days,
        "refreshHost": table.refresh_host, "refreshedAt": table.refreshed_at.map(|at| at.to_string()),
        "refreshError": table.refresh_error, "held": held, "heldCount": table.held_count, "warnings": table.warnings,
    })
}

fn cells(price: &ModelPrice) -> Vec<String> {
    let ModelPrice { model, provider, input, output, cache_read, cache_write, request, source, retirement } = price;
    let texts = [model, provider, input, output, cache_read, cache_write, request];
    let source = if source.is_empty() { "no price" } else { source };
    texts
        .into_iter()
        .map(|text| if text.is_empty() { "-" } else { text })
        .chain([source, retirement])
        .map(str::to_owned)
        .collect()
}

fn document(price: &ModelPrice) -> Value {
    json!({
        "model": price.model, "provider": price.provider, "input": price.input, "output": price.output,
        "cacheRead": price.cache_read, "cacheWrite": price.cache_write, "request": price.request, "source": price.source,
        "retirement": price.retirement,
    })
}
