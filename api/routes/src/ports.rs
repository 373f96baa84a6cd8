//! Which port of the nodes each port of a Gateway leads to.

use std::collections::{BTreeMap, BTreeSet};

use crate::{Key, names};

const FIRST: u16 = 20_000;
const COUNT: u16 = 10_000;
/// What a node binds.
pub(crate) const TOTAL_MAX: usize = 1024;
/// For each namespace but the release's.
pub(crate) const NAMESPACE_MAX: usize = 256;

/// Local ports by the ports that callers dial.
pub(crate) type Local = BTreeMap<u16, u16>;

#[derive(Debug, Default)]
pub(crate) struct Ports {
    by_owner: BTreeMap<Key, Local>,
    used: BTreeSet<u16>,
}

impl Ports {
    pub(crate) fn reserve(&mut self, local: u16) {
        self.used.insert(local);
    }

    pub(crate) fn keep(&mut self, owner: &Key, port: u16, local: u16) {
        self.by_owner.entry(owner.clone()).or_default().insert(port, local);
        self.used.insert(local);
    }

    /// The one that it has, or else a free one, within the limits. `taken` are those that its translation has so far.
    pub(crate) fn find(&self, owner: &Key, port: u16, taken: &Local, release_namespace: &str) -> Option<u16> {
        let kept = |port: &u16| self.by_owner.get(owner)?.get(port);
        taken.get(&port).or(kept(&port)).copied().or_else(|| {
            let added = taken.keys().filter(|port| kept(port).is_none()).count();
            let count = |is_counted: &dyn Fn(&Key) -> bool| {
                let counted = self.by_owner.iter().filter(|(key, _)| is_counted(key));
                added + counted.map(|(_, ports)| ports.len()).sum::<usize>()
            };
            let has_share = *owner.namespace == *release_namespace
                || count(&|other| other.namespace == owner.namespace) < NAMESPACE_MAX;
            if !has_share || count(&|_| true) >= TOTAL_MAX {
                return None;
            }
            // Old EndpointSlices may still lead to a port that was just freed, so the search starts anywhere.
            let start = u16::try_from(names::number(&format!("{owner} {port}")) % u64::from(COUNT)).ok()?;
            let mut all = (start..COUNT).chain(0..start).map(|offset| FIRST + offset);
            all.find(|local| !self.used.contains(local) && !taken.values().any(|other| other == local))
        })
    }

    /// Frees the owner's others, and says whether there were any.
    pub(crate) fn set(&mut self, owner: &Key, ports: Local) -> bool {
        let old = self.by_owner.remove(owner).unwrap_or_default();
        let has_freed = old.keys().any(|port| !ports.contains_key(port));
        for local in old.values() {
            self.used.remove(local);
        }
        for (port, local) in ports {
            self.keep(owner, port, local);
        }
        has_freed
    }
}
