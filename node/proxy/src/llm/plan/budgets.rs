//! Which Budgets count a call. One that lists models counts only the attempts that those models serve.

use std::{
    cell::Cell,
    rc::Rc,
    sync::{Arc, atomic::Ordering::Relaxed},
};

use octelium_actors::router::{
    aliases::Serving,
    models::{
        Funding, ModelRoute, Resolved, TokenLimit,
        budget::{CompiledBudget, Selected, Spender},
    },
};
use octelium_api::usage::TEAM_PAYER;
use octelium_policy::{Budget, Context};
use smallvec::SmallVec;

use super::Candidate;
use crate::{
    budgets::{Limits, limits_of},
    llm::{ModelContext, prepared::Prepared},
    memo::Memo,
    respond::Rejection,
};

/// The accounts of a caller's last call. `None` if they were invalid, or differed between its targets.
pub(in crate::llm) type AccountsMemo = Memo<Terms, Option<Charged>>;

/// What the accounts depend on, beside what their [`Prepared`] stands for.
#[derive(PartialEq)]
pub(in crate::llm) struct Terms {
    /// The address of each target, and its name of the model.
    targets: SmallVec<(usize, Arc<str>), 2>,
    /// They decide which Group pays, and change without a new Session.
    group_sizes: SmallVec<usize, 4>,
}

/// Who pays for a call, and which of its tasks' and Budgets' limits count it.
#[derive(Clone)]
pub(in crate::llm) struct Charged {
    /// The Group that pays unless a team does, or empty.
    pub group: Rc<str>,
    /// `team:NAME`, or else that Group.
    pub payer: Rc<str>,
    pub limits: Limits,
    pub shadow_limits: Limits,
}

impl PartialEq for Charged {
    fn eq(&self, other: &Self) -> bool {
        let are_same = |own: &Limits, others: &Limits| {
            own.len() == others.len()
                && own.iter().zip(others).all(|(own, other)| own.0.is_same(&other.0) && own.1 == other.1)
        };
        (&self.group, &self.payer) == (&other.group, &other.payer)
            && are_same(&self.limits, &other.limits)
            && are_same(&self.shadow_limits, &other.shadow_limits)
    }
}

/// Which of a call's limits count an attempt at one target.
#[derive(Clone)]
pub(crate) struct Coverage {
    funding: Funding,
    /// Those that are there for other targets.
    exempt: Option<Arc<[Arc<TokenLimit>]>>,
}

impl Coverage {
    pub fn new(funding: Funding) -> Self {
        Self { funding, exempt: None }
    }

    pub fn is_exempt_from(&self, limit: &TokenLimit) -> bool {
        self.exempt.as_ref().is_some_and(|exempt| exempt.iter().any(|other| other.is_same(limit)))
    }

    pub fn has(&self, limit: &TokenLimit) -> bool {
        limit.counts(self.funding) && !self.is_exempt_from(limit)
    }
}

/// A call, as Budgets see it.
pub(super) struct Spending<'a> {
    pub cx: ModelContext<'a>,
    pub spender: Spender<'a>,
    pub asked: &'a str,
    /// The name that a plugin has put in its place.
    pub chosen: Option<&'a str>,
    pub entry: &'a ModelRoute,
    pub unix_nanos: i64,
}

impl<'a> Spending<'a> {
    /// Each candidate learns which of these limits aren't its own.
    pub fn charged(&self, candidates: &mut [Candidate], prepared: Option<&Prepared>) -> Result<Charged, Rejection> {
        // An end user's account depends on how many others have one.
        let may_remember = self.cx.call.end_user().is_empty() && self.cx.recognized.endpoint.is_metered();
        let remembered = prepared.filter(|_| may_remember).map(|prepared| {
            let sizes = self.spender.session.into_iter().flat_map(|session| &session.user.group_sizes);
            let terms = Terms {
                targets: candidates.iter().map(|it| (Arc::as_ptr(&it.target).addr(), it.model.clone())).collect(),
                group_sizes: sizes.map(|size| size.load(Relaxed)).collect(),
            };
            prepared.accounts.get(terms, |_| {
                self.compute(candidates).ok().filter(|_| candidates.iter().all(|it| it.coverage.exempt.is_none()))
            })
        });
        remembered.and_then(|charged| (*charged).clone()).map_or_else(|| self.compute(candidates), Ok)
    }

