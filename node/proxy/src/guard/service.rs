//! Asks a moderation service.

use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderValue, Method, header};
use octelium_actors::router::guards::{External, Guard};
use octelium_guard::{Question, Verdict};
use octelium_http::{Body, Request};
use octelium_plugins::buffer;
use tokio::time::timeout;

use super::{Guards, Leg, Outcome, WHOLE_BYTES_MAX};
use crate::{
    inbound::body,
    respond::{Code, Rejection},
};

impl Guards {
    /// The texts that replace those of the question; none if they stay. `source` is what it was made of, as a measure of its size.
    pub(super) async fn ask(
        &self,
        guard: &Guard,
        leg: Leg,
        question: &Arc<Question>,
        source: &Bytes,
    ) -> Result<Vec<String>, Rejection> {
        self.note(guard, leg, Outcome::Pass);
        let Some(external) = guard.external.as_ref().filter(|_| !question.is_empty()) else { return Ok(Vec::new()) };
        let (members, shared) = (if external.is_webhook { self.members(leg) } else { Vec::new() }, question.clone());
        let name = if external.is_webhook { "texts" } else { "input" };
        let request = body::offload(self.owner, source, move |_| shared.request(name, &members)).await?;
        let verdict = timeout(external.timeout, Box::pin(self.verdict(external, question.clone(), request))).await;
        match verdict.unwrap_or_else(|_| Err("no verdict within `timeout`".to_owned())) {
            Ok(Verdict::Allow) => Ok(Vec::new()),
            Ok(Verdict::Replace(new)) => Ok(new),
            Ok(Verdict::Deny) => Err(self.refuse(guard, leg, Outcome::Denied, "its moderation service objects")),
            Err(cause) => {
                self.note(guard, leg, Outcome::Error);
                let cause = format!("the moderation service of `{}`: {cause}", guard.name);
                if external.allows_errors { Ok(Vec::new()) } else { Err(Rejection::new(Code::GuardFailed, cause)) }
            }
        }
    }

    /// What a webhook is told beside the texts.
    fn members(&self, leg: Leg) -> Vec<(&'static str, String)> {
        let mut members = vec![("leg", leg.name().to_owned())];
        let Some((request, caller)) = &self.cause else { return members };
        members.extend(request.protocol.called());
        members.extend(caller.as_ref().map(|caller| ("user", caller.session.user.reference.name.to_string())));
        members.push(("decision", request.id.to_string()));
        members
    }

    /// Fails with a reason that has nothing of the service's response, which may quote a text.
    async fn verdict(&self, external: &External, question: Arc<Question>, body: Vec<u8>) -> Result<Verdict, String> {
        let (cause, caller) = self.cause.as_ref().ok_or("there is no request to ask for")?;
        let mut request = Request::new(Method::POST, external.path.clone());
        request.headers.append(&header::CONTENT_TYPE, &HeaderValue::from_static("application/json"));
        request.headers.append(&header::ACCEPT_ENCODING, &HeaderValue::from_static("identity"));
        request.body = Body::full(body);
        let call =
            self.proxy.forwarder.call((cause, caller.as_ref()), &self.route, &external.config, &self.routes, request);
        let mut response = call.await.map_err(|error| format!("{}: {}", error.code.text(), error.cause))?;
        if !response.status.is_success() {
            return Err(format!("status {}", response.status.as_u16()));
        }
        let bytes = buffer::whole(&mut response.body, WHOLE_BYTES_MAX, || self.reserver.reserve()).await;
        let bytes = bytes.map_err(|error| Rejection::from(error).cause)?;
        let read = if external.is_webhook { Question::webhook } else { Question::moderation };
        let verdict = body::offload(self.owner, &bytes, move |bytes| read(&question, bytes)).await;
        verdict.ok().flatten().ok_or_else(|| "its response is no verdict".to_owned())
    }
}
