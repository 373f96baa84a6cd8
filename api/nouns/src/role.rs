//! The role of a User or Group, which is one of its attached policies.

use octelium_api::{name, role::Role};
use serde_json::{Value, json};

use crate::{Draft, Error, Field, Type, field::POLICIES, json};

/// It must follow [`POLICIES`], which replaces the whole list.
pub(crate) const ROLE: Field =
    Field::new("role", "Role", "ROLE", "What it may administer: `all`, `read-only`, `people` or `money`")
        .of(Type::Choice(|| Role::ALL.map(|role| role.name().to_owned()).to_vec()))
        .reads(read)
        .writes(write);

fn role_of(policy: &Value) -> Option<Role> {
    Role::of_policy(json::text(policy))
}

/// No rule lets a team's User administer.
fn is_of_team(draft: &Draft) -> bool {
    name::suffix(&draft.name).is_some()
}

fn read(draft: &Draft, _: &Field) -> Option<Vec<String>> {
    let widest = draft.items(POLICIES.path).iter().filter_map(role_of).min();
    (!is_of_team(draft)).then(|| Vec::from_iter(widest.map(|role| role.name().to_owned())))
}

fn write(draft: &mut Draft, field: &Field, names: &[String]) -> Result<(), Error> {
    if is_of_team(draft) {
        return Err(field.invalid("a team's User can't administer the cluster"));
    }

    draft.edit_list(POLICIES.path, &mut |policies| {
        policies.retain(|policy| role_of(policy).is_none());
        policies.extend(names.iter().filter_map(|name| Role::named(name)).map(|role| json!(role.policy())));
    });
    Ok(())
}
