//! `egress` and `egressOverrides` as they are written.

use super::{check_urls, conflicts, has_base_path, http, response, rewrite, rules, settings};
use crate::{
    core::service::{Spec, spec::Mode},
    long_form::{self, credential, egress},
    validate::{Report, hostnames},
};

pub(super) fn check(spec: &Spec, report: &mut Report) {
    if report.count("spec.egressOverrides", spec.egress_overrides.len(), egress::HOSTS_MAX) {
        (0..spec.egress_overrides.len()).for_each(|index| check_override(spec, index, report));
    }
    if !spec.egress.is_empty() && report.count("spec.egress", spec.egress.len(), egress::HOSTS_MAX) {
        hostnames::check_names("spec.egress", &spec.egress, report);
        check_other_fields(spec, report);
    }
}

fn check_override(spec: &Spec, index: usize, report: &mut Report) {
    let entry = &spec.egress_overrides[index];
    let at = format!("spec.egressOverrides[{index}]");
    if !spec.egress.contains(&entry.host) {
        report.add(&format!("{at}.host"), "must be one of `spec.egress`");
    } else if egress::override_of(spec, &entry.host).is_some_and(|(first, _)| first != index) {
        report.add(&format!("{at}.host"), "is given twice; make them one entry");
    }

    let upstream_at = format!("{at}.upstream");
    check_urls(spec, &upstream_at, &entry.upstream, &[], report);
    conflicts(&upstream_at, [rewrite(spec).filter(|_| has_base_path(&entry.upstream))], report);

    match &entry.upstream_auth {
        Some(_) if entry.without_upstream_auth => {
            report.add(&at, "takes `upstreamAuth` or `withoutUpstreamAuth`, not both");
        }
        Some(auth) if let Some(fault) = settings::auth_fault(auth) => report.add(&format!("{at}.upstreamAuth"), fault),
        None if entry.upstream.is_empty() && !entry.without_upstream_auth => {
            report.add(&at, "changes nothing; give it `upstream`, `upstreamAuth` or `withoutUpstreamAuth`");
        }
        _ => {}
    }
}

fn check_other_fields(spec: &Spec, report: &mut Report) {
    let long_upstream = spec.config.as_ref().and_then(|config| config.upstream.as_ref());
    let others = [
        long_upstream.map(|_| "spec.config.upstream"),
        spec.routes.first().map(|_| "spec.routes"),
        crate::route::is_routed(spec).then_some("spec.route"),
        response(spec),
        rules(spec),
    ];
    conflicts("spec.egress", others, report);

    let has_block = spec.config.as_ref().is_some_and(|config| config.r#type.is_some());
    let is_plain_http = http(spec).map_or(!has_block, |http| http.llm.is_none() && http.mcp.is_none());
    if long_form::mode(spec) != Mode::Http || !is_plain_http {
        report.add("spec.egress", "needs mode HTTP, without `llm` or `mcp`; give those a Service of their own");
    }
    if spec.is_anonymous {
        report.add("spec.egress", "can't be combined with `isAnonymous`, which would make it an open proxy");
    }
    if spec.egress.len() > 1 && http(spec).is_some_and(|http| http.openapi.is_some()) {
        report.add("spec.config.http.openapi", "describes one host; give that a Service of its own");
    }

    let has_credential = spec.upstream_auth.is_some() || credential::is_long(spec);
    if has_credential && !spec.egress.iter().any(|host| egress::inherits_credential(spec, host)) {
        report.add("spec.egressOverrides", "leaves no host for the Service's own credential; remove that");
    }
}
