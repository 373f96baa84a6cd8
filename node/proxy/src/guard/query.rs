//! Sends one query to a moderation service, and repeats it while the service throttles.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use http::{HeaderValue, Method, StatusCode, header};
use octelium_actors::router::guards::External;
use octelium_guard::{
    Inquiry, Question, Scopes, Shape,
    service::{Coverage, Format, Query, Reply},
};
use octelium_http::{Body, Request, Response};
use octelium_plugins::buffer;
use tokio::time::{Instant, timeout, timeout_at};

use super::{Guards, Leg, WHOLE_BYTES_MAX, pace::Pacer};
use crate::{
    inbound::body,
    respond::Rejection,
    upstream::forward::{is_aws_error, retry::retry_after},
};

/// The largest response to a query of limited size.
const REPLY_BYTES_MAX: usize = 4 << 20;
/// A service that does nothing but throttle for so long is out of order. A quota for each minute is renewed sooner.
const THROTTLING_MAX: Duration = Duration::from_secs(70);
/// A request whose text any working service can judge.
const SAMPLE: &[u8] = br#"{"messages":[{"role":"user","content":"This is a test of the connection."}]}"#;

/// Why a query has no full verdict. It has nothing of the service's response, which may quote a text.
#[derive(Debug, thiserror::Error)]
pub(super) enum Failure {
    #[error("no verdict within `timeout`")]
    Timeout,
    /// With its `Retry-After`.
    #[error("its quota is used up")]
    Throttled(Option<Duration>),
    #[error("it can't judge this much text in time: raise its quota, or send less")]
    Backlog,
    #[error("status {}", .0.as_u16())]
    Status(StatusCode),
    #[error("its response is no verdict")]
    Unreadable,
    #[error("its verdict is incomplete")]
    Partial,
    #[error("there is no request to ask for")]
    NoRequest,
    #[error("{}: {}", .0.code.text(), .0.cause)]
    Rejected(Rejection),
}

impl From<Rejection> for Failure {
    fn from(rejection: Rejection) -> Self {
        Self::Rejected(rejection)
    }
}

/// Sends the queries of one question.
pub(super) struct Client<'a> {
    pub guards: &'a Guards,
    pub external: &'a External,
    pub leg: Leg,
    /// Whether the question's size could be the cause of a failure.
    pub is_long: bool,
}

