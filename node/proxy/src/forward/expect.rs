//! Lets the upstream decide about `Expect: 100-continue` (RFC 9110 §10.1.1). The caller gets its 100 when its body is first
//! read, so an upstream that rejects the request by its head spares the caller the upload.

use std::{
    pin::Pin,
    rc::Rc,
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::Bytes;
use octelium_http::{Body, BodyError, Expectation, Request, Source};
use tokio::time::{Sleep, sleep};

/// The longest wait for a 100. Some upstreams ignore `Expect` and wait for the body.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// Sends the request with `Expect`, and leaves its body unread until the upstream asks for it.
pub fn hold_body(request: &mut Request) {
    // A buffered body was uploaded already.
    if request.body.is_end() || request.body.replay().is_some() {
        return;
    }
    let expectation = Some(request.interims.expect_continue());
    request.body = Body::from_source(Held { body: std::mem::take(&mut request.body), expectation, timer: None });
}

struct Held {
    body: Body,
    /// `None` once the body flows.
    expectation: Option<Rc<Expectation>>,
    /// Starts when the upstream's connection is ready for the body.
    timer: Option<Pin<Box<Sleep>>>,
}

impl Source for Held {
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, BodyError>>> {
        if self.expectation.as_ref().is_some_and(|expectation| expectation.poll_met(cx).is_pending()) {
            ready!(self.timer.get_or_insert_with(|| Box::pin(sleep(WAIT_MAX))).as_mut().poll(cx));
        }
        (self.expectation, self.timer) = (None, None);
        self.body.poll_next(cx)
    }

    fn length(&self) -> Option<u64> {
        self.body.length()
    }

    fn poll_progress(&mut self, cx: &mut Context<'_>) -> Result<(), BodyError> {
        self.body.poll_progress(cx)
    }
}
