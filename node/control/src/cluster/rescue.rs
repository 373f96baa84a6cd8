//! The way back in for whoever has a node's machine: root gets a new Credential, and what keeps it from using that is taken away.

use std::{sync::Arc, time::Duration};

use octelium_api::{
    Kind, Object,
    control::revision::Source,
    core::{Credential, User, session},
    duration, kubernetes, manifest, name,
};
use octelium_consensus::Stored;
use tonic::Code;
use uuid::Uuid;
use zeroize::Zeroizing;

use crate::{
    ClientInfo, Control, Error,
    change::{
        clock::Now,
        plan::{Actor, Author, Id, Plan},
        rejection::Rejection,
    },
    cluster::bootstrap,
    identity::{
        auth::{LoginError, generate, session as sessions},
        recovery::{CREDENTIAL_PREFIX, ROOT},
    },
};

/// A new Session lasts at least this long, so that there is time for some work.
const SESSION_AT_LEAST: Duration = Duration::from_secs(60 * 60);
/// How long it lasts if the settings would end it sooner.
const SESSION_LIFE: Duration = Duration::from_secs(24 * 60 * 60);

/// What a rescue made and changed.
pub struct Rescued {
    /// An authentication token of root.
    pub token: Zeroizing<String>,
    /// The Credential that it belongs to.
    pub credential: String,
    /// What was in the way and is no longer, a sentence each.
    pub changes: Vec<String>,
    /// The policies that were taken off, as YAML.
    pub detached: String,
    /// Whose policies still decide about root's calls, with their names.
    pub governing: Vec<String>,
}

/// What the plan found, beside the token.
#[derive(Default)]
struct Findings {
    changes: Vec<String>,
    detached: String,
    governing: Vec<String>,
}

impl Control {
    /// Makes a new authentication token for the User `root`, and makes root able to log in with it: a root that is gone, disabled or locked, or
    /// whose Sessions wouldn't begin, is mended. `detach_policies`: nor do policies stand in its way that aren't its Credential's own.
    ///
    /// `by`: who asks, for the metadata of what is changed.
    ///
    /// # Errors
    /// If the change can't be committed.
    pub async fn rescue(&self, by: &str, detach_policies: bool) -> Result<Rescued, Error> {
        let keys = self.token_keys();
        let actor =
            Actor { operation: format!("rescue by {by}"), author: Author::new(Source::Rescue, by), ..Actor::default() };
        let done = self.inner.store.change(&actor, |plan| {
            let planned = rescue(plan, new_credential(plan.now()), detach_policies)?;
            // Logged before the change is made: the caller may not get the answer, and nothing else records which
            // policies are taken off.
            let Findings { changes, detached, .. } = &planned.1;
            tracing::warn!(
                by,
                changes = changes.join("; "),
                detached,
                "the User root will get a new authentication token"
            );
            Ok::<_, Rejection>(planned)
        });
        let done = done.await.map_err(|rejection| Error::Rejected(rejection.to_string()))?;
        let (id, Findings { changes, detached, governing }) = &done.value;
        let (credential, token) = match done.object(id) {
            Some(Object::Credential(credential)) => (credential, generate::mint(credential, &keys)),
            _ => return Err(Error::Rejected("the new Credential is gone already".to_owned())),
        };
        let token = token.ok_or_else(|| Error::Rejected("no key that signs tokens can be used".to_owned()))?;
        Ok(Rescued {
            token: token.into(),
            credential: credential.metadata.as_ref().map(|metadata| metadata.name.clone()).unwrap_or_default(),
            changes: changes.clone(),
            detached: detached.clone(),
            governing: governing.clone(),
        })
    }
}

pub(crate) fn new_credential(now: Now) -> Credential {
    let suffix = Uuid::new_v4().simple().to_string();
    bootstrap::root_credential(&format!("{CREDENTIAL_PREFIX}{}", &suffix[..8]), now)
}

