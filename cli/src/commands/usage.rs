//! `get usage`: what calls to models and metered requests have used and cost.

mod focus;

use clap::Subcommand;
use clap_complete::ArgValueCandidates;
pub(super) use octelium_api::usage::dollars;
use octelium_api::{
    caching::Caching,
    control::{SummarizeUsageRequest, SummarizeUsageResponse, Usage, UsageTarget},
    usage::{FIGURES, cells, csv, figures, inexact, member, sum},
};
use serde::{Serialize, Serializer, ser::SerializeMap};
use tonic::Code;

use super::logs::{is_unknown_field, whose};
use crate::{
    keys::given_names,
    listing::{self, Listing, Out, Row, Verb, View},
    output, period,
    session::Cluster,
    targets,
};

/// The names of [`FIGURES`] in a table.
const HEADINGS: [&str; 5] = ["Requests", "Input", "Output", "Cache read", "Cache write"];

/// The earlier spellings, with the noun first.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Show requests, tokens and US dollars. INPUT includes cached tokens. Rows add up to the total, except by `group`
    Get(Get),
}

/// Which usage.
#[derive(Debug, clap::Args)]
#[command(after_help = "INPUT includes cached tokens. Rows add up to the total, except by `group`.")]
pub struct Get {
    /// Print one row for each combination of these
    #[arg(long, value_delimiter = ',', default_value = "user,model", value_name = "COLUMNS",
        default_value_if("out", "focus", "user,team,key"),
        value_parser = ["user", "payer", "group", "key", "end-user", "model", "provider", "day", "month", "service", "team", "operation"])]
    by: Vec<String>,
    /// From the whole day, in UTC, of this time, such as 7d, yesterday or 2026-12-01
    #[arg(long, value_name = "TIME", value_parser = period::first_day)]
    since: Option<String>,
    /// Up to the whole day of this time
    #[arg(long, value_name = "TIME", value_parser = period::last_day)]
    until: Option<String>,
    /// Only this month, in UTC, such as 2026-12
    #[arg(long, conflicts_with_all = ["since", "until"])]
    month: Option<String>,
    /// Only requests to this Service
    #[arg(long, value_name = "NAME", value_parser = targets::service_name)]
    service: Option<String>,
    /// Only your own requests. This needs no permission
    #[arg(long, conflicts_with = "user")]
    mine: bool,
    /// Only requests of this User, by name or address
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// Only requests of Users who were in this Group
    #[arg(long, value_name = "NAME")]
    group: Option<String>,
    /// Only requests of this team
    #[arg(long, value_name = "NAME")]
    team: Option<String>,
    /// Only requests with this key or Credential
    #[arg(long, value_name = "NAME")]
    key: Option<String>,
    /// Only requests for this model
    #[arg(long, value_name = "NAME")]
    model: Option<String>,
    /// Only metered requests for this operation, route or tool
    #[arg(long, value_name = "NAME")]
    operation: Option<String>,
    /// Only requests that this Group pays for, `user:NAME` for a User without Groups, or `team:NAME` for a team
    #[arg(long, value_name = "NAME")]
    payer: Option<String>,
    /// Only requests that this provider or configuration served
    #[arg(long, value_name = "NAME")]
    provider: Option<String>,
    /// Only requests on behalf of this end user
    #[arg(long, value_name = "NAME")]
    end_user: Option<String>,
    /// Only the N costliest, and the rest as `(other)`
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    top: Option<u32>,
    /// Output format: table, csv, focus, name, json, yaml or jsonpath=EXPRESSION
    #[arg(short, long, visible_alias = "output", default_value = "table", value_name = "FORMAT", value_parser = parse_format)]
    #[arg(add = ArgValueCandidates::new(|| listing::candidates().into_iter().chain(["csv".into(), "focus".into()]).collect::<Vec<_>>()))]
    out: Format,
    /// Omit the header and the total
    #[arg(long)]
    no_headers: bool,
}

