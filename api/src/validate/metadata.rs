//! Names and the members of `metadata` that callers set.

use std::collections::{BTreeMap, HashSet};

use uuid::{Uuid, Version};

use super::Report;
use crate::{Kind, Object, name};

/// The most labels, annotations or tags.
pub(crate) const ENTRIES_MAX: usize = 64;
pub(crate) const DISPLAY_NAME_BYTES_MAX: usize = 100;
pub(crate) const DESCRIPTION_BYTES_MAX: usize = 1024;

pub(super) fn check(object: &Object, report: &mut Report) {
    let Some(metadata) = object.metadata() else {
        report.add("metadata", "missing");
        return;
    };
    check_name(object.kind(), &metadata.name, report);
    if !metadata.uid.is_empty() && !is_uid(&metadata.uid) {
        report.add("metadata.uid", "not a UUID of version 4; leave it out, the server sets it");
    }
    report.length("metadata.displayName", &metadata.display_name, DISPLAY_NAME_BYTES_MAX);
    report.length("metadata.description", &metadata.description, DESCRIPTION_BYTES_MAX);
    map("metadata.labels", &metadata.labels, report, label_fault);
    map("metadata.annotations", &metadata.annotations, report, annotation_fault);
    if report.count("metadata.tags", metadata.tags.len(), ENTRIES_MAX) {
        let mut seen = HashSet::new();
        for (index, tag) in metadata.tags.iter().enumerate() {
            let path = format!("metadata.tags[{index}]");
            report.plain_name(&path, tag);
            if !seen.insert(tag) {
                report.add(&path, format!("`{tag}` is given twice"));
            }
        }
    }
}

/// What is wrong with the value of a label.
pub(crate) fn label_fault(value: &str) -> Option<&'static str> {
    let form = !value.is_empty()
        && value.len() <= 32
        && !value.starts_with('-')
        && value.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-');
    (!form).then_some("not a label: 1 to 32 lower-case letters, digits and hyphens, no hyphen first")
}

/// What is wrong with the value of an annotation.
pub(crate) fn annotation_fault(value: &str) -> Option<&'static str> {
    (value.len() > 63).then_some("longer than 63 bytes")
}

/// Whether this is a UUID of version 4 in its usual spelling.
fn is_uid(uid: &str) -> bool {
    uid.len() == 36 && Uuid::try_parse(uid).is_ok_and(|uuid| uuid.get_version() == Some(Version::Random))
}

fn check_name(kind: Kind, name: &str, report: &mut Report) {
    const PATH: &str = "metadata.name";
    match name::violation(kind, name) {
        // There is only one, whose name needs not be said.
        Some(_) if name.is_empty() && kind == Kind::ClusterConfig => {}
        Some(_) if name.is_empty() => report.add(PATH, "missing: every resource has a name"),
        Some(fault) => report.add(PATH, fault),
        None => {}
    }
}

fn map(path: &str, map: &BTreeMap<String, String>, report: &mut Report, wrong: impl Fn(&str) -> Option<&'static str>) {
    if !report.count(path, map.len(), ENTRIES_MAX) {
        return;
    }
    for (key, value) in map {
        let at = format!("{path}.{key}");
        if !name::is_plain(key) {
            report.add(&at, format!("the key is {}", name::NOT_PLAIN));
        }
        if let Some(message) = wrong(value) {
            report.add(&at, message);
        }
    }
}
