//! The part of a report that a page shows: a search, and some of the costliest rows.

use std::{cmp::Reverse, collections::HashSet};

use octelium_api::control::{SummarizeUsageRequest, Usage};

use crate::change::rejection::Rejection;

const NAMES_MAX: usize = 1_000;

/// Puts the costliest first. What has no price ranks by its tokens, and then by its requests.
pub(super) fn rank(row: &Usage) -> Reverse<[u64; 3]> {
    Reverse([row.micro_dollars, row.input_tokens.saturating_add(row.output_tokens), row.requests])
}

pub(super) struct Excerpt {
    /// 0: all.
    limit: usize,
    offset: usize,
    /// In lower case.
    search: String,
    first_names: HashSet<String>,
}

impl Excerpt {
    pub fn new(request: &SummarizeUsageRequest) -> Result<Self, Rejection> {
        let SummarizeUsageRequest { limit, offset, search, first_names, is_paged, .. } = request;
        if *is_paged && (*limit > 0 || !search.is_empty() || !first_names.is_empty()) {
            return Err(Rejection::at("isPaged", "can't be combined with `limit`, `search` or `firstNames`"));
        }
        if *offset > 0 && *limit == 0 {
            return Err(Rejection::at("offset", "needs a `limit`"));
        }
        if first_names.len() > NAMES_MAX {
            return Err(Rejection::at("firstNames", format!("has more than {NAMES_MAX} names")));
        }
        Ok(Self {
            limit: *limit as usize,
            offset: *offset as usize,
            search: search.to_lowercase(),
            first_names: first_names.iter().cloned().collect(),
        })
    }

    /// Leaves the wanted rows, in their order. With a limit, it returns how many there would be without it.
    pub fn cut(&self, rows: &mut Vec<Usage>) -> u64 {
        if !self.first_names.is_empty() {
            rows.retain(|row| row.names.first().is_some_and(|name| self.first_names.contains(name)));
        }
        if !self.search.is_empty() {
            rows.retain(|row| row.names.iter().any(|name| name.to_lowercase().contains(&self.search)));
        }
        if self.limit == 0 {
            rows.sort_unstable_by(|one, other| one.names.cmp(&other.names));
            return 0;
        }
        rows.sort_unstable_by(|one, other| (rank(one), &one.names).cmp(&(rank(other), &other.names)));
        let count = rows.len();
        rows.drain(..self.offset.min(count));
        rows.truncate(self.limit);
        count as u64
    }
}
