//! Says who must agree to a request, and what has become of its approval.

use octelium_api::{
    control::{
        Explanation,
        explanation::{Cause, Verdict},
    },
    core::policy::spec::rule::Approval,
};
use octelium_http::Code;

use super::{
    Recorded, requirements,
    rules::DecidingRule,
    words::{Words, the_rule},
};

/// The reasons of a record whose rules have asked for approval, without and with it.
pub(super) const REQUIRED: &str = "APPROVAL_REQUIRED";
pub(super) const APPROVED: &str = "APPROVED";

/// The rule of a decision, if it has asked for approval. The call of a tool may be allowed by one, while a rule of its API asks.
fn asking<'r>(all: &Explanation, rule: Option<&'r DecidingRule>) -> Option<&'r DecidingRule> {
    rule.filter(|_| matches!(all.reason.as_str(), REQUIRED | APPROVED))
}

/// Who must agree, to follow "the approval of".
pub fn approvers(Approval { group, allow_self, require_passkey, .. }: &Approval) -> String {
    let who = match group.as_str() {
        "" => "the caller's own person".to_owned(),
        group if *allow_self => format!("a member of Group `{group}`"),
        group => format!("somebody else in Group `{group}`"),
    };
    if *require_passkey { who + ", with a passkey" } else { who }
}

/// A request that waits for approval, or would.
pub(super) fn waiting(all: &Explanation, rule: Option<&DecidingRule>) -> Words {
    // Those who may not read the rule aren't told its Group, and a rule that has changed since may name another.
    let is_current = all.decision_id.is_empty() || all.is_unchanged;
    let shown = all.rules.iter().filter(|one| is_current && one.is_deciding && !one.approval.is_empty());
    let (named, others): (Vec<_>, Vec<_>) =
        shown.partition(|one| rule.is_some_and(|it| (&it.rule.policy, &it.rule.name) == (&one.policy, &one.name)));
    let who = named.first().map_or("a person", |rule| &rule.approval);
    let more = match others.len() + named.len().saturating_sub(1) {
        0 => String::new(),
        1 => ", and another rule asks for approval too".to_owned(),
        count => format!(", and {count} more rules ask for approval"),
    };
    let advice = match all.approval_id.as_str() {
        "" => "Send it, pass on the link in the response, and repeat the same request once it is approved.".to_owned(),
        id => {
            format!("See where it stands with `octeliumctl describe approval {id}`, and repeat it once it is approved.")
        }
    };
    let verb = if rule.is_some_and(|rule| rule.is_requirement) { "asks for" } else { "allows it only with" };
    let summary = format!("{} {verb} the approval of {who}{more}.", the_rule(rule));
    (Verdict::NeedsApproval, Cause::Approval, summary, advice)
}

/// A request for which nobody would be asked.
pub(super) fn impossible(rule: Option<&DecidingRule>) -> Words {
    let summary = format!("{} asks for approval, which this request can't get.", the_rule(rule));
    let cause = "Anonymous callers, gRPC calls, files, batches and the control API can't be approved, and a WORKLOAD User needs \
                  `approval.group`.";
    let remedy = match rule {
        Some(DecidingRule { rule, is_requirement: true, .. }) => requirements::remedy(rule),
        _ => "If it should pass, change that rule, or add an ALLOW rule with a lower `priority`.".to_owned(),
    };
    (Verdict::Denied, Cause::Approval, summary, format!("{cause} {remedy}"))
}

/// A request that has ended with a code of approvals; `None` for other codes.
pub(super) fn ending(all: &Explanation, code: Code, rule: Option<&DecidingRule>) -> Option<Words> {
    let rule = asking(all, rule);
    let (verdict, outcome, advice) = match code {
        Code::ApprovalRequired => return Some(waiting(all, rule)),
        Code::ApprovalRejected => (
            Verdict::Denied,
            "and a person has rejected it",
            format!("See who and why with `octeliumctl describe approval {}`.", all.approval_id),
        ),
        Code::ApprovalUnavailable => (
            Verdict::Denied,
            "but nobody could be asked",
            "Correct what the detail names, and send it again.".to_owned(),
        ),
        Code::ApprovalLimit => (
            Verdict::Refused,
            "but too many requests are waiting for one",
            "Have some of them approved or rejected, or wait until they expire: `octeliumctl get approvals`."
                .to_owned(),
        ),
        _ => return None,
    };
    Some((verdict, Cause::Approval, format!("{} asks for approval, {outcome}.", the_rule(rule)), advice))
}

/// A sentence about a recorded request that has used an approval.
pub(super) fn given(all: &Explanation, record: &Recorded, rule: Option<&DecidingRule>) -> String {
    let names: Vec<_> = record.text("/approval/approvers").split_whitespace().collect();
    let by = if names.is_empty() { String::new() } else { format!(" by `{}`", names.join("` and `")) };
    let rule = asking(all, rule);
    let outcome = if rule.is_some_and(|rule| rule.is_requirement) { "is met" } else { "allows it" };
    format!("{} {outcome}, as it was approved{by}.", the_rule(rule))
}
