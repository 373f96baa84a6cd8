//! Budgets, the fullest first, as lists show them.

use octelium_api::{
    budget,
    control::{ListRateLimitsRequest, ListRateLimitsResponse, RateLimit, rate_limit::Unit},
};

use crate::{
    console::{
        api::Method,
        chart::{self, Html},
        text::cut,
        url,
    },
    words::{self, Dollars},
};

pub const LIST_RATE_LIMITS: Method<ListRateLimitsRequest, ListRateLimitsResponse> =
    Method::new("/octelium.control.v1.ControlService/ListRateLimits");

/// Asks for all budgets in force, also the unused ones.
pub fn all(limit: u32) -> ListRateLimitsRequest {
    ListRateLimitsRequest { limit, only_budgets: true, with_unused: true, ..Default::default() }
}

pub struct Budget {
    pub name: String,
    /// Whose requests it counts.
    pub owner: String,
    /// What the owner is, like `Key`; may be empty.
    pub owner_kind: &'static str,
    /// The owner's page; may be empty.
    pub link: String,
    /// Empty for a resource of kind Budget.
    pub service: String,
    pub used: String,
    pub limit: String,
    pub left: String,
    pub period: String,
    pub percent: String,
    pub meter: Html,
}

impl Budget {
    pub fn list(all: &[RateLimit]) -> Vec<Self> {
        let of_money = all.iter().filter(|budget| budget.unit() == Unit::MicroDollars);
        let money = Dollars::fitting(of_money.flat_map(|budget| [budget.used, budget.limit]));
        all.iter().map(|budget| Self::among(budget, money)).collect()
    }

    /// With the amounts of a list.
    pub fn among(budget: &RateLimit, money: Dollars) -> Self {
        let amount = |amount| match budget.unit() {
            Unit::MicroDollars => money.text(amount),
            Unit::Tokens => chart::count(amount),
            Unit::Requests => words::number(amount),
        };
        let unit = match budget.unit() {
            Unit::MicroDollars => "",
            Unit::Tokens => " tokens",
            Unit::Requests => " requests",
        };
        let (owner_kind, owner, link) = owner(budget);
        Self {
            name: budget::name_of(&budget.plugin).unwrap_or(&budget.plugin).to_owned(),
            owner: cut(&owner, 160),
            owner_kind,
            link,
            service: words::service(&budget.service).to_owned(),
            used: amount(budget.used),
            limit: amount(budget.limit) + unit,
            left: amount(budget.limit.saturating_sub(budget.used)),
            period: match budget.period.as_str() {
                "" => {
                    format!("in the last {}", words::span(budget.window_milliseconds / 1000).trim_start_matches("1 "))
                }
                period => format!("for {period}"),
            },
            percent: chart::percent(budget.used, budget.limit),
            meter: chart::meter(budget.used, budget.limit, "Used"),
        }
    }
}

/// The kind, the name and the page of whom an account counts.
fn owner(budget: &RateLimit) -> (&'static str, String, String) {
    let (subject_kind, subject) = budget.subject.split_once('/').unwrap_or(("", "everyone"));
    let (kind, name) = match budget.key.split_once(':').unwrap_or(("", &budget.key)) {
        ("total", _) => (subject_kind, subject),
        ("user", "*") if subject_kind == "user" => ("user", subject),
        ("user", "*") if subject_kind.is_empty() => return ("", "each person".to_owned(), String::new()),
        ("user", "*") => return ("", format!("each person of {subject}"), String::new()),
        ("end-user", "*") => return ("", format!("each end user of {subject}"), String::new()),
        other => other,
    };
    let page = |path| url(path, &[("name", name)]);
    let (kind, link) = match kind {
        "user" if !name.starts_with('(') => ("User", page("/console/person")),
        "key" => ("Key", page("/console/key")),
        "team" => ("Team", page("/console/team")),
        "group" => ("Group", url("/console/spending", &[("payer", name), ("by", "user")])),
        "end-user" => ("End user", String::new()),
        "session" => ("Session", String::new()),
        _ => ("", String::new()),
    };
    (kind, name.to_owned(), link)
}
