//! Decides which entries a change of the replicated state touches, and makes them anew.

mod tasks;

use std::{
    collections::{BTreeSet, HashMap, HashSet},
    sync::Arc,
};

use octelium_api::{
    Kind, Object,
    core::{self, Scope, Session, credential, session, user},
    meta::Metadata,
    name, task,
    team::{self, Team},
};
use octelium_consensus::{Change, State, Stored};
use octelium_policy::Reads;
use uuid::Uuid;

use super::{
    Connection, Maker, Principal, Standing,
    credential::state_of,
    entry::{DeviceEntry, LiveToken, SessionEntry, UserEntry},
    key_uses::{Key, LastUse, PERIOD_SECONDS},
    payer::GroupSizes,
    task::DEPTH_MAX,
};
use crate::{
    issuers::Issuers,
    login,
    policies::PolicyCache,
    subject::{Resource, ResourceList, team_names},
    teams::users,
};

/// How often a person's use of a Session is recorded where no `idleTimeout` depends on it.
const USE_PERIOD_SECONDS: i64 = 15 * 60;

/// The most earlier authentications that are searched for tokens that are still valid.
pub(super) const EARLIER_MAX: usize = 32;

/// All Sessions and Users.
pub struct Table {
    policy_cache: Arc<PolicyCache>,
    users: HashMap<String, Arc<UserEntry>>,
    sessions: HashMap<u128, Arc<SessionEntry>>,
    /// They are kept apart, so that no search among the Sessions grows with them.
    tasks: HashMap<u128, Arc<SessionEntry>>,
    /// User uid → its Sessions.
    of_user: HashMap<String, BTreeSet<u128>>,
    issuers: Issuers,
    group_sizes: GroupSizes,
}

/// One Session alone, as it would be at `state`.
pub fn entry(state: &State, policy_cache: Arc<PolicyCache>, uid: &str) -> Option<Arc<SessionEntry>> {
    entry_of(state, policy_cache, state.get(Kind::Session, uid)?)
}

/// The same for a Session that needn't be stored.
pub fn entry_of(state: &State, policy_cache: Arc<PolicyCache>, stored: &Arc<Stored>) -> Option<Arc<SessionEntry>> {
    let Object::Session(session) = &stored.object else { return None };
    let user = state.get(Kind::User, &session.status.as_ref()?.user_ref.as_ref()?.uid)?;
    let mut table = Table::new(policy_cache);
    table.user(state, user);
    if task::of(&stored.object).is_some() {
        table.issuers.set_providers(state);
    }
    table.session(state, stored)?.1
}

