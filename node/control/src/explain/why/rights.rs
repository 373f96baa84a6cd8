//! What the caller of an explanation may read: whatever the method that reads it would give them.

use tonic::Code;

use crate::change::{
    plan::Actor,
    rejection::Rejection,
    rights::{CONTROL, CORE},
};

const METHODS: [(&str, &str); 13] = [
    (CORE, "GetPolicy"),
    (CORE, "GetUser"),
    (CORE, "GetGroup"),
    (CORE, "GetService"),
    (CORE, "GetNamespace"),
    (CORE, "GetSession"),
    (CORE, "GetDevice"),
    (CORE, "GetCredential"),
    (CORE, "GetBudget"),
    (CORE, "GetClusterConfig"),
    (CONTROL, "ReadAccessLog"),
    (CONTROL, "PreviewTools"),
    (CONTROL, "Apply"),
];

/// Which of the methods that read resources and records a caller may call.
#[derive(Debug, Clone, Copy)]
pub struct Rights([bool; METHODS.len()]);

impl Rights {
    pub const ALL: Self = Self([true; METHODS.len()]);

    /// Decides each method as the gateway would for the same Session and call.
    pub(crate) fn of(actor: &Actor) -> Self {
        let all = actor.rights();
        Self(METHODS.map(|(service, method)| all.may(service, method)))
    }

    /// `method`: its short name, such as `GetPolicy`.
    pub fn allows(&self, method: &str) -> bool {
        METHODS.iter().zip(self.0).any(|((_, name), is_allowed)| is_allowed && *name == method)
    }

    pub(super) fn require(&self, method: &str, what: &str) -> Result<(), Rejection> {
        let message = || format!("to ask about {what}, you must also be allowed the method {method}");
        if self.allows(method) { Ok(()) } else { Err(Rejection::new(Code::PermissionDenied, message())) }
    }
}

/// Rights, and the methods for want of which something was left out.
pub(super) struct Censor<'a> {
    pub rights: &'a Rights,
    pub withheld: Vec<String>,
}

impl Censor<'_> {
    /// Whether resources of this kind may be quoted.
    pub fn shows(&mut self, kind: &str) -> bool {
        let method = format!("Get{kind}");
        let is_allowed = self.rights.allows(&method);
        if !is_allowed && !self.withheld.contains(&method) {
            self.withheld.push(method);
        }
        is_allowed
    }
}
