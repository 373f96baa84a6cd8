//! One Session and one User as the request path needs them: everything looked up, nothing left to parse.

use std::sync::{
    Arc, OnceLock,
    atomic::{AtomicBool, AtomicUsize},
};

use octelium_api::{
    Object, Reference,
    core::{self, Scope, device, session, user},
};
use octelium_consensus::Stored;
use octelium_plugins::rate_limit::KeyLimit;
use octelium_policy::{Policy, Reads};

use super::{
    Connection, Principal, Standing, TaskEntry,
    key_uses::{Key, LastUse},
    table::EARLIER_MAX,
};
use crate::{
    issuers::Bearer,
    subject::{Resource, ResourceList},
};

/// A User with its Groups and their policies.
pub struct UserEntry {
    /// For access logs.
    pub reference: Reference,
    /// Its uid, parsed once.
    pub(crate) uid_number: u128,
    /// HUMAN or WORKLOAD.
    pub kind: user::spec::Type,
    /// Whether it has left.
    pub standing: Standing,
    /// The Namespace of the team that it belongs to, or else those of the teams that it is a member of, by name.
    pub(crate) teams: Arc<[Arc<Stored>]>,
    pub(crate) belongs_to_team: bool,
    /// See [`Principal::ledger_uid`]. This and the next are set by its first call to a model.
    pub(crate) ledger_uid: OnceLock<Box<str>>,
    /// The stored key of those of its accounts that have no other holder.
    pub(crate) account_key: OnceLock<Box<str>>,
    /// `ctx.teams`.
    pub team_names: octelium_policy::Value,
    /// `ctx.user`. Its `spec.groups` include those from identity providers.
    pub user: Resource,
    /// `ctx.groups`.
    pub groups: ResourceList,
    /// How many Users each of them has.
    pub group_sizes: Box<[Arc<AtomicUsize>]>,
    /// Policies of the User and its Groups, parents included.
    pub policies: Vec<Arc<Policy>>,
    /// Whether the cache has it, which proves that it is current.
    pub(crate) is_cached: AtomicBool,
}

impl UserEntry {
    /// The team that has made it. [`Principal`] tells for which team a request is.
    pub fn team(&self) -> Option<&str> {
        self.teams.first().filter(|_| self.belongs_to_team).map(|namespace| namespace.object.name())
    }

    /// The names of its Groups.
    pub fn group_names(&self) -> impl Iterator<Item = &str> {
        self.groups.names()
    }

    /// The User, with all its Groups.
    pub fn resource(&self) -> Option<&core::User> {
        match &self.user.stored().object {
            Object::User(user) => Some(user),
            _ => None,
        }
    }
}

/// The Device that a Session comes from.
pub struct DeviceEntry {
    /// ACTIVE, PENDING, REJECTED.
    pub state: device::spec::State,
    /// Suspended by the cluster.
    pub is_locked: bool,
    /// `ctx.device`.
    pub device: Resource,
}

/// A valid access token.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LiveToken {
    /// Its id.
    pub id: u128,
    /// Until when, in seconds of Unix time.
    pub until_unix: i64,
}

/// What a Credential says about the Sessions made from it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct CredentialState {
    /// Disabled by an administrator or locked by the cluster.
    pub is_off: bool,
    /// In seconds of Unix time, if it expires.
    pub expires_unix: Option<i64>,
    /// The uid under which limits count all of its Sessions, if they count as one.
    pub counted_session: Option<u128>,
    /// The Group that it names to pay, or empty.
    pub payer: Box<str>,
    /// Its [`octelium_api::budget::ledger_uid`].
    pub ledger_uid: Box<str>,
    /// The one team that it works for, or empty.
    pub team: Box<str>,
    /// Whether it may not administer.
    pub is_without_roles: bool,
    /// Whether the token is an imported one.
    pub is_imported: bool,
    /// Whether it is an API key.
    pub is_key: bool,
    /// A key's scope, with the full names of its Services. `None` if its lists are empty.
    pub scope: Option<Arc<core::credential::spec::Scope>>,
    /// A key's own rate limit.
    pub rate_limit: Option<Arc<KeyLimit>>,
    /// Those of its `grants` that count.
    pub grants: Box<[String]>,
    /// Whether both were [read from rules](octelium_api::scope::as_data).
    pub has_generated_rules: bool,
    /// Whether its User was made for it.
    pub has_own_user: bool,
    /// Whether its policies admit it nowhere.
    pub only_narrows: bool,
    /// What access records say of it.
    pub recorded: Rendered,
}

