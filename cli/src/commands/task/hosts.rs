//! The hosts that a task has used, and those that its sandbox has refused.

use std::{collections::BTreeMap, time::Duration};

use octelium_api::{
    control::{Task, TaskHost},
    meta::CommonListOptions,
    name,
    user::ListServiceOptions,
};
use octelium_nouns::preset_of;
use tokio::time::timeout;

use crate::{output, pages, session::Cluster};

/// How long the search for Services may delay the exit.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(3);

/// A Service that the caller may use.
struct Listed {
    name: String,
    egress: Vec<String>,
}

/// Such as `github.com (12, 1 refused), pypi.org (3)`.
pub fn used(hosts: &[TaskHost]) -> String {
    let text = |TaskHost { name, requests, refusals }: &TaskHost| match (requests, refusals) {
        (_, 0) => format!("{name} ({requests})"),
        (0, _) => format!("{name} ({refusals} refused)"),
        _ => format!("{name} ({requests}, {refusals} refused)"),
    };
    hosts.iter().map(text).collect::<Vec<_>>().join(", ")
}

/// Prints the hosts with their attempts, and how to allow one. `others` counts the attempts for further hosts.
pub(crate) async fn tell_refused(cluster: &mut Cluster, task: &Task, hosts: &BTreeMap<String, u64>, others: u64) {
    if hosts.is_empty() {
        return;
    }
    let mut all: Vec<_> = hosts.iter().map(|(host, count)| format!("{} ({count})", host.escape_default())).collect();
    all.extend((others > 0).then(|| format!("others ({others})")));
    output::diagnostic(&format!("Hosts refused: {}", all.join(", ")));

    let mut unserved: Vec<_> = hosts.keys().filter(|host| can_be_listed(host, cluster.domain())).collect();
    if unserved.is_empty() {
        return;
    }

    // Without the list, the advice is only less exact.
    let services = timeout(SEARCH_TIMEOUT, Box::pin(services(cluster))).await.ok().flatten().unwrap_or_default();
    for Listed { name, egress } in &services {
        let Some(host) = unserved.iter().find(|host| egress.contains(host)) else { continue };
        if !named_services(task).contains(name) {
            let flag = flag_for(task, name.strip_suffix(".default").unwrap_or(name));
            let caution = if name.ends_with(".default") { "" } else { ", if you trust that Namespace" };
            output::diagnostic(&format!("To allow {host}, add {flag}{caution}"));
        }
        unserved.retain(|host| !egress.contains(host));
    }

    if let Some(host) = unserved.into_iter().max_by_key(|host| (preset_of(host).is_some(), hosts[*host])) {
        output::diagnostic(&advice(task, host, &services));
    }
}

fn named_services(task: &Task) -> &[String] {
    task.grant.as_ref().map(|grant| grant.services.as_slice()).unwrap_or_default()
}

/// The first `--service` takes away all that aren't named.
fn flag_for(task: &Task, service: &str) -> String {
    let others = if named_services(task).is_empty() { " and the same for its other Services" } else { "" };
    format!("`--service {service}`{others}")
}

/// The sandboxed command has chosen the name, and somebody will paste it into a shell.
fn can_be_listed(host: &str, domain: &str) -> bool {
    let is_label = |label: &str| {
        label.starts_with(|sign: char| sign.is_ascii_alphanumeric())
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
    };
    let is_name =
        host.rsplit_once('.').is_some_and(|(_, last)| last.starts_with(|sign: char| sign.is_ascii_alphabetic()));
    is_name && host.split('.').all(is_label) && !name::is_within(host, domain)
}

/// It names a new Service, since an existing one has other callers, rules and credentials.
fn advice(task: &Task, host: &str, services: &[Listed]) -> String {
    // No two Services of a task may have the same host.
    let used_presets: Vec<_> = services.iter().flat_map(|it| &it.egress).filter_map(|it| preset_of(it)).collect();
    let egress = preset_of(host).filter(|preset| !used_presets.contains(preset)).unwrap_or(host);

    let is_free =
        |new: &String| name::is_plain(new) && services.iter().all(|it| it.name != name::canonical_service(new));
    let service = Some(egress.replace('.', "-")).filter(is_free).unwrap_or_else(|| "NAME".to_owned());
    let user = task.user_ref.as_ref().map_or("USER", |user| &user.name);

    let then = match named_services(task) {
        [] => String::new(),
        _ => format!(", and add {}", flag_for(task, &service)),
    };
    format!(
        "If you trust {host}, allow it with `octeliumctl create service {service} --egress {egress} --allow-user {user}`{then}"
    )
}

/// The Namespace `default` comes first, since any team may list a host.
async fn services(cluster: &mut Cluster) -> Option<Vec<Listed>> {
    let mut all = Vec::new();
    for page in 0..=pages::PAGE_MAX {
        let common = CommonListOptions { page, items_per_page: 1_000, ..Default::default() };
        let options = ListServiceOptions { common: Some(common), ..Default::default() };
        let listed = cluster.user(async |user| user.list_service(options.clone()).await).await.ok()?;
        all.extend(listed.items.into_iter().map(|service| Listed {
            name: service.metadata.unwrap_or_default().name,
            egress: service.status.unwrap_or_default().egress,
        }));
        if !listed.list_response_meta.unwrap_or_default().has_more {
            break;
        }
    }

    all.sort_by_key(|service| !service.name.ends_with(".default"));
    Some(all)
}
