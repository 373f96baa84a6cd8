//! What the caller of the control API may do. This is the one place that decides about a resource.
//!
//! Policies decide first, with the resource as `ctx.api`. If no rule matches, the caller's role in the resource's team does.
//! Beside both, some methods show a caller what is its [own](Own).

pub(crate) mod accidental;
mod action;
mod grantee;
mod keys;
mod limited;
mod members;
mod methods;
mod own;
mod owners;
mod people;
pub(crate) mod powers;
pub(crate) mod roles;
mod scope;

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    sync::Arc,
};

use octelium_actors::{
    access::{self, AccessDecision, Reason},
    last_uses::{self, LastUses, Right},
    plans::policies_of,
    sessions::SessionEntry,
};
use octelium_api::{
    Kind, Object, name,
    team::{self, Role},
};
use octelium_consensus::{State, Stored, state::Term};
use octelium_policy::{Grpc, OwnedRequest, Request, Subject, Unknown};
use tonic::Code;

pub(super) use self::action::Api;
pub use self::action::{Action, Verb};
pub use self::members::Authority;
pub use self::own::{NoOwnView, Own};
pub use self::people::only_user;
pub use self::scope::{Scope, Teams};
use self::{methods::Need, owners::Owners};
use crate::{
    Control,
    change::{
        clock::Now,
        list,
        lockout::ApiAccess,
        rejection::{Rejection, Violation},
        store::Store,
    },
};

pub const CORE: &str = "octelium.api.main.core.v1.MainService";
pub const CONTROL: &str = "octelium.control.v1.ControlService";
/// The reason in `google.rpc.ErrorInfo`.
pub const FORBIDDEN: &str = "FORBIDDEN";

/// The parts of `ctx.api` that are unknown if only the method is known, if the kind is too, and if the name is too.
const UNKNOWN_CALL: &[&str] = &["api.verb", "api.name", "api.resource"];
const UNKNOWN_NAME: &[&str] = &["api.name", "api.resource"];
const UNKNOWN_CONTENT: &[&str] = &["api.resource"];

/// As they were when the call began. The default has none.
#[derive(Default)]
pub struct Rights {
    caller: Option<Caller>,
    /// Set in its place for a team's Kubernetes objects.
    owners: Option<Owners>,
    /// By the name of the team.
    roles: BTreeMap<String, Role>,
    state: Arc<State>,
}

struct Caller {
    access: ApiAccess,
    call: Arc<OwnedRequest>,
    now: Now,
    /// Whether any of its policies tells resources apart.
    reads_api: bool,
    /// What they say of the call alone.
    verdict: Verdict,
    /// Set if the call is really made, and not only asked about.
    uses: Option<Arc<LastUses>>,
}

/// What policies say.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Verdict {
    Allowed,
    Denied,
    NoRule,
    /// It depends on what isn't known yet.
    Open,
}

impl fmt::Debug for Rights {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Rights").field("roles", &self.roles).finish_non_exhaustive()
    }
}

impl Control {
    /// Whether a call that no Policy allows as a whole may begin, since it decides each resource and some may be allowed.
    pub fn admits_per_resource(&self, session: &Arc<SessionEntry>, call: Arc<OwnedRequest>) -> bool {
        Rights::of(&self.inner.store, Some(session.clone()), call).admits()
    }

    /// Whether it may begin to show or change what is the caller's own. `None` if its method does neither.
    pub fn admits_own(&self, session: &Arc<SessionEntry>, call: Arc<OwnedRequest>) -> Option<Result<(), NoOwnView>> {
        Rights::of(&self.inner.store, Some(session.clone()), call).admits_own()
    }
}