/// An active Session of a User, of the type that reaches a public Service or a private one. It is never stored, and has no token.
pub fn assumed(
    state: &State,
    policies: Arc<PolicyCache>,
    user: &Object,
    is_public: bool,
    scopes: Vec<Scope>,
) -> Option<Arc<SessionEntry>> {
    let kind = if is_public { session::status::Type::Clientless } else { session::status::Type::Client };
    let (uid, name) = (Uuid::new_v4().to_string(), format!("{}-preview", user.name()));
    let status =
        session::Status { user_ref: Some(user.reference()), r#type: kind.into(), scopes, ..Default::default() };
    let object = Object::Session(Session {
        metadata: Some(Metadata { uid, name, ..Metadata::default() }),
        spec: Some(session::Spec { state: session::spec::State::Active.into(), ..Default::default() }),
        status: Some(status),
        ..Session::default()
    });
    entry_of(state, policies, &Arc::new(Stored { object, sealed: None, created_index: 0 }))
}

/// The entry of a User that needn't be stored.
pub fn user_of(state: &State, policy_cache: Arc<PolicyCache>, stored: &Arc<Stored>) -> Option<Arc<UserEntry>> {
    let mut table = Table::new(policy_cache);
    table.user(state, stored);
    table.users.remove(stored.object.uid())
}

type Changed = Vec<(u128, Option<Arc<SessionEntry>>)>;

impl Table {
    /// An empty table.
    pub fn new(policy_cache: Arc<PolicyCache>) -> Self {
        let (users, sessions, tasks, of_user, issuers, group_sizes) = Default::default();
        Self { policy_cache, users, sessions, tasks, of_user, issuers, group_sizes }
    }

    /// The issuers of tokens, with the Users.
    pub fn issuers(&self) -> &Issuers {
        &self.issuers
    }

    /// The entry of a Session.
    pub fn get(&self, uid: u128) -> Option<&Arc<SessionEntry>> {
        self.sessions.get(&uid).or_else(|| self.tasks.get(&uid))
    }

    /// Sessions and Users.
    pub fn counts(&self) -> (usize, usize) {
        (self.sessions.len() + self.tasks.len(), self.users.len())
    }

    /// Makes everything from `state`.
    pub fn rebuild(&mut self, state: &State) -> Changed {
        self.users.clear();
        self.sessions.clear();
        self.tasks.clear();
        self.of_user.clear();
        self.group_sizes = GroupSizes::default();
        self.issuers = Issuers::default();
        self.issuers.set_providers(state);
        for user in state.list(Kind::User) {
            self.user(state, user);
        }
        let (tasks, roots): (Vec<_>, Vec<_>) = state.list(Kind::Session).partition(|it| task::of(&it.object).is_some());
        roots.into_iter().chain(tasks).filter_map(|session| self.session(state, session)).collect()
    }

    /// Makes anew what differs between the two states.
    pub fn follow(&mut self, old: &State, new: &State) -> Changed {
        let mut users = HashSet::new();
        let mut sessions = HashSet::new();
        let mut groups = HashSet::new();
        let mut owners = HashSet::new();
        let mut teams = HashSet::new();
        let mut changed_teams = Vec::new();
        let (mut policies_changed, mut providers_changed, mut settings_changed) = (false, false, false);
        for change in old.changes(new) {
            // This also stops a Session that was made while another node was ending its log-in.
            if let Change::KeyDeleted { name } = change {
                users.extend(login::user_of_login(name).map(str::to_owned));
            }
            let (before, after) = before_and_after(&change);
            let Some(any) = after.or(before) else { continue };
            match &any.object {
                Object::User(_) => drop(users.insert(any.object.uid().to_owned())),
                Object::Session(_) => drop(sessions.insert(any.object.uid().to_owned())),
                Object::Group(_) => drop(groups.insert(any.object.name().to_owned())),
                // Each log-in changes the Credential's count of uses, which doesn't matter to its Sessions.
                Object::Credential(_)
                    if before.map(|it| state_of(old, &it.object)) != after.map(|it| state_of(new, &it.object)) =>
                {
                    owners.insert(any.object.uid().to_owned());
                }
                Object::Device(_) => drop(owners.insert(any.object.uid().to_owned())),
                Object::IdentityProvider(_) => providers_changed = true,
                Object::ClusterConfig(_) => settings_changed = true,
                Object::Policy(_) => match new.team_of(&any.object) {
                    Some(team) => drop(teams.insert(team.name)),
                    None => policies_changed = true,
                },
                Object::Namespace(_) => {
                    teams.insert(any.object.name());
                    changed_teams.extend(before.into_iter().chain(after).filter_map(|it| Team::of(&it.object)));
                }
                _ => {}
            }
        }
        let of_teams = teams.iter().flat_map(|team| new.in_namespace(Kind::User, team));
        users.extend(of_teams.map(|user| user.object.uid().to_owned()));
        if !changed_teams.is_empty() {
            let lists = || changed_teams.iter().flat_map(|team| team::lists(team.spec)).map(|(_, list)| list);
            groups.extend(lists().flat_map(|list| &list.groups).cloned());
            let listed = lists().flat_map(|list| &list.users).filter_map(|name| new.by_name(Kind::User, name));
            users.extend(listed.map(|user| user.object.uid().to_owned()));
        }
        if policies_changed || !groups.is_empty() {
            let touched = self
                .users
                .values()
                .filter(|entry| policies_changed && entry.names_policies || in_any_group(entry.user.stored(), &groups));
            users.extend(touched.map(|entry| entry.reference.uid.clone()).collect::<Vec<_>>());
        }
        if providers_changed || settings_changed {
            self.issuers.set_providers(new);
        }
        if providers_changed || login::idle_seconds(old) != login::idle_seconds(new) {
            let touched =
                self.users.values().filter(|entry| providers_changed || entry.kind == user::spec::Type::Human);
            users.extend(touched.map(|entry| entry.reference.uid.clone()));
        }
        if login::edition(old) != login::edition(new) {
            users.extend(self.users.keys().cloned());
        }
        for owner in &owners {
            sessions.extend(new.owned_by(Kind::Session, owner).map(|session| session.object.uid().to_owned()));
        }
        if policies_changed {
            let touched = self.sessions.values().filter(|entry| entry.names_policies);
            sessions.extend(touched.map(|entry| entry.reference.uid.clone()).collect::<Vec<_>>());
        }
        let has_new_standing =
            |uid: &&String| self.users.get(*uid).is_some_and(|it| it.standing != Standing::of(new, uid));
        let makers: HashSet<_> = users.iter().filter(has_new_standing).map(String::as_str).collect();
        if !makers.is_empty() {
            let made = self
                .sessions
                .values()
                .filter(|entry| entry.principal.makers.iter().any(|it| makers.contains(&*it.uid)));
            sessions.extend(made.map(|entry| entry.reference.uid.clone()));
        }
        for uid in &users {
            match new.get(Kind::User, uid) {
                Some(user) => self.user(new, user),
                None => {
                    let old = self.users.remove(uid);
                    old.iter().flat_map(|old| old.group_names()).for_each(|group| self.group_sizes.leave(group));
                    self.issuers.set_user(new, old.as_ref(), None);
                }
            }
            let of_user = self.of_user.get(uid).into_iter().flatten();
            sessions.extend(of_user.map(|session| Uuid::from_u128(*session).to_string()));
        }
        sessions.extend(self.tasks_of_users([old, new], &users, settings_changed));
        let mut changed = Vec::with_capacity(sessions.len());
        let (tasks, roots): (Vec<_>, Vec<_>) = sessions.into_iter().partition(|uid| {
            let stored = new.get(Kind::Session, uid).or_else(|| old.get(Kind::Session, uid));
            stored.is_some_and(|stored| task::of(&stored.object).is_some())
        });
        for uid in &roots {
            let Ok(number) = Uuid::parse_str(uid) else { continue };
            let entry = new.get(Kind::Session, uid).and_then(|session| self.session(new, session));
            if entry.is_none() {
                self.forget(number.as_u128());
            }
            changed.push(entry.unwrap_or((number.as_u128(), None)));
        }
        changed.extend(self.renew_tasks(new, &roots, &tasks));
        changed
    }

    fn forget(&mut self, uid: u128) {
        if let Some(entry) = self.sessions.remove(&uid)
            && let Some(of_user) = self.of_user.get_mut(&entry.user.reference.uid)
        {
            of_user.remove(&uid);
        }
    }

    fn user(&mut self, state: &State, stored: &Arc<Stored>) {
        let team = name::suffix(stored.object.name());
        let stored = &if team.is_some() { users::without_labels(stored) } else { login::with_groups(state, stored) };
        let Object::User(user) = &stored.object else { return };
        let spec = user.spec.clone().unwrap_or_default();
        let groups: Vec<_> = spec.groups.iter().filter_map(|name| state.by_name(Kind::Group, name)).cloned().collect();
        let authorization = spec.authorization.clone().unwrap_or_default();
        let mut collected = self.policy_cache.collect(
            state,
            &authorization.policies,
            &authorization.inline_policies,
            &stored.object.reference(),
            team,
        );
        let teams: Arc<[_]> = match team {
            Some(team) => state.by_name(Kind::Namespace, team).into_iter().cloned().collect(),
            None => state.memberships(stored.object.name(), &spec.groups).into_iter().cloned().collect(),
        };
        match team {
            Some(_) => collected.policies.push(users::of_own(&self.policy_cache, teams.first())),
            None => collected.policies.extend(teams.iter().filter_map(|it| users::of_member(&self.policy_cache, it))),
        }
        // A Group that is named but missing could have denied: nothing is allowed until it is back.
        if groups.len() < spec.groups.len() {
            collected.policies.push(PolicyCache::deny("a Group of the User is missing"));
        }
        for group in &groups {
            let Object::Group(resource) = &group.object else { continue };
            let authorization = resource.spec.clone().unwrap_or_default().authorization.unwrap_or_default();
            let of_group = self.policy_cache.collect(
                state,
                &authorization.policies,
                &authorization.inline_policies,
                &group.object.reference(),
                None,
            );
            collected.extend(of_group);
        }
        let groups = ResourceList::new(groups);
        let group_sizes = match self.users.get(stored.object.uid()) {
            Some(old) if old.group_names().eq(groups.names()) => old.group_sizes.clone(),
            old => {
                old.iter().flat_map(|old| old.group_names()).for_each(|group| self.group_sizes.leave(group));
                groups.names().map(|group| self.group_sizes.join(group)).collect()
            }
        };
        let entry = UserEntry {
            reference: stored.object.reference().into(),
            uid_number: crate::last_uses::uid(stored.object.uid()),
            kind: spec.r#type(),
            standing: Standing::of(state, stored.object.uid()),
            team_names: team_names(teams.iter()),
            teams,
            belongs_to_team: team.is_some(),
            user: Resource::new(stored.clone()),
            groups,
            group_sizes,
            policies: collected.policies,
            names_policies: collected.names_policies,
        };
        let entry = Arc::new(entry);
        let old = self.users.insert(stored.object.uid().to_owned(), entry.clone());
        self.issuers.set_user(state, old.as_ref(), Some(&entry));
    }

    fn session(&mut self, state: &State, stored: &Arc<Stored>) -> Option<(u128, Option<Arc<SessionEntry>>)> {
        let Object::Session(resource) = &stored.object else { return None };
        let uid = Uuid::parse_str(stored.object.uid()).ok()?.as_u128();
        if task::of(&stored.object).is_some() {
            return Some((uid, Some(self.task(state, stored, DEPTH_MAX)?)));
        }
        let spec = resource.spec.clone().unwrap_or_default();
        let status = resource.status.as_ref()?;
        let user = self.users.get(&status.user_ref.as_ref()?.uid)?.clone();
        // A missing Credential was used up. (Deleting one by hand ends its Sessions in the same change.)
        let made_by = credential_uid(Some(status)).and_then(|uid| state.get(Kind::Credential, uid));
        let credential = made_by.map(|it| state_of(state, &it.object)).unwrap_or_default();
        let mut collected =
            credential.policies(state, &self.policy_cache, &stored.object, made_by.map(|it| &it.object), user.team());
        let device = match &status.device_ref {
            // Without its Device, a Session would escape that one's state and policies.
            Some(reference) => Some(state.get(Kind::Device, &reference.uid)?),
            None => None,
        };
        if let Some(Stored { object, .. }) = device.map(AsRef::as_ref) {
            let (named, inline) = (object.attached_policies(), object.inline_policies());
            collected.extend(self.policy_cache.collect(state, named, inline, &object.reference(), user.team()));
        }
        if !credential.team.is_empty() {
            let chosen = user.teams.iter().find(|team| team.object.name() == &*credential.team);
            collected.policies.push(users::of_own(&self.policy_cache, chosen));
        }

        let makers = [stored].into_iter().chain(made_by).find_map(|it| Maker::all_of(state, &it.object));
        let is_person = user.kind == user::spec::Type::Human && key_of(status).is_none();
        let idle_seconds = login::idle_seconds(state).filter(|_| is_person);
        let used_unix = login::last_used_unix(status);
        let idle_end = idle_seconds.map_or(i64::MAX, |idle| used_unix.saturating_add(PERIOD_SECONDS + idle));
        let use_period = idle_seconds.map(|_| PERIOD_SECONDS).or(status.proof.as_ref().map(|_| USE_PERIOD_SECONDS));
        let mut reads = Reads::default();
        for policy in collected.policies.iter().chain(&user.policies) {
            reads |= policy.reads();
        }
        let entry = Arc::new(SessionEntry {
            uid,
            reference: stored.object.reference().into(),
            state: spec.state(),
            kind: status.r#type(),
            expires_unix: spec.expires_at.as_ref().map_or(0, |at| at.seconds.min(idle_end)),
            is_locked: status.is_locked,
            authenticator_action: status.authenticator_action(),
            scopes: status.scopes.clone(),
            tokens: live_tokens(status),
            principal: Principal::new(user.clone(), &credential, makers.unwrap_or_default()),
            credential,
            key: key_of(status).and_then(|uid| Uuid::parse_str(uid).ok()).map(|uid| Key::new(uid.as_u128())),
            last_use: use_period.map(|period| LastUse::new(used_unix, period)),
            is_provider_off: login::is_provider_off(state, status),
            device: device.and_then(device_entry),
            connection: Connection::of(uid, status).map(Arc::new),
            bearer: None,
            task: None,
            session: Resource::new(stored.clone()),
            policies: collected.policies,
            names_policies: collected.names_policies,
            reads,
            user,
        });
        self.forget(uid);
        self.of_user.entry(entry.user.reference.uid.clone()).or_default().insert(uid);
        self.sessions.insert(uid, entry.clone());
        Some((uid, Some(entry)))
    }
}

/// The resource before and after; a changed key is neither.
pub(crate) fn before_and_after<'a>(change: &Change<'a>) -> (Option<&'a Arc<Stored>>, Option<&'a Arc<Stored>>) {
    match *change {
        Change::Created(new) => (None, Some(new)),
        Change::Updated { old, new } => (Some(old), Some(new)),
        Change::Deleted(old) => (Some(old), None),
        _ => (None, None),
    }
}

