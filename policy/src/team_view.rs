//! What a team sees of resources that aren't its own.
//!
//! Of a Service, it is the name and mode. With more, the team could learn that Service's configuration from which of its own Users'
//! requests pass. Of a caller, it is [who they are and how they have logged in](SHOWN), but not their rules, tokens, identities
//! at providers or other work.

use std::{
    cell::OnceCell,
    sync::{Arc, LazyLock},
};

use crate::{
    Context, EvalError, Subject, Value,
    access::{Access, Input, SubjectKind},
};

/// The members that are shown of each kind, by their paths. One that isn't listed is absent, so a new one can't show by accident.
const SHOWN: [(&str, &str); 4] = [
    (
        "User",
        "spec.type spec.groups spec.email spec.attrs spec.isDisabled spec.info spec.payer status.isLocked status.identityProviderRef",
    ),
    ("Group", "spec.attrs"),
    (
        "Session",
        "spec.state spec.expiresAt status.type status.userRef status.deviceRef status.credentialRef status.isBrowser \
         status.isConnected status.isLocked status.oauthClient status.proof.identityProviderRef status.proof.issuer \
         status.proof.aal status.proof.aalAt status.proof.at status.proof.vouchedAt status.scopes status.lastUsedAt \
         status.task.name status.marks status.task.actorRef status.task.voiceSession \
         status.connection.type status.connection.startedAt status.connection.addresses",
    ),
    (
        "Device",
        "spec.state status.userRef status.osType status.isLocked status.posture status.hostname status.id \
         status.serialNumber status.macAddresses",
    ),
];
const OF_ALL: &str = "apiVersion kind metadata.name metadata.uid metadata.createdAt metadata.displayName metadata.picURL \
                      metadata.updatedAt metadata.description metadata.labels metadata.tags metadata.annotations metadata.isSystem";
/// A Session's log-ins, and what is shown of each.
const LOGINS: [&str; 2] = ["authentication", "initialAuthentication"];
const OF_LOGIN: &str = "setAt info.type info.aal info.authenticator info.identityProvider info.credential.type \
                        info.credential.credentialRef info.downstream info.geoip";

impl Value {
    /// A User, Group, Session or Device, or a list of them, as a team sees it that doesn't own it.
    #[must_use]
    pub fn abridged(&self) -> Self {
        match self {
            Self::List(all) => Self::list(all.iter().map(Self::abridged).collect()),
            _ => keep(self, &shown(self).collect::<Vec<_>>()),
        }
    }
}

/// The paths that are shown of a resource.
fn shown(resource: &Value) -> impl Iterator<Item = &'static [&'static str]> {
    static PATHS: LazyLock<[Vec<Vec<&str>>; SHOWN.len()]> = LazyLock::new(|| {
        let paths = |list: &'static str| list.split_whitespace().map(|path| path.split('.').collect::<Vec<_>>());
        let of_login = |login| paths(OF_LOGIN).map(move |path| [vec!["status", login], path].concat());
        SHOWN.map(|(_, own)| paths(OF_ALL).chain(paths(own)).chain(LOGINS.into_iter().flat_map(of_login)).collect())
    });
    let index = match resource {
        Value::Map(map) if let Some(Value::String(kind)) = map.get("kind") => {
            SHOWN.iter().position(|(known, _)| *known == &**kind)
        }
        _ => None,
    };
    index.into_iter().flat_map(|index| &PATHS[index]).map(Vec::as_slice)
}

