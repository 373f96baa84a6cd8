//! Writes what happens to tunnels into their Sessions' status. Reports that wait together become one change, so that a
//! thousand clients that connect at once don't wait for a thousand writes of the log.

use std::{collections::HashMap, sync::Arc};

use octelium_actors::sessions::ConnectionId;
use octelium_api::{
    Kind, Object,
    core::session::{
        self,
        status::{Connection, LastConnection, connection::Upstream, last_connection::Reason},
    },
};
use prost_types::Timestamp;
use tokio::sync::{mpsc, oneshot};
use tonic::Status;
use uuid::Uuid;

use crate::{
    Inner,
    change::{
        operation,
        plan::{Actor, Plan},
        rejection::Rejection,
    },
};

/// The reports of one change. A report waits for room in a queue of the same size.
const BATCH_MAX: usize = 128;
/// The closed connections that a Session remembers.
const LAST_CONNECTIONS_MAX: usize = 100;

/// What has happened to a connection.
pub(super) enum Change {
    /// It replaces the one before. Of two calls that would have the same number, the first wins.
    Open(Box<Connection>),
    /// It is alive, and serves these upstreams.
    Serve(Vec<Upstream>),
    /// Its node stops.
    Release,
    /// This node, which stops, takes requests for it again.
    Resume(u64),
    Close(Reason),
    /// The Session's connection is closed, whichever it is.
    CloseAny(Reason),
}

struct Report {
    id: ConnectionId,
    change: Change,
    written: oneshot::Sender<Result<(), Status>>,
}

pub(super) struct Reports(mpsc::Sender<Report>);

impl Reports {
    /// The queue, and the future that writes what is in it.
    pub(super) fn new(inner: Arc<Inner>) -> (Self, impl Future<Output = ()>) {
        let (sender, mut queue) = mpsc::channel(BATCH_MAX);
        (Self(sender), async move {
            let actor = Actor { operation: operation::CONNECT.to_owned(), ..Actor::default() };
            let mut batch = Vec::new();
            while queue.recv_many(&mut batch, BATCH_MAX).await > 0 {
                let done = inner.store.change(&actor, |plan| Ok::<_, Rejection>(plan_all(plan, &batch))).await;
                let done = done.map(|done| done.value).map_err(Status::from);
                for (index, report) in batch.drain(..).enumerate() {
                    let result = match &done {
                        Ok(applied) if applied[index] => Ok(()),
                        Ok(_) => Err(Status::aborted("the Session has changed meanwhile; connect again")),
                        Err(status) => Err(Status::unavailable(status.message())),
                    };
                    report.written.send(result).ok(); // the call may be over
                }
            }
        })
    }

    /// Returns once this node's views show the change.
    ///
    /// # Errors
    /// If it can't be committed now, or the connection isn't the Session's any more. Clients try again after both.
    pub(super) async fn write(&self, id: ConnectionId, change: Change) -> Result<(), Status> {
        let (written, result) = oneshot::channel();
        self.0.send(Report { id, change, written }).await.ok(); // then there is no result either
        result.await.unwrap_or_else(|_| Err(Status::unavailable("this node stops; connect again")))
    }
}

/// Returns for each report whether it applies.
fn plan_all(plan: &mut Plan, reports: &[Report]) -> Vec<bool> {
    let (mut sessions, now) = (HashMap::new(), plan.now().timestamp());
    let mut apply_one = |Report { id, change, .. }: &Report| {
        let stored = plan.state().get(Kind::Session, &Uuid::from_u128(id.session).to_string())?;
        let (_, object) = sessions.entry(id.session).or_insert_with(|| (stored.clone(), stored.object.clone()));
        let Object::Session(session) = object else { return None };
        apply(session.status.as_mut()?, id.number, change, now)
    };
    let applied = reports.iter().map(|report| apply_one(report).is_some()).collect();
    for (stored, object) in sessions.into_values() {
        plan.edit(&stored, object);
    }
    applied
}

fn apply(status: &mut session::Status, number: u32, change: &Change, now: Timestamp) -> Option<()> {
    let is_current = status.total_connections == number;
    match change {
        Change::Open(connection) if status.total_connections.wrapping_add(1) == number => {
            close(status, Reason::Replaced, now);
            (status.is_connected, status.total_connections) = (true, number);
            status.connection = Some(Connection::clone(connection));
        }
        Change::Serve(upstreams) if is_current => {
            let connection = status.connection.as_mut()?;
            connection.upstreams.clone_from(upstreams);
            connection.last_seen_at = Some(now);
        }
        Change::Release if is_current => status.connection.as_mut()?.node_id.clear(),
        Change::Resume(node) if is_current => status.connection.as_mut()?.node_id = format!("{node:016x}"),
        Change::Close(reason) if is_current => close(status, *reason, now),
        Change::CloseAny(reason) => close(status, *reason, now),
        _ => return None,
    }
    Some(())
}

fn close(status: &mut session::Status, reason: Reason, now: Timestamp) {
    let Some(Connection { started_at, .. }) = status.connection.take() else { return };
    status.is_connected = false;
    status.last_connections.insert(0, LastConnection { started_at, ended_at: Some(now), reason: reason.into() });
    status.last_connections.truncate(LAST_CONNECTIONS_MAX);
}
