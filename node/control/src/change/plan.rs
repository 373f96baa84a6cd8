//! A change before it is proposed: the state as it will be, what is wrong with that, and the writes that lead there.
//!
//! Documents of one change may refer to each other in any order, so they all enter the plan before any is validated.

mod actor;
mod administrators;
mod allow;
mod archive;
mod attribution;
mod authorize;
mod budgets;
pub mod carryover;
mod closed;
mod configs;
mod counts;
mod coverage;
mod credentials;
mod defaults;
mod derive;
mod edition;
pub mod exchange;
mod grants;
pub mod growth;
mod guard;
mod holders;
pub mod key;
mod key_grants;
mod key_roles;
mod key_team;
mod key_users;
pub mod locks;
mod marks;
mod member_amounts;
mod members;
mod model_names;
mod namesakes;
mod notifiers;
mod operations;
mod ownership;
mod passed;
mod people;
mod prices;
mod proposal;
mod quota;
mod rate_limits;
mod routes;
mod rule_texts;
pub mod search;
pub mod selectors;
mod session;
mod shares;
mod short_fields;
mod spending;
mod switch;
mod tasks;
mod teams;
mod traps;

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    sync::Arc,
};

use octelium_actors::router::models::Unpriced;
use octelium_api::{
    Kind, Object,
    budget::LEDGER_UID,
    control::{Revision, RevisionChange, revision::Source},
    kubernetes, name,
};
use octelium_consensus::{Expected, State, Stored, Write, state::is_compressed};
use tonic::Code;
use uuid::Uuid;
use zeroize::Zeroizing;

pub(crate) use self::people::{place, place_after_groups, teams_among};
pub use self::{
    actor::{Actor, Author},
    derive::{MANAGED_PORT, derive_user, lasting_reference},
    guard::MISSING_REFERENCE,
    ownership::is_untouched_config,
    proposal::{Proposal, Touched},
    session::{credential_info, session_name},
};
use crate::change::{
    admission::{self, Runtime},
    clock::Now,
    draft::Draft,
    rejection::{Rejection, Violation},
    rights::FORBIDDEN,
    version::manifest_version,
};

/// What may be stored before a put.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// The name must be free.
    Create,
    /// The resource must be there.
    Update,
    /// Either.
    Apply,
}

/// What a caller expects to be stored, so that it doesn't overwrite what it never saw: empty for anything (`None`), `-` for nothing, else a
/// `resourceVersion` or a [`manifest_version`].
pub fn parse_expected(text: &str) -> Option<Expected> {
    match text {
        "" => None,
        "-" => Some(Expected::Absent),
        version => Some(Expected::Version(version.to_owned())),
    }
}

/// Why `stored` isn't what the caller expects, a sentence; `None` if it is.
fn mismatch(expected: Option<&Expected>, kind: Kind, name: &str, stored: Option<&Object>) -> Option<String> {
    match (expected?, stored) {
        (Expected::Absent, None) => None,
        (Expected::Absent, Some(_)) => Some(format!("{kind} `{name}` exists already")),
        (Expected::Version(_), None) => Some(format!("{kind} `{name}` was deleted meanwhile")),
        (Expected::Version(version), Some(stored)) if stored.resource_version() == version => None,
        (Expected::Version(version), Some(stored)) if manifest_version(stored) == *version => None,
        (Expected::Version(version), Some(stored)) => Some(format!(
            "{kind} `{name}` was changed meanwhile: its version is {}, not {version}; read it again",
            stored.resource_version()
        )),
    }
}

/// A resource of the plan.
pub type Id = (Kind, String);
/// Sentences about what a change does to each resource.
type Warnings = HashMap<Id, Vec<String>>;

struct Put {
    path: String,
    before: Option<Arc<Stored>>,
    object: Object,
    secret: Option<Zeroizing<Vec<u8>>>,
    /// Whether a caller sent it. Only then are fields derived and the resource validated: what the cluster itself
    /// writes is complete.
    by_hand: bool,
}

impl Put {
    fn id(&self) -> Id {
        (self.object.kind(), self.object.uid().to_owned())
    }

