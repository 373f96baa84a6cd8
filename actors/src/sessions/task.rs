//! A task is a Session that another one has started. Its entry is made from its parent's, whenever either changes, so it never
//! has more than that has now.

use std::sync::Arc;

use octelium_api::{
    Object,
    core::{
        Session,
        session::{self, spec::State, status},
    },
    marks,
    meta::Metadata,
};
use octelium_policy::digest;
use prost_types::Timestamp;
use serde_json::{Value, json};
use uuid::Uuid;

use super::{
    SessionEntry, Standing,
    entry::CredentialState,
    key_uses::Key,
    table::{device_entry, live_tokens},
};
use crate::{
    router::models::{TokenLimit, budget},
    subject::Resource,
};

/// The most tasks in a chain.
pub const DEPTH_MAX: usize = 3;

/// One task of a chain.
pub struct TaskLink {
    /// The uid of its Session.
    pub uid: u128,
    /// The same as text.
    pub id: Box<str>,
    /// Its name and its own limits.
    pub grant: status::Task,
    /// Its own end, in seconds of Unix time. An ancestor's may come sooner.
    pub expires_unix: i64,
    /// Its own budget.
    pub limit: Option<Arc<TokenLimit>>,
    /// Taken out of `grant`, which lists and rules show.
    pub(super) voice_session: Option<Box<str>>,
}

impl TaskLink {
    /// `ctx.session.status.task`. Any task may call itself `voice`, so rules know a client secret by a stand-in for its settings.
    pub(crate) fn for_rules(&self) -> status::Task {
        let stand_in = if self.voice_session.is_some() { "{}" } else { "" };
        status::Task { voice_session: stand_in.to_owned(), ..self.grant.clone() }
    }
}

/// What the entry of a task has beyond others.
pub struct TaskEntry {
    chain: Box<[Arc<TaskLink>]>,
    root: Arc<SessionEntry>,
    /// Keeps it in the cache, whose invalidation leads from there to this task.
    _parent: Arc<SessionEntry>,
    /// Those of the outermost task.
    pub(crate) marks: Arc<[status::MarkSource]>,
    /// A digest of the versions of the chain's Sessions, and of whether their actors have left.
    pub(crate) version: u32,
    /// Whether the actor of a task in the chain is locked, disabled or deleted.
    pub(super) has_actor_left: bool,
}

impl SessionEntry {
    /// Its chain of tasks, the outermost first and itself last. It is empty if the Session is no task.
    #[inline]
    pub fn tasks(&self) -> &[Arc<TaskLink>] {
        self.task.as_ref().map_or(&[], |task| &task.chain)
    }

    /// The Session that has started its outermost task, or itself if it is no task.
    #[inline]
    pub fn root(&self) -> &Self {
        self.task.as_ref().map_or(self, |task| &task.root)
    }

    /// The uid of [`Self::root`].
    #[inline]
    pub fn root_uid(&self) -> u128 {
        self.root().uid
    }

    /// What a task stores of the token with which this Session starts it.
    pub fn parent_token(&self, token: u128) -> status::ParentToken {
        match &self.bearer {
            Some(bearer) => bearer.to_parent_token(self.expires_unix),
            None => status::ParentToken { id: Uuid::from_u128(token).to_string(), ..Default::default() },
        }
    }

    /// A task's `act` claim, with those of its ancestors nested in it (RFC 8693, 4.1).
    pub fn act(&self) -> Option<Value> {
        let mut act = None;
        for link in self.tasks() {
            let mut own = json!({ "sub": &*link.id, "sid": &*link.id, "task": link.grant.name });
            if let Some(actor) = &link.grant.actor_ref {
                own["sub"] = json!(actor.uid);
                own["preferred_username"] = json!(actor.name);
            }
            if let Some(earlier) = act {
                own["act"] = earlier;
            }
            act = Some(own);
        }
        act
    }
}

/// A task of `parent` without limits of its own. It is never stored, and has no token. `None` if the chain would be too long.
pub fn assumed(parent: &Arc<SessionEntry>, name: &str) -> Option<Arc<SessionEntry>> {
    let task =
        status::Task { name: name.to_owned(), parent_ref: Some((*parent.reference).clone()), ..Default::default() };
    let mut status = session::Status { task: Some(task), ..Default::default() };
    marks::copy(parent.status()?, &mut status);
    let expires_at = Some(Timestamp { seconds: parent.expires_unix, nanos: 0 });
    // Whoever may read the parent may read this one, and rights go by the name.
    let (uid, name) = (Uuid::new_v4().to_string(), parent.reference.name.clone());
    let object = Object::Session(Session {
        metadata: Some(Metadata { uid, name, ..Metadata::default() }),
        spec: Some(session::Spec { state: State::Active.into(), expires_at, ..Default::default() }),
        status: Some(status),
        ..Session::default()
    });
    entry(parent, &object, Standing::Good, parent.index)
}

