//! The `allow`s of providers and models. Each guards [providers' models](super::identity), whichever name leads there. A call skips
//! the targets that its caller may not use, and is denied if none is left.

use std::{cell::LazyCell, sync::Arc};

use hashbrown::{HashMap, HashSet};
use octelium_api::{
    allow::{self, OfModels},
    core::service::{Spec, spec},
    validate::Violation,
};
use octelium_policy::{Asked, Budget, Condition, Context, EvalError, Policy, ServiceView, Value};

use super::{
    AnyModel, ModelRoute, Models, Resolved, Target,
    compile::violations,
    identity::{Pattern, key},
};
use crate::{
    router::Route,
    sessions::{SessionEntry, UserEntry},
};

/// The most pairs of a target and a guarded one at the same provider. Their number grows with the square of a Service's size.
const PAIRS_MAX: usize = 1 << 20;

/// Those of one Service.
#[derive(Default)]
pub struct Allows {
    all: Vec<Allow>,
    /// Places in `all`.
    by_path: HashMap<Box<str>, usize>,
    /// The teams that the Service's own `allow` lists.
    pub(crate) teams_of_service: Vec<String>,
}

struct Allow {
    path: Box<str>,
    callers: Condition,
    lists: spec::Allow,
    holder: Holder,
}

enum Holder {
    Provider(Box<str>),
    /// With those of its targets that it also guards under other names.
    Model(Arc<ModelRoute>, Vec<Arc<Target>>),
}

/// A model that leads to a target of another model, whose `allow` therefore applies to it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Overlap {
    /// The path of that `allow`.
    pub path: String,
    /// The name of the model, which may be a wildcard.
    pub model: String,
}

impl Allows {
    /// `models` are those of `spec.config`.
    pub(in crate::router) fn compile(written: &Spec, models: &Models) -> Result<Self, Vec<Violation>> {
        // Providers' own wildcards follow the written models.
        let count = written.config.as_ref().and_then(allow::llm_block).map_or(0, |block| block.models.len());
        let open = LazyCell::new(|| {
            let entries = models.routes.iter().take(count).filter(|entry| !entry.has_allow);
            entries.flat_map(|entry| entry.targets.iter().map(|target| key(entry, target))).collect::<HashSet<_>>()
        });

        let mut all = Vec::new();
        for OfModels { path, allow, name, is_provider } in allow::of_models(written) {
            let holder = match models.routes.iter().find(|entry| !is_provider && *entry.name == *name) {
                // A fallback to everybody's model doesn't take that away from everybody.
                Some(entry) => {
                    let guarded = entry
                        .targets
                        .iter()
                        .enumerate()
                        .filter(|(place, it)| *place == 0 || !open.contains(&key(entry, it)));
                    Holder::Model(entry.clone(), guarded.map(|(_, target)| target.clone()).collect())
                }
                None => Holder::Provider(name.into()),
            };
            let callers = Condition::compile(&allow::caller_in(allow), &path).map_err(violations)?;
            all.push(Allow { path: path.into(), callers, lists: allow.clone(), holder });
        }

        if pairs(&all, models) > PAIRS_MAX {
            let message =
                "the `allow`s of its models guard too many targets; put them on providers, or split the Service";
            return Err(vec![Violation { path: "spec.config".to_owned(), message: message.to_owned() }]);
        }

        let by_path = all.iter().enumerate().map(|(place, allow)| (allow.path.clone(), place)).collect();
        let teams_of_service = written.allow.as_ref().map(|allow| allow.teams.clone()).unwrap_or_default();
        Ok(Self { all, by_path, teams_of_service })
    }

    /// Whether no provider or model has one.
    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    fn get(&self, path: &str) -> Option<&Allow> {
        self.by_path.get(path).map(|place| &self.all[*place])
    }

