//! Starts and renews the tasks that are [browsers' tokens](octelium_actors::sessions::voice).

use std::{sync::Arc, time::Duration};

use octelium_actors::sessions::{
    SessionEntry,
    voice::{RENEW_BEFORE_SECONDS, Secret, SecretRequest},
};
use octelium_api::{
    Kind, Object,
    control::CreateTaskRequest,
    core::{Session, session::status::Task},
};
use prost_types::Timestamp;
use tonic::Code;

use super::{
    Parent, grant, limits, may_start,
    seeker::session_ended,
    start::{Lifetimes, commit},
};
use crate::{
    ClientInfo, Control,
    change::{plan::Actor, rejection::Rejection},
    identity::{auth::session::lives, login::CallingToken},
};

/// Lets a conversation that begins in the token's last second connect, and then renew the task.
const GRACE: Duration = Duration::from_secs(30);
const RENEWAL_SECONDS: i64 = 180;
/// How long conversations can outlast their token. OpenAI ends each after an hour.
const CONVERSATION_MAX: Duration = Duration::from_secs(60 * 60);

impl Control {
    /// Starts a task of `session`, which has shown the token with the ID `token`. The Service has allowed the request.
    ///
    /// # Errors
    /// If the Session can start no further task, or without a quorum.
    pub async fn create_client_secret(
        &self,
        session: Arc<SessionEntry>,
        token: u128,
        from: &ClientInfo,
        request: SecretRequest,
    ) -> Result<Secret, Rejection> {
        let inner = &*self.inner;
        inner.store.catch_up_views().await?;
        let parent = if session.bearer.is_some() {
            Parent { session, token }
        } else {
            Parent::of(inner, CallingToken { session: session.uid, id: token }).ok_or_else(session_ended)?
        };
        if !may_start(inner, &parent.session, from) {
            let message = "a client secret is a task, and a policy denies you CreateTask";
            return Err(Rejection::new(Code::PermissionDenied, message));
        }
        // Its settings can make it many times as large as other tasks.
        limits::check_memory(&inner.store.state())?;

        let SecretRequest { service, models, voice_session, life } = request;
        let wanted = CreateTaskRequest {
            name: "voice".to_owned(),
            services: vec![service],
            models,
            ..CreateTaskRequest::default()
        };
        let task = Task { voice_session, ..grant::of(&parent.session, &wanted)? };
        let lifetimes = |now_unix: i64| {
            let most = grant::life(&parent, 0, now_unix)?.min(life + CONVERSATION_MAX);
            Ok(Lifetimes { token: most.min(life), task: most.min(life + GRACE), renewable: Some(most) })
        };

        let started = commit(inner, &parent, task, &[], &lifetimes).await?;
        Ok(Secret { task: started.entry, token: started.access_token })
    }

    /// Gives the task with this ID more time, if it is about to end and may have more.
    ///
    /// # Errors
    /// Without a quorum.
    pub async fn renew_client_secret(&self, id: &str) -> Result<(), Rejection> {
        // Changes are planned one by one, and each conversation keeps asking in a task's last minute.
        let store = &self.inner.store;
        if store
            .state()
            .row(Kind::Session, id)
            .is_none_or(|row| renewed(&row.read().object, store.now().unix()).is_none())
        {
            return Ok(());
        }

        let actor = Actor { operation: "task".to_owned(), ..Actor::default() };
        let renewing = store.change(&actor, |plan| {
            let before = plan.state().get(Kind::Session, id).cloned().ok_or_else(session_ended)?;
            if let Some(session) = renewed(&before.object, plan.now().unix()) {
                plan.edit(&before, session);
            }
            Ok::<_, Rejection>(())
        });
        renewing.await.map(drop)
    }
}

fn renewed(task: &Object, now_unix: i64) -> Option<Session> {
    let Object::Session(mut session) = task.clone() else { return None };
    let authentication = session.status.as_ref()?.authentication.as_ref()?;
    let (_, renewable_seconds) = lives(authentication);
    let end_unix = (now_unix + RENEWAL_SECONDS).min(authentication.set_at?.seconds + renewable_seconds);

    let expires = session.spec.as_mut()?.expires_at.as_mut()?;
    let is_due = (1..=RENEW_BEFORE_SECONDS).contains(&(expires.seconds - now_unix));
    if !is_due || end_unix <= expires.seconds {
        return None;
    }
    *expires = Timestamp { seconds: end_unix, nanos: 0 };
    Some(session)
}
