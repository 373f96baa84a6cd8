//! The fallbacks that a request names, in each of LiteLLM's forms.

use std::sync::Arc;

use super::{
    Options,
    request::{self, ADDED_MAX},
    table::{MEMBERS, Row},
};
use crate::{
    Cause, Invalid,
    json::{self, Json, repeated},
    prompt::MODEL_BYTES_MAX,
};

/// The most models in one list.
const FALLBACKS_MAX: usize = 8;
/// The largest entry. It is held for as long as its call lasts, beside the memory for bodies.
const BYTES_MAX: usize = 16 << 10;

/// A model that is asked if those before it fail.
#[derive(Debug, Clone, PartialEq)]
pub struct Fallback {
    /// Its name at the Service.
    pub model: Arc<str>,
    /// The only failure that it is for.
    pub cause: Option<Cause>,
    /// An object with `model`, and the other members that it gets in place of the request's.
    members: Arc<[u8]>,
}

impl Fallback {
    /// Its request, made from the standard request for the first model.
    pub fn body(&self, first: &[u8]) -> Vec<u8> {
        request::merged(Json::new(first), Json::new(&self.members), |_| true)
    }

    /// Reads `MODEL` or `{"model": MODEL, …}`.
    fn read(row: &Row, item: Json<'_>, cause: Option<Cause>) -> Result<Self, Invalid> {
        let model = item.text().or_else(|| item.get("model").text());
        let model = model.filter(|name| (1..=MODEL_BYTES_MAX).contains(&name.len()));
        let model = model.ok_or(Invalid::Member(row.name, "must list names of models"))?;
        if item.raw().len() > BYTES_MAX || item.members().count() > ADDED_MAX {
            return Err(Invalid::Member(row.name, "may give a model at most 64 members, of 16 KiB together"));
        }

        for member in item.members() {
            if let Some(row) = MEMBERS.find(&member.key).filter(|row| row.action.starts_with("refuse")) {
                Options::default().add(row, member.value, "")?;
            }
        }
        if item.get("guardrails").is_set() {
            return Err(Invalid::Member("guardrails", "can't stand in a fallback; name them for the whole request"));
        }

        let members = match item.is_object() {
            true => request::merged(Json::default(), item, |key| MEMBERS.find(key).is_none()).into(),
            false => format!(r#"{{"model":{}}}"#, json::string(&model)).into_bytes().into(),
        };
        Ok(Self { model: model.into(), cause, members })
    }
}

/// Reads a list of fallbacks, or one of `{MODEL: FALLBACKS}`. Of that, the entry for `model` counts, or else that for `*`.
pub(super) fn read(row: &Row, value: Json<'_>, model: &str, cause: Option<Cause>) -> Result<Vec<Fallback>, Invalid> {
    let is_by_model = repeated(value).all(|item| item.is_object() && item.get("model").escaped().is_none());
    let entry = |name| repeated(value).map(|item| item.get(name)).find(|list| list.is_set());
    let list = if is_by_model { entry(model).or_else(|| entry("*")).unwrap_or_default() } else { value };

    if repeated(list).count() > FALLBACKS_MAX {
        return Err(Invalid::Member(row.name, "may list at most 8 models"));
    }
    repeated(list).map(|item| Fallback::read(row, item, cause)).collect()
}
