//! Tells what a User, key or team has spent from what an earlier one of the same name has.

use crate::{Object, kubernetes};

/// The system label with a resource's [`ledger_uid`].
pub const LEDGER_UID: &str = "ledger-uid";

/// The uid that usage and Budgets keep beside the name of a User, Credential or Namespace.
///
/// It is empty for one that was created while a node was below level 14. That one goes on counting under its name alone, so
/// it keeps what older versions have stored, and no later namesake gets any of it.
pub fn ledger_uid(object: &Object) -> &str {
    kubernetes::system_label(object, LEDGER_UID).unwrap_or_default()
}

/// The [`ledger_uid`]s of those whom an account of a Budget belongs to. They are stored at the start of its key.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Holders<'a> {
    /// The team that the Budget limits.
    pub team: &'a str,
    /// The User or key that it is for.
    pub subject: &'a str,
    /// The User of an account for one User or end user.
    pub user: &'a str,
}

impl<'a> Holders<'a> {
    /// The stored form of a key like `user:ann`.
    pub fn key(self, readable: &str) -> String {
        if self == Self::default() {
            return readable.to_owned();
        }
        ["@", self.team, "/", self.subject, "/", self.user, "/", readable].concat()
    }

    /// The inverse of [`Self::key`]. A plugin's key begins with a letter, and so has no holders.
    pub fn split(key: &'a str) -> (Self, &'a str) {
        let parts = || {
            let mut parts = key.strip_prefix('@')?.splitn(4, '/');
            Some((Self { team: parts.next()?, subject: parts.next()?, user: parts.next()? }, parts.next()?))
        };
        parts().unwrap_or((Self::default(), key))
    }
}

/// An account's key without its [`Holders`].
pub fn readable_key(key: &str) -> &str {
    Holders::split(key).1
}
