//! Holds back what a member's version doesn't know. That member would drop the fields from its state and its snapshots, and
//! then forward requests without their rules.

mod unnumbered;
mod way_back;

use std::{cmp::Reverse, slice};

use octelium_actors::router::user_token::UserClient;
use octelium_api::{
    Object,
    budget::{Subject, exception_to_total, ledger_uid},
    core::{Budget, policy},
    level::{Feature, Level, SCHEMA},
    name,
    role::Role,
};
use octelium_consensus::{
    Error, Replica, State, Write,
    state::{budgets::Unit, keyspace},
};
use prost::Message;
use tonic::Code;

pub(crate) use self::way_back::{finish, guard_way_back};
use super::rejection::Rejection;

const OPERATION: &str = "ctx.request.openapi";
const CARRIED_COUNTS: &str = "counts that survive a change";

/// Refuses writes unless every member knows all that they use, and raises the cluster's level for them.
pub(crate) async fn require_for(replica: &Replica, writes: &[Write]) -> Result<(), Rejection> {
    let Some((level, feature)) = needed(&replica.state(), writes) else { return Ok(()) };
    // Boxed: it is rare, and lives in the future of every change.
    Box::pin(require(replica, level, &feature)).await
}

/// Refuses the same writes, but changes nothing: for dry runs, and before a change is made in parts.
pub(crate) async fn check_for(replica: &Replica, writes: &[Write]) -> Result<(), Rejection> {
    let Some((level, feature)) = needed(&replica.state(), writes) else { return Ok(()) };
    replica.check_level(level).await.map_err(|error| refusal(error, &feature))
}

/// As [`check_for`]. A backup may also have Users, keys and teams that count by uid, whom an older member would give a second allowance.
pub(crate) async fn check_restore(replica: &Replica, writes: &[Write]) -> Result<(), Rejection> {
    check_for(replica, writes).await?;
    if !writes.iter().any(|write| matches!(write, Write::Put { object, .. } if !ledger_uid(object).is_empty())) {
        return Ok(());
    }
    Box::pin(replica.check_level(Level::MEMBERS)).await.map_err(|error| refusal(error, "this backup"))
}

/// Refuses a feature unless every member is known to have its level.
pub(crate) async fn require(replica: &Replica, level: Level, feature: &str) -> Result<(), Rejection> {
    raise(replica, level).await.map_err(|error| refusal(error, feature))
}

async fn raise(replica: &Replica, level: Level) -> Result<(), Error> {
    match replica.require(level).await {
        // The check doesn't wait for an election, and a rolling upgrade has several.
        Err(Error::NotLeader) if replica.confirm().await.is_ok() => replica.require(level).await,
        required => required,
    }
}

/// Whether a change can keep the counts of budgets. If there are any, it raises the level for them. An older member doesn't
/// hold the change back, which may be urgent.
pub(crate) async fn allow_carrying(replica: &Replica) -> Result<bool, Rejection> {
    if replica.state().budgets().iter().next().is_none() {
        return Ok(replica.state().level() >= Level::LEDGER);
    }
    match Box::pin(raise(replica, Level::LEDGER)).await {
        Ok(()) => Ok(true),
        Err(Error::Members { .. }) => Ok(false),
        Err(error) => Err(refusal(error, CARRIED_COUNTS)),
    }
}

fn refusal(error: Error, feature: &str) -> Rejection {
    match error {
        Error::Members { reason } => {
            Rejection::new(Code::FailedPrecondition, format!("{reason}; upgrade all nodes before you use {feature}"))
        }
        error => Rejection::new(Code::Unavailable, error.to_string()),
    }
}

/// The write that needs the highest level, which can stand for all in [`check_for`].
pub(crate) fn most_demanding<'w>(state: &State, writes: &'w [Write]) -> Option<&'w Write> {
    let levels = writes.iter().filter_map(|write| Some((needed(state, slice::from_ref(write))?.0, write)));
    levels.min_by_key(|(level, _)| Reverse(*level)).map(|(_, write)| write)
}

