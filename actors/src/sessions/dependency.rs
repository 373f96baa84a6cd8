//! What entries are compiled from, and which of that a change touches. Whatever `table` reads of the state must be on both sides.

use std::{
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash},
    sync::Arc,
};

use octelium_api::{Kind, Object, name, team::Team};
use octelium_consensus::{Change, State};
use octelium_policy::{Origin, Policy};

use super::{Maker, SessionEntry, Standing, UserEntry, credential::state_of};
use crate::{issuers::UserKey, login};

/// The kinds that issuers are compiled from, those that Users are besides, and those that only Sessions are.
pub(super) const OF_ISSUERS: [Kind; 2] = [Kind::IdentityProvider, Kind::ClusterConfig];
pub(super) const OF_USERS: [Kind; 4] = [Kind::User, Kind::Group, Kind::Namespace, Kind::Policy];
const OF_SESSIONS: [Kind; 3] = [Kind::Session, Kind::Credential, Kind::Device];

/// A digest of something that an entry has read, or has found missing. A collision only has more entries compiled again.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Dependency(u64);

impl Dependency {
    /// Every entry has it: the providers, the edition and the idle timeout.
    pub const EVERYTHING: Self = Self(0);
    /// The rest of the ClusterConfig.
    const SETTINGS: Self = Self(1);
    const ANY_POLICY: Self = Self(2);

    pub fn resource(uid: &str) -> Self {
        Self::of(("resource", uid))
    }

    fn named(kind: Kind, name: &str) -> Self {
        Self::of(("name", kind, name))
    }

    /// An administrator can have made every key, and its other changes must not touch them.
    fn standing(user_uid: &str) -> Self {
        Self::of(("standing", user_uid))
    }

    fn login(key: &str) -> Self {
        Self::of(("login", key))
    }

    fn of(value: impl Hash) -> Self {
        Self(BuildHasherDefault::<DefaultHasher>::new().hash_one(value))
    }
}

/// All kinds that an entry can depend on.
pub(super) fn kinds() -> impl Iterator<Item = Kind> {
    OF_ISSUERS.into_iter().chain(OF_USERS).chain(OF_SESSIONS)
}

pub(super) fn of_user(entry: &UserEntry) -> Vec<Dependency> {
    let groups = entry.resource().into_iter().flat_map(|user| &user.spec).flat_map(|spec| &spec.groups);
    let mut all = vec![Dependency::named(Kind::User, &entry.reference.name)];
    all.extend(groups.map(|group| Dependency::named(Kind::Group, group)));
    all.extend(of_team(&entry.reference.name));
    add_policies(&entry.policies, &mut all);
    all
}

pub(super) fn of_session(state: &State, entry: &SessionEntry) -> Vec<Dependency> {
    let mut all = vec![Dependency::resource(&entry.user.reference.uid)];
    if let Some(own) = entry.tasks().last() {
        all.extend(own.grant.parent_ref.iter().map(|parent| Dependency::resource(&parent.uid)));
        all.extend(own.grant.actor_ref.iter().flat_map(|actor| of_standing(state, &actor.uid)));
        if let Some(bearer) = &entry.root().bearer {
            all.push(Dependency::SETTINGS);
            all.extend(bearer.user_keys().map(Dependency::of));
        }
        return all;
    }

    add_policies(&entry.policies, &mut all);
    all.extend(entry.principal.makers.iter().flat_map(|maker| of_standing(state, &maker.uid)));
    let Some(status) = entry.status() else { return all };
    all.extend(status.credential_ref.iter().chain(&status.device_ref).map(|to| Dependency::resource(&to.uid)));
    if let Some(proof) = &status.proof
        && let Some(provider) = &proof.identity_provider_ref
    {
        all.push(Dependency::login(&login::login_key(&provider.uid, &proof.login_id)));
    }
    if let Some(stored) = status.credential_ref.as_ref().and_then(|to| state.get(Kind::Credential, &to.uid))
        && let Object::Credential(credential) = &stored.object
    {
        all.extend(credential.spec.iter().map(|spec| Dependency::named(Kind::User, &spec.user)));
    }
    all
}

fn of_team(name: &str) -> Option<Dependency> {
    name::suffix(name).map(|team| Dependency::named(Kind::Namespace, team))
}

fn of_standing(state: &State, uid: &str) -> impl Iterator<Item = Dependency> {
    let team = state.get(Kind::User, uid).and_then(|user| of_team(user.object.name()));
    team.into_iter().chain([Dependency::standing(uid)])
}

fn add_policies(policies: &[Arc<Policy>], all: &mut Vec<Dependency>) {
    for policy in policies {
        match &**policy.origin() {
            Origin::Named(named) => {
                all.push(Dependency::named(Kind::Policy, &named.name));
                all.extend(of_team(&named.name));
            }
            // It may stand in for one that is missing or doesn't compile.
            Origin::BuiltIn(_) => all.push(Dependency::ANY_POLICY),
            Origin::Inline { .. } => {}
        }
    }
}

/// Adds what the change of one resource touches. Both pairs have the older side first.
pub(super) fn add_changed(states: [&State; 2], versions: [Option<&Object>; 2], all: &mut Vec<Dependency>) {
    let [old, new] = states;
    let both = versions[0].zip(versions[1]).filter(|(before, after)| before.uid() == after.uid());
    // Each log-in and each recorded use changes a Credential, which doesn't matter to its Sessions.
    if let Some((before @ Object::Credential(_), after)) = both {
        let state = &new.clone();
        let read = |it: &Object| (state_of(state, it), Maker::all_of(state, it));
        if read(before) == read(after) {
            return;
        }
    }

    for object in versions.into_iter().flatten() {
        let named = Dependency::named(object.kind(), object.name());
        match object {
            Object::Session(_) | Object::Credential(_) | Object::Device(_) => {
                all.push(Dependency::resource(object.uid()));
            }
            Object::User(user) => {
                all.push(named);
                all.extend(UserKey::all_of(user).map(Dependency::of));
                let keeps_standing = matches!(both, Some((Object::User(before), Object::User(after)))
                    if Standing::of_user(old, before) == Standing::of_user(new, after));
                all.extend((!keeps_standing).then(|| Dependency::standing(object.uid())));
            }
            Object::Group(_) => all.push(named),
            Object::Policy(_) => all.extend([named, Dependency::ANY_POLICY]),
            Object::Namespace(_) => {
                all.push(named);
                if let Some(team) = Team::of(object) {
                    all.extend(team.groups().map(|group| Dependency::named(Kind::Group, group)));
                    all.extend(team.users().map(|user| Dependency::named(Kind::User, user)));
                }
            }
            Object::IdentityProvider(_) => all.push(Dependency::EVERYTHING),
            Object::ClusterConfig(_) => {
                let [before, after] = states.map(|state| (login::edition(state), login::idle_seconds(state)));
                all.push(if before == after { Dependency::SETTINGS } else { Dependency::EVERYTHING });
            }
            _ => {}
        }
    }
}

/// The log-ins that have begun or ended. A recheck only replaces one.
pub(super) fn changed_logins(old: &State, new: &State) -> Vec<Dependency> {
    let names = old.changes_of(new, |_| false).filter_map(|change| match change {
        Change::KeyPut { name, .. } if old.key(name).is_none() => Some(name),
        Change::KeyDeleted { name } => Some(name),
        _ => None,
    });
    names.filter(|name| name.starts_with(login::LOGIN_PREFIX)).map(Dependency::login).collect()
}
