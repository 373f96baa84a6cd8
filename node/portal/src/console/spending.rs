//! What models and metered requests have cost in a calendar month, as a table, a chart and a CSV file.

pub mod charts;
pub mod columns;
pub mod ranking;

use askama::Template;
use octelium_api::{
    caching::Caching,
    control::{SummarizeUsageRequest, SummarizeUsageResponse, Usage},
    core::ListUserOptions,
    meta::CommonListOptions,
};
use tonic::Code;

use self::columns::{Column, MODEL};
use super::{
    Console, Outcome,
    api::{self, Failure, Method},
    chart::{self, Html},
    lists::{self, Pager, ROWS, Search},
    overview::Choice,
    url,
};
use crate::{
    chart::usage::{Breakdown, Measure, NAMES_MAX, Steps},
    month::{self, Month},
    page, words,
};

pub const SUMMARIZE_USAGE: Method<SummarizeUsageRequest, SummarizeUsageResponse> =
    Method::new("/octelium.control.v1.ControlService/SummarizeUsage");
/// With more Users, the chart is by [`quick_column`].
const CHARTED_USERS_MAX: u32 = 2_000;

#[derive(Template)]
#[template(path = "console/spending.html")]
struct Spending {
    /// Values, names, and whether one is chosen.
    months: Vec<(String, String, bool)>,
    /// The parameters that another month keeps.
    kept: Vec<(String, String)>,
    month: String,
    previous_month: String,
    /// A heading, a name, and the link without this filter.
    filters: Vec<(&'static str, String, String)>,
    columns: Vec<Choice>,
    column: Column,
    is_empty: bool,
    has_budgets: bool,
    csv: String,
    figures: Html,
    /// With its title. `None` if the days are no longer kept.
    plot: Option<(String, Html)>,
    search: Search,
    rows: Vec<Row>,
    /// What the other pages, or a search, leave out; and the total.
    sums: Vec<Row>,
    pager: Pager,
}

struct Row {
    name: String,
    link: String,
    bar: Html,
    requests: String,
    tokens: String,
    /// The hit rate and the saving, if a provider's cache was used.
    caching: String,
    previous: String,
    spent: String,
}

/// What the parameters ask for.
struct Report {
    month: Month,
    column: Column,
    request: SummarizeUsageRequest,
}

impl Report {
    fn of(console: &Console) -> Result<Self, Failure> {
        let month = match console.parameter("month").as_str() {
            "" => Month::at(console.now_unix()),
            text => Month::parse(text)
                .ok_or_else(|| Failure::new(Code::InvalidArgument, "write the month like `2026-12`"))?,
        };
        let by = console.parameter("by");
        let column = columns::ALL.into_iter().find(|column| column.value == by).unwrap_or(columns::ALL[0]);
        let request = SummarizeUsageRequest {
            by: vec![column.value.to_owned()],
            month: month.value(),
            ..columns::narrowed(|name| console.parameter(name))
        };
        Ok(Self { month, column, request })
    }

    /// The page of rows that was asked for, or the first if there are too few.
    async fn rows(&self, console: &Console) -> Result<(u32, SummarizeUsageResponse), Failure> {
        let mut page = lists::page(console, "page");
        loop {
            let (offset, search) = (page * ROWS, console.parameter("q"));
            let request = SummarizeUsageRequest { limit: ROWS, offset, search, ..self.request.clone() };
            match console.call(SUMMARIZE_USAGE, request).await? {
                found if found.rows.is_empty() && page > 0 => page = 0,
                found => return Ok((page, found)),
            }
        }
    }

    /// What the names of these rows cost in the month before.
    async fn previous(&self, console: &Console, rows: &[Usage]) -> Result<SummarizeUsageResponse, Failure> {
        let request = SummarizeUsageRequest {
            month: self.month.before(1).value(),
            first_names: rows.iter().filter_map(|row| row.names.first().cloned()).collect(),
            limit: ROWS,
            skip_latest: true,
            ..self.request.clone()
        };
        console.call(SUMMARIZE_USAGE, request).await
    }

