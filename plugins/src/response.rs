//! The way back: what plugins do with the response to a request that they have seen.

use std::{
    cell::{Cell, OnceCell},
    pin::Pin,
    rc::Rc,
    sync::Arc,
};

use bytes::Bytes;
use http::{HeaderName, HeaderValue, StatusCode, header};
use octelium_http::{Body, Code, FixedResponse, Headers, Rejection, Response};

use crate::{
    BufferError, EditError, RequestEdits, Reservation, Timer, buffer,
    call::Settings,
    edits::{EDITED_BYTES_MAX, check_name},
    rate_limit::Receipt,
    run::is_failure,
};

/// Headers of a response that plugins edit.
const HEADERS_MAX: usize = 1024;

/// A step at work.
pub type Responding<'a> = Pin<Box<dyn Future<Output = Result<(), Rejection>> + 'a>>;

/// What a plugin does with a response.
pub trait ResponseStep {
    /// Edits, replaces or refuses it. Steps that come later see a refusal in its place.
    ///
    /// A step that waits brings a time limit of its own: that of whole requests may be off. One that fails leaves the body as it found it, since
    /// `onError: ALLOW` restores the head alone. A source that wraps the body passes on `take_trailers`, `awaits_end` and `poll_progress`, and has a
    /// `length` only if it knows it.
    fn respond<'a>(self: Box<Self>, answer: &'a mut Answer<'_>) -> Responding<'a>;

    /// Hands over the request's token of a rate limit, which from then on counts as given back.
    fn take_receipt(&mut self) -> Option<Receipt> {
        None
    }
}

/// Who made a response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    /// The upstream, or `http.response.direct` in its place.
    Upstream,
    /// This plugin, or, unless plugins run as written, another of its type and phase.
    SameType,
    /// Another plugin.
    Plugin,
    /// The gateway or a plugin refused, or the upstream failed.
    Refusal(Code),
}

/// A response in the hands of a plugin. Names and statuses that come from outside go through the methods, which check them.
pub struct Answer<'r> {
    /// The response. It has an `upgrade` and no body if its status is 101.
    pub response: &'r mut Response,
    /// Who made it.
    pub origin: Origin,
    /// Whether the caller asked with HEAD.
    pub is_head: bool,
    /// What plugins have changed of the request.
    pub edits: &'r RequestEdits,
    /// What a plugin answers or refuses with, as it is configured: its headers win over those that others would add.
    pub fixed: Option<&'r FixedResponse>,
    /// Makes an empty share of the node's memory for bodies.
    pub reserve: &'r dyn Fn() -> Box<dyn Reservation>,
    /// Times the steps; `None` if nobody wants to know.
    pub timer: Option<&'r dyn Timer>,
}

impl Answer<'_> {
    /// Reads the body whole. It stays there to be sent, also if this fails or is cancelled.
    ///
    /// # Errors
    /// With the code `too_large` above `bytes_max`; if it breaks off; if the node has no room.
    pub async fn whole_body(&mut self, bytes_max: usize, too_large: Code) -> Result<Bytes, Rejection> {
        buffer::whole(&mut self.response.body, bytes_max, self.reserve).await.map_err(|error| {
            let code = match error {
                BufferError::TooLarge(_) => too_large,
                BufferError::Full => Code::Overloaded,
                BufferError::Broken(error) => error.code_in_response(),
            };
            Rejection::new(code, format!("within the answer: {error}"))
        })
    }

    /// Replaces the body. Bytes that a plugin made are counted by [`buffer::counted`] first.
    pub fn set_body(&mut self, body: Body) {
        self.response.headers.remove(header::CONTENT_LENGTH);
        self.response.body = body;
    }

    /// Replaces the status. An upgrade doesn't take place then.
    ///
    /// # Errors
    /// If it isn't that of a final response.
    pub fn set_status(&mut self, status: u16) -> Result<(), EditError> {
        self.response.status = final_status(status)?;
        self.response.upgrade = None;
        Ok(())
    }
}

/// The status of a response that a plugin makes.
///
/// # Errors
/// If it isn't from 200 to 599.
pub fn final_status(status: u16) -> Result<StatusCode, EditError> {
    StatusCode::from_u16(status).ok().filter(|_| (200..=599).contains(&status)).ok_or(EditError::Status)
}

/// Edits of a response's headers by names that come from outside. Each fails with the reason why it is refused.
pub struct CheckedHeaders<'h>(pub &'h mut Headers);

