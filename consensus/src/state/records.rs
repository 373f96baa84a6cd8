//! The state as a list of stored records, in one order that depends on nothing but the state: for snapshots and digests.

mod loader;
mod rebase;

use octelium_api::Kind;
use prost::Message;

pub(crate) use self::loader::{InvalidRecord, Loader};
use super::State;
use crate::{
    command::{Outcome, kind, level, number},
    form,
};

/// The stored form of one record.
pub(crate) fn encode(content: form::Content) -> Vec<u8> {
    form::Record { content: Some(content) }.encode_to_vec()
}

impl State {
    /// All that the state holds, except its index and the closed blocks of usage, which may be on the disk.
    pub(crate) fn records(&self) -> impl Iterator<Item = form::Content> {
        let resources = Kind::ALL.iter().flat_map(|kind| {
            self.rows(*kind).map(|row| {
                form::Content::Resource(form::Resource {
                    kind: number(*kind),
                    object: row.encode(),
                    sealed: row.sealed().map(|sealed| sealed.to_vec()),
                    created_index: row.order.index,
                    created_position: row.order.position,
                })
            })
        });
        let keys = self
            .keys()
            .map(|(name, sealed)| form::Content::Key(form::Key { name: name.to_owned(), sealed: sealed.to_vec() }));
        let requests = self.requests.iter().map(|(index, request)| {
            let conflict = match &request.outcome {
                Outcome::Applied { .. } => None,
                Outcome::Conflict { kind, name, reason } => {
                    Some(form::Conflict { kind: number(*kind), name: name.clone(), reason: reason.clone() })
                }
            };
            form::Content::Request(form::Request { id: request.id.to_string(), index, conflict })
        });
        let accounting = self.budgets.records().chain(self.usage.records());
        // First, so that an older program says why it can't read the rest.
        let level = self.recorded_level.map(|level| form::Content::Level(level.0));
        level.into_iter().chain(resources).chain(keys).chain(requests).chain(self.grants.records()).chain(accounting)
    }

    /// A copy that is made of these records.
    #[cfg(test)]
    pub(crate) fn of_records(index: u64, records: impl Iterator<Item = form::Content>) -> Self {
        let known = Self::default();
        let mut loader = Loader::new(index, &known);
        records.for_each(|record| loader.add(0, record).unwrap());
        loader.finish().unwrap()
    }

    /// Puts back a record that [`Loader`] gives to no thread. A key that `known` has too is shared with it.
    ///
    /// # Errors
    /// A sentence, if the record doesn't belong into a state.
    fn restore(&mut self, content: form::Content, known: &Self) -> Result<(), String> {
        match content {
            form::Content::Key(key) => {
                let same = known.key(&key.name).filter(|same| same[..] == key.sealed[..]);
                self.put_key(&key.name, same.cloned().unwrap_or_else(|| key.sealed.into()));
            }
            form::Content::Request(request) => {
                let outcome = match request.conflict {
                    None => Outcome::Applied { index: request.index },
                    Some(conflict) => {
                        Outcome::Conflict { kind: kind(conflict.kind)?, name: conflict.name, reason: conflict.reason }
                    }
                };
                self.requests.remember(request.index, &request.id, outcome);
            }
            form::Content::Level(number) => self.recorded_level = Some(level(number)?),
            form::Content::Limits(limits) => self.grants.restore_limits(limits),
            form::Content::Counter(counter) => self.grants.restore_counter(counter)?,
            form::Content::Receipt(receipt) => self.budgets.restore_receipt(receipt),
            form::Content::UsageHead(head) => self.usage.restore_head(head),
            form::Content::UsageRow(row) => self.usage.restore_row(row)?,
            form::Content::Resource(_)
            | form::Content::Account(_)
            | form::Content::OpenUsage(_)
            | form::Content::ClosedUsage(_)
            | form::Content::Head(_)
            | form::Content::End(_) => return Err("a record is out of place".to_owned()),
        }
        Ok(())
    }
}
