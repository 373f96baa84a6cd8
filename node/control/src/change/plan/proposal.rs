//! Turns a plan into what is proposed: the writes of one command.

use std::{
    collections::{BTreeSet, HashMap, HashSet},
    sync::Arc,
};

use octelium_api::{
    Kind, Object,
    control::{Removal, Revision},
    name,
};
use octelium_consensus::{
    Command, Expected, Requirement, SealingKey, State, Stored, Write,
    state::{
        self,
        budgets::{Carry, Spending},
    },
};
use octelium_tokens::seal;
use uuid::Uuid;

use super::{
    Delete, Id, Plan, Put, Step, Warnings,
    carryover::{Carryovers, reading::Starts},
};
use crate::change::{
    admission, lockout, operation, rejection::Rejection, revision::rings, rights::accidental, upgrade,
};

/// The approximate size of a [`Carry`], or of a [`Spending`].
const CARRY_BYTES: usize = 384;
/// Carryovers fill a log entry up to this size. The rest of its 16 MiB is for the revision.
const CARRYING_BYTES_MAX: usize = 13 << 20;
/// Of the warnings about one resource's name.
const WARNINGS_MAX: usize = 20;

/// What became of one resource.
#[derive(Debug, Clone)]
pub struct Touched {
    /// As it was.
    pub before: Option<Arc<Stored>>,
    /// As it is after the change; without a new version and time if it didn't change.
    pub after: Option<Object>,
    /// Whether the two differ, secret data included.
    pub changed: bool,
    /// Whether a caller wrote or deleted it. Otherwise it follows from something else.
    pub is_asked_for: bool,
    /// What the change does to it that may not have been meant.
    pub warnings: Vec<String>,
}

/// A change that can be proposed, with what it does to each resource.
#[derive(Debug, Default)]
pub struct Proposal {
    /// They take effect together or not at all. The store empties a list above `KEPT_WRITES_MAX` when it commits it.
    pub writes: Vec<Write>,
    /// The counts of budgets that follow the writes, if all members can carry them.
    pub carries: Vec<Carry>,
    /// What its Budgets have spent elsewhere. The store adds the log time.
    pub spending: Vec<Spending>,
    /// The accounts of new or widened Budgets, and of Users that change their plans. The store finds their amounts in usage.
    pub carryovers: Arc<Carryovers>,
    /// What it has found, once it has proposed them.
    pub starts: Option<Starts>,
    /// What must exist once they are done.
    pub requires: Vec<Requirement>,
    /// Every resource of the plan. They are boxed, since each takes kilobytes, also in an empty slot.
    pub touched: HashMap<Id, Box<Touched>>,
    /// What manifests from files remove of other writers.
    pub removals: HashMap<Id, Vec<Removal>>,
    /// What [`crate::change::revision::describe::describe`] begins with.
    pub revision: Revision,
    /// The team in whose history it is kept, so that no team can push out another's revisions or the administrators'.
    pub ring: Option<String>,
    /// Set if it ends the way back to an earlier release. The resource that causes that has the same warning.
    pub way_back_warning: Option<String>,
}

impl Proposal {
    /// The warnings about the resources that change, each after its resource's kind and name.
    pub fn warnings(&self) -> BTreeSet<String> {
        let mut all = BTreeSet::new();
        for Touched { before, after, warnings, .. } in
            self.touched.values().map(Box::as_ref).filter(|touched| touched.changed)
        {
            let Some(object) = after.as_ref().or(before.as_ref().map(|stored| &stored.object)) else { continue };
            all.extend(warnings.iter().map(|warning| format!("{} {}: {warning}", object.kind(), object.name())));
        }
        all
    }

    /// The approximate size of the log entry in bytes.
    pub fn entry_bytes(&self) -> usize {
        self.bytes_beside_carryovers() + CARRY_BYTES * self.carryovers.accounts
    }

    /// The bytes that are left for the accounts of its carryovers.
    pub fn room_for_carryovers(&self) -> usize {
        CARRYING_BYTES_MAX.saturating_sub(self.bytes_beside_carryovers())
    }

    fn bytes_beside_carryovers(&self) -> usize {
        let one = |write: &Write| match write {
            Write::Put { object, sealed, .. } => object.encoded_len() + sealed.as_ref().map_or(0, Vec::len) + 256,
            Write::PutKey { name, sealed } | Write::PutKeyIf { name, sealed, .. } => name.len() + sealed.len() + 64,
            Write::Reseal { sealed, .. } => sealed.len() + 256,
            Write::Delete { .. } | Write::DeleteKey { .. } | Write::TakeKey { .. } | Write::RaiseLevel(_) => 256,
            Write::Import(import) => prost::Message::encoded_len(import) + 16,
            Write::Book(booking) => prost::Message::encoded_len(booking) + 16,
            Write::CarryBudgets { carries } => CARRY_BYTES * carries.len(),
            Write::ResetCounters { counters } | Write::ReleaseBudgets { counters } => 18 * counters.len() + 16,
        };
        let accounts = self.carries.len() + self.spending.len();
        self.writes.iter().map(one).sum::<usize>() + CARRY_BYTES * accounts
    }
}

