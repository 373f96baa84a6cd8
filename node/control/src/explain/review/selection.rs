//! Whom and which Services a review is about, and what its reader may see.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use octelium_actors::{router::Route, sessions::UserEntry};
use octelium_api::{
    Kind, Object,
    control::ListAccessRequest,
    level::SYSTEM_USER,
    name::{self, API_SERVICE},
    team::{Role, Team},
};
use octelium_consensus::{State, state::Term};
use tonic::Code;

use super::{Compiled, holder, providers};
use crate::{
    change::{
        list,
        rejection::Rejection,
        rights::{CORE, Rights, Verb},
    },
    reports::scope::{Scope, refusal},
};

/// The holder of anonymous Services.
pub const ANYONE: &str = "(anyone)";
/// Everybody outside a team, in its own review. With their names, a team's rules could probe all Users' attributes.
pub const OTHERS: &str = "(others)";
const MODEL_BYTES_MAX: usize = 256;

pub struct Selection {
    /// The full name.
    pub service: Option<String>,
    pub user: Option<String>,
    pub model: Option<String>,
    /// `None` for the whole cluster.
    pub teams: Option<BTreeSet<String>>,
    /// Whether the reader has only a role in those teams.
    pub is_by_role: bool,
    rights: Arc<Rights>,
    /// The kinds of which the reader may get every resource.
    readable: Vec<Kind>,
}

impl Selection {
    /// # Errors
    /// If the request names what doesn't exist, or is outside the reader's teams. They aren't told which.
    pub fn new(rights: Arc<Rights>, state: &State, request: &ListAccessRequest) -> Result<Self, Rejection> {
        let mut teams: Option<BTreeSet<_>> = match rights.scope("ListAccess", Role::Viewer) {
            Scope::All if rights.may_read(Kind::User) && rights.may_read(Kind::Service) => None,
            Scope::All => Some(rights.teams().map(str::to_owned).collect()),
            Scope::Teams(teams) => Some(teams.iter().cloned().collect()),
        };
        if teams.as_ref().is_some_and(BTreeSet::is_empty) {
            return Err(refusal(
                "",
                "a review needs the right to call ListAccess, ListUser and ListService, or a role in a team",
            ));
        }
        let is_by_role = teams.is_some();
        let outside = |path| Err(refusal(path, "it is outside your teams"));
        let given = |text: &String| Some(text.clone()).filter(|text| !text.is_empty());
        if let Some(team) = given(&request.team) {
            if teams.is_some_and(|own| !own.contains(&team)) {
                return outside("team");
            }
            if Team::of(&list::find(state, Kind::Namespace, "", &team, "team")?.object).is_none() {
                return Err(Rejection::new(Code::NotFound, format!("Namespace `{team}` has no `spec.team`")));
            }
            teams = Some([team].into());
        }
        let readable = Kind::ALL.iter().copied().filter(|kind| rights.may(CORE, &Verb::Get.method(*kind))).collect();
        let service = given(&request.service).map(|service| name::canonical_service(&service));
        if request.model.len() > MODEL_BYTES_MAX {
            return Err(Rejection::at("model", format!("longer than {MODEL_BYTES_MAX} bytes")));
        }
        let model = given(&request.model);
        let selection = Self { service, user: given(&request.user), model, teams, is_by_role, rights, readable };
        if let Some(service) = selection.service.as_ref().filter(|service| *service != API_SERVICE) {
            if is_by_role && !selection.has_service(state, service) {
                return outside("service");
            }
            list::find(state, Kind::Service, "", service, "service")?;
        }
        if !request.user.is_empty() && !is_by_role {
            list::find(state, Kind::User, "", &request.user, "user")?;
        }
        Ok(selection)
    }

    pub fn may_get(&self, object: &Object) -> bool {
        self.readable.contains(&object.kind()) || self.rights.may_get(object)
    }

    pub fn has_team(&self, team: &str) -> bool {
        self.teams.as_ref().is_none_or(|teams| teams.contains(team))
    }

