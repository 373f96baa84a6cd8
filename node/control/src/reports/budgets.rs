//! What was spent of the resources of kind Budget in their current periods.

mod ranking;

use std::{cmp::Reverse, sync::Arc};

use octelium_actors::{
    rate_limiter::{CounterName, SHADOW_SUFFIX, counter_name},
    router::{
        Routes,
        models::budget::{Amounts, CompiledBudget, END_USER, USER},
    },
};
use octelium_api::{
    Kind, Object,
    budget::{self, Holders},
    core::budget::{Status, status::Balance},
};
use octelium_consensus::{
    State,
    spawn::spawn_blocking,
    state::{
        budgets::{Account, Name, Unit},
        grants::CounterDigest,
    },
};
use octelium_llm::price::dollars;

pub(super) use self::ranking::{Page, Ranking};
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
    let names: Vec<_> = objects.iter().map(|object| object.name().to_owned()).collect();
    let statuses = spawn_blocking(move || Vec::from_iter(names.iter().map(|name| moment.status(name, read))));

    for (object, status) in objects.iter_mut().zip(statuses.await.unwrap_or_default()) {
        if let Object::Budget(budget) = object {
            budget.status = status.map(|status| Status { warnings: warnings.clone(), ..status });
        }
    }
}

/// An account of the current period, with the limit that holds for it now. Amounts are requests, or millionths of a dollar.
///
/// It is made without decoding a resource, so it may be that of a deleted User or key.
pub(crate) struct Count<'a> {
    pub id: CounterDigest,
    budget: &'a Arc<CompiledBudget>,
    /// Readable.
    key: Box<str>,
    pub limit: u64,
    pub spent: u64,
    held: u64,
    /// The lowest percentage of `warnAt`.
    pub first_warning: Option<u8>,
}

/// The accounts and Budgets at one time. Its methods may take long, so they belong on a blocking thread.
#[derive(Clone)]
pub(crate) struct Moment {
    pub state: Arc<State>,
    pub routes: Arc<Routes>,
    pub log_time: u64,
    pub unix_nanos: i64,
}

impl Moment {
    pub fn now(inner: &Inner) -> Self {
        let store = &inner.store;
        Self {
            state: store.replica.state(),
            routes: store.views.routes.load_full(),
            log_time: store.replica.about_log_time(),
            unix_nanos: store.views.clock.unix_nanos(store.now().unix_nanos()),
        }
    }

    fn budget_of(&self, account: &Name) -> Option<&Arc<CompiledBudget>> {
        self.routes.budgets.get(budget::name_of(&account.shared_as)?.trim_end_matches(SHADOW_SUFFIX))
    }

    /// The stored form of a readable key, for those who have its names now.
    fn stored_key(&self, amounts: &Amounts, key: &str) -> String {
        amounts.holders_in(key, &State::clone(&self.state)).key(key)
    }

    /// The log keeps such an account, since the Budget may be applied again.
    pub fn is_of_deleted_budget(&self, account: &Name) -> bool {
        budget::name_of(&account.shared_as).is_some() && self.budget_of(account).is_none()
    }

    /// Whether an account of a Budget is that of a deleted User, key or team. It would pass for a namesake's.
    pub fn has_former_holder(&self, account: &Name) -> bool {
        let amounts = self.budget_of(account).and_then(|budget| budget.amounts().clone());
        amounts.is_some_and(|amounts| self.stored_key(&amounts, budget::readable_key(&account.key)) != account.key)
    }

    /// The log also keeps the accounts of earlier periods, and of what the Budget said before.
    fn is_current(&self, amounts: &Amounts, account: &Name) -> bool {
        let key = budget::readable_key(&account.key);
        let Some(terms) = amounts.of_account(key, self.unix_nanos).map(|limit| &limit.budget) else { return false };
        if key.len() + size_of::<char>() <= CounterName::KEY_BYTES_MAX {
            account.id == terms.account_id("", &account.key, self.unix_nanos)
        } else {
            // The key may have been cut off.
            *terms.plugin == account.plugin && terms.period.name_at(self.unix_nanos) == account.period
        }
    }

