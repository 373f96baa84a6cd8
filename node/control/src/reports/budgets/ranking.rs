//! Lists the accounts of Budgets, the fullest first. It ranks them by their numbers, and decodes resources only for those that it shows.

use std::{collections::HashSet, sync::Arc};

use octelium_actors::router::models::budget::{CompiledBudget, USER, total_key};
use octelium_api::{budget, control::RateLimit};

use super::{Count, Moment};
use crate::reports::rate_limits::{fullness, shown_unit};

/// The keys of amounts that nobody has used yet.
const EACH_USER: &str = "user:*";
const EACH_END_USER: &str = "end-user:*";

/// Which accounts are listed.
pub(crate) struct Ranking<'a> {
    /// Sorted by name. `None` stands for all, and takes a pass over all accounts.
    pub budgets: Option<Vec<&'a Arc<CompiledBudget>>>,
    /// Leaves out the accounts of other Users and of end users.
    pub user: Option<&'a str>,
    pub with_unused: bool,
    /// It gets a row with only `plugin`, `key` and `subject`.
    pub filter: Option<&'a dyn Fn(&RateLimit) -> bool>,
    /// So many rows are enough.
    pub rows: usize,
}

/// The beginning of a list.
#[derive(Default)]
pub(crate) struct Page {
    pub rows: Vec<RateLimit>,
    /// How many follow. That may include the accounts of deleted Users and keys.
    pub further: usize,
}

impl Ranking<'_> {
    fn selects(&self, budget: &CompiledBudget, key: &str) -> bool {
        self.filter.is_none_or(|filter| filter(&named(budget, key)))
    }
}

impl Count<'_> {
    fn can_refuse(&self) -> bool {
        !self.budget.is_shadow && (self.spent > 0 || self.held > 0)
    }
}

impl Moment {
    /// The wanted ones of all Budgets' accounts that can refuse a request now.
    pub fn find(&self, is_wanted: impl Fn(&Count<'_>) -> bool) -> impl Iterator<Item = RateLimit> {
        let counts = self.all_counts().filter(move |count| is_wanted(count) && self.is_in_force(count));
        counts.filter_map(|count| self.shown(&count))
    }

    fn all_counts(&self) -> impl Iterator<Item = Count<'_>> {
        self.state.budgets().current().filter_map(|(id, account)| self.count(id, &account)).filter(Count::can_refuse)
    }

    /// The first of the accounts that can refuse a request now.
    pub fn rank(&self, ranking: &Ranking<'_>) -> Page {
        let own_key = ranking.user.map(|user| [USER, user].concat());
        let mut counts: Vec<_> = match &ranking.budgets {
            Some(budgets) => budgets.iter().flat_map(|budget| self.counts_in(budget, own_key.as_deref())).collect(),
            None => self.all_counts().collect(),
        };
        counts.sort_unstable_by(|a, b| {
            let by_use = fullness(b.spent, b.held, b.limit).total_cmp(&fullness(a.spent, a.held, a.limit));
            by_use
                .then(b.spent.cmp(&a.spent))
                .then_with(|| (&a.budget.name, &a.key, a.id).cmp(&(&b.budget.name, &b.key, b.id)))
        });

        let mut page = Page::default();
        let mut used = HashSet::new();
        for count in &counts {
            match ranking.selects(count.budget, &count.key) {
                true if page.rows.len() >= ranking.rows => page.further += 1,
                true if self.is_in_force(count) => page.rows.extend(self.shown(count)),
                true => continue,
                false => {}
            }
            used.insert((&*count.budget.name, kind_of(&count.key)));
        }
        if !ranking.with_unused {
            return page;
        }

        let of_people = own_key.as_deref().map_or(vec![EACH_USER, EACH_END_USER], |own| vec![own]);
        let budgets = ranking.budgets.clone().unwrap_or_else(|| self.routes.budgets.all().collect());
        for budget in budgets.into_iter().filter(|budget| !budget.is_shadow) {
            let is_full = page.rows.len() >= ranking.rows;
            let total = total_key(budget.subject());
            for key in of_people.iter().copied().chain([total.as_str()]) {
                let exists = budget.outline(key, self.unix_nanos).is_some();
                match exists && !used.contains(&(&*budget.name, kind_of(key))) && ranking.selects(budget, key) {
                    true if is_full => page.further += 1,
                    true => page.rows.extend(self.unused(budget, key)),
                    false => {}
                }
            }
        }
        page
    }

    /// Those of one Budget: its total, and one User's or everybody's.
    fn counts_in(&self, budget: &Arc<CompiledBudget>, own_key: Option<&str>) -> Vec<Count<'_>> {
        let Some(amounts) = budget.amounts().clone() else { return Vec::new() };
        let mut counts = match own_key {
            Some(key) => Vec::from_iter(self.count_of(&amounts, key)),
            None => self.people(budget, &amounts),
        };
        counts.extend(self.count_of(&amounts, &amounts.total_key));
        counts.retain(Count::can_refuse);
        counts
    }

    fn unused(&self, budget: &Arc<CompiledBudget>, key: &str) -> Option<RateLimit> {
        let id = self.id_of(budget.amounts().as_deref()?, key)?;
        let limit = budget.outline(key, self.unix_nanos)?.limit;
        self.shown(&Count { id, budget, key: key.into(), limit, spent: 0, held: 0, first_warning: None })
    }

    fn shown(&self, count: &Count<'_>) -> Option<RateLimit> {
        let amounts = count.budget.amounts().clone()?;
        let terms = &amounts.of_account(&count.key, self.unix_nanos)?.budget;
        Some(RateLimit {
            id: format!("{:032x}", u128::from_be_bytes(count.id)),
            limit: count.limit,
            used: count.spent,
            held: count.held,
            unit: shown_unit(terms.unit).into(),
            period: terms.period.name_at(self.unix_nanos),
            warn_at: terms.warn_at.iter().copied().map(u32::from).collect(),
            team: count.budget.limited_team().unwrap_or_default().to_owned(),
            ..named(count.budget, &count.key)
        })
    }
}

fn named(budget: &CompiledBudget, key: &str) -> RateLimit {
    let subject = budget.subject().member();
    RateLimit {
        plugin: budget::shared_as(&budget.name),
        key: key.to_owned(),
        subject: subject.map_or_else(|| "everyone".to_owned(), |(kind, name)| format!("{kind}/{name}")),
        ..RateLimit::default()
    }
}

/// `total`, `user` or `end-user`.
fn kind_of(key: &str) -> &str {
    key.split_once(':').map_or(key, |(kind, _)| kind)
}
