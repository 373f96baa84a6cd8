//! The console: pages that show what the control API answers.
//!
//! It has no power of its own. [`entrance`] finds out who visits, and a page gets only a [`Console`], whose calls the node admits
//! like that Session's own.

mod addresses;
pub mod api;
mod apply;
mod budgets;
pub(crate) mod call;
mod capacity;
mod changes;
mod check_service;
mod cluster;
mod days;
mod difference;
mod editor;
pub mod entrance;
mod form;
mod forms;
pub(crate) mod frame;
mod help;
mod kinds;
mod lists;
mod models;
mod notifications;
mod overview;
mod owner;
mod people;
mod profile;
mod resources;
mod review;
mod rollback;
mod routes;
mod search;
mod sections;
mod services;
mod spending;
pub(crate) mod tasks;
pub(crate) mod text;
mod traffic;
mod why;
mod yaml;

use http::HeaderMap;
use octelium_control::login::{CallingToken, Logins};
use parking_lot::Mutex;
use prost::Message;
use tonic::Code;
use url::form_urlencoded;

use self::{
    api::{Api, Failure, Method, Need},
    editor::access::AccessChanges,
    form::Form,
    frame::{Note, Surroundings},
};
use crate::{Response, chart, page::url};

type Outcome = Result<Response, Failure>;

/// One request for a page.
pub(crate) struct Console {
    api: Api,
    caller: CallingToken,
    /// Only for [`Self::once`], sealed fields and what the log-in page shows anybody.
    logins: Logins,
    path: String,
    /// The path of the page's section.
    section: &'static str,
    query: String,
    form: Form,
    now_unix: i64,
    surroundings: Surroundings,
    notes: Mutex<Vec<Note>>,
    /// Who gains or loses access by the change that the page is about.
    access: Mutex<Option<AccessChanges>>,
}

impl Console {
    /// A call without which there is no page.
    async fn call<Q: Message, A: Message + Default>(&self, method: Method<Q, A>, request: Q) -> Result<A, Failure> {
        self.send(method, request, Need::Answer).await
    }

    /// The same with gRPC metadata.
    async fn call_with<Q: Message, A: Message + Default>(
        &self,
        method: Method<Q, A>,
        request: Q,
        metadata: HeaderMap,
    ) -> Result<A, Failure> {
        let answer =
            self.api.send_with(self.caller, method.path, request.encode_to_vec(), Need::Answer, metadata).await?;
        // `api` has already compiled the decoders for slices.
        A::decode(&*answer).map_err(|error| Failure::new(Code::Internal, error))
    }

    /// A call for one panel. `None` if the Session may not make it, or if it fails, which the page then says.
    async fn read<Q: Message, A: Message + Default>(&self, method: Method<Q, A>, request: Q) -> Option<A> {
        let answer = self.send(method, request, Need::AnswerIfAllowed).await;
        answer.map_err(|failure| (failure.code != Code::PermissionDenied).then(|| self.warn(failure.message))).ok()
    }

    async fn may<Q, A>(&self, method: Method<Q, A>) -> bool {
        self.api.may(self.caller, method.path).await
    }

    async fn send<Q: Message, A: Message + Default>(
        &self,
        method: Method<Q, A>,
        request: Q,
        need: Need,
    ) -> Result<A, Failure> {
        let answer = self.api.send(self.caller, method.path, request.encode_to_vec(), need).await?;
        A::decode(&*answer).map_err(|error| Failure::new(Code::Internal, error))
    }

    fn warn(&self, text: String) {
        self.note("warn", &text);
    }

    /// Puts a sentence above the page's content.
    fn note(&self, tone: &'static str, text: &str) {
        let (note, mut notes) = (Note { tone, text: text::sentence(text) }, self.notes.lock());
        if !notes.contains(&note) {
            notes.push(note);
        }
    }

    fn now_unix(&self) -> i64 {
        self.now_unix
    }

    fn parameters(&self) -> form_urlencoded::Parse<'_> {
        form_urlencoded::parse(self.query.as_bytes())
    }

    /// Empty if it is missing.
    fn parameter(&self, name: &str) -> String {
        self.parameters().find(|(is, _)| is == name).map(|(_, value)| value.trim().to_owned()).unwrap_or_default()
    }

    /// This page's URL with some parameters replaced.
    fn link(&self, replaced: &[(&str, &str)]) -> String {
        let kept: Vec<_> = self.parameters().filter(|(name, _)| replaced.iter().all(|(is, _)| name != is)).collect();
        let all: Vec<_> =
            kept.iter().map(|(name, value)| (&**name, &**value)).chain(replaced.iter().copied()).collect();
        url(&self.path, &all)
    }
}
