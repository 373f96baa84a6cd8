//! Keeps a customer's count when its plan changes.
//!
//! A User that joins a Group has its account in each of the Group's Budgets raised to what usage shows for the period. An account
//! that has more keeps that, so it doesn't matter in which order, or how often, a User moves between Groups.

use std::{collections::HashMap, sync::Arc};

use octelium_actors::{
    login,
    router::models::budget::{Amounts, USER},
};
use octelium_api::{
    Kind, Object,
    budget::{Subject, counts_requests, has_price, is_only_for_models, ledger_uid},
    config,
    core::{User, budget::Spec, service::spec::config::llm::plugin::token_rate_limit::calendar::Every},
    long_form, mcp, name, team,
};
use octelium_consensus::{
    State,
    state::{
        Term,
        budgets::{Posting, Spending},
        usage::{API_OF_TOOL, Labels, Selection, Sums, month_of},
    },
};

use super::{Plan, Step, budgets::spec_of};
use crate::change::rules::service_spec;

const DAY_NS: i64 = 86_400_000_000_000;
/// For more Users, it is faster to read all usage than to search it for each name.
const NAMES_SEARCHED_MAX: usize = 32;

/// An account that is to be raised to its User's usage.
#[derive(Debug)]
pub struct Carryover {
    user: String,
    user_uid: String,
    filter: Arc<Filter>,
    account: Posting,
}

/// The usage that one Budget takes over.
#[derive(Debug)]
struct Filter {
    /// Days since 1970, in UTC.
    first_day: u32,
    counts_requests: bool,
    is_only_for_models: bool,
    /// Full names. Empty for all, like the next.
    services: Vec<String>,
    models: Vec<String>,
    /// The APIs whose operations are tools of those Services.
    behind_tools: Vec<String>,
}

impl Filter {
    /// What a row adds, in the Budget's unit. A row for a whole month has its first day, so it counts only if all of it does.
    fn amount(&self, labels: &Labels, sums: &Sums, state: &State) -> u64 {
        let is_listed = self.services.contains(&labels.service);
        if labels.day < self.first_day || !(is_listed || self.services.is_empty()) {
            return 0;
        }

        let is_model = labels.operation().is_none();
        if self.counts_requests {
            let counts = !self.is_only_for_models || (is_model && team::covers(&self.models, &labels.model));
            let has_call = self.services.is_empty() || self.behind_tools.contains(&labels.service);
            let is_counted_as_call = has_call && labels.provider == API_OF_TOOL;
            return if counts && !is_counted_as_call { sums.requests } else { 0 };
        }
        // A team sets its own prices, which a Group's Budget takes only at the Services that it lists.
        let is_trusted = is_listed || name::suffix(&labels.service).and_then(|team| state.team(team)).is_none();
        if is_trusted && !is_model { sums.micro_dollars } else { 0 }
    }
}

impl Plan {
    /// Those of the stored Users that join Groups. A new User has no usage, and a backup brings its accounts.
    pub(super) fn carryovers(&self) -> Vec<Carryover> {
        let mut all = Vec::new();
        let mut plans_by_group = HashMap::new();
        for id in self.order.iter().filter(|(kind, _)| *kind == Kind::User && !self.is_restore) {
            let Some(Step::Put(put)) = self.steps.get(id) else { continue };
            let Some(old) = put.old().filter(|_| put.is_change()) else { continue };
            let user = put.object.name();
            let old_groups = groups_of(&self.state, old);

            for group in groups_of(&self.state, &put.object).into_iter().filter(|it| !old_groups.contains(it)) {
                let plans = plans_by_group.entry(group).or_insert_with_key(|group| self.plans_of(group));
                for (amounts, filter) in plans.iter() {
                    let account = self.account(amounts, &[USER, user].concat(), |kind, name| self.by_name(kind, name));
                    all.extend(account.map(|account| Carryover {
                        user: user.to_owned(),
                        user_uid: ledger_uid(&put.object).to_owned(),
                        filter: Arc::clone(filter),
                        account,
                    }));
                }
            }
        }
        all
    }

