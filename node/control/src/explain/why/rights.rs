//! What the caller of an explanation may read: whatever the method that reads it would give them.

use std::sync::Arc;

use octelium_api::{Kind, name};
use octelium_consensus::State;
use tonic::Code;

use super::Case;
use crate::change::{
    plan::Actor,
    rejection::Rejection,
    rights::{self, CONTROL, CORE, Scope},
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
#[derive(Debug, Clone)]
pub struct Rights {
    methods: [bool; METHODS.len()],
    /// Decides single resources, where a method isn't allowed for all.
    caller: Option<Arc<rights::Rights>>,
    /// Whose requests are explained.
    pub(super) scope: Scope,
}

impl Rights {
    pub const ALL: Self = Self { methods: [true; METHODS.len()], caller: None, scope: Scope::All };

    /// Decides each method as the gateway would for the same Session and call.
    pub(crate) fn of(actor: &Actor) -> Self {
        let all = actor.rights();
        Self {
            methods: METHODS.map(|(service, method)| all.may(service, method)),
            caller: Some(all),
            scope: Scope::All,
        }
    }

    pub(super) fn within(self, scope: Scope) -> Self {
        Self { scope, ..self }
    }

    /// Whether there is such a resource, and the caller may get it.
    pub(super) fn may_get(&self, state: &State, kind: Kind, name: &str) -> bool {
        self.caller
            .as_ref()
            .zip(state.by_name(kind, name))
            .is_some_and(|(caller, stored)| caller.may_get(&stored.object))
    }

    /// `method`: its short name, such as `GetPolicy`.
    pub fn allows(&self, method: &str) -> bool {
        METHODS.iter().zip(self.methods).any(|((_, name), is_allowed)| is_allowed && *name == method)
    }

    pub(super) fn require(&self, method: &str, what: &str) -> Result<(), Rejection> {
        let message = || format!("to ask about {what}, you must also be allowed the method {method}");
        if self.allows(method) { Ok(()) } else { Err(Rejection::new(Code::PermissionDenied, message())) }
    }
}

/// Rights, and the methods for want of which something was left out.
pub(super) struct Censor<'a> {
    pub rights: &'a Rights,
    pub case: &'a Case,
    pub withheld: Vec<String>,
}

impl Censor<'_> {
    /// Whether the request's own resource of this kind may be quoted.
    pub fn shows(&mut self, kind: &str) -> bool {
        let Self { rights, case, .. } = *self;
        let may_get = |kind, name: &str| rights.may_get(&case.state, kind, name);
        let service = case.route.as_ref().map_or("", |route| route.reference.name.as_str());
        self.decide(kind, || match (kind, case.session.as_deref()) {
            ("Service", _) => may_get(Kind::Service, service),
            ("Namespace", _) => may_get(Kind::Namespace, name::split_service(service).1),
            ("User", Some(session)) => may_get(Kind::User, &session.user.reference.name),
            ("Session", Some(session)) if !case.is_assumed => may_get(Kind::Session, &session.reference.name),
            // A team's User has no Groups, and all else that it has is the team's.
            (_, Some(session)) => session.user.team().is_some() && may_get(Kind::User, &session.user.reference.name),
            (_, None) => false,
        })
    }

    /// Whether the resource with this name may be.
    pub fn shows_named(&mut self, kind: &str, name: &str) -> bool {
        let Self { rights, case, .. } = *self;
        self.decide(kind, || kind.parse::<Kind>().is_ok_and(|kind| rights.may_get(&case.state, kind, name)))
    }

    fn decide(&mut self, kind: &str, may_get: impl FnOnce() -> bool) -> bool {
        let method = format!("Get{kind}");
        let is_allowed = self.rights.allows(&method) || may_get();
        if !is_allowed && !self.withheld.contains(&method) {
            self.withheld.push(method);
        }
        is_allowed
    }
}
