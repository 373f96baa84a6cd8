//! The wire form of a release stays: its clients and their manifests go on working with every later version.

use std::{collections::BTreeMap, fmt::Write as _, path::Path};

use octelium_api::descriptor;
use prost_reflect::{Cardinality, FieldDescriptor, Kind};

/// Each message, enum and method of version 0.7.0 with its parts, one a line. `UPDATE=1` writes it: for a release alone, and never to
/// make a change pass.
const RELEASED: &str = "tests/cases/released.txt";

fn field(field: &FieldDescriptor) -> String {
    // What is declared within the message begins with a dot.
    let within = |name: &str| name.strip_prefix(field.parent_message().full_name()).unwrap_or(name).to_owned();
    let kind = match field.kind() {
        Kind::Message(message) => within(message.full_name()),
        Kind::Enum(values) => within(values.full_name()),
        other => format!("{other:?}").to_lowercase(),
    };
    let many = if field.cardinality() == Cardinality::Repeated { "[]" } else { "" };
    format!("{}={}:{kind}{many}", field.name(), field.number())
}

/// What has a name, and its parts.
fn present() -> BTreeMap<String, Vec<String>> {
    let pool = descriptor::pool();
    let is_ours = |name: &str| name.starts_with("octelium.");
    let messages = pool
        .all_messages()
        .map(|message| (message.full_name().to_owned(), message.fields().map(|part| field(&part)).collect::<Vec<_>>()));
    let enums = pool.all_enums().map(|all| {
        (all.full_name().to_owned(), all.values().map(|value| format!("{}={}", value.name(), value.number())).collect())
    });
    let services = pool.services().map(|service| {
        let method = |method: prost_reflect::MethodDescriptor| {
            let (input, output) = (method.input(), method.output());
            format!("{}({}):{}", method.name(), input.full_name(), output.full_name())
        };
        (service.full_name().to_owned(), service.methods().map(method).collect())
    });
    messages.chain(enums).chain(services).filter(|(name, _)| is_ours(name)).collect()
}

#[test]
fn what_a_release_had_is_there_with_its_numbers_and_types() {
    let (present, path) = (present(), Path::new(env!("CARGO_MANIFEST_DIR")).join(RELEASED));
    if std::env::var_os("UPDATE").is_some() {
        let mut text = String::new();
        for (name, parts) in &present {
            writeln!(text, "{name} {}", parts.join(" ")).unwrap();
        }
        return std::fs::write(path, text).unwrap();
    }
    let released = std::fs::read_to_string(path).unwrap();
    assert!(released.lines().count() > 100);
    for line in released.lines() {
        let (name, parts) = line.split_once(' ').unwrap();
        let now = present.get(name).unwrap_or_else(|| panic!("{name} is gone"));
        for part in parts.split(' ').filter(|part| !part.is_empty()) {
            assert!(now.iter().any(|now| now == part), "{name} had {part}; now it has {now:?}");
        }
    }
}
