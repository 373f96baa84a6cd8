//! Finds the recorded content of a call, at the node that served it (`docs/src/calls.md`).

use std::{
    collections::BTreeSet,
    sync::{Arc, OnceLock},
};

use octelium_api::control::CallContent;
use prost::Message;
use tonic::Code;

use super::{
    access_log::{NO_ID, is_id},
    scope::{self, Scope},
};
use crate::{Inner, change::rejection::Rejection};

/// Begins the question to other nodes, and an answer with content. An older node takes it for the id of a counter.
const READ: &[u8; 16] = b"read content    ";
const REASONS: &str = "Its Service needs `recordContent: true`. A node keeps content for at most 24 hours, until it needs the room or \
                       restarts, and none of a call that was refused before the guards";

/// This node's content of the call with an ID.
pub type Source = Arc<dyn Fn(u128) -> Option<CallContent> + Send + Sync>;

/// Among the extensions of a call of `ReadCallContent`. It gets the ID that was asked for, which the call's access record names.
#[derive(Clone, Default)]
pub struct Asked(pub Arc<OnceLock<u128>>);

/// Answers another node's question; `None` if it isn't about content.
pub(crate) fn answer(source: Option<&Source>, scope: &Scope, question: &[u8]) -> Option<Vec<u8>> {
    let id = u128::from_be_bytes(question.strip_prefix(READ)?.try_into().ok()?);
    let content = source.and_then(|source| source(id)).filter(|content| scope.has(&content.service));
    Some(content.map(|content| [&READ[..], &content.encode_to_vec()].concat()).unwrap_or_default())
}

pub(crate) async fn read(
    inner: &Inner,
    scope: &Scope,
    id: &str,
    asked: Option<&Asked>,
) -> Result<CallContent, Rejection> {
    let id = u128::from_str_radix(id, 16).ok().filter(|_| is_id(id)).ok_or_else(|| Rejection::at("id", NO_ID))?;
    if let Some(asked) = asked {
        asked.0.get_or_init(|| id);
    }
    let _turn = inner.explanations.acquire().await.map_err(|_| Rejection::new(Code::Unavailable, "the node stops"))?;
    let (question, mut silent) = (scope::limit(scope, [*READ, id.to_be_bytes()].concat()), BTreeSet::new());
    let answers = inner.store.replica.inspect(&question, &mut silent).await;
    let found = answers.iter().find_map(|answer| CallContent::decode(answer.strip_prefix(READ)?).ok());
    found.ok_or_else(|| match scope {
        _ if !silent.is_empty() => Rejection::new(
            Code::Unavailable,
            "no node that answers has the content of this call; try again when all are back",
        ),
        Scope::All => Rejection::new(Code::NotFound, format!("no node has the content of this call. {REASONS}")),
        // IDs can be guessed, so a team isn't told whether there is content of others.
        Scope::Teams(_) => {
            scope::refusal("", format!("no Service of a team that you own has the content of this call. {REASONS}"))
        }
    })
}
