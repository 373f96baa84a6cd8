//! Which models a caller can ask a Service for. The router resolves each name, and the rules are asked about it.

use std::collections::{BTreeMap, BTreeSet};

use octelium_actors::{
    reach::{Caller, Late, Model, Query, Reached},
    router::{Choice, Route, models::Resolved},
    sessions::limits::covers_model,
};
use tonic::Code;

use super::{
    Compiled,
    grants::Review,
    selection::Selection,
    ways::Way,
    words::{Words, listed},
};
use crate::change::rejection::Rejection;

/// Stands for the requests that name no model.
pub const NO_MODEL: &str = "";
/// About what a name takes among [`Models`].
const NAME_BYTES: usize = 256;

/// The names that a caller can ask for.
pub type Models = BTreeMap<String, Usable>;

pub struct Usable {
    /// The providers' models that the name leads this caller to, like `openai/gpt-5`.
    pub served: BTreeSet<String>,
    pub reached: Reached,
}

/// The names that a Service is asked about.
#[derive(Clone, Default)]
pub struct Names {
    /// Those of its `models`, with their wildcards.
    pub written: BTreeSet<String>,
    /// Names within the wildcards that may fare differently.
    pub others: BTreeSet<String>,
}

impl Names {
    pub fn of(route: &Route, wanted: Option<&str>) -> Self {
        let entries = || route.models().flat_map(|models| &models.routes);
        let mut written: BTreeSet<_> = entries().map(|entry| entry.name.to_string()).collect();
        written.extend(has_unknown_models(route).then(|| "*".to_owned()));

        let special = entries().filter(|entry| entry.has_allow || wanted.is_some()).map(|entry| &*entry.name);
        let behind = special.chain(wanted).flat_map(|name| route.resolve(name));
        let mut others = BTreeSet::new();
        for model in behind.filter(|model| wanted.is_none_or(|wanted| model.is_behind(wanted))) {
            for entry in model.models.routes.iter().filter(|entry| entry.prefix().is_some()) {
                let targets =
                    entry.targets.iter().filter(|it| !it.has_one_model && it.provider == model.target.provider);
                others.extend(targets.filter_map(|target| target.asked_for(entry, &model.sent)));
            }
        }
        Self { written, others }
    }

    /// Adds those of the same Service on the other side of a change. A wildcard here may match an alias there, but no provider knows it.
    pub fn add(&mut self, other: &Self, of_other: &Route) {
        let is_real = |name: &&String| of_other.resolve(name).any(|model| name.ends_with(&*model.sent));
        self.others.extend(other.written.iter().filter(is_real).chain(&other.others).cloned());
    }
}

fn has_unknown_models(route: &Route) -> bool {
    route.models().next().is_none() || route.rules.iter().any(|rule| matches!(rule.choice, Choice::Generated(_)))
}

/// A misspelled model must not read as one that nobody can call.
pub fn require_served(compiled: &Compiled, selection: &Selection) -> Result<(), Rejection> {
    let Some(wanted) = selection.model.as_deref() else { return Ok(()) };
    let may_serve = |route: &Route| {
        let mut names = route.models().flat_map(|models| &models.routes).map(|entry| &*entry.name).chain([wanted]);
        !selection.may_get(&route.service.stored().object)
            || has_unknown_models(route)
            || names.any(|name| route.resolve(name).any(|model| model.is_behind(wanted)))
    };
    if selection.routes(compiled).iter().any(|route| may_serve(route)) {
        return Ok(());
    }

    let place =
        selection.service.as_ref().map_or_else(|| "no Service has a".to_owned(), |it| format!("Service `{it}` has no"));
    Err(Rejection::new(Code::NotFound, format!("{place} model `{wanted}`; `octeliumctl get models` lists them")))
}

/// Equal for callers who can use the same models.
#[derive(PartialEq, Eq, Hash)]
pub struct CacheKey {
    target: usize,
    outlook: usize,
    digests: [u64; 2],
    unknown: Option<&'static str>,
    scope: [Vec<String>; 2],
    has_tools: bool,
}

