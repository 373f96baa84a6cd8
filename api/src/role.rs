//! Administrators' roles. A User or Group has one by listing its policy in `spec.authorization.policies`.

use crate::Object;

/// What an administrator may do. The widest comes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// Everything.
    All,
    /// Reading resources.
    ReadOnly,
    /// A help desk's work.
    People,
    /// A controller's work.
    Money,
}

impl Role {
    /// Every role.
    pub const ALL: [Self; 4] = [Self::All, Self::ReadOnly, Self::People, Self::Money];

    /// Its word on the command line and on pages.
    pub fn name(self) -> &'static str {
        match self {
            Self::All => "all",
            Self::ReadOnly => "read-only",
            Self::People => "people",
            Self::Money => "money",
        }
    }

    /// The entry of `spec.authorization.policies` that gives it.
    pub fn policy(self) -> &'static str {
        match self {
            Self::All => "octelium-api-full-access",
            Self::ReadOnly => "octelium-api-read-only",
            Self::People => "role/people",
            Self::Money => "role/money",
        }
    }

    /// What it is for, in a few words.
    pub fn purpose(self) -> &'static str {
        match self {
            Self::All => "everything",
            Self::ReadOnly => "reading resources",
            Self::People => "Users, Groups, Sessions and keys",
            Self::Money => "Budgets, usage and prices",
        }
    }

    /// The role with this [name](Self::name).
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|role| role.name() == name)
    }

    /// The role that this entry of `spec.authorization.policies` gives.
    pub fn of_policy(policy: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|role| role.policy() == policy)
    }

    /// The same for the roles whose rules are part of the program. No Policy can have such a name, so none can be mistaken for one.
    pub fn compiled_in(policy: &str) -> Option<Self> {
        Self::of_policy(policy).filter(|role| matches!(role, Self::People | Self::Money))
    }

    /// The roles that a resource lists itself, the widest first.
    pub fn held_by(object: &Object) -> impl Iterator<Item = Self> {
        Self::ALL.into_iter().filter(|role| object.attached_policies().iter().any(|name| name == role.policy()))
    }
}
