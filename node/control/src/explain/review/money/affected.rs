//! The callers whose payer or limits a change can bear on. In doubt, one is affected.

use std::{
    collections::{BTreeSet, HashSet},
    sync::Arc,
    time::Instant,
};

use octelium_actors::{
    reach::{self, Late},
    sessions::table::Callers,
};
use octelium_api::{
    Kind, Object, allow,
    budget::Subject,
    core::budget::Spec,
    team::{self, Team},
};
use octelium_consensus::{
    Row, State,
    state::{Order, Term},
};

use super::spec_of;

/// Those that decide who pays, and within which limits.
pub const KINDS: [Kind; 7] =
    [Kind::Budget, Kind::User, Kind::Credential, Kind::Group, Kind::IdentityProvider, Kind::Namespace, Kind::Service];

/// All by name.
#[derive(Default)]
pub struct Affected {
    /// The Budgets that count something else, or up to other amounts.
    pub budgets: HashSet<String>,
    /// Those that change, whether or not that affects anybody.
    pub services: HashSet<String>,
    pub keys: BTreeSet<String>,
    users: BTreeSet<String>,
    groups: BTreeSet<String>,
    teams: BTreeSet<String>,
    has_everybody: bool,
}

impl Affected {
    pub fn between(states: &[Arc<State>; 2], sessions: &[Callers; 2], deadline: Instant) -> Result<Self, Late> {
        let mut affected = Self { groups: sessions[0].regrouped(&sessions[1]), ..Self::default() };
        for kind in KINDS {
            for rows in states[0].changed_rows(&states[1], kind) {
                reach::check(deadline)?;
                let stored = rows.map(|row| row.map(|row| row.read()));
                affected.add(stored.each_ref().map(|stored| stored.as_ref().map(|stored| &stored.object)));
            }
        }
        Ok(affected)
    }

    pub fn is_empty(&self) -> bool {
        let names = [&self.keys, &self.users, &self.groups, &self.teams];
        self.budgets.is_empty() && names.iter().all(|names| names.is_empty())
    }

    fn add(&mut self, versions: [Option<&Object>; 2]) {
        let Some(object) = versions[1].or(versions[0]) else { return };
        let name = object.name().to_owned();
        let is_updated = versions.iter().all(Option::is_some);
        let differs = |read: fn(&Object) -> Vec<&str>| versions[0].map(read) != versions[1].map(read);

        match object.kind() {
            Kind::Budget => self.add_budget(name, versions.map(|version| version.and_then(spec_of))),
            Kind::User if differs(choices) => _ = self.users.insert(name),
            Kind::Credential if is_updated && differs(choices) => _ = self.keys.insert(name),
            Kind::Namespace if differs(members_and_shares) => _ = self.teams.insert(name),
            Kind::Service => {
                if is_updated && differs(allowed_teams) {
                    self.teams.extend(versions.into_iter().flatten().flat_map(allowed_teams).map(str::to_owned));
                }
                self.services.insert(name);
            }
            // The sizes of Groups tell of Groups and providers.
            _ => {}
        }
    }

    fn add_budget(&mut self, name: String, versions: [Option<&Spec>; 2]) {
        let terms = |spec: &Spec| Spec { warn_at: Vec::new(), exceptions: Vec::new(), ..spec.clone() };
        if let [Some(old), Some(new)] = versions
            && terms(old) == terms(new)
        {
            let all = old.exceptions.iter().chain(&new.exceptions);
            let changed = Vec::from_iter(all.filter(|it| !old.exceptions.contains(it) || !new.exceptions.contains(it)));
            self.budgets.extend((!changed.is_empty()).then_some(name));
            self.users.extend(changed.iter().map(|exception| exception.user.clone()));
            return;
        }

        self.budgets.insert(name);
        for spec in versions.into_iter().flatten().filter(|spec| !spec.is_shadow) {
            match Subject::of(spec) {
                Subject::Everyone => self.has_everybody = true,
                Subject::Group(group) => _ = self.groups.insert(group.to_owned()),
                Subject::Team(team) => _ = self.teams.insert(team.to_owned()),
                Subject::User(user) => _ = self.users.insert(user.to_owned()),
                Subject::Key(key) => _ = self.keys.insert(key.to_owned()),
            }
        }
    }

    /// The Users, each once. Those whom the change names come first, since the time may not suffice for all.
    pub fn users(&self, states: &[Arc<State>; 2]) -> Vec<Order> {
        let after = &states[1];
        let mut rows = Vec::from_iter(self.users.iter().filter_map(|user| after.row_by_name(Kind::User, user)));
        if self.has_everybody {
            rows.extend(after.rows(Kind::User));
        } else {
            rows.extend(states.iter().flat_map(|state| self.members(state)));
        }

        let mut known = HashSet::new();
        rows.iter().map(Row::order).filter(|order| known.insert(*order)).collect()
    }

    fn members(&self, state: &State) -> Vec<Row> {
        let mut rows = Vec::new();
        let mut groups = Vec::from_iter(self.groups.iter().map(String::as_str));
        for team in self.teams.iter().filter_map(|team| state.team(team)) {
            rows.extend(state.rows_with_term(Kind::User, Term::Namespace(team.name)));
            rows.extend(team.users().filter_map(|user| state.row_by_name(Kind::User, user)));
            groups.extend(team.groups().map(String::as_str));
        }
        rows.extend(state.possible_members(&groups));
        rows
    }
}

/// What a User or Credential says about its payer.
pub fn choices(object: &Object) -> Vec<&str> {
    match object {
        Object::User(user) => {
            user.spec.iter().flat_map(|spec| spec.groups.iter().chain([&spec.payer])).map(String::as_str).collect()
        }
        Object::Credential(key) => key.spec.iter().flat_map(|spec| [&*spec.payer, &*spec.team]).collect(),
        _ => Vec::new(),
    }
}

fn members_and_shares(namespace: &Object) -> Vec<&str> {
    let Some(team) = Team::of(namespace) else { return Vec::new() };
    let mut names = Vec::from_iter(team.joined.iter().map(String::as_str));
    for (field, list) in team::lists(team.spec) {
        names.push(field);
        names.extend(list.groups.iter().chain(&list.users).map(String::as_str));
    }
    for share in &team.spec.shared_services {
        names.extend([&share.name].into_iter().chain(&share.models).map(String::as_str));
    }
    names
}

fn allowed_teams(service: &Object) -> Vec<&str> {
    let Object::Service(service) = service else { return Vec::new() };
    let fields = service.spec.iter().flat_map(allow::fields);
    fields.flat_map(|(_, field)| &field.teams).map(String::as_str).collect()
}