/// Creates a [`new_credential`] whose token was handed out before, and makes root able to log in with it.
pub(crate) fn admit(plan: &mut Plan, credential: Credential) -> Result<(), Rejection> {
    rescue(plan, credential, false).map(drop)
}

fn rescue(plan: &mut Plan, mut credential: Credential, detach_policies: bool) -> Result<(Id, Findings), Rejection> {
    let mut found = Findings::default();
    let stored = plan.state().by_name(Kind::User, ROOT).cloned();
    let mut root = match stored.as_ref().map(|stored| &stored.object) {
        Some(Object::User(root)) => root.clone(),
        _ => {
            found.changes.push("the User root was missing, and is created again".to_owned());
            bootstrap::root()
        }
    };
    enable(&mut root, &mut found);
    govern(plan, &mut root, detach_policies, &mut found);

    make_room(plan, &mut root, &credential, &mut found)?;
    match &stored {
        None => drop(plan.make(root)),
        Some(stored) if stored.object != Object::from(root.clone()) => found.mend(plan, stored, root.into()),
        Some(_) => {}
    }
    plan.derive_credential(&mut credential);
    Ok((plan.make(credential), found))
}

fn enable(root: &mut User, found: &mut Findings) {
    let spec = root.spec.get_or_insert_default();
    if std::mem::take(&mut spec.is_disabled) {
        found.changes.push("the User root was disabled, and is enabled".to_owned());
    }
    if root.status.as_mut().is_some_and(|status| std::mem::take(&mut status.is_locked)) {
        found.changes.push("the User root was locked, and is unlocked".to_owned());
    }
}

/// Finds the policies that decide about root's calls, apart from those of its Credential and of the API's own Service,
/// which nobody can change. Takes them off if `detach_policies`.
fn govern(plan: &mut Plan, root: &mut User, detach_policies: bool, found: &mut Findings) {
    let is_governing =
        |object: &Object| !(object.attached_policies().is_empty() && object.inline_policies().is_empty());
    let state = plan.state().clone();
    let config = state.by_name(Kind::ClusterConfig, name::CLUSTER_CONFIG);
    if let Some(stored) = config
        && is_governing(&stored.object)
        && let Object::ClusterConfig(mut config) = stored.object.clone()
    {
        match config.spec.as_mut().and_then(|spec| spec.authorization.take()) {
            Some(authorization) if detach_policies => {
                found.take_off("ClusterConfig", &stored.object, &manifest::message_to_yaml(&authorization));
                if authorization.explicit_administrators {
                    config.spec.get_or_insert_default().authorization.get_or_insert_default().explicit_administrators =
                        true;
                }
                found.mend(plan, stored, config.into());
            }
            _ => found.governing.push(format!("the ClusterConfig ({})", names(&stored.object))),
        }
    }
    let own = Object::from(root.clone());
    let spec = root.spec.get_or_insert_default();
    if is_governing(&own) {
        match spec.authorization.take_if(|_| detach_policies) {
            Some(authorization) => {
                found.take_off("User root", &own, &manifest::message_to_yaml(&authorization));
            }
            None => found.governing.push(format!("the User root ({})", names(&own))),
        }
    }
    // A Group's policies hold for its other Users too. So they stay, and root leaves the Group.
    spec.groups.retain(|group| {
        let names = match state.by_name(Kind::Group, group) {
            Some(stored) if !is_governing(&stored.object) => return true,
            Some(stored) => names(&stored.object),
            // Nothing is allowed to Users of such a Group.
            None => "unknown: the Group is missing".to_owned(),
        };
        match detach_policies {
            true => {
                found.changes.push(format!("the User root has left the Group {group}, which has policies ({names})"))
            }
            false => found.governing.push(format!("the Group {group} ({names})")),
        }
        !detach_policies
    });
}

