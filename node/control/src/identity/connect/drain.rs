//! Lets the requests in a tunnel finish when its client or its node stops.
//!
//! First the Session's status stops naming the tunnel. Every node then sends new requests elsewhere or holds them, and
//! closes each of its connections into the tunnel once that is idle. A tunnel without connections has drained.

use std::time::Duration;

use octelium_actors::sessions::ConnectionId;
use octelium_tunnel::Tunnel;
use tokio::time::{Instant, sleep, timeout};
use tonic::Code;

use super::{TunnelTable, report::Change};

/// How long a report may hold up a node that stops. Without it, the leader sweeps the tunnel.
pub(super) const REPORT_WITHIN: Duration = Duration::from_secs(1);
/// How long requests are held for a client that can't move yet. Nodes hold them for 5 s, of which it needs 2 to reconnect.
const HOLD: Duration = Duration::from_secs(1);
/// How long it then gets requests again.
const RESUME: Duration = Duration::from_secs(2);
/// It gets none in this last part of `drainTimeout`.
const LAST_HOLD: Duration = Duration::from_secs(3);

/// The client has asked to stop. It has its own time limit, after which it ends the call.
pub(super) async fn for_client(table: &TunnelTable, id: ConnectionId, tunnel: &Tunnel) {
    tunnel.drain();
    let is_unwritten = |status: tonic::Status| status.code() == Code::Unavailable;
    while table.reports.write(id, Change::Serve(Vec::new())).await.is_err_and(is_unwritten) {
        sleep(REPORT_WITHIN).await;
    }
    tunnel.idle().await;
}

/// This node stops. `moves`: the client opens its next tunnel meanwhile.
///
/// Other clients reconnect only after this tunnel has ended, and one WebSocket may keep it to the last. So that their new
/// requests don't fail during all that time, the tunnel is offered again between attempts to find it idle.
pub(super) async fn for_node(table: &TunnelTable, id: ConnectionId, tunnel: &Tunnel, moves: bool) {
    let deadline = Instant::now() + table.settings.drain_timeout;
    let report = async |change| matches!(timeout(REPORT_WITHIN, table.reports.write(id, change)).await, Ok(Ok(())));
    tunnel.drain();
    while report(Change::Release).await
        && !moves
        && (Instant::now() + HOLD + RESUME + LAST_HOLD < deadline || (table.settings.has_long_work)())
        && timeout(HOLD, tunnel.idle()).await.is_err()
    {
        report(Change::Resume(table.node)).await;
        sleep(RESUME).await;
    }
    tokio::select! {
        _ = tunnel.idle() => {}
        () = table.closed() => {}
    }
}
