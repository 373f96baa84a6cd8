//! The task of one tunnel: it ends the tunnel with what allowed it, and tells the client what to serve.

use std::{sync::Arc, time::Duration};

use octelium_actors::{
    access, context_of,
    sessions::{ConnectionId, SessionEntry, entry::LiveToken, gate},
};
use octelium_api::{
    core::session::status::last_connection::Reason,
    user::connect_response::{DeleteGateway, Disconnect, Event},
};
use octelium_policy::{Grpc, OwnedRequest};
use octelium_tunnel::{End, Tunnel};
use tokio::{
    sync::{mpsc, oneshot, watch},
    time::{Instant, sleep, timeout},
};
use tonic::Status;

use super::{TunnelTable, call::Outgoing, drain, report::Change, served::Served};
use crate::Inner;

const CONNECT: Grpc<'static> = Grpc {
    package: "octelium.api.main.user.v1",
    service: "MainService",
    service_full_name: "octelium.api.main.user.v1.MainService",
    method: "Connect",
};

/// The shortest time between two looks at the views. Every change wakes every tunnel.
const RECHECK_EVERY: Duration = Duration::from_millis(50);
/// The longest, for what ends by the clock.
const EXPIRY_EVERY: Duration = Duration::from_millis(750);
/// How often policies decide again although nothing has changed: they may read the time.
const DECIDE_EVERY: Duration = Duration::from_secs(60);
/// How often `lastSeenAt` is written.
const SEEN_EVERY: Duration = Duration::from_secs(300);

const REPLACED: &str = "another client has connected with this Session";

pub(super) struct Watch {
    pub(super) inner: Arc<Inner>,
    pub(super) table: Arc<TunnelTable>,
    pub(super) id: ConnectionId,
    pub(super) tunnel: Tunnel,
    pub(super) events: mpsc::Sender<Outgoing>,
    pub(super) served: Served,
    /// What policies see of the call, and its access token.
    pub(super) call: Arc<OwnedRequest>,
    pub(super) token: LiveToken,
    pub(super) is_stopping: watch::Receiver<bool>,
    /// See [`octelium_tunnel::MOVES`].
    pub(super) moves: bool,
    /// Resolves when the client wants to stop.
    pub(super) withdrawn: oneshot::Receiver<()>,
}