/// The entry of the task `object`, whose `actor` counts as good if it has none. `None` if the chain would be too long.
pub(super) fn entry(
    parent: &Arc<SessionEntry>,
    object: &Object,
    actor: Standing,
    index: u64,
) -> Option<Arc<SessionEntry>> {
    let Object::Session(Session { spec: Some(spec), status: Some(status), .. }) = object else { return None };
    let grant = status.task.as_ref().filter(|_| parent.tasks().len() < DEPTH_MAX)?;
    let (uid, expires_unix) = (Uuid::parse_str(object.uid()).ok()?.as_u128(), spec.expires_at?.seconds);
    let link = TaskLink {
        uid,
        id: object.uid().into(),
        grant: status::Task { voice_session: String::new(), ..grant.clone() },
        expires_unix,
        limit: budget::of_task(grant),
        voice_session: (!grant.voice_session.is_empty()).then(|| grant.voice_session.as_str().into()),
    };
    let task = TaskEntry {
        chain: parent.tasks().iter().cloned().chain([Arc::new(link)]).collect(),
        root: parent.task.as_ref().map_or(parent, |task| &task.root).clone(),
        _parent: parent.clone(),
        marks: parent
            .task
            .as_ref()
            .map_or_else(|| Arc::from(status.mark_sources.as_slice()), |task| task.marks.clone()),
        version: digest([object.resource_version().as_bytes()])
            .wrapping_add(u32::from(!actor.is_good()))
            .wrapping_add(parent.task.as_ref().map_or(0, |task| task.version)),
        has_actor_left: !actor.is_good() || parent.task.as_ref().is_some_and(|task| task.has_actor_left),
    };
    let counted_session = parent.credential.counted_session.or(Some(parent.uid));
    Some(Arc::new(SessionEntry {
        uid,
        reference: object.reference().into(),
        user: parent.user.clone(),
        principal: parent.principal.of_task(),
        state: if parent.state == State::Active { spec.state() } else { parent.state },
        kind: status::Type::Clientless,
        expires_unix: expires_unix.min(parent.expires_unix),
        is_locked: parent.is_locked || status.is_locked,
        authenticator_action: parent.authenticator_action,
        scopes: parent.scopes.clone(),
        tokens: live_tokens(status),
        credential: CredentialState { counted_session, ..parent.credential.clone() },
        key: parent.key.as_ref().map(|key| Key::new(key.credential)),
        // Its uses are the root's.
        last_use: None,
        is_provider_off: parent.is_provider_off,
        device: parent.device.as_ref().and_then(|device| device_entry(device.device.stored())),
        connection: None,
        bearer: None,
        session: Resource::of_task(&task.root, &task.chain, &task.marks),
        task: Some(Box::new(task)),
        policies: parent.policies.clone(),
        reads: parent.reads,
        index,
        was_hit: false.into(),
    }))
}

#[cfg(test)]
mod tests {
    use octelium_consensus::Stored;
    use octelium_policy::Subject;

    use super::*;
    use crate::sessions::gate;

    fn object(uid: u128, status: session::Status) -> Object {
        let expires_at = Some(Timestamp { seconds: 1, nanos: 0 });
        Object::Session(Session {
            metadata: Some(Metadata { uid: Uuid::from_u128(uid).to_string(), ..Metadata::default() }),
            spec: Some(session::Spec { expires_at, ..Default::default() }),
            status: Some(status),
            ..Session::default()
        })
    }

    fn status_with(task: Option<&str>, mark: &str) -> session::Status {
        session::Status {
            task: task.map(|name| status::Task { name: name.to_owned(), ..Default::default() }),
            marks: vec![mark.to_owned()],
            mark_sources: vec![status::MarkSource { mark: mark.to_owned(), ..Default::default() }],
            ..Default::default()
        }
    }

    fn root_with(task: Option<&str>, mark: &str) -> Object {
        object(1, session::Status { total_connections: 7, ..status_with(task, mark) })
    }

    /// Checks `ctx.session` of the task `inner`, and of each Session above it.
    fn assert_chain(session: &Resource, mark: &str) {
        let mut next: Option<&dyn Subject> = Some(session);
        for task in [Some("inner"), Some("outer"), None] {
            let subject = next.unwrap();
            assert_eq!(*subject.value(), octelium_policy::Value::from_object(&root_with(task, mark)));
            next = subject.parent();
        }
        assert!(next.is_none());
    }

    #[test]
    fn tasks_share_their_roots_session_and_show_rules_their_own_limits_and_marks() {
        let stored = Arc::new(Stored { object: root_with(None, "of-root"), sealed: None, created_index: 1 });
        let root = Arc::new(SessionEntry { session: Resource::new(stored.clone()), ..gate::tests::session() });
        let outer = entry(&root, &object(2, status_with(Some("outer"), "of-outer")), Standing::Good, 0).unwrap();
        let inner = entry(&outer, &object(3, status_with(Some("inner"), "unused")), Standing::Good, 0).unwrap();
        for task in [&outer, &inner] {
            assert!(Arc::ptr_eq(task.session.stored(), &stored));
            assert_eq!(task.marks()[0].mark, "of-outer");
        }
        assert_chain(&inner.session, "of-outer");
        assert_chain(&inner.session.with_marks(&status_with(None, "assumed").mark_sources), "assumed");
    }
}
