//! `auth who-can` and `auth review`: who can reach what, by the rules alone.

use std::time::SystemTime;

use anyhow::{Context, bail};
use clap::{Subcommand, ValueEnum};
use octelium_api::{
    control::{AccessHolder, ListAccessRequest, ListAccessResponse},
    manifest,
    name::API_SERVICE,
    review,
};

use crate::{
    UsageError,
    commands::apply::ANSWER_BYTES_MAX,
    output,
    period::{self, Moment},
    rpc,
    session::Cluster,
    table::{self, Layout},
    targets::{self, Namespace},
};

const WHO_CAN: &str = "\
ACCESS is `always`, a limit such as `read-only`, or `if` with what else must be true.
THROUGH names the key, Device or Group that it takes.";

const REVIEW: &str = "\
The table shortens long cells. `-o wide` has them whole, with log-ins and keys. CSV and JSON also name every Service.";

/// The width that a review's table tries to keep, and the least that is left of a cell.
const WIDTH: usize = 140;
const CELL_WIDTH_MIN: usize = 16;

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
        /// Only those who can call this model, under any of its names
        #[arg(long, value_name = "NAME", value_parser = clap::builder::NonEmptyStringValueParser::new())]
        model: Option<String>,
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
    /// Only this User, by name or address. For one who has left, what they would have if they came back
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// Only this Service
    #[arg(long, value_name = "NAME", value_parser = targets::service_name)]
    service: Option<String>,
    /// Only those who can call this model, under any of its names
    #[arg(long, value_name = "NAME", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    model: Option<String>,
    /// Only this team's Services and roles, and the Services that are shared with it
    #[arg(long, value_name = "NAME")]
    team: Option<String>,
    /// Only rights that are known to be unused for this long, such as 90d, or since this date or time
    #[arg(long, value_name = "TIME", value_parser = period::since)]
    unused: Option<Moment>,
    /// Print the result in this format
    #[arg(short, long, visible_alias = "output", value_enum, default_value_t = Format::Table, value_name = "FORMAT")]
    out: Format,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Format {
    /// Aligned columns
    Table,
    /// All columns, with nothing shortened
    Wide,
    /// One JSON document
    Json,
    /// A header, and a row for each User and Service
    Csv,
}

struct Table {
    columns: &'static [&'static str],
    rows: fn(&AccessHolder) -> Vec<Vec<String>>,
    /// The columns that give way if it is too wide.
    shortened: &'static [usize],
}

/// Prints the answer.
///
/// # Errors
/// If the server refuses.
pub(crate) async fn who_can(cluster: &mut Cluster, arguments: &WhoCan) -> anyhow::Result<()> {
    let (service, model) = match &arguments.action {
        Action::Call { service, model, namespace } => (namespace.service(service)?, model.clone().unwrap_or_default()),
        Action::Administer => (API_SERVICE.to_owned(), String::new()),
    };
    let table = Table { columns: &["Who", "Through", "Rule", "Access"], rows: short_rows, shortened: &[] };
    print(cluster, ListAccessRequest { service, model, ..ListAccessRequest::default() }, arguments.out, table).await
}

/// Prints the review.
///
/// # Errors
/// If the server refuses.
pub(crate) async fn run(cluster: &mut Cluster, arguments: &Review) -> anyhow::Result<()> {
    let [user, service, team, model] = [&arguments.user, &arguments.service, &arguments.team, &arguments.model]
        .map(|it| it.clone().unwrap_or_default());
    let table = match arguments.out {
        Format::Wide => Table {
            columns: &["Who", "Last log-in", "Keys", "Services", "Last use", "Through", "Rule", "Access"],
            rows: |holder| long_rows(holder, &[review::last_login(holder), review::some_keys(holder)]),
            shortened: &[],
        },
        _ => Table {
            columns: &["Who", "Services", "Last use", "Through", "Rule", "Access"],
            rows: |holder| long_rows(holder, &[]),
            shortened: &[1, 3, 4, 5],
        },
    };
    let now = SystemTime::now();
    if arguments.unused.is_some_and(|since| since.at(now) > now) {
        return Err(UsageError("--unused takes a time in the past".into()).into());
    }
    let unused_since = arguments.unused.map(|since| since.at(now).into());
    let request =
        ListAccessRequest { user, service, team, model, with_last_uses: true, unused_since, ..Default::default() };
    print(cluster, request, arguments.out, table).await
}

