//! The pages of a person, a key, a Group and a team: what it is, what it has spent, and what limits it.

pub mod group;
pub mod key;
pub mod members;
pub mod offboard;
pub mod person;
pub mod team;

use askama::Template;
use octelium_api::{
    Kind, Object,
    control::{ListRateLimitsRequest, SummarizeUsageRequest},
    meta::{CommonListOptions, ListResponseMeta, common_list_options::OrderBy},
    name,
};
use tonic::Code;

use super::{
    Console,
    api::Failure,
    budgets::Table,
    chart::Html,
    models::budgets::{self, LIST_RATE_LIMITS},
    people::rows::Row,
    spending::{
        SUMMARIZE_USAGE, charts,
        columns::{self, MODEL},
        ranking::Ranking,
    },
    text::State,
    url,
};
use crate::{
    chart::usage::{Breakdown, Measure, Steps},
    month::{self, Month},
    words,
};

/// Of each list. A link leads to the rest.
const ITEMS_MAX: u32 = 10;

#[derive(Template, Default)]
#[template(path = "console/profile.html")]
struct Profile {
    state: Option<State>,
    facts: Vec<(&'static str, Vec<Link>)>,
    buttons: Vec<Link>,
    links: Vec<Link>,
    /// `None` where the visitor may not see it.
    history: Option<History>,
    limits: Option<Limits>,
    /// Who has spent a team's money in this month, and the link to all of them.
    spenders: Option<(Ranking, Link)>,
    lists: Vec<List>,
}

/// A text, which is a link unless its URL is empty.
#[derive(Template)]
#[template(
    ext = "html",
    source = r#"{% if url.is_empty() %}{{ text }}{% else %}<a href="{{ url }}">{{ text }}</a>{% endif %}"#
)]
struct Link {
    text: String,
    url: String,
}

impl askama::filters::HtmlSafe for Link {}

impl Link {
    fn plain(text: &str) -> Self {
        Self { text: text.to_owned(), url: String::new() }
    }

    fn new(text: &str, path: &str, parameters: &[(&str, &str)]) -> Self {
        Self { text: text.to_owned(), url: url(path, parameters) }
    }

    /// A name that leads to its page.
    fn named(path: &str, name: &str) -> Self {
        Self::new(name, path, &[("name", name)])
    }
}

struct History {
    is_empty: bool,
    /// The report of this month.
    report: String,
    figures: Html,
    title: String,
    plot: Html,
    /// Of this month; `None` without any use.
    models: Option<Html>,
}

struct Limits {
    table: Table,
    /// Leads to all of them, if there are more.
    more: Option<Link>,
}

struct List {
    title: &'static str,
    more: Option<Link>,
    /// A name, the line below it, and a state.
    items: Vec<(Link, String, Option<State>)>,
}

impl Profile {
    /// Leaves out what is empty.
    fn fact(&mut self, name: &'static str, values: impl IntoIterator<Item = Link>) {
        let values: Vec<_> = values.into_iter().filter(|value| !value.text.is_empty()).collect();
        if !values.is_empty() {
            self.facts.push((name, values));
        }
    }

    /// Adds those buttons whose verb, kind and name the visitor has the right to.
    async fn offer(&mut self, console: &Console, buttons: Vec<((&str, Kind, &str), Link)>) {
        let (questions, buttons): (Vec<_>, Vec<_>) = buttons.into_iter().unzip();
        let answers = console.permissions(&questions).await;
        self.buttons.extend(buttons.into_iter().zip(answers).filter_map(|(button, may)| may.then_some(button)));
    }

    /// Adds a link to a section, if the visitor may open it.
    fn link(&mut self, console: &Console, text: &str, path: &str, parameters: &[(&str, &str)]) {
        if console.surroundings.has(path) {
            self.links.push(Link::new(text, path, parameters));
        }
    }

    /// `column` is `user`, `key` or `team`.
    async fn of(console: &Console, column: &str, name: &str) -> Self {
        let (history, limits) = tokio::join!(History::read(console, column, name), Limits::read(console, column, name));
        Self { history, limits, ..Self::default() }
    }
}

/// The resource that the parameter `name` means, and its page so far. Usage outlives a resource, and some may read only usage, so
/// there is a page for whoever finds either.
async fn open(console: &Console, kind: Kind, column: &str) -> Result<(String, Option<Object>, Profile), Failure> {
    let name = console.parameter("name");
    let name = if kind == Kind::User { console.user_name(name).await? } else { name };
    if name::violation(kind, &name).is_some() {
        return Err(Failure::new(Code::InvalidArgument, "that isn't a name"));
    }
    let (mut object, mut profile) = tokio::join!(console.find(kind, &name), Profile::of(console, column, &name));
    if object.is_none() {
        if profile.history.as_ref().is_none_or(|history| history.is_empty) {
            // It fails with the reason, and a denial gets its record.
            object = Some(console.get(kind, &name).await?);
        } else {
            profile.limits = None;
            console.note("", &format!("`{name}` was deleted, or you may see only its spending"));
        }
    }
    Ok((name, object, profile))
}

