//! Makes the console's calls of the control API. Each is admitted and recorded like one that came over gRPC.

use std::{cell::RefCell, sync::Arc};

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use http::{HeaderValue, Method, StatusCode, header};
use http_body_util::{BodyExt, Full};
use octelium_control::Grpc;
use octelium_http::Response;
use octelium_policy::BoundedMap;
use octelium_portal::console::api::{Call, Failure, Need};
use octelium_proxy::{
    Now, Proxy, console_call,
    exchange::{Exchange, Request},
    respond::{self, Rejection},
    response_guard::{self, ResponseGuard},
    share,
};
use tokio::sync::mpsc;
use tonic::{Code, Status};
use tower::ServiceExt;

use super::{api::caller_of, control::ControlEndpoints};

/// A page that updates itself leaves a record of each of its calls this often, so that it can't fill the log.
const RECORD_EVERY_SECONDS: i64 = 300;
const REMEMBERED_MAX: usize = 4096;
/// What precedes a gRPC message: a flag and its length.
const PREFIX_BYTES: usize = 5;

thread_local! {
    /// When this worker last recorded a Session's call of a method, for the page whose URL has this digest.
    static RECORDED: RefCell<BoundedMap<(u128, &'static str, u64), i64, REMEMBERED_MAX>> = RefCell::default();
}

/// The calls of one request for a page.
pub struct Calls<'a> {
    pub endpoints: &'a ControlEndpoints,
    pub proxy: &'a Proxy,
    pub page: &'a Request,
    /// Whether the page's script has asked, and no person.
    pub is_update: bool,
}

impl Calls<'_> {
    /// Ends when the page is made.
    pub async fn serve(&self, mut calls: mpsc::Receiver<Call>) {
        let answering = stream::poll_fn(|cx| calls.poll_recv(cx)).for_each_concurrent(None, |call| async move {
            let answer = self.answer(&call).await;
            call.reply.send(answer).ok(); // the page may have failed meanwhile
        });
        answering.await;
    }

    async fn answer(&self, call: &Call) -> Result<Bytes, Failure> {
        let mut exchange = console_call::exchange(self.proxy, self.page, call.path, &self.proxy.routes());
        let ids = (call.caller.session, call.caller.id);
        let seen = match console_call::admit(self.proxy, &mut exchange, ids, call.need != Need::Right) {
            Ok(Some(seen)) => seen,
            Ok(None) => return Ok(Bytes::new()),
            Err(rejection) => return Err(self.refuse(exchange, rejection, call.need)),
        };
        let length = u32::try_from(call.message.len()).unwrap_or(u32::MAX).to_be_bytes();
        let body = Bytes::from([&[0][..], &length, &call.message].concat());
        let mut request = http::Request::new(tonic::body::Body::new(Full::new(body)));
        *request.method_mut() = Method::POST;
        *request.uri_mut() = http::Uri::from_static(call.path);
        request.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
        request.extensions_mut().insert(Arc::new(seen));
        if let Some(session) = exchange.session() {
            request.extensions_mut().insert(caller_of(session));
        }
        // Before the call, so that there is a record even if the browser leaves.
        let guard = self.needs_record(call).then(|| ResponseGuard::new(&self.proxy.access_log, || exchange));
        let calling = unary(self.endpoints.control().grpc(), request);
        let answer = self.endpoints.run(self.page.method == Method::POST, calling).await;
        let answer = answer.unwrap_or_else(|_| Err(Status::unavailable("the control plane failed; try again")));
        if let Some(guard) = guard {
            record(guard, answer.as_ref().err().map(Status::code));
        }
        answer.map_err(|status| Failure::new(status.code(), status.message()))
    }

    fn refuse(&self, mut exchange: Exchange, rejection: Rejection, need: Need) -> Failure {
        let method = exchange.request.escaped_path().rsplit('/').next().unwrap_or_default();
        let mut failure = match rejection.code {
            respond::Code::Denied => {
                Failure::new(Code::PermissionDenied, format!("you may not call `{method}`, which this needs"))
            }
            respond::Code::Unauthenticated => {
                Failure::new(Code::Unauthenticated, "your Session has ended; log in again")
            }
            _ => Failure::new(Code::Unavailable, "this node can't decide calls now; see `octeliumctl cluster status`"),
        };
        if need == Need::Answer {
            failure.decision = exchange.request.id.to_string();
            exchange.outcome.rejection = Some(rejection);
            record(ResponseGuard::new(&self.proxy.access_log, || exchange), Some(failure.code));
        }
        failure
    }

    fn needs_record(&self, call: &Call) -> bool {
        // Anyone can claim to be the script, so only a true repetition is spared.
        let url = share::key(self.page.target.as_str());
        let (key, now) = ((call.caller.session, call.path, url), Now::read().unix);
        RECORDED.with_borrow_mut(|recorded| {
            if self.is_update && recorded.get(&key).is_some_and(|at| (0..RECORD_EVERY_SECONDS).contains(&(now - at))) {
                return false;
            }
            recorded.insert(key, now);
            true
        })
    }
}

fn record(mut guard: ResponseGuard, failure: Option<Code>) {
    if let Some(code) = failure {
        guard.set_grpc_status(code as u32);
    }
    drop(response_guard::observe(guard, Response::new(StatusCode::OK), None));
}

/// The one message of the answer.
async fn unary(service: Grpc, request: http::Request<tonic::body::Body>) -> Result<Bytes, Status> {
    let Ok(response) = service.oneshot(request).await;
    let (head, body) = response.into_parts();
    let body = body.collect().await?;
    match Status::from_header_map(body.trailers().unwrap_or(&head.headers)) {
        Some(status) if status.code() != Code::Ok => Err(status),
        _ => {
            let mut message = body.to_bytes();
            Ok(message.split_off(PREFIX_BYTES.min(message.len())))
        }
    }
}
