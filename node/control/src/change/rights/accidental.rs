//! Finds who may administer by a rule that doesn't name the control API, and so would lose something by `explicitAdministrators`.

mod warnings;

use std::{
    cell::OnceCell,
    collections::HashMap,
    sync::{Arc, LazyLock},
};

use octelium_actors::{
    access::{self, ROOT},
    context_of, login,
    policies::PolicyCache,
    router::{Route, table},
    sessions::Standing,
};
use octelium_api::{Kind, Object, descriptor, name, scope};
use octelium_consensus::{State, Stored, state::Term};
use octelium_policy::{Context, Effect, EvalError, OwnedRequest, Policy, RuleId, Unknown, trace};

pub use self::warnings::warn;
use super::{
    CONTROL, CORE, UNKNOWN_CALL,
    grantee::{Grantee, policies_on},
    methods,
};
use crate::change::{
    clock::Now,
    plan::{is_system, key},
};

pub const ADVICE: &str = "attach the rule to its Services instead, or run \
                          `octeliumctl set clusterconfig spec.authorization.explicitAdministrators=true`; \
                          administrators need a Policy such as `octelium-api-full-access`";
/// The kinds of [`Search::holders`].
pub const HOLDERS: [Kind; 4] = [Kind::User, Kind::Credential, Kind::Device, Kind::Session];
/// What can differ between one User's calls of one method.
pub(super) const UNKNOWN: &[&str] = &["address", "transport", "host", "headers", "session", "device", "claims", "time"];
/// The most compiled policies that a search keeps.
const SEEN_MAX: usize = 2_000;

/// One for each method of administrators.
pub(super) static CALLS: LazyLock<Vec<OwnedRequest>> = LazyLock::new(|| {
    let all = descriptor::methods().filter(|method| [CORE, CONTROL].contains(&method.parent_service().full_name()));
    all.map(|it| OwnedRequest::default().calling(methods::named(it.parent_service().full_name(), it.name()))).collect()
});

/// Whether the ClusterConfig has `explicitAdministrators`, or an edition that implies it.
pub fn is_prevented(state: &State) -> bool {
    login::has_explicit_administrators(state)
}

/// A search in one state, as if `explicitAdministrators` were off.
pub struct Search<'a> {
    state: &'a State,
    cache: &'a PolicyCache,
    domain: &'a str,
    now: Now,
    of_cluster: Vec<Arc<Policy>>,
    api: OnceCell<Option<Route>>,
    /// By address. The cache has an inline policy only while somebody holds it.
    seen: HashMap<usize, Arc<Policy>>,
}

impl<'a> Search<'a> {
    pub fn new(state: &'a State, cache: &'a PolicyCache, domain: &'a str, now: Now) -> Self {
        let config = state.by_name(Kind::ClusterConfig, name::CLUSTER_CONFIG);
        let of_cluster = config.map(|it| policies_on(state, cache, &it.object)).unwrap_or_default();
        Self { state, cache, domain, now, of_cluster, api: OnceCell::new(), seen: HashMap::new() }
    }

    /// All Users, and what adds policies to theirs. A Session counts only if its Credential doesn't tell the same.
    pub fn holders(state: &State) -> impl Iterator<Item = Arc<Stored>> {
        let others = HOLDERS[1..].iter().flat_map(|kind| state.rows_with_term(*kind, Term::Policies));
        state.scan(Kind::User).chain(others.map(|row| row.read()).filter(|stored| !is_copy(state, &stored.object)))
    }

    /// The rule by which a holder may administer. For a Group or the ClusterConfig, one of its own by which somebody might.
    pub fn rule_of(&mut self, holder: &Arc<Stored>) -> Option<Arc<RuleId>> {
        let state = &self.state.clone();
        let object = &holder.object;
        let user = match object.kind() {
            Kind::Group | Kind::ClusterConfig => None,
            _ => Some(self.user_of(state, holder)?),
        };
        let mut policies = policies_on(state, self.cache, object);
        if object.kind() != Kind::User
            && user.is_some_and(|it| it.object.name() == ROOT)
            && access::has_allow_all(&policies)
        {
            return None;
        }
        let grantee = user.map(|user| Grantee::of(state, self.cache, user));
        policies.extend(grantee.iter().flat_map(|it| it.policies.iter().chain(&self.of_cluster)).cloned());
        if self.seen.len() < SEEN_MAX {
            self.seen.extend(policies.iter().map(|policy| (Arc::as_ptr(policy).addr(), policy.clone())));
        }
        if !policies.iter().any(|policy| policy.has_implicit_rules()) {
            return None;
        }
        let api = self.api.get_or_init(|| table::api(state, self.cache, self.domain)).as_ref()?;
        let (context, of_user) = match &grantee {
            Some(grantee) => (grantee.context(api, self.now), &[][..]),
            None => (context_of(api, None, None, self.now.unix_nanos()), &["user"][..]),
        };
        let unknown = Unknown::new([UNKNOWN, UNKNOWN_CALL, of_user].concat());
        let context = Context { unknown: Some(&unknown), needs_explicit_rules: false, ..context };
        let policies: Vec<&Policy> = policies.iter().map(AsRef::as_ref).collect();
        // Most are ruled out for all methods at once.
        implicit_grant(&policies, &context)?;
        CALLS.iter().find_map(|call| implicit_grant(&policies, &Context { request: Some(call), ..context }))
    }

    /// `None` if no rule could let this holder administer.
    fn user_of<'s>(&self, state: &'s State, holder: &'s Arc<Stored>) -> Option<&'s Arc<Stored>> {
        let user = match &holder.object {
            Object::User(_) => holder,
            Object::Credential(credential) => {
                let spec = credential.spec.as_ref().filter(|_| !key::is_personal(credential))?;
                let has_ended = spec.is_disabled || spec.expires_at.is_some_and(|at| at.seconds <= self.now.unix());
                state.by_name(Kind::User, &spec.user).filter(|_| {
                    !has_ended && spec.team.is_empty() && scope::may_administer(spec, login::edition(state))
                })?
            }
            other => other.owners().find_map(|uid| state.get(Kind::User, uid))?,
        };
        let is_of_cluster = state.team_of(&user.object).is_none() && !is_system(&user.object);
        (is_of_cluster && Standing::of(state, user.object.uid()).is_good()).then_some(user)
    }
}

/// Whether it is a Session with just the policies of its Credential.
fn is_copy(state: &State, object: &Object) -> bool {
    object.owners().filter_map(|uid| state.row(Kind::Credential, uid)).map(|row| row.read()).any(|key| {
        key.object.attached_policies() == object.attached_policies()
            && key.object.inline_policies() == object.inline_policies()
    })
}

/// An implicit rule that may allow the call, unless an explicit one surely would too.
fn implicit_grant(policies: &[&Policy], context: &Context<'_>) -> Option<Arc<RuleId>> {
    let steps = trace(policies, context).steps.into_iter();
    let matching = steps.filter(|step| matches!(step.result, Ok(true) | Err(EvalError::Unknown)));
    let rule = matching.filter_map(|step| step.rule).find(|rule| rule.is_implicit)?;
    let explicit = trace(policies, &Context { needs_explicit_rules: true, ..*context });
    (explicit.effect != Some(Effect::Allow)).then(|| rule.clone())
}
