//! What the router keeps of every Budget. A cluster may have one for each key, so the limits of those are compiled when they are used.

use std::{
    collections::VecDeque,
    sync::{Arc, Weak},
};

use arc_swap::{ArcSwapOption, Guard};
use octelium_api::{
    Object,
    budget::{Subject, counts_requests, is_only_for_models},
    core::budget::Spec,
    name, team,
};
use octelium_consensus::state::Row;
use octelium_http::memory;
use parking_lot::Mutex;

use super::{Amounts, TOTAL, as_plugin, needs_cluster_prices, parse_amount, token_limit};
use crate::{budgets::Period, router::models::Resolved};

/// What [`Amounts`] with only a total take.
const AMOUNTS_BYTES: usize = 1 << 10;

/// The lazy Budgets that have their amounts now, the oldest first. Only a miss takes the lock, and a hit leaves no trace.
static CACHED: Mutex<VecDeque<Weak<CompiledBudget>>> = Mutex::new(VecDeque::new());

/// Which requests of its subject a Budget counts, and against what.
pub struct CompiledBudget {
    /// The resource's name.
    pub name: Arc<str>,
    /// Whether it only records what it would do.
    pub is_shadow: bool,
    /// Whether its amounts are requests, and not dollars.
    pub counts_requests: bool,
    /// The log index from which the routes have it in this form.
    pub(super) revision: u64,
    pub(super) is_only_for_models: bool,
    pub(super) has_total: bool,
    pub(super) has_caps: bool,
    has_owner: bool,
    /// See [`super::TokenLimit::needs_cluster_prices`].
    pub(super) needs_cluster_prices: bool,
    subject_kind: SubjectKind,
    pub(super) subject_name: Arc<str>,
    filter: Option<Box<Filter>>,
    lazy: Option<Lazy>,
    amounts: ArcSwapOption<Amounts>,
}

#[derive(Clone, Copy)]
enum SubjectKind {
    Everyone,
    Group,
    User,
    Key,
    Team,
}

/// An empty list stands for all.
struct Filter {
    /// Full names.
    services: Box<[String]>,
    models: Box<[String]>,
}

/// Stands for the amounts of a Budget that has only a total, for one key or User.
struct Lazy {
    row: Row,
    total: u64,
    period: Period,
    first_warning: Option<u8>,
}

/// What can be told of a limit without compiling it.
pub struct Outline {
    /// In the Budget's [`super::unit`].
    pub limit: u64,
    /// The name of the current period.
    pub period: String,
    /// The lowest percentage of `warnAt`.
    pub first_warning: Option<u8>,
}

impl Lazy {
    fn new(row: Row, spec: &Spec) -> Option<Self> {
        Some(Self {
            row,
            total: parse_amount(spec, &spec.total)?,
            period: token_limit::period(&as_plugin("", spec), "").ok()?,
            first_warning: spec.warn_at.iter().map(|percent| *percent as u8).min(),
        })
    }
}

impl CompiledBudget {
    /// `object` is what `row` reads as at the log index `revision`, and `earlier` the version that it replaces.
    pub(super) fn of(row: Row, object: &Object, revision: u64, earlier: Option<&Self>) -> Option<Self> {
        let spec = spec_of(object)?;
        let (subject_kind, subject_name) = match Subject::of(spec) {
            Subject::Everyone => (SubjectKind::Everyone, ""),
            Subject::Group(name) => (SubjectKind::Group, name),
            Subject::User(name) => (SubjectKind::User, name),
            Subject::Key(name) => (SubjectKind::Key, name),
            Subject::Team(name) => (SubjectKind::Team, name),
        };
        let has_caps = !spec.per_user.is_empty() || !spec.per_end_user.is_empty();

        let has_only_total = !has_caps && spec.exceptions.is_empty();
        let is_lazy = matches!(subject_kind, SubjectKind::User | SubjectKind::Key) && has_only_total;
        let lazy = if is_lazy { Lazy::new(row, spec) } else { None };
        let mut amounts = if lazy.is_some() { None } else { compile(object, revision) };
        if let Some((amounts, earlier)) = amounts.as_mut().zip(earlier.and_then(|it| it.amounts.load_full())) {
            amounts.continue_from(&earlier);
        }

        let filter = (!spec.services.is_empty() || !spec.models.is_empty()).then(|| Filter {
            services: spec.services.iter().map(|service| name::canonical_service(service)).collect(),
            models: spec.models.as_slice().into(),
        });
        let name = Arc::<str>::from(object.name());
        Some(Self {
            subject_name: if *name == *subject_name { name.clone() } else { subject_name.into() },
            name,
            is_shadow: spec.is_shadow,
            counts_requests: counts_requests(spec),
            revision,
            is_only_for_models: is_only_for_models(spec),
            has_total: !spec.total.is_empty(),
            has_caps,
            has_owner: name::suffix(object.name()).is_some(),
            needs_cluster_prices: needs_cluster_prices(spec),
            subject_kind,
            filter: filter.map(Box::new),
            lazy,
            amounts: ArcSwapOption::from_pointee(amounts),
        })
    }

