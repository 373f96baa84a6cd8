//! Tells how old a table is. LiteLLM's file has no date, but it gains models every week and keeps those that are served.

use super::{Entry, Source, Table, file::without_mark};
use crate::json::Json;

/// A file with fewer entries holds an operator's own prices. LiteLLM's have more than 3,000 at known providers.
const COMPLETE_ENTRIES_MIN: usize = 1_000;
/// LiteLLM purges other providers' models by the hundred, but hardly ever one of theirs that has no retirement date.
const VENDORS: [&str; 3] = ["openai", "anthropic", "gemini"];
/// An older table lacks at least so many more of the vendors' models than it brings.
const VENDOR_MODELS_LACKING_MIN: usize = 3;
/// Or it lacks at least so many models of any provider, and a multiple of those that it brings.
const MODELS_LACKING_MIN: usize = 20;
const LACKING_PER_BROUGHT: usize = 10;

/// The text of a file's own member `date`.
pub fn stated_date(file: &[u8]) -> Option<String> {
    Some(Json::new(without_mark(file)).get("date").text()?.into_owned())
}

impl Table {
    /// Whether its loaded entries are a whole public table.
    pub fn is_complete(&self) -> bool {
        self.iter().filter(|entry| entry.source == Source::Loaded).count() >= COMPLETE_ENTRIES_MIN
    }

    /// The living models of `other` that it lacks, the vendors' first, if they show that it is older or only a part.
    pub fn is_behind<'a>(&self, other: &'a Self) -> Option<Vec<&'a str>> {
        let mut lacking = other.living_beyond(self);
        let brought = self.living_beyond(other);
        let [vendors_lacking, vendors_brought] =
            [&lacking, &brought].map(|entries| entries.iter().filter(|entry| is_of_vendor(entry)).count());

        let is_behind = vendors_lacking >= vendors_brought + VENDOR_MODELS_LACKING_MIN
            || lacking.len() >= MODELS_LACKING_MIN.max(LACKING_PER_BROUGHT * brought.len());
        lacking.sort_unstable_by_key(|&entry| (!is_of_vendor(entry), entry.key()));
        is_behind.then(|| lacking.into_iter().map(Entry::key).collect())
    }

    /// The source of the entries that came from its own file.
    fn own_source(&self) -> Source {
        if self.iter().any(|entry| entry.source == Source::Loaded) { Source::Loaded } else { Source::LiteLlm }
    }

    /// The models without a retirement date that its file has, and that of `other` hasn't.
    fn living_beyond(&self, other: &Self) -> Vec<&Entry> {
        let [own, others] = [self, other].map(Self::own_source);
        let is_shared =
            |entry: &Entry| other.get(entry.key()).is_some_and(|it| others != Source::Loaded || it.source == others);
        let is_living =
            |entry: &Entry| !entry.json().pick(["deprecation_date", "alias_of"]).iter().any(|it| it.is_set());
        self.iter().filter(|entry| entry.source == own && !is_shared(entry) && is_living(entry)).collect()
    }
}

fn is_of_vendor(entry: &Entry) -> bool {
    entry.provider.is_some_and(|provider| VENDORS.contains(&provider.name.as_str()))
}
