//! API keys that people make for themselves, for chosen Services.

use std::time::Duration;

use octelium_actors::{
    login::{edition, settings},
    sessions::SessionEntry,
};
use octelium_api::{
    Kind, Object,
    core::{
        Credential, Scope, credential,
        scope::{self, service::Filter},
    },
    duration,
    edition::Edition,
    level::Level,
    meta::Metadata,
    name,
};
use octelium_consensus::State;
use uuid::Uuid;

use super::{Holder, Logins, Reason, Refusal, factors::display_name};
use crate::{
    change::{plan::key, random},
    identity::auth::{credential::session_of, generate, session},
};

const PER_USER_MAX: usize = 32;
const SERVICES_MAX: usize = 64;

fn life(state: &State) -> Option<Duration> {
    duration::to_std(settings(state)?.authentication.as_ref()?.personal_key_duration.as_ref()?)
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

    /// Returns the key's token. `services` are stored names, `payer` is a Group or empty, and `team` one of the User's or empty.
    pub async fn create_key(
        &self,
        session: &SessionEntry,
        label: &str,
        services: &[&str],
        payer: &str,
        team: &str,
    ) -> Result<String, Refusal> {
        if !(1..=SERVICES_MAX).contains(&services.len()) || !services.iter().all(|service| name::is_service(service)) {
            return Err(Reason::Invalid.because(format!("a key needs 1 to {SERVICES_MAX} Services")));
        }
        if !payer.is_empty() && session.user.group_names().all(|group| group != payer) {
            return Err(Reason::Invalid.because("the payer must be one of the User's Groups"));
        }
        if !team.is_empty() && session.principal.teams().all(|own| own.name != team) {
            return Err(Reason::Invalid.because("the team must be one of the User's"));
        }
        let done = self.change(|plan| {
            let life =
                life(plan.state()).ok_or_else(|| Reason::NotOffered.because("`personalKeyDuration` isn't set"))?;
            let holder = Holder::complete(plan, session)?.recent(plan.now())?;
            session::check_team(plan.state(), &holder.user).map_err(|cause| Reason::Blocked.because(cause))?;
            if keys_of(plan.state(), session).iter().filter(|key| key::is_personal(key)).count() >= PER_USER_MAX {
                return Err(Reason::LimitReached.because(format!("the User has {PER_USER_MAX} personal keys")));
            }
            let mut status =
                credential::Status { scopes: services.iter().copied().map(scope_of).collect(), ..Default::default() };
            generate::renew(&mut status, plan);
            // That of a team's person is the team's, whose owners see it and whose quota counts it.
            let name =
                name::Derived::new("personal").beside(&session.user.reference.name).with(&random::alphanumeric(10));
            let uid = Uuid::new_v4().to_string();
            let mut credential = Credential {
                metadata: Some(Metadata { name, uid, display_name: display_name(label), ..Metadata::default() }),
                spec: Some(credential::Spec {
                    r#type: credential::spec::Type::ApiKey.into(),
                    user: session.user.reference.name.clone(),
                    payer: payer.to_owned(),
                    team: team.to_owned(),
                    // Its scopes keep it from the control API anyway, also on older nodes.
                    without_roles: plan.state().level() >= Level::MEMBERS,
                    expires_at: Some(plan.now().later(life)),
                    ..credential::Spec::default()
                }),
                status: Some(status),
                ..Credential::default()
            };
            plan.derive_credential(&mut credential);
            plan.record_as_self_service(holder.stored_user.object.name());
            plan.make(credential.clone());
            Ok(plan.make(key::session_of(plan, &credential, &holder.user)))
        });
        let done = done.await?;
        let tokens =
            session_of(done.object(&done.value)).and_then(|session| session::tokens(session, &self.0.token_keys()));
        tokens.map(|tokens| tokens.access).ok_or_else(|| Reason::Unavailable.because("there is no key for tokens"))
    }

    pub async fn delete_key(&self, session: &SessionEntry, name: &str) -> Result<(), Refusal> {
        let done = self.change(|plan| {
            let (holder, state) = (Holder::complete(plan, session)?, plan.state().clone());
            let mut owned = state.owned_by(Kind::Credential, holder.stored_user.object.uid());
            let key = owned.find(|it| {
                it.object.name() == name && matches!(&it.object, Object::Credential(key) if key::is_personal(key))
            });
            let key = key.ok_or_else(|| Reason::NotFound.because("you have no such personal key"))?;
            plan.record_as_self_service(holder.stored_user.object.name());
            state.owned_by(Kind::Session, key.object.uid()).chain([key]).for_each(|stored| plan.drop(stored));
            Ok(())
        });
        done.await.map(drop)
    }
}
