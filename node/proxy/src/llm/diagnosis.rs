//! What a record keeps of an attempt that failed (`docs/src/access-record.md`). One that succeeds pays nothing for it.
//!
//! [`error`] reads the provider's error, [`redact`] takes credentials and the prompt out of it, and [`edits`] tells how the
//! request that it refused differs from the caller's.

mod edits;
mod error;
mod redact;

use std::{sync::Arc, time::Duration};

use http::HeaderValue;
use octelium_actors::router::models::Target;
use octelium_llm::{Cause, Failure};

pub(super) use self::error::RawError;
use self::{edits::Edit, error::ProviderError, redact::Redactor};
use super::{Call, failed::Failed, outgoing::Incoming, plan::Plan};
use crate::{exchange::Request, inbound::body, observe::access_log::members::Members};

/// The largest request that is made again to tell its edits, and how long that may delay the caller.
const COMPARED_BYTES_MAX: usize = 1 << 20;
const COMPARE_TIMEOUT: Duration = Duration::from_millis(250);
const DETAIL_BYTES_MAX: usize = 256;

/// Why an attempt failed.
#[derive(Default)]
pub(crate) struct Diagnosis {
    /// The gateway's words, where the provider has none.
    detail: String,
    error: Option<ProviderError>,
    edits: Vec<Edit>,
}

/// What the attempt under way needs if it fails, perhaps minutes after its response's head.
#[derive(Default)]
pub(crate) struct Evidence {
    pub credential: Option<HeaderValue>,
    /// The provider's ID of it.
    pub request_id: Option<Box<str>>,
}

/// A target that wasn't tried in its turn.
pub(crate) struct Skipped {
    pub target: Arc<Target>,
    pub model: Arc<str>,
    /// How many attempts came before.
    pub after: usize,
    /// The parameter that it can't carry; `None` if it is cooling down.
    pub param: Option<String>,
}

/// Diagnoses the last attempt, which had no content.
pub(super) async fn note(call: &Call, failed: &mut Failed, incoming: &Incoming, request: &Request, plan: &Plan) {
    let prepared = failed.error.take().and_then(|error| prepare(call, *error, failed.cause));
    let mut diagnosis = Diagnosis::default();
    if let Some((error, redactor)) = prepared {
        let redact = move |body: &[u8]| error.redacted(&redactor, Some(body));
        diagnosis.error = body::offload(request.owner(), &incoming.body, redact).await.ok();
        if matches!(failed.cause, Cause::Request | Cause::ContextTooLong) && incoming.body.len() <= COMPARED_BYTES_MAX {
            let comparing = compare(call, incoming, request, plan);
            diagnosis.edits = tokio::time::timeout(COMPARE_TIMEOUT, comparing).await.ok().flatten().unwrap_or_default();
        }
    } else {
        let cause = &failed.rejection.cause;
        cause[..cause.floor_char_boundary(DETAIL_BYTES_MAX)].clone_into(&mut diagnosis.detail);
    }
    call.report.borrow_mut().diagnoses.push(diagnosis);
}

/// Diagnoses an error within an answer. By then the prompt has been freed.
pub(super) fn note_within_answer(call: &Call, failure: &Failure) {
    if let Some((error, redactor)) = prepare(call, RawError::of_failure(failure), failure.cause) {
        let error = Some(error.redacted(&redactor, None));
        call.report.borrow_mut().diagnoses.push(Diagnosis { error, ..Diagnosis::default() });
    }
}

/// Completes the last attempt's error, and gathers what must and mustn't be removed from it.
fn prepare(call: &Call, mut error: RawError, cause: Cause) -> Option<(RawError, Redactor)> {
    let (meter, report) = (call.meter.borrow(), call.report.borrow());
    let account = meter.account.as_ref()?;
    error.set_request_id(report.evidence.request_id.as_deref().unwrap_or_default().as_bytes());
    // Such a message describes the account, which may only be lent to the team.
    if cause == Cause::Credential && account.route.team().is_some() {
        error.remove_message();
    }
    Some((error, redactor(call)?))
}

/// A provider's text without the credentials of the last attempt.
pub(super) fn without_credentials(call: &Call, text: &str) -> String {
    redactor(call).map(|redactor| redactor.without_credentials(text)).unwrap_or_default()
}

fn redactor(call: &Call) -> Option<Redactor> {
    let meter = call.meter.borrow();
    let report = call.report.borrow();
    let account = meter.account.as_ref()?;
    let candidate = &meter.attempts.last()?.candidate;

    let rules = candidate.target.config.headers.iter().flat_map(|headers| headers.request.add.iter());
    let rules = rules.filter(|rule| ["auth", "key", "secret", "token"].iter().any(|word| rule.name().contains(word)));
    let added = rules.filter_map(|rule| Some(rule.line().split_once(':')?.1.as_bytes()));
    let credentials = report.evidence.credential.iter().map(HeaderValue::as_bytes).chain(added);
    let names = [&candidate.model, &account.prompt.model].into_iter().chain(&account.prompt.tools);
    Some(Redactor::new(credentials, names.cloned().collect()))
}

/// Makes the last attempt's request again, because keeping it would cost each call that succeeds its memory.
async fn compare(call: &Call, incoming: &Incoming, request: &Request, plan: &Plan) -> Option<Vec<Edit>> {
    let recognized = call.route.as_ref()?;
    let (candidate, is_translated) = {
        let meter = call.meter.borrow();
        (meter.attempts.last()?.candidate.clone(), meter.translated.is_some())
    };
    let made = match is_translated {
        true => Box::pin(incoming.translated(request, recognized, plan, &candidate)).await,
        false => Box::pin(incoming.rewritten(request, recognized, plan, &candidate, None)).await,
    };
    Some(edits::between(&incoming.body, &made.ok()?.ok()?.body, is_translated))
}

impl Diagnosis {
    /// The provider's message, for guards to change.
    pub fn message(&mut self) -> Option<&mut String> {
        self.error.as_mut().map(|error| &mut error.message)
    }

    /// Adds its members to the attempt's. `hides_message`: a guard has objected to the response that had the error.
    pub fn write(&self, out: &mut impl Members, hides_message: bool) {
        if !self.detail.is_empty() {
            out.text("detail", &self.detail);
        }
        if let Some(ProviderError { kind, code, param, message, request_id }) = &self.error {
            let message = if hides_message { "" } else { message.as_str() };
            let members =
                [("type", &**kind), ("code", code), ("param", param), ("message", message), ("requestID", request_id)];
            out.object("error", |out| {
                members.iter().filter(|(_, text)| !text.is_empty()).for_each(|(name, text)| out.text(name, text));
            });
        }
        if !self.edits.is_empty() {
            out.objects("edits", &self.edits, |out, Edit { member, action, detail }| {
                out.text("member", member);
                out.plain("action", action.as_bytes());
                if !detail.is_empty() {
                    out.text("detail", detail);
                }
            });
        }
    }
}
