//! `check ingress`: what the gateway would make of Ingresses, without a cluster.

use std::{path::PathBuf, time::SystemTime};

use anyhow::{Context, bail, ensure};
use octelium_api::manifest::{self, Limits};
use octelium_routes::ingress::{self, Finding};
use serde_json::Value;

use crate::{output, table};

/// What aliases may add to a file.
const ALIASED_MAX: usize = 1 << 20;

/// The files.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// Files or directories with Kubernetes objects in YAML or JSON, or `-` for stdin
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
}

/// Prints a row for each finding, and for each Ingress without any.
///
/// # Errors
/// If a file can't be read, there is no Ingress, or one would be refused.
pub fn run(arguments: &Arguments) -> anyhow::Result<()> {
    let mut objects = Vec::new();
    for path in &arguments.files {
        for source in octelium_files::texts(path)? {
            for document in documents(&source.text).with_context(|| source.name.clone())? {
                unpack(document, &mut objects);
            }
        }
    }
    let reports = ingress::check(objects);
    ensure!(!reports.is_empty(), "there is no Ingress in the input; try `kubectl get ingress -A -o yaml`");
    let (all, mut refused, mut rows) = (reports.len(), 0, Vec::new());
    for mut report in reports {
        if !report.findings.iter().any(Finding::is_refusal) {
            report.findings.extend(violation(&report.resources));
        }
        refused += usize::from(report.findings.iter().any(Finding::is_refusal));
        if report.findings.is_empty() {
            rows.push(vec![report.name.clone(), "ok".into(), String::new(), String::new()]);
        }
        for finding in report.findings {
            let result = if finding.is_refusal() { "refused" } else { "warning" };
            rows.push(vec![report.name.clone(), result.into(), finding.subject, finding.text]);
        }
    }
    output::result(&table::text(&["Ingress", "Result", "Where", "Details"], rows))?;
    if refused > 0 {
        bail!("{refused} of {all} would be refused, and their paths would answer 500");
    }
    output::note(&format!(
        "{} would be served",
        if all == 1 { "1 Ingress".into() } else { format!("{all} Ingresses") }
    ));
    Ok(())
}

fn documents(text: &str) -> anyhow::Result<Vec<Value>> {
    if let Ok(values) = serde_json::Deserializer::from_str(text).into_iter().collect() {
        return Ok(values);
    }
    let size = text.len() + ALIASED_MAX;
    let options = serde_saphyr::options! {
        budget: serde_saphyr::budget! {
            enforce_alias_anchor_ratio: false,
            max_documents: size,
            max_nodes: size,
            max_events: 2 * size,
            max_total_scalar_bytes: size,
        },
        // Charts repeat keys, and Helm takes the last.
        duplicate_keys: serde_saphyr::DuplicateKeyPolicy::LastWins,
        non_finite_float_policy: serde_saphyr::NonFiniteFloatPolicy::AsString,
        strict_booleans: true,
        with_snippet: false,
    };
    Ok(serde_saphyr::from_multiple_with_options(text, options)?)
}

/// Adds an object, or those of a list.
fn unpack(mut document: Value, objects: &mut Vec<Value>) {
    let kind = document["kind"].as_str().and_then(|kind| kind.strip_suffix("List")).map(str::to_owned);
    let (Some(kind), Some(Value::Array(items))) = (kind, document.get_mut("items").map(Value::take)) else {
        return objects.push(document);
    };
    for mut item in items {
        // The API server leaves it out in an IngressList.
        if let Some(members) = item.as_object_mut() {
            members.entry("kind").or_insert_with(|| kind.as_str().into());
        }
        unpack(item, objects);
    }
}

/// The first reason for which the gateway would refuse the Services of an Ingress.
fn violation(resources: &[Value]) -> Option<Finding> {
    let first = |resource: &Value| match manifest::parse("its Service", &resource.to_string(), &Limits::default()) {
        Ok(documents) => {
            let violation = octelium_files::check::violations(&documents.first()?.object, SystemTime::now()).next()?;
            Some(format!("{}: {}", violation.path, violation.message))
        }
        Err(errors) => errors.first().map(ToString::to_string),
    };
    resources.iter().find_map(first).map(|text| Finding::refusal("its Service", text))
}
