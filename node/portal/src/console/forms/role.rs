//! The menu of administrators' roles.

use octelium_api::{Kind, role::Role};

use super::field::Field;
use crate::console::Console;

/// Whether the visitor gets the menu. The role `people` edits Users and Groups, but can give none of them a role.
pub async fn is_offered(console: &Console) -> bool {
    console.may_write("update", Kind::ClusterConfig, "").await
}

/// The menu, in which `value` gives what is posted for a role.
pub fn menu(name: &str, value: fn(Role) -> &'static str) -> Field {
    let roles = Role::ALL.map(|role| (value(role), format!("{}: {}", role.name(), role.purpose())));
    Field::select(name, "Administrator's role", [("", "None".to_owned())].into_iter().chain(roles))
}
