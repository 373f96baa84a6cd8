//! What a change means for people's log-ins: links, identities, Authenticators and the portal's host.

use std::collections::{HashMap, HashSet};

use octelium_actors::issuers;
use octelium_api::team::Team;
use octelium_api::{
    Kind, Object,
    core::{
        ClusterConfig, IdentityProvider, User,
        identity_provider::{spec, status},
        user::status::link::Origin,
    },
    login, long_form, name, openapi,
};
use octelium_consensus::state::Term;

use super::{Id, Plan, Put, Step, key::is_personal};
use crate::change::{draft::Draft, rejection::Violation};

/// Its host is the domain.
const ROOT_SERVICE: &str = "default.default";

/// Its place in an order in which nothing is put before what it refers to. A provider's rules name Groups and Users, and other
/// Users have identities there. `teams` are those of the same change, whose Namespaces name Groups.
pub(crate) fn place(object: &Object, teams: &HashSet<String>) -> (usize, usize) {
    let (kind, depth) = match object {
        _ if let Some(depth) = place_after_groups(object, teams) => (Kind::Group, depth),
        Object::IdentityProvider(_) => (Kind::User, 1),
        Object::User(user) => (Kind::User, if login::identities(user).is_empty() { 0 } else { 2 }),
        _ => (object.kind(), object.name().matches('.').count()),
    };
    (Kind::WRITTEN.iter().position(|written| *written == kind).unwrap_or(Kind::WRITTEN.len()), depth)
}

/// The names of the teams among these resources.
pub(crate) fn teams_among<'a>(objects: impl Iterator<Item = &'a Object>) -> HashSet<String> {
    objects.filter_map(Team::of).map(|team| team.name.to_owned()).collect()
}

/// For a team's Namespace, and what would else come before it, its place after the Groups.
pub(crate) fn place_after_groups(object: &Object, teams: &HashSet<String>) -> Option<usize> {
    match object.kind() {
        Kind::Namespace => Team::of(object).map(|_| 1),
        Kind::Secret | Kind::Config | Kind::Policy
            if name::suffix(object.name()).is_some_and(|team| teams.contains(team)) =>
        {
            Some(1 + object.name().matches('.').count())
        }
        _ => None,
    }
}

pub(super) fn derive_provider(provider: &mut IdentityProvider) {
    let r#type = match provider.spec.as_ref().and_then(|spec| spec.r#type.as_ref()) {
        Some(spec::Type::Github(_)) => status::Type::Github,
        Some(spec::Type::Oidc(_)) => status::Type::Oidc,
        Some(spec::Type::OidcIdentityToken(_)) => status::Type::OidcIdentityToken,
        Some(spec::Type::ClientCertificate(_)) => status::Type::ClientCertificate,
        _ => status::Type::Unknown,
    };
    provider.status.get_or_insert_default().set_type(r#type);
}

impl Plan {
    /// Removes the links that an address or identity led to, if that has changed: it may be somebody else's now.
    pub(super) fn forget_links(&mut self, user: &mut User, before: &Object) {
        let Object::User(old) = before else { return };
        let email = |user: &User| user.spec.as_ref().map(|spec| spec.email.clone());
        let (kept, lost): (Vec<_>, Vec<_>) =
            login::links(user).iter().cloned().partition(|link| match (link.origin(), login::provider_of(link)) {
                (Origin::Email, _) => email(user) == email(old),
                (Origin::Identity, provider) => login::identifier(user, provider) == login::identifier(old, provider),
                (Origin::Created | Origin::Unset, _) => true,
            });
        if let Some(status) = &mut user.status {
            status.links = kept;
        }
        lost.iter().for_each(|link| self.end_access_through(login::provider_of(link), before.uid()));
    }

    /// Ends the Sessions of a User that the provider of this name has vouched for, and the keys that they may have made.
    pub(crate) fn end_access_through(&mut self, provider: &str, user_uid: &str) {
        let state = self.state.clone();
        let sessions = state.owned_by(Kind::Session, user_uid).filter(|stored| {
            let Object::Session(session) = &stored.object else { return false };
            let by = session.status.as_ref().and_then(|status| status.proof.as_ref()?.identity_provider_ref.as_ref());
            by.is_some_and(|by| by.name == provider)
        });
        let keys = state
            .owned_by(Kind::Credential, user_uid)
            .filter(|stored| matches!(&stored.object, Object::Credential(key) if is_personal(key)))
            .flat_map(|key| state.owned_by(Kind::Session, key.object.uid()).chain([key]));
        for stored in sessions.chain(keys) {
            if self.get(stored.object.kind(), stored.object.uid()).is_some() {
                self.drop(stored);
            }
        }
    }

    pub(super) fn puts(&self) -> impl Iterator<Item = &Put> {
        self.order.iter().filter_map(|id| match self.steps.get(id) {
            Some(Step::Put(put)) if put.by_hand => Some(&**put),
            _ => None,
        })
    }