    fn count(&self, id: &CounterDigest, account: &Account) -> Option<Count<'_>> {
        let budget = self.budget_of(&account.name).filter(|_| !account.is_superseded())?;
        let key = budget::readable_key(&account.name.key);
        let outline = budget.outline(key, self.unix_nanos).filter(|it| it.period == account.name.period)?;
        Some(Count {
            id: *id,
            budget,
            key: key.into(),
            limit: outline.limit,
            spent: account.used(self.log_time),
            held: account.reserved(self.log_time),
            first_warning: outline.first_warning,
        })
    }

    /// The id of the account in which a request with this readable key would count.
    fn id_of(&self, amounts: &Amounts, key: &str) -> Option<CounterDigest> {
        let terms = &amounts.of_account(key, self.unix_nanos)?.budget;
        Some(terms.account_id("", &self.stored_key(amounts, key), self.unix_nanos))
    }

    fn count_of(&self, amounts: &Amounts, key: &str) -> Option<Count<'_>> {
        let id = self.id_of(amounts, key)?;
        let account = self.state.budgets().get(&id)?;
        self.count(&id, &account)
    }

    /// The counts of a Budget's Users and end users, also of deleted ones.
    fn people(&self, budget: &CompiledBudget, amounts: &Amounts) -> Vec<Count<'_>> {
        let shared_as = counter_name(&budget::shared_as(&budget.name), budget.is_shadow);
        let state = State::clone(&self.state);
        let is_own = |account: &Name| {
            let holders = Holders { user: "", ..Holders::split(&account.key).0 };
            account.shared_as == *shared_as
                && holders == amounts.holders_in("", &state)
                && self.is_current(amounts, account)
        };

        let accounts = self.state.budgets().of_people(&shared_as).filter(|(_, account)| is_own(&account.name));
        accounts.filter_map(|(id, account)| self.count(id, &account)).collect()
    }

    /// Whether requests would count in it now.
    fn is_in_force(&self, count: &Count<'_>) -> bool {
        let Some(account) = self.state.budgets().get(&count.id) else { return false };
        count.budget.amounts().as_deref().is_some_and(|amounts| self.is_current(amounts, &account.name))
            && !self.has_former_holder(&account.name)
    }

    fn status(&self, name: &str, read: Read) -> Option<Status> {
        let budget = self.routes.budgets.get(name)?;
        let amounts = budget.amounts().clone()?;
        let limit_of = |key: &str| amounts.of_account(key, self.unix_nanos).map(|limit| limit.budget.limit);
        // Without a total, the widest accounts that it has add up to one.
        let widest = [amounts.total_key.as_str(), USER, END_USER].into_iter().find(|key| limit_of(key).is_some())?;
        let unit = amounts.of_account(widest, self.unix_nanos)?.budget.unit;

        let needs_people = read == Read::One || widest != amounts.total_key;
        let mut counts = if needs_people { self.people(budget, &amounts) } else { Vec::new() };
        counts.extend(self.count_of(&amounts, &amounts.total_key));
        let (spent, held) = counts
            .iter()
            .filter(|count| count.key.starts_with(widest))
            .fold((0, 0), |sum, count| (count.spent.saturating_add(sum.0), count.held.saturating_add(sum.1)));

        if read != Read::One {
            counts.clear();
        }
        counts.sort_unstable_by(|one, other| (Reverse(one.spent), &one.key).cmp(&(Reverse(other.spent), &other.key)));
        let people = |prefix: &str| {
            let present = counts.iter().filter(|count| count.key.starts_with(prefix) && self.is_in_force(count));
            present
                .take(BALANCES_MAX)
                .map(|it| balance(&it.key[prefix.len()..], unit, Some(it.limit), it.spent, it.held))
                .collect()
        };
        Some(Status {
            period: amounts.period_at(self.unix_nanos),
            total: Some(balance("", unit, limit_of(&amounts.total_key), spent, held)),
            users: people(USER),
            end_users: people(END_USER),
            warnings: Vec::new(),
        })
    }
}

fn balance(name: &str, unit: Unit, limit: Option<u64>, spent: u64, held: u64) -> Balance {
    let text = |amount: u64| if unit == Unit::MicroDollars { dollars(amount) } else { amount.to_string() };
    Balance {
        name: name.to_owned(),
        limit: limit.map(text).unwrap_or_default(),
        spent: text(spent),
        held: text(held),
        left: limit.map(|limit| text(limit.saturating_sub(spent))).unwrap_or_default(),
    }
}
