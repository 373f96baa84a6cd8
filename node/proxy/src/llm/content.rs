//! Records the prompts and answers of Services with `recordContent` (`docs/src/calls.md`). They never enter an access record.
//!
//! A [`Recording`] follows one call, and puts what it sees into the node's [`Store`]. A [request](read_request) is only copied, and is
//! read when somebody asks for it. An [`Answer`] is assembled while it passes, since the events of a stream are fifty times as large as
//! their text. Both consist of [`parts`]. With `keepContent` a call also goes to the [`disk`], and with `exportContent` into a
//! [span](export).

mod answer;
mod disk;
mod export;
mod parts;
mod request;
mod store;

use std::{
    cell::{Cell, RefCell},
    rc::Rc,
    sync::Arc,
};

use bytes::Bytes;
use http::header;
use octelium_api::control::{CallContent, ContentPart};
use octelium_http::{Headers, Response};
use octelium_llm::Recognized;
use prost::Message;

pub use self::{answer::Answer, request::read_request, store::Store};
use self::{
    disk::Pending,
    store::{Key, Request},
};
use super::{
    Call, ModelContext,
    attempts::receive::{framing, has_type},
};
use crate::{
    exchange::Exchange,
    guard::{Leg, Outcome},
    inbound::body,
    share::Holding,
    tap::tap,
};

/// The most sentences about guards.
const GUARDS_MAX: usize = 8;

/// The content of one call that is under way.
pub(crate) struct Recording {
    store: Arc<Store>,
    key: Key,
    /// Whether the request has passed its guards.
    has_request: Cell<bool>,
    progress: RefCell<Progress>,
    /// The memory of an answer that is being read.
    holding: RefCell<Holding>,
    /// False if it is only exported.
    is_stored: bool,
    for_disk: Cell<Option<Pending>>,
    /// Set if its span gets the content.
    exported: Option<RefCell<Exported>>,
}

#[derive(Default)]
struct Exported {
    input: Option<String>,
    answer: Vec<serde_json::Value>,
}

enum Progress {
    NoResponse,
    Reading(Answer),
    Complete(Vec<ContentPart>),
}

/// Begins to record a call, if its Service asks for that.
#[inline]
pub(super) fn begin(cx: ModelContext<'_>, exchange: &Exchange) {
    let ModelContext { proxy, route, call, .. } = cx;
    let Some(service) = &route.llm else { return };
    let is_exported = service.exports_content && exchange.request.timeline.is_traced();
    if (service.records_content || is_exported) && proxy.content.is_on() {
        call.content.get_or_init(|| {
            let key = Key::new(exchange, route, proxy.content.log_index());
            Rc::new(Recording {
                store: proxy.content.clone(),
                is_stored: service.records_content,
                for_disk: Cell::new(service.keep_content.and_then(|_| proxy.content.disk.begin(&key, exchange))),
                exported: is_exported.then(RefCell::default),
                key,
                has_request: Cell::new(false),
                progress: RefCell::new(Progress::NoResponse),
                holding: RefCell::default(),
            })
        });
    }
}

impl Recording {
    /// Keeps a request that all guards have allowed, as they have left it.
    pub async fn request(&self, body: &Bytes) {
        if let Some(exported) = &self.exported {
            let input = body::offload(self.key.owner, body, |body| export::input(&read_request(body).messages)).await;
            exported.borrow_mut().input = input.ok();
        }
        if !self.is_stored {
            return self.has_request.set(true);
        }
        let request = if body.len() <= request::BYTES_MAX {
            // A slice would keep a larger buffer alive, and its share of the memory for requests.
            Request::Body(Bytes::copy_from_slice(body))
        } else {
            match body::offload(self.key.owner, body, |body| encoded(&read_request(body))).await {
                Ok(read) => Request::Read(read),
                Err(_) => return,
            }
        };
        self.has_request.set(true);
        self.for_disk.set(self.for_disk.take().and_then(|call| self.store.disk.with_request(call, &request)));
        self.store.insert(&self.key, request);
    }

    /// Follows the response as guards and plugins have left it, before it is compressed.
    pub async fn response(self: Rc<Self>, route: Option<&Recognized>, response: &mut Response) {
        // An error may quote a request that a guard would have refused.
        if !self.has_request.get() {
            return;
        }
        let answer = answer_for(route, response);
        if let Some(whole) = response.body.as_whole() {
            let read = body::offload(self.key.owner, &whole, move |body| answer.whole(body)).await;
            self.progress.replace(Progress::Complete(read.unwrap_or_default()));
            return;
        }
        self.progress.replace(Progress::Reading(answer));
        tap(&mut response.body, move |piece, is_last| self.add(piece, is_last));
    }

