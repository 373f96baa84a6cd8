//! The one place where the state changes: no clock, no randomness, no environment, no hash-map order.

use octelium_api::{Kind, Object};

use super::{
    SEALED_BY, State, Stored,
    resources::{Entry, Order},
    usage,
};
use crate::{
    command::{Accounting, Command, Expected, Outcome, Place, Write},
    raft::Membership,
    seal::{head, sealed_by},
};

/// Applies the command of the log entry `index`: all of it, or nothing but the index and the memory of its request id.
pub fn apply(state: &mut State, index: u64, command: &Command) -> Outcome {
    // The copy shares everything with the original until a write touches it.
    let before = state.clone();
    apply_in_place(state, index, command, || before)
}

/// The same without a copy, which makes each write copy its path in every map. `before` makes the earlier state again, for a refusal.
pub(crate) fn apply_in_place(
    state: &mut State,
    index: u64,
    command: &Command,
    before: impl FnOnce() -> State,
) -> Outcome {
    state.index = index;
    if !command.request_id.is_empty()
        && let Some(outcome) = state.requests.outcome(&command.request_id)
        && !is_forgotten()
    {
        return outcome.clone();
    }
    let outcome = match change(state, index, command) {
        Ok(()) => Outcome::Applied { index },
        Err(conflict) => {
            *state = State { index, ..before() };
            conflict
        }
    };
    if !command.request_id.is_empty() {
        state.requests.remember(index, &command.request_id, outcome.clone());
    }
    outcome
}

impl State {
    /// Applies a change of the members: those that leave lose their shares of budgets. Below level 7, no share names its node.
    pub(crate) fn change_members(&mut self, index: u64, old: &Membership, new: &Membership) {
        self.advance(index);
        for (node, _) in old.nodes().filter(|(node, _)| new.get_node(node).is_none()) {
            self.budgets.release_node(*node, self.grants.log_time());
        }
    }
}

/// Whether a simulation wants requests that come again to be obeyed again.
fn is_forgotten() -> bool {
    #[cfg(feature = "simulation")]
    return crate::simulation::is_injected(crate::simulation::InjectedBug::ForgottenRequests);
    #[cfg(not(feature = "simulation"))]
    false
}

fn change(state: &mut State, index: u64, command: &Command) -> Result<(), Outcome> {
    command.check().map_err(|reason| conflict(Kind::ClusterConfig, "", &reason))?;
    state.set_usage_limits();
    if let Some(request) = &command.lease_request {
        state.grants.apply(request);
    }
    match &command.accounting {
        Some(Accounting::Budgets(request)) => {
            if state.budgets.apply(request, state.grants.advance(request.at))
                && let Some(batch) = &request.usage()
            {
                state.usage.apply(batch, state.level());
            }
        }
        Some(Accounting::Usage(batch)) => state.usage.apply(batch, state.level()),
        None => {}
    }
    for (position, write) in (0..).zip(&command.writes) {
        check_sealing_key(state, write)?;
        match write {
            Write::Reseal { place, was, sealed } => reseal(state, place, was, sealed),
            Write::Put { object, expected, sealed } => {
                put(state, Order { index, position }, object, expected, sealed.as_deref())?;
            }
            Write::Delete { kind, uid, expected } => delete(state, index, *kind, uid, expected)?,
            Write::PutKey { name, sealed } => {
                state.put_key(name, sealed.as_slice().into());
            }
            Write::PutKeyIf { name, was, sealed } => {
                let present = state.put_key(name, sealed.as_slice().into());
                if present.as_deref().map(head) != was.as_deref() {
                    return Err(conflict(Kind::ClusterConfig, name, "it was changed meanwhile"));
                }
            }
            Write::RaiseLevel(level) => state.recorded_level = state.recorded_level.max(Some(*level)),
            Write::DeleteKey { name } => {
                state.remove_key(name);
            }
            Write::TakeKey { name } => {
                if state.remove_key(name).is_none() {
                    return Err(conflict(Kind::ClusterConfig, name, "it was taken before, or never there"));
                }
            }
            Write::ReleaseBudgets { counters } => state.budgets.release(counters, state.grants.log_time()),
            Write::Book(booking) => {
                if !state.budgets.book(booking, state.grants.log_time()) {
                    return Err(conflict(Kind::Budget, "", "too little of it is free"));
                }
                state.usage.add(&usage::rows_at(state.level(), &booking.rows));
            }
            Write::Import(import) => import.apply(state),
            Write::CarryBudgets { carries } => state.budgets.carry(carries, state.grants.log_time()),
            Write::ResetCounters { counters } => {
                state.grants.reset(counters);
                state.budgets.reset(counters, state.grants.log_time());
            }
        }
    }
    check_hostnames(state, command)?;
    match command.requires.iter().find(|required| state.row(required.kind, &required.uid).is_none()) {
        Some(missing) => Err(conflict(missing.kind, &missing.uid, "it is required, but does not exist")),
        None => Ok(()),
    }
}

