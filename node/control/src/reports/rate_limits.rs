//! The counters of strict rate limits: how full they are, and how to empty them. How full is known from the log; what a counter
//! counts is known to the nodes that met requests of it, since the log has only a digest. Of budgets, the log has both.

mod in_force;
mod release;

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
};

use octelium_actors::{
    Views,
    rate_limiter::{CounterId, KeyLimit, SHADOW_SUFFIX, counter_name},
    router::Routes,
};
use octelium_api::{
    Kind, Object, budget,
    control::{
        ListRateLimitsRequest, ListRateLimitsResponse, RateLimit, RateLimitSelector, ResetRateLimitsRequest,
        ResetRateLimitsResponse, rate_limit,
    },
    core::service::spec::config::llm::plugin,
    llm, name,
    team::Role,
};
use octelium_consensus::{
    RESETS_MAX, State, Write,
    question::Question,
    spawn::spawn_blocking,
    state::{
        Term,
        budgets::{Account, Name, Unit},
        grants::{Counter, CounterDigest},
    },
};
use prost::Message;
use tonic::Code;
use uuid::Uuid;

use self::in_force::in_force;
pub(crate) use self::{in_force::of_plugins, release::release};
use crate::{
    Inner,
    change::{plan::Actor, rejection::Rejection, revision::Subject},
    reports::{
        budgets::Moment,
        scope::{self, Scope},
        usage,
    },
};

/// A list is no longer.
const LIST_MAX: u32 = 1_000;
const LIST_DEFAULT: u32 = 100;
/// Nodes are asked for the names of so many counters at once: question and answer must fit into their limits.
const NAMES_AT_ONCE: usize = 2_000;

/// What a node answers: the counters of the question that it knows.
#[derive(Clone, PartialEq, Message)]
struct Names {
    #[prost(message, repeated, tag = "1")]
    names: Vec<Named>,
}

#[derive(Clone, PartialEq, Message)]
struct Named {
    #[prost(bytes = "vec", tag = "1")]
    id: Vec<u8>,
    #[prost(string, tag = "2")]
    service_uid: String,
    #[prost(string, tag = "3")]
    plugin: String,
    #[prost(string, tag = "4")]
    key: String,
    /// Of a budget that Services share.
    #[prost(string, tag = "5")]
    shared_as: String,
}

impl Named {
    /// A superseded account goes by its successor's name, so that both are selected together.
    fn of(account: &Account) -> Self {
        let Name { id, service_uid, plugin, key, shared_as, .. } = account.current_name().clone();
        match budget::name_of(&shared_as) {
            // A Budget belongs to no Service.
            Some(_) => Self { id, plugin: shared_as, key: budget::readable_key(&key).to_owned(), ..Self::default() },
            None => Self { id, service_uid, plugin, key, shared_as },
        }
    }
}

/// Answers a question of this module on another node: ids, one after the other.
pub(crate) fn answer(views: &Views, question: &[u8]) -> Vec<u8> {
    let counters = views.limiter.counters();
    let (ids, _) = question.as_chunks::<16>();
    let named = |id: &CounterDigest| {
        let counter = counters.get(&CounterId::from_digest(*id))?;
        let name = counter.name.as_ref()?;
        Some(Named {
            id: id.to_vec(),
            service_uid: name.service_uid.to_string(),
            plugin: name.plugin.to_string(),
            key: name.key.to_string(),
            shared_as: String::new(),
        })
    };
    Names { names: ids.iter().take(NAMES_AT_ONCE).filter_map(named).collect() }.encode_to_vec()
}

