//! The time limit of a whole request: `requestTimeout` until a configuration with `timeouts.total` is chosen, and the
//! caller's own deadline if that is earlier.

use std::{
    cell::Cell,
    future::poll_fn,
    pin::{Pin, pin},
    task::Poll,
    time::{Duration, SystemTime},
};

use octelium_http::{LimitName, Response, TimeLimit};
use octelium_http1::clock;
use tokio::{
    task::coop,
    time::{Instant, Sleep, sleep_until},
};

use crate::{
    BUILT_IN_TIMEOUT, Now,
    exchange::Exchange,
    respond::{self, Rejection},
};

pub(crate) struct Deadline {
    of_caller: Option<Instant>,
    /// With its limit, unless it is the caller's.
    earliest: Cell<Option<(Instant, Option<TimeLimit>)>>,
}

impl Deadline {
    #[inline]
    pub fn new(request_timeout: Option<Duration>, of_caller: Option<Instant>) -> Self {
        let deadline = Self { of_caller, earliest: Cell::new(of_caller.map(|at| (at, None))) };
        if let Some(timeout) = request_timeout {
            deadline.set(TimeLimit::new(LimitName::RequestTimeout, timeout), timeout);
        }
        deadline
    }

    /// Replaces the node's limit for a request that arrived at `started`.
    ///
    /// # Errors
    /// If the time is over already, so that nothing is sent in vain.
    pub fn replace(&self, limit: TimeLimit, started: SystemTime) -> Result<(), Rejection> {
        let elapsed = Now::read().time.duration_since(started).unwrap_or_default();
        let left = limit.time().checked_sub(elapsed).ok_or_else(|| respond::late(Some(limit)))?;
        self.set(limit, left);
        Ok(())
    }

    fn set(&self, limit: TimeLimit, left: Duration) {
        let own = Instant::now() + left;
        let of_caller = self.of_caller.filter(|at| *at <= own);
        self.earliest.set(Some(of_caller.map_or((own, Some(limit)), |at| (at, None))));
    }

    /// When the time is over, and by which limit of the gateway.
    #[inline]
    pub fn get(&self) -> (Option<Instant>, Option<TimeLimit>) {
        self.earliest.get().map_or((None, None), |(at, limit)| (Some(at), limit))
    }

    /// Waits for `work`, which may replace the limit, until the time is over.
    #[inline]
    pub fn watch<T>(
        &self,
        mut work: Pin<&mut impl Future<Output = Result<T, Rejection>>>,
    ) -> impl Future<Output = Result<T, Rejection>> {
        let mut timer: Option<Pin<Box<Sleep>>> = None;
        poll_fn(move |cx| {
            let polled = work.as_mut().poll(cx);
            let (Poll::Pending, Some((at, limit))) = (&polled, self.earliest.get()) else { return polled };
            let timer = timer.get_or_insert_with(|| Box::pin(sleep_until(at)));
            if timer.deadline() != at {
                timer.as_mut().reset(at);
            }
            // Work that always uses up the task's budget must time out too.
            pin!(coop::unconstrained(timer.as_mut())).poll(cx).map(|()| Err(respond::late(limit)))
        })
    }
}

/// When the downstream must have read the body.
#[inline]
pub(crate) fn of_body(exchange: &Exchange, response: &Response, of_request: Option<Instant>) -> Option<Instant> {
    // The gateway's own responses are short. A client that reads one byte by byte only occupies the connection.
    // The playground's streams last as long as their calls.
    let is_own =
        exchange.outcome.rejection.is_some() || exchange.request.route.is_none() && !response.headers.is_live();
    if is_own { Some(clock::now() + BUILT_IN_TIMEOUT) } else { of_request }
}
