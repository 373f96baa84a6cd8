//! Who reads records, whose, and how the nodes are told so.

use octelium_api::{Object, meta::ObjectReference};
use octelium_consensus::question::{Question, Request};

use super::{scan::Start, selection::OwnRecords};
use crate::{
    change::{plan::Actor, rights::Own},
    reports::scope::{self, Coverage, Scope},
};

/// It reads the records in `scope` and beside them its `own`, of which it sees only what their caller has sent and was told.
#[derive(Clone)]
pub(crate) struct Reader {
    pub(super) user_uid: String,
    pub(super) scope: Scope,
    pub(super) own: Option<OwnRecords>,
}

impl Reader {
    pub fn new(actor: &Actor, scope: &Scope) -> Self {
        Self { user_uid: actor.user_uid.clone(), scope: scope.clone(), own: None }
    }

    pub fn covering(actor: &Actor, coverage: &Coverage) -> Self {
        let own = coverage.own.as_ref().map(|own| OwnRecords::of(own.user(), own.key.as_ref()));
        Self { own, ..Self::new(actor, &coverage.scope) }
    }

    pub fn own(own: &Own) -> Self {
        Self::of_caller(own.user(), own.key.as_ref())
    }

    /// Reads only the requests of this User, or of one of its Credentials.
    pub fn of_caller(user: &ObjectReference, key: Option<&ObjectReference>) -> Self {
        Self { user_uid: user.uid.clone(), scope: Scope::of_teams([]), own: Some(OwnRecords::of(user, key)) }
    }

    pub(super) fn is_limited(&self) -> bool {
        self.scope != Scope::All
    }

    pub(super) fn is_only_own(&self) -> bool {
        self.own.is_some() && self.scope.is_empty()
    }

    /// Whether the records of this Credential are its own.
    pub(super) fn owns_key(&self, key: &Object) -> bool {
        self.own.as_ref().is_some_and(|own| match own.key_uid.as_str() {
            "" => key.owners().any(|owner| owner == own.user_uid),
            uid => key.uid() == uid,
        })
    }

    /// Only those who may read all records are told which nodes there are.
    pub(super) fn name_of(&self, node: u64) -> String {
        if self.is_limited() { "a node".to_owned() } else { format!("node {node:016x}") }
    }

    /// Whether a node of 0.6.0 keeps this question to the reader's own. It knows only searches for all that is a User's.
    /// Any other question is limited to the reader's teams, which may be none, so that such a node answers with too little.
    fn has_older_form(&self, question: Question) -> bool {
        let is_of_user = self.own.as_ref().is_some_and(|own| own.key_uid.is_empty());
        is_of_user && self.scope.is_empty() && question != Question::SumRecords
    }

    /// Whether a node of 0.6.0 leaves the reader's own records out of its answer.
    pub(super) fn needs_newer_nodes(&self, question: Question) -> bool {
        self.own.is_some() && !self.has_older_form(question)
    }

    /// What must be appended to the body of each question.
    pub(super) fn start(&self, question: Question, after: Vec<u8>) -> Start {
        let own = self.own.clone();
        if self.has_older_form(question) {
            Start { after, only_own: own, own: None }
        } else {
            Start { after, only_own: None, own }
        }
    }

    pub(super) fn request<'a>(&self, question: Question, body: &'a [u8]) -> Request<'a> {
        if self.has_older_form(question) { question.with(body) } else { scope::limit(&self.scope, question, body) }
    }
}
