//! The names of the tools that this node has seen an MCP server list. They tell whether a selector still selects something.

use std::{collections::BTreeMap, sync::Arc};

use arc_swap::ArcSwapOption;

/// As many as one list can have.
const NAMES_MAX: usize = 10_000;
/// Where each caller has a list of their own, a tool counts as gone once no list has had it for so many hours.
const KEPT_HOURS: i64 = 24;

/// By the names that clients see, each with the hour in which a caller's own list last had it.
type Names = BTreeMap<Arc<str>, Option<i64>>;

/// Workers share it without a lock, and write only when something has changed.
#[derive(Default)]
pub struct ListedTools(ArcSwapOption<Names>);

impl ListedTools {
    /// `None` until this node has seen a whole list.
    pub fn names(&self) -> Option<Vec<Arc<str>>> {
        Some(self.0.load().as_ref()?.keys().cloned().collect())
    }

    /// Notes a whole list. Unless `is_for_all`, the server may list other tools for other callers. An update that is lost in a race is
    /// made again by the next list.
    pub fn note(&self, listed: &mut dyn Iterator<Item = Arc<str>>, is_for_all: bool, now_unix: i64) {
        let hour = now_unix / 3600;
        let known = self.0.load();
        let mut next: Names = listed.map(|name| (name, (!is_for_all).then_some(hour))).collect();

        for (name, seen) in known.iter().flat_map(|known| known.iter()) {
            // Neither sort of list proves that what the other has shown is gone.
            let stays = seen.map_or(!is_for_all, |seen| hour - seen < KEPT_HOURS);
            if stays && (next.len() < NAMES_MAX || next.contains_key(name)) {
                let entry = next.entry(name.clone()).or_default();
                *entry = (*entry).max(*seen);
            }
        }
        if known.as_deref() != Some(&next) {
            self.0.store(Some(Arc::new(next)));
        }
    }
}
