//! This month's spending, beside the fullest budgets.

use askama::Template;
use octelium_api::control::SummarizeUsageRequest;

use crate::{
    console::{
        Console,
        models::budgets::{self, Budget, LIST_RATE_LIMITS},
        spending::{columns::MODEL, ranking::Ranking},
        url,
    },
    month::Month,
    words,
};

const MODELS_MAX: u32 = 3;
const BUDGETS_MAX: u32 = 4;

/// It is empty for a visitor who may read neither, and in a cluster that has neither.
#[derive(Template)]
#[template(path = "console/money.html")]
pub struct Money {
    month: String,
    spent: Option<Spent>,
    budgets: Vec<Budget>,
    budget_count: String,
}

impl askama::filters::HtmlSafe for Money {}

struct Spent {
    amount: String,
    note: String,
    models: Ranking,
}

impl Money {
    pub async fn read(console: &Console) -> Self {
        // Sums by model need no row for each User. The page updates itself, and must not wait for a node that is down.
        let request = SummarizeUsageRequest { limit: MODELS_MAX, skip_latest: true, ..Default::default() };
        let link = |model: &str| url("/console/spending", &[("model", model), ("by", "user")]);
        let (models, limits) = tokio::join!(
            Ranking::read(console, MODEL, request, &link),
            console.read(LIST_RATE_LIMITS, budgets::all(BUDGETS_MAX)),
        );
        let limits = limits.unwrap_or_default();
        Self {
            month: Month::at(console.now_unix()).name(),
            spent: models.map(Spent::of),
            // They stand in no table, so each has the decimals that it needs.
            budgets: limits.rate_limits.chunks(1).flat_map(Budget::list).collect(),
            budget_count: words::number(limits.total),
        }
    }
}

impl Spent {
    fn of(models: Ranking) -> Self {
        let total = &models.total;
        let noun = if total.requests == 1 { "request" } else { "requests" };
        let mut note = format!("for {} {noun}", words::number(total.requests));
        if total.unpriced_requests > 0 {
            note += &format!(", {} without a price", words::number(total.unpriced_requests));
        }
        if total.estimated_micro_dollars > 0 {
            note += &format!(", {} of it estimated", words::dollars(total.estimated_micro_dollars));
        }
        Self { amount: words::dollars(total.micro_dollars), note, models }
    }
}