pub(super) fn device_entry(stored: &Arc<Stored>) -> Option<Box<DeviceEntry>> {
    let Object::Device(device) = &stored.object else { return None };
    Some(Box::new(DeviceEntry {
        state: device.spec.as_ref().map(|spec| spec.state()).unwrap_or_default(),
        is_locked: device.status.as_ref().is_some_and(|status| status.is_locked),
        device: Resource::new(stored.clone()),
    }))
}

fn in_any_group(stored: &Stored, groups: &HashSet<String>) -> bool {
    match &stored.object {
        Object::User(user) => user.spec.iter().any(|spec| spec.groups.iter().any(|group| groups.contains(group))),
        _ => false,
    }
}

fn credential_uid(status: Option<&core::session::Status>) -> Option<&str> {
    status?.credential_ref.as_ref().map(|reference| reference.uid.as_str())
}

/// The uid of the API key whose Session this is.
pub fn key_of(status: &session::Status) -> Option<&str> {
    let info = status.initial_authentication.as_ref()?.info.as_ref()?;
    credential_uid(Some(status)).filter(|_| credential_type(info) == Some(credential::spec::Type::ApiKey))
}

/// The newest token and the earlier ones. Each lasts until it expires, as other programs may hold it.
pub(super) fn live_tokens(status: &session::Status) -> Vec<LiveToken> {
    let all = status.authentication.iter().chain(&status.last_authentications);
    // A revoked token has no id any more.
    let tokens = all.filter(|one| !one.token_id.is_empty()).take(1 + EARLIER_MAX).filter_map(|authentication| {
        let set_at = authentication.set_at?.seconds;
        let life = authentication.access_token_duration.as_ref().and_then(octelium_api::duration::to_std);
        let until_unix = life.map_or(set_at, |life| set_at.saturating_add_unsigned(life.as_secs()));
        Some(LiveToken { id: Uuid::parse_str(&authentication.token_id).ok()?.as_u128(), until_unix })
    });
    tokens.collect()
}

/// Whether a Session can have one more authentication without losing a token that is valid at `now_unix`.
pub fn has_room(status: &session::Status, now_unix: i64) -> bool {
    live_tokens(status).get(EARLIER_MAX).is_none_or(|oldest| oldest.until_unix <= now_unix)
}

fn credential_type(info: &session::status::authentication::Info) -> Option<credential::spec::Type> {
    use session::status::authentication::info::Details;
    match &info.details {
        Some(Details::Credential(details)) => Some(details.r#type()),
        _ => None,
    }
}
