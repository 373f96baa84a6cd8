//! Starts a task, in one log entry. Its Session holds only what narrows it: the view takes all rights from its parent.

use std::{sync::Arc, time::Duration};

use octelium_actors::sessions::SessionEntry;
use octelium_api::{
    Kind,
    control::{self, CreateTaskRequest},
    core::{
        Session,
        session::{
            Spec, Status,
            spec::State,
            status::{Authentication, MarkSource, Task, Type},
        },
    },
    duration, marks,
    meta::{Metadata, ObjectReference},
    scope::Lists,
};
use tokio::time::timeout;
use tonic::Code;
use uuid::Uuid;

use super::{
    describe, grant, limits,
    seeker::{live, session_ended},
};
use crate::{
    Inner,
    change::{
        plan::{Actor, Id, Plan, session_name},
        rejection::Rejection,
    },
    identity::{
        auth::{credential::session_of, session::tokens},
        caller_view::CallerView,
        login::CallingToken,
        marks::{MarkError, add, extend, resume},
        recovery,
    },
};

/// Beyond what every change waits for the views. To give up leaves a task whose token nobody has.
const ENTRY_WITHIN: Duration = Duration::from_secs(20);

/// The Session that starts a task.
pub(crate) struct Parent {
    pub session: Arc<SessionEntry>,
    /// The ID of the token that it has shown.
    pub token: u128,
}

impl Parent {
    /// The stored Session of an access token, if both are valid.
    pub fn of(inner: &Inner, token: CallingToken) -> Option<Self> {
        let session = live(inner, &Uuid::from_u128(token.session).to_string())?;
        session.accepts(token.id, inner.store.now().unix()).then_some(Self { session, token: token.id })
    }
}

pub(crate) struct Started {
    pub entry: Arc<SessionEntry>,
    pub task: control::Task,
    pub access_token: String,
}

/// How long the parts of a new task last.
#[derive(Clone, Copy)]
pub(super) struct Lifetimes {
    pub token: Duration,
    pub task: Duration,
    /// How long renewals can make the task last in all.
    pub renewable: Option<Duration>,
}

/// `CreateTask`.
pub(crate) async fn create(
    inner: &Inner,
    token: Option<CallingToken>,
    request: &CreateTaskRequest,
) -> Result<Started, Rejection> {
    inner.store.catch_up_views().await?;
    let parent = token.and_then(|token| Parent::of(inner, token)).ok_or_else(session_ended)?;
    start(inner, &parent, None, request).await
}

/// `agent` is the User that acts, if it has proven who it is. Callers have caught up with the leader.
pub(crate) async fn start(
    inner: &Inner,
    parent: &Parent,
    agent: Option<&ObjectReference>,
    request: &CreateTaskRequest,
) -> Result<Started, Rejection> {
    let grant = Task { actor_ref: agent.map(grant::lasting), ..grant::of(&parent.session, request)? };
    if !Lists::from(&grant).is_empty() {
        let view = CallerView::of(inner, parent.session.clone());
        let asked = grant.clone();
        let checked = inner.one_listing(move || grant::check(&view, &asked)).await;
        checked.map_err(|status| Rejection::new(status.code(), status.message()))??;
    }

    let lifetimes = |now_unix: i64| {
        let life = grant::life(parent, request.duration_seconds, now_unix)?;
        Ok(Lifetimes { token: life, task: life, renewable: None })
    };
    commit(inner, parent, grant, &request.resumes, &lifetimes).await
}

