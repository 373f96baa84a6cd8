//! Sends the HTTP requests of Lua scripts, within their Service's share.

use std::{rc::Rc, sync::Arc, time::Duration};

use octelium_http::client::{Destinations, Fetch, FetchError, Limits};
use octelium_plugins::{
    Reservation,
    lua::{BODY_BYTES_MAX, Fetching, ScriptClient},
    pools::Account,
};
use tokio::time::{Instant, timeout};

use crate::{Proxy, decision::approval::Requirement, upstream::outbound::Outbound};

/// The time limit for a request, with the wait for its turn.
const TIMEOUT: Duration = Duration::from_secs(6);
const REDIRECTS_MAX: usize = 5;

impl ScriptClient for Proxy {
    fn fetch<'a>(
        &'a self,
        fetch: Fetch,
        destinations: &'a Arc<Destinations>,
        account: &'a Rc<Account>,
        reservation: Box<dyn Reservation>,
    ) -> Fetching<'a> {
        Box::pin(async move {
            let began = Instant::now();
            let _slot = timeout(TIMEOUT, account.take_fetch()).await.map_err(|_| {
                format!("not sent within {TIMEOUT:?}: the Service has its share of the worker's HTTP requests")
            })?;
            let limits = Limits {
                timeout: TIMEOUT.saturating_sub(began.elapsed()),
                body_bytes_max: BODY_BYTES_MAX,
                redirects_max: REDIRECTS_MAX,
                destinations: Some(destinations.clone()),
            };
            let client = Outbound { pool: self.forwarder.pool.clone(), dialer: self.forwarder.dialer.clone() };
            client.fetch(fetch, &limits, account.service(), Some(reservation)).await.map_err(|error| match error {
                FetchError::Timeout(_) => FetchError::Timeout(TIMEOUT).to_string(),
                other => other.to_string(),
            })
        })
    }
}

/// The client for a request that is approved once. A script's own request may be what carries it out.
pub struct Approved(pub Rc<dyn ScriptClient>, pub Rc<Requirement>);

impl ScriptClient for Approved {
    fn fetch<'a>(
        &'a self,
        fetch: Fetch,
        destinations: &'a Arc<Destinations>,
        account: &'a Rc<Account>,
        reservation: Box<dyn Reservation>,
    ) -> Fetching<'a> {
        Box::pin(async move {
            self.1.consume().await.map_err(|rejection| rejection.cause)?;
            self.0.fetch(fetch, destinations, account, reservation).await
        })
    }
}

/// The client of a team's scripts, which reach what its upstreams may.
pub struct OfTeam(pub Rc<Proxy>, pub Arc<Destinations>);

impl ScriptClient for OfTeam {
    fn fetch<'a>(
        &'a self,
        fetch: Fetch,
        _: &'a Arc<Destinations>,
        account: &'a Rc<Account>,
        reservation: Box<dyn Reservation>,
    ) -> Fetching<'a> {
        self.0.fetch(fetch, &self.1, account, reservation)
    }
}
