//! Refuses changes that would lock out their own author.
//!
//! The author's next calls are decided as the gateway would decide them after the change, for the same Session and
//! request and at the present time.

use std::{cell::LazyCell, collections::HashSet, sync::Arc};

use octelium_actors::{
    access::{self, AccessDecision, Reason},
    context_of, login,
    policies::{PolicyCache, roles},
    router::{Route, table},
    sessions::{
        self, SessionEntry,
        gate::{self, Gate},
    },
};
use octelium_api::{
    Kind, Object,
    name::{self, API_NAMESPACE, API_SERVICE},
    source::Source,
};
use octelium_consensus::{Command, State, Write, state};
use octelium_policy::{Context, Grpc, Origin, OwnedRequest, RuleId, Subject, Unknown};
use tonic::Code;

use crate::change::{
    clock::Now,
    plan::{Actor, Proposal},
    rejection::{Rejection, Violation},
    rights::{Action, Api, Verb},
};

/// The gRPC metadata that allows such a change.
pub const ALLOWED: &str = "allow-lockout";
/// The reason in `google.rpc.ErrorInfo`.
pub(super) const REASON: &str = "LOCKOUT";

pub(super) const APPLY: Grpc<'static> = Grpc {
    package: "octelium.control.v1",
    service: "ControlService",
    service_full_name: "octelium.control.v1.ControlService",
    method: "Apply",
};
pub(super) const READ: Grpc<'static> = Grpc {
    package: "octelium.api.main.core.v1",
    service: "MainService",
    service_full_name: "octelium.api.main.core.v1.MainService",
    method: "GetClusterConfig",
};

/// Refuses a change after which its author couldn't call a method any more that it may call now: the method of this
/// very call, `Apply`, or `GetClusterConfig`.
///
/// # Errors
/// PERMISSION_DENIED with the reason [`REASON`] and what would deny.
pub fn check(before: &State, change: &Proposal, actor: &Actor, now: Now, domain: &str) -> Result<(), Rejection> {
    let session = actor.session_uid().filter(|_| actor.call.is_some() && !actor.allows_lockout);
    let Some(after) = session.and_then(|session| state_after(before, change, actor, session, now)) else {
        return Ok(());
    };
    compare(before, &after, actor, now, domain)
}

/// The same for the state that a change leads to.
pub(crate) fn compare(before: &State, after: &State, actor: &Actor, now: Now, domain: &str) -> Result<(), Rejection> {
    let (Some(call), Some(session), false) = (&actor.call, actor.session_uid(), actor.allows_lockout) else {
        return Ok(());
    };
    let own = actor.operation.split_once('/').and_then(|(service, method)| {
        let (package, short) = service.rsplit_once('.')?;
        Some(Grpc { package, service: short, service_full_name: service, method })
    });
    let access_after = ApiAccess::at(after, session, domain);
    let access_before = LazyCell::new(|| ApiAccess::at(before, session, domain));
    for method in [Some(APPLY), Some(READ), own].into_iter().flatten() {
        let next = call.calling(method);
        // Whoever may change the ClusterConfig can mend the rest.
        let verb = if method == READ { Verb::Get } else { Verb::Update };
        let api = Api::new(Action::named(verb, Kind::ClusterConfig, name::CLUSTER_CONFIG), before);
        // A call that is denied already isn't lost by this change.
        let Err(denial) = access_after.decide(&next, &api, now) else { continue };
        let Ok(allowed_by) = access_before.decide(&next, &api, now) else { continue };
        let so_far = match allowed_by {
            Some(rule) if denial.is_by_default => format!("; so far it is allowed by {rule}"),
            _ => String::new(),
        };
        let is_switch = login::edition(after).follows(login::edition(before));
        let remedy = if is_switch { "; `octeliumctl check edition` says what to edit first" } else { "" };
        let message = format!(
            "this would shut you out: your next {} would be denied {}{so_far}{remedy}. If that is meant, give --force (in the API: allowLockout); then \
             `octelium-node rescue`, on the node's machine, is the way back",
            method.method, denial.text
        );
        return Err(Violation { reason: REASON, ..Violation::coded(Code::PermissionDenied, "", message) }.into());
    }
    Ok(())
}

