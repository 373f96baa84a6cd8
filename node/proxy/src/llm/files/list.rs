//! Lists the caller's files or batches. Records say which they are, and their providers how they are doing.

use futures_util::future::join_all;
use octelium_actors::stored::RecordKind;
use octelium_http::Response;
use octelium_llm::json::Json;
use serde_json::json;

use super::{
    Files, invalid, json_response,
    lookup::Found,
    object::{Object, is_gone},
};
use crate::{
    Now,
    llm::{failed::Failed, stored},
    respond::Rejection,
};

const PAGE_ITEMS_MAX: usize = 100;
const PAGE_ITEMS_DEFAULT: usize = 20;
/// A page ends early once it has so much.
pub(super) const PAGE_BYTES_MAX: usize = 1 << 20;
const REQUESTS_AT_ONCE: usize = 8;

impl Files {
    pub(super) async fn list(&self, kind: RecordKind) -> Result<Response, Failed> {
        let (limit, objects) = (self.limit(kind)?, self.after_cursor(kind).await?);
        let (mut rest, mut items, mut bytes) = (objects.iter(), Vec::new(), 0);
        let mut ahead = Vec::new().into_iter();
        // SDKs stop at an empty page, so others take the place of those that the provider no longer has.
        while items.len() < limit && bytes < PAGE_BYTES_MAX && rest.len() > 0 {
            if ahead.as_slice().is_empty() {
                let count = if rest.len() == objects.len() { limit } else { PAGE_ITEMS_MAX };
                ahead = Box::pin(self.look_up(&rest.as_slice()[..count.min(rest.len())])).await?.into_iter();
            }
            let some = ahead.by_ref().take(REQUESTS_AT_ONCE.min(limit - items.len())).zip(rest.by_ref());
            for result in join_all(some.map(|(found, object)| Box::pin(self.item(object, found)))).await {
                let item = result?;
                bytes += item.as_ref().map_or(0, Vec::len);
                items.extend(item);
            }
        }
        if self.parameter("before_id").is_some() {
            items.reverse();
        }
        Ok(json_response(self.page(kind, &items, rest.len() > 0)))
    }

    /// `None` if the provider no longer has it.
    async fn item(&self, object: &Object, found: Found) -> Result<Option<Vec<u8>>, Failed> {
        match found {
            Found::Described(json) => Ok(Some(self.show(object, &json).await)),
            Found::Gone => Ok(None),
            Found::Unknown => match self.retrieve(object).await {
                Err(failed) if is_gone(&failed) => Ok(None),
                item => item.map(Some),
            },
        }
    }

    fn limit(&self, kind: RecordKind) -> Result<usize, Rejection> {
        let wants_all = kind == RecordKind::File && !self.is_anthropic() || !self.wanted_ids().is_empty();
        match self
            .parameter("limit")
            .or_else(|| self.parameter("pageSize").filter(|size| size != "0"))
            .map(|limit| limit.parse())
        {
            None => Ok(if wants_all { PAGE_ITEMS_MAX } else { PAGE_ITEMS_DEFAULT }),
            Some(Ok(limit @ 1..)) => Ok(PAGE_ITEMS_MAX.min(limit)),
            Some(_) => Err(invalid("`limit` must be a whole number from 1")),
        }
    }

    /// The raw IDs of Anthropic's filter `ids`; `None` for one that isn't the caller's.
    fn wanted_ids(&self) -> Vec<Option<String>> {
        let ids = self.parameters("ids[]").chain(self.parameters("ids")).take(PAGE_ITEMS_MAX);
        ids.map(|id| Some(self.owner.open(&id)?.raw)).collect()
    }

    /// All that pass the filters, in the order in which they follow the cursor.
    async fn after_cursor(&self, kind: RecordKind) -> Result<Vec<Object>, Rejection> {
        let mut records = self.proxy.records.list(kind, self.user(), &self.route, Now::read().unix).await?;
        records.retain(|record| self.reaches(record));
        if self.parameter("before_id").is_some() || self.parameter("order").as_deref() == Some("asc") {
            records.reverse();
        }
        if let Some(cursor) =
            ["before_id", "after_id", "after", "page", "pageToken"].into_iter().find_map(|name| self.parameter(name))
        {
            let id = cursor.strip_prefix("page_").unwrap_or(&cursor);
            let raw = self.open(id).ok_or_else(|| stored::not_found(id))?.raw;
            // A caller who deletes while it pages may have deleted its cursor, and then gets all that is left.
            records.drain(..records.iter().position(|record| record.id == raw).map_or(0, |index| index + 1));
        }
        let purpose = self.parameter(if kind == RecordKind::Container { "name" } else { "purpose" });
        let ids = self.wanted_ids();
        records.retain(|record| purpose.as_ref().is_none_or(|purpose| *purpose == record.purpose));
        records.retain(|record| ids.is_empty() || ids.iter().flatten().any(|id| *id == record.id));
        Ok(records
            .into_iter()
            .filter_map(|record| self.object(kind, stored::home(&record.origin.config), record))
            .collect())
    }

    fn page(&self, kind: RecordKind, items: &[Vec<u8>], has_more: bool) -> Vec<u8> {
        if self.is_gemini() {
            return self.page_for_gemini(kind, items, has_more);
        }
        let [first, last] = [items.first(), items.last()].map(|item| Json::new(item?).get("id").text());
        let mut rest = json!({ "first_id": first, "last_id": last, "has_more": has_more });
        if !self.is_anthropic() {
            rest["object"] = json!("list");
        } else if kind == RecordKind::File {
            rest["next_page"] = json!(last.filter(|_| has_more).map(|id| format!("page_{id}")));
        }
        [b"{\"data\":[", &*items.join(&b','), b"],", &rest.to_string().as_bytes()[1..]].concat()
    }
}
