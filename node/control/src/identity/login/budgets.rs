//! The budgets that a person's requests would count in, whether or not they have yet. They are selected by the code that selects
//! them for a request.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use octelium_actors::{
    access,
    budgets::{Period, Unit},
    context_of,
    router::{
        Access, Route, Routes,
        models::{
            Models, TokenLimit,
            budget::{Charges, Selected, Spender, USER},
        },
    },
    sessions::{SessionEntry, gate, scope},
};
use octelium_api::{
    Kind, Object,
    budget::{Subject, readable_key},
    core::{budget::Spec, service::spec::Mode},
};
use octelium_consensus::{State, Stored, state::grants::CounterDigest};
use octelium_policy::{Context, Value};
use uuid::Uuid;

use super::terms::{Counted, ServiceTerms};
use crate::change::plan::key;

/// Whose requests count together, the narrowest first.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Sharers {
    Key(String),
    /// Those of the Session that asks.
    Session,
    Person,
    Group(String),
    Team(String),
    /// Those for which an expression makes the same text.
    Others,
    Everyone,
}

/// What holds for the requests of a person and of their keys.
#[derive(Default)]
pub struct Entitlements {
    pub budgets: Vec<Allowance>,
    /// The Services that programs call, and others that count or limit requests. Those whose requests are counted come first.
    pub services: Vec<ServiceTerms>,
    /// Whether the person may call a Service of models.
    pub has_models: bool,
}

/// One amount of a Budget or of a plugin.
pub struct Allowance {
    pub name: String,
    pub sharers: Sharers,
    /// The Services at which it counts; empty if that is all of them, or hidden ones.
    pub services: BTreeSet<String>,
    /// The names of models that it is limited to.
    pub models: Vec<String>,
    /// Whether it limits only the person's work for teams that may not read it. Then no amount may be shown.
    pub is_foreign: bool,
    pub unit: Unit,
    pub limit: u64,
    /// The least that a request takes of it; 0 if that depends on a model's answer.
    pub cost_min: u64,
    /// `None` if only a request or a node can tell.
    pub used: Option<u64>,
    pub period: Period,
    /// Until its calendar period ends, or the length of its window.
    pub renews_in: Duration,
    /// The end of its calendar period, in seconds of Unix time.
    pub renews_unix: i64,
}

/// The cluster at one time.
pub(super) struct Moment {
    pub state: Arc<State>,
    pub routes: Arc<Routes>,
    pub log_time: u64,
    pub unix_nanos: i64,
}

/// By account, or for one that isn't known by the ID that it would have without a key.
type Found = BTreeMap<CounterDigest, Allowance>;

/// One of the person's Sessions at a Service.
#[derive(Clone, Copy)]
struct Use<'a> {
    route: &'a Route,
    /// `None` at an anonymous Service.
    session: Option<&'a SessionEntry>,
    /// The name of that Session's API key.
    key: Option<&'a str>,
    /// The model that is asked for, or empty.
    model: &'a str,
    /// The lowest price of a request that isn't free; 0 for a call to a model.
    price_min: u64,
    /// Whether the person is a team's User.
    is_of_team: bool,
}

fn spec_of(stored: &Stored) -> Option<&Spec> {
    if let Object::Budget(budget) = &stored.object { budget.spec.as_ref() } else { None }
}

/// Whether the portal keeps the Service's name to itself.
fn is_hidden(route: &Route) -> bool {
    let object = &route.service.stored().object;
    object.metadata().is_some_and(|metadata| metadata.is_user_hidden || metadata.is_system_hidden)
        || octelium_api::route::is_service(object)
}

impl Moment {
    /// Those of a Session and of its User's API keys. `entry` finds a Session.
    pub fn entitlements(
        &self,
        own: &Arc<SessionEntry>,
        entry: impl Fn(u128) -> Option<Arc<SessionEntry>>,
    ) -> Entitlements {
        let keys = self.state.owned_by(Kind::Session, &own.user.reference.uid).filter_map(|stored| {
            let is_key = matches!(&stored.object, Object::Session(session) if key::is_of_key(session));
            entry(Uuid::parse_str(stored.object.uid()).ok().filter(|_| is_key)?.as_u128())
        });
        let keys: Vec<_> = keys.filter(|key| gate::ended(key, self.unix_nanos / 1_000_000_000).is_none()).collect();
        // An anonymous API counts nothing as the person's.
        let routes = self.routes.all().filter(|route| route.llm.is_some() || route.access == Access::Session);
        let routes = routes.filter(|route| route.check_served().is_ok());
        let routes: BTreeMap<_, _> = routes.map(|route| (&route.reference.name, &**route)).collect();
        let patterns: BTreeSet<_> = self.routes.budgets.listed_models().collect();

        let mut found = Found::new();
        let mut all = Entitlements::default();
        for route in routes.into_values() {
            let of_keys = keys.iter().map(|it| (it, it.status().and_then(|status| status.credential_ref.as_ref())));
            let mut uses = Vec::new();
            for (session, key) in std::iter::once((own, None)).chain(of_keys) {
                if scope::reaches(&session.scopes, &route.reference.name, None) {
                    let session = Some(&**session).filter(|_| route.access == Access::Session);
                    uses.push(Use {
                        route,
                        session,
                        key: key.map(|key| key.name.as_str()),
                        model: "",
                        price_min: 0,
                        is_of_team: own.user.team().is_some(),
                    });
                }
            }
            uses.retain(|one| {
                access::could_allow(route, one.session, &context_of(route, one.session, None, self.unix_nanos))
            });
            if uses.is_empty() {
                continue;
            }

            all.has_models |= route.llm.is_some();
            for one in &uses {
                route.models().for_each(|models| self.add_all(&mut found, *one, models, &patterns));
            }
            all.services.extend(self.add_metered(&mut found, route, &uses));
        }

        all.budgets = found.into_values().collect();
        all.services.sort_by_key(|service| service.counted);
        all
    }

