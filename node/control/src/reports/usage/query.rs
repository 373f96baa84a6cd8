//! What a report of usage asks for: its columns, filters and days.

use std::{borrow::Cow, ops::RangeInclusive, sync::Arc};

use jiff::{ToSpan, civil::Date};
use octelium_api::{control::SummarizeUsageRequest, name, usage::TEAM_PAYER};
use octelium_consensus::{
    State,
    state::usage::{Labels, OTHER, Selection, Span, month_of},
};

use super::{excerpt::Excerpt, own::OwnRows, sight::Sight};
use crate::{change::rejection::Rejection, reports::scope::Scope};

const EPOCH: Date = Date::constant(1970, 1, 1);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Column {
    Day,
    Month,
    Service,
    User,
    Group,
    Payer,
    Key,
    Model,
    Provider,
    EndUser,
    Team,
    Operation,
}

const COLUMNS: [(&str, Column); 12] = [
    ("day", Column::Day),
    ("month", Column::Month),
    ("service", Column::Service),
    ("user", Column::User),
    ("group", Column::Group),
    ("payer", Column::Payer),
    ("key", Column::Key),
    ("model", Column::Model),
    ("provider", Column::Provider),
    ("end-user", Column::EndUser),
    ("team", Column::Team),
    ("operation", Column::Operation),
];

impl Column {
    pub fn is_time(self) -> bool {
        matches!(self, Self::Day | Self::Month)
    }

    /// What a stored row has in this column. `group` is the one of its Groups that is being counted.
    pub fn cell<'a>(self, labels: &'a Labels, span: Span, group: &'a str, state: &State) -> Cow<'a, str> {
        Cow::Borrowed(match self {
            Self::Day if span == Span::Day => return date(labels.day).into(),
            Self::Day | Self::Month => return month(labels.day).into(),
            Self::Payer => return payer(labels),
            Self::Service => &labels.service,
            Self::User => &labels.user,
            Self::Group => group,
            Self::Key => &labels.key,
            Self::Operation => labels.operation().unwrap_or_default(),
            Self::Model | Self::Provider if labels.operation().is_some() => "",
            Self::Model => &labels.model,
            Self::Provider => &labels.provider,
            Self::EndUser => &labels.end_user,
            // One team for each row, so that the rows add up.
            Self::Team => {
                // Rows of older versions name no team as their payer.
                let of_service = || name::suffix(&labels.service).filter(|team| state.team(team).is_some());
                labels.team().or_else(of_service).unwrap_or_default()
            }
        })
    }
}

/// A row has no stored payer if its caller had no Group, or if it was recorded below level 7.
fn payer(Labels { payer, groups, user, .. }: &Labels) -> Cow<'_, str> {
    Cow::Borrowed(match (groups.as_slice(), user.as_str()) {
        _ if !payer.is_empty() => payer,
        ([], "") => "(anonymous)",
        ([], OTHER) => OTHER,
        ([], user) => return format!("user:{user}").into(),
        ([only], _) => only,
        _ => "(unknown)",
    })
}

pub(super) struct Query {
    pub by: Vec<Column>,
    filters: Vec<(Column, String)>,
    pub days: RangeInclusive<u32>,
    /// 0: all.
    pub top: usize,
    pub is_paged: bool,
    /// If targets are asked for, the places of the Service, the model and the provider in `by`.
    pub target_columns: Option<[usize; 3]>,
    pub excerpt: Excerpt,
    pub scope: Scope,
    /// The rows that are seen beside those in `scope`.
    pub own: Option<OwnRows>,
    /// Tells which Namespaces are teams.
    pub state: Arc<State>,
}

impl Query {
    pub fn new(request: &SummarizeUsageRequest) -> Result<Self, Rejection> {
        let mut by = Vec::new();
        for name in &request.by {
            let Some((_, column)) = COLUMNS.iter().find(|(known, column)| known == name && !by.contains(column)) else {
                let names = COLUMNS.map(|(name, _)| name).join(", ");
                return Err(Rejection::at("by", format!("name each of these at most once: {names}")));
            };
            by.push(*column);
        }
        let service = match request.service.as_str() {
            "" | OTHER => request.service.clone(),
            service => name::canonical_service(service).to_string(),
        };
        let payer = match request.payer.strip_prefix(TEAM_PAYER).filter(|team| !team.is_empty()) {
            Some(team) => (Column::Team, team.to_owned()),
            None => (Column::Payer, request.payer.clone()),
        };
        let filters = [
            (Column::Service, &service),
            (Column::User, &request.user),
            (Column::Group, &request.group),
            (payer.0, &payer.1),
            (Column::Team, &request.team),
            (Column::Key, &request.key),
            (Column::Model, &request.model),
            (Column::Provider, &request.provider),
            (Column::EndUser, &request.end_user),
            (Column::Operation, &request.operation),
        ];
        let filters = filters.into_iter().filter(|(_, name)| !name.is_empty());
        let filters = filters.map(|(column, name)| (column, name.clone())).collect();
        Ok(Self {
            target_columns: request.with_targets.then(|| target_columns(&by)).transpose()?,
            by,
            filters,
            days: days(request)?,
            top: request.top as usize,
            is_paged: request.is_paged,
            excerpt: Excerpt::new(request)?,
            scope: Scope::All,
            own: None,
            state: Arc::default(),
        })
    }

    /// The full name of the only Service that is asked for.
    pub fn service(&self) -> Option<&str> {
        self.filters.iter().find(|(column, _)| *column == Column::Service).map(|(_, name)| name.as_str())
    }