    fn add(&self, piece: &[u8], is_last: bool) {
        let mut progress = self.progress.borrow_mut();
        let Progress::Reading(answer) = &mut *progress else { return };
        if !self.store.hold(&mut self.holding.borrow_mut(), self.key.owner, answer.bytes_with(piece)) {
            answer.stop();
        }
        answer.push(piece);
        if is_last {
            *progress = Progress::Complete(answer.finish());
        }
    }

    /// Stores the answer of a call that has ended, however far it got.
    pub(super) fn finish(&self, call: &Call) {
        let (mut rest, guards) = (CallContent::default(), call.guards.0.borrow());
        let notes = guards.iter().filter_map(|(name, leg, outcome)| guard_note(name, *leg, *outcome));
        rest.notes.extend(notes.take(GUARDS_MAX));
        match self.progress.replace(Progress::NoResponse) {
            _ if !self.has_request.get() => {
                rest.notes.push("Nothing is kept of a call that ends before all guards have allowed it.".to_owned());
                if self.is_stored {
                    self.store.insert(&self.key, Request::Read(Bytes::new()));
                }
            }
            Progress::NoResponse => rest.notes.push("The call ended before there was a response.".to_owned()),
            Progress::Reading(mut answer) => {
                rest.notes.push("The answer broke off. This is as much as the caller got.".to_owned());
                rest.answer = answer.finish();
            }
            Progress::Complete(parts) => rest.answer = parts,
        }
        if let Some(exported) = &self.exported {
            exported.borrow_mut().answer = export::answer(&rest.answer);
        }
        if self.is_stored {
            let rest = encoded(&rest);
            self.store.complete(&self.key, rest.clone());
            if let Some(call) = self.for_disk.take() {
                self.store.disk.push(call, rest);
            }
        }
    }

    /// The JSON of the input's and the output's messages, for the span of a call that has finished.
    pub(super) fn take_exported(&self, finish_reason: &str) -> [Option<String>; 2] {
        let exported = self.exported.as_ref().filter(|_| !self.store.is_erased(self.key.stamp));
        let Exported { input, answer } = exported.map(RefCell::take).unwrap_or_default();
        [input, (!answer.is_empty()).then(|| export::output(&answer, finish_reason))]
    }
}

impl Drop for Recording {
    fn drop(&mut self) {
        self.store.hold(self.holding.get_mut(), self.key.owner, 0);
    }
}

fn answer_for(route: Option<&Recognized>, response: &Response) -> Answer {
    let (headers, is_success) = (&response.headers, response.status.is_success());
    match () {
        () if is_compressed(headers) => Answer::opaque("compressed response"),
        () if !is_success => Answer::error(),
        () if let Some(framing) = route.and_then(|route| framing(route, headers)) => Answer::stream(framing),
        () if has_type(headers, b"application/json") || has_type(headers, b"text/") => Answer::document(),
        () => match headers.get(header::CONTENT_TYPE) {
            Some(media_type) => Answer::opaque(&String::from_utf8_lossy(media_type)),
            None => Answer::document(),
        },
    }
}

fn is_compressed(headers: &Headers) -> bool {
    headers.get(header::CONTENT_ENCODING).is_some_and(|coding| !coding.eq_ignore_ascii_case(b"identity"))
}

fn guard_note(name: &str, leg: Leg, outcome: Outcome) -> Option<String> {
    let what = match (outcome, leg) {
        (Outcome::Pass, _) => return None,
        (Outcome::Modified, Leg::Request) => "changed the request. The original isn't kept",
        (Outcome::Modified, Leg::Response) => "changed the answer. The original isn't kept",
        (Outcome::Error, Leg::Request) => "couldn't check the request",
        (Outcome::Error, Leg::Response) => "couldn't check the answer",
        (Outcome::Denied, Leg::Request) => "refused the request",
        (Outcome::Denied, Leg::Response) => "withheld the answer, or its end. What it withheld isn't kept",
    };
    Some(format!("The guard `{name}` {what}."))
}

/// Without spare capacity, which the store wouldn't count.
fn encoded(content: &CallContent) -> Bytes {
    content.encode_to_vec().into_boxed_slice().into()
}
