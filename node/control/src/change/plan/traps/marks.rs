//! Marks and approvals need a Session that is stored, and so refuse the callers who have none.

use octelium_api::{
    core::{Requirement, service::Spec},
    long_form::routes::{self, is_under_in_any_case},
    require,
};

/// Those who can't carry a mark at this Service, in words.
pub(in crate::change::plan) fn unmarkable_callers(spec: &Spec) -> Option<String> {
    let of = |what: &str, providers: &[String]| {
        (!providers.is_empty()).then(|| format!("callers with a {what} of `{}`", providers.join("` or `")))
    };
    let block = spec.authentication.clone().unwrap_or_default();
    let all = [
        spec.is_anonymous.then(|| "anonymous callers".to_owned()),
        of("JWT", &block.bearer_providers),
        of("certificate", &block.certificate_providers),
    ];
    Some(Vec::from_iter(all.into_iter().flatten()).join(" and ")).filter(|words| !words.is_empty())
}

/// A warning for each requirement that refuses callers whom the Service lets in.
pub(super) fn refusals(spec: &Spec) -> Vec<String> {
    let mut found = Vec::new();
    for field in require::fields(spec) {
        // They have no marks, so `marked` spares them.
        for (index, requirement) in field.requirements.iter().enumerate().filter(|(_, it)| it.marked.is_empty()) {
            let path = format!("{}.require[{index}]", field.owner);
            if let Some(callers) = unmarkable_callers(spec).filter(|_| !requirement.mark.is_empty()) {
                found.push(format!(
                    "{path}: {callers} can't carry its mark, and get 403 where it applies; give them tasks or keys"
                ));
            }

            let needs_caller = requirement.approval.is_some() || !requirement.mark.is_empty();
            let mut open = routes::anonymous(spec).filter(|_| needs_caller).map(|route| &route.path);
            found.extend(open.find(|open| may_apply_under(requirement, field.under, open)).map(|open| {
                format!("{path}: at the open route `{open}`, callers without a token get 403 where it applies; narrow it with `paths`")
            }));
        }
    }
    found
}

fn may_apply_under(requirement: &Requirement, route: Option<&str>, open: &str) -> bool {
    let overlaps = |path: &str| is_under_in_any_case(path, open) || is_under_in_any_case(open, path);
    // The author of such a `when` has thought of paths.
    let names_path = requirement.when.contains("http.path");
    let Requirement { paths, .. } = requirement;
    !names_path
        && route.is_none_or(|route| is_under_in_any_case(open, route))
        && (paths.is_empty() || paths.iter().any(|it| overlaps(it)))
}
