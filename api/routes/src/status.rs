//! Conditions, merged into a status so that what other controllers wrote stays as it is.

use octelium_api::text::prefix;
use serde_json::{Value, json};

use crate::{Object, context::Context, object::items};

/// What a Service's `error` may have. It also keeps a status small.
pub(crate) const MESSAGE_BYTES_MAX: usize = 1024;
/// The types that are ours, and go when they no longer hold.
const OWN: [&str; 7] = [
    "Accepted",
    "Programmed",
    "ResolvedRefs",
    "Conflicted",
    "PartiallyInvalid",
    "OverlappingTLSConfig",
    "InsecureFrontendValidationMode",
];

/// Why something doesn't hold: one of the standard's reasons, and a sentence.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Problem {
    pub reason: &'static str,
    pub message: String,
}

impl Problem {
    pub(crate) fn new(reason: &'static str, message: impl Into<String>) -> Self {
        Self { reason, message: message.into() }
    }

    /// Something that is valid by the standard, or may be, and isn't served.
    pub(crate) fn unsupported(message: impl Into<String>) -> Self {
        Self::new("UnsupportedValue", message)
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Condition {
    kind: &'static str,
    holds: bool,
    reason: &'static str,
    message: String,
}

impl Condition {
    /// One that holds unless there is a problem. Its type is then also its reason.
    pub(crate) fn unless(kind: &'static str, problem: Option<&Problem>) -> Self {
        let (reason, message) = problem.map_or((kind, ""), |problem| (problem.reason, &problem.message));
        Self { kind, holds: problem.is_none(), reason, message: prefix(message, MESSAGE_BYTES_MAX).to_owned() }
    }

    /// One that holds because of, or in spite of, a problem.
    pub(crate) fn with(kind: &'static str, problem: &Problem) -> Self {
        Self { holds: true, ..Self::unless(kind, Some(problem)) }
    }
}

/// The list `old` with `ours` in it.
pub(crate) fn conditions(cx: &Context<'_>, object: &Object, old: &Value, ours: &[Condition]) -> Value {
    let written = |condition: &Condition| {
        let status = if condition.holds { "True" } else { "False" };
        let same = items(old).iter().find(|old| old["type"] == condition.kind && old["status"] == status);
        json!({
            "type": condition.kind,
            "status": status,
            "reason": condition.reason,
            "message": condition.message,
            "observedGeneration": object.generation,
            "lastTransitionTime": same.and_then(|old| old["lastTransitionTime"].as_str()).unwrap_or(cx.now),
        })
    };
    let is_ours = |old: &Value| OWN.iter().any(|kind| old["type"] == *kind);
    merged(old, ours.iter().map(written).collect(), "type", is_ours).into()
}

/// A list in which each controller has entries of its own.
#[derive(Clone, Copy)]
pub(crate) struct List {
    name: &'static str,
    /// The member that says what an entry is about.
    subject: &'static str,
    entries_max: usize,
}

pub(crate) const PARENTS: List = List { name: "parents", subject: "parentRef", entries_max: 32 };
pub(crate) const ANCESTORS: List = List { name: "ancestors", subject: "ancestorRef", entries_max: 16 };

impl List {
    /// The object's status with our conditions for each subject. `None` if we have and had nothing to say.
    pub(crate) fn status(self, cx: &Context<'_>, object: &Object, ours: Vec<(Value, Vec<Condition>)>) -> Option<Value> {
        let status = object.status();
        let old = &status[self.name];
        let is_ours = |old: &Value| old["controllerName"] == cx.cluster.controller;
        if ours.is_empty() && !items(old).iter().any(is_ours) {
            return None;
        }
        let room = self.entries_max.saturating_sub(items(old).iter().filter(|old| !is_ours(old)).count());
        let written = |(subject, ours): (Value, Vec<Condition>)| {
            let earlier = items(old).iter().find(|old| is_ours(old) && old[self.subject] == subject);
            let conditions = conditions(cx, object, earlier.map_or(&Value::Null, |old| &old["conditions"]), &ours);
            json!({self.subject: subject, "controllerName": cx.cluster.controller, "conditions": conditions})
        };
        let ours = ours.into_iter().take(room).map(written).collect();
        Some(json!({self.name: merged(old, ours, self.subject, is_ours)}))
    }
}

/// Every entry keeps its place, or two controllers would reorder the list in turn forever.
fn merged(old: &Value, mut ours: Vec<Value>, key: &str, is_ours: impl Fn(&Value) -> bool) -> Vec<Value> {
    let mut all = Vec::new();
    for old in items(old) {
        if !is_ours(old) {
            all.push(old.clone());
        } else if let Some(place) = ours.iter().position(|new| new[key] == old[key]) {
            all.push(ours.remove(place));
        }
    }
    all.extend(ours);
    all
}
