//! The accounts that a caller's requests would count in, whether or not they have yet. They are selected by the code that selects
//! them for a request.

use std::collections::{BTreeMap, BTreeSet};

use octelium_actors::{
    access,
    budgets::{Every, Period, Unit},
    context_of,
    router::{
        Route,
        models::{
            Models, TokenLimit,
            budget::{Charges, Selected, Spender, USER},
        },
    },
    sessions::SessionEntry,
};
use octelium_api::{
    Kind, Object,
    budget::{Subject, readable_key},
    control::{
        Balance, ServiceTerms,
        balance::{self, Holder, State},
        service_terms::Counted,
    },
    core::{budget::Spec, service::spec::Mode},
};
use octelium_consensus::{Stored, state::grants::CounterDigest};
use octelium_policy::{Context, Value};
use prost_types::Timestamp;

use crate::reports::budgets::Moment;

/// Below this share of its amount, a budget refuses the calls whose input it can't pay for.
const NEARLY_USED_UP_ONE_IN: u64 = 25;

/// By account, or for one that isn't known by the ID that it would have without a key.
pub(super) type Found = BTreeMap<CounterDigest, Account>;

/// One amount of a Budget or of a plugin.
pub(super) struct Account {
    /// It lacks what depends on all of the account's uses.
    balance: Balance,
    limit: u64,
    /// The least that a request takes of it; 0 if that depends on a model's answer.
    cost_min: u64,
}

/// One of the caller's Sessions at a Service.
#[derive(Clone, Copy)]
pub(super) struct Use<'a> {
    pub route: &'a Route,
    /// `None` at an anonymous Service.
    pub session: Option<&'a SessionEntry>,
    /// The name of that Session's API key.
    pub key: Option<&'a str>,
    /// The model that is asked for, or empty.
    pub model: &'a str,
    /// The lowest price of a request that isn't free; 0 for a call to a model.
    pub price_min: u64,
    /// Whether the caller is a team's User.
    pub is_of_team: bool,
}

impl Account {
    fn into_balance(self) -> Balance {
        let Self { balance, limit, cost_min } = self;
        let left = balance.spent.map(|spent| limit.saturating_sub(spent));
        let state = match left {
            None => State::Unset,
            Some(left) if left < cost_min.max(1) => State::UsedUp,
            Some(left) if cost_min == 0 && left < limit / NEARLY_USED_UP_ONE_IN => State::NearlyUsedUp,
            Some(_) => State::Open,
        };

        if balance.is_hidden {
            Balance { state: state.into(), spent: None, ..balance }
        } else {
            Balance { state: state.into(), limit: Some(limit), left, ..balance }
        }
    }
}

/// Those that refuse requests come first, and otherwise the narrowest.
pub(super) fn in_order(found: Found) -> Vec<Balance> {
    let mut all: Vec<_> = found.into_values().map(Account::into_balance).collect();
    all.sort_by_cached_key(|it| {
        let urgency = (it.state() != State::UsedUp, it.state() != State::NearlyUsedUp);
        (urgency, it.holder, it.holder_name.clone(), it.name.clone())
    });
    all
}

fn held_by(holder: Holder, name: &str) -> Balance {
    Balance { holder: holder.into(), holder_name: name.to_owned(), ..Balance::default() }
}

/// Adds the period that this time is in.
fn in_period(balance: Balance, period: &Period, unix_nanos: i64) -> Balance {
    let rest = period.reset_after(unix_nanos);
    let end_unix_nanos = unix_nanos.saturating_add(rest.as_nanos().try_into().unwrap_or(i64::MAX));
    let end = Some(Timestamp { seconds: end_unix_nanos / 1_000_000_000, nanos: 0 });
    let (period, renews_at, window_seconds) = match period {
        Period::Calendar { every: Every::Day, .. } => (balance::Period::Day, end, 0),
        Period::Calendar { every: Every::Week, .. } => (balance::Period::Week, end, 0),
        Period::Calendar { every: Every::Month, .. } => (balance::Period::Month, end, 0),
        Period::Window(window) => (balance::Period::Window, None, window.as_secs()),
        Period::Lifetime | Period::Task => (balance::Period::Lifetime, None, 0),
    };
    Balance { period: period.into(), renews_at, window_seconds, ..balance }
}