/// The counters that were asked for, the fullest first.
///
/// # Errors
/// If there is no such Service.
pub(crate) async fn list(
    inner: &Inner,
    scope: &Scope,
    request: &ListRateLimitsRequest,
) -> Result<ListRateLimitsResponse, Rejection> {
    let limit = match request.limit {
        0 => LIST_DEFAULT,
        some if some <= LIST_MAX => some,
        some => return Err(Rejection::at("limit", format!("{some} is more than {LIST_MAX}"))),
    };
    if request.only_budgets {
        let scope = scope.clone();
        let own = request.clone();
        let page = blocking(inner, move |moment| in_force(&moment, &scope, &own)).await??;
        let total = (page.rows.len() + page.further) as u64;
        let rate_limits = page.rows.into_iter().skip(request.offset as usize).take(limit as usize).collect();
        return Ok(ListRateLimitsResponse { rate_limits, total, ..Default::default() });
    }
    if request.with_unused || request.offset > 0 || !request.applies_to.is_empty() || !request.search.is_empty() {
        return Err(Rejection::at("onlyBudgets", "is needed for `withUnused`, `appliesTo`, `search` and `offset`"));
    }
    flush_budgets(inner).await;
    let selector = Selector::of(&Moment::now(inner), scope.clone(), request.selector.as_ref())?;
    let own = selector.clone();
    let (ids, moment) = blocking(inner, move |moment| (fullest_first(&moment, &own), moment)).await?;
    let state = &moment.state;

    let (mut total, mut rate_limits) = (0, Vec::new());
    let is_everything = selector.is_empty() && *scope == Scope::All;
    let (mut unnamed, mut silent) = (0, BTreeSet::new());
    for batch in ids.chunks(NAMES_AT_ONCE) {
        let mut batch = batch.to_vec();
        if rate_limits.len() == limit as usize {
            // Nobody asks what the others are, and accounts are selected already.
            let is_selected = |id: &mut CounterDigest| is_everything || state.grants().counter(id).is_none();
            total += batch.extract_if(.., is_selected).count() as u64;
        }
        let mut names = names(inner, state, &batch, &mut silent).await;
        for id in &batch {
            let named = names.remove(id);
            unnamed += u64::from(named.is_none() && *scope == Scope::All);
            if !selector.matches(state, named.as_ref()) {
                continue;
            }
            total += 1;
            if rate_limits.len() < limit as usize {
                let of_account = || Some(shown_budget(id, &*state.budgets().get(id)?, moment.log_time));
                let shown = state.grants().counter(id).map(|it| shown(id, it, moment.log_time)).or_else(of_account);
                rate_limits.extend(shown.map(|shown| selector.name(state, named.unwrap_or_default(), shown)));
            }
        }
        tokio::task::yield_now().await;
    }
    // Only older nodes leave counters out.
    Ok(ListRateLimitsResponse { rate_limits, total, is_partial: false, unnamed })
}

/// Runs what may pass over all accounts, in turn with the reports of usage.
async fn blocking<T: Send + 'static>(
    inner: &Inner,
    work: impl FnOnce(Moment) -> T + Send + 'static,
) -> Result<T, Rejection> {
    let stops = || Rejection::new(Code::Unavailable, "the node stops");
    let permit = inner.usage_reports.acquire().await.map_err(|_| stops())?;
    let moment = Moment::now(inner);
    let working = spawn_blocking(move || {
        let _permit = permit;
        work(moment)
    });
    working.await.map_err(|_| stops())
}

/// The selected accounts and all counters, of which something is used. Only nodes know the names of counters.
fn fullest_first(moment: &Moment, selector: &Selector) -> Vec<CounterDigest> {
    let Moment { ref state, log_time, .. } = *moment;
    let mut ranked = Vec::new();
    let mut add = |id: &CounterDigest, used, held, limit| {
        ranked.extend((used > 0 || held > 0).then(|| (fullness(used, held, limit), used, *id)));
    };
    for (id, counter) in selector.counters(state) {
        let usage = counter.usage(log_time);
        add(id, usage.spent, usage.held, counter.limit);
    }
    // The spent Budgets of deleted keys would crowd out the limits in force, so they are listed only if selected.
    let is_hidden = |name: &Name| selector.is_empty() && moment.is_of_deleted_budget(name);
    let is_listed = |account: &Account| !account.is_superseded() && !is_hidden(&account.name);
    for (id, account) in selector.accounts(state).filter(|(_, account)| is_listed(account)) {
        add(id, account.used(log_time), account.reserved(log_time), account.limit);
    }
    ranked.sort_by(|a, b| b.0.total_cmp(&a.0).then(b.1.cmp(&a.1)));

    // Holders take long to find, so those that can't make the list are only counted.
    let mut accounts = 0;
    ranked.retain(|(_, _, id)| {
        let Some(account) = (accounts < LIST_MAX).then(|| state.budgets().get(id)).flatten() else { return true };
        let is_present = !moment.has_former_holder(&account.name);
        accounts += u32::from(is_present);
        is_present
    });
    ranked.into_iter().map(|(.., id)| id).collect()
}