/// Stores a task, and waits for its entry. `lifetimes` gets the time of the start.
pub(super) async fn commit(
    inner: &Inner,
    parent: &Parent,
    grant: Task,
    resumes: &[String],
    lifetimes: &(dyn Fn(i64) -> Result<Lifetimes, Rejection> + Sync),
) -> Result<Started, Rejection> {
    let actor = Actor { operation: "task".to_owned(), ..Actor::default() };
    let starting = inner.store.change(&actor, |plan| {
        if recovery::is_closed(plan.state()) {
            return Err(Rejection::new(Code::Unavailable, "the cluster's keys are being replaced; try again"));
        }
        if parent.session.bearer.is_none() && plan.get(Kind::Session, &parent.session.reference.uid).is_none() {
            return Err(session_ended());
        }
        let life = lifetimes(plan.now().unix())?;
        limits::make_room(plan, &parent.session)?;
        let session = session(plan, parent, grant.clone(), life).ok_or_else(session_ended)?;
        let resumed = resume::marks_of(inner, plan, &parent.session.user.reference.uid, resumes)?;
        make_with_marks(inner, plan, &parent.session, session, &resumed)
            .map_err(|error| Rejection::new(Code::FailedPrecondition, error.to_string()))
    });
    let done = starting.await?;
    if timeout(ENTRY_WITHIN, inner.store.views.sessions.reached(done.index)).await.is_err() {
        return Err(Rejection::new(Code::Unavailable, "this node is too busy to start a task; try again"));
    }
    let entry = Uuid::try_parse(&done.value.1).ok().and_then(|uid| inner.store.views.sessions.get(uid.as_u128()));
    let task = entry.as_ref().and_then(|entry| describe(inner, entry));
    let tokens = session_of(done.object(&done.value)).and_then(|session| tokens(session, &inner.token_keys()));
    let unusable = || Rejection::new(Code::Unavailable, "the task's parent has changed meanwhile; try again");
    let ((entry, task), tokens) = entry.zip(task).zip(tokens).ok_or_else(unusable)?;
    let task = control::Task { has_resumed: !resumes.is_empty() && resume::is_available(inner), ..task };
    Ok(Started { entry, task, access_token: tokens.access })
}

/// Only the outermost task holds marks: those of its root, and those of the tasks that it or a descendant resumes.
fn make_with_marks(
    inner: &Inner,
    plan: &mut Plan,
    parent: &SessionEntry,
    mut session: Session,
    resumed: &[MarkSource],
) -> Result<Id, MarkError> {
    if let Some(outermost) = parent.tasks().first() {
        if !resumed.is_empty() {
            add(inner, plan, &outermost.id, resumed)?;
        }
        return Ok(plan.make(session));
    }

    let status = session.status.get_or_insert_default();
    if let Some(of_root) = session_of(plan.get(Kind::Session, &parent.reference.uid)).and_then(|it| it.status.as_ref())
    {
        marks::copy(of_root, status);
    }
    extend(status, resumed, plan.now().timestamp())?;

    let is_marked = !status.marks.is_empty();
    let id = plan.make(session);
    if is_marked {
        resume::keep(inner, plan, &id.1)?;
    }
    Ok(id)
}

fn session(plan: &Plan, parent: &Parent, grant: Task, life: Lifetimes) -> Option<Session> {
    let (user, now) = (&parent.session.user, plan.now());
    let authentication = Authentication {
        set_at: Some(now.timestamp()),
        token_id: Uuid::new_v4().to_string(),
        access_token_duration: Some(duration::from_std(life.token)),
        // Nobody gets that token, but the sweeper leaves a Session that could be refreshed.
        refresh_token_duration: life.renewable.map(duration::from_std),
        ..Authentication::default()
    };
    Some(Session {
        metadata: Some(Metadata { name: session_name(plan, user.resource()?), ..Metadata::default() }),
        spec: Some(Spec { expires_at: Some(now.later(life.task)), state: State::Active.into(), authorization: None }),
        status: Some(Status {
            user_ref: Some(grant::lasting(&user.reference)),
            r#type: Type::Clientless.into(),
            authentication: Some(authentication),
            total_authentications: 1,
            task: Some(grant),
            parent_token: Some(parent.session.parent_token(parent.token)),
            ..Status::default()
        }),
        ..Session::default()
    })
}