impl Client<'_> {
    pub async fn send(&self, query: Query, deadline: Instant) -> Result<(Query, Reply), Failure> {
        let owner = self.guards.owner;
        let is_response = self.leg == Leg::Response;
        let members = self.members();
        let bytes = query.bytes();
        let (encoded, query) =
            body::offload_work(owner, bytes, move || (query.body(is_response, &members), query)).await?;

        let response = self.post_paced(encoded.into(), self.pacer(bytes), deadline).await?;
        let read = move |response: &[u8]| query.read(response).map(|reply| (query, reply));
        body::offload(owner, &response, read).await?.ok_or(Failure::Unreadable)
    }

    /// Asks once about a short and harmless text, which tells whether the service works at all.
    pub async fn send_sample(&self) -> Result<(), Failure> {
        let format = &self.external.format;
        let question = Question::of(SAMPLE, Shape::Request(Scopes::CONTENT), format);
        let inquiry = question.and_then(|question| Inquiry::new(format.clone(), Arc::new(question), Vec::new()));
        let query = inquiry.ok().and_then(|mut inquiry| inquiry.next_round().pop()).expect("the sample has a text");

        let response = self.post(query.body(self.leg == Leg::Response, &self.members()).into()).await?;
        self.pacer(query.bytes()).accepted();
        match query.read(&response).ok_or(Failure::Unreadable)? {
            Reply::Pass(_, Coverage::Partial) => Err(Failure::Partial),
            _ => Ok(()),
        }
    }

    fn pacer(&self, bytes: usize) -> Pacer {
        let owner = self.guards.owner;
        // A webhook is told the User, and may limit each.
        let caller = if matches!(*self.external.format, Format::Webhook) { owner.caller } else { 0 };
        Pacer::new(self.external.revision ^ u128::from(caller), owner, bytes)
    }

    async fn post_paced(&self, encoded: Bytes, mut pacer: Pacer, deadline: Instant) -> Result<Bytes, Failure> {
        let may_pass = self.external.allows_errors && !self.is_long;
        let patience = if may_pass { self.external.timeout } else { THROTTLING_MAX };
        // `onError: ALLOW` doesn't cover a stray error of a long question.
        let mut may_repeat = self.external.allows_errors && self.is_long;

        loop {
            let has_turn = matches!(timeout_at(deadline, pacer.wait()).await, Ok(Ok(())));
            if !has_turn || Instant::now() >= deadline {
                return Err(Failure::Backlog);
            }

            match self.post(encoded.clone()).await {
                Err(failure @ Failure::Throttled(retry_after)) => {
                    let now = Instant::now();
                    let retry = pacer.throttled(retry_after, patience, now);
                    if now >= retry.outage_at || may_pass && retry.at >= retry.outage_at {
                        return Err(failure);
                    }
                    if retry.at >= deadline {
                        return Err(Failure::Backlog);
                    }
                }
                Err(Failure::Status(status)) if may_repeat && status.is_server_error() => may_repeat = false,
                result => return result.inspect(|_| pacer.accepted()),
            }
        }
    }

    async fn post(&self, encoded: Bytes) -> Result<Bytes, Failure> {
        let Self { guards, external, .. } = self;
        let (cause, caller) = guards.cause.as_ref().ok_or(Failure::NoRequest)?;
        let mut request = Request::new(Method::POST, external.format.target(&external.path, self.leg == Leg::Response));
        request.headers.append(&header::CONTENT_TYPE, &HeaderValue::from_static("application/json"));
        request.headers.append(&header::ACCEPT_ENCODING, &HeaderValue::from_static("identity"));
        request.body = Body::full(encoded);

        let exchange = async {
            // The response may be the very data for which its request has marked the caller.
            if self.leg == Leg::Response {
                Box::pin(crate::decision::closed::check_newest(&guards.proxy, caller.as_ref(), &external.config))
                    .await?;
            }
            let forwarder = &guards.proxy.forwarder;
            let mut response = forwarder
                .call((cause, caller.as_ref()), &guards.route, &external.config, &guards.routes, request)
                .await?;
            if !response.status.is_success() {
                return Err(self.failure(&response));
            }

            let bytes_max = if external.format.query_bytes_max().is_some() { REPLY_BYTES_MAX } else { WHOLE_BYTES_MAX };
            let bytes = buffer::whole(&mut response.body, bytes_max, || guards.reserve(self.leg)).await;
            Ok(bytes.map_err(Rejection::from)?)
        };
        timeout(external.timeout, exchange).await.unwrap_or(Err(Failure::Timeout))
    }

    fn failure(&self, response: &Response) -> Failure {
        let retry_after = response.headers.get(header::RETRY_AFTER).and_then(retry_after);
        let is_throttled = match response.status {
            StatusCode::TOO_MANY_REQUESTS => true,
            // With `onError: ALLOW`, nobody waits for the end of an outage.
            StatusCode::SERVICE_UNAVAILABLE => retry_after.is_some() && !self.external.allows_errors,
            _ => is_aws_error(response, &["ServiceQuotaExceededException", "ThrottlingException"]),
        };
        if is_throttled { Failure::Throttled(retry_after) } else { Failure::Status(response.status) }
    }

    /// What a webhook is told beside the texts.
    fn members(&self) -> Vec<(&'static str, String)> {
        let mut members = vec![("leg", self.leg.name().to_owned())];
        let Some((request, caller)) = &self.guards.cause else { return members };
        members.extend(request.protocol.called());
        members.extend(caller.as_ref().map(|caller| ("user", caller.session.user.reference.name.to_string())));
        members.push(("decision", request.id.to_string()));
        members
    }
}
