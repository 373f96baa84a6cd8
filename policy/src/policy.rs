//! A policy: its rules in the order in which they decide.

mod control_api;
mod requirements;
mod resource_rules;

use std::{cell::Cell, ops::Range, sync::Arc};

use octelium_api::{
    Reference,
    core::{
        Requirement,
        policy::{Spec, spec},
    },
    source::Source,
};
use prost_reflect::prost::Message;

use crate::{
    Budget, Condition, Context, Effect, Error, EvalError, Grpc, Reads, Request, Value,
    compile::{Compiler, Purpose},
    parse,
};

/// The most rules of a policy, and the most enforcement rules.
const RULES_MAX: usize = 100;
/// Priorities are −4 (strongest) to 4.
const PRIORITY_MAX: i32 = 4;
/// A policy has one slot for DENY and one for ALLOW in each priority.
const OWN_SLOTS: usize = 18;
/// A decision goes through the slots of teams' policies, and then through those of the cluster's.
pub(crate) const SLOTS: usize = 2 * OWN_SLOTS;

/// Where a policy comes from, for access logs.
#[derive(Debug, Clone, PartialEq)]
pub enum Origin {
    /// A Policy resource.
    Named(Reference),
    /// A policy written inside another resource.
    Inline {
        /// That resource.
        owner: Reference,
        /// The policy's own name, maybe empty.
        name: String,
        /// What it stands for.
        source: Source,
    },
    /// A policy that comes with the program.
    BuiltIn(String),
}

impl Origin {
    /// The name of an inline policy. Empty for others.
    pub fn inline_name(&self) -> &str {
        if let Self::Inline { name, .. } = self { name } else { "" }
    }

    /// What an inline policy stands for. All others are written.
    pub fn source(&self) -> &Source {
        if let Self::Inline { source, .. } = self { source } else { &Source::Written }
    }
}

/// A rule as logs name it. Shared, so that a decision carries it without copying.
#[derive(Debug, Clone, PartialEq)]
pub struct RuleId {
    /// Where its policy comes from.
    pub origin: Arc<Origin>,
    /// Its name, maybe empty.
    pub name: String,
    /// Its priority.
    pub priority: i32,
    /// Whether it counts only [with shadows](Context::with_shadows).
    pub is_shadow: bool,
    /// Whether it might allow a call of the control API without naming the API.
    pub is_implicit: bool,
    /// Whether it admits nobody, and no rule exempts from it.
    pub is_requirement: bool,
    /// Who must agree to what it allows.
    pub approval: Option<spec::rule::Approval>,
    /// The entry of a `require` that it stands for.
    pub requirement: Option<Box<Requirement>>,
}

/// A compiled policy.
#[derive(Debug, Clone)]
pub struct Policy {
    origin: Arc<Origin>,
    digest: u32,
    disabled: bool,
    attrs: Value,
    /// Ordered by slot, and then the requirements of marks and approvals.
    rules: Box<[Rule]>,
    /// Where each slot begins in `rules`. The last entry is the end of the last slot.
    starts: [u8; OWN_SLOTS + 1],
    /// A bit for each slot that has rules.
    used_slots: u64,
    /// The slots of its rules with `approval`, in the same form.
    approval_slots: u64,
    /// Whether a rule or a requirement has `approval`.
    has_approvals: bool,
    is_grant: bool,
    /// The team that has written it.
    team: Option<Arc<str>>,
    enforcement: Box<[EnforcementRule]>,
    reads: Reads,
    selected_models: Box<[String]>,
    warnings: Box<[Error]>,
    anonymous_warnings: Box<[Error]>,
    unguarded: Box<[Error]>,
    /// This policy with its shadow rules, if it has any. They are in none of the fields above.
    shadowed: Option<Box<Self>>,
}

#[derive(Debug, Clone)]
pub(crate) struct Rule {
    pub id: Arc<RuleId>,
    pub effect: Effect,
    pub mark: Option<Arc<str>>,
    pub condition: Condition,
    /// The condition as it is written, for explanations.
    pub source: Box<octelium_api::core::Condition>,
}

#[derive(Debug, Clone)]
pub(crate) struct EnforcementRule {
    pub enforce: bool,
    pub condition: Condition,
    pub source: Box<octelium_api::core::Condition>,
}

/// Which rules of a policy take part in a decision, as its enforcement rules say.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum EnforcedRules {
    None,
    /// An IGNORE rule holds, and an ENFORCE rule failed that might overrule it. In doubt, only DENY rules count.
    DenyOnly,
    All,
}

