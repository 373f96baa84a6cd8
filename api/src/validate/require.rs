//! Requirements, wherever they are written. Their expressions are compiled elsewhere.

use prost::Message;

use super::{
    Report,
    access::{self, EXPRESSION_BYTES_MAX, LIST_MAX, POLICY_BYTES_MAX},
};
use crate::{
    core::{
        Requirement,
        policy::spec::rule::Effect,
        service::{Spec, spec::Config},
    },
    llm,
    long_form::routes,
    marks, require,
    selector::{self, Selects},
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
        let overlaps =
            |path: &String| routes::is_under_in_any_case(path, under) || routes::is_under_in_any_case(under, path);
        if let Some(index) = field.requirements.iter().position(|it| !it.paths.iter().all(overlaps)) {
            report.add(
                &format!("{path}[{index}].paths"),
                format!("selects nothing outside its route; begin with `{under}`"),
            );
        }

        let is_for_all = |it: &Requirement| it.when.is_empty() && it.marked.is_empty() && it.selects_all();
        if let Some(index) = field.requirements.iter().position(|it| needs_session(it) && is_for_all(it))
            && let Some(open) = routes::anonymous(spec).find(|open| routes::is_under_in_any_case(&open.path, under))
        {
            let message = format!(
                "marks and approvals need a caller who has logged in, and the route `{}` has none; move it to the other \
                 routes, or give it `paths` or a `when`",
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
            let name = &requirement.name;
            if !name.is_empty() && requirements[..index].iter().any(|other| other.name == *name) {
                report.add(&format!("{path}[{index}].name"), "is given twice");
            }
        }
    }
}

/// Checks the marks to which a configuration is closed. `path` is that of the configuration.
pub(super) fn not_after(path: &str, config: &Config, spec: &Spec, report: &mut Report) {
    if config.not_after.is_empty() {
        return;
    }
    let path = format!("{path}.notAfter");
    if !llm::is_served(spec) && !super::guard::is_service(spec, &config.name) {
        report
            .add(&path, "is only for providers of models and for guards' services; here, use `require` with `marked`");
    }
    mark_names(&path, &config.not_after, report);
}

fn mark_names(path: &str, names: &[String], report: &mut Report) {
    if report.count(path, names.len(), marks::OF_CLUSTER_MAX) {
        for (index, mark) in names.iter().enumerate() {
            report.owned_name(&format!("{path}[{index}]"), mark);
        }
    }
}

fn check(path: &str, requirement: &Requirement, report: &mut Report) {
    let Requirement { when, marked, mark, approval, read_only, writes, name, .. } = requirement;
    if !name.is_empty() {
        report.plain_name(&format!("{path}.name"), name);
    }
    super::selector::check(path, requirement, selector::NAMES_MAX, report);

    match (read_only, !mark.is_empty() || approval.is_some()) {
        (false, false) => report.add(path, "requires nothing; give it `mark`, `approval: {}` or `readOnly: true`"),
        (true, true) => report.add(&format!("{path}.readOnly"), "needs an entry of its own in `require`"),
        (true, false) if *writes => report.add(&format!("{path}.writes"), "is only for a `mark` or an `approval`"),
        _ => {}
    }

    if *read_only || *writes {
        let only_reads = |method: &String| matches!(method.as_str(), "GET" | "HEAD" | "OPTIONS");
        if !requirement.methods.is_empty() && requirement.methods.iter().all(only_reads) {
            report.add(&format!("{path}.methods"), "selects nothing, since these methods don't write");
        }
        if !requirement.models.is_empty() {
            report.add(&format!("{path}.models"), "selects nothing, since a call of a model isn't a write");
        }
    }

    if !when.is_empty() {
        access::expression(&format!("{path}.when"), when, EXPRESSION_BYTES_MAX, report);
    }
    mark_names(&format!("{path}.marked"), marked, report);
    if !mark.is_empty() {
        report.owned_name(&format!("{path}.mark"), mark);
    }
    if let Some(block) = approval {
        access::approval(&format!("{path}.approval"), block, Effect::Allow, report);
    }
}
