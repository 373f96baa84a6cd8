//! Keeps an actor up with the replicated state.

use std::time::Duration;

use octelium_consensus::spawn::boxed;
use ractor::{ActorRef, RpcReplyPort, rpc::CallResult};

use crate::StateFeed;

/// How long one change may take to be published before the follower says so.
const FOLLOW_TIMEOUT_MS: u64 = 60_000;

/// Tells an actor whenever the replicated state moved on: one message at a time, so that its mailbox stays short.
pub(crate) fn start<M: ractor::Message>(
    actor: ActorRef<M>,
    mut feed: StateFeed,
    message: impl Fn(RpcReplyPort<u64>) -> M + Send + Sync + 'static,
) {
    feed.mark_changed(); // what was published between start and here must not be missed
    #[allow(clippy::disallowed_methods, reason = "ends with its actor, which is supervised")]
    tokio::spawn(boxed(async move {
        while feed.changed().await.is_ok() {
            feed.borrow_and_update();
            match actor.call(&message, Some(Duration::from_millis(FOLLOW_TIMEOUT_MS))).await {
                Ok(CallResult::Success(_)) => {}
                Ok(CallResult::Timeout) => tracing::warn!("this node is slow to load the latest changes"),
                _ => return, // the actor ended; its successor follows on its own
            }
        }
    }));
}
