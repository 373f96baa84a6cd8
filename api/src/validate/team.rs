//! Rules for `spec.team` of a Namespace. Its `upstreams` are checked where they are compiled.

use std::collections::HashSet;

use url::Url;

use super::{Report, budget::patterns, hostnames};
use crate::{
    Kind,
    core::namespace::spec::{self, team::LentSecret},
    name,
    selector::Selects,
    team,
};

const ENTRIES_MAX: usize = 100;
const KUBERNETES_NAMESPACES_MAX: usize = 16;
const ORIGINS_MAX: usize = 16;
/// Each becomes a rule of one policy, and each of its models a condition.
const SHARED_MAX: usize = 32;

pub(super) fn check(namespace: &str, spec: &spec::Team, report: &mut Report) {
    for (field, members) in team::lists(spec) {
        each(&format!("{field}.groups"), &members.groups, ENTRIES_MAX, report, |path, group, report| {
            report.plain_name(path, group);
        });
        each(&format!("{field}.users"), &members.users, ENTRIES_MAX, report, |path, user, report| {
            report.owned_name(path, user);
            if name::suffix(user).is_some_and(|team| team != namespace) {
                report.add(path, "belongs to another team, whose owners could then act for this one");
            }
        });
    }
    report.count("spec.team.upstreams", spec.upstreams.len(), ENTRIES_MAX);
    each("hostnames", &spec.hostnames, ENTRIES_MAX, report, |path, pattern, report| {
        if let Err(message) = hostnames::check_name(pattern.strip_prefix("*.").unwrap_or(pattern)) {
            report.add(path, message);
        }
    });
    each(
        "kubernetesNamespaces",
        &spec.kubernetes_namespaces,
        KUBERNETES_NAMESPACES_MAX,
        report,
        |path, name, report| {
            let is_label = !name.contains('.') && hostnames::check_name(&format!("{name}.svc")).is_ok();
            if !is_label {
                report
                    .add(path, "not a namespace of Kubernetes: up to 63 lower-case letters, digits and inner hyphens");
            }
        },
    );
    let mut secrets = HashSet::new();
    each("lentSecrets", &spec.lent_secrets, ENTRIES_MAX, report, |path, lent, report| {
        lent_secret(path, lent, report);
        if !secrets.insert(lent.name.clone()) {
            report.add(&format!("{path}.name"), format!("`{}` is given twice", lent.name));
        }
    });
    let mut services = HashSet::new();
    each("sharedServices", &spec.shared_services, SHARED_MAX, report, |path, shared, report| {
        let violation = name::violation(Kind::Service, &shared.name).or(match name::split_service(&shared.name).1 {
            name::API_NAMESPACE => Some("the control API isn't shared; list the User in `owners` or `viewers`"),
            own if own == namespace => Some("is the team's own Service, for which it writes the rules"),
            _ => (!services.insert(name::canonical_service(&shared.name))).then_some("is given twice"),
        });
        if let Some(violation) = violation {
            report.add(&format!("{path}.name"), violation);
        }
        if shared.lists().filter(|(list, _)| list.is_callee()).count() > 1 {
            report.add(path, "a Service has either `models`, `tools` or `operations`: keep one of these lists");
        }
        super::selector::check(path, shared, SHARED_MAX, report);
    });
    each("audiences", &spec.audiences, ENTRIES_MAX, report, super::upstream_auth::exchange::permission);
    if report.count("spec.team.images", spec.images.len(), ENTRIES_MAX) {
        patterns("spec.team.images", &spec.images, "an image", report);
    }
}

fn each<T>(field: &str, list: &[T], max: usize, report: &mut Report, mut check: impl FnMut(&str, &T, &mut Report)) {
    if report.count(&format!("spec.team.{field}"), list.len(), max) {
        for (index, item) in list.iter().enumerate() {
            check(&format!("spec.team.{field}[{index}]"), item, report);
        }
    }
}

fn lent_secret(path: &str, lent: &LentSecret, report: &mut Report) {
    report.plain_name(&format!("{path}.name"), &lent.name);
    let is_header = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    if lent.header.len() > 256 || !lent.header.bytes().all(is_header) {
        report.add(&format!("{path}.header"), "not the name of a header");
    }
    let path = format!("{path}.origins");
    if lent.origins.is_empty() {
        report.add(&path, "missing: where the Secret may be sent, like `https://api.example.com`");
    }
    if !report.count(&path, lent.origins.len(), ORIGINS_MAX) {
        return;
    }
    for (index, origin) in lent.origins.iter().enumerate() {
        let is_bare =
            |url: Url| url.has_host() && url[url::Position::AfterPort..].len() <= 1 && !origin.contains(['@', '*']);
        if origin.len() > 256 || !Url::parse(origin).is_ok_and(is_bare) {
            report.add(
                &format!("{path}[{index}]"),
                "expected a scheme, a host and perhaps a port, like `https://api.example.com`",
            );
        }
    }
}
