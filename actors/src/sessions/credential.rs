//! What a Credential says about the Sessions that it has made.

use std::sync::Arc;

use octelium_api::{
    Kind, Object,
    core::{
        Credential,
        credential::{Spec, spec::Type},
    },
    name, scope,
};
use octelium_consensus::State;
use octelium_plugins::rate_limit::KeyLimit;
use uuid::Uuid;

use super::entry::{CredentialState, Rendered};
use crate::{
    login,
    policies::{Collected, PolicyCache, Role},
};

/// That of the Credential `object`.
pub fn state_of(state: &State, object: &Object) -> CredentialState {
    let Object::Credential(Credential { spec: Some(written), status, .. }) = object else {
        return CredentialState::default();
    };
    let edition = login::edition(state);
    let spec: &Spec = &scope::as_data(written);
    let is_key = spec.r#type() == Type::ApiKey;
    let has_own_user =
        state.by_name(Kind::User, &spec.user).is_some_and(|user| scope::is_own_user(object.name(), &user.object));
    let only_narrows = is_key && !has_own_user && edition.keys_only_narrow();

    let mut limits = spec.scope.clone().filter(|scope| !scope::Lists::from(scope).is_empty());
    for service in limits.iter_mut().flat_map(|scope| &mut scope.services) {
        *service = name::canonical_service(service);
    }

    let has_rate_limit = !spec.rate_limit.is_empty();
    let rate_limit = has_rate_limit.then(|| KeyLimit::new(object.uid(), &spec.rate_limit)).flatten();
    let has_invalid_limit = has_rate_limit && rate_limit.is_none();

    let counted = status.as_ref().and_then(|status| Uuid::try_parse(&status.counted_session_uid).ok());
    CredentialState {
        is_key,
        is_imported: false,
        is_off: spec.is_disabled || has_invalid_limit || status.as_ref().is_some_and(|status| status.is_locked),
        expires_unix: spec.expires_at.map(|at| at.seconds),
        counted_session: counted.map(|uid| uid.as_u128()),
        payer: spec.payer.as_str().into(),
        ledger_uid: octelium_api::budget::ledger_uid(object).into(),
        team: spec.team.as_str().into(),
        // A personal key has scopes, which close the control API.
        is_without_roles: !scope::may_administer(spec, edition)
            || status.as_ref().is_some_and(|it| !it.scopes.is_empty()),
        scope: limits.map(Arc::new),
        rate_limit: rate_limit.map(Arc::new),
        grants: if only_narrows { Box::default() } else { spec.grants.as_slice().into() },
        has_generated_rules: spec.scope != written.scope,
        has_own_user,
        only_narrows,
        recorded: Rendered::default(),
    }
}

/// The same for its Session with this uid. Nobody knows where an imported key has been, so it administers nothing.
pub(super) fn state_for_session(state: &State, object: &Object, session_uid: &str) -> CredentialState {
    let mut own = state_of(state, object);
    if let Object::Credential(Credential { status: Some(status), .. }) = object {
        own.is_imported = status.imported_token_id == session_uid;
        own.is_without_roles |= own.is_imported;
    }
    own
}

impl CredentialState {
    /// The policies that `holder` adds to those of its User, who belongs to `team`. It is the Credential `made_by`, or a Session.
    pub fn policies(
        &self,
        state: &State,
        cache: &PolicyCache,
        holder: &Object,
        made_by: Option<&Object>,
        team: Option<&str>,
    ) -> Collected {
        let role = if self.only_narrows { Role::Restriction } else { Role::Written };
        let inline = holder.inline_policies().iter().enumerate();
        let inline = inline.filter(|(_, policy)| !self.has_generated_rules || scope::of_rules(policy).is_none());
        let mut collected =
            cache.collect_as(role, state, holder.attached_policies(), inline, &holder.reference(), team);

        let granted = made_by.zip(scope::grant_policy(&self.grants));
        collected.policies.extend(granted.map(|(key, policy)| cache.derived_in(team, key, 0, || policy)));
        collected
    }
}
