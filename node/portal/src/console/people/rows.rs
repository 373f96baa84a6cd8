//! A User, Session, key, Group or identity provider as a row of a table.

use octelium_actors::login::last_used_unix;
use octelium_api::{
    Object,
    compose::key::{access, given_name},
    core::{Credential, Session, User, credential, session, user},
    edition::Edition,
    login,
    meta::Metadata,
    role::Role,
};

use crate::{
    console::{
        owner::Owner,
        text::{State, cut, state},
    },
    words,
};

const ACTIVE: State = state("good", "Active");
const LOCKED: State = state("bad", "Locked");
const DISABLED: State = state("", "Disabled");
const EXPIRED: State = state("", "Expired");

pub struct Row {
    pub name: String,
    /// The line below the name.
    pub about: String,
    pub cells: [String; 3],
    pub state: State,
    pub is_locked: bool,
    /// Why it has no buttons; empty if it has.
    pub fixed: &'static str,
}

fn fixed(metadata: &Metadata) -> &'static str {
    if metadata.is_system { "built in" } else { "" }
}

fn title_of_policy(name: &str) -> String {
    Role::of_policy(name).map_or_else(|| name.to_owned(), |role| format!("role {}", role.name()))
}

impl Row {
    pub fn user(user: User, now: i64) -> Self {
        let is_deactivated = login::is_deactivated(&user);
        let given = login::links(&user).iter().flat_map(|link| &link.groups);
        let groups = user.spec.iter().flat_map(|spec| &spec.groups).chain(given).map(String::as_str);
        let groups = Vec::from_iter(std::collections::BTreeSet::from_iter(groups)).join(", ");
        let (metadata, spec) = (user.metadata.unwrap_or_default(), user.spec.unwrap_or_default());
        let is_locked = user.status.is_some_and(|status| status.is_locked);
        let kind = if spec.r#type() == user::spec::Type::Human { "Person" } else { "Workload" };
        Self {
            about: cut(if spec.email.is_empty() { &metadata.description } else { &spec.email }, 100),
            cells: [kind.to_owned(), cut(&groups, 100), words::when(metadata.created_at.map(|at| at.seconds), now)],
            state: match () {
                () if is_locked => LOCKED,
                () if spec.is_disabled || is_deactivated => DISABLED,
                () => ACTIVE,
            },
            is_locked,
            fixed: fixed(&metadata),
            name: metadata.name,
        }
    }

    pub fn group_or_provider(object: &Object, now: i64) -> Self {
        let metadata = object.metadata().cloned().unwrap_or_default();
        let (first, second, state) = match object {
            Object::IdentityProvider(provider) => {
                let spec = provider.spec.clone().unwrap_or_default();
                let groups =
                    std::collections::BTreeSet::from_iter(spec.group_rules.iter().map(|rule| rule.group.as_str()));
                let state = match () {
                    () if provider.status.as_ref().is_some_and(|status| status.is_locked) => LOCKED,
                    () if spec.is_disabled => DISABLED,
                    () => ACTIVE,
                };
                let issuer = Some(login::issuer(&spec)).filter(|url| !url.is_empty()).unwrap_or("For programs");
                (issuer.to_owned(), Vec::from_iter(groups).join(", "), state)
            }
            _ => (
                Vec::from_iter(object.attached_policies().iter().map(|policy| title_of_policy(policy))).join(", "),
                Owner::of(object).as_ref().map_or("", Owner::label).to_owned(),
                ACTIVE,
            ),
        };
        Self {
            about: cut(&metadata.description, 100),
            cells: [cut(&first, 100), cut(&second, 100), words::when(metadata.created_at.map(|at| at.seconds), now)],
            state,
            is_locked: false,
            fixed: "",
            name: metadata.name,
        }
    }

    /// `own` is the uid of the visitor's Session.
    pub fn session(session: Session, own: u128, now: i64) -> Self {
        let (metadata, spec) = (session.metadata.unwrap_or_default(), session.spec.unwrap_or_default());
        let (status, expires) = (session.status.unwrap_or_default(), spec.expires_at.map(|at| at.seconds));
        let agent = status.initial_authentication.as_ref().and_then(|first| first.info.as_ref()?.downstream.as_ref());
        let program = match &status.oauth_client {
            Some(client) => client.name.clone(),
            None => words::program(agent.map_or("", |agent| &agent.user_agent)),
        };
        let user = status.user_ref.as_ref().map_or("", |user| &user.name);
        let is_own = metadata.uid.replace('-', "") == format!("{own:032x}");
        Self {
            about: status
                .credential_ref
                .as_ref()
                .map_or_else(|| user.to_owned(), |by| format!("{user}, by {}", by.name)),
            cells: [cut(&program, 60), words::when(Some(last_used_unix(&status)), now), words::when(expires, now)],
            state: match spec.state() {
                _ if status.is_locked => LOCKED,
                _ if expires.is_some_and(|at| at <= now) => EXPIRED,
                session::spec::State::Active if status.is_connected => state("good", "Connected"),
                session::spec::State::Active => ACTIVE,
                session::spec::State::Pending => state("warn", "Pending"),
                _ => state("bad", "Rejected"),
            },
            is_locked: status.is_locked,
            fixed: if is_own { "this Session" } else { fixed(&metadata) },
            name: metadata.name,
        }
    }

    pub fn key(key: Credential, edition: Edition, now: i64) -> Self {
        use credential::spec::Type;
        let access = access(&key, edition).map(|access| words::key_access(&access));
        let given = given_name(&key).map(|name| format!("“{}” of ", cut(name, 100))).unwrap_or_default();
        let (metadata, spec) = (key.metadata.unwrap_or_default(), key.spec.unwrap_or_default());
        let status = key.status.unwrap_or_default();
        let expires = [spec.expires_at, status.token_expires_at].into_iter().flatten().map(|at| at.seconds).min();
        let kind = match spec.r#type() {
            Type::ApiKey => "API key",
            Type::Oauth2 => "OAuth2 client",
            Type::AccessToken => "Access token",
            Type::Invitation => "Invitation",
            _ => "Log-in token",
        };
        let used = match (spec.r#type(), status.total_authentications) {
            (Type::ApiKey, _) | (_, 0) => words::when(status.last_used_at.map(|at| at.seconds), now),
            (_, 1) => "once".to_owned(),
            (_, count) => format!("{} times", words::number(count.into())),
        };
        Self {
            cells: [kind.to_owned(), used, words::when(expires, now)],
            state: match () {
                () if status.is_locked => LOCKED,
                () if spec.is_disabled => DISABLED,
                () if spec.r#type() == Type::ApiKey && status.token_id.is_empty() => state("", "No token"),
                () if expires.is_some_and(|at| at <= now) => EXPIRED,
                () => ACTIVE,
            },
            about: access.map(|access| format!("{given}{} · {}", spec.user, cut(&access, 200))).unwrap_or(spec.user),
            is_locked: status.is_locked,
            fixed: fixed(&metadata),
            name: metadata.name,
        }
    }
}
