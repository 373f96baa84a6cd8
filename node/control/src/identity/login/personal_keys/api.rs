//! The methods of the API about the caller's keys: who may call them, and which key a name means.

use std::sync::Arc;

use octelium_actors::sessions::SessionEntry;
use octelium_api::{
    compose::key::{called, given_name},
    control::{CreatePersonalKeyRequest, CreatePersonalKeyResponse, ListOwnKeysResponse, OwnKey, RevokeOwnKeyResponse},
    core::{Credential, user},
    text::{invisible, shorten},
};
use tonic::{Code, Status};

use super::{Namesake, Revoked, answers_to, display_name, shown::has_expired};
use crate::{
    change::{
        plan::Actor,
        rejection::{Rejection, Violation},
    },
    identity::login::{Logins, Reason, Refusal},
};

/// The most bytes of a caller's text that an error repeats.
const QUOTED_BYTES_MAX: usize = 100;
/// The most keys of one name that an error lists.
const NAMESAKES_MAX: usize = 8;

/// The caller of a method that shows keys.
fn viewer(actor: &Actor) -> Result<Arc<SessionEntry>, Rejection> {
    let rights = actor.rights();
    let session = rights.require_person()?;
    rights.require_own()?;
    Ok(session)
}

/// The caller of a method that changes keys. A program's keys are its administrators' business.
fn person(actor: &Actor) -> Result<Arc<SessionEntry>, Rejection> {
    let session = actor.rights().require_person()?;
    if session.user.kind != user::spec::Type::Human {
        let message = "only people make and revoke their own keys; ask an administrator to run `octeliumctl create key` or \
                       `octeliumctl delete key`";
        return Err(Rejection::new(Code::PermissionDenied, message));
    }
    // What a person has let a client do doesn't include this.
    if !session.scopes.is_empty() || session.status().is_some_and(|status| status.oauth_client.is_some()) {
        let message = "this Session is limited to a scope or a client; run `octeliumctl login` without --scope";
        return Err(Rejection::new(Code::PermissionDenied, message));
    }
    Ok(session)
}

/// The causes of refusals about keys concern only their caller, who reads no page with a next step.
fn told(refusal: Refusal) -> Status {
    let (code, message) = match (refusal.code, refusal.reason) {
        (Some(code), _) => (code, refusal.cause),
        (None, Reason::NotOffered | Reason::NotAdmitted) => (Code::PermissionDenied, refusal.cause),
        (None, Reason::LimitReached) => (Code::FailedPrecondition, refusal.cause),
        (None, Reason::ProofNeeded) => {
            let message = "a new key needs a log-in from the last 10 minutes, with your second factor if you have one";
            (Code::PermissionDenied, message.to_owned())
        }
        (None, _) => return refusal.into(),
    };
    let reason = if refusal.code.is_some() { "" } else { refusal.reason.text() };
    Rejection::from(Violation { reason, ..Violation::coded(code, "", message) }).into()
}

/// What names only this key, where another has its name.
fn handle(key: &Credential) -> &str {
    let Some(metadata) = &key.metadata else { return "" };
    if given_name(key).is_some() { &metadata.name } else { &metadata.uid }
}

impl Logins {
    /// The one key of the person that they may mean. To revoke the wrong one would leave a lost key working.
    async fn find_key(&self, session: &SessionEntry, name: &str) -> Result<Credential, Rejection> {
        self.0.store.catch_up().await?;
        let mut found = self.keys(session);
        found.retain(|key| answers_to(key, name));

        let now = self.0.store.now();
        if found.iter().any(|key| !has_expired(key, now)) {
            found.retain(|key| !has_expired(key, now));
        }
        if let [first, _, ..] = found.as_slice() {
            let handles = Vec::from_iter(found.iter().take(NAMESAKES_MAX).map(handle)).join("`, `");
            let message = format!("you have {} keys `{}`; name one of `{handles}`", found.len(), called(first));
            return Err(Rejection::new(Code::FailedPrecondition, message));
        }

        found.pop().ok_or_else(|| {
            let name = shorten(name, QUOTED_BYTES_MAX);
            let message = format!("you have no key `{name}`; `octeliumctl get keys --mine` lists yours");
            Rejection::new(Code::NotFound, message)
        })
    }

    pub(crate) async fn create_personal_key(
        &self,
        actor: &Actor,
        request: &CreatePersonalKeyRequest,
    ) -> Result<CreatePersonalKeyResponse, Status> {
        let session = person(actor)?;
        let name = &request.name;
        // A command line reads `a/b` as a kind and a name.
        if name.is_empty() || display_name(name) != *name || name.contains('/') || invisible(name).next().is_some() {
            let message = "must be 1 to 100 bytes of visible text without `/`, and without a space at either end";
            return Err(Rejection::at("name", message).into());
        }

        let (key, token) = self.create_key(&session, request, Namesake::Refuse).await.map_err(told)?;
        Ok(CreatePersonalKeyResponse { key: Some(self.with_snippets(&session, &key)), token })
    }

    pub(crate) async fn list_own_keys(&self, actor: &Actor) -> Result<ListOwnKeysResponse, Status> {
        let session = viewer(actor)?;
        self.0.store.catch_up().await?;
        Ok(self.own_keys(&session))
    }

    pub(crate) async fn get_own_key(&self, actor: &Actor, name: &str) -> Result<OwnKey, Status> {
        let session = viewer(actor)?;
        let key = self.find_key(&session, name).await?;
        Ok(self.with_snippets(&session, &key))
    }

    pub(crate) async fn revoke_own_key(&self, actor: &Actor, name: &str) -> Result<RevokeOwnKeyResponse, Status> {
        let session = person(actor)?;
        let key = self.find_key(&session, name).await?;
        let key = self.own_key(&session, &key);
        let revoked = self.revoke_key(&session, &key.credential).await.map_err(told)?;
        Ok(RevokeOwnKeyResponse { key: Some(key), is_deleted: revoked == Revoked::Deleted })
    }
}
