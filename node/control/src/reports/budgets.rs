//! What was spent of the resources of kind Budget in their current periods.

use std::{cmp::Reverse, collections::HashMap, sync::Arc};

use octelium_actors::{
    rate_limiter::{CounterName, SHADOW_SUFFIX},
    router::{
        Routes,
        models::budget::{CompiledBudget, END_USER, USER},
    },
    sessions::UserEntry,
};
use octelium_api::{
    Kind, Object,
    budget::{self, Subject},
    control::{RateLimit, rate_limit::Unit},
    core::{
        Budget, Credential,
        budget::{Status, status::Balance},
    },
};
use octelium_consensus::{State, state::grants::CounterDigest};
use octelium_llm::price::dollars;

use crate::{Inner, reports::usage};

/// The most Users in a status, and the most end users.
const BALANCES_MAX: usize = 10_000;

/// How a read of Budgets is answered.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Read {
    /// With the balances of people.
    One,
    FirstPage,
    /// The nodes have just been asked to report.
    LaterPage,
}

/// Gives the Budgets among `objects` their status.
pub(crate) async fn add_statuses(inner: &Inner, objects: &mut [Object], read: Read) {
    if !objects.iter().any(|object| object.kind() == Kind::Budget) {
        return;
    }
    let warnings = if read == Read::LaterPage { Vec::new() } else { Box::pin(usage::flush(inner)).await };
    let moment = Moment::now(inner);
    let mut by_name: HashMap<_, _> = objects.iter().map(|object| (object.name().to_owned(), Vec::new())).collect();
    for count in moment.counts(|name, _| by_name.contains_key(name)) {
        by_name.entry(count.budget.name.to_string()).or_default().push(count);
    }
    for object in objects {
        let counts = by_name.remove(object.name()).unwrap_or_default();
        let status = moment.status(object.name(), counts, read);
        if let Object::Budget(budget) = object {
            budget.status = status.map(|status| Status { warnings: warnings.clone(), ..status });
        }
    }
}

/// The accounts of Budgets that can refuse a request now.
pub(crate) fn in_force(inner: &Inner) -> Vec<(CounterDigest, RateLimit)> {
    let moment = Moment::now(inner);
    let real = moment.counts(|_, _| true).into_iter().filter(|count| !count.budget.is_shadow);
    real.map(|count| (*count.id, count.shown())).collect()
}

/// Those of a User, and the totals of its keys and Groups.
pub(crate) fn of_user(inner: &Inner, user: &UserEntry) -> Vec<RateLimit> {
    let (moment, name) = (Moment::now(inner), user.reference.name.as_str());
    let find = |kind, name: &str| moment.state.by_name(kind, name).map(|stored| &stored.object);
    let is_subject = |budget: &str| {
        let Some(Object::Budget(Budget { spec: Some(spec), .. })) = find(Kind::Budget, budget) else { return false };
        match Subject::of(spec) {
            Subject::Everyone => false,
            Subject::Group(group) => user.group_names().any(|own| own == group),
            Subject::User(subject) => subject == name,
            Subject::Team(team) => user.team() == Some(team),
            Subject::Key(key) => {
                matches!(find(Kind::Credential, key), Some(Object::Credential(Credential { spec: Some(it), .. })) if it.user == name)
            }
        }
    };
    let own = moment.counts(|budget, key| match key.strip_prefix(USER) {
        Some(owner) => owner == name,
        None => !key.starts_with(END_USER) && is_subject(budget),
    });
    own.iter().filter(|count| !count.budget.is_shadow).map(Count::shown).collect()
}

/// An account with the limit that holds for it now. Amounts are millionths of a dollar.
struct Count<'a> {
    id: &'a CounterDigest,
    budget: &'a CompiledBudget,
    key: &'a str,
    period: &'a str,
    limit: u64,
    spent: u64,
    held: u64,
}