/// A name that a new resource could have beside this one: in its team, or in none.
fn new_name(beside: &str) -> String {
    name::suffix(beside).map_or_else(|| "any".to_owned(), |team| format!("any.{team}"))
}

fn first_items(order: OrderBy) -> Option<CommonListOptions> {
    Some(CommonListOptions { items_per_page: ITEMS_MAX, order_by: Some(order), ..Default::default() })
}

impl History {
    async fn read(console: &Console, column: &str, name: &str) -> Option<Self> {
        let now = Month::at(console.now_unix());
        let months = (0..month::KEPT).rev().map(|count| now.before(count));
        let steps = &Steps { noun: "month", all: months.map(|month| (month.value(), month.short_name())).collect() };
        let request = SummarizeUsageRequest {
            by: vec!["month".to_owned(), MODEL.value.to_owned()],
            since: format!("{}-01", now.before(month::KEPT - 1).value()),
            ..columns::narrowed(|other| if other == column { name.to_owned() } else { String::new() })
        };
        let found = console.read(SUMMARIZE_USAGE, request).await?;
        found.warnings.iter().for_each(|warning| console.warn(format!("Usage: {warning}.")));
        let rows_of = |month: Month| {
            let month = month.value();
            Vec::from_iter(found.rows.iter().filter(|row| row.names.first() == Some(&month)).cloned())
        };
        let (rows, all) = (rows_of(now), found.total.clone().unwrap_or_default());
        let [total, previous] = [&rows, &rows_of(now.before(1))].map(octelium_api::usage::sum);
        let label = &|name: &str| MODEL.label(name);
        let history = Breakdown { rows: &found.rows, label, steps, measure: Measure::of(&all) };
        let beside = format!("in {}", now.before(1).short_name());
        let of_models =
            Vec::from_iter(rows.into_iter().filter(|row| row.names.get(1).is_some_and(|it| !it.is_empty())));
        Some(Self {
            is_empty: all.requests == 0,
            report: url("/console/spending", &[(column, name), ("by", if column == "team" { "key" } else { "model" })]),
            figures: charts::figures(console, &total, (previous.micro_dollars, &beside)),
            title: history.title(),
            plot: history.plot(),
            models: (!of_models.is_empty()).then(|| Breakdown { rows: &of_models, ..history }.ranking()),
        })
    }
}

impl Limits {
    async fn read(console: &Console, column: &str, name: &str) -> Option<Self> {
        let request = ListRateLimitsRequest { applies_to: format!("{column}/{name}"), ..budgets::all(2 * ITEMS_MAX) };
        let list = console.read(LIST_RATE_LIMITS, request).await?;
        let text = format!("All {}", words::number(list.total));
        let more = Link::new(&text, "/console/budgets", &[("for", &format!("{column}/{name}"))]);
        Some(Self {
            table: Table::of(console, &list.rate_limits).await,
            more: (list.total > list.rate_limits.len() as u64).then_some(more),
        })
    }
}

impl List {
    /// Users, keys or Sessions as their lists have them, where `search` finds the rest in this `tab`.
    fn of_rows(
        (title, tab, search): (&'static str, &str, &str),
        rows: impl Iterator<Item = Row>,
        meta: Option<ListResponseMeta>,
    ) -> Self {
        let item = |Row { name, cells: [what, when, expires], state, .. }| match tab {
            "users" => (Link::named("/console/person", &name), what, Some(state)),
            "keys" => {
                (Link::named("/console/key", &name), format!("{what}, used {when}, expires {expires}"), Some(state))
            }
            _ => (Link::plain(&name), format!("{what}, used {when}"), Some(state)),
        };
        let more = match tab {
            "keys" => Link::new(&all(meta), "/console/keys", &[("q", search)]),
            _ => Link::new(&all(meta), "/console/people", &[("tab", tab), ("q", search)]),
        };
        let items: Vec<_> = rows.map(item).collect();
        Self { title, more: (!items.is_empty()).then_some(more), items }
    }
}

/// The text of the link to a whole list.
fn all(meta: Option<ListResponseMeta>) -> String {
    match meta.unwrap_or_default() {
        ListResponseMeta { has_more: true, total_count, .. } => format!("All {}", words::number(total_count.into())),
        _ => "Manage".to_owned(),
    }
}