#[derive(Debug, Clone)]
enum Format {
    /// A header and the rows, without the total.
    Csv,
    /// CSV for the tools of FinOps.
    Focus,
    Common(Out),
}

fn parse_format(text: &str) -> Result<Format, String> {
    match text {
        "csv" => Ok(Format::Csv),
        "focus" => Ok(Format::Focus),
        "table" => Ok(Format::Common(Out::Wide)),
        _ => listing::parse(text).map(Format::Common).map_err(|error| error.replace("one of ", "one of csv, focus, ")),
    }
}

/// Runs the subcommand.
///
/// # Errors
/// If the server refuses.
pub(crate) async fn run(cluster: &mut Cluster, arguments: &Arguments) -> anyhow::Result<()> {
    let Command::Get(arguments) = &arguments.command;
    get(cluster, arguments, Verb::Get).await
}

/// Prints the report.
///
/// # Errors
/// As [`run`].
pub(crate) async fn get(cluster: &mut Cluster, get: &Get, verb: Verb) -> anyhow::Result<()> {
    let is_focus = matches!(get.out, Format::Focus);
    let by = if is_focus { focus::columns(&get.by, get.top.is_some())? } else { get.by.clone() };
    let mut found = fetch(cluster, get, &by).await?;
    for warning in &found.warnings {
        output::warning(warning);
    }
    if found.is_own && !get.mine {
        output::note("you see only your own usage");
    }
    if is_focus {
        return focus::print(&by, &found, cluster.domain(), !get.no_headers);
    }
    let Format::Common(out) = &get.out else {
        let text: String = csv(&get.by, &found).split_inclusive('\n').skip(usize::from(get.no_headers)).collect();
        return Ok(output::result(&text)?);
    };
    let view = View { out: Some(out.clone()), no_headers: get.no_headers };
    if let Some(column) = by.iter().position(|column| column == "key").filter(|_| view.is_for_person()) {
        Box::pin(name_keys(cluster, &mut found.rows, column)).await;
    }
    Ok(output::result(&match out {
        Out::Document(output::Format::Json) => json(&get.by, &found)?,
        Out::Document(_) | Out::Path(_) => {
            let document = serde_json::from_str(&json(&get.by, &found)?)?;
            view.text(verb, Listing { columns: &[], rows: Vec::new(), document, empty: "" })?
        }
        Out::Name | Out::Wide => text(&get.by, &found, &view, verb),
    })?)
}

/// Shows personal keys by the names that their owners gave them.
async fn name_keys(cluster: &mut Cluster, rows: &mut [Usage], column: usize) {
    let stored = rows.iter().filter_map(|row| row.names.get(column)).map(String::as_str).collect();
    let titles = given_names::titles(cluster, stored).await;
    for name in rows.iter_mut().filter_map(|row| row.names.get_mut(column)) {
        if let Some(title) = titles.get(name) {
            name.clone_from(title);
        }
    }
}

async fn fetch(cluster: &mut Cluster, get: &Get, by: &[String]) -> anyhow::Result<SummarizeUsageResponse> {
    let text = |flag: &Option<String>| flag.clone().unwrap_or_default();
    let is_for_person = matches!(get.out, Format::Common(Out::Wide)) && !get.no_headers;
    let request = SummarizeUsageRequest {
        by: by.to_vec(),
        since: text(&get.since),
        until: text(&get.until),
        month: text(&get.month),
        service: text(&get.service),
        user: text(&get.user),
        group: text(&get.group),
        team: text(&get.team),
        key: Box::pin(given_names::stored(cluster, &text(&get.key))).await?,
        model: text(&get.model),
        operation: text(&get.operation),
        payer: text(&get.payer),
        provider: text(&get.provider),
        end_user: text(&get.end_user),
        top: get.top.unwrap_or_default(),
        skip_latest: false,
        is_paged: true,
        with_targets: matches!(get.out, Format::Focus),
        whose: whose(get.mine, is_for_person).into(),
        ..SummarizeUsageRequest::default()
    };
    match pages(cluster, request.clone()).await {
        Err(error) if is_unknown_field(&error) && get.mine => {
            Err(error.context("this node runs an older version, which lacks --mine: upgrade it, or ask another"))
        }
        // A node of 0.6.0 shows only what Policies and roles do.
        Err(error) if is_unknown_field(&error) => pages(cluster, SummarizeUsageRequest { whose: 0, ..request }).await,
        found => found,
    }
}