impl Plan {
    /// Adds the deletions that follow from the plan's own, works out derived fields, validates the whole, and stamps versions and times.
    ///
    /// # Errors
    /// Everything that is wrong with the change; last, that it would shut its author out.
    pub fn into_proposal(mut self, sealing: &SealingKey) -> Result<Proposal, Rejection> {
        let _memory = self.reserve_for_deletions()?;
        self.cascade();
        self.authorize_steps();
        let of_people_role = self.steps_of_people_role();
        self.check_archive(sealing);
        self.rank_locks();
        let mut of_names = Warnings::new();
        self.delete_keys_of_teams(&mut of_names);
        self.delete_budgets_of_keys();
        self.delete_users_of_keys();
        self.derive();
        self.follow_credentials();
        self.end_tasks();
        let mut requires = self.validate();
        requires.extend(self.check_tasks());
        requires.extend(self.check_allows(&mut of_names));
        self.check_grants_of_keys(&mut of_names);
        self.check_rate_limits_of_keys();
        self.check_member_amounts(&mut of_names);
        self.check_unguarded();
        self.check_prices(sealing);
        let of_documents = self.check_configs(sealing);
        self.checked()?;
        // Only now is each Service known to compile.
        self.check_defaults();
        self.check_selectors(sealing, &mut of_names);
        self.checked()?;
        self.expect_rollouts(sealing);
        self.assign_ledger_uids();
        self.reset_plugins_of_deleted_teams();
        self.reset_lifetimes_of_deleted_keys();
        let mut warnings = Warnings::new();
        if !self.is_restore {
            warnings = self.budget_warnings();
            warnings.extend(self.team_warnings());
            self.share_warnings().into_iter().for_each(|(id, more)| warnings.entry(id).or_default().extend(more));
        }
        of_documents.into_iter().for_each(|(id, more)| warnings.entry(id).or_default().extend(more));
        // Before the grants end, so that an owner's deletion stays in the team's history.
        let ring = self.ring();
        self.end_grants(&mut of_names);
        self.renew_grants(&mut of_names);
        self.end_memberships(&mut of_names);
        self.follow_delegations(&mut of_names);
        self.warn_of_namesakes(&mut of_names);
        self.warn_of_unknown_operations(sealing, &mut of_names);
        self.warn_of_signing_secrets(sealing, &mut of_names);
        self.warn_of_exchanges(&mut of_names);
        self.warn_of_traps(&mut of_names);
        self.warn_of_marks(&mut of_names);
        self.warn_of_rate_limits(&mut of_names);
        self.warn_of_closed_providers(&mut of_names);
        self.warn_of_passed(&mut of_names);
        self.warn_of_model_names(&mut of_names);
        self.warn_of_retirements(sealing, &mut of_names);
        self.warn_of_coverage(&mut of_names);
        let switch = self.switch();
        let with_roles = self.sources_of_roles();
        of_names.into_iter().for_each(|(id, more)| warnings.entry(id).or_default().extend(abridged(more)));
        let mut proposal = Proposal { revision: std::mem::take(&mut self.revision), ring, ..Proposal::default() };
        proposal.spending = self.spent_elsewhere();
        proposal.carryovers = self.carryovers().into();
        let counts = self.counts();
        // Deletions first: a new resource may have the name of a deleted one.
        let (mut puts, mut deleted_namespaces) = (Vec::new(), Vec::new());
        for id in std::mem::take(&mut self.order) {
            match self.steps.remove(&id) {
                Some(Step::Put(put)) => puts.push((id, put)),
                Some(Step::Delete(Delete { before, cascaded, .. })) => {
                    if id.0 == Kind::Namespace {
                        deleted_namespaces.push(before.object.name().to_owned());
                    }
                    let expected = Expected::Version(before.object.resource_version().to_owned());
                    proposal.writes.push(Write::Delete { kind: id.0, uid: id.1.clone(), expected });
                    let warnings = warnings.remove(&id).unwrap_or_default();
                    proposal.touched.insert(
                        id,
                        Touched { before: Some(before), after: None, changed: true, is_asked_for: !cascaded, warnings }
                            .into(),
                    );
                }
                None => {}
            }
        }
        let deleted_namespaces: Vec<_> = deleted_namespaces.iter().map(String::as_str).collect();
        self.keys.extend(rings::retire_teams(&self.state, sealing, &deleted_namespaces));
        for (id, put) in puts {
            let (mut touched, write) = self.stamp(*put, sealing);
            touched.warnings.extend(warnings.remove(&id).unwrap_or_default());
            proposal.writes.extend(write);
            proposal.touched.insert(id, touched.into());
        }
        counts.add_to(&mut proposal);
        if !proposal.writes.is_empty() {
            proposal.requires = requires;
        }
        if let Some(switch) = switch {
            self.check_switch(&switch, &mut proposal)?;
        }
        self.protect_administrators(&of_people_role, &proposal)?;
        if !self.is_part {
            lockout::check(&self.state, &proposal, &self.actor, self.now, &self.domain)?;
        }
        if !self.is_restore {
            accidental::warn(&self.state, &mut proposal, self.now, &self.domain);
        }
        self.warn_of_roles_of_keys(&with_roles, &mut proposal);
        self.attribute(&mut proposal, sealing);
        proposal.writes.append(&mut self.keys);
        upgrade::guard_way_back(&self.state, &self.actor, self.is_restore, &mut proposal)?;
        Ok(proposal)
    }

