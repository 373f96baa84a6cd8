//! Translates Ingresses as a cluster would, for `octeliumctl check ingress`.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::{Finding, Ingress, MISSING, class::AUTH_ORIGINS};
use crate::{Cluster, Key, Kind, Object, Store};

const CLASS: &str = "octelium";
const CONTROLLER: &str = "octelium.com/gateway";
/// The age of what isn't in a cluster yet.
const LAST: &str = "9999-01-01T00:00:00Z";

/// What becomes of one Ingress.
#[derive(Debug)]
pub struct Report {
    /// `namespace/name`.
    pub name: String,
    /// Refusals first. Without any, it is served as it is.
    pub findings: Vec<Finding>,
    /// Its Services, as manifests.
    pub resources: Vec<Value>,
}

/// A report for each Ingress among these Kubernetes objects, as if all were of our class.
///
/// Backends, Secrets, Policies and RouteFilters that aren't among them are taken to exist. An IngressClass gives its origins for `auth-url`.
pub fn check(objects: Vec<Value>) -> Vec<Report> {
    let mut cluster = Cluster::new("octelium.invalid", CONTROLLER, "octelium");
    let (mut assumed, mut given, mut origins) = (Vec::new(), Vec::new(), Vec::new());
    for mut object in objects.into_iter().filter(|object| object["metadata"].is_object()) {
        let Some(kind) = kind(&object) else { continue };
        for (member, usual) in [("namespace", "default"), ("name", "unnamed"), ("creationTimestamp", LAST)] {
            if object["metadata"][member].as_str().is_none_or(str::is_empty) {
                object["metadata"][member] = usual.into();
            }
        }
        match kind {
            Kind::IngressClass => {
                origins.extend(object["metadata"]["annotations"][AUTH_ORIGINS].as_str().map(str::to_owned));
                continue;
            }
            Kind::Ingress => {
                if !object["spec"].is_object() {
                    object["spec"] = json!({});
                }
                object["spec"]["ingressClassName"] = CLASS.into();
                let annotations = Ingress::read(&object).annotations;
                cluster.policies.extend(annotations.policies);
                assumed.extend(annotations.filter.map(|name| {
                    let metadata = json!({"namespace": object["metadata"]["namespace"], "name": name});
                    (Kind::RouteFilter, json!({"metadata": metadata, "spec": {}}))
                }));
            }
            Kind::RouteFilter => {
                let policies = object["spec"]["policies"].as_array().into_iter().flatten();
                cluster.policies.extend(policies.filter_map(Value::as_str).map(str::to_owned));
            }
            _ => {}
        }
        given.push((kind, object));
    }
    let metadata = json!({"name": CLASS, "annotations": {AUTH_ORIGINS: origins.join(",")}});
    assumed.push((Kind::IngressClass, json!({"metadata": metadata, "spec": {"controller": CONTROLLER}})));

    // Of two with one name, the later counts.
    let read = assumed.iter().chain(&given).filter_map(|(kind, json)| Object::read(*kind, json));
    let objects: BTreeMap<Key, Object> = read.map(|object| (object.key().clone(), object)).collect();
    let mut store = Store::new(cluster);
    for object in objects.into_values() {
        store.put(object);
    }
    reports(store)
}

fn kind(object: &Value) -> Option<Kind> {
    let kind = Kind::from_name(object["kind"].as_str()?)?;
    let group = object["apiVersion"].as_str().map(|version| version.rsplit_once('/').map_or("", |(group, _)| group));
    // Other projects have kinds of these names. `extensions` once had Ingresses.
    let is_meant = group.is_none_or(|group| group == kind.group() || group == "extensions");
    let is_read = matches!(kind, Kind::Ingress | Kind::IngressClass | Kind::Service | Kind::RouteFilter);
    (is_meant && is_read).then_some(kind)
}

fn reports(mut store: Store) -> Vec<Report> {
    let mut reports = BTreeMap::new();
    // An Ingress with a Secret is translated once the store knows that there is none.
    for _ in 0..2 {
        while let Some(translation) = store.next(LAST) {
            let (key, output) = (translation.key, translation.output);
            if key.kind == Kind::Ingress {
                let warnings = output.events.iter().filter(|event| event.is_warning && event.reason != MISSING);
                let (name, findings) = (key.label(), warnings.map(Finding::of).collect());
                reports.entry(key).or_insert(Report { name, findings, resources: output.resources });
            }
        }
        for key in store.wanted() {
            store.remove(&key);
        }
    }
    reports.into_values().collect()
}
