//! Agents ask for refunds, and a person approves some, rejects some and ignores the rest. Each request is then repeated at all
//! nodes at once, right away or some faults later.

use std::{sync::Arc, time::Duration};

use anyhow::{Context, Result, bail, ensure};
use futures_util::future::join_all;
use octelium_api::user::{DecideApprovalRequest, decide_approval_request};
use tokio::time::sleep;

use super::{FIRST_MEMBER, Features, PATIENCE};
use crate::{
    invariants::approved_once::{Decision, Refund, Reply},
    real::{
        client::{Answer, Message, request},
        history::History,
        nodes::DOMAIN,
        patiently,
    },
    sim::Random,
};

const PASSED: &str = "approved requests that passed";
const USED_UP: &str = "approvals refused a second time";
const REJECTED: &str = "rejected requests that were refused";
pub const DEEDS: [&str; 3] = [PASSED, USED_UP, REJECTED];
pub const PATH: &str = "/refunds";
const FIRST_AGENT: u64 = 2 * FIRST_MEMBER;
/// Each may leave an approval open, and a User may have 20 of those.
const REFUNDS_OF_AN_AGENT: usize = 12;
/// Half of the later repeats are of so many of the newest requests.
const NEWEST: usize = 12;
/// The upstream hangs up on one of so many requests, which must not make a node send it again.
const HANGS_UP_EVERY: usize = 8;

/// `approver` is the token of a person in the Group `finance`.
pub async fn run(features: Arc<Features>, approver: String, mut random: Random) {
    for agent in FIRST_AGENT..u64::MAX {
        let Ok(token) = features.world.visitor(&mut random, agent).await else {
            sleep(Duration::from_millis(200)).await;
            continue;
        };
        for _ in 0..REFUNDS_OF_AN_AGENT {
            sleep(features.pace / 4).await;
            let number = add(&features, &token);
            // Under a fault, any step may fail.
            ask_and_decide(&features, &mut random, number, &approver).await.ok();
            let among = if random.chance(50) { NEWEST.min(number + 1) } else { number + 1 };
            let (features, earlier) = (&*features, number - random.below(among as u64) as usize);
            for number in random.chance(50).then_some(number).into_iter().chain([earlier]) {
                join_all(features.world.nodes().map(|node| repeat(features, node, number, false))).await;
            }
        }
    }
}

/// Notes a new request, and returns its number.
fn add(features: &Features, token: &str) -> usize {
    let mut requests = features.refunds.lock();
    let (number, headers) = (requests.len(), format!("Authorization: Bearer {token}\r\n"));
    requests.push(request(&format!("POST {PATH}"), &format!("orders.{DOMAIN}"), &headers, &number.to_string()));
    features.world.history.inner.lock().refunds.push(Refund::default());
    number
}

async fn ask_and_decide(features: &Features, random: &mut Random, number: usize, approver: &str) -> Result<()> {
    let (world, history) = (&features.world, &features.world.history);
    let Reply::Asked(id) = send(features, world.any(random), number).await else { bail!("nobody is asked") };
    let (decision, sent) = match random.below(10) {
        0 => return Ok(()),
        1..=3 => (Decision::Reject, decide_approval_request::Decision::Reject),
        _ => (Decision::Approve, decide_approval_request::Decision::Approve),
    };
    {
        let refund = &mut history.inner.lock().refunds[number];
        (refund.approval, refund.decision) = (id.clone(), Some(decision));
    }
    let request = DecideApprovalRequest { id, decision: sent.into(), reason: String::new() };
    world.anonymous(world.any(random))?.with(approver)?.user().decide_approval(request).await?;
    history.inner.lock().refunds[number].is_acknowledged = true;
    Ok(())
}

async fn send(features: &Features, node: usize, number: usize) -> Reply {
    let request = features.refunds.lock()[number].clone();
    let Ok(Answer { status, code, message }) = features.world.send(node, request).await else { return Reply::Unknown };
    let link = message.header("x-octelium-approval").and_then(|link| link.rsplit('/').next());
    match (status, code.as_deref(), link) {
        (200, ..) => Reply::Passed,
        (_, Some("APPROVAL_REQUIRED"), Some(id)) => Reply::Asked(id.to_owned()),
        (_, Some("APPROVAL_REJECTED"), _) => Reply::Rejected,
        _ => Reply::Unknown,
    }
}

/// Returns whether the node gave a clear reply. `is_settled`: the faults are over, so it is no deed.
async fn repeat(features: &Features, node: usize, number: usize, is_settled: bool) -> bool {
    let history = &features.world.history;
    // Noted before it is sent: a run may end while it is under way.
    let place = {
        let replies = &mut history.inner.lock().refunds[number].replies;
        replies.push(Reply::Unknown);
        replies.len() - 1
    };
    let reply = send(features, node, number).await;
    let inner = &mut *history.inner.lock();
    let refund = &mut inner.refunds[number];
    let deed = match reply {
        Reply::Passed => Some(PASSED),
        Reply::Asked(_) if refund.arrivals > 0 => Some(USED_UP),
        Reply::Rejected => Some(REJECTED),
        _ => None,
    };
    if let Some(deed) = deed.filter(|_| !is_settled) {
        inner.deeds.add(deed, history.now());
    }
    refund.replies[place] = reply;
    refund.replies[place] != Reply::Unknown
}

/// Repeats each request once more.
///
/// # Errors
/// If a node gives no clear reply.
pub async fn finish(features: &Features) -> Result<()> {
    let count = features.refunds.lock().len();
    for (number, node) in (0..count).zip(features.world.nodes().cycle()) {
        let repeating = async || repeat(features, node, number, true).await.then_some(()).context("no clear reply");
        patiently(PATIENCE, repeating).await.with_context(|| format!("request {number} at node {node}"))?;
    }
    Ok(())
}

/// The upstream's side.
///
/// # Errors
/// If it hangs up.
pub fn serve(request: &Message, history: &History) -> Result<String> {
    let number: usize = request.body.parse()?;
    history.inner.lock().refunds.get_mut(number).context("no such request")?.arrivals += 1;
    ensure!(!number.is_multiple_of(HANGS_UP_EVERY), "it hangs up");
    Ok("{}".to_owned())
}