impl Rights {
    pub(crate) fn of(store: &Store, session: Option<Arc<SessionEntry>>, call: Arc<OwnedRequest>) -> Self {
        let (state, now) = (store.state(), store.now());
        let mut roles = BTreeMap::new();
        let mut reads_api = false;
        let route = store.views.routes.load().api.clone();
        if let Some((route, session)) = route.as_ref().zip(session.as_ref()) {
            reads_api = policies_of(route, Some(session)).iter().any(|policy| policy.reads().api);
            let (user, groups) = (&session.user.reference.name, BTreeSet::from_iter(session.user.group_names()));
            let terms = groups.iter().map(|group| Term::TeamGroup(group)).chain([Term::TeamUser(user)]);
            for team in terms
                .flat_map(|term| state.teams_with(term))
                .filter(|team| !team.is_locked && session.principal.has_roles())
                .filter(|team| session.credential.team.is_empty() || *session.credential.team == *team.name)
            {
                let own = team.roles().filter(|(_, members)| {
                    members.users.contains(user) || members.groups.iter().any(|group| groups.contains(group.as_str()))
                });
                roles.extend(own.map(|(role, _)| role).max().map(|role| (team.name.to_owned(), role)));
            }
        }
        let mut caller =
            Caller { access: ApiAccess { route, session }, call, now, reads_api, verdict: Verdict::Open, uses: None };
        caller.verdict = caller.ask(&caller.call, None, &[]).0;
        Self { caller: Some(caller), owners: None, roles, state }
    }

    /// Notes from now on which rules and roles the call uses.
    pub(crate) fn in_use(mut self, store: &Store) -> Self {
        let Some(caller) = &mut self.caller else { return self };
        let need = caller.call.grpc().and_then(methods::need);
        // It needs no right.
        if matches!(need, Some(Need::Session | Need::Own | Need::Person)) {
            return self;
        }
        caller.uses = Some(store.views.last_uses.clone());
        if let (Verdict::NoRule, Some(role)) = (caller.decide(&caller.call, None), need.and_then(Need::role_in_report))
        {
            self.roles.iter().filter(|(_, own)| **own >= role).for_each(|(team, _)| self.note_role(team));
        }
        self
    }

    fn note_role(&self, team: &str) {
        if let Some(Caller {
            access: ApiAccess { route: Some(route), session: Some(session) },
            uses: Some(uses),
            now,
            ..
        }) = &self.caller
            && let Some(team) = self.state.team(team)
        {
            uses.note_right(
                Right { through: last_uses::uid(team.uid), ..Right::of(Some(&session.user), route) },
                now.unix(),
            );
        }
    }

    /// Those of a team's Kubernetes objects: the role of its owners, within the DENY rules on `ctx.api` that bind them.
    pub(crate) fn of_team(store: &Store, team: &str) -> Self {
        let state = store.state();
        let owners = state.team(team).filter(|team| !team.is_locked).and_then(|team| Owners::of(store, &state, team));
        let roles = owners.iter().map(|_| (team.to_owned(), Role::Owner)).collect();
        Self { caller: None, owners, roles, state }
    }

    /// The rule that keeps a team's Kubernetes objects from doing this, in words.
    pub(crate) fn denial_to_owners(&self, action: Action<'_>) -> Option<String> {
        self.owners.as_ref()?.denial(&Api::new(action, &self.state))
    }

    /// Those that another Session would have in the same call.
    pub(crate) fn of_other(&self, store: &Store, session: Option<Arc<SessionEntry>>) -> Self {
        self.caller.as_ref().map(|caller| Self::of(store, session, caller.call.clone())).unwrap_or_default()
    }

    /// Those that the caller would have in a call of this method of the `ControlService`.
    pub(crate) fn in_call_of(&self, store: &Store, method: &str) -> Self {
        let of = |Caller { access, call, .. }: &Caller| {
            Self::of(store, access.session.clone(), Arc::new(call.calling(methods::named(CONTROL, method))))
        };
        self.caller.as_ref().map(of).unwrap_or_default()
    }

    /// Whether policies allow the present call, whatever resources it is about.
    pub fn is_whole(&self) -> bool {
        self.caller.as_ref().is_some_and(|caller| caller.verdict == Verdict::Allowed && !caller.reads_api)
    }