fn check_sealing_key(state: &State, write: &Write) -> Result<(), Outcome> {
    let (kind, name, sealed) = match write {
        Write::Put { object, sealed: Some(sealed), .. } => (object.kind(), object.name(), sealed),
        Write::PutKey { name, sealed } | Write::PutKeyIf { name, sealed, .. } => {
            (Kind::ClusterConfig, name.as_str(), sealed)
        }
        Write::Reseal { sealed, .. } => (Kind::ClusterConfig, "", sealed),
        _ => return Ok(()),
    };
    match state.key(SEALED_BY) {
        Some(mark) if sealed_by(mark) != sealed_by(sealed) => Err(conflict(kind, name, "its sealing key was replaced")),
        _ => Ok(()),
    }
}

fn reseal(state: &mut State, place: &Place, was: &[u8], sealed: &[u8]) {
    match place {
        Place::Key(name) => {
            if state.key(name).is_some_and(|present| head(present) == was) {
                state.put_key(name, sealed.into());
            }
        }
        Place::Resource(kind, uid) => {
            if let Some(row) = state.row(*kind, uid).filter(|row| row.sealed().is_some_and(|it| head(it) == was)) {
                let present = row.read();
                let stored = Stored { sealed: Some(sealed.into()), ..Stored::clone(&present) };
                state.table_mut(*kind).replace(&row, &present, &stored.into());
            }
        }
    }
}

/// Two nodes may each have planned a change that claims a name. It is checked after all writes, so that Services can swap names.
fn check_hostnames(state: &State, command: &Command) -> Result<(), Outcome> {
    let is_shared = |hostname: &String| state.table(Kind::Service).by_hostname(hostname).nth(1).is_some();
    for write in &command.writes {
        if let Write::Put { object, .. } = write
            && object.hostnames().iter().any(is_shared)
        {
            return Err(conflict(Kind::Service, object.name(), "another Service has one of its host names"));
        }
    }
    Ok(())
}

fn put(
    state: &mut State,
    order: Order,
    object: &Object,
    expected: &Expected,
    sealed: Option<&[u8]>,
) -> Result<(), Outcome> {
    let (kind, uid, name) = (object.kind(), object.uid(), object.name());
    let refuse = |reason: &str| Err(conflict(kind, if name.is_empty() { uid } else { name }, reason));
    if uid.is_empty() || name.is_empty() {
        return refuse("it has no uid or no name");
    }
    if holds_secret(object) {
        return refuse("it holds secret data that is not sealed");
    }
    let present = state.row(kind, uid).map(|row| (row.read(), row));
    let table = state.table_mut(kind);
    table.changed_index = order.index;
    match (expected, present) {
        (Expected::Absent, Some(_)) => refuse("its uid is taken"),
        (Expected::Absent, None) if table.by_name(name).is_some() => refuse("it already exists"),
        (Expected::Absent, None) => {
            let stored = Stored { object: object.clone(), sealed: sealed.map(Into::into), created_index: order.index };
            table.insert(Entry::new(order, &stored.into()));
            state.budgets.open_for(object);
            Ok(())
        }
        (Expected::Version(_), None) => refuse("it does not exist"),
        (Expected::Version(_), Some((present, _))) if present.object.name() != name => refuse("its name cannot change"),
        (Expected::Version(version), Some((present, _))) if present.object.resource_version() != version => {
            refuse("it was changed meanwhile")
        }
        (Expected::Version(_), Some((present, row))) => {
            let sealed = sealed.map(Into::into).or_else(|| present.sealed.clone());
            let stored = Stored { object: object.clone(), sealed, created_index: present.created_index };
            table.replace(&row, &present, &stored.into());
            state.notice_change(&present.object, Some(object));
            Ok(())
        }
    }
}

fn delete(state: &mut State, index: u64, kind: Kind, uid: &str, expected: &Expected) -> Result<(), Outcome> {
    let present = state.row(kind, uid).map(|row| (row.read(), row));
    let table = state.table_mut(kind);
    table.changed_index = index;
    let Some((present, row)) = present else {
        return Err(conflict(kind, uid, "it does not exist"));
    };
    match expected {
        Expected::Version(version) if present.object.resource_version() == version => {
            table.remove(&row, &present);
            state.notice_change(&present.object, None);
            if kind == Kind::Session {
                state.budgets.close_for(uid);
            }
            Ok(())
        }
        Expected::Version(_) => Err(conflict(kind, present.object.name(), "it was changed meanwhile")),
        Expected::Absent => Err(conflict(kind, present.object.name(), "it cannot be deleted and absent")),
    }
}

/// The data of Secrets and Configs reaches the log sealed or not at all. (`spec.data` of a Secret is the half that isn't
/// secret, e.g. a certificate.)
fn holds_secret(object: &Object) -> bool {
    match object {
        Object::Secret(secret) => secret.data.is_some(),
        Object::Config(config) => config.data.is_some(),
        _ => false,
    }
}

fn conflict(kind: Kind, name: &str, reason: &str) -> Outcome {
    Outcome::Conflict { kind, name: name.to_owned(), reason: reason.to_owned() }
}

#[cfg(test)]
mod tests;