/// The state after the change, as far as it affects the author's calls; `None` if it doesn't.
fn state_after(before: &State, change: &Proposal, actor: &Actor, session: &str, now: Now) -> Option<State> {
    let entry = LazyCell::new(|| sessions::table::entry(before, Arc::default(), session));
    let is_sponsor = |uid: &str| {
        before.row(Kind::User, uid).is_some()
            && entry.iter().flat_map(|entry| entry.principal.sponsors()).any(|maker| *maker.uid == *uid)
    };
    let matters = |kind: Kind, uid: &str| match kind {
        Kind::ClusterConfig | Kind::Policy | Kind::Group | Kind::IdentityProvider => true,
        Kind::User => uid == actor.user_uid || is_sponsor(uid),
        Kind::Session => uid == session,
        Kind::Credential | Kind::Device => {
            before.get(Kind::Session, session).is_some_and(|session| session.object.owners().any(|owner| owner == uid))
        }
        Kind::Namespace | Kind::Service => {
            let name = if kind == Kind::Service { API_SERVICE } else { API_NAMESPACE };
            before.by_name(kind, name).is_some_and(|stored| stored.object.uid() == uid)
        }
        _ => false,
    };
    let id = |write: &Write| match write {
        Write::Put { object, .. } => Some((object.kind(), object.uid().to_owned())),
        Write::Delete { kind, uid, .. } => Some((*kind, uid.clone())),
        _ => None,
    };
    let writes = change.writes.iter().filter(|write| id(write).is_some_and(|(kind, uid)| matters(kind, &uid)));
    let writes: Vec<_> = writes.cloned().collect();
    if writes.is_empty() {
        return None;
    }
    let mut after = before.clone();
    // Of Policies and Groups only puts count: one that is attached can't be deleted.
    let is_certain = writes.iter().filter_map(id).any(|(kind, _)| !matches!(kind, Kind::Policy | Kind::Group));
    let touched = writes.iter().filter_map(|write| match write {
        Write::Put { object, .. } => Some((object.kind(), object.name().to_owned())),
        _ => None,
    });
    let touched: Vec<_> = touched.collect();
    state::apply(&mut after, before.index() + 1, &Command::new(now.unix_nanos(), writes));
    // Policies and Groups change often, and most don't concern the author.
    let own = attached(&after, API_SERVICE, &actor.user_uid, session);
    (is_certain || touched.iter().any(|id| own.contains(id))).then_some(after)
}

/// The resources that decide about a Session's requests to a Service, with their Policies.
pub(crate) fn attached(state: &State, service: &str, user: &str, session: &str) -> HashSet<(Kind, String)> {
    let mut found = HashSet::new();
    let mut owners = vec![
        state.by_name(Kind::ClusterConfig, name::CLUSTER_CONFIG),
        state.by_name(Kind::Namespace, name::split_service(service).1),
        state.by_name(Kind::Service, service),
        state.get(Kind::User, user),
        state.get(Kind::Session, session),
    ];
    let device = state.get(Kind::Session, session).into_iter().flat_map(|session| session.object.owners());
    owners.extend(device.map(|uid| state.get(Kind::Device, uid)));
    let user = state.get(Kind::User, user).map(|stored| login::with_groups(state, stored));
    if let Some(Object::User(user)) = user.as_ref().map(|stored| &stored.object) {
        for group in user.spec.iter().flat_map(|spec| &spec.groups) {
            found.insert((Kind::Group, group.clone()));
            owners.push(state.by_name(Kind::Group, group));
        }
    }
    for owner in owners.into_iter().flatten() {
        found.insert((owner.object.kind(), owner.object.name().to_owned()));
        for policy in owner.object.attached_policies() {
            let mut next = Some(policy.as_str());
            while let Some(policy) = next {
                found.insert((Kind::Policy, policy.to_owned()));
                next = policy.split_once('.').map(|(_, parent)| parent);
            }
        }
    }
    found
}

/// What decides about the API calls of one Session, in one state.
pub(crate) struct ApiAccess {
    pub route: Option<Arc<Route>>,
    pub session: Option<Arc<SessionEntry>>,
}

/// Why a call is denied.
pub(crate) struct Denial {
    /// What follows "denied" in the message.
    text: String,
    /// Whether no rule allows it, instead of one that denies it.
    is_by_default: bool,
}

