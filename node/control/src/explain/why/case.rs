//! A request with its Service and its caller, and what gates and rules decide about it.

use std::sync::Arc;

use octelium_actors::{
    access::{self, AccessDecision, Reason},
    context_of,
    plans::policies_of,
    rehearsal::Seen,
    router::{Route, Routes},
    sessions::SessionEntry,
};
use octelium_api::{
    control::explanation::Verdict,
    core::{policy::spec::rule::Approval, session::status::MarkSource, user},
    name::API_SERVICE,
};
use octelium_consensus::State;
use octelium_http::{Code, Rejection};
use octelium_policy::{
    Context, Decision, Effect, EvalError, LlmField, Origin, Policy, Request, RuleId, Unknown, Value, decide, trace,
    trace_approvals,
};

use super::Recorded;

/// A request that can be decided and explained.
pub struct Case {
    pub(super) state: Arc<State>,
    pub(super) route: Option<Arc<Route>>,
    /// Without a `route`: the private Service whose public host was asked for.
    pub(super) private: Option<Arc<Route>>,
    /// For the Budgets of a sample.
    pub(super) routes: Option<Arc<Routes>>,
    pub(super) session: Option<Arc<SessionEntry>>,
    /// Whether that Session is made up.
    pub(super) is_assumed: bool,
    /// What is missing of the caller, so that no rule can tell: a Session has gates and policies of its own.
    pub(super) lost: Option<&'static str>,
    pub(super) claims: Option<Value>,
    /// In place of the Session's own.
    pub(super) marks: Option<Vec<MarkSource>>,
    pub(super) now_unix_nanos: i64,
    pub(super) seen: Seen,
    pub(super) record: Option<Recorded>,
    /// The Kubernetes object whose route takes a sample; empty if none does.
    pub(super) kubernetes_object: String,
    /// For a sample of a tool from an API: the request that it makes.
    pub(super) next: Option<Box<Self>>,
}

/// What gates and rules decide.
#[derive(Debug, Clone)]
pub struct Decided {
    /// `Refused` if the request doesn't get to them, but `Denied` for want of a valid credential.
    pub verdict: Verdict,
    /// The type of the reason as records spell it, or else the error code. Empty with `Unknown`.
    pub reason: &'static str,
    /// The rule that decides.
    pub rule: Option<Arc<RuleId>>,
    /// Those that decide with it: further ones that ask for approval, or the one that allows a tool at its other Service.
    pub other_rules: Vec<Arc<RuleId>>,
    /// With `Unknown`: the parts on which it depends.
    pub unknown: Vec<&'static str>,
}

impl Decided {
    pub(crate) fn plain(verdict: Verdict, reason: &'static str) -> Self {
        Self { verdict, reason, rule: None, other_rules: Vec::new(), unknown: Vec::new() }
    }

    /// All rules that decide.
    pub fn rules(&self) -> impl Iterator<Item = &Arc<RuleId>> {
        self.rule.iter().chain(&self.other_rules)
    }

    fn unknown(unknown: Vec<&'static str>) -> Self {
        Self { unknown, ..Self::plain(Verdict::Unknown, "") }
    }
}

impl From<AccessDecision> for Decided {
    fn from(AccessDecision { is_allowed, reason }: AccessDecision) -> Self {
        let plain = Self::plain(if is_allowed { Verdict::Allowed } else { Verdict::Denied }, reason.name());
        match reason {
            Reason::PolicyMatch { rule, .. } => Self { rule: Some(rule), ..plain },
            Reason::PolicyBudget { rule, .. } => Self { rule, ..plain },
            Reason::Approval { rules } => {
                let mut rules = rules.iter().cloned();
                Self { verdict: Verdict::NeedsApproval, rule: rules.next(), other_rules: rules.collect(), ..plain }
            }
            _ => plain,
        }
    }
}

impl Case {
    /// A request without a caller.
    pub(super) fn new(state: &Arc<State>, route: Option<&Arc<Route>>, now_unix_nanos: i64) -> Self {
        let refusal = route.is_none().then(|| Rejection::new(Code::HostUnknown, "no Service has this host"));
        let (state, route, seen) = (state.clone(), route.cloned(), Seen { refusal, ..Seen::default() });
        Self {
            state,
            route,
            private: None,
            routes: None,
            session: None,
            is_assumed: false,
            lost: None,
            claims: None,
            marks: None,
            now_unix_nanos,
            seen,
            record: None,
            kubernetes_object: String::new(),
            next: None,
        }
    }

    /// What the gates and rules of its own Service decide.
    pub(super) fn decide_here(&self) -> Decided {
        let decided = match (&self.seen.refusal, self.lost) {
            (Some(Rejection { code: code @ (Code::Unauthenticated | Code::StepUpRequired), .. }), _) => {
                Decided::plain(Verdict::Denied, code.text())
            }
            (Some(refusal), _) => Decided::plain(Verdict::Refused, refusal.code.text()),
            _ if let Some(answer) = &self.seen.answer => answer.decision.clone().into(),
            (None, Some(lost)) => Decided::unknown(vec![lost]),
            _ if let Some(unknown) = self.denial_without_caller().filter(|unknown| !unknown.is_empty()) => {
                Decided::unknown(unknown)
            }
            (None, None) => self
                .with_context(|route, policies, context| self.by_rules(route, policies, context))
                .unwrap_or_else(|| Decided::plain(Verdict::Refused, Code::HostUnknown.text())),
        };
        match decided.verdict {
            Verdict::NeedsApproval if !self.can_be_approved(&decided) => {
                Decided { verdict: Verdict::Denied, ..decided }
            }
            _ => decided,
        }
    }

