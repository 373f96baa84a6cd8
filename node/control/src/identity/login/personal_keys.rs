//! A person's API keys, for the portal and the API alike: those that they make for chosen Services, and those that were issued to them.

mod api;
mod shown;

use std::{sync::Arc, time::Duration};

use octelium_actors::{
    login::{edition, settings},
    router::Access,
    sessions::{SessionEntry, makers},
};
use octelium_api::{
    Kind, Object,
    budget::Subject,
    compose::key::{PERSONAL_PREFIX, called, personal_keys_off},
    control::CreatePersonalKeyRequest,
    core::{
        Credential, Scope, credential,
        scope::{self, service::Filter},
    },
    duration,
    edition::Edition,
    kubernetes,
    level::Level,
    meta::Metadata,
    name,
};
use octelium_consensus::{State, state::Term};
use tonic::Code;
use uuid::Uuid;

use super::{Holder, Logins, Reason, Refusal, factors::display_name};
use crate::{
    change::{
        plan::{is_locked, key},
        random,
        rejection::Rejection,
    },
    identity::auth::{credential::session_of, generate, session},
};

const PER_USER_MAX: usize = 32;
const SERVICES_MAX: usize = 64;
/// A Budget may name a key that doesn't exist yet, so nobody may foresee a key's name.
const RANDOM_CHARS: usize = 10;

/// What becomes of a new key that is called like another of the person's.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Namesake {
    /// On a page, each key has a button of its own.
    Allow,
    /// Commands find a key by its name.
    Refuse,
}

/// What is left of a key that its holder has revoked.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Revoked {
    /// Nothing.
    Deleted,
    /// Its Credential, without a token.
    Kept,
}

fn life(state: &State) -> Option<Duration> {
    duration::to_std(settings(state)?.authentication.as_ref()?.personal_key_duration.as_ref()?)
}

/// How long the key lasts that the request asks for.
fn life_of_new(state: &State, request: &CreatePersonalKeyRequest) -> Result<Duration, Refusal> {
    let most = life(state).ok_or_else(|| Reason::NotOffered.because(personal_keys_off()))?;
    let Some(asked) = &request.duration else { return Ok(most) };

    let asked = duration::checked(asked).map_err(|error| Reason::Invalid.because(format!("the duration {error}")))?;
    if asked > most {
        return Err(Reason::Invalid.because(format!("a personal key lasts at most {}", duration::text(most))));
    }
    Ok(asked)
}