    /// Whether each one that guards the model lists the caller.
    fn admit(&self, model: &Resolved<'_>, context: &Context<'_>) -> Result<bool, EvalError> {
        for allow in self.all.iter().filter(|allow| allow.guards(model)) {
            if !allow.callers.evaluate(context, None, &mut Budget::new())? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Whether the one with this path guards any model at that provider.
    pub(super) fn guards_any(&self, path: &str, any: &AnyModel<'_>) -> bool {
        self.get(path).is_some_and(|allow| match &allow.holder {
            Holder::Provider(_) => allow.is_of_provider(any.target),
            Holder::Model(_, guarded) => guarded.iter().any(|target| any.shares_provider(target)),
        })
    }

    pub(in crate::router) fn overlaps(&self, models: &Models) -> Vec<Overlap> {
        let mut found = Vec::new();
        for entry in &models.routes {
            let reaches = |allow: &&Allow| {
                !allow.is_of(entry) && entry.targets.iter().any(|target| allow.covers(entry, target, |_| true))
            };
            found.extend(
                self.all
                    .iter()
                    .filter(reaches)
                    .map(|it| Overlap { path: it.path.to_string(), model: entry.name.to_string() }),
            );
        }
        found
    }
}

fn pairs(allows: &[Allow], models: &Models) -> usize {
    let mut by_provider = HashMap::<&str, usize>::new();
    for allow in allows {
        let Holder::Model(_, guarded) = &allow.holder else { continue };
        guarded.iter().for_each(|target| *by_provider.entry(&target.provider).or_default() += 1);
    }
    models.routes.iter().flat_map(|entry| &entry.targets).filter_map(|target| by_provider.get(&*target.provider)).sum()
}

impl Allow {
    /// Whether it lists the User whatever their teams are.
    fn lists_directly(&self, user: &UserEntry) -> bool {
        let address = user.resource().and_then(|user| user.spec.as_ref()).map_or("", |spec| &spec.email);
        self.lists.logged_in
            || self
                .lists
                .users
                .iter()
                .any(|listed| *listed == user.reference.name || listed.eq_ignore_ascii_case(address))
            || user.group_names().any(|group| self.lists.groups.iter().any(|listed| listed == group))
    }

    fn is_of(&self, entry: &ModelRoute) -> bool {
        entry.has_allow && matches!(&self.holder, Holder::Model(own, _) if own.name == entry.name)
    }

    fn is_of_provider(&self, target: &Target) -> bool {
        matches!(&self.holder, Holder::Provider(name) if *name == target.provider)
    }

    fn guards(&self, Resolved { entry, target, sent, .. }: &Resolved<'_>) -> bool {
        let is_matched = |part: Pattern<'_>| {
            let matched = Pattern::of(entry, target).within(Pattern::Name(sent));
            matches!(matched, Some(Pattern::Name(matched)) if part.has(matched))
        };
        self.is_of(entry) || self.is_of_provider(target) || self.covers(entry, target, is_matched)
    }

    /// Whether a model's `allow` extends to the target of another entry. That one's own `allow` replaces it, except for a part of a
    /// wildcard.
    fn covers(&self, entry: &ModelRoute, target: &Target, is_in_part: impl Fn(Pattern<'_>) -> bool) -> bool {
        let Holder::Model(own, guarded) = &self.holder else { return false };
        let reached = Pattern::of(entry, target);
        let mut guarded = guarded.iter().filter(|it| it.provider == target.provider).map(|it| Pattern::of(own, it));
        guarded.any(|it| if it == reached { !entry.has_allow } else { reached.within(it).is_some_and(&is_in_part) })
    }
}

impl Route {
    /// Those of its providers and models, if it has any.
    #[inline]
    pub fn model_allows(&self) -> Option<&Allows> {
        Some(&self.llm.as_ref()?.allows).filter(|allows| !allows.is_empty())
    }

    /// Whether no `allow` keeps the caller from a provider's model. A key for one team counts only as that team's, since that pays.
    #[inline]
    pub fn may_use(&self, model: &Resolved<'_>, session: Option<&SessionEntry>, context: &Context<'_>) -> bool {
        self.model_allows().is_none_or(|allows| {
            let own = session.filter(|session| !session.credential.team.is_empty());
            let own = own
                .map(|session| Value::list(session.principal.teams().map(|team| Value::string(team.name)).collect()));
            let teams = own.as_ref().map_or(context.teams, |own| Some(own));
            allows.admit(model, &Context { teams, ..*context }) == Ok(true)
        })
    }

    /// The same, and whether it is open to the caller's marks, and its target's `condition` could hold in a `context` without a prompt.
    pub fn may_serve(&self, model: &Resolved<'_>, session: Option<&SessionEntry>, context: &Context<'_>) -> bool {
        let could_hold = |condition: &Condition| condition.evaluate(context, None, &mut Budget::new()) != Ok(false);
        model.target.condition.as_ref().is_none_or(could_hold)
            && session.is_none_or(|session| model.target.config.closing_mark(session.marks()).is_none())
            && self.may_use(model, session, context)
    }

    /// What the decision takes a name for, which doesn't know the configuration: the default's models, or else all others'.
    pub(crate) fn resolve_for_decision<'a>(&'a self, asked: &'a str) -> impl Iterator<Item = Resolved<'a>> {
        let count = self.default_entry(asked).map_or(usize::MAX, |entry| entry.targets.len());
        self.resolve(asked).take(count)
    }

    fn default_entry(&self, asked: &str) -> Option<&Arc<ModelRoute>> {
        self.config.as_ref()?.models.as_ref()?.find(asked)
    }

    /// How well the `allow`s of a model admit a team, as the place of the first target that lists it and then by how many do.
    /// Less is better. `None` if none does before a target for which the User needs no team.
    pub(crate) fn rank_of_team(&self, asked: &str, user: &UserEntry, team: &str) -> Option<(usize, usize)> {
        let allows = self.model_allows()?;
        for (place, model) in self.resolve_for_decision(asked).enumerate() {
            let mut guards = allows.all.iter().filter(|allow| allow.guards(&model));
            let listing = guards.clone().filter(|allow| allow.lists.teams.iter().any(|listed| listed == team)).count();
            if listing > 0 {
                return Some((place, guards.count() - listing));
            }
            if guards.all(|allow| allow.lists_directly(user)) {
                break;
            }
        }
        None
    }
}

impl ServiceView for Route {
    fn policies(&self) -> &[Arc<Policy>] {
        &self.policies
    }

    fn has_egress(&self) -> bool {
        !self.egress.is_empty()
    }

    fn opens(&self, field: &str, asked: &str) -> bool {
        let Some((allows, entry)) = self.model_allows().zip(self.default_entry(asked)) else { return false };
        let is_guarded = |target: &Arc<Target>| allows.all.iter().any(|allow| allow.is_of_provider(target));
        allows.get(field).is_some_and(|allow| match entry.has_allow {
            true => allow.is_of(entry),
            false => entry.targets.iter().any(|it| allow.is_of_provider(it)) && entry.targets.iter().all(is_guarded),
        })
    }

    fn closes(&self, field: &str, asked: &str, context: &Context<'_>) -> Result<bool, EvalError> {
        // Only a Service that didn't compile lacks it.
        let Some((allows, allow)) = self.model_allows().and_then(|all| Some((all, all.get(field)?))) else {
            return Ok(true);
        };
        let mut models = self.resolve_for_decision(asked);
        if !models.next().is_some_and(|first| allow.guards(&first)) {
            return Ok(false);
        }

        for other in models.filter(|other| !allow.guards(other)) {
            if allows.admit(&other, context)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn provider_models(&self, asked: &str) -> Value {
        Route::provider_models(self, asked)
    }

    fn lists(&self, names: &[String], asked: Asked<'_>) -> bool {
        Route::lists(self, names, asked)
    }
}