    /// Set if its anonymous route [would deny it](access::denial_without_caller) whoever calls. It has the unknown parts on which
    /// that depends.
    fn denial_without_caller(&self) -> Option<Vec<&'static str>> {
        let route = self.route.as_deref().filter(|route| route.is_anonymous_variant() && self.session.is_some())?;
        let unknown = Unknown::new(self.seen.unknown.clone());
        let context = context_of(route, None, Some(&self.seen.request), self.now_unix_nanos);
        access::denial_without_caller(route, &Context { unknown: Some(&unknown), ..context })?;
        Some(unknown.take_met())
    }

    /// Whether the request path would ask anybody.
    fn can_be_approved(&self, decided: &Decided) -> bool {
        let (Some(session), Some(route), request) = (&self.session, &self.route, &self.seen.request) else {
            return false;
        };
        let has_person =
            |approval: &Approval| session.user.kind == user::spec::Type::Human || !approval.group.is_empty();
        let is_batch = match request.llm(LlmField::Operation) {
            Ok(Value::String(name)) => matches!(&*name, "MANAGE_FILES" | "MANAGE_BATCHES"),
            _ => false,
        };
        decided.rules().filter_map(|rule| rule.approval.as_ref()).all(has_person)
            && !(is_batch || request.grpc().is_some() || route.reference.name == API_SERVICE)
    }

    fn by_rules(&self, route: &Route, policies: &[&Policy], context: &Context<'_>) -> Decided {
        let session = self.session.as_deref();
        let decision = access::gates_then(route, session, context, || decide(policies.iter().copied(), context));
        let is_exempt = matches!(decision.reason, Reason::McpHandshake);
        if context.unknown.is_none_or(|unknown| unknown.take_met().is_empty()) || is_exempt {
            return decision.into();
        }
        // That decision has taken each rule for failed that read something unknown.
        let context = &deciding_ancestor(policies, context).unwrap_or(*context);
        let trace = trace(policies, context);
        if matches!(decision.reason, Reason::ModelList | Reason::ModelData) {
            // Only a DENY rule that doesn't depend on the prompt keeps the list from a caller.
            let unknown: Vec<_> = trace.unknown.into_iter().filter(|part| LlmField::named(part).is_none()).collect();
            let may_deny =
                trace.steps.iter().any(|step| step.effect == "DENY" && step.result == Err(EvalError::Unknown));
            return if may_deny && !unknown.is_empty() { Decided::unknown(unknown) } else { decision.into() };
        }
        let deciding = trace.steps.iter().find(|step| step.is_deciding);
        let no_match =
            || Decision { effect: Effect::Deny, reason: octelium_policy::Reason::NoPolicyMatch, failure: None };
        match (trace.effect, deciding) {
            (None, _) => Decided::unknown(trace.unknown),
            (Some(Effect::Allow), _) => match trace_approvals(policies, context) {
                asked if asked.effect.is_none() => Decided::unknown(asked.unknown),
                asked if asked.steps.is_empty() => {
                    Decided { rule: deciding.and_then(|step| step.rule.cloned()), ..decision.into() }
                }
                _ => decision.into(),
            },
            (Some(_), Some(step)) => Decided { rule: step.rule.cloned(), ..decision.into() },
            // Some requests need no rule, unless one denies them.
            (Some(_), None) => match access::gates_then(route, session, context, no_match) {
                AccessDecision { is_allowed: true, .. } => Decided::unknown(trace.unknown),
                denial => denial.into(),
            },
        }
    }

    /// Calls `look` with the policies that apply and what they see. `None` without a Service.
    pub(super) fn with_context<T>(&self, look: impl FnOnce(&Route, &[&Policy], &Context<'_>) -> T) -> Option<T> {
        let route = self.route.as_deref()?;
        let is_denied_to_all = self.denial_without_caller().is_some_and(|unknown| unknown.is_empty());
        let session = self.session.as_deref().filter(|_| !is_denied_to_all);
        let mut policies: Vec<&Policy> = policies_of(route, session).into_iter().map(AsRef::as_ref).collect();
        if self.is_assumed {
            // Its policies may be compiled apart from the Service's, but a Policy counts once.
            let mut names = std::collections::HashSet::new();
            policies.retain(|policy| match &**policy.origin() {
                Origin::Named(reference) => names.insert(reference.name.clone()),
                _ => true,
            });
        }
        let unknown = Unknown::new(self.seen.unknown.clone());
        let context = context_of(route, session, Some(&self.seen.request), self.now_unix_nanos);
        let claims = self.claims.as_ref().map_or(context.claims, |claims| Some(claims));
        let marked = session.zip(self.marks.as_deref()).filter(|(session, marks)| session.marks() != *marks);
        let marked = marked.map(|(session, marks)| session.session.with_marks(marks));
        let session = marked.as_ref().map_or(context.session, |marked| Some(marked));
        Some(look(route, &policies, &Context { unknown: Some(&unknown), claims, session, ..context }))
    }
}

/// The request as that of a task's ancestor, if the rules are stricter or less certain for that than for the task.
pub(super) fn deciding_ancestor<'a>(policies: &[&Policy], context: &Context<'a>) -> Option<Context<'a>> {
    let strictness = |context: &Context<'_>| {
        let (rules, approvals) = (trace(policies, context), trace_approvals(policies, context));
        match rules.effect {
            Some(Effect::Allow) if approvals.effect.is_some() => usize::from(!approvals.steps.is_empty()),
            Some(Effect::Allow) | None => 2,
            Some(Effect::Deny) => 3 + usize::from(rules.steps.iter().any(|step| step.is_deciding)),
        }
    };
    let parent = context.of_parent(policies.iter().copied())?;
    let above = deciding_ancestor(policies, &parent).unwrap_or(parent);
    (strictness(&above) > strictness(context)).then_some(above)
}
