//! Runs `tests/cases`. An object of a case replaces the one of its name in `base.yaml`.
//!
//! What a case expects of an object is a part of `{problems, status, resources, front, events}`. Lists are whole, null stands
//! for an absent member, and `#` for the digest in a name.

use std::time::SystemTime;

use octelium_api::{Kind, manifest, validate};
use octelium_routes::{FEATURES, Output};
use serde_json::{Value, json};

use crate::support::{Controller, NOW, cases, key, problems};

fn has(actual: &Value, expected: &Value) -> bool {
    match (actual, expected) {
        (Value::Object(_), Value::Object(members)) => members.iter().all(|(name, value)| has(&actual[name], value)),
        (Value::Array(actual), Value::Array(expected)) => {
            actual.len() == expected.len()
                && actual.iter().zip(expected).all(|(actual, expected)| has(actual, expected))
        }
        _ => actual == expected,
    }
}

fn violations(manifest: &Value) -> Vec<String> {
    let kind = if manifest["kind"] == "Secret" { Kind::Secret } else { Kind::Service };
    match manifest::from_json(kind, manifest) {
        Ok(object) => {
            let all =
                validate::check(&object, SystemTime::UNIX_EPOCH).into_iter().chain(validate::unsupported(&object));
            all.map(|violation| violation.to_string()).collect()
        }
        Err(errors) => errors.iter().map(ToString::to_string).collect(),
    }
}

#[test]
fn objects_become_what_the_cases_say_and_the_gateway_accepts_it() {
    let digest = regex::Regex::new("-[0-9a-f]{14}").unwrap();
    let mut failures = Vec::new();
    for case in cases() {
        let mut controller = Controller::new();
        case.objects.iter().for_each(|object| controller.apply(object));
        controller.settle(NOW);
        for (object, expected) in &case.expect {
            let Output { resources, events, front, .. } = &controller.outputs[&key(object)];
            let actual = json!({
                "problems": problems(controller.status(object)),
                "status": controller.status(object),
                "resources": resources,
                "front": front.as_ref().map(|front| &front.manifest),
                "events": events.iter().map(|event| event.reason).collect::<Value>(),
            });
            let actual: Value = serde_json::from_str(&digest.replace_all(&actual.to_string(), "-#")).unwrap();
            for (member, expected) in expected.as_object().unwrap() {
                if !has(actual.get(member).unwrap(), expected) {
                    failures.push(format!("{}: {object}: {member} is {}", case.name, actual[member]));
                }
            }
        }
        for manifest in controller.outputs.values().flat_map(|output| &output.resources) {
            failures.extend(violations(manifest).iter().map(|why| format!("{}: {why} in {manifest}", case.name)));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
}

#[test]
fn features_are_sorted_and_fit_the_status() {
    assert!(FEATURES.is_sorted() && FEATURES.len() <= 64);
}