impl ApiAccess {
    pub(crate) fn at(state: &State, session: &str, domain: &str) -> Self {
        let policy_cache = Arc::new(PolicyCache::default());
        Self {
            route: table::api(state, &policy_cache, domain).map(Arc::new),
            session: sessions::table::entry(state, policy_cache, session),
        }
    }

    /// Decides about a call, or with `api` about one of its resources.
    pub(crate) fn decision(
        &self,
        request: &OwnedRequest,
        api: Option<&dyn Subject>,
        unknown: Option<&Unknown>,
        now: Now,
    ) -> AccessDecision {
        let Some((route, session)) = self.route.as_ref().zip(self.session.as_ref()) else {
            return AccessDecision {
                is_allowed: false,
                reason: Reason::Gate(Gate::SessionNotActive(Default::default())),
            };
        };
        let context = context_of(route, Some(session), Some(request), now.unix_nanos());
        access::decide(route, Some(session), &Context { api, unknown, ..context })
    }

    /// The rule that allows the call; `None` if it is allowed without one.
    fn decide(&self, request: &OwnedRequest, api: &dyn Subject, now: Now) -> Result<Option<String>, Denial> {
        let denied = |text: String| Err(Denial { text, is_by_default: false });
        if self.route.is_none() {
            return denied("as the Service of the API is gone".to_owned());
        }
        let Some(session) = &self.session else { return denied("as your Session is gone".to_owned()) };
        let AccessDecision { is_allowed, reason } = self.decision(request, Some(api), None, now);
        match (reason, gate::ended(session, now.unix())) {
            (
                Reason::Anonymous
                | Reason::CorsPreflight
                | Reason::ModelList
                | Reason::ModelData
                | Reason::PerResource
                | Reason::McpHandshake,
                _,
            ) => Ok(None),
            (_, Some(end)) => denied(format!("as {}", end.reason())),
            (Reason::Gate(gate), _) => denied(format!("for {}", gate.name())),
            (Reason::PolicyMatch { rule, .. }, _) if is_allowed => Ok(Some(of_rule(&rule))),
            (Reason::PolicyMatch { rule, error }, _) => {
                let error = error.map(|error| format!(", which fails: {error}")).unwrap_or_default();
                denied(format!("by {}{error}", of_rule(&rule)))
            }
            (Reason::Approval { rules } | Reason::Approved { rules }, _) => {
                let rules: Vec<_> = rules.iter().map(|rule| of_rule(rule)).collect();
                denied(format!("by {}: nobody can approve a call of the API", rules.join(" and ")))
            }
            (Reason::PolicyBudget { origin, .. }, _) => {
                denied(format!("as the policies cost too much to evaluate, at {}", of_policy(&origin)))
            }
            (Reason::NoPolicyMatch { .. }, _) if !session.principal.has_roles() => {
                denied(format!("as {}", session.principal.why_no_roles().unwrap_or_default()))
            }
            (Reason::NoPolicyMatch { .. }, _) => {
                Err(Denial { text: "as no rule would allow it".to_owned(), is_by_default: true })
            }
        }
    }
}

pub(crate) fn of_rule(rule: &RuleId) -> String {
    let name = match rule.name.as_str() {
        _ if roles::of_origin(&rule.origin).is_some() => return of_policy(&rule.origin),
        _ if matches!(rule.origin.source(), Source::Allow { .. } | Source::Grants) => {
            format!("`{}`", rule.origin.inline_name())
        }
        "" => format!("a rule without a name (priority {})", rule.priority),
        name if rule.requirement.is_some() => format!("the requirement `{name}`"),
        name => format!("the rule `{name}`"),
    };
    format!("{name} of {}", of_policy(&rule.origin))
}

pub(crate) fn of_policy(origin: &Origin) -> String {
    match origin {
        Origin::Named(policy) => format!("Policy `{}`", policy.name),
        // Its rules have the same name.
        Origin::Inline { owner, source: Source::Allow { .. } | Source::Requirement(_) | Source::Grants, .. } => {
            format!("{} `{}`", owner.kind, owner.name)
        }
        Origin::Inline { owner, name, .. } => {
            let name = if name.is_empty() { String::new() } else { format!(" `{name}`") };
            format!("the inline policy{name} of {} `{}`", owner.kind, owner.name)
        }
        _ if let Some(role) = roles::of_origin(origin) => format!("the role `{}`", role.name()),
        Origin::BuiltIn(reason) => format!("the cluster itself ({reason})"),
    }
}
