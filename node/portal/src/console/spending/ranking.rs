//! The costliest names of one column in this month.

use askama::Template;
use octelium_api::control::{SummarizeUsageRequest, Usage};

use super::{
    SUMMARIZE_USAGE,
    columns::{self, Column},
};
use crate::{
    chart::{self, Html},
    console::Console,
    month::Month,
    words::Dollars,
};

#[derive(Template)]
#[template(path = "console/ranking.html")]
pub struct Ranking {
    /// Also of the names that aren't shown.
    pub total: Usage,
    rows: Vec<Row>,
}

impl askama::filters::HtmlSafe for Ranking {}

struct Row {
    name: String,
    /// Empty if it leads nowhere.
    link: String,
    amount: String,
    bar: Html,
}

impl Ranking {
    /// `request` has the filters and the `limit`, and `link` gives the page of a name. `None` if the visitor may not read usage, or
    /// there is none.
    pub async fn read(
        console: &Console,
        column: Column,
        request: SummarizeUsageRequest,
        link: &(dyn Fn(&str) -> String + Sync),
    ) -> Option<Self> {
        if !console.surroundings.has("/console/spending") {
            return None;
        }
        let by = vec![column.value.to_owned()];
        let month = Month::at(console.now_unix()).value();
        let found = console.read(SUMMARIZE_USAGE, SummarizeUsageRequest { by, month, ..request }).await?;
        let total = found.total.filter(|total| total.requests > 0)?;

        let money = Dollars::fitting(found.rows.iter().map(|row| row.micro_dollars));
        let row = |usage: &Usage| {
            let name = usage.names.first().map_or("", String::as_str);
            let is_unpriced = usage.unpriced_requests >= usage.requests.max(1);
            Row {
                name: column.label(name),
                link: columns::checked_link(name, link(name)),
                amount: if is_unpriced { "No price".to_owned() } else { money.text(usage.micro_dollars) },
                bar: chart::bar(usage.micro_dollars, total.micro_dollars, "0", "Share of the total"),
            }
        };
        let rows = found.rows.iter().map(row).collect();
        Some(Self { total, rows })
    }
}
