//! One stream: a request, its handler, and the response as fast as the client gives window for it.

use std::cell::{Cell, RefCell};
use std::future::{Future, poll_fn};
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::Poll;

use bytes::Bytes;
use h2::RecvStream;
use h2::server::SendResponse;
use http::header::HOST;
use http::uri::PathAndQuery;
use http::{Method, Request, Response, StatusCode, Version};
use octelium_http::{Body, Headers, InterimSink, Interims};
use octelium_http1::Handler;
use octelium_http1::shared::host;

use crate::Limits;
use crate::body_writer::{BodyWriter, StreamError};
use crate::flood_guard::FloodGuard;
use crate::header_map::header_map;
use crate::incoming::{Activity, Incoming, is_live};
use crate::request;
use crate::response;
use crate::send_budget::SendBudget;
use crate::unread_body::{self, UnreadBody};

/// How many interim responses may wait at once; more are dropped.
const HINTS_MAX: usize = 8;

/// Answers a stream. Dropping the future gives the stream up.
pub(crate) async fn answer<H: Handler>(
    request: Request<RecvStream>,
    mut respond: SendResponse<Bytes>,
    handler: &H,
    limits: &Limits,
    flood_guard: &Rc<FloodGuard>,
    send_budget: &SendBudget,
) -> Result<(), StreamError> {
    let is_head = request.method() == Method::HEAD;
    let (parts, stream) = request.into_parts();
    let unread = unread_body::Slot::default();
    let (request, body_info) = match request::check(Request::from_parts(parts, ()), limits) {
        Ok(checked) => checked,
        Err(malformed) => {
            handler.refused(&malformed, b"");
            // What `h2` reset meanwhile needs no answer.
            respond.send_response(response::answer(malformed.status), true).map_err(|_| StreamError::Closed)?;
            if !stream.is_end_stream() {
                unread.set(Some(UnreadBody::new(stream)));
            }
            unread_body::discard_rest(&unread).await;
            return Ok(());
        }
    };
    let wanted = body_info.expects_continue.then(|| Rc::new(Cell::new(false)));
    let (parts, ()) = request.into_parts();
    let mut activity = None;
    let body = if stream.is_end_stream() {
        drop(stream);
        Body::empty()
    } else {
        let is_live = is_live(&parts.headers);
        activity = (is_live && body_info.length.is_none()).then(Activity::default);
        let idle_timeout = if is_live { limits.live_idle_timeout } else { limits.body_idle_timeout };
        let mut incoming =
            Incoming::new(stream, flood_guard.clone(), body_info.length, limits.trailers_max, idle_timeout);
        incoming.unread_slot = Some(unread.clone());
        incoming.wanted = wanted.clone();
        incoming.activity = activity.clone();
        Body::from_source(incoming)
    };
    let hints = Rc::new(Hints::default());
    let host = parts.headers.get(HOST).and_then(|value| host::split(value.as_bytes()));
    let request = octelium_http::Request {
        host: host.map(|(host, _)| host::normal(host)).unwrap_or_default(),
        target: parts.uri.path_and_query().map_or_else(|| parts.uri.path(), PathAndQuery::as_str).to_owned(),
        method: parts.method,
        version: Version::HTTP_2,
        body,
        headers: Headers::from(&parts.headers),
        wants_websocket: false,
        interims: Interims::new(hints.clone(), 0),
    };
    // Requests that were given up aren't handled: a flood of resets aims at work that nobody waits for.
    if poll_fn(|cx| Poll::Ready(respond.poll_reset(cx).is_ready())).await {
        handler.given_up(request);
        return Err(StreamError::Closed);
    }
    // The handler's future is large. Pinned here, it is neither copied nor held twice.
    let octelium_http::Response { status, headers, body, .. } =
        handle(pin!(handler.handle(request)), &mut respond, wanted, &hints).await?;
    let (head, is_all) = response::head(status, header_map(&headers), &body, is_head);
    let stream = respond.send_response(head, is_all).map_err(|_| StreamError::Closed)?;
    if is_all {
        // Dropping the body also drops what it held, such as the request's body.
        drop(body);
    } else {
        let mut writer = BodyWriter::new(stream, body, limits.write_timeout, Some(send_budget));
        writer.activity = activity;
        poll_fn(|cx| {
            let sent = writer.poll(cx);
            unread_body::discard(&unread, cx);
            sent
        })
        .await?;
    }
    // After a success, curl goes on sending and reads nothing more: a later reset would never reach it. A refused
    // gRPC call has the status 200 too.
    if !status.is_success() || headers.contains_key("grpc-status") {
        unread_body::discard_rest(&unread).await;
    }
    Ok(())
}

/// Interim responses that wait until their stream is polled again.
#[derive(Default)]
struct Hints(RefCell<Vec<Response<()>>>);

impl InterimSink for Hints {
    fn push(&self, _: u64, status: StatusCode, headers: &Headers) {
        let waiting = &mut *self.0.borrow_mut();
        if waiting.len() < HINTS_MAX {
            let mut hint = Response::new(());
            *hint.status_mut() = status;
            *hint.version_mut() = Version::HTTP_2;
            *hint.headers_mut() = headers.to_map();
            waiting.push(hint);
        }
    }
}

async fn handle(
    mut handling: Pin<&mut impl Future<Output = octelium_http::Response>>,
    respond: &mut SendResponse<Bytes>,
    mut wanted: Option<Rc<Cell<bool>>>,
    hints: &Hints,
) -> Result<octelium_http::Response, StreamError> {
    poll_fn(|cx| {
        let handled = handling.as_mut().poll(cx);
        if handled.is_pending() && wanted.as_ref().is_some_and(|wanted| wanted.get()) {
            wanted = None;
            let mut interim = Response::new(());
            *interim.status_mut() = StatusCode::CONTINUE;
            if respond.send_informational(interim).is_err() {
                return Poll::Ready(Err(StreamError::Closed));
            }
        }
        for hint in hints.0.take() {
            if respond.send_informational(hint).is_err() {
                return Poll::Ready(Err(StreamError::Closed));
            }
        }
        match handled {
            Poll::Ready(response) => Poll::Ready(Ok(response)),
            Poll::Pending => respond.poll_reset(cx).map(|_| Err(StreamError::Closed)),
        }
    })
    .await
}
