//! What an inline policy stands for. The code that makes one from a field says so, and nothing else has to tell by its name.

use std::sync::Arc;

use crate::{
    Kind,
    core::{InlinePolicy, service::spec::Allow},
    scope,
};

/// The name of the policy that stands for a team's shares. A written policy can have it too.
pub const SHARES: &str = "team";

/// Where the rules of an inline policy come from.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Source {
    /// Somebody has written them as rules.
    Written,
    /// They stand for an `allow`.
    Allow {
        /// What has the field.
        subject: Subject,
        /// Whom it lists.
        callers: Arc<Allow>,
    },
    /// They stand for the `require` of a Service or a route.
    Requirement(Subject),
    /// They stand for a key's `grants`.
    Grants,
    /// They stand for a team's `sharedServices`.
    Shares,
    /// They stand for `isAnonymous`.
    Anonymous,
}

/// What has an `allow` or a `require`.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Subject {
    /// The whole Service.
    Service,
    /// The route with this `path`.
    Route(Arc<str>),
    /// The provider of this name.
    Provider(Arc<str>),
    /// The model of this name.
    Model(Arc<str>),
    /// The MCP server of this name.
    Server(Arc<str>),
    /// A route, provider, model or server that a record names only by its place in a list.
    Recorded,
}

/// An inline policy that stands for a field.
pub struct Generated {
    /// Records have its name and those of its rules, so these can't change.
    pub policy: InlinePolicy,
    /// The field.
    pub source: Source,
}

impl Source {
    /// That of the inline policy in a record, which has only its name and the kind of its owner. The lists of an `allow` are
    /// therefore empty. No release has accepted a dot in a written name.
    pub fn of_recorded(owner_kind: &str, name: &str) -> Self {
        let subject = |path| if path == "spec" { Subject::Service } else { Subject::Recorded };
        match name.rsplit_once('.') {
            Some((path, "allow")) => Self::Allow { subject: subject(path), callers: Arc::default() },
            Some((path, "require")) => Self::Requirement(subject(path)),
            _ if name == scope::GRANTS => Self::Grants,
            _ if name == SHARES && owner_kind == Kind::Namespace.name() => Self::Shares,
            _ => Self::Written,
        }
    }

    /// Whether it is the `allow` of a Service or of one of its parts.
    pub fn is_allow(&self) -> bool {
        matches!(self, Self::Allow { .. })
    }

    /// Whether it is the Service's own `allow`.
    pub fn is_service_allow(&self) -> bool {
        matches!(self, Self::Allow { subject: Subject::Service, .. })
    }

    /// Whether it names whom it admits where, as an `allow` does. No `allow` bounds such a policy.
    pub fn is_grant(&self) -> bool {
        match self {
            Self::Allow { .. } | Self::Grants | Self::Shares | Self::Anonymous => true,
            Self::Written | Self::Requirement(_) => false,
        }
    }
}
