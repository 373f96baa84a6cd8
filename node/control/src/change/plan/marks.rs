//! Warns of a mark that a rule reads and nothing sets. Such a rule never asks for its approval.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::LazyLock,
};

use octelium_api::{Kind, Object, name, suggest};
use regex::Regex;

use super::{Plan, Step, Warnings, allow::SUGGESTIONS_MAX, closed, search::rows_with_rules};
use crate::change::rules;

/// What the policies that are written in one resource do with marks.
#[derive(Default)]
struct Marks {
    set: BTreeSet<String>,
    read: BTreeSet<String>,
}

impl Marks {
    fn of(object: &Object) -> Self {
        static READ: LazyLock<Regex> = LazyLock::new(|| {
            let name = r#"["'][^"'\\]+["']"#;
            let after =
                format!(r"has(?:All|Any)\(\s*\[?(?:\s*{name}\s*,?)+|exists\(\s*[a-z]+\s*,\s*[a-z]+\s*==\s*{name}");
            Regex::new(&format!(r"{name}\s*in\s+[a-z.]*status\.marks|status\.marks\.(?:{after})")).expect("it is valid")
        });

        let mut marks = Self::default();
        marks.read.extend(closed::marks_of(object).into_iter().map(str::to_owned));
        for (_, policy) in rules::policies(object).iter().filter(|(_, policy)| !policy.is_disabled) {
            let set =
                rules::allowing(policy).map(|(_, rule)| &rule.mark).chain(policy.require.iter().map(|it| &it.mark));
            marks.set.extend(set.filter(|mark| !mark.is_empty()).cloned());

            let texts = rules::expressions(policy).filter(|text| text.contains("status.marks"));
            marks.read.extend(texts.flat_map(|text| literals(&READ, text)).map(str::to_owned));
            marks.read.extend(policy.require.iter().flat_map(|it| &it.marked).cloned());
        }
        marks
    }
}

impl Plan {
    pub(super) fn warn_of_marks(&self, warnings: &mut Warnings) {
        let written = self.written_documents().map(|put| (put.id(), put.old(), Some(&put.object)));
        let deleted = self.steps.iter().filter_map(|(id, step)| match step {
            Step::Delete(delete) if !delete.cascaded => Some((id.clone(), Some(&delete.before.object), None)),
            _ => None,
        });
        let mut newly_read = Vec::new();
        let mut no_longer_set = Vec::new();
        for (id, before, after) in written.chain(deleted) {
            let [old, new] = [before, after].map(|object| object.map(Marks::of).unwrap_or_default());
            newly_read.extend(new.read.difference(&old.read).map(|mark| (id.clone(), mark.clone())));
            no_longer_set.extend(old.set.difference(&new.set).map(|mark| (id.clone(), mark.clone())));
        }
        if newly_read.is_empty() && no_longer_set.is_empty() {
            return;
        }

        let (set, readers) = self.marks_in_sight();
        let nothing = if self.limited_rights().is_some() { "nothing that you can read" } else { "nothing" };
        for (number, (id, mark)) in newly_read.into_iter().filter(|(_, mark)| !set.contains(mark)).enumerate() {
            let hint = if number < SUGGESTIONS_MAX { hint(&mark, &set) } else { String::new() };
            warnings.entry(id).or_default().push(format!("it reads the mark `{mark}`, which {nothing} sets{hint}"));
        }
        for (id, mark) in no_longer_set.into_iter().filter(|(_, mark)| !set.contains(mark)) {
            let Some(reader) = readers.get(&mark) else { continue };
            let warning = format!("{nothing} sets the mark `{mark}` any more, but {reader} reads it");
            warnings.entry(id).or_default().push(warning);
        }
    }

    /// Among what the author may read: the marks that will be set, and a reader of each that will be read.
    fn marks_in_sight(&self) -> (BTreeSet<String>, BTreeMap<String, String>) {
        let mut all_set = BTreeSet::new();
        let mut readers = BTreeMap::new();
        for object in Kind::WRITTEN.into_iter().flat_map(|kind| self.among(kind, rows_with_rules(&self.state, kind))) {
            let object = &*object;
            let Marks { set, read } = Marks::of(object);
            if !(set.is_empty() && read.is_empty()) && self.may_show(object) {
                all_set.extend(set);
                readers.extend(read.into_iter().map(|mark| (mark, self.mention(object))));
            }
        }
        (all_set, readers)
    }
}

/// A team's suffix is easily forgotten.
fn hint(mark: &str, set: &BTreeSet<String>) -> String {
    match set.iter().find(|other| name::split_service(other).0 == mark) {
        Some(meant) => format!("; did you mean `{meant}`?"),
        None => suggest::did_you_mean(mark, set.iter().map(String::as_str)),
    }
}

/// The texts in quotes within what `pattern` matches.
fn literals<'t>(pattern: &Regex, text: &'t str) -> Vec<&'t str> {
    // A literal that is joined with more is only a part of a name.
    let whole = pattern.find_iter(text).filter(|found| !text[found.end()..].trim_start().starts_with('+'));
    whole.flat_map(|found| found.as_str().split(['"', '\'']).skip(1).step_by(2)).collect()
}
