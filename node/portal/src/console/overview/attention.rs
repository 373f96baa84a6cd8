//! What an operator should look at: the events that the visitor may see.

use askama::Template;
use octelium_api::{
    control::{ListEventsRequest, ListEventsResponse},
    core::{
        Event,
        event::{Severity, Type},
    },
};

use crate::{
    console::{
        Console,
        api::Method,
        text::{Prose, cut, prose},
        url,
    },
    words,
};

pub const LIST_EVENTS: Method<ListEventsRequest, ListEventsResponse> =
    Method::new("/octelium.control.v1.ControlService/ListEvents");

/// What the events of each type are about.
pub const TYPES: [(Type, &str); 22] = [
    (Type::BudgetWarning, "Budgets near their limit"),
    (Type::BudgetSpent, "Spent budgets"),
    (Type::PriceUnknown, "Unknown prices"),
    (Type::ProviderFailing, "Failing providers"),
    (Type::UpstreamFailing, "Failing Services"),
    (Type::ModelRetiring, "Retiring models"),
    (Type::KeyExpiring, "Expiring keys"),
    (Type::KeyMakerLeft, "Keys of people who have left"),
    (Type::CertificateExpiring, "Expiring certificates"),
    (Type::NodeLost, "Lost nodes"),
    (Type::NodeUnhealthy, "Unhealthy nodes"),
    (Type::ExportFailing, "Failing exports"),
    (Type::ArchiveFailing, "Failing backups and uploads"),
    (Type::DependencyFailing, "Failing outside services"),
    (Type::PricesOutdated, "Outdated prices"),
    (Type::PricesHeld, "Held prices"),
    (Type::DataLost, "Lost data"),
    (Type::CapacityLow, "Limits that are nearly reached"),
    (Type::ApprovalPending, "Pending approvals"),
    (Type::ToolChanged, "Changed tools"),
    (Type::SelectorUnmatched, "Selectors of what is gone"),
    (Type::AccidentalAdministrator, "Accidental administrators"),
];
/// Of each type. One more item counts the rest.
const ITEMS_MAX: u32 = 4;
const TITLE_BYTES_MAX: usize = 400;

/// A list of events.
#[derive(Template, Default)]
#[template(path = "console/attention.html")]
pub struct Attention {
    /// The critical ones first.
    pub items: Vec<Item>,
    /// What is said if there are none; empty unless everything could be checked.
    pub all_clear: &'static str,
}

impl askama::filters::HtmlSafe for Attention {}

pub struct Item {
    is_critical: bool,
    title: String,
    detail: Prose,
    link: String,
}

pub fn label(kind: Type) -> &'static str {
    TYPES.iter().find(|(is, _)| *is == kind).map_or("Other events", |(_, label)| label)
}

impl Attention {
    /// The first few of each type.
    pub async fn gather(console: &Console) -> Self {
        let request = ListEventsRequest { limit_per_type: ITEMS_MAX, ..ListEventsRequest::default() };
        let Some(list) = console.read(LIST_EVENTS, request).await else { return Self::default() };
        let mut all = Self::of(console, &list);
        all.items.extend(list.counts.iter().filter(|count| count.events > ITEMS_MAX).map(|count| Item {
            is_critical: count.critical > ITEMS_MAX,
            title: format!("{}: {} more", label(count.r#type()), words::number((count.events - ITEMS_MAX).into())),
            detail: Prose::default(),
            link: url("/console/notifications", &[("type", count.r#type().as_str_name())]),
        }));
        all.items.sort_by_key(|item| !item.is_critical);
        all
    }

    pub fn of(console: &Console, list: &ListEventsResponse) -> Self {
        let item = |event: &Event| Item {
            is_critical: event.severity() == Severity::Critical,
            title: cut(&event.title, TITLE_BYTES_MAX),
            detail: prose(&event.detail),
            link: event.url.strip_prefix(&console.surroundings.origin).unwrap_or(&event.url).to_owned(),
        };
        let all_clear = match list {
            _ if !list.incomplete_types.is_empty() => "",
            ListEventsResponse { is_filtered: true, .. } => "Nothing needs attention, as far as you may see.",
            _ => "Nothing needs attention. Budgets, providers, Services, keys, certificates and nodes are fine.",
        };
        Self { items: list.events.iter().map(item).collect(), all_clear }
    }
}
