//! What was spent of the resources of kind Budget in their current periods.

use std::{
    cmp::Reverse,
    collections::{HashMap, HashSet},
    sync::Arc,
};

use octelium_actors::{
    rate_limiter::{CounterName, SHADOW_SUFFIX},
    router::{
        Routes,
        models::{
            TokenLimit,
            budget::{CompiledBudget, END_USER, USER},
        },
    },
};
use octelium_api::{
    Kind, Object,
    budget::{self, Holders, Subject},
    control::{RateLimit, rate_limit::Unit},
    core::{
        Budget,
        budget::{Spec, Status, status::Balance},
    },
};
use octelium_consensus::{State, state::grants::CounterDigest};
use octelium_llm::price::dollars;

use crate::{
    Inner,
    reports::{limited::Limited, usage},
};

/// The most Users in a status, and the most end users.
const BALANCES_MAX: usize = 10_000;
/// The keys of amounts that nobody has used yet.
const EACH_USER: &str = "user:*";
const EACH_END_USER: &str = "end-user:*";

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

/// The accounts of the Budgets that can refuse a request now, or only the ones that concern `limited`.
pub(super) fn in_force(inner: &Inner, limited: Option<&Limited<'_>>, with_unused: bool) -> Vec<RateLimit> {
    let moment = Moment::now(inner);
    let mut wanted = HashMap::new();
    for stored in moment.state.list(Kind::Budget) {
        if let Object::Budget(Budget { spec: Some(spec), .. }) = &stored.object
            && !spec.is_shadow
            && limited.is_none_or(|limited| limited.is_limited_by(stored.object.name(), spec))
        {
            wanted.insert(stored.object.name(), spec);
        }
    }
    let own_key = limited.and_then(Limited::user).map(|user| [USER, user].concat());
    let is_own = |key: &str| {
        own_key.as_ref().is_none_or(|own| key == own || !(key.starts_with(USER) || key.starts_with(END_USER)))
    };
    let mut counts = moment.counts(|name, key| is_own(key) && wanted.contains_key(name));
    counts.retain(|count| !count.budget.is_shadow && !count.is_of_deleted_user && (count.spent > 0 || count.held > 0));
    let mut all: Vec<_> =
        counts.iter().filter_map(|count| Some(count.shown(wanted.get(&*count.budget.name)?))).collect();
    if !with_unused {
        return all;
    }
    let used: HashSet<_> = counts.iter().map(|count| (&*count.budget.name, kind_of(count.key))).collect();
    for (name, spec) in wanted {
        let Some(budget) = moment.routes.budgets.get(name) else { continue };
        let Ok(amounts) = &budget.amounts else { continue };
        let period = &amounts.period_at(moment.unix_nanos);
        let keys = [amounts.total_key.as_str(), own_key.as_deref().unwrap_or(EACH_USER), EACH_END_USER];
        for key in keys.into_iter().filter(|key| is_own(key) && !used.contains(&(name, kind_of(key)))) {
            let Some(TokenLimit { budget: terms, .. }) = amounts.of_account(key, moment.unix_nanos).map(Arc::as_ref)
            else {
                continue;
            };
            let id = &terms.account_id("", &amounts.holders_in(key, &moment.state).key(key), moment.unix_nanos);
            all.push(
                Count { id, budget, key, period, limit: terms.limit, spent: 0, held: 0, is_of_deleted_user: false }
                    .shown(spec),
            );
        }
    }
    all
}

/// `total`, `user` or `end-user`.
fn kind_of(key: &str) -> &str {
    key.split_once(':').map_or(key, |(kind, _)| kind)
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
    /// Then it is only a part of the sum.
    is_of_deleted_user: bool,
}

impl Count<'_> {
    fn shown(&self, spec: &Spec) -> RateLimit {
        let subject = Subject::of(spec);
        RateLimit {
            id: format!("{:032x}", u128::from_be_bytes(*self.id)),
            plugin: budget::shared_as(&self.budget.name),
            key: self.key.to_owned(),
            limit: self.limit,
            used: self.spent,
            held: self.held,
            unit: Unit::MicroDollars.into(),
            period: self.period.to_owned(),
            warn_at: spec.warn_at.clone(),
            team: budget::limited_team(&self.budget.name, spec).unwrap_or_default().to_owned(),
            subject: subject.member().map_or_else(|| "everyone".to_owned(), |(kind, name)| format!("{kind}/{name}")),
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
            let ((holders, key), period) = (Holders::split(&account.name.key), account.name.period.as_str());
            let name = budget::name_of(&account.name.shared_as)?.trim_end_matches(SHADOW_SUFFIX);
            let budget = self.routes.budgets.get(name).filter(|_| is_wanted(name, key))?;
            let amounts = budget.amounts.as_ref().ok()?;
            let present = amounts.holders_in(key, &self.state);
            if (holders.team, holders.subject) != (present.team, present.subject) {
                return None;
            }
            let terms = &amounts.of_account(key, self.unix_nanos)?.budget;
            // The log also keeps the accounts of earlier periods, and of what the Budget said before.
            let is_current = if key.len() + size_of::<char>() <= CounterName::KEY_BYTES_MAX {
                terms.account_id("", &account.name.key, self.unix_nanos) == *id
            } else {
                // The key may have been cut off.
                *terms.plugin == account.name.plugin && terms.period.name_at(self.unix_nanos) == period
            };
            is_current.then(|| {
                let (spent, held) = (account.used(self.log_time), account.reserved(self.log_time));
                Count {
                    id,
                    budget,
                    key,
                    period,
                    limit: terms.limit,
                    spent,
                    held,
                    is_of_deleted_user: holders != present,
                }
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
            let present = counts.iter().filter(|count| !count.is_of_deleted_user);
            present.filter_map(one).take(if read == Read::One { BALANCES_MAX } else { 0 }).collect()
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