    /// No two Users share an identity.
    pub(super) fn check_identities(&self, found: &mut Vec<Violation>) {
        fn of(object: &Object) -> impl Iterator<Item = (&str, &str)> {
            let identities = if let Object::User(user) = object { login::identities(user) } else { &[] };
            identities.iter().map(|identity| (identity.identity_provider.as_str(), identity.identifier.as_str()))
        }
        let is_changed = |put: &&Put| !of(&put.object).eq(put.before.iter().flat_map(|stored| of(&stored.object)));
        let changed: Vec<&Put> = self.puts().filter(is_changed).collect();
        if changed.is_empty() {
            return;
        }
        let claimed = changed.iter().flat_map(|put| of(&put.object));
        let terms: Vec<_> = claimed.map(|(provider, identifier)| Term::Identity(provider, identifier)).collect();
        let users: Vec<_> = self.with_any(Kind::User, &terms).collect();
        let mut owners = HashMap::<_, Vec<_>>::new();
        for user in &users {
            of(user).for_each(|identity| owners.entry(identity).or_default().push(user));
        }
        for put in changed {
            for (index, identity) in of(&put.object).enumerate() {
                if let Some(other) =
                    owners.get(&identity).into_iter().flatten().find(|user| user.uid() != put.object.uid())
                {
                    let path = format!("{}spec.authentication.identities[{index}]", put.path);
                    found.push(Violation::at(path, format!("User `{}` already has this identity", other.name())));
                }
            }
        }
    }

    /// `bearerProviders` names issuers of tokens, and no provider for people: its ID tokens prove nothing to an API.
    /// `certificateProviders` names issuers of certificates.
    pub(super) fn check_bearer_providers(&self, found: &mut Vec<Violation>) {
        // A backup may be from after a provider's type was changed.
        if self.is_restore {
            return;
        }
        for put in self.puts() {
            let Object::Service(service) = &put.object else { continue };
            let blocks = service.spec.iter().filter_map(|spec| spec.authentication.as_ref());
            for (index, name) in blocks.clone().flat_map(|block| &block.bearer_providers).enumerate() {
                let Some(provider) = self.by_name(Kind::IdentityProvider, name) else { continue };
                let message = match issuers::certificate_settings(provider) {
                    Some(_) => format!("`{name}` is for certificates; list it in `certificateProviders`"),
                    None if issuers::settings(provider).is_some() => continue,
                    None => format!("`{name}` is for people; add one with `oidcIdentityToken`"),
                };
                found.push(Violation::at(format!("{}spec.authentication.bearerProviders[{index}]", put.path), message));
            }
            for (index, name) in blocks.flat_map(|block| &block.certificate_providers).enumerate() {
                let provider = self.by_name(Kind::IdentityProvider, name);
                if provider.is_some_and(|it| issuers::certificate_settings(it).is_none()) {
                    let path = format!("{}spec.authentication.certificateProviders[{index}]", put.path);
                    found.push(Violation::at(path, format!("`{name}` isn't of type `clientCertificate`")));
                }
            }
        }
    }

    /// The log-in pages have their origin to themselves: a script there could approve log-ins. Public documentation is there too.
    pub(super) fn check_portal(&self, found: &mut Vec<Violation>) {
        let takes_host = |object: &Object| {
            matches!(object, Object::Service(service) if object.name() == ROOT_SERVICE
                && service.spec.as_ref().is_some_and(long_form::is_public))
        };
        let needs_portal = |object: &Object| match object {
            Object::IdentityProvider(provider) => login::offered(provider).is_some(),
            Object::ClusterConfig(ClusterConfig { spec: Some(spec), .. }) => {
                spec.authenticator.as_ref().is_some_and(|block| block.enable_passkey_login)
            }
            Object::Service(service) => service.spec.as_ref().and_then(openapi::block).is_some_and(|it| it.is_public),
            _ => false,
        };
        let Some(put) = self.puts().find(|put| takes_host(&put.object) || needs_portal(&put.object)) else { return };
        let settings = self.list(Kind::IdentityProvider).chain(self.by_name(Kind::ClusterConfig, name::CLUSTER_CONFIG));
        let mut settings = settings.chain(self.list(Kind::Service));
        if self.by_name(Kind::Service, ROOT_SERVICE).is_some_and(takes_host) && settings.any(needs_portal) {
            let message = format!(
                "the log-in pages and public documentation need the host {} for themselves, and the public Service `{ROOT_SERVICE}` has it; give that Service another name",
                self.domain
            );
            found.push(Violation::at(format!("{}spec", put.path), message));
        }
    }

    /// Brings a missing Authenticator back to its User. One that exists keeps its counter and its spent codes.
    pub(super) fn restore_authenticator(&mut self, draft: &Draft, whole: &Object) -> Option<Id> {
        let is_free = self.get(Kind::Authenticator, whole.uid()).is_none()
            && self.by_name(Kind::Authenticator, whole.name()).is_none();
        self.get(Kind::User, whole.owners().next()?).filter(|_| is_free)?;
        let (object, secret) = (whole.clone(), draft.secret.clone());
        self.insert(Put { path: draft.path.clone(), before: None, object, secret, by_hand: false })
    }
}