    /// Whether the present call has begun only because it decides each resource.
    pub fn is_by_role(&self) -> bool {
        self.caller.as_ref().is_none_or(|caller| caller.verdict != Verdict::Allowed)
    }

    /// The teams in which the caller has a role.
    pub fn teams(&self) -> impl Iterator<Item = &str> {
        self.roles.keys().map(String::as_str)
    }

    /// The same teams, whatever policies say.
    pub fn scope_of_roles(&self) -> Scope {
        Scope::of_teams(self.teams().filter_map(|team| self.state.team(team)))
    }

    /// Why the caller may lack a role that manifests give its User.
    pub fn why_no_roles(&self) -> Option<String> {
        self.caller.as_ref()?.access.session.as_ref()?.principal.why_no_roles()
    }

    fn admits(&self) -> bool {
        let Some((caller, method)) = self.caller.as_ref().and_then(|caller| Some((caller, caller.call.grpc()?))) else {
            return false;
        };
        let Some(need) = methods::need(method) else { return false };
        let has = |role| self.roles.values().any(|own| *own >= role);
        match (need, self.verdict_of(caller, method)) {
            (_, Verdict::Denied) => false,
            (Need::Resources(role), Verdict::Open) if caller.is_closed_to_rules() => has(role),
            (Need::Session, _) | (Need::Resources(_), Verdict::Allowed | Verdict::Open) => true,
            (Need::Resources(role), Verdict::NoRule) => has(role),
            (Need::Report(_) | Need::ReportOrOwn | Need::Own | Need::Person, _) => {
                need.role_in_report().is_some_and(has)
            }
        }
    }

    /// What policies say of a call of this method, before its resources are known.
    fn verdict_of(&self, caller: &Caller, method: Grpc<'_>) -> Verdict {
        let call = caller.call.calling(method);
        if !caller.reads_api || !matches!(methods::need(method), Some(Need::Resources(_))) {
            return caller.ask(&call, None, &[]).0;
        }
        let known = methods::action(method);
        let action = known.unwrap_or(Action::named(Verb::Get, Kind::Service, ""));
        caller
            .ask(&call, Some(&Api::new(action, &self.state)), if known.is_some() { UNKNOWN_NAME } else { UNKNOWN_CALL })
            .0
    }

    fn verdict(&self, service: &str, method: &str) -> Verdict {
        self.caller.as_ref().map_or(Verdict::NoRule, |caller| self.verdict_of(caller, methods::named(service, method)))
    }

    /// Whether policies would allow a call like the present one for all resources, if it were of this method. `service` is the full name.
    pub fn may(&self, service: &str, method: &str) -> bool {
        self.verdict(service, method) == Verdict::Allowed
    }

    /// Whether the caller may read all resources of a kind.
    pub fn may_read(&self, kind: Kind) -> bool {
        self.may(CORE, &Verb::List.method(kind))
    }

    /// Whether only a role can let the caller list resources of this kind.
    pub fn lists_by_role(&self, kind: Kind) -> bool {
        matches!(self.verdict(CORE, &Verb::List.method(kind)), Verdict::NoRule | Verdict::Denied)
    }

    /// What a call of this method of the `ControlService` may report on, or with `Role::Owner` act on.
    pub fn scope(&self, method: &str, role: Role) -> Scope {
        let teams = self.roles.iter().filter(|(_, own)| **own >= role).filter_map(|(team, _)| self.state.team(team));
        match self.verdict(CONTROL, method) {
            Verdict::Allowed => Scope::All,
            Verdict::NoRule => Scope::of_teams(teams),
            Verdict::Denied | Verdict::Open => Scope::of_teams([]),
        }
    }

    /// Whether the present call may do this.
    pub fn allows(&self, action: Action<'_>) -> bool {
        self.is_whole() || self.judge(self.caller.as_ref().map(|caller| &*caller.call), action)
    }