/// All pages as one report, so that a failure prints no partial one.
pub(super) async fn pages(
    cluster: &mut Cluster,
    mut request: SummarizeUsageRequest,
) -> anyhow::Result<SummarizeUsageResponse> {
    let mut found = SummarizeUsageResponse::default();
    loop {
        let page = cluster.control(async |control| match control.summarize_usage(request.clone()).await {
            // A node of 0.3.0 refuses `is_paged`.
            Err(status) if status.code() == Code::InvalidArgument => {
                control.summarize_usage(SummarizeUsageRequest { is_paged: false, ..request.clone() }).await
            }
            result => result,
        });
        let page = Box::pin(page).await?;
        let is_last = page.next_since <= request.since;
        (request.since, request.skip_latest) = (page.next_since.clone(), true);
        append(&mut found, page);
        if is_last {
            found.rows.sort_unstable_by(|one, other| one.names.cmp(&other.names));
            return Ok(found);
        }
    }
}

/// The name of a target's model on a bill. Where that is no longer known, it is the name that was asked for, without a prefix.
pub(super) fn billed_name(target: &UsageTarget) -> &str {
    // Azure gets the name of a deployment, and bills its model.
    let base = (target.provider_type == "azure").then_some(target.base_model.as_str());
    let unprefixed = target.model.strip_prefix(&target.provider).and_then(|rest| rest.strip_prefix('/'));
    let names = [base, Some(target.upstream_model.as_str()), unprefixed];
    names.into_iter().flatten().find(|name| !name.is_empty()).unwrap_or(&target.model)
}

fn append(found: &mut SummarizeUsageResponse, mut page: SummarizeUsageResponse) {
    found.rows.append(&mut page.rows);
    found.targets.append(&mut page.targets);
    found.is_incomplete |= page.is_incomplete;
    found.is_own = page.is_own;
    page.warnings.retain(|warning| !found.warnings.contains(warning));
    found.warnings.append(&mut page.warnings);
    found.total = Some(sum(found.total.iter().chain(&page.total)));
}

fn text(by: &[String], found: &SummarizeUsageResponse, view: &View, verb: Verb) -> String {
    if found.rows.is_empty() && view.is_for_person() {
        return "No usage was recorded\n".to_owned();
    }
    let has_unpriced = found.rows.iter().any(|row| row.unpriced_requests > 0);
    let has_estimates = found.rows.iter().any(|row| row.estimated_requests > 0 || row.estimated_micro_dollars > 0);
    let shown = usize::from(!has_unpriced)..if has_estimates { 3 } else { 1 };
    let mut columns: Vec<_> = by.iter().map(String::as_str).chain(HEADINGS).chain(["USD"]).collect();
    columns.extend(&["Unpriced requests", "Estimated requests", "Estimated USD"][shown.clone()]);
    // Scripts may take the cost from the last column.
    let has_caching = view.is_for_person() && found.rows.iter().any(|row| Caching::from(row).is_used());
    columns.extend(["Hit rate", "Saved USD"].into_iter().filter(|_| has_caching));
    let label = (0..by.len()).map(|column| if column == 0 { "TOTAL".to_owned() } else { String::new() }).collect();
    let total = found.total.clone().filter(|_| view.is_for_person()).map(|total| Usage { names: label, ..total });
    let line = |row: &Usage| {
        let cells = cells(row.names.iter().cloned(), row, "unpriced").chain(inexact(row)[shown.clone()].to_vec());
        cells.chain(has_caching.then(|| caching_cells(row.into())).into_iter().flatten()).collect()
    };
    let rows = found.rows.iter().chain(&total).map(|row| Row::new(&row.names.join(","), line(row)));
    view.rows(verb, &columns, rows.collect())
}

