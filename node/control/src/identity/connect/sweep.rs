//! Closes connections that the state still lists and no node has: their node was killed, or couldn't report their end.

use std::{collections::HashMap, sync::Arc, time::Duration};

use octelium_actors::sessions::{Connection, ConnectionId};
use octelium_api::core::session::status::last_connection::Reason;
use octelium_consensus::{spawn::boxed, tick};
use tokio::{task::JoinSet, time::Instant};

use super::{TunnelTable, report::Change};
use crate::Inner;

const SWEEP_EVERY: Duration = Duration::from_secs(2);
/// How long such a connection stays. Its client is expected back by then, and requests for it wait meanwhile.
const GRACE: Duration = Duration::from_secs(10);
/// A node that hasn't answered the leader for this long is taken for gone.
const NODE_SILENCE: Duration = Duration::from_secs(5);

/// Each node closes its own, and the leader those of nodes that are gone.
pub(super) async fn run(inner: Arc<Inner>, table: Arc<TunnelTable>) {
    let mut since: HashMap<ConnectionId, Instant> = HashMap::new();
    loop {
        tick::sleep(SWEEP_EVERY).await;
        let replica = &inner.store.replica;
        let members = replica.is_leader().then(|| replica.known_members());
        let is_abandoned = |connection: &&Arc<Connection>| match (connection.node, &members) {
            (Some(node), _) if node == table.node => table.tunnel(connection.id).is_none(),
            (node, Some(members)) => !members
                .iter()
                .any(|member| Some(member.id) == node && member.silent.is_some_and(|silent| silent < NODE_SILENCE)),
            (_, None) => false,
        };
        let now = Instant::now();
        let connections = Arc::clone(&inner.store.views.sessions.connections());
        let abandoned = connections.iter().filter(is_abandoned).map(|connection| connection.id);
        since = abandoned.map(|id| (id, since.get(&id).copied().unwrap_or(now))).collect();
        let mut closing = JoinSet::new();
        for (&id, _) in since.iter().filter(|(_, since)| now >= **since + GRACE) {
            let table = table.clone();
            closing.spawn(boxed(async move { table.reports.write(id, Change::Close(Reason::Lost)).await }));
        }
        // What fails is found again.
        closing.join_all().await;
    }
}
