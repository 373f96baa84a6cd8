//! What a record keeps of the requests in a file or batch. These are stored forms: never change or reuse a tag.

use std::{collections::BTreeMap, sync::Arc};

use octelium_actors::{router::EffectiveConfig, stored::Record};
use octelium_llm::{
    edit::{self, Change},
    json::{self, Json},
};
use prost::Message;

use super::invalid;
use crate::{guard::Guards, llm::ModelContext, respond::Rejection};

#[derive(Clone, PartialEq, Message)]
pub(in crate::llm) struct Notes {
    /// The standard path of their route.
    #[prost(string, tag = "1")]
    pub path: String,
    /// The provider's names of their models, by the caller's.
    #[prost(btree_map = "string, string", tag = "2")]
    pub models: BTreeMap<String, String>,
    /// That of the first request. Providers aren't told.
    #[prost(string, tag = "3")]
    pub end_user: String,
    /// Whether some request had owned IDs.
    #[prost(bool, tag = "4")]
    pub has_ids: bool,
    /// The [labels](label) of the guards that applied to any request.
    #[prost(string, repeated, tag = "5")]
    pub guards: Vec<String>,
    /// Those of the guards that all have passed, at this revision of the Service.
    #[prost(string, repeated, tag = "6")]
    pub passed_guards: Vec<String>,
    #[prost(uint64, tag = "7")]
    pub revision: u64,
    /// Whether their IDs were checked under `ownedIDsOnly`.
    #[prost(bool, tag = "8")]
    pub has_only_owned_ids: bool,
    /// Whether some request builds on a response or an item without an owner.
    #[prost(bool, tag = "9")]
    pub is_inherited: bool,
}

/// A guard's name is unique only within its configuration.
pub(super) fn label(config: &str, guard: &str) -> String {
    [config, "/", guard].concat()
}

/// The configuration that has the call's models, unless that is generated.
fn written(cx: ModelContext<'_>) -> Option<&Arc<EffectiveConfig>> {
    cx.route.configs().find(|config| config.models.as_ref().is_some_and(|own| Arc::ptr_eq(own, cx.models)))
}

/// Those by which a line's guards are found again for its result.
pub(in crate::llm) fn labels(cx: ModelContext<'_>, guards: &Guards) -> Result<Vec<String>, Rejection> {
    let config = written(cx);
    if config.is_none() && guards.iter().any(|guard| guard.on_response) {
        return Err(invalid("results can't pass the guards of a generated configuration; tell the administrator"));
    }
    Ok(guards.iter().map(|guard| label(config.map_or("?", |config| &config.name), &guard.name)).collect())
}

pub(in crate::llm) fn outdated(what: &str) -> Rejection {
    invalid(format!("{what} has changed since the upload; upload the file again"))
}

impl Notes {
    /// Whether every line has passed these guards, as they are now.
    pub fn has_passed(&self, cx: ModelContext<'_>, labels: &[String]) -> bool {
        self.revision == cx.route.revision
            && written(cx).is_some()
            && labels.iter().all(|label| self.passed_guards.contains(label))
    }

    /// `None` for a file that has neither requests nor results.
    pub fn of(record: &Record) -> Option<Self> {
        Self::decode(&*record.notes).ok().filter(|notes| !notes.path.is_empty())
    }

    /// The body of a line at the provider, with the caller's name of the model.
    pub fn with_asked_model(&self, body: Json<'_>, mut changes: edit::Changes) -> Vec<u8> {
        let sent = body.get("model").text().unwrap_or_default();
        let asked = self.models.iter().find(|(_, own)| **own == sent);
        changes.extend(asked.map(|(asked, _)| ("model", Change::Replace(json::string(asked)))));
        edit::apply_exactly(body, &changes)
    }
}
