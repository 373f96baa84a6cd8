//! Connects the hooks of a script with the request and its response.

use std::{mem, sync::Arc};

use bytes::Bytes;
use http::{HeaderName, StatusCode, header};
use mlua::LuaString;
use octelium_http::{Body, Code, Headers, Rejection, Response};

use super::{
    BODY_BYTES_MAX, Shared,
    run::{Message, Run},
    state::State,
};
use crate::{
    Answer, Call, Host, Origin, Reservation, Responding, ResponseStep, Verdict, buffer,
    compression::{Coding, decode},
    edits::OF_ENCODED_BODY,
    pools::Account,
    run::{is_failure, log_excused},
};

/// The types of responses that may never end, by their beginnings.
const STREAM_TYPES: [&str; 3] = ["text/event-stream", "application/grpc", "multipart/x-mixed-replace"];

/// Runs the top level and `onRequest`.
pub async fn on_request<H: Host>(plugin: &Arc<Shared>, call: &mut Call<'_, H>) -> Result<Verdict, Rejection> {
    let snapshot = call.snapshot();
    let account = Account::of(call.host.service(), call.host.team());
    let mut run = Run::new(plugin, &account, snapshot, call.host.http_client())?;
    let allows_errors = call.allows_errors();
    run_hook(&mut run, call, allows_errors).await?;
    let mut state = run.state();
    let (headers, body) = (mem::take(&mut state.response_headers), state.new_response_body.take());
    if state.has_exited {
        let body = body.map(|body| counted(&body, call.reserve())).transpose()?.unwrap_or_default();
        return Ok(Verdict::Respond(Response { headers, body, ..Response::new(state.status) }));
    }
    if let Some(body) = &state.new_request_body {
        call.set_body(counted(body, call.reserve())?);
        // The new body is plain, so the caller's coding and digests are wrong. Those that the script has set stay.
        let received = call.host.received().headers;
        if received.has_nonstandard_names() || OF_ENCODED_BODY.iter().any(|name| received.contains_key(name)) {
            for name in unchanged(&OF_ENCODED_BODY, received, &call.headers()) {
                call.edits().remove(HeaderName::from_static(name))?;
            }
        }
    }
    if !run.is_finished() {
        if plugin.script.reads_response {
            call.edits().remove_range()?;
        }
        state.edits = call.edits().clone();
    }
    drop(state);
    let run = (!run.is_finished()).then_some(run);
    if run.is_some() || !headers.is_empty() {
        call.on_response(OnResponse { headers, run, allows_errors });
    }
    Ok(Verdict::Pass)
}

/// `exit` doesn't leave the hook. An error after it must not let a message pass that the script has stopped.
async fn run_hook(run: &mut Run, message: &mut impl Message, allows_errors: bool) -> Result<(), Rejection> {
    match run.hook(message).await {
        Err(failure) if allows_errors && run.state().has_exited => log_excused(&failure),
        outcome => outcome?,
    }
    Ok(())
}

fn counted(body: &LuaString, reservation: Box<dyn Reservation>) -> Result<Body, Rejection> {
    Ok(Body::full(buffer::counted(Bytes::copy_from_slice(&body.as_bytes()), reservation)?))
}

