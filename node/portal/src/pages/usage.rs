//! What a person has spent this month, and what is left.

use askama::Template;
use chrono::DateTime;
use octelium_api::{
    caching::Caching,
    control::{self, ListBalancesRequest, SummarizeUsageRequest},
    core::Credential,
    name,
};

use super::{budgets, paging::Paging, terms};
use crate::{
    Outcome,
    chart::{
        self, Html,
        usage::{Measure, NAMES_MAX, OTHER, Steps},
    },
    console::text::cut,
    flow::Flow,
    month::Month,
    page::{self, Frame},
    visit::Visit,
    words::{self, Dollars},
};

const PATH: &str = "/usage";
const LABEL_BYTES_MAX: usize = 140;
const TERMS_PER_PAGE: usize = 25;
/// The most rows by key and Service. Keys come and go, so a month can have many.
const KEY_ROWS_MAX: u32 = 200;

#[derive(Template)]
#[template(path = "usage.html")]
struct Usage {
    frame: Frame,
    month: String,
    /// The link to its calls, if the page is about one key.
    calls_of_key: Option<String>,
    is_current: bool,
    /// Whether the budgets of some keys are left out.
    has_more_keys: bool,
    /// Whether the person may call models, or has.
    has_models: bool,
    /// Whether any of their requests can cost money.
    has_cost: bool,
    /// `None` if no request was counted.
    total: Option<UsageRow>,
    chart_title: String,
    chart: Html,
    /// By model.
    rows: Vec<UsageRow>,
    breakdowns: Vec<Breakdown>,
    budgets: Vec<budgets::Row>,
    services: Vec<terms::Row>,
    paging: Paging,
    /// The labels of the keys that have a rate limit, each with its rate.
    key_rates: Vec<(String, String)>,
}

/// All counted requests, by day or by key.
struct Breakdown {
    /// In lower case.
    noun: &'static str,
    heading: &'static str,
    rows: Vec<BreakdownRow>,
    is_cut: bool,
}

struct BreakdownRow {
    name: String,
    /// The page of this key alone; empty for other rows.
    link: String,
    /// Empty for a day.
    service: String,
    requests: String,
    cost: String,
}

struct UsageRow {
    service: String,
    model: String,
    requests: String,
    input: String,
    /// The hit rate and the saving, if a provider's cache was used.
    caching: String,
    output: String,
    cost: String,
    /// What the cost lacks, and how much of it is estimated.
    notes: Vec<String>,
    /// Empty unless it is a Group or a team.
    payer: String,
}

fn usage_row(usage: &control::Usage, money: Dollars) -> UsageRow {
    let name = |index: usize| usage.names.get(index).map_or("", String::as_str);
    let estimated =
        (usage.estimated_micro_dollars > 0).then(|| format!("{} estimated", money.text(usage.estimated_micro_dollars)));
    let unpriced = (1..usage.requests)
        .contains(&usage.unpriced_requests)
        .then(|| format!("{} of the requests unpriced", words::number(usage.unpriced_requests)));
    UsageRow {
        notes: estimated.into_iter().chain(unpriced).collect(),
        payer: match name(2).strip_prefix(octelium_api::usage::TEAM_PAYER) {
            Some(team) => format!("team {team}"),
            None => Some(name(2)).filter(|payer| !payer.contains([':', '('])).unwrap_or_default().to_owned(),
        },
        service: words::service(name(0)).to_owned(),
        model: name(1).to_owned(),
        requests: words::number(usage.requests),
        input: words::number(usage.input_tokens),
        caching: Caching::from(usage).words(|amount| money.text(amount)),
        output: words::number(usage.output_tokens),
        cost: cost(usage, money),
    }
}

fn cost(usage: &control::Usage, money: Dollars) -> String {
    if usage.unpriced_requests >= usage.requests.max(1) {
        "unpriced".to_owned()
    } else {
        money.text(usage.micro_dollars)
    }
}

fn first_name(usage: &control::Usage) -> &str {
    usage.names.first().map_or("", String::as_str)
}

/// `label` and `link` are for a row's first name. A second one is its Service.
fn breakdown_rows(
    rows: &[control::Usage],
    label: impl Fn(&str) -> String,
    link: fn(&str) -> String,
) -> Vec<BreakdownRow> {
    let money = Dollars::fitting(rows.iter().map(|row| row.micro_dollars));
    let row = |usage: &control::Usage| BreakdownRow {
        name: label(first_name(usage)),
        link: link(first_name(usage)),
        service: usage.names.get(1).map_or("", |name| words::service(name)).to_owned(),
        requests: words::number(usage.requests),
        cost: cost(usage, money),
    };
    rows.iter().map(row).collect()
}

/// Only the person's own keys give labels, since somebody else's may have the name of a deleted one.
pub fn key_label(keys: &[Credential], name: &str) -> String {
    let metadata = keys.iter().filter_map(|key| key.metadata.as_ref()).find(|metadata| metadata.name == name);
    match metadata.map(|metadata| &metadata.display_name).filter(|label| !label.is_empty()) {
        Some(label) => label.clone(),
        None if name.is_empty() => "Without a key".to_owned(),
        None => name.to_owned(),
    }
}