    /// The Group's Budgets for each User that count requests, or their prices.
    fn plans_of(&self, group: &str) -> Vec<(Amounts, Arc<Filter>)> {
        let plan_of = |budget: &Object| {
            let spec = spec_of(budget).filter(|spec| Subject::of(spec) == Subject::Group(group))?;
            if spec.per_user.is_empty() || !(counts_requests(spec) || self.counts_prices(spec)) {
                return None;
            }

            let amounts = Amounts::compile(budget.name(), spec, 0).ok()?;
            let filter = Filter {
                first_day: first_day(spec, &amounts, self.now.unix_nanos())?,
                counts_requests: counts_requests(spec),
                is_only_for_models: is_only_for_models(spec),
                services: spec.services.iter().map(|service| name::canonical_service(service)).collect(),
                models: spec.models.clone(),
                behind_tools: spec.services.iter().flat_map(|service| self.apis_behind(service)).collect(),
            };
            Some((amounts, Arc::new(filter)))
        };
        let budgets = self.with_any(Kind::Budget, &[Term::BudgetOf(Subject::Group(group))]);
        budgets.filter_map(|budget| plan_of(&budget)).collect()
    }

    /// The full names of the Services whose operations are this one's tools.
    fn apis_behind(&self, service: &str) -> Vec<String> {
        let Some(spec) = self.by_name(Kind::Service, &name::canonical_service(service)).and_then(service_spec) else {
            return Vec::new();
        };
        let long = long_form::expanded(spec);
        let servers = config::all(&long).filter_map(|(_, config)| mcp::block(config)).flat_map(|block| &block.servers);
        servers.filter(|it| !it.service.is_empty()).map(|it| name::canonical_service(&it.service)).collect()
    }

    /// Whether a Budget in dollars covers a Service with a price.
    fn counts_prices(&self, spec: &Spec) -> bool {
        let is_priced = |service: &String| {
            self.by_name(Kind::Service, &name::canonical_service(service)).and_then(service_spec).is_some_and(has_price)
        };
        let covers_any = if spec.services.is_empty() {
            self.state.count_with_term(Kind::Service, Term::Prices) > 0
        } else {
            spec.services.iter().any(is_priced)
        };
        covers_any && !is_only_for_models(spec)
    }
}

/// A User's Groups, with those that providers give it.
pub(super) fn groups_of(state: &State, user: &Object) -> Vec<String> {
    let Ok(mut user) = User::try_from(user.clone()) else { return Vec::new() };
    login::add_groups(state, &mut user);
    user.spec.unwrap_or_default().groups
}

/// The first day of UTC that begins within the current period, if one has begun yet.
fn first_day(spec: &Spec, amounts: &Amounts, unix_nanos: i64) -> Option<u32> {
    if spec.every() == Every::Lifetime {
        return Some(0);
    }

    let period = amounts.period_at(unix_nanos);
    let days = (0..=unix_nanos / DAY_NS).rev().take_while(|day| amounts.period_at(day * DAY_NS) == period);
    u32::try_from(days.last()?).ok()
}

/// What the accounts are raised to. It reads usage once, and blocks.
pub fn spending(state: &State, all: &[Carryover]) -> Vec<Spending> {
    let mut by_user = HashMap::<&str, Vec<(&Carryover, u64)>>::new();
    for carryover in all {
        by_user.entry(&carryover.user).or_default().push((carryover, 0));
    }

    let filters = || all.iter().map(|carryover| &*carryover.filter);
    let selection = Selection {
        days: filters().map(|filter| filter.first_day).min().unwrap_or(u32::MAX)..=u32::MAX,
        needs_days: filters().any(|filter| filter.first_day != *month_of(filter.first_day).start()),
        needs_users: true,
        needs_models: true,
        needs_end_users: false,
    };
    let searched = by_user.keys().filter(|_| by_user.len() <= NAMES_SEARCHED_MAX);
    let names: Vec<String> = searched.map(|user| (*user).to_owned()).collect();

    let scanned = state.usage().scan_for(&selection, &names, |labels, sums, _| {
        for (carryover, amount) in by_user.get_mut(labels.user.as_str()).into_iter().flatten() {
            if carryover.user_uid == labels.user_uid {
                *amount = amount.saturating_add(carryover.filter.amount(labels, sums, state));
            }
        }
    });
    // The change goes on, since it may also take a right away.
    if let Err(error) = scanned {
        tracing::warn!(%error, "stored usage can't be read, so a User's new Budget may count too little");
    }

    let raised = by_user.into_values().flatten().filter(|(_, amount)| *amount > 0);
    raised.map(|(it, amount)| Spending::new(it.account.name.clone(), it.account.limit, amount)).collect()
}

