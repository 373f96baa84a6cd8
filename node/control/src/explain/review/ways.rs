//! A User's keys, Credentials, Sessions and Devices that have policies, grants or a scope. All others reach what the User does.

use std::sync::Arc;

use octelium_actors::{
    access::{ALLOW_ALL, ROOT},
    sessions::{SessionEntry, UserEntry, credential::state_of, entry::CredentialState, gate},
    teams,
};
use octelium_api::{
    Kind, Object,
    core::{Credential, Device, User, credential::Spec, device},
    scope::{self, Lists},
};
use octelium_consensus::{Row, State, state::Term};
use octelium_policy::{Policy, Value};

use super::{Compiled, selection::Selection, uses::Basis};
use crate::{change::plan::key, identity::auth::credential};

/// What the resources of a kind have to do with access.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Relevance {
    /// They are a User's ways in, and may have policies of their own.
    Way,
    /// Their policies follow a User, whatever the way in.
    Holder,
    /// They decide in another manner who reaches what.
    Setting,
    /// No review differs by them.
    None,
}

impl Relevance {
    /// Reviews and comparisons take their lists of kinds from here.
    pub fn of(kind: Kind) -> Self {
        match kind {
            Kind::Credential | Kind::Session | Kind::Device => Self::Way,
            Kind::User | Kind::Group => Self::Holder,
            Kind::Service | Kind::Namespace | Kind::Policy | Kind::IdentityProvider | Kind::ClusterConfig => {
                Self::Setting
            }
            Kind::Secret
            | Kind::Config
            | Kind::Authenticator
            | Kind::Budget
            | Kind::Notifier
            | Kind::Region
            | Kind::Gateway => Self::None,
        }
    }

    pub fn kinds(self) -> impl Iterator<Item = Kind> {
        Kind::ALL.iter().copied().filter(move |kind| Self::of(*kind) == self)
    }
}

/// The default is any Session of the User.
#[derive(Default)]
pub struct Way {
    /// Such as `key ci`.
    pub through: String,
    /// Its name, if it is a key that the reader may get.
    pub key: Option<String>,
    pub basis: Basis,
    pub policies: Vec<Arc<Policy>>,
    /// For its gates, if it is one Session.
    pub session: Option<Arc<SessionEntry>>,
    pub credential: CredentialState,
    pub is_without_roles: bool,
    /// See [`octelium_actors::access::is_root`].
    pub is_root: bool,
    /// Whether the reader may not get it.
    pub is_hidden: bool,
    /// Whether all that it reaches is listed, and not only what it adds to its User.
    pub is_whole: bool,
}

impl Way {
    pub fn scope(&self) -> Lists<'_> {
        self.credential.scope.as_deref().map(Lists::from).unwrap_or_default()
    }
}

pub fn of(compiled: &Compiled, selection: &Selection, user: &UserEntry) -> Vec<Way> {
    let kinds = Relevance::Way.kinds();
    let owned = kinds.flat_map(|kind| candidates(&compiled.state, kind, &user.reference.uid)).map(|row| row.read());
    let mut all: Vec<_> = owned.filter_map(|stored| way(compiled, selection, user, &stored.object)).collect();
    all.sort_by(|one, other| one.key.cmp(&other.key));
    all
}

/// A Session or Device is a way only if it has policies. While few have any, the index tells that faster than decoding.
fn candidates(state: &State, kind: Kind, user_uid: &str) -> Vec<Row> {
    const FEW: usize = 128;

    let mut owned: Vec<_> = state.rows_owned_by(kind, user_uid).collect();
    if kind != Kind::Credential && !owned.is_empty() && state.count_with_term(kind, Term::Policies) <= FEW {
        let with_policies: Vec<_> = state.rows_with_term(kind, Term::Policies).map(|row| row.order()).collect();
        owned.retain(|row| with_policies.contains(&row.order()));
    }
    owned
}

