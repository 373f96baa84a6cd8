//! What the replicated state says about people's log-ins, for the views and the control plane alike.

use std::{collections::HashSet, sync::Arc};

use octelium_api::{
    Kind, Object,
    core::{
        IdentityProvider, User, cluster_config,
        identity_provider::spec::{GroupRule, group_rule},
        session,
    },
    duration,
    edition::Edition,
    login, name,
};
use octelium_consensus::{State, Stored, state::keyspace};
use uuid::Uuid;

/// The `spec` of the ClusterConfig.
pub fn settings(state: &State) -> Option<&cluster_config::Spec> {
    match &state.by_name(Kind::ClusterConfig, name::CLUSTER_CONFIG)?.object {
        Object::ClusterConfig(config) => config.spec.as_ref(),
        _ => None,
    }
}

/// The cluster's edition.
pub fn edition(state: &State) -> Edition {
    Edition::of(settings(state))
}

/// Whether only rules that name the control API make administrators.
pub fn has_explicit_administrators(state: &State) -> bool {
    let authorization = settings(state).and_then(|settings| settings.authorization.as_ref());
    authorization.is_some_and(|block| block.explicit_administrators) || edition(state).has_explicit_administrators()
}

/// Whether people and keys see what is their own without a Policy or a role.
pub fn has_own_views(state: &State) -> bool {
    settings(state).and_then(|settings| settings.authorization.as_ref()).is_none_or(|block| !block.disable_own_views)
}

/// Whether people can log in with a passkey alone.
pub fn has_passkey_login(state: &State) -> bool {
    settings(state).and_then(|spec| spec.authenticator.as_ref()).is_some_and(|block| block.enable_passkey_login)
}

/// Whether people can log in with a browser.
pub fn is_offered(state: &State) -> bool {
    has_passkey_login(state) || state.list(Kind::IdentityProvider).any(|stored| offered(stored).is_some())
}

/// The provider, if people can log in through it now.
pub fn offered(stored: &Stored) -> Option<&IdentityProvider> {
    match &stored.object {
        Object::IdentityProvider(provider) => login::offered(provider).map(|_| provider),
        _ => None,
    }
}

/// Whether the provider that vouched for a Session is disabled, locked or deleted, or has another issuer now, or has
/// ended the log-in.
pub fn is_provider_off(state: &State, status: &session::Status) -> bool {
    if status.proof.as_ref().is_some_and(|proof| is_withdrawn(state, proof)) {
        return true;
    }
    let reference = status.proof.as_ref().and_then(|proof| proof.identity_provider_ref.as_ref());
    let is_on = |stored: &Arc<Stored>| offered(stored).is_some() || crate::issuers::takes_assertions(stored);
    reference.is_some_and(|by| !state.get(Kind::IdentityProvider, &by.uid).is_some_and(is_on))
}

fn is_withdrawn(state: &State, proof: &session::status::Proof) -> bool {
    let Some(by) = proof.identity_provider_ref.as_ref().filter(|_| !proof.issuer.is_empty()) else { return false };
    let spec = state.get(Kind::IdentityProvider, &by.uid).and_then(|stored| offered(stored)?.spec.as_ref());
    spec.is_none_or(|spec| login::issuer(spec) != proof.issuer)
        || !proof.login_id.is_empty() && state.key(&login_key(&by.uid, &proof.login_id)).is_none()
}

/// Begins the keys that hold the log-ins at providers.
pub const LOGIN_PREFIX: &str = keyspace::PROVIDER_LOGINS;

/// The name of a log-in's key. Its ID begins with the User's uid and a dot.
pub fn login_key(provider_uid: &str, id: &str) -> String {
    format!("{LOGIN_PREFIX}{provider_uid}/{id}")
}

/// The uid of the User whose log-in the key of this name holds.
pub fn user_of_login(key: &str) -> Option<&str> {
    key.strip_prefix(LOGIN_PREFIX)?.split_once('/')?.1.split('.').next()
}

/// `session.human.idleTimeout`.
pub fn idle_seconds(state: &State) -> Option<i64> {
    let timeout = settings(state)?.session.as_ref()?.human.as_ref()?.idle_timeout.as_ref()?;
    duration::to_std(timeout)?.as_secs().try_into().ok()
}

/// The last recorded request, log-in or refresh.
pub fn last_used_unix(status: &session::Status) -> i64 {
    let times = [status.last_used_at, status.authentication.as_ref().and_then(|latest| latest.set_at)];
    times.into_iter().flatten().map(|at| at.seconds).max().unwrap_or_default()
}

/// Adds the Groups that providers give the User to its `spec.groups`. One that their rules no longer name is left out at once.
pub fn add_groups(state: &State, user: &mut User) {
    let spec_of = |name: &str| match &state.by_name(Kind::IdentityProvider, name)?.object {
        Object::IdentityProvider(provider) => provider.spec.as_ref(),
        _ => None,
    };
    let mut given: Vec<&String> = Vec::new();
    for link in login::links(user).iter().filter(|link| !link.groups.is_empty()) {
        let Some(spec) = spec_of(login::provider_of(link)).filter(|spec| login::issuer(spec) == link.issuer) else {
            continue;
        };
        let is_provisioned = spec.scim.is_some() && login::provision(user, login::provider_of(link)).is_some();
        let rules = spec.group_rules.iter().filter(|rule| !is_provisioned || source(rule).is_none());
        let named: HashSet<&String> = rules.map(|rule| &rule.group).collect();
        given.extend(link.groups.iter().filter(|group| named.contains(group)));
    }
    for provision in login::provisions(user).iter().filter(|provision| !provision.groups.is_empty()) {
        let Some(spec) = spec_of(&provision.identity_provider).filter(|spec| spec.scim.is_some()) else { continue };
        // Entra's rules name object IDs, and anyone who can create a group there could give it such a name.
        let names =
            provision.groups.iter().map(|group| &group.display_name).filter(|name| Uuid::try_parse(name).is_err());
        let sources: HashSet<&String> = names.chain(provision.groups.iter().map(|group| &group.external_id)).collect();
        let rules = spec.group_rules.iter().filter(|rule| source(rule).is_some_and(|from| sources.contains(from)));
        given.extend(rules.map(|rule| &rule.group));
    }
    let mut known: HashSet<&String> = user.spec.iter().flat_map(|spec| &spec.groups).collect();
    let added: Vec<String> = given.into_iter().filter(|group| known.insert(*group)).cloned().collect();
    if let Some(spec) = &mut user.spec {
        spec.groups.extend(added);
    }
}

/// The `from` of a rule.
pub fn source(rule: &GroupRule) -> Option<&String> {
    if let Some(group_rule::Type::From(from)) = &rule.r#type { Some(from) } else { None }
}

/// A stored User as policies see it.
pub fn with_groups(state: &State, stored: &Arc<Stored>) -> Arc<Stored> {
    match &stored.object {
        Object::User(user)
            if login::links(user).iter().any(|link| !link.groups.is_empty())
                || login::provisions(user).iter().any(|provision| !provision.groups.is_empty()) =>
        {
            let mut user = user.clone();
            add_groups(state, &mut user);
            Arc::new(Stored { object: user.into(), sealed: None, created_index: stored.created_index })
        }
        _ => stored.clone(),
    }
}
