//! Carries the stored conversations of models between nodes. They never enter the log, and only the proxy knows their format.

use std::time::Duration;

use bytes::Bytes;
use octelium_api::level::Level;
use openraft::BasicNode;
use tokio::time::{Instant, timeout_at};

use super::Method;
use crate::{group::Member, replica::Replica, spawn::spawn_blocking};

/// The longest request or reply.
pub const CONVERSATIONS_BYTES_MAX: usize = 128 << 20;

pub(crate) type ConversationsHandler = Box<dyn Fn(Bytes) -> Vec<u8> + Send + Sync>;

impl Replica {
    /// Sets what replies to [`Self::ask_conversations`]. It runs on a blocking thread.
    pub fn serve_conversations(&self, handler: impl Fn(Bytes) -> Vec<u8> + Send + Sync + 'static) {
        self.inner.conversations.set(Box::new(handler)).ok();
    }

    /// Returns `None` if the member doesn't reply in time. While a member has an older version, nothing is sent, and the reply
    /// is empty.
    pub async fn ask_conversations(&self, member: &Member, request: Vec<u8>, within: Duration) -> Option<Bytes> {
        let deadline = Instant::now() + within;
        if !timeout_at(deadline, Box::pin(self.try_require(Level::OWNERS))).await.ok()?.ok()? {
            return Some(Bytes::new());
        }
        let target = Some((member.id, BasicNode::new(&member.address)));
        self.send(target, Method::Conversations, request, deadline).await?.ok()
    }

    /// `None` while the node starts.
    pub(super) async fn conversations_here(&self, request: Bytes) -> Option<Vec<u8>> {
        let inner = self.inner.clone();
        spawn_blocking(move || Some(inner.conversations.get()?(request))).await.ok()?
    }
}
