//! Requirements, wherever they are written. Their expressions are compiled elsewhere.

use prost::Message;

use super::{
    Report,
    access::{self, EXPRESSION_BYTES_MAX, LIST_MAX, POLICY_BYTES_MAX},
};
use crate::{
    core::{Requirement, policy::spec::rule::Effect, service::Spec},
    long_form::routes,
    marks, require,
};

/// Checks those of a Service as it is written.
pub(super) fn of_service(spec: &Spec, report: &mut Report) {
    for field in require::fields(spec) {
        let path = format!("{}.require", field.owner);
        list(&path, field.requirements, LIST_MAX, report);

        let needs_session = |it: &Requirement| it.approval.is_some() || !it.mark.is_empty() || !it.marked.is_empty();
        if let Some(index) = field.requirements.iter().position(needs_session).filter(|_| spec.is_anonymous) {
            let message = "marks and approvals need a caller who has logged in; remove it, or `spec.isAnonymous`";
            report.add(&format!("{path}[{index}]"), message);
        }

        let under = field.under.unwrap_or_default();
        if let Some(index) = field.requirements.iter().position(|it| needs_session(it) && it.when.is_empty())
            && let Some(open) = routes::anonymous(spec).find(|open| routes::is_under_in_any_case(&open.path, under))
        {
            let message = format!(
                "marks and approvals need a caller who has logged in, and the route `{}` has none; move it to the other \
                 routes, or give it a `when`",
                open.path
            );
            report.add(&format!("{path}[{index}]"), message);
        }
    }
}

pub(super) fn list(path: &str, requirements: &[Requirement], count_max: usize, report: &mut Report) {
    let bytes: usize = requirements.iter().map(Message::encoded_len).sum();
    if bytes > POLICY_BYTES_MAX {
        return report.add(path, format!("takes {bytes} bytes; at most {POLICY_BYTES_MAX}"));
    }

    if report.count(path, requirements.len(), count_max) {
        for (index, requirement) in requirements.iter().enumerate() {
            check(&format!("{path}[{index}]"), requirement, report);
        }
    }
}

fn check(
    path: &str,
    Requirement { when, marked, mark, approval, read_only, writes }: &Requirement,
    report: &mut Report,
) {
    match (read_only, !mark.is_empty() || approval.is_some()) {
        (false, false) => report.add(path, "requires nothing; give it `mark`, `approval: {}` or `readOnly: true`"),
        (true, true) => report.add(&format!("{path}.readOnly"), "needs an entry of its own in `require`"),
        (true, false) if *writes => report.add(&format!("{path}.writes"), "is only for a `mark` or an `approval`"),
        _ => {}
    }

    if !when.is_empty() {
        access::expression(&format!("{path}.when"), when, EXPRESSION_BYTES_MAX, report);
    }
    if report.count(&format!("{path}.marked"), marked.len(), marks::OF_CLUSTER_MAX) {
        for (index, mark) in marked.iter().enumerate() {
            report.owned_name(&format!("{path}.marked[{index}]"), mark);
        }
    }
    if !mark.is_empty() {
        report.owned_name(&format!("{path}.mark"), mark);
    }
    if let Some(block) = approval {
        access::approval(&format!("{path}.approval"), block, Effect::Allow, report);
    }
}
