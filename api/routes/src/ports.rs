//! Which port of the nodes each port of a Gateway leads to.

use std::collections::{BTreeMap, BTreeSet};

use crate::{Key, names};

const FIRST: u16 = 20_000;
const COUNT: u16 = 10_000;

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

    /// The one that it has, or else a free one that isn't in `taken`.
    pub(crate) fn find(&self, owner: &Key, port: u16, taken: &Local) -> Option<u16> {
        self.by_owner.get(owner).and_then(|ports| ports.get(&port)).copied().or_else(|| {
            // Old EndpointSlices may still lead to a port that was just freed, so the search starts anywhere.
            let start = u16::try_from(names::number(&format!("{owner} {port}")) % u64::from(COUNT)).ok()?;
            let mut all = (start..COUNT).chain(0..start).map(|offset| FIRST + offset);
            all.find(|local| !self.used.contains(local) && !taken.values().any(|other| other == local))
        })
    }

    /// Frees the owner's others.
    pub(crate) fn set(&mut self, owner: &Key, ports: Local) {
        for local in self.by_owner.remove(owner).unwrap_or_default().values() {
            self.used.remove(local);
        }
        for (port, local) in ports {
            self.keep(owner, port, local);
        }
    }
}