/// Empties the counters that were asked for.
///
/// # Errors
/// If there is no such Service, nothing was asked for, or the change can't be committed.
pub(crate) async fn reset(
    inner: &Inner,
    actor: &Actor,
    request: &ResetRateLimitsRequest,
) -> Result<ResetRateLimitsResponse, Rejection> {
    // A follower that lags would miss the newest counters.
    inner.store.catch_up().await?;
    flush_budgets(inner).await;
    let selector = Selector::for_change(&Moment::now(inner), actor, request.selector.as_ref(), request.all)?;
    let own = selector.clone();
    let finding = blocking(inner, move |Moment { state, .. }| {
        let accounts = own.accounts(&state);
        (Vec::from_iter(accounts.map(|(id, account)| (*id, account.is_superseded()))), state)
    });
    let (accounts, state) = finding.await?;

    let ids: Vec<CounterDigest> = selector.counters(&state).map(|(id, _)| *id).collect();
    let mut selected = Vec::new();
    let (mut unnamed, mut silent) = (0, BTreeSet::new());
    match request.all {
        true => selected = ids,
        false => {
            for batch in ids.chunks(NAMES_AT_ONCE) {
                let names = names(inner, &state, batch, &mut silent).await;
                let is_unnamed = |id: &&CounterDigest| selector.scope == Scope::All && !names.contains_key(*id);
                unnamed += batch.iter().filter(is_unnamed).count() as u64;
                selected.extend(batch.iter().filter(|id| selector.matches(&state, names.get(*id))));
            }
        }
    }
    let count = (selected.len() + accounts.iter().filter(|(_, is_superseded)| !is_superseded).count()) as u64;
    selected.extend(accounts.into_iter().map(|(id, _)| id));

    let reset = |counters| Write::ResetCounters { counters };
    let index = write(inner, actor, request.selector.as_ref(), &selected, reset, "reset").await?;
    tracing::info!(count, user = actor.user_uid, "counters of rate limits were reset");
    Ok(ResetRateLimitsResponse { count, index, unnamed })
}

/// Changes counters, and tells the history that they were `done`. Returns the last log index, or 0.
async fn write(
    inner: &Inner,
    actor: &Actor,
    selector: Option<&RateLimitSelector>,
    ids: &[CounterDigest],
    change: fn(Vec<CounterDigest>) -> Write,
    done: &str,
) -> Result<u64, Rejection> {
    let (mut index, named) = (0, selector.cloned().unwrap_or_default());
    // The first name tells the history whose act it is.
    let of_team =
        budget::name_of(&named.plugin).filter(|name| name::suffix(name).is_some() && named.service.is_empty());
    let names = of_team.map_or([&*named.service, &named.plugin, &named.key], |name| [name, "budget", &named.key]);
    for part in ids.chunks(RESETS_MAX) {
        let changing = inner.store.change(actor, |plan| {
            plan.key(change(part.to_vec()));
            plan.record(Subject::RateLimit.act(&names, done));
            Ok::<_, Rejection>(())
        });
        index = changing.await?.index;
    }
    Ok(index)
}

/// Unasked, nodes report what was used of a budget only seconds later.
async fn flush_budgets(inner: &Inner) {
    if inner.store.state().budgets().is_in_use() {
        usage::flush(inner).await;
    }
}

/// What these counters count. For rate limits it asks all nodes, but for those that didn't answer before.
async fn names(
    inner: &Inner,
    state: &State,
    ids: &[CounterDigest],
    silent: &mut BTreeSet<u64>,
) -> HashMap<CounterDigest, Named> {
    let mut known = HashMap::new();
    let mut question = Vec::new();
    for id in ids {
        let Some(account) = state.budgets().get(id) else {
            question.extend(id);
            continue;
        };
        known.insert(*id, Named::of(&account));
    }
    if question.is_empty() {
        return known;
    }
    for (_, outcome) in inner.store.replica.ask_unless_silent(&Question::CounterNames.with(&question), silent).await {
        // Callers report the counters that stay without a name.
        let Ok(Ok(answer)) = outcome.map(Names::decode) else { continue };
        for named in answer.names {
            if let Ok(id) = CounterDigest::try_from(named.id.as_slice()) {
                known.entry(id).or_insert(named);
            }
        }
    }
    known
}

/// Which counters are meant.
#[derive(Clone)]
struct Selector {
    scope: Scope,
    /// Whether the counters will be changed.
    is_for_change: bool,
    /// Of the Service.
    uid: Option<String>,
    plugin: String,
    key: String,
    /// The shared budgets of the selected plugins. The log names only the Service that used one first.
    shared: BTreeSet<String>,
    routes: Arc<Routes>,
}