    /// Its limits. `None` if they don't compile on this node, which refuses its requests.
    ///
    /// Two calls may return two copies, so compare limits with [`super::TokenLimit::is_same`].
    #[inline]
    pub fn amounts(self: &Arc<Self>) -> Guard<Option<Arc<Amounts>>> {
        let amounts = self.amounts.load();
        if amounts.is_some() { amounts } else { Guard::from_inner(self.cache(memory::BUDGETS.bytes() / AMOUNTS_BYTES)) }
    }

    #[cold]
    pub(super) fn cache(self: &Arc<Self>, cached_max: usize) -> Option<Arc<Amounts>> {
        let lazy = self.lazy.as_ref()?;
        let amounts = Arc::new(compile(&lazy.row.read().object, self.revision)?);
        self.amounts.store(Some(amounts.clone()));

        let mut cached = CACHED.lock();
        cached.push_back(Arc::downgrade(self));
        let oldest = if cached.len() > cached_max { cached.pop_front() } else { None };
        drop(cached);
        if let Some(evicted) = oldest.and_then(|oldest| oldest.upgrade()) {
            evicted.amounts.store(None);
        }
        Some(amounts)
    }

    /// That of the limit that holds for the account with this readable key.
    pub fn outline(&self, key: &str, unix_nanos: i64) -> Option<Outline> {
        if let Some(lazy) = &self.lazy {
            return (key.strip_prefix(TOTAL) == Some(&self.subject_name)).then(|| Outline {
                limit: lazy.total,
                period: lazy.period.name_at(unix_nanos),
                first_warning: lazy.first_warning,
            });
        }

        let amounts = self.amounts.load();
        let terms = &amounts.as_deref()?.of_account(key, unix_nanos)?.budget;
        let first_warning = terms.warn_at.iter().copied().min();
        Some(Outline { limit: terms.limit, period: terms.period.name_at(unix_nanos), first_warning })
    }

    /// Whose requests it counts.
    pub fn subject(&self) -> Subject<'_> {
        match self.subject_kind {
            SubjectKind::Everyone => Subject::Everyone,
            SubjectKind::Group => Subject::Group(&self.subject_name),
            SubjectKind::User => Subject::User(&self.subject_name),
            SubjectKind::Key => Subject::Key(&self.subject_name),
            SubjectKind::Team => Subject::Team(&self.subject_name),
        }
    }

    /// See [`octelium_api::budget::limited_team`].
    pub fn limited_team(&self) -> Option<&str> {
        self.owner().or(self.subject().team())
    }

    /// The team that can change it.
    pub(super) fn owner(&self) -> Option<&str> {
        self.has_owner.then(|| name::suffix(&self.name))?
    }

    pub(super) fn has_enforced_total(&self) -> bool {
        self.has_total && !self.is_shadow
    }

    pub(super) fn services(&self) -> &[String] {
        self.filter.as_ref().map_or(&[], |filter| &filter.services)
    }

    /// The models that it lists. Without any, it counts all.
    pub fn models(&self) -> &[String] {
        self.filter.as_ref().map_or(&[], |filter| &filter.models)
    }

    /// Whether it counts requests to the Service with this full name.
    pub(super) fn covers_service(&self, service: &str) -> bool {
        self.services().is_empty() || self.services().iter().any(|name| name == service)
    }

    /// Whether it counts all requests for this name, whichever model serves them.
    pub fn covers_name(&self, asked: &str) -> bool {
        team::covers(self.models(), asked)
    }

    /// Whether it lists this model, by any name.
    pub fn lists(&self, model: &Resolved<'_>) -> bool {
        self.models().iter().any(|listed| model.is_behind(listed))
    }
}

fn spec_of(object: &Object) -> Option<&Spec> {
    let Object::Budget(budget) = object else { return None };
    budget.spec.as_ref()
}

fn compile(object: &Object, revision: u64) -> Option<Amounts> {
    let name = object.name();
    let amounts = Amounts::compile(name, spec_of(object)?, revision);
    amounts.inspect_err(|errors| tracing::error!(budget = name, ?errors, "a Budget is invalid on this node")).ok()
}