impl EnforcedRules {
    pub(crate) fn includes(self, effect: Effect) -> bool {
        self == Self::All || self == Self::DenyOnly && effect == Effect::Deny
    }
}

impl Policy {
    /// Compiles a policy; `path` is where it stands in its resource, e.g. `spec`.
    ///
    /// # Errors
    /// Everything that is wrong with it.
    pub fn compile(spec: &Spec, origin: Origin, path: &str) -> Result<Self, Vec<Error>> {
        Self::compile_with(spec, origin, path, true)
    }

    /// The same for a policy that must admit nobody. Its ALLOW rules are only exceptions to its own DENY rules, and their marks
    /// and approvals become requirements.
    ///
    /// # Errors
    /// As [`Self::compile`].
    pub fn compile_restricting(spec: &Spec, origin: Origin, path: &str) -> Result<Self, Vec<Error>> {
        Self::compile_with(&requirements::without_grants(spec), origin, path, false)
    }

    fn compile_with(spec: &Spec, origin: Origin, path: &str, admits: bool) -> Result<Self, Vec<Error>> {
        parse::on_deep_stack(path, || {
            let mut all = Self::compile_here(spec, origin, path, admits)?;
            if spec.is_disabled || !spec.rules.iter().any(|rule| rule.is_shadow) {
                return Ok(all);
            }
            let mut real = spec.clone();
            real.rules.retain(|rule| !rule.is_shadow);
            let real = Self::compile_here(&real, Origin::clone(&all.origin), path, admits)?;
            Ok(Self {
                reads: Reads { shadows: true, ..real.reads },
                // These name each rule by its place among all.
                warnings: std::mem::take(&mut all.warnings),
                anonymous_warnings: std::mem::take(&mut all.anonymous_warnings),
                unguarded: std::mem::take(&mut all.unguarded),
                shadowed: Some(Box::new(all)),
                ..real
            })
        })
    }

    fn compile_here(policy: &Spec, origin: Origin, path: &str, admits: bool) -> Result<Self, Vec<Error>> {
        let attrs = policy.attrs.as_ref().map_or_else(|| Value::map::<&str>([]), Value::from_struct);
        let field = origin.source().is_allow().then(|| origin.inline_name().into());
        let mut compiler = Compiler { attrs: Some(attrs.clone()), field, ..Compiler::default() };
        let origin = Arc::new(origin);
        for (name, count) in
            [("rules", policy.rules.len() + policy.require.len()), ("enforcementRules", policy.enforcement_rules.len())]
        {
            if count > RULES_MAX {
                return Err(vec![Error::at(format!("{path}.{name}"), "more than 100 rules")]);
            }
        }
        let rules = policy.rules.iter().enumerate();
        let mut rules: Vec<Rule> = rules
            .map(|(index, rule)| self::rule(&mut compiler, rule, &origin, &format!("{path}.rules[{index}]"), admits))
            .collect();
        let required = policy.require.iter().enumerate();
        rules.extend(required.map(|(index, it)| requirements::rule(&mut compiler, it, index, &origin, path)));
        let enforcement = policy.enforcement_rules.iter().enumerate();
        let enforcement: Box<[_]> = enforcement
            .map(|(index, rule)| enforcement_rule(&mut compiler, rule, &format!("{path}.enforcementRules[{index}]")))
            .collect();
        if control_api::is_enforced_explicitly(&enforcement) {
            rules.iter_mut().filter_map(|rule| Arc::get_mut(&mut rule.id)).for_each(|id| id.is_implicit = false);
        }
        if !compiler.errors.is_empty() {
            return Err(compiler.errors);
        }
        rules.sort_by_key(slot);
        let mut starts = [0; OWN_SLOTS + 1];
        for (at, start) in starts.iter_mut().enumerate() {
            // At most 100 rules.
            *start = rules.partition_point(|rule| slot(rule) < at) as u8;
        }
        let in_slots = &rules[..usize::from(starts[OWN_SLOTS])];
        let used = in_slots.iter().fold(0, |used, rule| used | 1 << (OWN_SLOTS + slot(rule)));
        let asking = in_slots.iter().filter(|rule| rule.id.approval.is_some() && !policy.is_disabled);
        let mark_rules = compiler.reads.marks || rules.iter().any(|rule| rule.mark.is_some());
        Ok(Self {
            approval_slots: asking.fold(0, |used, rule| used | 1 << (OWN_SLOTS + slot(rule))),
            has_approvals: !policy.is_disabled && rules.iter().any(|rule| rule.id.approval.is_some()),
            is_grant: origin.source().is_grant(),
            origin,
            digest: digest([&*policy.encode_to_vec()]),
            disabled: policy.is_disabled,
            attrs,
            rules: rules.into(),
            starts,
            used_slots: if policy.is_disabled { 0 } else { used },
            team: None,
            enforcement,
            selected_models: compiler.selected_models.into(),
            warnings: compiler.warnings.into(),
            unguarded: compiler.unguarded.into(),
            anonymous_warnings: compiler.anonymous_warnings.into(),
            reads: if policy.is_disabled {
                Reads::default()
            } else {
                Reads { marks: false, mark_rules, ..compiler.reads }
            },
            shadowed: None,
        })
    }