/// The page of one key's usage. It is empty for a name that stands for no key.
pub fn link(key: &str) -> String {
    if key.is_empty() || key == OTHER { String::new() } else { page::url(PATH, &[("key", key)]) }
}

/// The stored name of the key that the query asks for, or empty. A link can carry any text, and a page shows only a name.
pub fn chosen_key(visit: &Visit) -> String {
    visit.parameter("key").filter(|key| name::is_dotted(key, 1)).unwrap_or_default()
}

/// The title and the drawing of a month. `rows` are by day and model.
fn draw(rows: &[control::Usage], total: &control::Usage, month: Month) -> (String, Html) {
    let has_models = rows.iter().any(|row| row.names.get(1).is_some_and(|model| !model.is_empty()));
    let label = &|model: &str| match model {
        _ if !has_models => "All".to_owned(),
        "" => "Other requests".to_owned(),
        OTHER => "Others".to_owned(),
        model => cut(model, LABEL_BYTES_MAX),
    };
    let steps = &Steps::days(&month.days());
    let days = chart::usage::Breakdown { rows, label, steps, measure: Measure::of(total) };
    (days.title(), days.plot())
}

pub(crate) async fn show(visit: &mut Visit) -> Outcome {
    let key = chosen_key(visit);
    let Some(session) = visit.member()? else {
        return visit.continue_with(&Flow::to(&page::url(PATH, &[("key", &key)])));
    };
    // This has the nodes report what was spent, so it comes first.
    let own = visit
        .logins
        .balances(&session, ListBalancesRequest { with_services: key.is_empty(), skip_latest: false })
        .await?;
    let now = DateTime::from_timestamp(visit.logins.now_unix(), 0).unwrap_or_default();
    let this_month = |by: &str, limit| SummarizeUsageRequest {
        by: by.split(',').map(str::to_owned).collect(),
        since: now.format("%Y-%m-01").to_string(),
        key: key.clone(),
        limit,
        ..SummarizeUsageRequest::default()
    };
    let mut models = visit.logins.usage(&session, this_month("service,model,payer", 0)).await?.rows;
    // Metered requests have no model.
    models.retain(|row| row.names.get(1).is_some_and(|model| !model.is_empty()));
    let daily = visit.logins.usage(&session, this_month("day", 0)).await?;
    let per_key = visit.logins.usage(&session, this_month("key,service", KEY_ROWS_MAX)).await?;
    let top_models = SummarizeUsageRequest { top: NAMES_MAX, ..this_month("day,model", 0) };
    let charted = visit.logins.usage(&session, top_models).await?;
    let total = daily.total.unwrap_or_default();
    let (chart_title, chart) = draw(&charted.rows, &total, Month::at(now.timestamp()));

    let services = own.services;
    let has_price = services.iter().flat_map(|service| &service.terms).any(|terms| terms.micro_dollars.is_some());
    let paging = Paging::of(visit, services.len(), TERMS_PER_PAGE, |to| format!("/usage?page={to}"));

    let keys = visit.logins.keys(&session);
    let key_rate = |key: &Credential| {
        let rate = Some(&key.spec.as_ref()?.rate_limit).filter(|rate| !rate.is_empty())?;
        Some((key_label(&keys, &key.metadata.as_ref()?.name), rate.clone()))
    };
    let mut days = breakdown_rows(&daily.rows, str::to_owned, |_| String::new());
    days.reverse();
    let by_day = Breakdown { noun: "day", heading: "Day (UTC)", rows: days, is_cut: false };
    let of_keys =
        if key.is_empty() { breakdown_rows(&per_key.rows, |name| key_label(&keys, name), link) } else { Vec::new() };
    let by_key =
        Breakdown { noun: "key", heading: "Key", rows: of_keys, is_cut: per_key.row_count > u64::from(KEY_ROWS_MAX) };

    let money = Dollars::fitting(models.iter().map(|row| row.micro_dollars));
    let total_money = Dollars::fitting([total.micro_dollars]);
    let title = if key.is_empty() { "Usage".to_owned() } else { format!("Usage of {}", key_label(&keys, &key)) };
    let page = Usage {
        frame: Frame::tab(visit, &title, PATH),
        calls_of_key: (!key.is_empty()).then(|| page::url("/calls", &[("key", &key)])),
        chart_title,
        chart,
        is_current: !own.is_incomplete,
        has_more_keys: own.has_more_keys,
        has_models: (own.has_models && key.is_empty()) || !models.is_empty(),
        has_cost: has_price || total.micro_dollars > 0 || !models.is_empty(),
        total: (total.requests > 0).then(|| usage_row(&total, total_money)),
        rows: models.iter().map(|row| usage_row(row, money)).collect(),
        breakdowns: [by_key, by_day].into_iter().filter(|breakdown| !breakdown.rows.is_empty()).collect(),
        budgets: if key.is_empty() { budgets::rows(&own.balances, now.timestamp()) } else { Vec::new() },
        services: paging.shown(&services).iter().map(terms::row).collect(),
        paging,
        key_rates: keys.iter().filter(|_| key.is_empty()).filter_map(key_rate).collect(),
        month: now.format("%B %Y").to_string(),
    };
    Ok(page::show(visit, &page))
}