/// Why a tunnel ends.
enum Ending {
    /// The client is to stay away, for this reason or by its own wish. The state says so already.
    Dismissed(&'static str),
    /// The Session may not be connected any more.
    Revoked(Status),
    /// The client is gone, or is to connect again.
    Lost(String),
    /// The client wanted to stop, and its requests have finished.
    Drained,
    /// This node stops. The Session stays connected, so that requests wait for the client.
    Released,
}

impl Watch {
    pub(super) async fn run(self) {
        let Self { inner, table, id, tunnel, events, served, call, token, mut is_stopping, moves, withdrawn } = self;
        let name = inner.store.views.sessions.get(id.session).map(|session| session.reference.name.clone());
        let stopped = async {
            is_stopping.wait_for(|is_stopping| *is_stopping).await.ok(); // the table holds the sender
            if moves {
                let gone = DeleteGateway { id: format!("{:016x}", table.node) };
                events.try_send(Ok(Some(Box::new(Event::DeleteGateway(gone))))).ok(); // or it moves afterwards
            }
            drain::for_node(&table, id, &tunnel, moves).await;
        };
        let serving = async {
            tokio::select! {
                ending = serve(&inner, &table, id, served, &events) => return ending,
                Ok(()) = withdrawn => {}
            }
            drain::for_client(&table, id, &tunnel).await;
            Ending::Drained
        };
        // A tunnel that drains outlives its place in the state, which the Session's next one may take, or the leader clear.
        let is_kept = |ending: &Ending| match ending {
            Ending::Dismissed(REPLACED) => moves && tunnel.is_draining(),
            Ending::Lost(_) => tunnel.is_draining(),
            _ => false,
        };
        // A report may wait for a majority. That must not delay a revocation, so the two run side by side.
        let ending = tokio::select! {
            ending = guard(&inner, &table, id, &call, token, is_kept) => ending,
            ending = serving => ending,
            ending = heartbeat(&events, table.settings.heartbeat) => ending,
            end = tunnel.run() => lost(end, name.as_deref(), &table),
            () = stopped => Ending::Released,
        };
        tunnel.close();
        table.tunnels.write().remove(&id);
        let (last, reason) = match ending {
            Ending::Dismissed(text) => {
                (Ok(Some(Box::new(Event::Disconnect(Disconnect { message: text.into() })))), None)
            }
            Ending::Revoked(status) => (Err(status), Some(Reason::Revoked)),
            Ending::Drained => {
                (Ok(Some(Box::new(Event::Disconnect(Disconnect::default())))), Some(Reason::Disconnected))
            }
            // A node that stops cuts the call after `drainTimeout`. Requests are to wait for that client too.
            Ending::Lost(text) if !*is_stopping.borrow() => (Err(Status::unavailable(text)), Some(Reason::Lost)),
            Ending::Lost(_) | Ending::Released => (Err(Status::unavailable("this node stops")), None),
        };
        events.try_send(last).ok(); // the client may be gone, or not read
        drop(events);
        if let Some(reason) = reason {
            table.reports.write(id, Change::Close(reason)).await.ok(); // or it is swept
        }
    }
}

fn lost(end: End, session: Option<&str>, table: &TunnelTable) -> Ending {
    match (end, &table.settings.wireguard) {
        (End::Unreached, Some(udp)) => tracing::warn!(
            session,
            address = %udp.address,
            "a client's WireGuard never arrived: open this UDP port, or set tunnelAddress if the node is behind NAT"
        ),
        (End::Failed, _) => tracing::error!(session, "{end}"),
        _ => {}
    }
    Ending::Lost(end.to_string())
}

/// Resolves when the connection isn't the Session's any more, or the call would be refused now.
async fn guard(
    inner: &Inner,
    table: &TunnelTable,
    id: ConnectionId,
    call: &OwnedRequest,
    mut token: LiveToken,
    is_kept: impl Fn(&Ending) -> bool,
) -> Ending {
    let revoked = |cause: &str| Ending::Revoked(Status::unauthenticated(format!("{cause}: log in again")));
    let views = &inner.store.views;
    let mut published = views.follow();
    let mut decided = None;
    loop {
        if (table.settings.is_view_too_old)() {
            return Ending::Lost("this node has not heard from the cluster's leader for too long".to_owned());
        }
        let now = inner.store.now();
        let Some(session) = views.sessions.get(id.session) else { return revoked("the Session has ended") };
        if let Some(end) = gate::ended(&session, now.timestamp().seconds) {
            return revoked(end.reason());
        }
        // The tunnel belongs to the Session, and outlives a token that merely expires.
        if session.is_revoked(token, now.timestamp().seconds) {
            return revoked("the access token was revoked");
        }
        token = session.tokens.iter().find(|live| live.id == token.id).copied().unwrap_or(token);
        if let Some(ending) = closed(&session, id).filter(|ending| !is_kept(ending)) {
            return ending;
        }
        let Some(api) = views.routes.load().api.clone() else { return Ending::Lost("the API is not ready".to_owned()) };
        let is_decided = decided.as_ref().is_some_and(|(known, of, at): &(_, _, Instant)| {
            Arc::ptr_eq(known, &session) && Arc::ptr_eq(of, &api) && at.elapsed() < DECIDE_EVERY
        });
        if !is_decided {
            let call = call.calling(CONNECT);
            let context = context_of(&api, Some(&session), Some(&call), now.unix_nanos());
            if !access::decide(&api, Some(&session), &context).is_allowed {
                return Ending::Revoked(Status::permission_denied("this Session may not be connected any more"));
            }
            decided = Some((session, api, Instant::now()));
        }
        if timeout(EXPIRY_EVERY, published.changed()).await.is_ok() {
            sleep(RECHECK_EVERY).await;
        }
    }
}

/// What became of the connection, if the state doesn't list it any more.
fn closed(session: &SessionEntry, id: ConnectionId) -> Option<Ending> {
    let status = session.status()?;
    if status.total_connections > id.number {
        // A client that has connected again doesn't read this call any more. Two clients would displace each other for ever.
        return Some(Ending::Dismissed(REPLACED));
    }
    if status.total_connections < id.number || status.connection.is_some() {
        return None;
    }
    Some(match status.last_connections.first().map(|last| last.reason()) {
        Some(Reason::Disconnected) => Ending::Dismissed(""),
        _ => Ending::Lost("the cluster considers this node gone".to_owned()),
    })
}

/// Keeps the client's listeners, and the status that lists them, in step with the Services.
async fn serve(
    inner: &Inner,
    table: &TunnelTable,
    id: ConnectionId,
    mut served: Served,
    events: &mpsc::Sender<Outgoing>,
) -> Ending {
    let views = &inner.store.views;
    let mut published = views.routes.follow();
    let mut seen = None;
    let mut report_at = Instant::now() + SEEN_EVERY;
    loop {
        let routes = views.routes.load_full();
        if !seen.replace(routes.hosts.clone()).is_some_and(|seen| seen.ptr_eq(&routes.hosts))
            && let Some(session) = views.sessions.get(id.session)
        {
            for event in served.follow(&routes, &session) {
                report_at = Instant::now();
                if events.try_send(Ok(Some(Box::new(event)))).is_err() {
                    return Ending::Lost("the client doesn't read its events".to_owned());
                }
            }
        }
        drop(routes);
        if Instant::now() >= report_at {
            let is_written = table.reports.write(id, Change::Serve(served.upstreams())).await.is_ok();
            report_at = Instant::now() + if is_written { SEEN_EVERY } else { EXPIRY_EVERY };
        }
        tokio::time::timeout_at(report_at, published.changed()).await.ok();
        sleep(RECHECK_EVERY).await;
    }
}

/// Sends empty messages, which clients skip, so that no network takes the call for idle. Resolves at the call's end.
async fn heartbeat(events: &mpsc::Sender<Outgoing>, every: Duration) -> Ending {
    while timeout(every, events.closed()).await.is_err() {
        if events.capacity() == events.max_capacity() {
            events.try_send(Ok(None)).ok(); // closed, which is seen next
        }
    }
    Ending::Lost("the call has ended".to_owned())
}