fn spec_of(stored: &Stored) -> Option<&Spec> {
    if let Object::Budget(budget) = &stored.object { budget.spec.as_ref() } else { None }
}

/// Whether callers aren't told the Service's name.
fn is_hidden(route: &Route) -> bool {
    let object = &route.service.stored().object;
    object.metadata().is_some_and(|metadata| metadata.is_user_hidden || metadata.is_system_hidden)
        || octelium_api::route::is_service(object)
}

impl Moment {
    /// Adds the Budgets of requests that are no calls to models. Returns the Service's terms, if they are worth listing.
    pub(super) fn add_metered(&self, found: &mut Found, route: &Route, uses: &[Use<'_>]) -> Option<ServiceTerms> {
        let sessions: Vec<_> = uses.iter().filter_map(|one| one.session).collect();
        let terms = self.terms(route, &sessions);
        let price_min = terms.iter().filter_map(|it| it.micro_dollars).filter(|price| *price > 0).min().unwrap_or(0);

        let has_only_models = route.llm.is_some() && route.mcp.is_none();
        let mut covered = 0;
        for one in uses.iter().filter(|_| !has_only_models) {
            let charges = Charges { is_priced: route.has_price(), model: None };
            let (_, selected) = self.routes.budgets.select_metered(one.session, route, charges);
            covered += usize::from(!selected.is_empty());
            for selected in selected.into_iter().filter(|it| !it.budget.is_shadow) {
                self.add_budget(found, Use { price_min, ..*one }, selected);
            }
        }

        let counted = match covered {
            _ if self.routes.meters(route) || covered == uses.len() => Counted::All,
            0 => Counted::Nothing,
            _ => Counted::Partly,
        };
        let is_api = route.mode != Mode::Web || route.openapi.is_some() || counted != Counted::Nothing;
        let is_listed = route.is_public && !is_hidden(route) && (is_api && !has_only_models || !terms.is_empty());
        is_listed.then(|| ServiceTerms { name: route.reference.name.clone(), counted: counted.into(), terms })
    }

    /// Tries each written name, and each name in a Budget that one of them serves.
    pub(super) fn add_models(&self, found: &mut Found, one: Use<'_>, models: &Models, patterns: &BTreeSet<&str>) {
        let Use { route, session, .. } = one;
        let any_model = context_of(route, session, None, self.unix_nanos);
        let served = patterns.iter().copied().filter(|name| models.find(name).is_some());
        // The Budgets and plugins that were added.
        let mut budgets = BTreeSet::new();
        let mut plugins = BTreeSet::new();
        for name in models.routes.iter().map(|model| &*model.name).chain(served) {
            let one = Use { model: name, ..one };
            let model = Value::string(name);
            let context = if name.ends_with('*') { any_model } else { Context { model: Some(&model), ..any_model } };
            let (_, mut selected) = self.routes.budgets.select(session, route, name);
            let charges = Charges { is_priced: false, model: Some(name) };
            selected.extend(self.routes.budgets.select_metered(session, route, charges).1);
            selected.retain(|it| !it.budget.is_shadow && !budgets.contains(&(&it.budget.name, it.portion)));
            if selected.is_empty() && plugins.len() == models.limits.len()
                || !access::could_allow(route, session, &context)
            {
                continue;
            }
            for selected in selected {
                budgets.insert((&selected.budget.name, selected.portion));
                self.add_budget(found, one, selected);
            }
            for (index, limit) in models.limits.iter().enumerate() {
                let applies = limit.condition.evaluate(&context, None, &mut Default::default()) != Ok(false);
                if applies && plugins.insert(index) {
                    let key = limit.key_before_request(&context, session);
                    let held = match (key.as_deref().and_then(|key| key.split(':').next()), one.key) {
                        (Some("user"), _) => held_by(Holder::User, ""),
                        (Some("session"), Some(key)) => held_by(Holder::Key, self.label_of(key)),
                        (Some("session"), None) => held_by(Holder::Session, ""),
                        _ => held_by(Holder::Expression, ""),
                    };
                    self.add_account(found, one, (limit, key.as_deref()), held, None);
                }
            }
        }
    }

    fn add_budget(&self, found: &mut Found, one: Use<'_>, Selected { budget, portion }: Selected<'_>) {
        let Use { route, session, model, .. } = one;
        let spec = self.state.by_name(Kind::Budget, &budget.name).and_then(|stored| spec_of(stored));
        let Some(spec) = spec else { return };
        let compiled = budget.amounts();
        let Some(amounts) = &*compiled else { return };
        amounts.select(portion, Spender::of(session, route, model), "", self.unix_nanos, |limit, key| {
            let held = match Subject::of(spec) {
                Subject::Key(name) => held_by(Holder::Key, self.label_of(name)),
                _ if readable_key(key).starts_with(USER) && session.is_some() => held_by(Holder::User, ""),
                Subject::User(_) => held_by(Holder::User, ""),
                Subject::Group(name) => held_by(Holder::Group, name),
                Subject::Team(name) => held_by(Holder::Team, name),
                Subject::Everyone => held_by(Holder::Everyone, ""),
            };
            self.add_account(found, one, (limit, Some(key)), held, Some(spec));
        });
    }

    /// `held` has only the holder. `spec` is that of a Budget, and a plugin has none.
    fn add_account(
        &self,
        found: &mut Found,
        Use { route, session, model, price_min, is_of_team, .. }: Use<'_>,
        (limit, key): (&TokenLimit, Option<&str>),
        held: Balance,
        spec: Option<&Spec>,
    ) {
        let terms = &limit.budget;
        let id = terms.account_id(&route.uid, key.unwrap_or_default(), self.unix_nanos);
        let cost_min = if terms.unit == Unit::Requests { 1 } else { price_min };
        let account = found.entry(id).or_insert_with(|| {
            let unit = match terms.unit {
                Unit::MicroDollars => balance::Unit::MicroDollars,
                Unit::Tokens => balance::Unit::Tokens,
                Unit::Requests => balance::Unit::Requests,
            };
            let spent = || self.state.budgets().get(&id).map_or(0, |account| account.used(self.log_time));
            let balance = Balance {
                name: terms.plugin.to_string(),
                models: spec.map(|spec| spec.models.clone()).unwrap_or_default(),
                unit: unit.into(),
                spent: (key.is_some() && !terms.is_local).then(spent),
                is_hidden: true,
                advice: session.and_then(|session| limit.advice(session)).unwrap_or_default(),
                ..in_period(held, &terms.period, self.unix_nanos)
            };
            Account { balance, limit: terms.limit, cost_min }
        });

        // At an anonymous Service, the limit doesn't know who asks.
        let is_foreign = limit.is_foreign(session, route, model) || is_of_team && session.is_none() && spec.is_some();
        // As in the API's responses, since a team's total would tell its customers how much business it does.
        let is_for_customer = model.is_empty() && !limit.may_tell_api_caller(session, route, None);
        account.balance.is_hidden &= is_foreign || is_for_customer;
        account.cost_min = account.cost_min.min(cost_min);
        // Plugins that share an account each have their own limit.
        account.limit = account.limit.min(terms.limit);

        // The Services come one after the other.
        let services = &mut account.balance.services;
        let is_named = !is_hidden(route) && spec.is_none_or(|spec| !spec.services.is_empty());
        if is_named && services.last() != Some(&route.reference.name) {
            services.push(route.reference.name.clone());
        }
    }

    /// What its holder calls an API key.
    fn label_of<'a>(&'a self, key: &'a str) -> &'a str {
        let metadata = self.state.by_name(Kind::Credential, key).and_then(|stored| stored.object.metadata());
        metadata.map(|it| it.display_name.as_str()).filter(|label| !label.is_empty()).unwrap_or(key)
    }
}
