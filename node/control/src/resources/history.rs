//! Who changed what. A *revision* is a sealed key that the command of its change writes, so it needs no command or stored form
//! of its own, and nodes that know nothing of it keep it all the same.

mod describe;
mod read;
mod rings;
mod rollback;

pub(crate) use octelium_api::control::revision::Source;
use octelium_api::{
    Kind,
    control::{Revision, RevisionChange, result::Operation},
};
use octelium_consensus::Write;

pub(crate) use self::{
    describe::describe,
    read::{get, list},
    rings::{PREFIX, keep},
    rollback::rollback,
};
use crate::{
    Control, Inner,
    change::{clock::Now, plan::Actor, rejection::Rejection, rights::Rights},
};

/// What an administrator can act on apart from resources.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Subject {
    Node,
    RateLimit,
    Connection,
    Key,
}

impl Subject {
    const ALL: [Self; 4] = [Self::Node, Self::RateLimit, Self::Connection, Self::Key];

    /// Its `kind` in a revision, and the method of the `ControlService` that shows it.
    fn names(self) -> (&'static str, &'static str) {
        match self {
            Self::Node => ("Node", "GetCluster"),
            Self::RateLimit => ("RateLimit", "ListRateLimits"),
            Self::Connection => ("Connection", "ListConnections"),
            Self::Key => ("Key", "GetRotation"),
        }
    }

    /// `done` is a participle. `selector` is the parts of its name, of which an empty one stands for all.
    pub fn act(self, selector: &[&str], done: &str) -> RevisionChange {
        let parts: Vec<_> =
            selector.iter().map(|part| if part.is_empty() { "*" } else { describe::short(part) }).collect();
        RevisionChange {
            kind: self.names().0.to_owned(),
            name: parts.join("/"),
            operation: Operation::Updated.into(),
            note: done.to_owned(),
            obstacle: "only changes of resources can".to_owned(),
            ..RevisionChange::default()
        }
    }
}

/// Whom the history names for a change. The default is nobody: the change isn't recorded.
#[derive(Debug, Clone, Default)]
pub struct Author {
    pub source: Source,
    pub name: String,
}

impl Author {
    pub fn new(source: Source, name: &str) -> Self {
        Self { source, name: name.to_owned() }
    }
}

/// The revision of a change, before it is known what that does.
pub(crate) fn begin(actor: &Actor, now: Now) -> Revision {
    let is_call = actor.author.source == Source::Api;
    Revision {
        created_at: Some(now.timestamp()),
        source: actor.author.source.into(),
        author: actor.author.name.clone(),
        session: actor.session.as_ref().map(|session| session.name.clone()).unwrap_or_default(),
        method: actor.operation.rsplit('/').next().filter(|_| is_call).unwrap_or_default().to_owned(),
        ..Revision::default()
    }
}

/// The newest revision after this time that changed the resource, if the actor may read its kind.
pub(crate) fn changed_since(
    inner: &Inner,
    actor: &Actor,
    kind: Kind,
    name: &str,
    since_unix_nanos: i64,
) -> Option<Revision> {
    let is_later = |revision: &Revision| {
        revision.created_at.is_some_and(|at| {
            at.seconds.saturating_mul(1_000_000_000).saturating_add(at.nanos.into()) > since_unix_nanos
        })
    };
    read::last_of(&inner.store, kind, name, is_later).filter(|_| Rights::of(&inner.store, actor).may_read(kind))
}

/// Revisions that no collector has taken yet, the oldest first.
#[derive(Default)]
pub struct Unsent {
    pub revisions: Vec<Revision>,
    marks: Vec<String>,
}

impl Unsent {
    /// Whether others have left the history before a collector took them.
    pub fn has_gap(&self) -> bool {
        self.marks.iter().any(|mark| mark == rings::GAP)
    }
}

/// The most revisions in one [`Unsent`], and the number of changes at which it takes no further revision.
const UNSENT_REVISIONS_MAX: usize = 256;
const UNSENT_CHANGES_ENOUGH: usize = 1_000;

impl Control {
    /// Whether a revision waits for the audit trail.
    pub fn has_unsent_revisions(&self) -> bool {
        rings::unsent(&self.inner.store.state()).next().is_some()
    }

    /// The next part of the audit trail, without what an earlier leader has sent.
    ///
    /// # Errors
    /// If the newest state isn't known.
    pub async fn unsent_revisions(&self) -> Result<Unsent, Rejection> {
        let store = &self.inner.store;
        store.catch_up().await?;
        let (state, mut unsent, mut changes) = (store.state(), Unsent::default(), 0);
        for mark in rings::unsent(&state).take(UNSENT_REVISIONS_MAX) {
            unsent.marks.push(mark.to_owned());
            let Some(mut revision) = rings::open_marked(&state, &store.sealing, mark) else { continue };
            revision.changes.iter_mut().for_each(describe::drop_manifests);
            changes += revision.changes.len();
            unsent.revisions.push(revision);
            if changes >= UNSENT_CHANGES_ENOUGH {
                break;
            }
        }
        Ok(unsent)
    }

    /// Notes that a collector has taken them.
    ///
    /// # Errors
    /// If that can't be committed now.
    pub async fn mark_sent(&self, sent: &Unsent) -> Result<(), Rejection> {
        let actor = Actor { operation: "audit".to_owned(), ..Actor::default() };
        let marking = self.inner.store.change(&actor, |plan| {
            sent.marks.iter().for_each(|name| plan.key(Write::DeleteKey { name: name.clone() }));
            Ok::<_, Rejection>(())
        });
        marking.await.map(drop)
    }
}
