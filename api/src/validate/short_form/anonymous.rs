//! Anonymous routes, and what could lead from one to a path that needs a log-in.

use crate::{
    config,
    core::service::{
        Spec,
        spec::{config::Type, dynamic_config::rule},
    },
    long_form::{mounts::Mounts, routes},
    validate::Report,
};

/// The paths and upstreams of the routes must be valid.
pub(super) fn check(spec: &Spec, report: &mut Report) {
    for (index, route) in spec.routes.iter().enumerate() {
        let at = |field: &str| format!("spec.routes[{index}].{field}");
        if !route.is_anonymous {
            if route.with_upstream_auth {
                report.add(&at("withUpstreamAuth"), "needs `isAnonymous`; other routes always get the credential");
            }
        } else if spec.is_anonymous {
            report.add(&at("isAnonymous"), "`spec.isAnonymous` opens the whole Service; remove one of them");
        } else if route.allow.is_some() {
            report.add(&at("allow"), "can't be combined with `isAnonymous`, with which nobody logs in; keep one");
        } else if route.upstream_auth.is_some() && !route.with_upstream_auth {
            report.add(&at("upstreamAuth"), "an anonymous route sends no credential, unless it has `withUpstreamAuth`");
        } else if let Some(field) = rewrite(spec) {
            let message = format!(
                "can't be combined with `{field}`, which could lead to other paths; give the route an `upstream` with a path"
            );
            report.add(&at("isAnonymous"), message);
        }
    }

    if routes::anonymous(spec).next().is_some() {
        aliases(spec, report);
    }
}

/// A field by which two of the callers' paths may become one.
fn rewrite(spec: &Spec) -> Option<String> {
    let mut rules = spec.dynamic_config.iter().flat_map(|dynamic| &dynamic.rules);
    if let Some(index) = rules.position(|it| matches!(it.r#type, Some(rule::Type::Eval(_) | rule::Type::Opa(_)))) {
        return Some(format!("spec.dynamicConfig.rules[{index}]"));
    }

    // Without rules, the named configurations serve only mirrors and the like.
    let has_rules = super::rules(spec).is_some();
    config::all(spec).filter(|(at, _)| has_rules || at == "spec.config").find_map(|(at, config)| {
        let Some(Type::Http(http)) = &config.r#type else { return None };
        let path = http.path.as_ref()?;
        let only_adds = !has_rules && path.remove_prefix.is_empty() && path.replace.is_empty();
        (!only_adds).then(|| format!("{at}.http.path"))
    })
}

/// Opening a part of what needs a log-in is what such a route is for. Opening all of it under another path is a mistake.
fn aliases(spec: &Spec, report: &mut Report) {
    let mounts = Mounts::of(spec);
    let is_open = |path: &str| routes::serving(spec, path).is_some_and(|route| route.is_anonymous);

    for protected in spec.routes.iter().map(|route| route.path.as_str()).chain(["/"]).filter(|path| !is_open(path)) {
        if let Some(alias) = mounts.aliases(protected).iter().find(|alias| alias.is_whole && is_open(&alias.path)) {
            let message = format!(
                "`{}/` would serve to anybody all that needs a log-in at `{protected}`; change the path of an `upstream`, \
                 or protect that path too",
                alias.path
            );
            return report.add(alias.field, message);
        }
    }
}