    fn old(&self) -> Option<&Object> {
        self.before.as_ref().map(|stored| &stored.object)
    }

    /// Secret data counts as new, since only the sealing key could tell.
    fn is_change(&self) -> bool {
        self.secret.is_some() || self.before.as_ref().is_none_or(|stored| stored.object != self.object)
    }
}

struct Delete {
    path: String,
    before: Arc<Stored>,
    /// Whether the cluster deletes it, for example because its owner is deleted; `false`: a caller asked for it.
    cascaded: bool,
}

enum Step {
    Put(Box<Put>),
    Delete(Delete),
}

pub struct Plan {
    state: Arc<State>,
    now: Now,
    actor: Actor,
    domain: Arc<str>,
    runtime: Option<Runtime>,
    kubernetes_namespaces: Option<Arc<[String]>>,
    steps: HashMap<Id, Step>,
    /// The uids of new resources, by kind and name.
    names: HashMap<Id, String>,
    /// The files that manifests are from.
    files: HashMap<Id, String>,
    order: Vec<Id>,
    keys: Vec<Write>,
    violations: Vec<Violation>,
    unpriced: Vec<Unpriced>,
    /// They are violations if the edition that the whole change ends with says so.
    unguarded: Vec<Violation>,
    is_restore: bool,
    is_part: bool,
    /// The team in whose history it is kept, if its resources don't tell.
    team_of_history: Option<String>,
    /// Whether all nodes count spending by uid. An older one would give a new User a second allowance.
    pub has_ledger_uids: bool,
    /// What the history will say, apart from the changes of resources.
    pub revision: Revision,
}

impl Plan {
    /// An empty plan.
    pub fn new(
        state: Arc<State>,
        now: Now,
        actor: Actor,
        domain: Arc<str>,
        runtime: Option<Runtime>,
        kubernetes_namespaces: Option<Arc<[String]>>,
    ) -> Self {
        Self {
            revision: actor::begin_revision(&actor, now),
            state,
            now,
            actor,
            domain,
            runtime,
            kubernetes_namespaces,
            steps: HashMap::new(),
            names: HashMap::new(),
            files: HashMap::new(),
            order: Vec::new(),
            keys: Vec::new(),
            violations: Vec::new(),
            unpriced: Vec::new(),
            unguarded: Vec::new(),
            is_restore: false,
            is_part: false,
            team_of_history: None,
            has_ledger_uids: false,
        }
    }

    /// The members of a document that need something which this installation lacks.
    fn unservable(&self, draft: &Draft) -> Vec<Violation> {
        let namespaces = self.kubernetes_namespaces.as_deref();
        [admission::violations(self.runtime, draft), crate::change::upstreams::violations(namespaces, draft)].concat()
    }

    /// Makes it one of many parts of a change. Between two of them, its author may lack a right for a moment, so only their end is
    /// checked for a lockout. Their manifests would push all else out of the history.
    pub fn mark_as_part(&mut self) {
        self.is_part = true;
        self.revision.is_abridged = true;
    }

    /// The time of the change.
    pub fn now(&self) -> Now {
        self.now
    }

    pub fn actor(&self) -> &Actor {
        &self.actor
    }

    /// The state before the change.
    pub fn state(&self) -> &State {
        &self.state
    }

    /// The same, to be read while the plan grows.
    pub fn shared_state(&self) -> Arc<State> {
        self.state.clone()
    }

    /// The resource as it will be.
    pub fn get(&self, kind: Kind, uid: &str) -> Option<&Object> {
        match self.steps.get(&(kind, uid.to_owned())) {
            Some(Step::Put(put)) => Some(&put.object),
            Some(Step::Delete(_)) => None,
            None => self.state.get(kind, uid).map(|stored| &stored.object),
        }
    }

    /// A resource that this plan puts.
    pub fn get_mut(&mut self, id: &Id) -> Option<&mut Object> {
        match self.steps.get_mut(id)? {
            Step::Put(put) => Some(&mut put.object),
            Step::Delete(_) => None,
        }
    }

