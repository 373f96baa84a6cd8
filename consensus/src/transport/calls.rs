//! Carries what nodes tell each other of their calls to models. It never enters the log, and only the actors know its format.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use openraft::async_runtime::WatchReceiver;
use tokio::time::Instant;

use super::Method;
use crate::replica::Replica;

/// Gets the replica, the node that asks, and its request.
pub(crate) type Handler = Arc<dyn Fn(Replica, u64, Bytes) -> BoxFuture<'static, Vec<u8>> + Send + Sync>;

impl Replica {
    /// Sets what replies to [`Method::Slots`] or [`Method::Loads`]. Until then the reply is empty.
    pub fn serve(
        &self,
        method: Method,
        handler: impl Fn(Self, u64, Bytes) -> BoxFuture<'static, Vec<u8>> + Send + Sync + 'static,
    ) {
        self.inner.handlers.lock().insert(method, Arc::new(handler));
    }

    /// Asks a member's handler, which may be this node's own. `None` if it doesn't reply in time.
    pub async fn ask_member(&self, id: u64, method: Method, request: Vec<u8>, within: Duration) -> Option<Bytes> {
        if id == self.inner.node_id {
            return Some(self.handle(id, method, request.into()).await.into());
        }
        self.send(Some((id, self.node(id)?)), method, request, Instant::now() + within).await?.ok()
    }

    /// The node that leads and its term, as far as this one knows.
    pub fn leader_and_term(&self) -> Option<(u64, u64)> {
        let metrics = self.inner.raft.metrics();
        let metrics = metrics.borrow_watched();
        Some((metrics.current_leader?, metrics.current_term))
    }

    pub(super) async fn handle(&self, from: u64, method: Method, request: Bytes) -> Vec<u8> {
        let handler = self.inner.handlers.lock().get(&method).cloned();
        match handler {
            Some(handler) => handler(self.clone(), from, request).await,
            None => Vec::new(),
        }
    }
}
