//! Compiled policies, shared by the actors: each Policy is compiled once for each of its versions, and each inline policy once for
//! each version of the resource that it stands in, however many members a Group or Services a Namespace has.
//!
//! Workers come here when they compile a Session, so no lock is held while a policy compiles.

pub mod roles;

use std::{
    collections::HashMap,
    sync::{Arc, Weak},
};

use octelium_api::{
    Kind, Object,
    core::{self, InlinePolicy},
    edition::HTTP_READ_ONLY,
    meta::ObjectReference,
    name, route,
    source::{Generated, Source},
    validate::Violation,
};
use octelium_consensus::{State, Stored, state::is_compressed};
use octelium_policy::{BoundedMap, Origin, Policy};
use parking_lot::Mutex;
use prost::Message;

/// Versions that are kept before unused ones are dropped.
const VERSIONS_MIN: usize = 1024;
const TEMPLATES_MAX: usize = 512;
const TEMPLATE_BYTES_MAX: usize = 2 << 10;

/// What the ALLOW rules of a policy do.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Role {
    /// They admit, as far as the Service's `allow` lets them.
    Written,
    /// See [`Policy::compile_restricting`].
    Restriction,
}

/// One version of a policy.
#[derive(PartialEq, Eq, Hash)]
struct Key {
    /// The uid of the Policy, or of the resource that it stands in.
    owner: String,
    version: String,
    place: usize,
    team: Option<String>,
    role: Role,
}

impl Key {
    fn new(owner: &ObjectReference, place: usize, team: Option<&str>, role: Role) -> Self {
        let team = team.map(str::to_owned);
        Self { owner: owner.uid.clone(), version: owner.resource_version.clone(), place, team, role }
    }
}

/// An inline policy as it is encoded, its source, its team and its role.
type Text = (Vec<u8>, Source, Option<String>, Role);

/// See the module.
#[derive(Default)]
pub struct PolicyCache {
    /// Keeps one version of each Policy in use, by its uid.
    compiled: Mutex<HashMap<(String, Role), Arc<Policy>>>,
    versions: Mutex<Versions>,
    /// Thousands of keys have the same few policies, and a copy is much cheaper than compiling.
    templates: Mutex<BoundedMap<Text, Arc<Policy>, TEMPLATES_MAX>>,
    /// Another cache, which this one reads and never changes.
    base: Option<Arc<Self>>,
}

/// All policies that somebody uses. The views can be at different states, so one policy can have several versions.
#[derive(Default)]
struct Versions {
    compiled: HashMap<Key, Weak<Policy>>,
    /// The number of entries at which unused ones are dropped next.
    sweep_at: usize,
}

impl Versions {
    fn get(&self, key: &Key) -> Option<Arc<Policy>> {
        self.compiled.get(key)?.upgrade()
    }

    /// Returns another thread's if that came first: decisions know by its address that a policy is attached twice.
    fn insert(&mut self, key: Key, policy: Arc<Policy>) -> Arc<Policy> {
        if self.compiled.len() >= self.sweep_at {
            self.compiled.retain(|_, policy| policy.strong_count() > 0);
            self.sweep_at = VERSIONS_MIN.max(self.compiled.len() * 2);
        }
        let policy = self.get(&key).unwrap_or(policy);
        self.compiled.insert(key, Arc::downgrade(&policy));
        policy
    }
}

/// What an `authorization` block contributes.
#[derive(Default)]
pub struct Collected {
    /// Named policies with their parents, then inline ones.
    pub policies: Vec<Arc<Policy>>,
    /// Whether any was named, so that a changed Policy concerns the owner.
    pub names_policies: bool,
}

impl Collected {
    /// Adds another block's.
    pub fn extend(&mut self, other: Self) {
        self.policies.extend(other.policies);
        self.names_policies |= other.names_policies;
    }
}

/// The first Policy of one of Kubernetes' routes that is missing, or another team's. No other Service can be stored with one.
pub(crate) fn unresolved(state: &State, object: &Object) -> Option<Violation> {
    route::of(object)?;
    let own = state.team_of(object).map(|team| team.name);
    let is_usable = |name: &str| {
        let policy = state.by_name(Kind::Policy, name);
        policy.is_some_and(|policy| state.team_of(&policy.object).is_none_or(|team| Some(team.name) == own))
    };
    let (index, name) = object.attached_policies().iter().enumerate().find(|(_, name)| !is_usable(name))?;
    let message = format!("there is no Policy `{name}`");
    Some(Violation { path: format!("spec.authorization.policies[{index}]"), message })
}