    /// The resource with this name as it will be.
    pub fn by_name(&self, kind: Kind, name: &str) -> Option<&Object> {
        if let Some(uid) = self.names.get(&(kind, name.to_owned())) {
            return self.get(kind, uid);
        }
        let stored = self.state.by_name(kind, name)?;
        self.get(kind, stored.object.uid())
    }

    /// All resources of a kind as they will be, in the order of creation. For a compressed kind, see [`Self::among`].
    pub fn list(&self, kind: Kind) -> impl Iterator<Item = &Object> {
        debug_assert!(!is_compressed(kind));
        // Looking up a hundred thousand resources in the plan takes time, and most plans touch few kinds.
        let is_touched = self.order.iter().any(|(of, _)| *of == kind);
        let present = self.state.list(kind).filter_map(move |stored| match is_touched {
            true => self.get(kind, stored.object.uid()),
            false => Some(&stored.object),
        });
        let new = self.order.iter().filter(move |(of, _)| *of == kind).filter_map(move |id| match self.steps.get(id) {
            Some(Step::Put(put)) if put.before.is_none() => Some(&put.object),
            _ => None,
        });
        present.chain(new)
    }

    pub fn add_violation(&mut self, violation: Violation) {
        self.violations.push(violation);
    }

    /// Adds a document. Everything that is wrong is collected for [`Self::checked`], also that the stored resource
    /// isn't as `expected`. `None` if it can't be added at all.
    pub fn put(&mut self, draft: &Draft, mode: Mode, expected: Option<&Expected>) -> Option<Id> {
        let kind = draft.object.kind();
        let name = draft.object.name().to_owned();
        let before = self.state.by_name(kind, &name).cloned();
        let mut object =
            before.as_ref().map_or_else(|| draft.object.clone(), |stored| overlaid(&stored.object, &draft.object));
        self.keep_edition(&mut object, &draft.path);
        if let Err(refusal) = self.authorize_put(draft, mode, before.as_deref(), &object) {
            self.violations.push(refusal);
            return None;
        }
        if let Some(refusal) = self.reserved_for_routes(draft, before.as_ref().map(|stored| &stored.object)) {
            self.violations.push(refusal);
            return None;
        }
        if let Some(message) = mismatch(expected, kind, &name, before.as_ref().map(|stored| &stored.object)) {
            let path = draft.path_of("metadata.resourceVersion");
            self.violations.push(Violation::coded(Code::OutOfRange, path, message));
        }
        if let Some(refusal) =
            before.as_ref().and_then(|it| short_fields::violation(&self.actor, mode, &it.object, draft))
        {
            self.violations.push(refusal);
            return None;
        }
        let at = |code, message: String| Some(Violation::coded(code, draft.path_of("metadata.name"), message));
        let misplaced = match (mode, &before) {
            (Mode::Create, Some(_)) => at(Code::AlreadyExists, format!("{kind} `{name}` already exists")),
            (Mode::Update, None) => at(Code::NotFound, format!("there is no {kind} `{name}`")),
            (Mode::Apply | Mode::Create, None) if kind.made_by().is_some() => {
                at(Code::InvalidArgument, kind.made_by().unwrap_or_default().to_owned())
            }
            (_, Some(_)) if kind.is_read_only() => {
                at(Code::PermissionDenied, format!("a {kind} is changed by the cluster alone"))
            }
            _ => None,
        };
        if let Some(stored) = &before {
            self.check_owner(&stored.object, &draft.path_of("metadata.name"));
        }
        // A system resource needn't pass the checks of a document, since it is accepted only if nothing in it changes.
        let is_system = before.as_ref().is_some_and(|stored| is_system(&stored.object)) && kind != Kind::ClusterConfig;
        if is_system && mode != Mode::Create {
            if before.as_ref().is_none_or(|stored| stored.object != object) {
                let message = format!("{kind} `{name}` is part of the system and can't be changed");
                self.violations.push(Violation::coded(Code::PermissionDenied, draft.path_of("metadata.name"), message));
            }
        } else {
            self.violations.extend(draft.violations(before.is_some() && mode == Mode::Apply));
            if before.as_ref().is_none_or(|stored| stored.object != object) {
                self.violations.extend(self.unservable(draft));
                self.unpriced.extend_from_slice(&draft.unpriced);
                self.note_unguarded(draft, before.as_ref().map(|stored| &stored.object));
            }
        }
        if let Some(violation) = misplaced {
            self.violations.push(violation);
            return None;
        }
        let put = Put { path: draft.path.clone(), before, object, secret: draft.secret.clone(), by_hand: true };
        let id = self.insert(put);
        self.files.extend(id.clone().zip(draft.file.clone()));
        if id.is_none() {
            let message = format!("{kind} `{name}` is changed twice");
            self.violations.push(Violation::at(draft.path_of("metadata.name"), message));
        }
        id
    }