/// One caller at one Service.
struct Case<'c> {
    caller: &'c Caller,
    query: Query<'c>,
    way: &'c Way,
    /// For any model.
    reached: Reached,
    /// The models of its scope, and those on either side of a change.
    scope: &'c [String],
    compared: &'c [String],
    /// Whether the words are about single models, so that written rules know them.
    is_exact: bool,
}

impl Review<'_> {
    /// Adds the models to what `query` has found, and drops the Services that have none for the caller.
    pub fn with_models(
        &mut self,
        caller: &Caller,
        query: Query<'_>,
        way: &Way,
        found: &[Reached],
    ) -> Result<Vec<Reached>, Late> {
        let touched = self.compiled.touched.as_deref();
        let scope = if way.is_hidden { &[] } else { way.scope().models };
        let compared = touched.zip(way.key.as_ref()).and_then(|(touched, key)| touched.keys.get(key));
        let compared = compared.map_or(&[][..], Vec::as_slice);
        let is_exact = self.selection.model.is_some() || !scope.is_empty();

        let mut all = Vec::with_capacity(found.len());
        for &reached in found {
            let target = &self.targets[reached.target];
            let tells_apart = target.names.is_some() && (touched.is_some() || target.route.model_allows().is_some());
            if tells_apart || is_exact && target.route.llm.is_some() {
                all.extend(self.cached(&Case { caller, query, way, reached, scope, compared, is_exact })?);
            } else {
                all.push(reached);
            }
        }
        Ok(all)
    }

    fn cached(&mut self, case: &Case<'_>) -> Result<Option<Reached>, Late> {
        let Reached { target, outlook, digest, content, .. } = case.reached;
        // Only comparisons have the digests that tell callers with one condition apart.
        let lacks_digest = self.compiled.touched.is_none() && !self.words[outlook].condition.is_empty();
        if case.is_exact && lacks_digest || !case.way.credential.team.is_empty() {
            return self.ask_each(case);
        }

        let scope = [case.scope, case.compared].map(<[String]>::to_vec);
        let has_tools = !case.way.scope().tools.is_empty();
        let key = CacheKey { target, outlook, digests: [digest, content], unknown: case.caller.part, scope, has_tools };
        if let Some(known) = self.by_model.get(&key) {
            return Ok(*known);
        }
        let reached = self.ask_each(case)?;
        self.by_model.insert(key, reached);
        Ok(reached)
    }

    fn ask_each(&mut self, case: &Case<'_>) -> Result<Option<Reached>, Late> {
        let route = self.targets[case.reached.target].route.clone();
        let Names { mut written, mut others } = self.targets[case.reached.target].names.clone().unwrap_or_default();
        written.extend(case.scope.iter().cloned());
        others.extend(case.compared.iter().cloned());
        if let Some(wanted) = &self.selection.model {
            written.append(&mut others);
            written.insert(wanted.clone());
        }

        // With only tools, a key calls no model.
        let has_tools = route.mcp.is_some() && !case.way.scope().tools.is_empty();
        let is_in_scope =
            |name: &&String| covers_model(case.scope, &route, name) && !(has_tools && case.scope.is_empty());
        let mut summary = Summary::default();
        let mut models = Models::new();
        for name in written.union(&others).filter(is_in_scope) {
            let Some(served) = self.served(case, name) else { continue };
            let found = if served.is_empty() { None } else { self.ask(case, name, case.is_exact)? };
            match found {
                Some(reached) if written.contains(name) => summary.admitted.push((name, reached.outlook)),
                None if written.contains(name) => summary.denied.push(name),
                None => summary.others_denied.push(name),
                Some(_) => {}
            }
            if found.is_some() && self.compiled.touched.is_some() {
                models.extend(self.ask(case, name, true)?.map(|reached| (name.clone(), Usable { served, reached })));
            }
        }

        let has_more = self.selection.model.is_none() && (case.scope.is_empty() || has_tools);
        let without_model = if has_more { self.ask(case, NO_MODEL, false)? } else { None };
        if let Some(reached) = without_model.filter(|_| route.llm.as_ref().is_some_and(|llm| !llm.is_exclusive)) {
            models.insert(NO_MODEL.to_owned(), Usable { served: BTreeSet::new(), reached });
        }

        let is_general =
            case.scope.is_empty() && (without_model.is_some() || case.is_exact && summary.denied.is_empty());
        let fallback = || without_model.map(|reached| self.words[reached.outlook].clone());
        let Some(mut words) = summary.words(&self.words).or_else(fallback) else { return Ok(None) };
        words.limit(&summary.limit(is_general));

        self.spend(models.len() * NAME_BYTES + words.bytes())?;
        self.models.push(models);
        Ok(Some(Reached { outlook: self.number(words), models: Some(self.models.len() - 1), ..case.reached }))
    }

    /// The selected models behind a name that no `allow` keeps from the caller. `None` if it leads to no selected model at all.
    fn served(&self, case: &Case<'_>, name: &str) -> Option<BTreeSet<String>> {
        let target = &self.targets[case.reached.target];
        let wanted = self.selection.model.as_deref();
        if target.names.is_none() || has_unknown_models(&target.route) && target.route.resolve(name).next().is_none() {
            return wanted.is_none_or(|wanted| wanted == name).then(|| [name.to_owned()].into());
        }

        let mut all =
            target.route.resolve(name).filter(|it| wanted.is_none_or(|wanted| it.is_behind(wanted))).peekable();
        all.peek()?;
        let may_use = |model: &Resolved<'_>| {
            case.caller.part.is_some()
                || self.reach.may_use(case.caller, &case.way.credential.team, case.reached.target, model)
        };
        Some(all.filter(may_use).map(|model| format!("{}/{}", model.target.provider, model.sent)).collect())
    }

    fn ask(&mut self, case: &Case<'_>, name: &str, is_exact: bool) -> Result<Option<Reached>, Late> {
        let words = &self.words[case.reached.outlook];
        if words.is_always() && words.marks.is_empty() {
            return Ok(Some(case.reached));
        }
        let model = Some(Model { name, is_exact });
        Ok(self.find(case.caller, Query { targets: &[case.reached.target], model, ..case.query })?.pop())
    }
}