fn way(compiled: &Compiled, selection: &Selection, user: &UserEntry, object: &Object) -> Option<Way> {
    let key = match object {
        Object::Credential(it) if key::is_key(it) => it.spec.as_ref(),
        _ => None,
    };
    let is_touched = key.is_some() && is_touched(compiled, object);
    if !is_touched && key.is_none_or(has_no_lists) && !has_policies(object) {
        return None;
    }

    // What it lends is freed with it.
    let state = &State::clone(&compiled.state);
    let session = match object {
        Object::Credential(_) if !is_usable(compiled, object) => return None,
        Object::Credential(_) if key.is_some() => {
            let tokens = state.owned_by(Kind::Session, object.uid()).map(|stored| &stored.object);
            let live =
                tokens.filter(|token| has_same_policies(token, object)).filter_map(|token| live(compiled, token));
            live.max_by_key(|session| (gate::closed_beside_factors(session).is_none(), session.principal.has_roles()))
        }
        Object::Session(_) => {
            let made_by = object.owners().find_map(|uid| state.get(Kind::Credential, uid));
            if made_by.is_some_and(|by| is_usable(compiled, &by.object) && has_same_policies(object, &by.object)) {
                return None;
            }
            Some(live(compiled, object)?)
        }
        Object::Device(device) if !is_active(device) => return None,
        _ => None,
    };
    let credential = session.as_ref().map_or_else(|| state_of(state, object), |it| it.credential.clone());

    let noun = if key.is_some() { "key" } else { object.kind().name() };
    let is_hidden = !selection.may_get(object);
    let key = key.filter(|_| !is_hidden).map(|_| object.name().to_owned());
    let mut names = object.attached_policies().iter().chain(object.inline_policies().iter().map(|policy| &policy.name));
    Some(Way {
        through: if is_hidden { format!("a {noun}") } else { format!("{noun} {}", object.name()) },
        basis: Basis::of(object),
        policies: session
            .as_ref()
            .map_or_else(|| policies(compiled, user, object, &credential), |it| it.policies.clone()),
        is_without_roles: session
            .as_ref()
            .map_or(credential.is_without_roles, |session| !session.principal.has_roles()),
        is_root: user.reference.name == ROOT && names.any(|name| name == ALLOW_ALL),
        is_whole: key.is_some() && (is_touched || credential.scope.is_some()),
        is_hidden,
        key,
        session,
        credential,
    })
}

/// The names of the keys that call just what their User does, as far as the reader may get them.
pub fn plain_keys(compiled: &Compiled, selection: &Selection, user: &UserEntry) -> Vec<String> {
    let is_plain = |object: &&Object| {
        let Object::Credential(it @ Credential { spec: Some(spec), .. }) = object else { return false };
        key::is_key(it) && has_no_lists(spec) && spec.team.is_empty() && !has_policies(object)
    };
    let state = State::clone(&compiled.state);
    let all = state.owned_by(Kind::Credential, &user.reference.uid).map(|stored| &stored.object).filter(is_plain);
    let shown = all.filter(|key| !is_touched(compiled, key) && is_usable(compiled, key) && selection.may_get(key));
    shown.map(|key| key.name().to_owned()).collect()
}

/// Whether the User of this name was made for a key, and has no other Credential and no identity at a provider.
pub fn has_only_own_key(state: &State, name: &str) -> bool {
    let Some(stored) = state.row_by_name(Kind::User, name).map(|row| row.read()) else { return false };
    let Object::User(User { spec: Some(spec), .. }) = &stored.object else { return false };
    let is_own_key = |object: &Object| {
        matches!(object, Object::Credential(it) if key::is_key(it)) && scope::is_own_user(object.name(), &stored.object)
    };

    let credentials = Vec::from_iter(state.rows_owned_by(Kind::Credential, stored.object.uid()).take(2));
    spec.authentication.is_none() && matches!(&credentials[..], [only] if is_own_key(&only.read().object))
}

fn has_no_lists(key: &Spec) -> bool {
    key.grants.is_empty() && key.scope.as_ref().is_none_or(|scope| Lists::from(scope).is_empty())
}

fn is_touched(compiled: &Compiled, key: &Object) -> bool {
    compiled.touched.as_ref().is_some_and(|touched| touched.keys.contains_key(key.name()))
}

/// Those that a Session would get from `object`.
fn policies(compiled: &Compiled, user: &UserEntry, object: &Object, credential: &CredentialState) -> Vec<Arc<Policy>> {
    let mut all = credential.policies(&compiled.state, &compiled.policies, object, Some(object), user.team()).policies;
    if !credential.team.is_empty() {
        let is_member =
            matches!(&user.team_names, Value::List(names) if names.contains(&Value::string(&credential.team)));
        let team = compiled.state.by_name(Kind::Namespace, &credential.team).filter(|_| is_member);
        all.push(teams::policy_of_own(&compiled.policies, team));
    }
    all
}

pub fn has_policies(object: &Object) -> bool {
    !(object.attached_policies().is_empty() && object.inline_policies().is_empty())
}

/// Whether a token of the Credential works, or would if one were made.
fn is_usable(compiled: &Compiled, object: &Object) -> bool {
    let Object::Credential(Credential { spec: Some(spec), status, .. }) = object else { return false };
    let uses = status.as_ref().map_or(0, |status| status.total_authentications);
    let has_uses_left = spec.max_authentications == 0 || uses < spec.max_authentications;
    has_uses_left && !credential::is_withdrawn(object, compiled.now)
}

fn is_active(device: &Device) -> bool {
    device.spec.as_ref().is_some_and(|spec| spec.state() == device::spec::State::Active)
        && device.status.as_ref().is_none_or(|status| !status.is_locked)
}

fn has_same_policies(one: &Object, other: &Object) -> bool {
    one.attached_policies() == other.attached_policies() && one.inline_policies() == other.inline_policies()
}

pub fn live(compiled: &Compiled, session: &Object) -> Option<Arc<SessionEntry>> {
    let entry = compiled.session(session)?;
    gate::ended(&entry, compiled.now.unix()).is_none().then_some(entry)
}