/// The highest level that the writes need, and what needs it.
fn needed(state: &State, writes: &[Write]) -> Option<(Level, String)> {
    if state.level() >= Level::CURRENT {
        return None;
    }
    let of_key = |name: &str, least: Option<Level>| {
        let entry = keyspace::find(name)?;
        Some((entry.added.as_ref().map(|added| added.level).max(least)?, format!("the records `{}`", entry.name)))
    };
    let of_write = |write: &Write| match write {
        Write::Put { object, .. } => of_object(state, object),
        Write::PutKey { name, .. } => of_key(name, None),
        Write::PutKeyIf { name, .. } => of_key(name, Some(Level::RECORDED)),
        Write::RaiseLevel(level) => Some((*level, format!("level {level}"))),
        Write::ReleaseBudgets { .. } => Some((Level::LEDGER, "`release ratelimits`".to_owned())),
        Write::Book(_) => Some((Level::OWNERS, "batches".to_owned())),
        Write::Import(import) if import.spending.iter().any(|it| it.name.unit() == Unit::Requests) => {
            Some((Level::METERING, "a backup with Budgets in requests".to_owned()))
        }
        Write::Import(_) => Some((Level::LEDGER, "a backup with another cluster's usage".to_owned())),
        Write::CarryBudgets { .. } => Some((Level::LEDGER, CARRIED_COUNTS.to_owned())),
        // Every member confirms a rotation before anything is resealed.
        Write::Reseal { .. } => None,
        Write::Delete { .. } | Write::DeleteKey { .. } | Write::TakeKey { .. } | Write::ResetCounters { .. } => None,
    };
    writes.iter().filter_map(of_write).min_by_key(|(level, _)| Reverse(*level))
}

pub(crate) fn of_object(state: &State, object: &Object) -> Option<(Level, String)> {
    let spec = if let Object::Service(service) = object { service.spec.as_ref() } else { None };
    // An older member couldn't compile such an expression, and would deny every request that is subject to it.
    let has = |encoded: Vec<u8>, text: &str| memchr::memmem::find(&encoded, text.as_bytes()).is_some();
    let in_rules = |text| policies_in(object).any(|policy| has(policy.encode_to_vec(), text));
    let in_expressions = |text| in_rules(text) || spec.is_some_and(|spec| has(spec.encode_to_vec(), text));
    let without_field = [
        (in_expressions(OPERATION), Level::APPROVALS, "`ctx.request.openapi` in an expression"),
        (in_expressions("request.a2a"), Level::AGENTS, "`ctx.request.a2a` in an expression"),
        (in_expressions("status.mark"), Level::TASKS, "`ctx.session.status.marks` in an expression"),
        (in_expressions("status.task"), Level::TASKS, "`ctx.session.status.task` in an expression"),
        (in_expressions("providerModels"), Level::SCOPES, "`ctx.request.llm.providerModels` in an expression"),
        (in_rules("ctx.api"), Level::TEAMS, "`ctx.api` in a rule"),
        (in_expressions("ctx.teams"), Level::SHORT_FORMS, "`ctx.teams` in an expression"),
        (spec.is_some_and(octelium_api::mcp::has_query), Level::OWNERS, "a query in the URL of an MCP server"),
        (has_newer_role(object), Level::SELF_SERVICE, "the role `people` or `money`"),
        (registers_itself(object), Level::TASKS, "`userToken` without `clientID`"),
        (is_budget_of_member(object), Level::MEMBERS, "a team's Budget for a member"),
        (has_exception_to_total(object), Level::CACHING, "an exception to a User's `total`"),
        (octelium_api::subrequests::has_newer_variable(object), Level::INGRESS, "this variable in `signInURL`"),
    ];
    let used =
        without_field.into_iter().filter(|(is_used, ..)| *is_used).map(|(_, level, what)| (level, what.to_owned()));
    let newest = SCHEMA
        .newest(object)
        .map(|Feature { level, name }| (level, format!("`{name}` in {} `{}`", object.kind(), object.name())));
    let highest = used.chain(newest).min_by_key(|(level, _)| Reverse(*level));
    highest.or_else(|| Some((Level::ACCOUNTING, unnumbered::feature(state, object)?.to_owned())))
}

