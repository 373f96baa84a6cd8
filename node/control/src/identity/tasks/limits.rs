//! How many tasks there may be. Each limit is below the next, so nobody takes all of what they share. Log-ins have their own.

use std::collections::HashSet;

use octelium_actors::sessions::SessionEntry;
use octelium_api::{Kind, Object, task};
use octelium_consensus::{
    State,
    state::{Order, Term},
};
use octelium_http::{
    memory,
    occupancy::{Occupancy, WhenFull},
};
use tonic::Code;

use crate::{
    change::{
        plan::{Plan, growth::PERCENT_MAX},
        rejection::Rejection,
    },
    identity::auth::session,
};

const BELOW_TASK_MAX: usize = 100;
const BELOW_ROOT_MAX: usize = 500;
const OF_USER_MAX: usize = 1_000;
/// A cluster may have so many with any memory.
const ALL_MIN: usize = 20_000;
/// What a usual task takes in the state.
const TASK_BYTES: usize = 1 << 10;

fn all_max() -> usize {
    ALL_MIN.max(memory::TASKS.bytes() / TASK_BYTES)
}

/// Whether it is a task whose parent or its token is gone. That happens if one node starts it while another plans that end.
pub(crate) fn is_orphan(state: &State, object: &Object) -> bool {
    task::stored_parent_uid(object).is_some_and(|uid| {
        state.row(Kind::Session, uid).is_none_or(|parent| !task::rests_on(object, &parent.read().object))
    })
}

/// Finds room for another child of `parent`. At a limit, its User's expired tasks don't wait for the sweeper.
pub(super) fn make_room(plan: &mut Plan, parent: &SessionEntry) -> Result<(), Rejection> {
    let state = plan.shared_state();
    let mut ended = HashSet::new();
    if check_room(&state, parent, &ended).is_ok() {
        return Ok(());
    }

    let now = plan.now().confirmed();
    for row in state.rows_with_term(Kind::Session, Term::TasksOf(&parent.user.reference.uid)) {
        let stored = row.read();
        let has_expired = matches!(&stored.object, Object::Session(it) if !session::is_unexpired(it, now));
        if has_expired || is_orphan(&state, &stored.object) {
            plan.drop(&stored);
            ended.insert(row.order());
        }
    }
    check_room(&state, parent, &ended)
}

fn check_room(state: &State, parent: &SessionEntry, ended: &HashSet<Order>) -> Result<(), Rejection> {
    let count = |term: Term<'_>| state.count_with_term(Kind::Session, term).saturating_sub(ended.len());
    let check = |count: usize, max: usize, whose: &str| {
        if count < max {
            return Ok(());
        }
        let message =
            format!("{whose} has {max} running tasks, which is the limit; end some with `octeliumctl delete task`");
        Err(Rejection::new(Code::ResourceExhausted, message))
    };

    let of_user = count(Term::TasksOf(&parent.user.reference.uid));
    if let Some(outermost) = parent.tasks().first().filter(|_| of_user >= BELOW_TASK_MAX) {
        check(count_below(state, &outermost.id, ended), BELOW_TASK_MAX, &format!("task `{}`", outermost.grant.name))?;
    }
    if of_user >= BELOW_ROOT_MAX {
        check(count_below(state, &parent.root().reference.uid, ended), BELOW_ROOT_MAX, "this log-in or key")?;
    }
    check(of_user, OF_USER_MAX, "the User")?;
    if let Some(team) = parent.user.team() {
        check(count(Term::TasksIn(team)), all_max() / 4, "the team")?;
    }

    // Long lists or claims make a task several times as large as usual.
    let all = count(Term::Tasks);
    if all >= ALL_MIN {
        check_memory(state)?;
    }
    check(all, all_max(), "the cluster")
}

pub(super) fn check_memory(state: &State) -> Result<(), Rejection> {
    if memory::known_limit().is_some_and(|limit| state.footprint() > limit / 100 * PERCENT_MAX) {
        let message =
            "the cluster's resources leave no memory for another task; end some, or give all nodes more memory";
        return Err(Rejection::new(Code::ResourceExhausted, message));
    }
    Ok(())
}

fn count_below(state: &State, uid: &str, ended: &HashSet<Order>) -> usize {
    let children = state.rows_owned_by(Kind::Session, uid).filter(|row| !ended.contains(&row.order()));
    children.map(|row| 1 + count_below(state, row.read().object.uid(), ended)).sum()
}

pub(crate) fn occupancy(state: &State) -> Occupancy {
    Occupancy::new("tasks", WhenFull::Refuse, state.count_with_term(Kind::Session, Term::Tasks), all_max())
}
