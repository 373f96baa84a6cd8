//! The tools that this node has seen to differ from one version of a Config of pins. A new version begins with none.

use std::{collections::BTreeMap, sync::Arc};

use arc_swap::ArcSwap;
use octelium_api::text::prefix;

const SERVERS_MAX: usize = 1024;
/// Of each server.
const TOOLS_MAX: usize = 16;
const NAME_BYTES_MAX: usize = 64;

/// Whose list it was, since a server may list other tools for each User and version of the protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Viewer {
    /// Any number that stands for the User.
    pub user: u64,
    /// The same for the version.
    pub version: u8,
}

/// By their names, each with who saw it first.
type Tools = BTreeMap<Box<str>, Viewer>;

/// Workers share it without a lock, and write only when something has changed.
#[derive(Default)]
pub struct Deviations {
    /// By [`Server::id`](crate::router::mcp::Server::id).
    servers: ArcSwap<BTreeMap<u128, Arc<Tools>>>,
}

impl Deviations {
    /// The names of a server's tools that differ; `None` if this node hasn't seen its list.
    pub fn of(&self, server: u128) -> Option<Vec<String>> {
        Some(self.servers.load().get(&server)?.keys().map(ToString::to_string).collect())
    }

    /// Notes a server's whole list: each tool's name, and whether it is as it was pinned.
    pub fn listed<'a>(&self, server: u128, viewer: Viewer, tools: impl Iterator<Item = (&'a str, bool)> + Clone) {
        let differing = tools.clone().filter(|(_, is_pinned)| !is_pinned).map(|(name, _)| prefix(name, NAME_BYTES_MAX));
        self.update(server, |known| {
            known.retain(|name, first| {
                let listed = tools.clone().filter(|(listed, _)| prefix(listed, NAME_BYTES_MAX) == &**name);
                // Only the one who saw a tool can tell that it is gone.
                let is_well = listed.map(|(_, is_pinned)| is_pinned).min().unwrap_or(first.user == viewer.user);
                first.version != viewer.version || !is_well
            });
            differing.clone().for_each(|name| add(known, name, viewer));
        });
    }

    /// Notes one tool that differs.
    pub fn differs(&self, server: u128, viewer: Viewer, name: &str) {
        self.update(server, |known| add(known, prefix(name, NAME_BYTES_MAX), viewer));
    }

    /// An update that is lost in a race is made again by the next list.
    fn update(&self, server: u128, change: impl Fn(&mut Tools)) {
        let servers = self.servers.load();
        let known = servers.get(&server).map(Arc::as_ref);
        let mut tools = known.cloned().unwrap_or_default();
        change(&mut tools);
        if known != Some(&tools) {
            let mut next = BTreeMap::clone(&servers);
            if known.is_none() && next.len() >= SERVERS_MAX {
                next.pop_first();
            }
            next.insert(server, Arc::new(tools));
            self.servers.store(Arc::new(next));
        }
    }
}

fn add(tools: &mut Tools, name: &str, viewer: Viewer) {
    if tools.len() < TOOLS_MAX && !tools.contains_key(name) {
        tools.insert(name.into(), viewer);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_clears_only_what_it_would_have_shown() {
        let (all, [ann, bob, old]) =
            (Deviations::default(), [(1, 2), (2, 2), (1, 1)].map(|(user, version)| Viewer { user, version }));
        let after = |viewer, tools: &[(&str, bool)]| {
            all.listed(7, viewer, tools.iter().copied());
            all.of(7).unwrap().join(" ")
        };
        assert_eq!(all.of(7), None);
        assert_eq!(after(ann, &[("add", false), ("drop", false), ("echo", true)]), "add drop");
        assert_eq!(after(old, &[("add", true)]), "add drop");
        assert_eq!(after(bob, &[("add", true)]), "drop");
        assert_eq!(after(ann, &[("add", true)]), "");
    }
}
