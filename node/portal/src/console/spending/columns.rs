//! What usage is broken down and narrowed by, and where each name leads.

use octelium_api::control::SummarizeUsageRequest;

use crate::{
    chart::usage::OTHER,
    console::{Console, entrance::QUERY_BYTES_MAX, text::cut, url},
    words,
};

const NAME_BYTES_MAX: usize = 140;

/// A column of usage.
#[derive(Clone, Copy)]
pub struct Column {
    /// Its name in the API and in URLs.
    pub value: &'static str,
    pub heading: &'static str,
    pub by: &'static str,
    /// Stands for an empty cell.
    nameless: &'static str,
    leads_to: Target,
}

#[derive(Clone, Copy)]
enum Target {
    /// The page at this path.
    Page(&'static str),
    /// The report for this name alone, by another column.
    Report(&'static str),
}

const fn column(value: &'static str, [heading, by, nameless]: [&'static str; 3], leads_to: Target) -> Column {
    Column { value, heading, by, nameless, leads_to }
}

pub const USER: Column =
    column("user", ["Person or program", "By person", "Anonymous"], Target::Page("/console/person"));
pub const MODEL: Column = column("model", ["Model", "By model", "No model"], Target::Report("user"));
pub const PROVIDER: Column = column("provider", ["Provider", "By provider", "Not recorded"], Target::Report("model"));
pub const SERVICE: Column = column("service", ["Service", "By Service", "No Service"], Target::Report("model"));

/// A request has one name in each, so their rows add up. Groups overlap, and payers stand for them.
pub const ALL: [Column; 9] = [
    column("payer", ["Payer", "By payer", "No payer"], Target::Report("user")),
    USER,
    column("key", ["Key", "By key", "No key"], Target::Page("/console/key")),
    column("end-user", ["End user", "By end user", "No end user"], Target::Report("model")),
    PROVIDER,
    MODEL,
    column("team", ["Team", "By team", "No team"], Target::Page("/console/team")),
    SERVICE,
    column("operation", ["Operation", "By operation", "No operation"], Target::Report("user")),
];

impl Column {
    /// A name of this column as people read it.
    pub fn label(self, name: &str) -> String {
        match (self.value, name) {
            (_, "") => self.nameless.to_owned(),
            (_, OTHER) => "Others".to_owned(),
            ("service", name) => cut(words::service(name), NAME_BYTES_MAX),
            (_, name) => cut(name, NAME_BYTES_MAX),
        }
    }

    /// Where a name leads from the page Spending. Empty if nowhere.
    pub fn link(self, console: &Console, name: &str) -> String {
        let link = match self.leads_to {
            Target::Page(path) => url(path, &[("name", name)]),
            Target::Report(by) => console.link(&[(self.value, name), ("by", by), ("q", ""), ("page", "")]),
        };
        checked_link(name, link)
    }
}

/// The link, or an empty one if the name stands for nothing in particular, or is too long for a URL.
pub fn checked_link(name: &str, link: String) -> String {
    if name.is_empty() || name == OTHER || link.len() > QUERY_BYTES_MAX { String::new() } else { link }
}

/// A request for the usage that has these names in these columns.
pub fn narrowed(name_in: impl Fn(&str) -> String) -> SummarizeUsageRequest {
    let [payer, user, key, end_user, provider, model, team, service, operation] =
        ALL.map(|column| name_in(column.value));
    SummarizeUsageRequest {
        payer,
        user,
        key,
        end_user,
        provider,
        model,
        team,
        service,
        operation,
        ..Default::default()
    }
}
