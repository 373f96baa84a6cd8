//! The amounts of a team's members. They are a Budget of the team's own, so its owners can write them, and they count only the team's work.

use octelium_api::{Kind, Object, team::members_budget};

use super::{BUDGET, LIMITS, PER_USER, limit};
use crate::{Cause, Draft, Error, Field, Input, Write};

const NAME: &str = "per-member";

/// The field of a team that stands for that Budget's `perUser`.
pub const PER_MEMBER: Field = limit(
    NAME,
    "For each member",
    "What each member may spend of the team's money, such as `50/month`. Owners can set this too. It is the Budget members.NAME",
)
.at("spec.perUser")
.reads(read)
.writes(write)
.rare();

/// What each member may spend, as it would be typed. `stored` is the team's Budget for its members.
pub fn amount_per_member(team: &str, stored: Option<&Object>) -> Option<String> {
    open(team, stored)?.get(&PER_USER)?.pop()
}

/// The change that gives each member this amount, or none. `None` if there is no Budget, and needn't be one.
///
/// # Errors
/// If the amount is wrong, or the stored Budget is for somebody else.
pub fn set_amount_per_member(
    team: &str,
    stored: Option<&Object>,
    amount: Option<&str>,
) -> Result<Option<Write>, Error> {
    let Some(budget) = open(team, stored) else {
        let message = format!("the Budget `{}` limits somebody else; delete it first", members_budget(team));
        return Err(Error::new(Cause::Taken, NAME, message));
    };
    let has_other_limits = LIMITS.iter().any(|limit| limit.name != PER_USER.name && !budget.at(limit.path).is_null());
    if amount.is_none() && !has_other_limits {
        return Ok(stored.map(|stored| Write { stored: Some(stored.clone()), wanted: None }));
    }

    let mut input = Input::default();
    input.set(PER_USER.name, Vec::from_iter(amount.map(str::to_owned)));
    input.set("team", vec![team.to_owned()]);
    let mut outcome = budget.write(&input).map_err(|error| Error { field: NAME, ..error })?;
    Ok(outcome.writes.pop())
}

/// `None` if the name is taken by a Budget for somebody else.
fn open(team: &str, stored: Option<&Object>) -> Option<Draft> {
    let Some(stored) = stored else { return Some(Draft::new(&BUDGET, &members_budget(team))) };
    Some(Draft::open(&BUDGET, stored)).filter(|budget| *budget.at("spec.for.team") == team)
}

/// The Budgets that the fields of a team stand for.
pub fn needs(draft: &Draft, input: &Input) -> Vec<(Kind, String)> {
    let mut all = super::needs(draft, input);
    all.extend((!draft.is_new).then(|| (Kind::Budget, members_budget(&draft.name))));
    all
}

fn stored(draft: &Draft) -> Option<&Object> {
    draft.related(Kind::Budget, &members_budget(&draft.name))
}

fn read(draft: &Draft, _: &Field) -> Option<Vec<String>> {
    Some(Vec::from_iter(amount_per_member(&draft.name, stored(draft))))
}

fn write(draft: &mut Draft, _: &Field, values: &[String]) -> Result<(), Error> {
    let write = set_amount_per_member(&draft.name, stored(draft), values.first().map(String::as_str))?;
    draft.outcome.writes.extend(write);
    Ok(())
}
