//! Chooses the interim responses that a caller gets, and lets the upstream decide about `Expect: 100-continue`
//! (RFC 9110 §10.1.1). The caller gets its 100 when its body is first read, so an upstream that rejects the request by its head
//! spares the caller the upload.

use std::{
    future::poll_fn,
    pin::Pin,
    rc::Rc,
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::Bytes;
use http::Version;
use octelium_http::{Body, BodyError, Expectation, Rejection, Request, Response, Source};
use tokio::time::{Sleep, sleep};

/// The longest wait for a 100. Some upstreams ignore `Expect` and wait for the body.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// Many HTTP/1.1 clients take any interim response but 100 for the final one, so they get only those that they ask for.
pub fn choose(request: &mut Request, version: Version, allows_hints: bool) {
    let Request { interims, headers, .. } = request;
    let is_processing = |preference: &[u8]| preference.trim_ascii().eq_ignore_ascii_case(b"processing");
    interims.pass_only(|status| match status {
        103 => version == Version::HTTP_2 && allows_hints,
        _ if version == Version::HTTP_2 => true,
        // draft-wright-http-progress
        102 if !headers.contains_key("prefer") => false,
        102 => headers.get_all("prefer").flat_map(|line| line.split(|byte| *byte == b',')).any(is_processing),
        // draft-ietf-httpbis-resumable-upload
        _ => headers.contains_key("upload-complete") || headers.contains_key("upload-draft-interop-version"),
    });
}

/// Sends the request with `Expect`, and leaves its body unread until the upstream asks for it. `None` if the body was uploaded
/// already.
pub fn hold_body(request: &mut Request) -> Option<Rc<Expectation>> {
    if request.body.is_end() || request.body.replay().is_some() {
        return None;
    }
    let expectation = request.interims.expect_continue();
    let body = std::mem::take(&mut request.body);
    request.body = Body::from_source(Held { body, expectation: Some(expectation.clone()), timer: None });
    Some(expectation)
}

/// Starts the upload for an upstream that accepts the request with a 2xx in place of a 100, and reads the body afterwards.
///
/// # Errors
/// If the upload fails at once.
pub async fn release_body(expectation: &Expectation, response: &mut Response) -> Result<(), Rejection> {
    expectation.meet();
    let started = poll_fn(|cx| Poll::Ready(response.body.poll_progress(cx))).await;
    started.map_err(|error| Rejection::new(error.code_in_response(), error.to_string()))?;
    // The caller's 100 has to leave before the final response.
    tokio::task::yield_now().await;
    Ok(())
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
