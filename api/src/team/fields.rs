//! Which fields a team's resources may have. One that `fields.txt` doesn't classify is refused.

use std::{collections::HashMap, sync::LazyLock};

use prost_reflect::{DynamicMessage, FieldDescriptor, ReflectMessage, Value};

use crate::{Object, validate::Violation};

const PACKAGE: &str = "octelium.api.main.core.v1.";

/// What a field can do in a team's hands.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Class {
    /// It reaches nothing outside the team.
    Safe,
    /// Its value is compared with what the team is permitted.
    Checked,
    /// No resource of a team has it, whoever writes that.
    ForAdministrators,
}

/// By the message's name within the package, and the field's.
static CLASSES: LazyLock<HashMap<(&str, &str), Class>> = LazyLock::new(|| {
    let lines = include_str!("fields.txt").lines().filter(|line| !line.starts_with('#'));
    let entry = |message, word: &'static str| match word.split_at(1) {
        ("?", field) => ((message, field), Class::Checked),
        ("!", field) => ((message, field), Class::ForAdministrators),
        _ => ((message, word), Class::Safe),
    };
    let lists = lines.filter_map(|line| line.split_once(": "));
    lists.flat_map(|(message, words)| words.split(' ').map(move |word| entry(message, word))).collect()
});

/// `None` for a field that nobody has classified.
pub fn class(field: &FieldDescriptor) -> Option<Class> {
    CLASSES.get(&(field.parent_message().full_name().strip_prefix(PACKAGE)?, field.name())).copied()
}

/// Calls `visit` with the path and the value of each checked field in `spec` and `data`. Returns the fields that a team can't have.
pub fn walk(object: &Object, mut visit: impl FnMut(&str, &FieldDescriptor, &Value)) -> Vec<Violation> {
    let mut refused = Vec::new();
    for (field, value) in object.dynamic().fields() {
        if let ("spec" | "data", Value::Message(message)) = (field.name(), value) {
            walk_message(field.name(), message, &mut visit, &mut refused);
        }
    }
    refused
}

fn walk_message(
    path: &str,
    message: &DynamicMessage,
    visit: &mut impl FnMut(&str, &FieldDescriptor, &Value),
    refused: &mut Vec<Violation>,
) {
    if !message.descriptor().full_name().starts_with(PACKAGE) {
        return;
    }
    for (field, value) in message.fields() {
        let path = format!("{path}.{}", field.name());
        match class(&field) {
            Some(Class::Safe) => {}
            Some(Class::Checked) => visit(&path, &field, value),
            Some(Class::ForAdministrators) | None => {
                let message = "is for the cluster's own resources; a team's can't have it".to_owned();
                refused.push(Violation { path, message });
                continue;
            }
        }
        match value {
            Value::Message(inner) => walk_message(&path, inner, visit, refused),
            Value::List(items) => {
                for (index, inner) in items.iter().filter_map(Value::as_message).enumerate() {
                    walk_message(&format!("{path}[{index}]"), inner, visit, refused);
                }
            }
            _ => {}
        }
    }
}