/// A shadow rule that this node can't compile, as for want of a cargo feature, must deny nobody.
fn compile(
    mut spec: core::policy::Spec,
    origin: Origin,
    team: Option<&str>,
    role: Role,
) -> Result<Policy, Vec<octelium_policy::Error>> {
    let compile = if role == Role::Restriction { Policy::compile_restricting } else { Policy::compile };
    let policy = compile(&spec, origin.clone(), "spec").or_else(|errors| {
        spec.rules.retain(|rule| !rule.is_shadow);
        let real = compile(&spec, origin, "spec")?;
        tracing::error!(?errors, "a shadow rule does not compile here: those of its policy are left out");
        Ok::<_, Vec<_>>(real)
    })?;
    Ok(team.into_iter().fold(policy, Policy::of_team))
}

/// The team that has written the Policy of this name.
fn author_of<'n>(state: &State, name: &'n str) -> Option<&'n str> {
    name::suffix(name).filter(|namespace| state.team(namespace).is_some())
}

impl PolicyCache {
    /// A cache for a state that is only planned or explained. It shares the versions that `base` has in use, so that a Policy still
    /// counts once if a Service from a view and a caller from this cache both name it.
    pub fn over(base: &Arc<Self>) -> Arc<Self> {
        Arc::new(Self { base: Some(base.clone()), ..Self::default() })
    }

    /// Collects what `names` and `inline` contribute, parents included. A Policy that is missing or does not compile
    /// contributes a denial: it could have denied, so leaving it out would widen access. `team` is the owner's.
    pub fn collect(
        &self,
        state: &State,
        names: &[String],
        inline: &[InlinePolicy],
        owner: &ObjectReference,
        team: Option<&str>,
    ) -> Collected {
        self.collect_as(Role::Written, state, names, inline.iter().enumerate(), owner, team)
    }

    /// The same in any role. Each inline policy comes with its place in the owner.
    pub(crate) fn collect_as<'p>(
        &self,
        role: Role,
        state: &State,
        names: &[String],
        inline: impl Iterator<Item = (usize, &'p InlinePolicy)>,
        owner: &ObjectReference,
        team: Option<&str>,
    ) -> Collected {
        let mut policies = Vec::new();
        for name in names {
            let mut next = Some(name.as_str());
            let author = author_of(state, name);
            while let Some(name) = next {
                let only_denies = name == HTTP_READ_ONLY && crate::login::edition(state).read_only_admits_nobody();
                policies.push(self.named(state, name, author, if only_denies { Role::Restriction } else { role }));
                next = name::parent_policy(name).filter(|parent| Some(*parent) != author);
            }
        }
        policies.extend(inline.map(|(place, policy)| {
            self.versioned(Key::new(owner, place, team, role), || {
                self.inline(owner, policy, Source::Written, team, role)
            })
        }));
        Collected { policies, names_policies: !names.is_empty() }
    }

    /// A policy that the cluster derives from a resource. `number` tells those of one resource apart.
    pub(crate) fn derived(&self, owner: &Object, number: usize, policy: impl FnOnce() -> Generated) -> Arc<Policy> {
        self.derived_in(None, owner, number, policy)
    }

    /// The same from what a team has written.
    pub(crate) fn derived_in(
        &self,
        team: Option<&str>,
        owner: &Object,
        number: usize,
        policy: impl FnOnce() -> Generated,
    ) -> Arc<Policy> {
        let owner = owner.reference();
        self.versioned(Key::new(&owner, usize::MAX - number, team, Role::Written), || {
            let Generated { policy, source } = policy();
            self.inline(&owner, &policy, source, team, Role::Written)
        })
    }

    /// A Policy as it is written, and as a restriction if it has been used as one.
    pub(crate) fn precompile(&self, state: &State, policy: &Object) -> Vec<Arc<Policy>> {
        let restricts = self.compiled.lock().contains_key(&(policy.uid().to_owned(), Role::Restriction));
        let roles = [Role::Written].into_iter().chain(restricts.then_some(Role::Restriction));
        roles.map(|role| self.named(state, policy.name(), author_of(state, policy.name()), role)).collect()
    }

