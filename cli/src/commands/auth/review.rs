//! `auth who-can` and `auth review`: who can reach what, by the rules alone.

use anyhow::Context;
use clap::{Subcommand, ValueEnum};
use octelium_api::{
    control::{AccessHolder, ListAccessRequest},
    manifest,
    name::API_SERVICE,
    review,
};

use crate::{
    commands::apply::ANSWER_BYTES_MAX,
    output,
    session::Cluster,
    table::{self, Layout},
    targets::{self, Namespace},
};

const WHO_CAN: &str = "\
ACCESS is `always`, or `if` with what else must be true. THROUGH names the key, Device or Group that it takes.

Examples:
  octeliumctl auth who-can call ai
  octeliumctl auth who-can administer";

const REVIEW: &str = "\
The table names the first few Services of a row. CSV and JSON have all of them.

Examples:
  octeliumctl auth review -o csv > review.csv
  octeliumctl auth review --user ann
  octeliumctl auth review --team payments";

/// The question.
#[derive(Debug, clap::Args)]
#[command(after_help = WHO_CAN)]
pub struct WhoCan {
    #[command(subcommand)]
    action: Action,
    /// Print the result in this format
    #[arg(short, long, global = true, visible_alias = "output", value_enum, default_value_t = Format::Table, value_name = "FORMAT")]
    out: Format,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// List who can call a Service
    Call {
        /// The name of the Service
        #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
        service: String,
        #[command(flatten)]
        namespace: Namespace,
    },
    /// List who can administer the cluster or a team
    Administer,
}

/// What to review.
#[derive(Debug, clap::Args)]
#[command(after_help = REVIEW)]
pub struct Review {
    /// Only this User. For one who has left, what they would have if they came back
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// Only this Service
    #[arg(long, value_name = "NAME", value_parser = targets::service_name)]
    service: Option<String>,
    /// Only this team's Services, shares and roles
    #[arg(long, value_name = "NAME")]
    team: Option<String>,
    /// Print the result in this format
    #[arg(short, long, visible_alias = "output", value_enum, default_value_t = Format::Table, value_name = "FORMAT")]
    out: Format,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Format {
    /// Aligned columns
    Table,
    /// One JSON document
    Json,
    /// A header, and a row for each User and Service
    Csv,
}

struct Table {
    columns: &'static [&'static str],
    rows: fn(&AccessHolder) -> Vec<Vec<String>>,
}

/// Prints the answer.
///
/// # Errors
/// If the server refuses.
pub async fn who_can(cluster: &mut Cluster, arguments: &WhoCan) -> anyhow::Result<()> {
    let service = match &arguments.action {
        Action::Call { service, namespace } => namespace.service(service)?,
        Action::Administer => API_SERVICE.to_owned(),
    };
    let table = Table { columns: &["Who", "Through", "Rule", "Access"], rows: short_rows };
    print(cluster, ListAccessRequest { service, ..ListAccessRequest::default() }, arguments.out, table).await
}

/// Prints the review.
///
/// # Errors
/// If the server refuses.
pub async fn run(cluster: &mut Cluster, arguments: &Review) -> anyhow::Result<()> {
    let [user, service, team] =
        [&arguments.user, &arguments.service, &arguments.team].map(|it| it.clone().unwrap_or_default());
    let table =
        Table { columns: &["Who", "Last log-in", "Keys", "Services", "Through", "Rule", "Access"], rows: long_rows };
    print(cluster, ListAccessRequest { user, service, team, ..ListAccessRequest::default() }, arguments.out, table)
        .await
}

fn short_rows(holder: &AccessHolder) -> Vec<Vec<String>> {
    let grants = holder.grants.iter();
    grants
        .map(|grant| vec![holder.name.clone(), grant.through.clone(), grant.rule.clone(), review::access(grant)])
        .collect()
}

fn long_rows(holder: &AccessHolder) -> Vec<Vec<String>> {
    let AccessHolder { name, standing, grants, .. } = holder;
    let who = if standing.is_empty() { name.clone() } else { format!("{name} ({standing})") };
    let facts = [who, review::last_login(holder), review::some_keys(holder)];
    let cells = grants.iter().map(|grant| {
        [
            review::services(&grant.services, grant.services.len()),
            grant.through.clone(),
            grant.rule.clone(),
            review::access(grant),
        ]
    });
    let none = grants.is_empty().then(|| ["", "", "", "none"].map(str::to_owned));
    cells.chain(none).map(|cells| [&facts[..], &cells[..]].concat()).collect()
}

/// Prints each page as it comes, since a whole review can have millions of rows.
async fn print(
    cluster: &mut Cluster,
    mut request: ListAccessRequest,
    format: Format,
    table: Table,
) -> anyhow::Result<()> {
    let (mut layout, mut is_empty) = (Layout::default(), true);
    let mut text = match format {
        Format::Table => String::new(),
        Format::Json => "{\"holders\": [".to_owned(),
        Format::Csv => review::CSV_HEADER.to_owned(),
    };
    loop {
        let page = cluster.control_patiently(async |control| {
            control.clone().max_decoding_message_size(ANSWER_BYTES_MAX).list_access(request.clone()).await
        });
        let page = Box::pin(page).await;
        let page = if is_empty { page? } else { page.context("the list above is incomplete")? };
        let mut rows = Vec::new();
        for holder in &page.holders {
            match format {
                Format::Table => {
                    rows.extend(is_empty.then(|| table::header(table.columns)));
                    rows.extend((table.rows)(holder));
                }
                Format::Json => {
                    text += if is_empty { "\n" } else { ",\n" };
                    text += &output::plain_json(&serde_json::to_string(&manifest::message_to_json(holder))?);
                }
                Format::Csv => text.extend(review::csv(holder)),
            }
            is_empty = false;
        }
        text.extend(layout.lines(&rows));
        if !output::part(&text)? || page.next_page_token.is_empty() {
            break;
        }
        text.clear();
        request.page_token = page.next_page_token;
    }
    Ok(output::result(match format {
        Format::Table if is_empty => "Nobody has access\n",
        Format::Json => "\n]}\n",
        Format::Table | Format::Csv => "",
    })?)
}