    /// Whether a call of this method could.
    pub fn allows_by(&self, service: &str, method: &str, action: Action<'_>) -> bool {
        let call = self.caller.as_ref().map(|caller| caller.call.calling(methods::named(service, method)));
        self.judge(call.as_ref(), action)
    }

    /// Whether its kind's method that gets it would show this resource.
    pub fn may_get(&self, object: &Object) -> bool {
        self.allows_by(CORE, &Verb::Get.method(object.kind()), Action::reading(Verb::Get, object))
    }

    fn judge(&self, call: Option<&OwnedRequest>, action: Action<'_>) -> bool {
        let ask = |(caller, call): (&Caller, _)| caller.decide(call, Some(&Api::new(action, &self.state)));
        match self.caller.as_ref().zip(call).map_or(Verdict::NoRule, ask) {
            Verdict::Allowed => true,
            Verdict::NoRule => {
                self.role_for(action).inspect(|(team, _)| self.note_role(team)).is_some()
                    && self.denial_to_owners(action).is_none()
            }
            Verdict::Denied | Verdict::Open => false,
        }
    }

    /// The team in which the caller has a role that allows this, and that role.
    fn role_for<'s>(&'s self, action: Action<'_>) -> Option<(&'s str, Role)> {
        let is_read = matches!(action.verb, Verb::Get | Verb::List);
        let team = match action.kind {
            Kind::Namespace if is_read => Some(action.name),
            Kind::Budget if is_read => action.namespace().or_else(|| team::limited_by(action.resource?)),
            _ => action.namespace(),
        };
        let (team, role) = self.roles.get_key_value(team?)?;
        (is_read || *role == Role::Owner).then_some((team, *role))
    }

    /// Whether a call of this method could do this, of which the name or the content may be open, and why.
    pub fn foresee(&self, service: &str, method: &str, action: Action<'_>) -> Foresight {
        let Some(caller) = &self.caller else { return Foresight::No(None) };
        let unknown = match action.verb {
            _ if action.name.is_empty() => UNKNOWN_NAME,
            Verb::Create | Verb::Update => UNKNOWN_CONTENT,
            Verb::Get | Verb::List | Verb::Delete => &[],
        };
        let call = caller.call.calling(methods::named(service, method));
        let (verdict, decision) = caller.ask(&call, Some(&Api::new(action, &self.state)), unknown);
        let in_team = |team: &str| {
            let name = if action.kind == Kind::Namespace { team.to_owned() } else { format!("any.{team}") };
            self.role_for(Action { name: &name, ..action }).is_some()
        };
        match verdict {
            Verdict::Allowed => Foresight::ByRule(decision.reason),
            Verdict::Denied => Foresight::No(Some(decision.reason)),
            Verdict::Open if caller.is_closed_to_rules() && self.roles.is_empty() => Foresight::No(None),
            Verdict::Open => Foresight::DependsOnRules,
            Verdict::NoRule if let Some((team, role)) = self.role_for(action) => {
                Foresight::ByRole(team.to_owned(), role)
            }
            Verdict::NoRule if action.name.is_empty() && self.teams().any(in_team) => Foresight::OnlyInTeams,
            Verdict::NoRule => Foresight::No(None),
        }
    }

    /// # Errors
    /// PERMISSION_DENIED at `path`, unless the present call may do this.
    pub fn require(&self, action: Action<'_>, path: &str) -> Result<(), Violation> {
        if self.allows(action) { Ok(()) } else { Err(self.refusal(action, path)) }
    }

    /// The refusal of a document, the same whether it would be created or updated.
    pub fn refusal_to_write(&self, object: &Object, path: &str) -> Violation {
        let mut refusal = self.refusal(Action::reading(Verb::Create, object), path);
        refusal.message = refusal.message.replacen("not create", "not create or update", 1);
        refusal
    }

    fn refusal(&self, action: Action<'_>, path: &str) -> Violation {
        let Action { verb, kind, name, .. } = action;
        let mut owned = self.roles.iter().filter(|(_, role)| **role == Role::Owner).map(|(team, _)| team);
        let is_in_a_team = action.namespace().is_some_and(|namespace| self.roles.contains_key(namespace));
        let advice = match owned.next() {
            Some(team) if verb == Verb::Create && team::KINDS.contains(&kind) && !is_in_a_team => {
                format!("; the names of team `{team}` end with `.{team}`")
            }
            _ if self.caller.is_some() => format!("; `octeliumctl auth can-i {verb} {kind} {name}` says why"),
            _ if let Some(rule) = self.denial_to_owners(action) => format!(": {rule} denies it"),
            _ => String::new(),
        };
        let message = format!("you may not {verb} {kind} `{name}`{advice}");
        Violation { reason: FORBIDDEN, ..Violation::coded(Code::PermissionDenied, path, message) }
    }

    /// As [`list::find`], for a caller who wants to do `verb` to it. A refusal doesn't tell whether it exists. A User is also found
    /// by its address.
    ///
    /// # Errors
    /// Also PERMISSION_DENIED.
    pub fn find<'s>(
        &self,
        state: &'s State,
        (verb, kind): (Verb, Kind),
        (uid, given): (&str, &str),
        path: &str,
    ) -> Result<&'s Arc<Stored>, Rejection> {
        let given: &str = &if kind == Kind::User { self.user_name(state, given, path)? } else { given.to_owned() };
        let found = list::find(state, kind, uid, given, path);
        let name = if kind == Kind::Service && !given.is_empty() { &name::canonical_service(given) } else { given };
        let named = Action::named(verb, kind, if name.is_empty() { uid } else { name });
        let is_allowed = match &found {
            Ok(stored) => self.allows(Action::on(verb, &stored.object)),
            Err(rejection) => rejection.code() != Code::NotFound || self.allows(named),
        };
        if is_allowed { found } else { Err(self.refusal(named, path).into()) }
    }
}

