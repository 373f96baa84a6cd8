//! The Service that answers in LiteLLM's place.

use anyhow::{Result, ensure};
use octelium_api::{Kind, level::Level, manifest, name, portable};
use serde_json::{Value, json};

use super::{
    Destination, Migration, Outcome, UNFINISHED, items,
    rates::Rates,
    stored::{self, IMPORTED, annotation},
};
use crate::commands::import::service::{Callers, replace_configs};

/// Whether its models came from the `file`, the `url` or both.
const SOURCES: &str = "litellm-sources";

/// The manifest of the cluster's Service, with the imported configurations unless that would undo an edit.
pub fn merge(
    migration: &Migration<'_>,
    destination: &Destination<'_>,
    mut new: Value,
    outcome: &mut Outcome,
) -> Result<Value> {
    let Migration { options, file, name, .. } = migration;
    let imported = fingerprint(&new)?;
    let sources: Vec<_> = file.map(|_| "file").into_iter().chain(options.url.as_ref().map(|_| "url")).collect();
    let Some(old) = &destination.service else {
        new["isPublic"] = json!(true);
        if destination.level >= Level::ESTIMATES {
            new["config"]["llm"]["estimatePrices"] = json!(true);
        }
        let annotations = json!({IMPORTED: imported, SOURCES: sources.join("-")});
        return Ok(json!({"metadata": {"name": name, "annotations": annotations}, "spec": new}));
    };

    let mut document = manifest::to_json(&portable::object(old));
    if !annotation(old, UNFINISHED).is_empty() {
        document["metadata"]["annotations"][UNFINISHED] = Value::Null;
        document["spec"]["isDisabled"] = Value::Null;
    }

    let spec = &mut document["spec"];
    ensure!(
        spec["config"]["llm"].is_object(),
        "Service `{name}` exists, and has no `config.llm`; choose another --name"
    );
    let last = annotation(old, IMPORTED);
    if last == imported {
        return Ok(document);
    }

    let is_edited = last != fingerprint(spec)?;
    let lacks_source = annotation(old, SOURCES).split('-').any(|source| !sources.contains(&source));
    if (is_edited || lacks_source) && !options.overwrite {
        let cause =
            if is_edited { "it was written here" } else { "the last import had a file or --url that this one lacks" };
        outcome.steps.push(format!(
            "Service `{name}` keeps its models and guards, since {cause}; pass --overwrite to take LiteLLM's"
        ));
        spec["config"]["llm"]["dialect"] = json!("LITELLM");
        return Ok(document);
    }

    let rates = Rates::take_from(&mut spec["config"]["llm"]);
    if !is_edited {
        // Each `allow` in it is that of an earlier import.
        spec["config"] = json!({"llm": {"estimatePrices": spec["config"]["llm"]["estimatePrices"]}});
    }
    replace_configs(spec, new)?;
    rates.put_into(&mut spec["config"]["llm"]);
    let annotations = &mut document["metadata"]["annotations"];
    annotations[IMPORTED] = json!(imported);
    annotations[SOURCES] = json!(sources.join("-"));
    Ok(document)
}

/// That of its configurations, without the limits of keys and the setting for estimates.
fn fingerprint(spec: &Value) -> Result<String> {
    let mut configs = json!({"config": spec["config"], "dynamicConfig": spec["dynamicConfig"]});
    Rates::take_from(&mut configs["config"]["llm"]);
    configs["config"]["llm"]["estimatePrices"] = Value::Null;
    Ok(stored::fingerprint(&stored::read(Kind::Service, json!({"metadata": {"name": "litellm"}, "spec": configs}))?))
}

/// Adds the Group of the imported Users, and the callers that the flags name.
pub fn admit(callers: &Callers, spec: &mut Value, group: &str, is_new: bool) {
    for (list, names) in callers.lists() {
        names.iter().for_each(|name| add(&mut spec["allow"][list], json!(name)));
    }
    callers.policy.iter().for_each(|name| add(&mut spec["authorization"]["policies"], json!(name)));

    // A first `allow` would shut out those whom Policies admit.
    if spec["allow"].is_object() || is_new && callers.policy.is_empty() {
        add(&mut spec["allow"]["groups"], json!(group));
    } else if items(&spec["authorization"]["inlinePolicies"]).iter().all(|policy| policy["name"] != group) {
        let rule = json!({"effect": "ALLOW", "priority": 4, "condition": {"match": format!("'{group}' in ctx.user.spec.groups")}});
        add(&mut spec["authorization"]["inlinePolicies"], json!({"name": group, "spec": {"rules": [rule]}}));
    }
}

/// Adds LiteLLM's host names, and names what only a node's settings or DNS can do.
pub fn add_hostnames(migration: &Migration<'_>, domain: &str, spec: &mut Value, outcome: &mut Outcome) -> Result<()> {
    let service = name::canonical_service(migration.name);
    let own = [service.as_str(), service.trim_end_matches(".default")].map(|name| format!("{name}.{domain}"));
    let mut hosts = migration.options.hostname.clone();
    if let Some(url) = migration.options.proxy()?.filter(|_| hosts.is_empty()) {
        hosts.extend(url.domain().filter(|host| host.contains('.') && !host.contains('_')).map(str::to_owned));
        if url.port().is_some() || url.scheme() == "http" {
            let port = url.port_or_known_default().unwrap_or_default();
            let listener = format!("{}://0.0.0.0:{port}?service={service}", url.scheme());
            outcome.steps.push(format!("if callers use port {port}, add `{listener}` to each node's `listen`"));
        }
        if !matches!(url.path().trim_end_matches('/'), "" | "/v1") {
            outcome.steps.push(format!("the Service has no prefix `{}`; remove it at your load balancer", url.path()));
        }
    }
    if hosts.is_empty() && items(&spec["hostnames"]).is_empty() {
        outcome.steps.push(format!("the Service answers only at {}; name LiteLLM's host with --hostname", own[1]));
    }

    for host in hosts.iter().map(|host| host.trim_end_matches('.').to_ascii_lowercase()) {
        if !name::is_within(&host, domain) {
            add(&mut spec["hostnames"], json!(host));
        } else if !own.contains(&host) {
            let name = host.strip_suffix(&format!(".{domain}")).unwrap_or(name::DEFAULT_NAMESPACE);
            anyhow::bail!(
                "{host} is in the cluster's domain, so pass `--name {name}`, or `--hostname {}` to do without it",
                own[1]
            );
        }
        outcome.steps.push(format!("give the gateway a certificate for {host}, and then point that name at it in DNS"));
    }
    Ok(())
}

fn add(list: &mut Value, item: Value) {
    match list {
        Value::Array(items) if items.contains(&item) => {}
        Value::Array(items) => items.push(item),
        _ => *list = json!([item]),
    }
}