impl Input<'_> {
    /// What becomes of an error in reading `access`, and from there `rest`. A rule must not take what is withheld for absent, or a
    /// DENY rule would let in whom it is meant to keep out. Whether the caller has such a member makes no difference.
    #[cold]
    pub(crate) fn or_withheld(self, error: EvalError, access: &Access, rest: &[impl AsRef<str>]) -> EvalError {
        let is_rule = self.attrs.is_some();
        let (subject, path) = match access {
            _ if error != EvalError::Missing || !is_rule || self.ctx.team.is_none() => return error,
            Access::Subject(SubjectKind::User, path) => (self.ctx.user, path),
            Access::Subject(SubjectKind::Session, path) => (self.ctx.session, path),
            Access::Subject(SubjectKind::Device, path) => (self.ctx.device, path),
            _ => return error,
        };
        let foreign = subject.filter(|subject| !std::ptr::eq(self.ctx.value_of(*subject), subject.value()));
        let names = || path.iter().map(|name| &**name).chain(rest.iter().map(AsRef::as_ref));
        let is_on_the_way = |shown: &[&str]| shown.iter().zip(names()).all(|(one, other)| *one == other);
        match foreign.is_some_and(|subject| !shown(subject.value()).any(is_on_the_way)) {
            true => EvalError::Invalid("a team's rules can read this field only of the team's own Users"),
            false => error,
        }
    }

    /// The same for a `path` that is missing in a variable, which may hold one of `ctx.groups`.
    pub(crate) fn missing_in(self, variable: &Value, path: &[&str]) -> EvalError {
        let groups = self.ctx.groups.filter(|_| self.attrs.is_some()).map(|groups| self.ctx.value_of(groups));
        let (Value::Map(held), Some(Value::List(groups))) = (variable, groups) else { return EvalError::Missing };
        let is_group = groups.iter().any(|group| matches!(group, Value::Map(group) if Arc::ptr_eq(group, held)));
        let is_on_the_way = |shown: &[&str]| shown.iter().zip(path).all(|(one, other)| one == other);
        match is_group && !shown(variable).any(is_on_the_way) {
            true => EvalError::Invalid("a team's rules can't read this field of a Group"),
            false => EvalError::Missing,
        }
    }
}

/// What the paths lead to, with the maps on their way.
fn keep(value: &Value, paths: &[&[&str]]) -> Value {
    match value {
        _ if paths.iter().any(|path| path.is_empty()) => value.clone(),
        Value::Map(map) => Value::map(map.iter().filter_map(|(name, member)| {
            let inner: Vec<_> = paths.iter().filter(|path| path[0] == &**name).map(|path| &path[1..]).collect();
            (!inner.is_empty()).then(|| (name.clone(), keep(member, &inner)))
        })),
        _ => Value::Null,
    }
}

/// Calls `evaluate` with the context as the rules of `team` see it.
#[inline]
pub(crate) fn with<T>(team: Option<&str>, ctx: &Context<'_>, evaluate: impl FnOnce(&Context<'_>) -> T) -> T {
    let Some(team) = team else {
        // The cluster's rules see everything, also at a team's Service.
        return if ctx.team.is_none() { evaluate(ctx) } else { evaluate(&Context { team: None, ..*ctx }) };
    };
    let seen = |whole| Seen { whole, namespace: ctx.namespace, team, abridged: OnceCell::new() };
    let all = [ctx.service, ctx.namespace, ctx.upstream].map(|whole| whole.map(seen));
    let [service, namespace, upstream] = all.each_ref().map(|seen| seen.as_ref().map(|seen| seen as &dyn Subject));
    evaluate(&Context { service, namespace, upstream, team: Some(team), ..*ctx })
}

struct Seen<'a> {
    whole: &'a dyn Subject,
    /// That of the Service.
    namespace: Option<&'a dyn Subject>,
    team: &'a str,
    abridged: OnceCell<Value>,
}

impl Subject for Seen<'_> {
    fn value(&self) -> &Value {
        let namespace = self.namespace.and_then(|it| at(it.outline(), "metadata", "name"));
        if matches!(namespace, Some(Value::String(name)) if **name == *self.team) {
            return self.whole.value();
        }
        self.abridged.get_or_init(|| {
            let keep =
                |(outer, inner)| Some((outer, Value::map([(inner, at(self.whole.outline(), outer, inner)?.clone())])));
            Value::map([("metadata", "name"), ("spec", "mode")].into_iter().filter_map(keep))
        })
    }
}

fn at<'v>(value: &'v Value, outer: &str, inner: &str) -> Option<&'v Value> {
    [outer, inner].into_iter().try_fold(value, |value, key| match value {
        Value::Map(map) => map.get(key),
        _ => None,
    })
}