    /// The state that its proposal leads to.
    pub(super) fn state_after(&self, proposal: &Proposal) -> State {
        let mut after = State::clone(&self.state);
        state::apply(&mut after, self.state.index() + 1, &Command::new(self.now.unix_nanos(), proposal.writes.clone()));
        after
    }

    /// See [`Proposal::ring`].
    fn ring(&self) -> Option<String> {
        if self.team_of_history.is_some() {
            return self.team_of_history.clone();
        }
        self.limited_rights()?;
        let mut teams = self.changed_teams()?;
        // A reset of counters changes no resource. Its name begins with its Service.
        for act in &self.revision.changes {
            teams.insert(self.team(name::suffix(act.name.split('/').next()?)?)?.name);
        }
        Some(if teams.len() > 1 { rings::SEVERAL_TEAMS } else { teams.first()? }.to_owned())
    }

    /// Tells the Services of this change which Secrets change with them.
    fn expect_rollouts(&mut self, sealing: &SealingKey) {
        let mut changed = HashSet::new();
        for step in self.steps.values() {
            if let Step::Put(put) = step
                && let (Object::Secret(_), Some(before), Some(_)) = (&put.object, &put.before, &put.secret)
                && seal::open_data(sealing, before) != put.secret
            {
                changed.insert(put.object.name().to_owned());
            }
        }
        for step in self.steps.values_mut().filter(|_| !changed.is_empty()) {
            if let Step::Put(put) = step
                && let Object::Service(service) = &mut put.object
            {
                admission::expect_rollout(service, &changed);
            }
        }
    }

    fn stamp(&self, put: Put, sealing: &SealingKey) -> (Touched, Option<Write>) {
        let Put { before, mut object, secret, by_hand: is_asked_for, .. } = put;
        let same_secret = match (&secret, &before) {
            (None, _) => true,
            (Some(new), Some(before)) => seal::open_data(sealing, before).is_some_and(|old| *old == **new),
            (Some(_), None) => false,
        };
        if let Some(stored) = &before
            && stored.object == object
            && same_secret
        {
            return (Touched { before, after: Some(object), changed: false, is_asked_for, warnings: Vec::new() }, None);
        }
        let (kind, uid) = (object.kind(), object.uid().to_owned());
        let sealed = secret.filter(|_| !same_secret).map(|secret| seal::seal_data(sealing, kind, &uid, &secret));
        let now = self.now.timestamp();
        let metadata = object.metadata_mut();
        match &before {
            None => metadata.created_at = Some(now),
            Some(_) => metadata.updated_at = Some(now),
        }
        metadata.last_resource_version = std::mem::replace(&mut metadata.resource_version, Uuid::now_v7().to_string());
        if !operation::is_report(&self.actor.operation) {
            metadata.actor_ref.clone_from(&self.actor.session);
            metadata.actor_operation.clone_from(&self.actor.operation);
        }
        let expected = match &before {
            None => Expected::Absent,
            Some(stored) => Expected::Version(stored.object.resource_version().to_owned()),
        };
        let write = Write::Put { object: object.clone().into(), expected, sealed };
        (Touched { before, after: Some(object), changed: true, is_asked_for, warnings: Vec::new() }, Some(write))
    }
}

pub(super) fn abridged(mut warnings: Vec<String>) -> Vec<String> {
    warnings.dedup();
    let more = warnings.len().saturating_sub(WARNINGS_MAX);
    warnings.truncate(WARNINGS_MAX);
    warnings.extend((more > 0).then(|| format!("{more} more such warnings are left out")));
    warnings
}