/// An older node would take it for a missing Policy, and deny its holders everything.
fn has_newer_role(object: &Object) -> bool {
    object.attached_policies().iter().any(|policy| Role::compiled_in(policy).is_some())
}

fn registers_itself(object: &Object) -> bool {
    UserClient::all(object).iter().any(|client| client.block.client_id.is_empty())
}

/// An older node would apply it to all of that person's work, so a team could shut anybody out.
fn is_budget_of_member(object: &Object) -> bool {
    let Object::Budget(Budget { spec: Some(spec), .. }) = object else { return false };
    name::suffix(object.name()).is_some()
        && matches!(Subject::of(spec), Subject::User(user) if name::suffix(user).is_none())
}

/// An older node would take it for a further limit, and keep the total.
fn has_exception_to_total(object: &Object) -> bool {
    matches!(object, Object::Budget(Budget { spec: Some(spec), .. }) if exception_to_total(spec).is_some())
}

fn policies_in(object: &Object) -> impl Iterator<Item = &policy::Spec> {
    let own = if let Object::Policy(policy) = object { policy.spec.as_ref() } else { None };
    own.into_iter().chain(object.inline_policies().iter().filter_map(|inline| inline.spec.as_ref()))
}

#[cfg(test)]
mod tests {
    use octelium_api::{Kind, manifest};
    use serde_json::json;

    use super::*;

    #[test]
    fn a_teams_budget_for_a_member_waits_for_all_nodes() {
        for (name, user, waits) in [("cap.red", "sam", true), ("cap.red", "ci.red", false), ("cap", "sam", false)] {
            let document =
                json!({ "kind": "Budget", "metadata": { "name": name }, "spec": { "for": { "user": user } } });
            let needed = of_object(&State::default(), &manifest::from_json(Kind::Budget, &document).unwrap());
            assert_eq!(needed.is_some_and(|(level, _)| level == Level::MEMBERS), waits, "{name} for {user}");
        }
    }

    #[test]
    fn only_the_roles_that_are_no_policies_wait_for_all_nodes() {
        for (role, waits) in Role::ALL.into_iter().zip([false, false, true, true]) {
            let spec = json!({ "authorization": { "policies": [role.policy()] } });
            let document = json!({ "kind": "Group", "metadata": { "name": "staff" }, "spec": spec });
            let needed = of_object(&State::default(), &manifest::from_json(Kind::Group, &document).unwrap());
            assert_eq!(needed.map(|(level, _)| level), waits.then_some(Level::SELF_SERVICE), "{role:?}");
        }
    }

    #[test]
    fn only_an_exception_to_a_total_waits_for_all_nodes() {
        for (limit, waits) in [("total", true), ("perUser", false)] {
            let spec =
                json!({ "for": { "user": "sam" }, limit: "1", "exceptions": [{ "user": "sam", "amount": "2" }] });
            let document = json!({ "kind": "Budget", "metadata": { "name": "cap" }, "spec": spec });
            let needed = of_object(&State::default(), &manifest::from_json(Kind::Budget, &document).unwrap());
            assert_eq!(needed.is_some_and(|(level, _)| level == Level::CACHING), waits, "{limit}");
        }
    }

    #[test]
    fn the_callers_teams_wait_for_all_nodes_outside_policies_too() {
        let rule = json!({ "condition": { "match": "'red' in ctx.teams" }, "configName": "red" });
        let spec = json!({ "mode": "HTTP", "dynamicConfig": { "rules": [rule] } });
        let document = json!({ "kind": "Service", "metadata": { "name": "shop" }, "spec": spec });
        let needed = of_object(&State::default(), &manifest::from_json(Kind::Service, &document).unwrap());
        assert!(needed.is_some_and(|(level, _)| level == Level::SHORT_FORMS));
    }
}