    /// Adds the Budgets of requests that are no calls to models. Returns the Service's terms, if they are worth listing.
    fn add_metered(&self, found: &mut Found, route: &Route, uses: &[Use<'_>]) -> Option<ServiceTerms> {
        let sessions: Vec<_> = uses.iter().filter_map(|one| one.session).collect();
        let terms = self.terms(route, &sessions);
        let price_min = terms.iter().filter_map(|it| it.price).filter(|price| *price > 0).min().unwrap_or(0);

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
        is_listed.then(|| ServiceTerms { name: route.reference.name.clone(), counted, terms })
    }

    /// Tries each written name, and each name in a Budget that one of them serves.
    fn add_all(&self, found: &mut Found, one: Use<'_>, models: &Models, patterns: &BTreeSet<&str>) {
        let Use { route, session, .. } = one;
        let any_model = context_of(route, session, None, self.unix_nanos);
        let served = patterns.iter().copied().filter(|name| models.find(name).is_some());
        // The Budgets and plugins that were added.
        let (mut budgets, mut plugins) = (BTreeSet::new(), BTreeSet::new());
        for name in models.routes.iter().map(|model| &*model.name).chain(served) {
            let (one, model) = (Use { model: name, ..one }, Value::string(name));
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
                    let sharers = match key.as_deref().and_then(|key| key.split(':').next()) {
                        Some("user") => Sharers::Person,
                        Some("session") => one.key.map_or(Sharers::Session, |key| Sharers::Key(self.label_of(key))),
                        _ => Sharers::Others,
                    };
                    self.add(found, one, (limit, key.as_deref()), sharers, None);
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
            let sharers = match Subject::of(spec) {
                Subject::Key(name) => Sharers::Key(self.label_of(name)),
                _ if readable_key(key).starts_with(USER) && session.is_some() => Sharers::Person,
                Subject::User(_) => Sharers::Person,
                Subject::Group(name) => Sharers::Group(name.to_owned()),
                Subject::Team(name) => Sharers::Team(name.to_owned()),
                Subject::Everyone => Sharers::Everyone,
            };
            self.add(found, one, (limit, Some(key)), sharers, Some(spec));
        });
    }

    /// `spec` is that of a Budget, and a plugin has none.
    fn add(
        &self,
        found: &mut Found,
        Use { route, session, model, price_min, is_of_team, .. }: Use<'_>,
        (limit, key): (&TokenLimit, Option<&str>),
        sharers: Sharers,
        spec: Option<&Spec>,
    ) {
        // At an anonymous Service, the limit doesn't know who asks.
        let is_foreign = limit.is_foreign(session, route, model) || is_of_team && session.is_none() && spec.is_some();
        let terms = &limit.budget;
        let id = terms.account_id(&route.uid, key.unwrap_or_default(), self.unix_nanos);
        let cost_min = if terms.unit == Unit::Requests { 1 } else { price_min };
        let renews_in = terms.period.reset_after(self.unix_nanos);
        let renews_unix_nanos = self.unix_nanos.saturating_add(renews_in.as_nanos().try_into().unwrap_or(i64::MAX));
        let allowance = found.entry(id).or_insert_with(|| Allowance {
            name: terms.plugin.to_string(),
            sharers,
            services: BTreeSet::new(),
            models: spec.map(|spec| spec.models.clone()).unwrap_or_default(),
            is_foreign: true,
            unit: terms.unit,
            limit: terms.limit,
            cost_min,
            used: (key.is_some() && !terms.is_local)
                .then(|| self.state.budgets().get(&id).map_or(0, |account| account.used(self.log_time))),
            period: terms.period.clone(),
            renews_in,
            renews_unix: renews_unix_nanos / 1_000_000_000,
        });
        allowance.is_foreign &= is_foreign;
        allowance.cost_min = allowance.cost_min.min(cost_min);
        // Plugins that share an account each have their own limit.
        allowance.limit = allowance.limit.min(terms.limit);
        if !is_hidden(route) && spec.is_none_or(|spec| !spec.services.is_empty()) {
            allowance.services.insert(route.reference.name.clone());
        }
    }

    /// What the person calls an API key.
    fn label_of(&self, key: &str) -> String {
        let metadata = self.state.by_name(Kind::Credential, key).and_then(|stored| stored.object.metadata());
        metadata.map(|it| it.display_name.as_str()).filter(|label| !label.is_empty()).unwrap_or(key).to_owned()
    }
}
