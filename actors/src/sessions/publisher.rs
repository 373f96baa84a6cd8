//! Moves the view from one state to the next, at the cost of the difference and of the cached entries that it touches.

use std::{collections::BTreeSet, sync::Arc};

use octelium_api::Kind;
use octelium_consensus::{State, state::Term};

use super::{
    Connection, Connections, Sessions,
    cache::Entry,
    dependency::{self, Dependency, OF_ISSUERS, OF_USERS},
    payer::GroupSizes,
    precompiled::Precompiled,
    table::Table,
};
use crate::{issuers::Issuers, policies::PolicyCache};

/// The only writer of a view.
pub struct Publisher {
    view: Arc<Sessions>,
    policies: Arc<PolicyCache>,
    state: Arc<State>,
    issuers: Issuers,
    group_sizes: GroupSizes,
    precompiled: Precompiled,
}

impl Publisher {
    /// Publishes `state` in place of whatever the view has.
    pub(super) fn new(view: Arc<Sessions>, policies: Arc<PolicyCache>, state: &State) -> Self {
        let mut own = Self {
            view,
            policies,
            state: Arc::new(state.clone()),
            issuers: Issuers::default(),
            group_sizes: GroupSizes::of(state),
            precompiled: Precompiled::default(),
        };
        own.issuers.set_providers(state);
        own.precompiled.add(state, &own.policies, &Precompiled::rows(state));
        own.switch(vec![Dependency::EVERYTHING]);

        let connected = state.rows_with_term(Kind::Session, Term::Connected);
        let connections: Vec<_> = connected.filter_map(|row| Connection::of(&row.read().object)).collect();
        own.replace_connections(&Connections::default(), &[], &connections);
        own.view.index.advance(state.index());
        own
    }

    pub(super) fn follow(&mut self, new: &State) {
        // A clone holds nothing that the state has lent to others.
        let old = std::mem::replace(&mut self.state, Arc::new(new.clone()));
        let mut changed = dependency::changed_logins(&old, new);
        let mut closed = Vec::new();
        let mut opened = Vec::new();
        let mut with_policies = Vec::new();
        // Misses need these until the switch.
        let mut replaced_policies = Vec::new();

        for rows in dependency::kinds().flat_map(|kind| old.changed_rows(new, kind)) {
            let stored = rows.each_ref().map(|row| row.as_ref().map(|row| row.read()));
            let [before, after] = stored.each_ref().map(|stored| stored.as_ref().map(|stored| &stored.object));
            dependency::add_changed([&old, new], [before, after], &mut changed);
            closed.extend(before.and_then(Connection::of));
            opened.extend(after.and_then(Connection::of));

            let [old_row, new_row] = rows;
            replaced_policies.extend(old_row.iter().flat_map(|row| self.precompiled.remove(row)));
            with_policies.extend(new_row.filter(|_| after.is_some_and(Precompiled::concerns)));
        }

        let has_changed = |kinds: &[Kind]| kinds.iter().any(|kind| old.changed_rows(new, *kind).next().is_some());
        if has_changed(&OF_ISSUERS) {
            self.issuers.set_providers(new);
        }
        if has_changed(&OF_USERS) {
            self.issuers.index = new.index();
        }
        if !with_policies.is_empty() {
            self.precompiled.add(new, &self.policies, &with_policies);
        }
        self.group_sizes.follow(&old, new);

        // A Session that serves is held with its connection, so that needs the new entry.
        let rewritten: BTreeSet<_> = closed.iter().map(|connection| connection.id.session).collect();
        for entry in self.switch(changed).into_iter().filter_map(Entry::into_session) {
            let serving = entry.connection.as_ref().filter(|it| it.serves() && !rewritten.contains(&entry.uid));
            closed.extend(serving.cloned());
            opened.extend(serving.cloned());
        }
        if !closed.is_empty() || !opened.is_empty() {
            self.replace_connections(&self.view.connections(), &closed, &opened);
        }
        self.view.index.advance(new.index());
    }

    /// Has misses read the present state. Returns the entries that this outdates.
    fn switch(&mut self, changed: Vec<Dependency>) -> Vec<Entry> {
        let cache = &self.view.cache;
        // This comes first: whoever sees the new issuers takes a cached User for current.
        let removed = if changed.is_empty() { Vec::new() } else { cache.invalidate(changed) };

        self.issuers.table = Table {
            state: self.state.clone(),
            policies: self.policies.clone(),
            group_sizes: self.group_sizes.clone(),
            cache: Some(cache.clone()),
            generation: cache.generation(),
        };
        self.view.issuers.store(Arc::new(self.issuers.clone()));
        removed
    }

    fn replace_connections(&self, all: &Connections, before: &[Arc<Connection>], after: &[Arc<Connection>]) {
        let entry = |uid| self.issuers.table.session(&self.issuers, uid);
        self.view.connections.store(Arc::new(all.replace(before, after, &entry)));
    }
}