fn short_rows(holder: &AccessHolder) -> Vec<Vec<String>> {
    let grants = holder.grants.iter();
    grants
        .map(|grant| vec![holder.name.clone(), grant.through.clone(), grant.rule.clone(), review::access(grant)])
        .collect()
}

fn long_rows(holder: &AccessHolder, facts: &[String]) -> Vec<Vec<String>> {
    let AccessHolder { name, standing, grants, .. } = holder;
    let who = [if standing.is_empty() { name.clone() } else { format!("{name} ({standing})") }];
    let cells = grants.iter().flat_map(|grant| {
        review::by_last_use(grant).into_iter().map(|review::UsedAlike { services, last_use }| {
            let services = review::services(&services, services.len());
            [services, last_use, grant.through.clone(), grant.rule.clone(), review::access(grant)]
        })
    });
    let none = grants.is_empty().then(|| ["", "", "", "", "none"].map(str::to_owned));
    cells.chain(none).map(|cells| [&who[..], facts, &cells[..]].concat()).collect()
}

/// Cuts the widest of these columns until the rows fit into [`WIDTH`].
fn shorten(rows: &mut [Vec<String>], columns: &[usize]) {
    let width_of = |column: usize| rows.iter().map(|row| row[column].chars().count()).max().unwrap_or_default();
    let widths: Vec<_> = (0..rows.first().map_or(0, Vec::len)).map(width_of).collect();
    let fits = |most: &usize| {
        let cut = widths
            .iter()
            .enumerate()
            .map(|(column, width)| if columns.contains(&column) { width.min(most) } else { width });
        cut.map(|width| width + table::GAP).sum::<usize>() <= WIDTH + table::GAP
    };
    let most = (CELL_WIDTH_MIN..WIDTH).rfind(fits).unwrap_or(CELL_WIDTH_MIN);
    for row in rows {
        for &column in columns {
            if row[column].chars().count() > most {
                row[column] = row[column].chars().take(most - 1).chain(['…']).collect();
            }
        }
    }
}

/// Says what is known of uses. An older node would answer `--unused` with all rights.
fn tell_period(request: &ListAccessRequest, page: &ListAccessResponse) -> anyhow::Result<()> {
    page.warnings.iter().for_each(|warning| output::warning(warning));
    match (page.uses_known_since, request.unused_since) {
        (None, Some(_)) => bail!("this node doesn't know when rights were used; upgrade it"),
        _ if !request.page_token.is_empty() => {}
        (Some(_), Some(since)) => output::note(&format!("unused {}", period::text(since, SystemTime::now().into()))),
        (Some(since), None) => output::note(&format!("uses are known since {since}")),
        (None, None) => {}
    }
    Ok(())
}

/// Whether a node of 0.5.0 has refused `ListAccessRequest.model`.
fn lacks_model_filter(error: &anyhow::Error) -> bool {
    let refusal = "ListAccessRequest: this server does not know field number 8;";
    error.downcast_ref::<rpc::Error>().is_some_and(|error| error.message().contains(refusal))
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
        Format::Table | Format::Wide => String::new(),
        Format::Json => "{\"holders\": [".to_owned(),
        Format::Csv => review::CSV_HEADER.to_owned(),
    };
    loop {
        let page = cluster.control_patiently(async |control| {
            control.clone().max_decoding_message_size(ANSWER_BYTES_MAX).list_access(request.clone()).await
        });
        let page = Box::pin(page).await;
        if page.as_ref().is_err_and(lacks_model_filter) {
            bail!("this node can't review by model; upgrade it, or leave out --model");
        }
        let page = if is_empty { page? } else { page.context("the list above is incomplete")? };
        if request.with_last_uses {
            tell_period(&request, &page)?;
        }
        let mut rows = Vec::new();
        for holder in &page.holders {
            match format {
                Format::Table | Format::Wide => {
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
        shorten(&mut rows, table.shortened);
        text.extend(layout.lines(&rows));
        if !output::part(&text)? || page.next_page_token.is_empty() {
            break;
        }
        text.clear();
        request.page_token = page.next_page_token;
    }
    Ok(output::result(match format {
        Format::Table | Format::Wide if is_empty && request.unused_since.is_some() => {
            "No right is known to be unused for that long\n"
        }
        Format::Table | Format::Wide if is_empty => "Nobody has access\n",
        Format::Json => "\n]}\n",
        Format::Table | Format::Wide | Format::Csv => "",
    })?)
}