/// The answer of [`Rights::foresee`].
pub enum Foresight {
    ByRule(Reason),
    ByRole(String, Role),
    DependsOnRules,
    OnlyInTeams,
    /// With the rule or the gate that denies it, if one does.
    No(Option<Reason>),
}

impl Caller {
    fn is_closed_to_rules(&self) -> bool {
        let ApiAccess { route, session } = &self.access;
        route.as_ref().is_none_or(|route| access::is_api_closed_to_rules(route, session.as_deref()))
    }

    /// Asks with nothing unknown, and notes the use of a rule that allows it.
    fn decide(&self, call: &OwnedRequest, api: Option<&Api<'_>>) -> Verdict {
        let (verdict, decision) = self.ask(call, api, &[]);
        if let Some((uses, route)) = self.uses.as_ref().zip(self.access.route.as_ref()) {
            uses.note(route, self.access.session.as_deref(), &decision, self.now.unix());
        }
        verdict
    }

    fn ask(&self, call: &OwnedRequest, api: Option<&Api<'_>>, unknown: &[&'static str]) -> (Verdict, AccessDecision) {
        let unknown = (!unknown.is_empty() && self.reads_api).then(|| Unknown::new(unknown.to_vec()));
        let decision = self.access.decision(call, api.map(|api| api as &dyn Subject), unknown.as_ref(), self.now);
        let verdict = match &decision.reason {
            _ if unknown.is_some_and(|unknown| !unknown.take_met().is_empty()) => Verdict::Open,
            _ if decision.is_allowed => Verdict::Allowed,
            Reason::NoPolicyMatch { .. } => Verdict::NoRule,
            _ => Verdict::Denied,
        };
        (verdict, decision)
    }
}

/// Whether such a call has [`Rights`].
pub fn applies_to(call: &OwnedRequest) -> bool {
    call.grpc().is_some_and(|method| access::is_administrative(method.package))
}