impl Selector {
    fn of(moment: &Moment, scope: Scope, selector: Option<&RateLimitSelector>) -> Result<Self, Rejection> {
        let state = &moment.state;
        let RateLimitSelector { service, plugin, key } = selector.cloned().unwrap_or_default();
        let uid = match service.as_str() {
            "" => None,
            name => Some(scope::find(state, &scope, Kind::Service, name, "selector.service")?.uid().to_owned()),
        };
        let services =
            state.list(Kind::Service).filter(|stored| uid.as_ref().is_none_or(|uid| uid == stored.object.uid()));
        let shared = services.flat_map(|stored| shared_budgets(&stored.object, &plugin)).collect();
        Ok(Self { scope, is_for_change: false, uid, plugin, key, shared, routes: moment.routes.clone() })
    }

    /// A change reaches all counters only if it says so.
    fn for_change(
        moment: &Moment,
        actor: &Actor,
        selector: Option<&RateLimitSelector>,
        all: bool,
    ) -> Result<Self, Rejection> {
        let selector = Self { is_for_change: true, ..Self::of(moment, scope::of(actor, Role::Owner), selector)? };
        let budget = budget::name_of(&selector.plugin).map(|name| name.trim_end_matches(SHADOW_SUFFIX));
        let is_own = selector.uid.is_some() || budget.is_some_and(|name| selector.scope.has(name));
        match (selector.is_empty(), all) {
            _ if selector.scope != Scope::All && !is_own => {
                Err(scope::refusal("selector.service", "name a Service of your teams, or one of their own Budgets"))
            }
            (true, false) => Err(Rejection::at("selector", "say which counters, or that it is all of them")),
            (false, true) => Err(Rejection::at("all", "either all counters, or those that are selected")),
            _ => Ok(selector),
        }
    }

    /// The accounts that it matches, superseded ones included. Those of tasks are neither listed nor reset.
    fn accounts<'a>(&'a self, state: &'a State) -> impl Iterator<Item = (&'a CounterDigest, Arc<Account>)> {
        let accounts = state.budgets().iter().filter(|(_, account)| !account.name.is_of_task());
        accounts.filter(|(_, account)| self.matches(state, Some(&Named::of(account))))
    }

    /// The counters of rate limits, unless it names a Budget.
    fn counters<'a>(&self, state: &'a State) -> impl Iterator<Item = (&'a CounterDigest, &'a Arc<Counter>)> + use<'a> {
        budget::name_of(&self.plugin).is_none().then(|| state.grants().counters()).into_iter().flatten()
    }

    /// Says what a counter counts.
    fn name(&self, state: &State, named: Named, shown: RateLimit) -> RateLimit {
        RateLimit {
            service: name_of(state, Kind::Service, &named.service_uid),
            key: Self::readable(state, &named.key),
            plugin: match named.shared_as.as_str() {
                "" => named.plugin,
                shared_as => format!("{} (shared as {shared_as})", named.plugin),
            },
            ..shown
        }
    }

    /// A key with a name in place of its uid. A rotated API key goes by its latest Session.
    fn readable(state: &State, key: &str) -> String {
        match key.split_once(':') {
            Some(("secret", key)) => format!("secret:{}", Self::readable(state, key)),
            Some(("user", uid)) => format!("user:{}", name_of(state, Kind::User, uid)),
            Some(("key", uid)) => format!("key:{}", name_of(state, Kind::Credential, uid)),
            Some(("session", hex)) => {
                let uid = Uuid::try_parse(hex).map_or_else(|_| hex.to_owned(), |uid| uid.to_string());
                let rotated = state.rows_with_term(Kind::Credential, Term::CountedAs(&uid)).next();
                let latest = rotated.and_then(|key| state.rows_owned_by(Kind::Session, key.read().object.uid()).last());
                let name = latest.map(|session| session.read().object.name().to_owned());
                format!("session:{}", name.unwrap_or_else(|| name_of(state, Kind::Session, &uid)))
            }
            _ => key.to_owned(),
        }
    }

    fn is_empty(&self) -> bool {
        self.uid.is_none() && self.plugin.is_empty() && self.key.is_empty()
    }

    /// A team has the counters of its Services. It sees the Budgets that limit it, but can empty only its own. It only sees
    /// the counters of its keys.
    fn is_in_scope(&self, state: &State, named: &Named) -> bool {
        let real = |name: &str| name.trim_end_matches(SHADOW_SUFFIX).to_owned();
        match budget::name_of(&named.plugin).filter(|_| named.service_uid.is_empty()) {
            Some(name) if self.is_for_change => self.scope.has(&real(name)),
            Some(name) => {
                let team = self.routes.budgets.get(&real(name)).and_then(|budget| budget.limited_team());
                matches!(&self.scope, Scope::Teams(own) if team.is_some_and(|team| own.contains(team)))
            }
            None if named.plugin == KeyLimit::NAME && named.service_uid.is_empty() => {
                !self.is_for_change && self.scope.has(&Self::readable(state, &named.key))
            }
            None if named.shared_as.is_empty() => self.scope.has(&name_of(state, Kind::Service, &named.service_uid)),
            None => self.scope.has(&real(&named.shared_as)),
        }
    }

    fn matches(&self, state: &State, named: Option<&Named>) -> bool {
        if self.scope != Scope::All && !named.is_some_and(|named| self.is_in_scope(state, named)) {
            return false;
        }
        let Some(named) = named else { return self.is_empty() };
        let is_plugin = self.plugin.is_empty()
            || [&named.plugin, &named.shared_as]
                .iter()
                .any(|name| self.plugin == **name || self.plugin == name.trim_end_matches(SHADOW_SUFFIX));
        let is_key = || {
            let shown = Self::readable(state, &named.key);
            self.key == named.key || self.key == shown || shown.split_once(':').is_some_and(|(_, key)| key == self.key)
        };
        (self.uid.as_ref().is_none_or(|uid| *uid == named.service_uid) && is_plugin
            || self.shared.contains(&named.shared_as))
            && (self.key.is_empty() || is_key())
    }
}