/// What words say of a caller's models.
#[derive(Default)]
struct Summary<'n> {
    /// With the numbers of their words.
    admitted: Vec<(&'n str, usize)>,
    denied: Vec<&'n str>,
    /// Those of [`Names::others`].
    others_denied: Vec<&'n str>,
}

impl Summary<'_> {
    /// `is_general`: the caller isn't admitted model by model.
    fn limit(&self, is_general: bool) -> String {
        let admitted: Vec<_> = self.admitted.iter().map(|(name, _)| *name).collect();
        let starts: Vec<_> = admitted.iter().filter_map(|name| name.strip_suffix('*')).collect();
        let mut within = [&self.denied[..], &self.others_denied].concat();
        within.retain(|name| starts.iter().any(|start| name.starts_with(start)));

        match (is_general, if is_general && !self.denied.is_empty() { &self.denied[..] } else { &within }) {
            _ if admitted.is_empty() => "no models".to_owned(),
            (true, []) => String::new(),
            (true, denied) => format!("all models except {}", denied.join(", ")),
            (false, []) => format!("only {}", listed("model", &admitted)),
            (false, denied) => format!("only {} except {}", listed("model", &admitted), denied.join(", ")),
        }
    }

    /// The rules and conditions of the admitted models, if there are any.
    fn words(&self, all: &[Words]) -> Option<Words> {
        let mut rules = BTreeSet::new();
        let mut conditions = BTreeMap::<_, Vec<_>>::new();
        for &(name, outlook) in &self.admitted {
            rules.insert(all[outlook].rule.as_str());
            conditions.entry(all[outlook].summary()).or_default().push(name);
        }

        let mut words = all[self.admitted.first()?.1].clone();
        if conditions.len() > 1 {
            let each = conditions.iter().map(|(access, names)| format!("{} {access}", listed("model", names)));
            words = Words { limits: each.collect::<Vec<_>>().join("; "), ..Words::default() };
        }
        words.has_code = self.admitted.iter().any(|(_, outlook)| all[*outlook].has_code);
        words.is_abridged = self.admitted.iter().any(|(_, outlook)| all[*outlook].is_abridged);
        Some(Words { rule: Vec::from_iter(rules).join("; "), ..words })
    }
}