    fn has_service(&self, state: &State, service: &str) -> bool {
        let mut teams = self.teams.iter().flatten().filter_map(|team| state.team(team));
        service == API_SERVICE
            || self.has_team(name::split_service(service).1)
            || teams.any(|team| team.share(service).is_some())
    }

    /// The Services that serve requests, by name.
    pub fn routes(&self, compiled: &Compiled) -> Vec<Arc<Route>> {
        self.among(compiled, &mut compiled.services())
    }

    /// The same with only these Services.
    pub fn among(&self, compiled: &Compiled, routes: &mut dyn Iterator<Item = &Arc<Route>>) -> Vec<Arc<Route>> {
        let state = &compiled.state;
        let all = routes.filter(|route| self.model.is_none() || route.llm.is_some());
        let all = all.filter(|route| self.service.as_ref().is_none_or(|only| *only == route.reference.name));
        let is_wanted = |route: &&Arc<Route>| {
            let is_suspended = route.team().and_then(|team| state.team(team)).is_some_and(|team| team.is_locked);
            route.check_served().is_ok() && !is_suspended && self.has_service(state, &route.reference.name)
        };
        let mut wanted: Vec<_> = all.filter(is_wanted).cloned().collect();
        wanted.sort_unstable_by(|one, other| one.reference.name.cmp(&other.reference.name));
        wanted
    }

    /// The names of all who may have a grant.
    pub fn holders(&self, compiled: &Compiled) -> BTreeSet<String> {
        let state = &compiled.state;
        if !self.is_by_role || self.user.is_some() {
            return self.holders_named(compiled, &mut state.names(Kind::User));
        }

        let mut rows = Vec::new();
        let mut groups = Vec::new();
        for name in self.teams.iter().flatten() {
            rows.extend(state.rows_with_term(Kind::User, Term::Namespace(name)));
            if let Some(team) = state.team(name) {
                rows.extend(team.users().filter_map(|user| state.row_by_name(Kind::User, user)));
                groups.extend(team.groups().map(String::as_str));
            }
        }
        rows.extend(state.possible_members(&groups));
        let names: Vec<_> = rows.iter().map(|row| row.read().object.name().to_owned()).collect();
        self.holders_named(compiled, &mut names.iter().map(String::as_str))
    }

    /// The same with only these Users.
    pub fn holders_named(&self, compiled: &Compiled, users: &mut dyn Iterator<Item = &str>) -> BTreeSet<String> {
        let state = &compiled.state;
        let is_shown =
            |name: &&str| !self.is_by_role || compiled.user(name).is_some_and(|user| self.is_insider(state, &user));
        if let Some(user) = self.user.as_deref() {
            return Some(user).filter(is_shown).map(str::to_owned).into_iter().collect();
        }
        let unnamed = if self.is_by_role { vec![OTHERS.to_owned()] } else { providers::holders(state) };
        let built_in = state.by_name(Kind::User, SYSTEM_USER);
        let is_unused = built_in.is_some_and(|user| holder::is_unused_built_in(state, &user.object));
        let users = users.filter(|name| !is_unused || *name != SYSTEM_USER).filter(is_shown);
        users.chain([ANYONE]).map(str::to_owned).chain(unnamed).collect()
    }

    /// Whether the User belongs to one of the teams, is a member or has a role.
    pub fn is_insider(&self, state: &State, user: &UserEntry) -> bool {
        self.teams.is_none()
            || user.team().is_some_and(|team| self.has_team(team))
            || !self.teams_of(state, user).is_empty()
    }

    /// Those of the teams that list the User or one of its Groups, by name.
    pub fn teams_of<'s>(&self, state: &'s State, user: &UserEntry) -> BTreeMap<&'s str, Team<'s>> {
        let terms = user.group_names().map(Term::TeamGroup).chain([Term::TeamUser(&user.reference.name)]);
        let teams = terms.flat_map(|term| state.teams_with(term));
        teams.filter(|team| self.has_team(team.name)).map(|team| (team.name, team)).collect()
    }
}
