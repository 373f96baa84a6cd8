//! Tells whether the rules that restrict one caller restrict another as much, whatever they request.

use std::sync::Arc;

use crate::{
    Budget, Context, Effect, EvalError, Policy, RuleId, Step, Unknown, access::Input, compile::ConditionNode,
    condition, eval::Interpreter, expr::Expr, policy::SLOTS, trace,
};

/// The rules that may deny a caller some request, ask for its approval, or mark it.
pub struct Restrictions<'p> {
    ctx: Context<'p>,
    /// Set if rules know of marks: a caller may get any, whichever it has now.
    marks: Option<Unknown>,
    rules: Vec<(&'p Policy, &'p Arc<RuleId>, &'p ConditionNode)>,
    is_shut_out: bool,
}

impl<'p> Restrictions<'p> {
    /// `policies` have one author, the cluster or a team. `ctx` has no request.
    pub fn of(policies: &[&'p Policy], given: Context<'p>) -> Self {
        let with_marks = || policies.iter().copied().filter(|policy| policy.reads().mark_rules);
        let marks = with_marks().next().map(|_| Unknown::new(vec!["marks"]));
        let ctx = Context { unknown: given.unknown.or(marks.as_ref()), ..given };
        let steps = trace(policies, &ctx).steps;
        let denies = |step: &&Step<'p>| step.effect == "DENY" && step.result != Ok(false);
        let denials = steps.iter().filter(denies);
        let mut rules: Vec<_> = denials.filter_map(|it| Some((it.policy, it.rule?, it.condition.node()))).collect();
        // An ALLOW rule exempts only from the approvals of weaker ones, so the trace may have ended too early for them.
        let deciding = steps.iter().find(|step| step.is_deciding);
        let weakest = deciding.and_then(|step| step.rule).map_or(i32::MAX, |rule| rule.priority);
        let mut budget = Budget::new();
        for &policy in policies.iter().filter(|policy| policy.has_approvals()) {
            let is_off = !policy.enforcement_reads_request()
                && policy.enforced_rules(&ctx, &mut budget).is_ok_and(|rules| !rules.includes(Effect::Deny));
            for rule in policy.all_rules().iter().filter(|_| !is_off) {
                let asks = rule.id.approval.is_some() && (rule.id.is_requirement || rule.id.priority <= weakest);
                if asks && policy.matches(rule, &ctx, &mut budget) != Ok(false) {
                    rules.push((policy, &rule.id, rule.condition.node()));
                }
            }
        }
        for policy in with_marks() {
            let is_off = !policy.enforcement_reads_request()
                && policy.enforced_rules(&ctx, &mut budget).is_ok_and(|rules| !rules.includes(Effect::Deny));
            for rule in policy.all_rules().iter().filter(|rule| !is_off && rule.mark.is_some()) {
                if policy.matches(rule, &ctx, &mut budget) != Ok(false) {
                    rules.push((policy, &rule.id, rule.condition.node()));
                }
            }
        }
        Self { ctx: given, marks, rules, is_shut_out: deciding.is_some_and(|step| denies(&step)) }
    }

    fn context(&self) -> Context<'_> {
        Context { unknown: self.ctx.unknown.or(self.marks.as_ref()), ..self.ctx }
    }

    /// Whether a rule denies all requests.
    pub fn is_shut_out(&self) -> bool {
        self.is_shut_out
    }

    /// A rule that may match a request of this caller, but not the same request of `other`.
    pub fn escaped_by(&self, other: &Restrictions<'_>) -> Option<Arc<RuleId>> {
        let holds = |&(policy, rule, node): &(&Policy, &Arc<RuleId>, &ConditionNode)| {
            // The other's policies may have been compiled anew. Their rules are then known by name.
            other.rules.iter().any(|(_, it, _)| Arc::ptr_eq(it, rule) || *it == rule && !it.name.is_empty())
                && Term::Node(node).implies(policy, [&self.context(), &other.context()], &mut Budget::new())
        };
        self.rules.iter().find(|rule| !holds(rule)).map(|(_, rule, _)| Arc::clone(rule))
    }
}

#[derive(Clone, Copy)]
enum Term<'p> {
    Node(&'p ConditionNode),
    Cel(&'p Expr),
}

impl Term<'_> {
    /// Whether it holds for the second caller whenever it does for the first. A comparison or a Rego module that depends on the
    /// request for both counts as the same.
    fn implies(self, policy: &Policy, callers: [&Context<'_>; 2], budget: &mut Budget) -> bool {
        match callers.map(|ctx| policy.seeing(ctx, |ctx| self.holds(policy, ctx, budget))) {
            [Ok(false), _] | [_, Ok(true)] => return true,
            [Err(EvalError::Unknown), Err(EvalError::Unknown)] => {}
            [first, second] => return first == second && first != Err(EvalError::Budget),
        }
        let swapped = [callers[1], callers[0]];
        let mut implies = |term: Term<'_>, callers| term.implies(policy, callers, budget);
        match self {
            Self::Node(ConditionNode::Match(expr)) => implies(Term::Cel(expr), callers),
            Self::Node(ConditionNode::Term(term)) if let crate::term::Term::When(expr) = &**term => {
                implies(Term::Cel(expr), callers)
            }
            Self::Node(ConditionNode::Not(expr)) => implies(Term::Cel(expr), swapped),
            Self::Node(ConditionNode::All(of) | ConditionNode::Any(of)) => {
                of.iter().all(|it| implies(Term::Node(it), callers))
            }
            Self::Node(ConditionNode::NoneOf(of)) => of.iter().all(|it| implies(Term::Node(it), swapped)),
            Self::Cel(Expr::And(of) | Expr::Or(of)) => of.iter().all(|it| implies(Term::Cel(it), callers)),
            Self::Cel(Expr::Not(expr)) => implies(Term::Cel(expr), swapped),
            Self::Cel(Expr::Conditional(parts)) => {
                implies(Term::Cel(&parts[0]), swapped) && parts.iter().all(|it| implies(Term::Cel(it), callers))
            }
            _ => true,
        }
    }

    fn holds(self, policy: &Policy, ctx: &Context<'_>, budget: &mut Budget) -> Result<bool, EvalError> {
        let input = Input { ctx, attrs: Some(policy.attrs()), needs_request: None };
        match self {
            Self::Node(node) => condition::holds(node, input, budget),
            Self::Cel(expr) => Interpreter::new(input, budget).test(expr),
        }
    }
}

impl Policy {
    /// Whether one of its ALLOW rules may let somebody make the request in `ctx` without approval. Without `ctx`, whether one lets
    /// somebody make all requests. `None` if it has no ALLOW rule.
    pub fn allows_somebody(&self, ctx: Option<&Context<'_>>) -> Option<bool> {
        let rules = (0..SLOTS).filter(|slot| self.used_slots() & (1 << slot) != 0).flat_map(|slot| self.slot(slot));
        let mut budget = Budget::new();
        let allowing = rules.filter(|rule| rule.effect == Effect::Allow).map(|rule| {
            let reads = rule.condition.reads();
            // An approval that is asked of everybody holds for any other grant too.
            (rule.id.approval.is_none() || !(reads.user || reads.groups))
                && ctx.map_or(!reads.request, |ctx| self.matches(rule, ctx, &mut budget) != Ok(false))
        });
        allowing.max()
    }
}
