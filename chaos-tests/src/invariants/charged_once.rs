//! Each batch that the provider has run is charged exactly once, and holds nothing afterwards. Only its owner sees it.
//! Amounts are millionths of a dollar.

use std::collections::{BTreeMap, BTreeSet};

use super::answered_budget::Books;

/// In each batch.
pub const REQUESTS: u64 = 2;

/// What the callers and the provider saw of one batch. It has a budget of its own, whose number is the batch's.
#[derive(Debug, Clone, Default)]
pub struct Batch {
    /// The number of a visitor.
    pub owner: u64,
    /// Of each of its requests.
    pub cost: u64,
    /// How long the provider needs, in nanoseconds.
    pub takes: u64,
    /// Its input file, as the provider has it.
    pub input: String,
    /// Whether a node was asked to create it.
    pub is_asked: bool,
    /// When the provider created it, in nanoseconds, for each time that it was asked to.
    pub created: Vec<u64>,
    /// The visitors who were shown it or its file.
    pub shown_to: BTreeSet<u64>,
    /// Whether a node has told its owner that it doesn't exist, after its creation was acknowledged.
    pub is_missed: bool,
}

/// What was broken. A row of usage has the owner and the model 0.
pub fn broken(batches: &[Batch], books: &Books) -> Vec<String> {
    let wrong = |(number, batch): (u64, &Batch)| {
        let (used, held) = books.budgets.get(&number).copied().unwrap_or_default();
        let billed = REQUESTS * batch.cost * batch.created.len() as u64;
        // The leader looks for such a batch for up to 11 minutes.
        let may_hold = batch.is_asked && batch.created.is_empty();
        let what = match () {
            () if batch.created.len() > 1 => "was created more than once".to_owned(),
            () if used != billed => format!("is charged {used} instead of {billed}"),
            () if held > 0 && !may_hold => format!("still holds {held}"),
            () if batch.shown_to.iter().any(|user| *user != batch.owner) => "was shown to a stranger".to_owned(),
            () if batch.is_missed => "was lost to its owner".to_owned(),
            () => return None,
        };
        Some(format!("batches: batch {number} {what}"))
    };
    let mut broken: Vec<_> = (0..).zip(batches).filter_map(wrong).take(3).collect();
    let mut owed = BTreeMap::<_, (u64, u64)>::new();
    for batch in batches.iter().filter(|batch| !batch.created.is_empty()) {
        let (requests, cost) = owed.entry((batch.owner, 0)).or_default();
        (*requests, *cost) = (*requests + REQUESTS, *cost + REQUESTS * batch.cost);
    }
    broken.extend((books.usage != owed).then(|| format!("batches: usage is {:?} instead of {owed:?}", books.usage)));
    broken
}
