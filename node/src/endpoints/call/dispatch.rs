//! Hands an admitted call to the control plane, and waits for its answer.

use std::{
    future::{pending, poll_fn},
    pin::pin,
    sync::Arc,
    task::Poll,
    time::Duration,
};

use bytes::Bytes;
use futures_util::{FutureExt, future::OptionFuture};
use http::{Extensions, HeaderMap, HeaderValue, Method, header};
use octelium_actors::access::{AccessDecision, Reason};
use octelium_api::descriptor;
use octelium_api::status::{ErrorInfo, details};
use octelium_control::FORBIDDEN;
use octelium_control::{
    PrivateCause,
    connect::Arrival,
    content::Asked,
    login::{Asserted, CallingToken},
    why::OldViews,
};
use octelium_http::Body;
use octelium_policy::OwnedRequest;
use octelium_proxy::{
    BUILT_IN_TIMEOUT, Now, decision::context::RequestContext, exchange::Exchange, grpc, identity::authenticate, respond,
};
use opentelemetry_semantic_conventions::attribute::{RPC_METHOD, RPC_RESPONSE_STATUS_CODE, RPC_SYSTEM_NAME, USER_NAME};
use tokio::time::sleep;
use tonic::{Code, Status};
use tower::ServiceExt;
use tracing::{Instrument, Span, info_span};
use tracing_opentelemetry::OpenTelemetrySpanExt;

use super::{Admitted, Call, Entrance, Refusal, bodies, needs::Need, questions};
use crate::{
    endpoints::control::{client_of, record_assertion, record_refused_login, record_started_task},
    telemetry::own,
};

/// The time limit for a call's message. The largest is a backup of 256 MiB.
pub const MESSAGE_TIMEOUT: Duration = Duration::from_secs(3600);
/// What precedes a gRPC message: a flag and its length.
const PREFIX_BYTES: usize = 5;

impl Call<'_> {
    /// Makes the call with this gRPC metadata and body, and returns gRPC's response.
    ///
    /// # Errors
    /// If the node ends the call before there is one.
    pub async fn dispatch(
        &mut self,
        admitted: Admitted,
        mut metadata: HeaderMap,
        body: Body,
    ) -> Result<http::Response<Body>, Refusal> {
        let Self { entrance, need, .. } = *self;
        let Admitted { caller, turns: _turns } = admitted;
        let mut extensions = self.extensions();
        if let Some(caller) = caller {
            extensions.insert(caller);
        }
        let asked = extensions.get_or_insert_default::<Asked>().clone();
        let (path, exchange) = (&self.path, self.guard.exchange());
        let span = match entrance {
            Entrance::Api(_) => own::within(&exchange.request.trace, call_span(exchange, path)),
            // The page has a span.
            Entrance::Console { .. } => Span::none(),
        };
        let questions = need.and_then(|need| questions::offer(need, entrance.proxy(), exchange, &mut extensions));
        let mut questions = OptionFuture::from(questions).fuse();

        // A caller that takes long to send its message may have lost access meanwhile.
        let (token, sessions) = (extensions.get::<CallingToken>().copied(), entrance.proxy().views.sessions.clone());
        let is_caller_valid = move || {
            token.is_none_or(|token| authenticate::is_valid(&sessions, token.session, token.id, Now::read().unix))
        };
        let within = if need == Some(Need::Tunnel) { Duration::MAX } else { MESSAGE_TIMEOUT };
        let (body, mut forwarding) = bodies::forward(body, within, is_caller_valid);

        scrub(&mut metadata);
        let mut request = http::Request::new(body);
        *request.method_mut() = Method::POST;
        *request.uri_mut() = path.parse().unwrap_or_default(); // a gRPC name, as `admit` has found
        *request.headers_mut() = metadata;
        *request.extensions_mut() = extensions;
        let service = entrance.control().control().grpc();
        let answering = async move { service.oneshot(request).await.inspect(note_status) }.instrument(span);
        let mut answering = pin!(entrance.control().run(!descriptor::is_read(path), answering));
        let mut ended = pin!(ended(entrance, need));
        let answer = poll_fn(|cx| {
            let _ = forwarding.poll_unpin(cx); // the answer may come before the call's end, or without it
            let _ = questions.poll_unpin(cx);
            match answering.as_mut().poll(cx) {
                Poll::Pending => ended.as_mut().poll(cx).map(Err),
                answer => answer.map(Ok),
            }
        });
        let Ok(answer) = answer.await?.map_err(|error| {
            let status = Status::unavailable("the control plane failed; try again");
            Refusal::new(status, respond::Code::ControlUnavailable, error.to_string())
        })?;
        self.record_answer(answer.extensions());
        if let Some(subject) = asked.0.get() {
            self.note_asked(subject);
        }
        Ok(answer.map(|body| bodies::of_answer(body, forwarding)))
    }

    /// The same with one message in protobuf form. Returns the one message of the answer, or the method's own error.
    ///
    /// # Errors
    /// As there.
    pub async fn unary(
        &mut self,
        admitted: Admitted,
        mut metadata: HeaderMap,
        message: &[u8],
    ) -> Result<Result<Bytes, Status>, Refusal> {
        metadata.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
        let length = u32::try_from(message.len()).unwrap_or(u32::MAX).to_be_bytes();
        let body = Body::full([&[0][..], &length, message].concat());
        let (head, body) = Box::pin(self.dispatch(admitted, metadata, body)).await?.into_parts();
        if let Some(status) = Status::from_header_map(&head.headers).filter(|status| status.code() != Code::Ok) {
            return Ok(Err(status));
        }
        Ok(match body.collect(usize::MAX).await {
            Ok(mut message) if message.len() >= PREFIX_BYTES => Ok(message.split_off(PREFIX_BYTES)),
            _ => {
                self.guard.set_grpc_status(Code::Internal as u32);
                Err(Status::internal("the answer could not be written"))
            }
        })
    }

    /// What the control plane is told of a call's circumstances.
    fn extensions(&mut self) -> Extensions {
        let (exchange, mut extensions) = (&*self.guard.exchange(), Extensions::new());
        extensions.insert(client_of(exchange));
        if self.has_old_views {
            extensions.insert(OldViews);
        }
        let Some(caller) = &exchange.caller else { return extensions };
        extensions.insert(CallingToken { session: caller.session.uid, id: caller.token.id });
        // With a call like the present one, the control plane tests what else its caller may do, now or after a change.
        let seen = RequestContext::new(&exchange.request, grpc::parse_path(&self.path));
        extensions.insert(Arc::new(OwnedRequest::of(&seen)));
        if let (Entrance::Api(api), Some(Need::Tunnel)) = (self.entrance, self.need) {
            extensions.insert(Arrival { local: api.local, token: caller.token });
        }
        extensions
    }

    fn record_answer(&mut self, answer: &Extensions) {
        let status = answer.get::<Status>();
        let source = status.and_then(std::error::Error::source);
        if let Some(status) = status {
            self.guard.set_grpc_status(status.code() as u32);
            if let Some(cause) = source.and_then(|source| source.downcast_ref::<PrivateCause>()) {
                let is_unknown = status.code() == Code::Unauthenticated;
                let code = if is_unknown { respond::Code::Unauthenticated } else { respond::Code::Denied };
                record_refused_login(self.guard.exchange(), code, cause);
            }
            if details::<ErrorInfo>(status).iter().any(|info| info.reason == FORBIDDEN) {
                let outcome = &mut self.guard.exchange().outcome;
                outcome.decision = Some(AccessDecision { is_allowed: false, reason: Reason::PerResource });
                outcome.rejection = Some(respond::Rejection::new(respond::Code::Denied, status.message()));
            }
        }
        record_started_task(self.guard.exchange(), answer);
        if let Some(asserted) = answer.get::<Asserted>().or_else(|| source?.downcast_ref()) {
            record_assertion(self.guard.exchange(), asserted);
        }
    }
}

