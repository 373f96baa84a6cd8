//! Changes the members of a request that stays in its protocol: the model, the maximum, and what its target refuses or overrides.

use std::{ops::Range, rc::Rc, sync::Arc};

use octelium_api::core::service::spec::config::llm::Unsupported;
use octelium_llm::{Endpoint, Protocol, Recognized, Rewrite, edit::Changes, json::Json, model::Parameters};
use octelium_translate::{self as translate, Fitted};

use crate::{
    llm::plan::{Candidate, Plan},
    memo::Memo,
};

/// Stands for the messages while the rest is edited. UTF-8 doesn't have this byte.
const PLACEHOLDER: u8 = 0xff;
/// The largest request without its messages that is remembered, before and after its edit.
const REMEMBERED_BYTES_MAX: usize = 1024;

/// The last request without its messages, and what has become of it. Most applications send the same parameters in each call.
pub(in crate::llm) type EditMemo = Memo<(Terms, Vec<u8>), Edited>;

/// What an edit depends on, beside the body and what its [`Prepared`](crate::llm::prepared::Prepared) stands for.
#[derive(PartialEq)]
pub(in crate::llm) struct Terms {
    route: (Protocol, Endpoint),
    /// The addresses of the target and of its provider's entry in the catalog.
    target: [usize; 2],
    model: Arc<str>,
    output_max: Option<u64>,
    parameters: Parameters,
    unsupported: Unsupported,
    /// Messages can add some, so the rest of the body doesn't tell.
    has_tools: bool,
    switches: [bool; 5],
}

#[derive(Default, PartialEq)]
pub(in crate::llm) struct Edited {
    /// `None` if it stays as it is.
    pub body: Option<Vec<u8>>,
    /// The names of what was left out or changed.
    pub dropped: Vec<String>,
}

/// The changes for one target.
pub(super) struct Edit<'a> {
    pub recognized: &'a Recognized,
    pub plan: &'a Plan,
    pub candidate: &'a Candidate,
    pub rewrite: Rewrite<'a>,
    pub is_fitted: bool,
    /// What turns a router's prompt cache on.
    pub caching: Option<Changes>,
}

impl Edit<'_> {
    pub fn apply(&self, body: &[u8]) -> Edited {
        let endpoint = self.recognized.endpoint;
        let overrides = &self.candidate.target.overrides;
        let mut edited = Edited { body: self.rewrite.apply(self.recognized, &self.plan.prompt, body), dropped: vec![] };

        if let Some(Fitted { body, dropped }) = self.fit(edited.body.as_deref().unwrap_or(body)) {
            edited = Edited { body: Some(body), dropped };
        }
        if let Some(switch) = &self.caching {
            edited.body = Some(octelium_llm::edit::apply(Json::new(edited.body.as_deref().unwrap_or(body)), switch));
        }
        edited.body = overrides.apply(endpoint, edited.body.as_deref().unwrap_or(body)).or(edited.body);
        edited
    }

    /// The same for a body whose `messages` stay. The result has a placeholder for them.
    pub fn apply_around(&self, body: &[u8], messages: &Range<usize>) -> Rc<Edited> {
        let rest = [&body[..messages.start], &[PLACEHOLDER], &body[messages.end..]].concat();
        // Whether a router's cache is turned on depends on the messages.
        let may_remember = rest.len() <= REMEMBERED_BYTES_MAX && self.caching.is_none();
        let Some(prepared) = self.plan.prepared.as_ref().filter(|_| may_remember) else {
            return Rc::new(self.apply(&rest));
        };

        let edited = prepared.edit.get((self.terms(), rest), |(_, rest)| self.apply(rest));
        if edited.body.as_ref().is_some_and(|body| body.len() > REMEMBERED_BYTES_MAX) {
            prepared.edit.clear();
        }
        edited
    }

    fn terms(&self) -> Terms {
        // The caller's pseudonym follows from the Session and the Service.
        let Rewrite { model: _, output_max, is_enforced, known, follows_litellm, parameters, caller_id, keeps_caller } =
            self.rewrite;
        Terms {
            route: (self.recognized.protocol, self.recognized.endpoint),
            target: [Arc::as_ptr(&self.candidate.target).addr(), known.map_or(0, |it| std::ptr::from_ref(it).addr())],
            model: self.candidate.model.clone(),
            output_max,
            parameters,
            unsupported: self.plan.unsupported,
            has_tools: !self.plan.prompt.tools.is_empty(),
            switches: [is_enforced, follows_litellm, caller_id.is_some(), keeps_caller, self.is_fitted],
        }
    }

    fn fit(&self, body: &[u8]) -> Option<Fitted> {
        let Self { recognized: Recognized { endpoint, .. }, plan, candidate, rewrite, .. } = self;
        if self.is_fitted {
            // Under another name, the maximum would escape the operator's `omit`.
            let output_max = rewrite.output_max.filter(|_| candidate.target.overrides.omitted_limit.is_none());
            return translate::fit_parameters(*endpoint, body, &Rewrite { output_max, ..*rewrite });
        }

        // SDKs and agents add hints such as `store` unasked, so a request that isn't fitted loses those that its provider refuses, too.
        let dialect = &candidate.provider.known?.dialect;
        let loses_hints = !dialect.refuses_hints.is_empty()
            && *endpoint == Endpoint::ChatCompletions
            && plan.unsupported != Unsupported::Refuse
            && !candidate.target.config.is_from_caller;
        loses_hints.then(|| translate::without_refused_hints(body, dialect))?
    }
}

pub(super) fn placeholder_in(body: &[u8]) -> usize {
    memchr::memchr(PLACEHOLDER, body).expect("no edit removes the messages")
}