fn shown(id: &CounterDigest, counter: &Counter, now: u64) -> RateLimit {
    let usage = counter.usage(now);
    RateLimit {
        id: format!("{:032x}", u128::from_be_bytes(*id)),
        limit: counter.limit,
        window_milliseconds: counter.window / 1_000_000,
        used: usage.spent,
        held: usage.held,
        back_in_milliseconds: usage.back_at.map(|at| at.saturating_sub(now).div_ceil(1_000_000)),
        ..RateLimit::default()
    }
}

fn shown_budget(id: &CounterDigest, account: &Account, now: u64) -> RateLimit {
    let (name, used) = (&account.name, account.used(now));
    let is_window = name.period.is_empty();
    let back_at = (is_window && used > 0).then(|| account.used_at_most_at(used - 1));
    RateLimit {
        id: format!("{:032x}", u128::from_be_bytes(*id)),
        limit: account.limit,
        window_milliseconds: if is_window { name.window / 1_000_000 } else { 0 },
        used,
        held: account.reserved(now),
        back_in_milliseconds: back_at.map(|at| at.saturating_sub(now).div_ceil(1_000_000)),
        unit: shown_unit(name.unit()).into(),
        period: name.period.clone(),
        ..RateLimit::default()
    }
}

pub(super) fn shown_unit(unit: Unit) -> rate_limit::Unit {
    match unit {
        Unit::Tokens => rate_limit::Unit::Tokens,
        Unit::MicroDollars => rate_limit::Unit::MicroDollars,
        Unit::Requests => rate_limit::Unit::Requests,
    }
}

/// The `sharedAs` of a Service's plugins with this name, or of all if it is empty.
fn shared_budgets(object: &Object, name: &str) -> Vec<String> {
    let Object::Service(service) = object else { return Vec::new() };
    let blocks = service.spec.iter().flat_map(llm::written_blocks);
    let plugins = blocks.flat_map(|(_, block)| &block.plugins).filter(|plugin| name.is_empty() || plugin.name == name);
    let shared = plugins.filter_map(|plugin| match plugin.r#type.as_ref()? {
        plugin::Type::TokenRateLimit(budget) if !budget.shared_as.is_empty() => {
            Some(counter_name(&budget.shared_as, plugin.is_shadow).to_string())
        }
        _ => None,
    });
    shared.collect()
}

#[allow(clippy::cast_precision_loss, reason = "it only orders them")]
pub(super) fn fullness(used: u64, held: u64, limit: u64) -> f64 {
    used.saturating_add(held) as f64 / limit.max(1) as f64
}

fn name_of(state: &State, kind: Kind, uid: &str) -> String {
    state.row(kind, uid).map_or_else(|| uid.to_owned(), |row| row.read().object.name().to_owned())
}
