//! Whatever a resource can hold that the last release didn't serve states its level.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use octelium_api::{
    Kind,
    level::{Level, SCHEMA},
    validate::{not_served, value_not_served},
};
use prost_reflect::{Kind as Type, MessageDescriptor};

/// The level of the last release, and what it served. Raise the first and write the second with `UPDATE=1` only for a release.
const RELEASED: (Level, &str) = (Level::MODEL_TRACES, "tests/cases/served.txt");

/// The kinds, fields and values that this program stores without a level above the release's, by their parent's name.
struct Unguarded<F> {
    level_of: F,
    parts: BTreeMap<String, BTreeSet<String>>,
    visited: BTreeSet<(String, bool)>,
}

impl<F: Fn(&str) -> Option<Level>> Unguarded<F> {
    fn find(level_of: F) -> BTreeMap<String, BTreeSet<String>> {
        let mut this = Self { level_of, parts: BTreeMap::new(), visited: BTreeSet::new() };
        for kind in Kind::ALL.iter().map(|kind| kind.descriptor()) {
            if this.add(kind.package_name(), kind.name()) {
                this.walk(&kind, false);
            }
        }
        this.parts
    }

    /// Returns false if the part has a new level, which then covers all that is inside it.
    fn add(&mut self, parent: &str, name: &str) -> bool {
        let is_old = (self.level_of)(&format!("{parent}.{name}")).is_none_or(|level| level <= RELEASED.0);
        if is_old {
            self.parts.entry(parent.to_owned()).or_default().insert(name.to_owned());
        }
        is_old
    }

    /// In `spec` and `data`, a field is new once it is supported: an older node would keep it, and do nothing.
    fn walk(&mut self, message: &MessageDescriptor, is_validated: bool) {
        if !message.full_name().starts_with("octelium.")
            || !self.visited.insert((message.full_name().to_owned(), is_validated))
        {
            return;
        }
        for field in message.fields() {
            let is_refused = is_validated && !message.is_map_entry() && not_served(&field).is_some();
            if is_refused || !self.add(message.full_name(), field.name()) {
                continue;
            }
            match field.kind() {
                Type::Message(inner) => self.walk(&inner, is_validated || matches!(field.name(), "spec" | "data")),
                Type::Enum(all) => {
                    for value in all.values().filter(|value| value_not_served(&all, value.number()).is_none()) {
                        self.add(all.full_name(), value.name());
                    }
                }
                _ => {}
            }
        }
    }
}

fn without_level(level_of: impl Fn(&str) -> Option<Level>) -> Vec<String> {
    let mut parts = Unguarded::find(level_of);
    let released = std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(RELEASED.1));
    for (parent, names) in released.expect("the file exists").lines().filter_map(|line| line.split_once(' ')) {
        parts.entry(parent.to_owned()).or_default().retain(|name| names.split(' ').all(|old| old != name));
    }
    parts.iter().flat_map(|(parent, names)| names.iter().map(move |name| format!("{parent}.{name}"))).collect()
}

#[test]
fn what_the_last_release_lacks_has_a_level() {
    if std::env::var_os("UPDATE").is_some() {
        let line = |(parent, names)| format!("{parent} {}\n", Vec::<String>::from_iter(names).join(" "));
        let text: String = Unguarded::find(|name| SCHEMA.get(name)).into_iter().map(line).collect();
        std::fs::write(Path::new(env!("CARGO_MANIFEST_DIR")).join(RELEASED.1), text).unwrap();
    }
    let missing = without_level(|name| SCHEMA.get(name));
    assert!(
        missing.is_empty(),
        "older nodes would drop or ignore {missing:#?}. End their comments with `Since level N.`; see \"Changing what is stored\" \
         in docs/src/developing.md"
    );
    // The check itself: it finds what is new if the levels are left out, or are too low.
    let has_new =
        include_str!("../../generated/levels.txt").split_whitespace().any(|name| SCHEMA.get(name) > Some(RELEASED.0));
    for wrong in [None, Some(RELEASED.0)] {
        assert_eq!(without_level(|_| wrong).is_empty(), !has_new);
    }
}