/// Those of `names` that a script hasn't given another value.
fn unchanged(names: &[&'static str], before: &Headers, after: &Headers) -> Vec<&'static str> {
    names.iter().copied().filter(|name| before.get(name) == after.get(name)).collect()
}

impl<H: Host> Message for Call<'_, H> {
    fn swap(&mut self, state: &mut State) {
        mem::swap(self.edits(), &mut state.edits);
    }

    async fn read_body(&mut self) -> Result<Bytes, Rejection> {
        self.decoded_body(BODY_BYTES_MAX).await
    }

    fn reserve(&self) -> Box<dyn Reservation> {
        self.host.reserve()
    }
}

/// What a script has left to do for the response.
struct OnResponse {
    /// The response headers that `onRequest` has set.
    headers: Headers,
    /// The call, if the script has `onResponse`.
    run: Option<Run>,
    allows_errors: bool,
}

impl ResponseStep for OnResponse {
    fn respond<'a>(self: Box<Self>, answer: &'a mut Answer<'_>) -> Responding<'a> {
        Box::pin(async move {
            let Self { mut headers, run, allows_errors } = *self;
            if matches!(answer.origin, Origin::Refusal(code) if is_failure(code)) {
                return Ok(());
            }
            // A later script has called `exit`: its headers win, and no `onResponse` runs.
            let has_exited = answer.origin == Origin::SameType;
            if has_exited {
                // Each cookie has a line of its own, so one doesn't replace another.
                let later = &answer.response.headers;
                headers.retain(|name, _| name == b"set-cookie" || later.iter().all(|(other, _)| other != name));
                // They come last, so they also win for a cookie that both scripts set.
                mem::swap(&mut headers, &mut answer.response.headers);
            }
            answer.response.headers.extend(&headers);
            match run {
                Some(run) if !has_exited => on_response(run, answer, allows_errors).await,
                _ => Ok(()),
            }
        })
    }
}

async fn on_response(mut run: Run, answer: &mut Answer<'_>, allows_errors: bool) -> Result<(), Rejection> {
    let is_streamed = is_stream(answer.response);
    {
        let mut state = run.state();
        (state.is_responding, state.is_streamed, state.status) = (true, is_streamed, answer.response.status);
    }
    let mut message = Received { headers: answer.response.headers.clone(), answer };
    run_hook(&mut run, &mut message, allows_errors).await?;
    let (Received { answer, headers: before }, state) = (message, run.state());
    if state.status != answer.response.status {
        answer.set_status(state.status.as_u16())?;
    }
    if let Some(body) = &state.new_response_body {
        answer.set_body(counted(body, (answer.reserve)())?);
        // These describe the upstream's bytes, which the caller doesn't get.
        let stale = [&OF_ENCODED_BODY[..], &["etag", "accept-ranges"]].concat();
        for name in unchanged(&stale, &before, &answer.response.headers) {
            answer.response.headers.remove(name);
        }
    }
    Ok(())
}

fn is_stream(response: &Response) -> bool {
    let found = response.headers.get(header::CONTENT_TYPE).unwrap_or_default();
    let begins_with =
        |start: &str| found.get(..start.len()).is_some_and(|found| found.eq_ignore_ascii_case(start.as_bytes()));
    response.upgrade.is_some() || STREAM_TYPES.into_iter().any(begins_with)
}

/// A response, and its headers before the script changed any.
struct Received<'a, 'r> {
    answer: &'a mut Answer<'r>,
    headers: Headers,
}

impl Message for Received<'_, '_> {
    fn swap(&mut self, state: &mut State) {
        mem::swap(&mut self.answer.response.headers, &mut state.response_headers);
    }

    async fn read_body(&mut self) -> Result<Bytes, Rejection> {
        // Otherwise a caller could fetch in pieces what the script removes from the whole.
        if self.answer.response.status == StatusCode::PARTIAL_CONTENT {
            let cause = "the response has only a range of the body";
            return Err(Rejection::new(Code::ScriptFailed, cause));
        }
        let bytes = self.answer.whole_body(BODY_BYTES_MAX, Code::ScriptFailed).await?;
        if bytes.is_empty() {
            return Ok(bytes);
        }
        let not_the_callers_fault = |refused: Rejection| match refused.code {
            Code::Overloaded => refused,
            _ => Rejection::new(Code::ScriptFailed, format!("within the answer: {}", refused.cause)),
        };
        match Coding::of_body(&self.headers).map_err(not_the_callers_fault)? {
            Some(coding) => decode(coding, bytes, BODY_BYTES_MAX, self.reserve()).await.map_err(not_the_callers_fault),
            None => Ok(bytes),
        }
    }

    fn reserve(&self) -> Box<dyn Reservation> {
        (self.answer.reserve)()
    }
}
