//! Models that their providers retire within a month, or have retired, while a target names them or somebody calls them.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    hash::{DefaultHasher, Hash, Hasher},
    io,
    sync::Arc,
};

use octelium_actors::router::{
    Route, Routes,
    models::{Target, retirement::Retirement},
};
use octelium_api::{Kind, core::event::Type};
use octelium_consensus::{
    State,
    seal::head,
    state::{
        keyspace::PRICES,
        usage::{Labels, OTHER, Selection, Span},
    },
};

use super::{
    found::{Found, Problem},
    words,
};
use crate::Inner;

const DAY_SECONDS: i64 = 86_400;
/// So many days before its end, a model is announced.
const NOTICE_DAYS: i64 = 31;
/// Whoever has called it within so many days still uses it.
const USE_DAYS: u32 = 7;
/// An event names so many callers, which leaves room for its advice.
const NAMED_MAX: usize = 6;
/// The callers of one model that are told apart.
const CALLERS_MAX: usize = 1_000;
/// So many rows of usage take as long to read as one resource.
const ROWS_PER_RESOURCE: usize = 20;

/// A model at one provider of a Service.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Subject {
    service: String,
    provider: String,
    model: String,
}

/// What depends on a [`Subject`].
struct Uses<'r> {
    route: &'r Route,
    retirement: Retirement,
    /// The Service's names that have it as a target.
    names: BTreeSet<&'r str>,
    /// The requests of each key or User.
    callers: HashMap<String, u64>,
    has_more_callers: bool,
}

struct Search<'r> {
    routes: &'r Routes,
    unix: i64,
    subjects: BTreeMap<Subject, Uses<'r>>,
    rows: usize,
}

pub(super) fn version(_: &Inner, state: &State) -> u64 {
    let mut hasher = DefaultHasher::new();
    (state.changed_index(Kind::Service), state.key(PRICES).map(|sealed| head(sealed))).hash(&mut hasher);
    hasher.finish()
}

pub(super) fn read(inner: &Arc<Inner>, state: &State, found: &mut Found) {
    let routes = inner.store.views.routes.load_full();
    let unix = inner.store.now().unix();
    let mut search = Search { routes: &routes, unix, subjects: BTreeMap::new(), rows: 0 };

    let has_tables = search.add_targets();
    let has_usage = search.add_calls(state).is_ok();
    if !has_tables || !has_usage || state.changed_index(Kind::Service) > routes.index {
        found.incomplete.push(Type::ModelRetiring);
    }

    found.decoded += search.rows / ROWS_PER_RESOURCE;
    for (subject, uses) in &search.subjects {
        report(subject, uses, unix, found);
    }
}

impl<'r> Search<'r> {
    /// `None` if the model's end is far.
    fn add(&mut self, route: &'r Route, target: &Target, retirement: Retirement) -> Option<(Subject, &mut Uses<'r>)> {
        if retirement.days_left(self.unix) > NOTICE_DAYS {
            return None;
        }
        let subject = Subject {
            service: route.reference.name.clone(),
            provider: target.provider.to_string(),
            model: retirement.model.clone(),
        };
        let uses = self.subjects.entry(subject.clone()).or_insert_with(|| Uses {
            route,
            retirement,
            names: BTreeSet::new(),
            callers: HashMap::new(),
            has_more_callers: false,
        });
        Some((subject, uses))
    }

    /// Returns whether all tables could be read.
    fn add_targets(&mut self) -> bool {
        let routes = self.routes;
        let mut has_tables = true;
        for route in routes.hosted().chain(routes.routed.values()) {
            let Some(service) = &route.llm else { continue };
            let Ok(tables) = service.prices.tables() else {
                has_tables = false;
                continue;
            };
            for (entry, target, retirement) in route.models().flat_map(|models| models.retirements(tables)) {
                if let Some((_, uses)) = self.add(route, target, retirement) {
                    uses.names.insert(&entry.name);
                }
            }
        }
        has_tables
    }

    /// The subject that a row of usage is about, if any.
    fn add_called(&mut self, labels: &Labels) -> Option<Subject> {
        let routes = self.routes;
        let route = routes.service(&labels.service).or_else(|| routes.routed.get(&labels.service))?;
        let tables = route.llm.as_ref()?.prices.tables().ok()?;
        let entries = route.models().filter_map(|models| models.find(&labels.model));
        let mut targets = entries.flat_map(|entry| &entry.targets).filter(|it| *it.config.name == *labels.provider);
        targets.find_map(|target| {
            let retirement = target.retirement(&target.model_for(&labels.model), tables)?;
            Some(self.add(route, target, retirement)?.0)
        })
    }