    /// The rows for each day, and their column: the finest that the cluster still keeps by day, and can add up quickly.
    async fn days(&self, console: &Console) -> Option<(Vec<Usage>, Option<Column>)> {
        let quick = quick_column(self.column, &self.request);
        let is_quick = quick.is_some_and(|quick| quick.value == self.column.value)
            || count_users(console).await <= CHARTED_USERS_MAX;
        let finest = if is_quick { Some(self.column) } else { quick };
        let mut breakdowns = vec![finest, finest.and(Some(MODEL)), None];
        breakdowns.dedup_by_key(|column| column.map(|column| column.value));
        let month = self.month.value();
        for column in breakdowns {
            let request = SummarizeUsageRequest {
                by: ["day"].into_iter().chain(column.map(|column| column.value)).map(str::to_owned).collect(),
                top: if column.is_some() { NAMES_MAX } else { 0 },
                ..self.request.clone()
            };
            let rows = console.read(SUMMARIZE_USAGE, request).await?.rows;
            if rows.iter().all(|row| row.names.first() != Some(&month)) {
                return Some((rows, column));
            }
        }
        None
    }
}

/// The column nearest to `wanted` by which the days of many Users are added up quickly.
fn quick_column(wanted: Column, request: &SummarizeUsageRequest) -> Option<Column> {
    match wanted.value {
        _ if !(request.user.is_empty() && request.key.is_empty()) => Some(wanted),
        // These filters read a row for each User and day, and any column would read them all twice.
        _ if !(request.payer.is_empty() && request.team.is_empty()) => None,
        "model" | "provider" | "service" | "operation" => Some(wanted),
        _ => Some(MODEL),
    }
}

/// Those that the visitor may list.
async fn count_users(console: &Console) -> u32 {
    let common = Some(CommonListOptions { items_per_page: 1, ..Default::default() });
    let list = console.read(api::LIST_USER, ListUserOptions { common, ..Default::default() }).await;
    list.and_then(|list| list.list_response_meta).map_or(0, |meta| meta.total_count)
}

pub(crate) async fn show(console: &Console) -> Outcome {
    let report = Report::of(console)?;
    let Report { month, column, .. } = report;
    let months = async {
        let (page, found) = report.rows(console).await?;
        let previous = report.previous(console, &found.rows).await?;
        Ok::<_, Failure>((page, found, previous))
    };
    let (months, days) = tokio::join!(months, report.days(console));
    let (page, found, previous) = months?;
    let total = found.total.clone().unwrap_or_default();
    let plot = days.filter(|_| total.requests > 0).map(|(rows, column)| {
        let steps = &Steps::days(&month.days());
        let label = &|name: &str| column.map_or_else(|| "All".to_owned(), |column| column.label(name));
        let breakdown = Breakdown { rows: &rows, label, steps, measure: Measure::of(&total) };
        (breakdown.title(), breakdown.plot())
    });
    found.warnings.iter().for_each(|warning| console.warn(format!("Usage: {warning}.")));
    let previous_total = previous.total.as_ref().map_or(0, |total| total.micro_dollars);
    let (rows, sums) = table(console, column, &found, &previous);

    let now = Month::at(console.now_unix());
    let mut months: Vec<_> = (0..month::KEPT).map(|count| now.before(count)).collect();
    if !months.contains(&month) {
        months.push(month);
    }
    let names = columns::ALL.map(|column| console.parameter(column.value));
    let filters = columns::ALL.iter().zip(&names).filter(|(_, name)| !name.is_empty());
    let (month_value, mut file) = (month.value(), vec![("by", column.value)]);
    file.extend(filters.clone().map(|(column, name)| (column.value, name.as_str())));
    let kept = file.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    file.push(("month", &month_value));
    let choice = |one: Column| Choice {
        name: one.by,
        link: console.link(&[("by", one.value), ("q", ""), ("page", "")]),
        is_current: one.value == column.value,
    };
    let content = Spending {
        months: months.into_iter().map(|one| (one.value(), one.name(), one == month)).collect(),
        kept,
        month: month.short_name(),
        previous_month: month.before(1).short_name(),
        filters: filters
            .map(|(one, name)| (one.heading, one.label(name), console.link(&[(one.value, ""), ("page", "")])))
            .collect(),
        columns: columns::ALL.map(choice).into(),
        column,
        is_empty: total.requests == 0,
        has_budgets: console.may(super::models::budgets::LIST_RATE_LIMITS).await,
        csv: url("/console/spending.csv", &file),
        figures: charts::figures(console, &total, (previous_total, &format!("in {}", month.before(1).short_name()))),
        plot,
        search: Search::of(console, "", "Search by name"),
        rows,
        sums,
        pager: Pager::at(console, "page", page, ROWS, found.row_count),
    };
    Ok(console.page_every(0, "Spending", &content))
}

/// The rows, and the sums below them.
fn table(
    console: &Console,
    column: Column,
    found: &SummarizeUsageResponse,
    previous: &SummarizeUsageResponse,
) -> (Vec<Row>, Vec<Row>) {
    // Requests, tokens, the cost in the month before, and the cost.
    let numbers = |row: &Usage, before: Option<&Usage>| {
        let tokens = row.input_tokens.saturating_add(row.output_tokens);
        [row.requests, tokens, before.map_or(0, |before| before.micro_dollars), row.micro_dollars]
    };
    let of_row = |row: &Usage| numbers(row, previous.rows.iter().find(|before| before.names == row.names));
    let total = found.total.clone().unwrap_or_default();
    let (shown, all) = (Vec::from_iter(found.rows.iter().map(of_row)), numbers(&total, previous.total.as_ref()));
    let rest = shown.iter().fold(all, |rest, row| std::array::from_fn(|at| rest[at].saturating_sub(row[at])));
    let money = words::Dollars::fitting(shown.iter().chain([&all]).flat_map(|row| [row[2], row[3]]));
    let row = |name: String, [requests, tokens, previous, spent]: [u64; 4]| Row {
        name,
        link: String::new(),
        bar: Html::default(),
        requests: words::number(requests),
        tokens: chart::count(tokens),
        caching: String::new(),
        previous: money.text(previous),
        spent: money.text(spent),
    };
    let pick = Measure::of(&total).pick;
    let named = |(usage, numbers): (&Usage, &[u64; 4])| {
        let name = usage.names.first().map_or("", String::as_str);
        let mut row = Row {
            link: column.link(console, name),
            bar: chart::bar(pick(usage), pick(&total), "0", "Share of the total"),
            caching: Caching::from(usage).words(|amount| money.text(amount)),
            ..row(column.label(name), *numbers)
        };
        if usage.unpriced_requests >= usage.requests.max(1) {
            "No price".clone_into(&mut row.spent);
        }
        row
    };
    let others = (rest != [0; 4]).then(|| row("All other rows".to_owned(), rest));
    let sums = others.into_iter().chain([row("Total".to_owned(), all)]).collect();
    (found.rows.iter().zip(&shown).map(named).collect(), sums)
}

/// All rows of the report, as `octeliumctl get usage -o csv` prints them.
pub(crate) async fn download(console: &Console) -> Outcome {
    let Report { month, column, request } = Report::of(console)?;
    let by = request.by.clone();
    // It allows a large answer. One month has a single page.
    let found = console.call(SUMMARIZE_USAGE, SummarizeUsageRequest { is_paged: true, ..request }).await?;
    let writing = tokio::task::spawn_blocking(move || octelium_api::usage::csv(&by, &found));
    let text = writing.await.map_err(|_| Failure::new(Code::Unavailable, "the node stops"))?;
    Ok(page::csv(&format!("spending-{}-by-{}.csv", month.value(), column.value), text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_days_of_many_users_are_read_at_most_once() {
        for (filters, by, expected) in [
            ("", "payer", Some("model")),
            ("", "service", Some("service")),
            ("payer", "model", None),
            ("team", "service", None),
            ("payer user", "key", Some("key")),
            ("key", "payer", Some("payer")),
        ] {
            let request = columns::narrowed(|name| filters.split(' ').filter(|filter| *filter == name).collect());
            let wanted = columns::ALL.into_iter().find(|column| column.value == by).unwrap();
            assert_eq!(quick_column(wanted, &request).map(|column| column.value), expected, "{filters}: {by}");
        }
    }
}
