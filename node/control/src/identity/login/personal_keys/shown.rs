//! A person's keys as the API returns them and the portal shows them.

use std::sync::Arc;

use octelium_actors::sessions::SessionEntry;
use octelium_api::{
    compose::key::{access, called},
    control::{ListOwnKeysResponse, OwnKey, Snippet, own_key::State},
    core::Credential,
    team::covers,
};

use crate::{
    change::{clock::Now, plan::key},
    identity::{
        auth::credential::is_expired,
        login::{Address, Logins, snippets},
    },
};

const LISTED_MAX: usize = 1_000;
/// Each Service of models takes a decision for each of them.
const SERVICES_WITH_SNIPPETS_MAX: usize = 4;

pub(super) fn has_expired(key: &Credential, now: Now) -> bool {
    key.spec.as_ref().is_some_and(|spec| is_expired(spec, now))
}

impl Logins {
    /// The keys of the Session's User. The caller decides whether it may see them.
    pub fn own_keys(&self, session: &SessionEntry) -> ListOwnKeysResponse {
        let all = self.keys(session);
        let keys = all.iter().take(LISTED_MAX).map(|key| self.own_key(session, key)).collect();
        ListOwnKeysResponse { keys, is_truncated: all.len() > LISTED_MAX }
    }

    pub(super) fn own_key(&self, session: &SessionEntry, key: &Credential) -> OwnKey {
        let metadata = key.metadata.clone().unwrap_or_default();
        let spec = key.spec.clone().unwrap_or_default();
        let status = key.status.clone().unwrap_or_default();
        let state = match () {
            () if has_expired(key, self.0.store.now()) => State::Expired,
            () if status.token_id.is_empty() => State::NoToken,
            () if status.is_locked => State::Locked,
            () if spec.is_disabled => State::Disabled,
            () => State::Active,
        };
        OwnKey {
            name: called(key).to_owned(),
            credential: metadata.name,
            uid: metadata.uid,
            is_personal: key::is_personal(key),
            state: state.into(),
            access: access(key, self.edition()),
            payer: session.user.group_names().find(|group| *group == spec.payer).unwrap_or_default().to_owned(),
            team: spec.team,
            rate_limit: spec.rate_limit,
            created_at: metadata.created_at,
            expires_at: spec.expires_at,
            last_used_at: status.last_used_at,
            snippets: Vec::new(),
        }
    }

    /// The same with code for those of its Services that the person may use.
    pub fn with_snippets(&self, session: &Arc<SessionEntry>, key: &Credential) -> OwnKey {
        let mut own = self.own_key(session, key);
        let access = own.access.clone().unwrap_or_default();
        for service in access.services.iter().take(SERVICES_WITH_SNIPPETS_MAX) {
            let Ok(route) = self.offered(session, service) else { continue };
            let team = session.principal.teams().find(|team| team.name == own.team);
            let of_team =
                team.and_then(|team| team.share(service)).map(|share| share.models.clone()).unwrap_or_default();

            let mut models = self.example_models(session, &route);
            models.retain(|model| covers(&access.models, &model.name) && covers(&of_team, &model.name));

            let list = if route.llm.is_some() { "models" } else { "" };
            let written = snippets::of(&route, &Address::of(self, &route), list, snippets::example(&models, ""));
            own.snippets.extend(written.into_iter().map(|snippet| Snippet {
                service: service.clone(),
                id: snippet.id.to_owned(),
                title: snippet.title.to_owned(),
                hint: snippet.hint.to_owned(),
                code: snippet.code,
            }));
        }
        own
    }
}
