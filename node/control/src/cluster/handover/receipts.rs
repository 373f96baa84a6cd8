//! Names what a removed node has taken with it.
//!
//! Receipts are only in memory, at all members. Without one, all of the node's data counts as lost.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use octelium_consensus::{spawn::spawn_blocking, tick};
use octelium_records::gaps::{Cause, Data, Gap};
use parking_lot::Mutex;

use super::{
    on_disk,
    wire::{Receipt, Step, StoreKind, ask_all},
};
use crate::{Inner, reports::last_uses::upkeep};

/// A node that is removed later than this may have served again.
const VALID_FOR: Duration = Duration::from_secs(120);
const RECEIPTS_MAX: usize = 64;
/// No event tells that the members have changed.
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// The oldest first.
#[derive(Default)]
pub struct Receipts(Mutex<Vec<Kept>>);

struct Kept {
    receipt: Receipt,
    at: Instant,
    /// Whether its node was removed in time. A member that was down may ask much later.
    is_confirmed: bool,
}

impl Receipts {
    pub fn keep(&self, receipt: Receipt) {
        let mut all = self.0.lock();
        all.retain(|kept| kept.receipt.node != receipt.node);
        if all.len() >= RECEIPTS_MAX {
            all.remove(0);
        }
        all.push(Kept { receipt, at: Instant::now(), is_confirmed: false });
    }

    pub fn of_removed(&self, node: u64) -> Option<Receipt> {
        let mut all = self.0.lock();
        let kept = all.iter_mut().find(|kept| kept.receipt.node == node)?;
        kept.is_confirmed |= kept.at.elapsed() < VALID_FOR;
        kept.is_confirmed.then(|| kept.receipt.clone())
    }
}

/// The stores that a node hands over, each with the data that is lost if the node leaves no receipt.
fn stores() -> impl Iterator<Item = (StoreKind, Data)> {
    let all = (0..).map_while(|number: i32| Data::try_from(number).ok());
    all.filter_map(|data| match data {
        Data::Records => Some((StoreKind::Records, data)),
        Data::Statistics => Some((StoreKind::Statistics, data)),
        Data::LastUses => Some((StoreKind::LastUses, data)),
        // These are in the store of records.
        Data::ArchivedRecords | Data::UnarchivedRecords | Data::Bodies => None,
        // Other nodes have copies of conversations. Prompts and the output of `accessLog` stay behind.
        Data::Conversations | Data::Content | Data::AccessLog => None,
    })
}

/// This node's receipt.
pub async fn write(inner: &Arc<Inner>, are_uses_saved: bool) -> Receipt {
    let mut remainder = BTreeMap::<Data, Gap>::new();
    for (kind, _) in stores() {
        for gap in on_disk(inner, kind, |store| Ok(store.remainder())).await.unwrap_or_default() {
            remainder.entry(gap.data()).and_modify(|known| known.join(&gap)).or_insert(gap);
        }
    }
    Receipt {
        node: inner.store.replica.node_id(),
        remainder: remainder.into_values().chain((!are_uses_saved).then(|| all_of(Data::LastUses))).collect(),
        gaps: inner.last_uses.gaps().list(&|gap| gap.data().is_of_records() || gap.data() == Data::Statistics),
    }
}

fn all_of(data: Data) -> Gap {
    Gap::new(data, Cause::Removal, 0..=i64::MAX)
}

/// Goes on until it is dropped.
pub async fn settle_removals(inner: &Arc<Inner>) {
    loop {
        for node in upkeep::unsettled_removals(inner) {
            settle(inner, node).await;
        }
        inner.handover.arrivals.drop_abandoned();
        tick::sleep(LOOK_EVERY).await;
    }
}

async fn settle(inner: &Arc<Inner>, node: u64) {
    let own_id = inner.store.replica.node_id();
    let mut receipt = None;
    let mut keeper = None;
    for (id, response) in ask_all(inner, Some(Step::Removed(node))).await {
        let Ok(response) = response else { continue };
        keeper = keeper.max(Some((response.is_witness, !response.is_leaving(), id)));
        receipt = receipt.or(response.receipt);
    }
    let everything = || stores().map(|(_, data)| all_of(data)).collect();
    let receipt = receipt.unwrap_or_else(|| Receipt { node, remainder: everything(), gaps: Vec::new() });
    let are_uses_saved = receipt.remainder.iter().all(|gap| gap.data() != Data::LastUses);

    // All members that have known the node come here, and one of them notes the gaps.
    if keeper.is_some_and(|(.., id)| id == own_id) {
        let inner = inner.clone();
        spawn_blocking(move || note_gaps(&inner, receipt)).await.ok(); // it logs its failures
    }
    upkeep::settle_removal(inner, node, are_uses_saved);
}

fn note_gaps(inner: &Inner, receipt: Receipt) {
    if !receipt.remainder.is_empty() {
        tracing::warn!(node = %format!("{:016x}", receipt.node), "a node was removed before it had handed over all its data");
    }
    let gaps = inner.last_uses.gaps();
    let now = inner.store.now().unix_nanos();
    for gap in receipt.remainder {
        gaps.note(Gap::new(gap.data(), Cause::Removal, gap.since..=gap.until.min(now)));
    }
    receipt.gaps.into_iter().for_each(|gap| gaps.inherit(gap));
    gaps.save();
}
