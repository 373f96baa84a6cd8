//! Restores usage, what budgets have spent, and the records of files and batches. A cluster never gets its own back.

mod holders;

use std::collections::{BTreeMap, HashMap, HashSet};

use octelium_actors::{router::models::series, stored::RecordKind};
use octelium_api::{Kind, Object, core::service::spec::config::llm::plugin, llm, name};
use octelium_consensus::{
    State, Write,
    state::{
        Import,
        budgets::{Series, Spending},
        usage::{Block, Source},
    },
};
use octelium_tokens::seal;
use prost::Message;
use uuid::Uuid;

use super::{Head, Key};
use crate::{
    Inner,
    change::{plan::Actor, rejection::Rejection, upgrade},
};

/// A log entry ends once it has this size.
const PART_BYTES: usize = 512 << 10;

/// A restore replaces a cluster's keys, but not the uid of its ClusterConfig.
pub fn source_of(state: &State) -> Source {
    let config = state.by_name(Kind::ClusterConfig, name::CLUSTER_CONFIG);
    Source { cluster: config.map_or("", |stored| stored.object.uid()).to_owned(), index: state.index() }
}

/// The usage and spending of one backup.
#[derive(Default)]
pub struct Ledger {
    pub usage: BTreeMap<Source, Vec<Block>>,
    pub spending: Vec<Spending>,
    pub stored: Vec<Key>,
}

impl Ledger {
    /// Refuses a restore that the cluster's level would stop halfway.
    pub async fn check(&self, inner: &Inner, head: &Head) -> Result<(), Rejection> {
        match self.missing(&inner.store.state(), head).is_empty() {
            true => Ok(()),
            false => upgrade::check_for(&inner.store.replica, &[Write::Import(Import::default())]).await,
        }
    }

    /// Follows the backup's `resources`, which are restored by now. Returns the index of the last change, or 0.
    pub async fn restore(
        &self,
        inner: &Inner,
        actor: &Actor,
        head: &Head,
        resources: &[&Object],
    ) -> Result<u64, Rejection> {
        let mut index = self.restore_stored(inner, actor, head).await?;
        let state = inner.store.state();
        let uids = holders::Uids::new(resources, &state);
        for mut import in self.imports(inner, head, resources) {
            if let Some(uids) = &uids {
                uids.replace_in_spending(&mut import.spending);
                import.blocks.iter_mut().for_each(|block| uids.replace_in_usage(block));
            }
            let done = inner.store.change(actor, |plan| {
                plan.key(Write::Import(import.clone()));
                Ok::<_, Rejection>(())
            });
            index = done.await?.index;
        }
        Ok(index)
    }

    /// Leaves out the records of a User that has kept another uid here: the leader would delete their files at the provider.
    async fn restore_stored(&self, inner: &Inner, actor: &Actor, head: &Head) -> Result<u64, Rejection> {
        let (state, mut index) = (inner.store.state(), 0);
        let is_foreign = head.source.as_ref().is_some_and(|source| source.cluster != source_of(&state).cluster);
        let is_wanted = |Key { name, .. }: &&Key| {
            let exists = |owner: &str| owner.is_empty() || state.get(Kind::User, owner).is_some();
            is_foreign
                && state.key(name).is_none()
                && RecordKind::parse(name).is_some_and(|(_, owner, _)| exists(owner))
        };
        for part in parts(self.stored.iter().filter(is_wanted).cloned().collect()) {
            let done = inner.store.change(actor, |plan| {
                for Key { name, key } in &part {
                    let sealed = seal::seal_key(&inner.store.sealing, name, key);
                    plan.key(Write::PutKey { name: name.clone(), sealed });
                }
                Ok::<_, Rejection>(())
            });
            index = done.await?.index;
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

    fn imports(&self, inner: &Inner, head: &Head, resources: &[&Object]) -> Vec<Import> {
        let (state, at) = (inner.store.state(), inner.store.replica.about_log_time());
        let overlaps = self.usage.keys().any(|source| source.cluster == source_of(&state).cluster);
        let mut imports = Vec::new();
        for source in self.missing(&state, head) {
            let empty = || Import { source: source.clone(), at, overlaps, ..Import::default() };
            if Some(source) == head.source.as_ref() {
                let age_ns = age_ns(head, inner.store.now().unix_nanos());
                let mut spending: Vec<_> = self.spending.iter().filter_map(|spending| spending.after(age_ns)).collect();
                replace_uids(&mut spending, resources, &state);
                imports.extend(parts(spending).map(|spending| Import { spending, ..empty() }));
            }
            let blocks = self.usage.get(source).cloned().unwrap_or_default();
            imports.extend(parts(blocks).map(|blocks| Import { blocks, ..empty() }));
            imports.push(Import { is_last: true, ..empty() });
        }
        imports
    }
}

fn age_ns(head: &Head, unix_nanos: i64) -> u64 {
    let created = head.created_at.unwrap_or_default();
    let created = i128::from(created.seconds) * 1_000_000_000 + i128::from(created.nanos);
    u64::try_from(i128::from(unix_nanos) - created).unwrap_or(0)
}

fn parts<T: Message>(all: Vec<T>) -> impl Iterator<Item = Vec<T>> {
    let mut all = all.into_iter();
    std::iter::from_fn(move || {
        let (mut part, mut bytes) = (Vec::new(), 0);
        while bytes < PART_BYTES
            && let Some(item) = all.next()
        {
            bytes += item.encoded_len();
            part.push(item);
        }
        (!part.is_empty()).then_some(part)
    })
}

/// A resource that existed before the restore has kept its own uid, and the accounts of `tokenRateLimit` go by uids.
fn replace_uids(all: &mut [Spending], resources: &[&Object], state: &State) {
    let pair = |old: &&Object| Some((counted_as(old)?, counted_as(&state.by_name(old.kind(), old.name())?.object)?));
    let replacements: HashMap<_, _> = resources.iter().filter_map(pair).collect();
    let all_series: HashSet<_> = resources.iter().flat_map(|object| series_of(object)).collect();
    let mut by_owner = HashMap::<_, Vec<_>>::new();
    all_series.iter().for_each(|series| by_owner.entry(series.owner()).or_default().push(series));
    for spending in all {
        let candidates = by_owner.get(&spending.name.owner()).map_or(&[][..], Vec::as_slice);
        let Some(&series) = candidates.iter().find(|series| series.contains(&spending.name)) else { continue };
        for text in [&mut spending.name.service_uid, &mut spending.name.key] {
            if let Some(replacement) = replacements.get(text) {
                text.clone_from(replacement);
            }
        }
        spending.update_id(series);
    }
}

/// How the names of accounts refer to a resource.
fn counted_as(object: &Object) -> Option<String> {
    match object {
        Object::Service(_) => Some(object.uid().to_owned()),
        Object::User(_) => Some(format!("user:{}", object.uid())),
        Object::Credential(credential) => {
            let status = credential.status.as_ref()?;
            let uid = Uuid::try_parse(&status.counted_session_uid).or_else(|_| Uuid::try_parse(&status.token_id));
            Some(format!("session:{}", uid.ok()?.simple()))
        }
        _ => None,
    }
}

fn series_of(object: &Object) -> Vec<Series> {
    let Object::Service(service) = object else { return Vec::new() };
    let plugins = service.spec.iter().flat_map(llm::written_blocks).flat_map(|(_, block)| &block.plugins);
    let all = plugins.filter_map(|plugin| match &plugin.r#type {
        Some(plugin::Type::TokenRateLimit(limit)) => series(object.uid(), plugin, limit),
        _ => None,
    });
    all.collect()
}