fn caching_cells(caching: Caching) -> [String; 2] {
    let saved = caching.saved_dollars().map_or_else(|| "unknown".to_owned(), |saved| saved + caching.caveat());
    [caching.hit_percent(), saved]
}

/// The columns and a row, as a JSON object. A tree of a million rows would take gigabytes.
struct Object<'a>(&'a [String], &'a Usage);

impl Serialize for Object<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let (Self(by, row), mut map) = (self, serializer.serialize_map(None)?);
        by.iter().zip(&row.names).try_for_each(|(column, name)| map.serialize_entry(member(column), name))?;
        FIGURES.iter().zip(figures(row)).try_for_each(|(name, figure)| map.serialize_entry(name, &figure))?;
        map.serialize_entry("microDollars", &row.micro_dollars)?;
        map.serialize_entry("unpricedRequests", &row.unpriced_requests)?;
        map.serialize_entry("estimatedRequests", &row.estimated_requests)?;
        map.serialize_entry("estimatedMicroDollars", &row.estimated_micro_dollars)?;
        let caching = Caching::from(*row);
        map.serialize_entry("cacheHitRate", &caching.hit_rate())?;
        map.serialize_entry("cacheSavedMicroDollars", &caching.saving())?;
        map.serialize_entry("cacheUnpricedTokens", &caching.unpriced_tokens())?;
        map.end()
    }
}

