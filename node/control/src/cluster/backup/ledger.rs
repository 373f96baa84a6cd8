//! Restores usage, what budgets have spent, and the records of files and batches. A cluster never gets its own back.

mod holders;

use std::collections::BTreeMap;

use octelium_actors::stored::RecordKind;
use octelium_api::{Kind, name};
use octelium_consensus::{
    State, Write,
    state::{
        Import,
        budgets::{Spending, Unit},
        usage::{Block, Source},
    },
};
use octelium_tokens::seal;

pub use self::holders::{Namesakes, Uids};
use super::{Head, Key, deflated::Batches};
use crate::{
    Inner,
    change::{memory, plan::Actor, rejection::Rejection, upgrade},
};

/// What one batch takes on its way into the state.
const IMPORT_MEMORY_BYTES: usize = 16 << 20;
/// Only a snapshot moves imported usage from memory to the disk.
const IMPORTS_PER_SNAPSHOT: usize = 100;

/// A restore replaces a cluster's keys, but not the uid of its ClusterConfig.
pub fn source_of(state: &State) -> Source {
    let config = state.by_name(Kind::ClusterConfig, name::CLUSTER_CONFIG);
    Source { cluster: config.map_or("", |stored| stored.object.uid()).to_owned(), index: state.index() }
}

/// The usage and spending of one backup.
#[derive(Default)]
pub struct Ledger {
    pub usage: BTreeMap<Source, Batches<Block>>,
    spending: Batches<Spending>,
    /// One of the accounts in requests, which need a higher level. They outlast their Budgets, so no resource may show that.
    in_requests: Option<Spending>,
    pub stored: Batches<Key>,
}

impl Ledger {
    pub fn add_spending(&mut self, spending: Spending) {
        self.spending.push(&spending);
        if spending.name.unit() == Unit::Requests {
            self.in_requests = Some(spending);
        }
    }

    /// Refuses a restore that the cluster's level would stop halfway.
    pub async fn check(&self, inner: &Inner, head: &Head) -> Result<(), Rejection> {
        let sample = Import { spending: Vec::from_iter(self.in_requests.clone()), ..Import::default() };
        match self.is_missing(&inner.store.state(), head) {
            false => Ok(()),
            true => upgrade::check_for(&inner.store.replica, &[Write::Import(sample)]).await,
        }
    }

    /// Whether the cluster lacks some of its usage or spending.
    pub fn is_missing(&self, state: &State, head: &Head) -> bool {
        !self.missing(state, head).is_empty()
    }

    /// Follows the backup's resources, which are restored by now. Returns the index of the last change, or 0.
    pub async fn restore(mut self, inner: &Inner, actor: &Actor, head: &Head, uids: &Uids) -> Result<u64, Rejection> {
        let store = &inner.store;
        let mut index = self.restore_stored(inner, actor, head).await?;

        let at = store.replica.about_log_time();
        let age_ns = age_ns(head, store.now().unix_nanos());
        let overlaps = self.usage.keys().any(|source| source.cluster == source_of(&store.state()).cluster);
        let missing: Vec<_> = self.missing(&store.state(), head).into_iter().cloned().collect();
        for source in missing {
            let empty = || Import { source: source.clone(), at, overlaps, ..Import::default() };
            if Some(&source) == head.source.as_ref() {
                for batch in std::mem::take(&mut self.spending).finish() {
                    let spending = batch.read().iter().filter_map(|spending| spending.after(age_ns)).collect();
                    import(inner, actor, uids, Import { spending, ..empty() }).await?;
                }
            }
            for (count, batch) in (1..).zip(self.usage.remove(&source).unwrap_or_default().finish()) {
                let imported = import(inner, actor, uids, Import { blocks: batch.read(), ..empty() }).await?;
                if count % IMPORTS_PER_SNAPSHOT == 0
                    && let Err(error) = store.replica.snapshot(imported).await
                {
                    tracing::warn!(%error, "restored usage stays in memory for now");
                }
            }
            index = import(inner, actor, uids, Import { is_last: true, ..empty() }).await?;
        }
        Ok(index)
    }

    /// Leaves out the records of a User that has kept another uid here: the leader would delete their files at the provider.
    async fn restore_stored(&mut self, inner: &Inner, actor: &Actor, head: &Head) -> Result<u64, Rejection> {
        if head.source.as_ref().is_none_or(|source| source.cluster == source_of(&inner.store.state()).cluster) {
            return Ok(0);
        }

        let mut index = 0;
        for batch in std::mem::take(&mut self.stored).finish() {
            let done = inner.store.change(actor, |plan| {
                let state = plan.shared_state();
                let exists = |owner: &str| owner.is_empty() || state.row(Kind::User, owner).is_some();
                let is_wanted = |Key { name, .. }: &&Key| {
                    state.key(name).is_none() && RecordKind::parse(name).is_some_and(|(_, owner, _)| exists(owner))
                };
                for Key { name, key } in batch.read().iter().filter(is_wanted) {
                    let sealed = seal::seal_key(&inner.store.sealing, name, key);
                    plan.key(Write::PutKey { name: name.clone(), sealed });
                }
                Ok::<_, Rejection>(())
            });
            index = index.max(done.await?.index);
        }
        Ok(index)
    }

    /// The sources that the cluster lacks. The backup's own is first, so that budgets are right soon.
    fn missing<'a>(&'a self, state: &State, head: &'a Head) -> Vec<&'a Source> {
        let first = head.source.as_ref().filter(|_| !self.spending.is_empty());
        let all = first.into_iter().chain(self.usage.keys().filter(|source| Some(*source) != first));
        let own = source_of(state).cluster;
        all.filter(|source| source.cluster != own && !state.usage().has_imported(source)).collect()
    }
}

/// Returns the index of its change.
async fn import(inner: &Inner, actor: &Actor, uids: &Uids, mut import: Import) -> Result<u64, Rejection> {
    let _memory = memory::reserve(IMPORT_MEMORY_BYTES, "restoring the rest of the backup's usage").await?;
    uids.replace_in(&mut import, &inner.store.state());
    let done = inner.store.change(actor, |plan| {
        plan.key(Write::Import(import.clone()));
        Ok::<_, Rejection>(())
    });
    Ok(done.await?.index)
}

fn age_ns(head: &Head, unix_nanos: i64) -> u64 {
    let created = head.created_at.unwrap_or_default();
    let created = i128::from(created.seconds) * 1_000_000_000 + i128::from(created.nanos);
    u64::try_from(i128::from(unix_nanos) - created).unwrap_or(0)
}
