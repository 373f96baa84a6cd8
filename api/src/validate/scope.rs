//! The `scope` and `grants` of a key.

use super::{Report, budget::patterns};
use crate::{Kind, core::credential::Spec, name, scope::NAMES_MAX};

pub(super) fn check(spec: &Spec, report: &mut Report) {
    services("spec.grants", &spec.grants, report);
    let Some(scope) = &spec.scope else { return };

    services("spec.scope.services", &scope.services, report);
    for (path, names, what) in
        [("spec.scope.models", &scope.models, "a model"), ("spec.scope.tools", &scope.tools, "a tool")]
    {
        if report.count(path, names.len(), NAMES_MAX) {
            patterns(path, names, what, report);
        }
    }
    if scope.may_administer && spec.without_roles {
        report.add("spec.scope.mayAdminister", "contradicts `spec.withoutRoles`; remove one of them");
    }
}

fn services(path: &str, names: &[String], report: &mut Report) {
    if !report.count(path, names.len(), NAMES_MAX) {
        return;
    }
    for (index, service) in names.iter().enumerate() {
        let path = format!("{path}[{index}]");
        if name::suffix(service) == Some(name::API_NAMESPACE) {
            report.add(&path, "is the control API; give the key's User a Policy for it, and set `scope.mayAdminister`");
        } else if let Some(violation) = name::violation(Kind::Service, service) {
            report.add(&path, violation);
        }
    }
}