impl Findings {
    /// Replaces a resource. If more than its status changes it is taken from Kubernetes, which would undo the change.
    fn mend(&mut self, plan: &mut Plan, stored: &Arc<Stored>, mut mended: Object) {
        let mut before = stored.object.clone();
        before.set_status_of(&mended);
        if let Some(owner) = kubernetes::owner(&before).filter(|_| before != mended) {
            let (kind, name) = (before.kind(), before.name());
            self.changes.push(format!("the {kind} {name} no longer follows the Kubernetes object {owner}"));
            kubernetes::disown(&mut mended);
        }
        plan.edit(stored, mended);
    }

    fn take_off(&mut self, of: &str, object: &Object, yaml: &str) {
        self.changes.push(format!("the policies of the {of} were taken off ({})", names(object)));
        self.detached.push_str(&format!("# {of}, spec.authorization\n{yaml}"));
    }
}

/// Which policies a resource has, briefly.
fn names(object: &Object) -> String {
    let inline = match object.inline_policies().len() {
        0 => None,
        1 => Some("1 inline".to_owned()),
        more => Some(format!("{more} inline")),
    };
    object.attached_policies().iter().cloned().chain(inline).collect::<Vec<_>>().join(", ")
}

/// Makes sure that the next log-in gets a usable Session, by making one that isn't kept.
fn make_room(plan: &mut Plan, root: &mut User, credential: &Credential, found: &mut Findings) -> Result<(), Rejection> {
    let mut oldest = oldest_sessions(plan, root).into_iter();
    let mut ended = 0;
    let session = loop {
        let client = ClientInfo::default();
        let kind = session::status::Type::Client;
        let new = sessions::New {
            user: root,
            by: sessions::By::Credential(credential),
            kind,
            scopes: Vec::new(),
            life_max: None,
            client: &client,
        };
        match (sessions::make(plan, new), oldest.next()) {
            (Ok(session), _) => break session,
            (Err(LoginError::TooManySessions { .. }), Some(stored)) => {
                plan.drop(&stored);
                ended += 1;
            }
            (Err(LoginError::Rejected(rejection)), _) => return Err(rejection),
            (Err(_), _) => return Err(Rejection::new(Code::FailedPrecondition, "the User root can't have a Session")),
        }
    };
    if ended > 0 {
        found
            .changes
            .push(format!("the User root had all the Sessions that it may have: {ended} ended, the oldest first"));
    }
    let spec = session.spec.unwrap_or_default();
    let settings = &mut root.spec.get_or_insert_default().session;
    if spec.state() != session::spec::State::Active {
        settings.get_or_insert_default().default_state = session::spec::State::Active.into();
        found
            .changes
            .push("Sessions of the User root would have waited for approval, and are active at once".to_owned());
    }
    let needed = plan.now().later(SESSION_AT_LEAST);
    if spec.expires_at.is_none_or(|expires| expires.seconds < needed.seconds) {
        settings.get_or_insert_default().client_duration = Some(duration::from_std(SESSION_LIFE));
        found.changes.push("Sessions of the User root would have been over within the hour, and last a day".to_owned());
    }
    Ok(())
}

/// Root's live Sessions, ordered by their last authentication, oldest first.
fn oldest_sessions(plan: &Plan, root: &User) -> Vec<Arc<Stored>> {
    let uid = root.metadata.as_ref().map_or("", |metadata| &metadata.uid);
    let last = |stored: &Stored| match &stored.object {
        Object::Session(session) if sessions::is_live(session, plan.now()) && !sessions::is_task(session) => {
            let authentication = session.status.as_ref().and_then(|status| status.authentication.as_ref());
            Some(authentication.and_then(|last| last.set_at.as_ref()).map_or(0, |at| at.seconds))
        }
        _ => None,
    };
    let owned = plan.state().owned_by(Kind::Session, uid);
    let mut live: Vec<_> = owned.filter_map(|stored| Some((last(stored)?, stored.clone()))).collect();
    live.sort_by_key(|(last, _)| *last);
    live.into_iter().map(|(_, stored)| stored).collect()
}
