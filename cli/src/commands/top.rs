//! `top`: recent traffic by Service, User and error code, live in a terminal.

use std::{
    io::{self, IsTerminal},
    time::Duration,
};

use octelium_api::control::{SummarizeAccessLogRequest, SummarizeAccessLogResponse as Summary, Traffic, Whose};
use serde_json::{Value, json};

use super::{
    logs::{Filter, TOO_OLD, is_transient},
    usage,
};
use crate::{
    output::{self, Format},
    period,
    session::Cluster,
    time,
};

const REFRESH_EVERY: Duration = Duration::from_secs(2);
/// The lines of a screen that aren't rows of tables or warnings.
const FRAME_LINES: usize = 8;
const WARNINGS_SHOWN: usize = 3;

/// Which requests, and in which form.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    #[command(flatten)]
    filter: Filter,
    /// Print all rows once and exit. This is the default without a terminal
    #[arg(long)]
    once: bool,
    /// Print the result once, in this format
    #[arg(short, long, visible_alias = "output", value_enum, value_name = "FORMAT")]
    out: Option<Format>,
}

impl Arguments {
    /// Whether it runs until Ctrl-C.
    pub fn is_live(&self) -> bool {
        !self.once && self.filter.until.is_none() && self.out.is_none() && io::stdout().is_terminal()
    }
}

