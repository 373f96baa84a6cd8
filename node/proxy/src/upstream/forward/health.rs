//! Learns from the outcomes of requests how their endpoints are doing. `octelium_actors::router::balancing` has the rules.

use std::{cell::Cell, pin::Pin, sync::Arc, time::Duration};

use octelium_actors::router::{
    Delivery, Route,
    balancing::{Begun, Caller, Endpoint, Fault, Sender, Standing, Table, now},
};
use octelium_http::Response;
use octelium_http1::SendError;
use tokio::time::timeout;

use super::destinations::Destination;
use crate::{exchange::Request, grpc};

/// A caller that leaves sooner says nothing about the endpoint.
const GIVEN_UP_MS: u64 = 100;
/// A request counts as failed when it has waited for so long, and [`OVERDUE_FACTOR`] times as long as recent responses took.
const OVERDUE: Duration = Duration::from_secs(5);
const OVERDUE_FACTOR: u64 = 4;

/// The caller of a request that has this key.
pub(crate) fn caller(request: &Request, key: u64, is_sticky: bool) -> Caller {
    let id = request.owner().caller;
    // A person may be a member of several teams, and would count once for each.
    let team = request.team.filter(|_| request.is_of_teams_user);
    let sender = Sender { party: team.or(request.user), id: request.user.unwrap_or(id) };
    Caller { id, key, is_sticky, sender }
}

/// The standing of each of a configuration's listed endpoints; empty if all are well.
pub(crate) fn standings(route: &Route, delivery: &Delivery, caller: Caller) -> Vec<Standing> {
    let all = delivery.shares.iter().zip(&delivery.endpoints);
    let all = all.map(|(share, upstream)| ((delivery.id_of(share), &*upstream.pool_key), *share));
    route.balancing().table.standings(delivery, all, caller, now())
}

/// What is wrong with the endpoint if a request fails like this; `None` if that is the caller's fault.
pub(super) fn fault_of(error: &SendError) -> Option<Fault> {
    Some(match error {
        SendError::Connect(_) | SendError::ConnectTimeout(_) => Fault::Unreachable,
        SendError::HeadTimeout(_) => Fault::Silent,
        SendError::Closed | SendError::Reset(_) | SendError::Io(_) => Fault::Broken,
        SendError::Framing(_) => Fault::Malformed,
        SendError::RequestBody(_) => return None,
    })
}

/// One request at one endpoint, until its response begins. If it is dropped before, the caller or a time limit has ended the wait.
pub(super) struct Observation<'a> {
    table: &'a Table,
    delivery: &'a Delivery,
    endpoint: Arc<Endpoint>,
    begun: Begun,
    is_counted: Cell<bool>,
}

impl<'a> Observation<'a> {
    /// `None` if the endpoint's circuit breaker refuses the request.
    pub(super) fn begin(
        table: &'a Table,
        delivery: &'a Delivery,
        destination: Destination<'_>,
        caller: Caller,
    ) -> Option<Self> {
        let now = now();
        let endpoint = table.get(delivery, destination.identity(delivery), now);
        let begun = table.begin(&endpoint, caller, now)?;
        Some(Self { table, delivery, endpoint, begun, is_counted: Cell::new(false) })
    }

    /// Waits for `sending`. If the endpoint answers nothing meanwhile, unlike the `others`, that counts as a failure: a time limit
    /// may be minutes away.
    pub(super) async fn watch<T>(
        &self,
        mut sending: Pin<&mut impl Future<Output = T>>,
        others: &[Destination<'_>],
    ) -> T {
        let began = self.begun.at;
        while !others.is_empty() && !self.is_counted.get() && !self.endpoint.has_answered_since(began) {
            if let Ok(sent) = timeout(OVERDUE, sending.as_mut()).await {
                return sent;
            }
            let others = others.iter().filter_map(|other| self.table.find(other.identity(self.delivery).0));
            if let Some(slowest) =
                others.filter(|other| other.has_answered_since(began)).map(|other| other.slowest_ms()).max()
            {
                self.fail_if_silent_for(OVERDUE_FACTOR * slowest.max(self.endpoint.slowest_ms()));
            }
        }
        sending.await
    }

    /// Takes note of the outcome, and returns whether it is the endpoint's fault.
    pub(super) fn end(self, sent: &Result<Response, SendError>) -> bool {
        let fault = match sent {
            // These two are about the request.
            Ok(response) if response.status.is_server_error() && !matches!(response.status.as_u16(), 501 | 505) => {
                Some(Fault::Status(response.status.as_u16()))
            }
            Ok(response) if self.is_grpc() && grpc::status::is_unavailable(&response.headers) => {
                Some(Fault::NotServing)
            }
            Ok(_) => {
                self.is_counted.set(true);
                self.table.answered(&self.endpoint, self.begun, now());
                None
            }
            Err(error) => fault_of(error),
        };
        fault.inspect(|fault| self.fail(*fault)).is_some()
    }

    fn is_grpc(&self) -> bool {
        self.delivery.endpoints.first().is_some_and(|upstream| upstream.is_grpc)
    }

    fn fail(&self, fault: Fault) {
        // Only the end of a long wait shows that there was no connection.
        if !self.is_counted.replace(true) || fault == Fault::Unreachable {
            self.table.failed(self.delivery, &self.endpoint, fault, self.begun, now());
        }
    }

    fn fail_if_silent_for(&self, milliseconds: u64) {
        if now() >= self.begun.at + milliseconds && !self.endpoint.has_answered_since(self.begun.at) {
            self.fail(Fault::Silent);
        }
    }
}

impl Drop for Observation<'_> {
    fn drop(&mut self) {
        if !self.is_counted.get() {
            self.fail_if_silent_for(GIVEN_UP_MS.max(self.endpoint.slowest_ms()));
        }
        if !self.is_counted.get() {
            self.table.abandoned(&self.endpoint, self.begun);
        }
    }
}