    fn add_calls(&mut self, state: &State) -> io::Result<()> {
        let today = u32::try_from(self.unix / DAY_SECONDS).unwrap_or_default();
        let days = today.saturating_sub(USE_DAYS)..=today;
        let by_model =
            Selection { days, needs_days: true, needs_users: false, needs_models: true, needs_end_users: false };

        // The rows without Users are few, and usually show that the others needn't be read.
        let mut called = HashMap::new();
        state.usage().scan(&by_model, |labels, _, span| {
            self.rows += 1;
            let is_of_model = span == Span::Day && labels.operation().is_none() && labels.model != OTHER;
            if let Some(subject) = is_of_model.then(|| self.add_called(labels)).flatten() {
                called.insert([labels.service.clone(), labels.provider.clone(), labels.model.clone()], subject);
            }
        })?;
        if called.is_empty() {
            return Ok(());
        }

        let mut names = <[String; 3]>::default();
        state.usage().scan(&Selection { needs_users: true, ..by_model }, |labels, sums, span| {
            self.rows += 1;
            names
                .iter_mut()
                .zip([&labels.service, &labels.provider, &labels.model])
                .for_each(|(to, from)| to.clone_from(from));
            let uses = called.get(&names).and_then(|subject| self.subjects.get_mut(subject));
            if let Some(uses) = uses.filter(|_| span == Span::Day) {
                uses.add_caller(labels, sums.requests);
            }
        })
    }
}

impl Uses<'_> {
    fn add_caller(&mut self, labels: &Labels, requests: u64) {
        // A team doesn't see what an earlier team of its name has left.
        let team = self.route.confinement.as_ref().map(|it| it.team().ledger_uid);
        if team.is_some_and(|uid| uid != labels.service_team_uid) {
            return;
        }

        let caller = match (&*labels.key, &*labels.user) {
            ("", "") => "anonymous callers".to_owned(),
            ("" | OTHER, OTHER) => "others".to_owned(),
            ("" | OTHER, user) => format!("User {user}"),
            (key, user) if key == user => format!("key {key}"),
            (key, user) => format!("key {key} of {user}"),
        };
        if self.callers.len() < CALLERS_MAX || self.callers.contains_key(&caller) {
            let sum = self.callers.entry(caller).or_default();
            *sum = sum.saturating_add(requests);
        } else {
            self.has_more_callers = true;
        }
    }

    /// A sentence with the busiest callers.
    fn callers(&self) -> String {
        let mut all: Vec<_> = self.callers.iter().collect();
        all.sort_unstable_by_key(|&(caller, requests)| (std::cmp::Reverse(requests), caller));
        let named: Vec<_> = all.iter().take(NAMED_MAX).map(|(caller, _)| words::plain(caller, 80)).collect();
        let more = match all.len() - named.len() {
            _ if all.is_empty() => return format!("No call has reached it in the last {USE_DAYS} days."),
            0 => String::new(),
            more if self.has_more_callers => format!(" and over {more} more"),
            more => format!(" and {more} more"),
        };
        format!("Called in the last {USE_DAYS} days by {}{more}.", named.join(", "))
    }
}

fn report(Subject { service, provider, model }: &Subject, uses: &Uses<'_>, unix: i64, found: &mut Found) {
    if uses.names.is_empty() && uses.callers.is_empty() {
        return;
    }

    let has_ended = uses.retirement.days_left(unix) <= 0;
    let advice = match uses.names.is_empty() {
        true => "Tell its callers to ask for a newer model.".to_owned(),
        false => {
            format!("Choose a newer target for {}.", words::some(uses.names.iter().map(|name| format!("model {name}"))))
        }
    };
    let problem = format!("retirement/{}/{provider}/{model}", uses.route.uid).replace('#', "%23");
    found.add(Problem {
        kind: Type::ModelRetiring,
        key: format!("{problem}#{}", if has_ended { "ended" } else { "due" }),
        is_critical: has_ended && !uses.callers.is_empty(),
        team: uses.route.team().unwrap_or_default(),
        subject: service,
        title: format!(
            "Model {provider}/{} of Service {} {}",
            words::foreign(model),
            words::service(service),
            uses.retirement.predicate(unix)
        ),
        detail: format!("The date is the catalog's. {advice} {}", uses.callers()),
        path: &words::service_page(service),
    });
}