/// Waits until the node ends a call, which for most is never.
async fn ended(entrance: Entrance<'_>, need: Option<Need>) -> Refusal {
    match (need, entrance) {
        (Some(Need::NoSession), _) => {
            sleep(BUILT_IN_TIMEOUT).await;
            let status = Status::deadline_exceeded("the call took too long");
            Refusal::new(status, respond::Code::RequestTimeout, "the log-in took too long")
        }
        (Some(Need::EndAtDrain), Entrance::Api(api)) => {
            api.drain.fired().await;
            let status = Status::unavailable("this node stops; ask again");
            Refusal::new(status, respond::Code::ControlUnavailable, "the node stops")
        }
        _ => pending().await,
    }
}

/// The span of the control plane's work on a call. Callers can make up methods, but not the names of spans.
fn call_span(exchange: &Exchange, path: &str) -> Span {
    let method = Some(path).filter(|path| descriptor::has_method(path)).map(|path| &path[1..]);
    let user = exchange.session().map(|session| session.user.reference.name.as_str());
    info_span!(parent: None, "grpc", otel.name = method, { RPC_SYSTEM_NAME } = "grpc", { RPC_METHOD } = method.unwrap_or("_OTHER"), { USER_NAME } = user)
}

fn note_status(answer: &http::Response<tonic::body::Body>) {
    let (span, code) = (Span::current(), answer.extensions().get::<Status>().map_or(0, |status| status.code() as u32));
    span.set_attribute(RPC_RESPONSE_STATUS_CODE, grpc::status::name(code));
    if grpc::status::is_server_error(code) {
        span.set_status(opentelemetry::trace::Status::error(grpc::status::name(code)));
    }
}

/// Removes headers by which a caller claims to be the gateway. The refresh token stays: the authentication service
/// reads it.
fn scrub(headers: &mut HeaderMap) {
    let ours = headers.keys().filter(|name| {
        let name = name.as_str().replace('_', "-");
        name.starts_with("x-octelium-") && name != "x-octelium-refresh-token"
    });
    for name in ours.cloned().collect::<Vec<_>>() {
        headers.remove(name);
    }
}