impl Count<'_> {
    fn shown(&self) -> RateLimit {
        RateLimit {
            id: format!("{:032x}", u128::from_be_bytes(*self.id)),
            plugin: budget::shared_as(&self.budget.name),
            key: self.key.to_owned(),
            limit: self.limit,
            used: self.spent,
            held: self.held,
            unit: Unit::MicroDollars.into(),
            period: self.period.to_owned(),
            ..RateLimit::default()
        }
    }
}

/// The accounts and Budgets at one time.
struct Moment {
    state: Arc<State>,
    routes: Arc<Routes>,
    log_time: u64,
    unix_nanos: i64,
}

impl Moment {
    fn now(inner: &Inner) -> Self {
        let store = &inner.store;
        Self {
            state: store.replica.state(),
            routes: store.views.routes.load_full(),
            log_time: store.replica.about_log_time(),
            unix_nanos: store.views.clock.unix_nanos(store.now().unix_nanos()),
        }
    }

    /// The accounts that requests would count in now. `is_wanted` gets the Budget's name and the account's key.
    fn counts(&self, is_wanted: impl Fn(&str, &str) -> bool) -> Vec<Count<'_>> {
        let counts = self.state.budgets().current().filter_map(|(id, account)| {
            let (key, period) = (account.name.key.as_str(), account.name.period.as_str());
            let name = budget::name_of(&account.name.shared_as)?.trim_end_matches(SHADOW_SUFFIX);
            let budget = self.routes.budgets.get(name).filter(|_| is_wanted(name, key))?;
            let terms = &budget.amounts.as_ref().ok()?.of_account(key, self.unix_nanos)?.budget;
            // The log also keeps the accounts of earlier periods, and of what the Budget said before.
            let is_current = if key.len() + size_of::<char>() <= CounterName::KEY_BYTES_MAX {
                terms.account_id("", key, self.unix_nanos) == *id
            } else {
                // The key may have been cut off.
                *terms.plugin == account.name.plugin && terms.period.name_at(self.unix_nanos) == period
            };
            is_current.then(|| {
                let (spent, held) = (account.used(self.log_time), account.reserved(self.log_time));
                Count { id, budget, key, period, limit: terms.limit, spent, held }
            })
        });
        counts.collect()
    }

    fn status(&self, name: &str, mut counts: Vec<Count<'_>>, read: Read) -> Option<Status> {
        let amounts = self.routes.budgets.get(name)?.amounts.as_ref().ok()?;
        counts.sort_unstable_by_key(|count| (Reverse(count.spent), count.key));
        let limit_of = |key: &str| amounts.of_account(key, self.unix_nanos).map(|limit| limit.budget.limit);
        // Without a total, the widest accounts that it has add up to one.
        let widest = [amounts.total_key.as_str(), USER, END_USER].into_iter().find(|key| limit_of(key).is_some())?;
        let (spent, held) = counts
            .iter()
            .filter(|count| count.key.starts_with(widest))
            .fold((0, 0), |sum, count| (count.spent.saturating_add(sum.0), count.held.saturating_add(sum.1)));
        let people = |prefix: &str| {
            let one = |it: &Count<'_>| Some(balance(it.key.strip_prefix(prefix)?, Some(it.limit), it.spent, it.held));
            counts.iter().filter_map(one).take(if read == Read::One { BALANCES_MAX } else { 0 }).collect()
        };
        Some(Status {
            period: amounts.period_at(self.unix_nanos),
            total: Some(balance("", limit_of(&amounts.total_key), spent, held)),
            users: people(USER),
            end_users: people(END_USER),
            warnings: Vec::new(),
        })
    }
}

fn balance(name: &str, limit: Option<u64>, spent: u64, held: u64) -> Balance {
    Balance {
        name: name.to_owned(),
        limit: limit.map(dollars).unwrap_or_default(),
        spent: dollars(spent),
        held: dollars(held),
        left: limit.map(|limit| dollars(limit.saturating_sub(spent))).unwrap_or_default(),
    }
}