#[cfg(test)]
mod tests {
    use octelium_consensus::state::usage::API;

    use super::*;

    #[test]
    fn only_whole_days_of_the_period_are_taken_over() {
        let of = |every: Every, zone: &str, time: &str| {
            let spec = Spec { every: every.into(), zone: zone.into(), per_user: "1".into(), ..Spec::default() };
            let unix_nanos = time.parse::<jiff::Timestamp>().unwrap().as_second() * 1_000_000_000;
            first_day(&spec, &Amounts::compile("free", &spec, 0).unwrap(), unix_nanos)
        };
        let new_year = 20_819;

        assert_eq!(of(Every::Month, "", "2027-01-20T12:00:00Z"), Some(new_year));
        assert_eq!(of(Every::Month, "Asia/Tokyo", "2027-01-20T12:00:00Z"), Some(new_year));
        assert_eq!(of(Every::Month, "America/New_York", "2027-01-20T12:00:00Z"), Some(new_year + 1));
        assert_eq!(of(Every::Month, "Asia/Tokyo", "2027-01-31T16:00:00Z"), None);
        assert_eq!(of(Every::Week, "", "2027-01-06T12:00:00Z"), Some(new_year + 3));
        assert_eq!(of(Every::Lifetime, "", "2027-01-06T12:00:00Z"), Some(0));
    }

    #[test]
    fn a_budget_in_dollars_takes_over_no_call_to_a_model() {
        let services = vec!["geo.default".to_owned()];
        let filter = Filter {
            first_day: 5,
            counts_requests: false,
            is_only_for_models: false,
            services,
            models: vec![],
            behind_tools: vec![],
        };
        let of = |day, service: &str, provider: &str| {
            let labels = Labels { day, service: service.into(), provider: provider.into(), ..Labels::default() };
            filter.amount(&labels, &Sums { requests: 1, micro_dollars: 7, ..Sums::default() }, &State::default())
        };

        assert_eq!(of(5, "geo.default", API), 7);
        assert_eq!([of(4, "geo.default", API), of(5, "maps.default", API), of(5, "geo.default", "openai")], [0; 3]);
    }

    #[test]
    fn a_tool_from_an_api_is_taken_over_once() {
        let rows = [("tools.default", API), ("shop.default", API_OF_TOOL), ("shop.default", API)];
        let taken = |services: &[&str], behind_tools: &[&str]| -> u64 {
            let [services, behind_tools] =
                [services, behind_tools].map(|names| names.iter().map(|it| it.to_string()).collect());
            let filter = Filter {
                first_day: 0,
                counts_requests: true,
                is_only_for_models: false,
                services,
                models: vec![],
                behind_tools,
            };
            let labels = rows.map(|(service, provider)| Labels {
                service: service.into(),
                provider: provider.into(),
                ..Labels::default()
            });
            labels
                .iter()
                .map(|row| filter.amount(row, &Sums { requests: 1, ..Sums::default() }, &State::default()))
                .sum()
        };

        assert_eq!(taken(&[], &[]), 2);
        assert_eq!(taken(&["tools.default", "shop.default"], &["shop.default"]), 2);
        assert_eq!(taken(&["shop.default"], &[]), 2);
    }
}
