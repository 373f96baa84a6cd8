//! What a change means for the tokens of Credentials: an API key and its Sessions always agree.

use std::sync::Arc;

use octelium_actors::sessions::table::key_of;
use octelium_api::{
    Kind, Object,
    core::{Credential, credential},
};
use octelium_consensus::Stored;

use super::{Id, Plan, Put, Step, key};

impl Plan {
    /// Adds what follows from the Credentials that an administrator wrote, and from the Sessions that end.
    pub(super) fn follow_credentials(&mut self) {
        for id in self.order.clone() {
            match self.steps.get(&id) {
                Some(Step::Put(put)) if put.by_hand => {
                    let Object::Credential(credential) = &put.object else { continue };
                    let before = put.before.as_ref().and_then(|stored| match &stored.object {
                        Object::Credential(before) => before.spec.clone(),
                        _ => None,
                    });
                    let credential = credential.clone();
                    match (key::is_key(&credential), before) {
                        (_, before) if before == credential.spec => {}
                        (true, None) => self.restore_session(&credential),
                        (true, Some(_)) => self.update_sessions(&id, &credential),
                        (false, Some(before)) => self.note_token_end(&id, &before),
                        (false, None) => {}
                    }
                }
                Some(Step::Delete(delete)) => self.forget_token(&delete.before.clone()),
                _ => {}
            }
        }
    }

    /// A backup has no Sessions. A new key has a token only if it comes from one.
    fn restore_session(&mut self, key: &Credential) {
        let token = key.status.as_ref().map_or("", |status| &status.token_id);
        let owner = key.spec.as_ref().and_then(|spec| self.by_name(Kind::User, &spec.user));
        if let Some(Object::User(owner)) = owner
            && !token.is_empty()
            && self.state.get(Kind::Session, token).is_none()
        {
            let object = key::session_of(self, key, owner).into();
            self.insert(Put { path: String::new(), before: None, object, secret: None, by_hand: false });
        }
    }

    pub(super) fn update_sessions(&mut self, id: &Id, key: &Credential) {
        for stored in self.state.clone().owned_by(Kind::Session, &id.1) {
            self.amend(stored, |object| {
                if let Object::Session(session) = object {
                    key::follow(session, key);
                }
            });
        }
    }

    /// A key whose Session ends has no token any more. Otherwise a restore would bring a revoked key back.
    fn forget_token(&mut self, deleted: &Stored) {
        let Object::Session(session) = &deleted.object else { return };
        let uid = session.status.as_ref().and_then(key_of);
        let Some(stored) = uid.and_then(|uid| self.state.get(Kind::Credential, uid)).cloned() else { return };
        self.amend(&stored, |object| {
            if let Object::Credential(Credential { status: Some(status), .. }) = object
                && status.token_id == deleted.object.uid()
            {
                status.token_id.clear();
            }
        });
    }

    /// A token to log in with keeps the end that its Credential had when it was made.
    fn note_token_end(&mut self, id: &Id, before: &credential::Spec) {
        if let Some(Step::Put(put)) = self.steps.get_mut(id)
            && let Object::Credential(Credential { spec: Some(spec), status: Some(status), .. }) = &mut put.object
            && spec.r#type() != credential::spec::Type::AccessToken
            && !status.token_id.is_empty()
            && before.expires_at.is_some_and(|old| spec.expires_at.is_none_or(|new| new.seconds > old.seconds))
        {
            status.token_expires_at = status.token_expires_at.or(before.expires_at);
        }
    }

    /// Changes a stored resource, beside whatever else the plan does to it.
    fn amend(&mut self, stored: &Arc<Stored>, change: impl FnOnce(&mut Object)) {
        match self.steps.get_mut(&(stored.object.kind(), stored.object.uid().to_owned())) {
            Some(Step::Put(put)) => change(&mut put.object),
            Some(Step::Delete(_)) => {}
            None => {
                let mut object = stored.object.clone();
                change(&mut object);
                if object != stored.object {
                    self.edit(stored, object);
                }
            }
        }
    }
}
