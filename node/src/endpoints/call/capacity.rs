//! Finds room for a call of the control API. Calls count like any request while there is room. Beyond that, log-ins and
//! administrators have capacity of their own, so that whoever fills a node can be locked out.

use std::time::Duration;

use octelium_actors::access::{self, Reason};
use octelium_api::descriptor;
use octelium_http::Body;
use octelium_proxy::{
    exchange::Exchange,
    grpc,
    respond::{Code, Rejection},
    share::{self, Owner},
};
use tokio::{sync::OwnedSemaphorePermit, time::timeout};

use super::Api;

/// On a full node, the largest message of a log-in, and the time in which it must arrive and get its turn.
const LOGIN_BYTES_MAX: usize = 8 << 10;
const LOGIN_WAIT: Duration = Duration::from_secs(10);
/// The log-ins of one connection that may wait so.
pub(super) const WAITING_LOGINS_MAX: usize = 4;

/// Counts a call that was allowed. Returns the turns that it has waited for, to be held while the control plane works
/// on it.
///
/// # Errors
/// `OVERLOADED`, with the limit that is reached.
pub(super) async fn take(
    Api { connection, control, waiting_logins, .. }: &Api,
    exchange: &mut Exchange,
    path: &str,
) -> Result<Vec<OwnedSemaphorePermit>, Rejection> {
    let permit = &connection.permit;
    let count = |exchange: &mut Exchange| connection.admit_request(exchange).and_then(|()| exchange.charge());
    let Some(user) = exchange.session().map(|session| share::key(&session.user.reference.uid)) else {
        let Err(full) = count(exchange) else { return Ok(Vec::new()) };
        // Anybody can begin a log-in. It gets a turn only with its whole message, so no caller can drag a turn out.
        let queueing = async {
            let _waiting = waiting_logins.try_acquire().ok()?;
            let body = &mut exchange.request.body;
            *body = Body::full(std::mem::take(body).collect(LOGIN_BYTES_MAX).await.ok()?);
            control.login_turn().await
        };
        return timeout(LOGIN_WAIT, queueing).await.ok().flatten().map(|turn| vec![turn]).ok_or(full);
    };
    let is_administrative = grpc::parse_path(path).is_some_and(|name| access::is_administrative(name.package));
    // Teams must not take the room that is kept for those who can lock them out.
    let is_limited = exchange.outcome.decision.as_ref().is_some_and(|it| matches!(it.reason, Reason::PerResource));
    if !is_administrative || is_limited {
        permit.make_regular().map_err(|limit| Rejection::new(Code::Overloaded, limit.setting()))?;
        // A call that waits for a change uses no thread meanwhile.
        let is_read = descriptor::is_read(path) && !path.contains("/WaitFor");
        count(exchange)?;
        // Lists and reports are made on few threads, for which each team or other User has only a few calls in the queue.
        let caller = exchange.request.owner().caller;
        return Ok(if is_read { share::turn(Owner::new(caller, !caller)).await } else { Vec::new() });
    }
    permit.set_admin(user);
    // Methods have shares as Services do, so that calls which wait for a change leave room for those that make one.
    let owner = Owner::new(user, share::key(path));
    if let Err(full) = count(exchange) {
        exchange.request.permit = Some(permit.admin_call(owner).ok_or(full)?);
    }
    Ok(Vec::new())
}
