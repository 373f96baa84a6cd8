//! Runs PolicyTests: each request is decided as `why` decides one that is never sent.

pub mod offline;
mod samples;

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use octelium_actors::rehearsal::Reader;
use octelium_api::{
    control::{
        PolicyTest, PolicyTestResult, TestPoliciesRequest, TestPoliciesResponse, explanation::Verdict,
        policy_test::Request,
    },
    validate::policy_test::{Expectation, REQUESTS_MAX, check},
};
use octelium_policy::{Origin, RuleId};
use tonic::Code;

use self::samples::Callers;
use crate::{
    Inner,
    change::{lockout::of_rule, plan::Actor, rejection::Rejection},
    explain::{
        compiled::Compiled,
        short_forms, trial,
        why::{self, Decided, Rights, World},
    },
    resources::apply::planned::Planned,
};

/// A test can describe any caller and name any rule, so its results tell what these methods tell.
const READS: [&str; 9] = [
    "GetPolicy",
    "GetUser",
    "GetGroup",
    "GetService",
    "GetNamespace",
    "GetClusterConfig",
    "GetCredential",
    "GetSession",
    "GetDevice",
];
/// Further failures get no explanation.
const EXPLAINED_MAX: usize = 100;
const WARNINGS_MAX: usize = 100;
/// The time for deciding all requests of a call.
const WITHIN: Duration = Duration::from_secs(30);

pub(crate) async fn test(
    inner: &Inner,
    actor: Actor,
    rights: Rights,
    request: TestPoliciesRequest,
) -> Result<TestPoliciesResponse, Rejection> {
    let TestPoliciesRequest { tests, changes, take_over } = request;
    trial::require(&rights, &READS, "testing policies")?;
    if !changes.is_empty() {
        trial::require(&rights, &["Apply"], "testing a change")?;
    }
    let reader = why::reader(inner)?;
    let work = move |planned, present| run(&tests, planned, &present, reader, &rights);
    trial::finish(trial::start(inner, Actor { overrides_owner: take_over, ..actor }, changes, 1, work).await?).await
}

fn run(
    tests: &[PolicyTest],
    planned: Planned,
    earlier: &Compiled,
    reader: Arc<dyn Reader>,
    rights: &Rights,
) -> Result<TestPoliciesResponse, Rejection> {
    validate(tests)?;
    let Planned { after, now, mut warnings, .. } = planned;
    let (callers, state) = Callers::add(tests, &after, now)?;
    let world = World::of(earlier.later(state), reader);
    let (began, mut explained, mut results) = (Instant::now(), 0, Vec::new());
    for expectation in tests.iter().flat_map(PolicyTest::expectations) {
        if began.elapsed() > WITHIN {
            let message = format!("the tests take more than {} seconds; run fewer at once", WITHIN.as_secs());
            return Err(Rejection::new(Code::ResourceExhausted, message));
        }
        let caller = callers.sample(&expectation);
        let case =
            caller.and_then(|caller| world.sample(&caller, &samples::request(expectation.request), now.unix_nanos()));
        let (message, explanation) = match case {
            Ok(mut case) => {
                case.assume_marks(expectation.test.caller.as_ref().map_or(&[], |caller| &caller.marks));
                let message = failure(&expectation, &case.decide()).or_else(|| missing_mark(&expectation, &case));
                explained += usize::from(message.is_some());
                let explanation = (message.is_some() && explained <= EXPLAINED_MAX).then(|| case.explain(rights));
                (message, explanation)
            }
            Err(rejection) => {
                (Some(rejection.violations.into_iter().map(|violation| violation.message).collect()), None)
            }
        };
        results.push(PolicyTestResult {
            has_passed: message.is_none(),
            message: message.unwrap_or_default(),
            explanation,
        });
    }
    warnings.truncate(WARNINGS_MAX);
    Ok(TestPoliciesResponse { results, warnings })
}

fn validate(tests: &[PolicyTest]) -> Result<(), Rejection> {
    let requests = tests.iter().flat_map(PolicyTest::expectations).take(REQUESTS_MAX + 1).count();
    if !(1..=REQUESTS_MAX).contains(&requests) {
        return Err(Rejection::at("tests", format!("expected 1 to {REQUESTS_MAX} requests")));
    }
    match tests.iter().enumerate().find_map(|(index, test)| Some((index, check(test).into_iter().next()?))) {
        Some((index, violation)) => Err(Rejection::at(format!("tests[{index}].{}", violation.path), violation.message)),
        None => Ok(()),
    }
}

/// How the decision differs from what is expected; `None` if it doesn't.
fn failure(expectation: &Expectation<'_>, decided: &Decided) -> Option<String> {
    let Request { rule, policy, reason, .. } = expectation.request;
    let by = match decided.rules().map(|rule| of_rule(rule)).collect::<Vec<_>>().join(" and ") {
        rules if rules.is_empty() => format!("with {}", decided.reason),
        rules => format!("by {rules}"),
    };
    let (outcome, verdict) = match decided.verdict {
        Verdict::Allowed => ("is allowed", Verdict::Allowed),
        Verdict::NeedsApproval => ("needs approval", Verdict::NeedsApproval),
        Verdict::Denied => ("is denied", Verdict::Denied),
        Verdict::Unknown => {
            return Some(format!("the decision depends on what the test leaves out: {}", decided.unknown.join(", ")));
        }
        // Otherwise a misspelt Service would pass for a denial.
        _ if reason != decided.reason => return Some(format!("it is refused {by} before any rule is evaluated")),
        _ => ("is refused", Verdict::Denied),
    };
    if expectation.verdict != verdict {
        return Some(format!("it {outcome} {by}"));
    }
    let is_named = |one: &RuleId| one.name == *rule || short_forms::rule_name(&one.origin, &one.name) == rule;
    let named = || decided.rules().filter(|one| rule.is_empty() || is_named(one));
    let expected = [
        ("by the rule", rule, named().next().is_some()),
        ("by the policy", policy, named().any(|one| policy_of(one) == Some(policy.as_str()))),
        ("with", reason, reason == decided.reason),
    ];
    let (what, name, _) = expected.into_iter().find(|(_, name, is_met)| !name.is_empty() && !is_met)?;
    Some(format!("it {outcome} {by}, not {what} `{name}`"))
}

fn missing_mark(expectation: &Expectation<'_>, case: &why::Case) -> Option<String> {
    let expected = &expectation.request.sets_marks;
    let set =
        if expected.is_empty() || expectation.verdict == Verdict::Denied { Vec::new() } else { case.sets_marks() };
    let missing = expected.iter().find(|mark| !set.iter().any(|one| **one == ***mark))?;
    Some(format!("it doesn't set the mark `{missing}`"))
}

fn policy_of(rule: &RuleId) -> Option<&str> {
    match &*rule.origin {
        Origin::Named(policy) => Some(&policy.name),
        Origin::Inline { name, .. } => Some(name),
        Origin::BuiltIn(_) => None,
    }
}