    /// Adds a resource of a backup. One that is missing comes back with its uid and status, so that the tokens of
    /// Credentials stay valid. One that exists keeps its own, so that a token that was replaced since doesn't come
    /// back. One that Kubernetes owns or ACME renews is left alone.
    ///
    /// `tokenless`: a Credential that is missing comes back without its token, and an Authenticator stays deleted.
    pub fn restore(&mut self, draft: &Draft, whole: &Object, tokenless: bool) -> Option<Id> {
        if whole.kind() == Kind::Authenticator {
            return if tokenless { None } else { self.restore_authenticator(draft, whole) };
        }
        self.is_restore = true;
        let noted = self.violations.len();
        let present = self.state.by_name(draft.object.kind(), draft.object.name());
        let is_renewed = name::is_acme_secret(draft.object.kind(), draft.object.name());
        if present.is_some_and(|stored| is_renewed || kubernetes::owner(&stored.object).is_some()) {
            self.restore_joined(whole);
            return None;
        }
        let is_gone = present.is_none();
        // Every cluster has a ClusterConfig from its start, which would else lose its owner in a new one.
        let regains_owner = is_gone || present.is_some_and(|stored| is_untouched_config(&stored.object));
        let id = self.put(draft, Mode::Apply, None);
        // A backup may hold resources that today's rules refuse. They come back with a warning, as they would stay
        // after an upgrade: a policy that doesn't compile denies. None of them replaces a resource that exists.
        let outdated = if is_gone { [draft.violations(true), self.unservable(draft)].concat() } else { Vec::new() };
        for violation in self.violations.extract_if(noted.., |violation| outdated.contains(violation)) {
            tracing::warn!(%violation.path, violation.message, "a resource of the backup would be refused today, and comes back nevertheless");
        }
        let id = id?;
        if is_gone {
            self.set_system_label(&id, LEDGER_UID, kubernetes::system_label(whole, LEDGER_UID));
        }
        if regains_owner {
            for label in [kubernetes::OWNER, kubernetes::SOURCE, kubernetes::ADOPTED, octelium_api::grants::ENDED] {
                self.set_system_label(&id, label, kubernetes::system_label(whole, label));
            }
        }
        let is_free =
            self.state.get(id.0, whole.uid()).is_none() && !self.steps.contains_key(&(id.0, whole.uid().to_owned()));
        let Some(Step::Put(put)) = self.steps.get_mut(&id) else { return Some(id) };
        if put.before.is_some() {
            self.restore_joined(whole);
            return Some(id);
        }
        put.object.set_status_of(whole);
        // These say whose token and whose lock that status has.
        for label in octelium_actors::sessions::makers::LABELS.into_iter().chain([locks::LOCKED_BY_TEAM]) {
            let kept = kubernetes::system_label(whole, label).map(|value| (label.to_owned(), value.to_owned()));
            put.object.metadata_mut().system_labels.extend(kept);
        }
        if let Object::Credential(credential) = &mut put.object
            && tokenless
        {
            credential.status.get_or_insert_default().token_id.clear();
        }
        if !is_free {
            return Some(id);
        }
        let old = (id.0, whole.uid().to_owned());
        whole.uid().clone_into(&mut put.object.metadata_mut().uid);
        let name = (id.0, put.object.name().to_owned());
        if let Some(step) = self.steps.remove(&id) {
            self.steps.insert(old.clone(), step);
        }
        self.names.insert(name, old.1.clone());
        // `put` has added it last.
        if let Some(last) = self.order.last_mut() {
            last.clone_from(&old);
        }
        Some(old)
    }