    fn compute(&self, candidates: &mut [Candidate]) -> Result<Charged, Rejection> {
        let (group, budgets) = self.select(candidates);
        let (limits, shadow_limits) = match self.cx.recognized.endpoint.is_metered() {
            true => limits_of(&budgets, self.spender, self.cx.call.end_user(), self.unix_nanos)?,
            false => (Limits::new(), Limits::new()),
        };
        let group = Rc::<str>::from(group);
        let payer = self.spender.team.map_or_else(|| group.clone(), |team| [TEAM_PAYER, team.name].concat().into());
        Ok(Charged { group, payer, limits, shadow_limits })
    }

    /// The Group that pays, and the Budgets of all candidates.
    fn select(&self, candidates: &mut [Candidate]) -> (&'a str, Vec<Selected<'a>>) {
        let depends_on_target = Cell::new(false);
        let (payer, mut all) = self.select_at(&candidates[0], &depends_on_target);
        if candidates.len() == 1 || !depends_on_target.get() {
            return (payer, all);
        }

        let each: Vec<_> = candidates.iter().map(|candidate| self.select_at(candidate, &depends_on_target).1).collect();
        for own in &each {
            all.extend(without(own, &all));
        }
        for (candidate, own) in candidates.iter_mut().zip(&each) {
            let mut exempt = Vec::new();
            for Selected { budget, portion } in without(&all, own) {
                let Some(amounts) = &*budget.amounts() else { continue };
                amounts.select(portion, self.spender, self.cx.call.end_user(), self.unix_nanos, |limit, _| {
                    exempt.push(limit.clone())
                });
            }
            candidate.coverage.exempt = Some(exempt.into());
        }
        (payer, all)
    }

    /// Frees each candidate of the plugins' limits that a selector has chosen for other models.
    pub fn exempt_other_models(&self, limits: &Limits, context: &Context<'_>, candidates: &mut [Candidate]) {
        let ModelContext { route, models, .. } = self.cx;
        // One that is shared also stands for the other plugins of its name.
        let selecting = limits.iter().filter(|(it, _)| it.condition.reads().models && it.budget.shared_as.is_none());

        for (limit, _) in selecting {
            for Candidate { target, model, coverage, .. } in candidates.iter_mut() {
                let model = &Resolved { models, entry: self.entry, target, sent: (**model).into() };
                let context = Context { service_view: Some(&Serving { route, model }), ..*context };
                if limit.condition.holds_for_some_reading(&context, &mut Budget::default()) == Ok(false) {
                    let others = coverage.exempt.iter().flat_map(|exempt| exempt.iter());
                    coverage.exempt = Some(others.chain([limit]).cloned().collect());
                }
            }
        }
    }

    fn select_at(&self, candidate: &Candidate, depends_on_target: &Cell<bool>) -> (&'a str, Vec<Selected<'a>>) {
        let ModelContext { route, routes, models, .. } = self.cx;
        let lists_target = |budget: &CompiledBudget| {
            depends_on_target.set(true);
            budget.lists(&Resolved {
                models,
                entry: self.entry,
                target: &candidate.target,
                sent: (*candidate.model).into(),
            })
        };
        let select = |name: &str| {
            let covers = |budget: &CompiledBudget| budget.covers_name(name) || lists_target(budget);
            routes.budgets.select_for(self.spender, route, &covers, self.entry.has_lent_target())
        };

        let (payer, budgets) = select(self.asked);
        let Some((other_payer, others)) = self.chosen.map(select) else { return (payer, budgets) };
        // Neither name is a way around the Budgets of the other.
        let others = without(&others, &budgets);
        (if others.is_empty() { payer } else { other_payer }, [budgets, others].concat())
    }
}

fn without<'a>(budgets: &[Selected<'a>], known: &[Selected<'a>]) -> Vec<Selected<'a>> {
    budgets.iter().copied().filter(|budget| !known.contains(budget)).collect()
}