fn scope_of(service: &str) -> Scope {
    let (name, namespace) = name::split_service(service);
    let filter = Filter { names: vec![name.to_owned()], namespaces: vec![namespace.to_owned()] };
    Scope { r#type: Some(scope::Type::Service(scope::Service { r#type: Some(scope::service::Type::Filter(filter)) })) }
}

fn keys_of(state: &State, session: &SessionEntry) -> Vec<Credential> {
    let owned = state.owned_by(Kind::Credential, &session.user.reference.uid);
    owned.filter_map(|stored| Credential::try_from(stored.object.clone()).ok()).filter(key::is_key).collect()
}

/// Whether a person who types this name may mean the key.
fn answers_to(key: &Credential, name: &str) -> bool {
    called(key) == name || key.metadata.as_ref().is_some_and(|metadata| metadata.name == name || metadata.uid == name)
}

/// Like `personal-my-laptop-45dajz9o4m`. Usage and records keep only this name, also once the key is gone.
fn stored_name(label: &str, user: &str) -> String {
    let label = label.to_ascii_lowercase();
    let words = label.split(|sign: char| !sign.is_ascii_alphanumeric()).filter(|word| !word.is_empty());
    let stem = PERSONAL_PREFIX.to_owned() + &Vec::from_iter(words).join("-");
    // That of a team's person is the team's, whose owners see it and whose quota counts it.
    name::Derived::new(&stem).beside(user).with(&random::alphanumeric(RANDOM_CHARS))
}

/// A key has only its User's rules and Budgets, so it would escape those of the person's Session, or of the Credential that began it.
fn check_login(state: &State, session: &SessionEntry) -> Result<(), Refusal> {
    let by = session.status().and_then(|status| status.credential_ref.as_ref());
    let own = &session.session.stored().object;
    let has_rules = !own.attached_policies().is_empty() || !own.inline_policies().is_empty();
    let has_budget =
        by.is_some_and(|by| state.count_with_term(Kind::Budget, Term::BudgetOf(Subject::Key(&by.name))) > 0);
    if has_rules || has_budget {
        return Err(Reason::NotAdmitted.because(
            "your log-in has Policies or a Budget of its own, which a personal key would escape; ask an administrator to run \
             `octeliumctl create key`",
        ));
    }
    Ok(())
}

/// The Group that pays for the key. If the log-in's Credential names one, the key must not escape that Group's Budgets.
fn payer_of_new(session: &SessionEntry, request: &CreatePersonalKeyRequest) -> Result<String, Refusal> {
    match &*session.credential.payer {
        "" => Ok(request.payer.clone()),
        fixed if request.payer.is_empty() || request.payer == fixed => Ok(fixed.to_owned()),
        fixed => Err(Reason::Invalid.because(format!("`{fixed}` pays for your log-in, and so for its keys"))),
    }
}

/// Whether somebody else has a say in the key. Deleting it would end its Budget or its lock, or a manifest would bring it back.
fn is_managed(object: &Object) -> bool {
    let Object::Credential(credential) = object else { return true };
    !key::is_personal(credential)
        || is_locked(object)
        || credential.spec.as_ref().is_some_and(|spec| spec.is_disabled)
        || kubernetes::owner(object).is_some()
}

impl Logins {
    /// The cluster's edition, which every Session may know.
    pub fn edition(&self) -> Edition {
        edition(&self.0.store.state())
    }

    /// The highest level that a form's defaults may use.
    pub fn usable_level(&self) -> Level {
        self.0.store.replica.usable_level()
    }

    /// How long a personal key lasts; `None` if people can't make any.
    pub fn personal_key_life(&self) -> Option<Duration> {
        life(&self.0.store.state())
    }

    /// All API keys of the Session's User, also those that an administrator made.
    pub fn keys(&self, session: &SessionEntry) -> Vec<Credential> {
        keys_of(&self.0.store.state(), session)
    }

    /// Says which of the Services a key for this team of the person couldn't call. `services` are stored names.
    pub fn out_of_reach(&self, session: &SessionEntry, team: &str, services: &[String]) -> Option<String> {
        let team = session.principal.teams().find(|own| own.name == team)?;
        let foreign = services.iter().find(|it| name::split_service(it).1 != team.name && team.share(it).is_none())?;
        Some(format!(
            "{} isn't shared with the team {}. Leave it out, or choose another team.",
            foreign.strip_suffix(".default").unwrap_or(foreign),
            team.name
        ))
    }

    /// The stored names of the Services that the request chooses, if they, its payer and its team are the person's.
    fn check_choices(
        &self,
        session: &Arc<SessionEntry>,
        request: &CreatePersonalKeyRequest,
    ) -> Result<Vec<String>, Refusal> {
        let CreatePersonalKeyRequest { team, payer, .. } = request;
        if !(1..=SERVICES_MAX).contains(&request.services.len()) {
            return Err(Reason::Invalid.because(format!("a key needs 1 to {SERVICES_MAX} Services")));
        }
        if !payer.is_empty() && session.user.group_names().all(|group| group != payer) {
            return Err(Reason::Invalid.because("the payer must be one of your Groups"));
        }
        if !team.is_empty() && session.principal.teams().all(|own| own.name != team) {
            return Err(Reason::Invalid.because("the team must be one of yours"));
        }

        let mut services = Vec::new();
        for asked in &request.services {
            let service = name::canonical_service(asked);
            if !name::is_service(&service) {
                return Err(Reason::Invalid.because("one of the Services has an invalid name"));
            }
            // A scope for the API's Namespace would give a key more than its owner has chosen.
            if !self.offered(session, &service).is_ok_and(|route| route.access == Access::Session) {
                return Err(Reason::NotFound.because(format!(
                    "you have no Service `{asked}` that takes a key; `octeliumctl get services --mine` lists yours"
                )));
            }
            if !services.contains(&service) {
                services.push(service);
            }
        }

        match self.out_of_reach(session, team, &services) {
            Some(problem) => Err(Reason::Invalid.because(problem)),
            None => Ok(services),
        }
    }

    /// Returns the key and its token.
    pub async fn create_key(
        &self,
        session: &Arc<SessionEntry>,
        request: &CreatePersonalKeyRequest,
        namesake: Namesake,
    ) -> Result<(Credential, String), Refusal> {
        let label = display_name(&request.name);
        // Policies are asked before the store's one turn for changes, but what is wrong with the Session is told first.
        let chosen = self.check_choices(session, request);
        let done = self.change(|plan| {
            let life = life_of_new(plan.state(), request)?;
            let holder = Holder::complete(plan, session)?;
            check_login(plan.state(), session)?;
            let services = chosen.clone()?;
            let holder = holder.recent(plan.now())?;
            session::check_team(plan.state(), &holder.user).map_err(|cause| Reason::Blocked.because(cause))?;

            let others = keys_of(plan.state(), session);
            if others.iter().filter(|key| key::is_personal(key)).count() >= PER_USER_MAX {
                let cause = format!("you have {PER_USER_MAX} personal keys; remove one with `octeliumctl delete key`");
                return Err(Reason::LimitReached.because(cause));
            }
            let is_namesake = |other: &Credential| answers_to(other, &label) && !shown::has_expired(other, plan.now());
            if namesake == Namesake::Refuse && others.iter().any(is_namesake) {
                let message = format!("you have a key `{label}` already; choose another name, or delete that key");
                return Err(Rejection::new(Code::AlreadyExists, message).into());
            }

            let scopes = services.iter().map(|service| scope_of(service)).collect();
            let mut status = credential::Status { scopes, ..Default::default() };
            generate::renew(&mut status, plan);
            let mut metadata = Metadata {
                name: stored_name(&label, &session.user.reference.name),
                uid: Uuid::new_v4().to_string(),
                display_name: label.clone(),
                ..Metadata::default()
            };
            // Whoever has made the token of this log-in may hold the key too.
            if !session.principal.sponsors().is_empty() {
                makers::record_for_token(&mut metadata, &status.token_id, session.principal.sponsors());
            }

            let end_of_login =
                session.credential.expires_unix.map(|seconds| prost_types::Timestamp { seconds, nanos: 0 });
            let mut credential = Credential {
                metadata: Some(metadata),
                spec: Some(credential::Spec {
                    r#type: credential::spec::Type::ApiKey.into(),
                    user: session.user.reference.name.clone(),
                    payer: payer_of_new(session, request)?,
                    team: request.team.clone(),
                    // Its scopes keep it from the control API anyway, also on older nodes.
                    without_roles: plan.state().level() >= Level::MEMBERS,
                    expires_at: key::earlier(Some(plan.now().later(life)), end_of_login),
                    ..credential::Spec::default()
                }),
                status: Some(status),
                ..Credential::default()
            };
            plan.derive_credential(&mut credential);
            plan.record_as_self_service(holder.stored_user.object.name());
            let of_key = plan.make(credential.clone());
            Ok((of_key, plan.make(key::session_of(plan, &credential, &holder.user))))
        });

        let done = done.await?;
        let (of_key, of_session) = &done.value;
        let credential = done.object(of_key).and_then(|key| Credential::try_from(key.clone()).ok());
        let tokens =
            session_of(done.object(of_session)).and_then(|session| session::tokens(session, &self.0.token_keys()));
        let made = credential.zip(tokens.map(|tokens| tokens.access));
        made.ok_or_else(|| Reason::Unavailable.because("there is no key for tokens"))
    }

    /// Ends all tokens of the person's key with this stored name, whoever has made it.
    pub async fn revoke_key(&self, session: &SessionEntry, name: &str) -> Result<Revoked, Refusal> {
        let done = self.change(|plan| {
            let holder = Holder::complete(plan, session)?;
            let state = plan.shared_state();
            let mut owned = state.owned_by(Kind::Credential, holder.stored_user.object.uid());
            let stored = owned.find(|it| it.object.name() == name && key::spec(&it.object).is_some());
            let stored = stored.ok_or_else(|| Reason::NotFound.because("you have no such key"))?;

            plan.record_as_self_service(holder.stored_user.object.name());
            // The plan takes the token from a key whose Session ends, and the history says so.
            state.owned_by(Kind::Session, stored.object.uid()).for_each(|of_token| plan.drop(of_token));
            if is_managed(&stored.object) {
                return Ok(Revoked::Kept);
            }
            plan.drop(stored);
            Ok(Revoked::Deleted)
        });
        Ok(done.await?.value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_label_yields_a_valid_name_in_the_team_of_its_user() {
        let long = "a very long label of a key, longer than any name";
        for (label, start) in [
            ("My laptop", "personal-my-laptop-"),
            ("--a.b--", "personal-a-b-"),
            ("ノート", "personal-"),
            ("", "personal-"),
            (long, "personal-a-very-long-label"),
        ] {
            let name = stored_name(label, "ann.red");
            assert!(name.starts_with(start) && name.ends_with(".red") && !name.contains("--"), "{name}");
            assert_eq!(name::violation(Kind::Credential, &name), None, "{name}");
        }
    }
}
