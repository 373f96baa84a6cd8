//! Who may do what, and who pays, as the manual says. It shares no code with the gateway.

use std::collections::{BTreeMap, BTreeSet};

pub type Name = &'static str;
/// Tells a person, team or key from its namesakes.
pub type Id = usize;

pub const PEOPLE: [Name; 2] = ["ann", "bob"];
pub const TEAMS: [Name; 2] = ["blue", "red"];
pub const SERVICES: [Name; 3] = ["ai", "ai.red", "orders"];
/// Rules name the first three, and a team may list the last.
pub const GROUPS: [Name; 4] = ["staff", "barred", "supervised", "crew"];

/// A team's own User.
pub fn bot(team: Name) -> Name {
    if team == "red" { "bot.red" } else { "bot.blue" }
}

pub fn owning_team(name: Name) -> Option<Name> {
    Some(name.split_once('.')?.1)
}

/// All that the rules of a Service tell apart: methods, or models.
pub fn requests(service: Name) -> &'static [Name] {
    if service == "orders" { &["GET", "POST", "DELETE"] } else { &["small", "large"] }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outcome {
    Refused,
    NeedsApproval,
    Served,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Share {
    Whole,
    SmallModel,
}

#[derive(Debug, Default)]
pub struct Person {
    pub id: Id,
    pub groups: BTreeSet<Name>,
    pub is_locked: bool,
    pub is_disabled: bool,
}

/// Its lists have the names of Users and of the Group `crew`.
#[derive(Debug, Default)]
pub struct Team {
    pub id: Id,
    pub owners: BTreeSet<Name>,
    pub members: BTreeSet<Name>,
    pub viewers: BTreeSet<Name>,
    pub shares: BTreeMap<Name, Share>,
    pub is_locked: bool,
}

#[derive(Debug, Clone, Default)]
pub struct Token {
    pub user: Name,
    /// `None` for a log-in. The key of a team's User has the team's ID.
    pub key: Option<Id>,
    /// The one team that it works for.
    pub team: Option<Name>,
    pub is_without_roles: bool,
    /// The people who may hold it.
    pub makers: Vec<Id>,
    /// What its maker got for a POST at `orders`, if that Service was shared with the team then.
    pub makers_outcome: Option<Outcome>,
    pub has_ended: bool,
}

/// A call to a model, which costs a dollar.
pub struct Charge {
    pub user: Name,
    pub key: Option<Id>,
    pub service: Name,
    pub payer: Option<(Name, Id)>,
}

#[derive(Default)]
pub struct Model {
    pub people: BTreeMap<Name, Person>,
    pub teams: BTreeMap<Name, Team>,
    pub services: BTreeSet<Name>,
    pub tokens: Vec<Token>,
    pub charges: Vec<Charge>,
    /// The names that a team listed when they were deleted, and those of teams that had paid by then.
    pub legacies: BTreeSet<Name>,
    last_id: Id,
}

impl Model {
    pub fn new_id(&mut self) -> Id {
        self.last_id += 1;
        self.last_id
    }

    pub fn has(&self, name: Name) -> bool {
        self.people.contains_key(name) || self.teams.contains_key(name) || self.services.contains(name)
    }

    pub fn create(&mut self, name: Name) {
        let id = self.new_id();
        if PEOPLE.contains(&name) {
            self.people.insert(name, Person { id, ..Person::default() });
        } else if TEAMS.contains(&name) {
            self.teams.insert(name, Team { id, ..Team::default() });
        } else {
            self.services.insert(name);
        }
    }

    /// Every grant to the name ends with it.
    pub fn delete(&mut self, name: Name) {
        self.people.remove(name);
        self.teams.remove(name);
        self.services.remove(name);
        for team in self.teams.values_mut() {
            let was_listed = [&mut team.owners, &mut team.members, &mut team.viewers].map(|list| list.remove(name));
            if team.shares.remove(name).is_some() || was_listed.contains(&true) {
                self.legacies.insert(name);
            }
        }
        if self.charges.iter().any(|charge| charge.payer.is_some_and(|(team, _)| team == name)) {
            self.legacies.insert(name);
        }
        self.end_tokens(|token| token.user == name || token.team == Some(name));
        if name == "red" {
            self.delete("ai.red");
        }
    }

    pub fn end_tokens(&mut self, ends: impl Fn(&Token) -> bool) {
        self.tokens.iter_mut().for_each(|token| token.has_ended |= ends(token));
    }

    pub fn has_left(&self, id: Id) -> bool {
        !self.people.values().any(|person| person.id == id && !person.is_locked && !person.is_disabled)
    }

    pub fn is_in(&self, user: Name, group: Name) -> bool {
        self.people.get(user).is_some_and(|person| person.groups.contains(group))
    }

    fn lists(&self, list: &BTreeSet<Name>, user: Name) -> bool {
        list.iter().any(|&entry| entry == user || self.is_in(user, entry))
    }

    /// The teams that a token can work for.
    pub fn teams_of(&self, token: &Token) -> impl Iterator<Item = (Name, &Team)> {
        let Token { user, team: chosen, .. } = *token;
        self.teams.iter().map(|(&name, team)| (name, team)).filter(move |&(name, team)| {
            let is_member = user == bot(name) || self.lists(&team.members, user) || self.lists(&team.owners, user);
            is_member && chosen.is_none_or(|chosen| chosen == name)
        })
    }

    /// Those of them whose share covers the request.
    fn sharing(&self, token: &Token, service: Name, request: Name) -> impl Iterator<Item = (Name, &Team)> {
        let covers = move |share: &Share| *share == Share::Whole || request == "small";
        self.teams_of(token).filter(move |(_, team)| team.shares.get(service).is_some_and(covers))
    }

    pub fn works(&self, token: &Token) -> bool {
        let has_left = self.people.get(token.user).is_some_and(|person| self.has_left(person.id));
        let has_team = token.team.is_none() || self.teams_of(token).any(|(_, team)| !team.is_locked);
        !token.has_ended && !has_left && has_team
    }

    pub fn decide(&self, token: &Token, service: Name, request: Name) -> Outcome {
        let is_in = |group| self.is_in(token.user, group);
        let is_shared = |token: &Token| self.sharing(token, service, request).any(|(_, team)| !team.is_locked);
        // A key for one team has what its User has, within the reach of that team.
        let is_in_reach = token.team.is_none() || token.team == owning_team(service) || is_shared(token);
        let is_suspended = owning_team(service).is_some_and(|team| self.teams[team].is_locked);
        match (service, request) {
            _ if !self.works(token) || !is_in_reach || is_suspended => Outcome::Refused,
            ("orders", "POST") if is_in("barred") => Outcome::Refused,
            ("orders", "POST") if is_in("supervised") => Outcome::NeedsApproval,
            ("orders", "DELETE") if !PEOPLE.contains(&token.user) => Outcome::NeedsApproval,
            ("ai", "large") if is_in("staff") => Outcome::Served,
            ("ai.red", _) if is_in("staff") || token.user == "bot.red" => Outcome::Served,
            _ if is_shared(&Token { user: token.user, ..Token::default() }) => Outcome::Served,
            _ => Outcome::Refused,
        }
    }

    fn has_roles(&self, token: &Token, team: Name) -> bool {
        let is_for_team = token.team.is_none_or(|chosen| chosen == team) && !self.teams[team].is_locked;
        self.works(token) && is_for_team && !token.is_without_roles && !token.makers.iter().any(|&id| self.has_left(id))
    }

    pub fn owns(&self, token: &Token, team: Name) -> bool {
        self.has_roles(token, team) && self.lists(&self.teams[team].owners, token.user)
    }

    pub fn views(&self, token: &Token, team: Name) -> bool {
        self.owns(token, team) || self.has_roles(token, team) && self.lists(&self.teams[team].viewers, token.user)
    }

    /// The Service's team pays for its own people. Otherwise it is the first team with a share, and failing that the Service's.
    pub fn charge(&self, token: &Token, service: Name, request: Name) -> Charge {
        let owner = owning_team(service);
        let at_home = self.teams_of(token).find(|(name, _)| Some(*name) == owner);
        let by_share = self.sharing(token, service, request).min_by_key(|(_, team)| team.is_locked);
        let payer = at_home.or(by_share).map(|(name, _)| name).or(owner);
        Charge { user: token.user, key: token.key, service, payer: payer.map(|name| (name, self.teams[name].id)) }
    }
}