    /// Makes an inline policy that of another resource, which has the same one under the same name.
    #[must_use]
    pub fn with_owner(mut self, owner: Reference) -> Self {
        self.shadowed = self.shadowed.map(|all| Box::new(all.with_owner(owner.clone())));
        let name = self.origin.inline_name().to_owned();
        self.origin = Arc::new(Origin::Inline { owner, name, source: self.origin.source().clone() });
        for rule in &mut self.rules {
            Arc::make_mut(&mut rule.id).origin = self.origin.clone();
        }
        self
    }

    /// Makes it a team's, see [`decide`](crate::decide).
    #[must_use]
    pub fn of_team(self, team: &str) -> Self {
        Self {
            team: Some(team.into()),
            used_slots: self.used_slots >> OWN_SLOTS,
            approval_slots: self.approval_slots >> OWN_SLOTS,
            shadowed: self.shadowed.map(|all| Box::new(all.of_team(team))),
            ..self
        }
    }

    /// See [`Source::is_grant`].
    pub fn is_grant(&self) -> bool {
        self.is_grant
    }

    /// The team that has written it.
    pub fn team(&self) -> Option<&Arc<str>> {
        self.team.as_ref()
    }

    /// This policy with its shadow rules as real ones, if it has any.
    pub fn shadowed(&self) -> Option<&Self> {
        self.shadowed.as_deref()
    }

    /// Its shadow rules, each with its effect and what it reads.
    pub fn shadow_rules(&self) -> impl Iterator<Item = (&RuleId, Effect, Reads)> {
        let all = self.shadowed().into_iter().flat_map(|policy| &policy.rules);
        all.filter(|rule| rule.id.is_shadow).map(|rule| (&*rule.id, rule.effect, rule.condition.reads()))
    }

    /// The rules that count in `ctx`.
    pub(crate) fn for_context(&self, ctx: &Context<'_>) -> &Self {
        self.shadowed().filter(|_| ctx.with_shadows).unwrap_or(self)
    }

    /// The parts of `ctx` that its rules may read.
    pub fn reads(&self) -> Reads {
        self.reads
    }

    /// Expressions that compile but may not mean what their author thinks.
    pub fn warnings(&self) -> &[Error] {
        &self.warnings
    }

    /// More warnings, for anonymous Services only: they have no `ctx.user`.
    pub fn anonymous_warnings(&self) -> &[Error] {
        &self.anonymous_warnings
    }

    /// Those of its [warnings](Self::warnings) in which a missing value could grant access, as in all anonymous ones.
    pub fn unguarded(&self) -> &[Error] {
        &self.unguarded
    }

    /// Whether it is disabled, and so takes part in no decision.
    pub fn is_disabled(&self) -> bool {
        self.disabled
    }

    /// Whether one of its rules [is implicit](RuleId::is_implicit).
    pub fn has_implicit_rules(&self) -> bool {
        !self.disabled && self.rules.iter().any(|rule| rule.id.is_implicit)
    }

    /// Where it comes from.
    pub fn origin(&self) -> &Arc<Origin> {
        &self.origin
    }

    /// The [`digest`] of all that is written in it, but for shadow rules.
    pub fn digest(&self) -> u32 {
        self.digest
    }

    pub(crate) fn attrs(&self) -> &Value {
        &self.attrs
    }

    /// A bit for each slot that has rules; none if the policy is disabled.
    pub(crate) fn used_slots(&self) -> u64 {
        self.used_slots
    }

    pub(crate) fn approval_slots(&self) -> u64 {
        self.approval_slots
    }

    pub(crate) fn has_approvals(&self) -> bool {
        self.has_approvals
    }

    pub(crate) fn all_rules(&self) -> &[Rule] {
        &self.rules
    }

    pub(crate) fn enforcement_conditions(&self) -> impl Iterator<Item = &Condition> {
        self.enforcement.iter().map(|rule| &rule.condition)
    }

