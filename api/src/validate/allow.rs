//! Rules for the `allow`s of a Service. The planner checks that their names exist.

use super::{Report, is_email};
use crate::{
    Kind,
    allow::{self, FIELDS_MAX, OF_SERVICE},
    config,
    core::service::Spec,
    llm::{self, providers},
    name,
};

const NAMES_MAX: usize = 64;

/// Checks a Service as it is written. Returns whether its long form can be checked without repeating a fault.
pub(super) fn check(spec: &Spec, report: &mut Report) -> bool {
    let earlier = report.list.len();
    check_fields(spec, report);
    report.list.len() == earlier
}

fn check_fields(spec: &Spec, report: &mut Report) {
    let fields = allow::fields(spec);
    if fields.len() > FIELDS_MAX {
        return report.add("spec", format!("has `allow` in {} places; at most {FIELDS_MAX}", fields.len()));
    }
    for (path, field) in &fields {
        if spec.is_anonymous {
            let advice = if path == OF_SERVICE {
                "remove one of them"
            } else {
                "make only some `routes` anonymous, or move this part to a Service of its own"
            };
            report.add(path, format!("can't be combined with `spec.isAnonymous`, with which nobody logs in; {advice}"));
        } else if path.starts_with("spec.dynamicConfig") {
            report.add(
                path,
                "works only in `spec.config`; use the `condition` of the rule that chooses this configuration",
            );
        }
        for (list, kind, names) in allow::lists(field) {
            if report.count(&format!("{path}.{list}"), names.len(), NAMES_MAX) {
                for (index, name) in names.iter().enumerate() {
                    entry(&format!("{path}.{list}[{index}]"), kind, name, report);
                }
            }
        }
    }
    for provider in providers::of(spec).iter().filter(|provider| provider.allow.is_some()).map(providers::name) {
        let children = config::all(spec).filter(|(_, it)| it.parent == provider).map(|(_, it)| it.name.as_str());
        if let Some(chosen) = children.chain([provider]).find(|name| llm::is_chosen(spec, name)) {
            let message =
                format!("choosing `{chosen}` would bypass the `allow` of provider `{provider}`; name it in `targets`");
            report.add("spec.dynamicConfig.rules", message);
        }
    }
}

fn entry(path: &str, kind: Kind, text: &str, report: &mut Report) {
    match kind {
        _ if text.contains('*') => {
            report.add(path, "takes no wildcard; name a Group, or write `loggedIn: true` for everyone who is logged in")
        }
        Kind::User if !name::is_address(text) => report.owned_name(path, text),
        Kind::User if !is_email(&text.to_ascii_lowercase()) => report.add(path, "not an email address"),
        Kind::User => {}
        _ => report.plain_name(path, text),
    }
}