    /// Deletes a resource. Everything that is wrong is collected, also that it isn't as `expected`.
    pub fn delete(&mut self, stored: Arc<Stored>, path: &str, expected: Option<&Expected>) -> Option<Id> {
        self.check_owner(&stored.object, path);
        let kind = stored.object.kind();
        if let Some(message) = mismatch(expected, kind, stored.object.name(), Some(&stored.object)) {
            self.violations.push(Violation::coded(Code::OutOfRange, path, message));
        }
        let id = (kind, stored.object.uid().to_owned());
        if self.steps.contains_key(&id) {
            let message = format!("{kind} `{}` is changed twice", stored.object.name());
            self.violations.push(Violation::at(path, message));
            return None;
        }
        self.order.push(id.clone());
        let delete = Delete { path: path.to_owned(), before: stored, cascaded: false };
        self.steps.insert(id.clone(), Step::Delete(delete));
        Some(id)
    }

    /// Creates a resource on the cluster's own behalf. It gets a uid if it has none.
    pub fn make(&mut self, object: impl Into<Object>) -> Id {
        let object = object.into();
        let put = Put { path: String::new(), before: None, object, secret: None, by_hand: false };
        self.insert(put).expect("a new uid is not in the plan yet")
    }

    /// Replaces a stored resource on the cluster's own behalf.
    pub fn edit(&mut self, before: &Arc<Stored>, object: impl Into<Object>) -> Option<Id> {
        let before = Some(before.clone());
        self.insert(Put { path: String::new(), before, object: object.into(), secret: None, by_hand: false })
    }

    /// Gives a resource that this plan puts new secret data.
    pub fn set_secret(&mut self, id: &Id, secret: Vec<u8>) {
        if let Some(Step::Put(put)) = self.steps.get_mut(id) {
            put.secret = Some(Zeroizing::new(secret));
        }
    }

    /// Deletes a resource on the cluster's own behalf.
    pub fn drop(&mut self, stored: &Arc<Stored>) {
        let id = (stored.object.kind(), stored.object.uid().to_owned());
        self.order.push(id.clone());
        let delete = Delete { path: String::new(), before: stored.clone(), cascaded: true };
        self.steps.insert(id, Step::Delete(delete));
    }

    /// Adds a write of one of the cluster's keys.
    pub fn key(&mut self, write: Write) {
        self.keys.push(write);
    }

    /// Deletes those of the cluster's keys that begin with `prefix` and are `chosen`.
    pub fn delete_keys(&mut self, prefix: &str, chosen: impl Fn(&str) -> bool) {
        let names = self.state.key_names(prefix).filter(|name| chosen(name));
        self.keys.extend(names.map(|name| Write::DeleteKey { name: name.to_owned() }));
    }

    /// Tells the history what the keys of this change stand for.
    pub fn record(&mut self, act: RevisionChange) {
        self.revision.changes.push(act);
    }

    /// Has the history record this change as one that a User makes to their own account.
    pub fn record_as_self_service(&mut self, user: &str) {
        self.revision.set_source(Source::SelfService);
        user.clone_into(&mut self.revision.author);
    }

    fn insert(&mut self, mut put: Put) -> Option<Id> {
        let kind = put.object.kind();
        put.object.set_envelope();
        if put.object.uid().is_empty() {
            put.object.metadata_mut().uid = Uuid::new_v4().to_string();
        }
        let id = (kind, put.object.uid().to_owned());
        let name = (kind, put.object.name().to_owned());
        if self.steps.contains_key(&id) || put.before.is_none() && self.names.contains_key(&name) {
            return None;
        }
        if put.before.is_none() {
            self.names.insert(name, id.1.clone());
        }
        self.order.push(id.clone());
        self.steps.insert(id.clone(), Step::Put(Box::new(put)));
        Some(id)
    }