    /// The rules of one slot.
    pub(crate) fn slot(&self, slot: usize) -> &[Rule] {
        &self.rules[self.slot_range(slot)]
    }

    /// The indexes of the rules of one slot.
    pub(crate) fn slot_range(&self, slot: usize) -> Range<usize> {
        let slot = slot % OWN_SLOTS;
        usize::from(self.starts[slot])..usize::from(self.starts[slot + 1])
    }

    /// The models for which its selectors deny or ask for an approval. It may decide differently about a fallback to one of them.
    pub fn selected_models(&self) -> &[String] {
        &self.selected_models
    }

    pub(crate) fn rule(&self, index: usize) -> &Rule {
        &self.rules[index]
    }

    pub(crate) fn matches(&self, rule: &Rule, ctx: &Context<'_>, budget: &mut Budget) -> Result<bool, EvalError> {
        if ctx.needs_explicit_rules && rule.id.is_implicit {
            return self.matches_implicit(rule, ctx, budget);
        }
        self.holds(&rule.condition, ctx, budget)
    }

    /// Where an implicit rule would make an administrator, it fails. So it doesn't match, and the record and `why` name it.
    #[cold]
    fn matches_implicit(&self, rule: &Rule, ctx: &Context<'_>, budget: &mut Budget) -> Result<bool, EvalError> {
        if ctx.request.and_then(Request::grpc).is_some_and(|call| !Grpc::ADMINISTRATIVE.contains(&call.package)) {
            return self.holds(&rule.condition, ctx, budget);
        }
        // Nothing that is unknown could make it match.
        match self.holds(&rule.condition, &Context { unknown: None, ..*ctx }, budget) {
            Ok(true) | Err(EvalError::Unknown) => Err(EvalError::Implicit),
            result => result,
        }
    }

    /// Evaluates one of its conditions.
    pub(crate) fn holds(
        &self,
        condition: &Condition,
        ctx: &Context<'_>,
        budget: &mut Budget,
    ) -> Result<bool, EvalError> {
        self.seeing(ctx, |ctx| condition.evaluate(ctx, Some(&self.attrs), budget))
    }

    /// Calls `evaluate` with what its rules may see of `ctx`.
    pub(crate) fn seeing<T>(&self, ctx: &Context<'_>, evaluate: impl FnOnce(&Context<'_>) -> T) -> T {
        crate::team_view::with(self.team.as_deref(), ctx, evaluate)
    }

    /// Evaluates the rule without a request, see [`precompute`].
    pub(crate) fn precompute_match(&self, rule: &Rule, ctx: &Context<'_>) -> (Option<Result<bool, EvalError>>, u64) {
        if ctx.needs_explicit_rules && rule.id.is_implicit {
            return (None, 0);
        }
        precompute(|budget, needs_request| {
            self.seeing(ctx, |ctx| rule.condition.precompute(ctx, Some(&self.attrs), budget, needs_request))
        })
    }

    /// Evaluates the enforcement rules without a request, see [`precompute`].
    pub(crate) fn precompute_enforced_rules(&self, ctx: &Context<'_>) -> (Option<EnforcedRules>, u64) {
        let (enforced, cost) = precompute(|budget, needs_request| {
            self.enforced_rules_by(budget, |rule, budget| {
                self.seeing(ctx, |ctx| rule.condition.precompute(ctx, Some(&self.attrs), budget, needs_request))
            })
        });
        (enforced.and_then(Result::ok), cost)
    }

    /// Whether the enforcement rules read the request, or the resource of a call.
    pub(crate) fn enforcement_reads_request(&self) -> bool {
        self.enforcement.iter().map(|rule| rule.condition.reads()).any(|reads| reads.request || reads.api)
    }

    /// Evaluates the enforcement rules. An IGNORE rule that fails has no effect.
    ///
    /// # Errors
    /// Only [`EvalError::Budget`].
    pub(crate) fn enforced_rules(&self, ctx: &Context<'_>, budget: &mut Budget) -> Result<EnforcedRules, EvalError> {
        self.enforced_rules_by(budget, |rule, budget| self.holds(&rule.condition, ctx, budget))
    }

    pub(crate) fn enforced_rules_by<'p>(
        &'p self,
        budget: &mut Budget,
        mut holds: impl FnMut(&'p EnforcementRule, &mut Budget) -> Result<bool, EvalError>,
    ) -> Result<EnforcedRules, EvalError> {
        let (mut ignored, mut failed) = (false, false);
        for rule in &self.enforcement {
            if ignored && !rule.enforce {
                continue;
            }
            match holds(rule, budget) {
                Ok(true) if rule.enforce => return Ok(EnforcedRules::All),
                Ok(true) => ignored = true,
                Ok(false) => {}
                Err(EvalError::Budget) => return Err(EvalError::Budget),
                Err(_) => failed |= rule.enforce,
            }
        }
        Ok(match (ignored, failed) {
            (false, _) => EnforcedRules::All,
            (true, true) => EnforcedRules::DenyOnly,
            (true, false) => EnforcedRules::None,
        })
    }
}

