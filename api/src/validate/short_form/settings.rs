//! `rateLimit`, `groupRateLimits`, `timeout` and `upstreamAuth` as they are written.

use crate::{
    config::{self, DEFAULT},
    core::service::{
        Spec,
        spec::{
            UpstreamAuth,
            dynamic_config::{Rule, rule},
        },
    },
    long_form::{credential, rate_limit, routes, timeout},
    validate::Report,
};

pub(super) fn check(spec: &Spec, report: &mut Report) {
    group_rate_limits(spec, report);
    for field in rate_limit::fields(spec) {
        let mut rules = spec.dynamic_config.iter().flat_map(|dynamic| &dynamic.rules);
        if let Err(message) = rate_limit::parse(field.text) {
            report.add(&field.path(), message);
        } else if crate::route::is_routed(spec) || !rules.all(|rule| inherits(spec, rule)) {
            let message = "wouldn't hold for all requests; choose only configurations with `parent: default`, or give \
                           each a `rateLimit` plugin";
            report.add(&field.path(), message);
        }
    }

    if spec.timeout.is_some() && timeout::is_long(spec) {
        report.add("spec.timeout", "is short for the `timeouts.responseHead` of `spec.config`; keep one");
    } else if spec.timeout.is_some() && !has_upstream(spec) {
        report.add("spec.timeout", "needs an `upstream`; models and named configurations have timeouts of their own");
    }

    let Some(auth) = &spec.upstream_auth else { return };
    let fault = if credential::is_long(spec) {
        "can't be combined with the `auth` of `spec.config`; keep one"
    } else if let Some(fault) = auth_fault(auth) {
        fault
    } else if !has_upstream(spec) {
        "needs an `upstream`; providers and named configurations have credentials of their own"
    } else {
        return;
    };
    report.add("spec.upstreamAuth", fault);
}

fn has_upstream(spec: &Spec) -> bool {
    super::any_upstream(spec).is_some() || routes::with_upstream(spec).next().is_some() || !spec.egress.is_empty()
}

fn group_rate_limits(spec: &Spec, report: &mut Report) {
    let limits = &spec.group_rate_limits;
    if !report.count("spec.groupRateLimits", limits.len(), rate_limit::GROUPS_MAX) {
        return;
    }
    if spec.is_anonymous && !limits.is_empty() {
        report.add("spec.groupRateLimits", "an anonymous Service knows no Groups; use `rateLimit`");
    }

    for (index, limit) in limits.iter().enumerate() {
        let path = format!("spec.groupRateLimits[{index}].group");
        report.plain_name(&path, &limit.group);
        if limits[..index].iter().any(|earlier| earlier.group == limit.group) {
            report.add(&path, format!("`{}` is given twice; a Group has one rate", limit.group));
        }
    }
}

pub(super) fn auth_fault(auth: &UpstreamAuth) -> Option<&'static str> {
    (!auth.header.is_empty() && !auth.username.is_empty()).then_some("takes `header` or `username`, not both")
}

/// Whether what the rule chooses has the plugins of `spec.config`. A wrong name is reported elsewhere.
fn inherits(spec: &Spec, rule: &Rule) -> bool {
    let Some(rule::Type::ConfigName(name)) = &rule.r#type else { return false };
    matches!(name.as_str(), "" | DEFAULT) || config::find(spec, name).is_none_or(|named| named.parent == DEFAULT)
}