/// A part of access records in both of their formats. The first record that needs one renders it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Rendered {
    /// For a line of JSON.
    pub json: OnceLock<Arc<[u8]>>,
    /// For OTLP.
    pub otlp: OnceLock<Arc<[u8]>>,
}

/// A Session and all that a decision about it needs.
pub struct SessionEntry {
    /// The Session's uid.
    pub uid: u128,
    /// For access logs.
    pub reference: Reference,
    /// Its User.
    pub user: Arc<UserEntry>,
    /// Whom its requests belong to.
    pub principal: Principal,
    /// ACTIVE, PENDING, REJECTED.
    pub state: session::spec::State,
    /// CLIENT or CLIENTLESS.
    pub kind: session::status::Type,
    /// End of its life or of its `idleTimeout`, in seconds of Unix time; 0 if it has none, which counts as expired.
    pub expires_unix: i64,
    /// Suspended by the cluster.
    pub is_locked: bool,
    /// A second factor that must be used or registered first.
    pub authenticator_action: session::status::AuthenticatorAction,
    /// What it may reach at most; empty: no restriction.
    pub scopes: Vec<Scope>,
    /// Access tokens that are valid now.
    pub tokens: Vec<LiveToken>,
    /// Of the Credential that made it, if that still exists.
    pub credential: CredentialState,
    /// Set if it is the Session of an API key.
    pub key: Option<Key>,
    /// Set if its last use is recorded.
    pub last_use: Option<LastUse>,
    /// Whether the provider that vouched for it is disabled, locked or deleted.
    pub is_provider_off: bool,
    /// Its Device, if it has registered one.
    pub device: Option<Box<DeviceEntry>>,
    /// Its tunnel, if it is connected.
    pub connection: Option<Arc<Connection>>,
    /// Set if it is the Session of a bearer JWT, which is in no view.
    pub bearer: Option<Box<Bearer>>,
    /// Set if it is a task.
    pub task: Option<Box<TaskEntry>>,
    /// `ctx.session`. A task shares its root's, and only rules see its own `status.task` and marks in it.
    pub session: Resource,
    /// The policies of the Session and its Device.
    pub policies: Vec<Arc<Policy>>,
    /// What its policies and its User's read of the context.
    pub reads: Reads,
    /// The log index of the last change that can have shaped it. Older routes may lack a guard or a Budget that came before it.
    pub index: u64,
    /// Whether it was asked for since eviction last looked at it.
    pub(crate) was_hit: AtomicBool,
}

impl SessionEntry {
    /// Whether the access token with this id is valid at `now_unix`.
    pub fn accepts(&self, token: u128, now_unix: i64) -> bool {
        self.live(token, now_unix).is_some()
    }

    /// Its status, as it is stored. A task has its root's, so read marks from [`Self::marks`].
    pub fn status(&self) -> Option<&session::Status> {
        match &self.session.stored().object {
            Object::Session(session) => session.status.as_ref(),
            _ => None,
        }
    }

    /// When it began, in seconds of Unix time.
    pub fn began_unix(&self) -> i64 {
        let first = self.status().and_then(|status| status.initial_authentication.as_ref()?.set_at);
        first.map_or(0, |at| at.seconds)
    }

    /// Until when the cookies of a browser's Session are valid, in seconds of Unix time.
    pub fn cookie_end_unix(&self) -> i64 {
        self.tokens.first().map_or(0, |token| token.until_unix)
    }

    /// Whether this token was revoked. An expired token may also be unknown because it is old.
    pub fn is_revoked(&self, token: LiveToken, now_unix: i64) -> bool {
        let is_known = self.tokens.iter().any(|live| live.id == token.id);
        !is_known && (now_unix < token.until_unix || self.tokens.len() <= EARLIER_MAX)
    }

    /// The access token with this id, if it is valid at `now_unix`.
    pub fn live(&self, token: u128, now_unix: i64) -> Option<LiveToken> {
        self.tokens.iter().find(|live| live.id == token && now_unix < live.until_unix).copied()
    }
}