/// Runs `evaluate` without a request and the time. Returns its result and its cost. The result is `None` if it needs the request
/// or the time, or more than a whole budget.
fn precompute<T>(
    evaluate: impl FnOnce(&mut Budget, &Cell<bool>) -> Result<T, EvalError>,
) -> (Option<Result<T, EvalError>>, u64) {
    let (mut budget, needs_request) = (Budget::new(), Cell::new(false));
    let result = evaluate(&mut budget, &needs_request);
    let is_known = !needs_request.get() && !matches!(result, Err(EvalError::Budget));
    (is_known.then_some(result), Budget::UNITS - budget.left())
}

/// FNV-1a, which is the same on all nodes and in all versions. It tells that something has changed, and protects nothing.
pub fn digest<'a>(parts: impl IntoIterator<Item = &'a [u8]>) -> u32 {
    parts.into_iter().flatten().fold(0x811c_9dc5, |hash, byte| (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193))
}

/// The slot of a rule: the strongest priority first, and DENY before ALLOW within a priority.
fn slot(rule: &Rule) -> usize {
    if rule.id.is_requirement && rule.effect == Effect::Allow {
        return OWN_SLOTS;
    }
    let priority = usize::try_from(rule.id.priority + PRIORITY_MAX).expect("rule() clamps priorities");
    priority * 2 + usize::from(rule.effect == Effect::Allow)
}

fn condition(compiler: &mut Compiler, of: &octelium_api::core::Condition, path: &str) -> Condition {
    let of_others = std::mem::take(&mut compiler.reads);
    let node = compiler.condition(of, &format!("{path}.condition"));
    let own = compiler.reads;
    compiler.reads |= of_others;
    Condition::of(node, own)
}

fn rule(compiler: &mut Compiler, rule: &spec::Rule, origin: &Arc<Origin>, path: &str, admits: bool) -> Rule {
    let effect = match rule.effect() {
        spec::rule::Effect::Allow => Effect::Allow,
        spec::rule::Effect::Deny => Effect::Deny,
        spec::rule::Effect::Unknown => {
            compiler.errors.push(Error::at(format!("{path}.effect"), "the effect must be ALLOW or DENY"));
            Effect::Deny
        }
    };
    let priority = rule.priority.clamp(-PRIORITY_MAX, PRIORITY_MAX);
    if priority != rule.priority {
        compiler.errors.push(Error::at(format!("{path}.priority"), "the priority must be from -4 to 4"));
    }
    let grants = admits && effect == Effect::Allow && rule.approval.is_none();
    let mark = (!rule.mark.is_empty()).then(|| Arc::<str>::from(&*rule.mark));
    // A rule that asks for approval or marks also restricts, so its failures must not pass for `false`.
    compiler.allows = grants && mark.is_none();
    compiler.purpose = Some(if effect == Effect::Allow { Purpose::Grants } else { Purpose::Restricts });
    let source = Box::new(rule.condition.clone().unwrap_or_default());
    let condition = condition(compiler, &source, path);
    let id = RuleId {
        origin: Arc::clone(origin),
        name: rule.name.clone(),
        priority,
        is_shadow: rule.is_shadow,
        is_implicit: grants && !control_api::is_explicit(condition.node(), true),
        is_requirement: !admits && effect == Effect::Allow,
        approval: rule.approval.clone(),
        requirement: None,
    };
    Rule { id: Arc::new(id), effect, mark, condition, source }
}

fn enforcement_rule(compiler: &mut Compiler, rule: &spec::EnforcementRule, path: &str) -> EnforcementRule {
    let effect = rule.effect();
    if effect == spec::enforcement_rule::Effect::Unknown {
        compiler.errors.push(Error::at(format!("{path}.effect"), "the effect must be ENFORCE or IGNORE"));
    }
    let ignores = effect == spec::enforcement_rule::Effect::Ignore;
    compiler.allows = false;
    compiler.purpose = Some(if ignores { Purpose::Grants } else { Purpose::Restricts });
    let source = Box::new(rule.condition.clone().unwrap_or_default());
    EnforcementRule { enforce: !ignores, condition: condition(compiler, &source, path), source }
}