    /// Deletes what belongs to a deleted resource: everything that a User owns, and the Sessions of a Credential or
    /// Device.
    fn cascade(&mut self) {
        let mut users = HashSet::new();
        let mut owners = HashSet::new();
        for (kind, uid) in &self.order {
            let by_hand =
                matches!(self.steps.get(&(*kind, uid.clone())), Some(Step::Delete(delete)) if !delete.cascaded);
            match kind {
                Kind::User if by_hand => drop(users.insert(uid.clone())),
                Kind::Credential | Kind::Device if by_hand => drop(owners.insert(uid.clone())),
                _ => {}
            }
        }
        if users.is_empty() && owners.is_empty() {
            return;
        }
        let state = self.state.clone();
        // By uid: a Session may be found twice, as its User's and as its Credential's.
        let mut gone: BTreeMap<&str, &Arc<Stored>> = BTreeMap::new();
        for user in &users {
            for kind in [Kind::Credential, Kind::Device, Kind::Authenticator, Kind::Session] {
                for stored in state.owned_by(kind, user) {
                    gone.insert(stored.object.uid(), stored);
                    if kind == Kind::Credential {
                        owners.insert(stored.object.uid().to_owned());
                    }
                }
            }
        }
        for owner in &owners {
            let sessions = state.owned_by(Kind::Session, owner);
            gone.extend(sessions.map(|stored| (stored.object.uid(), stored)));
        }
        for stored in gone.into_values() {
            if stored.object.kind() == Kind::Session && Some(stored.object.uid()) == self.actor.session_uid() {
                let message = "it would end your own Session: log in by another Credential first";
                self.violations.push(Violation::coded(Code::PermissionDenied, "", message));
            }
            match self.steps.get(&(stored.object.kind(), stored.object.uid().to_owned())) {
                None => {
                    self.check_owner(&stored.object, "");
                    self.drop(stored);
                }
                Some(Step::Delete(_)) => {}
                Some(Step::Put(put)) => {
                    let kind = stored.object.kind();
                    let message = format!(
                        "{kind} `{}` is deleted together with another resource that this change deletes",
                        stored.object.name()
                    );
                    let violation = Violation::at(format!("{}metadata.name", put.path), message);
                    self.violations.push(violation);
                }
            }
        }
    }

    /// Takes the violations that were collected so far.
    ///
    /// # Errors
    /// If there are any.
    pub fn checked(&mut self) -> Result<(), Rejection> {
        match std::mem::take(&mut self.violations) {
            violations if violations.is_empty() => Ok(()),
            // The others could tell of what the caller may not read.
            violations if violations.iter().any(|violation| violation.reason == FORBIDDEN) => {
                Err(Vec::from_iter(violations.into_iter().filter(|violation| violation.reason == FORBIDDEN)).into())
            }
            violations => Err(violations.into()),
        }
    }
}

pub fn is_system(object: &Object) -> bool {
    object.metadata().is_some_and(|metadata| metadata.is_system)
}

/// `before` with the parts of `new` that an update may change, and without an owner.
pub fn overlaid(before: &Object, new: &Object) -> Object {
    let mut object = before.clone();
    object.overlay(new);
    kubernetes::disown(&mut object);
    // Callers can't change the metadata of what a log-in or a registration made.
    if matches!(object.kind(), Kind::Session | Kind::Device | Kind::Authenticator)
        && let Some(metadata) = before.metadata()
    {
        object.metadata_mut().clone_from(metadata);
    }
    object
}

macro_rules! locks {
    ($($kind:ident),*) => {
        pub fn is_locked(object: &Object) -> bool {
            match object {
                $(Object::$kind(resource) => resource.status.as_ref().is_some_and(|status| status.is_locked),)*
                _ => false,
            }
        }

        /// Returns whether its kind has a lock.
        pub fn set_locked(object: &mut Object, is_locked: bool) -> bool {
            match object {
                $(Object::$kind(resource) => resource.status.get_or_insert_default().is_locked = is_locked,)*
                _ => return false,
            }
            true
        }
    };
}

locks!(User, Session, Credential, Device, IdentityProvider, Namespace);
