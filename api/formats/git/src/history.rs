//! The commits and tags of a pack, by the IDs that their bytes hash to. So nothing can pose as what a ref will point to.

use std::collections::{HashMap, HashSet, VecDeque};

use crate::is_id;

/// How many parents are followed to prove one fast-forward.
const STEPS_MAX: usize = 10_000;

/// A commit or an annotated tag. Its texts are whatever its sender has written, on one line.
#[derive(Debug)]
pub struct Commit {
    /// Hexadecimal.
    pub id: String,
    /// Whether it is a tag.
    pub is_tag: bool,
    /// The name of its author or tagger.
    pub author: String,
    /// The first line of its message.
    pub subject: String,
    /// For a tag, its object.
    parents: Vec<String>,
}

/// All that were read.
#[derive(Debug, Default)]
pub struct History(HashMap<String, Commit>);

/// What some IDs lead to.
#[derive(Debug, Default)]
pub struct Ancestry<'a> {
    /// The nearest first.
    pub commits: Vec<&'a Commit>,
    /// The IDs at which it ends, because the pack lacks them or they weren't read.
    pub boundary: Vec<&'a str>,
    /// How many commits of the pack it doesn't reach.
    pub unreached: usize,
}

impl History {
    pub(crate) fn add(&mut self, id: String, is_tag: bool, data: &[u8]) {
        let text = String::from_utf8_lossy(data);
        let (headers, message) = text.split_once("\n\n").unwrap_or((&text, ""));
        let lines = || headers.split('\n');

        // git ignores such lines in any other place.
        let parents: Vec<_> = match is_tag {
            true => lines().take(1).filter_map(|line| line.strip_prefix("object ")).collect(),
            false => lines().skip(1).map_while(|line| line.strip_prefix("parent ")).collect(),
        };
        let parents: Vec<_> = parents.into_iter().map(str::to_ascii_lowercase).collect();
        if !parents.iter().all(|parent| is_id(parent)) {
            return;
        }

        let person = lines().find_map(|line| line.strip_prefix(if is_tag { "tagger " } else { "author " }));
        let author = person.and_then(|person| person.split(" <").next()).unwrap_or_default().to_owned();
        let subject = message.trim_start().lines().next().unwrap_or_default().to_owned();
        self.0.insert(id.clone(), Commit { id, is_tag, author, subject, parents });
    }

    /// Each ID that the `tips` lead to within so many steps, once.
    fn walk<'a>(&'a self, tips: impl IntoIterator<Item = &'a str>, mut steps: usize) -> Vec<&'a str> {
        let mut queue = VecDeque::from_iter(tips);
        let mut seen = HashSet::new();
        let mut found = Vec::new();
        while let Some(id) = queue.pop_front() {
            if seen.insert(id) {
                let parents = self.0.get(id).map_or(&[][..], |commit| &commit.parents);
                queue.extend(parents.iter().take(steps).map(String::as_str));
                steps = steps.saturating_sub(parents.len());
                found.push(id);
            }
        }
        found
    }

    /// Whether the pack proves that `new` descends from `old`.
    pub fn is_fast_forward(&self, old: &str, new: &str) -> bool {
        self.walk([new], STEPS_MAX).contains(&old)
    }

    /// What the `tips` lead to.
    pub fn ancestry<'a>(&'a self, tips: impl IntoIterator<Item = &'a str>) -> Ancestry<'a> {
        let mut ancestry = Ancestry::default();
        for id in self.walk(tips, usize::MAX) {
            match self.0.get(id) {
                Some(commit) => ancestry.commits.push(commit),
                None => ancestry.boundary.push(id),
            }
        }
        ancestry.unreached = self.0.len() - ancestry.commits.len();
        ancestry
    }
}