/// Shows it.
///
/// # Errors
/// If the server refuses, or can't be reached at first.
pub(crate) async fn run(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<()> {
    if arguments.is_live() {
        return tokio::select! {
            failed = Box::pin(live(cluster, arguments)) => failed,
            interrupted = tokio::signal::ctrl_c() => Ok(interrupted?),
        };
    }
    let summary = fetch(cluster, arguments).await?;
    summary.warnings.iter().for_each(|warning| output::warning(warning));
    Ok(output::result(&match arguments.out {
        Some(format) => output::document(&document(&summary), format)?,
        None => tables(&summary, usize::MAX),
    })?)
}

async fn fetch(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<Summary> {
    let filter = arguments.filter.resolved(cluster, arguments.out.is_none()).await?;
    let mut request = SummarizeAccessLogRequest { filter: Some(filter) };
    let summary = cluster.control(async |control| control.summarize_access_log(request.clone()).await).await;
    if !summary.as_ref().is_err_and(super::logs::is_unknown_field) {
        return summary;
    }
    // A node of 0.6.0 knows all but this.
    if let Some(filter) = request.filter.as_mut().filter(|filter| filter.whose() == Whose::Visible) {
        filter.whose = 0;
        let summary = cluster.control(async |control| control.summarize_access_log(request.clone()).await).await;
        if !summary.as_ref().is_err_and(super::logs::is_unknown_field) {
            return summary;
        }
    }
    anyhow::ensure!(!arguments.filter.is_new(), TOO_OLD);
    request.filter.get_or_insert_default().view = 0;
    cluster.control(async |control| control.summarize_access_log(request.clone()).await).await
}

async fn live(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<()> {
    let mut summary = fetch(cluster, arguments).await?;
    output::result("\u{1b}[2J")?;
    while output::part(&screen(&summary))? {
        // Each refresh makes every node read its records, so the screen is redrawn at a fixed pace.
        tokio::time::sleep(REFRESH_EVERY).await;
        match fetch(cluster, arguments).await {
            Err(error) if is_transient(&error) => summary.warnings = vec![format!("not up to date: {error:#}")],
            fetched => summary = fetched?,
        }
    }
    Ok(())
}

/// What fits into the terminal, written over the last screen.
fn screen(summary: &Summary) -> String {
    let size = terminal_size::terminal_size_of(io::stdout());
    let (height, width): (usize, usize) = size.map_or((24, 80), |(width, height)| (height.0.into(), width.0.into()));
    let warnings = summary.warnings.iter().take(WARNINGS_SHOWN);
    let warnings: String = warnings.map(|warning| output::line(&[format!("warning: {warning}")])).collect();
    let wrapped: usize = warnings.lines().map(|line| line.len() / width + 1).sum();
    let tables = tables(summary, (height.saturating_sub(FRAME_LINES + wrapped) / 3).max(1));
    let tables: String = tables.lines().flat_map(|line| line.chars().take(width - 1).chain(['\n'])).collect();
    // Home, then each line and the rest of the screen are cleared behind the text.
    format!("\u{1b}[H{}\u{1b}[J", (tables + &warnings).replace('\n', "\u{1b}[K\n"))
}

fn tables(summary: &Summary, rows_max: usize) -> String {
    let name = |name: &str| if name.is_empty() { "(none)".to_owned() } else { name.to_owned() };
    let counts = |of: &Traffic| [of.requests.to_string(), format!("{:.1}", of.per_second)];
    let latency = |micros| if micros == 0 { "-".to_owned() } else { time::latency(Duration::from_micros(micros)) };
    let model_columns = if summary.services.iter().any(|service| service.input_tokens > 0) { 3 } else { 0 };
    let row = |first: &str, of: &Traffic| {
        let outcomes = [of.denied, of.limited, of.failed.saturating_sub(of.limited)].map(|count| count.to_string());
        let times = [of.p50_microseconds, of.p99_microseconds].map(latency);
        let tokens = of.input_tokens.saturating_add(of.output_tokens).to_string();
        let of_models = [tokens, usage::dollars(of.micro_dollars), latency(of.first_token_microseconds)];
        [&[name(first)][..], &counts(of), &outcomes, &times, &of_models[..model_columns]].concat()
    };
    let titles = |first| {
        [
            &[first, "REQUESTS", "REQ/S", "DENIED", "LIMITED", "FAILED", "P50", "P99"][..],
            &["TOKENS", "USD", "TTFT"][..model_columns],
        ]
        .concat()
    };
    let error = |of: &Traffic| [&[of.code.clone(), name(&of.service), name(&of.user)][..], &counts(of)].concat();
    let rate = summary.services.iter().fold(0.0, |rate, service| rate + service.per_second);
    let covered = match summary.since.zip(summary.until) {
        Some((since, until)) if since == until => "which keep no records of that period".to_owned(),
        Some((since, until)) => period::text(since, until),
        None => format!("over the last {}", time::latency(Duration::from_millis(summary.covered_milliseconds))),
    };
    [
        format!("{rate:.1} requests/s on {} node(s), {covered}\n", summary.nodes),
        aligned(&titles("SERVICE"), 1, summary.services.iter().take(rows_max).map(|of| row(&of.service, of))),
        aligned(&titles("USER"), 1, summary.users.iter().take(rows_max).map(|of| row(&of.user, of))),
        aligned(&["ERROR", "SERVICE", "USER", "REQUESTS", "REQ/S"], 3, summary.errors.iter().take(rows_max).map(error)),
    ]
    .join("\n")
}

/// A table without boxes, which would take half of a small screen. The first `names` columns are flush left.
fn aligned(titles: &[&str], names: usize, rows: impl Iterator<Item = Vec<String>>) -> String {
    let mut rows: Vec<_> =
        std::iter::once(titles.iter().map(|title| (*title).to_owned()).collect()).chain(rows).collect();
    for column in 0..titles.len() {
        let width = rows.iter().map(|row| row[column].len()).max().unwrap_or_default();
        for cell in rows.iter_mut().map(|row| &mut row[column]) {
            *cell = if column < names { format!("{cell:width$}") } else { format!("{cell:>width$}") };
        }
    }
    rows.iter().map(|row| output::line(row)).collect()
}

fn document(summary: &Summary) -> Value {
    let row = |of: &Traffic| {
        json!({
            "service": of.service, "user": of.user, "code": of.code,
            "requests": of.requests, "perSecond": of.per_second, "denied": of.denied, "failed": of.failed,
            "p50Microseconds": of.p50_microseconds, "p99Microseconds": of.p99_microseconds,
            "inputTokens": of.input_tokens, "outputTokens": of.output_tokens, "microDollars": of.micro_dollars,
            "firstTokenMicroseconds": of.first_token_microseconds, "limited": of.limited,
        })
    };
    let rows = |rows: &[Traffic]| rows.iter().map(row).collect::<Value>();
    json!({
        "nodes": summary.nodes, "coveredMilliseconds": summary.covered_milliseconds, "warnings": summary.warnings,
        "since": summary.since.map(|time| time.to_string()), "until": summary.until.map(|time| time.to_string()),
        "services": rows(&summary.services), "users": rows(&summary.users), "errors": rows(&summary.errors),
    })
}