    /// A policy that denies everything, whatever others allow. It stands in for one that can't be known.
    pub fn deny(reason: &str) -> Arc<Policy> {
        use core::{
            Condition, condition,
            policy::spec::{Rule, rule},
        };
        let rule = Rule {
            name: "unavailable".to_owned(),
            priority: -4,
            condition: Some(Condition { r#type: Some(condition::Type::MatchAny(true)) }),
            effect: rule::Effect::Deny.into(),
            is_shadow: false,
            approval: None,
            mark: String::new(),
        };
        let spec = core::policy::Spec { rules: vec![rule], ..Default::default() };
        Arc::new(
            Policy::compile(&spec, Origin::BuiltIn(reason.to_owned()), "spec").expect("`matchAny` always compiles"),
        )
    }

    /// Forgets one Policy.
    pub fn forget(&self, uid: &str) {
        for role in [Role::Written, Role::Restriction] {
            self.compiled.lock().remove(&(uid.to_owned(), role));
        }
    }

    /// Forgets Policies that are gone.
    pub fn retain(&self, state: &State) {
        self.compiled.lock().retain(|(uid, _), _| state.get(Kind::Policy, uid).is_some());
    }

    fn versioned(&self, key: Key, compile: impl FnOnce() -> Arc<Policy>) -> Arc<Policy> {
        let mut caches = std::iter::successors(Some(self), |cache| cache.base.as_deref());
        let known = caches.find_map(|cache| cache.versions.lock().get(&key));
        known.unwrap_or_else(|| {
            let policy = compile();
            self.versions.lock().insert(key, policy)
        })
    }

    fn inline(
        &self,
        owner: &ObjectReference,
        policy: &InlinePolicy,
        source: Source,
        team: Option<&str>,
        role: Role,
    ) -> Arc<Policy> {
        let has_template = owner.kind.parse().is_ok_and(is_compressed) && policy.encoded_len() <= TEMPLATE_BYTES_MAX;
        let text = has_template.then(|| (policy.encode_to_vec(), source.clone(), team.map(str::to_owned), role));
        if let Some(template) = text.as_ref().and_then(|text| self.templates.lock().get(text).cloned()) {
            return Arc::new(Policy::clone(&template).with_owner(owner.clone().into()));
        }

        let origin = Origin::Inline { owner: owner.clone().into(), name: policy.name.clone(), source };
        let compiled = match compile(policy.spec.clone().unwrap_or_default(), origin, team, role) {
            Ok(policy) => Arc::new(policy),
            Err(errors) => {
                tracing::error!(policy = policy.name, errors = ?errors, "an inline policy does not compile: its owner is denied");
                return Self::deny("an inline policy does not compile");
            }
        };
        if let Some(text) = text {
            self.templates.lock().insert(text, compiled.clone());
        }
        compiled
    }

    fn named(&self, state: &State, name: &str, team: Option<&str>, role: Role) -> Arc<Policy> {
        if let Some(policy) = roles::policy(name).filter(|_| role == Role::Written) {
            return policy;
        }
        let Some(stored) = state.by_name(Kind::Policy, name) else {
            tracing::error!(policy = name, "a Policy that is attached does not exist: access is denied");
            return Self::deny("an attached Policy is missing");
        };
        let key = Key::new(&stored.object.reference(), 0, team, role);
        let policy = self.versioned(key, || Self::compile(stored, team, role));
        self.compiled.lock().insert((stored.object.uid().to_owned(), role), policy.clone());
        policy
    }

    fn compile(stored: &Stored, team: Option<&str>, role: Role) -> Arc<Policy> {
        let Object::Policy(resource) = &stored.object else { return Self::deny("not a Policy") };
        let spec = resource.spec.clone().unwrap_or_default();
        match compile(spec, Origin::Named(stored.object.reference().into()), team, role) {
            Ok(policy) => Arc::new(policy),
            Err(errors) => {
                tracing::error!(
                    policy = stored.object.name(),
                    ?errors,
                    "a Policy does not compile here: access is denied"
                );
                Self::deny("an attached Policy does not compile")
            }
        }
    }
}
