//! A removed node can report nothing, so its calls to models must be charged before.

use std::time::Duration;

use octelium_actors::Views;
use octelium_consensus::{Member, Replica};
use tokio::{
    runtime::Handle,
    time::{Instant, sleep, timeout},
};

use super::FLUSH_WITHIN;

/// Asks for the number of calls in flight. As with [`super::QUESTION`], an older node answers with nothing.
const QUESTION: &[u8; 16] = b"count open calls";
/// The longest wait for calls to end.
const WAIT: Duration = Duration::from_secs(3);
const ASK_EVERY: Duration = Duration::from_millis(100);
/// A node that leaves so many questions unanswered counts as gone.
const SILENCES_MAX: usize = 3;

/// What a removal would leave uncharged.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Uncharged {
    #[error("has {0} of its calls to models in flight")]
    Calls(u64),
    #[error("has usage that it can't report now")]
    Usage,
}

/// Runs on a blocking thread. `None`: it is another question.
pub(super) fn answer(views: &Views, question: &[u8]) -> Option<Vec<u8>> {
    (question == QUESTION).then(|| {
        let calls = Handle::current().block_on(async { timeout(FLUSH_WITHIN, views.budgets.calls_in_flight()).await });
        // A node that can't count can't flush either.
        calls.map_or_else(|_| Vec::new(), |calls| (calls as u64).to_be_bytes().into())
    })
}

/// Waits briefly until the log has all of the member's calls. Nothing can be had from one that doesn't answer.
pub(crate) async fn settle(replica: &Replica, member: &Member) -> Result<(), Uncharged> {
    let (deadline, mut silences) = (Instant::now() + WAIT, 0);
    while silences < SILENCES_MAX {
        match ask(replica, member).await {
            Some(Err(_)) if Instant::now() < deadline => sleep(ASK_EVERY).await,
            Some(outcome) => return outcome,
            None => silences += 1,
        }
    }
    Ok(())
}

/// It counts first, so that a call that ends meanwhile is flushed. `None` without an answer.
async fn ask(replica: &Replica, member: &Member) -> Option<Result<(), Uncharged>> {
    let counted = replica.inspect_one(member, QUESTION).await.ok()?;
    let is_flushed = replica.inspect_one(member, super::QUESTION).await.is_ok_and(|answer| answer.is_empty());
    Some(match counted[..].try_into().map_or(0, u64::from_be_bytes) {
        0 if is_flushed => Ok(()),
        0 => Err(Uncharged::Usage),
        calls => Err(Uncharged::Calls(calls)),
    })
}