    /// What has to be read of these days.
    pub fn selection(&self, days: RangeInclusive<u32>) -> Selection {
        let needs = |columns: &[Column]| {
            self.by.iter().chain(self.filters.iter().map(|(column, _)| column)).any(|used| columns.contains(used))
        };
        Selection {
            needs_days: needs(&[Column::Day]) || self.own.as_ref().is_some_and(|own| own.needs_days(&days)),
            days,
            needs_users: self.scope != Scope::All
                || needs(&[Column::User, Column::Group, Column::Payer, Column::Key, Column::Team]),
            needs_models: needs(&[Column::Model, Column::Provider, Column::Operation]),
            needs_end_users: needs(&[Column::EndUser]),
        }
    }

    /// Every selected row has a stored name with one of these endings. Empty if nothing narrows the Users.
    pub fn endings(&self) -> Vec<String> {
        let of_filter =
            |wanted: Column| self.filters.iter().find(|(column, _)| *column == wanted).map(|(_, name)| name);
        let payer = of_filter(Column::Payer).and_then(|payer| payer.strip_prefix("user:"));
        let name = [Column::EndUser, Column::Key, Column::User].into_iter().find_map(of_filter).map(String::as_str);
        let of_team = |team: &str| [format!(".{team}"), format!("{TEAM_PAYER}{team}")];
        match (name.or(payer), of_filter(Column::Team), &self.scope) {
            (Some(name), ..) => vec![name.to_owned()],
            (None, Some(team), _) => of_team(team).into(),
            (None, None, Scope::Teams(teams)) => {
                teams.iter().flat_map(|team| of_team(team)).chain(self.own.iter().map(|own| own.user.clone())).collect()
            }
            (None, None, Scope::All) => Vec::new(),
        }
    }

    /// The name of the caller's User, if it sees only its own usage.
    pub fn only_user(&self) -> Option<&str> {
        self.own.as_ref().filter(|_| self.scope.is_empty()).map(|own| own.user.as_str())
    }

    /// What may be seen of a row. At a Service of others, nobody sees the provider, and a team doesn't see its members' Groups.
    pub fn within_scope<'a>(&self, labels: &'a Labels) -> Option<Cow<'a, Labels>> {
        let shows_groups = match Sight::of(labels, &self.scope, &self.state) {
            Some(Sight::Whole) => return Some(Cow::Borrowed(labels)),
            Some(Sight::AsPayer) => false,
            None => self.own.as_ref().filter(|own| own.has(labels))?.shows_groups(),
        };

        let mut seen = labels.clone();
        // An operation's provider only tells it from a model.
        if labels.operation().is_none() {
            seen.provider.clear();
        }
        if !shows_groups {
            seen.groups.clear();
        }
        Some(Cow::Owned(seen))
    }

    pub fn selects(&self, labels: &Labels) -> bool {
        self.filters.iter().all(|(column, wanted)| match column {
            Column::Group => labels.groups.contains(wanted),
            _ => column.cell(labels, Span::Day, "", &self.state) == *wanted,
        })
    }

    /// The Groups under which a selected row is listed. There is at least one, which may be empty.
    pub fn groups<'a>(&'a self, labels: &'a Labels) -> Cow<'a, [&'a str]> {
        if !self.by.contains(&Column::Group) || labels.groups.is_empty() {
            return Cow::Borrowed(&[""]);
        }
        let mut groups = match self.filters.iter().find(|(column, _)| *column == Column::Group) {
            Some((_, only)) => vec![only.as_str()],
            None => labels.groups.iter().map(String::as_str).collect(),
        };
        groups.sort_unstable();
        groups.dedup();
        groups.into()
    }
}

fn target_columns(by: &[Column]) -> Result<[usize; 3], Rejection> {
    match [Column::Service, Column::Model, Column::Provider].map(|wanted| by.iter().position(|it| *it == wanted)) {
        [Some(service), Some(model), Some(provider)] => Ok([service, model, provider]),
        _ => Err(Rejection::at("withTargets", "needs `service`, `model` and `provider` in `by`")),
    }
}

fn days(request: &SummarizeUsageRequest) -> Result<RangeInclusive<u32>, Rejection> {
    let read = |path, text: &str, default| match text {
        "" => Ok(default),
        _ => day(text).ok_or_else(|| Rejection::at(path, "write a day like `2026-12-01`")),
    };
    let days = read("since", &request.since, 0)?..=read("until", &request.until, u32::MAX)?;
    if days.is_empty() {
        return Err(Rejection::at("until", "is before `since`"));
    }
    if request.month.is_empty() {
        return Ok(days);
    }
    let first = day(&format!("{}-01", request.month));
    let days = within_month(&days, first.ok_or_else(|| Rejection::at("month", "write a month like `2026-12`"))?);
    if days.is_empty() { Err(Rejection::at("month", "isn't between `since` and `until`")) } else { Ok(days) }
}

/// Those of `days` that are in the month of `day`.
pub(super) fn within_month(days: &RangeInclusive<u32>, day: u32) -> RangeInclusive<u32> {
    let (first, last) = month_of(day).into_inner();
    first.max(*days.start())..=last.min(*days.end())
}

/// Days since 1970.
fn day(text: &str) -> Option<u32> {
    let date = text.parse::<Date>().ok().filter(|date| date.to_string() == text)?;
    Some(u32::try_from(date.duration_since(EPOCH).as_hours() / 24).unwrap_or(0))
}

pub(super) fn date(day: u32) -> String {
    // The year 9999 has fewer days, and a longer span would panic.
    EPOCH.saturating_add(i64::from(day.min(3_000_000)).days()).to_string()
}

pub(super) fn month(day: u32) -> String {
    let mut text = date(day);
    text.truncate("2026-12".len());
    text
}