impl CheckedHeaders<'_> {
    /// Puts a header in place of those of its name.
    pub fn set(&mut self, name: &HeaderName, value: &HeaderValue) -> Result<(), EditError> {
        self.remove(name)?;
        self.append(name, value)
    }

    /// Adds a header after those of its name.
    pub fn append(&mut self, name: &HeaderName, value: &HeaderValue) -> Result<(), EditError> {
        check_name(name)?;
        if self.0.len() >= HEADERS_MAX || self.0.held_bytes() + name.as_str().len() + value.len() > EDITED_BYTES_MAX {
            return Err(EditError::TooMuch);
        }
        self.0.append(name, value);
        Ok(())
    }

    /// Removes all headers of this name.
    pub fn remove(&mut self, name: &HeaderName) -> Result<(), EditError> {
        check_name(name)?;
        self.0.remove(name);
        Ok(())
    }
}

/// Set once a response isn't what the plugins make of a whole one, so that it mustn't be stored: one of them has failed and was skipped, or
/// has given another status to a part. That may happen within the body.
pub(crate) type Degraded = Rc<Cell<bool>>;

/// A step that waits for the response.
struct Pending {
    settings: Settings,
    step: Box<dyn ResponseStep>,
    /// The name of its plugin, if steps are timed.
    plugin: Option<Arc<str>>,
}

/// The steps that a response passes: ranks in reverse, those of one rank in the order in which their plugins ran.
#[derive(Default)]
pub struct ResponseSteps {
    /// In the order of their plugins, and so of their ranks.
    steps: Vec<Pending>,
    /// The rank of the plugin that answered.
    pub(crate) answered_by: Option<u16>,
    /// Made when it is first asked for.
    degraded: OnceCell<Degraded>,
}

impl ResponseSteps {
    pub(crate) fn add(&mut self, settings: Settings, step: Box<dyn ResponseStep>) {
        self.steps.push(Pending { settings, step, plugin: None });
    }

    /// Names the steps that the last plugin has added.
    pub(crate) fn name_new(&mut self, plugin: &Arc<str>) {
        for pending in self.steps.iter_mut().rev().take_while(|pending| pending.plugin.is_none()) {
            pending.plugin = Some(plugin.clone());
        }
    }

    pub(crate) fn degraded(&self) -> &Degraded {
        self.degraded.get_or_init(Degraded::default)
    }

    pub(crate) fn len(&self) -> usize {
        self.steps.len()
    }

    pub(crate) fn truncate(&mut self, len: usize) {
        self.steps.truncate(len);
    }

    /// Whether there are none, as for most requests.
    pub fn is_empty(&self) -> bool {
        self.steps.is_empty()
    }

    /// Hands over the request's tokens of rate limits. Their headers then show them as given back.
    pub fn take_receipts(&mut self) -> impl Iterator<Item = Receipt> {
        self.steps.iter_mut().filter_map(|pending| pending.step.take_receipt())
    }

    fn next(&mut self) -> Option<Pending> {
        let rank = self.steps.last()?.settings.rank;
        Some(self.steps.remove(self.steps.partition_point(|pending| pending.settings.rank < rank)))
    }

    /// Has a response pass the steps that haven't seen one yet.
    ///
    /// # Errors
    /// The refusal of a plugin. What is sent in its place is to pass the rest.
    pub async fn pass(&mut self, answer: &mut Answer<'_>) -> Result<(), Rejection> {
        let partial = Some(answer.response.status).filter(|status| matches!(status.as_u16(), 206 | 304 | 416));
        while let Some(Pending { settings, step, plugin }) = self.next() {
            if let Some(rank) = self.answered_by.filter(|_| !matches!(answer.origin, Origin::Refusal(_))) {
                answer.origin = if rank == settings.rank { Origin::SameType } else { Origin::Plugin };
            }
            if partial.is_some_and(|status| status != answer.response.status) {
                self.degraded().set(true);
            }
            let earlier = settings.allows_errors.then(|| (answer.response.status, answer.response.headers.clone()));
            let timer = answer.timer.zip(plugin).map(|(timer, plugin)| {
                timer.start(plugin, "response");
                timer
            });
            let result = step.respond(answer).await;
            if let Some(timer) = timer {
                timer.stop(result.as_ref().err().map(|rejection| rejection.code));
            }
            let Err(rejection) = result else { continue };
            let Some(earlier) = earlier.filter(|_| is_failure(rejection.code)) else { return Err(rejection) };
            crate::run::log_excused(&rejection);
            self.degraded().set(true);
            (answer.response.status, answer.response.headers) = earlier;
        }
        Ok(())
    }
}