fn json(by: &[String], found: &SummarizeUsageResponse) -> serde_json::Result<String> {
    #[derive(Serialize)]
    struct Document<'a> {
        rows: Vec<Object<'a>>,
        total: Option<Object<'a>>,
        warnings: &'a [String],
    }
    let object = |row| Object(by, row);
    let (rows, total) = (found.rows.iter().map(object).collect(), found.total.as_ref().map(object));
    let text = serde_json::to_string_pretty(&Document { rows, total, warnings: &found.warnings })?;
    Ok(output::plain_json(&text).into_owned() + "\n")
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn text(by: &[String], found: &SummarizeUsageResponse) -> String {
        super::text(by, found, &View { out: None, no_headers: false }, Verb::Get)
    }

    fn document(by: &[String], found: &SummarizeUsageResponse) -> Value {
        serde_json::from_str(&super::json(by, found).unwrap()).unwrap()
    }

    #[test]
    fn pages_add_up_and_estimates_are_shown_apart() {
        let row = Usage {
            requests: 2,
            micro_dollars: 30_000,
            estimated_requests: 1,
            estimated_micro_dollars: 10_000,
            ..Usage::default()
        };
        let (by, mut found) = (["end-user".to_owned()], SummarizeUsageResponse::default());
        for name in ["a", "b"] {
            let (rows, total) = (vec![Usage { names: vec![name.into()], ..row.clone() }], Some(row.clone()));
            append(
                &mut found,
                SummarizeUsageResponse { rows, total, warnings: vec!["w".into()], ..Default::default() },
            );
        }
        let expected = "\
END-USER   REQUESTS   INPUT   OUTPUT   CACHE READ   CACHE WRITE   USD    ESTIMATED REQUESTS   ESTIMATED USD
a          2          0       0        0            0             0.03   1                    0.01
b          2          0       0        0            0             0.03   1                    0.01
TOTAL      4          0       0        0            0             0.06   2                    0.02
";
        assert_eq!(text(&by, &found), expected);
        assert!(csv(&by, &found).ends_with("\nb,2,0,0,0,0,0.03,0,1,0.01\n"));
        let document = document(&by, &found);
        assert_eq!((&document["rows"][0]["endUser"], &document["warnings"]), (&json!("a"), &json!(["w"])));
        assert_eq!(document["total"]["estimatedMicroDollars"], 20_000);
    }

    #[test]
    fn a_saving_may_be_negative_unknown_or_partial() {
        let all = Usage { requests: 1, input_tokens: 900, ..Usage::default() };
        let priced = Usage { cache_priced_tokens: 900, cache_saved_micro_dollars: -250_000, ..all.clone() };
        let rows = vec![
            Usage { names: vec!["new".into()], cache_write_tokens: 900, ..priced },
            Usage { names: vec!["old".into()], cache_read_tokens: 600, ..all },
        ];
        let by = ["model".to_owned()];
        let found = SummarizeUsageResponse { total: Some(sum(&rows)), rows, ..Default::default() };
        let expected = "\
MODEL   REQUESTS   INPUT   OUTPUT   CACHE READ   CACHE WRITE   USD    HIT RATE   SAVED USD
new     1          900     0        0            900           0.00   0%         -0.25
old     1          900     0        600          0             0.00   66%        unknown
TOTAL   2          1800    0        600          900           0.00   33%        -0.25 (partial)
";
        assert_eq!(text(&by, &found), expected);
        let for_script = super::text(&by, &found, &View { out: None, no_headers: true }, Verb::Get);
        assert!(for_script.lines().all(|line| line.ends_with(" 0.00")), "{for_script}");
        let document = document(&by, &found);
        assert_eq!(document["rows"][1].get("cacheSavedMicroDollars"), Some(&Value::Null));
        assert_eq!(document["total"]["cacheSavedMicroDollars"], -250_000);
        assert_eq!(document["total"]["cacheUnpricedTokens"], 600);
    }

    #[test]
    fn an_unknown_cost_is_not_zero() {
        let row = Usage { names: vec!["m".into()], requests: 2, unpriced_requests: 2, ..Usage::default() };
        let total = Some(Usage { requests: 3, micro_dollars: 1_100, ..row.clone() });
        let (by, found) =
            (["model".to_owned()], SummarizeUsageResponse { rows: vec![row], total, ..Default::default() });
        let expected = "\
MODEL   REQUESTS   INPUT   OUTPUT   CACHE READ   CACHE WRITE   USD        UNPRICED REQUESTS
m       2          0       0        0            0             unpriced   2
TOTAL   3          0       0        0            0             0.0011     2
";
        assert_eq!(text(&by, &found), expected);
        assert!(csv(&by, &found).ends_with("\nm,2,0,0,0,0,,2,0,0.00\n"));
        assert_eq!(document(&by, &found)["rows"][0]["unpricedRequests"], 2);
    }

    #[test]
    fn every_format_has_the_names_and_the_figures() {
        let row = Usage { names: vec!["=m".into()], requests: 2, micro_dollars: 1_100, ..Usage::default() };
        let total = Some(Usage { names: Vec::new(), ..row.clone() });
        let (by, found) =
            (["model".to_owned()], SummarizeUsageResponse { rows: vec![row], total, ..Default::default() });
        let expected = "\
MODEL   REQUESTS   INPUT   OUTPUT   CACHE READ   CACHE WRITE   USD
=m      2          0       0        0            0             0.0011
TOTAL   2          0       0        0            0             0.0011
";
        assert_eq!(text(&by, &found), expected);
        let header = "model,requests,inputTokens,outputTokens,cacheReadTokens,cacheWriteTokens,usd,unpricedRequests";
        assert_eq!(
            csv(&by, &found),
            format!("{header},estimatedRequests,estimatedUsd\n'=m,2,0,0,0,0,0.0011,0,0,0.00\n")
        );
        let document = document(&by, &found);
        assert_eq!((&document["rows"][0]["model"], &document["total"]["microDollars"]), (&json!("=m"), &json!(1_100)));
    }
}
